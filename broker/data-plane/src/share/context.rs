//! The components that the leaders of share partitions use.

use std::sync::Arc;

use broker_coordinator::group::GroupCoordinator;
use broker_replication::ReplicaManager;
use broker_replication::node::NodeContext;
use broker_tier::Tier;

use super::ShareManager;
use crate::auto_topics::AutoTopicCreator;

/// The components that load and persist the state of share partitions.
#[derive(Debug)]
pub struct ShareContext {
    pub node: Arc<NodeContext>,
    pub replicas: Arc<ReplicaManager>,
    pub shares: Arc<ShareManager>,
    pub groups: GroupCoordinator,
    pub auto_topics: Arc<AutoTopicCreator>,
    /// `None` if this node has no bucket.
    pub tier: Option<Arc<Tier>>,
}
