//! Loading and recovery of an existing log.
//!
//! After a clean shutdown only the batches after the active segment's last index entry are read. After an unclean one,
//! every segment that extends past the recovery point is scanned. The offset of the first corruption decides what
//! happens, regardless of the data after it:
//!
//! - Below [`OpenLogParams::durable_end`], the data was acknowledged as durable. The log fails to open, nothing is
//!   modified, and the error names the file, position and remedy.
//! - Otherwise it is a torn write, or a hole that a power failure left in `acks<=1` data. The log is truncated
//!   there, and the removed bytes are saved and logged.
//!
//! Recovered data is made durable before the log is used, because consumers will see it. Whatever was not known to be
//! durable is written again before the fsync ([`crate::fs::rewrite_at`]).
//!
//! | file | contents |
//! |---|---|
//! | `scan.rs` | scanning the log after the recovery point |
//! | `epochs.rs` | comparing the leader epoch checkpoint with the batches |
//! | `last_batch.rs` | comparing the offsets of the last batch with the checkpoints |
//! | `truncate.rs` | truncating at a corruption |
//! | `leftovers.rs` | completing or undoing interrupted changes |
//! | `holes.rs` | patching a log that has failed to open |
//! | `salvage.rs` | opening a damaged log that other replicas will repair |
//! | `sync.rs` | making the result durable |

mod epochs;
pub(crate) mod holes;
pub(crate) mod last_batch;
mod leftovers;
pub(crate) mod salvage;
mod scan;
mod sync;
mod truncate;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::{Offset, TopicPartition};
use storage_types::LogConfig;
use thiserror::Error;

use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::checkpoint::epochs::read_copy;
use crate::files::damaged::{JOURNAL_LOST_FILE, is_set_aside};
use crate::files::envelope::FileError;
use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::files::sealed_checksums::{SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::files::{names, sealed_checksums};
use crate::fs::{Fs, OpenMode, read_file};
use crate::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::log::{LoadedLog, Log};
use crate::log_state::LogState;
use crate::log_state::durability::DirState;
use crate::log_state::stored_offsets::{START_OFFSETS_FILES, StoredOffsets};
use crate::partition_dir::location::{Location, LogContext};
use crate::segment::index_checksums::INDEX_CHECKSUMS_FILE;
use crate::segment::lazy_files::SegmentDir;
use crate::segment::{Segment, SegmentError};
use crate::{checkpoint, producers, repair};

/// Larger than any real leader epoch checkpoint.
pub(crate) const EPOCHS_BYTES_MAX: u64 = 16 << 20;

/// The parameters for opening a log.
#[derive(Clone, Debug)]
pub struct OpenLogParams {
    pub topic_partition: TopicPartition,
    /// The partition's directory.
    pub path: PathBuf,
    pub config: Arc<LogConfig>,
    /// From `log-start-offset-checkpoint`; 0 if there is none.
    pub log_start_offset: Offset,
    /// From `recovery-point-offset-checkpoint`; 0 if there is none.
    pub recovery_point: Offset,
    /// Records below this offset are known to have been acknowledged as durable. Those between the recovery point and
    /// this offset are scanned but must not be truncated.
    pub durable_end: Offset,
    /// From `cleaner-offset-checkpoint`. Compaction may have left gaps below it.
    pub first_dirty_offset: Option<Offset>,
    /// From `replication-offset-checkpoint`; 0 if there is none.
    pub high_watermark: Offset,
    /// The log directory was closed cleanly.
    pub clean_shutdown: bool,
    /// Skip the fsyncs, because the caller fsyncs the whole log directory before using the log.
    pub sync_later: bool,
    pub now_ms: i64,
}

/// Statistics of a log's recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRecovery {
    /// Number of segments scanned.
    pub segments_scanned: usize,
    /// Number of bytes truncated.
    pub bytes_truncated: u64,
    /// Number of truncated bytes that were saved in files.
    pub bytes_saved: u64,
}

/// An error opening a log.
#[derive(Debug, Error)]
pub enum OpenLogError {
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("cannot open {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The checkpointed log start offset is beyond the log end after a clean shutdown.
    #[error(
        "according to log-start-offset-checkpoint, {} starts at offset {log_start_offset}, but it \
         ends at offset {end}: if no other replica repairs it, stop the broker and delete that \
         checkpoint to keep the log",
        path.display()
    )]
    StartBeyondEnd { path: PathBuf, log_start_offset: Offset, end: Offset },
    /// Data that was acknowledged as durable is corrupt.
    #[error(
        "{corruption}; all records before offset {durable_end} were durable, so the log was not \
         truncated: `barnabas storage repair {} --dry-run` lists the data that can be saved",
        log_dir.display()
    )]
    DurableDataCorrupt { corruption: SegmentError, durable_end: Offset, log_dir: PathBuf },
    /// All segments are missing, although the log had durable data.
    #[error(
        "{} holds no segments, but all records before offset {durable_end} were durable: if no other \
         replica repairs it, restore its files, or run `barnabas storage repair {}` to restart \
         the log at offset 0",
        path.display(),
        log_dir.display()
    )]
    NoSegments { path: PathBuf, durable_end: Offset, log_dir: PathBuf },
    /// The journal was corrupt after an unclean shutdown.
    #[error(
        "{} may lack acknowledged records, because the journal was corrupt: if no other replica \
         repairs it, run `barnabas storage repair {}` to continue with the data in the segment files",
        path.display(),
        log_dir.display()
    )]
    JournalLost { path: PathBuf, log_dir: PathBuf },
    /// A segment has offsets of the next one.
    #[error(
        "{} starts before the previous segment ends, so the directory mixes files from different times: if no \
         other replica repairs it, copy the directory again with `rsync --delete`, or run `barnabas storage repair` \
         to remove the overlapping segments",
        path.display()
    )]
    Overlap { path: PathBuf },
    /// A newer release has written the file.
    #[error(
        "{} has format version {version}, but this release reads only version {supported}: start the \
         release that wrote it",
        path.display()
    )]
    NewerFormat { path: PathBuf, version: u32, supported: u32 },
    /// A `.swap` file whose name is not that of a segment file.
    #[error("{} is not a valid compaction swap file: move it out of the directory", path.display())]
    UnfinishedCompaction { path: PathBuf },
}

/// Returns a function that adds `path` to an I/O error.
fn io_error(path: &Path) -> impl Fn(io::Error) -> OpenLogError + Copy {
    move |source| OpenLogError::Io { path: path.to_owned(), source }
}

/// The state of loading a log, like Kafka's `LogLoader`.
#[derive(Debug)]
struct LogLoader<'a> {
    fs: &'a dyn Fs,
    log_dir: &'a LogDir,
    open: &'a OpenLogParams,
    segment_dir: Arc<SegmentDir>,
    path: &'a Path,
    segments: Vec<Arc<Segment>>,
    epochs: LeaderEpochCache,
    /// The contents of the leader epoch checkpoint.
    epoch_file: Vec<u8>,
    epochs_changed: bool,
    /// The checkpoint has no intact copy, as after a power failure or an import.
    lacks_epochs_copy: bool,
    /// The leader epoch checkpoint is missing or corrupt.
    epochs_lost: bool,
    /// The offsets of the batches whose leader epoch cannot be right.
    disputed_epochs: Vec<Offset>,
    recovery: LogRecovery,
}

/// Opens and, if necessary, recovers the log in the directory `open.path`, which may be empty.
///
/// # Errors
/// Fails on an I/O error, or if durable data is corrupt or missing.
pub fn open(
    context: impl Into<Arc<LogContext>>,
    open: &OpenLogParams,
) -> Result<(Arc<Log>, LogRecovery), OpenLogError> {
    let context: Arc<LogContext> = context.into();
    let path = &*open.path;
    let fs = &*context.fs;
    let mut loader = LogLoader::new(&context, open);
    let names = file_names(fs, path).map_err(io_error(path))?;
    // This rejects a newer format, so it precedes every change.
    let (stored_offsets, needs_rewrite) = load_stored_offsets(fs, open, &names)?;
    let names = loader.clean_up(names)?;
    let checksums = loader.read_checksums(&names);
    loader.find_segments(&names, &checksums)?;
    loader.check_no_file_is_lost(&names, &checksums)?;
    loader.check_no_overlap(&checksums)?;
    loader.verify_last_indexes(&names)?;
    loader.read_epochs()?;
    let next_offset = loader.next_offset(stored_offsets.compacted)?;
    loader.epochs_changed |= loader.epochs.truncate_from_end(next_offset);
    let epochs_written = loader.write_epochs(next_offset, &names)?;
    loader.check_no_state_is_lost(&checksums)?;
    let start_offset = loader.segments.first().map_or(Offset::ZERO, |it| it.base_offset());

    let snapshots = producers::snapshot_offsets(&names);
    let mut producers = producers::load(fs, path, snapshots, &loader.segments, next_offset)?;
    loader.add_lost_start(&checksums, start_offset)?;
    let LogLoader { segment_dir, segments, epochs, disputed_epochs, recovery, .. } = loader;
    repair::compare_with_checksums(&segments, &checksums, &names);
    sync::request_missing_indexes(&segments, recovery.segments_scanned, &names);
    if recovery.bytes_saved > 0 || names.iter().any(|name| is_set_aside(name)) {
        context.dir.report_suspect(open.topic_partition.clone());
    }
    if context.producer_count.exceeds_max(producers.len()) {
        producers.evict_stale(open.now_ms.into(), &context.producer_count);
    }
    let active = match segments.last() {
        Some(active) => Arc::clone(active),
        None => Arc::new(Segment::new(Arc::clone(&segment_dir), start_offset)),
    };
    let segments = if segments.is_empty() { vec![Arc::clone(&active)] } else { segments };
    // Records above the high watermark may still be truncated to match the leader.
    let high_watermark = open.high_watermark.max(open.log_start_offset).max(start_offset);
    let mut state =
        LogState::new(active, next_offset, high_watermark.min(next_offset), DirState::Existing);
    *state.producers = producers;
    state.epochs = epochs;
    if !epochs_written {
        state.durability.mark_epochs_changed();
        state.durability.lower_recovery_point(open.recovery_point);
    }

    let loaded = LoadedLog {
        location: Location { context, segment_dir },
        topic_partition: open.topic_partition.clone(),
        config: Arc::clone(&open.config),
        segments,
        state,
        log_start_offset: open.log_start_offset,
        stored: stored_offsets,
        needs_rewrite,
    };
    let log = start(loaded, open)?;
    disputed_epochs.into_iter().for_each(|offset| repair::suspect(&log, offset, offset + 1));
    Ok((log, recovery))
}

/// Builds the log. After a power failure, the checkpointed log start offset may exceed the log end offset. After a clean
/// shutdown that is an error, because applying it would delete the log.
fn start(loaded: LoadedLog, open: &OpenLogParams) -> Result<Arc<Log>, OpenLogError> {
    let path = open.path.clone();
    let log_start_offset = open.log_start_offset;
    let end = loaded.state.next_offset;
    if log_start_offset > end {
        if open.clean_shutdown {
            return Err(OpenLogError::StartBeyondEnd { path, log_start_offset, end });
        }
        tracing::warn!(
            log = %open.topic_partition,
            log_start_offset = log_start_offset.0,
            log_end_offset = end.0,
            "Log ends before its start offset; restarting it there"
        );
    }
    let log = loaded
        .into_log()
        .map_err(|error| OpenLogError::Io { path, source: io::Error::other(error) })?;
    checkpoint::record_opened_position(&log);
    Ok(log)
}

/// Returns the sorted names of the files in `dir`.
fn file_names(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<String>> {
    Ok(fs.list(dir)?.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect())
}

/// Returns the base offsets of the segments among the file `names`.
fn segment_bases(names: &[String]) -> Vec<Offset> {
    names.iter().filter_map(|name| base_offset(name, LOG_SUFFIX)).collect()
}

/// Returns the offsets of a log that is being opened, and whose directory has the files `names`. The second value is
/// true if one of the two files is missing, corrupt or outdated.
fn load_stored_offsets(
    fs: &dyn Fs,
    open: &OpenLogParams,
    names: &[String],
) -> Result<(StoredOffsets, bool), OpenLogError> {
    let mut valid = Vec::new();
    // Kafka compacts a log without writing the files.
    let first_dirty = open.first_dirty_offset.unwrap_or_default();
    let mut fallback = StoredOffsets { removal: first_dirty, compacted: first_dirty };
    for name in names.iter().filter(|name| START_OFFSETS_FILES.contains(&name.as_str())) {
        let path = open.path.join(name);
        match StoredOffsets::read(fs, &path) {
            Ok(stored) => valid.push(stored),
            Err(FileError::Corrupt(_)) => {
                tracing::warn!(path = %path.display(), "Replacing a corrupt file of start offsets");
                fallback.removal = Offset::MAX;
            }
            Err(FileError::Newer { version, supported }) => {
                return Err(OpenLogError::NewerFormat { path, version, supported });
            }
            Err(FileError::Io(source)) => return Err(OpenLogError::Io { path, source }),
        }
    }
    let highest = valid.iter().copied().reduce(|first, second| StoredOffsets {
        removal: first.removal.max(second.removal),
        compacted: first.compacted.max(second.compacted),
    });
    Ok(match highest {
        Some(highest) => (highest, valid != [highest; 2]),
        None => (fallback, fallback != StoredOffsets::NONE),
    })
}

impl<'a> LogLoader<'a> {
    fn new(context: &'a LogContext, open: &'a OpenLogParams) -> Self {
        Self {
            fs: &*context.fs,
            log_dir: &context.dir,
            open,
            path: &open.path,
            segment_dir: context.segment_dir(&Arc::from(&*open.path)),
            segments: Vec::new(),
            epochs: LeaderEpochCache::new(),
            epoch_file: Vec::new(),
            epochs_changed: false,
            lacks_epochs_copy: false,
            epochs_lost: false,
            disputed_epochs: Vec::new(),
            recovery: LogRecovery::default(),
        }
    }

    /// Returns the checksums of the sealed files, or none if their file is unreadable. `sealed_checksums::invalidate` logs
    /// that error.
    fn read_checksums(&self, names: &[String]) -> SealedChecksums {
        if !names.iter().any(|name| name == SEALED_CHECKSUMS_FILE) {
            return SealedChecksums::default();
        }
        SealedChecksums::read(self.fs, self.path).unwrap_or_default()
    }

    /// Opens the segments among the sorted `names`, except the empty files of [`Self::add_lost_start`].
    fn find_segments(
        &mut self,
        names: &[String],
        checksums: &SealedChecksums,
    ) -> Result<(), OpenLogError> {
        for base in segment_bases(names) {
            if let [first] = &self.segments[..]
                && first.size() == 0
                && checksums.log_bytes(first.base_offset()) > Some(0)
            {
                self.segments.clear();
            }
            self.segments.push(self.existing_segment(base)?);
        }
        debug_assert!(self.segments.is_sorted_by_key(|segment| segment.base_offset()));
        Ok(())
    }

    fn existing_segment(&self, base: Offset) -> Result<Arc<Segment>, OpenLogError> {
        let segment = Segment::existing(self.fs, Arc::clone(&self.segment_dir), base);
        segment.map(Arc::new).map_err(io_error(self.path))
    }

    /// Creates an empty file for each recorded segment before `start`, which makes these segments damaged. The log would
    /// otherwise start after them, and delete them on all replicas when it becomes the leader.
    fn add_lost_start(
        &mut self,
        checksums: &SealedChecksums,
        start: Offset,
    ) -> Result<(), OpenLogError> {
        let lost: Vec<_> = checksums.segments().take_while(|base| *base < start).collect();
        for base in lost.into_iter().rev() {
            let path = names::path(self.path, base, LOG_SUFFIX);
            let create = || self.fs.open(&path, OpenMode::Create);
            retry_with_reserve(self.fs, self.log_dir, create).map_err(io_error(&path))?;
            self.segments.insert(0, self.existing_segment(base)?);
        }
        Ok(())
    }

    /// Fails if the journal or a segment after the first one is lost.
    fn check_no_file_is_lost(
        &self,
        names: &[String],
        checksums: &SealedChecksums,
    ) -> Result<(), OpenLogError> {
        if names.iter().any(|name| name == JOURNAL_LOST_FILE) {
            let path = self.open.path.clone();
            return Err(OpenLogError::JournalLost { path, log_dir: self.open.log_dir() });
        }
        self.check_no_segment_is_lost(names, checksums)?;
        if names.iter().any(|name| name == SEALED_CHECKSUMS_FILE) {
            self.invalidate_last_checksums()?;
        }
        Ok(())
    }

    /// Fails if the log has a segment that compaction or a truncation has replaced.
    fn check_no_overlap(&self, checksums: &SealedChecksums) -> Result<(), OpenLogError> {
        let first = salvage::first_overlap(self.fs, &self.segments, checksums);
        let next = first.and_then(|index| self.segments.get(index + 1));
        next.map_or(Ok(()), |next| Err(OpenLogError::Overlap { path: next.path(LOG_SUFFIX) }))
    }

    /// Fails if the producer state depends on lost batches.
    fn check_no_state_is_lost(&self, checksums: &SealedChecksums) -> Result<(), OpenLogError> {
        let short = salvage::first_lost_state(self.fs, self.path, &self.segments, checksums);
        let Some(short) = short.and_then(|index| self.segments.get(index)) else { return Ok(()) };
        let reason =
            "it is shorter than barnabas-sealed records, and no producer snapshot follows it";
        Err(self.durable_data_error(short.corrupt(short.size(), reason)))
    }

    /// Fails if a sealed segment is missing from the middle of the log.
    fn check_no_segment_is_lost(
        &self,
        names: &[String],
        checksums: &SealedChecksums,
    ) -> Result<(), OpenLogError> {
        let bases: Vec<_> = self.segments.iter().map(|segment| segment.base_offset()).collect();
        let size_of = |index: usize| self.segments.get(index).map(|segment| segment.size());
        let Some(lost) =
            checksums.find_lost_segment(names, &bases, self.open.log_start_offset, size_of)
        else {
            return Ok(());
        };
        Err(self.durable_data_error(SegmentError::Corrupt {
            path: names::path(self.path, lost.previous, LOG_SUFFIX),
            position: lost.previous_bytes,
            reason: lost.to_string(),
        }))
    }

    /// Discards damaged indexes of the active segment. After an unclean shutdown, the scan rebuilds them in any case.
    fn verify_last_indexes(&self, names: &[String]) -> Result<(), SegmentError> {
        let has_checksums = names.iter().any(|name| name == INDEX_CHECKSUMS_FILE);
        let last = self.segments.last().filter(|_| self.open.clean_shutdown && has_checksums);
        last.map_or(Ok(()), |last| {
            last.verify_last_indexes(self.fs).map_err(|it| last.io_error(it))
        })
    }

    /// Reads the leader epochs. If the file is missing or corrupt, the scan rebuilds them from the batches.
    fn read_epochs(&mut self) -> Result<(), OpenLogError> {
        let path = self.path.join(LEADER_EPOCH_CHECKPOINT);
        let decoded = match read_file(self.fs, &path, EPOCHS_BYTES_MAX) {
            Ok(bytes) => {
                let copy = read_copy(self.fs, &path);
                self.lacks_epochs_copy = copy.is_none();
                let differing_copy = copy.filter(|copy| *copy != bytes);
                if differing_copy.is_some() {
                    tracing::warn!(path = %path.display(), "Repairing the leader epoch checkpoint from its copy");
                    self.epochs_changed = true;
                }
                self.epoch_file = differing_copy.unwrap_or(bytes);
                LeaderEpochCache::decode(&self.epoch_file).map_err(|error| error.to_string())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.epochs_lost = true;
                return Ok(());
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error.to_string()),
            Err(error) => return Err(io_error(&path)(error)),
        };
        match decoded {
            Ok(epochs) if self.covers_start(&epochs).unwrap_or(false) => self.epochs = epochs,
            // The copy confirms the file. A crash has undone the deletion of the records whose epochs it has dropped.
            Ok(_) if !self.lacks_epochs_copy => {
                tracing::info!(path = %path.display(), "Rebuilding the leader epochs, because the log starts before them");
                self.epochs_lost = true;
                self.epochs_changed = true;
            }
            Ok(_) => self.discard_epochs(&path, "no epoch covers the log start offset"),
            Err(error) => self.discard_epochs(&path, &error),
        }
        Ok(())
    }

    fn discard_epochs(&mut self, path: &Path, reason: &str) {
        tracing::warn!(path = %path.display(), reason, "Leader epoch checkpoint is corrupt");
        self.epochs_lost = true;
        self.epochs_changed = true;
    }

    /// Invalidates the checksums of the last segment, which becomes active even if it was sealed, and of any later ones.
    fn invalidate_last_checksums(&self) -> Result<(), OpenLogError> {
        let from = self.segments.last().map_or(Offset::ZERO, |segment| segment.base_offset());
        let invalidated = sealed_checksums::invalidate(self.fs, self.path, |base| base >= from);
        invalidated.map_err(io_error(&self.path.join(SEALED_CHECKSUMS_FILE)))
    }

    /// Determines the log end offset. After an unclean shutdown, this recovers and fsyncs the log.
    fn next_offset(&mut self, compacted: Offset) -> Result<Offset, OpenLogError> {
        let Some(last) = self.segments.last() else {
            return self.check_end(Offset::ZERO).map(|()| Offset::ZERO);
        };
        if self.open.clean_shutdown && !self.epochs_lost {
            // After a clean shutdown, the whole log was durable.
            let failed = |error| self.durable_data_error(error);
            // Once the rebuilt indexes are written, a missing transaction index would count as an empty one.
            if last.has_rebuilt_indexes(self.fs).map_err(failed)? {
                let number = self.segments.len() - 1;
                producers::ensure_txn_index(self.fs, self.path, &self.segments, number)
                    .map_err(failed)?;
            }
            let next_offset = last.activate(self.fs).map_err(failed)?;
            self.check_end(next_offset)?;
            self.check_last_offsets(next_offset, compacted).map_err(failed)?;
            if !self.has_outdated_epochs(next_offset) {
                return Ok(next_offset);
            }
            let path = self.path.join(LEADER_EPOCH_CHECKPOINT);
            self.discard_epochs(&path, "it lacks the epoch of the last batch");
            self.epochs.clear();
        }
        let (first, next_offset) = self.scan(compacted)?;
        self.check_end(next_offset)?;
        self.check_last_offsets(next_offset, compacted)
            .map_err(|it| self.durable_data_error(it))?;
        producers::rebuild_stale(self.fs, self.path, &self.segments)?;
        self.sync(first)?;
        Ok(next_offset)
    }

    /// Fails if the log ends below its durable end offset.
    fn check_end(&self, next_offset: Offset) -> Result<(), OpenLogError> {
        let durable_end = self.open.durable_end();
        if next_offset >= durable_end {
            return Ok(());
        }
        let Some(last) = self.segments.last() else {
            let path = self.open.path.clone();
            return Err(OpenLogError::NoSegments {
                path,
                durable_end,
                log_dir: self.open.log_dir(),
            });
        };
        let corruption = last.corrupt(last.size(), format!("the log ends at offset {next_offset}"));
        Err(self.durable_data_error(corruption))
    }

    /// Converts a corruption into `DurableDataCorrupt` and passes other errors through.
    fn durable_data_error(&self, error: SegmentError) -> OpenLogError {
        match error {
            corruption @ SegmentError::Corrupt { .. } => {
                let durable_end = self.open.durable_end();
                let log_dir = self.open.log_dir();
                OpenLogError::DurableDataCorrupt { corruption, durable_end, log_dir }
            }
            io @ SegmentError::Io { .. } => io.into(),
        }
    }
}

impl OpenLogParams {
    /// Returns the higher of the durable end offset and the recovery point.
    fn durable_end(&self) -> Offset {
        self.durable_end.max(self.recovery_point)
    }

    /// Returns the log directory that contains the partition.
    fn log_dir(&self) -> PathBuf {
        self.path.parent().unwrap_or(&self.path).to_owned()
    }
}
