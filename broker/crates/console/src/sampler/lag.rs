//! Measures the lag of the groups that this broker coordinates.
//!
//! The end offset of a partition comes from the local replica if that is in sync, and otherwise from the leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use broker_common::blocking;
use broker_common::internal_topics::OFFSETS_TOPIC;
use broker_common::load_history::{GroupLags, RESOURCES_MAX};
use broker_common::task::TaskSet;
use broker_server::broker::Broker;
use broker_server::run::{TopicProgress, group_progress};
use controller::MetadataImage;
use protocol_codec::messages::offset_for_leader_epoch::{
    OffsetForLeaderPartition, OffsetForLeaderTopic, Request,
};
use protocol_codec::{BrokerId, Offset, StrBytes};
use tokio::time::timeout;

/// The next measurement is delayed by one sample per this number of committed offsets, which bounds the CPU usage.
const OFFSETS_PER_SAMPLE: usize = 1_000;

/// The lag is measured at least once a minute.
const SKIPPED_SAMPLES_MAX: usize = 11;

/// The lag on a leader that takes longer to respond is unknown.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

const OFFSET_FOR_LEADER_EPOCH_VERSION: i16 = 4;

/// Log end offsets by topic and partition.
type EndOffsets = HashMap<StrBytes, HashMap<i32, i64>>;

/// The schedule of the measurements, and the latest total.
#[derive(Debug, Default)]
pub(super) struct LagSampler {
    /// The number of committed offsets at the last measurement.
    offsets: usize,
    skipped_samples: usize,
    total: i64,
}

impl LagSampler {
    /// Returns the lag of all groups at the last measurement, in records, or -1 if a part of it was unknown.
    pub(super) fn total(&self) -> i64 {
        self.total
    }

    /// Returns the groups with the highest lag, or `None` if this sample reuses the previous measurement.
    pub(super) async fn measure_if_due(&mut self, broker: &Broker) -> Option<Vec<GroupLags>> {
        if self.skipped_samples < (self.offsets / OFFSETS_PER_SAMPLE).min(SKIPPED_SAMPLES_MAX) {
            self.skipped_samples += 1;
            return None;
        }
        self.skipped_samples = 0;
        let image = broker.image();
        let is_long = self.offsets > OFFSETS_PER_SAMPLE;
        let (progress, requests) = blocking::allow_if(is_long, || {
            let progress = group_progress(broker);
            let requests = leader_requests(broker.node_id(), &image, &progress);
            (progress, requests)
        });
        self.offsets = progress.iter().map(|entry| entry.partitions.len()).sum();
        let ends = fetch_end_offsets(broker, requests).await;
        let mut groups =
            blocking::allow_if(is_long, || group_lags(broker, &image, &progress, &ends));
        // An incomplete total would look as if the consumers had caught up.
        let is_complete =
            are_groups_loaded(broker, &image) && !groups.iter().any(|group| group.is_partial);
        let total = groups.iter().map(total_lag).fold(0, i64::saturating_add);
        self.total = if is_complete { total } else { -1 };
        groups.sort_by_cached_key(|group| Reverse(total_lag(group)));
        groups.truncate(RESOURCES_MAX);
        Some(groups)
    }
}

/// Returns whether every group has a coordinator, and this broker has loaded its own groups.
fn are_groups_loaded(broker: &Broker, image: &MetadataImage) -> bool {
    let (_, loading) = broker.groups().partitions();
    let has_leaders = image
        .topics
        .by_name(OFFSETS_TOPIC)
        .is_none_or(|topic| topic.partitions().all(|partition| partition.leader.is_some()));
    has_leaders && loading == 0 && !broker.connectivity().is_isolated()
}

fn total_lag(group: &GroupLags) -> i64 {
    group.topics.iter().map(|(_, lag)| *lag).fold(0, i64::saturating_add)
}

/// Builds the requests for the end offsets of the partitions that have no in-sync replica on this broker. They are
/// OffsetForLeaderEpoch requests, because ListOffsets would require a broker to have ACLs for each topic.
fn leader_requests(
    local: BrokerId,
    image: &MetadataImage,
    progress: &[TopicProgress],
) -> Vec<(BrokerId, Request)> {
    let mut epochs: BTreeMap<BrokerId, BTreeMap<&str, BTreeMap<i32, i32>>> = BTreeMap::new();
    for entry in progress {
        let Some(topic) = image.topics.by_name(&entry.topic) else { continue };
        for index in entry.partitions.iter().map(|progress| progress.partition) {
            if let Some(partition) = topic.partition(index)
                && let Some(leader) = partition.leader
                && !partition.isr.contains(&local)
            {
                let partitions = epochs.entry(leader).or_default().entry(&entry.topic).or_default();
                partitions.insert(index, partition.leader_epoch.0);
            }
        }
    }
    let partition = |(partition, leader_epoch): (i32, i32)| OffsetForLeaderPartition {
        partition,
        current_leader_epoch: leader_epoch,
        leader_epoch,
    };
    let topic = |(name, epochs): (&str, BTreeMap<i32, i32>)| OffsetForLeaderTopic {
        topic: name.into(),
        partitions: epochs.into_iter().map(partition).collect(),
    };
    let mut requests = Vec::new();
    for (leader, topics) in epochs {
        let topics = topics.into_iter().map(topic).collect();
        requests.push((leader, Request { topics, ..Default::default() }));
    }
    requests
}

/// Sends the requests. Partitions whose leader fails or does not respond are omitted.
async fn fetch_end_offsets(broker: &Broker, requests: Vec<(BrokerId, Request)>) -> EndOffsets {
    let mut tasks = TaskSet::default();
    for (leader, request) in requests {
        let Some(client) = broker.inter_broker_client(leader) else { continue };
        tasks.spawn(async move {
            timeout(LEADER_TIMEOUT, client.call(OFFSET_FOR_LEADER_EPOCH_VERSION, &request)).await
        });
    }
    let mut ends = EndOffsets::new();
    while let Some(result) = tasks.join_next().await {
        let Ok(Ok(Ok(response))) = result else { continue };
        for topic in response.topics {
            let known = topic.partitions.iter().filter(|entry| entry.end_offset >= 0);
            let known = known.map(|entry| (entry.partition, entry.end_offset));
            ends.entry(topic.topic).or_default().extend(known);
        }
    }
    ends
}

fn group_lags(
    broker: &Broker,
    image: &MetadataImage,
    progress: &[TopicProgress],
    remote_ends: &EndOffsets,
) -> Vec<GroupLags> {
    let mut groups: BTreeMap<&str, GroupLags> = BTreeMap::new();
    for entry in progress {
        // The offsets of a deleted topic are removed with a delay.
        let Some(topic) = image.topics.by_name(&entry.topic) else { continue };
        let name = StrBytes::from(entry.topic.as_str());
        let group = groups.entry(&entry.group).or_insert_with(|| GroupLags {
            group: entry.group.as_str().into(),
            ..GroupLags::default()
        });
        let mut topic_lag = 0_i64;
        for progress in entry.partitions.iter().filter(|progress| progress.committed_offset >= 0) {
            let (index, committed) = (progress.partition, progress.committed_offset);
            let Some(partition) = topic.partition(index) else { continue };
            let lag = if partition.isr.contains(&broker.node_id()) {
                // Computing the lag may read the log, which would block on a hung disk.
                let replica = broker.replicas().partition(&name, index);
                let replica = replica.filter(|replica| !replica.is_hung());
                replica.and_then(|replica| Some(replica.log()?.consumer_lag(Offset(committed))))
            } else {
                let end = remote_ends.get(&name).and_then(|ends| ends.get(&index));
                end.map(|end| end.saturating_sub(committed))
            };
            group.is_partial |= lag.is_none();
            let lag = lag.unwrap_or(0).saturating_sub(progress.done).max(0);
            topic_lag = topic_lag.saturating_add(lag);
        }
        group.topics.push((name, topic_lag));
    }
    groups.into_values().collect()
}
