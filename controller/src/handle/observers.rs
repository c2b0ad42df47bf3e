//! The voter side of observer fetches: serves committed entries and tracks the observers. The leader knows all
//! observers, because they fetch from it while it is reachable.

use std::time::Duration;

use protocol_codec::messages::quorum_fetch::{QuorumEntry, Request, Response};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::command::AnyOutcome;
use crate::handle::ControllerHandle;
use crate::image::LogPosition;
use crate::image::voters::Voter;
use crate::raft::driver::RaftEvent;
use crate::raft::node::LogSuffix;
use crate::raft::{snapshot, store};
use crate::status::{ControllerState, QuorumStatus};

impl ControllerHandle {
    /// Handles an observer's fetch. Returns the committed entries after the observer's last one, or a snapshot.
    pub async fn serve_fetch(&self, request: Request) -> Response {
        if *self.state().borrow() != ControllerState::Ready || self.shared().is_bypassed() {
            let error_code = ErrorCode::NotLeaderOrFollower.code();
            return Response { error_code, ..Response::default() };
        }
        let last = LogPosition {
            index: request.last_index.cast_unsigned(),
            term: request.last_term.cast_unsigned(),
        };
        let from =
            Voter { node_id: BrokerId(request.from_node), directory_id: request.from_directory };
        self.shared().observers.lock().record_fetch(from, last.index, Instant::now());
        let wait =
            Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0)).min(FETCH_MAX_WAIT);
        // After a timeout the response still identifies the leader.
        let _new_entries =
            tokio::time::timeout(wait, self.wait_for_applied(last.index.saturating_add(1))).await;
        let status = self.quorum_status();
        let image = self.image();
        let mut response = Response {
            leader_id: BrokerId::to_wire(status.leader),
            leader_epoch: status.leader_epoch,
            high_watermark: i64::try_from(image.last_applied.index + 1).unwrap_or(i64::MAX),
            ..Response::default()
        };
        let committed = image.last_applied;
        if last.index > 0 && last.history() > committed.history() {
            // This voter belongs to a history that an unsafe recovery has superseded.
            response.error_code = ErrorCode::NotLeaderOrFollower.code();
            return response;
        }
        if has_diverged(last, committed) {
            response.error_code = ErrorCode::FencedLeaderEpoch.code();
            return response;
        }
        if committed.index <= last.index {
            return response;
        }
        let bytes_max = request.max_bytes.clamp(0, FETCH_MAX_BYTES).cast_unsigned();
        match self.entries_after(last, bytes_max.into()).await {
            Some(LogSuffix::Entries(entries)) => {
                let entries = entries.into_iter().map(|entry| QuorumEntry {
                    index: entry.index.cast_signed(),
                    term: entry.term.cast_signed(),
                    content: store::content(&entry).clone(),
                });
                response.entries = entries.collect();
            }
            Some(LogSuffix::Diverged) => response.error_code = ErrorCode::FencedLeaderEpoch.code(),
            Some(LogSuffix::Truncated) | None => {
                // The snapshot may be large, so encode it without blocking the runtime.
                let encoded = tokio::task::spawn_blocking(move || snapshot::encode(&image)).await;
                response.snapshot = encoded.ok().map(Into::into);
            }
        }
        response
    }

    async fn entries_after(&self, last: LogPosition, bytes_max: u64) -> Option<LogSuffix> {
        let (reply, entries) = oneshot::channel();
        self.send_peer_event(|permit| RaftEvent::Read { last, bytes_max, reply, permit });
        tokio::time::timeout(READ_TIMEOUT, entries).await.ok()?.ok()
    }

    /// Adds the observers to a DescribeQuorum outcome.
    pub(crate) fn with_observers(&self, outcome: AnyOutcome) -> AnyOutcome {
        match outcome {
            AnyOutcome::DescribeQuorum(status) => {
                AnyOutcome::DescribeQuorum(self.add_observers(status))
            }
            other => other,
        }
    }

    pub(crate) fn add_observers(&self, mut status: QuorumStatus) -> QuorumStatus {
        let members: Vec<BrokerId> =
            status.voters.iter().chain(&status.observers).map(|member| member.node_id).collect();
        let observers = self.shared().observers.lock();
        let others = observers.status(Instant::now());
        // A node that is both a member and a recent observer is listed once.
        status.observers.extend(others.filter(|other| !members.contains(&other.node_id)));
        status
    }
}

/// Returns whether the observer's committed log has diverged from the local one. Terms never decrease along a log.
fn has_diverged(last: LogPosition, committed: LogPosition) -> bool {
    let is_older = last.history() < committed.history();
    last.index > 0 && (is_older || last.index >= committed.index && last.term < committed.term)
}

/// If a slow disk blocks the raft thread for longer, a fetch gets a snapshot from memory. Otherwise it would time out,
/// and the sender would consider this node lost.
const READ_TIMEOUT: Duration = Duration::from_millis(400);

/// How long a voter may hold a fetch while there are no new entries.
pub(crate) const FETCH_MAX_WAIT: Duration = Duration::from_millis(500);

/// The maximum size of a fetch response. A single entry may be larger.
pub(crate) const FETCH_MAX_BYTES: i32 = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lagging_or_leading_observer_has_not_diverged() {
        let at = |index, term| LogPosition { index, term };
        let committed = at(20, 5);
        for same in [at(0, 0), at(7, 2), at(20, 5), at(21, 5), at(21, 6)] {
            assert!(!has_diverged(same, committed), "{same:?}");
        }
        assert!(has_diverged(at(21, 4), committed) && has_diverged(at(20, 4), committed));
        let next = committed.next_history();
        assert!(has_diverged(committed, next) && !has_diverged(at(0, 0), next));
    }
}
