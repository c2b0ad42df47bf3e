//! Several copies of a value that every request writes, so that the cores of a large server do not compete for it.
//!
//! A small node has one copy, which needs neither an allocation nor a lookup.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::blocking::parallelism;
use crate::memory::memory_limit;

/// This many cores share a copy. The benchmark `locks` shows the rate that one copy allows.
const CORES_PER_SHARD: usize = 4;

/// A node has at most one copy for this much memory, which is the size of the smallest node. A container with little memory
/// can see all cores of its host.
const MEMORY_PER_SHARD: u64 = 512 << 20;

const SHARDS_MAX: usize = 16;

/// The copies of a value. The default has as many as [`shard_count`] gives for this process.
#[derive(Debug)]
pub struct Sharded<T>(Shards<T>);

#[derive(Debug)]
enum Shards<T> {
    One(T),
    /// Never empty.
    Many(Box<[CacheLine<T>]>),
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct CacheLine<T>(T);

/// Returns the number of copies on a node with this many cores and bytes of memory.
pub fn shard_count(cores: usize, memory: u64) -> usize {
    let fitting = usize::try_from(memory / MEMORY_PER_SHARD).unwrap_or(usize::MAX);
    (cores / CORES_PER_SHARD).min(fitting).clamp(1, SHARDS_MAX)
}

/// Returns a number that is fixed for the current thread, and that the next thread exceeds by one.
fn thread_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = NEXT.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| *number)
}

impl<T: Default> Sharded<T> {
    /// Creates `count` default values, and at least one.
    pub fn new(count: usize) -> Self {
        if count <= 1 {
            return Self(Shards::One(T::default()));
        }
        Self(Shards::Many((0..count).map(|_| CacheLine::default()).collect()))
    }
}

impl<T: Default> Default for Sharded<T> {
    fn default() -> Self {
        static COUNT: LazyLock<usize> =
            LazyLock::new(|| shard_count(parallelism(), memory_limit()));
        Self::new(*COUNT)
    }
}

impl<T> Sharded<T> {
    /// Returns the copy of the current thread. Other threads use it too.
    #[inline]
    pub fn local(&self) -> &T {
        match &self.0 {
            Shards::One(only) => only,
            Shards::Many(_) => self.by_key(thread_number()),
        }
    }

    /// Returns the copy that is responsible for `key`.
    #[inline]
    pub fn by_key(&self, key: usize) -> &T {
        match &self.0 {
            Shards::One(only) => only,
            Shards::Many(shards) => &shards[key % shards.len()].0,
        }
    }

    /// Returns all copies.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        let count = match &self.0 {
            Shards::One(_) => 1,
            Shards::Many(shards) => shards.len(),
        };
        (0..count).map(|key| self.by_key(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_with_many_cores_and_enough_memory_has_several_copies() {
        let nodes = [(2, 64 << 30), (64, 512 << 20), (8, 8 << 30), (32, 64 << 30), (256, 1 << 40)];
        assert_eq!(nodes.map(|(cores, memory)| shard_count(cores, memory)), [1, 1, 2, 8, 16]);
    }

    #[test]
    fn a_thread_keeps_its_copy_and_the_copies_add_up() {
        for count in [1, 3] {
            let counters = Sharded::<AtomicUsize>::new(count);
            let add = || {
                counters.local().fetch_add(1, Ordering::Relaxed);
                assert!(std::ptr::eq(counters.local(), counters.local()));
            };
            for _ in 0..6 {
                std::thread::scope(|scope| scope.spawn(add).join().unwrap());
            }
            let counts: Vec<_> = counters.iter().map(|it| it.load(Ordering::Relaxed)).collect();
            assert_eq!((counts.len(), counts.iter().sum::<usize>()), (count, 6));
        }
    }
}
