//! UnregisterController: removes the endpoint of a decommissioned controller.

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::{Decide, Decision, Flags};
use crate::error::ApiError;
use crate::image::controllers::ControllerRegistration;
use crate::image::record::MetadataRecord;

/// Removes the endpoint of a controller that is not a voter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnregisterController {
    pub controller_id: BrokerId,
}

impl Decide for UnregisterController {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    /// Removes the endpoint but keeps the voter override, so that a removed voter does not rejoin if it starts again.
    ///
    /// Unlike Kafka, this rejects a voter, because the other nodes may know its address only from the registration.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { controller_id } = *self;
        if controller_id == context.node_id {
            let message = "Controller cannot unregister itself while it is active.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        let mut voters = image.voters.voters.iter().chain(&image.voters.outgoing);
        if voters.any(|voter| voter.node_id == controller_id) {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!(
                    "Controller {controller_id} is a voter of the metadata quorum. Run barnabas \
                     cluster remove-controller {controller_id} first."
                ),
            ));
        }
        let registered = image.controllers.get(controller_id);
        let Some(registered) = registered.filter(|controller| controller.endpoint.is_some()) else {
            return Err(ApiError::new(
                ErrorCode::ControllerIdNotRegistered,
                format!("Controller ID {controller_id} is not currently registered."),
            ));
        };
        let unregistered = ControllerRegistration { endpoint: None, ..registered.clone() };
        out.push(MetadataRecord::RegisterController(unregistered));
        Ok(())
    }
}
