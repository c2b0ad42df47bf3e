//! A bounded map whose entries belong to console users.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const ENTRIES_MAX: usize = 200;

/// At the limit, the user with the most entries loses the least recently used one, so one user cannot evict the others.
#[derive(Debug)]
pub(super) struct PerUser<K, V> {
    entries: Mutex<HashMap<K, Entry<V>>>,
    idle_timeout: Duration,
}

#[derive(Debug)]
struct Entry<V> {
    user: String,
    used: Instant,
    value: V,
}

impl<K: Clone + Eq + Hash, V: Clone> PerUser<K, V> {
    pub(super) fn new(idle_timeout: Duration) -> Self {
        Self { entries: Mutex::default(), idle_timeout }
    }

    pub(super) fn insert(&self, key: K, user: &str, value: V, now: Instant) {
        let mut entries = self.entries.lock();
        entries.insert(key, Entry { user: user.to_owned(), used: now, value });
        if entries.len() > ENTRIES_MAX {
            let count = |user: &str| entries.values().filter(|other| other.user == user).count();
            let oldest = entries.iter().max_by_key(|(_, it)| (count(&it.user), Reverse(it.used)));
            if let Some(key) = oldest.map(|(key, _)| key.clone()) {
                entries.remove(&key);
            }
        }
    }

    /// Drops the idle entries, and returns the value of `key`.
    pub(super) fn get(&self, key: &K, now: Instant) -> Option<V> {
        let mut entries = self.entries.lock();
        entries.retain(|_, it| now.saturating_duration_since(it.used) < self.idle_timeout);
        let entry = entries.get_mut(key)?;
        entry.used = now;
        Some(entry.value.clone())
    }

    pub(super) fn remove(&self, key: &K) {
        self.entries.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_idle_entries_and_the_oldest_of_the_largest_user() {
        let map = PerUser::new(Duration::from_secs(1000));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for key in 0..=ENTRIES_MAX as u64 {
            map.insert(key, if key == 0 { "alice" } else { "bob" }, key, at(key));
        }
        assert_eq!([0, 1, 2].map(|key| map.get(&key, at(500))), [Some(0), None, Some(2)]);
        assert_eq!([2, 3].map(|key| map.get(&key, at(1400))), [Some(2), None]);
    }
}
