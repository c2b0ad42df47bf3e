//! Describes the log directories of brokers: their free space and their health.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, check};
use node_common::sort::CollectBTree as _;
use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_log_dirs;
use serde::Serialize;

/// The state of one log directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Disk {
    pub directory: String,
    /// `None` for brokers older than Kafka 3.3.
    pub total_bytes: Option<i64>,
    /// Zero while the directory is full.
    pub usable_bytes: Option<i64>,
    /// The directory has failed, and its replicas are offline.
    #[serde(rename = "offline")]
    pub is_offline: bool,
    /// The disk does not respond. The directory returns to service when it does.
    #[serde(rename = "hung")]
    pub is_hung: bool,
    /// The directory is in `cordoned.log.dirs`, so it receives no new replicas (KIP-1066).
    #[serde(rename = "cordoned")]
    pub is_cordoned: bool,
}

impl Disk {
    /// Returns `offline`, `hung` or `full` if the directory cannot store new records.
    pub fn unwritable_state(&self) -> Option<&'static str> {
        let is_full = self.usable_bytes == Some(0);
        let states = [(self.is_offline, "offline"), (self.is_hung, "hung"), (is_full, "full")];
        states.into_iter().find_map(|(is_set, state)| is_set.then_some(state))
    }
}

impl From<&describe_log_dirs::DescribeLogDirsResult> for Disk {
    fn from(result: &describe_log_dirs::DescribeLogDirsResult) -> Self {
        let if_known = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
        let hung = ErrorCode::RequestTimedOut.code();
        Self {
            directory: result.log_dir.to_string(),
            total_bytes: if_known(result.total_bytes),
            usable_bytes: if_known(result.usable_bytes),
            is_offline: ![0, hung].contains(&result.error_code),
            is_hung: result.error_code == hung,
            is_cordoned: result.is_cordoned,
        }
    }
}

/// Returns the log directories of each broker, or the error of its request. Each broker has `timeout` to respond. Needs
/// Describe on the cluster.
pub async fn describe(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
    timeout: Duration,
) -> BTreeMap<i32, Result<Vec<Disk>, ClusterError>> {
    let no_topics = || describe_log_dirs::Request { topics: Some(Vec::new()) };
    let requests = brokers.into_iter().map(|id| (id, no_topics())).collect();
    let read = |response: describe_log_dirs::Response| -> Result<Vec<Disk>, ClusterError> {
        check(response.error_code, None)?;
        Ok(response.results.iter().map(Disk::from).collect())
    };
    let responses = cluster.send_to_each_within(requests, timeout).await;
    responses.into_iter().map(|(id, response)| (id, response.and_then(read))).collect_btree()
}
