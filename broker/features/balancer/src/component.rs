//! Starts the balancer on controllers, and the usage reports on brokers.

use std::sync::Arc;

use broker_component::Component;
use broker_replication::node::NodeContext;
use controller::BoxFuture;
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use storage::LogManager;

use crate::metrics::BalancerMetrics;
use crate::reporter::report_usage;
use crate::runner;

/// The balancer's tasks on one node. They end when its controller stops.
#[derive(Debug)]
pub struct BalancerComponent {
    node: Arc<NodeContext>,
    logs: Arc<LogManager>,
    /// `None` if this node cannot become the active controller.
    metrics: Option<Arc<BalancerMetrics>>,
}

impl BalancerComponent {
    /// Creates the component. On a controller it starts the balancer at once, because that needs no broker.
    ///
    /// # Panics
    /// Panics outside a Tokio runtime.
    pub fn new(node: Arc<NodeContext>, logs: Arc<LogManager>) -> Self {
        let start = || runner::start(node.controller.clone(), node.config.clone(), node.clock);
        let metrics = node.config().roles.is_controller().then(start);
        Self { node, logs, metrics }
    }
}

impl Component for BalancerComponent {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            let node = &self.node;
            spawn(report_usage(node.controller.clone(), self.logs.clone(), node.epoch.clone()));
        })
    }

    fn collect(&self, out: &mut Exposition) {
        if let Some(metrics) = &self.metrics {
            metrics.collect(out);
        }
    }
}
