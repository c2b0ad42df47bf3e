//! Converts Kafka's metadata records to [`MetadataRecord`]s.

use std::sync::Arc;

use protocol_codec::metadata_records::{
    AccessControlEntryRecord, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    DelegationTokenRecord, MetadataRecord as KafkaMetadata, PartitionChangeRecord, PartitionRecord,
    RegisterBrokerRecord, UserScramCredentialRecord,
};
use protocol_codec::{BrokerId, LeaderEpoch, StrBytes};

use super::ReplayError;
use crate::acl::AclBinding;
use crate::features::mirror::image::MirrorRecord;
use crate::image::brokers::{BrokerEndpoint, BrokerFeature, BrokerRegistration, BrokerSettings};
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::record::{BrokerRegistrationChange, MetadataRecord, PartitionChange};
use crate::image::security::{AccessControlEntry, DelegationToken, ScramCredential};
use crate::image::topics::{PartitionRegistration, UNASSIGNED_DIRECTORY};

/// The leader ID in a `PartitionChangeRecord` that leaves the leader unchanged.
const NO_LEADER_CHANGE: i32 = -2;
/// The value in a `PartitionChangeRecord` that leaves the leader recovery state unchanged.
const NO_RECOVERY_CHANGE: i8 = -1;

/// Converts one record. Returns `None` if it needs no equivalent.
pub(super) fn record(record: KafkaMetadata) -> Result<Option<MetadataRecord>, ReplayError> {
    use KafkaMetadata as K;
    Ok(Some(match record {
        K::RegisterBroker(broker) => MetadataRecord::RegisterBroker(registration(broker)),
        K::UnregisterBroker(broker) => MetadataRecord::UnregisterBroker {
            broker_id: BrokerId(broker.broker_id),
            broker_epoch: broker.broker_epoch,
        },
        K::FenceBroker(broker) => fenced(broker.id, broker.epoch, true),
        K::UnfenceBroker(broker) => fenced(broker.id, broker.epoch, false),
        K::BrokerRegistrationChange(change) => registration_change(change),
        K::Topic(topic) => {
            MetadataRecord::Topic { name: text(&topic.name), topic_id: topic.topic_id }
        }
        K::RemoveTopic(topic) => MetadataRecord::RemoveTopic { topic_id: topic.topic_id },
        K::Partition(partition) => MetadataRecord::Partition {
            topic_id: partition.topic_id,
            partition_id: partition.partition_id,
            registration: partition_registration(partition),
        },
        K::PartitionChange(change) => MetadataRecord::PartitionChange(partition_change(change)),
        K::Config(config) => config_change(&config)?,
        K::FeatureLevel(feature) => {
            MetadataRecord::FeatureLevel { name: text(&feature.name), level: feature.feature_level }
        }
        K::ProducerIds(ids) => {
            MetadataRecord::Mirror(MirrorRecord::SharedProducerIdsEnd(ids.next_producer_id))
        }
        K::AccessControlEntry(entry) => MetadataRecord::AccessControlEntry(acl(&entry)),
        K::RemoveAccessControlEntry(entry) => {
            MetadataRecord::RemoveAccessControlEntry { id: entry.id }
        }
        K::UserScramCredential(credential) => {
            MetadataRecord::UserScramCredential(scram(&credential))
        }
        K::RemoveUserScramCredential(credential) => MetadataRecord::RemoveUserScramCredential {
            user: text(&credential.name),
            mechanism: credential.mechanism,
        },
        K::ClientQuota(quota) => client_quota(&quota),
        K::DelegationToken(token) => MetadataRecord::DelegationToken(delegation_token(&token)),
        K::RemoveDelegationToken(token) => {
            MetadataRecord::RemoveDelegationToken { token_id: text(&token.token_id) }
        }
        K::NoOp(_)
        | K::ZkMigrationState(_)
        | K::RegisterController(_)
        | K::UnregisterController(_)
        | K::ClearElr(_)
        | K::BeginTransaction(_)
        | K::EndTransaction(_)
        | K::AbortTransaction(_) => return Ok(None),
    }))
}

fn text(text: &StrBytes) -> Arc<str> {
    Arc::from(&**text)
}

fn broker_ids(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

fn registration(broker: RegisterBrokerRecord) -> BrokerRegistration {
    BrokerRegistration {
        id: BrokerId(broker.broker_id),
        epoch: broker.broker_epoch,
        incarnation_id: broker.incarnation_id,
        endpoints: broker
            .end_points
            .iter()
            .map(|endpoint| BrokerEndpoint {
                name: text(&endpoint.name),
                host: text(&endpoint.host),
                port: endpoint.port,
                security_protocol: endpoint.security_protocol,
            })
            .collect(),
        features: broker
            .features
            .iter()
            .map(|feature| BrokerFeature {
                name: text(&feature.name),
                min_supported: feature.min_supported_version,
                max_supported: feature.max_supported_version,
            })
            .collect(),
        rack: broker.rack.as_ref().map(text),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs,
        settings: BrokerSettings::default(),
    }
}

fn fenced(broker_id: i32, broker_epoch: i64, fenced: bool) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
        fenced: Some(fenced),
        ..BrokerRegistrationChange::new(BrokerId(broker_id), broker_epoch)
    })
}

/// In `fenced`, 1 fences, -1 unfences and 0 changes nothing. Only a new registration ends a controlled shutdown. The
/// log directories are present only if they changed.
fn registration_change(change: BrokerRegistrationChangeRecord) -> MetadataRecord {
    let flag = |code: i8| match code {
        0 => None,
        code => Some(code > 0),
    };
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
        broker_id: BrokerId(change.broker_id),
        broker_epoch: change.broker_epoch,
        fenced: flag(change.fenced),
        in_controlled_shutdown: flag(change.in_controlled_shutdown),
        log_dirs: (!change.log_dirs.is_empty()).then_some(change.log_dirs),
    })
}

/// Records from before Kafka 3.7 have no directories.
fn partition_registration(partition: PartitionRecord) -> PartitionRegistration {
    let mut directories = partition.directories;
    directories.resize(partition.replicas.len(), UNASSIGNED_DIRECTORY);
    PartitionRegistration {
        replicas: broker_ids(partition.replicas),
        directories,
        isr: broker_ids(partition.isr),
        removing_replicas: broker_ids(partition.removing_replicas),
        adding_replicas: broker_ids(partition.adding_replicas),
        eligible_leader_replicas: broker_ids(
            partition.eligible_leader_replicas.unwrap_or_default(),
        ),
        last_known_elr: broker_ids(partition.last_known_elr.unwrap_or_default()),
        incomplete_replicas: Vec::new(),
        leader: BrokerId::from_wire(partition.leader),
        leader_recovery_state: partition.leader_recovery_state,
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        partition_epoch: partition.partition_epoch,
        possible_losses: 0,
        slow_replica: None,
    }
}

fn partition_change(change: PartitionChangeRecord) -> PartitionChange {
    PartitionChange {
        topic_id: change.topic_id,
        partition_id: change.partition_id,
        isr: change.isr.map(broker_ids),
        leader: (change.leader != NO_LEADER_CHANGE).then_some(BrokerId::from_wire(change.leader)),
        replicas: change.replicas.map(broker_ids),
        removing_replicas: change.removing_replicas.map(broker_ids),
        adding_replicas: change.adding_replicas.map(broker_ids),
        leader_recovery_state: (change.leader_recovery_state != NO_RECOVERY_CHANGE)
            .then_some(change.leader_recovery_state),
        directories: change.directories,
        eligible_leader_replicas: change.eligible_leader_replicas.map(broker_ids),
        last_known_elr: change.last_known_elr.map(broker_ids),
        incomplete_replicas: None,
        is_possible_loss: false,
        slow_replica: None,
    }
}

fn config_change(config: &ConfigRecord) -> Result<MetadataRecord, ReplayError> {
    let kind = ConfigResourceType::from_code(config.resource_type)
        .ok_or(ReplayError::UnknownResourceType(config.resource_type))?;
    Ok(MetadataRecord::Config {
        resource: ConfigResource::new(kind, text(&config.resource_name)),
        name: text(&config.name),
        value: config.value.as_ref().map(text),
    })
}

fn acl(entry: &AccessControlEntryRecord) -> AccessControlEntry {
    let binding = AclBinding {
        resource_type: entry.resource_type,
        resource_name: text(&entry.resource_name),
        pattern_type: entry.pattern_type,
        principal: text(&entry.principal),
        host: text(&entry.host),
        operation: entry.operation,
        permission_type: entry.permission_type,
    };
    AccessControlEntry { id: entry.id, binding, origin: None }
}

fn scram(credential: &UserScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        user: text(&credential.name),
        mechanism: credential.mechanism,
        salt: credential.salt.to_vec(),
        stored_key: credential.stored_key.to_vec(),
        server_key: credential.server_key.to_vec(),
        iterations: credential.iterations,
    }
}

fn client_quota(quota: &ClientQuotaRecord) -> MetadataRecord {
    let pairs = quota.entity.iter();
    let pairs = pairs.map(|pair| (text(&pair.entity_type), pair.entity_name.as_ref().map(text)));
    let mut entity: Vec<_> = pairs.collect();
    entity.sort_unstable();
    MetadataRecord::ClientQuota {
        entity,
        key: text(&quota.key),
        value: (!quota.remove).then_some(quota.value),
    }
}

fn delegation_token(token: &DelegationTokenRecord) -> DelegationToken {
    DelegationToken {
        token_id: text(&token.token_id),
        owner: text(&token.owner),
        requester: text(&token.requester),
        renewers: token.renewers.iter().map(text).collect(),
        issue_timestamp_ms: token.issue_timestamp,
        max_timestamp_ms: token.max_timestamp,
        expiration_timestamp_ms: token.expiration_timestamp,
        is_from_jaas_user: false,
    }
}
