//! The import summary that is printed for the operator.

use std::fmt;
use std::path::PathBuf;

use broker_config::registry::ValidationConfig;
use controller::image::MetadataImage;
use controller::image::configs::ConfigResourceType;
use controller::image::features::METADATA_VERSION;
use controller::import::LoweredFeature;
use protocol_codec::{BrokerId, Offset};

use super::coordinators::CoordinatorCounts;

/// Everything that an import includes, omits or ignores.
#[derive(Clone, Debug)]
pub struct ImportReport {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// The end offset of Kafka's metadata log.
    pub end_offset: Offset,
    /// Log directories with the number of their partitions.
    pub dirs: Vec<(PathBuf, usize)>,
    pub counts: MetadataCounts,
    pub coordinators: CoordinatorCounts,
    pub features_lowered: Vec<LoweredFeature>,
    /// Folders that belong to no topic.
    pub strays: Vec<PathBuf>,
    /// Incomplete snapshots of Kafka's metadata, which were skipped.
    pub passed_over: Vec<String>,
}

/// The number of each kind of item in the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataCounts {
    metadata_version: i16,
    topics: usize,
    partitions: usize,
    topic_configs: usize,
    broker_configs: usize,
    other_configs: usize,
    acls: usize,
    scram: usize,
    quotas: usize,
    tokens: usize,
    validated_topics: usize,
}

impl MetadataCounts {
    pub(super) fn from_image(image: &MetadataImage) -> Self {
        let configs = |wanted: fn(ConfigResourceType) -> bool| {
            let of = image.configs.iter().filter(|(resource, _)| wanted(resource.kind));
            of.map(|(_, configs)| configs.len()).sum()
        };
        Self {
            metadata_version: image.features.level(METADATA_VERSION),
            topics: image.topics.len(),
            partitions: image.topics.partition_count(),
            topic_configs: configs(|kind| kind == ConfigResourceType::Topic),
            broker_configs: configs(|kind| kind == ConfigResourceType::Broker),
            other_configs: configs(|kind| {
                !matches!(kind, ConfigResourceType::Topic | ConfigResourceType::Broker)
            }),
            acls: image.acls.iter().count(),
            scram: image.scram.iter().count(),
            quotas: image.client_quotas.iter().map(|(_, quotas)| quotas.len()).sum(),
            tokens: image.delegation_tokens.iter().count(),
            validated_topics: image
                .configs
                .iter()
                .filter_map(|(_, it)| ValidationConfig::of(it))
                .count(),
        }
    }
}

impl fmt::Display for ImportReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = &self.counts;
        writeln!(
            f,
            "Kafka's data: cluster {}, node {}, metadata.version {}, metadata log up to offset {}",
            self.cluster_id, self.node_id, counts.metadata_version, self.end_offset
        )?;
        for (dir, partitions) in &self.dirs {
            writeln!(f, "  {}: {partitions} partitions, served in place", dir.display())?;
        }
        writeln!(
            f,
            "Imported: {} topics with {} partitions; configs: {} of topics, {} of brokers, {} of \
             others; {} quotas; {} groups; {} transactional ids",
            counts.topics,
            counts.partitions,
            counts.topic_configs,
            counts.broker_configs,
            counts.other_configs,
            counts.quotas,
            self.coordinators.groups,
            self.coordinators.transactional_ids,
        )?;
        writeln!(
            f,
            "Kept: {} access control entries, {} SCRAM credentials, {} delegation tokens",
            counts.acls, counts.scram, counts.tokens,
        )?;
        if counts.validated_topics > 0 {
            writeln!(
                f,
                "{} topics have schema validation, and reject records until barnabas.registry.listeners is set",
                counts.validated_topics
            )?;
        }
        for LoweredFeature { name, level_in_kafka, level } in &self.features_lowered {
            match level {
                0 => writeln!(f, "Omitted unsupported feature: {name} {level_in_kafka}")?,
                _ => writeln!(
                    f,
                    "Lowered to the supported level: {name} from {level_in_kafka} to {level}"
                )?,
            }
        }
        for path in &self.strays {
            writeln!(f, "Ignored folder that belongs to no topic: {}", path.display())?;
        }
        for snapshot in &self.passed_over {
            writeln!(f, "Skipped incomplete snapshot, which the log covers: {snapshot}")?;
        }
        Ok(())
    }
}
