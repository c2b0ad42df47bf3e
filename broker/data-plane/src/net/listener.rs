//! Listening sockets and the accept loop.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::task::Poll;

use broker_config::jvm::SystemProperties;
use broker_config::{Endpoint, SecurityProtocol};
use broker_security::authenticator::Authenticator;
use broker_security::context::{ListenerInfo, ListenerKind};
use broker_security::metrics::LoginMetrics;
use broker_security::tls::ServerTls;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

use super::accept::Acceptor;

/// The minimum accept backlog. Kafka's default of 50 drops connections when many clients reconnect at once.
const BACKLOG_MIN: i32 = 4096;

/// The reason why a listener cannot be opened.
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
    /// Another process bound the same address and started listening first.
    #[error("listener {listener} cannot accept connections on {address:?}: {error}")]
    Listen { listener: String, address: Option<SocketAddr>, error: io::Error },
}

/// The IP versions that a listener uses, and the address that it selects if its host has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpStack {
    V4Only,
    V4First,
    V6First,
    ResolverOrder,
}

impl IpStack {
    /// Returns the choice of a JVM with these properties.
    pub fn of(jvm: &SystemProperties) -> Self {
        const PREFER_V6: &str = "java.net.preferIPv6Addresses";
        if jvm.is_true("java.net.preferIPv4Stack") {
            Self::V4Only
        } else if jvm.is_true(PREFER_V6) {
            Self::V6First
        } else if jvm.get(PREFER_V6).is_some_and(|value| value.eq_ignore_ascii_case("system")) {
            Self::ResolverOrder
        } else {
            Self::V4First
        }
    }

    fn select(self, mut addresses: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
        match self {
            Self::V4Only => addresses.find(IpAddr::is_ipv4),
            Self::V4First => addresses.min_by_key(IpAddr::is_ipv6),
            Self::V6First => addresses.min_by_key(IpAddr::is_ipv4),
            Self::ResolverOrder => addresses.next(),
        }
    }
}

/// A listener that is bound but not listening yet. Connections are refused, so clients try another broker instead of
/// waiting.
#[derive(Debug)]
pub struct BoundListener {
    pub info: ListenerInfo,
    pub port: u16,
    tls: Option<Arc<ServerTls>>,
    backlog: i32,
    sockets: Vec<Socket>,
}

/// A listener whose sockets accept connections.
#[derive(Debug)]
pub struct Listener {
    pub acceptor: Arc<Acceptor>,
    pub sockets: Vec<TcpListener>,
}

impl BoundListener {
    /// Binds a listener. An empty host and 0.0.0.0 bind all IPv4 and IPv6 addresses. `localhost` binds both 127.0.0.1
    /// and ::1, because clients may resolve it to either.
    ///
    /// # Errors
    /// The host cannot be resolved, or the address cannot be bound.
    pub fn bind(
        kind: ListenerKind,
        protocol: SecurityProtocol,
        tls: Option<Arc<ServerTls>>,
        endpoint: &Endpoint,
        backlog: i32,
        stack: IpStack,
    ) -> Result<Self, BindError> {
        let Endpoint { name, host, port } = endpoint;
        let port = *port;
        let mut sockets = Vec::new();
        let mut bound_port = port;
        for (ip, required) in addresses(name, host, stack)? {
            let address = SocketAddr::new(ip, bound_port);
            match bind(address) {
                Ok(socket) => {
                    // Port 0 is resolved once and reused for all addresses.
                    bound_port = local_address(&socket).map_or(bound_port, |local| local.port());
                    sockets.push(socket);
                }
                Err(_) if !required && !sockets.is_empty() => {}
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    let listener = name.clone();
                    let host = host.clone();
                    return Err(BindError::InUse { listener, host, port });
                }
                Err(error) => {
                    return Err(BindError::Bind { listener: name.clone(), address, error });
                }
            }
        }
        let backlog = effective_backlog(backlog);
        let info = ListenerInfo { name: name.as_str().into(), kind, protocol };
        Ok(Self { info, port: bound_port, tls, backlog, sockets })
    }

    /// Returns the bound addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.sockets.iter().filter_map(local_address).collect()
    }

    /// Starts listening. This must be called within the Tokio runtime.
    ///
    /// # Errors
    /// `listen` fails on a socket.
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
        let acceptor = Arc::new(Acceptor::new(info, tls, authenticator.clone(), logins.clone()));
        Ok(Listener { acceptor, sockets })
    }
}

impl Listener {
    /// Accepts the next connection on any of `listeners` and returns it with its acceptor. This is used before the
    /// broker has started.
    ///
    /// # Errors
    /// `accept` fails.
    pub async fn accept_any(listeners: &[Self]) -> io::Result<(TcpStream, Arc<Acceptor>)> {
        poll_fn(|cx| {
            for listener in listeners {
                for socket in &listener.sockets {
                    if let Poll::Ready(accepted) = socket.poll_accept(cx) {
                        let acceptor = || listener.acceptor.clone();
                        return Poll::Ready(accepted.map(|(stream, _)| (stream, acceptor())));
                    }
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Returns the backlog to request. The kernel caps it at `net.core.somaxconn`.
fn effective_backlog(configured: i32) -> i32 {
    configured.max(BACKLOG_MIN)
}

/// Returns the addresses to bind for a host, each with whether binding it must succeed.
fn addresses(listener: &str, host: &str, stack: IpStack) -> Result<Vec<(IpAddr, bool)>, BindError> {
    let allows_v6 = stack != IpStack::V4Only;
    if matches!(host, "" | "0.0.0.0") {
        // Like Java, use one dual-stack socket, or IPv4 only if IPv6 is disabled.
        let v6_works = allows_v6 && Socket::new(Domain::IPV6, Type::STREAM, None).is_ok();
        let any: IpAddr =
            if v6_works { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        return Ok(vec![(any, true)]);
    }
    if host == "localhost" && allows_v6 {
        return Ok(vec![(Ipv4Addr::LOCALHOST.into(), true), (Ipv6Addr::LOCALHOST.into(), false)]);
    }
    // Like Kafka, bind only one address of a name.
    let selected = (host, 0).to_socket_addrs().and_then(|resolved| {
        stack.select(resolved.map(|address| address.ip())).ok_or_else(|| {
            io::Error::other("it has no IPv4 address; remove -Djava.net.preferIPv4Stack=true")
        })
    });
    let ip = selected.map_err(|error| BindError::Resolve {
        listener: listener.to_owned(),
        host: host.to_owned(),
        error,
    })?;
    Ok(vec![(ip, true)])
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

pub fn prepare(stream: &TcpStream, settings: &super::NetSettings) -> io::Result<()> {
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
    fn selects_the_address_of_a_name_as_java_does() {
        let v4 = IpAddr::from(Ipv4Addr::LOCALHOST);
        let v6 = IpAddr::from(Ipv6Addr::LOCALHOST);
        assert_eq!(IpStack::V4First.select([v6, v4].into_iter()), Some(v4));
        assert_eq!(IpStack::V4First.select([v6].into_iter()), Some(v6));
        assert_eq!(IpStack::V6First.select([v4, v6].into_iter()), Some(v6));
        assert_eq!(IpStack::V4Only.select([v6].into_iter()), None);
    }

    #[test]
    fn backlog_has_a_minimum() {
        assert_eq!([50, 5000].map(effective_backlog), [BACKLOG_MIN, 5000]);
    }
}
