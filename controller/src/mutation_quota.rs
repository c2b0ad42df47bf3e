//! The controller mutation quota: how many partitions per second a client may create and delete (KIP-599).
//!
//! The active controller keeps a token bucket for each client that has a quota, so the quota applies across all
//! brokers. A command receives the bucket's tokens as a [`MutationBudget`] and returns the remainder, which keeps the
//! command a pure function. A new active controller starts with full buckets.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::client_quotas::{ClientQuotasImage, QuotaKey, QuotaScope};

/// Above this number of buckets, those that have refilled are dropped.
const PRUNE_THRESHOLD: usize = 1000;

/// The interval between scans for refilled buckets.
const PRUNE_INTERVAL_MS: u64 = 1000;

/// Above this number of buckets, new clients share one bucket per user. A client can invent IDs, but not users.
const BUCKETS_MAX: usize = 100_000;

/// Longer client IDs are stored as a hash.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// The client whose mutation quota a command is charged to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MutatingClient {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
    /// Whether the client supports `THROTTLING_QUOTA_EXCEEDED`. Requests of older clients succeed and are throttled.
    pub understands_rejection: bool,
}

/// The partition mutations that one request may still perform. It is unlimited for a client without a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MutationBudget {
    limit: Option<BudgetLimit>,
    /// The throttle time for the client, or 0 if its quota is not exhausted.
    pub throttle_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct BudgetLimit {
    tokens: f64,
    per_second: f64,
    is_strict: bool,
}

/// The token buckets of all clients that have a quota.
#[derive(Debug, Default)]
pub(crate) struct MutationBuckets {
    by_scope: HashMap<QuotaScope, TokenBucket>,
    pruned_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct TokenBucket {
    tokens: f64,
    updated_ms: i64,
    /// The time by which the bucket has refilled.
    full_ms: i64,
}

impl MutationBudget {
    /// Charges for `partitions` mutations. As in Kafka, any number is allowed until the quota is exhausted, and none
    /// after that.
    pub(crate) fn charge(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(limit) = &mut self.limit else { return Ok(()) };
        let is_rejected = limit.is_strict && limit.tokens < 0.0;
        if !is_rejected {
            limit.tokens -= partitions as f64;
        }
        if limit.tokens < 0.0 && (is_rejected || !limit.is_strict) {
            self.throttle_ms = (-limit.tokens / limit.per_second * 1000.0 + 0.5).floor() as i64;
        }
        if is_rejected {
            return Err(ApiError::bare(ErrorCode::ThrottlingQuotaExceeded));
        }
        Ok(())
    }
}

impl MutationBuckets {
    /// Returns a client's current budget and its quota scope. An idle client accumulates up to `burst_s` seconds of
    /// quota.
    pub(crate) fn budget(
        &mut self,
        quotas: &ClientQuotasImage,
        client: &MutatingClient,
        burst_s: f64,
        now_ms: i64,
    ) -> (MutationBudget, QuotaScope) {
        let key = QuotaKey::ControllerMutationRate;
        let Some(limit) = quotas.limit(key, &client.user, &client.client_id) else {
            return (MutationBudget::default(), QuotaScope::default());
        };
        let is_due = self.pruned_ms.abs_diff(now_ms) >= PRUNE_INTERVAL_MS;
        if is_due && self.by_scope.len() >= PRUNE_THRESHOLD {
            self.pruned_ms = now_ms;
            self.by_scope.retain(|_, bucket| bucket.full_ms > now_ms);
        }
        let own_scope = hash_long_client_id(limit.scope);
        let has_capacity =
            self.by_scope.len() < BUCKETS_MAX || self.by_scope.contains_key(&own_scope);
        let user_scope = || QuotaScope { user: client.user.clone(), ..QuotaScope::default() };
        let scope = if has_capacity { own_scope } else { user_scope() };
        let capacity = burst_s * limit.amount;
        let tokens = self.by_scope.get(&scope).map_or(capacity, |bucket| {
            let elapsed_ms = (now_ms - bucket.updated_ms).max(0);
            (bucket.tokens + limit.amount * elapsed_ms as f64 / 1000.0).min(capacity)
        });
        let is_strict = client.understands_rejection;
        let limit = BudgetLimit { tokens, per_second: limit.amount, is_strict };
        (MutationBudget { limit: Some(limit), throttle_ms: 0 }, scope)
    }

    /// Stores the tokens that remain after a command.
    pub(crate) fn store_remaining(
        &mut self,
        scope: QuotaScope,
        budget: &MutationBudget,
        burst_s: f64,
        now_ms: i64,
    ) {
        let Some(BudgetLimit { tokens, per_second, .. }) = budget.limit else { return };
        let missing_s = burst_s - tokens / per_second;
        let full_ms = now_ms.saturating_add((missing_s * 1000.0).ceil() as i64);
        self.by_scope.insert(scope, TokenBucket { tokens, updated_ms: now_ms, full_ms });
    }
}

fn hash_long_client_id(scope: QuotaScope) -> QuotaScope {
    if scope.client_id.len() <= CLIENT_ID_BYTES_MAX {
        return scope;
    }
    let mut hasher = DefaultHasher::new();
    scope.client_id.hash(&mut hasher);
    QuotaScope { client_id: format!("{:016x}", hasher.finish()).into(), ..scope }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::record::MetadataRecord;
    use crate::image::{LogPosition, MetadataImage, apply};

    fn quotas(per_second: f64) -> ClientQuotasImage {
        let entity = vec![("user".into(), Some("alice".into()))];
        let key = QuotaKey::ControllerMutationRate.name().into();
        let record = MetadataRecord::ClientQuota { entity, key, value: Some(per_second) };
        apply(&MetadataImage::default(), LogPosition::default(), &[record]).unwrap().client_quotas
    }

    fn client(user: &str, understands_rejection: bool) -> MutatingClient {
        MutatingClient { user: user.into(), client_id: "a".into(), understands_rejection }
    }

    /// Creates topics with these partition counts in one request. Returns which were rejected, and the throttle time.
    fn create(
        buckets: &mut MutationBuckets,
        client: &MutatingClient,
        partitions: &[usize],
        now_ms: i64,
    ) -> (Vec<bool>, i64) {
        let (mut budget, scope) = buckets.budget(&quotas(2.0), client, 11.0, now_ms);
        let rejected = partitions.iter().map(|count| budget.charge(*count).is_err()).collect();
        buckets.store_remaining(scope, &budget, 11.0, now_ms);
        (rejected, budget.throttle_ms)
    }

    #[test]
    fn exhausted_quota_rejects_until_refilled() {
        let mut buckets = MutationBuckets::default();
        let alice = client("alice", true);
        // The bucket holds 22 tokens. A mutation of any size is allowed while some remain.
        assert_eq!(create(&mut buckets, &alice, &[20, 10, 1], 0), (vec![false, false, true], 4000));
        assert_eq!(create(&mut buckets, &alice, &[1], 3999), (vec![true], 1));
        assert_eq!(create(&mut buckets, &alice, &[1], 4000), (vec![false], 0));
        assert_eq!(create(&mut buckets, &client("bob", true), &[1000, 1], 0).0, [false, false]);
        // An older client is throttled but not rejected.
        let old = client("alice", false);
        assert_eq!(create(&mut buckets, &old, &[1], 4000), (vec![false], 1000));
    }

    #[test]
    fn refilled_buckets_are_pruned() {
        let mut buckets = MutationBuckets::default();
        for id in 0..2 * PRUNE_THRESHOLD {
            let scope = QuotaScope { user: id.to_string().into(), ..QuotaScope::default() };
            let (budget, _) = buckets.budget(&quotas(2.0), &client("alice", true), 11.0, 0);
            buckets.store_remaining(scope, &budget, 11.0, 0);
        }
        create(&mut buckets, &client("alice", true), &[1], 1000);
        assert_eq!(buckets.by_scope.len(), 1);
    }

    #[test]
    fn invented_client_ids_do_not_affect_other_users() {
        let entity = vec![("client-id".into(), None), ("user".into(), None)];
        let key = QuotaKey::ControllerMutationRate.name().into();
        let record = MetadataRecord::ClientQuota { entity, key, value: Some(2.0) };
        let image = apply(&MetadataImage::default(), LogPosition::default(), &[record]).unwrap();
        let mut buckets = MutationBuckets::default();
        let mut creates = |user: &str, client_id: String| {
            let client = MutatingClient { client_id: client_id.into(), ..client(user, true) };
            let (mut budget, scope) = buckets.budget(&image.client_quotas, &client, 11.0, 0);
            let is_created = budget.charge(100).is_ok();
            buckets.store_remaining(scope, &budget, 11.0, 0);
            is_created
        };
        let long = "x".repeat(30_000);
        for id in 0..BUCKETS_MAX {
            assert!(creates("mallory", format!("{id}")));
        }
        assert_eq!(["new", &long].map(|id| creates("mallory", id.to_owned())), [true, false]);
        assert_eq!(["a", "b"].map(|id| creates("alice", id.to_owned())), [true, false]);
        assert!(buckets.by_scope.keys().all(|scope| scope.client_id.len() <= CLIENT_ID_BYTES_MAX));
    }

    #[test]
    fn long_client_ids_have_a_bucket_each() {
        let scope =
            |client_id: String| QuotaScope { user: "a".into(), client_id: client_id.into() };
        let [a, b] = ["a", "b"].map(|end| hash_long_client_id(scope("x".repeat(30_000) + end)));
        assert!(a != b && a.client_id.len() <= CLIENT_ID_BYTES_MAX);
        assert_eq!(hash_long_client_id(scope("a".to_owned())), scope("a".to_owned()));
    }
}
