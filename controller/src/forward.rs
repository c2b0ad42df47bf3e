//! Commands on a node that does not lead: they go to the node that does, and the answer waits until
//! this node's own image shows what it speaks of. So a caller never sees less than it was told.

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

/// How long a command looks for a leader, and then for its effect in the local image. An election
/// takes one or two seconds, and there may be two in a row.
const PATIENCE: Duration = Duration::from_secs(15);

/// How long the leader may take to describe the quorum: tools wait for it, and can do without.
const DESCRIPTION_MAX: Duration = Duration::from_secs(3);

/// Between two attempts, unless another leader is heard of sooner.
const RETRY: Duration = Duration::from_millis(100);

/// Between two requests to be taken in.
const REPEAT: Duration = Duration::from_millis(300);

/// After so long a member makes sure that it still is one.
const RENEW: Duration = Duration::from_secs(10);

/// The most bytes of a client's command on its way to the active controller. Heartbeats take the same way and
/// would wait behind it. As an entry of the log, which has a limit too, it is up to four times shorter.
const FORWARDED_BYTES_MAX: usize = 32 << 20;

/// What the node that decided says.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    /// An image that has replayed this entry shows what the outcome speaks of.
    pub applied: u64,
    pub result: Result<Outcome, ControllerError>,
}

/// What came is no command of this release.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode a forwarded command: {0}")]
pub struct ForwardedError(#[from] serde_json::Error);

impl ControllerHandle {
    /// Has a command decided by the active controller, wherever that is, and waits until it is
    /// committed, replayed here and told to the listener.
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

    /// The quorum as its leader sees it; as this node does, as soon as nobody is known to lead.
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

    /// Finds the active controller and has it decide.
    async fn ask(&self, command: Command, deadline: Instant) -> Result<Answer, ControllerError> {
        let encoded = Bytes::from(encode(&command)?);
        let (bytes, max) = (encoded.len(), FORWARDED_BYTES_MAX);
        if bytes > max && command.is_of_client() {
            return Err(ControllerError::TooLarge { bytes, max });
        }
        let mut leader = self.leader();
        let mut turn = None;
        loop {
            // Who has heard of no leader asks the others in turn: nobody tells a node that is new.
            let asked = leader.or_else(|| {
                turn = self.next_to_ask(turn);
                turn
            });
            let answer = match asked {
                Some(other) if other != self.node_id() => {
                    self.forward(other, encoded.clone(), deadline).await?
                }
                // What is decided here is answered when the image shows it.
                Some(_) | None => Answer { applied: 0, result: self.decide(command.clone()).await },
            };
            let Err(ControllerError::NotController { leader: named }) = answer.result else {
                return Ok(answer);
            };
            if Instant::now() >= deadline {
                return Ok(answer);
            }
            // Whoever was asked may know more, but not if it names the one just tried.
            leader = match named {
                Some(_) if named != asked => named,
                Some(_) | None => self.wait_for_leader(self.leader()).await,
            };
        }
    }

    /// Sees to it that this node is a member of the quorum, until it has stopped. Those who have left it
    /// out tell it nothing any more: so it asks again from time to time, and when it hears of no leader.
    pub(crate) async fn take_part(self, endpoint: Option<ControllerEndpoint>) {
        let join = Command::ChangeVoters(VoterChange::Join { voter: self.me(), endpoint });
        let (mut leader, mut state) = (self.watch_leader(), self.state());
        let (mut said, mut removed) = (None, false);
        loop {
            // Its own image may be old, or show nothing.
            let answer = self.ask(join.clone(), Instant::now() + PATIENCE).await;
            match answer.and_then(|answer| answer.result) {
                Err(ControllerError::Stopped(_)) => return,
                Ok(Outcome::ChangeVoters(Err(error))) if said.as_ref() != Some(&error) => {
                    tracing::info!(%error, "This node cannot join the metadata quorum yet");
                    said = Some(error);
                }
                // It takes a moment until the leader has filled this node.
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

    /// Whether an operator has taken the vote from this node; says so when that is new.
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

    /// Decides a command that came from another node, if this one leads.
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

    /// Waits a moment, or until somebody else leads.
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
