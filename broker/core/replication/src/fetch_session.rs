//! Incremental fetch sessions (KIP-227). The broker caches the partitions that a client fetches, so that requests and
//! responses contain only changes.
//!
//! A request takes its session out of the cache and returns it with the response, so no lock is held in between. A
//! concurrent request for the same session gets `INVALID_FETCH_SESSION_EPOCH`, so the fetches of a follower take turns.
//!
//! A session belongs to the principal that created it. Followers have a cache of their own, so consumers can neither
//! evict their sessions nor keep them from getting one.

mod session;

use std::sync::atomic::{AtomicBool, Ordering};

use broker_config::FetchConfig;
use node_common::fair_cache::{CacheLimits, CacheUsage, FairCache};
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, StrBytes, Uuid};

use crate::fetch_tags::FollowerTags;
use crate::lock::{Mutex, MutexGuard, rank};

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
    consumers: Mutex<FairCache<i32, Slot>, rank::Partitions>,
    followers: Mutex<FairCache<i32, Slot>, rank::Partitions>,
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

#[derive(Debug)]
struct Slot {
    created_ms: i64,
    /// The [`FetchSession::heap_bytes`] that the cache was charged.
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
        let consumers = FairCache::new(CacheLimits {
            name: "fetch_sessions",
            entries: config.max_incremental_fetch_session_cache_slots,
            bytes: config.session_cache_max_bytes,
            idle_ms: EVICTION_MS,
            replaces_own: false,
            fix: "Consumers without a session send full fetch requests. Raise \
                  max.incremental.fetch.session.cache.slots or barnabas.session.cache.max.bytes.",
        });
        let followers = FairCache::new(FOLLOWER_LIMITS);
        Self {
            consumers: Mutex::new(consumers),
            followers: Mutex::new(followers),
            has_large: AtomicBool::new(false),
        }
    }

    fn lock(
        &self,
        owner: SessionOwner<'_>,
    ) -> MutexGuard<'_, FairCache<i32, Slot>, rank::Partitions> {
        if owner.is_follower { self.followers.lock() } else { self.consumers.lock() }
    }

    /// Returns the use of the consumers' cache. The followers' cache is too large to fill up.
    pub fn usage(&self, now_ms: i64) -> CacheUsage {
        self.consumers.lock().usage(now_ms)
    }

    /// Writes the metrics of both caches.
    pub fn collect(&self, out: &mut Exposition) {
        self.consumers.lock().collect(out);
        self.followers.lock().collect(out);
    }

    /// Returns whether a consumer may have a session above 64 KiB.
    #[inline]
    pub fn may_have_large_sessions(&self) -> bool {
        self.has_large.load(Ordering::Relaxed)
    }

    /// Returns the size of a consumer's session in bytes, or 0 if `principal` has no such session.
    pub fn session_bytes(&self, principal: &Principal, id: i32, now_ms: i64) -> usize {
        self.consumers.lock().get_mut(principal, &id, now_ms).map_or(0, |slot| slot.bytes)
    }

    /// Ends a session, unless it belongs to another principal.
    pub fn remove(&self, owner: SessionOwner<'_>, id: i32) {
        self.lock(owner).remove(owner.principal, &id);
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
        let mut sessions = self.lock(owner);
        let slot = sessions.get_mut(owner.principal, &id, now_ms);
        let slot = slot.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let session = slot.session.as_ref().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != by_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        slot.session.take().ok_or(ErrorCode::InvalidFetchSessionEpoch)
    }

    /// Returns a taken session to the cache. A session that has outgrown its principal's share ends.
    pub fn put_back(&self, owner: SessionOwner<'_>, session: FetchSession, now_ms: i64) {
        let id = session.id;
        let bytes = session.heap_bytes();
        if bytes > SMALL_SESSION_BYTES && !owner.is_follower {
            self.has_large.store(true, Ordering::Relaxed);
        }
        let mut sessions = self.lock(owner);
        // The session may have been evicted or closed in the meantime.
        let Some(slot) = sessions.get_mut(owner.principal, &id, now_ms) else { return };
        slot.session = Some(session);
        if std::mem::replace(&mut slot.bytes, bytes) != bytes
            && !sessions.resize(owner.principal, &id, bytes, now_ms).is_granted
        {
            sessions.remove(owner.principal, &id);
        }
    }

    /// Stores `session` under a new ID and returns the ID. Returns 0 if the cache is full; the client then continues
    /// without a session.
    pub fn create(&self, owner: SessionOwner<'_>, mut session: FetchSession, now_ms: i64) -> i32 {
        session.shrink_to_fit();
        let bytes = session.heap_bytes();
        let mut sessions = self.lock(owner);
        if owner.is_follower {
            // This cache is never full, so nothing else removes the sessions of followers that have restarted.
            sessions.remove_idle(now_ms);
        }
        let id = loop {
            let id = (random_u32() >> 1).cast_signed();
            if id != 0 && sessions.owner(&id).is_none() {
                break id;
            }
        };
        let reserve = |sessions: &mut FairCache<i32, Slot>| {
            let slot = Slot { created_ms: now_ms, bytes, session: None };
            sessions.insert(owner.principal, (id, slot), bytes, now_ms).is_granted
        };
        let is_reserved = reserve(&mut sessions)
            || evict_smaller(&mut sessions, owner.principal, bytes, now_ms)
                && reserve(&mut sessions);
        drop(sessions);
        if !is_reserved {
            return 0;
        }
        session.id = id;
        session.epoch = INITIAL_EPOCH + 1;
        session.rebuild_index();
        self.put_back(owner, session, now_ms);
        id
    }
}

/// Returns the next session epoch, which wraps around to 1.
#[inline]
pub fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// Evicts the principal's smallest session that is smaller than `bytes` and not new, and returns whether there was one.
/// A larger session saves more work (KIP-227).
fn evict_smaller(
    sessions: &mut FairCache<i32, Slot>,
    principal: &Principal,
    bytes: usize,
    now_ms: i64,
) -> bool {
    let candidates = sessions.iter().filter(|(_, owner, slot)| {
        slot.bytes < bytes && now_ms - slot.created_ms > EVICTION_MS && *owner == principal
    });
    let smallest = candidates.min_by_key(|(_, _, slot)| slot.bytes).map(|(id, _, _)| *id);
    smallest.is_some_and(|id| sessions.remove(principal, &id).is_some())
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
        FetchSessionCache::new(&FetchConfig {
            fetch_max_bytes: 0,
            max_incremental_fetch_session_cache_slots: slots,
            session_cache_max_bytes: 1_000 * PARTITION_BYTES,
            share_partitions_max_bytes: 0,
        })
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
        assert_eq!(cache.followers.lock().len(), 1);
    }
}
