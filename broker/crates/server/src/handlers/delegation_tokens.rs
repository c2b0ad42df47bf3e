//! What the four requests about delegation tokens have in common: who may send them, and how a token is changed.

use std::sync::Arc;

use broker_common::principal::Principal;
use broker_config::SecurityProtocol;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::delegation_tokens::TokenSecret;
use broker_security::{Operation, Resource};
use controller::command::{ChangeDelegationToken, TokenChange};
use controller::{ApiError, Command, Outcome};
use protocol_codec::ErrorCode;

use super::submit::{submit, unexpected};
use crate::broker::Broker;

/// Whether who sends requests by this connection may ask for tokens, or about them: he must have shown who he is,
/// and not by a token, or one that was stolen would never end.
pub(super) fn may_ask(connection: &ConnectionInfo) -> bool {
    match connection.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => *connection.principal() != Principal::anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
            !connection.is_by_delegation_token()
        }
    }
}

/// What a refusal has where a time would be: Kafka's brokers and controllers, which find different faults, say it
/// differently.
pub(super) fn no_time(refusal: ErrorCode) -> i64 {
    let is_brokers = [
        ErrorCode::DelegationTokenRequestNotAllowed,
        ErrorCode::DelegationTokenAuthorizationFailed,
        ErrorCode::InvalidPrincipalType,
    ]
    .contains(&refusal);
    if is_brokers { -1 } else { 0 }
}

/// Changes the token that a request shows the secret of; says when it expires then.
///
/// # Errors
/// Kafka's code.
pub(super) async fn change(
    broker: &Broker,
    context: &RequestContext,
    shown: &[u8],
    change: TokenChange,
) -> Result<i64, ApiError> {
    if !may_ask(&context.connection) {
        return Err(ApiError::bare(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let Some(secret) = TokenSecret::of(&broker.config()) else {
        return Err(ApiError::bare(ErrorCode::DelegationTokenAuthDisabled));
    };
    let image = broker.image();
    let Some(token) = secret.find(&image.delegation_tokens, shown) else {
        return Err(ApiError::bare(ErrorCode::DelegationTokenNotFound));
    };
    let mut requester: Arc<str> = context.connection.principal().to_string().into();
    // An administrator expires a token on behalf of its owner. The audit log still names the administrator.
    if !matches!(change, TokenChange::Renew { .. })
        && !token.is_managed_by(&requester)
        && broker.allows(context, Operation::Alter, Resource::Cluster)
    {
        requester = token.owner.clone();
    }
    let command = Command::ChangeDelegationToken(ChangeDelegationToken {
        token_id: token.token_id.clone(),
        requester,
        change,
    });
    match submit(broker, context, command).await? {
        Outcome::ChangeDelegationToken(result) => result,
        other => Err(unexpected(&other)),
    }
}
