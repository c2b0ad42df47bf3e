//! Tests of the TLS stream and of invalid handshakes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::handshake::{HandshakeError, HandshakeLimiter};
use super::*;
use crate::auth_deadline::AuthDeadline;
use crate::output::Output;
use crate::stream::Transport;

/// Returns a server config and a client config that trusts it.
fn configs(version: &'static SupportedProtocolVersion) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    configured(version, false)
}

/// Returns configs in which the client has no certificate. The server can require one.
fn configured(
    version: &'static SupportedProtocolVersion,
    requires_certificate: bool,
) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = own.cert.der().clone();
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let trusted = Arc::new(roots.clone());
    let clients = WebPkiClientVerifier::builder_with_provider(trusted, provider.clone());
    let clients = if requires_certificate { clients } else { clients.allow_unauthenticated() };
    let server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_client_cert_verifier(clients.build().unwrap())
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    (Arc::new(server), Arc::new(client))
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap());
    let (client, server) = tokio::join!(client, listener.accept());
    (client.unwrap(), server.unwrap().0)
}

/// Accepts a connection with a fresh authentication deadline.
async fn accept(
    server: TcpStream,
    config: Arc<ServerConfig>,
    handshakes: &HandshakeLimiter,
) -> Result<TlsStream, HandshakeError> {
    TlsStream::accept(server, || config, handshakes, &mut AuthDeadline::default()).await
}

/// Returns a client and a server that have completed the handshake.
async fn pair(version: &'static SupportedProtocolVersion) -> (Transport, Transport) {
    let (server_config, client_config) = configs(version);
    let (client, server) = sockets().await;
    let name = ServerName::try_from("localhost").unwrap();
    let handshakes = HandshakeLimiter::default();
    let (client, server) = tokio::join!(
        TlsStream::connect(client, client_config, name),
        accept(server, server_config, &handshakes)
    );
    let transport = |stream| Transport::Tls(Box::new(stream));
    (transport(client.unwrap()), transport(server.unwrap()))
}

async fn send(bytes: Vec<u8>, to: &mut Transport) {
    let mut output = Output::default();
    output.push(Bytes::from(bytes));
    output.write_all(to).await.unwrap();
    assert!(output.is_empty());
}

#[tokio::test]
async fn transfers_data_in_both_directions() {
    for version in [&TLS12, &TLS13] {
        let (mut client, mut server) = pair(version).await;
        for len in [1, 4096, 16 << 10, (16 << 10) + 1, 5_000_000] {
            let sent: Vec<u8> = (0..len).map(|i| (i % 251) as u8).collect();
            let mut received = vec![0; len];
            tokio::join!(send(sent.clone(), &mut client), async {
                server.read_exact(&mut received).await.unwrap();
            });
            assert!(received == sent, "{len} bytes to the server");
            received.fill(0);
            tokio::join!(send(sent.clone(), &mut server), async {
                // The records are larger than the read buffer.
                for piece in received.chunks_mut(1000) {
                    client.read_exact(piece).await.unwrap();
                }
            });
            assert!(received == sent, "{len} bytes to the client");
        }
    }
}

#[tokio::test]
async fn an_idle_connection_keeps_no_buffers() {
    let (mut client, mut server) = pair(&TLS13).await;
    send(vec![1; 100_000], &mut client).await;
    server.read_exact(&mut vec![0; 100_000]).await.unwrap();
    for end in [client, server] {
        let Transport::Tls(tls) = end else { panic!("it is encrypted") };
        let kept = [&tls.received, &tls.decrypted, &tls.unsent].map(BytesMut::capacity);
        assert_eq!(kept, [0; 3]);
    }
}

#[tokio::test]
async fn sends_close_notify() {
    let (mut client, mut server) = pair(&TLS13).await;
    client.send_close_notify();
    assert_eq!(server.read(&mut [0; 10]).await.unwrap(), 0);
    let Transport::Tls(tls) = &server else { panic!("it is encrypted") };
    assert!(tls.peer_has_closed, "close_notify must have been received");
}

#[tokio::test]
async fn rejects_forged_record() {
    let (client, mut server) = pair(&TLS13).await;
    let mut forged = vec![0x17, 3, 3, 0, 40];
    forged.extend([7; 40]);
    client.socket().try_write(&forged).unwrap();
    let error = server.read(&mut [0; 10]).await.unwrap_err();
    assert!(error.to_string().contains("decrypt"), "{error}");
}

/// Returns the handshake error for a client that sends `first`.
async fn handshake_error(first: &[u8]) -> (HandshakeError, TcpStream) {
    let (config, _) = configs(&TLS13);
    let (mut client, server) = sockets().await;
    client.write_all(first).await.unwrap();
    let handshakes = HandshakeLimiter::default();
    let result = accept(server, config, &handshakes).await;
    (result.unwrap_err(), client)
}

#[tokio::test]
async fn detects_wrong_protocols() {
    let (error, _) = handshake_error(&[0, 0, 0, 35, 0, 18]).await;
    assert!(error.to_string().contains("security.protocol=SSL"), "{error}");
    let (error, mut browser) = handshake_error(b"GET / HTTP/1.1\r\n\r\n").await;
    assert!(error.to_string().contains("HTTP"), "{error}");
    let mut response = String::new();
    browser.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
    let (error, mut client) = handshake_error(&[0x16, 3, 1, 0, 4, 1, 0, 0, 0]).await;
    assert!(matches!(error, HandshakeError::Rejected(_)), "{error}");
    assert_eq!(client.read_u8().await.unwrap(), 21, "expected an alert record");
}

/// With TLS 1.3, a client sends requests before it learns that a certificate was required.
#[tokio::test]
async fn rejected_client_gets_alert_despite_unread_data() {
    let (server_config, client_config) = configured(&TLS13, true);
    let (client, server) = sockets().await;
    let handshakes = HandshakeLimiter::default();
    let name = ServerName::try_from("localhost").unwrap();
    let client = async {
        let connected = TlsStream::connect(client, client_config, name).await.unwrap();
        let mut client = Transport::Tls(Box::new(connected));
        send(vec![7; 100_000], &mut client).await;
        client.read(&mut [0; 10]).await.unwrap_err().to_string()
    };
    let accepted = accept(server, server_config, &handshakes);
    let (accepted, error) = tokio::join!(accepted, client);
    assert!(matches!(accepted, Err(HandshakeError::Rejected(_))));
    assert!(error.contains("CertificateRequired"), "{error}");
}

#[tokio::test]
async fn rejects_oversized_handshake() {
    // A ClientHello of 16 MiB minus one byte, split into records.
    let mut endless = vec![0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff];
    endless.resize(5 + (16 << 10), 0);
    let record = [&[0x16, 3, 1, 0x40, 0][..], &[0; 16 << 10]].concat();
    for _ in 0..8 {
        endless.extend(&record);
    }
    let (error, _) = handshake_error(&endless).await;
    assert!(matches!(error, HandshakeError::TooLong | HandshakeError::Rejected(_)), "{error}");
}

#[tokio::test]
async fn handshake_timeout_counts_only_client_time() {
    let (server_config, client_config) = configs(&TLS13);
    let (mut client, server) = sockets().await;
    let handshakes = HandshakeLimiter::default();
    let name = ServerName::try_from("localhost").unwrap();
    // The client sends a ClientHello and closes, so the handshake ends as soon as the server waits for it.
    let mut hello = Vec::new();
    rustls::ClientConnection::new(client_config, name).unwrap().write_tls(&mut hello).unwrap();
    client.write_all(&hello).await.unwrap();
    client.shutdown().await.unwrap();
    tokio::time::pause();
    let busy = handshakes.take_all();
    let accepted = accept(server, server_config, &handshakes);
    let (accepted, ()) = tokio::join!(accepted, async {
        sleep(Duration::from_secs(11)).await;
        drop(busy);
    });
    assert!(matches!(accepted, Err(HandshakeError::Closed)));

    let (config, _) = configs(&TLS13);
    let (_silent, server) = sockets().await;
    let result = accept(server, config, &handshakes).await;
    assert!(matches!(result, Err(HandshakeError::Timeout)));

    // Time spent in the handshake is deducted from the time left for SASL.
    let (config, _) = configs(&TLS13);
    let (slow, server) = sockets().await;
    let mut auth_deadline = AuthDeadline::default();
    let accepted = TlsStream::accept(server, || config, &handshakes, &mut auth_deadline);
    let (accepted, ()) = tokio::join!(accepted, async {
        sleep(Duration::from_secs(6)).await;
        drop(slow);
    });
    assert!(matches!(accepted, Err(HandshakeError::Closed)));
    assert_eq!(auth_deadline.wait_for(sleep(Duration::from_secs(5))).await, None);
}
