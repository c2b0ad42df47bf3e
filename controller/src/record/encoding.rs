//! The binary encoding of metadata records, on disk and between controllers.
//!
//! A log entry is a format byte followed by a sequence of records:
//!
//! ```text
//! entry   := format u8 (1), record*
//! record  := kind u8, version u8, readable_from u8, length u32, body (length bytes)
//! ```
//!
//! If this release knows a kind up to version R, it reads a record when `readable_from <= R`. If the record's own
//! version is above R, any bytes after the known fields are skipped. An unknown kind has R = 0, so it is skipped if its
//! writer set `readable_from` to 0, and rejected otherwise. After a rollback, an older release can therefore read the
//! records of a newer one, unless the newer one marked them as required.

use std::sync::Arc;

use protocol_codec::{BrokerId, LeaderEpoch, ProducerId, Uuid};

use super::wire::{FieldReader, FieldWriter, WireError};
use crate::image::brokers::{BrokerEndpoint, BrokerFeature, BrokerRegistration};
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::controllers::{ControllerEndpoint, ControllerRegistration, VoterOverride};
use crate::image::record::{BrokerRegistrationChange, MetadataRecord, PartitionChange};
use crate::image::topics::PartitionRegistration;
use crate::image::voters::{Voter, VoterSet};

mod balancer;
mod mirrors;
mod security;
mod tier;

/// The format byte of an ordinary entry.
const ENTRY_FORMAT: u8 = 1;

/// The format byte of a voter change entry. The layout is the same, but raft must act on the entry, so a release
/// without voter changes must reject it.
const VOTERS_ENTRY_FORMAT: u8 = 2;

const RECORD_HEADER_SIZE: usize = 7;

/// The version that this release writes, and the highest that it reads, for every kind.
const RECORD_VERSION: u8 = 1;

// The record kinds. A number is never reused.
const CLUSTER_ID: u8 = 1;
const FEATURE_LEVEL: u8 = 2;
const REGISTER_BROKER: u8 = 3;
const UNREGISTER_BROKER: u8 = 4;
const BROKER_REGISTRATION_CHANGE: u8 = 5;
const TOPIC: u8 = 6;
const REMOVE_TOPIC: u8 = 7;
const PARTITION: u8 = 8;
const PARTITION_CHANGE: u8 = 9;
const CONFIG: u8 = 10;
const PRODUCER_IDS: u8 = 11;
const ACCESS_CONTROL_ENTRY: u8 = 12;
const REMOVE_ACCESS_CONTROL_ENTRY: u8 = 13;
const USER_SCRAM_CREDENTIAL: u8 = 14;
const REMOVE_USER_SCRAM_CREDENTIAL: u8 = 15;
const CLIENT_QUOTA: u8 = 16;
const DELEGATION_TOKEN: u8 = 17;
const REMOVE_DELEGATION_TOKEN: u8 = 18;
const VOTERS: u8 = 19;
const REGISTER_CONTROLLER: u8 = 20;
const DELETED_TOPIC: u8 = 21;
const CORDON_BROKER: u8 = 22;
const BALANCER_BROKER: u8 = 23;
const BALANCER_MOVE: u8 = 24;
const MANUAL_TOPIC: u8 = 25;
const BALANCER_PAUSED: u8 = 26;
const TIER_POINTER: u8 = 27;
const TIER_OWNER: u8 = 28;
const TIER_DELETED_TOPIC: u8 = 29;
const TIER_RESTORING: u8 = 30;
const TIER_ANNOUNCED_BACKUP: u8 = 31;
const TIER_TRANSACTION: u8 = 32;
const MIRROR: u8 = 33;
const REMOVE_MIRROR: u8 = 34;
const MIRROR_TOPIC: u8 = 35;
const MIRROR_PARTITION: u8 = 36;
const SHARED_PRODUCER_IDS: u8 = 37;
const LAST_KIND: u8 = SHARED_PRODUCER_IDS;

/// An error while decoding a log entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the entry has format {0}, a newer release wrote it; this one reads format 1")]
    NewerEntry(u8),
    #[error(
        "a record of kind {kind}, version {version}, was written by a newer release and cannot be \
         skipped; this release reads that kind up to version {known}"
    )]
    NewerRecord { kind: u8, version: u8, known: u8 },
    #[error("a record of kind {kind} has {left} trailing bytes")]
    TrailingBytes { kind: u8, left: usize },
    #[error("the voter change entry contains no voters")]
    NoVoters,
    #[error("a record has the unknown config resource type {0}")]
    UnknownResourceType(i8),
    #[error("a controller registration has the unknown voter override {0}")]
    UnknownVoterOverride(u8),
    #[error("a record is corrupt: {0}")]
    Corrupt(#[from] WireError),
}

impl RecordError {
    /// Returns whether the entry was written by a newer release, rather than being corrupt.
    pub fn is_newer(&self) -> bool {
        matches!(self, Self::NewerEntry(_) | Self::NewerRecord { .. })
    }
}

/// Encodes records as a log entry.
pub fn encode_entry<'a>(records: impl IntoIterator<Item = &'a MetadataRecord>) -> Vec<u8> {
    let mut out = vec![ENTRY_FORMAT];
    for record in records {
        encode_record(record, &mut out);
    }
    out
}

/// Decodes the records of a log entry.
///
/// # Errors
/// [`RecordError`] if the entry is corrupt or requires a newer release.
pub fn decode_entry(bytes: &[u8]) -> Result<Vec<MetadataRecord>, RecordError> {
    let mut reader = FieldReader::new(bytes, "an entry");
    match reader.u8()? {
        ENTRY_FORMAT => {}
        other => return Err(RecordError::NewerEntry(other)),
    }
    decode_records(reader)
}

/// Encodes an entry that sets the members of the quorum.
pub(crate) fn encode_voters_entry(voters: &Arc<VoterSet>) -> Vec<u8> {
    let mut out = vec![VOTERS_ENTRY_FORMAT];
    encode_record(&MetadataRecord::Voters(voters.clone()), &mut out);
    out
}

/// Returns whether `bytes` is a voter change entry.
pub(crate) fn is_voters_entry(bytes: &[u8]) -> bool {
    bytes.first() == Some(&VOTERS_ENTRY_FORMAT)
}

/// Decodes the quorum members from a voter change entry.
pub(crate) fn decode_voters_entry(bytes: &[u8]) -> Result<Arc<VoterSet>, RecordError> {
    let mut reader = FieldReader::new(bytes, "an entry");
    match reader.u8()? {
        VOTERS_ENTRY_FORMAT => {}
        other => return Err(RecordError::NewerEntry(other)),
    }
    match decode_records(reader)?.pop() {
        Some(MetadataRecord::Voters(voters)) if !voters.is_empty() => Ok(voters),
        _ => Err(RecordError::NoVoters),
    }
}

/// Appends one record to a sequence of records.
pub(crate) fn encode_record(record: &MetadataRecord, out: &mut Vec<u8>) {
    let start = out.len();
    let readable_from = if is_skippable(record) { 0 } else { RECORD_VERSION };
    out.extend_from_slice(&[kind_of(record), RECORD_VERSION, readable_from, 0, 0, 0, 0]);
    encode_body(record, &mut FieldWriter(out));
    let length = out.len() - start - RECORD_HEADER_SIZE;
    let length = u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
    out[start + 3..start + RECORD_HEADER_SIZE].copy_from_slice(&length);
}

/// Decodes a sequence of records that has no format byte.
pub(crate) fn decode_record_sequence(bytes: &[u8]) -> Result<Vec<MetadataRecord>, RecordError> {
    decode_records(FieldReader::new(bytes, "a sequence of records"))
}

fn decode_records(mut reader: FieldReader<'_>) -> Result<Vec<MetadataRecord>, RecordError> {
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        records.extend(decode_record(&mut reader)?);
    }
    Ok(records)
}

/// Decodes one record. Returns `None` for a skippable record from a newer release.
fn decode_record(reader: &mut FieldReader<'_>) -> Result<Option<MetadataRecord>, RecordError> {
    let kind = reader.u8()?;
    let version = reader.u8()?;
    let readable_from = reader.u8()?;
    let length = reader.u32()? as usize;
    let mut body = FieldReader::new(reader.take(length)?, "a record");

    let known = if (CLUSTER_ID..=LAST_KIND).contains(&kind) { RECORD_VERSION } else { 0 };
    if readable_from > known {
        return Err(RecordError::NewerRecord { kind, version, known });
    }
    let Some(record) = decode_body(kind, &mut body)? else { return Ok(None) };
    if version <= known && body.remaining() > 0 {
        return Err(RecordError::TrailingBytes { kind, left: body.remaining() });
    }
    Ok(Some(record))
}

/// Returns whether an older release may skip the record. A release without voter sets assumes a sole voter, which is
/// correct if there is one member. A release that skips `DeletedTopic` only keeps logs that it could delete.
/// A release that skips `CordonBroker` also ignores `cordoned.log.dirs`, and one that skips `Balancer` has no balancer.
fn is_skippable(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::Voters(set) if set.members().count() == 1)
        || matches!(record, MetadataRecord::DeletedTopic { .. })
        || matches!(record, MetadataRecord::CordonBroker { .. } | MetadataRecord::Balancer(_))
}

fn kind_of(record: &MetadataRecord) -> u8 {
    match record {
        MetadataRecord::ClusterId { .. } => CLUSTER_ID,
        MetadataRecord::Voters(_) => VOTERS,
        MetadataRecord::RegisterController(_) => REGISTER_CONTROLLER,
        MetadataRecord::FeatureLevel { .. } => FEATURE_LEVEL,
        MetadataRecord::RegisterBroker(_) => REGISTER_BROKER,
        MetadataRecord::UnregisterBroker { .. } => UNREGISTER_BROKER,
        MetadataRecord::BrokerRegistrationChange(_) => BROKER_REGISTRATION_CHANGE,
        MetadataRecord::CordonBroker { .. } => CORDON_BROKER,
        MetadataRecord::Topic { .. } => TOPIC,
        MetadataRecord::RemoveTopic { .. } => REMOVE_TOPIC,
        MetadataRecord::DeletedTopic { .. } => DELETED_TOPIC,
        MetadataRecord::Partition { .. } => PARTITION,
        MetadataRecord::PartitionChange(_) => PARTITION_CHANGE,
        MetadataRecord::Config { .. } => CONFIG,
        MetadataRecord::ProducerIds { .. } => PRODUCER_IDS,
        MetadataRecord::AccessControlEntry(_) => ACCESS_CONTROL_ENTRY,
        MetadataRecord::RemoveAccessControlEntry { .. } => REMOVE_ACCESS_CONTROL_ENTRY,
        MetadataRecord::UserScramCredential(_) => USER_SCRAM_CREDENTIAL,
        MetadataRecord::RemoveUserScramCredential { .. } => REMOVE_USER_SCRAM_CREDENTIAL,
        MetadataRecord::ClientQuota { .. } => CLIENT_QUOTA,
        MetadataRecord::DelegationToken(_) => DELEGATION_TOKEN,
        MetadataRecord::RemoveDelegationToken { .. } => REMOVE_DELEGATION_TOKEN,
        MetadataRecord::Balancer(record) => balancer::kind_of(record),
        MetadataRecord::Tier(record) => tier::kind_of(record),
        MetadataRecord::Mirror(record) => mirrors::kind_of(record),
    }
}

fn encode_body(record: &MetadataRecord, w: &mut FieldWriter<'_>) {
    match record {
        MetadataRecord::ClusterId { cluster_id } => w.string(cluster_id),
        MetadataRecord::Voters(set) => encode_voters(set, w),
        MetadataRecord::RegisterController(controller) => encode_controller(controller, w),
        MetadataRecord::FeatureLevel { name, level } => {
            w.string(name);
            w.i16(*level);
        }
        MetadataRecord::RegisterBroker(broker) => encode_broker(broker, w),
        MetadataRecord::UnregisterBroker { broker_id, broker_epoch } => {
            w.broker_id(*broker_id);
            w.i64(*broker_epoch);
        }
        MetadataRecord::BrokerRegistrationChange(change) => {
            w.broker_id(change.broker_id);
            w.i64(change.broker_epoch);
            w.option(change.fenced.as_ref(), |w, fenced| w.bool(*fenced));
            w.option(change.in_controlled_shutdown.as_ref(), |w, flag| w.bool(*flag));
            w.option(change.log_dirs.as_ref(), |w, dirs| w.array(dirs, FieldWriter::uuid));
        }
        MetadataRecord::CordonBroker { broker_id, is_cordoned } => {
            w.broker_id(*broker_id);
            w.bool(*is_cordoned);
        }
        MetadataRecord::Topic { name, topic_id } => {
            w.string(name);
            w.uuid(topic_id);
        }
        MetadataRecord::RemoveTopic { topic_id: id }
        | MetadataRecord::DeletedTopic { topic_id: id }
        | MetadataRecord::RemoveAccessControlEntry { id } => w.uuid(id),
        MetadataRecord::Partition { topic_id, partition_id, registration } => {
            w.uuid(topic_id);
            w.i32(*partition_id);
            encode_partition(registration, w);
        }
        MetadataRecord::PartitionChange(change) => encode_partition_change(change, w),
        MetadataRecord::Config { resource, name, value } => {
            w.i8(resource.kind.code());
            w.string(&resource.name);
            w.string(name);
            w.option(value.as_ref(), |w, value| w.string(value));
        }
        MetadataRecord::ProducerIds { broker_id, broker_epoch, next_producer_id } => {
            w.i32(BrokerId::to_wire(*broker_id));
            w.i64(*broker_epoch);
            w.i64(next_producer_id.0);
        }
        MetadataRecord::AccessControlEntry(entry) => security::encode_acl(entry, w),
        MetadataRecord::UserScramCredential(credential) => security::encode_scram(credential, w),
        MetadataRecord::RemoveUserScramCredential { user, mechanism } => {
            w.string(user);
            w.i8(*mechanism);
        }
        MetadataRecord::ClientQuota { entity, key, value } => {
            security::encode_quota_entity(entity, w);
            w.string(key);
            w.option(value.as_ref(), |w, value| w.f64(*value));
        }
        MetadataRecord::DelegationToken(token) => security::encode_token(token, w),
        MetadataRecord::RemoveDelegationToken { token_id } => w.string(token_id),
        MetadataRecord::Balancer(record) => balancer::encode(record, w),
        MetadataRecord::Tier(record) => tier::encode(record, w),
        MetadataRecord::Mirror(record) => mirrors::encode(record, w),
    }
}

fn encode_voters(set: &VoterSet, w: &mut FieldWriter<'_>) {
    for voters in [&set.voters, &set.outgoing, &set.learners] {
        w.array(voters, |w, voter| {
            w.broker_id(voter.node_id);
            w.uuid(&voter.directory_id);
        });
    }
}

/// Decodes a record body. Returns `None` for an unknown kind.
fn decode_body(kind: u8, r: &mut FieldReader<'_>) -> Result<Option<MetadataRecord>, RecordError> {
    Ok(Some(match kind {
        CLUSTER_ID => MetadataRecord::ClusterId { cluster_id: r.string()? },
        VOTERS => MetadataRecord::Voters(Arc::new(VoterSet {
            voters: read_voters(r)?,
            outgoing: read_voters(r)?,
            learners: read_voters(r)?,
        })),
        REGISTER_CONTROLLER => MetadataRecord::RegisterController(decode_controller(r)?),
        FEATURE_LEVEL => MetadataRecord::FeatureLevel { name: r.string()?, level: r.i16()? },
        REGISTER_BROKER => MetadataRecord::RegisterBroker(decode_broker(r)?),
        UNREGISTER_BROKER => {
            MetadataRecord::UnregisterBroker { broker_id: r.broker_id()?, broker_epoch: r.i64()? }
        }
        BROKER_REGISTRATION_CHANGE => {
            MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
                broker_id: r.broker_id()?,
                broker_epoch: r.i64()?,
                fenced: r.option(FieldReader::bool)?,
                in_controlled_shutdown: r.option(FieldReader::bool)?,
                log_dirs: r.option(|r| r.array(16, FieldReader::uuid))?,
            })
        }
        CORDON_BROKER => {
            MetadataRecord::CordonBroker { broker_id: r.broker_id()?, is_cordoned: r.bool()? }
        }
        TOPIC => MetadataRecord::Topic { name: r.string()?, topic_id: r.uuid()? },
        REMOVE_TOPIC => MetadataRecord::RemoveTopic { topic_id: r.uuid()? },
        DELETED_TOPIC => MetadataRecord::DeletedTopic { topic_id: r.uuid()? },
        PARTITION => MetadataRecord::Partition {
            topic_id: r.uuid()?,
            partition_id: r.i32()?,
            registration: decode_partition(r)?,
        },
        PARTITION_CHANGE => MetadataRecord::PartitionChange(decode_partition_change(r)?),
        CONFIG => {
            let code = r.i8()?;
            let kind = ConfigResourceType::from_code(code)
                .ok_or(RecordError::UnknownResourceType(code))?;
            MetadataRecord::Config {
                resource: ConfigResource { kind, name: r.string()? },
                name: r.string()?,
                value: r.option(FieldReader::string)?,
            }
        }
        PRODUCER_IDS => MetadataRecord::ProducerIds {
            broker_id: r.optional_broker_id()?,
            broker_epoch: r.i64()?,
            next_producer_id: ProducerId(r.i64()?),
        },
        ACCESS_CONTROL_ENTRY => MetadataRecord::AccessControlEntry(security::decode_acl(r)?),
        REMOVE_ACCESS_CONTROL_ENTRY => MetadataRecord::RemoveAccessControlEntry { id: r.uuid()? },
        USER_SCRAM_CREDENTIAL => MetadataRecord::UserScramCredential(security::decode_scram(r)?),
        REMOVE_USER_SCRAM_CREDENTIAL => {
            MetadataRecord::RemoveUserScramCredential { user: r.string()?, mechanism: r.i8()? }
        }
        CLIENT_QUOTA => MetadataRecord::ClientQuota {
            entity: security::decode_quota_entity(r)?,
            key: r.string()?,
            value: r.option(FieldReader::f64)?,
        },
        DELEGATION_TOKEN => MetadataRecord::DelegationToken(security::decode_token(r)?),
        REMOVE_DELEGATION_TOKEN => MetadataRecord::RemoveDelegationToken { token_id: r.string()? },
        BALANCER_BROKER..=BALANCER_PAUSED => MetadataRecord::Balancer(balancer::decode(kind, r)?),
        TIER_POINTER..=TIER_TRANSACTION => MetadataRecord::Tier(tier::decode(kind, r)?),
        MIRROR..=SHARED_PRODUCER_IDS => MetadataRecord::Mirror(mirrors::decode(kind, r)?),
        _ => return Ok(None),
    }))
}

fn encode_broker(broker: &BrokerRegistration, w: &mut FieldWriter<'_>) {
    w.broker_id(broker.id);
    w.i64(broker.epoch);
    w.uuid(&broker.incarnation_id);
    w.array(&broker.endpoints, |w, endpoint| {
        w.string(&endpoint.name);
        w.string(&endpoint.host);
        w.u16(endpoint.port);
        w.i16(endpoint.security_protocol);
    });
    w.array(&broker.features, |w, feature| {
        w.string(&feature.name);
        w.i16(feature.min_supported);
        w.i16(feature.max_supported);
    });
    w.option(broker.rack.as_ref(), |w, rack| w.string(rack));
    w.bool(broker.fenced);
    w.bool(broker.in_controlled_shutdown);
    w.array(&broker.log_dirs, FieldWriter::uuid);
}

fn decode_broker(r: &mut FieldReader<'_>) -> Result<BrokerRegistration, WireError> {
    Ok(BrokerRegistration {
        id: r.broker_id()?,
        epoch: r.i64()?,
        incarnation_id: r.uuid()?,
        endpoints: r.array(12, |r| {
            Ok(BrokerEndpoint {
                name: r.string()?,
                host: r.string()?,
                port: r.u16()?,
                security_protocol: r.i16()?,
            })
        })?,
        features: r.array(8, |r| {
            Ok(BrokerFeature {
                name: r.string()?,
                min_supported: r.i16()?,
                max_supported: r.i16()?,
            })
        })?,
        rack: r.option(FieldReader::string)?,
        fenced: r.bool()?,
        in_controlled_shutdown: r.bool()?,
        log_dirs: r.array(16, FieldReader::uuid)?,
    })
}

fn read_voters(r: &mut FieldReader<'_>) -> Result<Vec<Voter>, WireError> {
    r.array(20, |r| Ok(Voter { node_id: r.broker_id()?, directory_id: r.uuid()? }))
}

fn encode_controller(controller: &ControllerRegistration, w: &mut FieldWriter<'_>) {
    w.broker_id(controller.id);
    w.option(controller.endpoint.as_ref(), |w, endpoint| {
        w.string(&endpoint.host);
        w.u16(endpoint.port);
    });
    let (voter_override, directory_id) = match controller.voter_override {
        VoterOverride::AsConfigured => (0, Uuid::ZERO),
        VoterOverride::Added(directory_id) => (1, directory_id),
        VoterOverride::Removed(directory_id) => (2, directory_id),
    };
    w.u8(voter_override);
    w.uuid(&directory_id);
}

fn decode_controller(r: &mut FieldReader<'_>) -> Result<ControllerRegistration, RecordError> {
    Ok(ControllerRegistration {
        id: r.broker_id()?,
        endpoint: r.option(|r| Ok(ControllerEndpoint { host: r.string()?, port: r.u16()? }))?,
        voter_override: match (r.u8()?, r.uuid()?) {
            (0, _) => VoterOverride::AsConfigured,
            (1, directory_id) => VoterOverride::Added(directory_id),
            (2, directory_id) => VoterOverride::Removed(directory_id),
            (other, _) => return Err(RecordError::UnknownVoterOverride(other)),
        },
    })
}

fn write_ids(w: &mut FieldWriter<'_>, ids: &[BrokerId]) {
    w.array(ids, |w, id| w.broker_id(*id));
}

fn read_ids(r: &mut FieldReader<'_>) -> Result<Vec<BrokerId>, WireError> {
    r.array(4, FieldReader::broker_id)
}

fn encode_partition(partition: &PartitionRegistration, w: &mut FieldWriter<'_>) {
    write_ids(w, &partition.replicas);
    w.array(&partition.directories, FieldWriter::uuid);
    write_ids(w, &partition.isr);
    write_ids(w, &partition.removing_replicas);
    write_ids(w, &partition.adding_replicas);
    write_ids(w, &partition.eligible_leader_replicas);
    write_ids(w, &partition.last_known_elr);
    w.i32(BrokerId::to_wire(partition.leader));
    w.i8(partition.leader_recovery_state);
    w.i32(partition.leader_epoch.0);
    w.i32(partition.partition_epoch);
}

fn decode_partition(r: &mut FieldReader<'_>) -> Result<PartitionRegistration, WireError> {
    Ok(PartitionRegistration {
        replicas: read_ids(r)?,
        directories: r.array(16, FieldReader::uuid)?,
        isr: read_ids(r)?,
        removing_replicas: read_ids(r)?,
        adding_replicas: read_ids(r)?,
        eligible_leader_replicas: read_ids(r)?,
        last_known_elr: read_ids(r)?,
        leader: r.optional_broker_id()?,
        leader_recovery_state: r.i8()?,
        leader_epoch: LeaderEpoch(r.i32()?),
        partition_epoch: r.i32()?,
    })
}

fn encode_partition_change(change: &PartitionChange, w: &mut FieldWriter<'_>) {
    fn ids(w: &mut FieldWriter<'_>, ids: Option<&Vec<BrokerId>>) {
        w.option(ids, |w, ids| write_ids(w, ids));
    }
    w.uuid(&change.topic_id);
    w.i32(change.partition_id);
    ids(w, change.isr.as_ref());
    w.option(change.leader.as_ref(), |w, leader| w.i32(BrokerId::to_wire(*leader)));
    ids(w, change.replicas.as_ref());
    ids(w, change.removing_replicas.as_ref());
    ids(w, change.adding_replicas.as_ref());
    w.option(change.leader_recovery_state.as_ref(), |w, state| w.i8(*state));
    w.option(change.directories.as_ref(), |w, dirs| w.array(dirs, FieldWriter::uuid));
    ids(w, change.eligible_leader_replicas.as_ref());
    ids(w, change.last_known_elr.as_ref());
}

fn decode_partition_change(r: &mut FieldReader<'_>) -> Result<PartitionChange, WireError> {
    Ok(PartitionChange {
        topic_id: r.uuid()?,
        partition_id: r.i32()?,
        isr: r.option(read_ids)?,
        leader: r.option(FieldReader::optional_broker_id)?,
        replicas: r.option(read_ids)?,
        removing_replicas: r.option(read_ids)?,
        adding_replicas: r.option(read_ids)?,
        leader_recovery_state: r.option(FieldReader::i8)?,
        directories: r.option(|r| r.array(16, FieldReader::uuid))?,
        eligible_leader_replicas: r.option(read_ids)?,
        last_known_elr: r.option(read_ids)?,
    })
}

#[cfg(test)]
mod tests;
