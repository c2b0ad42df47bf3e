//! The link between all nodes and the balancer, which runs beside the active controller in another crate.
//!
//! Calls to the balancer travel like commands. In the other direction, the response to every forwarded command carries
//! the balancer's current [`UsageRequest`], so a broker receives it with its next heartbeat. Neither direction needs a
//! connection from the controller to a broker.

use std::sync::OnceLock;

use protocol_codec::BrokerId;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::ControllerError;

/// The maximum number of calls that wait for the balancer. Further callers wait for space in the queue.
const CALLS_MAX: usize = 64;

/// A call to the balancer and the channel for its result. Both are JSON that only the balancer's crate interprets.
pub type BalancerCall = (String, oneshot::Sender<String>);

/// A request to every broker to report its disk usage once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRequest {
    /// Increases with each request. 0 requests nothing.
    pub round: u64,
    /// Whether the report includes the size of each replica.
    pub with_sizes: bool,
}

/// One node's end of the link.
#[derive(Debug, Default)]
pub struct BalancerLink {
    calls: OnceLock<mpsc::Sender<BalancerCall>>,
    usage_request: watch::Sender<UsageRequest>,
}

impl BalancerLink {
    /// Returns the calls that reach this node while it is the active controller. Only the first receiver gets any.
    pub fn serve(&self) -> mpsc::Receiver<BalancerCall> {
        let (sender, receiver) = mpsc::channel(CALLS_MAX);
        let _first = self.calls.set(sender);
        receiver
    }

    /// Sets the request that this node's broker follows, and that the active controller passes on to the others.
    pub fn set_usage_request(&self, request: UsageRequest) {
        self.usage_request
            .send_if_modified(|current| std::mem::replace(current, request) != request);
    }

    /// Returns the latest request.
    pub fn usage_request(&self) -> UsageRequest {
        *self.usage_request.borrow()
    }

    /// Subscribes to [`Self::usage_request`].
    pub fn watch_usage_request(&self) -> watch::Receiver<UsageRequest> {
        self.usage_request.subscribe()
    }

    /// Passes a call to the local balancer, which drops the call if this node is not the active controller.
    pub(crate) async fn call(
        &self,
        call: String,
        leader: Option<BrokerId>,
    ) -> Result<String, ControllerError> {
        let not_controller = || ControllerError::NotController { leader };
        let (sender, receiver) = oneshot::channel();
        let calls = self.calls.get().ok_or_else(not_controller)?;
        calls.send((call, sender)).await.map_err(|_| not_controller())?;
        receiver.await.map_err(|_| not_controller())
    }
}
