//! The state of a controller and of the metadata quorum, as DescribeQuorum and the metrics report it.

use std::sync::Arc;

use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

/// The quorum as a node sees it. Offsets are those of Kafka: an entry's index, and one more for an end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<VoterStatus>,
    /// Who gets everything and does not vote.
    pub observers: Vec<VoterStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterStatus {
    pub node_id: i32,
    pub directory_id: Uuid,
    /// `None` where only the leader knows.
    pub log_end_offset: Option<i64>,
    /// How long ago the leader heard of it; `None` where only the leader knows, or if it never did.
    pub silent_ms: Option<i64>,
}

/// The life of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerState {
    /// The image does not yet say what the quorum knew when this node started.
    Starting,
    /// The image has caught up with the quorum.
    Ready,
    /// Stopped as it was told to.
    Stopped,
    /// Stopped because it could not go on, for this reason.
    Failed(Arc<str>),
}

impl ControllerState {
    pub(crate) fn is_over(&self) -> bool {
        matches!(self, ControllerState::Stopped | ControllerState::Failed(_))
    }
}
