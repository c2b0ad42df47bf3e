//! Compares the records after the cutover with their copies on the source, for one partition of a return.
//!
//! The copies have consecutive sequence numbers, so the source discards the late requests of an interrupted run. The
//! sequence number of a copy is normally the *rank* of its original, which is the number of records to copy before it.
//!
//! Compaction changes the ranks, and each replica compacts at its own pace. If the copies of a compacted topic do not
//! match by rank, the survey compares the latest value of each key instead, which all replicas have.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use broker_client::json_api::mirror::transfer::TransferPartition;
use broker_records::producer::ProduceError;
use node_common::shell;
use protocol_codec::TopicPartition;
use serde::Serialize;

use super::limits::Limits;
use super::reader::Record;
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
    /// The offsets of the records to copy. `None` stands for all records from `next_offset` on.
    #[serde(skip)]
    pub(super) missing: Option<BTreeSet<i64>>,
}

/// The result of a comparison, with the fields of [`PartitionReturn`].
struct Progress {
    records: i64,
    copied: i64,
    next_offset: i64,
    missing: Option<BTreeSet<i64>>,
    /// The records before this offset are in another order on the source.
    reordered_to: i64,
    /// The number of offsets after the cutover that this cluster has deleted.
    deleted: u64,
}

/// The offset and the [digest](Record::digest) of the latest record of each key.
type Latest = HashMap<Vec<u8>, (i64, u64)>;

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

    /// Checks that the source has no other records than copies, finds those that it lacks, and fills in `translation`.
    pub(super) async fn survey(
        &self,
        translation: &mut Translation,
        skips_deleted: bool,
    ) -> Result<PartitionReturn, TransferError> {
        let TransferPartition { partition, cutover, .. } = *self.offsets;
        let (stable_end, source_end) = self.pair.source_ends(partition);
        if stable_end < source_end {
            return Err(self.foreign_records(stable_end));
        }
        let progress = match self.compare_by_rank(translation).await {
            Err(TransferError::Mismatch { .. }) if self.pair.topic.is_compacted => {
                self.compare_by_key(translation).await?
            }
            result => result?,
        };
        let Progress { records, copied, next_offset, missing, reordered_to, deleted } = progress;
        if !skips_deleted {
            self.check_complete(deleted)?;
        }
        restrict(translation, self.offsets, reordered_to);
        Ok(PartitionReturn {
            topic: self.pair.topic.topic.clone(),
            partition,
            cutover,
            records,
            copied,
            max_message_bytes: self.limits.bytes,
            next_offset,
            missing,
        })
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

    /// Fails unless the source has a prefix of the records to copy.
    async fn compare_by_rank(
        &self,
        translation: &mut Translation,
    ) -> Result<Progress, TransferError> {
        let Pair { topic, local, source, .. } = self.pair;
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let (_, source_end) = self.pair.source_ends(partition);
        let before = self.copied_before_repair().await?;
        let copied = before + source_end - repaired_to;
        let source_offset = |rank: i64| repaired_to + rank - before;
        let mut copies = source.read(partition, repaired_to..source_end);
        let mut originals = local.read(partition, cutover..end);
        let mut copy = copies.next().await?;
        let mut verified_to = repaired_to;
        let mut rank = 0;
        let mut next_offset = cutover;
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
        let deleted = originals.deleted;
        Ok(Progress { records: rank, copied, next_offset, missing: None, reordered_to, deleted })
    }

    /// Returns the source's latest records after the cutover, and the number of copies that it has received.
    async fn latest_on_source(&self) -> Result<(Latest, i64), TransferError> {
        let TransferPartition { partition, cutover, repaired_to, .. } = *self.offsets;
        let (_, source_end) = self.pair.source_ends(partition);
        let mut records = self.pair.source.read(partition, cutover..source_end);
        let mut latest = Latest::new();
        let mut copied = 0;
        let mut verified_to = repaired_to;
        while let Some(record) = records.next().await? {
            if record.producer_id == self.pair.topic.return_producer_id {
                copied = i64::from(record.sequence) + 1;
            } else if record.offset >= repaired_to {
                return Err(self.foreign_records(record.offset));
            }
            verified_to = verified_to.max(record.offset + 1);
            let entry = (record.offset, record.digest());
            latest.extend(record.data.key.map(|key| (key, entry)));
        }
        if verified_to != source_end {
            return Err(self.foreign_records(verified_to));
        }
        Ok((latest, copied))
    }

    /// Finds the keys whose latest record differs on the source. A group may skip replaced values, as after compaction.
    async fn compare_by_key(
        &self,
        translation: &mut Translation,
    ) -> Result<Progress, TransferError> {
        let TransferPartition { partition, cutover, end, repaired_to, .. } = *self.offsets;
        let (on_source, copied) = self.latest_on_source().await?;
        let mut originals = self.pair.local.read(partition, cutover..end);
        // The offset of each key's latest record, and that of its copy.
        let mut latest = HashMap::new();
        let mut reordered_to = cutover;
        while let Some(original) = originals.next().await? {
            // A record from before compaction was enabled cannot be compared.
            let key = original.key.clone().ok_or_else(|| self.mismatch(repaired_to))?;
            if original.producer_id == self.pair.topic.repair_producer.0 {
                reordered_to = original.offset + 1;
                latest.remove(&key);
                continue;
            }
            let copy = on_source.get(&key).filter(|(_, digest)| *digest == original.digest());
            if copy.is_none() {
                self.check_limits(&original)?;
            }
            latest.insert(key, (original.offset, copy.map(|(offset, _)| *offset)));
        }
        let latest: BTreeMap<i64, Option<i64>> = latest.into_values().collect();
        let (_, source_end) = self.pair.source_ends(partition);
        translate_by_key(translation, &latest, source_end);
        let missing = latest.iter().filter(|(_, copy)| copy.is_none()).map(|(offset, _)| *offset);
        let missing: BTreeSet<i64> = missing.collect();
        let reordered = latest.iter().rfind(|(_, copy)| copy.is_some_and(|it| it < repaired_to));
        Ok(Progress {
            records: copied + missing.len() as i64,
            copied,
            next_offset: missing.first().copied().unwrap_or(end),
            missing: Some(missing),
            reordered_to: reordered_to.max(reordered.map_or(cutover, |(offset, _)| offset + 1)),
            deleted: originals.deleted,
        })
    }

    fn mismatch(&self, offset: i64) -> TransferError {
        let partition = TopicPartition::new(&*self.pair.topic.topic, self.offsets.partition);
        TransferError::Mismatch { partition, offset }
    }

    fn foreign_records(&self, offset: i64) -> TransferError {
        self.refuse(&format!(
            "has records of another producer on the source, from offset {offset} on; stop that producer, and run \
             barnabas mirror repair {} first",
            shell::operand(self.mirror)
        ))
    }

    /// Fails if this cluster has removed records that the source needs. A replaced value is not needed.
    fn check_complete(&self, deleted: u64) -> Result<(), TransferError> {
        let reason = if deleted > 0 {
            format!(
                "has deleted {deleted} offset(s) after the cutover, which the source would lack"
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

/// Moves each position to the first copy of the `latest` records from that position on. Those without a copy will be
/// appended at `source_end`.
fn translate_by_key(
    translation: &mut Translation,
    latest: &BTreeMap<i64, Option<i64>>,
    source_end: i64,
) {
    for (position, target) in translation {
        let first_copy = latest.range(position..).filter_map(|(_, copy)| *copy).min();
        let appended_before = latest.range(..position).filter(|(_, copy)| copy.is_none()).count();
        *target = Some(first_copy.unwrap_or(source_end + appended_before as i64));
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
