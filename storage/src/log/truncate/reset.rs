//! Restarts a log at the end of its remote range, with the leader epochs and the producer state of that range.
//!
//! The name of the new segment records the new log end offset, so its file is created last. A crash leaves a prefix of
//! the old log, a part of it that ends at or before the new start, an empty log, or the complete result.

use std::io;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::TruncateError;
use super::committed::CommittedLoss;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::leader_epoch_cache::{EpochEntry, LeaderEpochCache};
use crate::log::job::LogJob;
use crate::log::writer::Writer;
use crate::log::writer::durability::DirState;
use crate::log::{Log, producers};
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::segment::Segment;

/// The state that a log inherits from the records before its start.
#[derive(Debug)]
pub(super) struct InheritedState {
    pub(super) epochs: LeaderEpochCache,
    pub(super) producers: ProducerStateManager,
}

impl LogJob<'_> {
    /// Deletes all local records and restarts the log at `offset`, with the `epochs` and the producer snapshot of the
    /// records before it. The result is durable. A leader must become a follower for this call.
    ///
    /// # Errors
    /// The errors of [`LogJob::truncate_to`], and `Snapshot` if the snapshot is corrupt.
    pub fn reset(
        &self,
        offset: Offset,
        epochs: &[EpochEntry],
        producer_snapshot: Option<&[u8]>,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        let entries = producer_snapshot.map(snapshot::decode).transpose()?;
        let unknown = || ProducerStateManager::starting_at(offset);
        let state = InheritedState {
            epochs: epochs.iter().filter(|entry| entry.start_offset < offset).copied().collect(),
            producers: entries.map_or_else(unknown, ProducerStateManager::from_entries),
        };
        self.restart_at(offset, offset, Some(leader_epoch), Some(state))
    }
}

impl Log {
    /// Replaces the files of the segments `old` with the state in `writer`.
    pub(super) fn write_reset(
        &self,
        writer: &mut Writer,
        old: &[Arc<Segment>],
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        let (fs, dir, offset) = (self.fs(), self.path(), writer.next_offset);
        if writer.durability.dir() == DirState::Missing {
            retry_with_reserve(fs, self.dir(), || self.ensure_dir(writer))?;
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
        retry_with_reserve(fs, self.dir(), || self.persist_state(offset, Some(&writer.producers)))?;
        self.write_epochs_now(writer)?;
        retry_with_reserve(fs, self.dir(), || self.create_active_file(writer))?;
        self.sync_metadata_and_dir()?;
        fs.sync_dir(self.dir().path())
    }
}
