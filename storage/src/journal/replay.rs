//! Journal replay after an unclean shutdown, before any log is opened.
//!
//! Replay finds and verifies all live frames, writes their bytes to each segment, and fsyncs it. That includes the
//! bytes that a segment already has, because they may be only in the page cache ([`rewrite_at`]). Replay erases only
//! the *orphans*, which follow a torn frame, so an interrupted one can be repeated. The caller then invalidates the bytes.
//!
//! Bytes are skipped if their segment or partition directory is missing (its name was durable, so it has been deleted
//! since), if the directory has another topic ID, or if a later frame invalidates them. After `kill -9` a deletion may
//! exist only in the page cache. It is fsynced before the bytes are invalidated, or a later power failure could bring
//! the file back without them. The files of a new log are the exception: replay creates them ([`creation`]).
//!
//! If the erasure of an orphan has failed, the page cache may show zeros while the disk still has the frame. Replay
//! therefore evicts the journal's pages first, which is only a best effort. An orphan can still be replayed after this
//! coincidence: its erasure fails, the node restarts without a reboot, a cache of the kernel or the device keeps the zeros,
//! and the power fails when the new frames end just before the orphan's number and have not overwritten it.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::topic_partition::TopicPartition;
use protocol_codec::{Offset, Uuid};

use super::dirty_table::DurableEndNote;
use super::format::{
    self, BLOCK_BYTES, Entry, EntryHead, EntryKind, FRAME_HEAD_BYTES, FrameHead, JournalHeader,
    JournalHeaderError, OVERLAPPING_VERSION, PartitionKey, in_blocks,
};
use super::ring::FrameLocation;
use super::{JournalError, creation};
use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::names::{self, LOG_SUFFIX};
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::fs::{
    File, Fs, OpenMode, is_out_of_space, read_at_most, read_exact_at, read_salvaged, rewrite_at,
    write_all_at,
};
use crate::threads::for_each;

/// From this many segments on, one `syncfs` replaces the individual fsyncs.
const SYNC_ALL_SEGMENTS_MIN: usize = 32;
/// Number of segments that justifies another replay thread.
const SEGMENTS_PER_THREAD: usize = 16;
const THREADS_MAX: usize = 8;

/// The result of a replay.
#[derive(Debug, Default)]
pub(super) struct ReplayResult {
    /// The latest durable end offset of each existing partition, with its frame's sequence number.
    pub(super) ends: Vec<(u64, DurableEndNote)>,
    /// The same for the partitions that no longer exist.
    pub(super) removed: DurableEnds,
    /// The live frames.
    pub(super) frames: Vec<FrameLocation>,
    /// The sequence number after the newest frame.
    pub(super) next_sequence: u64,
    pub(super) segments: usize,
    pub(super) bytes_written: u64,
    pub(super) has_recreated_logs: bool,
}

/// A frame's header and its position in the file.
pub(super) struct ScannedFrame {
    pub(super) position: u64,
    pub(super) head: FrameHead,
}

/// A range of `bytes` bytes at `position` in a segment, stored at `at` in the journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct JournaledRange {
    pub(super) at: u64,
    pub(super) position: u64,
    pub(super) bytes: usize,
}

/// A segment's path and the ranges that it may lack.
pub(super) type SegmentRanges = (PathBuf, Vec<JournaledRange>);

/// The latest durable end offset of each existing partition, with its frame's sequence number.
pub(super) type DurableEnds = Vec<(u64, DurableEndNote)>;

/// The latest durable end offset of each partition, with its frame's sequence number.
type DurableEndMap = BTreeMap<PartitionKey, (u64, DurableEndNote)>;

/// The journaled ranges of each segment, in write order.
type SegmentRangeMap = BTreeMap<(PartitionKey, Offset), Vec<JournaledRange>>;

/// The latest log with each name whose `Create` entry is not revoked.
type CreatedLogs = BTreeMap<TopicPartition, PartitionKey>;

/// The work of a replay.
pub(super) struct ReplayPlan {
    /// The partition directories whose files may be missing, with their topic IDs.
    pub(super) created: BTreeMap<PathBuf, Uuid>,
    pub(super) segments: Vec<SegmentRanges>,
    pub(super) ends: DurableEnds,
    /// The durable end offsets of the partitions that no longer exist.
    removed: DurableEnds,
}

pub(super) struct JournalReader<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    path: &'a Path,
    file: Arc<dyn File>,
}

/// Reads the header. Returns `None` if there is no journal or its first write was interrupted.
pub(super) fn read_header(fs: &dyn Fs, path: &Path) -> Result<Option<JournalHeader>, JournalError> {
    let failed = |source| JournalError::Io { path: path.to_owned(), source };
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut block = vec![0; BLOCK_BYTES as usize];
    let read = read_at_most(&*file, &mut block, 0).map_err(|error| read_error(path, 0, error))?;
    block.truncate(read);
    match JournalHeader::decode(&block) {
        Ok(header) => Ok(Some(header)),
        Err(JournalHeaderError::Blank) => Ok(None),
        Err(JournalHeaderError::Corrupt) => {
            Err(JournalError::Corrupt { path: path.to_owned(), position: 0 })
        }
        Err(JournalHeaderError::UnsupportedVersion(version)) => {
            Err(JournalError::UnsupportedVersion { path: path.to_owned(), version })
        }
    }
}

/// Returns the error for a failed read of the journal. A bad block counts as corruption.
fn read_error(path: &Path, position: u64, source: io::Error) -> JournalError {
    match source.kind() {
        io::ErrorKind::InvalidData => JournalError::Corrupt { path: path.to_owned(), position },
        _ => JournalError::Io { path: path.to_owned(), source },
    }
}

/// Returns the size of the complete blocks after the header.
pub(super) fn filled_bytes(fs: &dyn Fs, path: &Path) -> u64 {
    let bytes = fs.metadata(path).map_or(0, |metadata| metadata.len).saturating_sub(BLOCK_BYTES);
    bytes - bytes % BLOCK_BYTES
}

/// Replays the live frames of this generation into the partitions in `dir`.
pub(super) fn replay(
    fs: &dyn Fs,
    dir: &LogDir,
    path: &Path,
    header: JournalHeader,
) -> Result<ReplayResult, JournalError> {
    let replay = JournalReader::open(fs, dir.path(), path)?;
    if header.version == OVERLAPPING_VERSION {
        replay.file.sync_data().map_err(|error| replay.io_error(error))?;
        if let Err(error) = replay.file.evict_clean_pages() {
            tracing::debug!(%error, "Failed to evict the journal from the page cache");
        }
    }
    let mut found = replay.scan(header.generation)?;
    let live = replay.live_range(&found)?;
    let orphans = found.split_off(&live.end);
    if !orphans.is_empty() {
        tracing::warn!(
            path = %path.display(), torn_frame = live.end, later_frames = orphans.len(),
            "Discarding the journal frames after a torn one. This is expected after a power failure; otherwise, check the disk"
        );
    }
    let frames: Vec<_> = found.split_off(&live.start).into_values().collect();
    replay.settle(&frames, orphans.values())?;
    let ReplayPlan { created, segments, ends, removed } =
        replay.plan(&frames, header.bytes_from)?;
    let sync_all = segments.len() >= SYNC_ALL_SEGMENTS_MIN && fs.can_sync_all(dir.path());
    let has_segment = |log: &PathBuf| fs.exists(&log.join(creation::FIRST_SEGMENT_FILE));
    let has_recreated_logs = !created.keys().all(|log| has_segment(log).unwrap_or(false));
    replay.create_logs(dir, &created, !sync_all)?;
    // Make the creation, deletion or replacement of partition directories durable.
    fs.sync_dir(dir.path()).map_err(|error| replay.io_error(error))?;
    let bytes_written = replay.write_back(dir, &segments, sync_all)?;
    let to_slot = |found: &ScannedFrame| FrameLocation {
        sequence: found.head.sequence,
        position: found.position - BLOCK_BYTES,
        bytes: in_blocks(found.head.bytes),
    };
    Ok(ReplayResult {
        ends,
        removed,
        frames: frames.iter().map(to_slot).collect(),
        next_sequence: live.end.max(header.bytes_from).max(1),
        segments: segments.len(),
        bytes_written,
        has_recreated_logs,
    })
}

impl<'a> JournalReader<'a> {
    pub(super) fn open(
        fs: &'a dyn Fs,
        dir: &'a Path,
        path: &'a Path,
    ) -> Result<Self, JournalError> {
        let failed = |source| JournalError::Io { path: path.to_owned(), source };
        let file = fs.open(path, OpenMode::Read).map_err(failed)?;
        Ok(Self { fs, dir, path, file })
    }

    pub(super) fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    /// Returns what a replay of `frames` must write.
    pub(super) fn plan(
        &self,
        frames: &[ScannedFrame],
        bytes_from: u64,
    ) -> Result<ReplayPlan, JournalError> {
        let (segments, ends, new_logs) = self.gather(frames, bytes_from)?;
        let mut created = BTreeMap::new();
        let mut dirs = HashMap::new();
        for (_, note) in ends.values() {
            let partition = TopicPartition::new(Arc::clone(&note.topic), note.key.partition);
            let dir = self.dir.join(partition.dir_name());
            let is_new = new_logs.get(&partition) == Some(&note.key);
            if self.topic_id_of(&dir)?.map_or(is_new, |found| found == note.key.topic_id) {
                if is_new {
                    created.insert(dir.clone(), note.key.topic_id);
                }
                dirs.insert(note.key, dir);
            } else {
                tracing::debug!(%partition, "Skipping journal entries of a deleted partition");
            }
        }
        let (ends, removed) =
            ends.into_values().partition(|(_, note)| dirs.contains_key(&note.key));
        let existing = segments.into_iter().filter_map(|((key, base), pieces)| {
            Some((names::path(dirs.get(&key)?, base, LOG_SUFFIX), pieces))
        });
        Ok(ReplayPlan { created, segments: existing.collect(), ends, removed })
    }

    fn io_error(&self, source: io::Error) -> JournalError {
        JournalError::Io { path: self.path.to_owned(), source }
    }

    fn segment_error(&self, segment: &Path, source: io::Error) -> JournalError {
        let mut text = format!("cannot restore the records of {}: {source}", segment.display());
        if is_out_of_space(&source) {
            text += ". Add space. Do not delete the journal: \
                     it may hold the only copy of acknowledged records";
        }
        self.io_error(io::Error::new(source.kind(), text))
    }

    fn corrupt(&self, position: u64) -> JournalError {
        JournalError::Corrupt { path: self.path.to_owned(), position }
    }

    /// Returns the live frames in order.
    pub(super) fn live_frames(&self, generation: u64) -> Result<Vec<ScannedFrame>, JournalError> {
        let found = self.scan(generation)?;
        let live = self.live_range(&found)?;
        Ok(found.into_values().filter(|frame| live.contains(&frame.head.sequence)).collect())
    }

    /// Returns the sequence numbers of the live frames. They end at the first torn frame, because no later one was
    /// acknowledged. A missing frame that another one knows to be durable is corruption.
    pub(super) fn live_range(
        &self,
        found: &BTreeMap<u64, ScannedFrame>,
    ) -> Result<Range<u64>, JournalError> {
        let Some(newest) = found.values().next_back() else { return Ok(0..0) };
        let mut end = newest.head.first_unsynced();
        while found.contains_key(&end) {
            end += 1;
        }
        let last = end.checked_sub(1).and_then(|last| found.get(&last));
        let start = last.unwrap_or(newest).head.tail;
        let mut position = BLOCK_BYTES;
        for sequence in start..end {
            let frame = found.get(&sequence).ok_or_else(|| self.corrupt(position))?;
            position = frame.position + in_blocks(frame.head.bytes);
        }
        Ok(start..end)
    }

    /// Returns all intact frames of this generation, by sequence number.
    pub(super) fn scan(
        &self,
        generation: u64,
    ) -> Result<BTreeMap<u64, ScannedFrame>, JournalError> {
        let end = self.file.len().map_err(|error| self.io_error(error))?;
        let mut found = BTreeMap::new();
        let mut frame = Vec::new();
        let mut position = BLOCK_BYTES;
        while position < end {
            let Some(head) = self.read_frame(position, end, generation, &mut frame)? else {
                position += BLOCK_BYTES;
                continue;
            };
            found.insert(head.sequence, ScannedFrame { position, head });
            position += in_blocks(head.bytes);
        }
        Ok(found)
    }

    /// Reads the bytes of a scanned frame.
    fn read(&self, found: &ScannedFrame, frame: &mut Vec<u8>) -> Result<(), JournalError> {
        frame.resize(found.head.bytes, 0);
        read_exact_at(&*self.file, frame, found.position).map_err(|error| self.io_error(error))
    }

    /// Reads a scanned frame into `frame`, and returns its entries.
    pub(super) fn entries<'f>(
        &self,
        found: &ScannedFrame,
        frame: &'f mut Vec<u8>,
    ) -> Result<Vec<Entry<'f>>, JournalError> {
        self.read(found, frame)?;
        format::entries(&found.head, frame).map_err(|_| self.corrupt(found.position))
    }

    /// Makes the end of the `live` frames durable, before new frames continue there.
    ///
    /// The fsyncs of the last ones may have failed or not finished, so they are written again. The `orphans` follow a torn
    /// frame, and are erased, because they would pass for the successors of the new frames.
    fn settle<'f>(
        &self,
        live: &[ScannedFrame],
        orphans: impl ExactSizeIterator<Item = &'f ScannedFrame>,
    ) -> Result<(), JournalError> {
        if live.is_empty() && orphans.len() == 0 {
            return Ok(());
        }
        let failed = |error| self.io_error(error);
        let file = self.fs.open(self.path, OpenMode::ReadWrite).map_err(failed)?;
        let first_unsynced = live.last().map_or(0, |last| last.head.first_unsynced());
        let mut frame = Vec::new();
        for found in live.iter().filter(|found| found.head.sequence >= first_unsynced) {
            self.read(found, &mut frame)?;
            if !found.head.is_intact(&frame) {
                return Err(failed(io::Error::other("its last frames changed during the replay")));
            }
            rewrite_at(&*file, &frame, found.position).map_err(failed)?;
        }
        for found in orphans {
            let zeros = IoSlice::new(&[0; BLOCK_BYTES as usize]);
            write_all_at(&*file, &mut [zeros], found.position).map_err(failed)?;
        }
        file.sync_data().map_err(failed)
    }

    /// Reads the frame at `position`, if it is intact and of this generation.
    fn read_frame(
        &self,
        position: u64,
        end: u64,
        generation: u64,
        frame: &mut Vec<u8>,
    ) -> Result<Option<FrameHead>, JournalError> {
        let mut bytes = [0; FRAME_HEAD_BYTES];
        // A bad block may hold the newest frame, so it must not look like a torn write.
        let failed = |error| read_error(self.path, position, error);
        if read_at_most(&*self.file, &mut bytes, position).map_err(failed)? < FRAME_HEAD_BYTES {
            return Ok(None);
        }
        let head = FrameHead::decode(&bytes).filter(|head| head.generation == generation);
        let Some(head) = head.filter(|head| position + head.bytes as u64 <= end) else {
            return Ok(None);
        };
        frame.resize(head.bytes, 0);
        read_exact_at(&*self.file, frame, position).map_err(failed)?;
        Ok(head.is_intact(frame).then_some(head))
    }

    /// Collects the frames' ranges by segment, the latest durable end offset of each partition, and the new logs.
    fn gather(
        &self,
        frames: &[ScannedFrame],
        bytes_from: u64,
    ) -> Result<(SegmentRangeMap, DurableEndMap, CreatedLogs), JournalError> {
        let mut created = CreatedLogs::new();
        let mut segments = SegmentRangeMap::new();
        let mut ends = DurableEndMap::new();
        let mut bytes = Vec::new();
        for found in frames {
            let mut end = found.position + FRAME_HEAD_BYTES as u64;
            for (entry, data) in self.entries(found, &mut bytes)? {
                if !entry.is_valid() {
                    return Err(self.corrupt(found.position));
                }
                end += entry.size(data.len()) as u64;
                let EntryHead { key, segment_base, position, .. } = entry;
                let partition = || TopicPartition::new(entry.topic, key.partition);
                match entry.kind {
                    EntryKind::Bytes | EntryKind::Create => {
                        if entry.kind == EntryKind::Create {
                            created.insert(partition(), key);
                        }
                        let range = JournaledRange {
                            at: end - data.len() as u64,
                            position,
                            bytes: data.len(),
                        };
                        segments.entry((key, segment_base)).or_default().push(range);
                    }
                    EntryKind::DurableEnd => {}
                    EntryKind::Invalidate => {
                        segments.retain(|(of, base), _| *of != key || *base >= segment_base);
                        if created.get(&partition()) == Some(&key) {
                            created.remove(&partition());
                        }
                    }
                }
                let note = DurableEndNote {
                    key,
                    topic: Arc::from(entry.topic),
                    durable_end: entry.end_offset,
                };
                ends.insert(key, (found.head.sequence, note));
            }
            if found.head.sequence < bytes_from {
                segments.clear();
                created.clear();
            }
        }
        Ok((segments, ends, created))
    }

    /// Returns the topic ID of the partition directory `dir`, unless it is missing or corrupt.
    fn topic_id_of(&self, dir: &Path) -> Result<Option<Uuid>, JournalError> {
        match partition_metadata::read(self.fs, dir) {
            Ok(found) => Ok(found),
            Err(PartitionMetadataError::Io(error))
                if error.kind() != io::ErrorKind::InvalidData =>
            {
                Err(JournalError::Io { path: dir.to_owned(), source: error })
            }
            Err(_) => Ok(None),
        }
    }

    /// Creates the missing files of new logs. With `sync`, it fsyncs their `partition.metadata` and their names.
    fn create_logs(
        &self,
        dir: &LogDir,
        created: &BTreeMap<PathBuf, Uuid>,
        sync: bool,
    ) -> Result<(), JournalError> {
        let create = |path: &Path, topic_id: Uuid| -> io::Result<()> {
            retry_with_reserve(self.fs, dir, || creation::create_files(self.fs, path, topic_id))?;
            if sync {
                partition_metadata::sync(self.fs, path, Some(topic_id))?;
                self.fs.sync_dir(path)?;
            }
            Ok(())
        };
        let logs: Vec<(&PathBuf, &Uuid)> = created.iter().collect();
        let results = self.in_parallel(logs, |(path, topic_id)| {
            create(path, *topic_id).map_err(|source| self.segment_error(path, source))
        });
        results.map(drop)
    }

    /// Runs `work` for each of `items`, on several threads if there are many.
    fn in_parallel<T: Send, R: Send>(
        &self,
        items: Vec<T>,
        work: impl Fn(T) -> Result<R, JournalError> + Sync,
    ) -> Result<Vec<R>, JournalError> {
        let count = items.len();
        let results = for_each(items, (count / SEGMENTS_PER_THREAD).min(THREADS_MAX), work);
        if results.len() < count {
            return Err(self.io_error(io::Error::other("a thread has panicked")));
        }
        results.into_iter().collect()
    }

    /// Writes the ranges to the segments and fsyncs them. Returns the number of bytes that they lacked.
    fn write_back(
        &self,
        dir: &LogDir,
        segments: &[SegmentRanges],
        sync_all: bool,
    ) -> Result<u64, JournalError> {
        let segments: Vec<&SegmentRanges> = segments.iter().collect();
        let written = self.in_parallel(segments, |(path, pieces)| {
            let written = self.write_segment(dir, path, pieces, !sync_all);
            written.map_err(|source| self.segment_error(path, source))
        })?;
        if sync_all {
            self.fs.sync_all(self.dir).map_err(|error| self.io_error(error))?;
        }
        Ok(written.into_iter().sum())
    }

    fn write_segment(
        &self,
        dir: &LogDir,
        path: &Path,
        pieces: &[JournaledRange],
        sync: bool,
    ) -> io::Result<u64> {
        let file = match self.fs.open(path, OpenMode::ReadWrite) {
            Ok(file) => file,
            // The deletion must be durable, so that the segment cannot reappear after its bytes are invalidated.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let parent = path.parent().filter(|_| sync);
                return parent.map_or(Ok(()), |parent| self.fs.sync_dir(parent)).map(|()| 0);
            }
            Err(error) => return Err(error),
        };
        let mut expected_bytes = Vec::new();
        let mut existing = Vec::new();
        let mut written = 0;
        for piece in pieces {
            expected_bytes.resize(piece.bytes, 0);
            existing.resize(piece.bytes, 0);
            read_exact_at(&*self.file, &mut expected_bytes, piece.at)?;
            let read = read_salvaged(&*file, &mut existing, piece.position)?;
            if read < piece.bytes || expected_bytes != existing {
                retry_with_reserve(self.fs, dir, || {
                    write_all_at(&*file, &mut [IoSlice::new(&expected_bytes)], piece.position)
                })?;
                written += piece.bytes as u64;
            } else {
                rewrite_at(&*file, &expected_bytes, piece.position)?;
            }
        }
        if sync {
            file.sync_data()?;
        }
        Ok(written)
    }
}
