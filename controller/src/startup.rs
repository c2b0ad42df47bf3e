//! Starts the threads of a controller node.

use std::sync::Arc;

use crate::config::ControllerConfig;
use crate::config_rules::ConfigRules;
use crate::error::ControllerError;
use crate::handle::{ControllerHandle, ControllerNode, StartError};
use crate::observer::fallback;
use crate::peers::Peers;
use crate::publisher::{MetadataListener, Publisher};
use crate::raft::driver::RaftDriver;
use crate::raft::node::RaftNode;
use crate::raft::store::RaftStore;

impl ControllerNode {
    /// Loads the store and starts the raft thread.
    ///
    /// A sole voter becomes leader immediately. Wait for [`ControllerHandle::ready`] before using the image. Until
    /// shutdown, a configured voter that is not a member requests to join, in a task on the caller's runtime.
    ///
    /// `listener` is called on its own thread for each new image, before readers see the image and before the commands
    /// that produced it complete. Its first delta is against an empty image. It must not wait for a command.
    ///
    /// # Errors
    /// [`StartError`] if the node ID is negative, the store cannot be loaded or a thread cannot be spawned.
    pub fn start(
        config: ControllerConfig,
        store: Box<dyn RaftStore>,
        rules: Arc<dyn ConfigRules>,
        listener: MetadataListener,
        peers: Arc<dyn Peers>,
    ) -> Result<ControllerHandle, StartError> {
        let local = config.local;
        let is_configured_voter = config.configured_voters.contains(&local.node_id);
        let endpoint = config.endpoint.clone();
        let (handle, receiver) = ControllerHandle::new(&config, peers.clone())?;
        let node = RaftNode::new(config.clone(), store, rules)?;
        // The local metadata may be stale: another member may have replaced this node.
        let is_alone = node.is_only_member();
        let needs_join = is_configured_voter && (!is_alone || endpoint.is_some());
        let shared = handle.shared.clone();
        shared.set_quorum(node.quorum_status());
        let publisher = Publisher::start(listener, shared.clone()).map_err(StartError::Thread)?;
        let publications = publisher.publications();
        let driver = RaftDriver::new(node, publisher, receiver, shared, peers);
        let driver = driver.map_err(StartError::Thread)?;
        std::thread::Builder::new()
            .name("metadata".to_owned())
            .spawn(move || driver.run())
            .map_err(StartError::Thread)?;
        if needs_join && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let handle = handle.clone();
            runtime.spawn(async move {
                if !is_alone || wait_for_other_member(&handle).await.is_ok() {
                    handle.maintain_membership(endpoint).await;
                }
            });
        }
        // A sole voter with an endpoint may be joined by other voters later.
        if (!handle.others.is_empty() || config.endpoint.is_some())
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(fallback::run(handle.clone(), config, publications));
        }
        Ok(handle)
    }
}

/// Waits until the quorum has a second member, which needs this node's endpoint.
async fn wait_for_other_member(handle: &ControllerHandle) -> Result<(), ControllerError> {
    loop {
        let applied = handle.image().last_applied.index;
        if handle.image().voters.members().any(|member| *member != handle.local_voter()) {
            return Ok(());
        }
        handle.wait_for_applied(applied + 1).await?;
    }
}
