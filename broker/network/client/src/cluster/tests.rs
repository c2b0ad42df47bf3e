//! Tests of request routing that need no node. The others are in the server's `tests/client.rs`.

use protocol_codec::ErrorCode;

use super::*;

fn seed(socket: std::net::SocketAddr) -> Seed {
    let address = Address::new(socket.ip().to_string(), socket.port());
    Seed { address, security: Security::default() }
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
