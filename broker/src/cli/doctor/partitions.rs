//! Checks for offline brokers and controllers, and for offline or under-replicated partitions.

use super::finding::{Check, Finding, some};
use crate::cli::cluster::view::{ClusterView, PartitionView};

pub(super) fn judge(view: &ClusterView) -> Vec<Finding> {
    let mut found = Vec::new();
    let away: Vec<String> =
        view.brokers.iter().filter(|one| one.is_fenced).map(|one| one.id.to_string()).collect();
    if !away.is_empty() {
        let message = format!(
            "broker {} is offline; start it, or check its log if it is running",
            some(&away)
        );
        found.push(Finding::problem(Check::Cluster, message));
    }
    if view.quorum.leader.is_none() {
        let message = "there is no active controller, so metadata cannot change; start the stopped controllers";
        found.push(Finding::problem(Check::Cluster, message));
    } else {
        let silent = view.quorum.voters.iter().filter(|one| !view.is_present(one));
        let silent: Vec<String> = silent.map(|one| one.id.to_string()).collect();
        if !silent.is_empty() {
            let message = format!(
                "controller {} is offline or lagging, so the quorum tolerates fewer failures; \
                 start it, or check its log if it is running",
                some(&silent)
            );
            found.push(Finding::problem(Check::Cluster, message));
        }
    }
    for what in [NO_LEADER, NO_USABLE_LOG, TOO_FEW, NOT_IN_SYNC] {
        let such = view.partitions.iter().filter(|one| wrong(view, one) == Some(what));
        let such: Vec<String> = such.map(PartitionView::name).collect();
        if !such.is_empty() {
            found.push(Finding::problem(Check::Partitions, format!("{}: {what}", some(&such))));
        }
    }
    found.extend(view.advice().into_iter().map(|said| Finding::advice(Check::Cluster, said)));
    found
}

const NO_LEADER: &str = "no leader, so clients cannot read or write; start the brokers that have replicas (barnabas \
     cluster status lists them). If their disks are lost, start one with an empty directory; \
     barnabas cluster elect --unclean then elects the most complete running replica and can lose \
     records";

const NO_USABLE_LOG: &str = "no leader although every broker with a replica is running, so the log directory with the \
                             latest records is missing or has failed; restore it and restart its broker, or run \
                             barnabas cluster elect --unclean to continue without those records";

const TOO_FEW: &str = "fewer in-sync replicas than min.insync.replicas, so acks=all writes are rejected; start the \
     offline brokers (barnabas cluster status lists them)";

const NOT_IN_SYNC: &str = "under-replicated, so fewer broker failures are tolerated; barnabas cluster status shows the \
     out-of-sync replicas and their lag";

/// Returns a partition's worst problem.
fn wrong(view: &ClusterView, partition: &PartitionView) -> Option<&'static str> {
    let is_running = |id: &i32| view.broker(*id).is_some_and(|broker| !broker.is_fenced);
    if partition.leader.is_none() {
        Some(if partition.replicas.iter().all(is_running) { NO_USABLE_LOG } else { NO_LEADER })
    } else if partition.is_under_min_isr() {
        Some(TOO_FEW)
    } else if partition.is_under_replicated() {
        Some(NOT_IN_SYNC)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::cluster::view::BrokerView;
    use broker_client::admin::quorum::{Member, Quorum};

    fn partition(number: i32, leader: Option<i32>, isr: &[i32]) -> PartitionView {
        PartitionView {
            topic: "t".into(),
            number,
            leader,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            min_insync_replicas: 2,
            ..PartitionView::default()
        }
    }

    #[test]
    fn a_partition_is_named_once_with_the_worst() {
        let partitions = vec![
            partition(0, Some(1), &[1, 2, 3]),
            partition(1, None, &[3]),
            partition(2, Some(1), &[1]),
            partition(3, Some(1), &[1, 2]),
        ];
        let heard = |id, silent_ms| Member { id, behind: 0, silent_ms: Some(silent_ms) };
        let quorum = Quorum {
            leader: Some(1),
            voters: vec![heard(1, 0), heard(2, 9_000)],
            ..Quorum::default()
        };
        let address = |id: i32| BrokerView {
            id,
            address: format!("h:{id}"),
            is_fenced: id == 3,
            ..BrokerView::default()
        };
        let view = ClusterView {
            brokers: [1, 2, 3].map(address).to_vec(),
            quorum,
            partitions,
            ..ClusterView::default()
        };
        let said: Vec<String> = judge(&view).into_iter().map(|one| one.message).collect();
        let begins = [
            "broker 3 is offline",
            "controller 2 is offline",
            "t-1: no",
            "t-2: fewer",
            "t-3: under-replicated",
        ];
        assert_eq!(said.len(), begins.len(), "{said:?}");
        for (said, begin) in said.iter().zip(begins) {
            assert!(said.starts_with(begin), "{said}");
        }
    }
}
