//! The parts of a log's state in memory. None of them writes a file or knows the [`Log`](crate::Log) that owns it.
//!
//! | file | contents | changed |
//! |---|---|---|
//! | this one | [`LogState`]: the log end, the leader epochs, the producers, and the next three | under the writer lock |
//! | `commit_state.rs` | the role and the high watermark | under the writer lock |
//! | `durability.rs` | the durable end offset, the recovery point, and the work of the next fsync | under the writer lock |
//! | `unflushed.rs` | `flush.messages` and `flush.ms` | under the writer lock |
//! | `published.rs`, `log_end.rs` | copies of these offsets for readers that take no lock | under the writer lock |
//! | `snapshot.rs` | a copy of the state for the siblings of the log | never |
//! | `start.rs`, `start_offsets.rs`, `stored_offsets.rs` | the offsets that determine where the log starts | under their own lock |
//! | `waiters.rs` | the callbacks that wait for a commit | under their own lock |
//! | `lifecycle.rs` | whether the log is open, closed, failed or deleted | by any thread |
//! | `views.rs` | the facts that replication passes in | by replication |
//! | `checkpoint.rs`, `first_dirty.rs` | the progress of checkpoints and of compaction | by these tasks |

mod atomic_offset;
pub(crate) mod checkpoint;
pub(crate) mod commit_state;
pub(crate) mod durability;
pub(crate) mod first_dirty;
pub(crate) mod lifecycle;
pub(crate) mod log_end;
pub(crate) mod published;
pub(crate) mod snapshot;
pub(crate) mod start;
pub(crate) mod start_offsets;
pub(crate) mod stored_offsets;
pub(crate) mod unflushed;
pub(crate) mod views;
pub(crate) mod waiters;

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use self::commit_state::{CommitState, ReplicaRole};
use self::durability::{DirState, Durability, FlushPlan};
use self::log_end::LogEnd;
use self::start_offsets::StartOffsets;
use self::unflushed::Unflushed;
use crate::lazy_box::{LazyBox, shared_default};
use crate::leader_epoch_cache::{EpochEndOffset, LeaderEpochCache};
use crate::producer_state::ProducerStateManager;
use crate::producer_state::eviction::ProducerCount;
use crate::producer_state::verification::Verifications;
use crate::segment::Segment;

/// The state that appends change. Only the log has access to it.
#[derive(Debug)]
pub(crate) struct LogState {
    pub(crate) active: Arc<Segment>,
    pub(crate) next_offset: Offset,
    pub(crate) commit: CommitState,
    pub(crate) durability: Durability,
    pub(crate) unflushed: Unflushed,
    pub(crate) epochs: LeaderEpochCache,
    /// The last offset that was dropped from `epochs`, and its epoch. It is not stored.
    pub(crate) last_dropped: Option<(Offset, LeaderEpoch)>,
    /// The start of `epochs` after they were last restored. The bucket has no earlier ones.
    pub(crate) restored_epochs_start: Offset,
    pub(crate) producers: LazyBox<ProducerStateManager>,
    /// Whether `producers` still describes the log before a running truncation. Another holder of the writer lock sees
    /// this only after a failed truncation, which takes the log directory offline.
    pub(crate) has_stale_producers: bool,
    pub(crate) counted_producers: CountedProducers,
    pub(crate) verifications: Verifications,
    /// The number of times that compaction or a repair has changed the bytes of a segment.
    pub(crate) replacements: u64,
}

shared_default!(ProducerStateManager);

/// One log's part of the broker's [`ProducerCount`]. It is updated whenever the writer lock is released, so it follows
/// every change of the producer state.
#[derive(Debug, Default)]
pub(crate) struct CountedProducers {
    total: Arc<ProducerCount>,
    own: usize,
}

impl CountedProducers {
    pub(crate) fn new(total: &Arc<ProducerCount>, own: usize) -> Self {
        total.replace(0, own);
        Self { total: Arc::clone(total), own }
    }

    pub(crate) fn set(&mut self, own: usize) {
        if own != self.own {
            self.total.replace(self.own, own);
            self.own = own;
        }
    }
}

impl Drop for CountedProducers {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl LogState {
    /// Returns the state of a log whose records are all durable.
    pub(crate) fn new(
        active: Arc<Segment>,
        next_offset: Offset,
        high_watermark: Offset,
        dir: DirState,
    ) -> Self {
        let end = LogEnd::of_segment(next_offset, active.base_offset(), active.size());
        Self {
            active,
            next_offset,
            commit: CommitState::new(high_watermark),
            durability: Durability::new(end, dir),
            unflushed: Unflushed::default(),
            epochs: LeaderEpochCache::new(),
            last_dropped: None,
            restored_epochs_start: Offset::ZERO,
            producers: LazyBox::default(),
            has_stale_producers: false,
            counted_producers: CountedProducers::default(),
            verifications: Verifications::default(),
            replacements: 0,
        }
    }

    #[inline]
    pub(crate) fn end(&self) -> LogEnd {
        LogEnd::of_segment(self.next_offset, self.active.base_offset(), self.active.size())
    }

    /// Returns [`ProducerStateManager::first_unstable_offset`], or [`Offset::MAX`] if there is none.
    pub(crate) fn first_unstable(&self) -> Offset {
        if self.has_stale_producers {
            return Offset::ZERO;
        }
        self.producers.first_unstable_offset().unwrap_or(Offset::MAX)
    }

    /// Records that a batch of `epoch` is appended at `offset`, which is at or after the log end offset.
    pub(crate) fn assign_epoch(&mut self, epoch: Option<LeaderEpoch>, offset: Offset) {
        let is_first = self.has_epoch_without_records();
        if epoch.is_some_and(|epoch| self.epochs.assign(epoch, offset)) || is_first {
            self.durability.mark_epochs_changed();
        }
    }

    /// Returns the offset from which the leader epochs are known.
    pub(crate) fn epochs_start(&self) -> Offset {
        self.epochs.entries().first().map_or(self.next_offset, |first| first.start_offset)
    }

    /// Drops the leader epochs below `start_offset`.
    pub(crate) fn truncate_epochs_from_start(&mut self, start_offset: Offset) {
        let last = start_offset - 1;
        if let Some(epoch) = self.epochs.epoch_for_offset(last) {
            self.last_dropped = Some((last, epoch));
        }
        if self.epochs.truncate_from_start(start_offset) {
            self.durability.mark_epochs_changed();
        }
    }

    /// Returns whether the latest epoch starts at the log end, because it has no records yet or all were deleted. The
    /// checkpoint file omits such an epoch until its next record.
    fn has_epoch_without_records(&self) -> bool {
        self.epochs.latest().is_some_and(|latest| latest.start_offset >= self.next_offset)
    }

    /// Encodes the leader epoch checkpoint file, which lists only epochs that have records.
    pub(crate) fn encode_epochs(&self) -> Vec<u8> {
        self.epochs.encode_before(self.next_offset)
    }

    /// Starts an fsync of the log's own files. Later appends wait for the next one.
    pub(crate) fn begin_flush(&mut self) -> FlushPlan {
        self.unflushed.clear();
        self.durability.begin_flush(self.end())
    }

    /// Returns whether the log has files. The first append creates them.
    pub(crate) fn is_on_disk(&self, segments: &[Arc<Segment>]) -> bool {
        self.active.has_file() || segments.len() > 1
    }

    /// Returns whether the leader epochs lack those of uploaded records, which recovery cannot rebuild.
    pub(crate) fn are_epochs_missing(&self, offsets: &StartOffsets) -> bool {
        let start = self.epochs_start();
        offsets.uploaded().is_some()
            && start > offsets.log_start().min(self.next_offset)
            && start != self.restored_epochs_start
    }

    /// Returns the end offset of `epoch`. On a copying leader, every epoch after that of the last batch ends at the log end.
    pub(crate) fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        let end_offset = self.next_offset;
        self.epochs.end_offset_for_epoch(epoch, end_offset).or_else(|| {
            let epoch = self.epochs.latest().map_or(epoch, |latest| latest.epoch);
            let is_copying =
                matches!(self.commit.role(), ReplicaRole::Leader { is_copying: true, .. });
            is_copying.then_some(EpochEndOffset { epoch, end_offset })
        })
    }

    /// Makes this replica the leader in `epoch`, which starts at the log end offset.
    pub(crate) fn become_leader(&mut self, epoch: LeaderEpoch, is_copying: bool) {
        if is_copying {
            // An earlier local epoch without records can be higher than the epoch of the next copied batch.
            self.epochs.truncate_from_end(self.next_offset);
        } else if self.epochs.latest().is_none_or(|latest| latest.epoch < epoch) {
            // Kafka assigns an epoch at its first batch, which would drop an earlier entry.
            self.epochs.assign(epoch, self.next_offset);
        }
        self.commit.become_leader(epoch, is_copying);
        self.verifications = Verifications::default();
    }
}
