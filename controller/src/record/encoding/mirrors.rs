//! The encoding of the records of cluster mirroring. A release that skipped them would accept writes to mirror topics,
//! so older releases reject them.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use super::super::wire::{FieldReader, FieldWriter, WireError};
use super::{MIRROR, MIRROR_PARTITION, MIRROR_TOPIC, REMOVE_MIRROR, SHARED_PRODUCER_IDS};
use crate::image::mirrors::{
    AbortedTransaction, Cutover, CutoverPoint, Mirror, MirrorPartition, MirrorRecord, MirrorState,
    MirrorTopic, NameFilter,
};

pub(super) fn kind_of(record: &MirrorRecord) -> u8 {
    match record {
        MirrorRecord::Mirror(_) => MIRROR,
        MirrorRecord::RemoveMirror(_) => REMOVE_MIRROR,
        MirrorRecord::Topic(..) => MIRROR_TOPIC,
        MirrorRecord::Partition(..) => MIRROR_PARTITION,
        MirrorRecord::SharedProducerIdsEnd(_) => SHARED_PRODUCER_IDS,
    }
}

pub(super) fn encode(record: &MirrorRecord, w: &mut FieldWriter<'_>) {
    match record {
        MirrorRecord::Mirror(mirror) => encode_mirror(mirror, w),
        MirrorRecord::RemoveMirror(name) => w.string(name),
        MirrorRecord::Topic(topic_id, topic) => {
            w.uuid(topic_id);
            encode_topic(topic, w);
        }
        MirrorRecord::Partition((topic_id, index), partition) => {
            w.uuid(topic_id);
            w.i32(*index);
            w.i32(LeaderEpoch::to_wire(partition.first_local_epoch));
            w.option(partition.cutover.as_ref(), |w, cutover| {
                write_point(w, &cutover.point);
                w.array(&cutover.aborted, |w, transaction| {
                    w.i64(transaction.producer_id.0);
                    w.i64(transaction.first_offset.0);
                });
            });
            w.option(partition.truncate_to.as_ref(), write_point);
        }
        MirrorRecord::SharedProducerIdsEnd(end) => w.i64(*end),
    }
}

/// Decodes a record of one of the mirror kinds.
pub(super) fn decode(kind: u8, r: &mut FieldReader<'_>) -> Result<MirrorRecord, WireError> {
    Ok(match kind {
        MIRROR => MirrorRecord::Mirror(Arc::new(decode_mirror(r)?)),
        REMOVE_MIRROR => MirrorRecord::RemoveMirror(r.string()?),
        MIRROR_TOPIC => MirrorRecord::Topic(r.uuid()?, decode_topic(r)?),
        MIRROR_PARTITION => MirrorRecord::Partition(
            (r.uuid()?, r.i32()?),
            MirrorPartition {
                first_local_epoch: LeaderEpoch::from_wire(r.i32()?),
                cutover: r.option(|r| {
                    Ok(Cutover { point: read_point(r)?, aborted: r.array(16, read_aborted)? })
                })?,
                truncate_to: r.option(read_point)?,
            },
        ),
        _ => MirrorRecord::SharedProducerIdsEnd(r.i64()?),
    })
}

fn encode_mirror(mirror: &Mirror, w: &mut FieldWriter<'_>) {
    w.string(&mirror.name);
    w.string(&mirror.source_cluster_id);
    for filter in [&mirror.topics, &mirror.groups] {
        w.array(&filter.include, |w, pattern| w.string(pattern));
        w.array(&filter.exclude, |w, pattern| w.string(pattern));
    }
    w.bool(mirror.syncs_acls);
    w.option(mirror.rate_limit.as_ref(), |w, limit| w.u64(*limit));
    w.length(mirror.config_overrides.len());
    for (name, value) in &mirror.config_overrides {
        w.string(name);
        w.string(value);
    }
    w.option(mirror.replication_factor.as_ref(), |w, factor| w.i16(*factor));
    w.bool(mirror.is_paused);
}

fn decode_mirror(r: &mut FieldReader<'_>) -> Result<Mirror, WireError> {
    Ok(Mirror {
        name: r.string()?,
        source_cluster_id: r.string()?,
        topics: NameFilter { include: read_patterns(r)?, exclude: read_patterns(r)? },
        groups: NameFilter { include: read_patterns(r)?, exclude: read_patterns(r)? },
        syncs_acls: r.bool()?,
        rate_limit: r.option(FieldReader::u64)?,
        config_overrides: r.array(8, |r| Ok((r.string()?, r.string()?)))?.into_iter().collect(),
        replication_factor: r.option(FieldReader::i16)?,
        is_paused: r.bool()?,
    })
}

fn encode_topic(topic: &MirrorTopic, w: &mut FieldWriter<'_>) {
    w.string(&topic.mirror);
    w.uuid(&topic.source_topic_id);
    w.i64(topic.since_ms);
    match &topic.state {
        MirrorState::Truncating => w.u8(0),
        MirrorState::Mirroring => w.u8(1),
        MirrorState::Draining => w.u8(2),
        MirrorState::Stopping => w.u8(3),
        MirrorState::Stopped => w.u8(4),
        MirrorState::Failed { reason } => {
            w.u8(5);
            w.string(reason);
        }
        MirrorState::Fenced => w.u8(6),
    }
    w.u64(topic.state_epoch);
    w.i64(topic.state_since_ms);
    w.bool(topic.is_forced);
    w.i64(topic.complete_at_ms);
    w.i64(topic.cutover_ms);
}

fn decode_topic(r: &mut FieldReader<'_>) -> Result<MirrorTopic, WireError> {
    Ok(MirrorTopic {
        mirror: r.string()?,
        source_topic_id: r.uuid()?,
        since_ms: r.i64()?,
        state: match r.u8()? {
            0 => MirrorState::Truncating,
            1 => MirrorState::Mirroring,
            2 => MirrorState::Draining,
            3 => MirrorState::Stopping,
            4 => MirrorState::Stopped,
            5 => MirrorState::Failed { reason: r.string()? },
            6 => MirrorState::Fenced,
            other => return Err(WireError::BadFlag(other)),
        },
        state_epoch: r.u64()?,
        state_since_ms: r.i64()?,
        is_forced: r.bool()?,
        complete_at_ms: r.i64()?,
        cutover_ms: r.i64()?,
    })
}

fn read_patterns(r: &mut FieldReader<'_>) -> Result<Vec<String>, WireError> {
    r.array(4, |r| Ok(r.string()?.to_string()))
}

fn write_point(w: &mut FieldWriter<'_>, point: &CutoverPoint) {
    w.i64(point.end_offset.0);
    w.option(point.last_epoch.as_ref(), |w, epoch| w.i32(epoch.0));
}

fn read_point(r: &mut FieldReader<'_>) -> Result<CutoverPoint, WireError> {
    let end_offset = Offset(r.i64()?);
    Ok(CutoverPoint { end_offset, last_epoch: r.option(FieldReader::i32)?.map(LeaderEpoch) })
}

fn read_aborted(r: &mut FieldReader<'_>) -> Result<AbortedTransaction, WireError> {
    Ok(AbortedTransaction { producer_id: ProducerId(r.i64()?), first_offset: Offset(r.i64()?) })
}
