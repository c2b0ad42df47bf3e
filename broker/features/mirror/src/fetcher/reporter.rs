//! The work that one mirror does for all its partitions together: controller commands, log start offsets and warnings.

use std::sync::Arc;
use std::time::Duration;

use controller::command::{AdvanceStartOffsets, StartAdvance};
use node_common::blocking;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::leader::{Leader, Leaders, Phase, Shared};
use super::progress;
use crate::submit::submit_in_batches;

/// How often log start offsets are advanced and rejected changes are sent again.
const INTERVAL: Duration = Duration::from_millis(500);

/// The time for which changes are collected into one command.
const LINGER: Duration = Duration::from_millis(10);

const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the task is aborted.
pub(super) async fn run(shared: Arc<Shared>, leaders: watch::Receiver<Leaders>) {
    let mut warned_at = Instant::now();
    loop {
        let _timed_out = timeout(INTERVAL, shared.needs_report.notified()).await;
        sleep(LINGER).await;
        let current = leaders.borrow().clone();
        submit_changes(&shared, &current).await;
        let advances: Vec<_> = current.values().filter_map(|it| advance_start(it)).collect();
        if !advances.is_empty() {
            // The next round repeats those that have failed.
            let results = shared.node.controller.submit(AdvanceStartOffsets(advances)).await;
            tracing::debug!(mirror = %shared.name, ?results, "Requested new start offsets for tiered logs");
        }
        if warned_at.elapsed() >= WARNING_INTERVAL {
            warned_at = Instant::now();
            progress::warn(&shared.name, &current);
        }
    }
}

async fn submit_changes(shared: &Shared, leaders: &Leaders) {
    let pending = leaders.values().filter_map(|it| Some((it, *it.status.lock().change.clone()?)));
    let (senders, changes): (Vec<_>, Vec<_>) = pending.unzip();
    if changes.is_empty() {
        return;
    }
    let errors: Vec<Option<String>> =
        match submit_in_batches(&shared.node.controller, changes.clone()).await {
            Ok(results) => results.into_iter().map(|it| Some(it.err()?.to_string())).collect(),
            Err(error) => vec![Some(error.to_string()); changes.len()],
        };
    for ((leader, change), error) in senders.into_iter().zip(&changes).zip(errors) {
        let mut status = leader.status.lock();
        match error {
            _ if status.change.as_deref() != Some(change) => {}
            Some(error) => status.error = Some(format!("cannot update the metadata: {error}")),
            None => status.change = None,
        }
    }
    shared.needs_routing.notify_one();
}

/// Follows the source's log start offset. Returns the change that a tiered log needs from the controller.
fn advance_start(leader: &Leader) -> Option<StartAdvance> {
    let status = leader.status.lock();
    let start = status.source.as_ref().filter(|_| status.phase == Phase::Fetch)?.start;
    drop(status);
    if start <= leader.log.log_start_offset() || leader.partition.is_hung() {
        return None;
    }
    let result = blocking::allow(|| leader.copying().advance_start(start));
    result.unwrap_or_else(|error| {
        leader.status.lock().error = Some(error.to_string());
        None
    })
}
