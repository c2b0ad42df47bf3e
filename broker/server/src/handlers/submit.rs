//! Submits commands from handlers to the controller, and maps failures to Kafka errors.

use broker_replication::error_mapping::ToErrorCode;
use broker_security::changes::Logged;
use broker_security::context::RequestContext;
use broker_security::{Resource, changes};
use controller::ApiError;
use controller::command::{Charged, Throttled};
use controller::membership::VoterChange;
use protocol_codec::{ErrorCode, StrBytes};

use broker_data_plane::auto_topics::mutating_client;
use broker_data_plane::broker::Broker;

/// Submits a client's command, waits for its outcome and logs the change with the client's principal.
///
/// The request's `timeout_ms` is ignored, as in Kafka once the controller has started on it: a timeout would make the
/// client retry a change that has already happened.
///
/// # Errors
/// The controller could not process the command.
pub(crate) async fn submit<C: Logged>(
    broker: &Broker,
    context: &RequestContext,
    command: C,
) -> Result<C::Outcome, ApiError> {
    let outcome = broker.controller().submit(command.clone()).await;
    let outcome = outcome.map_err(|error| ApiError::new(error.error_code(), error.to_string()))?;
    changes::log_changes(context, &command.changes(&outcome));
    Ok(outcome)
}

/// Submits a command that counts against the client's mutation quota (KIP-599). From request version
/// `strict_quota_version` on, an exhausted quota rejects it. Also returns the throttle time in milliseconds.
pub(super) async fn submit_charged<C: Logged>(
    broker: &Broker,
    context: &RequestContext,
    strict_quota_version: i16,
    command: C,
) -> (Result<C::Outcome, ApiError>, i32) {
    let client = mutating_client(context, context.api_version >= strict_quota_version);
    match submit(broker, context, Charged { client: Some(client), command }).await {
        Ok(Throttled { outcome, throttle_ms }) => {
            (Ok(outcome), i32::try_from(throttle_ms).unwrap_or(i32::MAX))
        }
        Err(error) => (Err(error), 0),
    }
}

/// Changes the voters of the metadata quorum.
///
/// # Errors
/// The cluster id does not match, or the change was rejected or has not completed.
pub(super) async fn change_voters(
    broker: &Broker,
    context: &RequestContext,
    cluster_id: Option<&str>,
    change: VoterChange,
) -> Result<(), ApiError> {
    let own = broker.identity().cluster_id();
    if cluster_id.is_some_and(|given| own.is_none_or(|own| **own != *given)) {
        return Err(ApiError::bare(ErrorCode::InconsistentClusterId));
    }
    submit(broker, context, change).await?
}

/// Returns the authorization error for `resource`.
pub(super) fn denied(resource: Resource<'_>) -> ApiError {
    ApiError::new(resource.denied(), resource.denied_message())
}

/// Converts a result to the error code and error message fields of a response.
pub(super) fn code_and_message(result: Result<(), ApiError>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (ErrorCode::None.into(), None),
        Err(error) => (error.code.into(), error.message.map(StrBytes::from)),
    }
}
