//! The log's view of tiered storage: the remote range and the two start offsets.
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

use super::Log;
use super::high_watermark::AdvancedOffset;
use super::writer::Writer;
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

impl RemoteRange {
    pub(super) fn has_records(&self) -> bool {
        self.start_offset < self.end_offset
    }
}

impl Log {
    /// Sets the committed remote range. It performs no I/O, and does not wait for a hung directory.
    pub fn set_remote(self: &Arc<Self>, range: Option<RemoteRange>) {
        let previous = self.remote();
        if previous == range {
            return;
        }
        self.remote.store(range.map(Arc::new));
        self.has_remote.store(range.is_some(), Ordering::Release);
        let start = |range: Option<RemoteRange>| range.map(|range| range.start_offset);
        if start(range) != start(previous) {
            self.change_or_defer(|log, mut writer| {
                // The deleted records must stay deleted if tiering is disabled.
                let start = log.remote().map_or(Offset::ZERO, |range| range.start_offset);
                log.local_start.fetch_max(start.min(writer.high_watermark), Ordering::AcqRel);
                log.on_start_changed(&mut writer);
            });
        }
    }

    /// Returns the range that [`Log::set_remote`] has set.
    #[inline]
    pub fn remote(&self) -> Option<RemoteRange> {
        if self.has_remote.load(Ordering::Acquire) { self.load_remote() } else { None }
    }

    fn load_remote(&self) -> Option<RemoteRange> {
        self.remote.load().as_deref().copied()
    }

    /// Returns whether `remote.storage.enable` is set or the bucket has records of this log.
    pub fn is_tiered(&self) -> bool {
        self.config().remote_storage_enable || self.remote().is_some_and(|r| r.has_records())
    }

    /// Returns the first readable offset, which may be in the bucket.
    #[inline]
    pub fn log_start_offset(&self) -> Offset {
        self.start_offsets().0
    }

    /// Returns the first offset that [`Log::read`] serves. It is at least the log start offset.
    pub fn local_log_start_offset(&self) -> Offset {
        self.start_offsets().1
    }

    /// Returns the log start offset and the local log start offset.
    #[inline]
    pub(super) fn start_offsets(&self) -> (Offset, Offset) {
        // Read in this order: the local start passes an offset only after the remote range has covered it.
        let (local, released) = (self.stored_start_offset(), self.released_end());
        let Some(range) = self.remote() else { return (local, local) };
        // Released records count as deleted, even if the remote range no longer covers them.
        let local = local.max(released);
        if range.end_offset < local {
            return (local, local);
        }
        // A follower may be behind the remote range.
        let end = self.log_end_offset().min(range.end_offset);
        let start = range.start_offset.min(end);
        (start, local.max(start).max(self.min_local_offset(&range).min(end)))
    }

    /// Returns the offset below which the local copies of the records in `range` must not be read.
    #[inline]
    pub(super) fn min_local_offset(&self, range: &RemoteRange) -> Offset {
        let own = self.own_min_local_offset().max(self.removal_offset());
        range.min_local_offset.max(own).min(range.end_offset)
    }

    /// Returns the start offset of the local data regardless of the remote range. Checkpoints store this offset.
    #[inline]
    pub(crate) fn stored_start_offset(&self) -> Offset {
        self.local_start.load(Ordering::Acquire)
    }

    /// Drops the leader epochs below the log start offset, and calls the listener.
    pub(super) fn on_start_changed(&self, writer: &mut Writer) {
        let local = self.stored_start_offset();
        let start = if self.is_tiered() {
            self.remote().map_or(Offset::ZERO, |range| range.start_offset.min(local))
        } else {
            local
        };
        writer.epochs_unwritten |= writer.epochs.truncate_from_start(start);
        if let Some(listener) = self.offset_listener.read().clone() {
            listener(AdvancedOffset::LogStart);
        }
    }

    /// Returns whether the leader epochs start before the first segment. Returns `false` if the directory is hung.
    pub(crate) fn has_remote_epochs(&self) -> bool {
        let Some(writer) = self.writer_unless_hung() else {
            return false;
        };
        let first = writer.epochs.entries().first().map(|entry| entry.start_offset);
        first.zip(self.segments.load().first()).is_some_and(|(at, first)| at < first.base_offset())
    }

    /// Compares the local log with `range`. It reads the disk only if the leader epochs differ.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption.
    pub fn check_remote(&self, range: &RemoteRange) -> Result<RemoteAgreement, SegmentError> {
        if self.stored_start_offset() > range.end_offset {
            return Ok(RemoteAgreement::StartsLater);
        }
        if self.log_end_offset() < range.end_offset {
            return Ok(RemoteAgreement::Behind);
        }
        let last = range.end_offset - 1;
        let epochs =
            range.last_epoch.filter(|_| range.has_records()).zip(self.epoch_for_offset(last));
        let differs = epochs.is_some_and(|(remote, local)| remote != local);
        Ok(if differs && !self.is_in_gap(last)? {
            RemoteAgreement::Diverged
        } else {
            RemoteAgreement::Agrees
        })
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
