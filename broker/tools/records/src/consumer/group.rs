//! Consumer group membership: rebalances, heartbeats and committed offsets.
//!
//! It uses the classic protocol and the `range` assignor, which Kafka's clients also enable by default, so it can share
//! a group with them. The group leader triggers a rebalance when a topic gains partitions, and a member with
//! a pattern does so when the matching topics change.

mod range;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use broker_client::group_offsets::{self, at_coordinator};
use broker_client::grouping::by_topic;
use broker_client::topic::Topic;
use bytes::Bytes;
use node_common::sort::OrderBy as _;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_with_version,
    encode_with_version,
};
use protocol_codec::messages::join_group::{
    self, JoinGroupRequestProtocol, JoinGroupResponseMember,
};
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::sync_group::{self, SyncGroupRequestAssignment};
use protocol_codec::messages::{heartbeat, leave_group};
use protocol_codec::{ErrorCode, StrBytes, TopicPartition, Uuid};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::range::{Subscriber, assign};
use super::topics::{PATTERN_REFRESH_INTERVAL, Subscription};

/// The session timeout (`session.timeout.ms`).
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The time that a member has to rejoin during a rebalance. Equals Kafka's default `max.poll.interval.ms`.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);

const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "range";

/// Version 0 has all required fields and is supported everywhere.
const SUBSCRIPTION_VERSION: i16 = 0;

/// The last versions that take a single member and topic names, respectively.
const LEAVE_GROUP_VERSION: i16 = 2;
const OFFSET_COMMIT_NAMES_VERSION: i16 = 9;

/// A consumer group member. It leaves the group on [`Self::leave`], or one session timeout after it is dropped.
///
/// Two members cannot share a [`Cluster`], because a pending JoinGroup blocks the connection.
#[derive(Debug)]
pub struct Member {
    cluster: Cluster,
    group: Arc<str>,
    subscription: Subscription,
    id: StrBytes,
    generation: i32,
    partitions: Vec<TopicPartition>,
    /// Whether the current generation has ended.
    needs_rejoin: watch::Receiver<bool>,
    heartbeat: JoinHandle<()>,
}

impl Member {
    /// Joins the group and waits for an assignment.
    ///
    /// # Errors
    /// The coordinator is unreachable or rejects the member.
    pub async fn join(
        cluster: &Cluster,
        group: &str,
        subscription: &Subscription,
    ) -> Result<Self, ClusterError> {
        Self::join_as(cluster.clone(), group.into(), subscription.clone(), StrBytes::default())
            .await
    }

    /// Joins the next generation after [`Self::wait_for_rebalance`]. `self` keeps sending heartbeats meanwhile.
    ///
    /// # Errors
    /// See [`Self::join`].
    pub async fn rejoin(&self) -> Result<Self, ClusterError> {
        let cluster = self.cluster.clone();
        Self::join_as(cluster, self.group.clone(), self.subscription.clone(), self.id.clone()).await
    }

    async fn join_as(
        cluster: Cluster,
        group: Arc<str>,
        subscription: Subscription,
        mut id: StrBytes,
    ) -> Result<Self, ClusterError> {
        let topics = cluster.retry(|| subscription.resolve(&cluster)).await?;
        loop {
            let outcome = cluster.retry(|| join_and_sync(&cluster, &group, &topics, &id)).await;
            match outcome {
                Ok(JoinOutcome::Assigned { member, generation, partitions, partition_counts }) => {
                    let (rejoin_tx, needs_rejoin) = watch::channel(false);
                    let request = heartbeat::Request {
                        group_id: StrBytes::from(&*group),
                        generation_id: generation,
                        member_id: member.clone(),
                        group_instance_id: None,
                    };
                    let watcher = watch_partition_counts(
                        cluster.clone(),
                        partition_counts,
                        rejoin_tx.clone(),
                    );
                    let matcher = watch_pattern(
                        cluster.clone(),
                        subscription.clone(),
                        identities(&topics),
                        rejoin_tx.clone(),
                    );
                    let heartbeats = send_heartbeats(cluster.clone(), request, rejoin_tx);
                    let heartbeat = tokio::spawn(async {
                        tokio::join!(heartbeats, watcher, matcher);
                    });
                    return Ok(Self {
                        cluster,
                        group,
                        subscription,
                        id: member,
                        generation,
                        partitions,
                        needs_rejoin,
                        heartbeat,
                    });
                }
                Ok(JoinOutcome::Rejoin(member)) => id = member,
                // Other members may take longer to rejoin than the request timeout.
                Err(ClusterError::Call(ClientError::Disconnected { .. })) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the assigned partitions.
    pub fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// Waits until a rebalance starts. The caller should then commit its offsets.
    pub async fn wait_for_rebalance(&self) {
        // The heartbeat task sets the flag before it exits.
        let _ = self.needs_rejoin.clone().wait_for(|needs_rejoin| *needs_rejoin).await;
    }

    /// Returns the committed offsets of the assigned partitions that have one.
    ///
    /// # Errors
    /// The OffsetFetch request failed.
    pub async fn committed(&self) -> Result<BTreeMap<TopicPartition, i64>, ClusterError> {
        if self.partitions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let attempt = || async {
            let group = at_coordinator(&self.group);
            let topics =
                group_offsets::committed(&self.cluster, group, by_topic(&self.partitions), false);
            group_offsets::by_partition(topics.await?)
        };
        let offsets = self.cluster.retry(attempt).await?;
        Ok(offsets.into_iter().map(|(partition, (offset, _))| (partition, offset)).collect())
    }

    /// Commits offsets by topic ID where possible, so that they never apply to a recreated topic. With a pattern, the
    /// offsets of deleted topics are ignored.
    ///
    /// # Errors
    /// The member was fenced by a rebalance, or the coordinator is unreachable.
    pub async fn commit(
        &self,
        topics: &[Topic],
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClusterError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let mut by_topic: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for (key, offset) in offsets {
            by_topic.entry(&*key.topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: key.partition,
                committed_offset: *offset,
                committed_metadata: Some(StrBytes::default()),
                ..Default::default()
            });
        }
        let lacks_id = topics.iter().any(|topic| topic.id.is_zero());
        let newest = if lacks_id { OFFSET_COMMIT_NAMES_VERSION } else { i16::MAX };
        let entry = |topic: &Topic| {
            let name = topic.name.clone();
            let partitions = by_topic.remove(&*topic.name)?;
            Some(OffsetCommitRequestTopic { name, topic_id: topic.id, partitions })
        };
        let topics = topics.iter().filter_map(entry).collect();
        let request = offset_commit::Request {
            group_id: StrBytes::from(&*self.group),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone(),
            topics,
            ..Default::default()
        };
        let attempt = || async {
            let to = SendTo::Coordinator(CoordinatorKeyType::Group, &self.group);
            let response = self.cluster.send_up_to(newest, to, &request).await?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|entry| match check(entry.error_code, None) {
                Err(error) if error.is_unknown_topic() && self.subscription.pattern().is_some() => {
                    Ok(())
                }
                result => result,
            })
        };
        self.cluster.retry(attempt).await
    }

    /// Leaves the group, which reassigns the partitions immediately.
    ///
    /// # Errors
    /// The LeaveGroup request failed. The member is then removed after the session timeout.
    pub async fn leave(self) -> Result<(), ClusterError> {
        let request = leave_group::Request {
            group_id: StrBytes::from(&*self.group),
            member_id: self.id.clone(),
            members: Vec::new(),
        };
        let to = SendTo::Coordinator(CoordinatorKeyType::Group, &self.group);
        let response = self.cluster.send_up_to(LEAVE_GROUP_VERSION, to, &request).await?;
        check(response.error_code, None)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.heartbeat.abort();
    }
}

type PartitionCounts = BTreeMap<StrBytes, usize>;

/// The outcome of one JoinGroup and SyncGroup round.
enum JoinOutcome {
    Assigned {
        member: StrBytes,
        generation: i32,
        /// Sorted by topic and index.
        partitions: Vec<TopicPartition>,
        /// The partition counts that the assignment was based on. Empty unless this member is the leader.
        partition_counts: PartitionCounts,
    },
    /// The member must join again with this member ID.
    Rejoin(StrBytes),
}

async fn join_and_sync(
    cluster: &Cluster,
    group: &str,
    topics: &[Topic],
    id: &StrBytes,
) -> Result<JoinOutcome, ClusterError> {
    let to = SendTo::Coordinator(CoordinatorKeyType::Group, group);
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let subscription = ConsumerProtocolSubscription { topics: names, ..Default::default() };
    let metadata = encode_with_version(&subscription, SUBSCRIPTION_VERSION);
    let metadata = metadata.map_err(ClientError::from)?;
    let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
    let request = join_group::Request {
        group_id: group.into(),
        session_timeout_ms: millis(SESSION_TIMEOUT),
        rebalance_timeout_ms: millis(REBALANCE_TIMEOUT),
        member_id: id.clone(),
        protocol_type: PROTOCOL_TYPE.into(),
        protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), metadata }],
        ..Default::default()
    };
    let joined = cluster.send(to, &request).await?;
    match ErrorCode::from_code(joined.error_code) {
        Some(ErrorCode::MemberIdRequired) => return Ok(JoinOutcome::Rejoin(joined.member_id)),
        Some(ErrorCode::UnknownMemberId) => return Ok(JoinOutcome::Rejoin(StrBytes::default())),
        _ => check(joined.error_code, None)?,
    }
    let member = joined.member_id;
    let is_leader = joined.leader == member && !joined.skip_assignment;
    let (assignments, partition_counts) =
        if is_leader { assign_all(cluster, joined.members).await? } else { Default::default() };
    let request = sync_group::Request {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: member.clone(),
        group_instance_id: None,
        protocol_type: Some(PROTOCOL_TYPE.into()),
        protocol_name: Some(PROTOCOL.into()),
        assignments,
    };
    let synced = cluster.send(to, &request).await?;
    match ErrorCode::from_code(synced.error_code) {
        Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
            return Ok(JoinOutcome::Rejoin(member));
        }
        Some(ErrorCode::UnknownMemberId) => return Ok(JoinOutcome::Rejoin(StrBytes::default())),
        _ => check(synced.error_code, None)?,
    }
    let partitions = assigned_partitions(synced.assignment, topics)?;
    Ok(JoinOutcome::Assigned {
        member,
        generation: joined.generation_id,
        partitions,
        partition_counts,
    })
}

/// Decodes an assignment, and returns the sorted partitions that belong to the subscribed topics.
fn assigned_partitions(
    assignment: Bytes,
    topics: &[Topic],
) -> Result<Vec<TopicPartition>, ClientError> {
    if assignment.is_empty() {
        return Ok(Vec::new());
    }
    let (assignment, _) = decode_with_version::<ConsumerProtocolAssignment>(assignment)?;
    let mut partitions = Vec::new();
    for entry in assignment.assigned_partitions {
        if topics.iter().any(|topic| topic.name == entry.topic) {
            let indexes = entry.partitions.iter();
            partitions.extend(indexes.map(|index| TopicPartition::new(&*entry.topic, *index)));
        }
    }
    partitions.order_by(Ord::cmp);
    Ok(partitions)
}

/// Computes the assignment as the group leader. Also returns the partition count of each subscribed topic.
async fn assign_all(
    cluster: &Cluster,
    members: Vec<JoinGroupResponseMember>,
) -> Result<(Vec<SyncGroupRequestAssignment>, PartitionCounts), ClusterError> {
    let mut subscribers = Vec::new();
    for member in members {
        let subscription = decode_with_version::<ConsumerProtocolSubscription>(member.metadata);
        subscribers.push(Subscriber {
            id: member.member_id,
            instance: member.group_instance_id,
            topics: subscription.map_err(ClientError::from)?.0.topics,
        });
    }
    let mut partitions = PartitionCounts::new();
    for name in subscribers.iter().flat_map(|entry| &entry.topics) {
        if !partitions.contains_key(name) {
            partitions.insert(name.clone(), partition_count(cluster, name).await?);
        }
    }
    let mut assignments = Vec::new();
    for (member_id, assigned_partitions) in assign(&subscribers, &partitions) {
        let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
        let assignment = encode_with_version(&assignment, SUBSCRIPTION_VERSION);
        let assignment = assignment.map_err(ClientError::from)?;
        assignments.push(SyncGroupRequestAssignment { member_id, assignment });
    }
    Ok((assignments, partitions))
}

/// Returns the partition count of a topic. As in Kafka's clients, it is 0 for an unknown or unauthorized topic.
///
/// # Errors
/// The metadata is unavailable. Treating that as 0 would leave the whole group without partitions.
async fn partition_count(cluster: &Cluster, topic: &str) -> Result<usize, ClusterError> {
    match cluster.retry(|| Topic::find(cluster, topic)).await {
        Ok(topic) => Ok(topic.leaders.len()),
        Err(ClusterError::Rejected { code, .. }) if !code.is_retriable() => Ok(0),
        Err(error) if error.is_unknown_topic() => Ok(0),
        Err(error) => Err(error),
    }
}

/// Triggers a rebalance when a topic has more partitions than the leader assigned.
async fn watch_partition_counts(
    cluster: Cluster,
    partition_counts: PartitionCounts,
    rejoin_tx: watch::Sender<bool>,
) {
    while !partition_counts.is_empty() {
        sleep(cluster.metadata_age_max()).await;
        for (topic, count) in &partition_counts {
            // A failed lookup is repeated in the next round.
            if partition_count(&cluster, topic).await.is_ok_and(|now| now > *count) {
                rejoin_tx.send_replace(true);
                return;
            }
        }
    }
}

/// Returns the name and ID of each topic. The ID changes when a topic is recreated.
fn identities(topics: &[Topic]) -> Vec<(StrBytes, Uuid)> {
    topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect()
}

/// Triggers a rebalance when other topics than `subscribed` match the pattern of a subscription.
async fn watch_pattern(
    cluster: Cluster,
    subscription: Subscription,
    subscribed: Vec<(StrBytes, Uuid)>,
    rejoin_tx: watch::Sender<bool>,
) {
    while subscription.pattern().is_some() {
        sleep(PATTERN_REFRESH_INTERVAL).await;
        // A failed lookup is repeated in the next round.
        if subscription.resolve(&cluster).await.is_ok_and(|now| identities(&now) != subscribed) {
            rejoin_tx.send_replace(true);
            return;
        }
    }
}

/// Sends heartbeats until the coordinator rejects the member. They continue during a rebalance, because the member may
/// need time to finish processing.
async fn send_heartbeats(
    cluster: Cluster,
    request: heartbeat::Request,
    rejoin_tx: watch::Sender<bool>,
) {
    let attempt = || async {
        let to = SendTo::Coordinator(CoordinatorKeyType::Group, &request.group_id);
        let response = cluster.send(to, &request).await?;
        check(response.error_code, None)
    };
    loop {
        sleep(HEARTBEAT_INTERVAL).await;
        let result = cluster.retry(attempt).await;
        match result.err().and_then(|error| error.code()) {
            // Success, or a connection error that the next heartbeat retries.
            None => {}
            Some(ErrorCode::RebalanceInProgress) => {
                rejoin_tx.send_replace(true);
            }
            Some(_) => {
                rejoin_tx.send_replace(true);
                return;
            }
        }
    }
}
