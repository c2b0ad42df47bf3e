//! The controllers: who leads them, and how far the others are with the metadata.

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_quorum::{self, ReplicaState};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, To, check};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    /// Entries of the metadata that most voters have.
    pub high_watermark: i64,
    /// The active controller's clock when it answered, in ms since 1970.
    pub clock_ms: Option<i64>,
    pub voters: Vec<Member>,
    pub observers: Vec<Member>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Member {
    pub id: i32,
    /// Entries of the metadata that it does not have yet.
    pub behind: i64,
    /// Since it was last heard of. None: never since there is this active controller.
    pub silent_ms: Option<i64>,
}

/// A member that is silent for longer counts as gone. Each is heard of several times in this time.
const SILENT_MS_MAX: i64 = 1_000;

/// A voter that lacks more of the metadata is no help in an election soon.
const BEHIND_MAX: i64 = 100;

impl Member {
    pub fn is_heard(&self) -> bool {
        self.silent_ms.is_some_and(|silent_ms| silent_ms <= SILENT_MS_MAX)
    }

    /// Whether it has the metadata, but for what is on its way.
    pub fn is_current(&self) -> bool {
        self.behind <= BEHIND_MAX
    }
}

/// What is asked for it.
pub fn request() -> describe_quorum::Request {
    let partitions = vec![describe_quorum::RequestPartitionData { partition_index: 0 }];
    let topic_name = "__cluster_metadata".into();
    let topics = vec![describe_quorum::RequestTopicData { topic_name, partitions }];
    describe_quorum::Request { topics }
}

/// What an answer says.
///
/// # Errors
/// It says no, or nothing.
pub fn read(mut said: describe_quorum::Response) -> Result<Quorum, ClusterError> {
    check(said.error_code, said.error_message.as_deref())?;
    let found = said.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let silent = ClusterError::Refused { code: ErrorCode::UnknownServerError, message: None };
    let found = found.ok_or(silent)?;
    check(found.error_code, found.error_message.as_deref())?;
    // By the clock of the active controller, which has just heard of itself.
    let active = found.current_voters.iter().find(|voter| voter.replica_id == found.leader_id);
    let clock_ms = active.map(|active| active.last_fetch_timestamp).filter(|ms| *ms >= 0);
    let member = |one: &ReplicaState| Member {
        id: one.replica_id,
        behind: (found.high_watermark - one.log_end_offset).max(0),
        silent_ms: (one.last_fetch_timestamp >= 0)
            .then(|| (clock_ms.unwrap_or(-1) - one.last_fetch_timestamp).max(0)),
    };
    Ok(Quorum {
        leader: (found.leader_id >= 0).then_some(found.leader_id),
        leader_epoch: found.leader_epoch,
        high_watermark: found.high_watermark,
        clock_ms,
        voters: found.current_voters.iter().map(member).collect(),
        observers: found.observers.iter().map(member).collect(),
    })
}

/// Any broker may be asked: it passes the question on to the active controller.
pub async fn describe(cluster: &Cluster) -> Result<Quorum, ClusterError> {
    cluster.persist(|| async { read(cluster.ask(To::Any, &request()).await?) }).await
}
