//! A dedicated controller and broker-only nodes, with separate static configs for the two roles.

use crate::barnabas::{Barnabas, Node};
use crate::cluster::REDIRECT_KEY;
use crate::ports::free_port;

/// The node ID of the controller. Broker IDs start at 1.
pub const CONTROLLER_ID: i32 = 100;

/// A running cluster with one dedicated controller. Dropping it kills the nodes.
#[derive(Debug)]
pub struct DedicatedCluster {
    /// The address of the controller listener.
    pub controller: String,
    /// The controller, followed by the brokers.
    nodes: Vec<(Barnabas, Node)>,
}

impl DedicatedCluster {
    /// Starts the controller and one broker with these additional configs.
    #[must_use]
    pub fn start(on_controller: &[(&str, &str)], on_broker: &[(&str, &str)]) -> Self {
        let controller = format!("127.0.0.1:{}", free_port());
        let node = Node::new()
            .with("node.id", &CONTROLLER_ID.to_string())
            .with("process.roles", "controller")
            .with("listeners", &format!("CONTROLLER://{controller}"));
        let mut cluster = Self { controller, nodes: Vec::new() };
        cluster.add(node, on_controller);
        cluster.add_broker(on_broker);
        cluster
    }

    /// Starts a broker with the next ID, and waits until it serves clients.
    pub fn add_broker(&mut self, configs: &[(&str, &str)]) {
        let id = self.nodes.len().to_string();
        self.add(Node::new().with("node.id", &id).with("process.roles", "broker"), configs);
    }

    /// Returns the address of the newest broker.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.nodes.last().expect("the cluster has a broker").0.bootstrap()
    }

    fn add(&mut self, node: Node, configs: &[(&str, &str)]) {
        let node = node
            .with("controller.quorum.voters", &format!("{CONTROLLER_ID}@{}", self.controller))
            .with("controller.listener.names", "CONTROLLER")
            .with("broker.session.timeout.ms", "600000")
            .with(REDIRECT_KEY, "0");
        let node = configs.iter().fold(node, |node, (key, value)| node.with(key, value));
        self.nodes.push((node.start(), node));
    }
}
