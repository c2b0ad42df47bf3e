//! Creates, renews, expires and removes delegation tokens. A token never outlives its maximum lifetime.

use std::collections::BTreeSet;
use std::sync::Arc;

use node_common::fair_share::FairShare;
use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use super::random::SeededRandom;
use super::{Decide, Decision, DecisionContext, Flags};
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::security::DelegationToken;

/// The prefix of the principals that authenticate with SCRAM.
const USER_PREFIX: &str = "User:";

/// The credential with which the requester of a token authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequesterCredential {
    /// A SCRAM credential in the metadata, with Kafka's number for its mechanism.
    Scram(i8),
    /// A user in the JAAS configuration of a listener.
    Jaas,
    /// A certificate or an OAuth token. The cluster cannot detect when its user is deleted.
    #[default]
    External,
}

/// A change to the lifetime of a delegation token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenChange {
    /// Extends the token by `period_ms`.
    Renew {
        period_ms: i64,
    },
    /// Makes the token expire `period_ms` from now, to shorten its lifetime.
    Expire {
        period_ms: i64,
    },
    Remove,
}

/// A request to create a delegation token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateDelegationToken {
    pub owner: Arc<str>,
    pub requester: Arc<str>,
    pub renewers: Vec<Arc<str>>,
    /// The token cannot be renewed beyond this lifetime.
    pub max_lifetime_ms: i64,
    /// How long the token is valid unless it is renewed.
    pub expiry_time_ms: i64,
    pub requester_credential: RequesterCredential,
}

impl Decide for CreateDelegationToken {
    type Outcome = Result<DelegationToken, ApiError>;

    fn flags(&self) -> Flags {
        Flags::ACCESS
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        false
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        if let RequesterCredential::Scram(mechanism) = self.requester_credential {
            // A request that was in flight when its user was deleted must not leave a token behind.
            let user = self.requester.strip_prefix(USER_PREFIX);
            if user.and_then(|user| image.scram.get(user, mechanism)).is_none() {
                let code = ErrorCode::DelegationTokenRequestNotAllowed;
                return Err(ApiError::new(code, "The requester's SCRAM credential was deleted."));
            }
        }
        let now = context.now_ms;
        let lifetime_ms_max = context.rules.overrides().token_max_lifetime_ms.unwrap_or(i64::MAX);
        let max_timestamp_ms = now.saturating_add(self.max_lifetime_ms.min(lifetime_ms_max));
        let period_ms = limit_period(self.expiry_time_ms, context);
        let token = DelegationToken {
            token_id: SeededRandom::new(context.seed).topic_id().to_string().into(),
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issue_timestamp_ms: now,
            max_timestamp_ms,
            expiration_timestamp_ms: max_timestamp_ms.min(now.saturating_add(period_ms)),
            is_from_jaas_user: self.requester_credential == RequesterCredential::Jaas,
        };
        check_share(image, &token, context)?;
        out.push(MetadataRecord::DelegationToken(token.clone()));
        Ok(token)
    }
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

/// A request to renew, expire or remove a delegation token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDelegationToken {
    pub token_id: Arc<str>,
    pub requester: Arc<str>,
    pub change: TokenChange,
}

impl Decide for ChangeDelegationToken {
    type Outcome = Result<i64, ApiError>;

    fn flags(&self) -> Flags {
        Flags::ACCESS
    }

    /// Renews, expires or removes a token, and returns its new expiry timestamp.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let reject = |code| Err(ApiError::bare(code));
        let Some(token) = image.delegation_tokens.get(&self.token_id) else {
            return reject(ErrorCode::DelegationTokenNotFound);
        };
        let now = context.now_ms;
        let is_allowed = token.is_managed_by(&self.requester);
        let mismatch = (!is_allowed).then_some(ErrorCode::DelegationTokenOwnerMismatch);
        let expired = token.is_expired(now).then_some(ErrorCode::DelegationTokenExpired);
        // If both errors apply, the precedence matches Kafka's.
        let (rejection, period_ms) = match self.change {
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
}

/// Removes the delegation tokens that have expired both at `now_ms` and by the controller's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RemoveExpiredTokens {
    pub now_ms: i64,
}

impl Decide for RemoveExpiredTokens {
    type Outcome = usize;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    /// Removes the expired tokens and returns their number.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let now_ms = self.now_ms.min(context.now_ms);
        let expired = image.delegation_tokens.iter().filter(|token| token.is_expired(now_ms));
        let before = out.len();
        out.extend(expired.map(|token| MetadataRecord::RemoveDelegationToken {
            token_id: Arc::clone(&token.token_id),
        }));
        out.len() - before
    }
}
