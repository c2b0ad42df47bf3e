//! The state of tiered storage in a cluster, combined from the responses of its brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::json_api::call_each;
use broker_client::json_api::tier::TierRequest;
use serde::Serialize;

pub use broker_client::json_api::tier::{BrokerStatus, Usage};

/// A broker computes its status from memory, so a slower one is reported as unreachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of tiered storage in a cluster. Partitions without a reachable leader are missing from the totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TierStatus {
    #[serde(flatten)]
    pub usage: Usage,
    pub topics: BTreeMap<String, Usage>,
    /// The brokers with tiered storage, ordered by ID.
    pub brokers: Vec<BrokerStatus>,
    /// The brokers without `barnabas.tier.url`.
    pub disabled_brokers: Vec<i32>,
    /// The brokers whose request failed.
    pub unreachable_brokers: Vec<i32>,
}

/// Returns the status of the brokers with these IDs, or `None` if none of them reports that it has tiered storage.
///
/// # Errors
/// The user lacks Describe permission on the cluster.
pub async fn describe(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
) -> Result<Option<TierStatus>, ClusterError> {
    let status = collect(cluster, brokers).await?;
    Ok((!status.brokers.is_empty()).then_some(status))
}

/// Like [`describe`], but also distinguishes brokers without tiered storage from those that did not respond.
pub(crate) async fn collect(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
) -> Result<TierStatus, ClusterError> {
    let mut status = TierStatus::default();
    let cluster = cluster.monitoring();
    for (id, response) in call_each(cluster, brokers, TierRequest::Status, STATUS_TIMEOUT).await {
        match response {
            Some(Ok(Some(broker))) => status.push(broker),
            Some(Ok(None) | Err(ClusterError::Unsupported { .. })) => {
                status.disabled_brokers.push(id);
            }
            Some(Err(error @ ClusterError::Rejected { .. })) => return Err(error),
            Some(Err(_)) | None => status.unreachable_brokers.push(id),
        }
    }
    Ok(status)
}

impl TierStatus {
    fn push(&mut self, broker: BrokerStatus) {
        self.usage.add(&broker.usage);
        for (name, usage) in &broker.topics {
            self.topics.entry(name.clone()).or_default().add(usage);
        }
        self.brokers.push(broker);
    }
}
