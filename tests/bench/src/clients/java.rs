//! Controls `tests/java/KeyedLoad.java`.

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tests::environment::kafka_libs;
use tests::kafka::PRODUCTION;
use tests::process::{Process, TEST_TIMEOUT};

use super::{Clients, INTERVALS, Produced};

/// The source is embedded, so that a copy of a benchmark still works after another commit is checked out.
const SOURCE: &str = include_str!("../../../java/KeyedLoad.java");

/// Kafka's Java clients. Their JVM keeps running between topics, so that it needs only one warm-up.
#[derive(Debug)]
pub struct JavaClients {
    process: Process,
    commands: usize,
    _source_directory: TempDir,
}

impl JavaClients {
    /// Starts the JVM.
    #[must_use]
    pub fn start() -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let source = directory.path().join("KeyedLoad.java");
        std::fs::write(&source, SOURCE).expect("the temporary directory is writable");
        let mut java = Command::new("java");
        java.args(PRODUCTION).arg("-cp").arg(kafka_libs()).arg(source);
        let process = Process::start("the Java clients", &mut java);
        Self { process, commands: 0, _source_directory: directory }
    }

    /// Sets the number of producers and the configs of all clients for the next connections. The default is one
    /// producer and no configs.
    pub fn configure(&mut self, producers: usize, configs: &[(String, String)]) {
        let mut words = vec!["configure".to_owned(), producers.to_string()];
        words.extend(configs.iter().map(|(key, value)| format!("{key}={value}")));
        self.call(&words.join("\t"), Duration::ZERO);
    }

    /// Like [`Clients::connect`], without the consumer. The end-to-end latencies are then 0.
    pub fn connect_producers(&mut self, bootstrap: &str, topic: &str, partitions: usize) {
        self.call(
            &format!("connect-producers\t{bootstrap}\t{topic}\t{partitions}"),
            Duration::ZERO,
        );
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
        self.call(&format!("connect\t{bootstrap}\t{topic}\t{partitions}"), Duration::ZERO);
    }

    fn run(&mut self, duration: Duration, records_per_second: Option<u32>) -> Produced {
        let command =
            format!("run\t{}\t{}", duration.as_secs_f64(), records_per_second.unwrap_or(0));
        let result = self.call(&command, duration);
        Produced {
            records: result[0] as u64,
            seconds: result[1],
            p50_ms: result[2],
            p99_ms: result[3],
            p999_ms: result[4],
            max_ms: result[8 + INTERVALS],
            p99_ms_over_time: Some(
                result[8..8 + INTERVALS].try_into().expect("a p99 for each interval"),
            ),
            end_to_end_ms: Some([result[5], result[6]]),
        }
    }

    fn disconnect(&mut self) {
        self.call("disconnect", Duration::ZERO);
    }

    fn pid(&self) -> u32 {
        self.process.pid()
    }
}
