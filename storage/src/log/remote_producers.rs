//! Restores the producer state of remote records after a replica has lost its snapshots.
//!
//! A state that is rebuilt without a snapshot starts at the first local segment. It is *incomplete* while the bucket has
//! earlier records, because it would accept their retries and overlook their open transactions.
//!
//! Invariant: an incomplete state is never written to a local snapshot, so it is also recognized after a restart.

use std::sync::atomic::Ordering;

use protocol_codec::Offset;
use thiserror::Error;

use super::tiering::RemoteAgreement;
use super::{Log, ReplicaRole, Unwritable, producers};
use crate::producer_state::ProducerStateManager;
use crate::producer_state::snapshot::{self, SnapshotError};
use crate::segment::SegmentError;

/// An error applying a producer snapshot from the bucket. The log is unchanged.
#[derive(Debug, Error)]
pub enum RestoreProducersError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(
        "the producer snapshot in the bucket is invalid: {0}. Restore its object from a backup of the bucket"
    )]
    Snapshot(#[from] SnapshotError),
}

impl Log {
    /// Returns whether the producer state covers all records in the bucket. It performs no I/O, and returns `false` if
    /// the directory is hung.
    pub fn has_remote_producers(&self) -> bool {
        self.writer_unless_hung().is_some_and(|writer| self.is_complete(&writer.producers))
    }

    /// Returns whether `state` covers all records in the bucket.
    pub(super) fn is_complete(&self, state: &ProducerStateManager) -> bool {
        let range = self.remote().filter(|range| range.has_records());
        range.is_none_or(|range| state.start_offset() <= range.start_offset)
    }

    /// Returns whether `state` could turn out to be incomplete, because [`Log::set_remote`] has not been called yet.
    pub(super) fn may_be_incomplete(&self, state: &ProducerStateManager) -> bool {
        state.start_offset() > Offset::ZERO && !self.is_remote_known.load(Ordering::Acquire)
    }

    /// Replaces an incomplete producer state with the `snapshot` of a remote segment that ends at `offset`, and applies the
    /// later local records. It does nothing unless the log continues the remote range and has all records from `offset` on.
    ///
    /// It also does nothing on a leader, which would lose its marker fences and could not end the reopened transactions.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption, or if the log is not writable.
    pub fn restore_producers(
        &self,
        offset: Offset,
        snapshot: &[u8],
    ) -> Result<(), RestoreProducersError> {
        // This excludes a truncation and retention.
        let _maintenance = self.maintenance_lock.lock();
        let Some(range) = self.remote() else { return Ok(()) };
        if self.has_remote_producers()
            || !(self.stored_start_offset()..=range.end_offset).contains(&offset)
            || self.check_remote(&range)? != RemoteAgreement::Agrees
        {
            return Ok(());
        }
        let mut state = ProducerStateManager::from_entries(snapshot::decode(snapshot)?);
        let mut replay = |offsets| {
            producers::replay(self.fs(), &self.segment_list(), offsets, &mut state, &mut |_| {})
        };
        // Appends wait only for the replay of the records that arrive during the first pass.
        let end = self.log_end_offset();
        replay(offset..end)?;
        let mut writer = self.lock_to_write()?;
        if matches!(writer.commit.role(), ReplicaRole::Leader { .. }) {
            return Ok(());
        }
        replay(end..Offset::MAX)?;
        state.inherit_unreplicated(&writer.producers, offset);
        *writer.producers = state;
        self.publish_high_watermark(&mut writer);
        self.write_snapshot(offset, snapshot);
        tracing::info!(partition = %self.topic_partition, "Restored the producer state from tiered storage");
        Ok(())
    }
}
