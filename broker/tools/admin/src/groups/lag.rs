//! Computes consumer lag per partition, topic and group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture};
use broker_client::group_offsets::{self, at_coordinator};
use node_common::sort::CollectBTree as _;
use node_common::task::TaskSet;
use protocol_codec::TopicPartition;
use serde::Serialize;

use super::share::{self, GroupOffsets};
use super::{
    DEAD, GroupDescription, GroupKind, LagCause, LeaderLags, MemberDescription, describe,
    with_group_context,
};
use broker_records::offsets::{self, OffsetSpec, Offsets};

/// The maximum number of groups queried concurrently.
pub(super) const CONCURRENT_GROUPS: usize = 100;

/// The time lag on a leader that takes longer to respond is unknown.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The lag of a group, in records and in time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupLag {
    pub group: String,
    pub state: String,
    /// The total over all topics. `None` if no partition's lag is known.
    pub lag: Option<i64>,
    /// The largest time lag of the partitions with committed offsets. `None` if any of them is unknown.
    pub time_lag_ms: Option<i64>,
    pub topics: Vec<TopicLag>,
    /// Only [`add_causes`](super::add_causes) sets these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<LagCause>,
}

impl GroupLag {
    /// Returns whether the group exists or still has committed offsets.
    pub fn exists(&self) -> bool {
        self.state != DEAD || !self.topics.is_empty()
    }

    /// Returns the leaderless partitions, which the total omits.
    pub fn leaderless(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(TopicLag::leaderless)
    }
}

/// A group's lag on one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TopicLag {
    pub topic: String,
    pub lag: Option<i64>,
    /// See [`GroupLag::time_lag_ms`].
    pub time_lag_ms: Option<i64>,
    pub partitions: Vec<PartitionLag>,
}

/// A group's lag on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionLag {
    pub partition: i32,
    /// `None` if the group has no committed offset for this partition.
    pub committed_offset: Option<i64>,
    /// `None` if the partition has no leader or was deleted.
    pub end_offset: Option<i64>,
    pub lag: Option<i64>,
    /// The age of the first unconsumed record, or 0 if there is none. `None` if the leader does not report it.
    pub time_lag_ms: Option<i64>,
    /// The partition exists but has no leader, so the totals may be too low.
    #[serde(rename = "leaderless")]
    pub is_leaderless: bool,
    /// The assigned member, if there is exactly one.
    pub member: Option<String>,
    /// The number of assigned members.
    pub members: usize,
    /// The name of one of [`GroupLag::causes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

impl TopicLag {
    /// Returns the leaderless partitions, which the total omits.
    pub fn leaderless(&self) -> impl Iterator<Item = TopicPartition> {
        let leaderless = self.partitions.iter().filter(|entry| entry.is_leaderless);
        leaderless.map(|entry| TopicPartition::new(self.topic.as_str(), entry.partition))
    }
}

/// Returns a group's committed offsets, or the start offsets of a share group.
///
/// # Errors
/// The coordinator is unreachable or rejects the request.
pub fn committed<'a>(
    cluster: &'a Cluster,
    group: &'a GroupDescription,
) -> ClusterFuture<'a, Offsets> {
    Box::pin(async move {
        match group.kind {
            Some(GroupKind::Share) => Ok(share::fetch_offsets(cluster, &group.group).await?.starts),
            _ => cluster.retry(|| committed_once(cluster, &group.group)).await,
        }
    })
}

/// Fetches a group's description and offsets.
pub(super) async fn describe_with_offsets(
    cluster: &Cluster,
    group: &str,
) -> Result<(GroupDescription, GroupOffsets), ClusterError> {
    let committed = cluster.retry(|| committed_once(cluster, group));
    let (described, committed) = tokio::join!(describe(cluster, group), committed);
    let described = described?;
    let progress = match described.kind {
        Some(GroupKind::Share) => share::fetch_offsets(cluster, group).await?,
        _ => GroupOffsets { starts: committed?, lag: Offsets::new() },
    };
    Ok((described, progress))
}

async fn committed_once(cluster: &Cluster, group: &str) -> Result<Offsets, ClusterError> {
    let topics = group_offsets::committed(cluster, at_coordinator(group), BTreeMap::new(), false);
    let offsets = topics.await.and_then(group_offsets::by_partition);
    let offsets = offsets.map_err(|error| with_group_context(error, group))?;
    Ok(offsets.into_iter().map(|(partition, (offset, _))| (partition, offset)).collect())
}

/// Returns the lag of each group, in the order given.
///
/// # Errors
/// A request to a coordinator or partition leader fails.
pub fn lag<'a>(cluster: &'a Cluster, groups: &'a [String]) -> ClusterFuture<'a, Vec<GroupLag>> {
    Box::pin(async move {
        let mut states: BTreeMap<usize, (GroupDescription, GroupOffsets)> = BTreeMap::new();
        let mut tasks = TaskSet::default();
        for (index, group) in groups.iter().enumerate() {
            if tasks.len() == CONCURRENT_GROUPS {
                states.extend(tasks.join_next().await.map(joined).transpose()?);
            }
            let cluster = cluster.clone();
            let group = group.clone();
            tasks.spawn(async move {
                describe_with_offsets(&cluster, &group).await.map(|state| (index, state))
            });
        }
        while let Some(result) = tasks.join_next().await {
            states.extend([joined(result)?]);
        }
        let assigned = states.values().flat_map(|(described, _)| described.assigned());
        let read = states.values().flat_map(|(_, progress)| progress.starts.keys().cloned());
        let partitions: BTreeSet<TopicPartition> = assigned.chain(read).collect_btree();
        let ends = EndOffsets::find(cluster, partitions).await?;
        let mut lags = LeaderLags::default();
        states.values().for_each(|(_, offsets)| lags.add_group(offsets));
        lags.fetch(cluster, LEADER_TIMEOUT).await?;
        Ok(states
            .values()
            .map(|(described, progress)| group_lag(described, progress, &ends, &lags))
            .collect())
    })
}

/// The end offsets of a set of partitions.
pub(super) struct EndOffsets {
    pub(super) known: Offsets,
    /// Partitions that exist but have no leader. Partitions in neither field were deleted.
    pub(super) leaderless: BTreeSet<TopicPartition>,
}

impl EndOffsets {
    async fn find(
        cluster: &Cluster,
        mut partitions: BTreeSet<TopicPartition>,
    ) -> Result<Self, ClusterError> {
        let known =
            offsets::find(cluster, &Vec::from_iter(partitions.clone()), OffsetSpec::End).await?;
        partitions.retain(|entry| !known.contains_key(entry));
        if partitions.is_empty() {
            return Ok(Self { known, leaderless: partitions });
        }
        let topics = partitions.iter().map(|entry| &*entry.topic).collect_btree::<BTreeSet<&str>>();
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).await?;
        let existing = metadata.topics.iter().flat_map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic
                .partitions
                .iter()
                .map(move |entry| TopicPartition::new(name, entry.partition_index))
        });
        let leaderless = existing.filter(|entry| partitions.contains(entry)).collect_btree();
        Ok(Self { known, leaderless })
    }
}

pub(super) fn joined<T>(
    result: Result<Result<T, ClusterError>, tokio::task::JoinError>,
) -> Result<T, ClusterError> {
    // The task panicked or the runtime is shutting down.
    result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

pub(super) fn group_lag(
    group: &GroupDescription,
    progress: &GroupOffsets,
    ends: &EndOffsets,
    lags: &LeaderLags,
) -> GroupLag {
    // A Kafka Streams task can have a partition number that some of its source topics lack.
    let exists =
        |entry: &TopicPartition| ends.known.contains_key(entry) || ends.leaderless.contains(entry);
    let mut partitions: BTreeSet<TopicPartition> = group.assigned().filter(exists).collect_btree();
    partitions.extend(progress.starts.keys().cloned());
    let mut topics: Vec<TopicLag> = Vec::new();
    for entry in &partitions {
        let partition = partition_lag(group, entry, progress, ends, lags);
        match topics.last_mut() {
            Some(topic) if *topic.topic == *entry.topic => topic.partitions.push(partition),
            _ => topics.push(TopicLag {
                topic: entry.topic.to_string(),
                lag: None,
                time_lag_ms: None,
                partitions: vec![partition],
            }),
        }
    }
    for topic in &mut topics {
        topic.lag = sum(topic.partitions.iter().map(|entry| entry.lag));
        topic.time_lag_ms = max_time_lag(topic.partitions.iter());
    }
    GroupLag {
        group: group.group.clone(),
        state: group.state.clone(),
        lag: sum(topics.iter().map(|entry| entry.lag)),
        time_lag_ms: max_time_lag(topics.iter().flat_map(|topic| &topic.partitions)),
        topics,
        causes: Vec::new(),
    }
}

fn partition_lag(
    group: &GroupDescription,
    partition: &TopicPartition,
    progress: &GroupOffsets,
    ends: &EndOffsets,
    lags: &LeaderLags,
) -> PartitionLag {
    let committed = progress.starts.get(partition).copied();
    let end = ends.known.get(partition).copied();
    // A recreated topic can end before the offset committed for the old topic.
    let distance = committed.zip(end).map(|(committed, end)| (end - committed).max(0));
    let measured =
        committed.and_then(|offset| lags.get(&partition.topic, partition.partition, offset));
    // Only the leader knows which offsets are deleted records or markers.
    let lag = progress.lag.get(partition).copied().or(distance);
    let lag = lag.map(|lag| measured.map_or(lag, |measured| lag.min(measured.records)));
    let time_lag_ms = measured.map(|measured| measured.time_ms).filter(|ms| *ms >= 0);
    let assignees: Vec<&MemberDescription> = group.assignees(partition).collect();
    PartitionLag {
        partition: partition.partition,
        committed_offset: committed,
        end_offset: end,
        lag,
        time_lag_ms: if lag == Some(0) { Some(0) } else { time_lag_ms },
        is_leaderless: ends.leaderless.contains(partition),
        member: if let [entry] = &assignees[..] { Some(entry.member.clone()) } else { None },
        members: assignees.len(),
        cause: None,
    }
}

/// Returns the largest time lag of the existing partitions with committed offsets, if all of them are known.
fn max_time_lag<'a>(partitions: impl Iterator<Item = &'a PartitionLag>) -> Option<i64> {
    partitions
        .filter(|entry| {
            entry.committed_offset.is_some() && (entry.end_offset.is_some() || entry.is_leaderless)
        })
        .map(|entry| entry.time_lag_ms)
        .reduce(|max, next| Some(max?.max(next?)))?
}

/// Sums the known values. Returns `None` if there are none.
fn sum(lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.flatten().reduce(|sum, lag| sum.saturating_add(lag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_lag_per_partition_topic_and_group() {
        let at = |topic: &str, partition, offset| (TopicPartition::new(topic, partition), offset);
        let starts = Offsets::from([at("a", 0, 5), at("a", 1, 7), at("b", 0, 9), at("gone", 0, 1)]);
        let progress = GroupOffsets { starts, lag: Offsets::new() };
        let ends = EndOffsets {
            known: Offsets::from([at("a", 0, 15), at("a", 1, 7), at("a", 2, 4)]),
            leaderless: BTreeSet::from([TopicPartition::new("b", 0)]),
        };
        let member = MemberDescription {
            member: "m".to_owned(),
            instance: None,
            client_id: "c".to_owned(),
            host: "h".to_owned(),
            assigned: BTreeMap::from([("a".to_owned(), vec![0, 2])]),
        };
        let mut group = GroupDescription {
            group: "g".to_owned(),
            kind: Some(GroupKind::Consumer),
            state: "Stable".to_owned(),
            assignor: "range".to_owned(),
            members: vec![member],
        };
        let lag = group_lag(&group, &progress, &ends, &LeaderLags::default());
        assert_eq!(lag.topics[0].time_lag_ms, None, "only one partition's time lag is known");
        let topics: Vec<_> = lag.topics.iter().map(|entry| (&*entry.topic, entry.lag)).collect();
        assert_eq!(
            (lag.lag, &topics[..]),
            (Some(10), &[("a", Some(10)), ("b", None), ("gone", None)][..])
        );
        // A leaderless partition is reported, but a deleted one is not.
        assert_eq!(lag.leaderless().collect::<Vec<_>>(), [TopicPartition::new("b", 0)]);
        let of = |entry: &PartitionLag| (entry.partition, entry.lag, entry.member.is_some());
        let partitions: Vec<_> = lag.topics[0].partitions.iter().map(of).collect();
        assert_eq!(partitions, [(0, Some(10), true), (1, Some(0), false), (2, None, true)]);

        // A partition shared by several members has no single owner.
        group.members.push(group.members[0].clone());
        let shared =
            &group_lag(&group, &progress, &ends, &LeaderLags::default()).topics[0].partitions[0];
        assert_eq!((shared.members, &shared.member), (2, &None));
    }
}
