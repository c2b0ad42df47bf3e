//! Computes consumer lag per partition, topic and group.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::messages::offset_fetch;
use serde::Serialize;
use storage::TopicPartition;
use tokio::task::JoinSet;

use super::share::{self, Progress};
use super::{DEAD, GroupDescription, GroupKind, Member, about, describe};
use crate::admin::offsets::{self, At, Offsets};
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};

/// The maximum number of groups queried concurrently.
const ASKED_MAX: usize = 100;

/// The lag of a group, in records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupLag {
    pub group: String,
    pub state: String,
    /// The total over all topics. `None` if no partition's lag is known.
    pub lag: Option<i64>,
    pub topics: Vec<TopicLag>,
}

impl GroupLag {
    /// Returns whether the group exists or still has committed offsets.
    pub fn is_there(&self) -> bool {
        self.state != DEAD || !self.topics.is_empty()
    }

    /// Returns the leaderless partitions, which the total omits.
    pub fn unserved(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(TopicLag::unserved)
    }
}

/// A group's lag on one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TopicLag {
    pub topic: String,
    pub lag: Option<i64>,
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
    /// The partition exists but has no leader, so the totals may be too low.
    #[serde(rename = "unserved")]
    pub is_unserved: bool,
    /// The assigned member, if there is exactly one.
    pub member: Option<String>,
    /// The number of assigned members.
    pub members: usize,
}

impl TopicLag {
    /// Returns the leaderless partitions, which the total omits.
    pub fn unserved(&self) -> impl Iterator<Item = TopicPartition> {
        let unserved = self.partitions.iter().filter(|one| one.is_unserved);
        unserved.map(|one| TopicPartition::new(self.topic.as_str(), one.partition))
    }
}

/// Returns a group's committed offsets, or the start offsets of a share group.
///
/// # Errors
/// The coordinator is unreachable or rejects the request.
pub async fn committed(
    cluster: &Cluster,
    group: &GroupDescription,
) -> Result<Offsets, ClusterError> {
    match group.kind {
        Some(GroupKind::Share) => Ok(share::progress(cluster, &group.group).await?.starts),
        _ => cluster.persist(|| committed_once(cluster, &group.group)).await,
    }
}

/// Fetches a group's description and offsets.
async fn look(
    cluster: &Cluster,
    group: &str,
) -> Result<(GroupDescription, Progress), ClusterError> {
    let committed = cluster.persist(|| committed_once(cluster, group));
    let (described, committed) = tokio::join!(describe(cluster, group), committed);
    let described = described?;
    let progress = match described.kind {
        Some(GroupKind::Share) => share::progress(cluster, group).await?,
        _ => Progress { starts: committed?, left: Offsets::new() },
    };
    Ok((described, progress))
}

async fn committed_once(cluster: &Cluster, group: &str) -> Result<Offsets, ClusterError> {
    /// The last single-group version, which all brokers support.
    const OF_ONE_GROUP: i16 = 7;
    let request =
        offset_fetch::Request { group_id: group.into(), topics: None, ..Default::default() };
    let coordinator = To::Coordinator(Coordinated::Group, group);
    let answer = cluster.ask_up_to(OF_ONE_GROUP, coordinator, &request).await?;
    check(answer.error_code, None).map_err(|error| about(error, group))?;
    let mut offsets = Offsets::new();
    for topic in &answer.topics {
        for one in &topic.partitions {
            check(one.error_code, None).map_err(|error| about(error, group))?;
            if one.committed_offset >= 0 {
                let partition = TopicPartition::new(&*topic.name, one.partition_index);
                offsets.insert(partition, one.committed_offset);
            }
        }
    }
    Ok(offsets)
}

/// Returns the lag of each group, in the order given.
///
/// # Errors
/// A request to a coordinator or partition leader fails.
pub async fn lag(cluster: &Cluster, groups: &[String]) -> Result<Vec<GroupLag>, ClusterError> {
    let mut known: BTreeMap<usize, (GroupDescription, Progress)> = BTreeMap::new();
    let mut asked = JoinSet::new();
    for (at, group) in groups.iter().enumerate() {
        if asked.len() == ASKED_MAX {
            known.extend(asked.join_next().await.map(joined).transpose()?);
        }
        let (cluster, group) = (cluster.clone(), group.clone());
        asked.spawn(async move { look(&cluster, &group).await.map(|seen| (at, seen)) });
    }
    while let Some(ended) = asked.join_next().await {
        known.extend([joined(ended)?]);
    }
    let assigned = known.values().flat_map(|(described, _)| described.assigned());
    let read = known.values().flat_map(|(_, progress)| progress.starts.keys().cloned());
    let partitions: BTreeSet<TopicPartition> = assigned.chain(read).collect();
    let ends = Ends::find(cluster, partitions).await?;
    Ok(known.values().map(|(described, progress)| of_group(described, progress, &ends)).collect())
}

/// The end offsets of a set of partitions.
struct Ends {
    known: Offsets,
    /// Partitions that exist but have no leader. Partitions in neither field were deleted.
    unserved: BTreeSet<TopicPartition>,
}

impl Ends {
    async fn find(
        cluster: &Cluster,
        mut partitions: BTreeSet<TopicPartition>,
    ) -> Result<Self, ClusterError> {
        let known = offsets::find(cluster, &Vec::from_iter(partitions.clone()), At::End).await?;
        partitions.retain(|one| !known.contains_key(one));
        if partitions.is_empty() {
            return Ok(Self { known, unserved: partitions });
        }
        let topics = partitions.iter().map(|one| &*one.topic).collect::<BTreeSet<&str>>();
        let said = cluster.metadata(Some(&Vec::from_iter(topics))).await?;
        let there = said.topics.iter().flat_map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.partitions.iter().map(move |one| TopicPartition::new(name, one.partition_index))
        });
        let unserved = there.filter(|one| partitions.contains(one)).collect();
        Ok(Self { known, unserved })
    }
}

fn joined<T>(
    ended: Result<Result<T, ClusterError>, tokio::task::JoinError>,
) -> Result<T, ClusterError> {
    // The task panicked or the runtime is shutting down.
    ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

fn of_group(group: &GroupDescription, progress: &Progress, ends: &Ends) -> GroupLag {
    // A Kafka Streams task can have a partition number that some of its source topics lack.
    let is_there =
        |one: &TopicPartition| ends.known.contains_key(one) || ends.unserved.contains(one);
    let mut partitions: BTreeSet<TopicPartition> = group.assigned().filter(is_there).collect();
    partitions.extend(progress.starts.keys().cloned());
    let mut topics: Vec<TopicLag> = Vec::new();
    for one in &partitions {
        let partition = of_partition(group, one, progress, ends);
        match topics.last_mut() {
            Some(topic) if *topic.topic == *one.topic => topic.partitions.push(partition),
            _ => topics.push(TopicLag {
                topic: one.topic.to_string(),
                lag: None,
                partitions: vec![partition],
            }),
        }
    }
    for topic in &mut topics {
        topic.lag = sum(topic.partitions.iter().map(|one| one.lag));
    }
    GroupLag {
        group: group.group.clone(),
        state: group.state.clone(),
        lag: sum(topics.iter().map(|one| one.lag)),
        topics,
    }
}

fn of_partition(
    group: &GroupDescription,
    partition: &TopicPartition,
    progress: &Progress,
    ends: &Ends,
) -> PartitionLag {
    let committed = progress.starts.get(partition).copied();
    let end = ends.known.get(partition).copied();
    // A recreated topic can end before the offset committed for the old topic.
    let behind = committed.zip(end).map(|(committed, end)| (end - committed).max(0));
    let readers: Vec<&Member> = group.readers(partition).collect();
    PartitionLag {
        partition: partition.partition,
        committed_offset: committed,
        end_offset: end,
        lag: progress.left.get(partition).copied().or(behind),
        is_unserved: ends.unserved.contains(partition),
        member: if let [one] = &readers[..] { Some(one.member.clone()) } else { None },
        members: readers.len(),
    }
}

/// Sums the known values. Returns `None` if there are none.
fn sum(lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.flatten().reduce(|sum, lag| sum.saturating_add(lag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_one_number_for_each_partition_topic_and_group() {
        let at = |topic: &str, partition, offset| (TopicPartition::new(topic, partition), offset);
        let starts = Offsets::from([at("a", 0, 5), at("a", 1, 7), at("b", 0, 9), at("gone", 0, 1)]);
        let progress = Progress { starts, left: Offsets::new() };
        let ends = Ends {
            known: Offsets::from([at("a", 0, 15), at("a", 1, 7), at("a", 2, 4)]),
            unserved: BTreeSet::from([TopicPartition::new("b", 0)]),
        };
        let member = Member {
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
        let lag = of_group(&group, &progress, &ends);
        let topics: Vec<_> = lag.topics.iter().map(|one| (&*one.topic, one.lag)).collect();
        assert_eq!(
            (lag.lag, &topics[..]),
            (Some(10), &[("a", Some(10)), ("b", None), ("gone", None)][..])
        );
        // A leaderless partition is reported, but a deleted one is not.
        assert_eq!(lag.unserved().collect::<Vec<_>>(), [TopicPartition::new("b", 0)]);
        let of = |one: &PartitionLag| (one.partition, one.lag, one.member.is_some());
        let partitions: Vec<_> = lag.topics[0].partitions.iter().map(of).collect();
        assert_eq!(partitions, [(0, Some(10), true), (1, Some(0), false), (2, None, true)]);

        // A partition shared by several members has no single owner.
        group.members.push(group.members[0].clone());
        let shared = &of_group(&group, &progress, &ends).topics[0].partitions[0];
        assert_eq!((shared.members, &shared.member), (2, &None));
    }
}
