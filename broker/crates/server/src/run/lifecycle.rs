//! The broker lifecycle: registration, unfencing once it has caught up with the metadata, a heartbeat every
//! `broker.heartbeat.interval.ms`, and controlled shutdown.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_common::broker_epoch::BrokerEpoch;
use controller::command::{BrokerWish, HeartbeatState};
use controller::command::{Command, Outcome, RegisterBroker};
use controller::{ApiError, ControllerError, ControllerHandle, MetadataImage};
use protocol_codec::{ErrorCode, Uuid};
use storage::LogManager;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::startup::StartError;
use crate::connectivity::Connectivity;
use crate::replication::ReplicaManager;

/// The heartbeat interval while the broker waits to be unfenced or to be allowed to shut down.
const EAGER_INTERVAL: Duration = Duration::from_millis(50);

/// The minimum heartbeat timeout. The actual timeout is the larger of this and the heartbeat interval.
const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// How long a starting broker waits for another registration with its id to expire. This is Kafka's default for
/// `initial.broker.registration.timeout.ms`.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a shutdown waits for leadership to move. Docker kills the process after ten seconds, and closing the logs
/// must fit in that time too.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(4);

/// How long to wait for leadership to move before the redirect time starts.
const MOVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time that a shutdown waits to be fenced after it has redirected its clients.
const FENCING_TIMEOUT: Duration = Duration::from_secs(1);

/// The state needed to register this broker and send its heartbeats.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) controller: ControllerHandle,
    pub(super) registration: RegisterBroker,
    pub(super) epoch: BrokerEpoch,
    pub(super) logs: Arc<LogManager>,
    /// Triggers a heartbeat before the interval has elapsed.
    pub(super) beat_now: Arc<Notify>,
    pub(super) connectivity: Arc<Connectivity>,
    /// `broker.heartbeat.interval.ms`.
    pub(super) heartbeat_interval: Duration,
}

/// A registered broker, which sends heartbeats until this is dropped.
#[derive(Debug)]
pub(super) struct Lifecycle {
    wish: watch::Sender<BrokerWish>,
    /// The controller's latest heartbeat response.
    state: watch::Receiver<Option<HeartbeatState>>,
    beating: JoinHandle<()>,
    controller: ControllerHandle,
    broker_id: i32,
}

impl Lifecycle {
    /// Starts the heartbeats of a registered broker, and waits until it is unfenced.
    pub(super) async fn begin(membership: Membership) -> Result<Self, StartError> {
        let (wish, wishes) = watch::channel(BrokerWish::Serve);
        let (answers, state) = watch::channel(None);
        let controller = membership.controller.clone();
        let broker_id = membership.registration.broker_id;
        let beating = tokio::spawn(membership.beat(wishes, answers));
        let mut lifecycle = Self { wish, state, beating, controller, broker_id };
        let unfenced = |state: &Option<HeartbeatState>| state.is_some_and(|state| !state.fenced);
        if lifecycle.state.wait_for(unfenced).await.is_err() {
            // Heartbeats only end when the controller stops, and `ready` returns the reason.
            lifecycle.controller.ready().await?;
        }
        Ok(lifecycle)
    }

    /// Performs a controlled shutdown: moves the leaders to other brokers, redirects clients, and waits to be fenced.
    ///
    /// The broker stays in the metadata for `redirect_time`, or until `end_redirect` completes. librdkafka hangs in
    /// `send_offsets_to_transaction` if its coordinator leaves the metadata before it has returned NOT_COORDINATOR.
    pub(super) async fn end(
        &mut self,
        replicas: &ReplicaManager,
        redirect_time: Duration,
        end_redirect: impl Future<Output = ()>,
    ) {
        let leaving = replicas.resign().await;
        let producers_go_on = async {
            leaving.is_done().await;
            replicas.handover().end();
            pending().await
        };
        tokio::select! {
            biased;
            () = self.leave(redirect_time, end_redirect) => {}
            () = producers_go_on => {}
        }
        replicas.handover().end();
    }

    async fn leave(&mut self, redirect_time: Duration, end_redirect: impl Future<Output = ()>) {
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        if !redirect_time.is_zero() {
            self.wish.send_replace(BrokerWish::HandOver);
            let is_over = |state: &Option<HeartbeatState>| {
                state.is_some_and(|state| state.fenced || state.may_shut_down)
            };
            // Clients are redirected only once the leaders have moved.
            let moved = timeout(MOVE_TIMEOUT, leaders_moved(&self.controller, self.broker_id));
            let redirected = async {
                let _elapsed = moved.await;
                sleep(redirect_time).await;
            };
            tokio::select! {
                biased;
                state = self.state.wait_for(is_over) => drop(state),
                () = end_redirect => {}
                () = redirected => {}
            }
        }
        self.wish.send_replace(BrokerWish::ShutDown);
        let deadline = deadline.max(Instant::now() + FENCING_TIMEOUT);
        let may_go =
            |state: &Option<HeartbeatState>| state.is_some_and(|state| state.may_shut_down);
        if timeout_at(deadline, self.state.wait_for(may_go)).await.is_err() {
            tracing::warn!(
                "Controlled shutdown timed out before all leaders had moved; shutting down anyway"
            );
        }
    }
}

/// Waits until this broker's metadata shows it in controlled shutdown, or the controller stops.
async fn leaders_moved(controller: &ControllerHandle, broker_id: i32) {
    loop {
        let image = controller.image();
        if image.brokers.get(broker_id).is_some_and(|own| own.in_controlled_shutdown)
            || controller.applied(image.last_applied.index + 1).await.is_err()
        {
            return;
        }
    }
}

impl Drop for Lifecycle {
    fn drop(&mut self) {
        self.beating.abort();
    }
}

impl Membership {
    /// Registers for the first time since startup. If another node has this id, waits for its registration to expire,
    /// for up to `limit` (by default [`REGISTRATION_TIMEOUT`]).
    pub(super) async fn register_first(&self, limit: Option<Duration>) -> Result<(), StartError> {
        let deadline = Instant::now() + limit.unwrap_or(REGISTRATION_TIMEOUT);
        let mut has_said = false;
        loop {
            let refusal = match self.register(self.registration.clone()).await? {
                Ok(()) => return Ok(()),
                Err(refusal) => refusal,
            };
            let is_taken = refusal.code == ErrorCode::DuplicateBrokerRegistration;
            if !is_taken || Instant::now() >= deadline {
                return Err(StartError::Refused(refusal));
            }
            if !std::mem::replace(&mut has_said, true) {
                let broker_id = self.registration.broker_id;
                tracing::warn!(
                    "Another running node has node.id={broker_id}; waiting for its registration to expire"
                );
            }
            sleep(EAGER_INTERVAL).await;
        }
    }

    async fn register(
        &self,
        mut registration: RegisterBroker,
    ) -> Result<Result<(), ApiError>, ControllerError> {
        loop {
            let known =
                self.controller.image().brokers.get(registration.broker_id).map(|b| b.epoch);
            registration.replaces_epoch = Some(known.unwrap_or(-1));
            match self.decided(Command::RegisterBroker(registration.clone())).await? {
                Outcome::RegisterBroker(Ok(epoch)) => {
                    self.epoch.set(epoch);
                    return Ok(Ok(()));
                }
                // This node's metadata was behind.
                Outcome::RegisterBroker(Err(error))
                    if error.code == ErrorCode::StaleBrokerEpoch =>
                {
                    sleep(EAGER_INTERVAL).await;
                }
                Outcome::RegisterBroker(Err(error)) => return Ok(Err(error)),
                other => return Err(unexpected(&other)),
            }
        }
    }

    /// Submits an idempotent command, and retries until an active controller has processed it.
    async fn decided(&self, command: Command) -> Result<Outcome, ControllerError> {
        loop {
            match self.controller.submit(command.clone()).await {
                Err(ControllerError::NotController { .. } | ControllerError::OutcomeUnknown) => {
                    sleep(EAGER_INTERVAL).await;
                }
                decided => return decided,
            }
        }
    }

    /// Sends heartbeats until the controller of this node stops.
    async fn beat(
        self,
        mut wishes: watch::Receiver<BrokerWish>,
        answers: watch::Sender<Option<HeartbeatState>>,
    ) {
        let patience = self.heartbeat_interval.max(PATIENCE_MIN);
        let mut links = self.connectivity.subscribe();
        loop {
            let known = self.controller.image();
            let wish = *wishes.borrow_and_update();
            // The response waits until this node has applied the metadata that it refers to. That can take long, and
            // must not delay the next heartbeat.
            let Ok(answer) =
                timeout(patience, self.heartbeat(wish, known.last_applied.index)).await
            else {
                continue;
            };
            let pause = match answer {
                Ok(Ok(state)) => {
                    self.connectivity.controller_responded(state.fenced);
                    let was_fenced = answers.borrow().is_some_and(|state| state.fenced);
                    answers.send_replace(Some(state));
                    if was_fenced && !state.fenced {
                        tracing::info!("This broker is unfenced");
                    }
                    let is_eager = state.fenced || wish == BrokerWish::ShutDown;
                    if is_eager { EAGER_INTERVAL } else { self.heartbeat_interval }
                }
                Ok(Err(refusal)) => {
                    self.register_again(&refusal).await;
                    EAGER_INTERVAL.max(self.heartbeat_interval / 2)
                }
                Err(ControllerError::Stopped(_)) => return,
                Err(error) => {
                    tracing::warn!("Failed to send a heartbeat to the active controller: {error}");
                    EAGER_INTERVAL
                }
            };
            // A new target state is sent immediately. So is an applied access change, because the request that made it
            // waits for all brokers.
            tokio::select! {
                () = sleep(pause) => {}
                () = self.beat_now.notified() => {}
                () = self.access_changed(&known) => {}
                _changed = links.changed() => {}
                // An error means that the `BrokerLifecycle` was dropped.
                changed = wishes.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Waits until this broker has applied ACLs, credentials or tokens that differ from those in `previous`.
    async fn access_changed(&self, known: &MetadataImage) {
        loop {
            let image = self.controller.image();
            if !image.has_access_of(known) {
                return;
            }
            if self.controller.applied(image.last_applied.index + 1).await.is_err() {
                // The next heartbeat detects that the controller has stopped.
                pending::<()>().await;
            }
        }
    }

    async fn heartbeat(
        &self,
        wish: BrokerWish,
        applied: u64,
    ) -> Result<Result<HeartbeatState, ApiError>, ControllerError> {
        let heartbeat = Command::BrokerHeartbeat {
            broker_id: self.registration.broker_id,
            broker_epoch: self.epoch.get(),
            applied,
            wish,
            offline_dirs: self.offline_dirs(),
            full_dirs: self.logs.full_directory_ids(),
            hung_dirs: self.logs.hung_directory_ids(),
            links: self.connectivity.report(),
        };
        match self.controller.submit(heartbeat).await? {
            Outcome::BrokerHeartbeat(result) => Ok(result),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the log directories that have failed since startup.
    fn offline_dirs(&self) -> Vec<Uuid> {
        let online = self.logs.online_directory_ids();
        let registered = self.registration.log_dirs.iter().copied();
        registered.filter(|id| !online.contains(id)).collect()
    }

    /// Registers again after the controller has lost this registration or has a newer one with the same id.
    async fn register_again(&self, refusal: &ApiError) {
        tracing::warn!(
            "The controller rejected this broker's heartbeat; registering again: {refusal}"
        );
        let registration = RegisterBroker {
            log_dirs: self.logs.online_directory_ids(),
            // The process has kept running, so it has lost no data.
            previous_broker_epoch: Some(self.epoch.get()),
            ..self.registration.clone()
        };
        match self.register(registration).await {
            Ok(Ok(())) => {}
            Ok(Err(refusal)) => {
                tracing::error!("The controller rejected this broker's registration: {refusal}")
            }
            Err(error) => tracing::warn!("Failed to register this broker: {error}"),
        }
    }
}

fn unexpected(outcome: &Outcome) -> ControllerError {
    ControllerError::Internal(format!("the outcome does not match the command: {outcome:?}"))
}
