//! Accepts connections, applies the connection limits and starts one task per connection.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use broker_config::SecurityProtocol;
use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind};
use broker_transport::strangers::Patience;
use storage::attempt;
use tokio::net::{TcpListener, TcpStream};

use crate::broker::Broker;
use crate::connection;
use crate::net::entrance::Entrance;
use crate::net::listener::{Listener, prepare};
use crate::net::open_connections::ConnectionPermit;
use crate::net::rlimit::Left;
use crate::net::{TooManyConnections, rlimit};
use crate::quota::{Arrival, cpu_time};

/// The backoff after `accept` fails for lack of file descriptors.
const NO_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);

/// Spawns one accept loop per socket and returns their handles.
pub fn spawn_acceptors(
    listener: Listener,
    broker: &Arc<Broker>,
) -> Vec<tokio::task::JoinHandle<()>> {
    let accept = |socket| tokio::spawn(accept(socket, listener.entrance.clone(), broker.clone()));
    listener.sockets.into_iter().map(accept).collect()
}

async fn accept(socket: TcpListener, entrance: Arc<Entrance>, broker: Arc<Broker>) {
    let name = &entrance.info.name;
    let mut out_of_descriptors = false;
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                if std::mem::take(&mut out_of_descriptors) {
                    tracing::info!(listener = %name, "Accepting connections again");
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
                // The process is out of descriptors or memory, and the connection stays in the backlog. Back off to
                // avoid a busy loop.
                if !std::mem::replace(&mut out_of_descriptors, true) {
                    tracing::error!(listener = %name, %error, "Cannot accept connections");
                }
                tokio::time::sleep(NO_DESCRIPTORS_PAUSE).await;
            }
        }
    }
}

/// Returns whether an `accept` error affects only that one connection.
fn is_of_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

/// Closes a rate-limited connection after a delay, or immediately if file descriptors are scarce.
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
        tracing::debug!(%peer, %error, "Failed to set socket options");
    }
    let info = ConnectionInfo::new(net.next_connection_id(), &entrance.info, peer);
    tokio::spawn(run(stream, entrance.clone(), broker.clone(), Arc::new(info), permit));
}

/// Returns whether only other nodes use this listener.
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
    // Box the futures to keep the task small, and to free the handshake state once it completes.
    let serving = Box::pin(async {
        let mut patience = Patience::default();
        let entering = Box::pin(entrance.pass(stream, &info, &mut patience));
        let Some(transport) = entering.await else { return };
        drop(entrance);
        connection::serve(transport, &broker, info.clone(), &permit, patience).await;
    });
    cpu_time::measured(broker.client_quotas(), &info, serving).await;
}
