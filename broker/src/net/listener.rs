//! Listening sockets and the loop that accepts connections.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use storage::attempt;
use tokio::net::{TcpListener, TcpStream};

use super::TooManyConnections;
use super::connection;
use super::entrance::Entrance;
use super::open_connections::ConnectionPermit;
use super::rlimit::{self, Left};
use super::strangers::Patience;
use crate::broker::Broker;
use crate::config::{Endpoint, SecurityProtocol};
use crate::context::{ConnectionInfo, ListenerInfo, ListenerKind};
use crate::metrics::LoginMetrics;
use crate::quota::{Arrival, cpu_time};
use crate::security::sasl::Authenticator;
use crate::security::tls::ServerTls;

/// Connections that the kernel keeps for us until they are accepted. Kafka's default of 50 drops
/// connections when many clients reconnect at once.
const BACKLOG_MIN: i32 = 4096;

/// How long to wait when the process has no descriptor left, unless a connection ends earlier.
const NO_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);

/// Why a listener cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("the host {host} of listener {listener} cannot be resolved: {error}")]
    Resolve { listener: String, host: String, error: io::Error },
    #[error(
        "listener {listener} cannot use port {port}: it is in use already. Stop the other process \
         or choose another port: barnabas server --override listeners={listener}://{host}:PORT"
    )]
    InUse { listener: String, host: String, port: u16 },
    #[error("listener {listener} cannot listen on {address}: {error}")]
    Bind { listener: String, address: SocketAddr, error: io::Error },
    /// Another process has bound the same address and was quicker.
    #[error("listener {listener} cannot accept connections on {address:?}: {error}")]
    Listen { listener: String, address: Option<SocketAddr>, error: io::Error },
}

/// One listener whose addresses are taken. Until it is opened whoever connects is refused at once, and
/// turns to another broker instead of waiting for this one.
#[derive(Debug)]
pub struct BoundListener {
    pub info: ListenerInfo,
    pub port: u16,
    tls: Option<Arc<ServerTls>>,
    backlog: i32,
    sockets: Vec<Socket>,
}

/// One listener with its sockets, bound and listening.
#[derive(Debug)]
pub struct Listener {
    entrance: Arc<Entrance>,
    sockets: Vec<TcpListener>,
}

impl BoundListener {
    /// Binds a listener. An empty host means every address; `localhost` means 127.0.0.1 and ::1,
    /// because clients resolve it to either.
    pub fn bind(
        kind: ListenerKind,
        protocol: SecurityProtocol,
        tls: Option<Arc<ServerTls>>,
        endpoint: &Endpoint,
        backlog: i32,
    ) -> Result<Self, BindError> {
        let Endpoint { name, host, port } = endpoint;
        let port = *port;
        let mut sockets = Vec::new();
        let mut bound_port = port;
        for (ip, required) in addresses(name, host)? {
            let address = SocketAddr::new(ip, bound_port);
            match bind(address) {
                Ok(socket) => {
                    // Port 0 is chosen once and then the same for all addresses.
                    bound_port = local_address(&socket).map_or(bound_port, |local| local.port());
                    sockets.push(socket);
                }
                Err(_) if !required && !sockets.is_empty() => {}
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    let (listener, host) = (name.clone(), host.clone());
                    return Err(BindError::InUse { listener, host, port });
                }
                Err(error) => {
                    return Err(BindError::Bind { listener: name.clone(), address, error });
                }
            }
        }
        let backlog = queue_length(backlog);
        let info = ListenerInfo { name: name.as_str().into(), kind, protocol };
        Ok(Self { info, port: bound_port, tls, backlog, sockets })
    }

    /// The addresses that are bound.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.sockets.iter().filter_map(local_address).collect()
    }

    /// Lets connections come from now on. Must run within the runtime.
    pub fn open(
        self,
        authenticator: &Arc<Authenticator>,
        logins: &Arc<LoginMetrics>,
    ) -> Result<Listener, BindError> {
        let Self { info, tls, backlog, .. } = self;
        let open = |socket: Socket| {
            let address = local_address(&socket);
            let opened = socket.listen(backlog).and_then(|()| TcpListener::from_std(socket.into()));
            let listener = || info.name.to_string();
            opened.map_err(|error| BindError::Listen { listener: listener(), address, error })
        };
        let sockets = self.sockets.into_iter().map(open).collect::<Result<_, _>>()?;
        let entrance = Arc::new(Entrance::new(info, tls, authenticator.clone(), logins.clone()));
        Ok(Listener { entrance, sockets })
    }
}

impl Listener {
    /// The next connection of any and what it has to pass, for who answers by himself before there is a
    /// broker.
    pub async fn accept_any(listeners: &[Self]) -> io::Result<(TcpStream, Arc<Entrance>)> {
        poll_fn(|cx| {
            for listener in listeners {
                for socket in &listener.sockets {
                    if let Poll::Ready(accepted) = socket.poll_accept(cx) {
                        let entrance = || listener.entrance.clone();
                        return Poll::Ready(accepted.map(|(stream, _)| (stream, entrance())));
                    }
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Accepts connections until the broker drains. Returns the accepting tasks.
    pub fn serve(self, broker: &Arc<Broker>) -> Vec<tokio::task::JoinHandle<()>> {
        let accept = |socket| tokio::spawn(accept(socket, self.entrance.clone(), broker.clone()));
        self.sockets.into_iter().map(accept).collect()
    }
}

/// What the kernel is asked for, of which it gives as much as `net.core.somaxconn` allows.
fn queue_length(configured: i32) -> i32 {
    configured.max(BACKLOG_MIN)
}

/// The addresses of a host, and whether each must work.
fn addresses(listener: &str, host: &str) -> Result<Vec<(IpAddr, bool)>, BindError> {
    if host.is_empty() {
        // One dual-stack socket; where IPv6 is switched off, IPv4 alone.
        let v6_works = Socket::new(Domain::IPV6, Type::STREAM, None).is_ok();
        let any: IpAddr =
            if v6_works { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        return Ok(vec![(any, true)]);
    }
    if host == "localhost" {
        return Ok(vec![(Ipv4Addr::LOCALHOST.into(), true), (Ipv6Addr::LOCALHOST.into(), false)]);
    }
    let resolved = (host, 0).to_socket_addrs().map_err(|error| BindError::Resolve {
        listener: listener.to_owned(),
        host: host.to_owned(),
        error,
    })?;
    let mut addresses: Vec<(IpAddr, bool)> = resolved.map(|address| (address.ip(), true)).collect();
    addresses.dedup();
    // As Kafka does: the first address of a name.
    addresses.truncate(1);
    Ok(addresses)
}

fn local_address(socket: &Socket) -> Option<SocketAddr> {
    socket.local_addr().ok()?.as_socket()
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    if let SocketAddr::V6(v6) = address {
        socket.set_only_v6(!v6.ip().is_unspecified())?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

async fn accept(socket: TcpListener, entrance: Arc<Entrance>, broker: Arc<Broker>) {
    let name = &entrance.info.name;
    let mut out_of_descriptors = false;
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                if std::mem::take(&mut out_of_descriptors) {
                    tracing::info!(listener = %name, "Connections are accepted again");
                }
                match broker.quotas().connections.arrive(peer.ip(), name) {
                    Arrival::Serve => {}
                    Arrival::Wait(pause) => tokio::time::sleep(pause).await,
                    Arrival::Refuse(pause) => {
                        refuse_after(pause, stream, peer, &broker);
                        continue;
                    }
                }
                attempt("the admission of a connection", || {
                    admit(stream, peer, &entrance, &broker);
                });
            }
            Err(error) if is_of_connection(&error) => {}
            Err(error) => {
                // No descriptor or no memory: the connection stays in the backlog. Waiting keeps
                // this from turning in a circle.
                if !std::mem::replace(&mut out_of_descriptors, true) {
                    tracing::error!(listener = %name, %error, "Cannot accept connections");
                }
                tokio::time::sleep(NO_DESCRIPTORS_PAUSE).await;
            }
        }
    }
}

/// Errors of the one connection that was to be accepted.
fn is_of_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

/// Closes a connection after a while: at once where descriptors are short.
fn refuse_after(pause: Duration, stream: TcpStream, peer: SocketAddr, broker: &Broker) {
    broker.net().refusals.report(peer, &TooManyConnections::Rate);
    if rlimit::left_beyond(stream.as_raw_fd()) == Left::Plenty {
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            drop(stream);
        });
    }
}

fn admit(stream: TcpStream, peer: SocketAddr, entrance: &Arc<Entrance>, broker: &Arc<Broker>) {
    let net = broker.net();
    let admit =
        |strangers_max| net.open_connections.admit(peer.ip(), &entrance.info.name, strangers_max);
    let admitted = match rlimit::left_beyond(stream.as_raw_fd()) {
        Left::Plenty => admit(usize::MAX),
        Left::Few { strangers_max } if entrance.info.protocol != SecurityProtocol::Plaintext => {
            admit(strangers_max)
        }
        Left::Few { .. } => admit(usize::MAX),
        Left::ForNodes if is_for_nodes(&entrance.info, broker) => admit(usize::MAX),
        Left::ForNodes | Left::ForFiles => Err(TooManyConnections::Descriptors),
    };
    let permit = match admitted {
        Ok(permit) => permit,
        Err(reason) => {
            net.refusals.report(peer, &reason);
            return;
        }
    };
    if let Err(error) = prepare(&stream, &net.settings()) {
        tracing::debug!(%peer, %error, "Socket options cannot be set");
    }
    let info = ConnectionInfo::new(net.next_connection_id(), &entrance.info, peer);
    tokio::spawn(run(stream, entrance.clone(), broker.clone(), Arc::new(info), permit));
}

/// Whether clients have another listener than this one.
fn is_for_nodes(info: &ListenerInfo, broker: &Broker) -> bool {
    let listeners = &broker.config().listeners;
    info.kind == ListenerKind::Controller
        || (*info.name == *listeners.inter_broker && listeners.bound.len() > 1)
}

async fn run(
    stream: TcpStream,
    entrance: Arc<Entrance>,
    broker: Arc<Broker>,
    info: Arc<ConnectionInfo>,
    permit: ConnectionPermit,
) {
    // On the heap, as whoever hands a future on keeps room for it too; and what only the handshake needs is
    // given back after it.
    let serving = Box::pin(async {
        let mut patience = Patience::default();
        let entering = Box::pin(entrance.pass(stream, &info, &mut patience));
        let Some(transport) = entering.await else { return };
        drop(entrance);
        connection::serve(transport, &broker, info.clone(), &permit, patience).await;
    });
    cpu_time::measured(broker.client_quotas(), &info, serving).await;
}

pub(crate) fn prepare(stream: &TcpStream, settings: &super::NetSettings) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = socket2::SockRef::from(stream);
    socket.set_keepalive(true)?;
    if let Some(bytes) = settings.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = settings.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_queue_is_as_long_as_configured_but_never_short() {
        assert_eq!([50, 5000].map(queue_length), [BACKLOG_MIN, 5000]);
    }
}
