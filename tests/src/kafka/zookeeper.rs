//! Older releases of Apache Kafka with ZooKeeper, which are the sources of migrations.

use std::process::Command;

use tempfile::TempDir;

use super::SMALL;
use crate::environment::{old_kafka, workspace};
use crate::java::temporary_files_in;
use crate::ports::free_port;
use crate::process::Process;

/// A running ZooKeeper server and its brokers, in one process that listens only on the loopback interface.
#[derive(Debug)]
pub struct ZooKeeperKafka {
    process: Process,
    addresses: Vec<String>,
    _directory: TempDir,
}

impl ZooKeeperKafka {
    /// Starts brokers of version `2.8.2` or `3.9.1`, and waits until they know each other. By default, topics have a
    /// replica on every broker. In the values of `properties`, `{address}` stands for a broker's address.
    ///
    /// # Panics
    /// If Kafka cannot be downloaded or started.
    #[must_use]
    pub fn start(version: &str, brokers: usize, properties: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let root = directory.path();
        let mut java = Command::new("java");
        java.args(SMALL).arg(temporary_files_in(root)).arg("-cp").arg(old_kafka(version));
        java.arg(workspace().join("tests/java/ZooKeeperCluster.java")).arg(root);
        let mut addresses = Vec::new();
        for id in 1..=brokers {
            let address = format!("127.0.0.1:{}", free_port());
            let mut text = format!(
                "broker.id={id}\nlisteners=PLAINTEXT://{address}\nlog.dirs={}/data-{id}\n\
                 default.replication.factor={brokers}\noffsets.topic.replication.factor={brokers}\n\
                 transaction.state.log.replication.factor={brokers}\ntransaction.state.log.min.isr=1\n\
                 offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=1\n\
                 group.initial.rebalance.delay.ms=0\nlog.cleaner.dedupe.buffer.size=2097152\n",
                root.display()
            );
            text.extend(properties.iter().map(|(key, value)| format!("{key}={value}\n")));
            let file = root.join(format!("{id}.properties"));
            std::fs::write(&file, text.replace("{address}", &address))
                .expect("the temporary directory is writable");
            java.arg(file);
            addresses.push(address);
        }
        let process = Process::start(&format!("Apache Kafka {version}"), &mut java);
        let _ = process.wait_for_line("cluster is ready");
        Self { process, addresses, _directory: directory }
    }

    /// Returns the addresses of all brokers, separated by commas.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.addresses.join(",")
    }

    /// Kills ZooKeeper and the brokers with SIGKILL.
    pub fn kill(mut self) {
        self.process.kill();
    }
}
