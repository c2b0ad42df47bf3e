//! The default size of every memory budget and cache of a node, as a function of its memory.
//!
//! From 512 MiB, the budgets of [`CORE`] fit the memory even if all of them are full at once. The budgets of optional
//! features shrink too, but are not part of that sum, because most nodes use none of them.

use super::memory_limit;

const MIB: u64 = 1 << 20;

/// A node with at least this much memory gets the full size of each budget that has a fixed one.
const LARGE_NODE_BYTES: u64 = 8 << 30;

/// The shares of the budgets are multiples of this fraction of the memory.
const SHARES: u64 = 256;

/// The default size of one budget or cache.
#[derive(Clone, Copy, Debug)]
pub struct MemoryDefault {
    /// The part of the memory, out of [`SHARES`].
    shares: u64,
    full: FullSize,
    /// The bytes that the largest item needs.
    min: u64,
}

#[derive(Clone, Copy, Debug)]
enum FullSize {
    Mib(u64),
    /// The memory divided by this number.
    OneIn(u64),
}

use FullSize::{Mib, OneIn};

const fn row(shares: u64, full: FullSize) -> MemoryDefault {
    MemoryDefault { shares, full, min: 0 }
}

/// `barnabas.state.max.bytes`.
pub const STATE: MemoryDefault = row(128, OneIn(2));
/// `queued.max.request.bytes`. The budgets for processing, responses and sockets derive from it.
pub const REQUESTS: MemoryDefault = row(16, OneIn(16));
/// The idle replicas that `barnabas.metadata.max.partitions.per.broker` allows.
pub const REPLICAS: MemoryDefault = row(21, OneIn(4));
/// `barnabas.metadata.max.config.bytes`.
pub const CONFIGS: MemoryDefault = row(4, Mib(32));
/// `barnabas.metadata.max.delegation.token.bytes`.
pub const DELEGATION_TOKENS: MemoryDefault = row(1, Mib(16));
/// `barnabas.session.cache.max.bytes`.
pub const SESSION_CACHE: MemoryDefault = row(3, Mib(256));
/// The same key for loaded share partitions, with room for one in each replica that [`REPLICAS`] allows.
pub const SHARE_PARTITIONS: MemoryDefault = row(7, Mib(256));
/// `log.cleaner.dedupe.buffer.size`.
pub const CLEANER: MemoryDefault = row(3, Mib(128));
/// `barnabas.http.metrics.max.bytes`.
pub const METRICS: MemoryDefault = row(4, Mib(64)).at_least_mib(1);
/// The samples and causes of consumer lag.
pub const LAG_SAMPLES: MemoryDefault = row(3, OneIn(50));
/// The histories from which the causes of consumer lag are derived.
pub const LAG_HISTORIES: MemoryDefault = row(6, Mib(34));
/// The results of searches for the time lag.
pub const LAG_CACHE: MemoryDefault = row(1, Mib(30));
/// The metrics that clients have pushed.
pub const TELEMETRY: MemoryDefault = row(1, Mib(64));
/// The free buffers for large frames.
pub const BUFFER_POOL: MemoryDefault = row(2, Mib(16));

/// The budgets of every broker, each with the number of times that it can be in use.
pub const CORE: [(MemoryDefault, u64); 14] = [
    (STATE, 1),
    // Frames, and half as much for each of processing and responses.
    (REQUESTS, 2),
    (REPLICAS, 1),
    // Topics and groups.
    (CONFIGS, 2),
    (DELEGATION_TOKENS, 1),
    // Fetch sessions and share sessions.
    (SESSION_CACHE, 2),
    (SHARE_PARTITIONS, 1),
    (CLEANER, 1),
    // Two responses are being sent while the next one is built.
    (METRICS, 3),
    (LAG_SAMPLES, 1),
    (LAG_HISTORIES, 1),
    (LAG_CACHE, 1),
    (TELEMETRY, 1),
    (BUFFER_POOL, 1),
];

/// `barnabas.tier.cache.bytes`.
pub const TIER_CACHE: MemoryDefault = row(16, Mib(256)).at_least_mib(4);
/// The parts of segments that are being uploaded.
pub const TIER_UPLOADS: MemoryDefault = row(16, Mib(256)).at_least_mib(32);
/// The decoded manifests of tiered storage.
pub const TIER_MANIFESTS: MemoryDefault = row(4, Mib(64));
/// The responses that are being replicated through the bucket.
pub const TRANSIT: MemoryDefault = row(32, OneIn(8));
/// The subjects and schemas of the registry.
pub const REGISTRY_SCHEMAS: MemoryDefault = row(32, Mib(512));
/// The request bodies and unsent responses of the registry.
pub const REGISTRY_REQUESTS: MemoryDefault = row(16, Mib(128)).at_least_mib(48);
/// Each cache of parsed schemas.
pub const SCHEMA_CACHE: MemoryDefault = row(8, Mib(64));
/// The unsent responses of the web console.
pub const CONSOLE_RESPONSES: MemoryDefault = row(16, Mib(128));
/// The Kafka responses that the web console is reading.
pub const CONSOLE_FETCHES: MemoryDefault = row(8, Mib(64));
/// The dead-letter batches that are being built or written.
pub const DEAD_LETTERS: MemoryDefault = row(16, Mib(128)).at_least_mib(64);

impl MemoryDefault {
    const fn at_least_mib(self, mib: u64) -> Self {
        Self { min: mib * MIB, ..self }
    }

    /// Returns the size in bytes on the smallest node.
    pub const fn min_bytes(self) -> u64 {
        self.min
    }

    /// Returns the size in bytes for this process.
    pub fn bytes(self) -> usize {
        self.bytes_in(memory_limit())
    }

    /// Returns the size in bytes on a node with `memory` bytes.
    pub fn bytes_in(self, memory: u64) -> usize {
        let is_full = memory >= LARGE_NODE_BYTES && matches!(self.full, Mib(_));
        let share = if is_full { u64::MAX } else { memory / SHARES * self.shares };
        usize::try_from(share.max(self.min)).unwrap_or(usize::MAX).min(self.full_bytes_in(memory))
    }

    /// Returns the size in bytes if the budget does not share `memory` with those of a broker.
    pub fn full_bytes_in(self, memory: u64) -> usize {
        let bytes = match self.full {
            Mib(mib) => mib * MIB,
            OneIn(divisor) => memory / divisor,
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_of_a_node_fit_its_memory() {
        for mib in [512, 600, 1024, 2048, 4096, 8191, 8192, 65_536] {
            let memory = mib * MIB;
            let bytes = |budget: MemoryDefault| budget.bytes_in(memory) as u64;
            let budgets: u64 = CORE.iter().map(|(budget, uses)| bytes(*budget) * uses).sum();
            // See `NetContext::new` in the data plane.
            let unauthenticated = (bytes(REQUESTS) / 8).max(16 * MIB);
            let sockets = bytes(REQUESTS) / 16;
            let rest = memory.checked_sub(budgets + unauthenticated + sockets);
            // The rest is for the code, the threads and the allocator.
            assert!(rest >= Some(memory / 16), "{mib} MiB leave {rest:?} bytes");
        }
    }

    #[test]
    fn a_large_node_has_the_full_sizes() {
        let budgets = [STATE, REQUESTS, REPLICAS, SESSION_CACHE, CLEANER, CONFIGS, TIER_CACHE];
        let mib = budgets.map(|budget| budget.bytes_in(LARGE_NODE_BYTES) >> 20);
        assert_eq!(mib, [4096, 512, 672, 256, 128, 32, 256]);
    }
}
