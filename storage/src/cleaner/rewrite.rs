//! The second pass of a cleaning: rewrites each group of segments with only the retained records.

use std::sync::Arc;

use protocol_codec::Offset;

use super::filter::{BatchFilter, FilterRules, Retained};
use super::offsets::OffsetCheck;
use super::run::{CleanError, CompactionRun, CompactionState, DECOMPRESSED_BYTES_MAX};
use crate::cleaner::log_summary;
use crate::delay::Delay;
use crate::files::names::CLEANED_SUFFIX;
use crate::fs::read_exact_at;
use crate::log::Maintenance;
use crate::segment::Segment;
use crate::segment::cleaned::CleanedSegment;
use crate::segment_change::{ChangeError, Replacement, SegmentChange};

/// Disk space that must remain free in addition to the new segment.
pub(crate) const SPACE_RESERVE_BYTES: u64 = 16 << 20;

impl CompactionRun<'_> {
    /// Writes the retained records of a group to one new segment and swaps it into the log. A single segment that is
    /// fully retained is not rewritten.
    pub(super) fn clean_group(
        &self,
        work: &mut CompactionState,
        group: &[Arc<Segment>],
    ) -> Result<(), CleanError> {
        let Some(first) = group.first() else { return Ok(()) };
        if group.len() == 1 && self.is_fully_retained(work, first) {
            return Ok(());
        }
        self.check_space(group)?;
        let interval = u64::try_from(work.config.index_interval_bytes).unwrap_or(0);
        let fs = self.log.fs();
        let dir = Arc::from(self.log.path());
        let original = (group.len() == 1).then_some(&**first);
        let mut cleaned = CleanedSegment::new(dir, first.base_offset(), interval, original);
        if group.len() > 1 {
            cleaned.create_file(fs)?;
        }
        let copied = group
            .iter()
            .try_for_each(|segment| self.copy(work, segment, &mut cleaned))
            .and_then(|()| self.finish(work, &mut cleaned));
        match copied {
            Err(error) => {
                self.discard(&cleaned)?;
                return Err(error);
            }
            Ok(()) if cleaned.is_unchanged() => {
                tracing::debug!(log = %self.log.topic_partition(), %first, "Segment is unchanged by cleaning");
                return Ok(());
            }
            Ok(()) => {}
        }
        work.stats.bytes_written += cleaned.size();
        tracing::info!(
            log = %self.log.topic_partition(), segments = group.len(), %first,
            bytes = cleaned.size(), "Swapping in a cleaned segment"
        );
        let delay = Delay::new(self.now.wall_ms, work.config.file_delete_delay_ms);
        let replacement =
            Replacement { old: group, cleaned: &cleaned, truncations: work.truncations, delay };
        let maintenance = Maintenance::begin(self.log).map_err(ChangeError::from)?;
        if maintenance.apply(SegmentChange::Replace(replacement))? {
            Ok(())
        } else {
            Err(CleanError::Aborted)
        }
    }

    fn finish(
        &self,
        work: &mut CompactionState,
        cleaned: &mut CleanedSegment,
    ) -> Result<(), CleanError> {
        if cleaned.is_unchanged() {
            return Ok(());
        }
        cleaned.finish(self.log.fs())?;
        self.prepare_replace(work)
    }

    fn discard(&self, cleaned: &CleanedSegment) -> Result<(), CleanError> {
        Ok(cleaned.remove(self.log.fs(), &[CLEANED_SUFFIX])?)
    }

    fn check_space(&self, group: &[Arc<Segment>]) -> Result<(), CleanError> {
        let bytes: u64 = group.iter().map(|segment| segment.size()).sum();
        let needed = bytes.saturating_add(SPACE_RESERVE_BYTES);
        let space = self.log.fs().space(self.log.path())?;
        if space.usable < needed { Err(CleanError::NoSpace { needed: bytes }) } else { Ok(()) }
    }

    /// Ensures that no data before the end of the cleaned range is recovered or replayed from now on.
    fn prepare_replace(&self, work: &mut CompactionState) -> Result<(), CleanError> {
        if !work.may_replace {
            if let Some((next, before)) = work.segments.split_last() {
                log_summary::persist_producer_snapshot(self.log, before, next)?;
            }
            work.may_replace = (self.before_replacing)(self.range.first_uncleanable_offset);
        }
        if work.may_replace { Ok(()) } else { Err(CleanError::Offline) }
    }

    /// Starts the cleaned segment, if not started yet, by copying the unchanged prefix of `segment`.
    fn start_writing(
        &self,
        cleaned: &mut CleanedSegment,
        segment: &Segment,
    ) -> Result<(), CleanError> {
        if cleaned.has_file() {
            return Ok(());
        }
        let fs = self.log.fs();
        cleaned.create_file(fs)?;
        let file = segment.file(fs)?;
        let chunk_bytes = self.buffer_bytes() as u64;
        let mut buffer = vec![0; cleaned.unwritten().min(chunk_bytes) as usize];
        while cleaned.unwritten() > 0 {
            let bytes = cleaned.unwritten().min(chunk_bytes) as usize;
            let bytes = &mut buffer[..bytes];
            let read = read_exact_at(&*file, bytes, cleaned.written());
            read.map_err(|error| segment.io_error(error))?;
            cleaned.append(bytes)?;
            // Count the bytes twice: they were read and written.
            self.throttle_or_abort(2 * bytes.len() as u64)?;
        }
        Ok(())
    }

    fn copy(
        &self,
        work: &mut CompactionState,
        segment: &Segment,
        cleaned: &mut CleanedSegment,
    ) -> Result<(), CleanError> {
        if self.is_fully_discarded(work, segment) {
            return self.start_writing(cleaned, segment);
        }
        let rules = FilterRules {
            map: &work.map,
            last_records: &work.last_records,
            high_watermark: self.log.high_watermark(),
            replicas_in_sync: self.log.view().are_replicas_in_sync,
            delete_retention_ms: work.config.delete_retention_ms,
            now: self.now,
            decompressed_bytes_max: DECOMPRESSED_BYTES_MAX,
        };
        let mut scan = self.scan(segment, 0)?;
        let mut offsets = OffsetCheck::new(&work.segments, segment);
        while let Some(at) = scan.next()? {
            offsets.add(&at)?;
            let header = at.header;
            let transactions = &mut work.transactions;
            let pending = &mut cleaned.pending;
            let result = if rules.are_superseded(&header) {
                let result = BatchFilter::filter_superseded(&header, &rules, transactions, pending);
                if result.retained == Retained::Whole {
                    cleaned.keep(&header.to_bytes());
                }
                result
            } else {
                // This verifies the CRC. A rewritten batch gets a new one, which would hide existing corruption.
                let batch = scan.read(&at)?;
                let filtered = work.filter.filter(&batch, &rules, transactions, pending);
                let result = filtered.map_err(|error| segment.corrupt(at.position, error))?;
                if result.retained == Retained::Whole {
                    cleaned.keep(batch.bytes());
                }
                result
            };
            self.throttle_or_abort(scan.take_bytes_read())?;
            work.stats.bytes_read += header.size() as u64;
            work.stats.records_read += result.records_read;
            work.stats.records_kept += result.records_kept;
            work.stats.keyless_records += result.keyless;
            if let Some(aborted) = result.aborted {
                cleaned.add_aborted(&aborted);
            }
            let retained = match result.retained {
                Retained::Whole => Some(header),
                Retained::Rewritten(new) => Some(new),
                Retained::Nothing => None,
            };
            if result.retained != Retained::Whole {
                self.start_writing(cleaned, segment)?;
                if rules.is_past_horizon(&header) {
                    cleaned.removal_offset = Some(Offset(header.next_offset()));
                }
            }
            if retained.is_some_and(|retained| !cleaned.index_batch(&retained)) {
                let reason = "the offset is too far from the base offset of its segment";
                return Err(segment.corrupt(at.position, reason).into());
            }
            self.write_if_full(cleaned)?;
        }
        if !cleaned.is_unchanged() {
            offsets.finish(self.log.fs(), &work.checksums)?;
        }
        Ok(())
    }

    fn write_if_full(&self, cleaned: &mut CleanedSegment) -> Result<(), CleanError> {
        if cleaned.pending.len() < self.buffer_bytes() {
            return Ok(());
        }
        let bytes = cleaned.pending.len() as u64;
        cleaned.write()?;
        self.throttle_or_abort(bytes)
    }
}
