//! The limits on the metadata that clients can create: `barnabas.metadata.max.*`.

use controller::config_rules::MetadataLimits;

use crate::memory_defaults;
use crate::reader::Reader;

impl Reader<'_> {
    /// Returns the values of the `barnabas.metadata.max.*` keys.
    pub(super) fn metadata_limits(&self, is_broker: bool) -> MetadataLimits {
        let explicit = |name| usize::try_from(self.explicit(name)?).ok();
        let default = memory_defaults::metadata_limits(is_broker);
        MetadataLimits {
            partitions_per_broker: explicit("barnabas.metadata.max.partitions.per.broker")
                .unwrap_or(default.partitions_per_broker),
            config_bytes: explicit("barnabas.metadata.max.config.bytes")
                .unwrap_or(default.config_bytes),
            delegation_token_bytes: explicit("barnabas.metadata.max.delegation.token.bytes")
                .unwrap_or(default.delegation_token_bytes),
        }
    }
}
