//! Forwards commands to the active controller.
//!
//! The caller gets the outcome only after the local image includes the change, which gives read-your-writes
//! consistency.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol_codec::BrokerId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::command::{AnyCommand, AnyOutcome, Command, DescribeQuorum, outcome_of};
use crate::config_rules::{AclExceptions, MetadataLimits};
use crate::error::ControllerError;
use crate::features::balancer::link::UsageRequest;
use crate::handle::ControllerHandle;
use crate::image::controllers::{ControllerEndpoint, VoterOverride};
use crate::membership::VoterChange;
use crate::peers::ForwardError;
use crate::status::{ControllerState, QuorumStatus};

/// The time to find a leader and then to see the change in the local image. An election takes one or two seconds, and
/// there may be two in a row.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout for the leader to describe the quorum. Tools are waiting, and the local view is an acceptable fallback.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The backoff between forwarding attempts. A leader change ends it early.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The backoff between requests to join the quorum.
const JOIN_BACKOFF: Duration = Duration::from_millis(300);

/// The interval at which a member confirms its membership.
const REJOIN_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum encoded size of a forwarded client command. Heartbeats share the connection and would queue behind it.
/// The resulting log entry has its own limit.
const FORWARDED_BYTES_MAX: usize = 32 << 20;

/// The active controller's response to a forwarded command.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForwardResponse {
    /// The index of a log entry. An image that has applied it includes the outcome.
    pub applied: u64,
    pub result: Result<AnyOutcome, ControllerError>,
    /// The request of the balancer.
    pub usage_request: UsageRequest,
    /// `None` if the controller has no authorizer.
    pub acl_exceptions: Option<Arc<AclExceptions>>,
    /// The limits that the controller enforces.
    pub metadata_limits: Option<MetadataLimits>,
}

impl ForwardResponse {
    /// Creates a response without a usage request.
    pub fn new(applied: u64, result: Result<AnyOutcome, ControllerError>) -> Self {
        Self {
            applied,
            result,
            usage_request: UsageRequest::default(),
            acl_exceptions: None,
            metadata_limits: None,
        }
    }
}

/// A forwarded command that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode a forwarded command: {0}")]
pub struct ForwardDecodeError(#[from] serde_json::Error);

impl ControllerHandle {
    /// Submits a command to the active controller, and waits until it is committed, applied locally and published to
    /// the listener.
    ///
    /// # Errors
    /// [`ControllerError`] if the command has no outcome, for example because there is no active controller.
    pub async fn submit<C: Command>(&self, command: C) -> Result<C::Outcome, ControllerError> {
        outcome_of::<C>(self.submit_any(command.into()).await?)
    }

    /// Boxes the future, so that the crates that submit commands do not compile it again.
    pub(crate) fn submit_any(
        &self,
        command: AnyCommand,
    ) -> Pin<Box<dyn Future<Output = Result<AnyOutcome, ControllerError>> + Send + '_>> {
        Box::pin(self.submit_until(Instant::now() + FORWARD_TIMEOUT, command))
    }

    pub(crate) async fn submit_until(
        &self,
        deadline: Instant,
        command: AnyCommand,
    ) -> Result<AnyOutcome, ControllerError> {
        if self.is_sole_voter() {
            return self.execute_any(command).await;
        }
        if self.state().borrow().is_terminated() {
            return Err(self.stopped_error());
        }
        let ForwardResponse { applied, result, .. } =
            self.send_to_leader(command, deadline).await?;
        if result.is_ok() {
            let caught_up = tokio::time::timeout_at(deadline, self.wait_for_applied(applied));
            caught_up.await.map_err(|_| ControllerError::OutcomeUnknown)??;
        }
        result
    }

    /// Returns the leader's view of the quorum, or the local view if no leader is known or it does not respond.
    pub async fn describe_quorum(&self) -> QuorumStatus {
        if self.leader() == Some(self.node_id()) {
            return self.add_observers(self.quorum_status());
        }
        let mut leader = self.watch_leader();
        let deadline = Instant::now() + DESCRIBE_TIMEOUT;
        tokio::select! {
            biased;
            _no_leader = leader.wait_for(Option::is_none) => {}
            described = self.submit_until(deadline, DescribeQuorum.into()) => {
                if let Ok(AnyOutcome::DescribeQuorum(status)) = described {
                    return status;
                }
            }
        }
        self.quorum_status()
    }

    /// Returns the authorizer configs in the latest response to a forwarded command, such as a broker's registration or
    /// heartbeat. Returns `None` if that controller reported no authorizer.
    pub fn leader_acl_exceptions(&self) -> Option<Arc<AclExceptions>> {
        self.shared.leader_acl_exceptions.load_full()
    }

    /// Returns the limits in the latest response to a forwarded command. Returns `None` if there has been none, or if this
    /// node is the active controller.
    pub fn leader_metadata_limits(&self) -> Option<MetadataLimits> {
        let limits = *self.shared.leader_metadata_limits.lock();
        limits.filter(|_| self.leader() != Some(self.node_id()))
    }

    /// Finds the active controller and sends the command to it.
    async fn send_to_leader(
        &self,
        command: AnyCommand,
        deadline: Instant,
    ) -> Result<ForwardResponse, ControllerError> {
        let encoded = Bytes::from(encode(&command)?);
        let bytes = encoded.len();
        let max = FORWARDED_BYTES_MAX;
        if bytes > max && command.flags().is_size_limited {
            return Err(ControllerError::TooLarge { bytes, max });
        }
        let mut leader = self.leader();
        let mut candidate = None;
        loop {
            // Without a known leader, try the other nodes in turn. The leader does not contact a new node.
            let target = leader.or_else(|| {
                candidate = self.next_peer(candidate);
                candidate
            });
            let response = match target {
                Some(other) if other != self.node_id() => {
                    let response = self.forward(other, &command, encoded.clone(), deadline).await?;
                    if response.result.is_ok() {
                        self.balancer().set_usage_request(response.usage_request);
                        self.shared.leader_acl_exceptions.store(response.acl_exceptions.clone());
                        *self.shared.leader_metadata_limits.lock() = response.metadata_limits;
                    }
                    response
                }
                // A local command completes only after the image includes it.
                Some(_) | None => ForwardResponse::new(0, self.execute_any(command.clone()).await),
            };
            let Err(ControllerError::NotController { leader: hint }) = response.result else {
                return Ok(response);
            };
            if Instant::now() >= deadline {
                return Ok(response);
            }
            // Follow the leader hint, unless it points to the node that was just tried.
            leader = match hint {
                Some(_) if hint != target => hint,
                Some(_) | None => self.wait_for_leader(self.leader()).await,
            };
        }
    }

    /// Keeps this node a member of the quorum until it stops. The leader does not contact a node that it has dropped,
    /// so the join request is repeated periodically and whenever no leader is known.
    pub(crate) async fn maintain_membership(self, endpoint: Option<ControllerEndpoint>) {
        let join =
            AnyCommand::VoterChange(VoterChange::Join { voter: self.local_voter(), endpoint });
        let mut leader = self.watch_leader();
        let mut state = self.state();
        let mut logged_error = None;
        let mut removed = false;
        loop {
            // Always send the request, because the local image may be stale or empty.
            let deadline = Instant::now() + FORWARD_TIMEOUT;
            // A starting node can lead briefly, and then withholds its own reply until it has caught up as a member.
            let response =
                tokio::time::timeout_at(deadline, self.send_to_leader(join.clone(), deadline));
            let response = response.await.unwrap_or(Err(ControllerError::OutcomeUnknown));
            match response.and_then(|response| response.result) {
                Err(ControllerError::Stopped(_)) => return,
                Ok(AnyOutcome::VoterChange(Err(error)))
                    if logged_error.as_ref() != Some(&error) =>
                {
                    tracing::info!(%error, "This node cannot join the metadata quorum yet");
                    logged_error = Some(error);
                }
                // The leader needs a moment to replicate the metadata to this node.
                Ok(_) | Err(_) => {}
            }
            tokio::time::sleep(JOIN_BACKOFF).await;
            if self.image().voters.is_member(&self.local_voter()) {
                removed = self.warn_if_removed(removed);
                tokio::select! {
                    _left = leader.wait_for(Option::is_none) => {}
                    _stopped = state.wait_for(ControllerState::is_terminated) => return,
                    () = tokio::time::sleep(REJOIN_INTERVAL) => {}
                }
            }
        }
    }

    /// Returns whether an operator has removed this node from the voters, and logs a warning the first time.
    fn warn_if_removed(&self, was_removed: bool) -> bool {
        let voter_override = self.image().controllers.voter_override(self.node_id());
        let removed = matches!(voter_override, VoterOverride::Removed(_));
        if removed && !was_removed {
            tracing::warn!(
                "This node was removed from the voters of the metadata quorum. It keeps \
                 replicating the metadata, but does not vote until it is added with \
                 barnabas cluster add-controller"
            );
        }
        removed
    }

    /// Executes a command forwarded by another node, if this node is the leader, and returns the encoded response.
    /// `acl_exceptions` describes the authorizer of this node, if it has one, and `metadata_limits` are its limits.
    ///
    /// # Errors
    /// [`ForwardDecodeError`] if the command cannot be decoded.
    pub async fn execute_forwarded(
        &self,
        command: Bytes,
        acl_exceptions: Option<Arc<AclExceptions>>,
        metadata_limits: MetadataLimits,
    ) -> Result<Bytes, ForwardDecodeError> {
        let command = decode_command(&command)?;
        let result = self.execute_any(command).await.map(|outcome| self.with_observers(outcome));
        let usage_request = self.balancer().usage_request();
        let applied = self.image().last_applied.index;
        let response = ForwardResponse {
            applied,
            result,
            usage_request,
            acl_exceptions,
            metadata_limits: Some(metadata_limits),
        };
        Ok(encode_response(&response)?.into())
    }

    async fn forward(
        &self,
        leader: BrokerId,
        command: &AnyCommand,
        encoded: Bytes,
        deadline: Instant,
    ) -> Result<ForwardResponse, ControllerError> {
        let response = if matches!(command, AnyCommand::CallBalancer(_)) {
            self.peers().forward_to_balancer(leader, encoded)
        } else {
            self.peers().forward(leader, encoded)
        };
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(bytes)) => match decode_response(&bytes) {
                // `Stopped` would end the caller's task, although another node will become the leader.
                Ok(ForwardResponse { result: Err(ControllerError::Stopped(_)), .. }) => {
                    Err(ControllerError::OutcomeUnknown)
                }
                decoded => decoded.map_err(|error| ControllerError::Internal(error.to_string())),
            },
            Ok(Err(ForwardError::NotSent)) => {
                let result = Err(ControllerError::NotController { leader: None });
                Ok(ForwardResponse::new(0, result))
            }
            Ok(Err(ForwardError::NoResponse)) | Err(_) => Err(ControllerError::OutcomeUnknown),
        }
    }

    /// Waits for a leader change, at most for [`RETRY_BACKOFF`].
    async fn wait_for_leader(&self, before: Option<BrokerId>) -> Option<BrokerId> {
        let mut leader = self.watch_leader();
        let changed = leader.wait_for(|leader| *leader != before);
        // The result holds the channel's read lock. Taking that lock again deadlocks if the raft thread has
        // started to wait for the write lock in between.
        drop(tokio::time::timeout(RETRY_BACKOFF, changed).await);
        self.leader()
    }
}

// The body of an `async fn` is compiled in each crate that awaits it. These functions keep the derived code in this one.

fn decode_command(bytes: &[u8]) -> serde_json::Result<AnyCommand> {
    serde_json::from_slice(bytes)
}

fn decode_response(bytes: &[u8]) -> serde_json::Result<ForwardResponse> {
    serde_json::from_slice(bytes)
}

fn encode_response(response: &ForwardResponse) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(response)
}

fn encode(command: &AnyCommand) -> Result<Vec<u8>, ControllerError> {
    serde_json::to_vec(command).map_err(|error| ControllerError::Internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::thread;

    use protocol_codec::messages::quorum_messages::RaftMessage;

    use super::*;
    use crate::peers::{BoxFuture, NoPeers, Peers};

    #[derive(Debug)]
    struct StoppedLeader;

    impl Peers for StoppedLeader {
        fn send(&self, _: BrokerId, _: Vec<RaftMessage>) {}

        fn forward(&self, _: BrokerId, _: Bytes) -> BoxFuture<Result<Bytes, ForwardError>> {
            let stopped = ControllerError::Stopped("its disk has failed".into());
            let response = encode_response(&ForwardResponse::new(0, Err(stopped))).unwrap();
            Box::pin(std::future::ready(Ok(Bytes::from(response))))
        }
    }

    #[tokio::test]
    async fn a_stopped_leader_is_not_reported_as_a_stopped_local_controller() {
        let (handle, _publisher) =
            ControllerHandle::manual(BrokerId(1), BrokerId(2), Arc::new(StoppedLeader)).unwrap();
        let result = handle.submit(DescribeQuorum).await;
        assert_eq!(result, Err(ControllerError::OutcomeUnknown));
    }

    #[test]
    fn waiting_for_a_leader_does_not_deadlock_with_the_raft_thread() {
        let (handle, _publisher) =
            ControllerHandle::manual(BrokerId(1), BrokerId(2), Arc::new(NoPeers)).unwrap();
        let shared = handle.shared().clone();
        let reader = thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            for _ in 0..100_000 {
                assert_eq!(runtime.block_on(handle.wait_for_leader(None)), Some(BrokerId(2)));
            }
        });
        let (finished, has_finished) = mpsc::channel();
        thread::spawn(move || {
            while !reader.is_finished() {
                shared.set_quorum(QuorumStatus {
                    leader: Some(BrokerId(2)),
                    ..QuorumStatus::default()
                });
            }
            finished.send(reader.join().is_ok()).unwrap();
        });
        assert_eq!(has_finished.recv_timeout(Duration::from_secs(120)), Ok(true));
    }
}
