//! Tests of the client against misbehaving peers. Those against a node are in the server's `tests/client.rs`.

use std::net::SocketAddr;

use node_common::sasl_mechanism::SaslMechanism;
use protocol_codec::messages::{api_versions, metadata, sasl_authenticate, sasl_handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn address(socket: SocketAddr) -> Address {
    Address::new(socket.ip().to_string(), socket.port())
}

/// Accepts a connection and reads its first request, without the length prefix.
async fn accept(listener: &TcpListener) -> (TcpStream, Vec<u8>) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let request = next_request(&mut stream).await;
    (stream, request)
}

async fn next_request(stream: &mut TcpStream) -> Vec<u8> {
    let len = usize::try_from(stream.read_i32().await.unwrap()).unwrap();
    let mut request = vec![0; len];
    stream.read_exact(&mut request).await.unwrap();
    request
}

/// Sends an empty ApiVersions v0 response.
async fn respond_to(stream: &mut TcpStream, request: &[u8]) {
    let correlation_id = i32::from_be_bytes(*request[4..].first_chunk().unwrap());
    let response = api_versions::Response::default();
    let buffer = BytesMut::new();
    let response =
        frame::encode_response::<api_versions::Request>(buffer, 0, correlation_id, &response);
    stream.write_all(&response.unwrap().buf).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnects_after_peer_restart() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = listener.local_addr().unwrap();
    let client = Client::connect(address(peer), ClientConfig::default());
    let mut link = client.link();
    link.wait_for(|link| *link == ConnectionState::Connected).await.unwrap();
    let pending = client.try_send(0, &api_versions::Request::default()).unwrap();
    let (stream, _) = accept(&listener).await;
    drop((stream, listener));
    assert!(matches!(pending.response().await, Err(ClientError::Disconnected { .. })));

    link.wait_for(|link| matches!(link, ConnectionState::Lost(_))).await.unwrap();
    let failed = client.call(1, &metadata::Request::default()).await;
    assert!(matches!(failed, Err(ClientError::Unreachable { .. })), "{failed:?}");

    let listener = TcpListener::bind(peer).await.unwrap();
    link.wait_for(|link| *link == ConnectionState::Connected).await.unwrap();
    let pending = client.try_send(0, &api_versions::Request::default()).unwrap();
    let (mut stream, request) = accept(&listener).await;
    respond_to(&mut stream, &request).await;
    pending.response().await.unwrap();
    drop(client);
    assert_eq!(
        stream.read(&mut [0]).await.unwrap(),
        0,
        "dropping the last client closes the connection"
    );
}

#[tokio::test]
async fn a_dropped_client_does_not_send_its_queued_calls() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = ClientConfig { lost_after: Duration::from_secs(3600), ..ClientConfig::default() };
    config.security.sasl.store(Some(plain_identity()));
    let client = Client::connect(address(listener.local_addr().unwrap()), config);
    let pending = client.try_send(0, &api_versions::Request::default()).unwrap();
    // The authentication never ends, so the call stays queued.
    let (mut stream, _) = accept(&listener).await;
    drop(client);
    let failed = tokio::time::timeout(Duration::from_secs(60), pending.response()).await;
    assert!(failed.expect("the client is still connecting").is_err());
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
}

fn plain_identity() -> Arc<SaslIdentity> {
    Arc::new(SaslIdentity {
        mechanism: SaslMechanism::Plain,
        user: "node".to_owned(),
        password: "secret".to_owned(),
        is_delegation_token: false,
        oauth: None,
        kerberos: None,
    })
}

/// Accepts a PLAIN authentication for a session of this lifetime.
async fn grant_session(stream: &mut TcpStream, session_lifetime_ms: i64) {
    next_request(stream).await;
    let response = sasl_handshake::Response::default();
    let response =
        frame::encode_response::<sasl_handshake::Request>(BytesMut::new(), 1, 0, &response);
    stream.write_all(&response.unwrap().buf).await.unwrap();
    let request = next_request(stream).await;
    let version = i16::from_be_bytes([request[2], request[3]]);
    let response = sasl_authenticate::Response { session_lifetime_ms, ..Default::default() };
    let response = frame::encode_response::<sasl_authenticate::Request>(
        BytesMut::new(),
        version,
        0,
        &response,
    );
    stream.write_all(&response.unwrap().buf).await.unwrap();
}

/// The controller fences a broker that is lost, so a connection reset must not look like a crash.
#[tokio::test]
async fn a_peer_is_not_lost_while_its_handshakes_are_as_slow_as_before() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = ClientConfig::default();
    config.security.sasl.store(Some(plain_identity()));
    let client = Client::connect(address(listener.local_addr().unwrap()), config);
    let mut link = client.link();
    let (mut stream, _) = listener.accept().await.unwrap();
    tokio::time::sleep(5 * LOST_AFTER).await;
    grant_session(&mut stream, 0).await;
    link.wait_for(|link| *link == ConnectionState::Connected).await.unwrap();
    drop(stream);

    let (_stream, _) = listener.accept().await.unwrap();
    tokio::time::sleep(2 * LOST_AFTER).await;
    assert_eq!(*link.borrow(), ConnectionState::Connecting);
    link.wait_for(|link| matches!(link, ConnectionState::Lost(_))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_the_time_to_the_next_reauthentication() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = ClientConfig::default();
    config.security.sasl.store(Some(plain_identity()));
    let client = Client::connect(address(listener.local_addr().unwrap()), config);
    assert_eq!(client.time_to_reauth(), Duration::MAX);
    let (mut stream, _) = listener.accept().await.unwrap();
    grant_session(&mut stream, 1).await;
    grant_session(&mut stream, 1_000_000).await;
    let _pending = client.try_send(0, &api_versions::Request::default()).unwrap();
    next_request(&mut stream).await;
    assert!((1..=800).contains(&client.time_to_reauth().as_secs()));
}

#[tokio::test]
async fn keeps_retrying_an_unresolvable_host() {
    let nowhere = Address::new("no-such-host.invalid", 9092);
    let client = Client::connect(nowhere, ClientConfig::default());
    let mut link = client.link();
    let is_unresolved = |link: &ConnectionState| matches!(link, ConnectionState::Lost(reason) if reason.contains("does not resolve"));
    link.wait_for(is_unresolved).await.unwrap();
}

#[tokio::test]
async fn request_timeout_closes_the_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers = PeerConfig::with(&["request.timeout.ms=20"]);
    let config = ClientConfig::for_peer(&peers, Security::default());
    let client = Client::connect(address(listener.local_addr().unwrap()), config);
    let failed = client.call(0, &api_versions::Request::default()).await;
    assert!(
        matches!(&failed, Err(ClientError::Disconnected { reason, .. }) if reason.ends_with(" 20 ms")),
        "{failed:?}"
    );
}

/// Without a reset, buffered requests could arrive after the network recovers, later than those on the next connection.
#[tokio::test]
async fn abandoned_connection_is_reset() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request_timeout = Duration::from_millis(20);
    let config = ClientConfig { request_timeout, ..ClientConfig::default() };
    let client = Client::connect(address(listener.local_addr().unwrap()), config);
    let request = api_versions::Request::default();
    let call = client.call(0, &request);
    let ((mut stream, _), failed) = tokio::join!(accept(&listener), call);
    assert!(matches!(failed, Err(ClientError::Disconnected { .. })), "{failed:?}");
    let end = stream.read(&mut [0]).await.unwrap_err();
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
}

#[derive(Debug)]
struct ExpectApiCount(usize);

impl Handshake for ExpectApiCount {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        encode(0, 0, client_id, &api_versions::Request::default())
    }

    fn validate(&self, response: Bytes) -> Result<(), HandshakeError> {
        let response = decode::<api_versions::Request>(0, response)?;
        let apis = response.api_keys.len();
        if apis == self.0 { Ok(()) } else { Err(format!("it has {apis} APIs").into()) }
    }
}

#[tokio::test]
async fn failed_handshake_rejects_the_peer() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = address(listener.local_addr().unwrap());
    let connect_expecting = |expected| {
        let handshake: Arc<dyn Handshake> = Arc::new(ExpectApiCount(expected));
        let config = ClientConfig { handshake: Some(handshake), ..ClientConfig::default() };
        Client::connect(peer.clone(), config)
    };
    tokio::spawn(async move {
        loop {
            let (mut stream, handshake) = accept(&listener).await;
            respond_to(&mut stream, &handshake).await;
            tokio::spawn(async move {
                let request = next_request(&mut stream).await;
                respond_to(&mut stream, &request).await;
                std::future::pending::<()>().await;
            });
        }
    });
    let accepted = connect_expecting(0);
    accepted.call(0, &api_versions::Request::default()).await.unwrap();
    let other = connect_expecting(7);
    let rejected = other.call(0, &api_versions::Request::default()).await;
    let error = rejected.unwrap_err().to_string();
    assert!(error.ends_with("it has 0 APIs"), "{error}");
}
