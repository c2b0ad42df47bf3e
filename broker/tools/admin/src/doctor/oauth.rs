//! Finds brokers that cannot verify OAuth tokens, because they have never reached their identity provider.

use broker_client::clock::clock_request;
use broker_client::cluster::Cluster;
use protocol_codec::messages::api_versions;

use super::finding::{Check, Finding};

/// Ignores unreachable brokers and other reasons for not being ready, which other checks report.
pub(super) async fn check(cluster: &Cluster) -> Vec<Finding> {
    let request = || api_versions::Request { barnabas_check_ready: true, ..clock_request() };
    let requests = cluster.brokers().into_iter().map(|id| (id, request())).collect();
    let mut findings = Vec::new();
    for (id, response) in cluster.send_to_each(requests).await {
        let reason = response.ok().and_then(|response| response.barnabas_not_ready);
        if reason.as_deref().is_some_and(|reason| reason.contains("JWKS")) {
            let message = format!(
                "broker {id} has not loaded the keys of its identity provider, so OAuth clients cannot \
                 connect to it; search its log for \"Failed to read the JWKS\""
            );
            findings.push(Finding::problem(Check::Config, message));
        }
    }
    findings
}
