//! Checks for offline brokers and controllers, and for offline or under-replicated partitions.

use super::finding::{Check, Finding};
use crate::status::{ClusterView, PartitionView};
use node_common::names::abbreviate;

pub(super) fn evaluate(view: &ClusterView) -> Vec<Finding> {
    let mut findings = Vec::new();
    let fenced: Vec<String> = view
        .brokers
        .iter()
        .filter(|entry| entry.is_fenced)
        .map(|entry| entry.id.to_string())
        .collect();
    if !fenced.is_empty() {
        let message = match &fenced[..] {
            [id] => format!("broker {id} is offline; start it, or check its log if it is running"),
            ids => format!(
                "brokers {} are offline; start them, or check their logs if they are running",
                abbreviate(ids)
            ),
        };
        findings.push(Finding::problem(Check::Cluster, message));
    }
    if view.quorum.leader.is_none() {
        let message = "there is no active controller, so metadata cannot change; start the stopped controllers";
        findings.push(Finding::problem(Check::Cluster, message));
    } else {
        let absent = view.quorum.voters.iter().filter(|entry| !view.is_present(entry));
        let absent: Vec<String> = absent.map(|entry| entry.id.to_string()).collect();
        if !absent.is_empty() {
            let message = format!(
                "controller {} is offline or lagging, so the quorum tolerates fewer failures; \
                 start it, or check its log if it is running",
                abbreviate(&absent)
            );
            findings.push(Finding::problem(Check::Cluster, message));
        }
    }
    if view.quorum.voters.len() == 2 {
        let message = "the quorum has two voters, so it stops if either fails; add a third with barnabas cluster add-controller";
        findings.push(Finding::advice(Check::Cluster, message));
    }
    for problem in [NO_ELECTION, NO_LEADER, NO_USABLE_LOG, UNDER_MIN_ISR, UNDER_REPLICATED] {
        let affected =
            view.partitions.iter().filter(|entry| worst_problem(view, entry) == Some(problem));
        let affected: Vec<String> = affected.map(PartitionView::name).collect();
        if !affected.is_empty() {
            findings.push(Finding::problem(
                Check::Partitions,
                format!("{}: {problem}", abbreviate(&affected)),
            ));
        }
    }
    findings
        .extend(view.advice().into_iter().map(|advice| Finding::advice(Check::Cluster, advice)));
    findings
}

const NO_ELECTION: &str =
    "no leader, and none can be elected until a majority of the controllers is online";

const NO_LEADER: &str = "no leader, so clients cannot read or write; start the brokers that have replicas (barnabas \
     cluster status lists them). If their disks are lost, start one with an empty directory; \
     barnabas cluster elect --unclean then elects the most complete running replica and can lose \
     records; see \"A machine does not return\" in docs/operate/durability.md";

const NO_USABLE_LOG: &str = "no leader although every broker with a replica is running, so the log with the latest \
     records is missing or damaged, or its directory has failed; restore it and restart its broker, or run \
     barnabas cluster elect --unclean to continue without those records";

const UNDER_MIN_ISR: &str = "fewer in-sync replicas than min.insync.replicas, so acks=all writes are rejected and \
     DeleteRecords times out; start the offline brokers (barnabas cluster status lists them)";

const UNDER_REPLICATED: &str = "under-replicated, so fewer broker failures are tolerated and compaction keeps \
     tombstones; barnabas cluster status shows the out-of-sync replicas and their lag";

/// Returns a partition's worst problem.
fn worst_problem(view: &ClusterView, partition: &PartitionView) -> Option<&'static str> {
    let is_running = |id: &i32| view.broker(*id).is_some_and(|broker| !broker.is_fenced);
    if partition.leader.is_none() && view.quorum.leader.is_none() {
        // Only an active controller fences brokers, so it is unknown which replicas are running.
        Some(NO_ELECTION)
    } else if partition.leader.is_none() {
        Some(if partition.replicas.iter().all(is_running) { NO_USABLE_LOG } else { NO_LEADER })
    } else if partition.is_under_min_isr() {
        Some(UNDER_MIN_ISR)
    } else if partition.is_under_replicated() {
        Some(UNDER_REPLICATED)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::{Quorum, QuorumMember};
    use crate::status::BrokerView;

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
    fn reports_each_partition_once_with_its_worst_problem() {
        let partitions = vec![
            partition(0, Some(1), &[1, 2, 3]),
            partition(1, None, &[3]),
            partition(2, Some(1), &[1]),
            partition(3, Some(1), &[1, 2]),
        ];
        let voter = |id, last_contact_ms| QuorumMember {
            id,
            last_contact_ms: Some(last_contact_ms),
            ..QuorumMember::default()
        };
        let quorum = Quorum {
            leader: Some(1),
            voters: vec![voter(1, 0), voter(2, 9_000)],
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
        let messages: Vec<String> =
            evaluate(&view).into_iter().map(|entry| entry.message).collect();
        let prefixes = [
            "broker 3 is offline",
            "controller 2 is offline",
            "the quorum has two voters",
            "t-1: no",
            "t-2: fewer",
            "t-3: under-replicated",
        ];
        assert_eq!(messages.len(), prefixes.len(), "{messages:?}");
        for (message, prefix) in messages.iter().zip(prefixes) {
            assert!(message.starts_with(prefix), "{message}");
        }
    }
}
