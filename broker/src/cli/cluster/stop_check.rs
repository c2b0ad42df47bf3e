//! Checks whether a node can be stopped safely.
//!
//! Only problems that waiting can fix block the stop. Others, such as a topic with a single replica, are just reported,
//! because the node could otherwise never be restarted.

use broker_admin::status::{ClusterView, PartitionView};
use serde_json::json;

use super::text::{ids, listed};

/// The result of the check for one node.
#[derive(Debug, Default)]
pub(super) struct StopCheck {
    node: i32,
    /// The reasons why the node must keep running for now.
    reasons: Vec<String>,
    /// The things that will be unavailable while the node is down.
    warnings: Vec<String>,
}

impl StopCheck {
    /// Runs the check. Fails if the cluster has no such node.
    pub(super) fn evaluate(view: &ClusterView, node: i32) -> Result<Self, String> {
        let is_voter = view.quorum.voters.iter().any(|voter| voter.id == node);
        if view.broker(node).is_none() && !is_voter {
            return Err(format!("the cluster has no node {node}"));
        }
        let mut check = Self { node, ..Self::default() };
        check.check_quorum(view, is_voter);
        check.check_partitions(view);
        Ok(check)
    }

    pub(super) fn is_safe(&self) -> bool {
        self.reasons.is_empty()
    }

    fn check_quorum(&mut self, view: &ClusterView, is_voter: bool) {
        let voters = &view.quorum.voters;
        if view.quorum.leader.is_none() {
            self.reasons.push("there is no active controller".to_owned());
        }
        if !is_voter {
            return;
        }
        let majority = voters.len() / 2 + 1;
        let others = voters.iter().filter(|voter| voter.id != self.node);
        let (present, absent): (Vec<_>, Vec<_>) = others.partition(|voter| view.is_present(voter));
        if present.len() >= majority {
            return;
        }
        if absent.is_empty() {
            self.warnings.push("the controller quorum has no majority without it".to_owned());
            return;
        }
        let absent = ids(absent.iter().map(|voter| &voter.id));
        self.reasons.push(format!(
            "the controller quorum would lose its majority, because node {absent} is offline or lagging"
        ));
    }

    fn check_partitions(&mut self, view: &ClusterView) {
        let hosted =
            || view.partitions.iter().filter(|partition| partition.replicas.contains(&self.node));
        let short =
            listed(hosted().filter(|partition| self.needs_catch_up(partition)).map(|partition| {
                format!(
                    "{} (ISR: {}, min ISR: {})",
                    partition.name(),
                    ids(&partition.isr),
                    partition.min_isr()
                )
            }));
        let lost = listed(
            hosted()
                .filter(|partition| self.others(partition) < partition.min_isr())
                .map(|partition| partition.name()),
        );
        if let Some(short) = short {
            self.reasons.push(format!("too few in-sync replicas would remain for {short}"));
        } else if let Some(lost) = lost {
            self.warnings.push(format!("there are not enough other replicas of {lost}"));
        }
    }

    /// Returns whether the partition needs more in-sync replicas, and other replicas could still catch up.
    fn needs_catch_up(&self, partition: &PartitionView) -> bool {
        let others_in_sync = partition.isr.iter().filter(|id| **id != self.node).count();
        others_in_sync < partition.min_isr().min(self.others(partition))
    }

    /// Counts the replicas on other brokers.
    fn others(&self, partition: &PartitionView) -> usize {
        partition.replicas.iter().filter(|id| **id != self.node).count()
    }

    pub(super) fn text(&self) -> String {
        let Self { node, reasons, warnings } = self;
        let mut text = if self.is_safe() {
            format!("Node {node} can be stopped.\n")
        } else {
            format!("Node {node} must not be stopped now: {}.\n", reasons.join("; "))
        };
        if !warnings.is_empty() {
            let warnings = warnings.join("; ");
            text += &format!("Availability is reduced until it is back: {warnings}.\n");
        }
        text
    }

    pub(super) fn json(&self) -> String {
        let Self { node, reasons, warnings } = self;
        json!({ "node": node, "can_stop": self.is_safe(), "reasons": reasons, "warnings": warnings })
            .to_string()
    }
}

#[cfg(test)]
mod tests;
