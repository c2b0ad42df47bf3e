//! The optional steps of joining a cluster: the registration timeout, and joining the voters automatically.

use std::time::Duration;

use broker_config::BrokerConfig;
use controller::membership::VoterChange;
use controller::{ControllerError, ControllerHandle, Voter};
use tokio::time::{Instant, sleep, timeout};

use super::StartError;

/// The backoff after a failed attempt to join the voters.
const AUTO_JOIN_BACKOFF: Duration = Duration::from_secs(1);

/// Limits the waits of a starting broker to `initial.broker.registration.timeout.ms`, if that key is set.
#[derive(Clone, Copy, Debug)]
pub(super) struct RegistrationDeadline {
    started: Instant,
    limit: Option<Duration>,
}

impl RegistrationDeadline {
    /// Starts the timeout. A node without the broker role has none.
    pub(super) fn start(config: &BrokerConfig) -> Self {
        let limit = config.peers.registration_timeout.filter(|_| config.roles.is_broker());
        Self { started: Instant::now(), limit }
    }

    /// Runs `step`, and fails with [`StartError::RegistrationTimeout`] if the deadline passes first.
    pub(super) async fn limit<T>(
        self,
        step: impl Future<Output = Result<T, StartError>>,
    ) -> Result<T, StartError> {
        let Some(limit) = self.limit else { return step.await };
        let result = timeout(limit.saturating_sub(self.started.elapsed()), step).await;
        result.unwrap_or(Err(StartError::RegistrationTimeout(limit)))
    }
}

/// Adds this controller to the voters unless it is one already (`controller.quorum.auto.join.enable`, KIP-853).
pub(super) async fn join_voters(controller: ControllerHandle) {
    let local = controller.local_voter();
    // The quorum itself replaces a voter that has this node ID and an older directory ID.
    let has_local_id = |voter: &Voter| voter.node_id == local.node_id;
    while !controller.image().voters.voters.iter().any(has_local_id) {
        tracing::info!("Requesting that the active controller add this node to the voters");
        let result = controller.submit(VoterChange::Add(local)).await;
        if matches!(result, Err(ControllerError::Stopped(_))) {
            return;
        }
        tracing::debug!(?result, "The request to join the voters has completed");
        sleep(AUTO_JOIN_BACKOFF).await;
    }
}
