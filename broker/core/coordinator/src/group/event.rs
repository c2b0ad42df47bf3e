//! The events and responses of the group state machine.
//!
//! An event carries all nondeterministic input: the client's address, a random member ID suffix, and the request's
//! token. Each token gets exactly one response, possibly from a later event: JoinGroup waits for the other members, and
//! SyncGroup for the leader's assignment.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::coordinator_records::consumer_offsets::GroupHabitValue;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology::TopicInfo;
use protocol_codec::messages::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, heartbeat,
    join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch,
    share_group_describe, share_group_heartbeat, streams_group_describe, streams_group_heartbeat,
    sync_group,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use storage::{EndTransaction, Verification, VerificationGuard};

use super::assignor::Partitions;
use super::background_task::{BackgroundTask, Subscriber, TaskResult};
use super::comparison::{Comparison, CopyMode};
use super::record::GroupRecord;
use super::share_states::{Deletion, InitializedPartition, StatePartitions, StatesError};
use super::task_assignor::{TaskRole, Tasks};
use crate::runtime::owned::owned_str;
pub use crate::runtime::{Now, Token};

/// The client that sent a JoinGroup or a KIP-848 style heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClientInfo {
    /// The request header's client id; empty if there was none.
    pub id: StrBytes,
    /// The peer's address as Kafka prints it: `/127.0.0.1`.
    pub host: StrBytes,
}

/// A deleted topic. Offsets committed with this topic ID, or without one, are deleted too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: StrBytes,
    pub id: Uuid,
}

/// A JoinGroup request and its context.
#[derive(Debug, Clone, PartialEq)]
pub struct JoinRequest {
    pub request: join_group::Request,
    pub version: i16,
    pub client: ClientInfo,
    /// The UUID that ends the member ID, if a new member needs one.
    pub member_id_suffix: StrBytes,
}

/// A ConsumerGroupHeartbeat request and its sender.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsumerHeartbeat {
    pub request: consumer_group_heartbeat::Request,
    pub client: ClientInfo,
    /// The principal that is authorized for the topics that a pattern matches.
    pub viewer: Subscriber,
    /// The partitions that the member owns, or `None` if they are unchanged.
    pub owned: Option<Partitions>,
}

impl ConsumerHeartbeat {
    /// Wraps a request and indexes its owned partitions.
    pub fn new(
        request: consumer_group_heartbeat::Request,
        client: ClientInfo,
        viewer: Subscriber,
    ) -> Self {
        let owned = request.topic_partitions.as_ref().map(|topics| {
            let mut owned = Partitions::new();
            for topic in topics {
                let partitions = topic.partitions.iter().copied();
                owned.entry(topic.topic_id).or_default().extend(partitions);
            }
            owned
        });
        Self { request, client, viewer, owned }
    }
}

/// A StreamsGroupHeartbeat request and its sender.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamsHeartbeat {
    pub request: streams_group_heartbeat::Request,
    pub client: ClientInfo,
    /// The connection number, which increases with each new connection.
    pub connection: u64,
    /// The tasks that the member owns, or `None` if they are unchanged.
    pub owned: Option<Tasks>,
}

impl StreamsHeartbeat {
    /// Wraps a request and indexes its owned tasks.
    pub fn new(
        request: streams_group_heartbeat::Request,
        client: ClientInfo,
        connection: u64,
    ) -> Self {
        let roles = [
            (TaskRole::Active, &request.active_tasks),
            (TaskRole::Standby, &request.standby_tasks),
            (TaskRole::Warmup, &request.warmup_tasks),
        ];
        let has_tasks = request.active_tasks.is_some();
        let owned = has_tasks.then(|| {
            let mut owned = Tasks::new();
            for (role, tasks) in roles {
                for item in tasks.iter().flatten() {
                    let key = (role, owned_str(&item.subtopology_id));
                    owned.entry(key).or_default().extend(&item.partitions);
                }
            }
            owned
        });
        Self { request, client, connection, owned }
    }
}

/// A ShareGroupHeartbeat request and its sender.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareHeartbeat {
    pub request: share_group_heartbeat::Request,
    pub client: ClientInfo,
}

/// An input of the group state machine. Timers use [`crate::runtime::StateMachine::on_time`] instead.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Join(Token, Box<JoinRequest>),
    Sync(Token, sync_group::Request),
    Heartbeat(Token, heartbeat::Request),
    Leave(Token, leave_group::Request),
    /// Topics have both name and ID, and unknown topics are already rejected. The version selects the error codes.
    OffsetCommit(Token, i16, offset_commit::Request),
    /// Offsets from another cluster. See [`super::GroupCoordinator::copy_offsets`].
    CopyOffsets {
        token: Token,
        mode: CopyMode,
        request: offset_commit::Request,
    },
    /// Topics have a name, and an ID if the client sent one.
    OffsetFetch(Token, OffsetFetch),
    OffsetDelete(Token, offset_delete::Request),
    DescribeGroups(Token, i16, Vec<StrBytes>),
    ListGroups(Token),
    DeleteGroups(Token, Vec<StrBytes>),
    ConsumerHeartbeat(Token, Box<ConsumerHeartbeat>),
    DescribeConsumers(Token, Vec<StrBytes>),
    /// Renews a member's session while the coordinator cannot write.
    RenewSession {
        token: Token,
        group_id: StrBytes,
        member_id: StrBytes,
    },
    StreamsHeartbeat(Token, Box<StreamsHeartbeat>),
    DescribeStreams(Token, Vec<StrBytes>),
    ShareHeartbeat(Token, Box<ShareHeartbeat>),
    /// A leader reports the partitions of a share group whose records keep failing.
    SharesFailing(Token, StrBytes, Vec<(Uuid, i32)>),
    DescribeShares(Token, Vec<StrBytes>),
    /// Reads a share group's partition metadata. With `is_change`, the group must be empty.
    ShareStates {
        token: Token,
        group_id: StrBytes,
        is_change: bool,
    },
    /// Records the deletion of a share group's state for these topics.
    DeleteShares(Token, StrBytes, Vec<Uuid>, Deletion),
    /// An operator is about to reset a share group's start offsets in these partitions.
    BumpShareEpoch(Token, StrBytes, BTreeSet<(Uuid, i32)>),
    /// Records that an offset reset has initialized these share partitions.
    InitializeShares(Token, StrBytes, Vec<InitializedPartition>),
    /// A background task finished. `result` is `None` if it failed.
    TaskDone {
        group_id: StrBytes,
        epoch: i32,
        result: Option<TaskResult>,
    },
    /// Offsets that take effect when the producer's transaction commits.
    TxnOffsetCommit(Token, TxnCommit),
    EndTransaction(Token, EndTransaction),
    TopicsDeleted(Vec<DeletedTopic>),
    /// Stores how a group usually runs, unless it has been deleted.
    SetHabit(Token, StrBytes, GroupHabitValue),
    /// The partition leaders have measured the lag of a group with overdue offsets.
    OffsetsFinished(Token, StrBytes, FinishedOffsets),
}

/// The committed offsets that are known to have no unread records, by topic name and partition.
pub type FinishedOffsets = BTreeMap<(StrBytes, i32), i64>;

/// A transactional offset commit. Topics have both name and ID, and unknown topics are already rejected.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnCommit {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The TxnOffsetCommit version, which selects the error codes.
    pub version: i16,
    pub verification: Verification,
    pub request: offset_commit::Request,
}

/// One group of an OffsetFetch request, independent of the version.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct OffsetFetch {
    pub group_id: StrBytes,
    /// `None`: all topics that the group has committed offsets for.
    pub topics: Option<Vec<offset_fetch::OffsetFetchRequestTopics>>,
    /// Whether partitions with a pending transactional offset get `UNSTABLE_OFFSET_COMMIT`.
    pub require_stable: bool,
    /// The member ID, if the client sent one.
    pub member_id: Option<StrBytes>,
    pub member_epoch: i32,
}

/// The topic names and partitions for which an OffsetFetch response has an initial offset instead of a client's commit.
pub type InitialOffsets = BTreeSet<(StrBytes, i32)>;

/// A StreamsGroupHeartbeat response and the internal topics to create.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamsResponse {
    pub response: streams_group_heartbeat::Response,
    pub missing: Vec<TopicInfo>,
}

/// The response of the group state machine to an [`Event`].
#[derive(Debug, Clone, PartialEq)]
pub enum GroupResponse {
    Join(Box<join_group::Response>),
    Sync(sync_group::Response),
    Heartbeat(heartbeat::Response),
    Leave(leave_group::Response),
    OffsetCommit(offset_commit::Response),
    Copied(Result<Comparison, ErrorCode>),
    /// The caller must verify the transaction with its coordinator and then retry with this guard.
    Unverified(VerificationGuard),
    OffsetFetch(offset_fetch::OffsetFetchResponseGroup, InitialOffsets),
    OffsetDelete(offset_delete::Response),
    DescribeGroups(Vec<describe_groups::DescribedGroup>),
    ListGroups(Vec<list_groups::ListedGroup>),
    DeleteGroups(Vec<delete_groups::DeletableGroupResult>),
    ConsumerHeartbeat(consumer_group_heartbeat::Response),
    DescribeConsumers(Vec<consumer_group_describe::DescribedGroup>),
    StreamsHeartbeat(Box<StreamsResponse>),
    DescribeStreams(Vec<streams_group_describe::DescribedGroup>),
    ShareHeartbeat(share_group_heartbeat::Response),
    DescribeShares(Vec<share_group_describe::DescribedGroup>),
    /// The group epoch and the group's share partitions.
    ShareStates(Result<(i32, StatePartitions), StatesError>),
    /// Fails if the marker is fenced or a duplicate.
    TransactionEnded(Result<(), ErrorCode>),
    HabitSet,
    OffsetsChecked,
}

/// The outcome of one event of the group state machine.
pub type Outcome = crate::runtime::EventOutcome<GroupRecord, GroupResponse, BackgroundTask>;
