//! What goes into the group state machine and what comes out of it.
//!
//! Everything that the machine may not find out by itself is in the event: the client's address,
//! a fresh member id (randomness), the token under which the answer is awaited. A token is
//! answered exactly once, by the event that brought it or by a later one: a JoinGroup waits for
//! the others to join, a SyncGroup for the leader's assignment.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology::TopicInfo;
use protocol_codec::messages::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, heartbeat,
    join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch,
    share_group_describe, share_group_heartbeat, streams_group_describe, streams_group_heartbeat,
    sync_group,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use storage::{EndTransaction, Verification, VerificationGuard};

use super::consumer::heartbeat::Beat;
use super::kind::Group;
use super::order::{Order, Solution};
use super::record::Record;
use super::share;
use super::share::group::States;
use super::share::states::{Begun, Deletion, StatesError};
use super::streams;
pub use crate::runtime::{Now, Token};

/// Who sent a JoinGroup or a heartbeat of a newer protocol.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Client {
    /// The request header's client id; empty if there was none.
    pub id: StrBytes,
    /// The peer's address as Kafka prints it: `/127.0.0.1`.
    pub host: StrBytes,
}

/// A deleted topic: offsets that were committed for this id, or for no id, go with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: StrBytes,
    pub id: Uuid,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    pub request: join_group::Request,
    pub version: i16,
    pub client: Client,
    /// Random part (a UUID's text) of the member id, should a new member need one.
    pub member_id_suffix: StrBytes,
}

/// Everything that can happen to a shard. Time passing is [`crate::coordinator::StateMachine::on_time`].
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Join(Token, Box<Join>),
    Sync(Token, sync_group::Request),
    Heartbeat(Token, heartbeat::Request),
    Leave(Token, leave_group::Request),
    /// Topics carry name and id; unknown ones were answered before. The version decides errors.
    OffsetCommit(Token, i16, offset_commit::Request),
    /// Topics carry the name, and the id if the client asked by id.
    OffsetFetch(Token, OffsetFetch),
    OffsetDelete(Token, offset_delete::Request),
    DescribeGroups(Token, i16, Vec<StrBytes>),
    ListGroups(Token),
    DeleteGroups(Token, Vec<StrBytes>),
    ConsumerHeartbeat(Token, Box<Beat>),
    DescribeConsumers(Token, Vec<StrBytes>),
    /// Renews a member's session while the coordinator cannot write.
    Heard {
        token: Token,
        group_id: StrBytes,
        member_id: StrBytes,
    },
    StreamsHeartbeat(Token, Box<streams::heartbeat::Beat>),
    DescribeStreams(Token, Vec<StrBytes>),
    ShareHeartbeat(Token, Box<share::heartbeat::Beat>),
    DescribeShares(Token, Vec<StrBytes>),
    /// In which partitions a share group has state; for who is to change that, only while it has no members.
    ShareStates {
        token: Token,
        group_id: StrBytes,
        is_change: bool,
    },
    /// A share group has no state any more in these topics.
    ForgetShares(Token, StrBytes, Vec<Uuid>, Deletion),
    /// An operator is about to reset a share group's start offsets in these partitions.
    RaiseShareEpoch(Token, StrBytes, BTreeSet<(Uuid, i32)>),
    /// An operator has let a share group begin in these partitions.
    BeginShares(Token, StrBytes, Vec<Begun>),
    /// An order has been done; `None` if it could not be.
    Solved {
        group_id: StrBytes,
        epoch: i32,
        solution: Option<Solution>,
    },
    /// Offsets that count when a producer's transaction is committed.
    TxnOffsetCommit(Token, TxnCommit),
    EndTransaction(Token, EndTransaction),
    TopicsDeleted(Vec<DeletedTopic>),
}

impl Event {
    /// Whether its records are replayed right when they are written, as groups of the newer protocols have it; those
    /// of the others are when the event ends.
    pub(super) fn is_replayed_when_written(&self, groups: &BTreeMap<StrBytes, Group>) -> bool {
        match self {
            Event::ConsumerHeartbeat(..)
            | Event::ShareHeartbeat(..)
            | Event::StreamsHeartbeat(..)
            | Event::ForgetShares(..)
            | Event::RaiseShareEpoch(..)
            | Event::BeginShares(..)
            | Event::Solved { .. } => true,
            // Of a member that still speaks the classic protocol, or by an administrator.
            Event::Leave(_, request) => {
                groups.get(&request.group_id).is_some_and(|group| group.classic().is_none())
            }
            Event::Join(..)
            | Event::Sync(..)
            | Event::Heartbeat(..)
            | Event::OffsetCommit(..)
            | Event::OffsetFetch(..)
            | Event::OffsetDelete(..)
            | Event::DescribeGroups(..)
            | Event::ListGroups(..)
            | Event::DeleteGroups(..)
            | Event::DescribeConsumers(..)
            | Event::Heard { .. }
            | Event::DescribeStreams(..)
            | Event::DescribeShares(..)
            | Event::ShareStates { .. }
            | Event::TxnOffsetCommit(..)
            | Event::EndTransaction(..)
            | Event::TopicsDeleted(_) => false,
        }
    }
}

/// A commit within a transaction. Topics carry name and id; unknown ones were answered before.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnCommit {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Of TxnOffsetCommit; it decides errors.
    pub version: i16,
    pub verification: Verification,
    pub request: offset_commit::Request,
}

/// One group of an OffsetFetch request, by whatever version it came.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct OffsetFetch {
    pub group_id: StrBytes,
    /// `None`: all topics that the group has committed offsets for.
    pub topics: Option<Vec<offset_fetch::OffsetFetchRequestTopics>>,
    /// Offsets that an open transaction may change are an error.
    pub require_stable: bool,
    /// The member that fetches, if it says so, and its epoch.
    pub member_id: Option<StrBytes>,
    pub member_epoch: i32,
}

/// The answer to a heartbeat of a streams group, with the internal topics that are to be made.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamsAnswer {
    pub response: streams_group_heartbeat::Response,
    pub missing: Vec<TopicInfo>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    Join(Box<join_group::Response>),
    Sync(sync_group::Response),
    Heartbeat(heartbeat::Response),
    Leave(leave_group::Response),
    OffsetCommit(offset_commit::Response),
    /// The transaction's coordinator is to be asked first, and the same again while this holds.
    Unverified(VerificationGuard),
    OffsetFetch(offset_fetch::OffsetFetchResponseGroup),
    OffsetDelete(offset_delete::Response),
    DescribeGroups(Vec<describe_groups::DescribedGroup>),
    ListGroups(Vec<list_groups::ListedGroup>),
    DeleteGroups(Vec<delete_groups::DeletableGroupResult>),
    ConsumerHeartbeat(consumer_group_heartbeat::Response),
    DescribeConsumers(Vec<consumer_group_describe::DescribedGroup>),
    StreamsHeartbeat(Box<StreamsAnswer>),
    DescribeStreams(Vec<streams_group_describe::DescribedGroup>),
    ShareHeartbeat(share_group_heartbeat::Response),
    DescribeShares(Vec<share_group_describe::DescribedGroup>),
    /// The epoch of the group, and its states.
    ShareStates(Result<(i32, States), StatesError>),
    /// Or why its producer may not end it any more.
    TransactionEnded(Result<(), ErrorCode>),
}

pub type Outcome = crate::runtime::Outcome<Record, Answer, Order>;
