//! Reads the segments of a log for uploads to tiered storage.
//!
//! Only sealed, durable segments below the last stable offset are exported. Their bytes no longer change on a leader,
//! and all their transactions are decided.

use std::collections::HashMap;
use std::io;
use std::ops::Range;

use protocol_codec::{LeaderEpoch, Offset};
use storage_types::AbortedTxn;

use crate::fs::{FileRegion, Fs, read_exact_at};
use crate::leader_epoch_cache::EpochEntry;
use crate::log::{Log, Maintenance};
use crate::log_segments::{LogSegments, ReadError, with_next_base};
use crate::log_state::snapshot::LogSnapshot;
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::producers;
use crate::segment::{Segment, SegmentError};

/// The maximum number of segments in one export. Each holds a file descriptor.
const EXPORT_SEGMENTS_MAX: usize = 64;

/// The description of a local segment, for total retention and the upload lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    pub base_offset: Offset,
    /// The base offset of the next segment, or the log end offset.
    pub end_offset: Offset,
    pub size: u64,
    /// The largest timestamp, or `modified_ms` if the records have none.
    pub largest_timestamp_ms: i64,
    /// The modification time of the file.
    pub modified_ms: i64,
    pub is_active: bool,
}

/// The contents of a remote segment.
#[derive(Clone, Debug)]
pub struct Export {
    /// The first offset. The first batch starts before it if the log start offset is inside that batch.
    pub base_offset: Offset,
    pub end_offset: Offset,
    /// Whole batches. If retention deletes the files, they stay readable for `file.delete.delay.ms`, unless the disk is full.
    pub regions: Vec<FileRegion>,
    /// All aborted transactions that overlap the range, including those whose markers come later.
    pub aborted: Vec<AbortedTxn>,
    /// The leader epochs of the range.
    pub epochs: Vec<EpochEntry>,
    /// The leader epoch of the record before `end_offset`, or `None` if compaction has removed its batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// If transactions are open at `end_offset`, a committed offset after their markers, and the leader epoch of the
    /// record before that offset. A log with that record ends them like `aborted` does.
    pub markers_end: Option<(Offset, LeaderEpoch)>,
    /// The producer state at `end_offset`, in the format of a `.snapshot` file.
    pub producer_snapshot: Vec<u8>,
    /// Whether the producer state at `base_offset` is unknown. If so, `aborted` and `producer_snapshot` may be incomplete,
    /// and [`export_after`] completes them with the state from the bucket.
    pub lacks_base_state: bool,
    /// The modification time of the last segment.
    pub modified_ms: i64,
}

impl Export {
    /// Returns the size of the batches in bytes.
    pub fn size(&self) -> u64 {
        self.regions.iter().map(|region| region.len as u64).sum()
    }

    /// Reads a byte range of the batches. The range is limited to [`Export::size`].
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; range.end.min(self.size()).saturating_sub(range.start) as usize];
        let mut rest = bytes.as_mut_slice();
        let mut skipped = range.start;
        for region in &self.regions {
            let available = (region.len as u64).saturating_sub(skipped) as usize;
            let (part, after) = rest.split_at_mut(available.min(rest.len()));
            if !part.is_empty() {
                read_exact_at(&*region.file, part, region.position + skipped)?;
            }
            rest = after;
            skipped = skipped.saturating_sub(region.len as u64);
        }
        Ok(bytes)
    }
}

/// Describes the segments that have records, oldest first.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn local_segments(log: &Log) -> Result<Vec<LocalSegment>, SegmentError> {
    log.with_segments(|segments| {
        let filled = segments.iter_from(0).filter(|(segment, _)| segment.size() > 0);
        let described = filled.map(|(segment, next_base)| {
            Ok(LocalSegment {
                base_offset: segment.base_offset(),
                end_offset: next_base.unwrap_or(segments.end().offset),
                size: segment.size(),
                largest_timestamp_ms: segment.largest_timestamp(segments.fs())?,
                modified_ms: segment.modified_ms(segments.fs())?,
                is_active: next_base.is_none(),
            })
        });
        described.collect()
    })
}

/// Returns the number of local bytes from the batch that contains `offset` on.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn size_from(log: &Log, offset: Offset) -> Result<u64, SegmentError> {
    log.with_segments(|segments| {
        let mut size = 0;
        for (segment, next_base) in segments.iter_from(0) {
            if next_base.is_none_or(|next| next > offset) {
                let skipped = size_before(segments.fs(), segment, offset)?;
                size += segment.size().saturating_sub(skipped);
            }
        }
        Ok(size)
    })
}

/// Returns the size of the batches in `segment` that end before `offset`.
fn size_before(fs: &dyn Fs, segment: &Segment, offset: Offset) -> Result<u64, SegmentError> {
    let size = segment.size();
    if offset <= segment.base_offset() || size == 0 {
        return Ok(0);
    }
    Ok(segment.find_offset(fs, offset, size)?.map_or(size, |batch| batch.position))
}

/// Returns the number and the total size of the sealed segments that end after `offset`. It takes no lock.
pub fn sealed_after(log: &Log, offset: Offset) -> (u64, u64) {
    let segments = log.segment_list();
    let sealed = with_next_base(&segments, 0).filter(|(_, next)| *next > Some(offset));
    sealed.fold((0, 0), |(count, size), (segment, _)| (count + 1, size + segment.size()))
}

/// Returns the offset up to which records can be uploaded: the last segment boundary at or below both the last
/// stable offset and the durable end offset. It takes no lock.
pub fn uploadable_end(log: &Log) -> Offset {
    let limit = log.last_stable_offset().min(log.durable_end());
    let segments = log.segment_list();
    let last = segments.iter().rfind(|segment| segment.base_offset() <= limit);
    last.map_or(Offset::ZERO, |segment| segment.base_offset())
}

/// Exports the records from `from` to a segment boundary at or below `until` and [`uploadable_end`]. It takes
/// one segment, and further ones while the total size is at most `bytes_target`. Returns `None` if there is no such
/// boundary. Missing indexes and producer snapshots are rebuilt from the log.
///
/// # Errors
/// The errors of [`Log::read`] for the offset `from`.
pub fn export(
    log: &Log,
    from: Offset,
    until: Offset,
    bytes_target: u64,
) -> Result<Option<Export>, ReadError> {
    let replay = |segments: LogSegments<'_>| {
        producers::state_before(segments.fs(), log.path(), segments.list(), from)
    };
    // Damage before `from` must not stop the uploads.
    let base_state =
        log.with_segments(replay).ok().filter(|state| log.start_offsets().is_complete(state));
    export_after(log, base_state.as_ref(), from, until, bytes_target)
}

/// Like [`export`], but takes the producer state at `from` instead of rebuilding it.
///
/// # Errors
/// As for [`export`].
pub fn export_after(
    log: &Log,
    base_state: Option<&ProducerStateManager>,
    from: Offset,
    until: Offset,
    bytes_target: u64,
) -> Result<Option<Export>, ReadError> {
    // Wait for a compaction that was replacing segments when tiering was enabled.
    Maintenance::wait_for_running(log);
    let until = until.min(uploadable_end(log));
    log.with_segments(|segments| {
        let first = segments.readable_index(from)?;
        let mut regions = Vec::new();
        let mut size = 0;
        let mut end = None;
        let candidates = segments.iter_from(first).take(EXPORT_SEGMENTS_MAX);
        for (count, (segment, next_base)) in (1..).zip(candidates) {
            let Some(next_base) = next_base.filter(|next| *next <= until) else { break };
            if let Some(damage) = segment.damage() {
                return Err(damage.to_error(segment).into());
            }
            let position = size_before(segments.fs(), segment, from)?;
            let len = segment.size().saturating_sub(position);
            if size > 0 && size + len > bytes_target {
                break;
            }
            if len > 0 {
                // The upload verifies the CRCs, but knows neither the leader epochs nor which gaps are allowed.
                let first = from.max(segment.base_offset());
                segments.ensure_valid(segment, position..position + len, first, Offset::MAX)?;
                let file = segment.file(segments.fs())?;
                regions.push(FileRegion { file, position, len: len as usize });
            }
            size += len;
            end = Some((first + count, next_base));
        }
        let Some((count, end_offset)) = end else { return Ok(None) };
        Ok(Some(describe_export(log, segments, count, from..end_offset, regions, base_state)?))
    })
}

/// Completes an export that ends with the first `count` of `segments`.
fn describe_export(
    log: &Log,
    segments: LogSegments<'_>,
    count: usize,
    offsets: Range<Offset>,
    regions: Vec<FileRegion>,
    base_state: Option<&ProducerStateManager>,
) -> Result<Export, SegmentError> {
    let Range { start: base_offset, end: end_offset } = offsets;
    let LogSnapshot { mut epochs, commit, .. } = log.snapshot();
    let committed = commit.high_watermark();
    let markers_end = epochs.epoch_for_offset(committed - 1).map(|epoch| (committed, epoch));
    epochs.truncate_from_end(end_offset);
    epochs.truncate_from_start(base_offset);
    let is_last_removed = segments.is_in_gap(end_offset - 1)?;
    let fs = segments.fs();
    let before = &segments.list()[..count];
    let producers = match (producers::state_at(fs, log.path(), end_offset), base_state) {
        (Some(stored), _) => stored,
        (None, Some(base_state)) => {
            let mut state = base_state.clone();
            producers::replay(fs, before, base_offset..end_offset, &mut state, &mut |_| {})?;
            state
        }
        (None, None) => producers::state_before(fs, log.path(), before, end_offset)?,
    };
    let mut aborted = segments.aborted_transactions(base_offset, end_offset)?;
    if let Some(base_state) = base_state {
        add_remote_aborts(log, segments, base_state, base_offset, &mut aborted)?;
    }
    Ok(Export {
        base_offset,
        end_offset,
        regions,
        aborted,
        epochs: epochs.entries().to_vec(),
        last_epoch: epochs.latest().filter(|_| !is_last_removed).map(|latest| latest.epoch),
        markers_end: markers_end.filter(|_| producers.first_undecided_offset().is_some()),
        producer_snapshot: snapshot::encode(&producers),
        lacks_base_state: base_state.is_none(),
        modified_ms: before[count - 1].modified_ms(segments.fs())?,
    })
}

/// Adds the aborted transactions that began before the local log and are open in `state`, the state at `from`. A
/// transaction index lacks them or their first offset if it was written with an incomplete producer state.
fn add_remote_aborts(
    log: &Log,
    segments: LogSegments<'_>,
    state: &ProducerStateManager,
    from: Offset,
    aborted: &mut Vec<AbortedTxn>,
) -> Result<(), SegmentError> {
    let Some(last_stable_offset) = state.first_undecided_offset() else { return Ok(()) };
    let local_start = log.stored_start_offset();
    let first_offsets: HashMap<_, _> = state
        .active_producers()
        .filter_map(|it| Some((it.producer_id(), it.current_txn_first_offset()?)))
        .filter(|(_, first_offset)| *first_offset < local_start)
        .collect();
    if first_offsets.is_empty() {
        return Ok(());
    }
    // A snapshot proves that the later entries were written with a complete state.
    let mut bases = segments.list().iter().map(|it| it.base_offset()).filter(|base| *base > from);
    let reliable_from =
        bases.find(|base| producers::has_snapshot(segments.fs(), log.path(), *base));
    let mut found = match reliable_from {
        // The reversed bounds select the transactions that begin before `from` and end at or after `offset`.
        Some(offset) => segments.aborted_transactions(offset, from)?,
        None => Vec::new(),
    };
    let commits = first_offsets.keys().map(|producer_id| (*producer_id, true)).collect();
    let scanned = from..reliable_from.unwrap_or(Offset::MAX);
    for (producer_id, last_offset) in segments.opposite_markers(scanned, &commits)? {
        let first_offset = first_offsets[&producer_id];
        found.push(AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset });
    }
    aborted.retain(|txn| found.iter().all(|it| it.last_offset != txn.last_offset));
    aborted.extend(found);
    aborted.sort_unstable_by_key(|txn| txn.first_offset);
    Ok(())
}
