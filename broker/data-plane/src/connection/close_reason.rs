//! The reasons for closing a connection. Ordinary ones are logged only at the debug level.

use std::io;

use broker_security::context::ConnectionInfo;
use broker_transport::input::FrameError;
use broker_transport::min_read_rate::SlowRequest;
use broker_transport::protocol_sniff::WrongProtocol;
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::principal::Principal;
use tracing::field::display;

use crate::response::Fault;

/// The reason why a connection is closed.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    #[error("the client closed it")]
    ByClient,
    #[error("it continues with the identity of a console user")]
    Assumed,
    #[error("the broker is shutting down")]
    Shutdown,
    #[error("idle for too long (connections.max.idle.ms)")]
    Idle,
    #[error("the client did not authenticate in time")]
    AuthTimeout,
    #[error("a hung disk blocked it")]
    HungDisk,
    #[error(transparent)]
    SlowRequest(#[from] SlowRequest),
    #[error("the client does not read its responses")]
    SlowReader,
    #[error(
        "the client reads its responses too slowly while other requests wait for memory (queued.max.request.bytes)"
    )]
    BlocksOthers,
    #[error(
        "no memory for a response of {bytes} bytes, because too many responses are unread (queued.max.request.bytes)"
    )]
    NoMemory { bytes: usize },
    #[error("{}", .0.advice())]
    WrongProtocol(WrongProtocol),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Request(#[from] Fault),
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(super) fn log_close(info: &ConnectionInfo, reason: &CloseReason) {
    let peer = info.peer;
    match reason {
        CloseReason::ByClient
        | CloseReason::Assumed
        | CloseReason::Shutdown
        | CloseReason::Idle
        | CloseReason::HungDisk => {
            tracing::debug!(%peer, "Connection closed: {reason}");
        }
        CloseReason::Io(error) if is_disconnect(error) => {
            tracing::debug!(%peer, "Connection closed: {reason}");
        }
        // The rejection has already been logged.
        CloseReason::Request(Fault::Rejected(_)) => {
            tracing::debug!(%peer, "Connection closed: {reason}");
        }
        CloseReason::Request(Fault::UnackedProduceFailed) => {
            let client = Client { principal: info.principal().clone(), host: peer.ip() };
            repeats::for_client(client, || {
                tracing::info!(%peer, "Closing connection to signal an error of a request with acks=0");
            });
        }
        CloseReason::Io(_)
        | CloseReason::SlowRequest(_)
        | CloseReason::SlowReader
        | CloseReason::BlocksOthers
        | CloseReason::AuthTimeout
        | CloseReason::NoMemory { .. }
        | CloseReason::WrongProtocol(_)
        | CloseReason::Frame(_)
        | CloseReason::Request(_) => {
            let principal = info.principal();
            let user = (*principal != Principal::anonymous()).then(|| display(principal));
            let client = Client { principal: principal.clone(), host: peer.ip() };
            repeats::for_client(client, || {
                tracing::warn!(%peer, user, "Closing connection: {reason}");
            });
        }
    }
}

pub(super) fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset};
    matches!(error.kind(), ConnectionReset | BrokenPipe | ConnectionAborted)
}
