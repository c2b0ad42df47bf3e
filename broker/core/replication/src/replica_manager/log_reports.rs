//! Reports the logs of leaderless partitions to the active controller, which compares them and elects the most
//! complete replica (unclean recovery, KIP-966).
//!
//! A replica without a log also reports while it is in the ELR of a partition that another broker leads. The controller
//! then removes it from the ELR, which allows its repair.
//!
//! The controller keeps the reports in memory only. The broker therefore repeats them, after every metadata change
//! and at a fixed interval, until the partitions have leaders. The task sleeps while all partitions have one.

use std::sync::Arc;
use std::time::Duration;

use controller::command::{LogEnd, LogReport, LogState, ReportLogs};
use controller::{ControllerError, ControllerHandle};
use node_common::broker_epoch::BrokerEpoch;
use protocol_codec::{BrokerId, Offset};
use storage::{RemoteAgreement, tiering};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::{Partition, ReplicaManager};

/// Limits one request to about a megabyte, so that heartbeats do not queue behind it for long.
const LOGS_PER_REQUEST_MAX: usize = 5_000;

/// The shortest time between two rounds of reports.
const INTERVAL_MIN: Duration = Duration::from_millis(20);

/// The longest time between two rounds of reports.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Sends `ReportLogs` requests while this broker has replicas of leaderless partitions.
#[derive(Debug, Default)]
pub struct LogReporter {
    wake: Notify,
}

impl LogReporter {
    /// Wakes the task if one of the changed partitions needs a report.
    pub(crate) fn note_changed(&self, partitions: &[Arc<Partition>]) {
        if partitions.iter().any(|partition| needs_log_report(partition)) {
            self.wake.notify_one();
        }
    }

    /// Sends reports until the controller stops.
    pub async fn run(
        &self,
        replicas: &ReplicaManager,
        controller: &ControllerHandle,
        broker_id: BrokerId,
        epoch: BrokerEpoch,
    ) {
        loop {
            let applied = controller.image().last_applied.index;
            let reports = replicas.log_reports();
            if reports.is_empty() {
                self.wake.notified().await;
                continue;
            }
            for logs in reports.chunks(LOGS_PER_REQUEST_MAX).map(<[_]>::to_vec) {
                let request = ReportLogs { broker_id, broker_epoch: epoch.get(), logs };
                // The heartbeat task logs an unreachable controller, and the next round is the retry.
                let response = timeout(INTERVAL_MAX, controller.submit(request));
                if let Ok(Err(ControllerError::Stopped(_))) = response.await {
                    return;
                }
            }
            // Automatic unclean elections would otherwise repeat at once if a damaged log cannot be opened.
            let is_damaged = reports.iter().any(|it| matches!(it.state, LogState::Damaged { .. }));
            sleep(if is_damaged { INTERVAL_MAX } else { INTERVAL_MIN }).await;
            let _changed_or_due =
                timeout(INTERVAL_MAX, controller.wait_for_applied(applied + 1)).await;
        }
    }
}

impl ReplicaManager {
    /// Returns whether a replica without records could be elected, so that other replicas would truncate theirs.
    pub fn has_empty_electable_replica(&self) -> bool {
        self.topics().partitions().any(|partition| {
            partition.has_followers()
                && partition.replication().is_electable_here
                && partition.log().is_some_and(|log| log.log_end_offset() == Offset::ZERO)
        })
    }

    /// Returns a report for each replica on this broker whose partition has no working leader.
    pub fn log_reports(&self) -> Vec<LogReport> {
        let all_dirs_online = self.logs().all_online();
        let report = |replica: &Arc<Partition>| {
            let mut report = log_report(replica, all_dirs_online)?;
            // A log that may still open can have records that all others lack, so an election must wait for it.
            if replica.log().is_none()
                && !self.shared.repairs.is_patching(replica.topic_partition())
                && let Some(high_watermark) =
                    self.logs().damaged_high_watermark(replica.topic_partition())
            {
                report.state = LogState::Damaged { high_watermark };
            }
            Some(report)
        };
        self.topics().partitions().filter_map(report).collect()
    }
}

fn needs_log_report(partition: &Partition) -> bool {
    let replication = partition.replication();
    let is_in_elr = replication.is_electable_here && !replication.is_in_sync_here;
    partition.leadership().leader.is_none()
        || (partition.is_leader() || is_in_elr) && partition.log().is_none()
}

/// Returns the state of a replica's log, or `None` if the partition has a working leader.
/// `all_dirs_online` is false if an offline log directory could contain the log.
fn log_report(partition: &Partition, all_dirs_online: bool) -> Option<LogReport> {
    // The log changes its role before the epoch is published, so it cannot grow after this read.
    let leader_epoch = partition.leadership().epoch;
    if !needs_log_report(partition) {
        return None;
    }
    let state = match partition.log() {
        None if all_dirs_online => LogState::Absent,
        // A hung log may have deferred its role change, and may still complete an append.
        Some(log) if log.failure().is_none() && !partition.is_hung() => {
            // A leader discards a log that has diverged from tiered storage, so it counts as empty.
            let agreement =
                log.remote().and_then(|remote| tiering::check_remote(log, &remote).ok());
            let has_diverged = agreement == Some(RemoteAgreement::Diverged);
            let end_offset = if has_diverged { Offset::ZERO } else { log.log_end_offset() };
            let last_epoch = log.epoch_for_offset(end_offset - 1);
            let high_watermark = log.high_watermark().min(end_offset);
            LogState::Present(LogEnd { last_epoch, end_offset, high_watermark })
        }
        None | Some(_) => LogState::Offline,
    };
    let topic_id = partition.topic_id();
    let partition_id = partition.topic_partition().partition;
    Some(LogReport { topic_id, partition_id, leader_epoch, state })
}
