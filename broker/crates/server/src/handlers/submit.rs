//! How a handler asks the controller, with errors as Kafka's.

use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Resource, changes};
use controller::command::MutatingClient;
use controller::membership::VoterChange;
use controller::{ApiError, Command, Outcome};
use protocol_codec::{ErrorCode, StrBytes};

use crate::broker::Broker;
use crate::error_mapping::ToErrorCode;

/// Submits what a client asks for and waits for its outcome, however long the disk takes. What it has changed is
/// written down under his name. A request's `timeout_ms` does not count, as in Kafka once its controller has begun:
/// who is told of a timeout asks again for what has happened.
///
/// # Errors
/// Why the controller cannot decide.
pub(crate) async fn submit(
    broker: &Broker,
    context: &RequestContext,
    command: Command,
) -> Result<Outcome, ApiError> {
    let outcome = broker.controller().submit(command.clone()).await;
    let outcome = outcome.map_err(|error| ApiError::new(error.error_code(), error.to_string()))?;
    changes::note(context, &command, &outcome);
    Ok(outcome)
}

/// Submits a change that counts against the client's quota of mutations (KIP-599). From version
/// `refused_from` on the client knows that it may be refused. Returns for how long it is to be silent, too.
pub(super) async fn submit_charged(
    broker: &Broker,
    context: &RequestContext,
    refused_from: i16,
    command: Command,
) -> (Result<Outcome, ApiError>, i32) {
    let client = mutating_client(context, context.api_version >= refused_from);
    let command = client.charge(command, &broker.image().client_quotas);
    match submit(broker, context, command).await {
        Ok(Outcome::Throttled { outcome, throttle_ms }) => {
            (Ok(*outcome), i32::try_from(throttle_ms).unwrap_or(i32::MAX))
        }
        other => (other, 0),
    }
}

/// Who asks, for the controller's quotas.
pub(super) fn mutating_client(
    context: &RequestContext,
    understands_refusal: bool,
) -> MutatingClient {
    let user = context.connection.principal().name.clone();
    MutatingClient { user, client_id: Arc::from(&*context.client_id()), understands_refusal }
}

/// Has the voters of the metadata quorum changed, if the request means this cluster.
///
/// # Errors
/// Why they are as they were, or not yet as they shall be.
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
    match submit(broker, context, Command::ChangeVoters(change)).await? {
        Outcome::ChangeVoters(result) => result,
        other => Err(unexpected(&other)),
    }
}

/// The controller answered another command than it was asked: a bug, not a reason to panic.
pub(crate) fn unexpected(outcome: &Outcome) -> ApiError {
    tracing::error!(?outcome, "The controller returned an outcome that does not match the command");
    ApiError::bare(ErrorCode::UnknownServerError)
}

/// What is answered for something that the client may not do.
pub(super) fn denied(resource: Resource<'_>) -> ApiError {
    ApiError::new(resource.denied(), resource.denied_message())
}

/// A result as the two fields that answers have for it.
pub(super) fn code_and_message(result: Result<(), ApiError>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (ErrorCode::None.into(), None),
        Err(error) => (error.code.into(), error.message.map(StrBytes::from)),
    }
}
