//! A wrong system clock must not delete data, and expiry must continue once a new time is confirmed.

use std::fs;
use std::path::Path;

use protocol_codec::messages::describe_transactions;
use tests::barnabas::Node;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, TOPIC};
use tests::coordinator::retry_transient;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::runbook::{check_on_every_replica, read_all};
use tests::schedule::{PartitionClient, Record, Topics, create_topics};
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::Producer;

use crate::commands::{run_cli, run_cli_until};

/// One day more than the default retention of records, offsets and transactional IDs, in seconds.
const JUMP: i64 = 8 * 86_400;

const CONFIGS: [(&str, &str); 7] = [
    ("log.retention.check.interval.ms", "100"),
    ("log.cleaner.backoff.ms", "50"),
    ("offsets.retention.check.interval.ms", "50"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "50"),
    ("remote.log.manager.task.interval.ms", "100"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

fn node_with(clock: &Clock) -> Node {
    let runner = clock.runner();
    let node = Node::new().run_by(&runner.iter().map(String::as_str).collect::<Vec<_>>());
    CONFIGS.iter().fold(node, |node, (key, value)| node.with(key, value))
}

/// Waits until size-based retention has run twice on the node with the directory `data`, so one whole pass lies between.
fn wait_for_retention(bootstrap: &str, data: &Path) {
    for _ in 0..2 {
        let next = PartitionClient::new(bootstrap, "sized").write(&[Record::new("x")]) + 1;
        let segment = data.join(format!("sized-0/{next:020}.log"));
        wait_until("retention deletes by size", || fs::metadata(&segment).ok());
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn wrong_clocks_in_a_cluster_delete_nothing() {
    let mut cluster = Cluster::start(&CONFIGS);
    let (bootstrap, first) = (&cluster.bootstrap(), &cluster.bootstrap_of(1));
    let mut client = Client::connect(first);
    create_topic_on(&mut client, "kept", &[1, 2, 3]);
    create_topic_on(&mut client, "sized", &[1, 2, 3]);
    configs::set(&mut client, (TOPIC, "sized"), &[("retention.bytes", "0")]);
    PartitionClient::new(bootstrap, "kept").write_many(1_000, Record::new);
    let expected = read_all(bootstrap, "kept");
    assert_eq!(expected.len(), 1_000);

    // All clocks jump, as with a faulty time server.
    NODES.into_iter().for_each(|id| cluster.clock_of(id).set(JUMP));
    wait_for_retention(bootstrap, &cluster.data_of(2));
    assert_eq!(read_all(bootstrap, "kept").len(), 1_000);
    cluster.clock_of(1).set(0);
    cluster.clock_of(3).set(0);

    // One clock stays wrong for longer than the waiting period, also after a restart and on the leader.
    run_cli_until(first, "doctor", "s ahead of the clocks of other brokers");
    configs::set_for_all_brokers(&mut client, "barnabas.clock.confirm.ms", "1");
    cluster.stop(2);
    cluster.start_all();
    let _ = cluster.broker(2).process().wait_for_line("The system clock is suspect");
    tests::runbook::assign(bootstrap, "kept", &[vec![2, 3, 1]]);
    wait_for_retention(bootstrap, &cluster.data_of(2));

    cluster.clock_of(2).set(0);
    let _ = cluster.broker(2).process().wait_for_line("The system clock is trusted again");
    check_on_every_replica(bootstrap, "kept", &expected);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn nothing_expires_until_a_jump_is_confirmed() {
    let (clock, bucket) = (Clock::new(), tempfile::tempdir().unwrap());
    let http = format!("127.0.0.1:{}", free_port());
    let node = node_with(&clock)
        .with("barnabas.http.listeners", &format!("http://{http}"))
        .with("barnabas.tier.url", &format!("file://{}", bucket.path().display()));
    let (broker, bootstrap) = (node.start(), &node.bootstrap());
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "sized", 1, &[("retention.bytes", "0")]);
    for (topic, is_tiered) in [("local", "false"), ("tiered", "true")] {
        create_topic(client, topic, 1, &[("remote.storage.enable", is_tiered)]);
        PartitionClient::new(bootstrap, topic).write(&[Record::new("kept")]);
    }
    let _ = run_cli(bootstrap, "group seek readers --to start --topic local --yes").ok();
    let _ = Producer::start(client, "idle");
    create_topics(client, &[]);
    let mut topics = Topics::new(bootstrap);
    topics.schedule.write(&[Record::new("tomorrow").delay(86_400_000)]);
    let exists = || {
        let request = describe_transactions::Request { transactional_ids: vec!["idle".into()] };
        let describe =
            || Client::connect(bootstrap).call(0, &request).transaction_states[0].error_code;
        [
            read_all(bootstrap, "local").len() == 1,
            read_all(bootstrap, "tiered").len() == 1,
            run_cli(bootstrap, "group list").ok().contains("readers"),
            retry_transient(describe) == 0,
        ]
    };
    let suspect = || value(&scrape(&http), "barnabas_clock_suspect");

    clock.set(JUMP);
    topics.schedule.write(&[Record::new("wakes the delivery").delay(86_400_000)]);
    wait_for_retention(bootstrap, &node.data());
    assert_eq!((exists(), suspect()), ([true; 4], Some(1.0)));
    // The marker of `due_values` would wait for the confirmation.
    clock.set(0);
    assert_eq!(topics.due_values().len(), 0);
    clock.set(JUMP);

    broker.kill();
    let _broker = node.start();
    wait_for_retention(bootstrap, &node.data());
    assert_eq!((exists(), suspect()), ([true; 4], Some(1.0)));

    let _ = run_cli(bootstrap, "config set --all-brokers barnabas.clock.confirm.ms=1").ok();
    wait_until("the time is confirmed", || (suspect() == Some(0.0)).then_some(()));
    let _ = run_cli(bootstrap, "config set --all-brokers --unset barnabas.clock.confirm.ms").ok();
    wait_until("everything expires", || (exists() == [false; 4]).then_some(()));
}

/// A time that is stored while the clock is behind must not make the data look old afterwards.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn data_from_a_backward_jump_keeps_its_age() {
    let clock = Clock::new();
    let node = node_with(&clock).with("log.message.timestamp.type", "LogAppendTime");
    let (_broker, bootstrap) = (node.start(), &node.bootstrap());
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "sized", 1, &[("retention.bytes", "0")]);
    create_topic(client, "kept", 1, &[]);
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    create_topic(client, "keys", 1, &compact);
    let mut writer = PartitionClient::new(bootstrap, "keys");
    let mut compact_and_count_tombstones = || {
        let first = writer.write(&[Record::new("x").key("filler")]);
        wait_until("the log is compacted", || {
            writer.write(&[Record::new("x").key("filler")]);
            let records = read_all(bootstrap, "keys");
            let tombstones = records.iter().filter(|record| record.value.is_none()).count();
            records.iter().all(|record| record.offset != first).then_some(tombstones)
        })
    };

    clock.set(-JUMP);
    PartitionClient::new(bootstrap, "kept").write(&[Record::new("kept")]);
    PartitionClient::new(bootstrap, "keys").write(&[Record::tombstone("deleted")]);
    let _ = run_cli(bootstrap, "group seek readers --to start --topic kept --yes").ok();
    assert_eq!(compact_and_count_tombstones(), 1);

    clock.set(JUMP);
    wait_for_retention(bootstrap, &node.data());
    let has_group = run_cli(bootstrap, "group list").ok().contains("readers");
    assert_eq!(
        (read_all(bootstrap, "kept").len(), compact_and_count_tombstones(), has_group),
        (1, 1, true)
    );
}

/// The clock of a virtual machine jumps to the correct time after a pause.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn confirming_a_jump_does_not_shorten_a_delay() {
    let clock = Clock::new();
    let node = node_with(&clock);
    let (_broker, bootstrap) = (node.start(), &node.bootstrap());
    let client = &mut Client::connect(bootstrap);
    create_topics(client, &[]);
    let mut topics = Topics::new(bootstrap);
    topics.schedule.write(&[Record::new("before").delay(2 * 86_400_000)]);
    assert_eq!(topics.due_values().len(), 0);

    clock.set(JUMP);
    topics.schedule.write(&[Record::new("after").delay(86_400_000)]);
    configs::set_for_all_brokers(client, "barnabas.clock.confirm.ms", "1");
    let due =
        wait_until("a record is due", || Some(topics.due_values()).filter(|it| !it.is_empty()));
    assert_eq!(due, ["before"]);
}
