//! Measures the lag of the groups that this broker coordinates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker_admin::groups::LeaderLags;
use broker_server::broker::Broker;
use broker_server::run::{TopicProgress, group_progress};
use controller::MetadataImage;
use node_common::blocking;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::load_history::{GroupLags, RESOURCES_MAX};
use node_common::task::TaskSet;
use protocol_codec::messages::describe_lag::{Request, Response};
use protocol_codec::{BrokerId, StrBytes};
use tokio::time::timeout;

/// The next measurement is delayed by one sample per this number of committed offsets, which bounds the CPU usage.
const OFFSETS_PER_SAMPLE: usize = 1_000;

/// The lag is measured at least once a minute.
const SKIPPED_SAMPLES_MAX: usize = 11;

/// The lag on a leader that takes longer to respond is unknown.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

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
        let (progress, (mut lags, requests)) = blocking::allow_if(is_long, || {
            let progress = group_progress(broker);
            let requests = leader_requests(&image, &progress);
            (progress, requests)
        });
        self.offsets = progress.iter().map(|entry| entry.partitions.len()).sum();
        let responses = query_leaders(broker, requests).await;
        let mut groups = blocking::allow_if(is_long, || {
            for (request, response) in responses {
                lags.record(&request, response);
            }
            group_lags(&image, &progress, &lags)
        });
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

/// Returns the distinct committed offsets, and the requests that measure them.
fn leader_requests(
    image: &MetadataImage,
    progress: &[TopicProgress],
) -> (LeaderLags, Vec<(i32, Request)>) {
    let mut lags = LeaderLags::default();
    for entry in progress {
        for progress in entry.partitions.iter().filter(|progress| progress.committed_offset >= 0) {
            lags.add(&entry.topic, progress.partition, progress.committed_offset);
        }
    }
    let leader_of =
        |topic: &str, index: i32| Some(image.topics.by_name(topic)?.partition(index)?.leader?.0);
    let requests = lags.requests(&leader_of, LEADER_TIMEOUT);
    (lags, requests)
}

/// Sends the requests, and omits the leaders that fail or do not respond.
async fn query_leaders(broker: &Broker, requests: Vec<(i32, Request)>) -> Vec<(Request, Response)> {
    let (mut tasks, mut local, mut responses) = (TaskSet::default(), None, Vec::new());
    for (leader, request) in requests {
        if BrokerId(leader) == broker.node_id() {
            local = Some(request);
        } else if let Some(client) = broker.lag().client(BrokerId(leader)) {
            tasks.spawn(async move {
                let response =
                    timeout(LEADER_TIMEOUT, client.call(0, &request)).await.ok()?.ok()?;
                Some((request, response))
            });
        }
    }
    if let Some(request) = local {
        let response = broker.lag().measure(&request, false).await;
        responses.push((request, response));
    }
    while let Some(result) = tasks.join_next().await {
        responses.extend(result.ok().flatten());
    }
    responses
}

fn group_lags(
    image: &MetadataImage,
    progress: &[TopicProgress],
    lags: &LeaderLags,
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
        let (mut topic_lag, mut time_ms, mut is_exact) = (0_i64, 0_i64, true);
        for progress in entry.partitions.iter().filter(|progress| progress.committed_offset >= 0) {
            let (index, committed) = (progress.partition, progress.committed_offset);
            if topic.partition(index).is_none() {
                continue;
            }
            let lag = lags.get(&entry.topic, index, committed);
            group.is_partial |= lag.is_none();
            let records = lag.map_or(0, |lag| lag.records).saturating_sub(progress.done).max(0);
            topic_lag = topic_lag.saturating_add(records);
            let known_ms = lag.map(|lag| lag.time_ms).filter(|ms| *ms >= 0);
            is_exact &= known_ms.is_some();
            time_ms = time_ms.max(known_ms.unwrap_or(0));
        }
        // A lower bound keeps the alert firing, but 0 would claim that the group has caught up.
        if is_exact || time_ms > 0 {
            group.time_lags.push((name.clone(), time_ms));
        }
        group.topics.push((name, topic_lag));
    }
    groups.into_values().collect()
}
