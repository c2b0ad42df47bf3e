//! Checks the leader's decisions in release builds. See docs/internals/invariants.md.
//!
//! Each check gets the same state and offsets as the decision, so no fetch and no other thread can make it fail.

use protocol_codec::{BrokerId, Offset};
use storage::{TopicPartition, Violation, ensure_invariant};

use super::{CommitLimit, IsrProposal, LeaderOffsets, LeaderState, PendingIsr};

impl LeaderState {
    /// Checks that every replica that the controller could elect has the records that `limit` commits.
    #[inline]
    pub(crate) fn check_commit(
        &self,
        partition: &TopicPartition,
        limit: CommitLimit,
        log: LeaderOffsets,
    ) -> Result<(), Violation> {
        let (CommitLimit::Alone { limit } | CommitLimit::UpTo(limit)) = limit;
        if limit <= log.high_watermark {
            return Ok(());
        }
        ensure_invariant!(
            !self.has_elr,
            partition,
            "expected the high watermark to stay at {} while the ELR has members, but its limit is {limit}",
            log.high_watermark
        );
        let mut followers = self.isr.iter().filter(|id| **id != self.node_id);
        followers.try_for_each(|id| self.check_has_records(partition, *id, limit))
    }

    /// Returns the result of [`LeaderState::propose`] after checking it.
    #[inline]
    pub(crate) fn propose_checked(
        &mut self,
        partition: &TopicPartition,
        log: LeaderOffsets,
        now_ms: i64,
    ) -> Result<Option<IsrProposal>, Violation> {
        // A lost proposal is repeated unchanged, even if a member has restarted with fewer records.
        let is_new = matches!(self.change, PendingIsr::None);
        let Some(proposal) = self.propose(log, now_ms) else { return Ok(None) };
        let committed = log.high_watermark.max(self.epoch_start);
        for id in proposal.isr.iter().map(|member| member.broker_id) {
            if is_new && !self.isr.contains(&id) {
                let checked = self.check_has_records(partition, id, committed);
                // A proposal that is never sent gets no result, and would block the resignation.
                checked.inspect_err(|_| self.change = PendingIsr::None)?;
            }
        }
        Ok(Some(proposal))
    }

    #[inline]
    fn check_has_records(
        &self,
        partition: &TopicPartition,
        id: BrokerId,
        committed: Offset,
    ) -> Result<(), Violation> {
        let follower = self.followers.iter().find(|it| it.id == id);
        let end = follower.and_then(|it| self.committable_end(it));
        ensure_invariant!(
            end >= Some(committed),
            partition,
            "expected broker {id} to have reached offset {committed} as an ISR member, but its log ends at {}",
            Offset::to_wire(end)
        );
        Ok(())
    }
}
