//! Logs why a connection was closed. Ordinary reasons appear only at the debug level.

use broker_security::context::ConnectionInfo;
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::principal::Principal;
use tracing::field::display;

use super::{CloseReason, is_disconnect};
use crate::response::Fault;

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
