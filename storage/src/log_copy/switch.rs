//! Completes the copy of a log and makes it the log's location.
//!
//! All slow work is done in [`LogCopy::prepare`], without locks. [`LogCopy::freeze`] blocks appends, and proceeds only
//! if the log has merely grown since then.

use std::sync::Arc;

use protocol_codec::Offset;

use super::{CopyError, LogCopy, LogVersion, Pass, TAIL_BYTES_MAX};
use crate::files::checkpoint::epochs::{EPOCHS_COPY_FILE, encode_copy};
use crate::files::damaged::CUT_INFIX;
use crate::files::names::base_offset;
use crate::files::sealed_checksums::SEALED_CHECKSUMS_FILE;
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::log::{FrozenLog, Log, Maintenance};
use crate::log_state::lifecycle::Unwritable;
use crate::log_state::stored_offsets::{START_OFFSETS_FILES, StoredOffsets};
use crate::producers;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment::{Segment, SegmentError};

/// Maximum number of passes between the preparation and the switch.
const CATCH_UP_PASSES_MAX: usize = 8;

/// The checkpoint entries that the destination needs before the switch. `None` means no entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PreparedSwitch {
    version: LogVersion,
    /// Without it, recovery would mistake the gaps that compaction leaves for lost records.
    pub(crate) recovery_point: Option<Offset>,
    pub(crate) log_start_offset: Option<Offset>,
    pub(crate) first_dirty_offset: Option<Offset>,
    pub(crate) high_watermark: Option<Offset>,
}

/// A log that is locked against all changes, and whose copy is complete and durable. Dropping this unlocks it.
pub(crate) struct Switch<'a> {
    frozen: FrozenLog<'a>,
    /// The segments in the destination.
    segments: Vec<Arc<Segment>>,
}

impl Switch<'_> {
    /// Keeps the log in the source. The caller has given the source directory its name back.
    pub(crate) fn cancel(&mut self) {
        self.frozen.cancel_switch();
    }
}

impl LogCopy {
    /// Flushes the log and copies its small files. Returns `None` if the log has lost or rewritten records since the
    /// last pass, in which case the copy must catch up again.
    pub(crate) fn prepare(&mut self) -> Result<Option<PreparedSwitch>, CopyError> {
        let log = Arc::clone(&self.log);
        log.flush()?;
        let maintenance = Maintenance::begin(&log)?;
        let snapshot = maintenance.snapshot()?;
        let pass = Pass::capture(&snapshot);
        let above = |offset: Offset, floor: Offset| (offset > floor).then_some(offset);
        let prepared = PreparedSwitch {
            version: pass.version,
            recovery_point: above(snapshot.recovery_point, Offset::ZERO),
            log_start_offset: above(log.stored_start_offset(), pass.version.first_base_offset),
            first_dirty_offset: log.first_dirty_offset(),
            high_watermark: above(
                snapshot.commit.high_watermark().min(snapshot.durable_end),
                Offset::ZERO,
            ),
        };
        drop(maintenance);
        let is_unchanged = pass.version == self.pass.version;
        self.start_pass(pass)?;
        if !is_unchanged {
            return Ok(None);
        }
        match self.copy_small_files() {
            Ok(()) => Ok(Some(prepared)),
            Err(error) => self.ignore_if_outdated(error).map(|()| None),
        }
    }

    /// Copies the producer snapshots of the segments, the checksums, the saved tails and the leader epochs.
    fn copy_small_files(&mut self) -> Result<(), CopyError> {
        let log = &self.log;
        let list = &self.pass.list;
        // The transaction index of an unsealed segment moves in memory, and loading it may need a scan.
        for (number, _) in self.pass.segments.iter().enumerate().filter(|(_, c)| !c.is_sealed) {
            producers::ensure_txn_index(log.fs(), log.path(), list, number)?;
        }
        let is_base = |offset| list.binary_search_by_key(&offset, |s| s.base_offset()).is_ok();
        let is_needed = |name: &String| {
            base_offset(name, SNAPSHOT_SUFFIX).is_some_and(is_base)
                || name == SEALED_CHECKSUMS_FILE
                || name.contains(CUT_INFIX)
        };
        let failed = |source| SegmentError::Io { path: log.path().to_owned(), source };
        let entries = log.fs().list(log.path()).map_err(failed)?;
        let names = entries.into_iter().map(|entry| entry.name).filter(is_needed).collect();
        self.future.mirror(log.fs(), log.path(), names)?;
        let epochs = log.snapshot().encode_epochs();
        self.write_epochs(epochs)
    }

    fn write_epochs(&mut self, epochs: Vec<u8>) -> Result<(), CopyError> {
        self.future.write_small(EPOCHS_COPY_FILE, encode_copy(&epochs))?;
        self.future.write_small(LEADER_EPOCH_CHECKPOINT, epochs)
    }

    /// Copies the records that were appended during the preparation. Returns whether the switch can proceed.
    fn catch_up(&mut self, prepared: &PreparedSwitch) -> Result<bool, CopyError> {
        self.last_remaining = u64::MAX;
        for _ in 0..CATCH_UP_PASSES_MAX {
            let pass = self.capture()?;
            self.start_pass(pass)?;
            if self.pass.version != prepared.version {
                return Ok(false);
            }
            if let Err(error) = self.complete_pass() {
                return self.ignore_if_outdated(error).map(|()| false);
            }
            self.future.sync_names()?;
            if self.is_near_end() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Blocks all changes of `log`, which is the copied log, and completes the copy. Returns `None` if `prepared` is
    /// outdated or the copy is too far behind. In every case, [`LogCopy::release_peer`] must succeed afterwards.
    pub(crate) fn freeze<'a>(
        &mut self,
        log: &'a Arc<Log>,
        prepared: &PreparedSwitch,
    ) -> Result<Option<Switch<'a>>, CopyError> {
        if !self.catch_up(prepared)? {
            return Ok(None);
        }
        let mut frozen = Maintenance::begin(log)?.freeze(&self.contexts)?;
        let closed = || Unwritable::Closed(log.topic_partition().clone());
        let destination = frozen.segment_dir(self.destination).ok_or_else(closed)?;
        let snapshot = frozen.snapshot();
        let pass = Pass::capture(&snapshot);
        let start_offset = prepared.log_start_offset.unwrap_or(pass.version.first_base_offset);
        let is_prepared = pass.version == prepared.version
            && log.stored_start_offset() <= start_offset
            && (prepared.recovery_point.is_some() || snapshot.end.offset == Offset::ZERO);
        let is_far_behind = log.size().saturating_sub(self.copied_bytes()) > 2 * TAIL_BYTES_MAX;
        if !is_prepared || is_far_behind || log.is_hung() {
            return Ok(None);
        }
        self.peer = Some(frozen.add_peer(self.destination));
        self.start_pass(pass)?;
        self.complete_pass()?;
        self.write_epochs(snapshot.encode_epochs())?;
        let stored = log.start_offsets().stored();
        if stored != StoredOffsets::NONE {
            for name in START_OFFSETS_FILES {
                self.future.write_small(name, stored.encode())?;
            }
        }
        self.future.sync_names()?;
        let mut segments = Vec::with_capacity(self.pass.segments.len());
        for (number, copy) in self.pass.segments.iter().enumerate() {
            if !copy.is_sealed {
                producers::ensure_txn_index(log.fs(), log.path(), &self.pass.list, number)?;
            }
            let dir = Arc::clone(destination);
            let copied = copy.segment.copied_to(log.fs(), dir, copy.is_sealed)?;
            copied.inherit_health(&copy.segment);
            segments.push(Arc::new(copied));
        }
        frozen.begin_switch();
        Ok(Some(Switch { frozen, segments }))
    }

    /// Makes the log use the copy. The caller has renamed the copy to the partition directory of the destination.
    pub(crate) fn switch(&mut self, switch: &mut Switch<'_>) {
        let segments = std::mem::take(&mut switch.segments);
        self.peer = Some(switch.frozen.switch(self.source, self.destination, segments));
    }

    /// Stops treating a hang of the other directory as a hang of the log. Returns `false` while it is hung.
    pub(crate) fn release_peer(&mut self) -> bool {
        self.peer.take_if(|peer| peer.release());
        self.peer.is_none()
    }
}
