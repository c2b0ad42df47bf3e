//! Checks that mirrors make progress, and that no client was left behind on their sources.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::json_api::mirror::MirrorStatus;

use super::finding::{Check, Finding, Level, Report};
use crate::mirror;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let mirrors = match mirror::list(cluster).await {
        // Apache Kafka has no mirrors.
        Err(ClusterError::Unsupported { .. }) => Vec::new(),
        other => other?,
    };
    let mut findings = Vec::new();
    for MirrorStatus { mirror, problems, notes, .. } in mirrors {
        for (level, messages) in [(Level::Problem, problems), (Level::Advice, notes)] {
            findings.extend(messages.iter().map(|message| Finding {
                level,
                check: Check::Mirror,
                message: format!("mirror {mirror}: {message}"),
            }));
        }
    }
    Ok(findings.into())
}
