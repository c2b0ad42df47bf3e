//! The Balancer API, which passes an operator's request to the balancer on the active controller.

use broker_client::json_api::balancer::BalancerRequest;
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_security::Operation;
use bytes::Bytes;
use controller::{ApiError, ControllerHandle};

/// The Balancer API of any broker.
#[derive(Debug)]
pub struct BalancerApi<'a>(pub &'a ControllerHandle);

impl JsonApi for BalancerApi<'_> {
    type Request = BalancerRequest;

    const GUARDS: &'static [BodyGuard] = &[BodyGuard::Describe];

    fn operation(request: &BalancerRequest) -> Option<Operation> {
        Some(if Self::change(request).is_some() { Operation::Alter } else { Operation::Describe })
    }

    fn change(request: &BalancerRequest) -> Option<String> {
        Some(match request {
            BalancerRequest::Status | BalancerRequest::Preview(_) => return None,
            BalancerRequest::Submit { moves, .. } => {
                format!("to reassign {} partition(s)", moves.len())
            }
            BalancerRequest::StartDrain { broker, .. } => format!("to drain broker {broker}"),
            BalancerRequest::CancelDrain { broker } => {
                format!("to cancel the drain of broker {broker}")
            }
            BalancerRequest::Cancel { .. } => "to cancel reassignments".to_owned(),
            BalancerRequest::SetMaintenance { broker, is_enabled } => {
                let action = if *is_enabled { "start" } else { "end" };
                format!("to {action} the maintenance mode of broker {broker}")
            }
            BalancerRequest::SetPaused(true) => "to pause the balancer".to_owned(),
            BalancerRequest::SetPaused(false) => "to resume the balancer".to_owned(),
        })
    }

    async fn execute(&self, _: &dyn Caller, request: BalancerRequest) -> Result<Bytes, ApiError> {
        crate::call::forward(self.0, request).await.map(Bytes::from)
    }
}
