//! The broker lifecycle: registration, unfencing once it has caught up with the metadata, a heartbeat every
//! `broker.heartbeat.interval.ms`, and controlled shutdown.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::ReplicaManager;
use broker_replication::connectivity::Connectivity;
use controller::command::{
    BrokerHeartbeat, BrokerIntent, Command, HeartbeatState, PartitionRef, RegisterBroker,
    SkipLeaderEpochs,
};
use controller::{ApiError, ControllerError, ControllerHandle, MetadataImage};
use node_common::broker_epoch::BrokerEpoch;
use node_common::task::spawn;
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Uuid};
use storage::LogManager;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::space_wait::retry_while_full;
use super::startup::StartError;

/// The heartbeat interval while the broker waits to be unfenced or to be allowed to shut down.
const FAST_INTERVAL: Duration = Duration::from_millis(50);

/// The minimum heartbeat timeout. The actual timeout is the larger of this and the heartbeat interval.
const HEARTBEAT_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// How long a starting broker waits for another registration with its id to expire. This is Kafka's default for
/// `initial.broker.registration.timeout.ms`.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a shutdown waits for leadership to move. Docker kills the process after ten seconds, and closing the logs
/// must fit in that time too.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(4);

/// How long to wait for leadership to move before the redirect time starts.
const MOVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time that a shutdown waits to be fenced after it has redirected its clients.
const FENCING_TIMEOUT: Duration = Duration::from_secs(1);

/// The state needed to register this broker and send its heartbeats.
#[derive(Debug)]
pub(super) struct Heartbeater {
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
pub(super) struct BrokerLifecycle {
    target_state: watch::Sender<BrokerIntent>,
    /// The controller's latest heartbeat response.
    state: watch::Receiver<Option<HeartbeatState>>,
    heartbeat_task: JoinHandle<()>,
    controller: ControllerHandle,
    broker_id: BrokerId,
}

impl BrokerLifecycle {
    /// Starts the heartbeats of a registered broker, and waits until it is unfenced.
    pub(super) async fn start(heartbeater: Heartbeater) -> Result<Self, StartError> {
        let (target_state, target_states) = watch::channel(BrokerIntent::Serve);
        let (responses, state) = watch::channel(None);
        let controller = heartbeater.controller.clone();
        let broker_id = heartbeater.registration.broker_id;
        let heartbeat_task = spawn(heartbeater.run(target_states, responses));
        let mut lifecycle = Self { target_state, state, heartbeat_task, controller, broker_id };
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
    pub(super) async fn controlled_shutdown(
        &mut self,
        replicas: &ReplicaManager,
        redirect_time: Duration,
        end_redirect: impl Future<Output = ()>,
    ) {
        let resigned = replicas.resign().await;
        let release_producers = async {
            resigned.wait_transferred().await;
            replicas.leadership_transfer().complete();
            pending().await
        };
        tokio::select! {
            biased;
            () = self.leave(redirect_time, end_redirect) => {}
            () = release_producers => {}
        }
        replicas.leadership_transfer().complete();
    }

    async fn leave(&mut self, redirect_time: Duration, end_redirect: impl Future<Output = ()>) {
        let deadline = Instant::now() + CONTROLLED_SHUTDOWN_TIMEOUT;
        if !redirect_time.is_zero() {
            self.target_state.send_replace(BrokerIntent::HandOver);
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
        self.target_state.send_replace(BrokerIntent::ShutDown);
        let deadline = deadline.max(Instant::now() + FENCING_TIMEOUT);
        let may_shut_down =
            |state: &Option<HeartbeatState>| state.is_some_and(|state| state.may_shut_down);
        if timeout_at(deadline, self.state.wait_for(may_shut_down)).await.is_err() {
            tracing::warn!(
                "Controlled shutdown timed out before all leaders had moved; shutting down anyway"
            );
        }
    }
}

/// Waits until this broker's metadata shows it in controlled shutdown, or the controller stops.
async fn leaders_moved(controller: &ControllerHandle, broker_id: BrokerId) {
    loop {
        let image = controller.image();
        if image.brokers.get(broker_id).is_some_and(|own| own.in_controlled_shutdown)
            || controller.wait_for_applied(image.last_applied.index + 1).await.is_err()
        {
            return;
        }
    }
}

impl Drop for BrokerLifecycle {
    fn drop(&mut self) {
        self.heartbeat_task.abort();
    }
}

impl Heartbeater {
    /// Registers for the first time since startup. If another node has this id, waits for its registration to expire,
    /// for up to `limit` (by default [`REGISTRATION_TIMEOUT`]).
    pub(super) async fn register_first(&self, limit: Option<Duration>) -> Result<(), StartError> {
        let deadline = Instant::now() + limit.unwrap_or(REGISTRATION_TIMEOUT);
        let mut has_warned = false;
        loop {
            let register = || self.register(self.registration.clone());
            let rejection = match retry_while_full(register).await? {
                Ok(()) => return Ok(()),
                Err(rejection) => rejection,
            };
            let is_taken = rejection.code == ErrorCode::DuplicateBrokerRegistration;
            if !is_taken || Instant::now() >= deadline {
                return Err(StartError::Rejected(rejection));
            }
            if !std::mem::replace(&mut has_warned, true) {
                let broker_id = self.registration.broker_id;
                tracing::warn!(
                    "Another running node has node.id={broker_id}; waiting for its registration to expire"
                );
            }
            sleep(FAST_INTERVAL).await;
        }
    }

    async fn register(
        &self,
        mut registration: RegisterBroker,
    ) -> Result<Result<(), ApiError>, ControllerError> {
        loop {
            let current_epoch =
                self.controller.image().brokers.get(registration.broker_id).map(|b| b.epoch);
            registration.replaces_epoch = Some(current_epoch.unwrap_or(-1));
            match submit_with_retry(&self.controller, registration.clone()).await? {
                Ok(epoch) => {
                    self.epoch.set(epoch);
                    return Ok(Ok(()));
                }
                // This node's metadata was behind.
                Err(error) if error.code == ErrorCode::StaleBrokerEpoch => {
                    sleep(FAST_INTERVAL).await;
                }
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    /// Sends heartbeats until the controller of this node stops.
    async fn run(
        self,
        mut target_states: watch::Receiver<BrokerIntent>,
        responses: watch::Sender<Option<HeartbeatState>>,
    ) {
        let response_timeout = self.heartbeat_interval.max(HEARTBEAT_TIMEOUT_MIN);
        let mut links = self.connectivity.subscribe();
        loop {
            let image = self.controller.image();
            let target_state = *target_states.borrow_and_update();
            // The response waits until this node has applied the metadata that it refers to. That can take long, and
            // must not delay the next heartbeat.
            let Ok(response) =
                timeout(response_timeout, self.heartbeat(target_state, image.last_applied.index))
                    .await
            else {
                continue;
            };
            let delay = match response {
                Ok(Ok(state)) => {
                    self.connectivity.controller_responded(state.fenced);
                    let was_fenced = responses.borrow().is_some_and(|state| state.fenced);
                    responses.send_replace(Some(state));
                    if was_fenced && !state.fenced {
                        tracing::info!("This broker is unfenced");
                    }
                    let is_eager = state.fenced || target_state == BrokerIntent::ShutDown;
                    if is_eager { FAST_INTERVAL } else { self.heartbeat_interval }
                }
                Ok(Err(rejection)) => {
                    self.register_again(&rejection).await;
                    FAST_INTERVAL.max(self.heartbeat_interval / 2)
                }
                Err(ControllerError::Stopped(_)) => return,
                Err(error) => {
                    tracing::warn!("Failed to send a heartbeat to the active controller: {error}");
                    FAST_INTERVAL
                }
            };
            // A new target state is sent immediately. So is an applied access change, because the request that made it
            // waits for all brokers.
            tokio::select! {
                () = sleep(delay) => {}
                () = self.beat_now.notified() => {}
                () = self.access_changed(&image) => {}
                _changed = links.changed() => {}
                // An error means that the `BrokerLifecycle` was dropped.
                changed = target_states.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Waits until this broker has applied ACLs, credentials or tokens that differ from those in `previous`.
    async fn access_changed(&self, previous: &MetadataImage) {
        loop {
            let image = self.controller.image();
            if !image.has_same_security(previous) {
                return;
            }
            if self.controller.wait_for_applied(image.last_applied.index + 1).await.is_err() {
                // The next heartbeat detects that the controller has stopped.
                pending::<()>().await;
            }
        }
    }

    async fn heartbeat(
        &self,
        target_state: BrokerIntent,
        applied: u64,
    ) -> Result<Result<HeartbeatState, ApiError>, ControllerError> {
        let heartbeat = BrokerHeartbeat {
            broker_id: self.registration.broker_id,
            broker_epoch: self.epoch.get(),
            applied,
            intent: target_state,
            offline_dirs: self.offline_dirs(),
            full_dirs: self.logs.full_directory_ids(),
            hung_dirs: self.logs.hung_directory_ids(),
            dir_stalls_ms: self.logs.directory_stalls_ms(),
            is_cordoned: self.is_cordoned(),
            links: self.connectivity.report(),
        };
        self.controller.submit(heartbeat).await
    }

    /// Returns whether all online log directories are cordoned.
    fn is_cordoned(&self) -> bool {
        let cordoned = self.logs.cordoned_directory_ids();
        !cordoned.is_empty()
            && self.logs.online_directory_ids().iter().all(|id| cordoned.contains(id))
    }

    /// Returns the log directories that have failed since startup.
    fn offline_dirs(&self) -> Vec<Uuid> {
        let online = self.logs.online_directory_ids();
        let registered = self.registration.log_dirs.iter().copied();
        registered.filter(|id| !online.contains(id)).collect()
    }

    /// Registers again after the controller has lost this registration or has a newer one with the same id.
    async fn register_again(&self, rejection: &ApiError) {
        tracing::warn!(
            "The controller rejected this broker's heartbeat; registering again: {rejection}"
        );
        let registration = RegisterBroker {
            log_dirs: self.logs.online_directory_ids(),
            // The process has kept running, so it has lost no data.
            previous_broker_epoch: Some(self.epoch.get()),
            ..self.registration.clone()
        };
        match self.register(registration).await {
            Ok(Ok(())) => {}
            Ok(Err(rejection)) => {
                tracing::error!("The controller rejected this broker's registration: {rejection}")
            }
            Err(error) => tracing::warn!("Failed to register this broker: {error}"),
        }
    }
}

/// Skips leader epochs if the logs or a restored quorum show that the metadata may have been rolled back, and then ends
/// the rollback.
pub(super) async fn skip_used_epochs(
    controller: &ControllerHandle,
    logs: &LogManager,
    broker_id: BrokerId,
) -> Result<(), ControllerError> {
    let is_rolled_back = controller.is_rolled_back();
    let ahead = log_furthest_ahead(logs, &controller.image());
    if ahead.is_none() && !is_rolled_back {
        return Ok(());
    }
    let command = SkipLeaderEpochs { broker_id, is_rolled_back, ahead };
    let submit = || submit_with_retry(controller, command.clone());
    if let partitions @ 1.. = retry_while_full(submit).await? {
        tracing::warn!(
            partitions,
            "Skipped leader epochs that may have been used, because the metadata was restored or copied"
        );
    }
    if is_rolled_back {
        controller.end_rollback();
    }
    Ok(())
}

/// Submits a command that may be repeated, and retries until an active controller has processed it.
async fn submit_with_retry<C: Command>(
    controller: &ControllerHandle,
    command: C,
) -> Result<C::Outcome, ControllerError> {
    loop {
        match controller.submit(command.clone()).await {
            Err(ControllerError::NotController { .. } | ControllerError::OutcomeUnknown) => {
                sleep(FAST_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Returns the log whose last leader epoch is furthest ahead of its partition's, with that epoch.
fn log_furthest_ahead(
    logs: &LogManager,
    image: &MetadataImage,
) -> Option<(PartitionRef, LeaderEpoch)> {
    let ahead = logs.logs().into_iter().filter_map(|log| {
        let name = log.topic_partition();
        let last = log.epoch_for_offset(log.log_end_offset())?;
        let lead = SkipLeaderEpochs::lead(image, &name.topic, name.partition, last)?;
        let is_same_topic = logs.topic_id(name) == Some(image.topics.by_name(&name.topic)?.id);
        let partition = PartitionRef { topic: name.topic.clone(), partition_id: name.partition };
        is_same_topic.then_some((lead, partition, last))
    });
    ahead.max_by_key(|(lead, ..)| *lead).map(|(_, partition, last)| (partition, last))
}
