//! DescribeDelegationToken: returns the tokens that the client owns, requested, may renew or is authorized to see.

use std::sync::Arc;

use broker_common::principal::Principal;
use broker_security::context::RequestContext;
use broker_security::delegation_tokens::TokenSecret;
use broker_security::{Operation, Resource};
use controller::image::security::DelegationToken;
use protocol_codec::messages::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribedDelegationToken, DescribedDelegationTokenRenewer,
    Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::broker::Broker;
use crate::handlers::delegation_tokens::may_ask;

/// The first version whose response includes the token requester.
const NAMES_REQUESTER: i16 = 3;

pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let refused = |code: ErrorCode| Response { error_code: code.into(), ..Response::default() };
    if !may_ask(&context.connection) {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let Some(secret) = TokenSecret::of(&broker.config()) else {
        return refused(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners: Option<Vec<String>> = request.owners.map(|owners| {
        let text = |owner: &DescribeDelegationTokenOwner| {
            format!("{}:{}", owner.principal_type, owner.principal_name)
        };
        owners.iter().map(text).collect()
    });
    let me = context.connection.principal().to_string();
    let image = broker.image();
    let is_wanted = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| concerns(token, owner)))
    };
    let shows = |token: &DelegationToken| {
        concerns(token, &me)
            || broker.shows(
                context,
                Operation::Describe,
                Resource::DelegationToken(&token.token_id),
            )
            || broker.shows(context, Operation::DescribeTokens, Resource::User(&token.owner))
    };
    let tokens = image.delegation_tokens.iter();
    let tokens = tokens.filter(|token| is_wanted(token) && shows(token));
    let tokens = tokens.map(|token| described(token, &secret, context.api_version)).collect();
    Response { tokens, ..Response::default() }
}

/// Returns whether `principal` is the token's owner, its requester or one of its renewers.
fn concerns(token: &DelegationToken, principal: &str) -> bool {
    let mut known = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
    known.any(|one| **one == *principal)
}

fn described(
    token: &DelegationToken,
    secret: &TokenSecret,
    version: i16,
) -> DescribedDelegationToken {
    let (principal_type, principal_name) = parts(&token.owner);
    let requester = (version >= NAMES_REQUESTER).then(|| parts(&token.requester));
    let (token_requester_principal_type, token_requester_principal_name) =
        requester.unwrap_or_default();
    let renewer = |renewer: &Arc<str>| {
        let (principal_type, principal_name) = parts(renewer);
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
fn parts(principal: &str) -> (StrBytes, StrBytes) {
    let Principal { kind, name } = Principal::parse_or_user(principal);
    (StrBytes::from(&*kind), StrBytes::from(&*name))
}
