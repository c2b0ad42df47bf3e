//! The client side of Kafka's protocol: how this node speaks to the others of its cluster, and the commands to
//! any cluster ([`cluster`]).
//!
//! A [`Client`] is for one address and keeps one connection to it. Requests are pipelined and answered
//! in order. When the connection ends it is made again, for ever: the name is resolved anew each time,
//! because an address may by now belong to another machine, and a [`Handshake`] makes sure who answers.
//! When it is refused, or takes longer than `lost_after`, the peer counts as lost: calls fail at once, and
//! whoever watches [`Client::link`] is told.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod admin;
pub mod cluster;
mod connection;
pub mod consumer;
mod link;
pub mod list_offsets;
pub mod producer;
pub mod registry;
#[cfg(test)]
mod tests;
pub mod topic;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use broker_common::address::Address;
use broker_config::{ConnectTimeout, Listeners, PeerConfig, SaslConfig, SaslIdentity};
use broker_security::tls::{ClientTls, NodeTls};
use broker_transport::budget::MemoryBudget;
use broker_transport::buffers::BufferPool;
use bytes::{Bytes, BytesMut};
use protocol_codec::frame;
use protocol_codec::header::ResponseHeader;
use protocol_codec::messages::{Message, Request};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};
use tokio::sync::{mpsc, oneshot, watch};

/// A peer whose connection has ended counts as lost when it refuses another one, or when none could be made
/// for this long. A process that died is known by that much sooner than by any timeout.
pub const LOST_AFTER: Duration = Duration::from_millis(300);

/// Requests that wait to be sent to one peer; more wait in [`Client::call`].
const CALLS_WAITING_MAX: usize = 64;

/// How a client behaves. Clones share their memory budget.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The client id in the headers of the requests.
    pub client_id: Arc<str>,
    /// A connection on which a request waits for its answer for this long is given up.
    pub request_timeout: Duration,
    /// Limits the TCP connect and the [`Handshake`]. TLS and SASL have their own timeouts.
    pub connect_timeout: ConnectTimeout,
    /// The socket's receive buffer. `None` lets the kernel tune it.
    pub receive_buffer_bytes: Option<u32>,
    /// A peer to which no connection could be made for this long counts as lost.
    pub lost_after: Duration,
    /// For how long a peer may refuse the first connection because it is about to start.
    pub start_time: Duration,
    /// After so long somebody who reads a whole topic looks whether it has more partitions by now.
    pub metadata_age_max: Duration,
    /// The largest answer that is read.
    pub answer_bytes_max: usize,
    /// Memory for answers that are being read.
    pub budget: MemoryBudget,
    pub pool: Arc<BufferPool>,
    /// How the peer's listener speaks.
    pub security: Security,
    /// What comes first on each new connection.
    pub handshake: Option<Arc<dyn Handshake>>,
}

/// What a listener wants of this node before any request. By default nothing, as PLAINTEXT ones do.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// It speaks TLS.
    pub tls: Option<Arc<ClientTls>>,
    /// It has SASL, and this is who this node is there. Each login reads it anew: the password may have changed.
    pub sasl: Arc<ArcSwapOption<SaslIdentity>>,
}

/// The same of the listeners by which this node speaks to others.
#[derive(Clone, Debug)]
pub struct ToPeers {
    /// Of the listener that brokers use among themselves.
    pub brokers: Security,
    pub controllers: Security,
}

impl ToPeers {
    pub fn new(listeners: &Listeners, tls: &NodeTls, sasl: &SaslConfig) -> Self {
        let security = |listener: &str, sasl: &Option<SaslIdentity>| Security {
            tls: tls.client(listener).cloned(),
            sasl: Arc::new(ArcSwapOption::from_pointee(sasl.clone())),
        };
        let controllers = listeners.to_controllers.as_deref().unwrap_or_default();
        Self {
            brokers: security(&listeners.inter_broker, &sasl.to_brokers),
            controllers: security(controllers, &sasl.to_controllers),
        }
    }

    /// Takes over who this node is by changed settings; others want to hear it from the next login on.
    pub fn follow(&self, sasl: &SaslConfig) {
        self.brokers.sasl.store(sasl.to_brokers.clone().map(Arc::new));
        self.controllers.sasl.store(sasl.to_controllers.clone().map(Arc::new));
    }
}

/// Asks whoever answers at an address who he is, before he is sent anything else.
pub trait Handshake: fmt::Debug + Send + Sync {
    /// The request, as [`encode`] makes it.
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError>;

    /// Judges the answer; an error says in one clause why this is not the peer that was meant.
    fn judge(&self, answer: Bytes) -> Result<(), String>;
}

/// Whether a peer can be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    /// There is no connection, and it is too early to give the peer up.
    Connecting,
    Connected,
    /// Reached no more, or never yet; the reason of the last attempt.
    Lost(Arc<str>),
}

/// Why a request got no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// It was not sent.
    #[error("cannot reach {peer}: {why}")]
    Unreachable { peer: Address, why: Arc<str> },
    /// It was not sent: too many others wait.
    #[error("too many requests are queued for {0}")]
    Busy(Address),
    /// It was sent and may have been acted on.
    #[error("the connection to {peer} closed before the response: {why}")]
    Disconnected { peer: Address, why: Arc<str> },
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    #[error("the response cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
}

/// One peer. Clones share its connection, which ends with the last of them.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: Address,
    client_id: Arc<str>,
    calls: mpsc::Sender<Call>,
    link: watch::Receiver<Link>,
    correlation_id: AtomicI32,
}

/// An encoded request on its way.
#[derive(Debug)]
struct Call {
    frame: Bytes,
    correlation_id: i32,
    /// Or that it is on its way, where no answer comes.
    answer: oneshot::Sender<Result<Bytes, ClientError>>,
    is_answered: bool,
}

/// An answer to come. Who does not want it drops this.
#[derive(Debug)]
#[must_use]
pub struct Pending<R> {
    answer: oneshot::Receiver<Result<Bytes, ClientError>>,
    address: Address,
    version: i16,
    request: std::marker::PhantomData<fn() -> R>,
}

impl Client {
    /// Connects, and keeps connected, from now on. Must run within the runtime.
    pub fn connect(address: Address, config: ClientConfig) -> Self {
        let (calls, waiting) = mpsc::channel(CALLS_WAITING_MAX);
        let (state, link) = watch::channel(Link::Connecting);
        let client_id = config.client_id.clone();
        tokio::spawn(link::keep(address.clone(), config, waiting, state));
        // 0 is the handshake's.
        let correlation_id = AtomicI32::new(1);
        Self { shared: Arc::new(Shared { address, client_id, calls, link, correlation_id }) }
    }

    pub fn address(&self) -> &Address {
        &self.shared.address
    }

    /// Whether the peer can be reached, now and from now on.
    pub fn link(&self) -> watch::Receiver<Link> {
        self.shared.link.clone()
    }

    /// Sends a request and waits for its answer.
    pub async fn call<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.send(version, request).await?.answer().await
    }

    /// Sends a request, as soon as there is room for it, and leaves it to the caller when to wait for the answer.
    /// Requests are sent in the order in which this has returned.
    pub async fn send<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<Pending<R>, ClientError> {
        let (call, pending) = self.prepare(version, request)?;
        match self.shared.calls.send(call).await {
            Ok(()) => Ok(pending),
            Err(_) => Err(self.gone()),
        }
    }

    /// Sends a request that is never answered, as a produce with acks=0 is, and returns when it is on its way. It may
    /// be lost with the connection.
    pub async fn tell<R: Request>(&self, version: i16, request: &R) -> Result<(), ClientError> {
        let (mut call, pending) = self.prepare(version, request)?;
        call.is_answered = false;
        self.shared.calls.send(call).await.map_err(|_| self.gone())?;
        pending.bytes().await.map(|_| ())
    }

    /// Sends a request without waiting for anything, not even for room in the queue.
    pub fn start<R: Request>(&self, version: i16, request: &R) -> Result<Pending<R>, ClientError> {
        let (call, pending) = self.prepare(version, request)?;
        match self.shared.calls.try_send(call) {
            Ok(()) => Ok(pending),
            Err(mpsc::error::TrySendError::Full(_)) => {
                Err(ClientError::Busy(self.shared.address.clone()))
            }
            Err(mpsc::error::TrySendError::Closed(_)) => Err(self.gone()),
        }
    }

    fn prepare<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<(Call, Pending<R>), ClientError> {
        let correlation_id = self.shared.correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = encode(version, correlation_id, &self.shared.client_id, request)?;
        let (sender, answer) = oneshot::channel();
        let address = self.shared.address.clone();
        let call = Call { frame, correlation_id, answer: sender, is_answered: true };
        Ok((call, Pending { answer, address, version, request: std::marker::PhantomData }))
    }

    /// The task that keeps the connection ends only with the runtime.
    fn gone(&self) -> ClientError {
        let peer = self.shared.address.clone();
        ClientError::Unreachable { peer, why: "this node is shutting down".into() }
    }
}

impl<R: Request> Pending<R> {
    /// Waits for the answer.
    pub async fn answer(self) -> Result<R::Response, ClientError> {
        let version = self.version;
        Ok(decode::<R>(version, self.bytes().await?)?)
    }

    async fn bytes(self) -> Result<Bytes, ClientError> {
        let why = || "this node is shutting down".into();
        let ended = |_| Err(ClientError::Disconnected { peer: self.address, why: why() });
        self.answer.await.unwrap_or_else(ended)
    }
}

impl Call {
    fn fail(self, error: ClientError) {
        // Who asked may have gone away meanwhile.
        let _gone = self.answer.send(Err(error));
    }
}

/// A whole frame with one request.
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

/// Reads the answer in a frame, without the frame's length.
pub fn decode<R: Request>(version: i16, frame: Bytes) -> Result<R::Response, DecodeError> {
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(&mut reader, R::KEY, version)?;
    R::Response::decode(&mut reader, version)
}

impl ClientConfig {
    /// Returns the settings of a connection to another node of this cluster.
    pub fn for_peer(peers: &PeerConfig, security: Security) -> Self {
        let PeerConfig { request_timeout, connect_timeout, .. } = *peers;
        Self { request_timeout, connect_timeout, security, ..Self::default() }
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
            start_time: LOST_AFTER,
            metadata_age_max: Duration::from_secs(60),
            answer_bytes_max: 100 << 20,
            budget: MemoryBudget::new(256 << 20),
            pool: Arc::default(),
            security: Security::default(),
            handshake: None,
        }
    }
}
