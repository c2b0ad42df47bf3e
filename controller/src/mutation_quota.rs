//! The controller mutation quota: how many partitions per second a client may create and delete (KIP-599).
//!
//! The active controller keeps a token bucket for each client that has a quota, so the quota applies across all
//! brokers. A command receives the bucket's tokens as a [`MutationBudget`] and returns the remainder, which keeps the
//! command a pure function. A new active controller starts with full buckets.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use protocol_codec::ErrorCode;

use crate::command::MutatingClient;
use crate::error::ApiError;
use crate::image::client_quotas::{ClientQuotasImage, QuotaKey, Share};

/// Above this number of buckets, those that have refilled are dropped.
const BUCKETS_KEPT: usize = 1000;

/// The interval between scans for refilled buckets.
const TIDY_INTERVAL_MS: u64 = 1000;

/// Above this number of buckets, new clients share one bucket per user. A client can invent IDs, but not users.
const BUCKETS_MAX: usize = 100_000;

/// Longer client IDs are stored as a hash.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// The partition mutations that one request may still perform. It is unlimited for a client without a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Purse {
    limit: Option<PurseLimit>,
    /// The throttle time for the client, or 0 if its quota is not exhausted.
    pub throttle_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct PurseLimit {
    tokens: f64,
    per_second: f64,
    is_strict: bool,
}

/// The token buckets of all clients that have a quota.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    by_share: HashMap<Share, Bucket>,
    tidied_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    at_ms: i64,
    /// The time by which the bucket has refilled.
    full_ms: i64,
}

impl Purse {
    /// Charges for `partitions` mutations. As in Kafka, any number is allowed until the quota is exhausted, and none
    /// after that.
    pub(crate) fn pay(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(limit) = &mut self.limit else { return Ok(()) };
        let is_refused = limit.is_strict && limit.tokens < 0.0;
        if !is_refused {
            limit.tokens -= partitions as f64;
        }
        if limit.tokens < 0.0 && (is_refused || !limit.is_strict) {
            self.throttle_ms = (-limit.tokens / limit.per_second * 1000.0 + 0.5).floor() as i64;
        }
        if is_refused {
            return Err(ApiError::bare(ErrorCode::ThrottlingQuotaExceeded));
        }
        Ok(())
    }
}

impl Buckets {
    /// Returns a client's current budget and its quota scope. An idle client accumulates up to `burst_s` seconds of
    /// quota.
    pub(crate) fn purse(
        &mut self,
        quotas: &ClientQuotasImage,
        client: &MutatingClient,
        burst_s: f64,
        now_ms: i64,
    ) -> (Purse, Share) {
        let key = QuotaKey::ControllerMutationRate;
        let Some(limit) = quotas.limit(key, &client.user, &client.client_id) else {
            return (Purse::default(), Share::default());
        };
        let is_due = self.tidied_ms.abs_diff(now_ms) >= TIDY_INTERVAL_MS;
        if is_due && self.by_share.len() >= BUCKETS_KEPT {
            self.tidied_ms = now_ms;
            self.by_share.retain(|_, bucket| bucket.full_ms > now_ms);
        }
        let wanted = short(limit.share);
        let has_room = self.by_share.len() < BUCKETS_MAX || self.by_share.contains_key(&wanted);
        let of_user = || Share { user: client.user.clone(), ..Share::default() };
        let share = if has_room { wanted } else { of_user() };
        let most = burst_s * limit.amount;
        let tokens = self.by_share.get(&share).map_or(most, |bucket| {
            let elapsed_ms = (now_ms - bucket.at_ms).max(0);
            (bucket.tokens + limit.amount * elapsed_ms as f64 / 1000.0).min(most)
        });
        let is_strict = client.understands_refusal;
        let limit = PurseLimit { tokens, per_second: limit.amount, is_strict };
        (Purse { limit: Some(limit), throttle_ms: 0 }, share)
    }

    /// Stores the tokens that remain after a command.
    pub(crate) fn give_back(&mut self, share: Share, purse: &Purse, burst_s: f64, now_ms: i64) {
        let Some(PurseLimit { tokens, per_second, .. }) = purse.limit else { return };
        let missing_s = burst_s - tokens / per_second;
        let full_ms = now_ms.saturating_add((missing_s * 1000.0).ceil() as i64);
        self.by_share.insert(share, Bucket { tokens, at_ms: now_ms, full_ms });
    }
}

fn short(share: Share) -> Share {
    if share.client_id.len() <= CLIENT_ID_BYTES_MAX {
        return share;
    }
    let mut hasher = DefaultHasher::new();
    share.client_id.hash(&mut hasher);
    Share { client_id: format!("{:016x}", hasher.finish()).into(), ..share }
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

    fn client(user: &str, understands_refusal: bool) -> MutatingClient {
        MutatingClient { user: user.into(), client_id: "a".into(), understands_refusal }
    }

    /// Creates topics with these partition counts in one request. Returns which were rejected, and the throttle time.
    fn create(
        buckets: &mut Buckets,
        client: &MutatingClient,
        partitions: &[usize],
        now_ms: i64,
    ) -> (Vec<bool>, i64) {
        let (mut purse, share) = buckets.purse(&quotas(2.0), client, 11.0, now_ms);
        let refused = partitions.iter().map(|count| purse.pay(*count).is_err()).collect();
        buckets.give_back(share, &purse, 11.0, now_ms);
        (refused, purse.throttle_ms)
    }

    #[test]
    fn whoever_has_used_up_his_quota_is_refused_until_it_is_paid_back() {
        let (mut buckets, alice) = (Buckets::default(), client("alice", true));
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
    fn buckets_that_are_full_again_are_forgotten() {
        let mut buckets = Buckets::default();
        for id in 0..2 * BUCKETS_KEPT {
            let share = Share { user: id.to_string().into(), ..Share::default() };
            let (purse, _) = buckets.purse(&quotas(2.0), &client("alice", true), 11.0, 0);
            buckets.give_back(share, &purse, 11.0, 0);
        }
        create(&mut buckets, &client("alice", true), &[1], 1000);
        assert_eq!(buckets.by_share.len(), 1);
    }

    #[test]
    fn who_makes_up_client_ids_uses_up_no_quota_of_others() {
        let entity = vec![("client-id".into(), None), ("user".into(), None)];
        let key = QuotaKey::ControllerMutationRate.name().into();
        let record = MetadataRecord::ClientQuota { entity, key, value: Some(2.0) };
        let image = apply(&MetadataImage::default(), LogPosition::default(), &[record]).unwrap();
        let mut buckets = Buckets::default();
        let mut creates = |user: &str, client_id: String| {
            let client = MutatingClient { client_id: client_id.into(), ..client(user, true) };
            let (mut purse, share) = buckets.purse(&image.client_quotas, &client, 11.0, 0);
            let is_created = purse.pay(100).is_ok();
            buckets.give_back(share, &purse, 11.0, 0);
            is_created
        };
        let long = "x".repeat(30_000);
        for id in 0..BUCKETS_MAX {
            assert!(creates("mallory", format!("{id}")));
        }
        assert_eq!(["new", &long].map(|id| creates("mallory", id.to_owned())), [true, false]);
        assert_eq!(["a", "b"].map(|id| creates("alice", id.to_owned())), [true, false]);
        assert!(buckets.by_share.keys().all(|share| share.client_id.len() <= CLIENT_ID_BYTES_MAX));
    }

    #[test]
    fn long_client_ids_have_a_bucket_each() {
        let share = |client_id: String| Share { user: "a".into(), client_id: client_id.into() };
        let [a, b] = ["a", "b"].map(|end| short(share("x".repeat(30_000) + end)));
        assert!(a != b && a.client_id.len() <= CLIENT_ID_BYTES_MAX);
        assert_eq!(short(share("a".to_owned())), share("a".to_owned()));
    }
}
