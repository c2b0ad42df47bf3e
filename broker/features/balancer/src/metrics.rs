//! The balancer's metrics, which only the active controller exports.

use std::collections::BTreeMap;

use broker_client::json_api::balancer::{AlertCode, MoveReason, Status};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;

const REASONS: [(MoveReason, &str); 6] = [
    (MoveReason::LostBroker, "lost_broker"),
    (MoveReason::Drain, "drain"),
    (MoveReason::Requested, "requested"),
    (MoveReason::FullDisk, "full_disk"),
    (MoveReason::RackRepair, "rack_repair"),
    (MoveReason::NewBroker, "new_broker"),
];

/// The latest status of the balancer, and its completed moves by reason.
#[derive(Debug, Default)]
pub(crate) struct BalancerMetrics(pub(crate) Mutex<Option<(Status, BTreeMap<MoveReason, u64>)>>);

impl BalancerMetrics {
    /// Writes the metrics, unless this node is not the active controller.
    pub(crate) fn collect(&self, out: &mut Exposition) {
        let Some((status, completed)) = &*self.0.lock() else { return };
        for (state, count) in
            [("running", status.running), ("queued", status.queued), ("blocked", status.blocked)]
        {
            let help = "Partitions that are moving or have to move.";
            out.gauge("barnabas_balancer_moves", help, &[("state", state)], count as f64);
        }
        let help = "Bytes that the moves have yet to copy.";
        out.gauge("barnabas_balancer_remaining_bytes", help, &[], status.remaining_bytes as f64);
        let help = "1 while an operator has paused the balancer.";
        out.gauge("barnabas_balancer_paused", help, &[], u8::from(status.paused).into());
        let replicas: usize = status.drains.iter().map(|drain| drain.replicas).sum();
        let help = "Replicas that draining brokers still have.";
        out.gauge("barnabas_balancer_draining_replicas", help, &[], replicas as f64);
        for (code, label) in [(AlertCode::Outage, "outage"), (AlertCode::DiskFull, "disk_full")] {
            let is_raised = status.alerts.iter().any(|alert| alert.code == code);
            let help = "1 while a condition needs an operator.";
            out.gauge(
                "barnabas_balancer_alert",
                help,
                &[("code", label)],
                u8::from(is_raised).into(),
            );
        }
        for (reason, label) in REASONS {
            let count = completed.get(&reason).copied().unwrap_or(0);
            let help = "Moves that have completed since this node became the active controller.";
            out.counter(
                "barnabas_balancer_completed_moves_total",
                help,
                &[("reason", label)],
                count,
            );
        }
    }
}
