//! Opens a log whose durable data is damaged, so that other replicas can repair it.
//! See docs/internals/storage.md#repair.
//!
//! Both steps only prepare the files and the parameters of an ordinary recovery. If a crash interrupts one, the log
//! either fails to open again, or is a prefix of the old one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;

use super::leftovers::is_orphan;
use super::{OpenLogError, OpenLogParams, file_names, io_error, segment_bases};
use crate::delay::Delay;
use crate::files::damaged::{CUT_INFIX, JOURNAL_LOST_FILE};
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::{SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::files::{damaged, names};
use crate::fs::{Fs, OpenMode, remove_if_exists};
use crate::log::Log;
use crate::log_segments::with_next_base;
use crate::partition_dir::location::LogContext;
use crate::partition_dir::saved_tail::SavedTail;
use crate::producers;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;
use crate::segment::overlap::find_leftovers;
use crate::segment::{Segment, SegmentError};

impl OpenLogError {
    /// Returns whether files are damaged, as opposed to unreadable or in an unknown format.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Segment(SegmentError::Corrupt { .. })
                | Self::StartBeyondEnd { .. }
                | Self::DurableDataCorrupt { .. }
                | Self::NoSegments { .. }
                | Self::JournalLost { .. }
                | Self::Overlap { .. }
        )
    }
}

/// Creates an empty file for each sealed segment that is missing from the middle of the log in `dir`. The log then opens
/// with these segments marked as damaged. Returns whether there were any.
pub(crate) fn replace_lost_segments(fs: &dyn Fs, dir: &Path) -> Result<bool, OpenLogError> {
    let failed = io_error(dir);
    let bases = segment_bases(&file_names(fs, dir).map_err(failed)?);
    let checksums = SealedChecksums::read(fs, dir).unwrap_or_default();
    // Outdated checksums can list a segment that compaction has merged into the previous one.
    let is_unchanged = |base: &Offset| {
        let size = fs.metadata(&names::path(dir, *base, LOG_SUFFIX)).map(|found| found.len).ok();
        size == checksums.log_bytes(*base) || size == Some(0)
    };
    let is_lost = |base: &Offset| {
        let next = bases.binary_search(base).err().filter(|next| *next < bases.len());
        next.and_then(|next| bases.get(next.checked_sub(1)?)).is_some_and(is_unchanged)
    };
    let lost: Vec<Offset> = checksums.segments().filter(is_lost).collect();
    for base in &lost {
        let file = fs.open(&names::path(dir, *base, LOG_SUFFIX), OpenMode::Create);
        file.and_then(|file| file.sync_data()).map_err(failed)?;
    }
    fs.sync_dir(dir).map_err(failed)?;
    Ok(!lost.is_empty())
}

/// Opens the log of a backup, whose last segment may have been copied before the checkpoints. If it `is_last_copy`,
/// it may also lack or repeat the segments that a compaction has replaced during the backup.
pub(crate) fn open_copied(
    context: &Arc<LogContext>,
    open: &OpenLogParams,
    is_last_copy: bool,
) -> Result<Arc<Log>, OpenLogError> {
    let failed = io_error(&open.path);
    let names = file_names(&*context.fs, &open.path).map_err(failed)?;
    let bases = segment_bases(&names);
    if is_last_copy {
        for name in names.iter().filter(|it| *it == SEALED_CHECKSUMS_FILE || is_orphan(it, &bases))
        {
            context.fs.remove_file(&open.path.join(name)).map_err(failed)?;
        }
        remove_leftovers(context, &open.path).map_err(failed)?;
    }
    let recovery_point = open.recovery_point.min(*bases.last().unwrap_or(&Offset::MAX));
    let open = OpenLogParams { recovery_point, durable_end: Offset::ZERO, ..open.clone() };
    let (log, _) = super::open(Arc::clone(context), &open)?;
    tracing::warn!(
        partition = %open.topic_partition,
        "Opened a log that was copied while its broker ran: it ends at offset {}", log.log_end_offset()
    );
    Ok(log)
}

/// Opens the log although that loses durable records at its end. The removed bytes are set aside. If it
/// `is_last_copy`, no leader will send its records again, so it keeps its start offset and the segments after an overlap.
pub(crate) fn open_truncated(
    context: &Arc<LogContext>,
    open: &OpenLogParams,
    is_last_copy: bool,
) -> Result<Arc<Log>, OpenLogError> {
    let fs = &*context.fs;
    let failed = io_error(&open.path);
    if is_last_copy {
        remove_leftovers(context, &open.path).map_err(failed)?;
    }
    let before = file_names(fs, &open.path).map_err(failed)?;
    for name in [JOURNAL_LOST_FILE, INDEX_CHECKPOINT_FILE] {
        remove_if_exists(fs, &open.path.join(name)).map_err(failed)?;
    }
    for base in segment_bases(&before).into_iter().rev() {
        damaged::remove_bad_blocks(fs, &names::path(&open.path, base, LOG_SUFFIX))
            .map_err(failed)?;
        if base < open.recovery_point {
            break;
        }
    }
    let bases = remove_untrusted_tail(context, &open.path, &before)?;
    let mut params = OpenLogParams { durable_end: Offset::ZERO, ..open.clone() };
    if (open.log_start_offset > open.recovery_point && !is_last_copy) || bases.is_empty() {
        // The checkpoint may be the damaged file. A log without segments has lost its producer state, and gets it from
        // tiered storage only if it starts like a new replica. The leader sends its log start offset again.
        params.log_start_offset = Offset::ZERO;
    }
    let log = open_from_latest_point(context, params, &bases)?;
    set_aside_tails(fs, &open.path, &before).map_err(failed)?;
    Ok(log)
}

/// Lowers the recovery point until the log with the segments `bases` opens. Recovery truncates only after that point, and
/// reads the whole log from there on.
fn open_from_latest_point(
    context: &Arc<LogContext>,
    mut open: OpenLogParams,
    bases: &[Offset],
) -> Result<Arc<Log>, OpenLogError> {
    for limit in bases.iter().rev().take(2) {
        open.recovery_point = open.recovery_point.min(*limit);
        match super::open(Arc::clone(context), &open) {
            Err(error) if error.is_damage() => {}
            opened => return Ok(opened?.0),
        }
    }
    for base in bases {
        let path = names::path(&open.path, *base, LOG_SUFFIX);
        damaged::remove_bad_blocks(&*context.fs, &path).map_err(io_error(&path))?;
    }
    open.recovery_point = Offset::ZERO;
    Ok(super::open(Arc::clone(context), &open)?.0)
}

/// Returns the index of the first sealed segment that has lost batches, unless a producer snapshot has the state after
/// it. Recovery would otherwise replay the log across the gap, and miss sequence numbers and transaction markers.
pub(crate) fn first_lost_state(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
    checksums: &SealedChecksums,
) -> Option<usize> {
    with_next_base(segments, 0).position(|(segment, next_base)| {
        checksums.log_bytes(segment.base_offset()) > Some(segment.size())
            && next_base.is_some_and(|next| !producers::has_snapshot(fs, dir, next))
    })
}

/// Returns the index of the first sealed segment that extends into the next one, as after two copies into one directory.
pub(super) fn first_overlap(
    fs: &dyn Fs,
    segments: &[Arc<Segment>],
    checksums: &SealedChecksums,
) -> Option<usize> {
    leftover_indexes(fs, segments, checksums).first().map(|index| index - 1)
}

fn leftover_indexes(
    fs: &dyn Fs,
    segments: &[Arc<Segment>],
    checksums: &SealedChecksums,
) -> Vec<usize> {
    let bases: Vec<Offset> = segments.iter().map(|segment| segment.base_offset()).collect();
    let Ok(indexes) = find_leftovers(&bases, checksums, |index, offset| {
        let found = segments[index].find_offset(fs, offset, segments[index].size());
        Ok::<_, !>(matches!(found, Ok(Some(_))))
    });
    indexes
}

/// Removes the segments in `dir` that start inside their predecessor, and saves their records.
fn remove_leftovers(context: &LogContext, dir: &Path) -> io::Result<()> {
    let fs = &*context.fs;
    let checksums = SealedChecksums::read(fs, dir).unwrap_or_default();
    let segments = existing_segments(context, dir, &segment_bases(&file_names(fs, dir)?))?;
    for index in leftover_indexes(fs, &segments, &checksums) {
        let path = segments[index].path(LOG_SUFFIX);
        tracing::warn!(path = %path.display(), "Setting aside a segment that starts inside the previous one");
        SavedTail::unlimited().move_segment(fs, &path)?;
    }
    fs.sync_dir(dir)
}

fn existing_segments(
    context: &LogContext,
    dir: &Path,
    bases: &[Offset],
) -> io::Result<Vec<Arc<Segment>>> {
    let segment_dir = context.segment_dir(&Arc::from(dir));
    let existing = |base| Segment::existing(&*context.fs, Arc::clone(&segment_dir), base);
    bases.iter().map(|base| existing(*base).map(Arc::new)).collect()
}

/// Removes the records that recovery would accept although they follow damaged ones. `names` are the files in `dir`.
/// Returns the base offsets of the remaining segments.
fn remove_untrusted_tail(
    context: &LogContext,
    dir: &Path,
    names: &[String],
) -> Result<Vec<Offset>, OpenLogError> {
    let mut bases = segment_bases(names);
    let fs = &*context.fs;
    let failed = io_error(dir);
    let mut segments = existing_segments(context, dir, &bases).map_err(failed)?;
    let checksums = SealedChecksums::read(fs, dir).unwrap_or_default();
    let size_of = |index: usize| segments.get(index).map(|segment| segment.size());
    let lost = checksums.find_lost_segment(names, &bases, Offset::ZERO, size_of);
    let before_lost = lost.and_then(|lost| bases.binary_search(&lost.previous).ok());
    let before_overlap = first_overlap(fs, &segments, &checksums);
    let last_trusted =
        [first_lost_state(fs, dir, &segments, &checksums), before_lost, before_overlap];
    if let Some(short) = last_trusted.into_iter().flatten().min() {
        bases.truncate(short + 1);
        for later in segments.drain(short + 1..).rev() {
            SavedTail::unlimited()
                .move_file(fs, &later.path(LOG_SUFFIX), later.size())
                .map_err(failed)?;
        }
        fs.sync_dir(dir).map_err(failed)?;
    }
    if let Some(last) = segments.last() {
        // The gaps of a segment that matches its checksum are those of compaction.
        let is_intact = last.matches_checksum(fs, &checksums, LOG_SUFFIX, &|_| true) == Some(true);
        let truncated = if is_intact { Ok(()) } else { truncate_at_gap(fs, last) };
        last.retire(Delay::NONE);
        truncated?;
    }
    Ok(bases)
}

/// Returns the position of the first batch after a gap for which `matches(previous_end, end)` is true.
/// Recovery accepts such a batch, although its base offset has no checksum.
pub(crate) fn find_gap(
    fs: &dyn Fs,
    segment: &Segment,
    matches: impl Fn(Offset, Offset) -> bool,
) -> Result<Option<u64>, SegmentError> {
    let mut scan = segment.scan_in_bulk(fs, 0)?;
    let mut expected = segment.base_offset().0;
    loop {
        match scan.next() {
            Ok(Some(batch))
                if batch.header.base_offset > expected
                    && matches(Offset(expected), Offset(batch.header.next_offset())) =>
            {
                return Ok(Some(batch.position));
            }
            Ok(Some(batch)) => expected = batch.header.next_offset(),
            Ok(None) | Err(SegmentError::Corrupt { .. }) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

fn truncate_at_gap(fs: &dyn Fs, segment: &Segment) -> Result<(), SegmentError> {
    let Some(position) = find_gap(fs, segment, |_, _| true)? else { return Ok(()) };
    let file = segment.file(fs)?;
    SavedTail::unlimited()
        .copy(fs, &segment.path(LOG_SUFFIX), &*file, position, segment.size())
        .and_then(|()| file.set_len(position))
        .and_then(|()| file.sync_data())
        .map_err(|error| segment.io_error(error))
}

/// Sets aside the files of truncated bytes that are not among the sorted names `before`.
fn set_aside_tails(fs: &dyn Fs, dir: &Path, before: &[String]) -> io::Result<()> {
    for entry in fs.list(dir)? {
        if entry.name.contains(CUT_INFIX) && before.binary_search(&entry.name).is_err() {
            damaged::set_aside(fs, &dir.join(&entry.name))?;
        }
    }
    fs.sync_dir(dir)
}
