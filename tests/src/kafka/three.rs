//! Three Apache Kafka nodes that form one cluster.

use super::{ELR_OFF, Kafka, PRODUCTION, StoppedKafka, features, format, run};
use crate::ports::free_port;

/// A running three-node Kafka cluster, with node IDs from 1.
#[derive(Debug)]
pub struct ThreeKafkas {
    nodes: Vec<Kafka>,
}

impl ThreeKafkas {
    /// Formats and starts three nodes with the JVM options of `kafka-server-start.sh`, and waits until all are ready.
    /// `properties` extends a typical three-node configuration.
    ///
    /// # Panics
    /// If Kafka cannot be formatted or started.
    #[must_use]
    pub fn start_like_production(properties: &[(&str, &str)]) -> Self {
        Self::start_each([properties; 3], [&[]; 3])
    }

    /// Like [`ThreeKafkas::start_like_production`], with separate properties for each node. In values, `{address}`
    /// stands for the node's client address and `{quorum}` for its controller address. Each of the `runners` is a
    /// command prefix, which must exec the JVM.
    #[must_use]
    pub fn start_each(properties: [&[(&str, &str)]; 3], runners: [&[&str]; 3]) -> Self {
        let ports: Vec<(u16, u16)> = (0..3).map(|_| (free_port(), free_port())).collect();
        let voters: Vec<String> = (1..)
            .zip(&ports)
            .map(|(id, (_, controller))| format!("{id}@127.0.0.1:{controller}"))
            .collect();
        let stopped: Vec<StoppedKafka> = (1..)
            .zip(&ports)
            .zip(properties)
            .map(|((id, ports), properties)| formatted(id, *ports, &voters.join(","), properties))
            .collect();
        let started = std::thread::scope(|scope| {
            let spawn = |(node, runner)| scope.spawn(move || start(node, runner));
            let starts: Vec<_> = stopped.into_iter().zip(runners).map(spawn).collect();
            starts.into_iter().map(|start| start.join().expect("Kafka starts")).collect()
        });
        Self { nodes: started }
    }

    /// Returns the nodes, ordered by ID.
    #[must_use]
    pub fn nodes(&self) -> &[Kafka] {
        &self.nodes
    }
}

fn formatted(
    id: i32,
    (port, controller): (u16, u16),
    voters: &str,
    properties: &[(&str, &str)],
) -> StoppedKafka {
    let id = id.to_string();
    let replicas = "3";
    let listeners = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    // Later keys in the file override earlier ones.
    let mut all = vec![
        ("node.id", id.as_str()),
        ("listeners", &listeners),
        ("controller.quorum.voters", voters),
        ("default.replication.factor", replicas),
        ("min.insync.replicas", "2"),
        ("offsets.topic.replication.factor", replicas),
    ];
    let address = format!("127.0.0.1:{port}");
    let quorum = format!("127.0.0.1:{controller}");
    let resolve = |value: &str| value.replace("{address}", &address).replace("{quorum}", &quorum);
    let values: Vec<String> = properties.iter().map(|(_, value)| resolve(value)).collect();
    all.extend(properties.iter().zip(&values).map(|((key, _), value)| (*key, value.as_str())));
    StoppedKafka { port, ..format(PRODUCTION, &features(ELR_OFF), &all) }
}

fn start(node: StoppedKafka, runner: &[&str]) -> Kafka {
    let process = run(&node.directory, PRODUCTION, runner);
    Kafka { process, directory: node.directory, port: node.port }
}
