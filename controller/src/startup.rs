//! Starts the threads of a controller node.

use std::sync::Arc;

use crate::config::ControllerConfig;
use crate::config_rules::ConfigRules;
use crate::handle::{ControllerHandle, ControllerNode, StartError};
use crate::observer::fallback;
use crate::peers::Peers;
use crate::publisher::{Listener, Publisher};
use crate::raft::driver::Driver;
use crate::raft::node::Node;
use crate::raft::store::RaftStore;

impl ControllerNode {
    /// Opens what the store holds and starts the node's thread. A sole voter leads at once; wait
    /// with [`ControllerHandle::ready`] before using the image. A node that is listed asks to be taken
    /// in whenever it is no member, on the runtime from which this is called, until it is shut down.
    ///
    /// `listener` runs on a thread of its own for new images, before readers see them and before
    /// the commands that made them are answered. Its first delta is against an empty image, so that it
    /// holds everything there is. It must not wait for a command.
    pub fn start(
        config: ControllerConfig,
        store: Box<dyn RaftStore>,
        rules: Arc<dyn ConfigRules>,
        listener: Listener,
        peers: Arc<dyn Peers>,
    ) -> Result<ControllerHandle, StartError> {
        let me = config.me;
        let (takes_part, endpoint) = (config.listed.contains(&me.node_id), config.endpoint.clone());
        let (handle, receiver) = ControllerHandle::new(&config, peers.clone())?;
        let node = Node::new(config.clone(), store, rules)?;
        // What it knows may be old: another member may have taken its place since.
        let may_be_new = takes_part && !node.image().voters.is_sole_voter(&me);
        let shared = handle.shared.clone();
        shared.set_quorum(node.quorum_status());
        let publisher = Publisher::start(listener, shared.clone()).map_err(StartError::Thread)?;
        let publications = publisher.publications();
        let driver = Driver::new(node, publisher, receiver, shared, peers);
        let driver = driver.map_err(StartError::Thread)?;
        std::thread::Builder::new()
            .name("metadata".to_owned())
            .spawn(move || driver.run())
            .map_err(StartError::Thread)?;
        if may_be_new && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(handle.clone().take_part(endpoint));
        }
        if !handle.others.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(fallback::run(handle.clone(), config, publications));
        }
        Ok(handle)
    }
}
