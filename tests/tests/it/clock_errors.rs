//! A wrong system clock must not delete data, and doubt about a clock may only postpone the expiry of older data.

mod paused_groups;
mod retries;

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use protocol_codec::messages::{api_versions, describe_transactions};
use tests::barnabas::Node;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, TOPIC};
use tests::coordinator::retry_transient;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::runbook::{check_on_every_replica, read_all};
use tests::schedule::{PartitionClient, Record, SCHEDULE, Topics, create_topics, now_ms};
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::Producer;

use crate::commands::{Doctor, run_cli, run_cli_until};

/// One day more than the default retention of records, offsets and transactional IDs, in seconds.
const JUMP: i64 = 8 * 86_400;

const HOUR: i64 = 3_600;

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

fn wait_until_empty(bootstrap: &str, topic: &str) {
    wait_until(&format!("{topic} is empty"), || {
        read_all(bootstrap, topic).is_empty().then_some(())
    });
}

/// Waits until the topic `keys` has been compacted.
fn compact_and_count_tombstones(bootstrap: &str) -> usize {
    let mut writer = PartitionClient::new(bootstrap, "keys");
    let first = writer.write(&[Record::new("x").key("filler")]);
    wait_until("the log is compacted", || {
        writer.write(&[Record::new("x").key("filler")]);
        let records = read_all(bootstrap, "keys");
        let tombstones = records.iter().filter(|record| record.value.is_none()).count();
        records.iter().all(|record| record.offset != first).then_some(tombstones)
    })
}

fn set_all_clocks(cluster: &Cluster, seconds: i64) {
    NODES.into_iter().for_each(|id| cluster.clock_of(id).set(seconds));
}

/// Starts three nodes that stamp records with their own clocks, which have an error of `seconds`.
fn start_with_error(seconds: i64) -> Cluster {
    let append_time = [("log.message.timestamp.type", "LogAppendTime")];
    let mut cluster = Cluster::new(&[&CONFIGS[..], &append_time[..]].concat());
    set_all_clocks(&cluster, seconds);
    cluster.start_all();
    NODES.into_iter().for_each(|id| wait_for_saved_time(&cluster.data_of(id)));
    cluster
}

fn wait_for_saved_time(data: &Path) {
    let path = data.join("barnabas-clock");
    wait_until("the time is saved", || fs::metadata(&path).ok().filter(|file| file.len() > 0));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn wrong_clocks_in_a_cluster_delete_nothing() {
    let mut cluster = Cluster::start(&CONFIGS);
    let bootstrap = &cluster.bootstrap();
    let first = &cluster.bootstrap_of(1);
    let mut client = Client::connect(first);
    create_topic_on(&mut client, "kept", &[1, 2, 3]);
    create_topic_on(&mut client, "sized", &[1, 2, 3]);
    configs::set(&mut client, (TOPIC, "sized"), &[("retention.bytes", "0")]);
    PartitionClient::new(bootstrap, "kept").write_many(1_000, Record::new);
    let expected = read_all(bootstrap, "kept");
    assert_eq!(expected.len(), 1_000);

    // All clocks jump, as with a faulty time server.
    set_all_clocks(&cluster, JUMP);
    wait_for_retention(bootstrap, &cluster.data_of(2));
    assert_eq!(read_all(bootstrap, "kept").len(), 1_000);
    cluster.clock_of(1).set(0);
    cluster.clock_of(3).set(0);

    // One clock stays wrong for longer than the waiting period, also after a restart and on the leader.
    let suspect = Doctor::at(first).find("s ahead of the clocks of other brokers");
    configs::set_for_all_brokers(&mut client, "barnabas.clock.confirm.ms", "1");
    configs::set(&mut client, (TOPIC, "kept"), &[("retention.ms", "86400000")]);
    cluster.stop(2);
    cluster.start_all();
    let _ = cluster.broker(2).process().wait_for_line("The system clock is suspect");
    tests::runbook::assign(bootstrap, "kept", &[vec![2, 3, 1]]);
    wait_for_retention(bootstrap, &cluster.data_of(2));

    cluster.clock_of(2).set(0);
    let _ = cluster.broker(2).process().wait_for_line("The system clock is trusted again");
    suspect.wait_until_gone();
    check_on_every_replica(bootstrap, "kept", &expected);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn new_brokers_do_not_confirm_a_jump_while_an_old_one_is_offline() {
    let mut cluster = start_with_error(0);
    let bootstrap = &cluster.bootstrap();
    let first = &cluster.bootstrap_of(1);
    let mut client = Client::connect(first);
    create_topic_on(&mut client, "kept", &[1]);
    create_topic_on(&mut client, "sized", &[1]);
    configs::set(&mut client, (TOPIC, "sized"), &[("retention.bytes", "0")]);
    PartitionClient::new(bootstrap, "kept").write_many(10, Record::new);
    cluster.stop(1);
    cluster.stop_together(&[2, 3]);

    set_all_clocks(&cluster, JUMP);
    for id in [2, 3] {
        fs::remove_file(cluster.data_of(id).join("barnabas-clock")).unwrap();
        cluster.launch(id);
    }
    for id in [2, 3] {
        cluster.wait_until_serving(id);
    }
    for id in [2, 3] {
        let _ = cluster.broker(id).process().wait_for_line("the broker is new");
    }
    cluster.start_all();
    let _ = cluster.broker(1).process().wait_for_line("The system clock is suspect");
    wait_for_retention(bootstrap, &cluster.data_of(1));
    assert_eq!(read_all(bootstrap, "kept").len(), 10);

    configs::set_for_all_brokers(&mut Client::connect(first), "barnabas.clock.confirm.ms", "1");
    wait_until_empty(bootstrap, "kept");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn nothing_expires_until_a_jump_is_confirmed() {
    let clock = Clock::new();
    let bucket = tempfile::tempdir().unwrap();
    let http = format!("127.0.0.1:{}", free_port());
    let node = node_with(&clock)
        .with("barnabas.http.listeners", &format!("http://{http}"))
        .with("barnabas.tier.url", &format!("file://{}", bucket.path().display()));
    let broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "sized", 1, &[("retention.bytes", "0")]);
    for (topic, is_tiered) in [("local", "false"), ("tiered", "true"), ("lowered", "true")] {
        create_topic(client, topic, 1, &[("remote.storage.enable", is_tiered)]);
        PartitionClient::new(bootstrap, topic).write(&[Record::new("kept")]);
    }
    let _ = run_cli(bootstrap, "group seek readers --to start --topic local --yes").ok();
    let _ = Producer::start(client, "idle");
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
    configs::set(client, (TOPIC, "lowered"), &[("retention.ms", "86400000")]);
    wait_until_empty(bootstrap, "lowered");
    wait_for_retention(bootstrap, &node.data());
    assert_eq!((exists(), suspect()), ([true; 4], Some(1.0)));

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
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "sized", 1, &[("retention.bytes", "0")]);
    create_topic(client, "kept", 1, &[]);
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    create_topic(client, "keys", 1, &compact);

    clock.set(-JUMP);
    PartitionClient::new(bootstrap, "kept").write(&[Record::new("kept")]);
    PartitionClient::new(bootstrap, "keys").write(&[Record::tombstone("deleted")]);
    let _ = run_cli(bootstrap, "group seek readers --to start --topic kept --yes").ok();
    assert_eq!(compact_and_count_tombstones(bootstrap), 1);

    clock.set(JUMP);
    wait_for_retention(bootstrap, &node.data());
    let has_group = run_cli(bootstrap, "group list").ok().contains("readers");
    assert_eq!(
        (read_all(bootstrap, "kept").len(), compact_and_count_tombstones(bootstrap), has_group),
        (1, 1, true)
    );
}

/// The clocks of virtual machines jump to the correct time after a pause.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn new_delays_elapse_after_a_pause() {
    let cluster = start_with_error(-8 * HOUR);
    create_topics(&mut Client::connect(&cluster.bootstrap_of(1)), &[]);
    let mut topics = Topics::new(&cluster.bootstrap());
    topics.schedule.write(&[Record::new("before").delay(7_200_000)]);
    assert_eq!(topics.due_values().len(), 0);

    set_all_clocks(&cluster, 0);
    topics.schedule.write(&[Record::new("later").delay(3_600_000), Record::new("soon").delay(100)]);
    let delivered = topics.target.read_until(|record| record.value() == "soon");
    assert_eq!(delivered.iter().map(|it| it.value()).collect::<Vec<_>>(), ["before", "soon"]);
    assert_eq!(topics.due_values().len(), 0);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn one_wrong_clock_delivers_nothing_early() {
    let mut cluster = start_with_error(0);
    create_topics(&mut Client::connect(&cluster.bootstrap_of(1)), &[]);
    let mut topics = Topics::new(&cluster.bootstrap());
    topics
        .schedule
        .write(&[Record::new("tomorrow").delay(86_400_000), Record::new("soon").delay(3_000)]);
    let leader = cluster.leader(SCHEDULE, 0, -1);
    cluster.clock_of(leader).set(JUMP);
    let _ = cluster.broker(leader).process().wait_for_line("ahead of the clocks of other brokers");
    assert_eq!(topics.target.read_until(|record| record.value() == "soon").len(), 1);
    cluster.clock_of(leader).set(0);
    assert_eq!(topics.due_values().len(), 0);
}

/// NTP corrects clocks that were ahead at startup, one after the other.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn timestamps_follow_a_corrected_clock() {
    let cluster = start_with_error(8 * HOUR);
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), "stamped", &[1, 2, 3]);
    let mut client = PartitionClient::new(&cluster.bootstrap(), "stamped");
    let mut hours_ahead = || {
        client.write(&[Record::new("x")]);
        (client.read_until(|_| true)[0].timestamp_ms - now_ms() + 1_800_000) / 3_600_000
    };
    assert_eq!(hours_ahead(), 8);
    for id in NODES {
        cluster.clock_of(id).set(0);
        assert_eq!(hours_ahead(), 0, "after the correction of node {id}");
    }
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn new_records_expire_after_a_night_of_downtime() {
    let mut cluster = start_with_error(-8 * HOUR);
    let bootstrap = &cluster.bootstrap();
    let first = &cluster.bootstrap_of(1);
    let set_retention = |topic: &str, seconds: i64| {
        let ms = (seconds * 1_000).to_string();
        configs::set(&mut Client::connect(first), (TOPIC, topic), &[("retention.ms", &ms)]);
    };
    for (topic, retention) in [("kept", 7 * HOUR), ("lowered", 7 * HOUR), ("short", 1)] {
        create_topic_on(&mut Client::connect(first), topic, &NODES);
        set_retention(topic, retention);
        PartitionClient::new(bootstrap, topic).write(&[Record::new("evening")]);
    }
    NODES.into_iter().for_each(|id| cluster.kill(id));
    set_all_clocks(&cluster, 0);
    cluster.start_all();
    // The kernel dates the files, and its clock was not set back.
    let evening = SystemTime::now() - Duration::from_hours(8);
    for id in NODES {
        let path = cluster.data_of(id).join(format!("lowered-0/{:020}.log", 0));
        fs::File::open(path).unwrap().set_modified(evening).unwrap();
    }

    let end = PartitionClient::new(bootstrap, "short").write(&[Record::new("morning")]) + 1;
    for id in NODES {
        let first_segment = cluster.data_of(id).join(format!("short-0/{end:020}.log"));
        wait_until("each replica deletes the new record", || fs::metadata(&first_segment).ok());
    }
    assert_eq!(read_all(bootstrap, "lowered").len(), 1);
    run_cli_until(first, "doctor", "The postponement of expiry ends in 3");
    set_retention("lowered", 6 * HOUR);
    wait_until_empty(bootstrap, "lowered");
    assert_eq!(read_all(bootstrap, "kept").len(), 1);
}

/// The jump is soon older than the limits. The clock starts behind, so the records stay young by the remembered time.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn compaction_spares_correct_timestamps_while_the_clock_is_ahead() {
    let clock = Clock::new();
    let node = node_with(&clock);
    clock.set(-300);
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    create_topic(client, "keys", 1, &compact);
    create_topic(client, "lagging", 1, &[&compact[..], &[("min.compaction.lag.ms", "1")]].concat());
    PartitionClient::new(bootstrap, "keys").write(&[Record::tombstone("deleted")]);
    assert_eq!(compact_and_count_tombstones(bootstrap), 1);
    wait_for_saved_time(&node.data());

    clock.set(JUMP);
    configs::set(client, (TOPIC, "keys"), &[("delete.retention.ms", "1")]);
    for _ in 0..3 {
        PartitionClient::new(bootstrap, "lagging").write(&[Record::new("x").key("key")]);
        assert_eq!(compact_and_count_tombstones(bootstrap), 1);
    }
    compact_and_count_tombstones(bootstrap);
    assert_eq!(read_all(bootstrap, "lagging").len(), 3);
}

/// The time that the broker has saved lags the true time by its downtime.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn correct_timestamps_survive_a_restart_with_a_wrong_clock() {
    let clock = Clock::new();
    let node = node_with(&clock);
    clock.set(-300);
    let broker = node.start();
    let bootstrap = &node.bootstrap();
    create_topic(&mut Client::connect(bootstrap), "sized", 1, &[("retention.bytes", "0")]);
    for topic in ["correct", "ahead"] {
        create_topic(&mut Client::connect(bootstrap), topic, 1, &[("retention.ms", "1")]);
    }
    wait_for_saved_time(&node.data());
    broker.kill();
    clock.set(8 * HOUR);
    let _broker = node.start();

    PartitionClient::new(bootstrap, "correct").write(&[Record::new("x")]);
    let append_time = [("message.timestamp.type", "LogAppendTime")];
    configs::set(&mut Client::connect(bootstrap), (TOPIC, "ahead"), &append_time);
    PartitionClient::new(bootstrap, "ahead").write(&[Record::new("x")]);
    wait_until_empty(bootstrap, "ahead");
    wait_for_retention(bootstrap, &node.data());
    assert_eq!(read_all(bootstrap, "correct").len(), 1);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn postponement_ends_despite_restarts() {
    let clock = Clock::new();
    let node = node_with(&clock).with("barnabas.clock.confirm.ms", "1500");
    let mut broker = node.start();
    let bootstrap = &node.bootstrap();
    create_topic(&mut Client::connect(bootstrap), "old", 1, &[]);
    PartitionClient::new(bootstrap, "old").write(&[Record::new("x")]);
    wait_for_saved_time(&node.data());
    clock.set(JUMP);
    wait_until("a broker starts without a postponement", || {
        broker.process().kill();
        broker = node.start();
        let request = api_versions::Request {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            barnabas_check_clock: true,
            ..Default::default()
        };
        let response = Client::connect(bootstrap).call(3, &request);
        assert_eq!(response.error_code, 0);
        response.barnabas_clock_problem.is_none().then_some(())
    });
    wait_until_empty(bootstrap, "old");
}
