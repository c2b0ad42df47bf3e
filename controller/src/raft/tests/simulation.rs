//! Randomized simulation with delays, message loss, network partitions, kills, and lost or restored disks, followed by
//! a fault-free period. Invariants are checked at every step (see [`super::world`]). At the end, the cluster must have
//! converged and kept every acknowledged change.
//!
//! `BARNABAS_SEED=<number>` runs one seed, and `BARNABAS_LONG=1` runs many more.

use super::world::World;

/// The duration of the fault injection, about one simulated minute.
const STEPS: u64 = 2500;

fn found(world: &mut World) {
    let grows = world.fate.one_in(3);
    let first = world.add(1);
    if grows {
        world.start(1, vec![first]);
        (0..world.fate.below(30)).for_each(|_| {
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
fn may_lose_disk(world: &World) -> bool {
    let newest = world.newest();
    let voters = &newest.voters;
    let is_there = |voter| world.machines.values().any(|machine| machine.me == voter);
    // The initial snapshot exists only on the bootstrap node until it is replicated.
    let is_founded = newest.last_applied.index > 1;
    is_founded
        && !world.is_recovering()
        && voters.outgoing.is_empty()
        && voters.voters.len() == 3
        && voters.voters.iter().copied().all(is_there)
}

fn strike(world: &mut World) {
    let node_id = i32::try_from(world.fate.below(3)).unwrap() + 1;
    let other = node_id % 3 + 1;
    let runs = world.machines[&node_id].node.is_some();
    match world.fate.below(10) {
        0 | 1 if runs => {
            world.kill(node_id);
            if world.fate.one_in(2) {
                for survivor in world.running() {
                    world.node(survivor).peer_lost(0, node_id).unwrap();
                }
            }
        }
        2 if !runs && may_lose_disk(world) => {
            world.add(node_id);
            world.start(node_id, Vec::new());
        }
        3 => {
            world.cut.insert((node_id, other));
        }
        4 => {
            world.cut.extend([(node_id, other), (other, node_id)]);
        }
        5 => world.cut.clear(),
        6 => {
            world.loss = world.fate.below(20);
            world.delay_max = 1 + world.fate.below(12);
        }
        7 if may_lose_disk(world) => world.back_up(node_id),
        8 if may_lose_disk(world) => world.restore(node_id, true),
        _ if !runs => world.start(node_id, Vec::new()),
        _ => {}
    }
}

fn live(seed: u64) {
    let mut world = World::new(seed);
    found(&mut world);
    for _ in 0..STEPS {
        world.step();
        if world.fate.one_in(40) {
            strike(&mut world);
        }
        if world.fate.one_in(10)
            && let Some(leader) = world.leader()
        {
            world.command(leader);
        }
    }
    (world.loss, world.delay_max) = (0, 1);
    world.cut.clear();
    for node_id in 1..=3 {
        if world.machines[&node_id].node.is_none() {
            world.start(node_id, Vec::new());
        }
    }
    world.run_until("a converged cluster", World::is_whole);
    assert!(world.ended.is_empty(), "{:?}", world.ended);
    let image = world.newest();
    let resource = crate::image::configs::ConfigResource::default_broker();
    for name in world.answered.lock().iter() {
        assert!(image.configs.value(&resource, name).is_some(), "{name} is lost");
    }
}

#[test]
fn whatever_happens_the_quorum_agrees() {
    if let Some(seed) = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok()) {
        return live(seed);
    }
    let seeds = if std::env::var_os("BARNABAS_LONG").is_some() { 5000 } else { 100 };
    for seed in 0..seeds {
        let lived = std::panic::catch_unwind(|| live(seed));
        assert!(lived.is_ok(), "repeat it with BARNABAS_SEED={seed}");
    }
}
