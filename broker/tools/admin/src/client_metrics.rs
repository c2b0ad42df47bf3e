//! Manages client metrics subscriptions (KIP-714). A subscription is a config resource that exists while it has configs.

use broker_client::cluster::{Cluster, ClusterError};
use controller::image::configs::ConfigResourceType;
use node_common::sort::OrderBy as _;
use serde::Serialize;

use super::configs::{self, AlterConfigOp, ConfigTarget};

/// The config key for the prefixes of the requested metric names.
pub const METRICS: &str = "metrics";
/// The config key for the push interval.
pub const INTERVAL_MS: &str = "interval.ms";
/// The config key for the client selectors.
pub const MATCH: &str = "match";

/// A subscription to the metrics of some clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MetricsSubscription {
    pub name: String,
    /// Metric name prefixes. `*` selects all metrics.
    pub metrics: Vec<String>,
    pub interval_ms: Option<i64>,
    /// Selectors such as `client_id=orders-.*`, all of which must match. An empty list selects all clients.
    #[serde(rename = "match")]
    pub selectors: Vec<String>,
}

/// Returns the subscriptions, sorted by name.
///
/// # Errors
/// A ListConfigResources or DescribeConfigs request fails.
pub async fn list(cluster: &Cluster) -> Result<Vec<MetricsSubscription>, ClusterError> {
    let mut subscriptions = Vec::new();
    for name in configs::resource_names(cluster, ConfigResourceType::ClientMetrics).await? {
        let all = configs::describe(cluster, &ConfigTarget::ClientMetrics(name.clone())).await?;
        let value = |key: &str| all.iter().find(|config| config.name == key)?.value.clone();
        let items = |key: &str| -> Vec<String> {
            let text = value(key).unwrap_or_default();
            text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect()
        };
        subscriptions.push(MetricsSubscription {
            name,
            metrics: items(METRICS),
            interval_ms: value(INTERVAL_MS).and_then(|text| text.parse().ok()),
            selectors: items(MATCH),
        });
    }
    subscriptions.order_by(|a, b| a.name.cmp(&b.name));
    Ok(subscriptions)
}

/// Deletes a subscription by removing all its configs.
///
/// # Errors
/// The IncrementalAlterConfigs request fails.
pub async fn delete(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    let changes = [METRICS, INTERVAL_MS, MATCH].map(|key| AlterConfigOp::Unset(key.to_owned()));
    configs::alter(cluster, &ConfigTarget::ClientMetrics(name.to_owned()), &changes, false).await
}
