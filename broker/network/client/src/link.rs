//! The background task that connects and reconnects to one peer.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_transport::stream::Transport;
use broker_transport::tls::TlsStream;
use node_common::address::Address;
use node_common::backoff::jitter;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::{CloseReason, Connection};
use super::{Call, ClientConfig, ClientError, ConnectionState};

/// The initial reconnect backoff. It doubles after each failed attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(50);

const BACKOFF_MAX: Duration = Duration::from_millis(300);

/// The maximum backoff after an authentication failure. The peer counts such failures, and they rarely fix themselves.
const AUTH_BACKOFF_MAX: Duration = Duration::from_secs(10);

/// That backoff is also limited to the time without a connection divided by this number, because nodes that start
/// together fail to authenticate only until they have loaded each other's credentials.
const AUTH_BACKOFF_DIVISOR: u32 = 10;

/// The maximum additional time for slow handshakes, so that one stalled handshake does not slow down a later failover.
const SETUP_GRACE_MAX: Duration = Duration::from_secs(3);

/// The delay before the next resolved address is tried in parallel (Happy Eyeballs, RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// Maintains a connection until the last client is dropped.
pub(super) async fn maintain(
    address: Address,
    config: ClientConfig,
    mut calls: mpsc::Receiver<Call>,
    link: watch::Sender<ConnectionState>,
    next_reauth: watch::Sender<Option<Instant>>,
) {
    let mut backoff = Duration::ZERO;
    let mut phase = ConnectPhase::Initial;
    loop {
        let connected = connect(&address, &config, (phase, backoff), &mut calls, &link).await;
        let Some((mut connection, setup_time)) = connected else { return };
        link.send_replace(ConnectionState::Connected);
        let end = connection.serve(&address, &mut calls, &next_reauth).await;
        if let CloseReason::Unused = end {
            return;
        }
        tracing::debug!(peer = %address, "Connection ended: {end}");
        connection.abandon();
        link.send_replace(ConnectionState::Connecting);
        phase = ConnectPhase::Reconnect { setup_time };
        // Backing off avoids a busy loop with a peer that accepts connections and closes them immediately.
        backoff = if connection.has_responded() {
            Duration::ZERO
        } else {
            next_backoff(backoff, BACKOFF_MAX)
        };
    }
}

/// Whether the peer has been connected before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectPhase {
    /// The first connection. The peer may still be starting.
    Initial,
    /// The previous connection needed `setup_time` for its TCP, TLS and SASL handshakes.
    Reconnect { setup_time: Duration },
}

/// The reason why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
enum ConnectError {
    /// The host is up but the port is closed. On a reconnect, this means that the peer's process has exited.
    #[error("{0}")]
    Refused(io::Error),
    /// The host name does not resolve. On a reconnect, this may be a temporary DNS failure.
    #[error("the name does not resolve ({0})")]
    Unresolved(io::Error),
    /// The TLS handshake or SASL authentication failed.
    #[error("{0}")]
    AuthFailed(String),
    #[error("{0}")]
    Other(String),
}

impl ConnectError {
    fn auth_failed(error: impl std::error::Error) -> Self {
        Self::AuthFailed(error.to_string())
    }
}

/// Retries until it is connected. Returns the connection and its setup time, or `None` if all clients have been dropped.
async fn connect(
    address: &Address,
    config: &ClientConfig,
    (phase, mut backoff): (ConnectPhase, Duration),
    calls: &mut mpsc::Receiver<Call>,
    link: &watch::Sender<ConnectionState>,
) -> Option<(Connection, Duration)> {
    let started_at = Instant::now();
    let failure_counts_at = started_at + config.lost_after;
    let (mut lost_at, refusal_counts_at) = match phase {
        ConnectPhase::Initial => (failure_counts_at, started_at + config.startup_grace),
        // A distant peer is healthy while its handshakes are about as slow as before.
        ConnectPhase::Reconnect { setup_time } => {
            (failure_counts_at + SETUP_GRACE_MAX.min(2 * setup_time), started_at)
        }
    };
    let mut is_lost = false;
    let mut reason: Arc<str> = "no response yet".into();
    let mut limit = config.connect_timeout.initial;
    let attempt = attempt_after(backoff, limit, address, config);
    tokio::pin!(attempt);
    loop {
        tokio::select! {
            result = &mut attempt => match result {
                Ok(connected) => {
                    if is_lost {
                        tracing::info!("{address} is reachable again");
                    }
                    return Some(connected);
                }
                Err(failure) => {
                    let is_final = match &failure {
                        ConnectError::Refused(_) | ConnectError::AuthFailed(_) => true,
                        ConnectError::Unresolved(_) => phase == ConnectPhase::Initial,
                        ConnectError::Other(_) => false,
                    };
                    lost_at = lost_at.min(failure_counts_at);
                    if is_final {
                        lost_at = lost_at.min(refusal_counts_at);
                    }
                    reason = failure.to_string().into();
                    if is_lost {
                        link.send_replace(ConnectionState::Lost(reason.clone()));
                    }
                    backoff = next_backoff(backoff, failure.backoff_max(started_at.elapsed()));
                    limit = limit.saturating_mul(2).min(config.connect_timeout.max);
                    attempt.set(attempt_after(backoff, limit, address, config));
                }
            },
            () = sleep_until(lost_at), if !is_lost => {
                is_lost = true;
                tracing::warn!("{address} cannot be reached: {reason}");
                link.send_replace(ConnectionState::Lost(reason.clone()));
            }
            // Otherwise the queued calls of a dropped client would still be sent once the peer is reachable.
            () = link.closed() => return None,
            // Calls stay queued until the peer is considered lost.
            call = calls.recv(), if is_lost => {
                let peer = address.clone();
                call?.fail(ClientError::Unreachable { peer, reason: reason.clone() });
            }
        }
    }
}

fn next_backoff(backoff: Duration, backoff_max: Duration) -> Duration {
    (2 * backoff).clamp(BACKOFF_MIN, backoff_max)
}

impl ConnectError {
    /// Returns the maximum backoff after this error, given the `time` without a connection.
    fn backoff_max(&self, time: Duration) -> Duration {
        match self {
            Self::AuthFailed(_) => {
                (time / AUTH_BACKOFF_DIVISOR).clamp(BACKOFF_MAX, AUTH_BACKOFF_MAX)
            }
            Self::Refused(_) | Self::Unresolved(_) | Self::Other(_) => BACKOFF_MAX,
        }
    }
}

async fn attempt_after(
    backoff: Duration,
    limit: Duration,
    address: &Address,
    config: &ClientConfig,
) -> Result<(Connection, Duration), ConnectError> {
    sleep(jitter(backoff, BACKOFF_MIN)).await;
    let started_at = Instant::now();
    Ok((set_up(limit, address, config).await?, started_at.elapsed()))
}

async fn set_up(
    limit: Duration,
    address: &Address,
    config: &ClientConfig,
) -> Result<Connection, ConnectError> {
    if let Some(opening) = config.local.as_ref().and_then(|local| local.connect(address)) {
        let socket =
            with_timeout(limit, async { opening.await.map_err(ConnectError::Refused) }).await?;
        return Ok(Connection::new(Transport::Plain(socket), address, config));
    }
    let socket = with_timeout(limit, connect_tcp(address, config)).await?;
    let prepare = |socket: &TcpStream| -> io::Result<()> {
        socket.set_nodelay(true)?;
        socket2::SockRef::from(socket).set_keepalive(true)
    };
    prepare(&socket).map_err(|error| ConnectError::Other(error.to_string()))?;
    let transport = start_tls(socket, address, config).await?;
    let mut connection = Connection::new(transport, address, config);
    match connection.authenticate().await {
        Err(error) if error.is_transient() => return Err(ConnectError::Other(error.to_string())),
        result => result.map_err(ConnectError::auth_failed)?,
    }
    with_timeout(limit, run_handshake(&mut connection, config)).await?;
    Ok(connection)
}

async fn with_timeout<T>(
    limit: Duration,
    attempt: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, ConnectError> {
    match timeout(limit, attempt).await {
        Ok(result) => result,
        Err(_) => Err(ConnectError::Other(format!("no response within {} ms", limit.as_millis()))),
    }
}

async fn connect_tcp(address: &Address, config: &ClientConfig) -> Result<TcpStream, ConnectError> {
    let resolved =
        lookup_host((&*address.host, address.port)).await.map_err(ConnectError::Unresolved)?;
    connect_any(resolved, config.receive_buffer_bytes).await
}

/// Sets the receive buffer before connecting, because TCP negotiates the window scale in its handshake.
async fn open_socket(
    address: SocketAddr,
    receive_buffer_bytes: Option<u32>,
) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(bytes) = receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.connect(address).await
}

/// Connects to the first address that accepts. The next address is tried when the previous one fails or is slow.
async fn connect_any(
    addresses: impl Iterator<Item = SocketAddr>,
    receive_buffer_bytes: Option<u32>,
) -> Result<TcpStream, ConnectError> {
    let mut addresses = addresses.peekable();
    let mut attempts = JoinSet::new();
    let mut failure = ConnectError::Other("the host name resolves to no address".to_owned());
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(open_socket(address, receive_buffer_bytes));
        }
        let result = tokio::select! {
            result = attempts.join_next() => result,
            () = sleep(NEXT_ADDRESS_AFTER), if addresses.peek().is_some() => continue,
        };
        match result {
            Some(Ok(Ok(socket))) => return Ok(socket),
            Some(Ok(Err(error))) if error.kind() == io::ErrorKind::ConnectionRefused => {
                failure = ConnectError::Refused(error);
            }
            Some(Ok(Err(error))) => failure = ConnectError::Other(error.to_string()),
            // The runtime is shutting down.
            Some(Err(cancelled)) => failure = ConnectError::Other(cancelled.to_string()),
            None => return Err(failure),
        }
    }
}

/// Performs the TLS handshake if TLS is configured.
async fn start_tls(
    socket: TcpStream,
    address: &Address,
    config: &ClientConfig,
) -> Result<Transport, ConnectError> {
    let Some(tls) = &config.security.tls else { return Ok(Transport::Plain(socket)) };
    let (tls, name) = tls.for_host(&address.host).map_err(ConnectError::auth_failed)?;
    let connected = TlsStream::connect(socket, tls, name).await;
    Ok(Transport::Tls(Box::new(connected.map_err(ConnectError::auth_failed)?)))
}

/// Verifies the peer's identity with the configured handshake, if any.
async fn run_handshake(
    connection: &mut Connection,
    config: &ClientConfig,
) -> Result<(), ConnectError> {
    let Some(handshake) = &config.handshake else { return Ok(()) };
    let verified = async {
        let request = handshake.request(&config.client_id)?;
        let response = connection.exchange(request).await?;
        handshake.validate(response)
    };
    verified.await.map_err(|error| ConnectError::Other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Client, Security};
    use broker_config::PeerConfig;

    /// Returns an address that ignores connection attempts for as long as the returned sockets are open.
    async fn silent_address() -> (SocketAddr, (socket2::Socket, TcpStream)) {
        let silent = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let silent = silent.unwrap();
        silent.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        silent.listen(0).unwrap();
        let first = silent.local_addr().unwrap().as_socket().unwrap();
        // This connection fills the accept backlog, so further attempts get no response.
        let only = TcpStream::connect(first).await.unwrap();
        (first, (silent, only))
    }

    #[tokio::test]
    async fn the_connect_timeout_doubles_up_to_the_configured_maximum() {
        let peers = PeerConfig::with(&[
            "socket.connection.setup.timeout.ms=20",
            "socket.connection.setup.timeout.max.ms=70",
        ]);
        assert_eq!(peers.connect_timeout.initial, Duration::from_millis(20));
        let (silent, _sockets) = silent_address().await;
        let config = ClientConfig::for_peer(&peers, Security::default());
        let client = Client::connect(Address::new("127.0.0.1", silent.port()), config);
        let mut link = client.link();
        let expected = ConnectionState::Lost("no response within 70 ms".into());
        let lost = timeout(Duration::from_secs(60), link.wait_for(|link| *link == expected)).await;
        assert!(lost.is_ok_and(|lost| lost.is_ok()));
    }

    #[tokio::test]
    async fn the_socket_gets_the_configured_receive_buffer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::new("127.0.0.1", listener.local_addr().unwrap().port());
        let config = ClientConfig { receive_buffer_bytes: Some(30_000), ..ClientConfig::default() };
        let socket = connect_tcp(&address, &config).await.unwrap();
        // Linux doubles the value.
        assert_eq!(socket2::SockRef::from(&socket).recv_buffer_size().unwrap(), 60_000);
    }

    #[tokio::test]
    async fn unresponsive_address_falls_back_to_the_next() {
        let (first, _sockets) = silent_address().await;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = listener.local_addr().unwrap();
        let reached = connect_any([first, second].into_iter(), None).await.unwrap();
        assert_eq!(reached.peer_addr().unwrap(), second);
    }

    #[test]
    fn auth_failures_increase_the_backoff() {
        let attempts = |failure: ConnectError, seconds| {
            let mut time = Duration::ZERO;
            let mut backoff = Duration::ZERO;
            let mut attempts = 0;
            while time < Duration::from_secs(seconds) {
                backoff = next_backoff(backoff, failure.backoff_max(time));
                time += backoff;
                attempts += 1;
            }
            attempts
        };
        let auth_failed = || ConnectError::AuthFailed("wrong password".to_owned());
        let refused = || ConnectError::Refused(io::ErrorKind::ConnectionRefused.into());
        assert_eq!(attempts(auth_failed(), 3), attempts(refused(), 3));
        assert!(attempts(auth_failed(), 3_600) < 500);
        assert!(attempts(refused(), 3_600) > 10_000);
    }
}
