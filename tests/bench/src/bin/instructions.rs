//! Counts the instructions that brokers execute per request, and compares them with `tests/instructions.txt`.
//!
//!     ./test instructions           fails if a count has grown by more than the tolerance
//!     ./test instructions record    rewrites the table
//!
//! Two brokers run under Callgrind, and the load sends one request at a time. Unlike CPU time, the result hardly
//! depends on other load on the machine, except that heavy load can add a quarter to the rows with idle partitions.
//! It excludes the kernel, and it depends on the compiler and the architecture.
//! The table is for a release build on x86-64.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::fmt::Write as _;
use std::process::{Command, ExitCode};

use tests::barnabas::{Barnabas, Node};
use tests::environment::workspace;
use tests::load::produce::{self, Load};
use tests::load::{fetch, topic};
use tests::ports::free_port;
use tests::secured::AUTHORIZER;
use tests::tool::output_of;

const TABLE: &str = "tests/instructions.txt";

/// The accepted growth of a count, as a fraction.
const TOLERANCE: f64 = 0.05;

/// The accepted growth with a follower. Its number of fetches per batch depends on the timing.
const REPLICATION_TOLERANCE: f64 = 0.15;

const WARM_UP_REQUESTS: usize = 100;
const REQUESTS: usize = 1000;
const IDLE_PARTITIONS: usize = 100;

const SMALL: Load = Load {
    connections: 1,
    in_flight: 1,
    partitions: 1,
    record_size: 100,
    records: 1,
    acks: 1,
    requests: REQUESTS,
};
const LARGE: Load = Load { records: 149, ..SMALL };

/// The output of Callgrind, in the working directory of a node.
const COUNTS_FILE: &str = "callgrind.out";

/// Keeps `memset` and `memcpy` from using `rep` instructions, which Callgrind counts once per byte.
const NO_REP_INSTRUCTIONS: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_stosb_threshold=1000000000:\
                                   glibc.cpu.x86_rep_movsb_threshold=1000000000";

/// A broker that runs under Callgrind.
struct CountedBroker {
    process: Barnabas,
    node: Node,
    pid: u32,
}

impl CountedBroker {
    fn start(id: i32, controller: &str) -> Self {
        let node = member(id, "broker", controller);
        let pipes = pipe_option(&node);
        let node = node.run_by(&[
            "env",
            NO_REP_INSTRUCTIONS,
            "valgrind",
            "--tool=callgrind",
            "--quiet",
            "--instr-atstart=no",
            "--combine-dumps=yes",
            // Valgrind runs one thread at a time. Without this option, a spinning thread can starve the others.
            "--fair-sched=yes",
            &format!("--callgrind-out-file={COUNTS_FILE}"),
            &pipes,
        ]);
        let mut process = node.start();
        let pid = process.process().pid();
        Self { process, node, pid }
    }

    /// Sends a command to Callgrind and waits until it has run.
    fn control(&self, command: &str) {
        let pipes = pipe_option(&self.node);
        let pid = format!("--pid={}", self.pid);
        let output = output_of(Command::new("vgdb").args([&pipes, &pid, command]), "");
        assert!(output.success, "vgdb {command} failed: {}", output.stderr);
    }

    /// Returns the number of instructions of all threads since the previous call.
    fn take_count(&self) -> usize {
        self.control("dump");
        let dumps = std::fs::read_to_string(self.node.scratch().join(COUNTS_FILE));
        let dumps = dumps.expect("Callgrind has written its counts");
        let summary = dumps.lines().rev().find_map(|line| line.strip_prefix("summary: "));
        summary.and_then(|count| count.parse().ok()).expect("a dump has a summary")
    }
}

/// Returns the option that puts the pipes between Valgrind and `vgdb` into the temporary directory of a node.
fn pipe_option(node: &Node) -> String {
    format!("--vgdb-prefix={}", node.scratch().join("vgdb").display())
}

/// The instructions per request of one broker in one workload.
struct Row {
    name: String,
    instructions: usize,
    tolerance: f64,
}

fn main() -> ExitCode {
    let argument = std::env::args().nth(1);
    let is_recording = argument.as_deref() == Some("record");
    assert!(is_recording || argument.is_none(), "usage: instructions [record]");
    let rows = measure_all();
    let path = workspace().join(TABLE);
    if is_recording {
        let mut table =
            "# Instructions per request. `./test instructions record` writes this file.\n"
                .to_owned();
        for row in &rows {
            writeln!(table, "{}: {}", row.name, row.instructions).expect("a string can grow");
        }
        std::fs::write(&path, table).expect("the table is writable");
    }
    let table = std::fs::read_to_string(&path).expect("the table exists");
    let regressions = rows.iter().filter(|row| !print_comparison(row, &table)).count();
    if regressions == 0 {
        return ExitCode::SUCCESS;
    }
    println!(
        "{regressions} of {} counts exceed the tolerance. If that is intended, run `./test instructions record`.",
        rows.len()
    );
    ExitCode::FAILURE
}

/// Prints a row next to its recorded count, and returns whether it is within the tolerance.
fn print_comparison(Row { name, instructions, tolerance }: &Row, table: &str) -> bool {
    let recorded = table.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let Some(recorded) = recorded.and_then(|count| count.parse::<usize>().ok()) else {
        println!("{name:<60} {instructions:>8}  is missing from {TABLE}");
        return false;
    };
    let growth = *instructions as f64 / recorded as f64 - 1.0;
    let is_accepted = growth <= *tolerance;
    let suffix = if is_accepted { "" } else { "  REGRESSION" };
    println!("{name:<60} {instructions:>8} {:>+6.1} %{suffix}", growth * 100.0);
    is_accepted
}

/// Returns a node of a cluster with a dedicated controller, so that the brokers do not run the timers of the quorum.
fn member(id: i32, role: &str, controller: &str) -> Node {
    Node::new()
        .with("node.id", &id.to_string())
        .with("process.roles", role)
        .with("controller.listener.names", "CONTROLLER")
        .with("controller.quorum.voters", &format!("0@{controller}"))
        .with("authorizer.class.name", AUTHORIZER)
        .with("allow.everyone.if.no.acl.found", "true")
        // Heartbeats would make the counts depend on the duration of a workload.
        .with("broker.heartbeat.interval.ms", "30000")
        .with("broker.session.timeout.ms", "120000")
}

fn measure_all() -> Vec<Row> {
    let address = format!("127.0.0.1:{}", free_port());
    let controller =
        member(0, "controller", &address).with("listeners", &format!("CONTROLLER://{address}"));
    let _controller = controller.start();
    let brokers = [1, 2].map(|id| CountedBroker::start(id, &address));
    let nodes = [(1, brokers[0].process.bootstrap()), (2, brokers[1].process.bootstrap())];
    let leader = &brokers[..1];
    let address = &nodes[0].1;
    for name in ["small", "large", "durable"] {
        topic::create_replicated(&nodes[..1], name, 1);
    }
    let produce = |topic: &'static str, load: Load| {
        move |requests: usize| produce::run(address, topic, Load { requests, ..load }).requests
    };
    // This reads all produced batches. A limit of one byte yields one batch per response.
    let fetch = |topic: &'static str| {
        move |_: usize| {
            let _ = fetch::run(address, topic, 1, 1);
            WARM_UP_REQUESTS + REQUESTS
        }
    };
    let all = |load| Load { acks: -1, ..load };
    let mut rows = Vec::new();
    rows.extend(measure("produce 100 B", leader, produce("small", SMALL)));
    rows.extend(measure("produce 16 KiB", leader, produce("large", LARGE)));
    rows.extend(measure("produce 100 B with fsync", leader, produce("durable", all(SMALL))));
    rows.extend(measure("fetch 100 B", leader, fetch("small")));
    rows.extend(measure("fetch 16 KiB", leader, fetch("large")));
    topic::create_replicated(&nodes, "copied", 1);
    rows.extend(measure("replicate 100 B", &brokers, produce("copied", all(SMALL))));
    rows.extend(measure("replicate 16 KiB", &brokers, produce("copied", all(LARGE))));
    topic::create_replicated(&nodes, "idle", IDLE_PARTITIONS);
    let name = format!("replicate 100 B next to {IDLE_PARTITIONS} idle partitions");
    rows.extend(measure(&name, &brokers, produce("copied", all(SMALL))));
    rows
}

/// Runs `workload` once to warm up and once to count. It takes the desired number of requests and returns the actual
/// one. `brokers` holds the leader, and the follower if there is one.
fn measure(name: &str, brokers: &[CountedBroker], workload: impl Fn(usize) -> usize) -> Vec<Row> {
    brokers.iter().for_each(|broker| broker.control("instrumentation on"));
    workload(WARM_UP_REQUESTS);
    for broker in brokers {
        broker.take_count();
    }
    let requests = workload(REQUESTS);
    let tolerance = if brokers.len() > 1 { REPLICATION_TOLERANCE } else { TOLERANCE };
    let row = |(broker, role): (&CountedBroker, &str)| Row {
        name: format!("{name}, {role}"),
        instructions: broker.take_count() / requests,
        tolerance,
    };
    brokers.iter().zip(["leader", "follower"]).map(row).collect()
}
