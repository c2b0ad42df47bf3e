//! Creates, renews, expires and removes delegation tokens. A token never outlives its maximum lifetime.

use std::collections::BTreeSet;
use std::sync::Arc;

use node_common::fair_share::FairShare;
use protocol_codec::ErrorCode;

use super::DecisionContext;
use super::random::SeededRandom;
use crate::command::{
    ChangeDelegationToken, CreateDelegationToken, RequesterCredential, TokenChange,
};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::security::{DelegationToken, JAAS_TOKEN_PREFIX};

/// The prefix of the principals that authenticate with SCRAM.
const USER_PREFIX: &str = "User:";

pub(super) fn create(
    image: &MetadataImage,
    request: &CreateDelegationToken,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<DelegationToken, ApiError> {
    let prefix = match request.requester_credential {
        RequesterCredential::Scram(mechanism) => {
            // A request that was in flight when its user was deleted must not leave a token behind.
            let user = request.requester.strip_prefix(USER_PREFIX);
            if user.and_then(|user| image.scram.get(user, mechanism)).is_none() {
                let code = ErrorCode::DelegationTokenRequestNotAllowed;
                return Err(ApiError::new(code, "The requester's SCRAM credential was deleted."));
            }
            ""
        }
        RequesterCredential::Jaas => JAAS_TOKEN_PREFIX,
        RequesterCredential::External => "",
    };
    let now = context.now_ms;
    let lifetime_ms_max = context.rules.overrides().token_max_lifetime_ms.unwrap_or(i64::MAX);
    let max_timestamp_ms = now.saturating_add(request.max_lifetime_ms.min(lifetime_ms_max));
    let period_ms = limit_period(request.expiry_time_ms, context);
    let token = DelegationToken {
        token_id: format!("{prefix}{}", SeededRandom::new(context.seed).topic_id()).into(),
        owner: request.owner.clone(),
        requester: request.requester.clone(),
        renewers: request.renewers.clone(),
        issue_timestamp_ms: now,
        max_timestamp_ms,
        expiration_timestamp_ms: max_timestamp_ms.min(now.saturating_add(period_ms)),
    };
    check_share(image, &token, context)?;
    out.push(MetadataRecord::DelegationToken(token.clone()));
    Ok(token)
}

/// Caps the time until the next renewal at the controller's `delegation.token.expiry.time.ms`.
fn limit_period(period_ms: i64, context: &DecisionContext<'_>) -> i64 {
    period_ms.min(context.rules.overrides().token_expiry_time_ms.unwrap_or(i64::MAX))
}

/// Checks that `token` fits into its requester's share. Charging the owner instead would give a principal with
/// `CreateTokens` a new share for each name that it makes up.
fn check_share(
    image: &MetadataImage,
    token: &DelegationToken,
    context: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    let held = image.delegation_tokens.bytes_of(&token.requester);
    let mut share = FairShare::new(context.rules.metadata_limits().delegation_token_bytes);
    share.charge(&"requester", held);
    share.charge(&"others", image.delegation_tokens.bytes() - held);
    share.check(&"requester", token.size()).map_err(|exceeded| {
        let message = format!(
            "Too many delegation tokens: {exceeded}. Expire unused tokens, or raise \
             barnabas.metadata.max.delegation.token.bytes on the controllers."
        );
        ApiError::new(ErrorCode::PolicyViolation, message)
    })
}

/// Removes the tokens that the deleted SCRAM `users` own or requested. A requester also knows the token's secret.
pub(super) fn remove_for_users(
    image: &MetadataImage,
    users: &BTreeSet<&str>,
    out: &mut Vec<MetadataRecord>,
) {
    let is_deleted = |principal: &str| {
        principal.strip_prefix(USER_PREFIX).is_some_and(|user| users.contains(user))
    };
    for token in image.delegation_tokens.iter() {
        if is_deleted(&token.owner) || is_deleted(&token.requester) {
            out.push(MetadataRecord::RemoveDelegationToken { token_id: token.token_id.clone() });
        }
    }
}

/// Renews, expires or removes a token, and returns its new expiry timestamp.
pub(super) fn change(
    image: &MetadataImage,
    request: &ChangeDelegationToken,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<i64, ApiError> {
    let reject = |code| Err(ApiError::bare(code));
    let Some(token) = image.delegation_tokens.get(&request.token_id) else {
        return reject(ErrorCode::DelegationTokenNotFound);
    };
    let now = context.now_ms;
    let is_allowed = token.is_managed_by(&request.requester);
    let mismatch = (!is_allowed).then_some(ErrorCode::DelegationTokenOwnerMismatch);
    let expired = token.is_expired(now).then_some(ErrorCode::DelegationTokenExpired);
    // If both errors apply, the precedence matches Kafka's.
    let (rejection, period_ms) = match request.change {
        TokenChange::Renew { period_ms } => {
            (expired.or(mismatch), Some(limit_period(period_ms, context)))
        }
        TokenChange::Expire { period_ms } => (mismatch.or(expired), Some(period_ms)),
        TokenChange::Remove => (mismatch, None),
    };
    if let Some(code) = rejection {
        return reject(code);
    }
    let Some(period_ms) = period_ms else {
        out.push(MetadataRecord::RemoveDelegationToken { token_id: token.token_id.clone() });
        return Ok(now);
    };
    let expiration_timestamp_ms = token.max_timestamp_ms.min(now.saturating_add(period_ms));
    out.push(MetadataRecord::DelegationToken(DelegationToken {
        expiration_timestamp_ms,
        ..DelegationToken::clone(token)
    }));
    Ok(expiration_timestamp_ms)
}

/// Removes the expired tokens and returns their number.
pub(super) fn remove_expired(
    image: &MetadataImage,
    now_ms: i64,
    out: &mut Vec<MetadataRecord>,
) -> usize {
    let expired = image.delegation_tokens.iter().filter(|token| token.is_expired(now_ms));
    let before = out.len();
    out.extend(expired.map(|token| MetadataRecord::RemoveDelegationToken {
        token_id: Arc::clone(&token.token_id),
    }));
    out.len() - before
}
