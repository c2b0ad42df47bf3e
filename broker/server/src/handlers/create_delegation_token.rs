//! CreateDelegationToken: issues a time-limited token that authenticates its holder as the token's owner (KIP-48).

use std::sync::Arc;

use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::delegation_tokens::TokenSecret;
use broker_security::sasl::Credential;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{CreateDelegationToken, RequesterCredential};
use controller::image::security::DelegationToken;
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::principal::Principal;
use protocol_codec::messages::create_delegation_token::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::delegation_tokens::{allows_token_requests, error_timestamp};
use crate::handlers::submit::submit;
use broker_data_plane::broker::Broker;

/// The first version whose response includes the token requester.
const VERSION_WITH_REQUESTER: i16 = 3;

/// The largest accounted size of one token. It allows about 500 renewers with short names.
const TOKEN_BYTES_MAX: usize = 32 << 10;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let requester = context.connection.principal();
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => Principal {
            kind: request.owner_principal_type.as_deref().unwrap_or_default().into(),
            name: name.into(),
        },
    };
    let created = create(broker, context, &request, &owner).await;
    let mut response = Response {
        principal_type: StrBytes::from(&*owner.kind),
        principal_name: StrBytes::from(&*owner.name),
        ..Response::default()
    };
    if context.api_version >= VERSION_WITH_REQUESTER {
        response.token_requester_principal_type = StrBytes::from(&*requester.kind);
        response.token_requester_principal_name = StrBytes::from(&*requester.name);
    }
    match created {
        Ok((token, hmac)) => Response {
            issue_timestamp_ms: token.issue_timestamp_ms,
            expiry_timestamp_ms: token.expiration_timestamp_ms,
            max_timestamp_ms: token.max_timestamp_ms,
            token_id: StrBytes::from(&*token.token_id),
            hmac: hmac.into(),
            ..response
        },
        Err(error) => Response {
            error_code: error.code.into(),
            issue_timestamp_ms: error_timestamp(error.code),
            expiry_timestamp_ms: error_timestamp(error.code),
            max_timestamp_ms: error_timestamp(error.code),
            ..response
        },
    }
}

/// Creates the token and returns it with its HMAC.
async fn create(
    broker: &Broker,
    context: &RequestContext,
    request: &Request,
    owner: &Principal,
) -> Result<(DelegationToken, Vec<u8>), ApiError> {
    let rejected = |code| Err(ApiError::bare(code));
    let requester = context.connection.principal();
    let Some(requester_credential) = requester_credential(&context.connection) else {
        return rejected(ErrorCode::DelegationTokenRequestNotAllowed);
    };
    let owner_text = owner.to_string();
    let user = Resource::User(&owner_text);
    if owner != requester && !broker.allows(context, Operation::CreateTokens, user) {
        return rejected(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if request.renewers.iter().any(|renewer| *renewer.principal_type != *Principal::USER) {
        return rejected(ErrorCode::InvalidPrincipalType);
    }
    let config = broker.config();
    let Some(secret) = TokenSecret::from_config(&config) else {
        return rejected(ErrorCode::DelegationTokenAuthDisabled);
    };
    let max_lifetime_ms = config.sasl.delegation_tokens.max_lifetime_ms;
    let expiry_time_ms = config.sasl.delegation_tokens.expiry_time_ms;
    drop(config);
    let renewers = request.renewers.iter().map(|renewer| &*renewer.principal_name);
    let bytes = DelegationToken::size_of(renewers.chain([&*owner_text, &*requester.name]));
    if bytes > TOKEN_BYTES_MAX {
        let message = format!(
            "The token would take {bytes} bytes, but the limit is {TOKEN_BYTES_MAX}. Name fewer or shorter renewers."
        );
        return Err(log_rejection(context, ApiError::new(ErrorCode::PolicyViolation, message)));
    }
    let requested = Some(request.max_lifetime_ms).filter(|requested| *requested > 0);
    let renewers = request.renewers.iter().map(|renewer| &renewer.principal_name);
    let renewers = renewers.map(|name| Arc::from(Principal::user(name).to_string()));
    let command = CreateDelegationToken {
        owner: owner_text.into(),
        requester: requester.to_string().into(),
        renewers: renewers.collect(),
        max_lifetime_ms: requested.unwrap_or(max_lifetime_ms).min(max_lifetime_ms),
        expiry_time_ms,
        requester_credential,
    };
    let created = submit(broker, context, command).await?;
    let token = created.map_err(|error| log_rejection(context, error))?;
    let hmac = secret.hmac(&token.token_id);
    Ok((token, hmac))
}

/// Returns how the client authenticated, or `None` if it may not create tokens.
fn requester_credential(connection: &ConnectionInfo) -> Option<RequesterCredential> {
    if !allows_token_requests(connection) {
        return None;
    }
    let Some(exchange) = connection.exchange() else { return Some(RequesterCredential::External) };
    match exchange.lock().credential()? {
        Credential::Scram { mechanism, .. } => Some(RequesterCredential::Scram(*mechanism)),
        Credential::Configured { .. } => Some(RequesterCredential::Jaas),
        Credential::Bearer | Credential::Kerberos => Some(RequesterCredential::External),
        Credential::DelegationToken { .. } => None,
    }
}

/// Logs the reason for `error`, because the response has no field for a message.
fn log_rejection(context: &RequestContext, error: ApiError) -> ApiError {
    let principal = context.connection.principal();
    let client = Client { principal: principal.clone(), host: context.connection.peer.ip() };
    repeats::for_client(client, || {
        tracing::warn!("Rejected a CreateDelegationToken request of {principal}: {error}");
    });
    error
}
