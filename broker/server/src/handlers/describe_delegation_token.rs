//! DescribeDelegationToken: returns the tokens that the client owns, requested, may renew or is authorized to see.

use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::delegation_tokens::TokenSecret;
use broker_security::{Operation, Resource};
use controller::image::security::DelegationToken;
use node_common::principal::Principal;
use protocol_codec::messages::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribedDelegationToken, DescribedDelegationTokenRenewer,
    Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::delegation_tokens::allows_token_requests;
use broker_data_plane::broker::Broker;

/// The first version whose response includes the token requester.
const VERSION_WITH_REQUESTER: i16 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let rejected = |code: ErrorCode| Response { error_code: code.into(), ..Response::default() };
    if !allows_token_requests(&context.connection) {
        return rejected(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let Some(secret) = TokenSecret::from_config(&broker.config()) else {
        return rejected(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners: Option<Vec<String>> = request.owners.map(|owners| {
        let text = |owner: &DescribeDelegationTokenOwner| {
            format!("{}:{}", owner.principal_type, owner.principal_name)
        };
        owners.iter().map(text).collect()
    });
    let principal = context.connection.principal().to_string();
    let image = broker.image();
    let is_requested = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| involves(token, owner)))
    };
    let is_visible = |token: &DelegationToken| {
        involves(token, &principal)
            || broker.is_visible(
                context,
                Operation::Describe,
                Resource::DelegationToken(&token.token_id),
            )
            || broker.is_visible(context, Operation::DescribeTokens, Resource::User(&token.owner))
    };
    let tokens = image.delegation_tokens.iter();
    let tokens = tokens.filter(|token| is_requested(token) && is_visible(token));
    let tokens = tokens.map(|token| described(token, &secret, context.api_version)).collect();
    Response { tokens, ..Response::default() }
}

/// Returns whether `principal` is the token's owner, its requester or one of its renewers.
fn involves(token: &DelegationToken, principal: &str) -> bool {
    let mut principals = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
    principals.any(|candidate| **candidate == *principal)
}

fn described(
    token: &DelegationToken,
    secret: &TokenSecret,
    version: i16,
) -> DescribedDelegationToken {
    let (principal_type, principal_name) = split_principal(&token.owner);
    let requester = (version >= VERSION_WITH_REQUESTER).then(|| split_principal(&token.requester));
    let (token_requester_principal_type, token_requester_principal_name) =
        requester.unwrap_or_default();
    let renewer = |renewer: &Arc<str>| {
        let (principal_type, principal_name) = split_principal(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    };
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp_ms,
        expiry_timestamp: token.expiration_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        token_id: StrBytes::from(&*token.token_id),
        hmac: secret.hmac(&token.token_id).into(),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}

/// Splits a principal into its type and name.
fn split_principal(principal: &str) -> (StrBytes, StrBytes) {
    let Principal { kind, name } = Principal::parse_or_user(principal);
    (StrBytes::from(&*kind), StrBytes::from(&*name))
}
