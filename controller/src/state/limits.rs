//! Enforces the [`MetadataLimits`] on replicas and configs.
//!
//! Only growth is rejected, so a cluster that is above a limit loads its metadata and can still shrink it. The metadata
//! does not record which principal created a topic or a config, so these limits are not per principal.

use std::collections::BTreeMap;

use protocol_codec::{BrokerId, ErrorCode};

use super::DecisionContext;
use crate::config_rules::MetadataLimits;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::configs::ConfigResourceType;
use crate::image::record::MetadataRecord;
use crate::image::topics::PartitionRegistration;

/// The size of the metadata, including the changes of one command that were accepted so far.
pub(crate) struct MetadataUsage<'a> {
    image: &'a MetadataImage,
    limits: MetadataLimits,
    totals: UsageTotals,
    /// The replicas that the accepted changes add to each broker.
    added_replicas: ReplicaCounts,
}

type ReplicaCounts = BTreeMap<BrokerId, usize>;

#[derive(Clone, Copy)]
struct UsageTotals {
    partitions: usize,
    topic_config_bytes: usize,
    group_config_bytes: usize,
}

impl<'a> MetadataUsage<'a> {
    pub(crate) fn new(image: &'a MetadataImage, context: &DecisionContext<'_>) -> Self {
        let totals = UsageTotals {
            partitions: image.topics.partition_count(),
            topic_config_bytes: image.configs.topic_bytes(),
            group_config_bytes: image.configs.group_bytes(),
        };
        Self {
            image,
            limits: context.rules.metadata_limits(),
            totals,
            added_replicas: ReplicaCounts::new(),
        }
    }

    /// Adds the records of one topic or config resource. A command must not add a resource twice.
    ///
    /// # Errors
    /// Returns `POLICY_VIOLATION` and adds nothing if the records increase a total beyond its limit.
    pub(crate) fn try_add(&mut self, records: &[MetadataRecord]) -> Result<(), ApiError> {
        let old = self.totals;
        let new = self.totals_with(records);
        let replicas = count_replicas(records.iter().filter_map(|record| match record {
            MetadataRecord::Partition { registration, .. } => Some(registration),
            _ => None,
        }));
        if new.partitions > old.partitions.max(self.limits.partitions_per_broker) {
            self.check_replicas(&replicas)?;
        }
        let limit = self.limits.config_bytes;
        for (kind, old, new) in [
            ("topic", old.topic_config_bytes, new.topic_config_bytes),
            ("group", old.group_config_bytes, new.group_config_bytes),
        ] {
            if new > old.max(limit) {
                let message = format!(
                    "All {kind} configs would take {new} bytes, but the limit is {limit}. Delete unused \
                     configs, or raise barnabas.metadata.max.config.bytes on the controllers."
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
        }
        self.totals = new;
        for (broker, count) in replicas {
            *self.added_replicas.entry(broker).or_default() += count;
        }
        Ok(())
    }

    /// Rejects `new` replicas that would take a broker beyond the limit.
    fn check_replicas(&self, new: &ReplicaCounts) -> Result<(), ApiError> {
        let limit = self.limits.partitions_per_broker;
        for (broker, count) in new {
            let added = self.added_replicas.get(broker).copied().unwrap_or(0);
            let total = self.image.topics.replica_count(*broker) + added + count;
            if total > limit {
                let message = format!(
                    "Broker {broker} would have {total} partition replicas, but the limit is {limit}. Delete topics, \
                     add brokers, or raise barnabas.metadata.max.partitions.per.broker on the controllers."
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
        }
        Ok(())
    }

    fn totals_with(&self, records: &[MetadataRecord]) -> UsageTotals {
        let mut totals = self.totals;
        for record in records {
            match record {
                MetadataRecord::Partition { .. } => totals.partitions += 1,
                MetadataRecord::Config { resource, name, value } => {
                    let total = match resource.kind {
                        ConfigResourceType::Topic => &mut totals.topic_config_bytes,
                        ConfigResourceType::Group => &mut totals.group_config_bytes,
                        // These need AlterConfigs on the cluster, which is equivalent to being a super user.
                        ConfigResourceType::Broker | ConfigResourceType::ClientMetrics => continue,
                    };
                    *total += resource.entry_bytes(name, value.as_ref());
                    *total -= resource.entry_bytes(name, self.image.configs.value(resource, name));
                }
                _ => {}
            }
        }
        totals
    }
}

fn count_replicas<'a>(
    partitions: impl Iterator<Item = &'a PartitionRegistration>,
) -> ReplicaCounts {
    let mut counts = ReplicaCounts::new();
    for broker in partitions.flat_map(|partition| &partition.replicas) {
        *counts.entry(*broker).or_default() += 1;
    }
    counts
}
