//! The context of a request: its header, its connection and the authenticated principal.

use std::any::Any;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use broker_config::SecurityProtocol;
use node_common::extensions::Extensions;
use node_common::principal::{Groups, Principal};
use parking_lot::Mutex;
use protocol_codec::{ApiKey, StrBytes};
use tokio::sync::watch;

use crate::sasl::{Credential, SaslExchange};

/// The header of a request and the connection that it arrived on.
#[derive(Clone, Debug)]
pub struct RequestContext {
    pub api_key: ApiKey,
    pub api_version: i16,
    pub correlation_id: i32,
    pub client_id: Option<StrBytes>,
    pub connection: Arc<ConnectionInfo>,
    pub received: Instant,
    /// The maximum memory that the response may use, in bytes.
    pub response_bytes_max: usize,
}

/// The maximum stored length of a client's software name and version, in characters.
const SOFTWARE_CHARS_MAX: usize = 100;

/// The state of one client connection.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// Unique in this process.
    pub id: u64,
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    pub kind: ListenerKind,
    pub peer: SocketAddr,
    pub protocol: SecurityProtocol,
    /// When the connection was accepted.
    pub opened: Instant,
    /// See [`ConnectionInfo::is_internal`].
    is_internal: bool,
    /// See [`ConnectionInfo::is_assumed`].
    is_assumed: bool,
    /// The state that replaces this one before the next request, once the connection has assumed an identity.
    pub successor: OnceLock<Arc<ConnectionInfo>>,
    /// Set once, on authentication.
    principal: OnceLock<Principal>,
    groups: Mutex<Groups>,
    /// `None` if the listener does not use SASL.
    exchange: Option<Mutex<SaslExchange>>,
    /// The client's software name and version from ApiVersions.
    client_software: OnceLock<(StrBytes, StrBytes)>,
    /// See [`ConnectionInfo::hold`].
    is_held: AtomicBool,
    /// See [`ConnectionInfo::lift_frame_limit`].
    lifts_frame_limit: AtomicBool,
    /// The number of charges (`broker_transport::processing::Charge`) that the connection holds or waits for.
    pub charges: AtomicUsize,
    /// State that higher layers keep for this connection, such as its quota usage.
    pub extensions: Extensions,
    /// See [`ConnectionInfo::count_as_client`].
    client: OnceLock<watch::Receiver<()>>,
    /// A value that is dropped when the connection closes.
    attachment: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// A guard that keeps other requests of the connection from starting.
#[derive(Debug)]
pub struct HoldGuard<'a>(&'a AtomicBool);

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// The purpose of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// Serves clients and other brokers.
    Broker,
    /// One of `controller.listener.names`.
    Controller,
}

/// The listener that accepted a connection.
#[derive(Clone, Debug)]
pub struct ListenerInfo {
    pub name: Arc<str>,
    pub kind: ListenerKind,
    pub protocol: SecurityProtocol,
}

/// Returns the part of a client ID that may be shown. The ID of a broker's writer ends with its incarnation ID, which
/// authenticates brokers.
#[inline]
pub fn without_secret(client_id: &str) -> &str {
    let parts = client_id.starts_with("broker-").then(|| client_id.split_once("-writer-"));
    parts.flatten().map_or(client_id, |(public, _)| public)
}

impl RequestContext {
    /// Returns the context for a request that the broker creates and handles itself, without a network connection.
    pub fn internal(api_key: ApiKey, api_version: i16) -> Self {
        let protocol = SecurityProtocol::Plaintext;
        let listener = ListenerInfo { name: "".into(), kind: ListenerKind::Broker, protocol };
        let mut connection = ConnectionInfo::new(0, &listener, (Ipv4Addr::LOCALHOST, 0).into());
        connection.is_internal = true;
        Self {
            api_key,
            api_version,
            correlation_id: 0,
            client_id: None,
            connection: Arc::new(connection),
            received: Instant::now(),
            response_bytes_max: usize::MAX,
        }
    }

    /// Returns the time from the receipt of the request to the end of the client's SASL session (KIP-368), or
    /// `Duration::MAX` if the session does not expire. A fetch must not wait longer than this.
    pub fn session_time(&self) -> Duration {
        let ends_at = self.connection.exchange().and_then(|exchange| exchange.lock().ends_at());
        ends_at.map_or(Duration::MAX, |end| end.saturating_duration_since(self.received))
    }

    /// Returns the client ID, or an empty string if the request has none.
    pub fn client_id(&self) -> StrBytes {
        self.client_id.clone().unwrap_or_default()
    }
}

impl ConnectionInfo {
    /// Creates the state of a new, unauthenticated connection.
    pub fn new(id: u64, at: &ListenerInfo, peer: SocketAddr) -> Self {
        Self {
            id,
            listener: at.name.clone(),
            kind: at.kind,
            peer: SocketAddr::new(peer.ip().to_canonical(), peer.port()),
            protocol: at.protocol,
            opened: Instant::now(),
            is_internal: false,
            is_assumed: false,
            successor: OnceLock::new(),
            principal: OnceLock::new(),
            groups: Mutex::default(),
            exchange: at.protocol.has_sasl().then(Mutex::default),
            client_software: OnceLock::new(),
            is_held: AtomicBool::new(false),
            lifts_frame_limit: AtomicBool::new(false),
            charges: AtomicUsize::new(0),
            extensions: Extensions::default(),
            client: OnceLock::new(),
            attachment: OnceLock::new(),
        }
    }

    /// Creates the state of a connection that a web console uses for `user` at `peer`. It counts as PLAINTEXT, so it can
    /// neither authenticate again nor request delegation tokens.
    pub fn assumed(
        id: u64,
        listener: &str,
        peer: SocketAddr,
        user: &str,
        groups: &[String],
    ) -> Self {
        let protocol = SecurityProtocol::Plaintext;
        let listener = ListenerInfo { name: listener.into(), kind: ListenerKind::Broker, protocol };
        let connection = Self { is_assumed: true, ..Self::new(id, &listener, peer) };
        connection.authenticated_as(Principal::user(user));
        connection.set_groups(Groups::new(groups));
        connection
    }

    /// Returns whether the connection has the identity of a console user.
    pub fn is_assumed(&self) -> bool {
        self.is_assumed
    }

    /// Returns whether the broker itself is the sender. This is never true for a network connection.
    pub fn is_internal(&self) -> bool {
        self.is_internal
    }

    /// Returns the connection's principal, which is `User:ANONYMOUS` until the client has authenticated.
    pub fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// Sets the principal, which can never change afterwards. Returns false if a different principal is already set.
    pub fn authenticated_as(&self, principal: Principal) -> bool {
        *self.principal.get_or_init(|| principal.clone()) == principal
    }

    /// Returns the groups of the principal, as of its last authentication.
    pub fn groups(&self) -> Groups {
        self.groups.lock().clone()
    }

    /// Replaces the groups of the principal.
    pub fn set_groups(&self, groups: Groups) {
        *self.groups.lock() = groups;
    }

    /// Returns the state of the SASL exchange, or `None` if the listener does not use SASL.
    pub fn exchange(&self) -> Option<&Mutex<SaslExchange>> {
        self.exchange.as_ref()
    }

    /// Returns whether the client still has to authenticate with SASL.
    pub fn is_unauthenticated(&self) -> bool {
        self.exchange.as_ref().is_some_and(|exchange| !exchange.lock().is_authenticated())
    }

    /// Returns whether the client authenticated with a delegation token.
    pub fn uses_delegation_token(&self) -> bool {
        let exchange = self.exchange.as_ref().map(Mutex::lock);
        let credential = exchange.as_ref().and_then(|exchange| exchange.credential());
        matches!(credential, Some(Credential::DelegationToken { .. }))
    }

    /// Keeps later requests from starting until the guard is dropped, even those that could run concurrently with the
    /// current one. There is at most one guard, because no other request starts in the meantime.
    pub fn hold(&self) -> HoldGuard<'_> {
        self.is_held.store(true, Ordering::Release);
        HoldGuard(&self.is_held)
    }

    /// Exempts later requests from `socket.request.max.bytes`. Only another node may be exempt.
    pub fn lift_frame_limit(&self) {
        self.lifts_frame_limit.store(true, Ordering::Relaxed);
    }

    /// Returns `true` once after [`ConnectionInfo::lift_frame_limit`].
    #[inline]
    pub fn take_lifted_frame_limit(&self) -> bool {
        let flag = &self.lifts_frame_limit;
        flag.load(Ordering::Relaxed) && flag.swap(false, Ordering::Relaxed)
    }

    /// Returns whether a [`HoldGuard`] exists.
    pub fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Acquire)
    }

    /// Returns whether the connection holds or waits for a part of the processing budget.
    pub fn is_charged(&self) -> bool {
        self.charges.load(Ordering::Relaxed) > 0
    }

    /// Returns the client's address in Kafka's format, such as `/127.0.0.1`.
    pub fn client_host(&self) -> StrBytes {
        StrBytes::from(format!("/{}", self.peer.ip()))
    }

    /// Subscribes this connection to `clients` until it ends, unless it is on a controller listener.
    pub fn count_as_client(&self, clients: &watch::Sender<()>) {
        if self.kind == ListenerKind::Broker {
            self.client.get_or_init(|| clients.subscribe());
        }
    }

    /// Attaches a value that is dropped when the connection closes. Only the first call has an effect.
    pub fn attach(&self, create: impl FnOnce() -> Box<dyn Any + Send + Sync>) {
        self.attachment.get_or_init(create);
    }

    /// Records the client's software name and version, truncated if necessary. Only the first call has an effect.
    pub fn set_client_software(&self, name: &str, version: &str) {
        // Copy the strings, because they are slices of the request frame.
        let truncated =
            |text: &str| StrBytes::from(text.chars().take(SOFTWARE_CHARS_MAX).collect::<String>());
        let _ = self.client_software.set((truncated(name), truncated(version)));
    }

    /// Returns the client's software name and version, if it has sent them.
    pub fn client_software(&self) -> Option<&(StrBytes, StrBytes)> {
        self.client_software.get()
    }
}
