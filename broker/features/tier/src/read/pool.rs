//! One pool of the cache: its entries, and each owner's FIFO queue of the downloads that wait for its memory.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::entries::{
    CacheOwner, Cached, ENTRY_BYTES, Entries, Entry, Key, Parents, Stage, Urgency,
};
use super::error::RemoteReadError;

/// The resolution of the timeouts of a pool.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// A queued download is cancelled after this long without a reader.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(3);

/// The first download in the queue may evict any entry after this long. It exceeds `HELD_TIMEOUT`, so it applies only
/// if clients keep using entries without ever finishing them.
pub(super) const STARVED_TIMEOUT: Duration = Duration::from_secs(45);

/// How long the error of a missing or corrupt object is returned before the object is downloaded again.
const ERROR_LIFETIME: Duration = Duration::from_secs(1);

/// The cached values of one kind, within a memory limit.
#[derive(Debug)]
pub(super) struct Pool<T> {
    entries: Mutex<Entries<T>>,
    /// Held by the first download of each owner that waits for memory.
    queues: Mutex<BTreeMap<CacheOwner, Weak<tokio::sync::Mutex<()>>>>,
    /// Held during each attempt to reserve memory, and by a starved download until it has succeeded.
    turn: tokio::sync::Mutex<()>,
    /// Notified when memory may have become available.
    released: Arc<Notify>,
}

/// A value that stays in the cache, and in its budget, until the last clone is dropped.
#[derive(Debug)]
pub(super) struct Held<T> {
    value: Arc<T>,
    /// Declared after `value`, so that the notification follows the release.
    released: NotifyOnDrop,
}

#[derive(Clone, Debug)]
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T> Clone for Held<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), released: self.released.clone() }
    }
}

impl<T> Deref for Held<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// The duty to download one entry. Dropping it removes the entry and wakes its readers, which then retry.
#[derive(Debug)]
pub(super) struct Ticket<T: Cached> {
    pool: Arc<Pool<T>>,
    key: Key,
    owner: CacheOwner,
    outcome: Option<Result<T, RemoteReadError>>,
}

/// The result of a lookup. `Pending` means that the waker is woken when the download ends.
pub(super) type Found<T> = Poll<Result<Held<T>, RemoteReadError>>;

impl<T: Cached> Pool<T> {
    pub(super) fn new(capacity_bytes: u64) -> Arc<Self> {
        let entries = Mutex::new(Entries::new(capacity_bytes));
        Arc::new(Self {
            entries,
            queues: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            released: Arc::default(),
        })
    }

    fn queue_of(&self, owner: CacheOwner) -> Arc<tokio::sync::Mutex<()>> {
        let mut queues = self.queues.lock();
        if let Some(queue) = queues.get(&owner).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(tokio::sync::Mutex::new(()));
        queues.insert(owner, Arc::downgrade(&queue));
        queue
    }

    pub(super) fn capacity_bytes(&self) -> u64 {
        self.entries.lock().capacity_bytes
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.entries.lock().used_bytes
    }

    /// Looks up an entry. If it is absent, this queues it and passes its ticket to `download`.
    pub(super) fn get(
        self: &Arc<Self>,
        key: Key,
        owner: CacheOwner,
        waker: &Waker,
        parents: impl FnOnce() -> Parents,
        download: impl FnOnce(Ticket<T>),
    ) -> Found<T> {
        let now = Instant::now();
        let mut entries = self.entries.lock();
        if let Some(Entry { stage: Stage::Failed { retry_at: Some(at), .. }, .. }) =
            entries.get(&key)
            && *at <= now
        {
            entries.remove(&key);
        }
        if let Some(found) = entries.update(&key, |entry| self.poll(entry, owner, waker, now)) {
            return found;
        }
        if entries.queued.check(&owner, 1).is_ok() {
            let entry =
                Entry { wakers: vec![waker.clone()], ..Entry::queued(owner, parents(), now) };
            entries.insert(key, entry);
            drop(entries);
            download(Ticket { pool: self.clone(), key, owner, outcome: None });
        }
        Poll::Pending
    }

    fn poll(
        &self,
        entry: &mut Entry<T>,
        owner: CacheOwner,
        waker: &Waker,
        now: Instant,
    ) -> Found<T> {
        entry.used = now;
        match &mut entry.stage {
            Stage::Loaded(value) => {
                entry.owner = owner;
                Poll::Ready(Ok(self.hold(value)))
            }
            Stage::Failed { error, retry_at } => {
                retry_at.get_or_insert(now + ERROR_LIFETIME);
                entry.unread = None;
                Poll::Ready(Err(error.clone()))
            }
            Stage::Queued | Stage::Downloading => {
                // `will_wake` may not recognize the same waker, which would let the list grow with each poll.
                entry.wakers.retain(|known| known.data() != waker.data());
                entry.wakers.push(waker.clone());
                Poll::Pending
            }
        }
    }

    fn hold(&self, value: &Arc<T>) -> Held<T> {
        Held { value: value.clone(), released: NotifyOnDrop(self.released.clone()) }
    }

    /// Returns a value if it has been downloaded, without waiting for it or starting its download.
    pub(super) fn peek(&self, key: &Key) -> Option<Held<T>> {
        match &self.entries.lock().get(key)?.stage {
            Stage::Loaded(value) => Some(self.hold(value)),
            Stage::Queued | Stage::Downloading | Stage::Failed { .. } => None,
        }
    }

    /// Records that a reader is approaching an entry. Returns whether the entry exists.
    pub(super) fn touch(&self, key: &Key, now: Instant) -> bool {
        let mut entries = self.entries.lock();
        let Some(used) = entries.get(key).map(|entry| entry.used) else { return false };
        if now - used >= TICK {
            entries.update(key, |entry| entry.used = now);
        }
        true
    }

    /// Allows the eviction of an entry that the caller holds, once it is released.
    pub(super) fn mark_read(&self, key: &Key) {
        let mut entries = self.entries.lock();
        if let Some(Entry { stage: Stage::Loaded(_), unread: Some(_), .. }) = entries.get(key) {
            entries.update(key, |entry| entry.unread = None);
        }
    }

    /// Releases the parents of the unread entries whose readers have stopped.
    pub(super) fn expire(&self) {
        self.entries.lock().expire(Instant::now());
    }

    /// Reserves memory for read-ahead of `items`, each with its size. Returns `None` if one of them exists, another
    /// download waits for memory, too much data is unread, or `admit` rejects the total size.
    pub(super) fn reserve_ahead(
        self: &Arc<Self>,
        owner: CacheOwner,
        items: &[(Key, u64)],
        parents: &Parents,
        admit: impl FnOnce(u64) -> bool,
    ) -> Option<Vec<Ticket<T>>> {
        let now = Instant::now();
        let size: u64 = items.iter().map(|(_, size)| size).sum();
        let bytes = size + ENTRY_BYTES * items.len() as u64;
        let mut entries = self.entries.lock();
        entries.expire(now);
        let is_allowed = entries.queued.total() == 0
            && entries.unread_bytes + bytes <= read_ahead_bytes(entries.capacity_bytes)
            && items.iter().all(|(key, _)| entries.get(key).is_none());
        let victims =
            is_allowed.then(|| entries.victims(owner, bytes, Urgency::ReadAhead, now))??;
        if !admit(size) {
            return None;
        }
        entries.evict(&victims);
        let start = |&(key, size): &(Key, u64)| {
            let stage = Stage::Downloading;
            let bytes = size + ENTRY_BYTES;
            entries
                .insert(key, Entry { stage, bytes, ..Entry::queued(owner, parents.clone(), now) });
            Ticket { pool: self.clone(), key, owner, outcome: None }
        };
        Some(items.iter().map(start).collect())
    }
}

/// Returns the part of a pool that read-ahead may fill. The rest stays available for readers that wait.
pub(super) fn read_ahead_bytes(capacity_bytes: u64) -> u64 {
    capacity_bytes / 4 * 3
}

impl<T: Cached> Ticket<T> {
    /// Waits for memory for a value of `size` bytes. Calls `expire` before each attempt.
    pub(super) async fn reserve(&self, size: u64, expire: impl Fn()) {
        let queue = self.pool.queue_of(self.owner);
        let _first = queue.lock().await;
        let started = Instant::now();
        let mut turn = None;
        loop {
            if turn.is_none() {
                turn = Some(self.pool.turn.lock().await);
            }
            expire();
            // Created before the attempt, so that no release after it is missed.
            let released = self.pool.released.notified();
            let urgency = match started.elapsed() {
                waited if waited >= STARVED_TIMEOUT => Urgency::Starved,
                waited if waited >= TICK => Urgency::OthersHeld,
                _ => Urgency::Waiting,
            };
            if self.try_reserve(size + ENTRY_BYTES, urgency) {
                return;
            }
            if urgency != Urgency::Starved {
                turn = None;
            }
            let _elapsed = timeout(TICK, released).await;
        }
    }

    fn try_reserve(&self, bytes: u64, urgency: Urgency) -> bool {
        let mut entries = self.pool.entries.lock();
        let Some(victims) = entries.victims(self.owner, bytes, urgency, Instant::now()) else {
            return false;
        };
        entries.evict(&victims);
        entries.update(&self.key, |entry| {
            entry.stage = Stage::Downloading;
            entry.bytes = bytes;
        });
        true
    }

    /// Returns when the entry has no reader. Readers that wait are woken, and show their interest with a new lookup.
    pub(super) async fn abandoned(&self) {
        loop {
            sleep(TICK).await;
            let state = self.pool.entries.lock().update(&self.key, |entry| {
                let idle = entry.used.elapsed();
                (idle, if idle >= TICK { std::mem::take(&mut entry.wakers) } else { Vec::new() })
            });
            let Some((_, wakers)) = state.filter(|(idle, _)| *idle < ABANDONED_TIMEOUT) else {
                return;
            };
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Stores the value or a permanent error, and wakes the readers.
    pub(super) fn finish(mut self, outcome: Result<T, RemoteReadError>) {
        self.outcome = Some(outcome);
    }
}

impl<T: Cached> Drop for Ticket<T> {
    fn drop(&mut self) {
        let mut entries = self.pool.entries.lock();
        let Some(mut entry) = entries.remove(&self.key) else { return };
        let wakers = std::mem::take(&mut entry.wakers);
        if let Some(outcome) = self.outcome.take() {
            entry.bytes = ENTRY_BYTES + outcome.as_ref().map_or(0, Cached::bytes);
            entry.used = Instant::now();
            entry.stage = match outcome {
                Ok(value) => Stage::Loaded(Arc::new(value)),
                Err(error) => Stage::Failed { error, retry_at: None },
            };
            entries.insert(self.key, entry);
        }
        drop(entries);
        self.pool.released.notify_waiters();
        wakers.into_iter().for_each(Waker::wake);
    }
}
