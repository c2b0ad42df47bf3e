//! The repair: appends the records that reached the source after the cutover to the topics of this cluster.
//!
//! The late records include the whole of a transaction that a failover has aborted and the source has committed.
//!
//! A copy carries its source offset in a header, from which an interrupted repair continues. The topic accepts no other
//! producer between the last comparison and the last copy, so a copy cannot follow a newer record with its key.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_client::json_api::mirror::transfer::{
    Direction, TransferPartition, TransferStep, TransferTopic,
};
use broker_client::json_api::mirror::{Selection, TopicState};
use broker_client::list_offsets::Isolation;
use protocol_codec::ErrorCode::InvalidUpdateVersion;
use serde::Serialize;

use super::reader::Record;
use super::{Pair, Transfer, TransferError, only, step};
use crate::mirror;
use broker_records::offsets::OffsetSpec;
use broker_records::producer::Producer;

const SOURCE_OFFSET_HEADER: &[u8] = b"barnabas-source-offset";

/// The topics whose source has offsets after the cutover that no repair has covered.
#[derive(Debug)]
pub struct RepairPlan(Vec<TopicRepair>);

#[derive(Debug)]
struct TopicRepair {
    pair: Pair,
    scans: Vec<Scan>,
}

/// The late records of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionRepair {
    pub topic: String,
    pub partition: i32,
    /// The source's offsets. The end is exclusive.
    pub from: i64,
    pub until: i64,
    /// The number of records to copy.
    pub records: u64,
    /// The source's offsets of the records whose key may have a newer value or a tombstone in this cluster.
    pub skipped: Vec<i64>,
    /// The number of offsets that the source has already deleted.
    pub deleted: u64,
}

/// The comparison of one partition's late records with the records of this cluster.
#[derive(Debug)]
struct Scan {
    late: PartitionRepair,
    /// The first offset of this cluster that has not been compared.
    local_offset: i64,
    /// The late keys that this cluster has not received since the cutover, with the offset of a record before the cutover
    /// that has replaced a late one, or -1. `None` if the topic is not compacted.
    unused_keys: Option<HashMap<Vec<u8>, i64>>,
}

impl Scan {
    fn new(pair: &Pair, offsets: &TransferPartition) -> Self {
        let (_, until) = pair.source_ends(offsets.partition);
        // The source can commit an aborted transaction only with a marker after the cutover.
        let is_first = offsets.repaired_to == offsets.cutover && offsets.cutover < until;
        let late = PartitionRepair {
            topic: pair.topic.topic.clone(),
            partition: offsets.partition,
            from: if is_first { offsets.common_end() } else { offsets.repaired_to },
            until,
            ..Default::default()
        };
        let unused_keys = pair.topic.is_compacted.then(HashMap::new);
        Self { late, local_offset: offsets.cutover, unused_keys }
    }

    fn may_copy(&self, record: &Record) -> bool {
        let keys = self.unused_keys.as_ref();
        keys.is_none_or(|keys| {
            let replaced_at = record.key.as_ref().and_then(|key| keys.get(key));
            replaced_at.is_some_and(|offset| *offset < record.offset)
        })
    }
}

impl RepairPlan {
    /// Returns the partitions that have late offsets.
    pub fn partitions(&self) -> Vec<PartitionRepair> {
        let scans = self.0.iter().flat_map(|topic| &topic.scans);
        scans
            .filter(|scan| scan.late.from < scan.late.until)
            .map(|scan| scan.late.clone())
            .collect()
    }

    /// Returns whether the source has no late offsets, and no repair is incomplete.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns whether this cluster lacks a committed record of the source, or has aborted it.
fn is_late(record: &Record, offsets: &TransferPartition) -> bool {
    record.offset >= offsets.aborted.get(&record.producer_id).copied().unwrap_or(offsets.cutover)
}

/// Returns the source's offset of a record that a repair has written.
fn source_offset(record: &Record) -> Option<i64> {
    let (_, value) = record.headers.last().filter(|(key, _)| key == SOURCE_OFFSET_HEADER)?;
    str::from_utf8(value.as_deref()?).ok()?.parse().ok()
}

/// Fails if an open transaction hides late records. The last stable offsets are read again, because a producer without
/// transactions may have written since `pair` was read.
async fn check_stable(pair: &Pair) -> Result<(), TransferError> {
    let stable =
        pair.source.offsets(OffsetSpec::CommittedEnd).await.map_err(TransferError::Source)?;
    for ((id, offset), offsets) in stable.iter().zip(&pair.topic.partitions) {
        let (_, end) = pair.source_ends(offsets.partition);
        if offsets.repaired_to.max(*offset) < end {
            return Err(TransferError::Refused(format!(
                "partition {id} has an open transaction at offset {offset} of the source, which hides the records \
                 up to offset {end}; stop its producer, and repeat the command when the transaction has ended"
            )));
        }
    }
    Ok(())
}

impl Transfer<'_> {
    /// Compares both clusters, and changes nothing.
    ///
    /// # Errors
    /// A request fails, the source's topic is not the one that was mirrored, or an open transaction hides late records.
    pub async fn plan_repair(&self, selection: &Selection) -> Result<RepairPlan, TransferError> {
        let mut plan = Vec::new();
        for topic in self.topics(selection, Direction::Repair).await? {
            let pair = self.open(&topic).await?;
            check_stable(&pair).await?;
            let scans: Vec<_> = topic.partitions.iter().map(|it| Scan::new(&pair, it)).collect();
            if topic.state != TopicState::Repairing
                && scans.iter().all(|it| it.late.from == it.late.until)
            {
                continue;
            }
            let mut repair = TopicRepair { pair, scans };
            repair.collect_keys().await?;
            repair.compare().await?;
            repair.copy_late(None).await?;
            plan.push(repair);
        }
        Ok(RepairPlan(plan))
    }

    /// Repairs one topic at a time, and updates `plan` with the result.
    ///
    /// # Errors
    /// A request fails, or another command has changed the state of a topic.
    pub async fn run_repair(&self, plan: &mut RepairPlan) -> Result<(), TransferError> {
        for repair in &mut plan.0 {
            let begin = TransferStep::Begin(Direction::Repair);
            let is_held = |topic: &TransferTopic| topic.state == TopicState::Repairing;
            repair.pair.topic = self.advance_repair(&repair.pair.topic, begin, &is_held).await?;
            if let Err(error) = repair.run().await {
                // The first error explains more, and the next repair also releases the topic.
                let _released =
                    self.advance(&[step(&repair.pair.topic, TransferStep::Cancel)]).await;
                return Err(error);
            }
            let ends: Vec<i64> = repair.scans.iter().map(|it| it.late.until).collect();
            let is_recorded = |topic: &TransferTopic| {
                topic.partitions.iter().zip(&ends).all(|(it, end)| it.repaired_to == *end)
            };
            let finish = TransferStep::FinishRepair(ends.clone());
            self.advance_repair(&repair.pair.topic, finish, &is_recorded).await?;
        }
        Ok(())
    }

    /// Submits a step, and returns the topic in its next state epoch. The controller rejects a step that it has already
    /// applied, so after a lost response only `is_applied` shows the outcome.
    async fn advance_repair(
        &self,
        topic: &TransferTopic,
        next: TransferStep,
        is_applied: &(dyn Fn(&TransferTopic) -> bool + Sync),
    ) -> Result<TransferTopic, TransferError> {
        let request = self.advance_request(&[step(topic, next)]);
        let was_sent = AtomicBool::new(false);
        let attempt = || async {
            let is_repeated = was_sent.swap(true, Ordering::Relaxed);
            match mirror::call(&self.local, &request).await {
                Err(error) if is_repeated && error.code() == Some(InvalidUpdateVersion) => Ok(()),
                result => result,
            }
        };
        self.local.retry(attempt).await?;
        let name = &topic.topic;
        let found = self.topics(&only(name), Direction::Repair).await?.pop();
        match found {
            Some(next) if next.state_epoch == topic.state_epoch + 1 && is_applied(&next) => {
                Ok(next)
            }
            _ => Err(TransferError::Refused(format!(
                "another command has changed the state of topic {name}"
            ))),
        }
    }
}

impl TopicRepair {
    /// Copies the late records. The topic must be in [`TopicState::Repairing`].
    async fn run(&mut self) -> Result<(), TransferError> {
        self.compare().await?;
        let mut producer = self.pair.local.producer(self.pair.topic.repair_producer, 0);
        let sent = self.copy_late(Some(&mut producer)).await;
        // No request may be in flight when other producers can write again.
        let finished = producer.finish().await;
        sent?;
        finished.map(drop).map_err(|error| self.pair.write_error(error))
    }

    async fn collect_keys(&mut self) -> Result<(), TransferError> {
        for (scan, offsets) in self.scans.iter_mut().zip(&self.pair.topic.partitions) {
            let Scan { late, unused_keys, .. } = scan;
            let Some(keys) = unused_keys else { continue };
            let mut records = self.pair.source.read(late.partition, late.from..late.until);
            while let Some(record) = records.next().await? {
                let is_late = is_late(&record, offsets);
                let Some(key) = record.data.key else { continue };
                if is_late {
                    keys.entry(key).or_insert(-1);
                } else if let Some(replaced_at) = keys.get_mut(&key) {
                    *replaced_at = record.data.offset;
                }
            }
        }
        Ok(())
    }

    /// Reads this cluster's records since the last call. An open transaction may still commit, so its keys count too.
    async fn compare(&mut self) -> Result<(), TransferError> {
        let Pair { topic, local, .. } = &self.pair;
        for (scan, offsets) in self.scans.iter_mut().zip(&topic.partitions) {
            if scan.late.from >= scan.late.until {
                continue;
            }
            let range = scan.local_offset..offsets.end;
            let mut records = local.read_at(Isolation::ReadUncommitted, offsets.partition, range);
            while let Some(record) = records.next().await? {
                if record.producer_id == topic.repair_producer.0 {
                    let next = source_offset(&record).map_or(0, |offset| offset.saturating_add(1));
                    scan.late.from = scan.late.from.max(next);
                } else if let (Some(keys), Some(key)) = (&mut scan.unused_keys, &record.key) {
                    keys.remove(key);
                }
            }
            // A removed record may have had any key.
            if let Some(keys) = &mut scan.unused_keys
                && (records.deleted > 0 || offsets.may_lack_tombstones)
            {
                keys.clear();
            }
            scan.local_offset = offsets.end;
        }
        Ok(())
    }

    /// Counts the late records, and sends those that are safe to copy if there is a producer.
    async fn copy_late(
        &mut self,
        mut producer: Option<&mut Producer>,
    ) -> Result<(), TransferError> {
        let Pair { topic, source, .. } = &self.pair;
        for (scan, offsets) in self.scans.iter_mut().zip(&topic.partitions) {
            let mut records = source.read(offsets.partition, scan.late.from..scan.late.until);
            scan.late.records = 0;
            scan.late.skipped.clear();
            while let Some(mut record) = records.next().await? {
                if record.producer_id == topic.return_producer_id || !is_late(&record, offsets) {
                    continue;
                }
                if !scan.may_copy(&record) {
                    scan.late.skipped.push(record.offset);
                    continue;
                }
                scan.late.records += 1;
                if let Some(producer) = producer.as_deref_mut() {
                    let offset = record.offset.to_string().into_bytes();
                    record.data.headers.push((SOURCE_OFFSET_HEADER.to_vec(), Some(offset)));
                    let sent = record.send(producer, scan.late.partition).await;
                    sent.map_err(|error| self.pair.write_error(error))?;
                }
            }
            scan.late.deleted = records.deleted;
        }
        Ok(())
    }
}
