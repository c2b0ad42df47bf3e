//! Exactly-once processing under failures: Kafka's Java client copies a topic and commits its offsets in the same
//! transactions.

use std::ops::Range;

use tests::barnabas::Node;
use tests::client::Client;
use tests::copier::{copied, copy};
use tests::process::{Process, TEST_TIMEOUT};
use tests::tool::kcat;
use tests::topics::create_topic;
use tests::transactions::ABORT_GRACE_KEY;

/// The number of records per step, which makes about a dozen transactions.
const STEP_RECORDS: usize = 500;

fn create_topics(bootstrap: &str) {
    let mut client = Client::connect(bootstrap);
    for topic in ["in", "out"] {
        let _ = create_topic(&mut client, topic, 3, &[]);
    }
}

fn feed(bootstrap: &str, numbers: Range<usize>) {
    let lines: String = numbers.map(|number| format!("{number}\n")).collect();
    // Disable sticky partitioning, which would send all records to one partition and so to one member.
    let _ = kcat(bootstrap, "-P -t in -p -1 -X sticky.partitioning.linger.ms=0", &lines);
}

/// Feeds the next records, and waits until some of them are copied.
fn feed_and_wait(bootstrap: &str, copier: &Process, fed: &mut usize) {
    // Wait for its assignment, or other members would copy everything first.
    let _ = copier.wait_for_line("reads");
    let before = copier.output().matches("committed").count();
    feed(bootstrap, *fed..*fed + STEP_RECORDS);
    *fed += STEP_RECORDS;
    let _ = copier.wait_for_nth_line("committed", before, TEST_TIMEOUT);
}

fn assert_copied_once(bootstrap: &str, count: usize) {
    let lines = copied(bootstrap);
    let mut numbers: Vec<usize> = lines.iter().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..count), "found {} of {count} records", numbers.len());
}

/// The group also migrates from the classic protocol to the consumer protocol and back.
#[test]
#[ignore = "needs Java and kcat; run ./test full"]
fn copies_exactly_once_despite_kills_and_protocol_changes() {
    let node = Node::new()
        .with(ABORT_GRACE_KEY, "100")
        .with("group.consumer.min.heartbeat.interval.ms", "500")
        .with("group.consumer.heartbeat.interval.ms", "500");
    let bootstrap = node.bootstrap();
    let broker = node.start();
    create_topics(&bootstrap);
    let mut fed = 0;
    let count = 5 * STEP_RECORDS;
    let mut classic = copy(&bootstrap, count, "classic");
    feed_and_wait(&bootstrap, &classic, &mut fed);
    let mut newer = copy(&bootstrap, count - STEP_RECORDS, "consumer");
    // Both have partitions now.
    feed_and_wait(&bootstrap, &newer, &mut fed);
    classic.kill();
    feed_and_wait(&bootstrap, &newer, &mut fed);
    broker.kill();
    let broker = node.start();
    let mut classic = copy(&bootstrap, count, "classic");
    feed(&bootstrap, fed..count - STEP_RECORDS);
    // When this member exits, the group returns to the classic protocol.
    assert!(newer.wait_for_end().success(), "{}", newer.output());
    feed(&bootstrap, count - STEP_RECORDS..count);
    assert!(classic.wait_for_end().success(), "{}", classic.output());
    assert_copied_once(&bootstrap, count);
    broker.stop();
}
