//! Serves a ShareFetch for one partition: reads the log at the first available offset and acquires records up to the
//! member's limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use broker_coordinator::share::partition::acquire::{AcquireRequest, Acquired, LogBatch};
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::partition_data::PartitionData;
use broker_tier::Tier;
use bytes::Bytes;
use protocol_codec::records::split_batches;
use protocol_codec::{ErrorCode, Offset};
use storage::{AbortedTxn, Log, ReadError};

use super::ShareLeader;
use crate::cold_reads::Bottleneck;
use crate::consumer_read::{ConsumerRead, ConsumerReadError, Source};

/// The maximum number of reads per fetch when the records were acquired by others, or were only markers and aborted
/// records. Other members then get their turn.
const READS_MAX: usize = 8;

/// The minimum size of a read.
const READ_BYTES_MIN: usize = 64 << 10;

/// A member's fetch for one partition.
#[derive(Debug)]
pub struct PartitionFetch<'a> {
    pub acquire: &'a AcquireRequest,
    pub max_bytes: usize,
    pub tier: Option<&'a Arc<Tier>>,
}

/// The batches that a fetch returns and the offsets that it acquired in them.
#[derive(Debug, Default)]
pub struct FetchedRecords {
    pub records: Bytes,
    pub acquired: Vec<Acquired>,
    /// Whether this is a record's last delivery, so that the response must contain nothing else.
    pub is_isolated: bool,
}

/// Estimates a partition's record size, to avoid reading much more than a member can acquire.
#[derive(Debug)]
pub(super) struct ReadSizeEstimate {
    record_bytes: AtomicUsize,
}

impl Default for ReadSizeEstimate {
    fn default() -> Self {
        Self { record_bytes: AtomicUsize::new(1 << 10) }
    }
}

impl ReadSizeEstimate {
    fn bytes_for(&self, records_max: i64) -> usize {
        let records = usize::try_from(records_max).unwrap_or(0);
        // An extra batch is cheaper than a second read.
        let bytes = self.record_bytes.load(Ordering::Relaxed).saturating_mul(records);
        bytes.saturating_add(bytes / 4).max(READ_BYTES_MIN)
    }

    fn update(&self, bytes: usize, batches: &[LogBatch]) {
        let records: i64 = batches.iter().map(|batch| batch.last - batch.first + 1).sum();
        if let Some(each) =
            usize::try_from(records).ok().and_then(|records| bytes.checked_div(records))
        {
            self.record_bytes.store(each + 1, Ordering::Relaxed);
        }
    }
}

/// Allows one reader at a time, so that a new record does not cause a read for every waiting member.
#[derive(Debug, Default)]
pub(super) struct ReadLock(AtomicU8);

const FREE: u8 = 0;
const TAKEN: u8 = 1;
/// Another fetch found the lock taken and must be woken on release.
const CONTENDED: u8 = 2;

/// Releases the read lock on drop.
struct ReadGuard<'a>(&'a ShareLeader);

impl Drop for ReadGuard<'_> {
    fn drop(&mut self) {
        if self.0.read_lock.0.swap(FREE, Ordering::AcqRel) == CONTENDED {
            self.0.waiters.wake_all();
        }
    }
}

impl ShareLeader {
    /// Acquires the records that are available now. Returns none while another fetch is reading, which wakes the
    /// registered waiters when it ends.
    ///
    /// # Errors
    /// This broker is no longer the leader, the share partition has ended, or the log cannot be read.
    pub fn fetch(
        &self,
        now_ms: i64,
        fetch: &PartitionFetch<'_>,
    ) -> Result<FetchedRecords, ErrorCode> {
        let taken =
            self.read_lock.0.compare_exchange(FREE, TAKEN, Ordering::AcqRel, Ordering::Acquire);
        if taken.is_err() && self.read_lock.0.swap(CONTENDED, Ordering::AcqRel) != FREE {
            return Ok(FetchedRecords::default());
        }
        let _reading = ReadGuard(self);
        for _ in 0..READS_MAX {
            let (log, leadership) =
                self.partition.leader_log(None).map_err(|error| error.error_code())?;
            if leadership.epoch != self.epoch {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            if self.group.load().partition.is_key_ordered {
                return self.fetch_in_key_order(now_ms, fetch, log);
            }
            let Some(from) = self.next_offset(now_ms, log, fetch.acquire.deliveries_max)? else {
                return Ok(FetchedRecords::default());
            };
            let end = log.high_watermark();
            // An idle member also takes part in the division of the next backlog.
            let request =
                self.serving(|serving| Ok(serving.partition.divide(now_ms, fetch.acquire, end.0)))?;
            if from >= end {
                return Ok(FetchedRecords::default());
            }
            let max_bytes = fetch.max_bytes.min(self.read_size.bytes_for(request.records_wanted()));
            let data = match self.read(log, fetch.tier, from, max_bytes) {
                // The log start offset has just moved. A share consumer cannot handle this error.
                Err(ConsumerReadError::Local(ReadError::OffsetOutOfRange { .. })) => continue,
                read => read.map_err(|error| error.error_code())?.0,
            };
            let bytes = data.slices.to_bytes().map_err(|_| ErrorCode::KafkaStorageError)?;
            let (batches, positions) = batches(&bytes, &data);
            if batches.is_empty() {
                return Ok(FetchedRecords::default());
            }
            self.read_size.update(bytes.len(), &batches);
            let acquire = |serving: &mut super::Serving| {
                Ok(serving.partition.acquire(now_ms, &request, from.0, &batches))
            };
            let acquired = self.serving(acquire)?;
            if let (Some(first), Some(last)) = (acquired.first(), acquired.last()) {
                let records = slice_batches(&bytes, &batches, &positions, first.first, last.last);
                let is_isolated = self.group.load().partition.isolates(first.deliveries);
                return Ok(FetchedRecords { records, acquired, is_isolated });
            }
            if fetch.acquire.has_others {
                break;
            }
        }
        // Later records may be available, so wake the registered waiters.
        self.waiters.wake_all();
        Ok(FetchedRecords::default())
    }

    /// Returns the bytes that a member could fetch now, up to `max`, and the number of offsets in the backlog. Returns
    /// `None` if no records can be acquired. Remote records count as `max`, so that they are not delayed.
    ///
    /// # Errors
    /// As for [`fetch`](Self::fetch).
    pub fn backlog(
        &self,
        now_ms: i64,
        max: usize,
        tier: Option<&Arc<Tier>>,
    ) -> Result<Option<(usize, i64)>, ErrorCode> {
        let (log, _) = self.partition.leader_log(None).map_err(|error| error.error_code())?;
        let Some(from) = self.next_offset(now_ms, log, i16::MAX)? else { return Ok(None) };
        if from >= log.high_watermark() {
            return Ok(Some((0, 0)));
        }
        let (data, source) = self.read(log, tier, from, max).map_err(|error| error.error_code())?;
        let is_read_committed = self.group.load().is_read_committed;
        let end = if is_read_committed { data.last_stable_offset } else { data.high_watermark };
        let offsets = (end.0 - from.0).max(0);
        Ok(match source {
            Source::Pending => None,
            Source::Remote { .. } if !data.slices.is_empty() => Some((max, offsets)),
            Source::Remote { .. } | Source::Local => Some((data.slices.len(), offsets)),
        })
    }

    /// Adds the read of the first acquirable records to `bottleneck`, if there are any.
    pub(crate) fn add_next_read(&self, now_ms: i64, bottleneck: &mut Bottleneck) {
        if let Some(log) = self.partition.log()
            && let Ok(Some(offset)) = self.next_offset(now_ms, log, i16::MAX)
        {
            bottleneck.add(log, offset, READ_BYTES_MIN);
        }
    }

    /// Reads at least one batch with the group's isolation level, unless it must first be downloaded.
    pub(super) fn read(
        &self,
        log: &Log,
        tier: Option<&Arc<Tier>>,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<(PartitionData, Source), ConsumerReadError> {
        let read_committed = self.group.load().is_read_committed;
        let limits =
            ConsumerRead { offset, max_bytes, read_committed, min_one_batch: true, held_bytes: 0 };
        limits.run(&self.partition, log, tier, &self.principal)
    }

    /// Returns the first acquirable offset, or `None` if there is none or the state is still loading.
    pub(super) fn next_offset(
        &self,
        now_ms: i64,
        log: &Log,
        deliveries_max: i16,
    ) -> Result<Option<Offset>, ErrorCode> {
        if matches!(*self.stage.lock(), super::LeaderStage::New | super::LeaderStage::Loading) {
            return Ok(None);
        }
        let log_start = log.log_start_offset();
        self.serving(|serving| {
            serving.partition.is_memory_short = !self.has_room(serving, 1);
            serving.partition.log_starts_at(log_start.0);
            Ok(serving.partition.next_offset_for(now_ms, deliveries_max).map(Offset))
        })
    }
}

/// Returns the batches in `bytes` and their byte ranges, ignoring a partial batch at the end.
pub(super) fn batches(bytes: &Bytes, data: &PartitionData) -> (Vec<LogBatch>, Vec<(usize, usize)>) {
    let mut batches = Vec::new();
    let mut positions = Vec::new();
    let mut at = 0;
    for batch in split_batches(bytes.clone()) {
        let Ok(batch) = batch else { break };
        let header = batch.header();
        let first = header.base_offset;
        let last = header.last_offset();
        let contains_batch = |txn: &AbortedTxn| {
            txn.producer_id.0 == header.producer_id
                && (txn.first_offset..=txn.last_offset).contains(&Offset(first))
        };
        let is_aborted =
            header.attributes.is_transactional() && data.aborted.iter().any(contains_batch);
        let has_records =
            !header.attributes.is_control() && !is_aborted && header.records_count > 0;
        let has_gaps = i64::from(header.records_count) <= last - first;
        batches.push(LogBatch { first, last, has_records, has_gaps });
        positions.push((at, at + header.size()));
        at += header.size();
    }
    (batches, positions)
}

/// Returns the bytes of the batches that overlap `first..=last`.
fn slice_batches(
    bytes: &Bytes,
    batches: &[LogBatch],
    positions: &[(usize, usize)],
    first: i64,
    last: i64,
) -> Bytes {
    let mut among = batches
        .iter()
        .zip(positions)
        .filter(|(batch, _)| batch.last >= first && batch.first <= last);
    let Some((_, head)) = among.next() else { return Bytes::new() };
    let begin = head.0;
    let end = among.next_back().map_or(head.1, |(_, last)| last.1);
    bytes.slice(begin..end)
}
