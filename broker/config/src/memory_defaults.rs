//! The keys whose default depends on the node's memory. The table of keys has the default of a large node, or -1.

use controller::config_rules::MetadataLimits;
use node_common::memory::defaults::{self, Features, MemoryDefault};
use node_common::memory::memory_limit;

use super::BrokerConfig;

/// The memory of an idle partition replica (docs/reference/performance.md).
const REPLICA_BYTES: usize = 4 << 10;

impl BrokerConfig {
    /// Returns the default of the key `name` in this process, or `None` if it does not depend on the memory.
    pub fn memory_default(&self, name: &str) -> Option<usize> {
        let metadata = || metadata_limits(self.roles.is_broker());
        Some(match name {
            "barnabas.http.metrics.max.bytes" => defaults::METRICS.bytes(),
            "barnabas.metadata.max.config.bytes" => metadata().config_bytes,
            "barnabas.metadata.max.delegation.token.bytes" => metadata().delegation_token_bytes,
            "barnabas.metadata.max.partitions.per.broker" => metadata().partitions_per_broker,
            "barnabas.schedule.index.bytes" => defaults::SCHEDULE_INDEX.bytes(),
            "barnabas.session.cache.max.bytes" => defaults::SESSION_CACHE.bytes(),
            "barnabas.state.max.bytes" => self.default_state_bytes(),
            "barnabas.tier.cache.bytes" => defaults::TIER_CACHE.bytes(),
            "log.cleaner.dedupe.buffer.size" => dedupe_buffer_bytes(self.storage.cleaner.threads),
            "queued.max.request.bytes" => defaults::REQUESTS.bytes(),
            _ => return None,
        })
    }

    /// Returns the default of `barnabas.state.max.bytes`, which leaves room for the features of this node.
    pub fn default_state_bytes(&self) -> usize {
        let features = Features {
            has_bucket: self.tier.is_some(),
            has_registry: !self.registry.listeners.is_empty(),
            has_console: !self.http.listeners.is_empty(),
        };
        defaults::state_bytes(memory_limit(), features)
    }
}

/// Returns the default of `log.cleaner.dedupe.buffer.size`. Kafka requires more than 1 MiB per thread.
pub(crate) fn dedupe_buffer_bytes(threads: usize) -> usize {
    defaults::CLEANER.bytes().max(threads.saturating_mul((1 << 20) + 1))
}

/// Returns the defaults of the `barnabas.metadata.max.*` keys. Those of a dedicated controller are higher, because the
/// metadata is all that it holds.
pub(crate) fn metadata_limits(is_broker: bool) -> MetadataLimits {
    let default = |budget: MemoryDefault| {
        if is_broker { budget.bytes() } else { budget.full_bytes_in(memory_limit()) }
    };
    MetadataLimits {
        partitions_per_broker: default(defaults::REPLICAS) / REPLICA_BYTES,
        config_bytes: default(defaults::CONFIGS),
        delegation_token_bytes: default(defaults::DELEGATION_TOKENS),
    }
}
