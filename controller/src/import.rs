//! Imports the metadata of an Apache Kafka node by converting its records.
//!
//! [`MetadataImporter`] replays the contents of `__cluster_metadata-0` on a [`MetadataImage`]; both use the same names
//! for the same concepts. [`MetadataImporter::finish`] returns either the image to start from or all the reasons that
//! block the import. Neither does I/O: [`write()`] persists the image.
//!
//! The image takes the position of Kafka's log, so that broker epochs and the features epoch keep increasing. A node
//! does not start with a finalized feature level that it does not support, so such features are lowered or removed.
//! They are listed in [`ImportedMetadata::features_lowered`].

mod blocker;
mod convert;
mod write;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::BrokerId;
use protocol_codec::data::VotersRecord;
use protocol_codec::metadata_records::{
    ClearElrRecord, MetadataRecord as KafkaMetadata, QuorumRecord,
};

use crate::image::record::{MetadataRecord, PartitionChange};
use crate::image::security::ScramCredential;
use crate::image::{ApplyError, LogPosition, MetadataImage};
use crate::state::features;

pub use self::blocker::ImportBlocker;
pub use self::write::write;

/// A record in Kafka's metadata log that cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("a {name} contradicts the preceding records: {source}")]
    Apply { name: &'static str, source: ApplyError },
    #[error("a ConfigRecord has resource type {0}, which Kafka 4.4 and earlier do not store")]
    UnknownResourceType(i8),
}

/// Accumulates the metadata read from Kafka's log.
#[derive(Debug, Default)]
pub struct MetadataImporter {
    image: MetadataImage,
    /// The records of an open metadata transaction (KIP-868), which are applied together or not at all.
    open_transaction: Option<Vec<KafkaMetadata>>,
    voters: BTreeSet<BrokerId>,
    controllers: BTreeSet<BrokerId>,
    /// Whether the voters come from the log (KIP-853) rather than from the configuration.
    has_dynamic_voters: bool,
    zk_migration_state: i8,
}

/// A feature whose level was lowered during the import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoweredFeature {
    pub name: Arc<str>,
    pub level_in_kafka: i16,
    /// The new level, or 0 if this release does not know the feature.
    pub level: i16,
}

/// The result of an import: the image and the features that had to be lowered.
#[derive(Clone, Debug, PartialEq)]
pub struct ImportedMetadata {
    pub image: MetadataImage,
    /// The features that Kafka had finalized at a higher level than this release supports.
    pub features_lowered: Vec<LoweredFeature>,
}

impl MetadataImporter {
    /// Replays a KRaft control record.
    pub fn replay_control_record(&mut self, record: &QuorumRecord) {
        match record {
            QuorumRecord::LeaderChange(change) => {
                self.voters = change.voters.iter().map(|voter| BrokerId(voter.voter_id)).collect();
            }
            QuorumRecord::Voters(VotersRecord { voters, .. }) => {
                self.voters = voters.iter().map(|voter| BrokerId(voter.voter_id)).collect();
            }
            QuorumRecord::KRaftVersion(version) => {
                self.has_dynamic_voters = version.kraft_version > 0;
            }
            QuorumRecord::SnapshotHeader(_)
            | QuorumRecord::SnapshotFooter(_)
            | QuorumRecord::Other(_) => {}
        }
    }

    /// Replays the next metadata record.
    ///
    /// # Errors
    /// [`ReplayError`] if the record cannot be converted or contradicts earlier records.
    pub fn replay(&mut self, record: KafkaMetadata) -> Result<(), ReplayError> {
        match record {
            KafkaMetadata::BeginTransaction(_) => self.open_transaction = Some(Vec::new()),
            KafkaMetadata::AbortTransaction(_) => self.open_transaction = None,
            KafkaMetadata::EndTransaction(_) => {
                for record in self.open_transaction.take().unwrap_or_default() {
                    self.apply(record)?;
                }
            }
            record => match &mut self.open_transaction {
                Some(records) => records.push(record),
                None => self.apply(record)?,
            },
        }
        Ok(())
    }

    /// Returns the SCRAM credentials read so far.
    pub fn credentials(&self) -> Vec<ScramCredential> {
        self.image.scram.iter().map(|credential| (**credential).clone()).collect()
    }

    /// Returns the image, positioned at the end of Kafka's log.
    ///
    /// An open transaction is discarded, because the next leader would abort it. A log that ends at offset 0 was
    /// formatted but never used, so it has no broker registration.
    ///
    /// # Errors
    /// Every [`ImportBlocker`] that was found.
    pub fn finish(
        mut self,
        node_id: BrokerId,
        cluster_id: &str,
        end_offset: i64,
        epoch: i32,
    ) -> Result<ImportedMetadata, Vec<ImportBlocker>> {
        self.elect_eligible(node_id).map_err(|error| vec![ImportBlocker::Contradiction(error)])?;
        let blockers = blocker::find(&self, node_id, end_offset == 0);
        if !blockers.is_empty() {
            return Err(blockers);
        }
        let mut image = self.image;
        image.cluster_id = Some(cluster_id.into());
        let lowered = |(name, level_in_kafka): (&Arc<str>, i16)| {
            let level = features::supported_level(name);
            let name = name.clone();
            (level_in_kafka > level).then_some(LoweredFeature { name, level_in_kafka, level })
        };
        let features_lowered: Vec<_> = image.features.iter().filter_map(lowered).collect();
        for LoweredFeature { name, level, .. } in &features_lowered {
            image.features.set(name, *level);
        }
        image.last_applied = LogPosition {
            index: u64::try_from(end_offset).unwrap_or_default().max(1),
            term: u64::try_from(epoch).unwrap_or_default().max(1),
        };
        Ok(ImportedMetadata { image, features_lowered })
    }

    fn apply(&mut self, record: KafkaMetadata) -> Result<(), ReplayError> {
        let name = record.name();
        let records = match record {
            KafkaMetadata::ZkMigrationState(state) => {
                self.zk_migration_state = state.zk_migration_state;
                return Ok(());
            }
            KafkaMetadata::RegisterController(controller) => {
                self.controllers.insert(BrokerId(controller.controller_id));
                return Ok(());
            }
            KafkaMetadata::UnregisterController(controller) => {
                self.controllers.remove(&BrokerId(controller.controller_id));
                return Ok(());
            }
            KafkaMetadata::ClearElr(record) => self.cleared_elr(&record),
            record => convert::record(record)?.into_iter().collect(),
        };
        self.replay_all(name, &records)
    }

    /// Moves the only replica of each partition from the ELR back to the ISR. With KIP-966, a clean shutdown moves the
    /// last ISR member to the ELR, and that replica has all committed records.
    fn elect_eligible(&mut self, node_id: BrokerId) -> Result<(), ReplayError> {
        let mut records = Vec::new();
        for topic in self.image.topics.iter() {
            for (partition_id, partition) in topic.numbered_partitions() {
                let eligible = partition.eligible_leader_replicas == [node_id];
                if partition.replicas == [node_id] && partition.isr.is_empty() && eligible {
                    records.push(MetadataRecord::PartitionChange(PartitionChange {
                        topic_id: topic.id,
                        partition_id,
                        isr: Some(vec![node_id]),
                        eligible_leader_replicas: Some(Vec::new()),
                        ..PartitionChange::default()
                    }));
                }
            }
        }
        self.replay_all("PartitionChangeRecord", &records)
    }

    fn replay_all(
        &mut self,
        name: &'static str,
        records: &[MetadataRecord],
    ) -> Result<(), ReplayError> {
        for record in records {
            let replayed = self.image.replay(record);
            replayed.map_err(|source| ReplayError::Apply { name, source })?;
        }
        Ok(())
    }

    /// Returns the records that clear the ELR of one topic, or of all topics if the name is empty.
    fn cleared_elr(&self, record: &ClearElrRecord) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        let named = |name: &str| record.topic_name.is_empty() || *record.topic_name == *name;
        for topic in self.image.topics.iter().filter(|topic| named(&topic.name)) {
            for (partition_id, partition) in topic.numbered_partitions() {
                let has_none = partition.eligible_leader_replicas.is_empty()
                    && partition.last_known_elr.is_empty();
                if !has_none {
                    records.push(MetadataRecord::PartitionChange(PartitionChange {
                        topic_id: topic.id,
                        partition_id,
                        eligible_leader_replicas: Some(Vec::new()),
                        last_known_elr: Some(Vec::new()),
                        ..PartitionChange::default()
                    }));
                }
            }
        }
        records
    }
}

#[cfg(test)]
mod tests;
