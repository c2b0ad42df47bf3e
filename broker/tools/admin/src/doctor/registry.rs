//! Checks that the built-in schema registry accepts new schemas.

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api;
use broker_client::json_api::registry::RegistryRequest;

use super::finding::{Check, Finding, Report};
use crate::schemas::is_disabled;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let problem: Option<String> =
        match json_api::call(cluster, SendTo::Any, &RegistryRequest::Problem).await {
            Err(error) if is_disabled(&error) => None,
            other => other?,
        };
    Ok(Vec::from_iter(problem.map(|message| Finding::problem(Check::Registry, message))).into())
}
