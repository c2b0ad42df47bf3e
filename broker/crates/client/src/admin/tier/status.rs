//! The state of tiered storage in a cluster, combined from the responses of its brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::TierRequest;
use crate::admin::json_api::call_each;
use crate::cluster::{Cluster, ClusterError};

/// A broker computes its status from memory, so a slower one is reported as unreachable.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The amount of tiered data of some partitions, as their leaders report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub partitions: u64,
    /// The size of the record batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not yet uploaded. Active segments do not count.
    pub lag_bytes: u64,
    /// The number of those segments.
    pub lag_segments: u64,
    /// The partitions whose last upload or compaction failed.
    pub failing_partitions: u64,
}

/// The most recent failure of an upload, a read or another task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    /// Milliseconds since the Unix epoch.
    pub time_ms: i64,
    pub message: String,
}

/// The response of a broker that has `barnabas.tier.url`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    pub id: i32,
    pub url: String,
    /// The reason why the broker does not write to the bucket, or `None` if this cluster owns it.
    pub suspended: Option<String>,
    /// Whether the cluster was restored with `--read-only`, so that the suspension is intended.
    #[serde(default)]
    pub is_read_only: bool,
    /// The age and the cause if a backup is overdue and the broker cannot upload it.
    pub overdue_backup: Option<String>,
    /// The totals of the partitions that the broker leads.
    #[serde(flatten)]
    pub usage: Usage,
    /// The same by topic name.
    pub topics: BTreeMap<String, Usage>,
    /// The reads of remote records that have failed since the broker started.
    pub failed_reads: u64,
    /// It remains after the task has recovered.
    pub last_error: Option<LastError>,
}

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

impl Usage {
    /// Adds `other` to these totals.
    pub fn add(&mut self, other: &Self) {
        self.partitions += other.partitions;
        self.remote_bytes += other.remote_bytes;
        self.lag_bytes += other.lag_bytes;
        self.lag_segments += other.lag_segments;
        self.failing_partitions += other.failing_partitions;
    }
}

/// Returns the status of the brokers with these IDs, or `None` if none of them reports that it has tiered storage.
///
/// # Errors
/// The user lacks Describe permission on the cluster.
pub async fn describe(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
) -> Result<Option<TierStatus>, ClusterError> {
    let mut status = TierStatus::default();
    let cluster = cluster.monitoring();
    for (id, response) in call_each(cluster, brokers, TierRequest::Status, STATUS_TIMEOUT).await {
        match response {
            Some(Ok(Some(broker))) => status.push(broker),
            Some(Ok(None) | Err(ClusterError::Unsupported { .. })) => {
                status.disabled_brokers.push(id);
            }
            Some(Err(error @ ClusterError::Refused { .. })) => return Err(error),
            Some(Err(_)) | None => status.unreachable_brokers.push(id),
        }
    }
    Ok((!status.brokers.is_empty()).then_some(status))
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
