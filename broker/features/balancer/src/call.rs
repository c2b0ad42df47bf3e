//! The calls from any node to the balancer on the active controller.
//!
//! The calls of a node share one connection, so its usage reports would queue behind a request that waits. The
//! balancer therefore responds at once, and the sender repeats a request whose result is not ready.

use std::time::Duration;

use broker_client::json_api::balancer::BalancerRequest;
use broker_replication::error_mapping::ToErrorCode as _;
use controller::command::CallBalancer;
use controller::{ApiError, ControllerError, ControllerHandle};
use serde::{Deserialize, Serialize};

use crate::machine::Ticket;
use crate::usage::UsageReport;

/// The backoff before a pending request is repeated.
const PENDING_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Report(UsageReport),
    Request(BalancerRequest, Option<Ticket>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The JSON response to a request. It is empty for a report.
    Done(String),
    Pending(Ticket),
    Rejected(ApiError),
    Failed(ControllerError),
}

/// Sends an authorized request to the balancer, and returns its JSON response.
///
/// # Errors
/// The balancer rejects the request, or there is no active controller.
pub(crate) async fn forward(
    controller: &ControllerHandle,
    request: BalancerRequest,
) -> Result<String, ApiError> {
    let failed = |error: ControllerError| ApiError::new(error.error_code(), error.to_string());
    let mut call = Call::Request(request, None);
    // A ticket expires after a few seconds, and the balancer then responds with the information that it has.
    loop {
        match send(controller, &call).await.map_err(failed)? {
            Reply::Done(response) => return Ok(response),
            Reply::Rejected(error) => return Err(error),
            Reply::Failed(error) => return Err(failed(error)),
            Reply::Pending(pending) => {
                if let Call::Request(_, ticket) = &mut call {
                    *ticket = Some(pending);
                }
                tokio::time::sleep(PENDING_BACKOFF).await;
            }
        }
    }
}

pub(crate) async fn send(
    controller: &ControllerHandle,
    call: &Call,
) -> Result<Reply, ControllerError> {
    let internal = |error: serde_json::Error| ControllerError::Internal(error.to_string());
    let command = CallBalancer(serde_json::to_string(call).map_err(internal)?);
    serde_json::from_str(&controller.submit(command).await?).map_err(internal)
}
