//! Producer snapshots (`<offset>.snapshot`), and the rebuilding of producer state from them and the log.
//!
//! A snapshot is written at each roll and at a clean shutdown. It is not fsynced, because it has a CRC and a corrupt
//! one only lengthens the replay. The exception is before the preceding segments are deleted or cleaned, when it
//! becomes the only local record of their producers. `remote_producers.rs` handles its loss in a tiered log.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::header::NO_PRODUCER_ID;
use storage_types::AbortedTxn;

use super::transactions::producer_marker;
use super::{Log, Writer};
use crate::files::names;
use crate::fs::{Fs, OpenMode, read_file, rewrite_at, write_whole};
use crate::producer_state::{
    CompletedTxn, ProducerBatch, ProducerStateEntry, ProducerStateManager, snapshot,
};
use crate::segment::scan::BatchAt;
use crate::segment::{Segment, SegmentError};

pub(super) const SNAPSHOT_SUFFIX: &str = ".snapshot";
/// A log of up to this size is replayed about as fast as a snapshot is read.
const REPLAYED_BYTES_MAX: u64 = 64 << 10;
/// Upper bound for a control batch, which holds one small record.
const CONTROL_BATCH_BYTES_MAX: usize = 64 << 10;

impl Log {
    /// Writes the snapshot of a closing log. Skips it for a small log without producers, which is as fast to replay.
    pub(super) fn write_last_snapshot(&self, writer: &Writer) {
        let is_useful = !writer.producers.is_empty() || self.size() > REPLAYED_BYTES_MAX;
        if is_useful && !self.may_be_incomplete(&writer.producers) {
            self.write_producer_snapshot(writer);
        }
    }

    /// Deletes the snapshot at `offset` if it is corrupt. It is rebuilt when it is needed.
    pub(crate) fn scrub_snapshot(&self, offset: Offset) {
        let path = names::path(self.path(), offset, SNAPSHOT_SUFFIX);
        let is_corrupt =
            || read(self.fs(), &path).is_err_and(|it| it.kind() == io::ErrorKind::InvalidData);
        if !is_corrupt() {
            return;
        }
        // The file may have been incomplete, because snapshots are overwritten in place under one of these locks.
        let _maintenance = self.maintenance_lock.lock();
        let writer = self.lock_to_write();
        if writer.is_ok() && is_corrupt() {
            tracing::warn!(path = %path.display(), "The scrubber is deleting a corrupt producer snapshot");
            remove(self.fs(), &path);
        }
    }

    /// Returns the snapshot of `state`, or `None` if it is incomplete and must not be stored.
    pub(super) fn encode_snapshot(&self, state: &ProducerStateManager) -> Option<Vec<u8>> {
        self.is_complete(state).then(|| snapshot::encode(state))
    }

    /// Makes the snapshot of `state` at `offset` durable, unless it is incomplete. `None` keeps the existing snapshot.
    /// It always fsyncs the directory.
    pub(super) fn persist_state(
        &self,
        offset: Offset,
        state: Option<&ProducerStateManager>,
    ) -> io::Result<()> {
        if state.is_some_and(|state| !self.is_complete(state)) {
            return self.fs().sync_dir(self.path());
        }
        persist_snapshot(self.fs(), self.path(), offset, state.map(snapshot::encode).as_deref())
    }

    /// Writes a snapshot at the log end offset, unless the state is incomplete.
    pub(super) fn write_producer_snapshot(&self, writer: &Writer) {
        if let Some(content) = self.encode_snapshot(&writer.producers) {
            self.write_snapshot(writer.next_offset, &content);
        }
    }

    /// Writes the snapshot at `offset`. A failure is only logged, because the state can be rebuilt.
    pub(super) fn write_snapshot(&self, offset: Offset, content: &[u8]) {
        let path = names::path(self.path(), offset, SNAPSHOT_SUFFIX);
        if let Err(error) = write(self.fs(), &path, content) {
            let path = path.display();
            tracing::warn!(%path, %error, "Failed to write a producer snapshot");
        }
    }
}

fn write(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Create)?;
    write_whole(&*file, bytes)
}

/// Rebuilds the state at `base_offset` from the segments `before` it. Returns `None` if a valid snapshot exists there.
pub(super) fn missing_snapshot(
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
pub(super) fn state_at(fs: &dyn Fs, dir: &Path, offset: Offset) -> Option<ProducerStateManager> {
    read(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX))
        .ok()
        .map(ProducerStateManager::from_entries)
}

/// Returns whether `dir` has a valid snapshot at `offset`.
pub(super) fn has_snapshot(fs: &dyn Fs, dir: &Path, offset: Offset) -> bool {
    read(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX)).is_ok()
}

/// Makes the snapshot at `offset` durable, first writing `content` if given.
fn persist_snapshot(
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
pub(super) fn snapshot_offsets(names: &[String]) -> Vec<Offset> {
    names.iter().filter_map(|name| names::base_offset(name, SNAPSHOT_SUFFIX)).collect()
}

/// Loads the state at `end` from the newest valid snapshot and the log after it. Deletes snapshots that are beyond
/// `end`, corrupt or obsolete.
pub(super) fn load(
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
pub(super) fn state_before(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
    base_offset: Offset,
) -> Result<ProducerStateManager, SegmentError> {
    let list = fs.list(dir).map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    let names: Vec<String> = list.into_iter().map(|entry| entry.name).collect();
    let start = segments.first().map_or(base_offset, |segment| segment.base_offset());
    let usable = snapshot_offsets(&names)
        .into_iter()
        .rev()
        .filter(|offset| (start..=base_offset).contains(offset));
    let mut producers = ProducerStateManager::starting_at(start);
    let mut from = start;
    for offset in usable {
        if let Ok(entries) = read(fs, &names::path(dir, offset, SNAPSHOT_SUFFIX)) {
            producers = ProducerStateManager::from_entries(entries);
            from = offset;
            break;
        }
    }
    replay(fs, segments, from..base_offset, &mut producers, &mut |_| {})?;
    Ok(producers)
}

fn read(fs: &dyn Fs, path: &Path) -> io::Result<Vec<ProducerStateEntry>> {
    let bytes = read_file(fs, path, snapshot::SNAPSHOT_BYTES_MAX)?;
    snapshot::decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

pub(super) fn remove(fs: &dyn Fs, path: &Path) {
    if let Err(error) = fs.remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "Failed to delete a producer snapshot");
    }
}

/// Applies the batches within `offsets` to `producers`, calling `on_abort` for each aborted transaction. It verifies the
/// batches of producers, because a later repair of a batch would not correct the state.
pub(super) fn replay(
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
    let state = producer_marker(header, marker);
    let completed = producers.end_transaction(&state, Offset(header.base_offset));
    if let Some(completed) = completed.filter(|_| !marker.committed) {
        on_abort(completed.into());
    }
    Ok(())
}

/// Returns the transaction marker in a batch, or `None` if it has none.
pub(super) fn read_marker(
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
pub(super) fn remove_beyond(
    fs: &dyn Fs,
    dir: &Path,
    end: Option<Offset>,
) -> io::Result<Vec<Offset>> {
    let names: Vec<String> = fs.list(dir)?.into_iter().map(|entry| entry.name).collect();
    let (kept, beyond) =
        snapshot_offsets(&names).into_iter().partition(|offset| Some(*offset) <= end);
    let beyond: Vec<Offset> = beyond;
    for path in beyond.iter().map(|offset| names::path(dir, *offset, SNAPSHOT_SUFFIX)) {
        fs.remove_file(&path)?;
    }
    Ok(kept)
}

/// Returns the path of the snapshot at the segment's base offset.
pub(super) fn path_of_segment(segment: &Segment) -> PathBuf {
    segment.path(SNAPSHOT_SUFFIX)
}
