//! The encoding of the records of tiered storage. A release that skipped them would lose the remote part of its logs,
//! so older releases reject them.

use protocol_codec::{LeaderEpoch, Offset, ProducerId};
use storage_types::object_key::ObjectId;

use super::super::wire::{FieldReader, FieldWriter, WireError};
use super::{
    TIER_ANNOUNCED_BACKUP, TIER_DELETED_TOPIC, TIER_OWNER, TIER_POINTER, TIER_RESTORING,
    TIER_TRANSACTION,
};
use crate::image::tier::{
    BackupPosition, BucketOwner, IncompleteTransaction, ManifestPointer, TierRecord,
};

pub(super) fn kind_of(record: &TierRecord) -> u8 {
    match record {
        TierRecord::Pointer { .. } => TIER_POINTER,
        TierRecord::Owner { .. } => TIER_OWNER,
        TierRecord::DeletedTopic { .. } => TIER_DELETED_TOPIC,
        TierRecord::Restoring(_) => TIER_RESTORING,
        TierRecord::AnnouncedBackup(_) => TIER_ANNOUNCED_BACKUP,
        TierRecord::IncompleteTransaction(..) => TIER_TRANSACTION,
    }
}

pub(super) fn encode(record: &TierRecord, w: &mut FieldWriter<'_>) {
    match record {
        TierRecord::Pointer { partition: (topic_id, partition_id), pointer } => {
            w.uuid(topic_id);
            w.i32(*partition_id);
            w.u64(pointer.version);
            w.option(pointer.manifest.as_ref(), |w, id| {
                w.u64(id.version);
                w.i32(id.leader_epoch.0);
                w.u64(id.random);
            });
            w.i64(pointer.start_offset.0);
            w.i64(pointer.end_offset.0);
            w.option(pointer.last_epoch.as_ref(), |w, epoch| w.i32(epoch.0));
            w.u64(pointer.size_bytes);
            w.i64(pointer.max_timestamp_ms);
            w.i64(pointer.first_dirty_offset.0);
            w.i64(pointer.min_local_offset.0);
        }
        TierRecord::Owner { owner, claimant } => {
            w.u64(owner.generation);
            w.uuid(&owner.id);
            w.option(claimant.as_ref(), |w, id| w.broker_id(*id));
        }
        TierRecord::DeletedTopic { topic_id, is_empty } => {
            w.uuid(topic_id);
            w.bool(*is_empty);
        }
        TierRecord::IncompleteTransaction((topic_id, partition_id), transaction) => {
            w.uuid(topic_id);
            w.i32(*partition_id);
            w.i64(transaction.producer_id.0);
            w.i64(transaction.first_offset.0);
            w.i64(transaction.end_offset.0);
        }
        TierRecord::Restoring(backup) => w.option(backup.as_ref(), |w, key| w.string(key)),
        TierRecord::AnnouncedBackup(position) => {
            w.u64(position.term);
            w.u64(position.index);
        }
    }
}

/// Decodes a record of one of the tier kinds.
pub(super) fn decode(kind: u8, r: &mut FieldReader<'_>) -> Result<TierRecord, WireError> {
    Ok(match kind {
        TIER_POINTER => {
            TierRecord::Pointer { partition: (r.uuid()?, r.i32()?), pointer: decode_pointer(r)? }
        }
        TIER_OWNER => TierRecord::Owner {
            owner: BucketOwner { generation: r.u64()?, id: r.uuid()? },
            claimant: r.option(FieldReader::broker_id)?,
        },
        TIER_TRANSACTION => TierRecord::IncompleteTransaction(
            (r.uuid()?, r.i32()?),
            IncompleteTransaction {
                producer_id: ProducerId(r.i64()?),
                first_offset: Offset(r.i64()?),
                end_offset: Offset(r.i64()?),
            },
        ),
        TIER_DELETED_TOPIC => TierRecord::DeletedTopic { topic_id: r.uuid()?, is_empty: r.bool()? },
        TIER_RESTORING => TierRecord::Restoring(r.option(FieldReader::string)?),
        _ => TierRecord::AnnouncedBackup(BackupPosition { term: r.u64()?, index: r.u64()? }),
    })
}

fn decode_pointer(r: &mut FieldReader<'_>) -> Result<ManifestPointer, WireError> {
    Ok(ManifestPointer {
        version: r.u64()?,
        manifest: r.option(|r| {
            Ok(ObjectId {
                version: r.u64()?,
                leader_epoch: LeaderEpoch(r.i32()?),
                random: r.u64()?,
            })
        })?,
        start_offset: Offset(r.i64()?),
        end_offset: Offset(r.i64()?),
        last_epoch: r.option(FieldReader::i32)?.map(LeaderEpoch),
        size_bytes: r.u64()?,
        max_timestamp_ms: r.i64()?,
        first_dirty_offset: Offset(r.i64()?),
        min_local_offset: Offset(r.i64()?),
    })
}
