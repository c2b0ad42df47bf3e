//! Property tests with random histories of broker, leader and operator actions. No committed record is lost without an
//! unclean election, and the partition invariants always hold. The histories include different static configs, replaced
//! disks, and brokers that are unregistered and return.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use protocol_codec::{BrokerId, LeaderEpoch};

use super::ScenarioCluster;
use super::parse::directory;
use crate::image::MetadataImage;
use crate::image::topics::{LEADER_RECOVERING, PartitionRegistration, UNASSIGNED_DIRECTORY};
use crate::state::leadership;

const BROKERS: i32 = 4;
const PARTITIONS: [&str; 3] = ["a-0", "a-1", "b-0"];

/// The number of the disk that is never replaced.
const PERMANENT_DISK: i32 = 49;

/// One action of a history. The numbers select among the current partitions and brokers.
#[derive(Clone, Debug)]
enum ClusterAction {
    /// A scenario command.
    AnyCommand(String),
    /// A follower has caught up, and the leader expands the ISR.
    CatchUp { partition: usize, broker: BrokerId },
    /// A follower lags, and the leader shrinks the ISR.
    FallBehind { partition: usize, broker: BrokerId },
    /// The leader commits a record if the ISR satisfies its own `min.insync.replicas`.
    Commit { partition: usize, min: usize },
    /// A broker restarts with an empty disk instead of the one that held its replicas.
    ReplaceDisk { broker: BrokerId },
    /// A broker opens a replica and reports its directory. It recreates the replica if its disk is gone and other
    /// replicas are in sync.
    Open { partition: usize, broker: BrokerId },
    /// A leader that is or will be alone in the ISR reports that it has fsynced its log.
    Flush { partition: usize },
    /// Every broker reports its log of a leaderless partition.
    Report { partition: usize },
}

fn step() -> impl Strategy<Value = ClusterAction> {
    let broker = (1..=BROKERS).prop_map(BrokerId);
    let partition = 0..PARTITIONS.len();
    let moved = (partition.clone(), proptest::sample::subsequence(vec![1, 2, 3, 4], 1..=3))
        .prop_map(|(partition, brokers)| {
            let brokers: Vec<String> = brokers.iter().map(i32::to_string).collect();
            format!("reassign {}={}", PARTITIONS[partition], brokers.join(","))
        });
    let command = prop_oneof![
        3 => broker.clone().prop_map(|id| format!("fence {id}")),
        6 => broker.clone().prop_map(|id| format!("heartbeat {id}")),
        2 => broker.clone().prop_map(|id| format!("heartbeat {id} shut-down")),
        2 => broker.clone().prop_map(|id| format!("register {id} DISKS stopped=whole")),
        2 => broker.clone().prop_map(|id| format!("register {id} DISKS")),
        1 => broker.clone().prop_map(|id| format!("unregister {id}")),
        1 => Just("elect preferred".to_owned()),
        1 => Just("maintain prefer".to_owned()),
        2 => moved,
        1 => partition.clone().prop_map(|p| format!("reassign {}=cancel", PARTITIONS[p])),
        1 => (1..=3).prop_map(|min| format!("alter topic:a min.insync.replicas={min}")),
        1 => (1..=3).prop_map(|min| format!("alter broker: min.insync.replicas={min}")),
        1 => Just("alter broker: -min.insync.replicas".to_owned()),
        1 => (1..=3).prop_map(|min| format!("file min.insync.replicas={min}")),
    ];
    prop_oneof![
        6 => command.prop_map(ClusterAction::AnyCommand),
        4 => (partition.clone(), broker.clone())
            .prop_map(|(partition, broker)| ClusterAction::CatchUp { partition, broker }),
        2 => (partition.clone(), broker.clone())
            .prop_map(|(partition, broker)| ClusterAction::FallBehind { partition, broker }),
        4 => (partition.clone(), 1..=3_usize)
            .prop_map(|(partition, min)| ClusterAction::Commit { partition, min }),
        3 => partition.clone().prop_map(|partition| ClusterAction::Flush { partition }),
        3 => partition.clone().prop_map(|partition| ClusterAction::Report { partition }),
        1 => broker.clone().prop_map(|broker| ClusterAction::ReplaceDisk { broker }),
        3 => (partition, broker).prop_map(|(partition, broker)| ClusterAction::Open { partition, broker }),
    ]
}

/// The cluster, and a model of which replicas really have all committed records.
struct ReplicationModel {
    cluster: ScenarioCluster,
    complete: BTreeMap<&'static str, BTreeSet<BrokerId>>,
    leaders: BTreeMap<(&'static str, LeaderEpoch), BrokerId>,
    /// The number of times that each broker's disk was replaced.
    replaced: BTreeMap<BrokerId, i32>,
}

impl ReplicationModel {
    fn new() -> Self {
        let mut cluster = ScenarioCluster::default();
        for id in (1..=BROKERS).map(BrokerId) {
            let _ = cluster.run(&format!(
                "register {id} dirs={},{}",
                disk(id, PERMANENT_DISK),
                disk(id, 0)
            ));
            let _ = cluster.run(&format!("heartbeat {id}"));
        }
        let _ =
            cluster.run("create a assign=0:1,2,3;1:2,3,4 min.insync.replicas=2 | b assign=0:3,1");
        let complete = PARTITIONS
            .map(|name| (name, partition(&cluster.image, name).isr.iter().copied().collect()));
        let mut world = ReplicationModel {
            cluster,
            complete: complete.into(),
            leaders: BTreeMap::new(),
            replaced: BTreeMap::new(),
        };
        for name in PARTITIONS {
            (1..=BROKERS).for_each(|id| world.open(name, BrokerId(id)));
        }
        world
    }

    fn apply(&mut self, step: &ClusterAction) {
        let before = self.cluster.image.clone();
        match step {
            ClusterAction::AnyCommand(line) => self.command(line),
            ClusterAction::CatchUp { partition, broker } => {
                self.catch_up(PARTITIONS[*partition], *broker)
            }
            ClusterAction::FallBehind { partition: index, broker } => {
                let name = PARTITIONS[*index];
                let mut isr = partition(&before, name).isr.clone();
                isr.retain(|id| id != broker);
                self.propose(name, &isr);
            }
            ClusterAction::Commit { partition, min } => self.commit(PARTITIONS[*partition], *min),
            ClusterAction::Flush { partition: index } => {
                let name = PARTITIONS[*index];
                let current = partition(&before, name);
                if let Some(leader) = current.leader
                    && (current.isr.len() == 1 || current.last_remaining_replica() == Some(leader))
                {
                    let isr: Vec<String> = current.isr.iter().map(BrokerId::to_string).collect();
                    let isr = isr.join(",");
                    let _ = self.cluster.run(&format!("isr {leader} {name} {isr} flushed"));
                }
            }
            ClusterAction::Report { partition } => self.report(PARTITIONS[*partition]),
            ClusterAction::ReplaceDisk { broker } => self.replace_disk(*broker),
            ClusterAction::Open { partition, broker } => self.open(PARTITIONS[*partition], *broker),
        }
        for name in PARTITIONS {
            let before = partition(&before, name);
            let now = partition(&self.cluster.image, name);
            let drops_copy = before.isr.iter().any(|id| !now.has_replica(*id));
            assert!(
                !drops_copy || now.isr.len() >= 2 || matches!(step, ClusterAction::Flush { .. }),
                "{name} lost its second copy without an fsync: {before:?} -> {now:?}"
            );
            // A replica that is recreated on another disk has no copy.
            let has_copy = |id| before.is_holder(id) && before.directory(id) == now.directory(id);
            let forgets_holder = now.replicas.iter().any(|&id| has_copy(id) && !now.is_holder(id));
            let is_durable = now.isr.len() >= 2 || matches!(step, ClusterAction::Flush { .. });
            assert!(
                !forgets_holder || is_durable || now.leader_recovery_state == LEADER_RECOVERING,
                "{name} forgot its second copy without an fsync: {before:?} -> {now:?}"
            );
            self.check(name, before);
        }
    }

    fn command(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        if words[0] != "register" {
            let _ = self.cluster.run(line);
            return;
        }
        let id: BrokerId = words[1].parse().unwrap();
        let earlier = self.cluster.image.brokers.get(id).map(|broker| broker.epoch);
        let line = line.replace("whole", &earlier.unwrap_or(0).to_string());
        let _ = self.cluster.run(&line.replace("DISKS", &self.disks(id)));
        // The shutdown of an unregistered broker counts as unclean. Only every second unclean restart loses data.
        if (words.len() == 3 || earlier.is_none()) && self.cluster.commands.is_multiple_of(2) {
            self.lose(id);
        }
    }

    /// Models data loss on a broker. A sole replica still counts as complete, because no better copy exists.
    fn lose(&mut self, id: BrokerId) {
        for name in PARTITIONS {
            if partition(&self.cluster.image, name).replicas != [id] {
                self.complete.get_mut(name).unwrap().remove(&id);
            }
        }
    }

    /// Returns the `dirs=` argument for a broker: its permanent disk and the disk with its replicas.
    fn disks(&self, id: BrokerId) -> String {
        let replaced = self.replaced.get(&id).copied().unwrap_or(0);
        format!("dirs={},{}", disk(id, PERMANENT_DISK), disk(id, replaced))
    }

    fn replace_disk(&mut self, id: BrokerId) {
        let is_assigned =
            |name| partition(&self.cluster.image, name).directory(id) != Some(UNASSIGNED_DIRECTORY);
        let replaced = self.replaced.get(&id).copied().unwrap_or(0) + 1;
        if replaced < PERMANENT_DISK && PARTITIONS.into_iter().all(is_assigned) {
            self.replaced.insert(id, replaced);
            self.command(&format!("register {id} DISKS stopped=whole"));
            self.lose(id);
        }
    }

    fn open(&mut self, name: &'static str, id: BrokerId) {
        let current = partition(&self.cluster.image, name);
        let Some(assigned) = current.directory(id) else { return };
        let number = disk(id, self.replaced.get(&id).copied().unwrap_or(0));
        let is_present = assigned == directory(number.try_into().unwrap());
        let is_refilled = !current.isr.is_empty() && !current.isr.contains(&id);
        if !is_present && (assigned == UNASSIGNED_DIRECTORY || is_refilled) {
            let _ = self.cluster.run(&format!("assign-dir {id} {name} {number}"));
        }
    }

    /// A complete log is longer than the others.
    fn report(&mut self, name: &'static str) {
        for id in partition(&self.cluster.image, name).replicas.clone() {
            let number = disk(id, self.replaced.get(&id).copied().unwrap_or(0));
            let present = [UNASSIGNED_DIRECTORY, directory(number.try_into().unwrap())];
            let current = partition(&self.cluster.image, name);
            let state = match current.directory(id) {
                Some(assigned) if !present.contains(&assigned) => "absent",
                _ if self.complete[name].contains(&id) => "0:2",
                _ => "0:1",
            };
            if current.leader.is_none() {
                let _ = self.cluster.run(&format!("report {id} {name} {state}"));
            }
        }
    }

    /// Lets an active follower copy the leader's log and join the ISR.
    fn catch_up(&mut self, name: &'static str, broker: BrokerId) {
        let image = &self.cluster.image;
        let current = partition(image, name);
        let is_available = leadership::may_lead(image, current, broker, None);
        if !is_available || current.leader.is_none() || current.isr.contains(&broker) {
            return;
        }
        let isr = [&current.isr[..], &[broker]].concat();
        let complete = self.complete.get_mut(name).unwrap();
        if current.leader.is_some_and(|id| complete.contains(&id)) {
            complete.insert(broker);
        }
        self.propose(name, &isr);
    }

    fn propose(&mut self, name: &str, isr: &[BrokerId]) {
        let leader = partition(&self.cluster.image, name).leader;
        if let Some(leader) = leader
            && isr.contains(&leader)
        {
            let isr: Vec<String> = isr.iter().map(BrokerId::to_string).collect();
            let _ = self.cluster.run(&format!("isr {leader} {name} {}", isr.join(",")));
        }
    }

    /// Commits a record if the ISR is large enough, so replicas outside the ISR become incomplete. A leader commits
    /// nothing while the partition has an ELR, regardless of its own config.
    fn commit(&mut self, name: &'static str, min: usize) {
        let current = partition(&self.cluster.image, name);
        let is_enough =
            !current.has_elr() && current.isr.len() >= current.effective_min_isr(Some(min));
        if current.leader.is_some() && is_enough {
            let is_in_sync = |id: &BrokerId| current.isr.contains(id);
            self.complete.get_mut(name).unwrap().retain(is_in_sync);
        }
    }

    fn check(&mut self, name: &'static str, before: &PartitionRegistration) {
        let now = partition(&self.cluster.image, name).clone();
        check_shape(&now);
        assert!(now.leader_epoch >= before.leader_epoch, "{name}: {before:?} -> {now:?}");
        let is_changed = now != *before;
        assert_eq!(now.partition_epoch > before.partition_epoch, is_changed, "{now:?}");
        let Some(leader) = now.leader else { return };
        let first = self.leaders.entry((name, now.leader_epoch)).or_insert(leader);
        assert_eq!(*first, leader, "{name} has two leaders in one epoch: {now:?}");
        let complete = self.complete.get_mut(name).unwrap();
        if before.leader.is_none() && !before.is_in_isr_or_elr(leader) {
            let is_holder =
                |id: &BrokerId| before.is_in_isr_or_elr(*id) || before.last_known_elr.contains(id);
            let is_unclean = now.leader_recovery_state == LEADER_RECOVERING;
            if is_unclean || !complete.iter().any(is_holder) {
                // Every holder lost data, so the new leader's log defines the partition from now on.
                assert!(!complete.iter().any(is_holder), "{name}: {before:?} -> {now:?}");
                *complete = [leader].into();
            }
        }
        assert!(complete.contains(&leader), "{name} lost records: {before:?} -> {now:?}");
    }
}

/// Returns the number of a broker's disk after `replaced` replacements.
fn disk(id: BrokerId, replaced: i32) -> i32 {
    50 * id.0 + replaced
}

fn check_shape(partition: &PartitionRegistration) {
    let PartitionRegistration { replicas, isr, eligible_leader_replicas: elr, .. } = partition;
    let distinct: BTreeSet<&BrokerId> = replicas.iter().collect();
    assert!(distinct.len() == replicas.len() && !replicas.is_empty(), "{partition:?}");
    assert_eq!(partition.directories.len(), replicas.len(), "{partition:?}");
    let followers = isr.iter().chain(elr).chain(&partition.last_known_elr);
    let safe: BTreeSet<&BrokerId> = followers.clone().collect();
    assert_eq!(safe.len(), followers.clone().count(), "a replica is listed twice: {partition:?}");
    let moving = partition.adding_replicas.iter().chain(&partition.removing_replicas);
    assert!(followers.chain(moving).all(|id| replicas.contains(id)), "{partition:?}");
    assert!(partition.leader.is_none_or(|id| isr.contains(&id)), "{partition:?}");
}

fn partition<'a>(image: &'a MetadataImage, name: &str) -> &'a PartitionRegistration {
    let (topic, number) = name.split_once('-').unwrap();
    image.topics.by_name(topic).unwrap().partition(number.parse().unwrap()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn nothing_committed_is_lost(steps in vec(step(), 1..160)) {
        let mut world = ReplicationModel::new();
        for step in &steps {
            world.apply(step);
        }
        world.cluster.check_replay();
    }
}
