//! Asserts the leader's rules in debug builds. The checks of release builds are in `invariants.rs`.

use super::{CommitLimit, IsrProposal, LeaderOffsets, LeaderState, PendingIsr};

impl LeaderState {
    /// Asserts the rules for a result of [`LeaderState::committed`], which must have had the same arguments.
    #[inline]
    pub(crate) fn assert_limit(&self, limit: CommitLimit, log: LeaderOffsets, min_isr: usize) {
        debug_assert_eq!(
            matches!(limit, CommitLimit::Alone { .. }),
            self.isr == [self.node_id],
            "a leader must commit alone exactly if it is the only ISR member"
        );
        let (CommitLimit::Alone { limit } | CommitLimit::UpTo(limit)) = limit;
        debug_assert!(
            limit >= log.high_watermark,
            "the commit limit {limit} must not be below the high watermark of {log:?}"
        );
        if limit <= log.high_watermark {
            return;
        }
        debug_assert!(
            self.isr.len() >= self.effective_min_isr(min_isr),
            "nothing may be committed with fewer than {min_isr} in-sync replicas: {self:?}"
        );
        debug_assert!(
            !self.is_last_remaining,
            "nothing may be committed while a reassignment waits for the leader's fsync"
        );
        debug_assert!(
            self.followers.iter().all(|it| self.committable_end(it) >= Some(limit) || !self.is_in_maximal_isr(it.id)),
            "a proposed ISR member must have the records below the commit limit {limit}: {self:?}"
        );
    }

    /// Asserts the rules for a proposal that is about to be sent.
    pub(super) fn assert_proposal(&self, proposal: &IsrProposal) {
        let IsrProposal { isr, resign, flushed, .. } = proposal;
        debug_assert!(
            matches!(&self.change, PendingIsr::InFlight(pending) if pending == isr),
            "the high watermark must wait for {proposal:?} before it is sent"
        );
        debug_assert!(
            !resign || !isr.is_empty() && isr.iter().all(|it| self.is_in_sync(it.broker_id)),
            "a leader may resign only in favour of members of its ISR {:?}: {proposal:?}",
            self.isr
        );
        debug_assert!(
            !flushed || self.has_elr || self.is_last_remaining,
            "a leader may report an fsync only while it commits nothing: {proposal:?}"
        );
    }
}
