//! Repairs the segments of an open log in place. See docs/internals/storage.md#repair.
//!
//! Replicas have the same bytes for the same offset and leader epoch, so any of them can supply a damaged batch. A repair
//! removes no record, and changes neither the offsets nor the producer state of the log.
//!
//! Invariants:
//!
//! - No log serves or uploads a part that is known to be damaged, and a replicated log does not compact it.
//! - A segment stays damaged until an inspection finds all of it intact, and has rebuilt its indexes.
//!
//! | file | contents |
//! |---|---|
//! | `check.rs` | verifying batches, for inspections, the scrubber and other replicas |
//! | `patch.rs` | overwriting damaged bytes with the batches of another replica |

mod check;
pub(crate) mod patch;

pub use check::{read_checked, read_for_patch};
pub(crate) use check::{scrub_batches, scrub_unsealed};
pub use patch::patch;

use std::sync::Arc;

use protocol_codec::Offset;

use crate::clock_reading::ClockReading;
use crate::delay::Delay;
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::files::sealed_checksums::SealedChecksums;
use crate::files::{damaged, names};
use crate::log::{Log, LogJob, Maintenance};
use crate::log_segments::with_next_base;
use crate::producers;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment::health::{Damage, DamageKind};
use crate::segment::{Segment, SegmentError};
use crate::segment_change::{ChangeError, Deletion, SegmentChange, SegmentRepair, StateChange};

/// The files that [`inspect`] has found to be repaired, or has rebuilt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repaired {
    /// The number of damaged segments that are intact again.
    pub segments: u64,
    /// The number of other segments whose indexes or leader epochs were rebuilt.
    pub indexes: u64,
}

/// Returns whether another replica may have to repair this log, because a segment is damaged or suspect.
pub fn is_under_repair(log: &Log) -> bool {
    log.view().is_replicated
        && log.segment_list().iter().any(|it| it.is_damaged() || it.is_suspect())
}

/// Returns the offset from which each damaged segment needs batches for [`patch()`].
pub fn damaged_offsets(log: &Log) -> Vec<Offset> {
    log.segment_list().iter().filter_map(|it| Some(it.damage()?.next.1)).collect()
}

/// Requests an inspection of the segments that have records from `start` to `end`, which is exclusive.
pub fn suspect(log: &Log, start: Offset, end: Offset) {
    for (segment, next_base) in with_next_base(&log.segment_list(), 0) {
        if segment.base_offset() < end && next_base.is_none_or(|next| next > start) {
            segment.suspect();
        }
    }
}

/// Reads each suspect segment completely. It records the first damaged range of the segment, or else rebuilds the
/// indexes that may be wrong. This blocks, and must not be called from a job.
///
/// # Errors
/// Fails on an I/O error, or if the log is not writable. The remaining segments stay suspect.
pub fn inspect(log: &Arc<Log>) -> Result<Repaired, ChangeError> {
    let mut repaired = Repaired::default();
    for segment in log.segment_list().iter().filter(|segment| segment.is_suspect()) {
        inspect_segment(log, segment, &mut repaired)?;
    }
    Ok(repaired)
}

fn inspect_segment(
    log: &Arc<Log>,
    segment: &Arc<Segment>,
    repaired: &mut Repaired,
) -> Result<(), ChangeError> {
    if !segment.has_file() {
        segment.set_damage(None);
        return Ok(());
    }
    if log.view().is_replicated {
        in_repair_job(log, segment, |_, maintenance, segment| {
            maintenance
                .apply(SegmentChange::Repair(segment, SegmentRepair::RestoreLength))
                .map(drop)
        })?;
    }
    let truncations = segment.truncations();
    let checksums = SealedChecksums::read(log.fs(), log.path()).unwrap_or_default();
    let matches = |suffix| segment.matches_checksum(log.fs(), &checksums, suffix, &|_| true);
    let log_matches = matches(LOG_SUFFIX);
    let recorded_bytes = checksums.log_bytes(segment.base_offset());
    let damage = check::find_damage(log, segment, recorded_bytes, log_matches == Some(false));
    Maintenance::wait_for_running(log);
    if segment.truncations() != truncations || !contains(log, segment) {
        segment.request_inspection();
        return Ok(());
    }
    match damage? {
        // Compaction under an earlier config, or by Kafka, leaves gaps too. The segment is inspected again.
        Some(Damage { kind: DamageKind::Gap, reason, .. }) if log_matches != Some(false) => {
            tracing::warn!(%segment, reason, "Treating a log with a gap as compacted");
            log.mark_compacted();
        }
        Some(Damage { kind: DamageKind::Epoch, positions, .. })
            if !log.view().is_replicated
                && log_matches != Some(true)
                && let Some(epoch) = patch::unflipped_epoch(log, segment, positions.start)? =>
        {
            in_repair_job(log, segment, move |_, maintenance, segment| {
                patch::restore_epoch(maintenance, segment, positions.start, epoch)
            })?;
            repaired.segments += 1;
        }
        // Without a checksum, only another replica could show that the batch is wrong.
        Some(Damage { kind: DamageKind::Epoch, .. })
            if log_matches.unwrap_or(!log.view().is_replicated) =>
        {
            in_repair_job(log, segment, patch::accept_epochs)?;
            repaired.indexes += 1;
        }
        Some(damage) => record_damage(log, segment, damage),
        None => {
            let was_damaged = segment.is_damaged();
            let has_wrong_index = SEGMENT_SUFFIXES
                .into_iter()
                .any(|suffix| suffix != LOG_SUFFIX && matches(suffix) == Some(false));
            if was_damaged || has_wrong_index || log_matches != Some(true) {
                in_repair_job(log, segment, |_, maintenance, segment| {
                    maintenance
                        .apply(SegmentChange::Repair(segment, SegmentRepair::Reindex))
                        .map(drop)
                })?;
                report_repair(log, segment, was_damaged, repaired);
            }
            segment.set_damage(None);
        }
    }
    Ok(())
}

fn record_damage(log: &Log, segment: &Segment, damage: Damage) {
    tracing::error!(
        partition = %log.topic_partition(), first_offset = damage.offsets.start.0,
        end_offset = damage.offsets.end.0, "A segment is damaged: {}", damage.to_error(segment)
    );
    segment.set_damage(Some(damage));
}

fn report_repair(log: &Log, segment: &Segment, was_damaged: bool, repaired: &mut Repaired) {
    let partition = log.topic_partition();
    let files = SEGMENT_SUFFIXES.map(|suffix| segment.path(suffix));
    log.dir().sealed().retain_corrupt(|file| !files.iter().any(|it| it == file));
    if was_damaged {
        repaired.segments += 1;
        tracing::warn!(%partition, %segment, "Repaired a damaged segment");
    } else {
        repaired.indexes += 1;
        tracing::warn!(%partition, %segment, "Repaired the indexes of a segment");
    }
}

/// Runs `job` as a job of the log directory, unless the segment has left the log.
fn in_repair_job(
    log: &Arc<Log>,
    segment: &Arc<Segment>,
    job: impl FnOnce(&Log, &Maintenance<'_>, &Arc<Segment>) -> Result<(), ChangeError> + Send + 'static,
) -> Result<(), ChangeError> {
    let segment = Arc::clone(segment);
    let result = log.run_job(move |log| {
        let maintenance = Maintenance::begin(&log)?;
        if contains(&log, &segment) { job(&log, &maintenance, &segment) } else { Ok(()) }
    });
    result.unwrap_or(Err(ChangeError::DiskUnavailable))
}

fn contains(log: &Log, segment: &Arc<Segment>) -> bool {
    log.segment_list().iter().any(|other| Arc::ptr_eq(other, segment))
}

/// Returns the end offset of the first segment if its file was lost, and nothing of it has been repaired.
pub fn lost_start_end(log: &Log) -> Option<Offset> {
    let segments = log.segment_list();
    let [first, next, ..] = &segments[..] else { return None };
    (first.size() == 0 && first.is_damaged()).then(|| next.base_offset())
}

/// Advances the log start offset to `end`, if that is still the result of [`lost_start_end`].
///
/// # Errors
/// Fails on an I/O error, or if the log is not writable.
pub fn delete_lost_start(log: LogJob<'_>, end: Offset) -> Result<(), ChangeError> {
    let maintenance = Maintenance::begin(&log)?;
    let first = log.segment_list().first().cloned();
    let segments = Vec::from_iter(first.filter(|_| lost_start_end(&log) == Some(end)));
    let deletion =
        Deletion { segments, end_offset: end, remote_end: None, delay: Delay::new(0, 0) };
    maintenance.apply(SegmentChange::Delete(&deletion)).map(drop)
}

/// Deletes the files that were set aside at least `retention_ms` ago. Returns whether any remain. Call it only while
/// the replica needs no repair.
///
/// # Errors
/// Fails on an I/O error, or if the log is not writable.
pub fn expire_set_aside(
    log: LogJob<'_>,
    now: ClockReading,
    retention_ms: i64,
) -> Result<bool, ChangeError> {
    let _maintenance = Maintenance::begin(&log)?;
    log.dir().sealed().retain_corrupt(|file| log.fs().exists(file).unwrap_or(true));
    let expired = damaged::expire(log.fs(), log.path(), &damaged::is_set_aside, now, retention_ms);
    Ok(expired.map_err(|source| SegmentError::Io { path: log.path().to_owned(), source })?)
}

/// Deletes the snapshot at `offset` if it is corrupt. It is rebuilt when it is needed.
pub(crate) fn scrub_snapshot(log: &Log, offset: Offset) {
    let path = names::path(log.path(), offset, SNAPSHOT_SUFFIX);
    if !producers::is_corrupt(log.fs(), &path) {
        return;
    }
    let Ok(maintenance) = Maintenance::begin(log) else { return };
    if let Ok(true) =
        maintenance.apply(SegmentChange::State(StateChange::RemoveCorruptSnapshot(offset)))
    {
        tracing::warn!(path = %path.display(), "The scrubber is deleting a corrupt producer snapshot");
    }
}

/// Returns the segments entirely below the recovery point, oldest first, each with the next base offset.
pub(crate) fn sealed_segments(log: &Log) -> Vec<(Arc<Segment>, Offset)> {
    let segments = log.segment_list();
    let recovery_point = log.recovery_point();
    with_next_base(&segments, 0)
        .filter_map(|(segment, next)| Some((Arc::clone(segment), next?)))
        .filter(|(_, next)| *next <= recovery_point)
        .collect()
}

/// Returns whether this exact segment is still in the log and sealed.
pub(crate) fn is_sealed(log: &Log, segment: &Arc<Segment>) -> bool {
    log.await_switch();
    sealed_segments(log).iter().any(|(sealed, _)| Arc::ptr_eq(sealed, segment))
}

/// Marks the sealed segments of a log that is being opened whose files are missing or have the wrong size. `names` are
/// the sorted names in its directory.
pub(crate) fn compare_with_checksums(
    segments: &[Arc<Segment>],
    checksums: &SealedChecksums,
    names: &[String],
) {
    for (segment, next_base) in with_next_base(segments, 0) {
        // Recovery has already dealt with the corruption that it found.
        segment.set_damage(None);
        let recorded = segment.recorded_checksum(checksums, LOG_SUFFIX);
        let Some((recorded, next_base)) = recorded.zip(next_base) else { continue };
        segment.expect_aborted(segment.recorded_checksum(checksums, TXN_INDEX_SUFFIX));
        if let Some(times) = segment.recorded_checksum(checksums, TIME_INDEX_SUFFIX) {
            segment.expect_time_index(times.bytes);
        }
        let lacks_file = SEGMENT_SUFFIXES.into_iter().any(|suffix| {
            let name = format!("{:020}{suffix}", segment.base_offset());
            checksums.get(&name).is_some() && names.binary_search(&name).is_err()
        });
        if recorded.bytes != segment.size() {
            let offsets = segment.base_offset()..next_base;
            segment.set_damage(Some(Damage::unlocated(recorded.bytes, offsets)));
            segment.request_inspection();
        } else if lacks_file {
            segment.request_inspection();
        }
    }
}
