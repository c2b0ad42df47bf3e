//! The default size of every memory budget and cache of a node, as a function of its memory.
//!
//! From 512 MiB, the budgets fit the memory even if all of them are full at once. [`state_bytes`] makes room for the
//! [`Features`] that are on, so that a node without them does not pay for them.

use super::memory_limit;

const MIB: u64 = 1 << 20;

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
/// The dead-letter batches that are being built or written.
pub const DEAD_LETTERS: MemoryDefault = row(2, Mib(128));
/// `barnabas.schedule.index.bytes`.
pub const SCHEDULE_INDEX: MemoryDefault = row(2, Mib(32));
/// One response from each broker of a mirror's source.
pub const MIRROR_RESPONSES: MemoryDefault = row(2, Mib(16));

/// Budgets, each with the number of times that it can be in use.
type Budgets = &'static [(MemoryDefault, u64)];

/// The budgets of every broker, including those of the features that need no restart.
const CORE: Budgets = &[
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
    (DEAD_LETTERS, 1),
    // The index, and the records that are read ahead.
    (SCHEDULE_INDEX, 2),
    (MIRROR_RESPONSES, 1),
];

/// `barnabas.tier.cache.bytes`.
pub const TIER_CACHE: MemoryDefault = row(8, Mib(256)).at_least_mib(4);
/// The parts of segments that are being uploaded.
pub const TIER_UPLOADS: MemoryDefault = row(16, Mib(256)).at_least_mib(32);
/// The decoded manifests of tiered storage.
pub const TIER_MANIFESTS: MemoryDefault = row(2, Mib(64));
/// The part that remote compaction is filling. The format of the bucket fixes its size.
pub const TIER_COMPACTION_PART: MemoryDefault = row(0, Mib(32)).at_least_mib(32);
/// One download of remote compaction or verification.
pub const TIER_CHUNK: MemoryDefault = row(1, Mib(8));
/// The parts of schedule partitions that are being copied to the bucket.
pub const SCHEDULE_BACKUP: MemoryDefault = row(1, Mib(32));
/// The responses that are being replicated through the bucket.
pub const TRANSIT: MemoryDefault = row(10, OneIn(25));

const BUCKET: Budgets = &[
    (TIER_CACHE, 1),
    (TIER_UPLOADS, 1),
    (TIER_MANIFESTS, 1),
    (TIER_COMPACTION_PART, 1),
    // A chunk, its filtered copy, and an unchanged chunk that is downloaded again.
    (TIER_CHUNK, 3),
    // Remote compaction has offset maps of its own.
    (CLEANER, 1),
    (SCHEDULE_BACKUP, 1),
    (TRANSIT, 1),
];

/// The subjects and schemas of the registry.
pub const REGISTRY_SCHEMAS: MemoryDefault = row(16, Mib(512));
/// The request bodies and unsent responses of the registry.
pub const REGISTRY_REQUESTS: MemoryDefault = row(4, Mib(128)).at_least_mib(8);
/// Each cache of parsed schemas.
pub const SCHEMA_CACHE: MemoryDefault = row(3, Mib(64));

const REGISTRY: Budgets = &[(REGISTRY_SCHEMAS, 1), (REGISTRY_REQUESTS, 1), (SCHEMA_CACHE, 1)];

/// The unsent responses of the web console.
pub const CONSOLE_RESPONSES: MemoryDefault = row(4, Mib(128));
/// The Kafka responses that the web console is reading. No `MemoryBudget` is smaller than this minimum.
pub const CONSOLE_FETCHES: MemoryDefault = row(4, Mib(64)).at_least_mib(16);
/// The pages of records that the web console is building.
pub const CONSOLE_PAGES: MemoryDefault = row(4, Mib(32)).at_least_mib(16);
/// The large request bodies of the web console.
pub const CONSOLE_BODIES: MemoryDefault = row(2, Mib(64));

const CONSOLE: Budgets = &[
    (CONSOLE_RESPONSES, 1),
    (CONSOLE_FETCHES, 1),
    (CONSOLE_PAGES, 1),
    (CONSOLE_BODIES, 1),
    (SCHEMA_CACHE, 1),
];

/// The features that are turned on at startup and have budgets of their own.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// Tiered storage and replication through the bucket.
    pub has_bucket: bool,
    pub has_registry: bool,
    pub has_console: bool,
}

/// Returns the default of `barnabas.state.max.bytes` on a node with `memory` bytes: half of it, or what the other budgets
/// leave if that is less. The state gives way because it is the largest budget, and can be raised without a restart.
pub fn state_bytes(memory: u64, features: Features) -> usize {
    // This is for the code, the threads and the allocator.
    let overhead = memory / 16;
    let left = memory.saturating_sub(overhead + other_budgets_bytes(memory, features));
    // The minimum applies only below 512 MiB, where the budgets do not fit anyway.
    usize::try_from(left.clamp(memory / 20, memory / 2)).unwrap_or(usize::MAX)
}

/// Returns the sum of all budgets except for the state.
fn other_budgets_bytes(memory: u64, features: Features) -> u64 {
    let bytes = |budget: MemoryDefault| budget.bytes_in(memory) as u64;
    let groups = [
        (true, CORE),
        (features.has_bucket, BUCKET),
        (features.has_registry, REGISTRY),
        (features.has_console, CONSOLE),
    ];
    let budgets = groups.into_iter().filter(|(is_on, _)| *is_on).flat_map(|(_, budgets)| budgets);
    // See `NetContext::new` in the data plane.
    let unauthenticated = (bytes(REQUESTS) / 8).max(16 * MIB);
    let sockets = bytes(REQUESTS) / 16;
    budgets.map(|(budget, uses)| bytes(*budget) * uses).sum::<u64>() + unauthenticated + sockets
}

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
        let share = memory / SHARES * self.shares;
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

    const ALL: Features = Features { has_bucket: true, has_registry: true, has_console: true };
    const DEFAULT: Features = Features { has_bucket: false, has_registry: false, ..ALL };

    #[test]
    fn the_budgets_of_a_node_fit_its_memory_with_any_features() {
        for mib in (512..=2048).chain([4096, 8191, 8192, 16_384, 65_536]) {
            for bits in 0..8 {
                let [has_bucket, has_registry, has_console] = [1, 2, 4].map(|bit| bits & bit != 0);
                let features = Features { has_bucket, has_registry, has_console };
                let memory = mib * MIB;
                let state = state_bytes(memory, features) as u64;
                let rest = memory.checked_sub(state + other_budgets_bytes(memory, features));
                assert!(rest >= Some(memory / 16), "{mib} MiB, {features:?}: {rest:?} bytes left");
            }
        }
    }

    /// These are the sizes in docs/operate/limits.md.
    #[test]
    fn the_state_gets_what_the_features_leave() {
        let state =
            |features| [512, 2048, 8192, 65_536].map(|mib| state_bytes(mib * MIB, features) >> 20);
        assert_eq!(state(DEFAULT), [190, 886, 4096, 32_768]);
        assert_eq!(state(ALL), [26, 326, 2616, 32_768]);
    }

    #[test]
    fn more_memory_never_lowers_the_state() {
        for features in [DEFAULT, ALL] {
            assert!((512..32_768).map(|mib| state_bytes(mib * MIB, features)).is_sorted());
        }
    }

    #[test]
    fn a_large_node_has_the_full_sizes() {
        let mib = |budget: MemoryDefault| budget.bytes_in(32 << 30) >> 20;
        let core = [REQUESTS, REPLICAS, SESSION_CACHE, CLEANER, CONFIGS];
        assert_eq!(core.map(mib), [2048, 2688, 256, 128, 32]);
        assert_eq!([DEAD_LETTERS, SCHEDULE_INDEX, MIRROR_RESPONSES].map(mib), [128, 32, 16]);
        let sizes = |budgets: Budgets| budgets.iter().map(|it| mib(it.0)).collect::<Vec<_>>();
        assert_eq!(sizes(BUCKET), [256, 256, 64, 32, 8, 128, 32, 1280]);
        assert_eq!(sizes(REGISTRY), [512, 128, 64]);
        assert_eq!(sizes(CONSOLE), [128, 64, 32, 64, 64]);
    }
}
