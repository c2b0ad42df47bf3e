//! Incremental fetch sessions (KIP-227). The broker caches the partitions that a client fetches, so that requests and
//! responses contain only changes.
//!
//! A request takes its session out of the cache and returns it with the response, so no lock is held in between. A
//! concurrent request for the same session gets `INVALID_FETCH_SESSION_EPOCH`, so the fetches of a follower take turns.
//!
//! A session belongs to the principal that created it. Followers have a cache of their own, so consumers can neither
//! evict their sessions nor keep them from getting one.

mod session;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_config::FetchConfig;
use node_common::fair_cache::{CacheLimits, CacheUsage, FairCache, LRU_RESOLUTION_MS};
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use node_common::sharded::Sharded;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, StrBytes, Uuid};

use crate::fetch_tags::FollowerTags;
use crate::lock::{Mutex, rank};

pub use session::{CachedPartition, Cursor, FetchSession, SessionView};

/// The idle time after which a session can be evicted for a new one, as in Kafka.
const EVICTION_MS: i64 = 120_000;

/// Followers need one session per fetcher thread and about 300 bytes per replica, so no cluster reaches these limits.
const FOLLOWER_LIMITS: CacheLimits = CacheLimits {
    name: "follower_fetch_sessions",
    entries: 100_000,
    bytes: 1 << 30,
    idle_ms: EVICTION_MS,
    replaces_own: true,
    fix: "Check which clients have the ClusterAction permission.",
};

/// The most fetches that a follower has in flight on one connection: one for each request that a default producer has in
/// flight, and one for an acknowledgement. At this number, the leader responds at once.
pub const FOLLOWER_FETCHES_MAX: usize = 6;

/// The session epoch that requests a new session.
pub const INITIAL_EPOCH: i32 = 0;

/// The session epoch that requests no session, and closes an existing one.
pub const FINAL_EPOCH: i32 = -1;

/// All fetch sessions of this broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    consumers: Sessions,
    followers: Sessions,
    /// Whether a consumer has had a session above [`SMALL_SESSION_BYTES`]. Until then, a fetch needs only one lookup.
    has_large: AtomicBool,
}

/// A session up to this size counts as a part of the cost of the connection that uses it.
const SMALL_SESSION_BYTES: usize = 64 << 10;

/// The client that sends a fetch request.
#[derive(Clone, Copy, Debug)]
pub struct SessionOwner<'a> {
    pub principal: &'a Principal,
    /// Whether the client is a registered broker with the `ClusterAction` permission.
    pub is_follower: bool,
}

/// One cache. A fetch usually locks only the shard of its session.
///
/// Invariant: a slot is added and removed only together with its charge, under the lock of `charges`.
#[derive(Debug)]
struct Sessions {
    charges: Mutex<FairCache<i32, Charge>, rank::Partitions>,
    /// No session may be dropped under these locks, because that can drop a log.
    slots: Sharded<Mutex<HashMap<i32, Slot>>>,
}

#[derive(Debug)]
struct Charge {
    created_ms: i64,
    /// The [`Slot::bytes`] that the cache was charged.
    bytes: usize,
}

/// The memory of a slot in its table, which is at least about half full.
const SLOT_BYTES: usize = 2 * size_of::<(i32, Slot)>();

#[derive(Debug)]
struct Slot {
    owner: Principal,
    /// When the charge was last marked as used.
    used_ms: i64,
    /// The [`FetchSession::heap_bytes`] of the session when it was last returned.
    bytes: usize,
    /// `None` while a request is using the session.
    session: Option<FetchSession>,
}

/// Identifies a partition as the client does, by topic name or topic id. The name is copied because a session outlives
/// its request buffer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchKey {
    pub topic: StrBytes,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// The client's fetch offset and parameters for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub fetch_offset: Offset,
    pub max_bytes: i32,
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub log_start_offset: Option<Offset>,
    pub tags: FollowerTags,
}

/// The offsets last sent to the client for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

impl FetchSessionCache {
    /// Creates empty caches. The configured limits apply only to the sessions of consumers.
    pub fn new(config: &FetchConfig) -> Self {
        let consumers = Sessions::new(CacheLimits {
            name: "fetch_sessions",
            entries: config.max_incremental_fetch_session_cache_slots,
            bytes: config.session_cache_max_bytes,
            idle_ms: EVICTION_MS,
            replaces_own: false,
            fix: "Consumers without a session send full fetch requests. Raise \
                  max.incremental.fetch.session.cache.slots or barnabas.session.cache.max.bytes.",
        });
        let followers = Sessions::new(FOLLOWER_LIMITS);
        Self { consumers, followers, has_large: AtomicBool::new(false) }
    }

    fn of(&self, owner: SessionOwner<'_>) -> &Sessions {
        if owner.is_follower { &self.followers } else { &self.consumers }
    }

    /// Returns the use of the consumers' cache. The followers' cache is too large to fill up.
    pub fn usage(&self, now_ms: i64) -> CacheUsage {
        self.consumers.charges.lock().usage(now_ms)
    }

    /// Writes the metrics of both caches.
    pub fn collect(&self, out: &mut Exposition) {
        self.consumers.charges.lock().collect(out);
        self.followers.charges.lock().collect(out);
    }

    /// Returns whether a consumer may have a session above 64 KiB.
    #[inline]
    pub fn may_have_large_sessions(&self) -> bool {
        self.has_large.load(Ordering::Relaxed)
    }

    /// Returns the size of a consumer's session in bytes, or 0 if `principal` has no such session.
    pub fn session_bytes(&self, principal: &Principal, id: i32, now_ms: i64) -> usize {
        self.consumers.with_slot(principal, id, now_ms, |slot| slot.bytes).unwrap_or(0)
    }

    /// Ends a session, unless it belongs to another principal.
    pub fn remove(&self, owner: SessionOwner<'_>, id: i32) {
        let sessions = self.of(owner);
        sessions.remove(&mut sessions.charges.lock(), owner.principal, id);
    }

    /// Takes a session out of the cache for a request with this epoch. Return it with [`FetchSessionCache::put_back`].
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND` if the session is missing or belongs to another principal.
    /// `INVALID_FETCH_SESSION_EPOCH` or `FETCH_SESSION_TOPIC_ID_ERROR` if the request does not continue the session.
    pub fn take(
        &self,
        owner: SessionOwner<'_>,
        (id, epoch): (i32, i32),
        by_topic_ids: bool,
        now_ms: i64,
    ) -> Result<FetchSession, ErrorCode> {
        let take = |slot: &mut Slot| {
            let session = slot.session.as_ref().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
            if session.epoch != epoch {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
            if session.uses_topic_ids != by_topic_ids {
                return Err(ErrorCode::FetchSessionTopicIdError);
            }
            slot.session.take().ok_or(ErrorCode::InvalidFetchSessionEpoch)
        };
        let taken = self.of(owner).with_slot(owner.principal, id, now_ms, take);
        taken.unwrap_or(Err(ErrorCode::FetchSessionIdNotFound))
    }

    /// Returns a taken session to the cache. A session that has outgrown its principal's share ends.
    pub fn put_back(&self, owner: SessionOwner<'_>, session: FetchSession, now_ms: i64) {
        let id = session.id;
        let bytes = session.heap_bytes();
        if bytes > SMALL_SESSION_BYTES && !owner.is_follower && !self.may_have_large_sessions() {
            self.has_large.store(true, Ordering::Relaxed);
        }
        let sessions = self.of(owner);
        let mut session = Some(session);
        // The session may have been evicted or closed in the meantime.
        let is_resized = sessions.with_slot(owner.principal, id, now_ms, |slot| {
            std::mem::swap(&mut slot.session, &mut session);
            std::mem::replace(&mut slot.bytes, bytes) != bytes
        });
        if is_resized == Some(true) {
            sessions.recharge(owner.principal, id, now_ms);
        }
    }

    /// Stores `session` under a new ID and returns the ID. Returns 0 if the cache is full; the client then continues
    /// without a session.
    pub fn create(&self, owner: SessionOwner<'_>, mut session: FetchSession, now_ms: i64) -> i32 {
        session.shrink_to_fit();
        let Some(id) = self.of(owner).reserve(owner, session.heap_bytes(), now_ms) else {
            return 0;
        };
        session.id = id;
        session.epoch = INITIAL_EPOCH + 1;
        session.rebuild_index();
        self.put_back(owner, session, now_ms);
        id
    }
}

impl Sessions {
    fn new(limits: CacheLimits) -> Self {
        Self { charges: Mutex::new(FairCache::new(limits)), slots: Sharded::default() }
    }

    fn shard(&self, id: i32) -> &Mutex<HashMap<i32, Slot>> {
        self.slots.by_key(id.cast_unsigned() as usize)
    }

    /// Calls `act` with a slot and marks it as used. Returns `None` if it is missing or belongs to another principal.
    fn with_slot<T>(
        &self,
        principal: &Principal,
        id: i32,
        now_ms: i64,
        act: impl FnOnce(&mut Slot) -> T,
    ) -> Option<T> {
        let mut shard = self.shard(id).lock();
        let slot = shard.get_mut(&id).filter(|slot| slot.owner == *principal)?;
        let result = act(slot);
        if now_ms - slot.used_ms >= LRU_RESOLUTION_MS {
            slot.used_ms = now_ms;
            drop(shard);
            self.charges.lock().get_mut(principal, &id, now_ms);
        }
        Some(result)
    }

    /// Adds an empty slot for a session of `bytes`, and returns its ID. Returns `None` if the cache is full.
    fn reserve(&self, owner: SessionOwner<'_>, bytes: usize, now_ms: i64) -> Option<i32> {
        let principal = owner.principal;
        let mut charges = self.charges.lock();
        if owner.is_follower {
            // This cache is never full, so nothing else removes the sessions of followers that have restarted.
            self.discard(&charges.remove_idle(now_ms));
        }
        let id = loop {
            let id = (random_u32() >> 1).cast_signed();
            if id != 0 && charges.owner(&id).is_none() {
                break id;
            }
        };
        let charge = |charges: &mut FairCache<i32, Charge>| {
            let entry = (id, Charge { created_ms: now_ms, bytes });
            let admission = charges.insert(principal, entry, SLOT_BYTES + bytes, now_ms);
            self.discard(&admission.evicted);
            admission.is_granted
        };
        if !charge(&mut charges) {
            let smaller = find_smaller(&charges, principal, bytes, now_ms)?;
            self.remove(&mut charges, principal, smaller);
            if !charge(&mut charges) {
                return None;
            }
        }
        let slot = Slot { owner: principal.clone(), used_ms: now_ms, bytes, session: None };
        self.shard(id).lock().insert(id, slot);
        Some(id)
    }

    /// Charges the current size of a session, and ends the session if that does not fit.
    fn recharge(&self, principal: &Principal, id: i32, now_ms: i64) {
        let mut charges = self.charges.lock();
        // A later request may have changed the size again.
        let Some(bytes) = self.shard(id).lock().get(&id).map(|slot| slot.bytes) else { return };
        let admission = charges.resize(principal, &id, SLOT_BYTES + bytes, now_ms);
        self.discard(&admission.evicted);
        if !admission.is_granted {
            self.remove(&mut charges, principal, id);
        } else if let Some(charge) = charges.get_mut(principal, &id, now_ms) {
            charge.bytes = bytes;
        }
    }

    fn remove(&self, charges: &mut FairCache<i32, Charge>, principal: &Principal, id: i32) {
        if charges.remove(principal, &id).is_some() {
            self.discard(&[id]);
        }
    }

    /// Drops the slots whose charges the caller has removed.
    fn discard(&self, ids: &[i32]) {
        for id in ids {
            let slot = self.shard(*id).lock().remove(id);
            drop(slot);
        }
    }
}

/// Returns the next session epoch, which wraps around to 1.
#[inline]
pub fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// Returns the principal's smallest session that is smaller than `bytes` and not new. A larger session saves more work
/// (KIP-227).
fn find_smaller(
    charges: &FairCache<i32, Charge>,
    principal: &Principal,
    bytes: usize,
    now_ms: i64,
) -> Option<i32> {
    let candidates = charges.iter().filter(|(_, owner, charge)| {
        charge.bytes < bytes && now_ms - charge.created_ms > EVICTION_MS && *owner == principal
    });
    candidates.min_by_key(|(_, _, charge)| charge.bytes).map(|(id, _, _)| *id)
}

/// Returns a number that clients cannot guess.
fn random_u32() -> u32 {
    let random = storage::random_id::random_uuid().unwrap_or(Uuid::ONE);
    random.as_bytes().first_chunk().map_or(1, |bytes| u32::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::session::PARTITION_BYTES;
    use super::*;

    static ALICE: LazyLock<Principal> = LazyLock::new(|| Principal::user("alice"));

    fn consumer() -> SessionOwner<'static> {
        SessionOwner { principal: &ALICE, is_follower: false }
    }

    fn cache(slots: usize) -> FetchSessionCache {
        let mut cache = FetchSessionCache::new(&FetchConfig {
            fetch_max_bytes: 0,
            max_incremental_fetch_session_cache_slots: slots,
            session_cache_max_bytes: 1_000 * PARTITION_BYTES,
            share_partitions_max_bytes: 0,
        });
        cache.consumers.slots = Sharded::new(4);
        cache
    }

    /// Returns the number of sessions, after checking that each has both a slot and a charge.
    fn count(sessions: &Sessions) -> usize {
        let slots = sessions.slots.iter().map(|shard| shard.lock().len()).sum();
        assert_eq!(sessions.charges.lock().len(), slots);
        slots
    }

    fn session(partitions: i32) -> FetchSession {
        let mut session = FetchSession::default();
        for partition in 0..partitions {
            session.set(key(partition), fetch_position(i64::from(partition)));
        }
        session
    }

    fn key(partition: i32) -> FetchKey {
        FetchKey { topic: StrBytes::from("t"), topic_id: Uuid::ZERO, partition }
    }

    fn fetch_position(fetch_offset: i64) -> FetchPosition {
        FetchPosition {
            fetch_offset: Offset(fetch_offset),
            max_bytes: 1,
            current_leader_epoch: None,
            last_fetched_epoch: None,
            log_start_offset: None,
            tags: FollowerTags::default(),
        }
    }

    #[test]
    fn partitions_are_added_updated_and_removed() {
        let mut session = session(4);
        session.set(key(1), fetch_position(77));
        session.remove_all([key(0), key(9)]);
        session.start_after(1);
        session.refresh(SessionView::default());
        let mut found: Vec<_> =
            session.active().map(|e| (e.key.partition, e.position.fetch_offset.0)).collect();
        assert_eq!(found.len(), 3);
        assert_eq!(found[0].0, 2, "the partition after the served one comes first");
        found.sort_unstable();
        assert_eq!(found, [(1, 77), (2, 2), (3, 3)]);
    }

    #[test]
    fn epochs_and_ids_are_checked() {
        let cache = cache(10);
        let id = cache.create(consumer(), session(2), 0);
        assert_ne!(id, 0);
        let error = |id, epoch, ids| cache.take(consumer(), (id, epoch), ids, 0).err();
        assert_eq!(error(id ^ 1, 1, false), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(error(id, 2, false), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(error(id, 1, true), Some(ErrorCode::FetchSessionTopicIdError));
        let mut taken = cache.take(consumer(), (id, 1), false, 0).unwrap();
        assert_eq!(error(id, 1, false), Some(ErrorCode::InvalidFetchSessionEpoch));
        taken.epoch = next_epoch(taken.epoch);
        cache.put_back(consumer(), taken, 5);
        assert_eq!(cache.take(consumer(), (id, 2), false, 0).unwrap().active_count(), 2);
        assert_eq!(next_epoch(i32::MAX), 1);
    }

    #[test]
    fn session_size_is_bounded() {
        let cache = cache(10);
        let id = cache.create(consumer(), session(1), 0);
        let other = cache.create(consumer(), session(3), 0);
        let mut grown = cache.take(consumer(), (id, 1), false, 0).unwrap();
        for partition in 0..1_000 {
            grown
                .push(FetchKey { topic: StrBytes::default(), ..key(partition) }, fetch_position(0));
        }
        cache.put_back(consumer(), grown, 0);
        assert_eq!(
            cache.take(consumer(), (id, 1), false, 0).err(),
            Some(ErrorCode::FetchSessionIdNotFound)
        );
        assert!(cache.take(consumer(), (other, 1), false, 0).is_ok());
        assert_eq!(cache.create(consumer(), session(1_000), 0), 0);
        assert_eq!(count(&cache.consumers), 1);
    }

    #[test]
    fn full_caches_evict_idle_and_small_sessions_only() {
        let cache = cache(2);
        let small = cache.create(consumer(), session(1), 0);
        let large = cache.create(consumer(), session(5), 10_000);
        assert_eq!(
            cache.create(consumer(), session(3), 20_000),
            0,
            "no session is old enough to be evicted"
        );
        let third = cache.create(consumer(), session(7), 120_001);
        assert_ne!(third, 0, "the small session is idle and can be evicted");
        assert!(cache.take(consumer(), (small, 1), false, 0).is_err());

        let used = cache.take(consumer(), (large, 1), false, 0).unwrap();
        cache.put_back(consumer(), used, 130_500);
        let used = cache.take(consumer(), (third, 1), false, 0).unwrap();
        cache.put_back(consumer(), used, 240_500);
        // Both are in use and old, but neither is smaller than five.
        assert_eq!(cache.create(consumer(), session(5), 250_000), 0);
        assert_ne!(cache.create(consumer(), session(6), 250_000), 0);
        assert!(cache.take(consumer(), (large, 1), false, 0).is_err());
        assert_eq!(count(&cache.consumers), 2);
    }

    #[test]
    fn followers_get_a_session_when_the_cache_is_full() {
        let cache = cache(1);
        let follower = SessionOwner { is_follower: true, ..consumer() };
        assert_ne!(cache.create(consumer(), session(1), 0), 0);
        assert_eq!(cache.create(consumer(), session(1), 0), 0);
        let abandoned = cache.create(follower, session(2_000), 0);
        assert_ne!(abandoned, 0);
        assert!(cache.take(consumer(), (abandoned, 1), false, 0).is_err());
        let id = cache.create(follower, session(2_000), EVICTION_MS + 1);
        assert!(cache.take(follower, (id, 1), false, EVICTION_MS + 1).is_ok());
        assert_eq!(count(&cache.followers), 1);
    }

    #[test]
    fn a_session_in_use_can_be_evicted_but_not_taken_or_closed_by_another_principal() {
        let cache = cache(2);
        let bob = Principal::user("bob");
        let bob = SessionOwner { principal: &bob, is_follower: false };
        let oldest = cache.create(consumer(), session(1), 0);
        let in_use = cache.take(consumer(), (oldest, 1), false, 0).unwrap();
        cache.create(consumer(), session(1), 1);
        assert_eq!(
            cache.take(bob, (oldest, 1), false, 2).err(),
            Some(ErrorCode::FetchSessionIdNotFound)
        );
        cache.remove(bob, oldest);
        assert_eq!(count(&cache.consumers), 2);
        assert_ne!(cache.create(bob, session(1), 2), 0);
        cache.put_back(consumer(), in_use, 3);
        assert!(cache.take(consumer(), (oldest, 1), false, 3).is_err());
        assert_eq!(count(&cache.consumers), 2);
    }
}
