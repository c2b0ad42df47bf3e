//! A cache that is bounded in entries and in bytes, and shared fairly between principals.
//!
//! One principal may fill an otherwise unused cache. When the cache is full, a request for more space evicts idle
//! entries, and then the least recently used entries of the principal that holds the most. Only a principal that holds
//! more than the requester would hold loses entries. With `n` principals, one that holds at most `1/n` of both limits
//! therefore never loses an active entry to another principal.
//!
//! An entry is visible only to the principal that inserted it. The cache reads no clock and takes no lock.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;

use crate::fair_share::FairShare;
use crate::principal::Principal;
use crate::prometheus::exposition::Exposition;

/// The resolution of the LRU order. An entry in constant use is reordered only this often, which keeps lookups cheap.
pub const LRU_RESOLUTION_MS: i64 = 1_000;

/// The minimum time between two warnings about one full cache.
const WARNING_INTERVAL_MS: i64 = 60_000;

/// The limits and the eviction policy of a [`FairCache`].
#[derive(Clone, Copy, Debug)]
pub struct CacheLimits {
    /// The value of the `cache` label in metrics and log lines.
    pub name: &'static str,
    pub entries: usize,
    pub bytes: usize,
    /// Any principal may evict an entry that has not been used for longer than this.
    pub idle_ms: i64,
    /// Whether a new entry evicts the oldest entries of its own principal instead of being rejected.
    pub replaces_own: bool,
    /// The advice for operators in the warning about a full cache.
    pub fix: &'static str,
}

/// The entries of a [`FairCache`] that are not idle, their estimated memory, and the limits of both.
#[derive(Clone, Copy, Debug)]
pub struct CacheUsage {
    pub entries: usize,
    pub entries_max: usize,
    pub bytes: usize,
    pub bytes_max: usize,
}

/// The result of a request for space.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Admission<K> {
    pub is_granted: bool,
    /// The keys of the evicted entries. A rejected request can have evicted entries too.
    pub evicted: Vec<K>,
}

/// A map from `K` to `V` in which each entry belongs to a principal. See the [module documentation](self).
#[derive(Debug)]
pub struct FairCache<K, V> {
    limits: CacheLimits,
    entries: HashMap<K, Entry<V>>,
    /// The time of last use and the key of each principal's entries. No set is empty.
    lru: BTreeMap<Principal, BTreeSet<(i64, K)>>,
    counts: FairShare<Principal>,
    bytes: FairShare<Principal>,
    evictions: u64,
    rejections: u64,
    next_warning_ms: i64,
}

#[derive(Debug)]
struct Entry<V> {
    owner: Principal,
    bytes: usize,
    used_ms: i64,
    value: V,
}

impl<K: Clone + Hash + Ord, V> FairCache<K, V> {
    /// The memory of an entry in the cache's own tables, which are at least about half full.
    const ENTRY_BYTES: usize = 2 * (size_of::<(K, Entry<V>)>() + size_of::<(i64, K)>());

    /// Creates an empty cache.
    pub fn new(limits: CacheLimits) -> Self {
        Self {
            limits,
            entries: HashMap::new(),
            lru: BTreeMap::new(),
            counts: FairShare::new(limits.entries),
            bytes: FairShare::new(limits.bytes),
            evictions: 0,
            rejections: 0,
            next_warning_ms: i64::MIN,
        }
    }

    /// Returns the number of entries of all principals.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the cache has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the principal that owns the entry, or `None` if there is no entry.
    pub fn owner(&self, key: &K) -> Option<&Principal> {
        self.entries.get(key).map(|entry| &entry.owner)
    }

    /// Returns the entries of all principals, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Principal, &V)> {
        self.entries.iter().map(|(key, entry)| (key, &entry.owner, &entry.value))
    }

    /// Returns an entry and marks it as used. Returns `None` if it is missing or belongs to another principal.
    pub fn get_mut(&mut self, owner: &Principal, key: &K, now_ms: i64) -> Option<&mut V> {
        let entry = self.entries.get_mut(key).filter(|entry| entry.owner == *owner)?;
        if now_ms - entry.used_ms >= LRU_RESOLUTION_MS
            && let Some(lru) = self.lru.get_mut(owner)
        {
            lru.remove(&(entry.used_ms, key.clone()));
            lru.insert((now_ms, key.clone()));
            entry.used_ms = now_ms;
        }
        Some(&mut entry.value)
    }

    /// Inserts an entry whose key and value hold `heap_bytes` on the heap. The request is rejected if the key is in use
    /// or there is no space.
    pub fn insert(
        &mut self,
        owner: &Principal,
        (key, value): (K, V),
        heap_bytes: usize,
        now_ms: i64,
    ) -> Admission<K> {
        if self.entries.contains_key(&key) {
            return Admission { is_granted: false, evicted: Vec::new() };
        }
        let bytes = Self::ENTRY_BYTES + heap_bytes;
        let admission = self.evict_to_fit(owner, 1, bytes, now_ms);
        if admission.is_granted {
            self.counts.charge(owner, 1);
            self.bytes.charge(owner, bytes);
            self.lru.entry(owner.clone()).or_default().insert((now_ms, key.clone()));
            self.entries.insert(key, Entry { owner: owner.clone(), bytes, used_ms: now_ms, value });
        }
        admission
    }

    /// Changes the heap size that is charged for an entry and marks the entry as used. If the request is rejected, the
    /// entry keeps its previous charge. A request for a missing entry is rejected.
    pub fn resize(
        &mut self,
        owner: &Principal,
        key: &K,
        heap_bytes: usize,
        now_ms: i64,
    ) -> Admission<K> {
        // The entry must not be evicted as idle to free space for itself.
        let is_owned = self.get_mut(owner, key, now_ms).is_some();
        let Some(old) = self.entries.get(key).filter(|_| is_owned).map(|entry| entry.bytes) else {
            return Admission { is_granted: false, evicted: Vec::new() };
        };
        let new = Self::ENTRY_BYTES + heap_bytes;
        let admission = self.evict_to_fit(owner, 0, new.saturating_sub(old), now_ms);
        if admission.is_granted
            && let Some(entry) = self.entries.get_mut(key)
        {
            entry.bytes = new;
            self.bytes.charge(owner, new);
            self.bytes.release(owner, old);
        }
        admission
    }

    /// Removes an entry. Returns `None` if it is missing or belongs to another principal.
    pub fn remove(&mut self, owner: &Principal, key: &K) -> Option<V> {
        if self.owner(key)? == owner { self.unlink(key) } else { None }
    }

    /// Removes the matching entries of all principals and returns their keys.
    pub fn remove_if(&mut self, matches: impl Fn(&V) -> bool) -> Vec<K> {
        let matching = self.iter().filter(|(_, _, value)| matches(value));
        let keys: Vec<K> = matching.map(|(key, _, _)| key.clone()).collect();
        for key in &keys {
            self.unlink(key);
        }
        keys
    }

    /// Removes the entries that have been idle for longer than [`CacheLimits::idle_ms`] and returns their keys.
    pub fn remove_idle(&mut self, now_ms: i64) -> Vec<K> {
        let is_idle = |(used_ms, _): &&(i64, K)| now_ms - used_ms > self.limits.idle_ms;
        let idle = self.lru.values().flat_map(|lru| lru.iter().take_while(is_idle));
        let keys: Vec<K> = idle.map(|(_, key)| key.clone()).collect();
        for key in &keys {
            self.unlink(key);
        }
        keys
    }

    /// Returns the use of the cache. Idle entries do not count, because any request for space evicts them.
    pub fn usage(&self, now_ms: i64) -> CacheUsage {
        let is_active = |entry: &&Entry<V>| now_ms - entry.used_ms <= self.limits.idle_ms;
        let active = self.entries.values().filter(is_active);
        CacheUsage {
            entries: active.clone().count(),
            entries_max: self.limits.entries,
            bytes: active.map(|entry| entry.bytes).sum(),
            bytes_max: self.limits.bytes,
        }
    }

    /// Writes the counters of the cache.
    pub fn collect(&self, out: &mut Exposition) {
        let labels = &[("cache", self.limits.name)];
        let help = "Entries that were evicted from a full cache although they were not idle.";
        out.counter("barnabas_cache_evictions_total", help, labels, self.evictions);
        let help = "Requests for space that a full cache rejected.";
        out.counter("barnabas_cache_rejections_total", help, labels, self.rejections);
    }

    fn unlink(&mut self, key: &K) -> Option<V> {
        let (key, Entry { owner, bytes, used_ms, value }) = self.entries.remove_entry(key)?;
        self.counts.release(&owner, 1);
        self.bytes.release(&owner, bytes);
        if let Some(lru) = self.lru.get_mut(&owner) {
            lru.remove(&(used_ms, key));
            if lru.is_empty() {
                self.lru.remove(&owner);
            }
        }
        Some(value)
    }

    /// Evicts entries until `count` more entries and `bytes` more bytes fit, or until no entry may be evicted.
    fn evict_to_fit(
        &mut self,
        owner: &Principal,
        count: usize,
        bytes: usize,
        now_ms: i64,
    ) -> Admission<K> {
        let mut evicted = Vec::new();
        if self.shortage(count, bytes).is_some() {
            evicted = self.remove_idle(now_ms);
        }
        let replaces_own = self.limits.replaces_own && count > 0 && bytes <= self.limits.bytes;
        while let Some((account, needed)) = self.shortage(count, bytes) {
            let larger = account.largest().filter(|(_, held)| *held > account.held(owner) + needed);
            let victim = larger.map(|(larger, _)| larger).or(replaces_own.then_some(owner));
            let oldest = victim.and_then(|victim| self.lru.get(victim)?.first());
            let oldest = oldest.map(|(_, key)| key.clone());
            self.warn(now_ms);
            let Some(key) = oldest else {
                self.rejections += 1;
                return Admission { is_granted: false, evicted };
            };
            self.unlink(&key);
            self.evictions += 1;
            evicted.push(key);
        }
        Admission { is_granted: true, evicted }
    }

    /// Returns the account whose limit a request would exceed, and the amount that the request needs from it.
    fn shortage(&self, count: usize, bytes: usize) -> Option<(&FairShare<Principal>, usize)> {
        [(&self.counts, count), (&self.bytes, bytes)]
            .into_iter()
            .find(|(account, needed)| account.total() + needed > account.limit())
    }

    fn warn(&mut self, now_ms: i64) {
        // A limit of zero entries turns the cache off on purpose.
        if now_ms < self.next_warning_ms || self.limits.entries == 0 {
            return;
        }
        self.next_warning_ms = now_ms + WARNING_INTERVAL_MS;
        tracing::warn!(
            cache = self.limits.name,
            entries = self.len(),
            max_entries = self.limits.entries,
            bytes = self.bytes.total(),
            max_bytes = self.limits.bytes,
            largest_owner = self.bytes.largest().map(|(owner, _)| owner.to_string()),
            "A cache is full and evicts or rejects entries. {}",
            self.limits.fix
        );
    }
}
