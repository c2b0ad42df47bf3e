//! Copies a running log to a future directory in another log directory (KIP-113).
//!
//! The copy mirrors the segment list byte by byte, and holds no lock while it reads or writes. Retention, compaction
//! and truncation therefore continue. Each pass compares the list with the copy, discards the segments that were
//! removed, replaced or truncated, and copies the missing bytes. `switch.rs` then makes the copy the log.
//!
//! | file | contents |
//! |---|---|
//! | `future_dir.rs` | writing the files of the copy |
//! | `switch.rs` | the last pass, which blocks appends, and the change of the log's location |

mod future_dir;
mod switch;

pub(crate) use switch::PreparedSwitch;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, mem};

use protocol_codec::{Offset, Uuid};
use thiserror::Error;

use self::future_dir::FutureDir;
use crate::files::names;
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES};
use crate::fs::{File, read_exact_at};
use crate::log::{Log, Maintenance};
use crate::log_segments::with_next_base;
use crate::log_state::lifecycle::Unwritable;
use crate::log_state::snapshot::LogSnapshot;
use crate::log_state::waiters::NotDurable;
use crate::partition_dir::location::{LogContext, Peer};
use crate::segment::{Segment, SegmentError};

/// Maximum size of one read or write.
pub(crate) const CHUNK_BYTES: u64 = 1 << 20;
/// The copy may be this far behind when appends are blocked.
const TAIL_BYTES: u64 = 256 << 10;
/// The limit if further passes do not halve the distance, because producers are nearly as fast as the copy.
const TAIL_BYTES_MAX: u64 = 32 << 20;

/// An error copying a log. The log itself is unchanged.
#[derive(Debug, Error)]
pub(crate) enum CopyError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error(transparent)]
    Read(#[from] SegmentError),
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// Changes whenever a log loses or rewrites records. Appends and rolls do not change it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LogVersion {
    truncations: u64,
    replacements: u64,
    first_base_offset: Offset,
}

/// The state of a log at the start of a pass.
#[derive(Debug, Default)]
struct Pass {
    version: LogVersion,
    list: Arc<Vec<Arc<Segment>>>,
    segments: Vec<SegmentCopy>,
}

/// One segment at the start of a pass, and the progress of its copy.
#[derive(Debug)]
struct SegmentCopy {
    segment: Arc<Segment>,
    truncations: u32,
    size: u64,
    end_offset: Offset,
    has_file: bool,
    /// Its index files are complete.
    is_sealed: bool,
    progress: Progress,
}

#[derive(Debug, Default)]
struct Progress {
    bytes: u64,
    is_created: bool,
    has_indexes: bool,
    /// The copy of the `.log` file. It stays open until it is fsynced, so that no write error is missed.
    unsynced: Option<Arc<dyn File>>,
}

/// The copy of one log.
#[derive(Debug)]
pub(crate) struct LogCopy {
    log: Arc<Log>,
    contexts: Vec<Arc<LogContext>>,
    /// Indexes into `contexts`.
    source: usize,
    destination: usize,
    future: FutureDir,
    pass: Pass,
    /// Index of the first segment that this pass has not completed.
    next: usize,
    /// The distance at the end of the previous pass.
    last_remaining: u64,
    peer: Option<Peer>,
}

impl SegmentCopy {
    fn is_complete(&self) -> bool {
        let Progress { bytes, is_created, has_indexes, unsynced } = &self.progress;
        let has_records = *is_created && *bytes == self.size && unsynced.is_none();
        !self.has_file || has_records && (*has_indexes || !self.is_sealed)
    }

    /// Copies up to `max_bytes`, and returns their number.
    fn advance(
        &mut self,
        log: &Log,
        future: &mut FutureDir,
        max_bytes: u64,
    ) -> Result<u64, CopyError> {
        let base_offset = self.segment.base_offset();
        let path = names::path(future.path(), base_offset, LOG_SUFFIX);
        let file = match self.progress.unsynced.clone() {
            Some(file) => file,
            None => future.open(&path, !self.progress.is_created)?,
        };
        self.progress.is_created = true;
        self.progress.unsynced = Some(Arc::clone(&file));
        let position = self.progress.bytes;
        let bytes = self.size.saturating_sub(position).min(max_bytes).min(CHUNK_BYTES);
        if bytes > 0 {
            let source = self.segment.file(log.fs())?;
            future.write(&*file, &path, position, bytes, |buffer| {
                read_exact_at(&*source, buffer, position).map_err(|e| self.segment.io_error(e))
            })?;
            self.progress.bytes += bytes;
        }
        if self.progress.bytes < self.size {
            return Ok(bytes);
        }
        future.sync_file(&*file, &path)?;
        self.progress.unsynced = None;
        if self.is_sealed {
            for suffix in SEGMENT_SUFFIXES.into_iter().filter(|suffix| *suffix != LOG_SUFFIX) {
                future.copy_file(log.fs(), &self.segment.path(suffix))?;
            }
            future.copy_modification_time(log.fs(), &self.segment.path(LOG_SUFFIX), &path);
            self.progress.has_indexes = true;
        }
        Ok(bytes)
    }
}

impl Pass {
    /// Captures the segments of `snapshot`. The caller has excluded other maintenance since it took the snapshot, so only the
    /// active segment can have changed.
    fn capture(snapshot: &LogSnapshot) -> Self {
        let list = Arc::clone(&snapshot.segments);
        let copy = |(segment, next_base): (&Arc<Segment>, Option<Offset>)| SegmentCopy {
            segment: Arc::clone(segment),
            truncations: segment.truncations(),
            size: if next_base.is_some() { segment.size() } else { snapshot.end.position },
            end_offset: next_base.unwrap_or(snapshot.end.offset),
            has_file: segment.has_file(),
            is_sealed: segment.base_offset() < snapshot.first_unsealed,
            progress: Progress::default(),
        };
        let segments = with_next_base(&list, 0).map(copy).collect();
        let version = LogVersion {
            truncations: snapshot.truncations,
            replacements: snapshot.replacements,
            first_base_offset: list.first().map_or(Offset::ZERO, |first| first.base_offset()),
        };
        Self { version, list, segments }
    }
}

impl LogCopy {
    /// Starts to copy `log` into the directory `path`, whose previous contents are deleted. `source` and `destination`
    /// are indexes into `contexts`.
    pub(crate) fn begin(
        log: &Arc<Log>,
        topic_id: Uuid,
        contexts: &[Arc<LogContext>],
        (source, destination): (usize, usize),
        path: &Path,
    ) -> Result<Self, CopyError> {
        // Even an empty log needs a source directory, because renaming it commits the move.
        let created = Maintenance::begin(log)?.create_files()?;
        created.map_err(|source| CopyError::Write { path: log.path().to_owned(), source })?;
        let context = contexts.get(destination).unwrap_or(log.context());
        Ok(Self {
            log: Arc::clone(log),
            contexts: contexts.to_vec(),
            source,
            destination,
            future: FutureDir::create(context, path, topic_id)?,
            pass: Pass::default(),
            next: 0,
            last_remaining: u64::MAX,
            peer: None,
        })
    }

    /// Copies up to `max_bytes` of records. Returns their number, and whether the copy is ready for the switch.
    pub(crate) fn advance(&mut self, max_bytes: u64) -> Result<(u64, bool), CopyError> {
        if self.is_pass_complete() || !Arc::ptr_eq(&self.pass.list, &self.log.segment_list()) {
            let pass = self.capture()?;
            self.start_pass(pass)?;
        }
        match self.copy_next(max_bytes) {
            Ok(bytes) => Ok((bytes, self.is_pass_complete() && self.is_near_end())),
            Err(error) => self.ignore_if_outdated(error).map(|()| (0, false)),
        }
    }

    /// Returns the size of the records that have been copied.
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.pass.segments.iter().map(|copy| copy.progress.bytes).sum()
    }

    /// Returns the end offset of the copy. Within a segment, it is interpolated from the number of bytes.
    pub(crate) fn end_offset(&self) -> Offset {
        let partial = self.pass.segments.iter().find(|copy| copy.progress.bytes < copy.size);
        let Some(copy) = partial else {
            return self.pass.segments.last().map_or(Offset::ZERO, |last| last.end_offset);
        };
        let base_offset = copy.segment.base_offset();
        let share = copy.progress.bytes as f64 / copy.size as f64;
        base_offset + ((copy.end_offset - base_offset) as f64 * share) as i64
    }

    fn capture(&self) -> Result<Pass, CopyError> {
        let maintenance = Maintenance::begin(&self.log)?;
        Ok(Pass::capture(&maintenance.snapshot()?))
    }

    /// Keeps the progress of the segments that have only grown, and deletes the copies of the others.
    fn start_pass(&mut self, mut pass: Pass) -> Result<(), CopyError> {
        let previous = mem::take(&mut self.pass.segments).into_iter();
        let mut previous: BTreeMap<Offset, SegmentCopy> =
            previous.map(|copy| (copy.segment.base_offset(), copy)).collect();
        for copy in &mut pass.segments {
            if let Entry::Occupied(old) = previous.entry(copy.segment.base_offset())
                && Arc::ptr_eq(&old.get().segment, &copy.segment)
                && old.get().truncations == copy.truncations
            {
                copy.progress = old.remove().progress;
            }
        }
        self.pass = pass;
        self.next = 0;
        self.skip_complete();
        previous.into_keys().try_for_each(|base_offset| self.future.remove_segment(base_offset))
    }

    fn copy_next(&mut self, max_bytes: u64) -> Result<u64, CopyError> {
        let Some(copy) = self.pass.segments.get_mut(self.next) else { return Ok(0) };
        let bytes = copy.advance(&self.log, &mut self.future, max_bytes)?;
        self.skip_complete();
        Ok(bytes)
    }

    fn complete_pass(&mut self) -> Result<(), CopyError> {
        while !self.is_pass_complete() {
            self.copy_next(CHUNK_BYTES)?;
        }
        Ok(())
    }

    fn skip_complete(&mut self) {
        while self.pass.segments.get(self.next).is_some_and(SegmentCopy::is_complete) {
            self.next += 1;
        }
    }

    fn is_pass_complete(&self) -> bool {
        self.next >= self.pass.segments.len()
    }

    /// Returns whether the rest is small enough to copy while appends are blocked. Call it once after each pass.
    fn is_near_end(&mut self) -> bool {
        let remaining = self.log.size().saturating_sub(self.copied_bytes());
        let is_stalled = remaining > mem::replace(&mut self.last_remaining, remaining) / 2;
        remaining <= TAIL_BYTES || is_stalled && remaining <= TAIL_BYTES_MAX
    }

    /// Returns `error`, unless it is a failed read of a file that the log has removed or truncated during this pass.
    fn ignore_if_outdated(&mut self, error: CopyError) -> Result<(), CopyError> {
        let CopyError::Read(_) = error else { return Err(error) };
        let pass = self.capture()?;
        if pass.version == self.pass.version { Err(error) } else { self.start_pass(pass) }
    }
}
