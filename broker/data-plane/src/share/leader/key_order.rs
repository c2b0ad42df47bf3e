//! Serves a ShareFetch in key order: reads keys ahead of the members, and then only the batches of the records that
//! the state machine selects.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::share::partition::acquire::LogBatch;
use broker_coordinator::share::partition::key_order::{KeyHash, KeyScan, WindowUsage};
use broker_replication::error_mapping::ToErrorCode;
use broker_tier::Tier;
use node_common::blocking;
use protocol_codec::records::{BATCH_OVERHEAD, Batch, LOG_OVERHEAD, RecordView, split_batches};
use protocol_codec::{ErrorCode, Offset};
use storage::{Log, ReadError};

use super::read::batches;
use super::{FetchedRecords, LeaderStage, PartitionFetch, ShareLeader};
use crate::consumer_read::ConsumerReadError;

/// The size of one read for keys, and the number of such reads per fetch.
const SCAN_BYTES: usize = 64 << 10;
const SCANS_MAX: usize = 4;

/// The largest decompressed size of a batch whose keys are read. One such batch per core is in memory at a time.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The size of one read for selected records, and the total at which a fetch leaves the rest to the next one.
const READ_BYTES: usize = 16 << 10;
const READ_BYTES_MAX: usize = 4 << 20;

/// Uncompressed batches up to this size are parsed without handing off the worker's other tasks.
const SHORT_BYTES_MAX: usize = 1 << 20;

/// The memory that must be left for a partition to use a full window. It exceeds the keys and ranges of one.
const WINDOW_BYTES: usize = 16 << 20;

/// The result of reading the selected offsets. Offsets in neither list are left for a later fetch.
#[derive(Default)]
struct Selection {
    records: Vec<u8>,
    found: Vec<i64>,
    /// The offsets that no longer have a deliverable record.
    missing: Vec<i64>,
}

impl ShareLeader {
    /// Returns the use of the window, or `None` unless the partition is loaded and delivers in key order.
    pub fn window_usage(&self) -> Option<WindowUsage> {
        let LeaderStage::Serving(serving) = &*self.stage.lock() else { return None };
        serving.partition.window_usage()
    }

    /// Returns the longest time for which a fetch of `member` should wait, or `None` unless it blocks keys.
    pub fn wait_limit(&self, now_ms: i64, member: &str) -> Option<Duration> {
        let LeaderStage::Serving(serving) = &*self.stage.lock() else { return None };
        let limit_ms = serving.partition.wait_limit_ms(now_ms, member)?;
        Some(Duration::from_millis(limit_ms.unsigned_abs()))
    }

    /// Acquires the member's share of the records whose keys are free. The caller holds the read lock.
    pub(super) fn fetch_in_key_order(
        &self,
        now_ms: i64,
        fetch: &PartitionFetch<'_>,
        log: &Log,
    ) -> Result<FetchedRecords, ErrorCode> {
        let member = &fetch.acquire.member;
        if let LeaderStage::Serving(serving) = &mut *self.stage.lock() {
            let has_memory = self.charge.lock().check_growth(WINDOW_BYTES).is_ok();
            serving.partition.begin_fetch(now_ms, member, has_memory);
        }
        let next = self.next_offset(now_ms, log, fetch.acquire.deliveries_max)?;
        if next.is_none_or(|from| from >= log.high_watermark()) {
            return Ok(FetchedRecords::default());
        }
        let mut scans = 0;
        while scans < SCANS_MAX && self.scan_keys(log, fetch.tier)? {
            scans += 1;
        }
        let selected =
            self.serving(|serving| Ok(serving.partition.select(now_ms, fetch.acquire)))?;
        let Selection { records, found, missing } = self.read_selected(log, fetch, &selected)?;
        let acquired = self.serving(|serving| {
            Ok(serving.partition.acquire_selected(now_ms, fetch.acquire, &found, &missing))
        })?;
        let Some(first) = acquired.first() else {
            if scans > 0 || !missing.is_empty() {
                // Later records may be available.
                self.waiters.wake_all();
            }
            return Ok(FetchedRecords::default());
        };
        let is_isolated = self.group.load().partition.isolates(first.deliveries);
        Ok(FetchedRecords { records: records.into(), acquired, is_isolated })
    }

    /// Reads the next keys if the state machine needs any. Returns whether the log had some.
    fn scan_keys(&self, log: &Log, tier: Option<&Arc<Tier>>) -> Result<bool, ErrorCode> {
        let next = self.serving(|serving| Ok(serving.partition.next_scan()))?;
        let Some((from, records_max)) = next.filter(|next| next.0 < log.high_watermark().0) else {
            return Ok(false);
        };
        let read = self.read_batches(log, tier, from, SCAN_BYTES)?;
        if read.is_empty() {
            return Ok(false);
        }
        let is_long = |batch: &Batch| {
            batch.view().records().is_none() || batch.bytes().len() > SHORT_BYTES_MAX
        };
        let (scan, problem) = if read.iter().any(|(_, batch)| is_long(batch)) {
            blocking::allow_heavy(|| scan(&read, from, records_max))
        } else {
            scan(&read, from, records_max)
        };
        if let Some(problem) = problem {
            tracing::warn!(
                group = %self.key.group, partition = %self.partition.topic_partition(), offset = scan.end,
                "Cannot read the keys of a batch: {problem}. The share group receives its records one at a time."
            );
        }
        self.serving(|serving| {
            serving.partition.add_keys(&scan);
            Ok(true)
        })
    }

    fn read_selected(
        &self,
        log: &Log,
        fetch: &PartitionFetch<'_>,
        mut offsets: &[i64],
    ) -> Result<Selection, ErrorCode> {
        let mut selection = Selection::default();
        let mut read_bytes = 0;
        while let Some(&from) = offsets.first().filter(|_| read_bytes < READ_BYTES_MAX) {
            let read = self.read_batches(log, fetch.tier, from, READ_BYTES)?;
            if read.is_empty() {
                break;
            }
            read_bytes += READ_BYTES.max(read.iter().map(|(_, batch)| batch.bytes().len()).sum());
            for (LogBatch { first, last, has_records, .. }, batch) in read {
                let (before, rest) = offsets.split_at(offsets.partition_point(|at| *at < first));
                let (inside, after) = rest.split_at(rest.partition_point(|at| *at <= last));
                offsets = after;
                selection.missing.extend(before);
                if !has_records || inside.is_empty() {
                    selection.missing.extend(inside);
                    continue;
                }
                let is_long = batch.bytes().len() > SHORT_BYTES_MAX;
                let trimmed = blocking::allow_if(is_long, || trim(&batch, inside));
                let (bytes, present) = match &trimmed {
                    Some((bytes, present)) => (bytes.as_slice(), present.as_slice()),
                    None => (batch.view().bytes(), inside),
                };
                let is_first = selection.records.is_empty();
                if !is_first && selection.records.len() + bytes.len() > fetch.max_bytes {
                    return Ok(selection);
                }
                if !present.is_empty() {
                    selection.records.extend_from_slice(bytes);
                }
                selection.found.extend(present);
                selection.missing.extend(inside.iter().filter(|at| !present.contains(at)));
            }
        }
        Ok(selection)
    }

    /// Reads the batches from offset `from` on. Returns none while they are being downloaded or are not yet stable.
    fn read_batches(
        &self,
        log: &Log,
        tier: Option<&Arc<Tier>>,
        from: i64,
        max_bytes: usize,
    ) -> Result<Vec<(LogBatch, Batch)>, ErrorCode> {
        let data = match self.read(log, tier, Offset(from), max_bytes) {
            // The log start offset has just moved, which the next attempt applies.
            Err(ConsumerReadError::Local(ReadError::OffsetOutOfRange { .. })) => {
                self.waiters.wake_all();
                return Ok(Vec::new());
            }
            read => read.map_err(|error| error.error_code())?.0,
        };
        let bytes = data.slices.to_bytes().map_err(|_| ErrorCode::KafkaStorageError)?;
        let (described, _) = batches(&bytes, &data);
        Ok(described.into_iter().zip(split_batches(bytes).map_while(Result::ok)).collect())
    }
}

/// Returns at most `records_max` keys from offset `from` on, and the reason if it stops at an unreadable batch.
fn scan(read: &[(LogBatch, Batch)], from: i64, records_max: usize) -> (KeyScan, Option<String>) {
    let mut scan = KeyScan { from, end: from, ..KeyScan::default() };
    let mut decompressed = 0;
    for (LogBatch { first, last, has_records, .. }, batch) in read {
        let known = scan.keys.len();
        scan.end = scan.end.max(*first);
        if *has_records {
            match read_keys(batch, &mut scan, records_max) {
                Ok(bytes) => decompressed += bytes,
                Err(problem) => {
                    scan.keys.truncate(known);
                    scan.unreadable_last = Some(*last);
                    return (scan, Some(problem));
                }
            }
        }
        if let Some((offset, _)) = scan.keys.last().filter(|_| scan.keys.len() >= records_max) {
            scan.end = offset + 1;
            break;
        }
        scan.end = scan.end.max(last + 1);
        if decompressed >= DECOMPRESSED_BYTES_MAX {
            break;
        }
    }
    (scan, None)
}

/// Adds the keys of a batch from `scan.end` on. Returns the decompressed size, or the reason why it is unreadable.
fn read_keys(batch: &Batch, scan: &mut KeyScan, records_max: usize) -> Result<usize, String> {
    let view = batch.view();
    let header = batch.header();
    view.verify_checksum().map_err(|error| error.to_string())?;
    let records = view.plain_records(DECOMPRESSED_BYTES_MAX).map_err(|error| error.to_string())?;
    let mut next = header.base_offset;
    for record in &records {
        let record = record.map_err(|error| error.to_string())?;
        let offset = header.offset_of(record.offset_delta);
        let last = header.last_offset();
        if !(next..=last).contains(&offset) {
            return Err(format!("a record has offset {offset}, expected {next} to {last}"));
        }
        next = offset + 1;
        if offset >= scan.end && scan.keys.len() < records_max {
            scan.keys.push((offset, record.key.map(hash)));
        }
    }
    Ok(records.bytes().len())
}

/// Hashes a key. The hash needs no secret: a producer that crafts a collision delays the other key no more
/// than by using that key, and the hashes index only B-trees.
fn hash(key: &[u8]) -> KeyHash {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// Returns the batch with only the records at `offsets`, as compaction would leave it, and the offsets that it has.
/// Returns `None` for a compressed or corrupt batch, which must be sent unchanged.
fn trim(batch: &Batch, offsets: &[i64]) -> Option<(Vec<u8>, Vec<i64>)> {
    let view = batch.view();
    let mut header = *batch.header();
    view.records()?;
    // The new checksum must not hide a corruption from the member.
    view.verify_checksum().ok()?;
    let mut kept = Vec::new();
    let mut present = Vec::new();
    let mut rest = view.payload();
    while !rest.is_empty() && present.len() < offsets.len() {
        let start = rest;
        let offset = header.offset_of(RecordView::read(&mut rest).ok()?.offset_delta);
        if offsets.binary_search(&offset).is_ok() {
            kept.extend_from_slice(start.get(..start.len() - rest.len())?);
            present.push(offset);
        }
    }
    header.records_count = i32::try_from(present.len()).ok()?;
    header.batch_length = i32::try_from(BATCH_OVERHEAD - LOG_OVERHEAD + kept.len()).ok()?;
    header.crc = header.checksum(&kept);
    let is_valid = present.is_sorted_by(|a, b| a < b);
    is_valid.then(|| ([&header.to_bytes()[..], &kept[..]].concat(), present))
}
