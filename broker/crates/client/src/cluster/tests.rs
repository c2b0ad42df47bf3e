//! Tests of request routing against a single-node cluster.

use broker_server::run::testing::TestNode;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{describe_cluster, describe_groups, list_groups};

use super::*;

fn seed(of: std::net::SocketAddr) -> Seed {
    let address = Address::new(of.ip().to_string(), of.port());
    Seed { address, security: Security::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_can_be_asked_who_is_needed() {
    let node = TestNode::start(&[]).await;
    // The first address has no listener.
    let seeds = [seed("127.0.0.1:1".parse().unwrap()), seed(node.address())];
    let cluster =
        Cluster::connect(&seeds, Route::Advertised, ClientConfig::default()).await.unwrap();
    let groups = vec!["castle".into()];
    let describe = describe_groups::Request { groups, ..Default::default() };
    let [id] = cluster.brokers()[..] else { panic!("{cluster:?}") };
    for to in [To::Any, To::Controller, To::Broker(id)] {
        cluster.ask(to, &describe_cluster::Request::default()).await.unwrap();
    }
    let coordinator = To::Coordinator(Coordinated::Group, "castle");
    let ask = || async { cluster.ask(coordinator, &describe).await };
    assert_eq!(cluster.persist(ask).await.unwrap().groups.len(), 1);
    let stranger = cluster.ask(To::Broker(99), &list_groups::Request::default()).await;
    assert_eq!(stranger.unwrap_err(), ClusterError::NoSuchBroker(99));
    node.stop().await;
}

#[tokio::test]
async fn who_answers_nowhere_is_named_with_the_reason() {
    let config = ClientConfig { start_time: Duration::ZERO, ..Default::default() };
    let seeds = [seed("127.0.0.1:1".parse().unwrap())];
    let error = Cluster::connect(&seeds, Route::Advertised, config).await.unwrap_err();
    let said = error.to_string();
    assert!(said.starts_with("no broker is reachable: 127.0.0.1:1: Connection refused"), "{said}");
}

#[test]
fn names_of_groups_do_not_pile_up() {
    let mut known = Known::default();
    for number in 0..10_000 {
        known.learn_coordinator(Coordinated::Group, &number.to_string(), number);
    }
    let coordinator = |name: i32| known.coordinator(Coordinated::Group, &name.to_string());
    assert_eq!(coordinator(9_999), Some(9_999));
    assert!((0..10_000).filter_map(coordinator).count() <= 1_000);
}

#[test]
fn a_code_is_an_error_unless_it_is_none() {
    assert_eq!(check(0, None), Ok(()));
    let error = check(29, Some("no")).unwrap_err();
    assert_eq!(
        (error.code(), error.is_passing()),
        (Some(ErrorCode::TopicAuthorizationFailed), false)
    );
    assert!(check(i16::MAX, None).unwrap_err().to_string().contains("32767"));
    assert!(check(ErrorCode::NotCoordinator.code(), None).unwrap_err().is_passing());
}
