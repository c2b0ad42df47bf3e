//! Controls `tests/java/KeyedLoad.java`.

use std::process::Command;
use std::time::Duration;

use tests::environment::{kafka_libs, workspace};
use tests::kafka::PRODUCTION;
use tests::process::{Process, TEST_TIMEOUT};

use super::{Clients, Produced};

/// Kafka's Java clients. Their JVM keeps running between topics, so that it needs only one warm-up.
#[derive(Debug)]
pub struct JavaClients {
    process: Process,
    commands: usize,
}

impl JavaClients {
    /// Starts the JVM.
    #[must_use]
    pub fn start() -> Self {
        let mut java = Command::new("java");
        java.args(PRODUCTION).arg("-cp").arg(kafka_libs());
        java.arg(workspace().join("tests/java/KeyedLoad.java"));
        Self { process: Process::start("the Java clients", &mut java), commands: 0 }
    }

    /// Sends a command that takes at least `duration`, and returns the numbers in its result.
    fn call(&mut self, command: &str, duration: Duration) -> Vec<f64> {
        self.process.write_line(command);
        self.commands += 1;
        let prefix = format!("result {}:", self.commands);
        let line = self.process.wait_for_nth_line(&prefix, 0, duration + TEST_TIMEOUT);
        line.split_whitespace().skip(2).map(|word| word.parse().expect("a number")).collect()
    }
}

impl Clients for JavaClients {
    fn connect(&mut self, bootstrap: &str, topic: &str, partitions: usize) {
        self.call(&format!("connect {bootstrap} {topic} {partitions}"), Duration::ZERO);
    }

    fn run(&mut self, duration: Duration, records_per_second: Option<u32>) -> Produced {
        let command = format!("run {} {}", duration.as_secs_f64(), records_per_second.unwrap_or(0));
        let result = self.call(&command, duration);
        Produced { records: result[0] as u64, seconds: result[1], p99_ms: result[2] }
    }

    fn disconnect(&mut self) {
        self.call("disconnect", Duration::ZERO);
    }

    fn pid(&self) -> u32 {
        self.process.pid()
    }
}
