//! The voters' side of nodes that do not vote: what they get, and who they are. The leader knows them, since
//! they ask it as long as it answers.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_fetch::{QuorumEntry, Request, Response};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{BYTES_MAX, WAIT_MAX};
use crate::command::Outcome;
use crate::handle::{ControllerHandle, ControllerState, QuorumStatus, VoterStatus};
use crate::image::LogPosition;
use crate::image::voters::Voter;
use crate::raft::driver::Event;
use crate::raft::node::Rest;
use crate::raft::{snapshot, store};

/// Who was silent for longer is no observer any more: Kafka's time for it.
const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Observers that are remembered. Clusters have fewer brokers.
const OBSERVERS_MAX: usize = 4096;

/// Who has asked this node for what is committed.
#[derive(Debug, Default)]
pub(crate) struct Observers {
    by_node: BTreeMap<Voter, Observed>,
}

#[derive(Clone, Copy, Debug)]
struct Observed {
    last_index: u64,
    asked_at: Instant,
}

impl Observers {
    fn heard(&mut self, from: Voter, last_index: u64, now: Instant) {
        self.by_node.retain(|other, seen| {
            let is_former_self = other.node_id == from.node_id && *other != from;
            !is_former_self && now - seen.asked_at < SILENCE_MAX
        });
        if self.by_node.len() < OBSERVERS_MAX || self.by_node.contains_key(&from) {
            self.by_node.insert(from, Observed { last_index, asked_at: now });
        }
    }

    fn status(&self, now: Instant) -> impl Iterator<Item = VoterStatus> {
        let recent = self.by_node.iter().filter(move |(_, seen)| now - seen.asked_at < SILENCE_MAX);
        recent.map(move |(from, seen)| VoterStatus {
            node_id: from.node_id,
            directory_id: from.directory_id,
            log_end_offset: i64::try_from(seen.last_index.saturating_add(1)).ok(),
            silent_ms: i64::try_from((now - seen.asked_at).as_millis()).ok(),
        })
    }
}

impl ControllerHandle {
    /// Answers a node that does not vote: what was committed after the last entry that it has, or
    /// everything.
    pub async fn serve_fetch(&self, request: Request) -> Response {
        if *self.state().borrow() != ControllerState::Ready || self.shared().is_bypassed() {
            let error_code = ErrorCode::NotLeaderOrFollower.code();
            return Response { error_code, ..Response::default() };
        }
        let last = LogPosition {
            index: request.last_index.cast_unsigned(),
            term: request.last_term.cast_unsigned(),
        };
        let from = Voter { node_id: request.from_node, directory_id: request.from_directory };
        self.shared().observers.lock().heard(from, last.index, Instant::now());
        let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
        // Without news the answer says at least who leads.
        let _news = tokio::time::timeout(wait, self.applied(last.index.saturating_add(1))).await;
        let status = self.quorum_status();
        let image = self.image();
        let mut response = Response {
            leader_id: status.leader.unwrap_or(-1),
            leader_epoch: status.leader_epoch,
            high_watermark: i64::try_from(image.last_applied.index + 1).unwrap_or(i64::MAX),
            ..Response::default()
        };
        let committed = image.last_applied;
        if last.index > 0 && last.history() > committed.history() {
            // This is the one of whom nobody should hear any more.
            response.error_code = ErrorCode::NotLeaderOrFollower.code();
            return response;
        }
        if has_parted(last, committed) {
            response.error_code = ErrorCode::FencedLeaderEpoch.code();
            return response;
        }
        if committed.index <= last.index {
            return response;
        }
        let bytes_max = request.max_bytes.clamp(0, BYTES_MAX).cast_unsigned();
        match self.entries_after(last, bytes_max.into()).await {
            Some(Rest::Entries(entries)) => {
                let entries = entries.into_iter().map(|entry| QuorumEntry {
                    index: entry.index.cast_signed(),
                    term: entry.term.cast_signed(),
                    content: store::content(&entry).clone(),
                });
                response.entries = entries.collect();
            }
            Some(Rest::Parted) => response.error_code = ErrorCode::FencedLeaderEpoch.code(),
            Some(Rest::Truncated) | None => {
                // It may be large; the runtime's other work goes on.
                let encoded = tokio::task::spawn_blocking(move || snapshot::encode(&image)).await;
                response.snapshot = encoded.ok().map(Into::into);
            }
        }
        response
    }

    async fn entries_after(&self, last: LogPosition, bytes_max: u64) -> Option<Rest> {
        let (reply, entries) = oneshot::channel();
        self.tell(|room| Event::Read { last, bytes_max, reply, room });
        entries.await.ok()
    }

    /// Adds the observers to what the leader says of its quorum.
    pub(crate) fn with_observers(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::DescribeQuorum(status) => Outcome::DescribeQuorum(self.observed(status)),
            other => other,
        }
    }

    pub(crate) fn observed(&self, mut status: QuorumStatus) -> QuorumStatus {
        let members: Vec<i32> =
            status.voters.iter().chain(&status.observers).map(|member| member.node_id).collect();
        let observers = self.shared().observers.lock();
        let others = observers.status(Instant::now());
        // One that voted for a while is named once.
        status.observers.extend(others.filter(|other| !members.contains(&other.node_id)));
        status
    }
}

/// Whether what a node has heard to be committed is not in the log that is committed here: terms never fall
/// along a log.
fn has_parted(last: LogPosition, committed: LogPosition) -> bool {
    let is_older = last.history() < committed.history();
    last.index > 0 && (is_older || last.index >= committed.index && last.term < committed.term)
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use super::*;

    #[test]
    fn who_lags_or_is_ahead_follows_the_same_log() {
        let at = |index, term| LogPosition { index, term };
        let committed = at(20, 5);
        for same in [at(0, 0), at(7, 2), at(20, 5), at(21, 5), at(21, 6)] {
            assert!(!has_parted(same, committed), "{same:?}");
        }
        assert!(has_parted(at(21, 4), committed) && has_parted(at(20, 4), committed));
        let next = committed.next_history();
        assert!(has_parted(committed, next) && !has_parted(at(0, 0), next));
    }

    #[test]
    fn an_observer_is_named_once_and_as_long_as_it_asks() {
        let mut observers = Observers::default();
        let start = Instant::now();
        let from =
            |node_id, directory| Voter { node_id, directory_id: Uuid::from_bytes([directory; 16]) };
        observers.heard(from(4, 1), 7, start);
        observers.heard(from(5, 2), 8, start);
        let later = start + SILENCE_MAX / 2;
        // It has lost its disk.
        observers.heard(from(4, 3), 9, later);
        let named = |observers: &Observers, now| {
            let said = |one: VoterStatus| (one.node_id, one.log_end_offset);
            observers.status(now).map(said).collect::<Vec<_>>()
        };
        assert_eq!(named(&observers, later), [(4, Some(10)), (5, Some(9))]);
        assert_eq!(named(&observers, start + SILENCE_MAX), [(4, Some(10))]);
        // No node of ours says -1.
        observers.heard(from(4, 3), u64::MAX, later);
        assert_eq!(named(&observers, start + SILENCE_MAX), [(4, None)]);
    }
}
