//! The metadata image: an immutable view of the metadata log up to one position.
//!
//! The maps are persistent (imbl), so a clone only increments reference counts and shares all unchanged data. [`apply`]
//! is the only way to change an image. It is a pure function of the image and the records, so every node and every
//! restart computes the same result.

use std::sync::Arc;

use node_common::internal_topics::{self, InternalTopic};
use protocol_codec::{BrokerId, Uuid};

use self::record::MetadataRecord;

pub mod brokers;
pub mod client_quotas;
pub mod configs;
pub mod controllers;
pub mod features;
pub mod leader_racks;
pub mod restrictions;
pub mod security;
pub mod topics;
pub mod voters;

pub mod record;
#[cfg(test)]
mod tests;

use self::brokers::BrokersImage;
use self::client_quotas::ClientQuotasImage;
use self::configs::{ConfigResource, ConfigsImage};
use self::controllers::ControllersImage;
use self::features::FeaturesImage;
use self::security::{AclsImage, DelegationTokensImage, ScramImage};
use self::topics::TopicsImage;
use self::voters::VoterSet;
use crate::features::balancer::image::BalancerImage;
use crate::features::mirror::image::MirrorsImage;
use crate::features::tier::image::{BackupPosition, REMOTE_STORAGE_ENABLE, TierImage, is_true};

/// The committed cluster metadata up to [`MetadataImage::last_applied`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    /// `None` only before the first entry of a new cluster is committed.
    pub cluster_id: Option<Arc<str>>,
    /// The members of the metadata quorum.
    pub voters: Arc<VoterSet>,
    pub controllers: ControllersImage,
    pub topics: TopicsImage,
    pub brokers: BrokersImage,
    pub configs: ConfigsImage,
    pub features: FeaturesImage,
    pub acls: AclsImage,
    pub scram: ScramImage,
    pub delegation_tokens: DelegationTokensImage,
    pub client_quotas: ClientQuotasImage,
    pub balancer: BalancerImage,
    pub tier: TierImage,
    pub mirrors: MirrorsImage,
    /// The last log entry whose records are in this image.
    pub last_applied: LogPosition,
}

/// The position of an entry in the metadata log. Kafka calls the index and term offset and epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub index: u64,
    pub term: u64,
}

/// The number of terms in one history. At one election per minute, they last thirty years.
const TERMS_PER_HISTORY: u64 = 1 << 24;

/// Returns the history number of `term`: how many unsafe recoveries (`barnabas storage only-voter`) preceded it. A log
/// from one history does not continue a log from another, regardless of its indexes.
pub(crate) fn history_of(term: u64) -> u64 {
    term / TERMS_PER_HISTORY
}

impl LogPosition {
    /// Returns the history number of this entry. It is 0 unless the quorum went through an unsafe recovery.
    pub fn history(self) -> u64 {
        history_of(self.term)
    }

    /// Returns the first position of the next history, if this is the last position of the current one.
    pub(crate) fn next_history(self) -> LogPosition {
        let term = (self.history() + 1).saturating_mul(TERMS_PER_HISTORY);
        LogPosition { index: self.index + 1, term }
    }
}

/// Returns whether an optional field of a record can be omitted. See [`record`].
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A record that contradicts the image, because the log is corrupt or was written by a faulty release. The node stops
/// rather than diverge from the others.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error("topic {name} with id {topic_id} already exists")]
    TopicExists { name: Arc<str>, topic_id: Uuid },
    #[error("no topic has the id {0}")]
    UnknownTopic(Uuid),
    #[error(
        "partition {partition_id} of topic {topic_id} does not exist and is not the next partition"
    )]
    UnknownPartition { topic_id: Uuid, partition_id: i32 },
    #[error("no broker {broker_id} with epoch {epoch} is registered")]
    UnknownBroker { broker_id: BrokerId, epoch: i64 },
    #[error("no access control entry has the id {0}")]
    UnknownAcl(Uuid),
    #[error("the cluster id is {current} and cannot become {new}")]
    ClusterIdChanged { current: Arc<str>, new: Arc<str> },
}

/// Returns the image that results from applying the records of the entry at `position`.
///
/// # Errors
/// [`ApplyError`] if a record contradicts the image.
pub fn apply(
    image: &MetadataImage,
    position: LogPosition,
    records: &[MetadataRecord],
) -> Result<MetadataImage, ApplyError> {
    let mut next = image.clone();
    for record in records {
        next.replay(record)?;
    }
    next.last_applied = position;
    Ok(next)
}

impl MetadataImage {
    /// Returns whether both images have the same ACLs, SCRAM credentials and delegation tokens.
    pub fn has_same_security(&self, other: &Self) -> bool {
        self.acls == other.acls
            && self.scram == other.scram
            && self.delegation_tokens == other.delegation_tokens
    }

    /// Returns whether a topic has `remote.storage.enable=true`.
    pub fn is_tiered(&self, topic: &str) -> bool {
        let value = self.configs.value(&ConfigResource::topic(topic), REMOTE_STORAGE_ENABLE);
        value.is_some_and(|value| is_true(value))
    }

    /// Returns whether any topic has `barnabas.replication.transport=bucket`.
    pub fn has_bucket_transport(&self) -> bool {
        self.configs.bucket_transports > 0
    }

    /// Returns whether a registered broker sets `barnabas.registry.listeners`.
    pub fn has_registry(&self) -> bool {
        self.brokers.iter().any(|broker| broker.settings.has_registry)
    }

    /// Returns the internal topic with this name if its owner runs in this cluster. The topic need not exist.
    pub fn internal_topic(&self, name: &str) -> Option<&'static InternalTopic> {
        internal_topics::find(name).filter(|topic| topic.is_in_use(self.has_registry()))
    }

    /// Returns whether a topic is a schedule topic.
    pub fn is_schedule(&self, topic: &str) -> bool {
        self.configs.value(&ConfigResource::topic(topic), configs::SCHEDULE_TARGET).is_some()
    }

    /// Returns the position of a backup of this image. It excludes an announcement that directly follows the announced
    /// position, because otherwise each backup would make another one necessary.
    pub fn backup_position(&self) -> BackupPosition {
        let LogPosition { term, index } = self.last_applied;
        let announced = self.tier.announced_backup;
        if index == announced.index + 1 { announced } else { BackupPosition { term, index } }
    }

    /// Calls `write` with the records that rebuild this image, except for its position, from an empty one.
    pub fn to_records(&self, mut write: impl FnMut(MetadataRecord)) {
        if let Some(cluster_id) = &self.cluster_id {
            write(MetadataRecord::ClusterId { cluster_id: cluster_id.clone() });
        }
        if !self.voters.is_empty() {
            write(MetadataRecord::Voters(self.voters.clone()));
        }
        for controller in self.controllers.iter() {
            write(MetadataRecord::RegisterController(controller.clone()));
        }
        for (name, level) in self.features.iter() {
            write(MetadataRecord::FeatureLevel { name: name.clone(), level });
        }
        for broker in self.brokers.iter() {
            write(MetadataRecord::RegisterBroker((**broker).clone()));
            if self.brokers.is_cordoned(broker.id) {
                write(MetadataRecord::CordonBroker { broker_id: broker.id, is_cordoned: true });
            }
            if self.brokers.is_in_maintenance(broker.id) {
                write(MetadataRecord::BrokerMaintenance { broker_id: broker.id, is_enabled: true });
            }
        }
        for topic_id in self.topics.deleted_ids() {
            write(MetadataRecord::DeletedTopic { topic_id });
        }
        for topic in self.topics.iter() {
            write(MetadataRecord::Topic { name: topic.name.clone(), topic_id: topic.id });
            for (partition_id, registration) in topic.numbered_partitions() {
                let registration = (**registration).clone();
                let topic_id = topic.id;
                write(MetadataRecord::Partition { topic_id, partition_id, registration });
            }
        }
        for (resource, configs) in self.configs.iter() {
            for (name, value) in configs {
                let name = name.clone();
                let value = Some(value.clone());
                write(MetadataRecord::Config { resource: resource.clone(), name, value });
            }
        }
        self.balancer
            .records(&self.brokers.marks)
            .map(MetadataRecord::Balancer)
            .for_each(&mut write);
        self.tier.records().map(MetadataRecord::Tier).for_each(&mut write);
        self.mirrors.records().map(MetadataRecord::Mirror).for_each(&mut write);
        self.access_records(write);
    }

    fn access_records(&self, mut write: impl FnMut(MetadataRecord)) {
        for entry in self.acls.iter() {
            write(MetadataRecord::AccessControlEntry((**entry).clone()));
        }
        for credential in self.scram.iter() {
            write(MetadataRecord::UserScramCredential((**credential).clone()));
        }
        for (user, mechanism) in self.scram.removed() {
            let user = user.clone();
            let mechanism = *mechanism;
            write(MetadataRecord::RemoveUserScramCredential { user, mechanism });
        }
        for token in self.delegation_tokens.iter() {
            write(MetadataRecord::DelegationToken((**token).clone()));
        }
        for (entity, quotas) in self.client_quotas.iter() {
            for (key, value) in quotas {
                let entity = entity.clone();
                let key = key.clone();
                write(MetadataRecord::ClientQuota { entity, key, value: Some(*value) });
            }
        }
    }

    /// Applies one record.
    pub(crate) fn replay(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        match record {
            MetadataRecord::ClusterId { cluster_id } => self.set_cluster_id(cluster_id)?,
            MetadataRecord::Voters(voters) => self.voters = voters.clone(),
            MetadataRecord::RegisterController(controller) => {
                self.controllers.register(controller);
            }
            MetadataRecord::FeatureLevel { name, level } => self.features.set(name, *level),
            MetadataRecord::RegisterBroker(registration) => self.brokers.register(registration),
            MetadataRecord::UnregisterBroker { broker_id, broker_epoch } => {
                self.brokers.unregister(*broker_id, *broker_epoch)?;
            }
            MetadataRecord::BrokerRegistrationChange(change) => self.brokers.change(change)?,
            MetadataRecord::CordonBroker { broker_id, is_cordoned } => {
                self.brokers.set_cordoned(*broker_id, *is_cordoned);
            }
            MetadataRecord::BrokerMaintenance { broker_id, is_enabled } => {
                self.brokers.set_maintenance(*broker_id, *is_enabled);
            }
            MetadataRecord::Topic { name, topic_id } => self.topics.add_topic(name, *topic_id)?,
            MetadataRecord::RemoveTopic { topic_id } => {
                let name = self.topics.remove_topic(topic_id)?;
                let has_objects = self.is_tiered(&name) || self.is_schedule(&name);
                self.tier.remove_topic(*topic_id, has_objects);
                self.configs.remove_all(&ConfigResource::topic(name));
                self.balancer.remove_topic(*topic_id);
                self.mirrors.remove_topic(*topic_id);
            }
            MetadataRecord::Balancer(record) => {
                self.balancer.replay(record, &mut self.brokers.marks)
            }
            MetadataRecord::Tier(record) => self.tier.replay(record),
            MetadataRecord::Mirror(record) => self.mirrors.replay(record),
            MetadataRecord::DeletedTopic { topic_id } => self.topics.remember_deleted(*topic_id),
            MetadataRecord::Partition { topic_id, partition_id, registration } => {
                self.topics.set_partition(topic_id, *partition_id, registration.clone())?;
            }
            MetadataRecord::PartitionChange(change) => self.topics.change_partition(change)?,
            MetadataRecord::Config { resource, name, value } => {
                self.configs.change(resource, name, value.as_ref());
            }
            MetadataRecord::AccessControlEntry(entry) => self.acls.set(entry),
            MetadataRecord::RemoveAccessControlEntry { id } => self.acls.remove(id)?,
            MetadataRecord::UserScramCredential(credential) => self.scram.set(credential),
            MetadataRecord::RemoveUserScramCredential { user, mechanism } => {
                self.scram.remove(user, *mechanism);
            }
            MetadataRecord::ClientQuota { entity, key, value } => {
                self.client_quotas.set(entity, key, *value);
            }
            MetadataRecord::DelegationToken(token) => self.delegation_tokens.set(token),
            MetadataRecord::RemoveDelegationToken { token_id } => {
                self.delegation_tokens.remove(token_id);
            }
        }
        Ok(())
    }

    fn set_cluster_id(&mut self, cluster_id: &Arc<str>) -> Result<(), ApplyError> {
        match &self.cluster_id {
            Some(current) if current != cluster_id => Err(ApplyError::ClusterIdChanged {
                current: current.clone(),
                new: cluster_id.clone(),
            }),
            Some(_) | None => {
                self.cluster_id = Some(cluster_id.clone());
                Ok(())
            }
        }
    }
}
