//! The components that the leaders of share partitions use.

use std::sync::Arc;

use broker_coordinator::group::GroupCoordinator;

use super::ShareManager;
use crate::auto_topics::AutoTopicCreator;
use crate::node::NodeContext;
use crate::replication::ReplicaManager;

/// The components that load and persist the state of share partitions.
#[derive(Debug)]
pub struct ShareContext {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) shares: Arc<ShareManager>,
    pub(crate) groups: GroupCoordinator,
    pub(crate) auto_topics: Arc<AutoTopicCreator>,
}
