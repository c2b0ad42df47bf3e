//! A Kafka protocol client, used between the nodes of a cluster and by the admin client ([`cluster`]).
//!
//! A [`Client`] keeps one connection to one address. Requests are pipelined, and responses arrive in order. It
//! reconnects indefinitely. Each attempt resolves the host name again, because the address may have changed, and a
//! [`Handshake`] verifies the peer's identity. If the connection is refused or takes longer than `lost_after`, the peer
//! counts as lost: calls fail immediately, and watchers of [`Client::link`] are notified.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod access;
pub mod clock;
pub mod cluster;
pub mod configs;
mod connection;
pub mod features;
pub mod fetch;
pub mod group_offsets;
pub mod grouping;
pub mod json_api;
mod link;
pub mod list_groups;
pub mod list_offsets;
pub mod log_dirs;
pub mod properties;
#[cfg(test)]
mod tests;
pub mod topic;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use broker_config::{ConnectTimeout, Listeners, PeerConfig, SaslConfig, SaslIdentity};
use broker_security::oauth::source::TokenSource;
use broker_security::tls::{ClientTls, NodeTls};
use broker_transport::budget::MemoryBudget;
use broker_transport::buffers::LARGE_POOLED_EACH_MAX;
use bytes::{Bytes, BytesMut};
use controller::BoxFuture;
use node_common::address::Address;
use protocol_codec::header::ResponseHeader;
use protocol_codec::messages::{Message, Request};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};
use protocol_codec::{ApiKey, frame};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

pub use broker_transport::buffers::BufferPool;

/// A disconnected peer counts as lost when it refuses a new connection, or when none succeeds for this long. This
/// detects a dead process much sooner than a request timeout.
pub const LOST_AFTER: Duration = Duration::from_millis(300);

/// The reason in [`ClientError::Unreachable`] if a broker has neither accepted nor rejected the credentials.
pub const NOT_VERIFIED: &str =
    "the broker closed the connection without verifying the credentials; retry, or see its log";

/// The capacity of the send queue for one peer. Further requests wait in [`Client::call`].
const CALLS_WAITING_MAX: usize = 64;

/// The settings of a [`Client`]. Clones share their memory budget.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The client id in the request headers.
    pub client_id: Arc<str>,
    /// The connection is closed if a response takes longer than this.
    pub request_timeout: Duration,
    /// How many times a [`cluster::Cluster`] sends a request again whose connection has closed within `request_timeout`.
    /// It must be 0 unless all requests are idempotent.
    pub resends_max: u8,
    /// Limits the TCP connect and the [`Handshake`]. TLS and SASL have their own timeouts.
    pub connect_timeout: ConnectTimeout,
    /// The socket's receive buffer. `None` lets the kernel tune it.
    pub receive_buffer_bytes: Option<u32>,
    /// A peer counts as lost if no connection succeeds for this long. The first attempt to reconnect also gets twice the
    /// setup time of the previous connection, up to 3 s.
    pub lost_after: Duration,
    /// How long a peer may refuse the first connection because it is still starting.
    pub startup_grace: Duration,
    /// How often a consumer of a whole topic checks for new partitions.
    pub metadata_age_max: Duration,
    /// The maximum response size.
    pub response_bytes_max: usize,
    /// The memory budget for responses that are being read.
    pub budget: MemoryBudget,
    pub pool: Arc<BufferPool>,
    /// The TLS and SASL settings for the peer's listener.
    pub security: Security,
    /// The first request on each new connection.
    pub handshake: Option<Arc<dyn Handshake>>,
    /// Opens the connections to the broker in this process, which skip `security` and `handshake`.
    pub local: Option<Arc<dyn LocalBroker>>,
    /// Counts the traffic, if set.
    pub traffic: Option<Arc<TrafficCounters>>,
}

/// The requests and responses of a set of clients. Handshakes, authentication and TLS overhead are not counted.
#[derive(Debug, Default)]
pub struct TrafficCounters {
    pub requests: AtomicU64,
    pub responses: AtomicU64,
    pub bytes_sent: AtomicU64,
    pub bytes_received: AtomicU64,
}

/// The TLS and SASL settings for a listener. The default is neither, as for PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Set if the listener uses TLS.
    pub tls: Option<Arc<ClientTls>>,
    /// This node's credentials, if the listener uses SASL. Each authentication reloads them, because they can change.
    pub sasl: Arc<ArcSwapOption<SaslIdentity>>,
    /// The OAuth tokens for `sasl`. It is idle with other credentials.
    pub tokens: Arc<TokenSource>,
}

/// The security settings for connections to other nodes.
#[derive(Clone, Debug)]
pub struct PeerSecurity {
    /// For the inter-broker listener.
    pub brokers: Security,
    pub controllers: Security,
}

impl PeerSecurity {
    /// Creates the settings for the inter-broker and controller listeners.
    pub fn new(listeners: &Listeners, tls: &NodeTls, sasl: &SaslConfig) -> Self {
        let security = |listener: &str, sasl: &Option<SaslIdentity>| Security {
            tls: tls.client(listener).cloned(),
            sasl: Arc::new(ArcSwapOption::from_pointee(sasl.clone())),
            tokens: Arc::default(),
        };
        let controllers = listeners.to_controllers.as_deref().unwrap_or_default();
        Self {
            brokers: security(&listeners.inter_broker, &sasl.to_brokers),
            controllers: security(controllers, &sasl.to_controllers),
        }
    }

    /// Applies changed SASL credentials. They take effect at the next authentication.
    pub fn update_credentials(&self, sasl: &SaslConfig) {
        self.brokers.sasl.store(sasl.to_brokers.clone().map(Arc::new));
        self.controllers.sasl.store(sasl.to_controllers.clone().map(Arc::new));
    }
}

/// The error of a [`Handshake`], whose type depends on the implementation.
pub type HandshakeError = Box<dyn std::error::Error + Send + Sync>;

/// Verifies a peer's identity before any other request is sent.
pub trait Handshake: fmt::Debug + Send + Sync {
    /// Returns the request, framed by [`encode`].
    ///
    /// # Errors
    /// The request cannot be encoded.
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError>;

    /// Validates the response.
    ///
    /// # Errors
    /// A short reason why this is not the expected peer.
    fn validate(&self, response: Bytes) -> Result<(), HandshakeError>;
}

/// A broker in the process of the client.
pub trait LocalBroker: fmt::Debug + Send + Sync {
    /// Opens an authenticated connection, or returns `None` if `address` belongs to another broker.
    fn connect(&self, address: &Address) -> Option<BoxFuture<std::io::Result<TcpStream>>>;
}

/// The state of the connection to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionState {
    /// Not connected, but the peer does not count as lost yet.
    Connecting,
    Connected,
    /// The peer is unreachable. Holds the error of the last attempt.
    Lost(Arc<str>),
}

/// The reason that a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The request was not sent.
    #[error("cannot reach {peer}: {reason}")]
    Unreachable { peer: Address, reason: Arc<str> },
    /// The request was not sent, because the queue is full.
    #[error("too many requests are queued for {0}")]
    Busy(Address),
    /// The request was sent and may have been processed.
    #[error("the connection to {peer} closed before the response: {reason}")]
    Disconnected { peer: Address, reason: Arc<str> },
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    #[error("the response cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
}

/// A client for one peer. Clones share the connection, which closes when the last one is dropped.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: Address,
    client_id: Arc<str>,
    calls: mpsc::Sender<Call>,
    link: watch::Receiver<ConnectionState>,
    reauth_at: watch::Receiver<Option<Instant>>,
    correlation_id: AtomicI32,
}

/// An encoded request that is queued or in flight.
#[derive(Debug)]
struct Call {
    frame: Bytes,
    correlation_id: i32,
    /// Receives the response or, if none is expected, a notification that the request was sent.
    response: oneshot::Sender<Result<Bytes, ClientError>>,
    expects_response: bool,
}

/// A response that has not arrived yet. Drop it to ignore the response.
#[derive(Debug)]
#[must_use]
pub struct PendingResponse<R> {
    frame: PendingFrame,
    version: i16,
    request: PhantomData<fn() -> R>,
}

/// The part of a [`PendingResponse`] that is the same for all APIs.
#[derive(Debug)]
struct PendingFrame {
    response: oneshot::Receiver<Result<Bytes, ClientError>>,
    address: Address,
}

/// A request of any API. Code that takes it is compiled once instead of once per API.
trait AnyRequest {
    fn api(&self) -> ApiKey;

    fn to_frame(
        &self,
        version: i16,
        correlation_id: i32,
        client_id: &str,
    ) -> Result<Bytes, EncodeError>;
}

impl<R: Request> AnyRequest for R {
    fn api(&self) -> ApiKey {
        R::KEY
    }

    fn to_frame(
        &self,
        version: i16,
        correlation_id: i32,
        client_id: &str,
    ) -> Result<Bytes, EncodeError> {
        encode(version, correlation_id, client_id, self)
    }
}

impl Client {
    /// Starts a task that connects and reconnects. Must be called within the Tokio runtime.
    pub fn connect(address: Address, config: ClientConfig) -> Self {
        let (calls, waiting) = mpsc::channel(CALLS_WAITING_MAX);
        let (state, link) = watch::channel(ConnectionState::Connecting);
        let (next_reauth, reauth_at) = watch::channel(None);
        let client_id = config.client_id.clone();
        tokio::spawn(link::maintain(address.clone(), config, waiting, state, next_reauth));
        // The handshake uses correlation id 0.
        let correlation_id = AtomicI32::new(1);
        Self {
            shared: Arc::new(Shared { address, client_id, calls, link, reauth_at, correlation_id }),
        }
    }

    /// Returns the peer's address.
    pub fn address(&self) -> &Address {
        &self.shared.address
    }

    /// Returns a receiver for the current and future connection state.
    pub fn link(&self) -> watch::Receiver<ConnectionState> {
        self.shared.link.clone()
    }

    /// Returns the time until the next SASL re-authentication (KIP-368), or `Duration::MAX` if there is none. From then on,
    /// new requests wait for all requests in flight, so a long poll should end by that time.
    pub fn time_to_reauth(&self) -> Duration {
        let reauth_at = *self.shared.reauth_at.borrow();
        reauth_at.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()))
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// The peer is unreachable, the connection closed, or encoding or decoding failed.
    pub async fn call<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.send(version, request).await?.response().await
    }

    /// Queues a request, waiting for capacity but not for the response. Requests are sent in the order in which these
    /// calls return.
    ///
    /// # Errors
    /// The request cannot be encoded, or the runtime is shutting down.
    pub async fn send<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<PendingResponse<R>, ClientError> {
        let (call, pending) = self.prepare(version, request)?;
        self.enqueue(call).await?;
        Ok(PendingResponse { frame: pending, version, request: PhantomData })
    }

    /// Sends a request that has no response, such as Produce with acks=0, and returns once it is sent. It is lost if
    /// the connection fails.
    ///
    /// # Errors
    /// The request cannot be encoded, or the peer is unreachable.
    pub async fn send_one_way<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<(), ClientError> {
        let (mut call, pending) = self.prepare(version, request)?;
        call.expects_response = false;
        self.enqueue(call).await?;
        pending.bytes().await.map(|_| ())
    }

    /// Queues a request without waiting, not even for capacity.
    ///
    /// # Errors
    /// The queue is full, the request cannot be encoded, or the runtime is shutting down.
    pub fn try_send<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<PendingResponse<R>, ClientError> {
        let (call, pending) = self.prepare(version, request)?;
        match self.shared.calls.try_send(call) {
            Ok(()) => Ok(PendingResponse { frame: pending, version, request: PhantomData }),
            Err(mpsc::error::TrySendError::Full(_)) => {
                Err(ClientError::Busy(self.shared.address.clone()))
            }
            Err(mpsc::error::TrySendError::Closed(_)) => Err(self.shutdown_error()),
        }
    }

    async fn enqueue(&self, call: Call) -> Result<(), ClientError> {
        self.shared.calls.send(call).await.map_err(|_| self.shutdown_error())
    }

    fn prepare(
        &self,
        version: i16,
        request: &dyn AnyRequest,
    ) -> Result<(Call, PendingFrame), ClientError> {
        let correlation_id = self.shared.correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = request.to_frame(version, correlation_id, &self.shared.client_id)?;
        let (sender, response) = oneshot::channel();
        let address = self.shared.address.clone();
        let call = Call { frame, correlation_id, response: sender, expects_response: true };
        Ok((call, PendingFrame { response, address }))
    }

    /// Returns the error for a connection task that has ended, which only happens at runtime shutdown.
    fn shutdown_error(&self) -> ClientError {
        let peer = self.shared.address.clone();
        ClientError::Unreachable { peer, reason: "this node is shutting down".into() }
    }
}

impl<R: Request> PendingResponse<R> {
    /// Waits for the response.
    ///
    /// # Errors
    /// The peer is unreachable, the connection closed, or the response cannot be decoded.
    pub async fn response(self) -> Result<R::Response, ClientError> {
        Ok(decode::<R>(self.version, self.frame.bytes().await?)?)
    }
}

impl PendingFrame {
    async fn bytes(self) -> Result<Bytes, ClientError> {
        let reason = || "this node is shutting down".into();
        let ended = |_| Err(ClientError::Disconnected { peer: self.address, reason: reason() });
        self.response.await.unwrap_or_else(ended)
    }
}

impl Call {
    fn fail(self, error: ClientError) {
        // The caller may have dropped the receiver.
        let _gone = self.response.send(Err(error));
    }
}

/// Encodes a request as a complete frame.
///
/// # Errors
/// The request is invalid for this version.
pub fn encode<R: Request>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Result<Bytes, EncodeError> {
    let buffer = BytesMut::new();
    let encoded = frame::encode_request(buffer, version, correlation_id, Some(client_id), request)?;
    Ok(encoded.buf.freeze())
}

/// Decodes a response from a frame without its length prefix.
///
/// # Errors
/// The response is malformed.
pub fn decode<R: Request>(version: i16, frame: Bytes) -> Result<R::Response, DecodeError> {
    let mut reader = Reader::for_response(frame);
    ResponseHeader::decode(&mut reader, R::KEY, version)?;
    R::Response::decode(&mut reader, version)
}

impl ClientConfig {
    /// Returns the settings of a connection to another node of this cluster.
    pub fn for_peer(peers: &PeerConfig, security: Security) -> Self {
        let PeerConfig { request_timeout, connect_timeout, .. } = *peers;
        // A response must carry any batch that a leader has accepted, and the whole metadata snapshot.
        let response_bytes_max = i32::MAX as usize;
        Self { request_timeout, connect_timeout, response_bytes_max, security, ..Self::default() }
    }
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            client_id: "barnabas".into(),
            request_timeout: Duration::from_secs(30),
            connect_timeout: ConnectTimeout::default(),
            receive_buffer_bytes: None,
            lost_after: LOST_AFTER,
            startup_grace: LOST_AFTER,
            metadata_age_max: Duration::from_secs(60),
            response_bytes_max: 100 << 20,
            budget: MemoryBudget::new(256 << 20).with_min_part(LARGE_POOLED_EACH_MAX),
            pool: Arc::default(),
            security: Security::default(),
            resends_max: 0,
            handshake: None,
            local: None,
            traffic: None,
        }
    }
}
