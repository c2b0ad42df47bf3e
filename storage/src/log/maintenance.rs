//! Applies a [`SegmentChange`]. This module takes the locks for each step, and [`crate::partition_dir`] writes the files.
//!
//! A change makes its prerequisites durable first, and they are harmless if a power failure interrupts it. Only a
//! truncation and a move fsync under the writer lock. A full disk postpones a change that has not begun, and a deletion
//! needs space only if the segment after it has no file yet. An I/O error during a change takes the log directory offline.

mod frozen;
mod truncate;

pub(crate) use frozen::FrozenLog;

use std::ops::Range;
use std::sync::Arc;
use std::{io, slice};

use protocol_codec::{LeaderEpoch, Offset, TopicPartition};
use storage_types::LogConfig;

use super::flush::{check_sync, exclude_syncs, invalidate_replaced, retire, revoke_creation};
use super::replica::make_start_durable;
use super::writer::{Writer, snapshot_of};
use super::{Log, assemble};
use crate::files::damaged;
use crate::files::names::{CLEANED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::lock::{MutexGuard, rank};
use crate::log_state::LogState;
use crate::log_state::checkpoint::CheckpointDraft;
use crate::log_state::lifecycle::Unwritable;
use crate::log_state::snapshot::LogSnapshot;
use crate::log_state::stored_offsets::StoredOffsets;
use crate::partition_dir::location::{Location, LogContext};
use crate::partition_dir::removal::DELETE;
use crate::partition_dir::rewrite::{REPAIR, overwrite_file};
use crate::producer_state::ProducerStateManager;
use crate::segment::Segment;
use crate::segment_change::{
    ChangeError, Deletion, ExpiredPrefix, Replacement, Restart, SegmentChange, SegmentRepair,
    StateChange,
};
use crate::{Violation, ensure_invariant, producers};

/// The action in the errors of a compaction.
const REPLACE: &str = "replace segments of";

/// The action in the errors of writing the stored offsets or a producer snapshot.
const STORE: &str = "write the state of";

/// The exclusive right to change a log other than by appending. While it exists, the segment list only grows, and the
/// partition directory is neither moved nor deleted. Appends, reads and commits continue, but [`Log::flush`] waits, so the
/// holder must not call it.
#[derive(Debug)]
pub(crate) struct Maintenance<'a> {
    log: &'a Log,
    _guard: MutexGuard<'a, (), rank::Maintenance>,
}

/// The result of recovery. All its records are durable.
#[derive(Debug)]
pub(crate) struct LoadedLog {
    pub(crate) location: Location,
    pub(crate) topic_partition: TopicPartition,
    pub(crate) config: Arc<LogConfig>,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) state: LogState,
    /// The checkpointed log start offset. After a power failure it may exceed the log end offset.
    pub(crate) log_start_offset: Offset,
    pub(crate) stored: StoredOffsets,
    /// Whether a file with the `stored` offsets is missing, corrupt or outdated.
    pub(crate) needs_rewrite: bool,
}

impl LoadedLog {
    /// Builds the log, and applies its start offsets.
    pub(crate) fn into_log(self) -> Result<Arc<Log>, ChangeError> {
        let log =
            assemble(self.location, self.topic_partition, self.config, self.segments, self.state);
        let offset = self.log_start_offset;
        if offset > log.log_end_offset() {
            let restart =
                Restart { offset, lost_from: offset, leader_epoch: None, inherited: None };
            Maintenance::begin(&log)?.apply(SegmentChange::Restart(restart))?;
        } else {
            let first_base_offset = log.stored_start_offset();
            let start = first_base_offset.max(offset);
            log.start.update(|offsets| {
                offsets.advance_local(start);
                offsets.on_checkpointed(start);
            });
            let mut writer = Writer::lock(&log);
            // Epochs before the first segment may belong to the remote range, which is not known yet.
            if writer
                .epochs
                .entries()
                .first()
                .is_some_and(|it| it.start_offset >= first_base_offset)
            {
                writer.truncate_epochs_from_start(start);
            }
        }
        log.start.update(|offsets| offsets.load(self.stored, log.log_end_offset()));
        if (self.needs_rewrite || self.stored.compacted > log.log_end_offset())
            && let Err(error) = log.files().store_offsets(log.start.get().stored())
        {
            log.dir()
                .handle_write_error(&error, &format!("cannot {STORE} {}", log.topic_partition));
        }
        Ok(log)
    }
}

impl<'a> Maintenance<'a> {
    /// Waits until no other maintenance of `log` is running. Fails if the log is not open.
    pub(crate) fn begin(log: &'a Log) -> Result<Self, Unwritable> {
        let maintenance = Self { log, _guard: log.maintenance_lock.lock() };
        maintenance.check_open()?;
        Ok(maintenance)
    }

    /// Waits for the end of any running change, which may have altered the files but not yet the segment list.
    pub(crate) fn wait_for_running(log: &Log) {
        drop(log.maintenance_lock.lock());
    }

    fn check_open(&self) -> Result<(), Unwritable> {
        self.log.check_writable()?;
        if self.log.is_closed() {
            Err(Unwritable::Closed(self.log.topic_partition.clone()))
        } else {
            Ok(())
        }
    }

    /// Runs `read` under the writer lock, unless the log has been closed since this maintenance began. No other thread
    /// writes a file of the log during `read`, which may therefore access one briefly.
    fn with_state<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Unwritable> {
        let state = self.log.state.lock();
        self.check_open().map(|()| read(&state))
    }

    /// Like [`Log::snapshot`], but fails if the log has been closed since this maintenance began.
    pub(crate) fn snapshot(&self) -> Result<LogSnapshot, Unwritable> {
        self.with_state(|state| snapshot_of(self.log, state))
    }

    /// Captures the indexes of the active segment and the producer state. Returns `None` if the segment is empty.
    pub(crate) fn draft_checkpoint(&self) -> Result<Option<Box<CheckpointDraft>>, Unwritable> {
        self.with_state(|state| CheckpointDraft::of(state, &self.log.start.get()).map(Box::new))
    }

    /// Applies `change`. Returns `false` if the change was outdated or had no effect.
    pub(crate) fn apply(&self, change: SegmentChange<'_>) -> Result<bool, ChangeError> {
        // A truncation that has an effect does the same by itself, and that of a new follower has none.
        if !matches!(change, SegmentChange::Truncate { .. }) {
            self.log.state.lock().durability.end_pristine();
            revoke_creation(self.log)?;
        }
        match change {
            SegmentChange::Delete(deletion) => self.delete(deletion),
            SegmentChange::Split(prefix) => self.split(prefix),
            SegmentChange::Replace(replacement) => self.replace(replacement),
            SegmentChange::Truncate { offset, leader_epoch } => self.truncate(offset, leader_epoch),
            SegmentChange::Restart(restart) => self.restart(restart).map(|()| true),
            SegmentChange::Repair(segment, repair) => self.repair(segment, repair),
            SegmentChange::State(change) => self.change_state(change),
        }
    }

    fn follower(&self, epoch: Option<LeaderEpoch>) -> Result<Writer<'a>, Unwritable> {
        Writer::to_write(self.log)?.if_following(epoch)
    }

    fn delete(&self, deletion: &Deletion) -> Result<bool, ChangeError> {
        let count = deletion.segments.len();
        match self.delete_oldest(deletion, count) {
            // Only the last segment needs a new file as its successor.
            Err(ChangeError::NoSpace { .. }) if count > 1 => {
                self.delete_oldest(deletion, count - 1)
            }
            deleted => deleted,
        }
    }

    /// Deletes the first `count` segments of `deletion`. The name of the next segment records the new start, and its
    /// producer snapshot replaces the deleted records, so both are made durable first.
    fn delete_oldest(&self, deletion: &Deletion, count: usize) -> Result<bool, ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let old = deletion.segments.split_at(count).0;
        let Some(next) = self.ensure_successor(deletion, count)? else { return Ok(false) };
        self.persist_remote_epochs()?;
        // Without a snapshot, a tiered log would need the bucket to learn that it has no producers.
        if log.is_tiered() || log.snapshot().producers > 0 {
            files.persist_producers(old, &next)?;
        }

        let no_sync = exclude_syncs(log);
        let mut writer = Writer::to_write(log)?;
        writer.advance_start(next.base_offset());
        writer.set_segments(log.segments.load().split_at(count).1.to_vec());
        // An unflushed segment could reappear with a hole after a power failure, and hide the records after it. The
        // next commit must then wait for the renames and fsync them.
        let are_sealed =
            old.iter().all(|segment| writer.durability.is_sealed(segment.base_offset()));
        let no_sync = (!are_sealed).then_some(no_sync);
        if !are_sealed {
            writer.durability.mark_names_changed();
        }
        drop(writer);

        let deleted =
            files.delete_segments(old, next.base_offset(), &log.deleted_files, deletion.delay);
        log.set_changed(true);
        deleted?;
        drop(no_sync);
        check_sync(log, files.sync_dir(files.path()))?;
        make_start_durable(log, |offsets| offsets.on_removal_synced(next.base_offset()));
        Ok(true)
    }

    /// Returns the segment after the first `count` of `deletion`, or `None` if the selection is empty or outdated. It rolls
    /// if there is no such segment, and durably creates the segment's file if that is missing.
    fn ensure_successor(
        &self,
        deletion: &Deletion,
        count: usize,
    ) -> Result<Option<Arc<Segment>>, ChangeError> {
        let files = self.log.files();
        let mut writer = Writer::to_write(self.log)?;
        let segments = self.log.segment_list();
        let same =
            segments.iter().zip(&deletion.segments).take_while(|(a, b)| Arc::ptr_eq(a, b)).count();
        let end = segments.get(count).map_or(writer.next_offset, |next| next.base_offset());
        if count == 0 || same < count || end > deletion.end_offset {
            return Ok(None);
        }
        self.check_deletion(end, deletion.remote_end)?;
        if count == segments.len() {
            writer.roll();
        }
        let next = self.log.segments.load().get(count).cloned();
        // A file that exists already needs no fsync, because the changes of one directory persist in order.
        if count + 1 >= segments.len() && !writer.active.has_file() {
            let created = files.create_active_file(&mut writer);
            drop(writer);
            let synced = created.and_then(|()| files.sync_metadata_and_dir());
            synced.map_err(|error| files.postponed(DELETE, error))?;
        }
        Ok(next)
    }

    /// Checks that retention may delete the records below `end`. A tiered log has the only copy of those from
    /// `remote_end` on.
    fn check_deletion(&self, end: Offset, remote_end: Option<Offset>) -> Result<(), Violation> {
        let high_watermark = self.log.high_watermark();
        ensure_invariant!(
            end <= high_watermark,
            self.log.topic_partition,
            "expected retention to stop at the high watermark {high_watermark}, but it would delete up to offset {end}"
        );
        let limit = remote_end.unwrap_or(Offset::MAX).max(self.log.stored_start_offset());
        ensure_invariant!(
            end <= limit,
            self.log.topic_partition,
            "expected retention to stop at offset {limit}, where the uploaded records end, but it would delete up to {end}"
        );
        Ok(())
    }

    fn persist_remote_epochs(&self) -> Result<(), ChangeError> {
        let files = self.log.files();
        let unwritten = |state: &LogState| {
            state.durability.has_unwritten_epochs().then(|| state.encode_epochs())
        };
        let Some(content) =
            self.log.is_tiered().then(|| unwritten(&self.log.state.lock())).flatten()
        else {
            return Ok(());
        };
        files.persist_remote_epochs(&content).map_err(|error| files.postponed(DELETE, error))
    }

    /// Applies [`SegmentChange::Split`] if the disk has space for it. It begins the maintenance itself, because
    /// the segment must first be rolled and flushed, and a flush waits for maintenance.
    pub(crate) fn split_first_segment(
        log: &Log,
        prefix: &ExpiredPrefix,
    ) -> Result<bool, ChangeError> {
        if !log.files().can_split(prefix) {
            return Ok(false);
        }
        if log.snapshot().is_active(&prefix.segment) {
            log.roll()?;
        }
        log.flush()?;
        Maintenance::begin(log)?.apply(SegmentChange::Split(prefix))
    }

    fn split(&self, prefix: &ExpiredPrefix) -> Result<bool, ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let old = slice::from_ref(&prefix.segment);
        let truncations = self.with_state(|state| state.durability.truncations())?;
        if truncations != prefix.truncations || index_of(&log.segments.load(), old) != Some(0) {
            return Ok(false);
        }
        self.check_deletion(prefix.end_offset, prefix.remote_end)?;
        self.persist_remote_epochs()?;
        prefix.segment.pin(files.fs())?;
        files.write_tail(prefix)?;

        let failed = |error| files.interrupted(DELETE, error);
        let is_old = |base| base < prefix.end_offset;
        let _checksums =
            log.dir().sealed().invalidate(files.fs(), files.path(), is_old).map_err(failed)?;
        let tail = files.switch_to_tail(prefix).map_err(failed)?;
        let mut writer = Writer::lock(log);
        writer.advance_start(prefix.end_offset);
        self.splice(writer, old, &tail);
        make_start_durable(log, |offsets| offsets.on_removal_synced(prefix.end_offset));
        retire(log, old);
        files.finish_split(&prefix.segment, tail).map_err(failed)?;
        Ok(true)
    }

    fn replace(&self, replacement: Replacement<'_>) -> Result<bool, ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let Replacement { old, cleaned, .. } = replacement;
        let staged = self.stage(replacement);
        let Ok(Some(_checksums)) = staged else {
            let removed = cleaned.remove(files.fs(), &[CLEANED_SUFFIX, SWAP_SUFFIX]);
            removed.map_err(|error| files.postponed(REPLACE, error))?;
            return staged.map(|_| false);
        };
        // From here on the swap cannot be undone: after a crash, startup completes it.
        let new = files.swap_files(replacement, &log.deleted_files);
        let new = new.map_err(|error| files.interrupted(REPLACE, error))?;
        self.splice(Writer::lock(log), old, &new);
        files.queue_checksums(&[new]);
        retire(log, old);
        Ok(true)
    }

    /// Prepares a replacement up to the point after which startup would complete it. Returns the guard of the invalidated
    /// checksums, or `None` if the replacement is outdated.
    fn stage(
        &self,
        Replacement { old, cleaned, truncations, .. }: Replacement<'_>,
    ) -> Result<Option<MutexGuard<'a, (), rank::SealedChecksums>>, ChangeError> {
        let log = self.log;
        let files = self.log.files();
        // A truncation may have removed the records that superseded the discarded ones.
        let is_current = self.with_state(|LogState { durability, .. }| {
            durability.truncations() == truncations
                && old.iter().all(|it| durability.is_sealed(it.base_offset()))
        })?;
        let segments = log.segment_list();
        let index = index_of(&segments, old).filter(|_| is_current && !log.is_tiered());
        let (Some(index), Some(last)) = (index, old.last()) else { return Ok(None) };
        let next_base = segments[index + old.len()].base_offset();
        files.check_replacement(segments[index].base_offset()..next_base, cleaned)?;
        for (number, segment) in (index..).zip(old) {
            // Keep the file open for readers of the old segment list.
            segment.pin(files.fs())?;
            producers::ensure_txn_index(files.fs(), files.path(), &segments, number)?;
            segment.make_aborted_writable().map_err(|error| segment.io_error(error))?;
        }
        // Journal replay must not write bytes of the old segments into the new one.
        let no_sync = exclude_syncs(log);
        invalidate_replaced(log, last.base_offset() + 1)?;
        drop(no_sync);
        let failed = |error| files.postponed(REPLACE, error);
        // The new segment is checksummed later.
        let is_old = |base| old.iter().any(|segment| segment.base_offset() == base);
        let checksums =
            log.dir().sealed().invalidate(files.fs(), files.path(), is_old).map_err(failed)?;
        if cleaned.next_offset() < next_base {
            files.raise_compacted_offset(next_base).map_err(failed)?;
        }
        if let Some(offset) = cleaned.removal_offset {
            files.raise_removal_offset(offset).map_err(failed)?;
            // A replica that has left the ISR may need the removed tombstones.
            if !log.view().are_replicas_in_sync {
                return Ok(None);
            }
        }
        files.stage_swap(cleaned).map_err(failed)?;
        Ok(Some(checksums))
    }

    /// Replaces the segments `old` with `new` in the segment list.
    fn splice(&self, mut writer: Writer<'_>, old: &[Arc<Segment>], new: &Arc<Segment>) {
        let mut segments = Vec::clone(&self.log.segments.load());
        // A concurrent roll changes only the end of the list.
        if let Some(index) = index_of(&segments, old) {
            segments.splice(index..index + old.len(), [Arc::clone(new)]);
        }
        writer.set_segments(segments);
        writer.replacements += 1;
    }

    fn repair(
        &self,
        segment: &Arc<Segment>,
        repair: SegmentRepair<'_>,
    ) -> Result<bool, ChangeError> {
        match repair {
            SegmentRepair::Overwrite { position, bytes } => {
                self.overwrite(segment, position, bytes)?
            }
            SegmentRepair::RemoveBadBlocks => return self.remove_bad_blocks(segment),
            SegmentRepair::RestoreLength => {
                let restored = self.with_state(|state| {
                    let is_sealed = state.durability.is_sealed(segment.base_offset());
                    self.log.files().restore_length(segment, is_sealed)
                })?;
                restored.map_err(|error| segment.io_error(error))?;
            }
            SegmentRepair::Reindex => self.reindex(segment)?,
        }
        Ok(true)
    }

    fn overwrite(&self, segment: &Segment, position: u64, bytes: &[u8]) -> Result<(), ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let end = position + bytes.len() as u64;
        if end > segment.size() && log.dir().is_full() {
            return Err(files.postponed(REPAIR, io::ErrorKind::StorageFull.into()));
        }
        let file = segment.file(files.fs())?;
        let written =
            overwrite_file(files.fs(), (&segment.path(LOG_SUFFIX), &*file), position, bytes);
        written.map_err(|error| files.postponed(REPAIR, error))?;
        let file_guard = log.file_lock.lock();
        let synced = file.sync_data().and_then(|()| files.fs().sync_dir(files.path()));
        check_sync(log, synced.map_err(|error| (error, "fsync of a repaired segment".to_owned())))?;
        drop(file_guard);
        self.note_rewritten(segment, end);
        Ok(())
    }

    fn remove_bad_blocks(&self, segment: &Segment) -> Result<bool, ChangeError> {
        let files = self.log.files();
        if !self.with_state(|state| state.durability.is_sealed(segment.base_offset()))? {
            return Ok(false);
        }
        let removed = damaged::remove_bad_blocks(files.fs(), &segment.path(LOG_SUFFIX));
        removed.map_err(|error| files.postponed(REPAIR, error))?;
        segment.reopen();
        self.note_rewritten(segment, 0);
        Ok(true)
    }

    fn reindex(&self, segment: &Arc<Segment>) -> Result<(), ChangeError> {
        let files = self.log.files();
        let writer = Writer::to_write(self.log)?;
        let is_sealed = writer.durability.is_sealed(segment.base_offset());
        // Only appends to the active segment must wait.
        let writer = Arc::ptr_eq(&writer.active, segment).then_some(writer);
        let segments = self.log.segment_list();
        segment.set_indexes(segment.rebuild_indexes(files.fs())?);
        segment.reset_aborted(true);
        let number = segments.iter().take_while(|it| !Arc::ptr_eq(it, segment)).count();
        producers::ensure_txn_index(files.fs(), files.path(), &segments, number)?;
        drop(writer);
        if is_sealed {
            files.reseal(segment)?;
            self.note_rewritten(segment, 0);
        }
        Ok(())
    }

    /// Invalidates any running work that has read the old files of `segment`.
    fn note_rewritten(&self, segment: &Segment, end: u64) {
        segment.note_rewritten(end);
        Writer::lock(self.log).replacements += 1;
    }

    fn change_state(&self, change: StateChange<'_>) -> Result<bool, ChangeError> {
        let files = self.log.files();
        let stored = match change {
            StateChange::SetEpochs { epochs, end } => return self.set_epochs(epochs, end),
            StateChange::SetProducers { state, snapshot, offsets } => {
                return self.set_producers(state, snapshot, offsets);
            }
            StateChange::SaveCheckpoint(draft) => return self.save_checkpoint(draft),
            StateChange::RemoveCorruptSnapshot(offset) => {
                // A roll overwrites a snapshot in place, which looks corrupt until it has finished.
                return Ok(self.with_state(|_| files.remove_corrupt_snapshot(offset))?);
            }
            StateChange::SyncNames => {
                check_sync(self.log, files.sync_dir(files.path()))?;
                return Ok(true);
            }
            StateChange::PersistProducers { offset, state } => files.persist_state(offset, state),
            StateChange::RaiseRemovalOffset { offset, leader_epoch } => {
                let created = files.create_active_file(&mut *self.follower(Some(leader_epoch))?);
                let synced = created.and_then(|()| files.sync_metadata_and_dir());
                synced.and_then(|()| files.raise_removal_offset(offset))
            }
            StateChange::RaiseCompactedOffset(offset) => {
                files.raise_compacted_offset(offset.min(self.log.recovery_point()))
            }
        };
        stored.map(|()| true).map_err(|error| files.postponed(STORE, error))
    }

    fn save_checkpoint(&self, draft: &CheckpointDraft) -> Result<bool, ChangeError> {
        let state = self.log.state.lock();
        self.check_open()?;
        if state.active.base_offset() != draft.base_offset {
            return Ok(false);
        }
        // A roll or a shutdown may write a snapshot at the log end offset too, so they must wait for one at that offset.
        let state = (state.next_offset == draft.offset).then_some(state);
        self.log.files().write_checkpoint(draft, || drop(state));
        Ok(true)
    }

    fn set_epochs(&self, mut epochs: LeaderEpochCache, end: Offset) -> Result<bool, ChangeError> {
        let mut writer = Writer::to_write(self.log)?;
        for entry in writer.epochs.entries().iter().filter(|it| it.start_offset >= end) {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        if epochs == writer.epochs {
            return Ok(false);
        }
        writer.epochs = epochs;
        writer.durability.mark_epochs_changed();
        Ok(true)
    }

    fn set_producers(
        &self,
        mut state: ProducerStateManager,
        snapshot: &[u8],
        offsets: Range<Offset>,
    ) -> Result<bool, ChangeError> {
        let files = self.log.files();
        let mut writer = Writer::to_write(self.log)?;
        if writer.commit.leader_epoch().is_some() {
            return Ok(false);
        }
        let appended = offsets.end..Offset::MAX;
        producers::replay(files.fs(), &self.log.segment_list(), appended, &mut state, &mut |_| {})?;
        state.inherit_unreplicated(&writer.producers, offsets.start);
        *writer.producers = state;
        writer.publish_high_watermark();
        files.write_snapshot(offsets.start, snapshot);
        Ok(true)
    }

    /// Creates the partition directory and the active segment's file if the log has no files.
    pub(crate) fn create_files(&self) -> Result<io::Result<()>, Unwritable> {
        let mut writer = Writer::to_write(self.log)?;
        let is_on_disk = writer.is_on_disk(&self.log.segments.load());
        Ok(if is_on_disk { Ok(()) } else { self.log.files().create_active_file(&mut writer) })
    }

    /// Blocks all changes of the log, so that it can switch to one of the log directories `contexts`.
    pub(crate) fn freeze(self, contexts: &[Arc<LogContext>]) -> Result<FrozenLog<'a>, Unwritable> {
        let log = self.log;
        let no_sync = exclude_syncs(log);
        let file_guard = log.file_lock.lock();
        let writer = Writer::to_write(log)?;
        Ok(FrozenLog::new(log, contexts, writer, (no_sync, file_guard, self._guard)))
    }
}

/// Returns the index of `old` in `segments`, if they are still there, adjacent, and before the active segment.
fn index_of(segments: &[Arc<Segment>], old: &[Arc<Segment>]) -> Option<usize> {
    let first = old.first()?;
    let index = segments.iter().position(|segment| Arc::ptr_eq(segment, first))?;
    let current = segments.split_last()?.1.get(index..index + old.len())?;
    current.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b)).then_some(index)
}
