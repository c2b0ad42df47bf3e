//! The limits on the metadata that clients can create: `barnabas.metadata.max.*`.

use controller::config_rules::MetadataLimits;
use node_common::memory::defaults::{self, MemoryDefault};
use node_common::memory::memory_limit;

use crate::reader::Reader;

/// The memory of an idle partition replica (docs/reference/performance.md).
const REPLICA_BYTES: usize = 4 << 10;

impl Reader<'_> {
    /// Returns the values of the `barnabas.metadata.max.*` keys. The defaults of a dedicated controller are higher,
    /// because the metadata is all that it holds.
    pub(super) fn metadata_limits(&self, is_broker: bool) -> MetadataLimits {
        let explicit = |name| usize::try_from(self.explicit(name)?).ok();
        let default = |budget: MemoryDefault| {
            if is_broker { budget.bytes() } else { budget.full_bytes_in(memory_limit()) }
        };
        MetadataLimits {
            partitions_per_broker: explicit("barnabas.metadata.max.partitions.per.broker")
                .unwrap_or(default(defaults::REPLICAS) / REPLICA_BYTES),
            config_bytes: explicit("barnabas.metadata.max.config.bytes")
                .unwrap_or(default(defaults::CONFIGS)),
            delegation_token_bytes: explicit("barnabas.metadata.max.delegation.token.bytes")
                .unwrap_or(default(defaults::DELEGATION_TOKENS)),
        }
    }
}
