//! A Barnabas process under test.

use crate::environment::barnabas_binary;
use crate::ports::free_port;
use crate::process::Process;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

/// The configuration and directories of a test broker. They outlive the process, so that the node can be restarted.
#[derive(Debug)]
pub struct Node {
    directory: Arc<TempDir>,
    data: PathBuf,
    address: String,
    properties: Vec<(String, String)>,
    runner: Vec<String>,
    binary: Option<PathBuf>,
}

/// A running broker.
#[derive(Debug)]
pub struct Barnabas {
    process: Process,
    address: String,
    /// A test may drop its [`Node`] while the broker is running.
    _directory: Arc<TempDir>,
}

impl Node {
    /// Creates a node with an empty data directory and default configs, except for no initial rebalance delay.
    #[must_use]
    pub fn new() -> Self {
        // The broker reports resolved paths, and the temporary directory of macOS is below a symbolic link.
        let parent = std::env::temp_dir().canonicalize().expect("the temporary directory exists");
        let directory = tempfile::tempdir_in(parent).expect("the temporary directory is writable");
        let data = directory.path().join("data");
        let address = format!("127.0.0.1:{}", free_port());
        let node = Self {
            directory: Arc::new(directory),
            data,
            address,
            properties: Vec::new(),
            runner: Vec::new(),
            binary: None,
        };
        node.with("group.initial.rebalance.delay.ms", "0")
            .with("group.streams.initial.rebalance.delay.ms", "0")
    }

    /// Sets one `server.properties` key.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.set(key, value);
        self
    }

    /// Sets one `server.properties` key for the next startup.
    pub fn set(&mut self, key: &str, value: &str) {
        self.properties.push((key.to_owned(), value.to_owned()));
    }

    /// Removes one `server.properties` key for the next startup.
    pub fn unset(&mut self, key: &str) {
        self.properties.retain(|(name, _)| name != key);
    }

    /// Stores the logs under `disk`.
    #[must_use]
    pub fn on(mut self, disk: &Path) -> Self {
        self.move_to(disk);
        self
    }

    /// Like `on`, for a node that has not been started yet.
    pub(crate) fn move_to(&mut self, disk: &Path) {
        self.data = disk.join("data");
    }

    /// Listens on `address` instead of the loopback interface.
    #[must_use]
    pub fn at(mut self, address: &str) -> Self {
        address.clone_into(&mut self.address);
        self
    }

    /// Runs the broker under a wrapper such as a tracer, which must exec it. The broker's command line is appended.
    #[must_use]
    pub fn run_by(mut self, words: &[&str]) -> Self {
        self.set_runner(words);
        self
    }

    /// Like [`Node::run_by`], for the next startup.
    pub fn set_runner(&mut self, words: &[&str]) {
        self.runner = words.iter().map(ToString::to_string).collect();
    }

    /// Returns the log directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.data.clone()
    }

    /// Returns a directory for the test's own files.
    #[must_use]
    pub fn scratch(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the path of `server.properties`, which is rewritten on each startup.
    #[must_use]
    pub fn properties_file(&self) -> PathBuf {
        self.directory.path().join("server.properties")
    }

    /// Returns the bootstrap address, by default `127.0.0.1:port`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.address.clone()
    }

    /// Starts the broker and waits until it logs that it has started.
    #[must_use]
    pub fn start(&self) -> Barnabas {
        let broker = self.launch();
        let _ = broker.process.wait_for_line("Kafka Server started");
        broker
    }

    /// Runs `binary` instead of the broker that was built with this test.
    #[must_use]
    pub fn with_binary(mut self, binary: &Path) -> Self {
        self.set_binary(binary);
        self
    }

    /// Like `with_binary`, for the next startup.
    pub(crate) fn set_binary(&mut self, binary: &Path) {
        self.binary = Some(binary.canonicalize().expect("the broker binary exists"));
    }

    /// Starts the broker without waiting, for startups that are expected to fail.
    #[must_use]
    pub fn launch(&self) -> Barnabas {
        self.write_properties();
        let binary = self.binary.clone().unwrap_or_else(barnabas_binary);
        self.launch_server(Command::new(binary).arg("server"))
    }

    pub(crate) fn write_properties(&self) {
        std::fs::write(self.properties_file(), self.server_properties())
            .expect("the temporary directory is writable");
    }

    /// Runs `server` under the node's runner, with the properties file as its last argument.
    pub(crate) fn launch_server(&self, server: &Command) -> Barnabas {
        let binary = server.get_program();
        let mut command = match self.runner.split_first() {
            None => Command::new(binary),
            Some((runner, words)) => {
                let mut command = Command::new(runner);
                command.args(words).arg(binary);
                command
            }
        };
        command
            .args(server.get_args())
            .arg(self.properties_file())
            .current_dir(self.directory.path());
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("KAFKA_") {
                command.env_remove(name);
            }
        }
        Barnabas {
            process: Process::start("barnabas", &mut command),
            address: self.address.clone(),
            _directory: Arc::clone(&self.directory),
        }
    }

    fn server_properties(&self) -> String {
        let mut text = format!(
            "node.id=1\nlisteners=PLAINTEXT://{}\nlog.dirs={}\n",
            self.address,
            self.data().display()
        );
        // Tests of reassignments must not depend on how full this machine's disk is.
        let is_in_cluster =
            self.properties.iter().any(|(key, _)| key.starts_with("controller.quorum."));
        if is_in_cluster {
            text.push_str("barnabas.balance.disk.percent=100\n");
        }
        for (key, value) in &self.properties {
            text.push_str(&format!("{key}={value}\n"));
        }
        text
    }
}

impl Default for Node {
    fn default() -> Self {
        Self::new()
    }
}

impl Barnabas {
    /// Returns the bootstrap address, by default `127.0.0.1:port`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.address.clone()
    }

    /// Returns the broker's process.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Kills the broker with SIGKILL.
    pub fn kill(mut self) {
        self.process.kill();
    }

    /// Sends SIGTERM and asserts that the controlled shutdown ends with exit code 0.
    pub fn stop(mut self) {
        let status = self.process.terminate();
        assert!(
            status.success(),
            "controlled shutdown ended with {status}: {}",
            self.process.output()
        );
    }
}

impl Drop for Barnabas {
    /// Prints the end of the broker's log if the test has failed.
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_end_of_log(&format!("the node on {}", self.address), &self.process.output());
        }
    }
}

/// Prints the last lines of `output`, unless it is empty.
#[allow(clippy::print_stderr, reason = "the test harness shows it with the failure")]
pub(crate) fn print_end_of_log(node: &str, output: &str) {
    const LINES_PRINTED: usize = 80;
    let lines: Vec<&str> = output.lines().collect();
    if !lines.is_empty() {
        let newest = &lines[lines.len().saturating_sub(LINES_PRINTED)..];
        eprintln!("--- the output of {node}:\n{}", newest.join("\n"));
    }
}
