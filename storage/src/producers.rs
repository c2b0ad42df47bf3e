//! Producer snapshots (`<offset>.snapshot`), and the rebuilding of producer state from them and the log.
//!
//! A snapshot is written at each roll and at a clean shutdown. The roll does not fsync it, because it has a CRC and a
//! corrupt one only lengthens the replay. It is fsynced before the preceding segment gets its checksum, and before that one is
//! deleted or cleaned, when it becomes the only local record of its producers. A tiered log restores a lost one from the bucket.
//!
//! A transaction index is rebuilt in the same way if it is corrupt, if it is missing although it has a checksum or
//! together with the other indexes, or if recovery has scanned its segment.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::header::NO_PRODUCER_ID;
use storage_types::AbortedTxn;

use crate::files::names;
use crate::fs::{Fs, OpenMode, read_file, rewrite_at, write_whole};
use crate::producer_state::{
    CompletedTxn, EndTxnMarker, ProducerBatch, ProducerStateEntry, ProducerStateManager, snapshot,
};
use crate::segment::scan::BatchAt;
use crate::segment::{Segment, SegmentError};

pub(crate) const SNAPSHOT_SUFFIX: &str = ".snapshot";

/// Upper bound for a control batch, which holds one small record.
const CONTROL_BATCH_BYTES_MAX: usize = 64 << 10;

pub(crate) fn write(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Create)?;
    write_whole(&*file, bytes)
}

/// Rebuilds the state at `base_offset` from the segments `before` it. Returns `None` if a valid snapshot exists there.
pub(crate) fn missing_snapshot(
    fs: &dyn Fs,
    dir: &Path,
    before: &[Arc<Segment>],
    base_offset: Offset,
) -> Result<Option<ProducerStateManager>, SegmentError> {
    if has_snapshot(fs, dir, base_offset) {
        return Ok(None);
    }
    state_before(fs, dir, before, base_offset).map(Some)
}

/// Returns the state in the snapshot at `offset`, if `dir` has a valid one.
pub(crate) fn state_at(fs: &dyn Fs, dir: &Path, offset: Offset) -> Option<ProducerStateManager> {
    read(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX))
        .ok()
        .map(ProducerStateManager::from_entries)
}

/// Returns whether `dir` has a valid snapshot at `offset`.
pub(crate) fn has_snapshot(fs: &dyn Fs, dir: &Path, offset: Offset) -> bool {
    read(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX)).is_ok()
}

/// Makes the snapshot at `offset` durable, first writing `content` if given.
pub(crate) fn persist_snapshot(
    fs: &dyn Fs,
    dir: &Path,
    offset: Offset,
    content: Option<&[u8]>,
) -> io::Result<()> {
    let path = names::path(dir, offset, SNAPSHOT_SUFFIX);
    let file = fs.open(&path, OpenMode::Create)?;
    if let Some(content) = content {
        write_whole(&*file, content)?;
    } else {
        // The file was closed without an fsync, so the error of its writeback may have been lost.
        let content = read_file(fs, &path, snapshot::SNAPSHOT_BYTES_MAX)?;
        snapshot::decode(&content).map_err(io::Error::other)?;
        rewrite_at(&*file, &content, 0)?;
    }
    file.sync_data()?;
    fs.sync_dir(dir)
}

/// Returns the offsets of the snapshots among the sorted `names`.
pub(crate) fn snapshot_offsets(names: &[String]) -> Vec<Offset> {
    names.iter().filter_map(|name| names::base_offset(name, SNAPSHOT_SUFFIX)).collect()
}

/// Returns the offsets of the snapshots in `dir`, in ascending order.
fn list_snapshots(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<Offset>> {
    Ok(fs
        .list(dir)?
        .iter()
        .filter_map(|entry| names::base_offset(&entry.name, SNAPSHOT_SUFFIX))
        .collect())
}

/// Loads the state at `end` from the newest valid snapshot and the log after it. Deletes snapshots that are beyond
/// `end`, corrupt or obsolete.
pub(crate) fn load(
    fs: &dyn Fs,
    dir: &Path,
    mut offsets: Vec<Offset>,
    segments: &[Arc<Segment>],
    end: Offset,
) -> Result<ProducerStateManager, SegmentError> {
    let start = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset());
    let mut producers = ProducerStateManager::starting_at(start);
    let mut from = start;
    if offsets.last().is_some_and(|last| *last > end) {
        // These describe truncated records and must not reappear after new ones are appended.
        let removed =
            remove_beyond(fs, dir, Some(end)).and_then(|kept| fs.sync_dir(dir).map(|()| kept));
        offsets = removed.map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    }
    while let Some(offset) = offsets.pop() {
        let path = names::path(dir, offset, SNAPSHOT_SUFFIX);
        if offset < start {
            remove(fs, &path);
            continue;
        }
        match read(fs, &path) {
            Ok(entries) => {
                producers = ProducerStateManager::from_entries(entries);
                from = offset;
                break;
            }
            Err(error) => {
                let reason = error.to_string();
                tracing::warn!(path = %path.display(), reason, "Deleting a corrupt producer snapshot");
                remove(fs, &path);
            }
        }
    }
    // Snapshots at a segment's base offset are kept for truncation. The others are obsolete.
    let is_of_segment = |offset: Offset| segments.iter().any(|s| s.base_offset() == offset);
    for offset in offsets.into_iter().filter(|offset| !is_of_segment(*offset)) {
        remove(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX));
    }
    replay(fs, segments, from..Offset::MAX, &mut producers, &mut |_| {})?;
    Ok(producers)
}

/// Returns the state at `base_offset` from the preceding `segments` and the snapshots in `dir`. It deletes nothing.
pub(crate) fn state_before(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
    base_offset: Offset,
) -> Result<ProducerStateManager, SegmentError> {
    let offsets = list_snapshots(fs, dir)
        .map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    let start = segments.first().map_or(base_offset, |segment| segment.base_offset());
    let mut usable =
        offsets.into_iter().rev().filter(|offset| (start..=base_offset).contains(offset));
    let newest = usable.find_map(|offset| Some((offset, state_at(fs, dir, offset)?)));
    let (from, mut producers) =
        newest.unwrap_or_else(|| (start, ProducerStateManager::starting_at(start)));
    replay(fs, segments, from..base_offset, &mut producers, &mut |_| {})?;
    Ok(producers)
}

pub(crate) fn read(fs: &dyn Fs, path: &Path) -> io::Result<Vec<ProducerStateEntry>> {
    let bytes = read_file(fs, path, snapshot::SNAPSHOT_BYTES_MAX)?;
    snapshot::decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Returns whether the snapshot at `path` exists and is invalid.
pub(crate) fn is_corrupt(fs: &dyn Fs, path: &Path) -> bool {
    read(fs, path).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
}

pub(crate) fn remove(fs: &dyn Fs, path: &Path) {
    if let Err(error) = fs.remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "Failed to delete a producer snapshot");
    }
}

/// Applies the batches within `offsets` to `producers`, calling `on_abort` for each aborted transaction. It verifies the
/// batches of producers, because a later repair of a batch would not correct the state.
pub(crate) fn replay(
    fs: &dyn Fs,
    segments: &[Arc<Segment>],
    offsets: Range<Offset>,
    producers: &mut ProducerStateManager,
    on_abort: &mut dyn FnMut(AbortedTxn),
) -> Result<(), SegmentError> {
    let from = offsets.start;
    let first = segments.partition_point(|segment| segment.base_offset() <= from);
    for segment in &segments[first.saturating_sub(1)..] {
        if segment.size() == 0 || from.max(segment.base_offset()) >= offsets.end {
            continue;
        }
        let position = segment.position_before(fs, from)?;
        let mut scan = segment.scan_in_bulk(fs, position)?;
        while let Some(at) = scan.next()? {
            let next_offset = Offset(at.header.next_offset());
            let is_within = Offset(at.header.base_offset) >= from && next_offset <= offsets.end;
            if is_within && at.header.producer_id != NO_PRODUCER_ID {
                scan.read(&at)?;
                replay_batch(fs, segment, &at, producers, on_abort)?;
            }
            if next_offset >= offsets.end {
                break;
            }
        }
    }
    Ok(())
}

fn replay_batch(
    fs: &dyn Fs,
    segment: &Segment,
    at: &BatchAt,
    producers: &mut ProducerStateManager,
    on_abort: &mut dyn FnMut(AbortedTxn),
) -> Result<(), SegmentError> {
    let header = &at.header;
    if !header.has_producer_id() {
        return Ok(());
    }
    if !header.attributes.is_control() {
        producers.update(&ProducerBatch::from(header), Offset(header.base_offset));
        return Ok(());
    }
    let Some(marker) = read_marker(fs, segment, at)? else { return Ok(()) };
    let state = EndTxnMarker::of(header, marker);
    let completed = producers.end_transaction(&state, Offset(header.base_offset));
    if let Some(completed) = completed.filter(|_| !marker.committed) {
        on_abort(completed.into());
    }
    Ok(())
}

/// Returns the transaction marker in a batch, or `None` if it has none.
pub(crate) fn read_marker(
    fs: &dyn Fs,
    segment: &Segment,
    at: &BatchAt,
) -> Result<Option<EndTransactionMarker>, SegmentError> {
    if !at.header.attributes.is_control() || !at.header.has_producer_id() {
        return Ok(None);
    }
    if at.header.size() > CONTROL_BATCH_BYTES_MAX {
        return Err(segment.corrupt(at.position, "the control batch is too large"));
    }
    if at.header.records_count == 0 {
        // Compaction has removed the marker, after all records of its transaction.
        return Ok(None);
    }
    let batch = segment.read_batch(fs, at)?;
    let marker = EndTransactionMarker::from_batch(&batch.view());
    marker.map(Some).map_err(|error| segment.corrupt(at.position, error))
}

impl From<CompletedTxn> for AbortedTxn {
    fn from(completed: CompletedTxn) -> Self {
        let CompletedTxn { producer_id, first_offset, last_offset, last_stable_offset } = completed;
        Self { producer_id, first_offset, last_offset, last_stable_offset }
    }
}

/// Deletes the snapshots beyond `end`, or all for `None`, and returns the offsets of the rest.
pub(crate) fn remove_beyond(
    fs: &dyn Fs,
    dir: &Path,
    end: Option<Offset>,
) -> io::Result<Vec<Offset>> {
    let mut kept = list_snapshots(fs, dir)?;
    for offset in kept.extract_if(.., |offset| Some(*offset) > end) {
        fs.remove_file(&names::path(dir, offset, SNAPSHOT_SUFFIX))?;
    }
    Ok(kept)
}

/// Returns the path of the snapshot at the segment's base offset.
pub(crate) fn path_of_segment(segment: &Segment) -> PathBuf {
    segment.path(SNAPSHOT_SUFFIX)
}

/// Rebuilds the transaction indexes of scanned segments that contain control batches. Call it before they are sealed.
pub(crate) fn rebuild_stale(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
) -> Result<(), SegmentError> {
    for (number, segment) in segments.iter().enumerate() {
        if segment.is_aborted_stale() {
            ensure_txn_index(fs, dir, segments, number)?;
        }
    }
    Ok(())
}

/// Loads or rebuilds the transaction index of the segment at index `number`.
pub(crate) fn ensure_txn_index(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
    number: usize,
) -> Result<(), SegmentError> {
    let Some(segment) = segments.get(number) else { return Ok(()) };
    segment.load_aborted(fs, || {
        let (before, from) = segments.split_at(number);
        let mut producers = state_before(fs, dir, before, segment.base_offset())?;
        let mut aborted = Vec::new();
        let offsets = segment.base_offset()..Offset::MAX;
        replay(fs, &from[..1], offsets, &mut producers, &mut |txn| aborted.push(txn))?;
        Ok(aborted)
    })
}
