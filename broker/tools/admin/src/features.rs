//! Describes and changes the feature levels of a cluster (KIP-584).

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::features;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::api_versions;
use protocol_codec::messages::update_features::{self, FeatureUpdateKey};
use serde::Serialize;

use super::TIMEOUT_MS;

/// The `upgrade_type` codes of UpdateFeatures.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// A feature, with the range of levels that the responding broker supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Feature {
    pub name: String,
    /// The finalized level of the cluster. 0 means that the feature is disabled.
    pub level: i16,
    pub supported_min: i16,
    pub supported_max: i16,
}

/// A change of one feature's level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FeatureChange {
    pub name: String,
    pub from: i16,
    pub to: i16,
}

/// Returns the supported features with their finalized levels, sorted by name.
///
/// # Errors
/// The ApiVersions request fails.
pub async fn list(cluster: &Cluster) -> Result<Vec<Feature>, ClusterError> {
    let response = cluster.retry(|| features::describe(cluster)).await?;
    let feature = |supported: &api_versions::SupportedFeatureKey| Feature {
        name: supported.name.to_string(),
        level: features::level(&response, &supported.name),
        supported_min: supported.min_version,
        supported_max: supported.max_version,
    };
    let mut features: Vec<Feature> = response.supported_features.iter().map(feature).collect();
    features.order_by(|a, b| a.name.cmp(&b.name));
    Ok(features)
}

/// Applies all changes or none, or only validates them in a dry run. A downgrade that would lose metadata is rejected.
///
/// # Errors
/// The UpdateFeatures request fails, for example because a broker does not support a level.
pub async fn update(
    cluster: &Cluster,
    changes: &[FeatureChange],
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let update = |change: &FeatureChange| FeatureUpdateKey {
        feature: change.name.as_str().into(),
        max_version_level: change.to,
        upgrade_type: if change.to < change.from { SAFE_DOWNGRADE } else { UPGRADE },
        ..Default::default()
    };
    let request = update_features::Request {
        timeout_ms: TIMEOUT_MS,
        feature_updates: changes.iter().map(update).collect(),
        validate_only: is_dry_run,
    };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut results = response.results.iter();
        results.try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
    };
    cluster.retry(attempt).await
}
