//! Accepts connections, applies the connection limits and starts one task per connection.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_client::json_api::console::Identity;
use broker_config::SecurityProtocol;
use broker_quota::{RateDecision, cpu_time};
use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind};
use broker_transport::auth_deadline::AuthDeadline;
use broker_transport::stream::Transport;
use node_common::rlimit::{self, FdHeadroom};
use node_common::task::spawn;
use storage::catch_panic;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::coop::unconstrained;

use crate::broker::Broker;
use crate::connection;
use crate::net::TooManyConnections;
use crate::net::accept::Acceptor;
use crate::net::listener::{Listener, prepare};
use crate::net::open_connections::ConnectionPermit;

/// The backoff after `accept` fails for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Spawns one accept loop per socket and returns their handles.
pub fn spawn_acceptors(
    listener: Listener,
    broker: &Arc<Broker>,
) -> Vec<tokio::task::JoinHandle<()>> {
    if listener.acceptor.info.kind == ListenerKind::Broker {
        broker.net().console.is_accepting.store(true, Ordering::Release);
    }
    let accept = |socket| spawn(accept(socket, listener.acceptor.clone(), broker.clone()));
    listener.sockets.into_iter().map(accept).collect()
}

async fn accept(socket: TcpListener, acceptor: Arc<Acceptor>, broker: Arc<Broker>) {
    let name = &acceptor.info.name;
    let mut out_of_descriptors = false;
    loop {
        // A task that yields is not stolen until its worker is idle. After a burst, that worker's next task is one of the new
        // connections, which may block on a hung disk.
        match unconstrained(socket.accept()).await {
            Ok((stream, peer)) => {
                if std::mem::take(&mut out_of_descriptors) {
                    tracing::info!(listener = %name, "Accepting connections again");
                }
                match broker.quotas().connections.on_accept(peer.ip(), name) {
                    RateDecision::Serve => {}
                    RateDecision::Wait(delay) => tokio::time::sleep(delay).await,
                    RateDecision::Reject(delay) => {
                        close_after(delay, stream, peer, &broker);
                        continue;
                    }
                }
                catch_panic("the admission of a connection", || {
                    admit(stream, peer, &acceptor, &broker);
                });
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                // The process is out of descriptors or memory, and the connection stays in the backlog. Back off to
                // avoid a busy loop.
                if !std::mem::replace(&mut out_of_descriptors, true) {
                    tracing::error!(listener = %name, %error, "Cannot accept connections");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Returns whether an `accept` error affects only that one connection.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

/// Closes a rate-limited connection after a delay, or immediately if file descriptors are scarce.
fn close_after(delay: Duration, stream: TcpStream, peer: SocketAddr, broker: &Broker) {
    broker.net().rejections.report(peer, &TooManyConnections::Rate);
    if rlimit::headroom_after(stream.as_raw_fd()) == FdHeadroom::Plenty {
        spawn(async move {
            tokio::time::sleep(delay).await;
            drop(stream);
        });
    }
}

fn admit(stream: TcpStream, peer: SocketAddr, acceptor: &Arc<Acceptor>, broker: &Arc<Broker>) {
    let net = broker.net();
    let admit = |unauth_max| net.open_connections.admit(peer.ip(), &acceptor.info.name, unauth_max);
    let admitted = match rlimit::headroom_after(stream.as_raw_fd()) {
        FdHeadroom::Plenty => admit(usize::MAX),
        FdHeadroom::Few { unauth_max } if acceptor.info.protocol != SecurityProtocol::Plaintext => {
            admit(unauth_max)
        }
        FdHeadroom::Few { .. } => admit(usize::MAX),
        FdHeadroom::ForNodes if is_for_nodes(&acceptor.info, broker) => admit(usize::MAX),
        FdHeadroom::ForNodes | FdHeadroom::ForFiles => Err(TooManyConnections::Descriptors),
    };
    let permit = match admitted {
        Ok(permit) => permit,
        Err(reason) => {
            net.rejections.report(peer, &reason);
            return;
        }
    };
    if let Err(error) = prepare(&stream, &net.settings()) {
        tracing::debug!(%peer, %error, "Failed to set socket options");
    }
    let info = ConnectionInfo::new(net.next_connection_id(), &acceptor.info, peer);
    spawn(run(stream, acceptor.clone(), broker.clone(), Arc::new(info), permit));
}

/// Returns whether only other nodes use this listener.
fn is_for_nodes(info: &ListenerInfo, broker: &Broker) -> bool {
    let listeners = &broker.config().listeners;
    info.kind == ListenerKind::Controller
        || (listeners.accepts_brokers(&info.name) && listeners.bound.len() > 1)
}

async fn run(
    stream: TcpStream,
    acceptor: Arc<Acceptor>,
    broker: Arc<Broker>,
    info: Arc<ConnectionInfo>,
    permit: ConnectionPermit,
) {
    // Box the futures to keep the task small, and to free the handshake state once it completes.
    let serving = Box::pin(async {
        // A Java consumer advances its handshake only while the application polls.
        let mut auth_deadline = if permit.may_authenticate_slowly {
            AuthDeadline::new(broker.net().settings().idle_max)
        } else {
            AuthDeadline::default()
        };
        let establishing = Box::pin(acceptor.establish(stream, &info, &mut auth_deadline));
        let Some(transport) = establishing.await else { return };
        drop(acceptor);
        let kept =
            connection::serve(transport, &broker, info.clone(), &permit, auth_deadline).await;
        drop(permit);
        if let Some((transport, person)) = kept.zip(info.successor.get())
            && let Err(reason) = admit_assumed(transport, broker.clone(), person.clone())
        {
            broker.net().rejections.report(person.peer, &reason);
        }
    });
    cpu_time::measured(broker.client_quotas(), &info, serving).await;
}

/// Serves a console user. Only the transport remains of the broker's connection, so none of its privileges can.
///
/// The limits of the user's address and of client listeners apply, so that users cannot take the connections that
/// replication needs.
fn admit_assumed(
    transport: Transport,
    broker: Arc<Broker>,
    info: Arc<ConnectionInfo>,
) -> Result<(), TooManyConnections> {
    let headroom = rlimit::headroom_after(transport.socket().as_raw_fd());
    if matches!(headroom, FdHeadroom::ForNodes | FdHeadroom::ForFiles) {
        return Err(TooManyConnections::Descriptors);
    }
    let permit =
        broker.net().open_connections.admit(info.peer.ip(), &"CONSOLE".into(), usize::MAX)?;
    spawn(async move {
        let serving = Box::pin(async {
            connection::serve(transport, &broker, info.clone(), &permit, AuthDeadline::default())
                .await;
        });
        cpu_time::measured(broker.client_quotas(), &info, serving).await;
    });
    Ok(())
}

/// Opens a connection to this broker whose requests are those of a console user at `address`.
///
/// It bypasses the listeners, because a single node has no credentials of its own and may not trust its own certificate.
///
/// # Errors
/// The broker does not serve clients, a connection limit is reached, or no socket can be opened.
pub async fn connect_as(
    broker: Arc<Broker>,
    identity: Identity,
    address: IpAddr,
) -> io::Result<TcpStream> {
    let net = broker.net();
    if !net.console.is_accepting.load(Ordering::Acquire) || net.is_draining() {
        return Err(io::Error::other("this node is not serving clients"));
    }
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let (client, server) = socket_pair(socket).await?;
    client.set_nodelay(true)?;
    prepare(&server, &net.settings())?;
    let id = net.next_connection_id();
    let listener = broker.config().listeners.inter_broker.clone();
    let info = ConnectionInfo::assumed(
        id,
        &listener,
        (address, 0).into(),
        &identity.user,
        &identity.groups,
    );
    admit_assumed(Transport::Plain(server), broker.clone(), Arc::new(info))
        .map_err(|reason| io::Error::other(reason.to_string()))?;
    Ok(client)
}

/// Returns both ends of a new connection to `socket`. The connections of other processes are closed unread.
async fn socket_pair(socket: TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    let client = TcpStream::connect(socket.local_addr()?).await?;
    loop {
        let (server, peer) = socket.accept().await?;
        if peer == client.local_addr()? {
            return Ok((client, server));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn another_process_cannot_take_the_connection_of_a_console_user() {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let _intruder = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        let (client, server) = socket_pair(socket).await.unwrap();
        assert_eq!(server.peer_addr().unwrap(), client.local_addr().unwrap());
    }
}
