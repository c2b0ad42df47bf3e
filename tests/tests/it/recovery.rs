//! Corrupt files in a real broker: when it takes a partition offline, when it truncates, and manual repair.

mod damaged_reads;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Instant;
use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::process::TEST_TIMEOUT;

const TOPIC: &str = "damaged";

/// Sends `count` records one at a time, so that each is its own batch.
fn produce(node: &Node, first: usize, count: usize) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("acks", "all")
        .set("linger.ms", "0")
        .create()
        .expect("the producer's configuration is valid");
    for number in first..first + count {
        let value = format!("record-{number:02}");
        let record = BaseRecord::<(), _>::to(TOPIC).partition(0).payload(&value);
        producer.send(record).expect("space in the queue");
        producer.flush(TEST_TIMEOUT).expect("an acknowledgement");
    }
}

/// Consumes all values up to the high watermark.
fn consume(node: &Node) -> Vec<String> {
    // A repaired partition gets its leader after the startup, and `fetch_watermarks` does not refresh the metadata.
    tests::cluster::wait_until("the partition has a leader", || {
        tests::runbook::partitions(&node.bootstrap(), TOPIC).filter(|it| it[0].leader_id >= 0)
    });
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", "reader")
        .set("enable.auto.commit", "false")
        .create()
        .expect("the consumer's configuration is valid");
    let (_, end) = consumer.fetch_watermarks(TOPIC, 0, TEST_TIMEOUT).expect("the watermarks");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TOPIC, 0, Offset::Beginning).expect("a valid offset");
    consumer.assign(&assignment).expect("an assignment");
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut values = Vec::new();
    let mut position = 0;
    while position < end {
        assert!(Instant::now() < deadline, "read only to {position} of {end}");
        if let Some(message) = consumer.poll(TEST_TIMEOUT) {
            let message = message.expect("no error");
            position = message.offset() + 1;
            values
                .push(message.payload_view::<str>().expect("a payload").expect("text").to_owned());
        }
    }
    values
}

fn records(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("record-{number:02}")).collect()
}

fn log(node: &Node) -> PathBuf {
    node.data().join(format!("{TOPIC}-0/00000000000000000000.log"))
}

fn repair(node: &Node, options: &[&str]) -> Output {
    let mut command = Command::new(barnabas_binary());
    command.args(["storage", "repair"]).arg(node.data()).args(options);
    command.output().expect("the binary runs")
}

fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

#[test]
fn corruption_of_durable_records_needs_manual_repair() {
    let node = Node::new();
    let broker = node.start();
    produce(&node, 0, 20);
    broker.stop();
    let intact = repair(&node, &[]);
    assert!(intact.status.success(), "{}", text(&intact.stdout));
    assert_eq!(text(&intact.stdout), "nothing to repair\n");

    // Truncate the file in the middle of the acknowledged records.
    let whole = std::fs::read(log(&node)).expect("the log exists");
    let size = whole.len() / 20;
    let damaged = &whole[..12 * size + size / 2];
    std::fs::write(log(&node), damaged).expect("the log is writable");

    let broker = node.start();
    let rejected = repair(&node, &[]);
    assert_eq!(rejected.status.code(), Some(1));
    assert!(text(&rejected.stderr).contains("stop it, and run"), "{}", text(&rejected.stderr));
    // The partition is offline, so the broker must not modify its files.
    broker.stop();
    assert_eq!(std::fs::read(log(&node)).expect("the log exists"), damaged);

    let dry = repair(&node, &["--dry-run"]);
    let output = text(&dry.stdout);
    assert_eq!(dry.status.code(), Some(1), "{output}");
    assert!(output.starts_with(&format!("{TOPIC}-0: would truncate at offset 12: ")), "{output}");
    assert!(output.contains("offsets 12 to 19 are lost"), "{output}");
    assert_eq!(std::fs::read(log(&node)).expect("the log exists"), damaged);

    let unconfirmed = repair(&node, &[]);
    assert!(text(&unconfirmed.stderr).contains("pass --yes"), "{unconfirmed:?}");
    assert_eq!(repair(&node, &["--dry-run"]).stdout, dry.stdout);
    let done = repair(&node, &["--yes"]);
    assert!(done.status.success(), "{} {}", text(&done.stdout), text(&done.stderr));
    let kept = log(&node).with_extension(format!("log.cut-{}", 12 * size));
    assert!(text(&done.stdout).contains(&format!("kept {}", kept.display())));
    assert_eq!(std::fs::read(kept).expect("the truncated bytes are saved"), damaged[12 * size..]);

    let broker = node.start();
    assert_eq!(consume(&node), records(12));
    produce(&node, 12, 3);
    assert_eq!(consume(&node), records(15));
    broker.stop();
}

#[test]
fn startup_truncates_and_saves_a_torn_write() {
    let node = Node::new();
    let broker = node.start();
    produce(&node, 0, 5);
    broker.kill();
    let mut bytes = std::fs::read(log(&node)).expect("the log exists");
    let end = bytes.len();
    let torn = bytes[..end / 5 * 2 / 3].to_vec();
    bytes.extend_from_slice(&torn);
    std::fs::write(log(&node), &bytes).expect("the log is writable");

    let broker = node.start();
    assert_eq!(consume(&node), records(5));
    produce(&node, 5, 2);
    assert_eq!(consume(&node), records(7));
    broker.stop();
    let kept = log(&node).with_extension(format!("log.cut-{end}"));
    assert_eq!(std::fs::read(kept).expect("the truncated bytes are saved"), torn);
}
