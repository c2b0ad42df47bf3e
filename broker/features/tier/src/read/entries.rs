//! The contents of one pool of the cache, and its eviction policy. It performs no I/O and reads no clock.
//!
//! An entry is *queued* until it has memory, and then *downloading*. It is *unread* until a reader has finished with
//! it, and *held* while a response or another entry refers to it. Only entries that are neither unread nor held are
//! evicted, with the exceptions in [`Urgency`].
//!
//! Invariant: `used_bytes` exceeds the capacity only if one entry is larger than the pool, or larger than its estimate.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use node_common::fair_share::FairShare;
use protocol_codec::Uuid;
use storage::remote::ObjectId;
use tokio::time::Instant;

use super::error::RemoteReadError;

/// An unread entry counts as read after this long without a use, because its reader has probably stopped.
pub(super) const UNREAD_TIMEOUT: Duration = Duration::from_secs(10);

/// A waiting reader may take the memory of an entry that has been held for this long.
pub(super) const HELD_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory of an entry without its value: an upper bound for its nodes in both trees, its wakers and its task.
pub(super) const ENTRY_BYTES: u64 = 1 << 10;

/// Identifies a manifest, a footer or a block within its pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) partition: (Uuid, i32),
    pub(super) object: ObjectId,
    /// The index of a block, and otherwise 0.
    pub(super) index: usize,
}

/// Identifies the principal that pays for an entry of the cache. Offset lookups share the default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheOwner(pub(super) u64);

/// The maximum number of downloads that wait for the memory of one pool. A reader beyond its share is not woken, and
/// retries.
const QUEUED_MAX: usize = 8192;

/// A value in the cache.
pub(super) trait Cached: Debug + Send + Sync + 'static {
    /// Returns the heap memory of the value.
    fn bytes(&self) -> u64;

    /// Frees the memory of an evicted value that may still be held.
    fn revoke(&self) {}
}

/// Holds the manifest and the footer that are needed to find an entry, until the entry has been read.
pub(super) type Parents = Arc<dyn Debug + Send + Sync>;

/// Determines the entries that a download may evict. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Entries that are neither unread nor held.
    ReadAhead,
    /// Entries that have been held for [`HELD_TIMEOUT`], typically by a client that does not read its responses.
    Waiting,
    /// Unread entries of an owner that holds more than the download's owner would.
    OthersUnread,
    /// Held entries of such an owner.
    OthersHeld,
    /// All downloaded entries.
    Starved,
}

#[derive(Debug)]
pub(super) enum Stage<T> {
    Queued,
    Downloading,
    Loaded(Arc<T>),
    /// The object is missing or corrupt. `retry_at` is set when the first reader gets the error.
    Failed {
        error: RemoteReadError,
        retry_at: Option<Instant>,
    },
}

#[derive(Debug)]
pub(super) struct Entry<T> {
    /// The owner that requested the download, and later the last one that looked the value up.
    pub(super) owner: CacheOwner,
    pub(super) stage: Stage<T>,
    pub(super) bytes: u64,
    pub(super) used: Instant,
    /// `None` once the entry has been read.
    pub(super) unread: Option<Parents>,
    /// The readers that wait for the download.
    pub(super) wakers: Vec<Waker>,
}

impl<T> Entry<T> {
    /// Creates an unread entry without memory.
    pub(super) fn queued(owner: CacheOwner, parents: Parents, now: Instant) -> Self {
        Self {
            owner,
            stage: Stage::Queued,
            bytes: 0,
            used: now,
            unread: Some(parents),
            wakers: Vec::new(),
        }
    }

    /// Returns the lowest urgency that may evict this downloaded entry for `bytes` of `owner`.
    fn evicted_by(
        &self,
        (owner, bytes): (CacheOwner, u64),
        shares: &FairShare<CacheOwner>,
        now: Instant,
    ) -> Urgency {
        let is_held = matches!(&self.stage, Stage::Loaded(value) if Arc::strong_count(value) > 1);
        let theirs = shares.held(&self.owner) as u64;
        let ours = shares.held(&owner) as u64;
        if self.unread.is_none() && !is_held {
            // A smaller owner keeps its memory between two downloads, or it would have to wait for it each time.
            let is_kept = theirs + bytes < ours && now - self.used < UNREAD_TIMEOUT;
            if is_kept { Urgency::Starved } else { Urgency::ReadAhead }
        } else if now - self.used >= HELD_TIMEOUT {
            Urgency::Waiting
        } else if theirs > ours + bytes {
            if is_held { Urgency::OthersHeld } else { Urgency::OthersUnread }
        } else {
            Urgency::Starved
        }
    }
}

/// The entries of one pool. All accounting is in [`Entries::insert`] and [`Entries::remove`].
#[derive(Debug)]
pub(super) struct Entries<T> {
    entries: BTreeMap<Key, Entry<T>>,
    /// The downloaded entries that have been read, by their last use.
    read: BTreeSet<(Instant, Key)>,
    /// The downloaded entries that are unread, by their last use.
    unread: BTreeSet<(Instant, Key)>,
    pub(super) capacity_bytes: u64,
    pub(super) used_bytes: u64,
    /// The part of `used_bytes` that is unread or downloading.
    pub(super) unread_bytes: u64,
    /// The number of queued entries of each owner.
    pub(super) queued: FairShare<CacheOwner>,
    /// The part of `used_bytes` that each owner holds. One owner may fill the pool while no other needs it.
    shares: FairShare<CacheOwner>,
}

impl<T: Cached> Entries<T> {
    pub(super) fn new(capacity_bytes: u64) -> Self {
        Self {
            entries: BTreeMap::new(),
            read: BTreeSet::new(),
            unread: BTreeSet::new(),
            capacity_bytes,
            used_bytes: 0,
            unread_bytes: 0,
            queued: FairShare::new(QUEUED_MAX),
            shares: FairShare::new(usize::MAX),
        }
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Entry<T>> {
        self.entries.get(key)
    }

    /// Adds an entry. The key must be absent.
    pub(super) fn insert(&mut self, key: Key, entry: Entry<T>) {
        self.used_bytes += entry.bytes;
        self.unread_bytes += if entry.unread.is_some() { entry.bytes } else { 0 };
        self.queued.charge(&entry.owner, usize::from(matches!(entry.stage, Stage::Queued)));
        self.shares.charge(&entry.owner, entry.bytes as usize);
        if let Some(order) = self.order_of(&entry) {
            order.insert((entry.used, key));
        }
        self.entries.insert(key, entry);
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Entry<T>> {
        let entry = self.entries.remove(key)?;
        self.used_bytes -= entry.bytes;
        self.unread_bytes -= if entry.unread.is_some() { entry.bytes } else { 0 };
        self.queued.release(&entry.owner, usize::from(matches!(entry.stage, Stage::Queued)));
        self.shares.release(&entry.owner, entry.bytes as usize);
        if let Some(order) = self.order_of(&entry) {
            order.remove(&(entry.used, *key));
        }
        Some(entry)
    }

    /// Changes an entry. Returns `None` if it does not exist.
    pub(super) fn update<R>(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut Entry<T>) -> R,
    ) -> Option<R> {
        let mut entry = self.remove(key)?;
        let result = change(&mut entry);
        self.insert(*key, entry);
        Some(result)
    }

    fn order_of(&mut self, entry: &Entry<T>) -> Option<&mut BTreeSet<(Instant, Key)>> {
        match entry.stage {
            Stage::Queued | Stage::Downloading => None,
            _ if entry.unread.is_some() => Some(&mut self.unread),
            _ => Some(&mut self.read),
        }
    }

    /// Applies [`UNREAD_TIMEOUT`].
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(used, key)) = self.unread.first()
            && now - used >= UNREAD_TIMEOUT
        {
            self.update(&key, |entry| entry.unread = None);
        }
    }

    /// Returns the entries whose eviction frees `bytes`, or `None` if there are too few. More bytes than the capacity
    /// require an empty pool.
    pub(super) fn victims(
        &self,
        owner: CacheOwner,
        bytes: u64,
        urgency: Urgency,
        now: Instant,
    ) -> Option<Vec<Key>> {
        let excess = (self.used_bytes + bytes).saturating_sub(self.capacity_bytes);
        let mut missing = excess.min(self.used_bytes);
        let mut victims = Vec::new();
        let levels = [
            Urgency::ReadAhead,
            Urgency::Waiting,
            Urgency::OthersUnread,
            Urgency::OthersHeld,
            Urgency::Starved,
        ];
        for level in levels.into_iter().filter(|level| *level <= urgency) {
            let unread = self.unread.iter().take_while(|_| level > Urgency::Waiting);
            for (_, key) in self.read.iter().chain(unread) {
                if missing == 0 {
                    return Some(victims);
                }
                if let Some(entry) = self.get(key)
                    && entry.evicted_by((owner, bytes), &self.shares, now) == level
                {
                    missing = missing.saturating_sub(entry.bytes);
                    victims.push(*key);
                }
            }
        }
        (missing == 0).then_some(victims)
    }

    /// Removes the result of [`Entries::victims`] and frees its memory.
    pub(super) fn evict(&mut self, victims: &[Key]) {
        for key in victims {
            if let Some(Entry { stage: Stage::Loaded(value), .. }) = self.remove(key) {
                value.revoke();
            }
        }
    }
}
