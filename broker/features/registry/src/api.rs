//! The Registry API, which carries requests to the schema registry over the Kafka protocol.

use std::sync::Arc;

use broker_client::json_api::encode_body;
use broker_client::json_api::registry::{DISABLED, RegistryRequest};
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::ErrorCode;

use crate::Registry;
use crate::rest::MAX_BODY_BYTES;

/// The Registry API of any broker.
#[derive(Debug)]
pub struct RegistryApi<'a>(pub &'a Arc<Registry>);

impl JsonApi for RegistryApi<'_> {
    type Request = RegistryRequest;

    // Escaping can double the size of a REST body.
    const GUARDS: &'static [BodyGuard] =
        &[BodyGuard::ClientSize(2 * MAX_BODY_BYTES, "use a smaller schema")];

    fn operation(request: &RegistryRequest) -> Option<Operation> {
        matches!(request, RegistryRequest::Peer(_)).then_some(Operation::ClusterAction)
    }

    async fn execute(
        &self,
        caller: &dyn Caller,
        request: RegistryRequest,
    ) -> Result<Bytes, ApiError> {
        let registry = self.0;
        // Any client may learn that the registry is disabled.
        if !registry.is_enabled() && caller.pending_restore().is_none() {
            let message = "the schema registry is disabled; set barnabas.registry.listeners";
            return Err(ApiError::new(DISABLED, message));
        }
        let unavailable = |reason: String| ApiError::new(ErrorCode::LeaderNotAvailable, reason);
        match request {
            RegistryRequest::Rest(request) => {
                encode_body(&registry.handle(caller.context(), request).await)
            }
            RegistryRequest::Problem => {
                caller.authorize(Operation::Describe, Resource::Cluster)?;
                encode_body(&registry.problem().await.map_err(unavailable)?)
            }
            RegistryRequest::Unchecked { topic } => {
                let warnings = registry.unchecked(caller.context(), topic.as_deref()).await;
                encode_body(&warnings.map_err(unavailable)?)
            }
            RegistryRequest::WriteAccess { topics } => {
                caller.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
                let access = registry.write_access(caller.context(), topics).await;
                encode_body(&access.map_err(unavailable)?)
            }
            RegistryRequest::Peer(request) => {
                registry.serve_peer(request).await.map_err(unavailable)
            }
        }
    }
}
