//! The background task that connects and reconnects to one peer.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_common::address::Address;
use broker_transport::stream::Transport;
use broker_transport::tls::TlsStream;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::{Connection, End};
use super::{Call, ClientConfig, ClientError, Link};

/// The initial reconnect backoff. It doubles after each failed attempt.
const PAUSE_MIN: Duration = Duration::from_millis(50);

const PAUSE_MAX: Duration = Duration::from_millis(300);

/// The maximum backoff after an authentication failure. The peer counts such failures, and they rarely fix themselves.
const NOT_LET_IN_PAUSE_MAX: Duration = Duration::from_secs(10);

/// That backoff is also limited to the time without a connection divided by this number, because nodes that start
/// together fail to authenticate only until they have loaded each other's credentials.
const NOT_LET_IN_PAUSE_PART: u32 = 10;

/// The delay before the next resolved address is tried in parallel (Happy Eyeballs, RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// Maintains a connection until the last client is dropped.
pub(super) async fn keep(
    address: Address,
    config: ClientConfig,
    mut calls: mpsc::Receiver<Call>,
    link: watch::Sender<Link>,
) {
    let mut pause = Duration::ZERO;
    let mut before = Before::Nothing;
    loop {
        let connected = connect(&address, &config, (before, pause), &mut calls, &link).await;
        let Some(mut connection) = connected else { return };
        link.send_replace(Link::Connected);
        let end = connection.serve(&address, &mut calls).await;
        if let End::Unused = end {
            return;
        }
        tracing::debug!(peer = %address, "Connection ended: {end}");
        connection.abandon();
        link.send_replace(Link::Connecting);
        before = Before::Connection;
        // Backing off avoids a busy loop with a peer that accepts connections and closes them immediately.
        pause = if connection.was_of_use() { Duration::ZERO } else { next_pause(pause, PAUSE_MAX) };
    }
}

/// Whether the peer has been connected before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    /// The first connection. The peer may still be starting.
    Nothing,
    Connection,
}

/// The reason why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The host is up but the port is closed. On a reconnect, this means that the peer's process has exited.
    #[error("{0}")]
    Refused(io::Error),
    /// The host name does not resolve. On a reconnect, this may be a temporary DNS failure.
    #[error("the name does not resolve ({0})")]
    Unresolved(io::Error),
    /// The TLS handshake or SASL authentication failed.
    #[error("{0}")]
    NotLetIn(String),
    #[error("{0}")]
    Other(String),
}

/// Retries until it is connected. Returns `None` if all clients have been dropped.
async fn connect(
    address: &Address,
    config: &ClientConfig,
    (before, mut pause): (Before, Duration),
    calls: &mut mpsc::Receiver<Call>,
    link: &watch::Sender<Link>,
) -> Option<Connection> {
    let began = Instant::now();
    let mut lost_at = began + config.lost_after;
    let refusal_counts_at = match before {
        Before::Nothing => began + config.start_time,
        Before::Connection => began,
    };
    let mut is_lost = false;
    let mut why: Arc<str> = "no response yet".into();
    let mut limit = config.connect_timeout.initial;
    let attempt = attempt_after(pause, limit, address, config);
    tokio::pin!(attempt);
    loop {
        tokio::select! {
            attempted = &mut attempt => match attempted {
                Ok(connection) => {
                    if is_lost {
                        tracing::info!("{address} is reachable again");
                    }
                    return Some(connection);
                }
                Err(failure) => {
                    let is_final = match &failure {
                        Failure::Refused(_) | Failure::NotLetIn(_) => true,
                        Failure::Unresolved(_) => before == Before::Nothing,
                        Failure::Other(_) => false,
                    };
                    if is_final {
                        lost_at = lost_at.min(refusal_counts_at);
                    }
                    why = failure.to_string().into();
                    if is_lost {
                        link.send_replace(Link::Lost(why.clone()));
                    }
                    pause = next_pause(pause, failure.pause_max(began.elapsed()));
                    limit = limit.saturating_mul(2).min(config.connect_timeout.max);
                    attempt.set(attempt_after(pause, limit, address, config));
                }
            },
            () = sleep_until(lost_at), if !is_lost => {
                is_lost = true;
                tracing::warn!("{address} cannot be reached: {why}");
                link.send_replace(Link::Lost(why.clone()));
            }
            // Calls stay queued until the peer is considered lost.
            call = calls.recv(), if is_lost => {
                let peer = address.clone();
                call?.fail(ClientError::Unreachable { peer, why: why.clone() });
            }
        }
    }
}

fn next_pause(pause: Duration, pause_max: Duration) -> Duration {
    (2 * pause).clamp(PAUSE_MIN, pause_max)
}

impl Failure {
    /// Returns the maximum backoff after this error, given the `time` without a connection.
    fn pause_max(&self, time: Duration) -> Duration {
        match self {
            Self::NotLetIn(_) => {
                (time / NOT_LET_IN_PAUSE_PART).clamp(PAUSE_MAX, NOT_LET_IN_PAUSE_MAX)
            }
            Self::Refused(_) | Self::Unresolved(_) | Self::Other(_) => PAUSE_MAX,
        }
    }
}

async fn attempt_after(
    pause: Duration,
    limit: Duration,
    address: &Address,
    config: &ClientConfig,
) -> Result<Connection, Failure> {
    sleep(pause).await;
    let socket = in_time(limit, reach(address, config)).await?;
    let prepare = |socket: &TcpStream| -> io::Result<()> {
        socket.set_nodelay(true)?;
        socket2::SockRef::from(socket).set_keepalive(true)
    };
    prepare(&socket).map_err(|error| Failure::Other(error.to_string()))?;
    let transport = secure(socket, address, config).await.map_err(Failure::NotLetIn)?;
    let mut connection = Connection::new(transport, config);
    connection.log_in().await.map_err(Failure::NotLetIn)?;
    in_time(limit, shake_hands(&mut connection, config)).await?;
    Ok(connection)
}

async fn in_time<T>(
    limit: Duration,
    attempt: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match timeout(limit, attempt).await {
        Ok(attempted) => attempted,
        Err(_) => Err(Failure::Other(format!("no response within {} ms", limit.as_millis()))),
    }
}

async fn reach(address: &Address, config: &ClientConfig) -> Result<TcpStream, Failure> {
    let resolved =
        lookup_host((&*address.host, address.port)).await.map_err(Failure::Unresolved)?;
    reach_one_of(resolved, config.receive_buffer_bytes).await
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
async fn reach_one_of(
    addresses: impl Iterator<Item = SocketAddr>,
    receive_buffer_bytes: Option<u32>,
) -> Result<TcpStream, Failure> {
    let mut addresses = addresses.peekable();
    let mut attempts = JoinSet::new();
    let mut failure = Failure::Other("the host name resolves to no address".to_owned());
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(open_socket(address, receive_buffer_bytes));
        }
        let attempted = tokio::select! {
            attempted = attempts.join_next() => attempted,
            () = sleep(NEXT_ADDRESS_AFTER), if addresses.peek().is_some() => continue,
        };
        match attempted {
            Some(Ok(Ok(socket))) => return Ok(socket),
            Some(Ok(Err(error))) if error.kind() == io::ErrorKind::ConnectionRefused => {
                failure = Failure::Refused(error);
            }
            Some(Ok(Err(error))) => failure = Failure::Other(error.to_string()),
            // The runtime is shutting down.
            Some(Err(ended)) => failure = Failure::Other(ended.to_string()),
            None => return Err(failure),
        }
    }
}

/// Performs the TLS handshake if TLS is configured.
async fn secure(
    socket: TcpStream,
    address: &Address,
    config: &ClientConfig,
) -> Result<Transport, String> {
    let Some(tls) = &config.security.tls else { return Ok(Transport::Plain(socket)) };
    let (tls, name) = tls.for_host(&address.host).map_err(|error| error.to_string())?;
    let connected = TlsStream::connect(socket, tls, name).await;
    Ok(Transport::Tls(Box::new(connected.map_err(|error| error.to_string())?)))
}

/// Verifies the peer's identity with the configured handshake, if any.
async fn shake_hands(connection: &mut Connection, config: &ClientConfig) -> Result<(), Failure> {
    let Some(handshake) = &config.handshake else { return Ok(()) };
    let judged = async {
        let request = handshake.request(&config.client_id).map_err(|error| error.to_string())?;
        let answer = connection.exchange(request).await.map_err(|end| end.to_string())?;
        handshake.judge(answer)
    };
    judged.await.map_err(Failure::Other)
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
        let (mut link, expected) = (client.link(), Link::Lost("no response within 70 ms".into()));
        let lost = timeout(Duration::from_secs(60), link.wait_for(|link| *link == expected)).await;
        assert!(lost.is_ok_and(|lost| lost.is_ok()));
    }

    #[tokio::test]
    async fn the_socket_gets_the_configured_receive_buffer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::new("127.0.0.1", listener.local_addr().unwrap().port());
        let config = ClientConfig { receive_buffer_bytes: Some(30_000), ..ClientConfig::default() };
        let socket = reach(&address, &config).await.unwrap();
        // Linux doubles the value.
        assert_eq!(socket2::SockRef::from(&socket).recv_buffer_size().unwrap(), 60_000);
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next_one() {
        let (first, _sockets) = silent_address().await;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = listener.local_addr().unwrap();
        let reached = reach_one_of([first, second].into_iter(), None).await.unwrap();
        assert_eq!(reached.peer_addr().unwrap(), second);
    }

    #[test]
    fn who_is_not_let_in_tries_more_and_more_seldom() {
        let attempts = |failure: Failure, seconds| {
            let (mut time, mut pause, mut attempts) = (Duration::ZERO, Duration::ZERO, 0);
            while time < Duration::from_secs(seconds) {
                pause = next_pause(pause, failure.pause_max(time));
                time += pause;
                attempts += 1;
            }
            attempts
        };
        let not_let_in = || Failure::NotLetIn("wrong password".to_owned());
        let refused = || Failure::Refused(io::ErrorKind::ConnectionRefused.into());
        assert_eq!(attempts(not_let_in(), 3), attempts(refused(), 3));
        assert!(attempts(not_let_in(), 3_600) < 500);
        assert!(attempts(refused(), 3_600) > 10_000);
    }
}
