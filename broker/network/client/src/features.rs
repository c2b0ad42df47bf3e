//! Reads the request versions and the feature levels of a cluster (KIP-584).

use protocol_codec::messages::api_versions;

use crate::cluster::{Cluster, ClusterError, SendTo, check};

/// Returns the ApiVersions response of any broker.
///
/// # Errors
/// The request fails. It is not retried.
pub async fn describe(cluster: &Cluster) -> Result<api_versions::Response, ClusterError> {
    let request = api_versions::Request {
        client_software_name: "barnabas".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, None)?;
    Ok(response)
}

/// Returns the finalized level of a feature, which is 0 if it is disabled.
pub fn level(response: &api_versions::Response, name: &str) -> i16 {
    let finalized = response.finalized_features.iter().find(|it| *it.name == *name);
    finalized.map_or(0, |it| it.max_version_level)
}
