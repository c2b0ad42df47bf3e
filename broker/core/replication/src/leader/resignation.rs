//! Moves the leadership away from a failed or damaged log.
//!
//! The same bug can fail every replica. A failed replica does not fetch, so it cannot rejoin the ISR and the leadership
//! cannot move in a circle. A leader without enough working followers stays, because it still serves reads.

use controller::command::InSyncReplica;

use super::{IsrProposal, LeaderOffsets, LeaderState, PendingIsr};

impl LeaderState {
    /// Returns whether a damaged leader should resign. It stays without an intact successor, so that damaged replicas do
    /// not take turns.
    pub(crate) fn has_intact_successor(&self, log: LeaderOffsets) -> bool {
        self.intact_followers().any(|it| it.end >= Some(log.high_watermark))
    }

    /// Proposes the ISR without this broker, once `min_isr` in-sync followers have fetched after the first call. A lost
    /// proposal is repeated first. Call it periodically while the log is unfit to lead.
    #[cold]
    pub(crate) fn resign(
        &mut self,
        log: LeaderOffsets,
        min_isr: usize,
        now_ms: i64,
    ) -> Option<IsrProposal> {
        let failed_ms = *self.failed_ms.get_or_insert(now_ms);
        if self.change != PendingIsr::None {
            return self.propose(log, now_ms);
        }
        let in_sync = self.followers.iter().filter(|it| self.is_in_sync(it.id));
        let working = in_sync.clone().filter(|it| it.fetched_ms > failed_ms).count();
        if working < min_isr.max(1) || now_ms < self.backoff_until_ms {
            return None;
        }
        let isr: Vec<_> = in_sync
            .map(|it| InSyncReplica { broker_id: it.id, broker_epoch: it.broker_epoch })
            .collect();
        self.incomplete.proposed = self.incomplete_replicas();
        self.slow.proposed = self.slow.marked;
        self.change = PendingIsr::InFlight(isr.clone());
        Some(self.proposal(isr))
    }
}
