//! The finalized feature levels of the cluster (KIP-584).

use std::sync::Arc;

use imbl::OrdMap;

/// The feature that versions the metadata itself.
pub const METADATA_VERSION: &str = "metadata.version";

/// The feature that selects the group protocols. Level 1 enables the KIP-848 protocol.
pub const GROUP_VERSION: &str = "group.version";

/// The feature that enables streams groups, whose tasks the broker assigns (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// The feature that selects the transaction protocol (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The feature that enables share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";

/// The feature that versions Barnabas's own files, metadata records and messages between nodes.
pub const BARNABAS_VERSION: &str = "barnabas.version";

/// The level of [`BARNABAS_VERSION`] from which log directories have format 2, whose journal overlaps its fsyncs.
pub const LOG_FORMAT_2_LEVEL: i16 = 2;

/// The level of [`BARNABAS_VERSION`] from which a partition can have a slow replica.
pub const SLOW_REPLICA_LEVEL: i16 = 2;

/// Finalized levels by feature name. Features at level 0 have no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FeaturesImage {
    levels: OrdMap<Arc<str>, i16>,
}

impl FeaturesImage {
    /// Returns the finalized level, or 0 if the feature is not finalized.
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// Returns all finalized features in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i16)> {
        self.levels.iter().map(|(name, level)| (name, *level))
    }

    pub(crate) fn set(&mut self, name: &Arc<str>, level: i16) {
        if level == 0 {
            self.levels.remove(name);
        } else {
            self.levels.insert(name.clone(), level);
        }
    }
}
