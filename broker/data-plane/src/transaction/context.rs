//! The components that write transaction markers and verify transactional writes.

use std::sync::Arc;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_metrics::Metrics;
use broker_replication::ReplicaManager;
use broker_replication::node::NodeContext;

use super::blocked_readers::BlockedReaders;
use super::connections::ProducerConnections;

/// The components that connect the transaction coordinator with partition leaders and group coordinators.
#[derive(Debug)]
pub struct TransactionContext {
    pub node: Arc<NodeContext>,
    pub replicas: Arc<ReplicaManager>,
    pub transactions: TransactionCoordinator,
    pub groups: GroupCoordinator,
    pub metrics: Arc<Metrics>,
    pub held_back: BlockedReaders,
    pub connections: ProducerConnections,
}
