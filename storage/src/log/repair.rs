//! Repairs the segments of an open log in place. See docs/internals/repair.md.
//!
//! Replicas have the same bytes for the same offset and leader epoch, so any of them can supply a damaged batch. A repair
//! removes no record, and changes neither the offsets nor the producer state of the log.
//!
//! Invariants:
//!
//! - A replicated log does not serve, compact or upload a part that is known to be damaged.
//! - A segment stays damaged until an inspection finds all of it intact, and has rebuilt its indexes.
//!
//! | file | contents |
//! |---|---|
//! | `check.rs` | verifying batches, for inspections, the scrubber and reads |
//! | `patch.rs` | overwriting damaged bytes with the batches of another replica |
//! | `rebuild.rs` | rebuilding indexes and leader epochs from the batches |
//! | `unopened.rs` | patching a log that has failed to open, and reading its intact batches |

mod check;
mod patch;
mod rebuild;
pub(crate) mod unopened;

use std::io;
use std::sync::Arc;

use protocol_codec::Offset;
use thiserror::Error;

use super::read::with_next_base;
use super::{Log, Unwritable};
use crate::clock_reading::ClockReading;
use crate::files::damaged;
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES, TXN_INDEX_SUFFIX};
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums, checksum_file};
use crate::segment::health::{Damage, DamageKind};
use crate::segment::{Segment, SegmentError};

/// The files that [`Log::inspect`] has found to be repaired, or has rebuilt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repaired {
    /// The number of damaged segments that are intact again.
    pub segments: u64,
    /// The number of other segments whose indexes or leader epochs were rebuilt.
    pub indexes: u64,
}

/// An error that postpones a repair.
#[derive(Debug, Error)]
pub enum RepairLogError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Retention(#[from] super::retention::RetentionError),
    #[error("cannot write the repaired files: {0}")]
    Io(#[from] io::Error),
    #[error("the disk is full or does not respond")]
    DiskUnavailable,
}

impl Log {
    /// Returns whether another replica may have to repair this log, because a segment is damaged or suspect.
    pub fn is_under_repair(&self) -> bool {
        self.view().is_replicated
            && self.segments.load().iter().any(|it| it.is_damaged() || it.is_suspect())
    }

    /// Returns the offset from which each damaged segment needs batches for [`crate::LogJob::patch`].
    pub fn damaged_offsets(&self) -> Vec<Offset> {
        self.segments.load().iter().filter_map(|it| Some(it.damage()?.next.1)).collect()
    }

    /// Returns the damage that reads must not pass. Nothing would repair a sole replica, so it serves what it can read.
    #[inline]
    pub(super) fn blocking_damage(&self, segment: &Segment) -> Option<Damage> {
        let damage = if segment.is_damaged() { segment.damage() } else { None };
        damage.filter(|damage| damage.has_bad_block || self.view().is_replicated)
    }

    /// Requests an inspection of the segments that have records from `start` to `end`, which is exclusive.
    pub fn suspect(&self, start: Offset, end: Offset) {
        for (segment, next_base) in with_next_base(&self.segments.load(), 0) {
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
    pub fn inspect(self: &Arc<Self>) -> Result<Repaired, RepairLogError> {
        let mut repaired = Repaired::default();
        for segment in self.segment_list().iter().filter(|segment| segment.is_suspect()) {
            self.inspect_segment(segment, &mut repaired)?;
        }
        Ok(repaired)
    }

    fn inspect_segment(
        self: &Arc<Self>,
        segment: &Arc<Segment>,
        repaired: &mut Repaired,
    ) -> Result<(), RepairLogError> {
        if !segment.has_file() {
            segment.set_damage(None);
            return Ok(());
        }
        if self.view().is_replicated {
            self.in_repair_job(segment, |log, segment| log.restore_length(segment))?;
        }
        let truncations = segment.truncations();
        let checksums = SealedChecksums::read(self.fs(), self.path()).unwrap_or_default();
        let matches = |suffix: &str| {
            let recorded = recorded_checksum(&checksums, segment, suffix)?;
            Some(checksum_file(self.fs(), &segment.path(suffix)).is_ok_and(|it| it == recorded))
        };
        let log_matches = matches(LOG_SUFFIX);
        let recorded_bytes = checksums.log_bytes(segment.base_offset());
        let damage = self.find_damage(segment, recorded_bytes, log_matches == Some(false));
        // Wait for a compaction or a truncation that has changed the files, but not yet the segment list.
        drop(self.maintenance_lock.lock());
        if segment.truncations() != truncations || self.position_of_segment(segment).is_none() {
            segment.request_inspection();
            return Ok(());
        }
        match damage? {
            // Compaction under an earlier config, or by Kafka, leaves gaps too. The segment is inspected again.
            Some(Damage { kind: DamageKind::Gap, reason, .. }) if log_matches != Some(false) => {
                tracing::warn!(%segment, reason, "Treating a log with a gap as compacted");
                self.mark_compacted();
            }
            // Without a checksum, only another replica could show that the batch is wrong.
            Some(Damage { kind: DamageKind::Epoch, .. })
                if log_matches.unwrap_or(!self.view().is_replicated) =>
            {
                self.in_repair_job(segment, |log, segment| log.accept_epochs(segment))?;
                repaired.indexes += 1;
            }
            Some(damage) => self.record_damage(segment, damage),
            None => {
                let was_damaged = segment.is_damaged();
                let has_wrong_index = SEGMENT_SUFFIXES
                    .into_iter()
                    .any(|suffix| suffix != LOG_SUFFIX && matches(suffix) == Some(false));
                if was_damaged || has_wrong_index || log_matches != Some(true) {
                    self.in_repair_job(segment, |log, segment| log.rebuild_indexes(segment))?;
                    self.report_repair(segment, was_damaged, repaired);
                }
                segment.set_damage(None);
            }
        }
        Ok(())
    }

    fn record_damage(&self, segment: &Segment, damage: Damage) {
        tracing::error!(
            partition = %self.topic_partition, first_offset = damage.offsets.start.0,
            end_offset = damage.offsets.end.0, "A segment is damaged: {}", damage.to_error(segment)
        );
        segment.set_damage(Some(damage));
    }

    fn report_repair(&self, segment: &Segment, was_damaged: bool, repaired: &mut Repaired) {
        let partition = &self.topic_partition;
        let files = SEGMENT_SUFFIXES.map(|suffix| segment.path(suffix));
        self.dir().sealed().retain_corrupt(|file| !files.iter().any(|it| it == file));
        if was_damaged {
            repaired.segments += 1;
            tracing::warn!(%partition, %segment, "Repaired a damaged segment");
        } else {
            repaired.indexes += 1;
            tracing::warn!(%partition, %segment, "Repaired the indexes of a segment");
        }
    }

    /// Runs `job` under the maintenance lock, unless the segment has left the log.
    fn in_repair_job(
        self: &Arc<Self>,
        segment: &Arc<Segment>,
        job: impl FnOnce(&Arc<Self>, &Arc<Segment>) -> Result<(), RepairLogError> + Send + 'static,
    ) -> Result<(), RepairLogError> {
        let segment = Arc::clone(segment);
        let result = self.run_job(move |log| {
            let _maintenance = log.maintenance_lock.lock();
            drop(log.lock_to_write()?);
            if log.position_of_segment(&segment).is_some() { job(&log, &segment) } else { Ok(()) }
        });
        result.unwrap_or(Err(RepairLogError::DiskUnavailable))
    }

    fn position_of_segment(&self, segment: &Arc<Segment>) -> Option<usize> {
        self.segments.load().iter().position(|other| Arc::ptr_eq(other, segment))
    }

    /// Takes the log directory offline if `result` is the error of a failed disk.
    fn check_write<T>(&self, result: io::Result<T>) -> Result<T, RepairLogError> {
        let operation = format!("repair of {}", self.topic_partition);
        Ok(result.inspect_err(|error| self.dir().handle_write_error(error, &operation))?)
    }
}

impl super::job::LogJob<'_> {
    /// Deletes the files that were set aside at least `retention_ms` ago. Returns whether any remain. Call it only while
    /// the replica needs no repair.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the log is not writable.
    pub fn expire_set_aside(
        &self,
        now: ClockReading,
        retention_ms: i64,
    ) -> Result<bool, RepairLogError> {
        let _maintenance = self.maintenance_lock.lock();
        drop(self.lock_to_write()?);
        self.dir().sealed().retain_corrupt(|file| self.fs().exists(file).unwrap_or(true));
        Ok(damaged::expire(self.fs(), self.path(), &damaged::is_set_aside, now, retention_ms)?)
    }
}

pub(super) fn recorded_checksum(
    checksums: &SealedChecksums,
    segment: &Segment,
    suffix: &str,
) -> Option<FileChecksum> {
    checksums.get(&format!("{:020}{suffix}", segment.base_offset()))
}

/// Marks the sealed segments of a log that is being opened whose files are missing or have the wrong size. `names` are
/// the sorted names in its directory.
pub(super) fn compare_with_checksums(
    segments: &[Arc<Segment>],
    checksums: &SealedChecksums,
    names: &[String],
) {
    for (segment, next_base) in with_next_base(segments, 0) {
        // Recovery has already dealt with the corruption that it found.
        segment.set_damage(None);
        let recorded = recorded_checksum(checksums, segment, LOG_SUFFIX);
        let Some((recorded, next_base)) = recorded.zip(next_base) else { continue };
        segment.expect_aborted(recorded_checksum(checksums, segment, TXN_INDEX_SUFFIX));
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
