//! A copy of a log's state, from which the siblings of the log compute their changes without holding a lock.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use super::LogState;
use super::commit_state::CommitState;
use super::durability::DirState;
use super::log_end::LogEnd;
use super::start_offsets::StartOffsets;
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::segment::Segment;

/// The state of a log between two appends. Taking one allocates nothing. The active segment can since have grown beyond
/// `end`.
#[derive(Debug)]
pub(crate) struct LogSnapshot {
    pub(crate) segments: Arc<Vec<Arc<Segment>>>,
    pub(crate) start: StartOffsets,
    pub(crate) end: LogEnd,
    pub(crate) commit: CommitState,
    pub(crate) durable_end: Offset,
    pub(crate) recovery_point: Offset,
    /// The segments that begin before this offset are sealed.
    pub(crate) first_unsealed: Offset,
    /// Whether the partition directory exists, but a power failure could remove it.
    pub(crate) has_unsynced_dir: bool,
    /// The number of truncations since the log was opened.
    pub(crate) truncations: u64,
    /// See [`LogState::replacements`].
    pub(crate) replacements: u64,
    pub(crate) epochs: LeaderEpochCache,
    /// See [`LogState::epochs_start`].
    pub(crate) epochs_start: Offset,
    /// See [`LogState::are_epochs_missing`].
    pub(crate) are_epochs_missing: bool,
    /// See [`LogState::last_dropped`].
    pub(crate) last_dropped: Option<(Offset, LeaderEpoch)>,
    /// The number of producers.
    pub(crate) producers: usize,
    /// See [`StartOffsets::is_complete`].
    pub(crate) are_producers_complete: bool,
    /// The first offset and the producer of the oldest open transaction.
    pub(crate) first_undecided: Option<(Offset, ProducerId)>,
}

impl LogSnapshot {
    pub(crate) fn new(
        state: &LogState,
        segments: Arc<Vec<Arc<Segment>>>,
        start: StartOffsets,
    ) -> Self {
        let LogState { durability, producers, .. } = state;
        Self {
            start,
            end: state.end(),
            commit: state.commit,
            durable_end: durability.durable().offset,
            recovery_point: durability.recovery_point(),
            first_unsealed: durability.unsealed().start,
            has_unsynced_dir: durability.dir() == DirState::Unsynced && state.is_on_disk(&segments),
            truncations: durability.truncations(),
            replacements: state.replacements,
            epochs: state.epochs.clone(),
            epochs_start: state.epochs_start(),
            are_epochs_missing: state.are_epochs_missing(&start),
            last_dropped: state.last_dropped,
            producers: producers.len(),
            are_producers_complete: start.is_complete(producers),
            first_undecided: producers.first_undecided(),
            segments,
        }
    }

    /// Returns whether `segment` is the active segment.
    pub(crate) fn is_active(&self, segment: &Arc<Segment>) -> bool {
        self.segments.last().is_some_and(|active| Arc::ptr_eq(active, segment))
    }

    /// See [`LogState::encode_epochs`].
    pub(crate) fn encode_epochs(&self) -> Vec<u8> {
        self.epochs.encode_before(self.end.offset)
    }
}
