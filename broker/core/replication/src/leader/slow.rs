//! Marks a replica whose fsyncs are much slower than all others, so that commits do not wait for them. It can be the leader.
//!
//! Invariants:
//!
//! - A replica's fsync is skipped only while the metadata has its mark, and at least two other ISR members fsync each record.
//! - The leader stops skipping before it proposes to clear the mark, and does not resume under the same mark. It proposes
//!   that only once the replica has fsynced every committed record.
//! - The controller does not count the slow replica. If only one other ISR member remains, the departing one joins the ELR,
//!   which blocks commits until the mark is cleared. A reassignment that keeps the slow replica waits too.
//! - Unclean recovery compares the unmarked members of the ISR and both ELRs. The slow replica wins only if it provably has
//!   their records, because a power failure can also undo its truncations.
//!
//! Unclean recovery thus has two logs that contained every committed record, and one disk may be lost. Electing the slow
//! replica from the ISR or the ELR is safe, because a broker leaves both after a power failure.
//!
//! Only a partition that receives records gets and keeps a mark, so an idle one causes no metadata changes. The limits
//! below allow a busy one two changes in 13 seconds, unless its ISR changes too.

use std::iter;
use std::num::NonZeroU32;

use protocol_codec::{BrokerId, Offset};

use super::{FollowerState, LeaderOffsets, LeaderState, RegisteredState};

/// A replica is marked if its fsyncs take this many times as long as those of every other ISR member.
const MARK_FACTOR: u32 = 4;
/// It keeps the mark down to this factor.
const KEEP_FACTOR: u32 = 2;
/// A faster fsync counts as this long. A mark would save little below that, and short times vary by large factors.
const FSYNC_MICROS_MIN: u32 = 2_000;
/// The number of consecutive comparisons that must find the same replica. They are half a second apart.
const COMPARISONS_MIN: u32 = 6;
/// A mark or a suspicion ends when no comparison has confirmed it for this long.
const EXPIRY_MS: i64 = 10_000;

/// The state of the mark.
#[derive(Debug, Default)]
pub(super) struct SlowReplica {
    /// The mark in the metadata.
    pub(super) marked: Option<BrokerId>,
    /// The mark in the pending proposal, which a retry must repeat.
    pub(super) proposed: Option<BrokerId>,
    /// The replica whose fsyncs the commits do not wait for.
    skipped: Option<BrokerId>,
    is_clearing: bool,
    /// The replica that the last `comparisons` comparisons have found slow.
    suspect: Option<BrokerId>,
    comparisons: u32,
    /// The time of the last comparison that has confirmed `marked` or `suspect`.
    confirmed_ms: i64,
    /// The log end offset at the last comparison.
    compared_end: Offset,
    removing: Vec<BrokerId>,
    own_durable_end: Offset,
}

/// The state of the leader's own disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnDisk {
    /// See [`crate::fetch_tags::fsync_micros`].
    pub fsync_micros: Option<NonZeroU32>,
}

/// The records that the leader must fsync before it commits them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnFsync {
    ByConfig,
    /// Also those without `acks=all`, which usually rely on the fsyncs of two followers.
    All,
    None,
}

impl SlowReplica {
    pub(super) fn apply_metadata(&mut self, registered: RegisteredState<'_>, now_ms: i64) {
        if registered.slow != self.marked {
            *self = Self { marked: registered.slow, confirmed_ms: now_ms, ..Self::default() };
        }
        self.skipped = None;
        self.comparisons = 0;
        self.removing = registered.removing.to_vec();
    }
}

impl LeaderState {
    /// Compares the fsync times of the ISR members, if the log has grown since the last call. Call it periodically.
    pub(crate) fn compare_fsyncs(
        &mut self,
        own: OwnDisk,
        log_end: Offset,
        min_isr: usize,
        now_ms: i64,
    ) {
        // Without new records, the times could be those of a stall that has long ended.
        if std::mem::replace(&mut self.slow.compared_end, log_end) >= log_end {
            return;
        }
        let factor = if self.slow.marked.is_some() { KEEP_FACTOR } else { MARK_FACTOR };
        let found =
            outlier(self.fsync_times(own), factor).filter(|id| self.can_spare(*id, min_isr));
        let slow = &mut self.slow;
        if slow.marked.is_none() {
            let continues = found == slow.suspect && now_ms - slow.confirmed_ms <= EXPIRY_MS;
            slow.comparisons = if continues { slow.comparisons.saturating_add(1) } else { 1 };
            slow.suspect = found;
        }
        if slow.marked.is_none() || found == slow.marked {
            slow.confirmed_ms = now_ms;
        }
    }

    /// Decides whether to skip the fsyncs of the marked replica. Call it before [`LeaderState::committed`], and apply
    /// the result together with that limit.
    #[inline]
    pub(crate) fn update_skipped(
        &mut self,
        own: impl FnOnce() -> OwnDisk,
        min_isr: usize,
        now_ms: i64,
    ) -> OwnFsync {
        let Some(id) = self.slow.marked else { return OwnFsync::ByConfig };
        let own = own();
        let must_end = now_ms - self.slow.confirmed_ms > EXPIRY_MS || !self.can_spare(id, min_isr);
        let do_all_fsync = self.fsync_times(own).all(|(_, micros)| micros.is_some());
        let slow = &mut self.slow;
        slow.is_clearing |= must_end;
        slow.skipped = (do_all_fsync && !slow.is_clearing).then_some(id);
        if slow.skipped == Some(self.node_id) { OwnFsync::None } else { OwnFsync::All }
    }

    /// Returns whether the mark waits for the leader's next fsync before it can be cleared.
    #[inline]
    pub(crate) fn is_clearing_own_mark(&self) -> bool {
        self.slow.is_clearing && self.slow.marked == Some(self.node_id)
    }

    /// Records what the leader has fsynced. Call it before each proposal while [`LeaderState::is_clearing_own_mark`].
    pub(crate) fn set_own_durable_end(&mut self, end: Offset) {
        self.slow.own_durable_end = end;
    }

    /// Returns the offset up to which a follower allows commits, if it has fetched.
    #[inline]
    pub(super) fn committable_end(&self, follower: &FollowerState) -> Option<Offset> {
        let is_skipped = self.slow.skipped == Some(follower.id);
        follower.end.map(|end| if is_skipped { follower.received } else { end })
    }

    /// Chooses the mark for a new proposal, and returns whether it differs from that in the metadata.
    #[inline]
    pub(super) fn propose_mark(&mut self, log: LeaderOffsets, changes_isr: bool) -> bool {
        self.slow.proposed = match self.slow.marked {
            Some(id) if self.slow.is_clearing && self.has_fsynced_committed(id, log) => None,
            // The suspect is taken, so that a rejected mark needs new comparisons.
            None if self.slow.comparisons >= COMPARISONS_MIN && !changes_isr => {
                self.slow.suspect.take()
            }
            unchanged => unchanged,
        };
        self.slow.proposed != self.slow.marked
    }

    fn has_fsynced_committed(&self, id: BrokerId, log: LeaderOffsets) -> bool {
        // An earlier leader may have committed everything before this epoch.
        let committed = log.high_watermark.max(self.epoch_start);
        if id == self.node_id {
            return self.is_flushed || self.slow.own_durable_end >= committed;
        }
        self.followers.iter().any(|it| it.id == id && it.end >= Some(committed))
    }

    /// Returns whether the controller has enough copies without the fsyncs of `id`, and waits for nothing that a mark blocks.
    fn can_spare(&self, id: BrokerId, min_isr: usize) -> bool {
        let removing = &self.slow.removing;
        self.is_in_sync(id)
            && self.isr.len() > self.effective_min_isr(min_isr).max(2)
            && !self.has_elr
            && (removing.is_empty() || removing.contains(&id))
    }

    fn fsync_times(&self, own: OwnDisk) -> impl Iterator<Item = FsyncTime> + Clone {
        let followers = self.followers.iter().filter(move |it| self.is_in_maximal_isr(it.id));
        iter::once((self.node_id, own.fsync_micros))
            .chain(followers.map(|it| (it.id, it.fsync_micros)))
    }
}

/// A replica and the usual time of its fsyncs in microseconds, if it has reported one.
type FsyncTime = (BrokerId, Option<NonZeroU32>);

/// Returns the replica that takes at least `factor` times as long as each other one, if all times are known.
fn outlier(times: impl Iterator<Item = FsyncTime> + Clone, factor: u32) -> Option<BrokerId> {
    let (slowest, longest) = times.clone().max_by_key(|(_, micros)| *micros)?;
    let limit = longest?.get() / factor;
    let mut others = times.filter(|(id, _)| *id != slowest);
    let is_fast = |micros: NonZeroU32| micros.get().max(FSYNC_MICROS_MIN) <= limit;
    others.all(|(_, micros)| micros.is_some_and(is_fast)).then_some(slowest)
}
