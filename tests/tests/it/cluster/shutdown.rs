//! A broker in controlled shutdown stays in the metadata and redirects its clients, unless that helps no client.

use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::{create_topics, heartbeat, metadata};
use rustix::process::Signal;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, REDIRECT_KEY, wait_until};
use tests::numbered::NumberedProducer;
use tests::topics::{create_topic, create_topic_on};

const GROUP: &str = "redirected";

/// Longer than any test waits, so a node that exits has not waited for it.
const ONE_HOUR_MS: &str = "3600000";

/// Returns a connection that the broker counts as a client.
fn connect(address: &str) -> Client {
    let mut client = Client::connect(address);
    let _ = client.call(12, &metadata::Request::default());
    client
}

fn heartbeat_error(client: &mut Client) -> i16 {
    let group_id = GROUP.into();
    let member_id = "member".into();
    client.call(4, &heartbeat::Request { group_id, member_id, ..Default::default() }).error_code
}

/// librdkafka hangs in `send_offsets_to_transaction` if the group coordinator leaves the metadata before it has
/// returned NOT_COORDINATOR.
#[test]
fn a_stopping_broker_stays_listed_while_it_redirects_a_client() {
    let mut cluster = Cluster::start(&[(REDIRECT_KEY, ONE_HOUR_MS)]);
    let _ = cluster.coordinator(GROUP, -1);
    cluster.wait_until_healthy();
    let stopping = cluster.coordinator(GROUP, -1);
    let mut client = connect(&cluster.bootstrap_of(stopping));
    cluster.broker(stopping).process().signal(Signal::TERM);
    let successor = cluster.coordinator(GROUP, stopping);

    // The new topics must avoid the stopping broker. Creating them also takes longer than being fenced would.
    let mut admin = Client::connect(&cluster.bootstrap_of(successor));
    for number in 0..30 {
        let topic = create_topics::CreatableTopic {
            name: format!("topic-{number}").into(),
            num_partitions: 3,
            replication_factor: 1,
            ..Default::default()
        };
        let request = create_topics::Request {
            topics: vec![topic],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let created = admin.call(7, &request).topics.remove(0);
        assert_eq!(created.error_code, 0, "{created:?}");
    }
    assert_eq!(heartbeat_error(&mut client), ErrorCode::NotCoordinator.code());
    for id in NODES {
        let brokers = cluster.metadata(id, None).expect("the node responds").brokers;
        assert!(brokers.iter().any(|broker| broker.node_id == stopping), "node {id}: {brokers:?}");
    }

    // The connections of the other brokers do not delay the shutdown.
    drop(client);
    cluster.wait_until_stopped(stopping);
    cluster.wait_until_fenced(stopping);
}

#[test]
fn a_connected_client_delays_the_shutdown_only_for_the_configured_time() {
    let mut cluster = Cluster::start(&[(REDIRECT_KEY, "200")]);
    let mut client = connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, "led", &NODES);
    cluster.stop(1);
    let _ = cluster.leader("led", 0, 1);
}

#[test]
fn nodes_do_not_wait_if_no_other_broker_is_left() {
    let single = Node::new().with(REDIRECT_KEY, ONE_HOUR_MS);
    let broker = single.start();
    let _client = connect(&broker.bootstrap());
    broker.stop();

    let mut cluster = Cluster::start(&[(REDIRECT_KEY, ONE_HOUR_MS)]);
    let mut clients = NODES.map(|id| connect(&cluster.bootstrap_of(id)));
    let _ = create_topic(&mut clients[0], "led", 3, &[]);
    cluster.wait_until_healthy();
    cluster.stop_together(&NODES);
}

#[test]
fn without_controlled_shutdown_the_controller_finds_the_broker_gone() {
    let properties = [("controlled.shutdown.enable", "false"), (REDIRECT_KEY, ONE_HOUR_MS)];
    let mut cluster = Cluster::start(&properties);
    let mut client = connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, "led", &NODES);
    cluster.wait_until_healthy();
    cluster.stop(1);
    let successor = cluster.leader("led", 0, 1);
    let log = wait_until("the new leader logs why it leads", || {
        let log = cluster.broker(successor).process().output();
        let reasons = ["broker 1 is shutting down", "broker 1 was fenced"];
        reasons.iter().any(|reason| log.contains(reason)).then_some(log)
    });
    assert!(!log.contains("broker 1 is shutting down"), "{log}");
}

/// The second node stays an eligible leader replica, and its absence looks like a network partition.
#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn the_last_node_serves_its_partitions_after_the_others_have_stopped() {
    let mut cluster = Cluster::start(&[]);
    let bootstrap = cluster.bootstrap_of(1);
    create_topic_on(&mut connect(&bootstrap), "led", &NODES);
    let mut load = NumberedProducer::new(&bootstrap, "led", 1);
    load.produce_until_acked(100);
    load.finish();
    cluster.wait_until_healthy();
    cluster.stop(3);
    cluster.stop(2);

    let _ = cluster.broker(1).process().wait_for_line("The active controller does not respond");
    // No event shows that the broker has suspended nothing. It checks twice a second.
    std::thread::sleep(Duration::from_secs(1));
    assert!(!cluster.broker(1).process().output().contains("This broker is isolated"));
    load.check(&bootstrap);
}
