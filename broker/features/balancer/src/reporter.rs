//! Sends a broker's disk usage to the balancer whenever the balancer requests it.

use std::sync::Arc;

use controller::{ControllerError, ControllerHandle};
use node_common::blocking;
use node_common::broker_epoch::BrokerEpoch;
use storage::LogManager;
use storage::log_manager::{LogDescription, LogDirDescription};

use crate::call::{self, Call};
use crate::usage::{DirUsage, Space, UsageReport};

/// Reports the usage of a registered broker until its controller stops. The task sleeps between requests.
pub(crate) async fn report_usage(
    controller: ControllerHandle,
    logs: Arc<LogManager>,
    epoch: BrokerEpoch,
) {
    let mut requests = controller.balancer().watch_usage_request();
    loop {
        let request = *requests.borrow_and_update();
        if request.round > 0 {
            let dirs = if request.with_sizes {
                blocking::allow(|| {
                    logs.describe_dirs().into_iter().filter_map(with_sizes).collect()
                })
            } else {
                let known =
                    logs.last_known_space().map(|(_, known)| space(known.total, known.usable));
                known.map(|space| DirUsage { space, ..DirUsage::default() }).collect()
            };
            let report = UsageReport {
                broker_id: controller.local_voter().node_id,
                broker_epoch: epoch.get(),
                round: request.round,
                with_sizes: request.with_sizes,
                dirs,
            };
            match call::send(&controller, &Call::Report(report)).await {
                Ok(_) => {}
                Err(ControllerError::Stopped(_)) => return,
                // The balancer's next request is the retry.
                Err(error) => {
                    tracing::debug!(%error, "Failed to report the disk usage to the balancer")
                }
            }
        }
        let mut state = controller.state();
        tokio::select! {
            _changed = requests.changed() => {}
            _stopped = state.wait_for(controller::ControllerState::is_terminated) => return,
        }
    }
}

fn space(total: u64, usable: u64) -> Space {
    Space { total, used: total.saturating_sub(usable) }
}

/// Returns `None` for a directory that is offline or hung, whose space is unknown.
fn with_sizes(dir: LogDirDescription) -> Option<DirUsage> {
    let space = space(u64::try_from(dir.total_bytes).ok()?, u64::try_from(dir.usable_bytes).ok()?);
    let logs: Vec<&LogDescription> =
        dir.logs.iter().filter(|log| log.future_lag.is_none()).collect();
    let topics = logs.chunk_by(|a, b| a.topic_id == b.topic_id).filter_map(|logs| {
        let sizes = logs.iter().map(|log| (log.partition.partition, log.size));
        Some((logs.first()?.topic_id?, sizes.collect()))
    });
    Some(DirUsage { space, is_cordoned: dir.is_cordoned, topics: topics.collect() })
}
