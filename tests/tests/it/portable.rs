//! Runs the code paths for macOS (`storage/crates/fs/src/platform.rs`) on Linux.

use std::process::Command;

use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::barnabas_binary;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::tool::{kcat, output_of};
use tests::topics::create_topic;

const PORTABLE: &str = "TEST_BARNABAS_PORTABLE=1";

#[test]
#[ignore = "needs kcat and strace; run ./test full"]
fn serves_and_recovers_without_linux_system_calls() {
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let trace = node.scratch().join("trace").display().to_string();
    // With -D, the broker remains the direct child, so that the test kills it instead of strace.
    let traced = "trace=sendfile,syncfs,fadvise64,fdatasync";
    let node = node.run_by(&[
        "env",
        PORTABLE,
        "strace",
        "-D",
        "-f",
        "--seccomp-bpf",
        "-e",
        traced,
        "-A",
        "-o",
        &trace,
    ]);
    // Linux would send a batch of this size with sendfile.
    let records = format!("{}\n", "x".repeat(500_000)).repeat(4);

    let broker = node.start();
    let _ = kcat(&broker.bootstrap(), "-P -t large -X acks=all", &records);
    broker.kill();
    let broker = node.start();
    assert!(kcat(&broker.bootstrap(), "-C -t large -o beginning -e -q", "") == records);

    let metrics = scrape(&http);
    assert!(value(&metrics, "process_resident_memory_bytes").is_some_and(|bytes| bytes > 1e6));
    assert!(value(&metrics, "process_open_fds").is_some_and(|open| open > 3.0));
    assert!(value(&metrics, "process_max_fds").is_some_and(|limit| limit > 256.0));
    broker.stop();
    let calls = std::fs::read_to_string(trace).expect("strace writes the file");
    assert!(calls.contains("fdatasync("), "{calls}");
    assert!(
        !["sendfile(", "syncfs(", "fadvise64("].iter().any(|call| calls.contains(call)),
        "{calls}"
    );
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn topics_that_differ_only_in_case_never_share_a_directory() {
    let mut broker = Node::new().run_by(&["env", PORTABLE]).start();
    let _ = kcat(&broker.bootstrap(), "-P -t orders", "kept\n");
    let _ = create_topic(&mut Client::connect(&broker.bootstrap()), "Orders", 1, &[]);
    let _ = broker.process().wait_for_line("Orders-0 and orders-0 differ only in case");
    assert_eq!(kcat(&broker.bootstrap(), "-C -t orders -o beginning -e -q", ""), "kept\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn consume_exits_when_its_reader_closes_the_pipe() {
    let broker = Node::new().start();
    let _ = kcat(&broker.bootstrap(), "-P -t lines", "first\n");
    let script =
        format!("{PORTABLE} \"$0\" consume lines -b \"$1\" --group readers --follow | head -1");
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(barnabas_binary()).arg(broker.bootstrap());
    assert_eq!(output_of(&mut command, "").ok(), "first\n");
}
