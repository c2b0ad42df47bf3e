//! Randomized simulation with delays, message loss, network partitions, kills, and lost or restored disks, followed by
//! a fault-free period. Invariants are checked at every step (see [`super::world`]). At the end, the cluster must have
//! converged and kept every acknowledged change.
//!
//! `BARNABAS_SEED=<number>` runs one seed, and `BARNABAS_LONG=1` runs many more.

use protocol_codec::BrokerId;

use super::world::QuorumSimulation;

/// The duration of the fault injection, about one simulated minute.
const STEPS: u64 = 2500;

fn bootstrap(world: &mut QuorumSimulation) {
    let grows = world.rng.one_in(3);
    let first = world.add(1);
    if grows {
        world.start(1, vec![first]);
        (0..world.rng.below(30)).for_each(|_| {
            world.step();
            world.command(1);
        });
        // Restart it with a longer voter list.
        world.kill(1);
    }
    let voters = vec![first, world.add(2), world.add(3)];
    world.start(1, voters);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
}

/// Returns whether another disk may be lost. Committed entries are on a majority of the voters, so this is safe once
/// the previously lost disk has been replaced.
fn may_lose_disk(world: &QuorumSimulation) -> bool {
    let newest = world.newest();
    let voters = &newest.voters;
    let exists = |voter| world.machines.values().any(|machine| machine.voter == voter);
    // The initial snapshot exists only on the bootstrap node until it is replicated.
    let is_bootstrapped = newest.last_applied.index > 1;
    is_bootstrapped
        && !world.is_recovering()
        && voters.outgoing.is_empty()
        && voters.voters.len() == 3
        && voters.voters.iter().copied().all(exists)
}

fn inject_fault(world: &mut QuorumSimulation) {
    let node_id = i32::try_from(world.rng.below(3)).unwrap() + 1;
    let other = node_id % 3 + 1;
    let is_running = world.machines[&node_id].node.is_some();
    match world.rng.below(10) {
        0 | 1 if is_running => {
            world.kill(node_id);
            if world.rng.one_in(2) {
                for survivor in world.running() {
                    world.node(survivor).peer_lost(0, BrokerId(node_id)).unwrap();
                }
            }
        }
        2 if !is_running && may_lose_disk(world) => {
            world.add(node_id);
            world.start(node_id, Vec::new());
        }
        3 => {
            world.blocked.insert((node_id, other));
        }
        4 => {
            world.blocked.extend([(node_id, other), (other, node_id)]);
        }
        5 => world.blocked.clear(),
        6 => {
            world.loss = world.rng.below(20);
            world.delay_max = 1 + world.rng.below(12);
        }
        7 if may_lose_disk(world) => world.back_up(node_id),
        8 if may_lose_disk(world) => world.restore(node_id, true),
        _ if !is_running => world.start(node_id, Vec::new()),
        _ => {}
    }
}

fn simulate(seed: u64) {
    let mut world = QuorumSimulation::new(seed);
    bootstrap(&mut world);
    for _ in 0..STEPS {
        world.step();
        if world.rng.one_in(40) {
            inject_fault(&mut world);
        }
        if world.rng.one_in(10)
            && let Some(leader) = world.leader()
        {
            world.command(leader);
        }
    }
    world.loss = 0;
    world.delay_max = 1;
    world.blocked.clear();
    for node_id in 1..=3 {
        if world.machines[&node_id].node.is_none() {
            world.start(node_id, Vec::new());
        }
    }
    world.run_until("a converged cluster", QuorumSimulation::has_converged);
    assert!(world.failed.is_empty(), "{:?}", world.failed);
    let image = world.newest();
    let resource = crate::image::configs::ConfigResource::default_broker();
    for name in world.acknowledged.lock().iter() {
        assert!(image.configs.value(&resource, name).is_some(), "{name} is lost");
    }
}

#[test]
fn quorum_converges_after_random_faults() {
    if let Some(seed) = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok()) {
        return simulate(seed);
    }
    let seeds = if std::env::var_os("BARNABAS_LONG").is_some() { 5000 } else { 100 };
    for seed in 0..seeds {
        let result = std::panic::catch_unwind(|| simulate(seed));
        assert!(result.is_ok(), "repeat it with BARNABAS_SEED={seed}");
    }
}
