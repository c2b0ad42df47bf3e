//! Checks for alerts of the balancer, blocked moves, and drains or pauses that an operator may have forgotten.

use broker_client::cluster::{Cluster, ClusterError};

use super::finding::{Check, Finding, Report};
use crate::balancer::{self, AlertCode, Blocked, Status};

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    match balancer::status(cluster).await {
        Ok(status) => Ok(evaluate(&status).into()),
        // Apache Kafka has no balancer.
        Err(ClusterError::Unsupported { .. }) => Ok(Report::default()),
        Err(error) => Err(error),
    }
}

fn evaluate(status: &Status) -> Vec<Finding> {
    let mut findings = Vec::new();
    for alert in &status.alerts {
        findings.push(match alert.code {
            AlertCode::Outage => Finding::problem(Check::Balancer, &alert.message),
            AlertCode::DiskFull => Finding::advice(Check::Balancer, &alert.message),
        });
    }
    let mut blocked = status.moves.iter().filter_map(|entry| Some((entry, entry.blocked?)));
    let needs_operator =
        |reason: Blocked| !matches!(reason, Blocked::Paused | Blocked::IsrShrinking);
    if let Some((entry, reason)) = blocked.find(|(_, reason)| needs_operator(*reason)) {
        let message = format!(
            "the reassignment of {}-{} cannot proceed: {reason}. barnabas cluster balance lists all blocked \
             reassignments ({})",
            entry.topic, entry.partition, status.blocked
        );
        findings.push(Finding::problem(Check::Balancer, message));
    }
    if status.paused {
        let message = "the balancer is paused, so lost brokers are not replaced; run barnabas cluster balance resume";
        findings.push(Finding::advice(Check::Balancer, message));
    }
    for broker in status.drains.iter().filter(|drain| drain.replicas == 0).map(|drain| drain.broker)
    {
        let message = format!(
            "broker {broker} is drained and gets no new partitions; stop it and run barnabas cluster unregister \
             {broker}, or run barnabas cluster drain {broker} --cancel to use it again"
        );
        findings.push(Finding::advice(Check::Balancer, message));
    }
    findings
}
