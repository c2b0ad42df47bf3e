//! The defaults of `default.replication.factor` and `min.insync.replicas`, which depend on the size of the cluster and of
//! the topic. The table has those of a single node, which are Kafka's.

use controller::MetadataImage;
use controller::image::topics::{DEFAULT_REPLICATION_FACTOR, effective_min_isr};

use super::describe::{ConfigEntry, ConfigSource};
use super::{BrokerConfig, quorum};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
const REPLICATION_FACTOR: &str = "default.replication.factor";

impl BrokerConfig {
    /// Returns the replication factor of a topic that is created without one, unless the controller sets another one.
    pub fn default_replication_factor(&self, image: &MetadataImage) -> i16 {
        let fitting = || image.brokers.replication_factor_max().min(DEFAULT_REPLICATION_FACTOR);
        self.explicit_replication_factor().unwrap_or_else(|| i16::try_from(fitting()).unwrap_or(1))
    }

    /// Returns whether the topics with that replication factor grow when brokers join.
    pub fn is_factor_automatic(&self) -> bool {
        !quorum::is_standalone(self.roles, &self.listeners)
            && self.explicit_replication_factor().is_none()
    }
}

/// Replaces the table's defaults in `entries` with those that apply to a topic with this number of `replicas`.
pub fn apply(mut entries: Vec<ConfigEntry>, replicas: usize) -> Vec<ConfigEntry> {
    for entry in &mut entries {
        let default = match entry.name.as_str() {
            MIN_ISR => effective_min_isr(None, replicas),
            REPLICATION_FACTOR if entry.source == ConfigSource::Default => replicas,
            _ => continue,
        };
        entry.set_default(default);
    }
    entries
}
