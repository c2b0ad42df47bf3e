//! The state of a controller and of the metadata quorum, as DescribeQuorum and the metrics report it.

use std::sync::Arc;

use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

use crate::image::controllers::ControllerEndpoint;

/// One node's view of the quorum. Offsets follow Kafka: an offset is an entry index, and end offsets are exclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    pub leader: Option<BrokerId>,
    /// The endpoint of the leader, which a sole voter does not register. `None` unless this is the leader's view.
    pub leader_endpoint: Option<ControllerEndpoint>,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<VoterStatus>,
    /// The members that replicate the log but do not vote.
    pub observers: Vec<VoterStatus>,
}

/// The replication state of one voter or observer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterStatus {
    pub node_id: BrokerId,
    pub directory_id: Uuid,
    /// `None` if only the leader knows it.
    pub log_end_offset: Option<i64>,
    /// The time since the leader's last contact with the node. `None` if there was none, or if only the leader knows
    /// it.
    pub ms_since_contact: Option<i64>,
}

/// The lifecycle state of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerState {
    /// The image has not yet caught up with the state of the quorum at startup.
    Starting,
    /// The image has caught up with the quorum.
    Ready,
    /// The controller was shut down.
    Stopped,
    /// The controller stopped because of this fatal error.
    Failed(Arc<str>),
}

impl ControllerState {
    /// Returns whether the controller has stopped or failed.
    pub fn is_terminated(&self) -> bool {
        matches!(self, ControllerState::Stopped | ControllerState::Failed(_))
    }
}
