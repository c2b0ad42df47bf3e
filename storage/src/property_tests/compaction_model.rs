//! A model of the records that compaction may remove. It compares a log with the records that were originally written,
//! and is independent of the cleaner's implementation.
//!
//! | check | rule |
//! |---|---|
//! | [`CompactionModel::check_batch`] | a remaining batch has a subset of its original records, unchanged |
//! | [`CompactionModel::check_removals`] | only aborted records, superseded records and expired tombstones are removed |
//! | [`CompactionModel::check_latest_values`] | no key resolves to an older value than its latest |
//! | [`CompactionModel::check_producers`] | each producer's last batch remains, even if it is empty |
//! | [`CompactionModel::check_fully_compacted`] | a successful run leaves one record per key, no aborted record and no expired tombstone |

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::{BatchHeader, split_batches};

use super::model::{ModelBatch, TRANSACTIONAL_PRODUCER};

/// A batch as read from a log.
#[derive(Clone, Debug)]
pub(super) struct ParsedBatch {
    pub(super) header: BatchHeader,
    pub(super) records: Vec<Record>,
    pub(super) bytes: Bytes,
}

impl ParsedBatch {
    pub(super) fn base(&self) -> Offset {
        Offset(self.header.base_offset)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: Offset,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

impl Record {
    pub(super) fn key(&self) -> &[u8] {
        self.key.as_deref().unwrap_or_default()
    }
}

/// Parses all batches and verifies their checksums.
pub(super) fn parse(bytes: Bytes) -> Result<Vec<ParsedBatch>, String> {
    let parse_one = |batch: protocol_codec::records::Batch| {
        let view = batch.view();
        let header = *batch.header();
        view.verify_checksum().map_err(|error| error.to_string())?;
        let records = view.plain_records(1 << 20).map_err(|error| error.to_string())?;
        let records = records.iter().map(|record| {
            let record = record.map_err(|error| error.to_string())?;
            Ok(Record {
                offset: Offset(header.offset_of(record.offset_delta)),
                timestamp: header.timestamp_of(record.timestamp_delta),
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
            })
        });
        let records = records.collect::<Result<_, String>>()?;
        Ok(ParsedBatch { header, records, bytes: batch.bytes().clone() })
    };
    split_batches(bytes).map(|batch| parse_one(batch.map_err(|error| error.to_string())?)).collect()
}

/// The original contents of the part of a log that has ever been cleanable.
#[derive(Clone, Debug, Default)]
pub(super) struct CompactionModel {
    written: BTreeMap<Offset, CleanableBatch>,
    /// No offset from here on has ever been cleanable.
    bound: Offset,
    /// The log end offset at the cleaner's last run.
    seen_end: Offset,
    /// A compaction may have been interrupted at any point.
    pub(super) is_unfinished: bool,
}

/// A batch in the cleanable range.
#[derive(Clone, Debug)]
struct CleanableBatch {
    batch: ModelBatch,
    parsed: ParsedBatch,
    /// When the batch first became cleanable.
    at_ms: i64,
    /// The batch was cleanable again after its delete horizon.
    horizon_passed: bool,
    /// The batch was cleanable after its producer had written a later one.
    superseded: bool,
    txn_status: TxnStatus,
}

/// The status of a batch's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TxnStatus {
    /// Committed or non-transactional.
    Committed,
    Aborted,
    Open,
}

/// The first and last offset of each aborted transaction, and the first offset of the open one.
pub(super) type Transactions = (Vec<(Offset, Offset)>, Option<Offset>);

fn txn_status_of(batch: &ModelBatch, (aborted, open): &Transactions) -> TxnStatus {
    if batch.producer() != Some(TRANSACTIONAL_PRODUCER) {
        TxnStatus::Committed
    } else if open.is_some_and(|first| batch.base >= first) {
        TxnStatus::Open
    } else if aborted.iter().any(|(first, last)| (*first..*last).contains(&batch.base)) {
        TxnStatus::Aborted
    } else {
        TxnStatus::Committed
    }
}

impl CleanableBatch {
    /// Returns whether `read_committed` consumers receive its records.
    fn is_live(&self) -> bool {
        self.txn_status == TxnStatus::Committed && !self.batch.is_marker()
    }
}

impl CompactionModel {
    pub(super) fn bound(&self) -> Offset {
        self.bound
    }

    /// Returns the offset before which the cleaner has relied on the log's contents.
    pub(super) fn seen_end(&self) -> Offset {
        self.seen_end
    }

    /// Returns the cleanable batches as originally written.
    pub(super) fn batches(&self) -> impl Iterator<Item = &ModelBatch> {
        self.written.values().map(|entry| &entry.batch)
    }

    /// Marks the `batches` before `bound` as cleanable.
    pub(super) fn mark_cleanable(
        &mut self,
        batches: &[ModelBatch],
        bound: Offset,
        now_ms: i64,
        delete_retention_ms: i64,
    ) {
        for batch in batches.iter().filter(|batch| (self.bound..bound).contains(&batch.base)) {
            let parsed = parse(batch.bytes.clone()).unwrap().remove(0);
            let batch = batch.clone();
            let at_ms = now_ms;
            let txn_status = TxnStatus::Committed;
            let entry = CleanableBatch {
                batch,
                parsed,
                at_ms,
                horizon_passed: false,
                superseded: false,
                txn_status,
            };
            self.written.insert(entry.batch.base, entry);
        }
        self.bound = self.bound.max(bound);
        self.seen_end = batches.last().map_or(Offset::ZERO, ModelBatch::end).max(self.bound);
        let last: HashMap<i64, Offset> = last_of_producers(batches.iter());
        for entry in self.written.values_mut().filter(|entry| entry.batch.base < bound) {
            entry.horizon_passed |= entry.at_ms + delete_retention_ms <= now_ms;
            let last = entry.batch.producer().and_then(|producer| last.get(&producer));
            entry.superseded |= last.is_some_and(|last| *last > entry.batch.base);
        }
        self.is_unfinished = true;
    }

    /// Asserts that a truncation to `end` removes no compacted data.
    pub(super) fn check_truncation(&mut self, end: Offset) {
        assert!(end >= self.bound, "compacted data was lost from offset {end}");
    }

    /// Clears the model, because the log restarts after all of its batches.
    pub(super) fn clear(&mut self) {
        self.written.clear();
    }

    /// Updates each batch's transaction status from the log's current transactions.
    pub(super) fn update_transactions(&mut self, transactions: &Transactions) {
        for entry in self.written.values_mut() {
            entry.txn_status = txn_status_of(&entry.batch, transactions);
        }
    }

    /// Validates the batches before [`CompactionModel::bound`] of a log that starts at `start`. Earlier records are
    /// optional.
    pub(super) fn validate(
        &self,
        actual: &[ParsedBatch],
        start: Offset,
        delete_retention_ms: i64,
    ) -> Result<(), String> {
        if !actual.is_sorted_by(|a, b| a.header.last_offset() < b.header.base_offset) {
            return Err("offsets do not ascend".to_owned());
        }
        for batch in actual {
            self.check_batch(batch, delete_retention_ms)?;
        }
        self.check_removals(actual, start)?;
        self.check_latest_values(actual, start)?;
        self.check_producers(actual, start)
    }

    fn check_batch(&self, actual: &ParsedBatch, delete_retention_ms: i64) -> Result<(), String> {
        let header = &actual.header;
        let at = actual.base();
        let entry = self.written.get(&at).ok_or_else(|| format!("no batch was written at {at}"))?;
        if !eq_ignoring_records(header, &entry.parsed.header) {
            return Err(format!("{header:?} is not {:?}", entry.parsed.header));
        }
        let mut rest = entry.parsed.records.iter();
        // The records must be a subsequence of the originals.
        if !actual.records.iter().all(|record| rest.any(|written| written == record)) {
            return Err(format!(
                "{:?} is not a subsequence of {:?}",
                actual.records, entry.parsed.records
            ));
        }
        let latest = actual.records.iter().map(|record| record.timestamp).max();
        // An empty batch keeps the max timestamp of the records that were removed last.
        let mut times = entry.parsed.records.iter().map(|record| record.timestamp);
        if latest.is_some_and(|latest| latest != header.max_timestamp)
            || !times.any(|time| time == header.max_timestamp)
        {
            return Err(format!("the batch at {at} has the wrong max timestamp"));
        }
        let is_early = header.attributes.has_delete_horizon()
            && header.base_timestamp < entry.at_ms + delete_retention_ms;
        if is_early { Err(format!("the delete horizon at {at} is too early")) } else { Ok(()) }
    }

    fn check_removals(&self, actual: &[ParsedBatch], start: Offset) -> Result<(), String> {
        let present: HashSet<Offset> = records(actual).map(|record| record.offset).collect();
        let newest = self.newest();
        for entry in self.written.values() {
            let removed = entry.parsed.records.iter();
            let removed = removed
                .filter(|record| record.offset >= start && !present.contains(&record.offset));
            for record in removed {
                let is_removable = if entry.batch.is_marker() {
                    entry.horizon_passed && !self.has_transaction_data(actual, entry.batch.base)
                } else {
                    let is_old = newest.get(&record.key).is_some_and(|last| *last > record.offset);
                    entry.txn_status == TxnStatus::Aborted
                        || is_old
                        || record.value.is_none() && entry.horizon_passed
                };
                if !is_removable {
                    return Err(format!("{record:?} is gone"));
                }
            }
        }
        Ok(())
    }

    /// Returns whether any batch remains of the transaction that `marker` ends.
    fn has_transaction_data(&self, actual: &[ParsedBatch], marker: Offset) -> bool {
        let before = self.written.range(..marker).rev();
        let mut transaction = before.take_while(|(_, entry)| !entry.batch.is_marker());
        transaction.any(|(base, entry)| {
            let is_data = entry.batch.producer() == Some(TRANSACTIONAL_PRODUCER);
            is_data && actual.iter().any(|batch| batch.base() == *base)
        })
    }

    fn check_latest_values(&self, actual: &[ParsedBatch], start: Offset) -> Result<(), String> {
        let newest = self.newest();
        let mut last = HashMap::new();
        for record in self.live(actual).filter(|record| record.offset >= start) {
            last.insert(&record.key, record.offset);
        }
        for (key, offset) in last {
            if newest.get(key) != Some(&offset) {
                return Err(format!(
                    "{key:?} resolves to offset {offset} because a newer value was removed"
                ));
            }
        }
        Ok(())
    }

    fn check_producers(&self, actual: &[ParsedBatch], start: Offset) -> Result<(), String> {
        let present: HashSet<Offset> = actual.iter().map(ParsedBatch::base).collect();
        let needed = self.written.iter().filter(|(base, entry)| {
            **base >= start && !entry.superseded && entry.batch.producer().is_some()
        });
        match needed.map(|(base, _)| base).find(|base| !present.contains(base)) {
            Some(base) => Err(format!("the batch at {base} is gone, the last of its producer")),
            None => Ok(()),
        }
    }

    /// Checks that the log is fully compacted before `end` as of `now_ms`.
    pub(super) fn check_fully_compacted(
        &self,
        actual: &[ParsedBatch],
        end: Offset,
        now_ms: i64,
    ) -> Result<(), String> {
        let mut keys = HashSet::new();
        for record in self.live(actual).filter(|record| record.offset < end) {
            if !keys.insert(&record.key) {
                return Err(format!("{:?} was written before", record.key));
            }
        }
        for batch in actual {
            let is_aborted = self
                .written
                .get(&batch.base())
                .is_some_and(|entry| entry.txn_status == TxnStatus::Aborted);
            let is_late = batch.header.attributes.has_delete_horizon()
                && batch.header.base_timestamp <= now_ms
                && !batch.header.attributes.is_control();
            let is_due = |record: &&Record| is_aborted || is_late && record.value.is_none();
            if let Some(record) = batch.records.iter().filter(is_due).find(|r| r.offset < end) {
                return Err(format!("{record:?} should be gone"));
            }
        }
        Ok(())
    }

    /// Returns the offset of each key's latest committed record.
    fn newest(&self) -> HashMap<&Option<Vec<u8>>, Offset> {
        let entry = self.written.values();
        let batches = entry.filter(|entry| entry.is_live());
        let records = batches.flat_map(|entry| &entry.parsed.records);
        records.map(|record| (&record.key, record.offset)).collect()
    }

    /// Returns the records that `read_committed` consumers receive.
    fn live<'a>(&self, actual: &'a [ParsedBatch]) -> impl Iterator<Item = &'a Record> {
        let is_live = |batch: &&ParsedBatch| {
            let entry = self.written.get(&batch.base());
            entry.is_some_and(CleanableBatch::is_live)
        };
        actual.iter().filter(is_live).flat_map(|batch| &batch.records)
    }
}

fn records(actual: &[ParsedBatch]) -> impl Iterator<Item = &Record> {
    actual.iter().flat_map(|batch| &batch.records)
}

/// Returns the base offset of each producer's last batch.
fn last_of_producers<'a>(batches: impl Iterator<Item = &'a ModelBatch>) -> HashMap<i64, Offset> {
    batches.filter_map(|batch| Some((batch.producer()?, batch.base))).collect()
}

fn eq_ignoring_records(a: &BatchHeader, b: &BatchHeader) -> bool {
    let without = |header: &BatchHeader| BatchHeader {
        attributes: header.attributes.with_delete_horizon(false),
        batch_length: 0,
        crc: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        records_count: 0,
        ..*header
    };
    without(a) == without(b)
}
