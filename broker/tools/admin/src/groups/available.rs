//! Lists groups and their lag during an outage.
//!
//! These functions return the part of a result that is available, instead of retrying until all of it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{BrokerErrors, Cluster, ClusterError, check};
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use node_common::sort::CollectBTree as _;
use node_common::task::TaskSet;
use protocol_codec::codes::offset_spec::LATEST;
use protocol_codec::messages::list_groups;
use protocol_codec::{ErrorCode, TopicPartition};

use super::lag::{CONCURRENT_GROUPS, EndOffsets, describe_with_offsets, group_lag, joined};
use super::share::GroupOffsets;
use super::{GroupDescription, GroupLag, GroupListing, LeaderLags, listing};
use broker_records::offsets::Offsets;

/// The response of one group's coordinator.
type GroupState = Result<(GroupDescription, GroupOffsets), ClusterError>;

/// Returns the groups of the brokers that respond within `timeout`, sorted by name, and the errors of the others.
///
/// # Errors
/// The Metadata request fails.
pub async fn list_available(
    cluster: &Cluster,
    timeout: Duration,
) -> Result<(Vec<GroupListing>, BrokerErrors), ClusterError> {
    cluster.metadata(Some(&[])).await?;
    let request = |id| (id, list_groups::Request::default());
    let requests = cluster.brokers().into_iter().map(request).collect();
    let mut groups = BTreeMap::new();
    let mut errors = BrokerErrors::new();
    for (broker, response) in cluster.send_to_each_within(requests, timeout).await {
        match response.and_then(|response| check(response.error_code, None).map(|()| response)) {
            Ok(response) => groups.extend(
                response.groups.iter().map(|group| (group.group_id.to_string(), listing(group))),
            ),
            Err(error) => errors.extend([(broker, error)]),
        }
    }
    Ok((groups.into_values().collect(), errors))
}

/// Returns the description and the lag of each group, or the error of its coordinator, in the order given.
///
/// Each coordinator and each partition leader has `timeout` to respond. A partition whose leader fails counts as
/// leaderless.
///
/// # Errors
/// The Metadata request fails.
pub async fn lag_available(
    cluster: &Cluster,
    groups: &[String],
    timeout: Duration,
) -> Result<Vec<Result<(GroupDescription, GroupLag), ClusterError>>, ClusterError> {
    let mut states: BTreeMap<usize, GroupState> = BTreeMap::new();
    let mut tasks = TaskSet::default();
    for (index, group) in groups.iter().enumerate() {
        if tasks.len() == CONCURRENT_GROUPS {
            states.extend(tasks.join_next().await.map(joined).transpose()?);
        }
        let cluster = cluster.clone();
        let group = group.clone();
        tasks.spawn(async move { Ok((index, describe_within(&cluster, &group, timeout).await)) });
    }
    while let Some(result) = tasks.join_next().await {
        states.extend([joined(result)?]);
    }
    let mut partitions = BTreeSet::new();
    let mut lags = LeaderLags::default();
    for (described, offsets) in states.values().flatten() {
        partitions.extend(described.assigned().chain(offsets.starts.keys().cloned()));
        lags.add_group(offsets);
    }
    let (ends, fetched) =
        tokio::join!(end_offsets(cluster, &partitions, timeout), lags.fetch(cluster, timeout));
    let ends = fetched.and(ends)?;
    let with_lag = |(described, offsets): (GroupDescription, GroupOffsets)| {
        let lag = group_lag(&described, &offsets, &ends, &lags);
        (described, lag)
    };
    Ok(states.into_values().map(|state| state.map(with_lag)).collect())
}

async fn describe_within(cluster: &Cluster, group: &str, timeout: Duration) -> GroupState {
    tokio::time::timeout(timeout, describe_with_offsets(cluster, group)).await.unwrap_or_else(|_| {
        let message = Some(format!(
            "the coordinator of group {group} did not respond within {timeout:?}; the broker that \
             leads the group's partition of __consumer_offsets may be offline"
        ));
        Err(ClusterError::Rejected { code: ErrorCode::CoordinatorNotAvailable, message })
    })
}

async fn end_offsets(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
    timeout: Duration,
) -> Result<EndOffsets, ClusterError> {
    let topics: BTreeSet<&str> = partitions.iter().map(|entry| &*entry.topic).collect_btree();
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).await?;
    let mut queries = OffsetQueries::new();
    let mut leaderless = BTreeSet::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for entry in &topic.partitions {
            let partition = TopicPartition::new(name, entry.partition_index);
            if !partitions.contains(&partition) {
                continue;
            }
            if entry.leader_id >= 0 {
                queries.entry(entry.leader_id).or_default().push((partition.clone(), LATEST));
            }
            leaderless.insert(partition);
        }
    }
    let requests = (queries.iter())
        .map(|(leader, led)| (*leader, list_offsets::request(led, Isolation::ReadUncommitted)))
        .collect();
    let responses = cluster.send_to_each_within(requests, timeout).await;
    let responses = responses.into_iter().filter_map(|(_, response)| response.ok());
    let mut known = Offsets::new();
    for topic in responses.flat_map(|response| response.topics) {
        for entry in topic.partitions.iter().filter(|entry| entry.error_code == 0) {
            let partition = TopicPartition::new(&*topic.name, entry.partition_index);
            leaderless.remove(&partition);
            known.insert(partition, entry.offset);
        }
    }
    Ok(EndOffsets { known, leaderless })
}
