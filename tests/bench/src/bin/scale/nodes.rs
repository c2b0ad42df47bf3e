//! The processes of the cluster. The broker with the index `i` has the ID `i + 1`, and is in the rack `i % 3`.

use protocol_codec::messages::describe_quorum;
use rustix::process::Signal;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::{NODES, REDIRECT_KEY, configured};
use tests::ports::free_port;

pub(crate) const RACKS: usize = NODES.len();

/// The brokers. Dropping them kills their processes and deletes their data.
pub(crate) struct Nodes {
    running: Vec<Option<Barnabas>>,
    nodes: Vec<Node>,
}

impl Nodes {
    /// Starts `count` brokers, and waits until all of them serve clients.
    pub(crate) fn start(count: usize) -> Self {
        let controllers = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
        let node = |index: usize| {
            if count == 1 {
                return Node::new().with(REDIRECT_KEY, "0");
            }
            let node = configured(Node::new(), NODES[index % RACKS], &controllers);
            if index < RACKS {
                return node;
            }
            let listener = format!("PLAINTEXT://{}", node.bootstrap());
            node.with("node.id", &(index + 1).to_string())
                .with("process.roles", "broker")
                .with("listeners", &listener)
        };
        let nodes: Vec<Node> = (0..count).map(node).collect();
        let mut all = Self { running: nodes.iter().map(|_| None).collect(), nodes };
        all.start_stopped();
        all
    }

    /// Starts the stopped brokers together, and waits until they serve clients.
    pub(crate) fn start_stopped(&mut self) {
        let stopped = self.running.iter_mut().zip(&self.nodes).filter(|(slot, _)| slot.is_none());
        let launched: Vec<&mut Barnabas> =
            stopped.map(|(slot, node)| slot.insert(node.launch())).collect();
        for broker in launched {
            let _ = broker.process().wait_for_line("Kafka Server started");
        }
    }

    /// Returns the addresses of the running brokers.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.running.iter().flatten().map(Barnabas::bootstrap).collect()
    }

    /// Returns the process IDs of the running brokers.
    pub(crate) fn pids(&mut self) -> Vec<u32> {
        self.running.iter_mut().flatten().map(|broker| broker.process().pid()).collect()
    }

    pub(crate) fn rack_of_active_controller(&self) -> usize {
        let partitions = vec![describe_quorum::RequestPartitionData { partition_index: 0 }];
        let topic_name = "__cluster_metadata".into();
        let topics = vec![describe_quorum::RequestTopicData { topic_name, partitions }];
        let response = Client::connect(&self.nodes[0].bootstrap())
            .call(2, &describe_quorum::Request { topics });
        let leader = response.topics[0].partitions[0].leader_id;
        usize::try_from(leader - 1).expect("the quorum has a leader")
    }

    /// Kills all brokers of a rack at once.
    pub(crate) fn kill(&mut self, rack: usize) {
        let in_rack = self.running.iter_mut().skip(rack).step_by(RACKS);
        let mut brokers: Vec<Barnabas> = in_rack.filter_map(Option::take).collect();
        for broker in &mut brokers {
            broker.process().signal(Signal::KILL);
        }
    }

    /// Stops the last broker with a controlled shutdown.
    pub(crate) fn stop_last(&mut self) {
        self.running.last_mut().and_then(Option::take).expect("the broker is running").stop();
    }
}
