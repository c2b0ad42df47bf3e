//! Diagnoses a cluster through the Kafka protocol, with a fix for each problem. `barnabas doctor` and the web console
//! show the results.
//!
//! Each check collects data and then evaluates it into [`Finding`]s with a pure function. Skipped checks are reported,
//! so that missing output is not mistaken for health.

mod balancer;
pub mod checklist;
mod clocks;
mod config_drift;
mod disks;
mod durability;
mod finding;
mod groups;
mod invariants;
mod leadership;
mod limits;
mod mirror;
mod oauth;
mod partitions;
mod policies;
mod registry;
mod repairs;
mod schedule;
mod tier;
mod transport;

use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture};
use protocol_codec::ErrorCode;

pub use self::finding::{Check, Finding, Level, NotChecked, Report};
pub use self::limits::check as check_limits;
pub use self::schedule::problems as delivery_problems;
use super::status::{self, ClusterView};

/// The checks that [`check_brokers`] runs.
pub const BROKER_CHECKS: [Check; 12] = [
    Check::Limits,
    Check::Config,
    Check::Disks,
    Check::Balancer,
    Check::Tier,
    Check::Schedule,
    Check::Mirror,
    Check::Registry,
    Check::Groups,
    Check::Clocks,
    Check::Invariants,
    Check::Repairs,
];

/// Runs all checks. `timeout` limits the description of the cluster, and then the remaining checks, which run
/// concurrently. A cluster that cannot be described is reported as a problem, unless the user lacks the permission.
pub async fn run(cluster: &Cluster, timeout: Duration) -> Report {
    let reason = match tokio::time::timeout(timeout, status::describe(cluster)).await {
        Ok(Ok(view)) => {
            let mut report = evaluate(&view);
            report.merge(check_brokers(cluster, timeout).await);
            return report;
        }
        Ok(Err(error)) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            let mut report = Report::default();
            report.skip(Check::Cluster, "the checks require Describe permission on the cluster");
            return report;
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => timed_out(timeout),
    };
    let message = format!(
        "cannot describe the cluster: {reason}; check that a majority of the controllers is running"
    );
    vec![Finding::problem(Check::Cluster, message)].into()
}

/// Runs the checks that need no further requests.
pub fn evaluate(view: &ClusterView) -> Report {
    let mut findings = partitions::evaluate(view);
    findings.extend(leadership::evaluate(view));
    findings.extend(leadership::evaluate_racks(view));
    findings.extend(clocks::evaluate(view.ahead_ms));
    findings.into()
}

/// Runs the checks that send requests to each broker. A check that fails or exceeds `timeout` is reported as skipped.
pub async fn check_brokers(cluster: &Cluster, timeout: Duration) -> Report {
    let parts = tokio::join!(
        // This check is first, so that it does not see the memory for the requests of the others.
        limited(Check::Limits, timeout, Box::pin(check_limits(cluster))),
        limited(Check::Config, timeout, Box::pin(check_configs(cluster))),
        limited(Check::Disks, timeout, Box::pin(disks::check(cluster))),
        limited(Check::Balancer, timeout, Box::pin(balancer::check(cluster))),
        limited(Check::Tier, timeout, Box::pin(tier::check(cluster))),
        limited(Check::Schedule, timeout, Box::pin(schedule::check(cluster))),
        limited(Check::Mirror, timeout, Box::pin(mirror::check(cluster))),
        limited(Check::Registry, timeout, Box::pin(registry::check(cluster))),
        limited(Check::Groups, timeout, Box::pin(groups::check(cluster))),
        limited(Check::Clocks, timeout, Box::pin(clocks::check(cluster))),
        limited(Check::Invariants, timeout, Box::pin(invariants::check(cluster))),
    );
    let mut report = Report::default();
    for part in <[Report; 11]>::from(parts) {
        report.merge(part);
    }
    report
}

async fn check_configs(cluster: &Cluster) -> Result<Report, ClusterError> {
    let (drift, findings) = tokio::join!(config_drift::check(cluster), oauth::check(cluster));
    let mut report = drift?;
    report.findings.extend(findings);
    match policies::check(cluster).await {
        Ok(violations) => report.merge(violations),
        Err(error) => {
            report.skip(Check::Config, format!("cannot check the topic policies: {error}"))
        }
    }
    match durability::check(cluster).await {
        Ok(findings) => report.merge(findings),
        Err(error) => report.skip(Check::Config, format!("cannot check the durability: {error}")),
    }
    Ok(report)
}

async fn limited(check: Check, timeout: Duration, work: ClusterFuture<'_, Report>) -> Report {
    let reason = match tokio::time::timeout(timeout, work).await {
        Ok(Ok(report)) => return report,
        Ok(Err(error)) => error.to_string(),
        Err(_) => timed_out(timeout),
    };
    let mut report = Report::default();
    report.skip(check, reason);
    report
}

fn timed_out(timeout: Duration) -> String {
    format!("the requests did not complete within {} ms", timeout.as_millis())
}
