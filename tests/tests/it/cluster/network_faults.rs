//! Partial network faults that leave a connected majority, with default timeouts on brokers and clients.
//!
//! Clients reach every node throughout. Each test prints the longest stall of its clients (`--nocapture`).

mod clients;

use std::time::{Duration, Instant};

use protocol_codec::ErrorCode;
use protocol_codec::messages::metadata::MetadataResponsePartition;
use protocol_codec::messages::{
    describe_topic_partitions, find_coordinator, heartbeat, metadata, produce,
};
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::coordinator::{GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, wait_for_coordinator};
use tests::metrics;
use tests::network::{Network, host};
use tests::runbook::{check_on_every_replica, read_all};
use tests::share_member::{Acknowledge, ShareMember, acquired};
use tests::tool::kcat;
use tests::topics::create_topic_on;
use tests::transactions::{Producer, produce_request};

use super::others;
use crate::commands::Doctor;
use clients::DefaultClients;

const TOPIC: &str = "replicated";
const PRODUCE_VERSION: i16 = 9;

/// Longer than any recovery in these tests, and shorter than the default `replica.lag.time.max.ms`.
const PRODUCE_TIMEOUT_MS: i32 = 25_000;

/// Several rounds of preferred leader election, at one round per second.
const ELECTION_ROUNDS: Duration = Duration::from_secs(3);

/// Starts a cluster on its own network. Returns `None` without the privileges for that.
fn start(properties: &[(&str, &str)]) -> Cluster {
    let common = [
        ("barnabas.http.listeners", "http://:9644"),
        ("offsets.topic.num.partitions", "3"),
        ("transaction.state.log.num.partitions", "3"),
    ];
    let network = Network::enter(NODES.len());
    let mut cluster = Cluster::on(Some(network), &[&common[..], properties].concat());
    cluster.start_all();
    cluster.wait_until_healthy();
    cluster
}

/// Creates the topic with `leader` as its preferred leader, and starts clients that use `coordinator`.
fn start_clients(cluster: &Cluster, leader: i32, coordinator: i32) -> DefaultClients {
    let mut client = Client::connect(&cluster.bootstrap_of(leader));
    create_topic_on(&mut client, TOPIC, &[vec![leader], others(leader)].concat());
    let [group, transactional_id] = [GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE]
        .map(|kind| key_coordinated_by(cluster, kind, coordinator));
    cluster.wait_until_healthy();
    // With one bootstrap server, the clients start without a connection to any other broker.
    DefaultClients::start(&cluster.bootstrap_of(leader), TOPIC, &group, &transactional_id)
}

/// Stops the clients, ends all faults, and checks that every replica has the same records.
fn finish(cluster: &Cluster, clients: DefaultClients, fault: &str) {
    clients.finish(fault);
    NODES.into_iter().for_each(|id| cluster.network().heal(id));
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let _ = kcat(&bootstrap, &format!("-P -t {TOPIC} -X enable.idempotence=true"), "last\n");
    let records = wait_until("all transactions have their markers", || {
        let records = read_all(&bootstrap, TOPIC);
        (records.last()?.value.as_deref()? == b"last").then_some(records)
    });
    check_on_every_replica(&bootstrap, TOPIC, &records);
}

fn key_coordinated_by(cluster: &Cluster, key_type: i8, node: i32) -> String {
    let mut client = Client::connect(&cluster.bootstrap_of(node));
    wait_for_coordinator(&mut client, key_type, "any");
    let coordinator_keys = (0..30).map(|number| format!("key-{number}").as_str().into()).collect();
    let request = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
    let response = client.call(4, &request);
    let found = response.coordinators.iter().find(|found| found.node_id == node);
    found.expect("each node leads a partition of the internal topic").key.to_string()
}

/// Returns the state of the topic's partition according to one node.
fn partition(cluster: &Cluster, node: i32) -> MetadataResponsePartition {
    wait_until("a Metadata response", || cluster.metadata(node, Some(TOPIC)))
        .topics
        .remove(0)
        .partitions
        .remove(0)
}

fn wait_for_leader(cluster: &Cluster, node: i32, is_expected: impl Fn(i32) -> bool) {
    wait_until("the expected leader", || {
        is_expected(partition(cluster, node).leader_id).then_some(())
    });
}

fn send_record(client: &mut Client, topic: &str) {
    let request = produce_request(BatchBuilder::new(), (topic, &[0]), &[(0, b"raw".to_vec())]);
    let request = produce::Request { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, ..request };
    client.send(PRODUCE_VERSION, &request);
}

fn produce_result(client: &mut Client) -> ErrorCode {
    let response = client.receive::<produce::Request>(PRODUCE_VERSION).expect("a response");
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
}

/// Writes one record with `acks=all` to a node.
fn produce_to(cluster: &Cluster, node: i32, topic: &str) -> ErrorCode {
    let mut client = Client::connect(&cluster.bootstrap_of(node));
    send_record(&mut client, topic);
    produce_result(&mut client)
}

fn wait_for_metric(node: i32, name: &str, expected: f64) {
    wait_until(&format!("{name} is {expected} on node {node}"), || {
        let text = metrics::scrape(&format!("{}:9644", host(node)));
        (metrics::value(&text, name) == Some(expected)).then_some(())
    });
}

#[test]
#[ignore = "needs root and kcat; run ./test full"]
fn an_isolated_active_controller_redirects_its_clients() {
    let cluster = start(&[]);
    let node = cluster.active_controller(-1);
    let mut client = Client::connect(&cluster.bootstrap_of(node));
    create_topic_on(&mut client, "single", &[node]);
    let clients = start_clients(&cluster, node, node);
    let group_id = key_coordinated_by(&cluster, GROUP_KEY_TYPE, node).as_str().into();
    let transactional =
        Producer::uninitialized(&key_coordinated_by(&cluster, TRANSACTION_KEY_TYPE, node));

    cluster.network().isolate(node);
    send_record(&mut client, TOPIC);
    assert_eq!(produce_result(&mut client), ErrorCode::NotLeaderOrFollower, "a pending produce");
    wait_for_metric(node, "barnabas_broker_isolated", 1.0);
    clients.wait_for_progress();

    assert_eq!(produce_to(&cluster, node, TOPIC), ErrorCode::NotLeaderOrFollower);
    assert_eq!(produce_to(&cluster, node, "single"), ErrorCode::None);
    let not_coordinator = ErrorCode::NotCoordinator.code();
    let heartbeat = heartbeat::Request { group_id, ..Default::default() };
    assert_eq!(client.call(4, &heartbeat).error_code, not_coordinator);
    assert_eq!(transactional.init(&mut client, 4).err(), Some(not_coordinator));
    assert_eq!(partition(&cluster, node).leader_id, -1);
    let described = client.call(0, &describe_topic_partitions::Request::default());
    for (name, leader) in [(TOPIC, -1), ("single", node)] {
        let topic = described.topics.iter().find(|topic| topic.name.as_deref() == Some(name));
        assert_eq!(
            topic.unwrap().partitions[0].leader_id,
            leader,
            "the described leader of {name}"
        );
    }
    let _ = client.call(12, &metadata::Request::default());
    assert!(client.receive_bare().is_none(), "the connection is closed after a Metadata response");

    cluster.network().heal(node);
    wait_for_metric(node, "barnabas_broker_isolated", 0.0);
    cluster.wait_until_healthy();
    clients.wait_for_progress();
    finish(&cluster, clients, "isolated active controller");
}

/// A share consumer sends nothing else to a broker while its acknowledgement is pending there.
#[test]
#[ignore = "needs root; run ./test full"]
fn an_isolated_leader_fails_a_pending_share_acknowledgement() {
    let cluster = start(&[("share.coordinator.state.topic.num.partitions", "1")]);
    let leader = 1;
    let mut client = Client::connect(&cluster.bootstrap_of(leader));
    create_topic_on(&mut client, TOPIC, &NODES);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, TOPIC);
    let mut coordinator = Client::connect(&cluster.bootstrap_of(cluster.coordinator(TOPIC, -1)));
    let mut member = ShareMember::join(&mut coordinator, client, TOPIC, 0);
    cluster.wait_until_healthy();
    wait_until("an acquired record", || {
        assert_eq!(produce_to(&cluster, leader, TOPIC), ErrorCode::None);
        (acquired(&member.fetch(Acknowledge::Accept)) > 0).then_some(())
    });

    cluster.network().isolate(leader);
    let code = member.last_fetch().responses[0].partitions[0].acknowledge_error_code;
    assert_eq!(ErrorCode::from_code(code).unwrap(), ErrorCode::NotLeaderOrFollower);
}

#[test]
#[ignore = "needs root and kcat; run ./test full"]
fn a_leader_that_loses_only_the_active_controller_redirects_its_clients() {
    let cluster = start(&[]);
    let controller = cluster.active_controller(-1);
    let leader = others(controller)[0];
    let clients = start_clients(&cluster, leader, leader);

    cluster.network().block_listener(leader, cluster.controller_of(controller));
    cluster.network().block_listener(controller, cluster.controller_of(leader));
    wait_for_leader(&cluster, controller, |now| now != leader);
    wait_until("the old leader rejects writes", || {
        let code = produce_to(&cluster, leader, TOPIC);
        assert_ne!(code, ErrorCode::RequestTimedOut);
        (code == ErrorCode::NotLeaderOrFollower).then_some(())
    });
    clients.wait_for_progress();
    finish(&cluster, clients, "leader without the active controller");
}

#[test]
#[ignore = "needs root and kcat; run ./test full"]
fn unreachable_leader_steps_down_until_the_fault_ends() {
    let cluster = start(&[("leader.imbalance.check.interval.seconds", "1")]);
    let leader = 1;
    let followers = others(1);
    let clients = start_clients(&cluster, leader, leader);

    for follower in &followers {
        cluster.network().block_listener(*follower, &cluster.bootstrap_of(leader));
    }
    assert_eq!(produce_to(&cluster, leader, TOPIC), ErrorCode::NotLeaderOrFollower);
    wait_for_leader(&cluster, leader, |now| followers.contains(&now));
    wait_for_metric(followers[0], "barnabas_unreachable_brokers", 1.0);
    let epoch = partition(&cluster, leader).leader_epoch;
    // The old leader can still fetch, so it rejoins the ISR and is a candidate for preferred leader election.
    cluster.wait_until_healthy();
    let broken = Doctor::at(&cluster.bootstrap()).find("broker 2 cannot reach 1 other broker(s)");
    let rejoined = Instant::now();
    while rejoined.elapsed() < ELECTION_ROUNDS {
        clients.wait_for_progress();
    }
    assert_eq!(partition(&cluster, leader).leader_epoch, epoch, "leadership moved again");

    followers.iter().for_each(|follower| cluster.network().heal(*follower));
    wait_for_leader(&cluster, leader, |now| now == leader);
    clients.wait_for_progress();
    broken.wait_until_gone();
    finish(&cluster, clients, "unreachable leader");
}

#[test]
#[ignore = "needs root and kcat; run ./test full"]
fn a_follower_that_cannot_fetch_leaves_the_isr_before_the_lag_time() {
    let cluster = start(&[]);
    let leader = 1;
    let follower = 2;
    let clients = start_clients(&cluster, leader, follower);

    for other in others(follower) {
        cluster.network().block_listener(follower, &cluster.bootstrap_of(other));
    }
    assert_eq!(produce_to(&cluster, leader, TOPIC), ErrorCode::None);
    clients.wait_for_progress();
    let state = partition(&cluster, leader);
    assert_eq!((state.leader_id, state.isr_nodes), (leader, others(follower)));

    cluster.network().heal(follower);
    cluster.wait_until_healthy();
    finish(&cluster, clients, "follower that cannot fetch");
}

/// The transaction coordinator on one end of the link has to write markers to the leader on the other end.
#[test]
#[ignore = "needs root and kcat; run ./test full"]
fn transactions_continue_across_a_one_way_fault_between_two_nodes() {
    let cluster = start(&[]);
    let ends = others(cluster.active_controller(-1));
    let leader = ends[0];
    let coordinator = ends[1];
    let clients = start_clients(&cluster, leader, coordinator);

    cluster.network().drop_packets(leader, coordinator);
    assert_ne!(produce_to(&cluster, leader, TOPIC), ErrorCode::RequestTimedOut);
    clients.wait_for_progress();
    finish(&cluster, clients, "broken link between two nodes");
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_new_client_leaves_an_isolated_bootstrap_broker() {
    use rdkafka::producer::{BaseProducer, Producer as _};

    let cluster = start(&[]);
    let node = cluster.active_controller(-1);
    let transactional_id = key_coordinated_by(&cluster, TRANSACTION_KEY_TYPE, node);
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(node)), "single", &[node]);
    cluster.wait_until_healthy();
    cluster.network().isolate(node);
    wait_for_metric(node, "barnabas_broker_isolated", 1.0);

    let is_listed = |topic| {
        let response = wait_until("a Metadata response", || cluster.metadata(node, Some(topic)));
        response.brokers.iter().any(|broker| broker.node_id == node)
    };
    assert!(is_listed("single"), "the broker still serves the partition with one replica");
    wait_until("the broker omits itself", || (!is_listed("__transaction_state")).then_some(()));

    let mut config = rdkafka::ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap_of(node));
    config.set("transactional.id", transactional_id).set("reconnect.backoff.max.ms", "200");
    // After the bootstrap, each client picks a random broker, which is the isolated one in a third of the cases.
    for _ in 0..8 {
        let producer: BaseProducer = config.create().unwrap();
        let start = Instant::now();
        producer.init_transactions(tests::process::TEST_TIMEOUT).unwrap();
        println!("The producer was initialized after {:.1?}", start.elapsed());
    }
}
