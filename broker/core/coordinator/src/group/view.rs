//! A read-only view of the groups for metrics and backups. It may include uncommitted changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use controller::MetadataImage;
use node_common::sort::OrderBy as _;
use protocol_codec::{StrBytes, Uuid};

use super::GroupCoordinator;
use super::classic::state::GroupState;
use super::kind::Group;
use super::machine::GroupMachine;
use super::modern::state::ModernGroupState;
use super::offsets::GroupOffsets;
use super::sample::sample;
use crate::group::metrics::ProtocolMetrics;
use crate::lag::GroupSample;

/// Each group type with its metric and its states.
pub const PROTOCOLS: [ProtocolMetrics; 4] = [
    ProtocolMetrics {
        name: "classic",
        metric: "kafka_server_group_coordinator_metrics_classic_group_count",
        states: &[
            GroupState::Empty.name(),
            GroupState::PreparingRebalance.name(),
            GroupState::CompletingRebalance.name(),
            GroupState::Stable.name(),
        ],
    },
    ProtocolMetrics {
        name: "consumer",
        metric: "kafka_server_group_coordinator_metrics_consumer_group_count",
        states: &[
            ModernGroupState::Empty.name(),
            ModernGroupState::Assigning.name(),
            ModernGroupState::Reconciling.name(),
            ModernGroupState::Stable.name(),
        ],
    },
    ProtocolMetrics {
        name: "streams",
        metric: "kafka_server_group_coordinator_metrics_streams_group_count",
        states: &[
            ModernGroupState::Empty.name(),
            ModernGroupState::NotReady.name(),
            ModernGroupState::Assigning.name(),
            ModernGroupState::Reconciling.name(),
            ModernGroupState::Stable.name(),
        ],
    },
    ProtocolMetrics {
        name: "share",
        metric: "kafka_server_group_coordinator_metrics_share_group_count",
        states: &[ModernGroupState::Empty.name(), ModernGroupState::Stable.name()],
    },
];

/// A view of one group. It holds the shard's lock, so keep its use short.
#[derive(Debug)]
pub struct GroupView<'a> {
    group: &'a Group,
    offsets: Option<&'a GroupOffsets>,
    machine: &'a GroupMachine,
}

impl GroupCoordinator {
    /// Calls `visit` with every group that this broker coordinates.
    pub fn visit(&self, mut visit: impl FnMut(GroupView<'_>)) {
        self.visit_machines(|machine| views(machine).for_each(&mut visit));
    }

    /// Divides the IDs of all groups into batches, so that a copy of one batch's partitions takes bounded memory.
    ///
    /// A batch has at most `size_max` groups and partitions, or a single group. Groups with a higher `rank` are in earlier
    /// batches.
    pub fn batches(
        &self,
        size_max: usize,
        rank: fn(&GroupView<'_>) -> (bool, i64),
    ) -> Vec<BTreeSet<StrBytes>> {
        let mut groups = Vec::new();
        self.visit(|view| {
            groups.push((
                Reverse(rank(&view)),
                view.group.id().clone(),
                1 + view.partition_count(),
            ));
        });
        groups.order_by(Ord::cmp);
        let mut batches: Vec<BTreeSet<StrBytes>> = Vec::new();
        let mut room = 0_usize;
        for (_, id, size) in groups {
            if size > room {
                batches.push(BTreeSet::new());
                room = size_max;
            }
            room = room.saturating_sub(size);
            if let Some(batch) = batches.last_mut() {
                batch.insert(id);
            }
        }
        batches
    }

    /// Returns a sample of each group in `ids`. Together, they have at most `uncommitted_max` assigned partitions without
    /// an offset.
    pub fn samples(
        &self,
        image: &MetadataImage,
        ids: &BTreeSet<StrBytes>,
        mut uncommitted_max: usize,
    ) -> Vec<GroupSample> {
        let mut samples = Vec::new();
        self.visit(|GroupView { group, offsets, machine }| {
            if !ids.contains(group.id()) {
                return;
            }
            let sample = sample((self.config(), image), group, offsets, &mut uncommitted_max);
            samples.push(GroupSample { habit: machine.habit(group.id()).cloned(), ..sample });
        });
        samples
    }

    /// Calls `visit` with the partition, the leader epoch and the groups of each loaded shard.
    pub fn visit_by_shard(
        &self,
        mut visit: impl FnMut(i32, i32, &mut dyn Iterator<Item = GroupView<'_>>),
    ) {
        self.visit_shards(|partition, epoch, machine| visit(partition, epoch, &mut views(machine)));
    }

    /// Returns a producer whose open transaction has a pending offset for this group and partition.
    pub fn pending_producer(
        &self,
        group: &StrBytes,
        topic: &StrBytes,
        partition: i32,
    ) -> Option<i64> {
        let key = (group.clone(), topic.clone(), partition);
        let mut producer = None;
        self.visit_machines(|machine| {
            producer = producer.or_else(|| machine.offsets().pending_producer(&key));
        });
        producer
    }
}

fn views(machine: &GroupMachine) -> impl Iterator<Item = GroupView<'_>> {
    let offsets = machine.offsets();
    machine.groups().map(|group| GroupView { group, offsets: offsets.group(group.id()), machine })
}

impl GroupView<'_> {
    /// Returns the group ID.
    pub fn id(&self) -> &str {
        self.group.id()
    }

    /// Returns the name of one of [`PROTOCOLS`].
    pub fn protocol(&self) -> &'static str {
        self.group.type_name()
    }

    /// Returns the name of the group's state.
    pub fn state(&self) -> &'static str {
        self.group.state_name()
    }

    /// Returns the number of members.
    pub fn member_count(&self) -> usize {
        self.group.member_count()
    }

    /// Returns the number of committed offsets.
    pub fn offset_count(&self) -> usize {
        self.offsets.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum()
    }

    /// Returns the number of committed offsets and share partitions.
    fn partition_count(&self) -> usize {
        let Group::Share(group) = self.group else { return self.offset_count() };
        group.specific.states.initialized.values().map(|topic| topic.partitions.len()).sum()
    }

    /// Returns the time of a client's last commit, in milliseconds since the Unix epoch.
    pub fn last_commit_ms(&self) -> Option<i64> {
        let topics = self.offsets.into_iter().flatten();
        topics
            .flat_map(|(_, commits)| commits.values())
            .filter_map(|it| it.client_commit_ms())
            .max()
    }

    /// Returns the topic name, topic ID, partition, offset and metadata of each commit, ordered by topic name.
    pub fn commits(&self) -> impl Iterator<Item = (&str, Uuid, i32, i64, &str)> {
        self.offsets.into_iter().flatten().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(index, commit)| {
                (&**topic, commit.topic_id, *index, commit.offset, &*commit.metadata)
            })
        })
    }

    /// Returns each partition of `topic` that has an offset, with the last offset that a mirror copied for it, or -1.
    pub fn last_copies(&self, topic: &str) -> impl Iterator<Item = (i32, i64)> {
        let partitions = self.offsets.and_then(|offsets| offsets.get(topic));
        partitions.into_iter().flatten().map(|(index, committed)| (*index, committed.last_copy()))
    }

    /// Returns the lowest partition that the group would start at its first record, for each topic that it consumes
    /// completely. It is normally the topic's partition count.
    pub fn first_new_partitions(&self) -> BTreeMap<&str, i32> {
        let consumed = self.machine.consumed_topics(self.group.id());
        let names = self.offsets.into_iter().flat_map(BTreeMap::keys);
        names.filter_map(|name| Some((&**name, consumed.first_new_partition(name)?))).collect()
    }

    /// Returns each topic with its partitions and committed offsets.
    pub fn committed(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = (i32, i64)>)> {
        self.offsets.into_iter().flatten().map(|(topic, partitions)| {
            let offsets = partitions.iter().map(|(index, committed)| (*index, committed.offset));
            (&**topic, offsets)
        })
    }
}
