//! Broker liveness on the active controller: tracks heartbeats and fences brokers whose session has expired.
//!
//! Time is measured in ticks that this node has processed, so sessions do not expire while it is paused or slow.

use super::node::RaftNode;
use crate::command::{
    AnyCommand, AnyOutcome, BrokerHeartbeat, BypassLinks, FenceBroker, HeartbeatState,
    MaintainPartitions,
};
use crate::config_rules::LeaderBalance;
use crate::publisher::Reply;
use crate::sessions::{BrokerSessions, ExpiredSession};

/// The tick interval.
pub(super) const TICK_MS: i64 = 100;

/// Converts milliseconds to whole ticks.
pub(super) fn ticks(ms: i64) -> usize {
    usize::try_from(ms / TICK_MS).unwrap_or(0)
}

impl RaftNode {
    /// Returns whether the node needs ticks, because it has peers or brokers to monitor, or pending timed work.
    pub fn needs_ticks(&self) -> bool {
        let others =
            || self.image.brokers.unfenced().any(|broker| broker.id != self.local_voter().node_id);
        !self.is_only_member()
            || others()
            || self.has_pending_voter_changes()
            || self.is_recovering_sole_voter()
    }

    /// Starts tracking broker sessions. Each broker gets a full session timeout.
    pub(super) fn start_broker_sessions(&mut self) {
        self.sessions = Some(BrokerSessions::new(self.config.session_timeout_ms));
    }

    /// Renews a broker's session on a heartbeat, regardless of the command's result. For a stale heartbeat from before
    /// the broker was fenced, returns an outcome that changes nothing.
    pub(super) fn record_heartbeat(&mut self, command: &AnyCommand) -> Option<AnyOutcome> {
        let AnyCommand::BrokerHeartbeat(BrokerHeartbeat {
            broker_id,
            broker_epoch,
            applied,
            links,
            ..
        }) = command
        else {
            return None;
        };
        let now_ms = self.contacts.now_ms();
        let sessions = self.sessions.as_mut()?;
        if !sessions.proves_liveness(*broker_id, *applied) {
            let behind = HeartbeatState { caught_up: false, fenced: true, may_shut_down: false };
            return Some(AnyOutcome::BrokerHeartbeat(Ok(behind)));
        }
        sessions.touch(*broker_id, *broker_epoch, *applied, now_ms);
        sessions.links.report(*broker_id, links);
        self.contacts.mark_reachable(*broker_id);
        None
    }

    /// Moves leaders and shrinks ISRs while brokers report that they cannot reach each other.
    pub(super) fn bypass_broken_links(&mut self, now_ms: i64) {
        let (Some(sessions), Some(image)) = (&mut self.sessions, &self.speculative) else { return };
        let Some(bypass) = sessions.links.tick(&image.brokers, self.contacts.now_ms()) else {
            return;
        };
        let BypassLinks { links, demoted, .. } = bypass.clone();
        // A failed command is repeated while the links stay broken.
        let log: Reply = Box::new(move |outcome| {
            if let Ok(AnyOutcome::BypassLinks(partitions @ 1..)) = outcome {
                tracing::warn!(
                    ?links,
                    ?demoted,
                    partitions,
                    "Some brokers cannot reach each other, so leaders were moved or ISRs were shrunk"
                );
            }
        });
        self.submit(now_ms, 0, AnyCommand::BypassLinks(bypass), log);
    }

    /// Submits the periodic partition maintenance when it is due.
    pub(super) fn maintain_partitions(&mut self, now_ms: i64) {
        let LeaderBalance { check_interval_ms, auto_rebalance: prefer } =
            self.rules.leader_balance();
        let is_due = self.contacts.now_ms() % check_interval_ms.max(TICK_MS) < TICK_MS;
        if is_due && self.speculative.is_some() {
            // The preferred leader may be a broker that its followers cannot reach.
            let prefer = prefer && self.sessions.as_ref().is_some_and(|all| all.links.is_empty());
            // A failure is retried at the next interval.
            self.submit(
                now_ms,
                0,
                AnyCommand::MaintainPartitions(MaintainPartitions { prefer }),
                Box::new(|_| {}),
            );
        }
    }

    /// Fences the brokers whose session has expired and those whose node is unreachable, because closed connections
    /// indicate that the process has exited. If the broker is alive after all, its next heartbeat unfences it.
    pub(super) fn fence_dead_brokers(&mut self, now_ms: i64) {
        let (Some(sessions), Some(image)) = (&mut self.sessions, &self.speculative) else { return };
        let mut dead = sessions.expired(&image.brokers, self.contacts.now_ms());
        let replaced = self.contacts.take_replaced();
        let lost = image
            .brokers
            .unfenced()
            .filter(|broker| replaced.contains(&broker.id) || self.contacts.is_lost(broker.id));
        dead.extend(
            lost.map(|broker| ExpiredSession { broker_id: broker.id, broker_epoch: broker.epoch }),
        );
        for ExpiredSession { broker_id, broker_epoch } in dead {
            tracing::warn!(
                broker_id = broker_id.0,
                "Fencing an unresponsive broker and moving its leaderships"
            );
            // The outcome is not needed: if the command fails, the next tick retries it.
            let fence = AnyCommand::FenceBroker(FenceBroker { broker_id, broker_epoch });
            self.submit(now_ms, 0, fence, Box::new(|_| {}));
            if let (Some(sessions), Some(image)) = (&mut self.sessions, &self.speculative) {
                sessions.fence(broker_id, image.last_applied.index);
            }
        }
    }
}
