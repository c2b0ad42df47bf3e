//! The task that runs the balancer while this node is the active controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::json_api::balancer::Alert;
use broker_config::LiveConfig;
use controller::command::{Balance, BalancerChange, MoveChange};
use controller::features::balancer::link::BalancerCall;
use controller::{ApiError, ControllerError, ControllerHandle, ControllerState};
use node_common::blocking;
use node_common::clock::Clock;
use node_common::task::spawn;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::call::{Call, Reply};
use crate::machine::{Balancer, Handled, Now};
use crate::metrics::BalancerMetrics;

/// The interval at which the balancer checks its timers in a cluster of several brokers.
const TICK: Duration = Duration::from_secs(1);

/// The shortest time between two steps, so that one step covers a burst of metadata changes.
const STEP_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// After a step, the balancer waits this many times as long as the step took, which limits it to a tenth of a core.
const STEP_BACKOFF_FACTOR: u32 = 9;

/// Work on more partitions than this runs in a blocking context.
const INLINE_PARTITIONS_MAX: usize = 200;

/// Starts the balancer of a controller node, and returns its metrics. Must be called within the Tokio runtime.
pub(crate) fn start(
    controller: ControllerHandle,
    config: Arc<LiveConfig>,
    clock: Clock,
) -> Arc<BalancerMetrics> {
    let calls = controller.balancer().serve();
    let metrics = Arc::new(BalancerMetrics::default());
    let runner =
        Runner { controller, config, clock, calls, metrics: metrics.clone(), alerts: Vec::new() };
    spawn(runner.run());
    metrics
}

struct Runner {
    controller: ControllerHandle,
    config: Arc<LiveConfig>,
    clock: Clock,
    calls: mpsc::Receiver<BalancerCall>,
    metrics: Arc<BalancerMetrics>,
    /// The alerts that were last logged.
    alerts: Vec<Alert>,
}

impl Runner {
    async fn run(mut self) {
        let mut leader = self.controller.watch_leader();
        let mut state = self.controller.state();
        if self.controller.ready().await.is_err() {
            return;
        }
        loop {
            let is_active =
                *leader.borrow_and_update() == Some(self.controller.local_voter().node_id);
            tokio::select! {
                biased;
                _stopped = async { state.wait_for(ControllerState::is_terminated).await.is_ok() } => return,
                // A new term starts with a new state, because another node may have led in between.
                _changed = leader.changed() => {}
                () = self.serve(is_active) => return,
            }
            *self.metrics.0.lock() = None;
        }
    }

    /// Serves calls, and runs the balancer if this node is the active controller. Returns when the controller stops.
    async fn serve(&mut self, is_active: bool) {
        if !is_active {
            // Dropping a call directs its sender to the active controller.
            while self.calls.recv().await.is_some() {}
            return;
        }
        let mut balancer = Balancer::new(self.config.load().balancer.clone(), self.now());
        let mut seen = 0;
        let mut earliest = Instant::now();
        let mut due = Some(earliest);
        loop {
            let is_waiting = due.is_none_or(|due| due > earliest);
            let is_step_due = tokio::select! {
                biased;
                () = sleep_until(due.unwrap_or(earliest)), if due.is_some() => true,
                call = self.calls.recv() => {
                    let Some((call, sender)) = call else { return };
                    let reply = self.handle(&mut balancer, &call).await;
                    // The caller may have been cancelled. A reply has only strings and numbers, so it always encodes.
                    let _cancelled = sender.send(serde_json::to_string(&reply).unwrap_or_default());
                    false
                }
                applied = self.controller.wait_for_applied(seen + 1), if is_waiting => {
                    if applied.is_err() {
                        return;
                    }
                    false
                }
            };
            due = Some(earliest);
            if is_step_due {
                let image = self.controller.image();
                seen = image.last_applied.index;
                let took = self.step(&mut balancer).await;
                earliest = Instant::now() + STEP_INTERVAL_MIN.max(took * STEP_BACKOFF_FACTOR);
                // A single broker has nothing to heal, so only a change or a call wakes this task.
                due = (image.brokers.len() > 1).then(|| earliest + TICK);
            }
        }
    }

    fn now(&self) -> Now {
        Now { ms: self.clock.monotonic_ms(), wall_ms: self.clock.wall_ms() }
    }

    /// Brings the balancer up to date, runs `work` on it, and publishes its usage request.
    fn with<T>(&self, balancer: &mut Balancer, work: impl FnOnce(&mut Balancer) -> T) -> T {
        let image = self.controller.image();
        let result =
            blocking::allow_if(image.topics.partition_count() > INLINE_PARTITIONS_MAX, || {
                balancer.observe(&image, &self.config.load().balancer, self.now());
                work(balancer)
            });
        self.controller.balancer().set_usage_request(balancer.usage_request());
        result
    }

    /// Runs one step, and returns the time that the decision took.
    async fn step(&mut self, balancer: &mut Balancer) -> Duration {
        let started = Instant::now();
        let changes = self.with(balancer, Balancer::step);
        let took = started.elapsed();
        let summary = balancer.summary();
        for alert in summary.alerts.iter().filter(|alert| !self.alerts.contains(alert)) {
            tracing::warn!("The balancer needs an operator: {}", alert.message);
        }
        self.alerts.clone_from(&summary.alerts);
        *self.metrics.0.lock() = Some((summary, balancer.completed.clone()));
        log_planned(&changes);
        // The next round sees the actual state, and decides again.
        match self.commit(changes).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(%error, "The controller rejected a change of the balancer")
            }
            Err(error) => tracing::warn!(%error, "Failed to commit the changes of the balancer"),
        }
        took
    }

    async fn handle(&self, balancer: &mut Balancer, call: &str) -> Reply {
        let handled = self.with(balancer, |balancer| match serde_json::from_str(call) {
            Ok(Call::Report(report)) => {
                balancer.receive(report);
                Ok(Handled::Done(String::new(), Vec::new()))
            }
            Ok(Call::Request(request, ticket)) => balancer.handle(&request, ticket),
            Err(error) => {
                Err(ApiError::invalid(format!("the call to the balancer is malformed: {error}")))
            }
        });
        match handled {
            Ok(Handled::Pending(ticket)) => Reply::Pending(ticket),
            Ok(Handled::Done(response, changes)) => match self.commit(changes).await {
                Ok(Ok(())) => Reply::Done(response),
                Ok(Err(error)) => Reply::Rejected(error),
                Err(error) => Reply::Failed(error),
            },
            Err(error) => Reply::Rejected(error),
        }
    }

    /// Commits changes, unless this node is no longer the active controller. Returns the first rejection.
    async fn commit(
        &self,
        changes: Vec<BalancerChange>,
    ) -> Result<Result<(), ApiError>, ControllerError> {
        if changes.is_empty() {
            return Ok(Ok(()));
        }
        Ok(self.controller.execute_locally(Balance(changes)).await?.into_iter().collect())
    }
}

fn log_planned(changes: &[BalancerChange]) {
    let mut planned = BTreeMap::new();
    for change in changes {
        if let BalancerChange::Move(_, MoveChange::Queue { queued, .. }) = change {
            *planned.entry(queued.reason).or_insert(0_usize) += 1;
        }
    }
    for (reason, partitions) in planned {
        tracing::info!(%reason, partitions, "The balancer has planned reassignments");
    }
}
