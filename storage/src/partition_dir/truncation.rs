//! Removes the end of a log from the disk, or all of it.
//!
//! A truncation below the high watermark removes committed records, which means that the leader has lost data. It is
//! logged and counted, and the removed bytes are kept in `*.log.cut-*` files: the tail of the segment that stays is copied,
//! and later segments are renamed. A full disk does not stop it; the logged error then reports the discarded bytes.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::PartitionDir;
use super::removal::remove_segment;
use super::saved_tail::SavedTail;
use crate::data_dirs::reserve;
use crate::delay::Delay;
use crate::files::damaged;
use crate::files::names::LOG_SUFFIX;
use crate::fs::{is_out_of_space, remove_if_exists};
use crate::log_state::LogState;
use crate::log_state::durability::DirState;
use crate::producer_state::ProducerStateManager;
use crate::producers;
use crate::segment::Segment;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;
use crate::segment_change::ChangeError;

/// The action in the errors of a truncation.
pub(crate) const TRUNCATE: &str = "truncate";

/// The committed records that a truncation removes, and the files that keep them.
#[derive(Debug)]
pub(crate) struct CommittedLoss {
    offsets: Range<Offset>,
    kept: SavedTail,
}

impl CommittedLoss {
    /// Returns `None` if no committed record is removed.
    pub(crate) fn new(offsets: Range<Offset>) -> Option<Self> {
        (!offsets.is_empty()).then(|| Self { offsets, kept: SavedTail::unlimited() })
    }
}

impl PartitionDir<'_> {
    /// Postpones a truncation that would run out of space halfway, which would take the directory offline.
    pub(crate) fn check_space_to_truncate(&self) -> Result<(), ChangeError> {
        if self.log_dir().awaits_purge(self.partition) {
            return Err(self.postponed(TRUNCATE, io::ErrorKind::StorageFull.into()));
        }
        if reserve::can_write_small_files(self.fs(), self.log_dir()) {
            return Ok(());
        }
        Err(self.postpone_truncation(io::ErrorKind::StorageFull.into()))
    }

    /// Like [`Self::postponed`]. A full disk also makes retention run at every tick, because the follower is blocked.
    pub(crate) fn postpone_truncation(&self, source: io::Error) -> ChangeError {
        if is_out_of_space(&source) {
            self.log_dir().set_full(true);
        }
        self.postponed(TRUNCATE, source)
    }

    /// Copies the bytes of `tail` from its position on, and makes the `removed` segments and all names durable. These slow
    /// steps precede the truncation.
    pub(crate) fn prepare_loss(
        &self,
        loss: &mut CommittedLoss,
        tail: Option<(&Segment, u64)>,
        removed: &[Arc<Segment>],
    ) -> Result<(), ChangeError> {
        let failed = |error| self.interrupted(TRUNCATE, error);
        if let Some((last, position)) = tail.filter(|(last, position)| *position < last.size()) {
            let file = last.file(self.fs())?;
            let copied =
                loss.kept.copy(self.fs(), &last.path(LOG_SUFFIX), &*file, position, last.size());
            copied.map_err(failed)?;
        }
        let mut written = removed.iter().filter(|segment| segment.size() > 0);
        written.try_for_each(|segment| segment.sync_whole(self.fs())).map_err(failed)?;
        self.sync_metadata_and_dir().map_err(failed)?;
        self.fs().sync_dir(self.log_dir().path()).map_err(failed)
    }

    /// Deletes the saved indexes of the active segment.
    pub(crate) fn remove_index_checkpoint(&self) -> Result<(), ChangeError> {
        let removed = remove_if_exists(self.fs(), &self.path().join(INDEX_CHECKPOINT_FILE));
        removed.map_err(|error| self.interrupted(TRUNCATE, error))
    }

    /// Removes the truncated data from disk, and rolls back the producer state and leader epochs.
    pub(crate) fn remove_truncated(
        &self,
        state: &mut LogState,
        removed: &[Arc<Segment>],
        mut producers: ProducerStateManager,
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        let offset = state.next_offset;
        let last = Arc::clone(&state.active);
        // Delete the newest first, so that a crash cannot leave a gap between segments.
        for segment in removed.iter().rev() {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        if last.has_file() {
            let file = last.open(self.fs())?;
            file.set_len(last.size())?;
            file.sync_data()?;
        }
        if !self.fs().exists(self.path())? {
            return Ok(());
        }
        last.remove_index_files(self.fs())?;
        producers::remove_beyond(self.fs(), self.path(), Some(offset))?;
        // A snapshot does not record unreplicated markers.
        producers.inherit_unreplicated(&state.producers, offset);
        producers.inherit_idle_times(&state.producers);
        *state.producers = producers;
        if state.epochs.truncate_from_end(offset) {
            self.write_epochs_now(state)?;
        }
        self.sync_metadata_and_dir()
    }

    /// Replaces the segments `old` with the empty active segment of `state`.
    pub(crate) fn remove_all(
        &self,
        state: &mut LogState,
        old: &[Arc<Segment>],
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        if !self.fs().exists(self.path())? && state.next_offset == Offset::ZERO {
            return Ok(());
        }
        // One of the later segments may have the file name of the new one, so they are removed first.
        let earlier = old.partition_point(|segment| segment.base_offset() < state.next_offset);
        let (earlier, later) = old.split_at(earlier);
        for segment in later.iter().rev() {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        // From now on, the new file's name records the log end offset.
        self.with_reserve(|| self.create_active_file(state))?;
        self.sync_metadata_and_dir()?;
        for segment in earlier {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        producers::remove_beyond(self.fs(), self.path(), None)?;
        self.write_epochs_now(state)?;
        self.sync_metadata_and_dir()
    }

    /// Like [`Self::remove_all`], but also writes the leader epochs and the producers that `state` has inherited.
    ///
    /// The name of the new segment records the new log end offset, so its file is created last. A crash leaves a prefix of
    /// the old log, a part of it that ends at or before the new start, an empty log, or the complete result.
    pub(crate) fn write_reset(
        &self,
        state: &mut LogState,
        old: &[Arc<Segment>],
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        let fs = self.fs();
        let dir = self.path();
        let offset = state.next_offset;
        if state.durability.dir() == DirState::Missing {
            self.with_reserve(|| self.ensure_dir(state))?;
        } else {
            // Diverged records after `offset` would look valid without the records before them, so they go first.
            let earlier = old.partition_point(|segment| segment.base_offset() < offset);
            let (earlier, later) = old.split_at(earlier);
            for segments in [later, earlier] {
                for segment in segments.iter().rev() {
                    self.remove_or_keep(segment, loss.as_deref_mut())?;
                }
                fs.sync_dir(dir)?;
            }
            producers::remove_beyond(fs, dir, None)?;
        }
        self.with_reserve(|| self.persist_state(offset, Some(&state.producers)))?;
        self.write_epochs_now(state)?;
        self.with_reserve(|| self.create_active_file(state))?;
        self.sync_metadata_and_dir()?;
        fs.sync_dir(self.log_dir().path())
    }

    fn write_epochs_now(&self, state: &LogState) -> io::Result<()> {
        self.with_reserve(|| self.write_epochs(&state.epochs.encode()))
    }

    /// Removes a segment's files. If there is a `loss` or the segment is damaged, its `.log` file is renamed instead.
    fn remove_or_keep(
        &self,
        segment: &Segment,
        loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        if let Some(loss) = loss.filter(|_| segment.size() > 0) {
            segment.retire(Delay::NONE);
            self.with_reserve(|| {
                loss.kept.move_file(self.fs(), &segment.path(LOG_SUFFIX), segment.size())
            })?;
        } else if segment.is_damaged() && segment.size() > 0 {
            segment.retire(Delay::NONE);
            let path = segment.path(LOG_SUFFIX);
            self.with_reserve(|| damaged::set_aside(self.fs(), &path))?;
        }
        remove_segment(self.fs(), segment)
    }

    pub(crate) fn report_loss(
        &self,
        loss: Option<CommittedLoss>,
        leader_epoch: Option<LeaderEpoch>,
    ) {
        let Some(CommittedLoss { offsets, kept }) = loss else { return };
        self.log_dir().count_truncation_below_high_watermark();
        self.log_dir().report_suspect(self.partition.clone());
        tracing::error!(
            partition = %self.partition,
            leader_epoch = LeaderEpoch::to_wire(leader_epoch),
            kept_in = %kept,
            "Truncated below the high watermark: the leader does not have the committed offsets {} to {}. \
             Read the removed records with `barnabas storage dump --records FILE`",
            offsets.start,
            offsets.end - 1
        );
    }
}
