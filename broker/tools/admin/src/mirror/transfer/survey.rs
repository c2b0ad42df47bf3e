//! Compares the records after the cutover with their copies on the source, for one partition of a return.
//!
//! The *rank* of a record is the number of records to copy before it in its partition. A copy has its rank as its
//! sequence number, so the source discards the late requests of an interrupted run.

use std::collections::BTreeMap;

use broker_client::json_api::mirror::transfer::TransferPartition;
use broker_records::producer::ProduceError;
use node_common::shell;
use protocol_codec::TopicPartition;
use serde::Serialize;

use super::limits::Limits;
use super::reader::{Reader, Record};
use super::{Pair, TransferError};

/// The records of one partition that a return copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionReturn {
    pub topic: String,
    pub partition: i32,
    pub cutover: i64,
    /// The committed records that this cluster has received after the cutover.
    pub records: i64,
    /// The number of these records that the source has.
    pub copied: i64,
    /// The source's `max.message.bytes`. If it is `None`, the records may exceed the limits of the source.
    pub max_message_bytes: Option<usize>,
    /// The offset in this cluster at which the copy continues.
    #[serde(skip)]
    pub(super) next_offset: i64,
}

/// One partition in both clusters.
pub(super) struct Sides<'a> {
    pub(super) mirror: &'a str,
    pub(super) pair: &'a Pair,
    pub(super) offsets: &'a TransferPartition,
    pub(super) limits: &'a Limits,
}

/// Maps offsets of this cluster to those of the source. `None` stands for an offset that has no equivalent.
pub(super) type Translation = BTreeMap<i64, Option<i64>>;

pub(super) fn sequence_of(rank: i64) -> i32 {
    i32::try_from(rank % (1 << 31)).unwrap_or(0)
}

impl Sides<'_> {
    pub(super) fn refuse(&self, reason: &str) -> TransferError {
        let id = TopicPartition::new(&*self.pair.topic.topic, self.offsets.partition);
        TransferError::Refused(format!("partition {id} {reason}"))
    }

    fn check_limits(&self, record: &Record) -> Result<(), TransferError> {
        let failed = |error| self.pair.write_error(ProduceError::Build(error));
        let violation = self.limits.violation(record).map_err(failed)?;
        violation.map_or(Ok(()), |reason| Err(self.refuse(&reason)))
    }

    fn mismatch(&self, offset: i64) -> TransferError {
        self.refuse(&format!(
            "has removed records since an earlier return, so offset {offset} of the source no longer matches and the \
             copy cannot continue; omit the topic with --exclude, and then keep it in this cluster, fail it back to a \
             Barnabas source, or copy it to a new topic with another tool"
        ))
    }

    /// Returns the number of records that were copied before the last repair, and fails if their ranks have changed.
    async fn copied_before_repair(&self) -> Result<i64, TransferError> {
        let Pair { topic, local, source, .. } = self.pair;
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let mut earlier = source.read(partition, cutover..repaired_to);
        let mut originals = local.read(partition, cutover..end);
        let mut count = 0;
        while let Some(copy) = earlier.next().await? {
            while copy.producer_id == topic.return_producer_id && count <= i64::from(copy.sequence)
            {
                let original = originals.next().await?.ok_or_else(|| self.mismatch(copy.offset))?;
                if original.producer_id == topic.repair_producer.0 {
                    continue;
                }
                if count == i64::from(copy.sequence) && !copy.is_copy_of(&original) {
                    return Err(self.mismatch(copy.offset));
                }
                count += 1;
            }
        }
        Ok(count)
    }

    /// Checks that the source has nothing but a prefix of the records to copy, and fills in `translation`.
    pub(super) async fn survey(
        &self,
        translation: &mut Translation,
        skips_deleted: bool,
    ) -> Result<PartitionReturn, TransferError> {
        let Pair { topic, local, source, .. } = self.pair;
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let (stable_end, source_end) = self.pair.source_ends(partition);
        if stable_end < source_end {
            return Err(self.foreign_records(stable_end));
        }
        let before = self.copied_before_repair().await?;
        let copied = before + source_end - repaired_to;
        let source_offset = |rank: i64| repaired_to + rank - before;
        let mut copies = source.read(partition, repaired_to..source_end);
        let mut originals = local.read(partition, cutover..end);
        let mut copy = copies.next().await?;
        let mut verified_to = repaired_to;
        let mut rank = 0;
        let mut next_offset = cutover;
        // The records before `reordered_to` are in another order on the source.
        let mut reordered_to = cutover;
        let mut positions = translation.iter_mut().peekable();
        while let Some(original) = originals.next().await? {
            while let Some((_, target)) = positions.next_if(|(at, _)| **at <= original.offset) {
                *target = Some(source_offset(rank));
            }
            let is_repaired = original.producer_id == topic.repair_producer.0;
            if is_repaired || rank < before {
                reordered_to = original.offset + 1;
            } else if let Some(found) = copy.take_if(|it| it.offset == source_offset(rank)) {
                if (found.producer_id, found.sequence)
                    != (topic.return_producer_id, sequence_of(rank))
                {
                    return Err(self.foreign_records(found.offset));
                }
                if !found.is_copy_of(&original) {
                    return Err(self.mismatch(found.offset));
                }
                verified_to = found.offset + 1;
                copy = copies.next().await?;
            }
            if rank < copied {
                next_offset = original.offset + 1;
            } else if !is_repaired {
                self.check_limits(&original)?;
            }
            rank += i64::from(!is_repaired);
        }
        positions.for_each(|(_, target)| *target = Some(source_offset(rank)));
        if let Some(extra) = copy.filter(|it| it.producer_id == topic.return_producer_id) {
            return Err(self.mismatch(extra.offset));
        }
        if verified_to != source_end {
            return Err(self.foreign_records(verified_to));
        }
        if !skips_deleted {
            self.check_complete(&originals)?;
        }
        restrict(translation, self.offsets, reordered_to);
        Ok(PartitionReturn {
            topic: topic.topic.clone(),
            partition,
            cutover,
            records: rank,
            copied,
            max_message_bytes: self.limits.bytes,
            next_offset,
        })
    }

    fn foreign_records(&self, offset: i64) -> TransferError {
        self.refuse(&format!(
            "has records of another producer on the source, from offset {offset} on; stop that producer, and run \
             barnabas mirror repair {} first",
            shell::operand(self.mirror)
        ))
    }

    /// Fails if this cluster has removed records that the source needs. A replaced value is not needed.
    fn check_complete(&self, originals: &Reader) -> Result<(), TransferError> {
        let reason = if originals.deleted > 0 {
            format!(
                "has deleted {} offset(s) after the cutover, which the source would lack",
                originals.deleted
            )
        } else if self.offsets.may_lack_tombstones {
            "may have removed tombstones since the cutover, so deleted keys could remain on the source"
            .to_owned()
        } else {
            return Ok(());
        };
        Err(self.refuse(&format!("{reason}; pass --skip-deleted to accept that")))
    }
}

/// Keeps the offsets that both clusters have in common, and removes the equivalents of those before `reordered_to`.
fn restrict(translation: &mut Translation, offsets: &TransferPartition, reordered_to: i64) {
    // A group that has not read the repaired records has passed over those of an aborted transaction.
    let read_to =
        if reordered_to > offsets.cutover { offsets.common_end() } else { offsets.cutover };
    for (position, target) in translation {
        let is_common = *position <= offsets.cutover;
        *target = if is_common {
            Some(read_to.min(*position))
        } else {
            target.filter(|_| *position >= reordered_to)
        };
    }
}
