//! Code shared by the four delegation token APIs: which connections may use them, and renewing or expiring a token.

use std::sync::Arc;

use broker_config::SecurityProtocol;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::delegation_tokens::TokenSecret;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{ChangeDelegationToken, TokenChange};
use node_common::principal::Principal;
use protocol_codec::ErrorCode;

use super::submit::submit;
use broker_data_plane::broker::Broker;

/// Returns whether this connection may send delegation token requests. The client must be authenticated, and not with a
/// token: otherwise a stolen token could be extended forever.
pub(super) fn allows_token_requests(connection: &ConnectionInfo) -> bool {
    match connection.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => *connection.principal() != Principal::anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
            !connection.uses_delegation_token()
        }
    }
}

/// Returns the timestamp for an error response. Kafka uses -1 for errors that its broker detects and 0 for errors that
/// its controller detects.
pub(super) fn error_timestamp(error: ErrorCode) -> i64 {
    let is_broker_error = [
        ErrorCode::DelegationTokenRequestNotAllowed,
        ErrorCode::DelegationTokenAuthorizationFailed,
        ErrorCode::InvalidPrincipalType,
    ]
    .contains(&error);
    if is_broker_error { -1 } else { 0 }
}

/// Renews or expires the token with the given HMAC. Returns its new expiry timestamp.
///
/// # Errors
/// The connection may not use token APIs, tokens are disabled, the token is unknown, or the controller rejects it.
pub(super) async fn change(
    broker: &Broker,
    context: &RequestContext,
    hmac: &[u8],
    change: TokenChange,
) -> Result<i64, ApiError> {
    if !allows_token_requests(&context.connection) {
        return Err(ApiError::bare(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let Some(secret) = TokenSecret::from_config(&broker.config()) else {
        return Err(ApiError::bare(ErrorCode::DelegationTokenAuthDisabled));
    };
    let image = broker.image();
    let index = broker.authenticator().tokens();
    let Some(token) = index.find(&secret, &image.delegation_tokens, hmac) else {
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
    let command = ChangeDelegationToken { token_id: token.token_id.clone(), requester, change };
    submit(broker, context, command).await?
}
