//! A [`ControllerHandle`] without threads or a raft node, for the unit tests of other crates.
//!
//! The handle forwards every command through [`Peers::forward`], as it does on a node that is not the active
//! controller. The caller decides when each metadata image becomes visible.

use std::sync::Arc;

use protocol_codec::BrokerId;

use crate::config::ControllerConfig;
use crate::handle::{ControllerHandle, StartError};
use crate::image::MetadataImage;
use crate::peers::Peers;
use crate::shared::SharedState;
use crate::status::{ControllerState, QuorumStatus};

/// Publishes metadata images to a handle from [`ControllerHandle::manual`].
#[derive(Debug)]
pub struct ManualPublisher(Arc<SharedState>);

impl ManualPublisher {
    /// Makes `image` the result of [`ControllerHandle::image`] and wakes the tasks that wait for it.
    pub fn publish(&self, image: Arc<MetadataImage>) {
        self.0.publish(image);
    }
}

impl ControllerHandle {
    /// Returns a handle for `node_id` that forwards all commands to `controller_id`, and its publisher.
    ///
    /// # Errors
    /// `node_id` is negative.
    pub fn manual(
        node_id: BrokerId,
        controller_id: BrokerId,
        peers: Arc<dyn Peers>,
    ) -> Result<(Self, ManualPublisher), StartError> {
        let (handle, _events) = Self::new(&ControllerConfig::sole_voter(node_id, ""), peers)?;
        let shared = handle.shared().clone();
        shared.set_quorum(QuorumStatus { leader: Some(controller_id), ..QuorumStatus::default() });
        shared.set_state(ControllerState::Ready);
        Ok((handle, ManualPublisher(shared)))
    }
}
