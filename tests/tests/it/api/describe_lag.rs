//! DescribeLag, and the time lag that the CLI and the metrics derive from it.

use std::time::{SystemTime, UNIX_EPOCH};

use broker_security::{Operation, Resource};
use protocol_codec::messages::create_topics::{self, CreatableReplicaAssignment, CreatableTopic};
use protocol_codec::messages::describe_lag::{LagQuery, Request};
use serde_json::Value;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::secured::Secured;
use tests::topics::create_topic;
use tests::transactions::Producer;

use crate::commands::{run_cli, run_cli_until};
use crate::security::revocation::grant;
use crate::web_console::{commit, produce};

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

/// Returns a group's lag in records and in milliseconds.
fn lag(bootstrap: &str, group: &str) -> (i64, i64) {
    wait_until("the lag is known", || {
        let output = run_cli(bootstrap, &format!("group lag {group} --json")).ok();
        let groups: Value = serde_json::from_str(&output).unwrap();
        groups[0]["lag"].as_i64().zip(groups[0]["time_lag_ms"].as_i64())
    })
}

#[test]
fn time_lag_is_the_age_of_the_first_unconsumed_record() {
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let client = &mut Client::connect(&bootstrap);
    let _ = create_topic(client, "orders", 1, &[]);
    let mut producer = Producer::start(client, "writer");
    assert_eq!(producer.add_partition(client, 3, "orders"), 0);
    let stopped_ms = now_ms() - 30_000;
    for time_ms in [stopped_ms - 3_600_000, stopped_ms, now_ms()] {
        assert_eq!(producer.append(client, 9, "orders", &[(time_ms, b"order".to_vec())]), 0);
    }
    assert_eq!(producer.end(client, 3, true), 0);
    for (group, offset) in [("stopped", 1), ("at-marker", 3), ("idle", 4)] {
        commit(client, group, offset);
    }
    let _ = run_cli_until(&bootstrap, "group lag idle --json", "\"end_offset\": 4");

    let (records, time_ms) = lag(&bootstrap, "stopped");
    assert_eq!(records, 3);
    assert!((30_000..=now_ms() - stopped_ms).contains(&time_ms), "{time_ms}");
    assert_eq!([lag(&bootstrap, "at-marker"), lag(&bootstrap, "idle")], [(0, 0); 2]);
    let metric = |name: &str, group: &str| {
        let sample = format!("{name}{{consumergroup=\"{group}\",topic=\"orders\"}}");
        wait_until(&sample, || value(&scrape(&http), &sample))
    };
    let seconds = |group| metric("barnabas_consumergroup_lag_seconds", group);
    assert!((30.0..3_600.0).contains(&seconds("stopped")));
    assert_eq!([seconds("at-marker"), seconds("idle")], [0.0; 2]);

    let _ = run_cli(&bootstrap, "topic trim orders --before end --yes").ok();
    assert_eq!(lag(&bootstrap, "stopped"), (0, 0));
    assert_eq!(metric("kafka_consumergroup_lag_sum", "stopped"), 0.0);
    broker.stop();
}

#[test]
fn coordinator_reports_the_time_lag_on_another_broker_while_a_partition_is_offline() {
    let mut cluster = Cluster::new(&[("min.insync.replicas", "1")]);
    let consoles = [1, 2, 3].map(|id| (id, format!("127.0.0.1:{}", free_port())));
    for (id, http) in &consoles {
        cluster.configure(*id, "barnabas.http.listeners", &format!("http://{http}"));
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    let coordinator = cluster.coordinator("billing", -1);
    let [leader, stopped] = [coordinator % 3 + 1, (coordinator + 1) % 3 + 1];
    let assignments = [(0, leader), (1, stopped)].map(|(partition_index, id)| {
        CreatableReplicaAssignment { partition_index, broker_ids: vec![id] }
    });
    let topics = vec![CreatableTopic {
        name: "orders".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.into(),
        ..Default::default()
    }];
    let client = &mut Client::connect(&cluster.bootstrap_of(leader));
    let request = create_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
    assert_eq!(cluster.leader("orders", 0, -1), leader);
    let _ =
        run_cli(&cluster.bootstrap(), "group seek billing --topic orders --to start --yes").ok();
    cluster.stop(stopped);
    produce(client, "orders", &["order"]);

    let (_, http) = consoles.iter().find(|(id, _)| *id == coordinator).unwrap();
    let sample = r#"barnabas_consumergroup_lag_seconds{consumergroup="billing",topic="orders"}"#;
    wait_until(sample, || value(&scrape(http), sample).filter(|seconds| *seconds > 0.0));
}

#[test]
fn requires_permission_to_describe_the_topic() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice] = ["admin", "alice"].map(connect);
    let _ = create_topic(&mut admin, "orders", 1, &[]);
    let query = LagQuery {
        topic: "orders".into(),
        partition: 0,
        offsets: vec![i64::MIN, i64::MAX],
        clients: Vec::new(),
    };
    let request = Request { timeout_ms: 5_000, partitions: vec![query] };
    assert_eq!(admin.call(0, &request).partitions[0].lags.len(), 2);
    assert!(alice.call(0, &request).partitions[0].lags.is_empty());
    broker.stop();
}

#[test]
fn a_busy_principal_leaves_a_turn_for_another() {
    const OFFSETS: i64 = 50_000;
    const REQUESTS: i64 = 24;
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let mut admin = connect("admin");
    let _ = create_topic(&mut admin, "orders", 1, &[]);
    grant(&mut admin, "*", Operation::Describe, Resource::Topic("orders"));
    (0..=REQUESTS * OFFSETS / 10_000).for_each(|_| produce(&mut admin, "orders", &[""; 10_000]));
    // Each offset is requested once, so no result is cached.
    let request = |from: i64, count: i64| {
        let offsets = Vec::from_iter(from..from + count);
        let query = LagQuery { topic: "orders".into(), offsets, ..Default::default() };
        Request { timeout_ms: 5_000, partitions: vec![query] }
    };
    let mut bob = connect("bob");
    wait_until("the ACL is in effect", || bob.call(0, &request(0, 1)).partitions[0].lags.pop());
    let mut busy = Vec::from_iter((0..REQUESTS).map(|_| connect("alice")));
    for (index, alice) in (0..).zip(&mut busy) {
        alice.send(0, &request(index * OFFSETS, OFFSETS));
    }
    wait_until("the requests are queued", || busy.iter().find(|alice| alice.has_response()));
    assert!(bob.call(0, &request(REQUESTS * OFFSETS, 1)).partitions[0].lags[0].time_ms >= 0);
    let waiting = busy.iter().filter(|alice| !alice.has_response()).count();
    assert!(waiting > 2, "the request waited for all but {waiting} of the other principal's");
}
