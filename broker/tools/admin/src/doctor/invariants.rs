//! Checks for violated invariants, which Barnabas brokers report in a tagged field of ApiVersions. The same responses
//! serve the checks in [`repairs`].

use broker_client::cluster::{Cluster, ClusterError};
use protocol_codec::messages::api_versions;

use super::finding::{Check, Finding, Report};
use super::repairs;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let request = || api_versions::Request {
        client_software_name: "barnabas".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        barnabas_check_state: true,
        ..Default::default()
    };
    let requests = cluster.brokers().into_iter().map(|id| (id, request())).collect();
    let mut report = Report::default();
    for (id, response) in cluster.send_to_each(requests).await {
        let response = response.map_err(|error| format!("cannot query broker {id}: {error}"));
        match &response {
            Ok(state) => report.findings.extend(repairs::evaluate(id, state)),
            Err(reason) => report.skip(Check::Repairs, reason.clone()),
        }
        report.add(Check::Invariants, response.map(|it| evaluate(id, it.barnabas_violations)));
    }
    Ok(report)
}

/// `violations` is -1 if the broker does not report them.
fn evaluate(id: i32, violations: i64) -> Option<Finding> {
    (violations > 0).then(|| {
        let message = format!(
            "an internal consistency check has failed on broker {id} and stopped work on a partition; \
             search the broker's log for \"Invariant violated\", report the bug, and restart the \
             broker as described in docs/operate/recovery.md#an-invariant-is-violated"
        );
        Finding::problem(Check::Invariants, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_only_a_broker_with_violations() {
        assert_eq!(evaluate(3, api_versions::Response::default().barnabas_violations), None);
        assert_eq!(evaluate(3, 0), None);
        assert!(evaluate(3, 1).unwrap().message.contains("has failed on broker 3"));
    }
}
