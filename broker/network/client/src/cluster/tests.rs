//! Tests of request routing against a single-node cluster.

use broker_server::run::testing::TestNode;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{describe_cluster, describe_groups, list_groups};

use super::*;

fn seed(socket: std::net::SocketAddr) -> Seed {
    let address = Address::new(socket.ip().to_string(), socket.port());
    Seed { address, security: Security::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_requests_to_every_kind_of_target() {
    let node = TestNode::start(&[]).await;
    // The first address has no listener.
    let seeds = [seed("127.0.0.1:1".parse().unwrap()), seed(node.address())];
    let cluster =
        Cluster::connect(&seeds, Route::Advertised, ClientConfig::default()).await.unwrap();
    let groups = vec!["castle".into()];
    let describe = describe_groups::Request { groups, ..Default::default() };
    let [id] = cluster.brokers()[..] else { panic!("{cluster:?}") };
    for to in [SendTo::Any, SendTo::Controller, SendTo::Broker(id)] {
        cluster.send(to, &describe_cluster::Request::default()).await.unwrap();
    }
    let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, "castle");
    let send = || async { cluster.send(coordinator, &describe).await };
    assert_eq!(cluster.retry(send).await.unwrap().groups.len(), 1);
    let unknown = cluster.send(SendTo::Broker(99), &list_groups::Request::default()).await;
    assert_eq!(unknown.unwrap_err(), ClusterError::NoSuchBroker(99));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resends_after_a_closed_connection_only_if_configured() {
    use tokio::net::{TcpListener, TcpStream};

    let node = TestNode::start(&[]).await;
    for resends_max in [0, 1] {
        let (proxy, target) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), node.address());
        let seeds = [seed(proxy.local_addr().unwrap())];
        let mut tasks = TaskSet::default();
        tasks.spawn(async move {
            for number in 0..3 {
                let (mut client, _) = proxy.accept().await.unwrap();
                if number == 1 {
                    client.peek(&mut [0]).await.unwrap();
                } else {
                    let mut broker = TcpStream::connect(target).await.unwrap();
                    _ = tokio::io::copy_bidirectional(&mut client, &mut broker).await;
                }
            }
        });
        let config = ClientConfig { resends_max, ..Default::default() };
        let first = Cluster::connect(&seeds, Route::ViaBootstrap, config).await.unwrap();
        let second = first.with_new_connections();
        drop(first);
        assert_eq!(second.metadata(Some(&[])).await.is_ok(), resends_max > 0);
    }
    node.stop().await;
}

#[tokio::test]
async fn connect_error_lists_each_address_and_reason() {
    let config = ClientConfig { startup_grace: Duration::ZERO, ..Default::default() };
    let seeds = [seed("127.0.0.1:1".parse().unwrap())];
    let error = Cluster::connect(&seeds, Route::Advertised, config).await.unwrap_err();
    let message = error.to_string();
    assert!(
        message.starts_with("no broker is reachable: 127.0.0.1:1: Connection refused"),
        "{message}"
    );
}

#[test]
fn coordinator_cache_is_bounded() {
    let mut cache = ClusterCache::default();
    for number in 0..10_000 {
        cache.insert_coordinator(CoordinatorKeyType::Group, &number.to_string(), number);
    }
    let coordinator = |name: i32| cache.coordinator(CoordinatorKeyType::Group, &name.to_string());
    assert_eq!(coordinator(9_999), Some(9_999));
    assert!((0..10_000).filter_map(coordinator).count() <= 1_000);
}

#[test]
fn check_fails_for_every_code_except_none() {
    assert_eq!(check(0, None), Ok(()));
    let error = check(29, Some("no")).unwrap_err();
    assert_eq!(
        (error.code(), error.is_retriable()),
        (Some(ErrorCode::TopicAuthorizationFailed), false)
    );
    assert!(check(i16::MAX, None).unwrap_err().to_string().contains("32767"));
    assert!(check(ErrorCode::NotCoordinator.code(), None).unwrap_err().is_retriable());
}
