//! Checks for clock skew. No Kafka API returns a broker's time, but DescribeQuorum reveals the active controller's.
//! Running the check on every node's machine compares all clocks with that one. Barnabas brokers also report whether they
//! trust their own clocks.

use broker_client::clock::clock_request;
use broker_client::cluster::{Cluster, ClusterError};
use node_common::clock::{system_ms, trust};
use protocol_codec::messages::api_versions;

use super::finding::{Check, Finding, Level, Report};

/// Certificates and tokens tolerate more skew, but record timestamps get out of order with even less.
const SKEW_MS_MAX: i64 = 2_000;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let requests = cluster.brokers().into_iter().map(|id| (id, clock_request())).collect();
    let mut report = Report::default();
    for (id, response) in cluster.send_to_each(requests).await {
        match response {
            Ok(response) => report.findings.extend(suspect(id, &response)),
            Err(error) => {
                report
                    .skip(Check::Clocks, format!("cannot read the clock of broker {id}: {error}"));
            }
        }
    }
    Ok(report)
}

fn suspect(id: i32, response: &api_versions::Response) -> Option<Finding> {
    let problem = response.barnabas_clock_problem.as_deref()?;
    let message = format!("the clock of broker {id} is suspect, because {problem}");
    // A correct clock is suspect after every long downtime, which needs no action.
    let is_plausible = trust::agree(response.barnabas_system_time_ms, system_ms());
    let level = if is_plausible { Level::Advice } else { Level::Problem };
    Some(Finding { level, check: Check::Clocks, message })
}

/// `ahead_ms` is how far the active controller's clock is ahead of the local one, if known.
pub(super) fn evaluate(ahead_ms: Option<i64>) -> Option<Finding> {
    let ahead_ms = ahead_ms.filter(|ms| ms.abs() > SKEW_MS_MAX)?;
    let seconds = ahead_ms.abs() / 1000;
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let message = format!(
        "the active controller's clock is {seconds} s {side} this machine's, which affects record \
         timestamps, retention and certificate validity; synchronize both with NTP (chronyd or \
         systemd-timesyncd)"
    );
    Some(Finding::problem(Check::Clocks, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerates_small_skew() {
        let fine = [None, Some(0), Some(-2_000), Some(2_000)];
        assert!(fine.map(evaluate).iter().all(Option::is_none));
        assert!(evaluate(Some(42_000)).unwrap().message.contains("42 s ahead of"));
        assert!(evaluate(Some(-3_000)).unwrap().message.contains("3 s behind"));
    }
}
