//! Runs Apache Kafka 4.4.0 for comparison.

pub(crate) mod member;
mod three;
mod zookeeper;

use crate::environment::kafka_libs;
use crate::java::temporary_files_in;
use crate::ports::free_port;
use crate::process::Process;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

pub use three::ThreeKafkas;
pub use zookeeper::ZooKeeperKafka;

/// A running Apache Kafka.
#[derive(Debug)]
pub struct Kafka {
    process: Process,
    directory: TempDir,
    port: u16,
}

/// A stopped Apache Kafka, with its data.
#[derive(Debug)]
pub struct StoppedKafka {
    directory: TempDir,
    port: u16,
}

/// Logging to standard output at INFO, so that the ready line can be awaited.
const LOG4J: &str = "status=ERROR\nrootLogger.level=INFO\nrootLogger.appenderRef.out.ref=out\n\
appender.out.type=Console\nappender.out.name=out\nappender.out.layout.type=PatternLayout\n\
appender.out.layout.pattern=%d %p %m%n\n";

/// A wrapper script that kills the broker when its standard input closes, however the test ends. A line of input stops
/// the broker cleanly. The script must survive Ctrl-C, because a background process ignores it.
const GUARD: &str =
    r#"trap '' INT; "$@" & pid=$!; if read -r _; then kill $pid; else kill -9 $pid; fi; wait $pid"#;

/// Disables ELR, with which Kafka moves `min.insync.replicas` to the cluster level. Barnabas does not.
const ELR_OFF: &[&str] = &["eligible.leader.replicas.version=0"];

/// The cluster ID that every directory is formatted with.
pub const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// JVM options for a fast start and a small heap.
const SMALL: &[&str] = &["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// The heap and compilers of `kafka-server-start.sh`. Idle compiler threads do not exit, so that a benchmark can read
/// their CPU time.
pub const PRODUCTION: &[&str] =
    &["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:-UseDynamicNumberOfCompilerThreads"];

impl Kafka {
    /// Formats a directory, starts a broker with a small JVM and waits until it is ready.
    ///
    /// # Panics
    /// If Kafka cannot be formatted or started.
    #[must_use]
    pub fn start(properties: &[(&str, &str)]) -> Self {
        Self::launch(SMALL, ELR_OFF, properties, &[])
    }

    /// Like [`Kafka::start`], with Kafka's default features.
    #[must_use]
    pub fn start_with_all_features(properties: &[(&str, &str)]) -> Self {
        Self::launch(SMALL, &[], properties, &[])
    }

    /// Like [`Kafka::start`], with the JVM options of `kafka-server-start.sh`. `runner` is a command prefix,
    /// which must exec the JVM.
    #[must_use]
    pub fn start_like_production(properties: &[(&str, &str)], runner: &[&str]) -> Self {
        Self::launch(PRODUCTION, ELR_OFF, properties, runner)
    }

    fn launch(
        jvm: &[&str],
        features: &'static [&'static str],
        properties: &[(&str, &str)],
        runner: &[&str],
    ) -> Self {
        let StoppedKafka { directory, port } = format(jvm, &self::features(features), properties);
        let process = run(&directory, jvm, runner);
        Self { process, directory, port }
    }

    /// Returns its working directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns its default log directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.directory().join("data")
    }

    /// Stops the broker with SIGTERM.
    ///
    /// # Panics
    /// If it does not exit in time.
    #[must_use]
    pub fn stop(mut self) -> StoppedKafka {
        self.process.write_line("stop");
        let _ = self.process.wait_for_end();
        StoppedKafka { directory: self.directory, port: self.port }
    }

    /// Kills the broker with SIGKILL.
    #[must_use]
    pub fn kill(mut self) -> StoppedKafka {
        // The guard kills the broker when its input ends.
        let _ = self.process.wait_for_end();
        StoppedKafka { directory: self.directory, port: self.port }
    }

    /// Returns the process ID of the wrapper shell.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Returns `127.0.0.1:port`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// Returns the `kafka-storage.sh format` arguments that set these features.
fn features(levels: &'static [&'static str]) -> Vec<&'static str> {
    levels.iter().flat_map(|level| ["--feature", level]).collect()
}

/// Formats a new directory with these extra `kafka-storage.sh format` arguments.
fn format(jvm: &[&str], args: &[&str], properties: &[(&str, &str)]) -> StoppedKafka {
    let directory = tempfile::tempdir().expect("the temporary directory is writable");
    let port = free_port();
    let config = write_files(&directory, port, properties);
    let format = java(directory.path(), jvm)
        .args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"])
        .arg(&config)
        .args(args)
        .output()
        .expect("java is installed");
    assert!(
        format.status.success(),
        "kafka-storage format: {}",
        String::from_utf8_lossy(&format.stderr)
    );
    StoppedKafka { directory, port }
}

impl StoppedKafka {
    /// Formats a new directory with these extra `kafka-storage.sh format` arguments, without starting a broker.
    ///
    /// # Panics
    /// If the tool rejects them.
    #[must_use]
    pub fn formatted(args: &[&str], properties: &[(&str, &str)]) -> Self {
        format(SMALL, args, properties)
    }

    /// Starts the broker.
    #[must_use]
    pub fn start(self) -> Kafka {
        self.start_with(SMALL)
    }

    /// Like [`StoppedKafka::start`], with the JVM options of `kafka-server-start.sh`.
    #[must_use]
    pub fn start_like_production(self) -> Kafka {
        self.start_with(PRODUCTION)
    }

    fn start_with(self, jvm: &[&str]) -> Kafka {
        let process = run(&self.directory, jvm, &[]);
        Kafka { process, directory: self.directory, port: self.port }
    }

    /// Copies the data to a new stopped broker with its own ports.
    ///
    /// # Panics
    /// If the copy fails.
    #[must_use]
    pub fn copy(&self) -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let mut cp = Command::new("cp");
        cp.arg("-a").arg(self.directory().join(".")).arg(directory.path());
        assert!(cp.status().expect("cp is installed").success(), "cannot copy Kafka's data");
        let port = free_port();
        let quorum_port = free_port();
        let file = directory.path().join("server.properties");
        let text = std::fs::read_to_string(&file).expect("it was copied");
        let old = text.lines().find_map(|line| line.strip_prefix("controller.quorum.voters=1@"));
        let old = old.expect("the file names the voter").to_owned();
        let text = text
            .replace(&old, &format!("127.0.0.1:{quorum_port}"))
            .replace(&self.bootstrap(), &format!("127.0.0.1:{port}"))
            .replace(
                &self.directory().display().to_string(),
                &directory.path().display().to_string(),
            );
        std::fs::write(&file, text).expect("the copy is writable");
        Self { directory, port }
    }

    /// Returns the directory with `server.properties` and, unless `log.dirs` is overridden, `data`.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns its client address, `127.0.0.1:port`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// Starts the broker and waits until it is ready.
fn run(directory: &TempDir, jvm: &[&str], runner: &[&str]) -> Process {
    let broker = java(directory.path(), jvm);
    let mut command = Command::new("sh");
    command
        .args(["-c", GUARD, "sh"])
        .args(runner)
        .arg(broker.get_program())
        .args(broker.get_args());
    command.arg("kafka.Kafka").arg(directory.path().join("server.properties"));
    let process = Process::start("Apache Kafka", &mut command);
    let _ = process.wait_for_line("Kafka Server started");
    process
}

/// Writes `server.properties` and the logging config, and returns the former's path. In values, `{directory}` stands
/// for their directory, `{address}` for the broker's address and `{quorum}` for the controller's.
fn write_files(directory: &TempDir, port: u16, properties: &[(&str, &str)]) -> PathBuf {
    let quorum_port = free_port();
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\n\
         controller.quorum.voters=1@127.0.0.1:{quorum_port}\n\
         listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{quorum_port}\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}/data\n\
         offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\nshare.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\ngroup.initial.rebalance.delay.ms=0\n\
         group.streams.initial.rebalance.delay.ms=0\n",
        directory.path().display()
    );
    for (key, value) in properties {
        let value = value
            .replace("{directory}", &directory.path().display().to_string())
            .replace("{address}", &format!("127.0.0.1:{port}"))
            .replace("{quorum}", &format!("127.0.0.1:{quorum_port}"));
        text.push_str(&format!("{key}={value}\n"));
    }
    let config = directory.path().join("server.properties");
    std::fs::write(&config, text).expect("the temporary directory is writable");
    std::fs::write(directory.path().join("log4j2.properties"), LOG4J)
        .expect("the temporary directory is writable");
    config
}

fn java(directory: &Path, jvm: &[&str]) -> Command {
    let mut command = Command::new("java");
    let log4j = directory.join("log4j2.properties");
    command.args(jvm).arg(format!("-Dlog4j2.configurationFile={}", log4j.display()));
    command.arg(temporary_files_in(directory)).arg("-cp").arg(kafka_libs());
    command
}
