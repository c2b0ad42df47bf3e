//! A member of a consumer group that reads one topic: the group's partitions are shared among its members, whatever
//! clients they are, and what was read is remembered.
//!
//! It speaks the classic protocol, and the assignment `range` that Kafka's clients have by default too. Who leads the
//! group has the partitions shared anew when a topic has got more of them.

mod range;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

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
use protocol_codec::messages::offset_fetch::{self, OffsetFetchRequestTopic};
use protocol_codec::messages::sync_group::{self, SyncGroupRequestAssignment};
use protocol_codec::messages::{heartbeat, leave_group};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::range::{Subscriber, assign};
use crate::ClientError;
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};
use crate::topic::Topic;

/// Who is silent for this long is no member any more, and others read his partitions.
const SESSION_TIME: Duration = Duration::from_secs(10);

/// How often a member says that it is there.
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(3);

/// How long a member may take to finish what it has, when partitions are shared anew: as long as with Kafka's clients
/// (`max.poll.interval.ms`).
const REBALANCE_TIME: Duration = Duration::from_secs(300);

const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "range";

/// Every cluster reads it, and it has all that is needed.
const SUBSCRIPTION_VERSION: i16 = 0;

/// The last versions that name one group, one member and a topic by its name.
const OFFSET_FETCH_VERSION: i16 = 7;
const LEAVE_GROUP_VERSION: i16 = 2;
const OFFSET_COMMIT_VERSION_OF_NAMES: i16 = 9;

/// A member. Two of them cannot share a [`Cluster`]: while one waits for the others, its connection does too. It leaves
/// the group when it says so, or some time after it is dropped.
#[derive(Debug)]
pub struct Member {
    cluster: Cluster,
    group: Arc<str>,
    topic: StrBytes,
    id: StrBytes,
    generation: i32,
    partitions: Vec<i32>,
    /// Whether the generation is over.
    is_over: watch::Receiver<bool>,
    heartbeat: JoinHandle<()>,
}

impl Member {
    /// Joins, and waits for its share.
    ///
    /// # Errors
    /// The group does not take it.
    pub async fn join(cluster: &Cluster, group: &str, topic: &str) -> Result<Self, ClusterError> {
        Self::enter(cluster.clone(), group.into(), topic.into(), StrBytes::default()).await
    }

    /// Takes part in the next generation, after [`Self::over`]. Until then this one is kept: it is still a member.
    ///
    /// # Errors
    /// As [`Self::join`].
    pub async fn rejoin(&self) -> Result<Self, ClusterError> {
        let cluster = self.cluster.clone();
        Self::enter(cluster, self.group.clone(), self.topic.clone(), self.id.clone()).await
    }

    async fn enter(
        cluster: Cluster,
        group: Arc<str>,
        topic: StrBytes,
        mut id: StrBytes,
    ) -> Result<Self, ClusterError> {
        loop {
            let entered = cluster.persist(|| share(&cluster, &group, &topic, &id)).await;
            match entered {
                Ok(Entered::Share { member, generation, partitions, shared_out }) => {
                    let (over, is_over) = watch::channel(false);
                    let beat = heartbeat::Request {
                        group_id: StrBytes::from(&*group),
                        generation_id: generation,
                        member_id: member.clone(),
                        group_instance_id: None,
                    };
                    let leading = notice_new_partitions(cluster.clone(), shared_out, over.clone());
                    let beating = keep_alive(cluster.clone(), beat, over);
                    let heartbeat = tokio::spawn(async {
                        tokio::join!(beating, leading);
                    });
                    return Ok(Self {
                        cluster,
                        group,
                        topic,
                        id: member,
                        generation,
                        partitions,
                        is_over,
                        heartbeat,
                    });
                }
                Ok(Entered::Again(member)) => id = member,
                // The others take longer to finish what they have than one request may.
                Err(ClusterError::Call(ClientError::Disconnected { .. })) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// What this member reads.
    pub fn partitions(&self) -> &[i32] {
        &self.partitions
    }

    /// Waits until the partitions are being shared anew. What was read should be committed then.
    pub async fn over(&self) {
        // The task that says it ends only after it has.
        let _ = self.is_over.clone().wait_for(|is_over| *is_over).await;
    }

    /// Where the group has got to in these partitions, where it has ever been.
    ///
    /// # Errors
    /// Nobody says.
    pub async fn committed(&self) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let topic = OffsetFetchRequestTopic {
            name: self.topic.clone(),
            partition_indexes: self.partitions.clone(),
        };
        let request = offset_fetch::Request {
            group_id: StrBytes::from(&*self.group),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let ask = || async {
            let to = To::Coordinator(Coordinated::Group, &self.group);
            let answer = self.cluster.ask_up_to(OFFSET_FETCH_VERSION, to, &request).await?;
            check(answer.error_code, None)?;
            let mut committed = BTreeMap::new();
            for one in answer.topics.into_iter().flat_map(|topic| topic.partitions) {
                check(one.error_code, None)?;
                if one.committed_offset >= 0 {
                    committed.insert(one.partition_index, one.committed_offset);
                }
            }
            Ok(committed)
        };
        self.cluster.persist(ask).await
    }

    /// Remembers where the group goes on in this very topic, not in a later one of the same name.
    ///
    /// # Errors
    /// Somebody else reads these partitions by now, or nobody answers.
    pub async fn commit(
        &self,
        topic: &Topic,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<(), ClusterError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let partition = |(index, offset): (&i32, &i64)| OffsetCommitRequestPartition {
            partition_index: *index,
            committed_offset: *offset,
            committed_metadata: Some(StrBytes::default()),
            ..Default::default()
        };
        let newest = if topic.id == Uuid::ZERO { OFFSET_COMMIT_VERSION_OF_NAMES } else { i16::MAX };
        let topic = OffsetCommitRequestTopic {
            name: topic.name.clone(),
            topic_id: topic.id,
            partitions: offsets.iter().map(partition).collect(),
        };
        let request = offset_commit::Request {
            group_id: StrBytes::from(&*self.group),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let ask = || async {
            let to = To::Coordinator(Coordinated::Group, &self.group);
            let answer = self.cluster.ask_up_to(newest, to, &request).await?;
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|one| check(one.error_code, None))
        };
        self.cluster.persist(ask).await
    }

    /// Goes, so that others take over at once.
    ///
    /// # Errors
    /// Nobody has heard it; the group will notice by itself.
    pub async fn leave(self) -> Result<(), ClusterError> {
        let request = leave_group::Request {
            group_id: StrBytes::from(&*self.group),
            member_id: self.id.clone(),
            members: Vec::new(),
        };
        let to = To::Coordinator(Coordinated::Group, &self.group);
        let answer = self.cluster.ask_up_to(LEAVE_GROUP_VERSION, to, &request).await?;
        check(answer.error_code, None)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.heartbeat.abort();
    }
}

type PartitionCounts = BTreeMap<StrBytes, usize>;

/// What comes of the attempt to take part in a generation.
enum Entered {
    Share {
        member: StrBytes,
        generation: i32,
        partitions: Vec<i32>,
        /// How many partitions each topic had when this member shared them out, if it did.
        shared_out: PartitionCounts,
    },
    /// The group wants to be asked again, by a member with this id.
    Again(StrBytes),
}

async fn share(
    cluster: &Cluster,
    group: &str,
    topic: &StrBytes,
    id: &StrBytes,
) -> Result<Entered, ClusterError> {
    let to = To::Coordinator(Coordinated::Group, group);
    let subscription =
        ConsumerProtocolSubscription { topics: vec![topic.clone()], ..Default::default() };
    let metadata = encode_with_version(&subscription, SUBSCRIPTION_VERSION);
    let metadata = metadata.map_err(ClientError::from)?;
    let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
    let request = join_group::Request {
        group_id: group.into(),
        session_timeout_ms: millis(SESSION_TIME),
        rebalance_timeout_ms: millis(REBALANCE_TIME),
        member_id: id.clone(),
        protocol_type: PROTOCOL_TYPE.into(),
        protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), metadata }],
        ..Default::default()
    };
    let joined = cluster.ask(to, &request).await?;
    match ErrorCode::from_code(joined.error_code) {
        Some(ErrorCode::MemberIdRequired) => return Ok(Entered::Again(joined.member_id)),
        Some(ErrorCode::UnknownMemberId) => return Ok(Entered::Again(StrBytes::default())),
        _ => check(joined.error_code, None)?,
    }
    let member = joined.member_id;
    let leads = joined.leader == member && !joined.skip_assignment;
    let (assignments, shared_out) =
        if leads { assign_all(cluster, joined.members).await? } else { Default::default() };
    let request = sync_group::Request {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: member.clone(),
        group_instance_id: None,
        protocol_type: Some(PROTOCOL_TYPE.into()),
        protocol_name: Some(PROTOCOL.into()),
        assignments,
    };
    let synced = cluster.ask(to, &request).await?;
    match ErrorCode::from_code(synced.error_code) {
        Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
            return Ok(Entered::Again(member));
        }
        Some(ErrorCode::UnknownMemberId) => return Ok(Entered::Again(StrBytes::default())),
        _ => check(synced.error_code, None)?,
    }
    let assignment = if synced.assignment.is_empty() {
        ConsumerProtocolAssignment::default()
    } else {
        decode_with_version(synced.assignment).map_err(ClientError::from)?.0
    };
    let own = assignment.assigned_partitions.into_iter().filter(|one| one.topic == *topic);
    let partitions = own.flat_map(|one| one.partitions).collect();
    Ok(Entered::Share { member, generation: joined.generation_id, partitions, shared_out })
}

/// Shares out all topics that members read, as the one whom the group has made its leader. Returns too how many
/// partitions they have.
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
    for name in subscribers.iter().flat_map(|one| &one.topics) {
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

/// A topic that is not there yet, or not for this member, has none to share out, as with Kafka's clients.
///
/// # Errors
/// Nobody says: to take that for none would have the whole group read nothing.
async fn partition_count(cluster: &Cluster, topic: &str) -> Result<usize, ClusterError> {
    match cluster.persist(|| Topic::find(cluster, topic)).await {
        Ok(topic) => Ok(topic.leaders.len()),
        Err(ClusterError::Refused { code, .. }) if !code.is_retriable() => Ok(0),
        Err(error) if error.is_of_unknown_topic() => Ok(0),
        Err(error) => Err(error),
    }
}

/// Ends the generation when a topic has more partitions than its leader has shared out.
async fn notice_new_partitions(
    cluster: Cluster,
    shared_out: PartitionCounts,
    over: watch::Sender<bool>,
) {
    while !shared_out.is_empty() {
        sleep(cluster.metadata_age_max()).await;
        for (topic, count) in &shared_out {
            // Who does not answer now is asked again.
            if partition_count(&cluster, topic).await.is_ok_and(|now| now > *count) {
                over.send_replace(true);
                return;
            }
        }
    }
}

/// Says that a member is there, until the group has forgotten it. While partitions are shared anew it is still one: it
/// may need its time to finish what it has.
async fn keep_alive(cluster: Cluster, beat: heartbeat::Request, over: watch::Sender<bool>) {
    let ask = || async {
        let to = To::Coordinator(Coordinated::Group, &beat.group_id);
        let answer = cluster.ask(to, &beat).await?;
        check(answer.error_code, None)
    };
    loop {
        sleep(HEARTBEAT_PAUSE).await;
        let answered = cluster.persist(ask).await;
        match answered.err().and_then(|error| error.code()) {
            // Who does not answer now is asked again.
            None => {}
            Some(ErrorCode::RebalanceInProgress) => {
                over.send_replace(true);
            }
            Some(_) => {
                over.send_replace(true);
                return;
            }
        }
    }
}
