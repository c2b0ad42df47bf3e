//! Forwards commands to the active controller.
//!
//! The caller gets the outcome only after the local image includes the change, which gives read-your-writes
//! consistency.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::command::{Command, Outcome};
use crate::error::ControllerError;
use crate::handle::ControllerHandle;
use crate::image::controllers::{ControllerEndpoint, Standing};
use crate::membership::VoterChange;
use crate::peers::ForwardError;
use crate::status::{ControllerState, QuorumStatus};

/// The time to find a leader and then to see the change in the local image. An election takes one or two seconds, and
/// there may be two in a row.
const PATIENCE: Duration = Duration::from_secs(15);

/// The timeout for the leader to describe the quorum. Tools are waiting, and the local view is an acceptable fallback.
const DESCRIPTION_MAX: Duration = Duration::from_secs(3);

/// The backoff between forwarding attempts. A leader change ends it early.
const RETRY: Duration = Duration::from_millis(100);

/// The backoff between requests to join the quorum.
const REPEAT: Duration = Duration::from_millis(300);

/// The interval at which a member confirms its membership.
const RENEW: Duration = Duration::from_secs(10);

/// The maximum encoded size of a forwarded client command. Heartbeats share the connection and would queue behind it.
/// The resulting log entry, which has its own limit, is up to four times smaller.
const FORWARDED_BYTES_MAX: usize = 32 << 20;

/// The active controller's response to a forwarded command.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The index of a log entry. An image that has applied it includes the outcome.
    pub applied: u64,
    pub result: Result<Outcome, ControllerError>,
}

/// A forwarded command that this release cannot decode.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode a forwarded command: {0}")]
pub struct ForwardedError(#[from] serde_json::Error);

impl ControllerHandle {
    /// Submits a command to the active controller, and waits until it is committed, applied locally and published to
    /// the listener.
    ///
    /// # Errors
    /// [`ControllerError`] if the command has no outcome, for example because there is no active controller.
    pub async fn submit(&self, command: Command) -> Result<Outcome, ControllerError> {
        self.submit_until(Instant::now() + PATIENCE, command).await
    }

    pub(crate) async fn submit_until(
        &self,
        deadline: Instant,
        command: Command,
    ) -> Result<Outcome, ControllerError> {
        if self.is_alone() {
            return self.decide(command).await;
        }
        if self.state().borrow().is_over() {
            return Err(self.stopped());
        }
        let Answer { applied, result } = self.ask(command, deadline).await?;
        if result.is_ok() {
            let seen = tokio::time::timeout_at(deadline, self.applied(applied));
            seen.await.map_err(|_| ControllerError::OutcomeUnknown)??;
        }
        result
    }

    /// Returns the leader's view of the quorum, or the local view if no leader is known or it does not respond.
    pub async fn describe_quorum(&self) -> QuorumStatus {
        if self.leader() == Some(self.node_id()) {
            return self.observed(self.quorum_status());
        }
        let mut leader = self.watch_leader();
        let deadline = Instant::now() + DESCRIPTION_MAX;
        tokio::select! {
            biased;
            _nobody = leader.wait_for(Option::is_none) => {}
            described = self.submit_until(deadline, Command::DescribeQuorum) => {
                if let Ok(Outcome::DescribeQuorum(status)) = described {
                    return status;
                }
            }
        }
        self.quorum_status()
    }

    /// Finds the active controller and sends the command to it.
    async fn ask(&self, command: Command, deadline: Instant) -> Result<Answer, ControllerError> {
        let encoded = Bytes::from(encode(&command)?);
        let (bytes, max) = (encoded.len(), FORWARDED_BYTES_MAX);
        if bytes > max && command.is_of_client() {
            return Err(ControllerError::TooLarge { bytes, max });
        }
        let mut leader = self.leader();
        let mut turn = None;
        loop {
            // Without a known leader, try the other nodes in turn. The leader does not contact a new node.
            let asked = leader.or_else(|| {
                turn = self.next_to_ask(turn);
                turn
            });
            let answer = match asked {
                Some(other) if other != self.node_id() => {
                    self.forward(other, encoded.clone(), deadline).await?
                }
                // A local command completes only after the image includes it.
                Some(_) | None => Answer { applied: 0, result: self.decide(command.clone()).await },
            };
            let Err(ControllerError::NotController { leader: named }) = answer.result else {
                return Ok(answer);
            };
            if Instant::now() >= deadline {
                return Ok(answer);
            }
            // Follow the leader hint, unless it points to the node that was just tried.
            leader = match named {
                Some(_) if named != asked => named,
                Some(_) | None => self.wait_for_leader(self.leader()).await,
            };
        }
    }

    /// Keeps this node a member of the quorum until it stops. The leader does not contact a node that it has dropped,
    /// so the join request is repeated periodically and whenever no leader is known.
    pub(crate) async fn take_part(self, endpoint: Option<ControllerEndpoint>) {
        let join = Command::ChangeVoters(VoterChange::Join { voter: self.me(), endpoint });
        let (mut leader, mut state) = (self.watch_leader(), self.state());
        let (mut said, mut removed) = (None, false);
        loop {
            // Always send the request, because the local image may be stale or empty.
            let answer = self.ask(join.clone(), Instant::now() + PATIENCE).await;
            match answer.and_then(|answer| answer.result) {
                Err(ControllerError::Stopped(_)) => return,
                Ok(Outcome::ChangeVoters(Err(error))) if said.as_ref() != Some(&error) => {
                    tracing::info!(%error, "This node cannot join the metadata quorum yet");
                    said = Some(error);
                }
                // The leader needs a moment to replicate the metadata to this node.
                Ok(_) | Err(_) => {}
            }
            tokio::time::sleep(REPEAT).await;
            if self.image().voters.is_member(&self.me()) {
                removed = self.say_if_removed(removed);
                tokio::select! {
                    _left = leader.wait_for(Option::is_none) => {}
                    _stopped = state.wait_for(ControllerState::is_over) => return,
                    () = tokio::time::sleep(RENEW) => {}
                }
            }
        }
    }

    /// Returns whether an operator has removed this node from the voters, and logs a warning the first time.
    fn say_if_removed(&self, known: bool) -> bool {
        let standing = self.image().controllers.standing(self.node_id());
        let removed = matches!(standing, Standing::Removed(_));
        if removed && !known {
            tracing::warn!(
                "This node was removed from the voters of the metadata quorum. It keeps \
                 replicating the metadata, but does not vote until it is added with \
                 kafka-metadata-quorum.sh add-controller"
            );
        }
        removed
    }

    /// Executes a command forwarded by another node, if this node is the leader, and returns the encoded response.
    ///
    /// # Errors
    /// [`ForwardDecodeError`] if the command cannot be decoded.
    pub async fn decide_forwarded(&self, command: Bytes) -> Result<Bytes, ForwardedError> {
        let command = serde_json::from_slice(&command)?;
        let result = self.decide(command).await.map(|outcome| self.with_observers(outcome));
        let answer = Answer { applied: self.image().last_applied.index, result };
        Ok(serde_json::to_vec(&answer)?.into())
    }

    async fn forward(
        &self,
        leader: i32,
        command: Bytes,
        deadline: Instant,
    ) -> Result<Answer, ControllerError> {
        let answered = tokio::time::timeout_at(deadline, self.peers().forward(leader, command));
        match answered.await {
            Ok(Ok(bytes)) => serde_json::from_slice(&bytes)
                .map_err(|error| ControllerError::Internal(error.to_string())),
            Ok(Err(ForwardError::NotSent)) => {
                let result = Err(ControllerError::NotController { leader: None });
                Ok(Answer { applied: 0, result })
            }
            Ok(Err(ForwardError::NoAnswer)) | Err(_) => Err(ControllerError::OutcomeUnknown),
        }
    }

    /// Waits for a leader change, at most for [`RETRY_BACKOFF`].
    async fn wait_for_leader(&self, before: Option<i32>) -> Option<i32> {
        let mut leader = self.watch_leader();
        let changed = leader.wait_for(|leader| *leader != before);
        // The result holds the channel's read lock. Taking that lock again deadlocks if the raft thread has
        // started to wait for the write lock in between.
        drop(tokio::time::timeout(RETRY, changed).await);
        self.leader()
    }
}

fn encode(command: &Command) -> Result<Vec<u8>, ControllerError> {
    serde_json::to_vec(command).map_err(|error| ControllerError::Internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::thread;

    use super::*;
    use crate::peers::NoPeers;

    #[test]
    fn waiting_for_a_leader_does_not_deadlock_with_the_raft_thread() {
        let (handle, _publisher) = ControllerHandle::manual(1, 2, Arc::new(NoPeers)).unwrap();
        let shared = handle.shared().clone();
        let reader = thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            for _ in 0..100_000 {
                assert_eq!(runtime.block_on(handle.wait_for_leader(None)), Some(2));
            }
        });
        let (finished, has_finished) = mpsc::channel();
        thread::spawn(move || {
            while !reader.is_finished() {
                shared.set_quorum(QuorumStatus { leader: Some(2), ..QuorumStatus::default() });
            }
            finished.send(reader.join().is_ok()).unwrap();
        });
        assert_eq!(has_finished.recv_timeout(Duration::from_secs(120)), Ok(true));
    }
}
