//! The checks of delayed delivery. They compare the target with a copy of the schedule log that is never compacted.
//!
//! - No record enters a batch before the leader's clock has passed its delivery time.
//! - The target has no record twice, no aborted one, and none after a later one that became visible after it.
//! - A replacement or a cancellation wins if it was committed before any leader's clock passed the delivery time.
//! - After the faults, every other record is delivered or has a long delay, and each replica has exactly those pending.
//!
//! The ledger cannot compare compacted logs, so any loss of a committed batch in a schedule partition counts as
//! permitted. After a permitted loss, only the first check applies, and delivery must resume.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinator::transaction::state::Decision;
use bytes::Bytes;
use protocol_codec::records::control::{ControlRecordType, control_type};
use protocol_codec::records::{BatchHeader, RecordView, ValidatedBatch, split_batches};
use protocol_codec::{LeaderEpoch, Offset};
use storage::Log;
use storage::schedule::{
    DELAY_MS, DELIVER_AT, ORIGIN, PROGRESS_KEY, Position, Progress, SCHEDULED_FOR,
};

use super::schedule::{BATCH_RECORDS_MAX, FIXED_DELAY_MS, LONG_DELAY_MS};
use super::world::{DATA_PARTITIONS, SCHEDULE_PARTITIONS, World, name, registration};

/// The header with the unique ID of a client's record.
pub(super) const ID_HEADER: &str = "id";

/// Everything that has been committed to one schedule partition.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    pub(super) records: Vec<Scheduled>,
    /// The times that the leaders of the partition have read from their clocks.
    pub(super) clock_readings: Vec<i64>,
    /// The number of clock readings when a broker first received each batch, by its value.
    received: BTreeMap<u64, usize>,
    last_batch: Option<BatchHeader>,
    /// The batches of all progress records, including uncommitted ones.
    proposed: BTreeSet<Bytes>,
}

/// A record of a client in a schedule partition.
#[derive(Clone, Debug)]
pub(super) struct Scheduled {
    /// The implicit key if the record has none.
    pub(super) key: Vec<u8>,
    id: u64,
    offset: Offset,
    /// `None` for a tombstone.
    due_ms: Option<i64>,
    producer_id: i64,
    /// `None` while its transaction is open.
    decision: Option<Decision>,
    /// The number of clock readings when a broker first received the record, and when the high watermark passed it.
    /// The latter is before its acknowledgement.
    received: usize,
    replicated: usize,
}

/// A record in the target.
#[derive(Clone, Copy, Debug)]
struct Delivered {
    id: u64,
    origin: Position,
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DeliveryCounts {
    pub(super) delivered: usize,
    /// The records that were replaced or cancelled in time.
    pub(super) cancelled: usize,
    pub(super) discarded: usize,
}

fn for_each_record(bytes: Bytes, mut visit: impl FnMut(&BatchHeader, Offset, &RecordView<'_>)) {
    for batch in split_batches(bytes).map(Result::unwrap) {
        for record in &batch.view().plain_records(1 << 20).unwrap() {
            let (header, record) = (batch.header(), record.unwrap());
            visit(header, Offset(header.offset_of(record.offset_delta)), &record);
        }
    }
}

fn committed_bytes(log: &Log, from: Offset) -> Bytes {
    log.read(from, usize::MAX, log.high_watermark(), true).unwrap().to_bytes().unwrap()
}

/// Returns the number at the end of a header's value.
fn number(record: &RecordView<'_>, key: &str) -> Option<i64> {
    let value = record.headers.into_iter().find(|header| header.key == key.as_bytes())?.value?;
    str::from_utf8(value).ok()?.rsplit('/').next()?.parse().ok()
}

fn delivered(bytes: Bytes) -> Vec<Delivered> {
    let mut delivered = Vec::new();
    for_each_record(bytes, |_, _, record| {
        let [due_ms, offset] = [SCHEDULED_FOR, ORIGIN].map(|key| number(record, key).unwrap());
        let id = u64::from_be_bytes(record.value.unwrap().try_into().unwrap());
        delivered.push(Delivered { id, origin: Position { due_ms, offset: Offset(offset) } });
    });
    delivered
}

impl Scheduled {
    fn is_committed(&self) -> bool {
        self.decision == Some(Decision::Commit)
    }

    fn position(&self) -> Option<Position> {
        self.due_ms.map(|due_ms| Position { due_ms, offset: self.offset })
    }
}

/// Returns the positions of the committed records that no later one replaces or cancels.
fn latest<'a>(records: impl IntoIterator<Item = &'a Scheduled>) -> BTreeSet<Position> {
    let committed = records.into_iter().filter(|record| record.is_committed());
    let by_key = BTreeMap::from_iter(committed.map(|record| (&record.key, record.position())));
    by_key.into_values().flatten().collect()
}

/// Returns the record that has replaced or cancelled `record` before its delivery time.
fn timely_replacement<'a>(
    records: &'a [Scheduled],
    clock_readings: &[i64],
    record: &Scheduled,
) -> Option<&'a Scheduled> {
    let mut later = records.iter().filter(|it| it.offset > record.offset && it.is_committed());
    let (replacement, due_ms) = (later.find(|it| it.key == record.key)?, record.due_ms?);
    let readings = &clock_readings[record.received..replacement.replicated];
    readings.iter().all(|now_ms| *now_ms <= due_ms).then_some(replacement)
}

/// Checks the records of a target partition. Those that are due before `until_ms` must have been delivered.
fn check_target(
    records: &[Scheduled],
    clock_readings: &[i64],
    target: &[Delivered],
    until_ms: i64,
) -> Result<(), String> {
    for (index, Delivered { id, origin }) in target.iter().enumerate() {
        let is_source = |it: &&Scheduled| it.id == *id && it.position() == Some(*origin);
        let Some(record) = records.iter().find(is_source) else {
            return Err(format!("has delivered record {id}, which is not at {origin:?}"));
        };
        if !record.is_committed() {
            return Err(format!("has delivered the aborted {record:?}"));
        }
        if let Some(replacement) = timely_replacement(records, clock_readings, record) {
            return Err(format!("has delivered {record:?} despite {replacement:?}"));
        }
        for earlier in target[..index].iter().map(|it| it.origin) {
            if earlier.offset == origin.offset {
                return Err(format!("has delivered {record:?} twice"));
            }
            if earlier.offset > origin.offset && earlier > *origin {
                return Err(format!("has delivered {origin:?} after {earlier:?}"));
            }
        }
    }
    let is_missing =
        |due: &Position| due.due_ms < until_ms && target.iter().all(|it| it.origin != *due);
    let missing = latest(records).into_iter().find(is_missing);
    missing.map_or(Ok(()), |missing| Err(format!("has not delivered {missing:?}")))
}

impl Deliveries {
    /// Returns the time and the key of the next record that becomes due during the run.
    pub(super) fn next_due(&self, now_ms: i64) -> Option<(i64, Vec<u8>)> {
        let due = self.records.iter().filter_map(|record| Some((record.due_ms?, &record.key)));
        let soon = now_ms..now_ms + LONG_DELAY_MS / 2;
        due.filter(|(due_ms, _)| soon.contains(due_ms)).min().map(|(ms, key)| (ms, key.clone()))
    }

    pub(super) fn note_received(&mut self, batch: &Bytes) {
        for_each_record(batch.clone(), |_, _, record| {
            let value = number(record, ID_HEADER).unwrap() as u64 / BATCH_RECORDS_MAX;
            self.received.entry(value).or_insert(self.clock_readings.len());
        });
    }

    /// Checks that a leader whose clock shows `now_ms` may append a progress record.
    pub(super) fn check_progress(
        &mut self,
        batch: &ValidatedBatch,
        now_ms: i64,
    ) -> Result<(), String> {
        let mut in_flight = None;
        for_each_record(batch.to_bytes(0, 0), |_, _, record| {
            in_flight = Progress::decode(record.value.unwrap()).unwrap().in_flight;
        });
        // A repeated batch was due by the clock of the leader that built it.
        let is_new = |batch: &Bytes| self.proposed.insert(batch.clone());
        let Some(batch) = in_flight.map(|it| it.batch).filter(is_new) else { return Ok(()) };
        let records = delivered(batch);
        tracing::info!("the next batch has {records:?}");
        let early = records.iter().find(|record| record.origin.due_ms >= now_ms);
        early.map_or(Ok(()), |early| Err(format!("delivers {early:?} at {now_ms}")))
    }

    fn end_offset(&self) -> Offset {
        self.last_batch.map_or(Offset::ZERO, |last| Offset(last.next_offset()))
    }

    /// Returns whether `log` has the last committed batch, which compaction never removes.
    fn is_held_by(&self, log: &Log) -> bool {
        self.last_batch.is_none_or(|last| {
            let epoch = log.epoch_for_offset(Offset(last.base_offset));
            log.log_end_offset() >= self.end_offset()
                && epoch == Some(LeaderEpoch(last.partition_leader_epoch))
        })
    }

    fn copy_committed(&mut self, log: &Log) {
        if log.high_watermark() <= self.end_offset() {
            return;
        }
        for_each_record(committed_bytes(log, self.end_offset()), |header, offset, record| {
            self.last_batch = Some(*header);
            if header.attributes.is_control() {
                let decision = Decision::of(control_type(record) == Ok(ControlRecordType::Commit));
                for own in self.records.iter_mut().filter(|it| it.producer_id == header.producer_id)
                {
                    own.decision.get_or_insert(decision);
                }
            } else if record.key != Some(PROGRESS_KEY) {
                let append_ms = header.max_timestamp;
                let delay_ms = number(record, DELAY_MS).unwrap_or(FIXED_DELAY_MS);
                let due_ms = number(record, DELIVER_AT).unwrap_or(append_ms + delay_ms);
                let implicit_key = || format!("__barnabas.offset.{offset}").into_bytes();
                let id = number(record, ID_HEADER).unwrap() as u64;
                self.records.push(Scheduled {
                    key: record.key.map_or_else(implicit_key, <[u8]>::to_vec),
                    id,
                    offset,
                    due_ms: record.value.map(|_| due_ms.max(append_ms)),
                    producer_id: header.producer_id,
                    decision: (!header.attributes.is_transactional()).then_some(Decision::Commit),
                    received: self.received[&(id / BATCH_RECORDS_MAX)],
                    replicated: self.clock_readings.len(),
                });
                tracing::info!("{} has {:?}", log.topic_partition(), self.records.last().unwrap());
            }
        });
    }

    /// Checks that a replica, if it became the leader, would deliver exactly the records that are due after `until_ms`.
    fn check_replica(&self, log: &Log, until_ms: i64) -> Result<(), String> {
        let (mut stored, mut progress) = (BTreeSet::new(), Progress::default());
        for_each_record(committed_bytes(log, Offset::ZERO), |_, offset, record| {
            if record.key == Some(PROGRESS_KEY) {
                progress = Progress::decode(record.value.unwrap()).unwrap();
            }
            stored.extend(number(record, ID_HEADER).map(|id| (offset, id as u64)));
        });
        let known = self.records.iter().filter(|it| stored.remove(&(it.offset, it.id)));
        let (mut pending, mut expected) = (latest(known), latest(&self.records));
        pending.retain(|position| !progress.finished.contains(*position));
        expected.retain(|position| position.due_ms >= until_ms);
        if let Some((offset, id)) = stored.first() {
            return Err(format!("has the uncommitted record {id} at offset {offset}"));
        }
        if let Some(extra) = pending.difference(&expected).next() {
            return Err(format!("would deliver {extra:?}"));
        }
        let missing = expected.difference(&pending).next();
        missing.map_or(Ok(()), |missing| Err(format!("has lost the pending {missing:?}")))
    }
}

impl World {
    /// Copies the newly committed records of a schedule partition, and notices if the leader has lost some.
    pub(super) fn note_scheduled(&self, partition: usize, log: &Log, is_current_leader: bool) {
        let mut deliveries = self.schedule().deliveries(partition).borrow_mut();
        let has_lost_data = &mut self.ledgers[partition].borrow_mut().has_lost_data;
        *has_lost_data |= is_current_leader && !deliveries.is_held_by(log);
        if !*has_lost_data {
            deliveries.copy_committed(log);
        }
    }

    /// Returns a time after the short delays of all records, and before the long ones.
    fn end_of_short_delays_ms(&self) -> i64 {
        self.wall_ms() + LONG_DELAY_MS / 2
    }

    /// Returns why some leader has not finished its deliveries yet.
    pub(super) fn unfinished_delivery(&self) -> Option<String> {
        let image = self.controller.image();
        SCHEDULE_PARTITIONS.into_iter().zip(DATA_PARTITIONS).find_map(|(partition, target)| {
            let leader = self.serving(registration(&image, partition)?.leader?.0 as usize)?;
            let log = leader.log(partition)?;
            // After a permitted loss, a transaction may stay open forever.
            let is_stuck = log.last_stable_offset() < log.high_watermark();
            if self.needs_operator(target) || is_stuck && !self.transactions_are_intact() {
                return None;
            }
            let led = leader.scheduler.as_ref()?.partitions();
            let state = led.iter().find(|it| it.topic_partition() == log.topic_partition());
            let status = state.map(|state| state.status()).unwrap_or_default();
            let has_due = status.next_due_ms.is_some_and(|ms| ms < self.end_of_short_delays_ms());
            (!status.is_loaded || status.error.is_some() || has_due)
                .then(|| format!("{} has {status:?}", name(partition)))
        })
    }

    /// Checks the schedule topic and its target after all deliveries have finished.
    pub(super) fn check_deliveries(&self) -> Result<DeliveryCounts, String> {
        let discarded = self.schedule().discarded.get();
        let mut counts = DeliveryCounts { discarded, ..DeliveryCounts::default() };
        if !self.transactions_are_intact() {
            return Ok(counts);
        }
        let mut visible = Vec::new();
        for (partition, target) in SCHEDULE_PARTITIONS.into_iter().zip(DATA_PARTITIONS) {
            let checked = self.check_schedule_partition(partition, target, &mut counts);
            checked.map_err(|violation| format!("{} {violation}", name(partition)))?;
            let records = &self.schedule().deliveries(partition).borrow().records;
            let committed = records.iter().filter(|record| record.is_committed());
            visible.push(committed.map(|record| record.id / BATCH_RECORDS_MAX).collect());
        }
        self.history.borrow().check_transactions(&visible)?;
        Ok(counts)
    }

    fn check_schedule_partition(
        &self,
        partition: usize,
        target: usize,
        counts: &mut DeliveryCounts,
    ) -> Result<(), String> {
        let (image, until_ms) = (self.controller.image(), self.end_of_short_delays_ms());
        let logs = |partition| {
            let replicas = registration(&image, partition).unwrap().replicas.iter();
            replicas
                .map(move |id| (*id, self.serving(id.0 as usize).unwrap().log(partition).unwrap()))
        };
        let deliveries = self.schedule().deliveries(partition).borrow();
        let (records, readings) = (&deliveries.records, &deliveries.clock_readings);
        for entry in
            self.history.borrow().acknowledged.iter().filter(|it| it.partition == partition)
        {
            let first = (entry.offset, entry.value * BATCH_RECORDS_MAX);
            if records.iter().all(|record| (record.offset, record.id) != first) {
                return Err(format!("has lost {entry:?}"));
            }
        }
        // The ledger has checked that all replicas of the target are equal.
        let delivered = delivered(committed_bytes(&logs(target).next().unwrap().1, Offset::ZERO));
        check_target(records, readings, &delivered, until_ms)?;
        for (node, log) in logs(partition) {
            let checked = deliveries.check_replica(&log, until_ms);
            checked.map_err(|violation| format!("on node {node} {violation}"))?;
        }
        counts.delivered += delivered.len();
        counts.cancelled +=
            records.iter().filter_map(|it| timely_replacement(records, readings, it)).count();
        Ok(())
    }
}

/// No injected defect can make the delivery task itself ignore a marker, a cancellation or the order.
#[test]
fn the_target_check_rejects_wrong_deliveries() {
    let record = |offset, key: &str, due_ms, decision, replicated| Scheduled {
        key: key.into(),
        id: 0,
        offset: Offset(offset),
        due_ms,
        producer_id: 0,
        decision: Some(decision),
        received: 0,
        replicated,
    };
    let records = [
        record(0, "cancelled late", Some(10), Decision::Commit, 0),
        record(1, "cancelled in time", Some(11), Decision::Commit, 0),
        record(2, "kept", Some(12), Decision::Commit, 0),
        record(3, "kept", Some(13), Decision::Abort, 0),
        record(4, "cancelled late", None, Decision::Commit, 1),
        record(5, "cancelled in time", None, Decision::Commit, 1),
    ];
    let check = |offsets: &[usize]| {
        let origins = offsets.iter().map(|offset| records[*offset].position().unwrap());
        let target = Vec::from_iter(origins.map(|origin| Delivered { id: 0, origin }));
        check_target(&records, &[11], &target, 100)
    };
    assert_eq!((check(&[2]), check(&[0, 2])), (Ok(()), Ok(())));
    let wrong: [(&[usize], &str); 5] = [
        (&[0], "not delivered"),
        (&[1, 2], "despite"),
        (&[2, 0], "after"),
        (&[2, 2], "twice"),
        (&[2, 3], "aborted"),
    ];
    for (offsets, violation) in wrong {
        assert!(check(offsets).unwrap_err().contains(violation), "{offsets:?}");
    }
}
