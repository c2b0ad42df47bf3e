//! Runs the programs in `docs/examples`, and the share consumer in `docs/develop/share-groups.md`.

use std::fs;
use std::process::Command;

use tests::barnabas::Node;
use tests::environment::{kafka_tools, workspace};
use tests::java::jvm;
use tests::process::Process;
use tests::tool::output_of;

use crate::commands::run_cli_until;
use crate::walkthroughs::{blocks, run_commands};

/// The second run shows that the first one committed its offset.
fn run_twice(client: &str, file: &str) {
    let node = Node::new();
    let broker = node.start();
    for offset in 0..2 {
        let mut command = Command::new(workspace().join("tests/clients/run"));
        // Cargo's library path points to the tests' own librdkafka.
        command.env("EXAMPLE", file).env_remove("LD_LIBRARY_PATH");
        let output = output_of(command.arg(client).arg(broker.bootstrap()), "").ok();
        assert_eq!(output, format!("{offset} Klamm: Dear Mr. Land Surveyor,\n"));
    }
    broker.stop();
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn java() {
    run_twice("java", "Letters.java");
}

#[test]
#[ignore = "needs Python; run ./test full"]
fn python() {
    run_twice("confluent-kafka", "letters.py");
}

#[test]
#[ignore = "needs Go; run ./test full"]
fn go() {
    run_twice("franz-go", "letters.go");
}

#[test]
#[ignore = "needs Node.js; run ./test full"]
fn node() {
    run_twice("platformatic-kafka", "letters.mjs");
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn share_consumer_accepts_releases_and_rejects() {
    let page = fs::read_to_string(workspace().join("docs/develop/share-groups.md")).unwrap();
    let node = Node::new();
    let broker = node.start();
    let bootstrap = &broker.bootstrap();
    run_commands(&page, bootstrap);

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("Worker.java");
    fs::write(&file, blocks(&page, "java").concat()).unwrap();
    let mut java = Command::new("java");
    let worker = Process::start("worker", java.args(jvm(&kafka_tools())).arg(file).arg(bootstrap));
    let shown = blocks(&page, "text").concat();
    let _ = worker.wait_for_line(shown.lines().last().expect("the page shows the output"));
    // Without lag, the broker has received the acknowledgements and delivers nothing again.
    run_cli_until(bootstrap, "group lag workers --json", "\"lag\": 0");

    run_cli_until(bootstrap, "consume dlq.invoices", "ten\n");

    // The client's warnings are mixed with the program's output.
    let output = worker.output();
    let outcomes = ["Accepted ", "Released ", "Rejected "];
    let is_outcome = |line: &&str| outcomes.iter().any(|outcome| line.starts_with(outcome));
    assert!(output.lines().filter(is_outcome).eq(shown.lines()), "{output}");
}
