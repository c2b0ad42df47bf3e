//! The log's view of tiered storage: the remote range, and whether the local log continues it.
//!
//! The remote range comes from the metadata image and is kept only in memory. The files and checkpoints of a log
//! describe only its local data, except for the leader epochs, which also cover the remote range.
//!
//! Invariant: a tiered log deletes a record only if it is below the log start offset, or if it is in the remote range,
//! the local log agrees with that range, and the broker has verified its bucket. Until [`Log::set_remote`] is called, it
//! therefore deletes no readable record.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::{LeaderEpoch, Offset};

use super::writer::Writer;
use super::{Log, ReplicaRole};
use crate::leader_epoch_cache::EpochEntry;
use crate::segment::SegmentError;

/// The committed offsets of a partition in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteRange {
    /// The log start offset of the partition.
    pub start_offset: Offset,
    /// The offset after the last uploaded record, or `start_offset` if there is none.
    pub end_offset: Offset,
    /// The leader epoch of the record before `end_offset`, if known.
    pub last_epoch: Option<LeaderEpoch>,
    /// Records below this offset are read from the bucket, because their local copies are compacted differently.
    pub min_local_offset: Offset,
    /// The leader epoch in which the current manifest was committed, if there is one.
    pub commit_epoch: Option<LeaderEpoch>,
    /// See [`Export::markers_end`](super::export::Export::markers_end).
    pub markers_end: Option<(Offset, LeaderEpoch)>,
}

/// The relation between a local log and a remote range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAgreement {
    /// The local log continues the remote range.
    Agrees,
    /// The local log ends before the remote range does.
    Behind,
    /// The local log has a record of another leader epoch at the end of the remote range.
    Diverged,
    /// The local log starts after the end of the remote range. Its records are valid, but there is a gap before them.
    StartsLater,
}

impl RemoteAgreement {
    /// Returns whether a leader must restart its log at the end of the remote range.
    pub fn needs_reset(self) -> bool {
        matches!(self, Self::Behind | Self::Diverged)
    }
}

impl RemoteRange {
    /// Returns whether the bucket holds any offset of the log.
    pub fn has_records(&self) -> bool {
        self.start_offset < self.end_offset
    }
}

impl Log {
    /// Sets the committed remote range. It performs no I/O, and does not wait for a hung directory.
    pub fn set_remote(self: &Arc<Self>, range: Option<RemoteRange>) {
        let previous = self.remote();
        if previous != range {
            self.start.update(|offsets| offsets.set_remote(range));
        }
        self.is_remote_known.store(true, Ordering::Release);
        let start = |range: Option<RemoteRange>| range.map(|range| range.start_offset);
        if start(range) != start(previous) {
            self.change_or_defer(|log, mut writer| {
                // The deleted records must stay deleted if tiering is disabled.
                log.start
                    .update(|offsets| offsets.delete_before_remote(writer.commit.high_watermark()));
                log.on_start_changed(&mut writer);
            });
        }
    }

    /// Sets whether this broker's bucket lacks the last upload. The log then keeps its copies of uploaded records.
    pub fn set_upload_missing(&self, is_missing: bool) {
        self.is_upload_missing.store(is_missing, Ordering::Relaxed);
    }

    /// Returns whether `remote.storage.enable` is set or the bucket has records of this log.
    pub fn is_tiered(&self) -> bool {
        self.config().remote_storage_enable || self.remote().is_some_and(|r| r.has_records())
    }

    /// Returns whether the leader epochs start before the first segment. Returns `false` if the directory is hung.
    pub(crate) fn has_remote_epochs(&self) -> bool {
        let Some(writer) = self.writer_unless_hung() else {
            return false;
        };
        let first = writer.epochs.entries().first().map(|entry| entry.start_offset);
        first.zip(self.segments.load().first()).is_some_and(|(at, first)| at < first.base_offset())
    }

    /// Returns whether the log needs [`Log::restore_remote_epochs`], because recovery can rebuild only the leader epochs of
    /// local records. Returns `false` if the directory is hung.
    pub fn lacks_remote_epochs(&self) -> bool {
        self.writer_unless_hung().is_some_and(|writer| self.are_epochs_missing(&writer))
    }

    fn are_epochs_missing(&self, writer: &Writer) -> bool {
        let start = writer.epochs_start();
        self.remote().is_some_and(|range| range.has_records())
            && start > self.log_start_offset()
            && start != writer.restored_epochs_start
    }

    /// Returns whether this is a leader for which `epoch` may end among the remote records whose epochs it lacks.
    /// [`Log::end_offset_for_epoch`] is then only an upper bound, which would hide a divergence.
    pub fn is_epoch_end_unknown(&self, epoch: LeaderEpoch) -> bool {
        let Some(range) = self.remote().filter(|_| self.leader_epoch().is_some()) else {
            return false;
        };
        let writer = self.writer.lock();
        // The in-sync followers of a log without local records have this epoch, and must not depend on the bucket.
        let ends_range =
            range.last_epoch == Some(epoch) && range.end_offset == writer.epochs_start();
        let is_earlier = writer.epochs.entries().first().is_none_or(|first| epoch < first.epoch);
        is_earlier && !ends_range && self.are_epochs_missing(&writer)
    }

    /// Adds the `epochs` of the manifest that precede the known ones. It does nothing unless the log leads in
    /// `leader_epoch`, because only a leader is known to continue the bucket. The next flush writes the result.
    pub fn restore_remote_epochs(&self, epochs: &[EpochEntry], leader_epoch: LeaderEpoch) {
        let Some(mut writer) = self.lock_unless_hung() else { return };
        let is_leader = matches!(
            writer.commit.role(),
            ReplicaRole::Leader { epoch, .. } if epoch == leader_epoch
        );
        if !is_leader || !self.are_epochs_missing(&writer) {
            return;
        }
        let start = writer.epochs_start();
        let earlier = epochs.iter().filter(|entry| entry.start_offset < start);
        writer.epochs = earlier.chain(writer.epochs.entries()).copied().collect();
        writer.truncate_epochs_from_start(self.log_start_offset());
        writer.restored_epochs_start = writer.epochs_start();
        writer.durability.mark_epochs_changed();
    }

    /// Compares the local log with `range`. It reads the disk only if the leader epochs differ.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption.
    pub fn check_remote(&self, range: &RemoteRange) -> Result<RemoteAgreement, SegmentError> {
        let agreement = self.compare_remote(&self.writer.lock(), range);
        if agreement == RemoteAgreement::Diverged && self.is_in_gap(range.end_offset - 1)? {
            return Ok(RemoteAgreement::Agrees);
        }
        Ok(agreement)
    }

    /// Like [`Log::check_remote`], but performs no I/O. Returns `None` if the log directory is hung, or if the leader
    /// epochs differ, because only a read can distinguish a divergence from a gap that compaction has left.
    pub fn try_check_remote(&self, range: &RemoteRange) -> Option<RemoteAgreement> {
        let writer = self.writer_unless_hung()?;
        Some(self.compare_remote(&writer, range)).filter(|it| *it != RemoteAgreement::Diverged)
    }

    fn compare_remote(&self, writer: &Writer, range: &RemoteRange) -> RemoteAgreement {
        if self.stored_start_offset() > range.end_offset {
            return RemoteAgreement::StartsLater;
        }
        if self.log_end_offset() < range.end_offset {
            return RemoteAgreement::Behind;
        }
        let remote = range.last_epoch.filter(|_| range.has_records());
        let local = writer.epochs.epoch_for_offset(range.end_offset - 1);
        if remote.zip(local).is_some_and(|(remote, local)| remote != local) {
            RemoteAgreement::Diverged
        } else {
            RemoteAgreement::Agrees
        }
    }

    /// Returns whether compaction has removed the batch at `offset` from its local segment. Replicas may disagree about
    /// the leader epoch of such an offset, because a follower learns the epochs from the batches.
    pub(super) fn is_in_gap(&self, offset: Offset) -> Result<bool, SegmentError> {
        self.with_segments(|segments| {
            let Some(segment) = segments.iter().rfind(|s| s.base_offset() <= offset) else {
                return Ok(false);
            };
            if segment.size() == 0 {
                return Ok(true);
            }
            let batch = segment.find_offset(self.fs(), offset, segment.size())?;
            Ok(batch.is_none_or(|batch| batch.header.base_offset > offset.0))
        })
    }
}
