//! The log directory of a node whose config file sets none. Each node has its own `/tmp`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use tests::environment::barnabas_binary;
use tests::files::copy;
use tests::ports::free_port;
use tests::process::Process;

use crate::commands::run_cli;

/// Mounts `$1` at `/tmp`, and runs the binary `$2` there. It opens the binary first, which may be below the real `/tmp`.
const ENTER: &str =
    r#"exec 3<"$2" && mount --bind "$1" /tmp && cd /tmp && shift 2 && exec /proc/self/fd/3 "$@""#;

const FORMER_DEFAULT: &str = "server server.properties --override log.dirs=/tmp/kafka-logs";
const WITH_FILE: &str = "server server.properties";

struct Machine {
    tmp: TempDir,
    address: String,
}

impl Machine {
    fn new() -> Self {
        let machine = Self {
            tmp: tempfile::tempdir().unwrap(),
            address: format!("127.0.0.1:{}", free_port()),
        };
        fs::write(machine.path("server.properties"), "num.partitions=1\n").unwrap();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.tmp.path().join(name)
    }

    fn command(&self, args: &str) -> Command {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-c", ENTER, "sh"])
            .arg(self.tmp.path())
            .arg(barnabas_binary());
        command.args(args.split(' '));
        command
    }

    fn launch(&self, args: &str) -> Process {
        let mut command = self.command(args);
        command.args(["--override", "barnabas.http.listeners="]);
        command.arg("--override").arg(format!("listeners=PLAINTEXT://{}", self.address));
        Process::start("barnabas", &mut command)
    }

    /// Starts a node, runs a command, and stops the node.
    fn run(&self, server_args: &str, command: &str) -> String {
        let mut process = self.launch(server_args);
        let _ = process.wait_for_line("Kafka Server started");
        let output = run_cli(&self.address, command).ok();
        assert!(process.terminate().success());
        output
    }

    fn assert_file_is_rejected(&self) {
        let mut process = self.launch(WITH_FILE);
        let _ = process.wait_for_line("/tmp/kafka-logs holds the data of a node");
        assert_eq!(process.wait_for_end().code(), Some(78), "{}", process.output());
        let doctor = Process::start("doctor", &mut self.command("doctor server.properties"));
        let _ = doctor.wait_for_line("/tmp/kafka-logs holds the data of a node");
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn data_is_stored_in_the_working_directory_next_to_a_directory_of_kafka() {
    let machine = Machine::new();
    fs::create_dir_all(machine.path("kafka-logs/__cluster_metadata-0")).unwrap();
    let meta = "version=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\nnode.id=1\n";
    fs::write(machine.path("kafka-logs/meta.properties"), meta).unwrap();
    machine.run(WITH_FILE, "topic create orders");
    assert!(machine.run(WITH_FILE, "topic list").contains("orders"));
    assert!(machine.path("barnabas-data/__cluster_metadata-1").is_dir());
    assert_eq!(fs::read_dir(machine.path("kafka-logs")).unwrap().count(), 2);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_does_not_leave_its_data_in_the_former_default() {
    let machine = Machine::new();
    machine.run(FORMER_DEFAULT, "topic create orders");
    machine.assert_file_is_rejected();
    assert!(!machine.path("barnabas-data").exists());

    // A node without a file has never used /tmp. Its data does not replace that of the other node.
    machine.run("server", "topic create other");
    machine.assert_file_is_rejected();
    let explicit = format!("{WITH_FILE} --override log.dirs=./barnabas-data");
    assert!(machine.run(&explicit, "topic list").contains("other"));

    fs::rename(machine.path("kafka-logs"), machine.path("moved")).unwrap();
    let moved = format!("{WITH_FILE} --override log.dirs=moved");
    assert!(machine.run(&moved, "topic list").contains("orders"));
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_starts_from_a_copy_of_the_former_default() {
    let machine = Machine::new();
    machine.run(FORMER_DEFAULT, "topic create orders");
    copy(&machine.path("kafka-logs"), &machine.path("barnabas-data"));
    assert!(machine.run(WITH_FILE, "topic list").contains("orders"));
}
