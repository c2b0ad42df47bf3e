//! Describes the log directories of brokers: their free space and their health.

use std::collections::BTreeMap;

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_log_dirs;
use serde::Serialize;

use crate::cluster::Cluster;

/// The state of one log directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Disk {
    pub directory: String,
    /// `None` for brokers older than Kafka 3.3.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    /// The directory has failed, and its replicas are offline.
    #[serde(rename = "offline")]
    pub is_offline: bool,
    /// The disk does not respond. The directory returns to service when it does.
    #[serde(rename = "hung")]
    pub is_hung: bool,
}

/// Returns the log directories by broker ID. A list is empty if the broker is unreachable or the user lacks Describe
/// permission on the cluster.
pub async fn of_brokers(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
) -> BTreeMap<i32, Vec<Disk>> {
    let no_topics = || describe_log_dirs::Request { topics: Some(Vec::new()) };
    let requests = brokers.into_iter().map(|id| (id, no_topics())).collect();
    let told = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
    let hung = ErrorCode::RequestTimedOut.code();
    let disk = |one: describe_log_dirs::DescribeLogDirsResult| Disk {
        directory: one.log_dir.to_string(),
        total_bytes: told(one.total_bytes),
        usable_bytes: told(one.usable_bytes),
        is_offline: ![0, hung].contains(&one.error_code),
        is_hung: one.error_code == hung,
    };
    let answers = cluster.ask_each(requests).await.into_iter();
    let disks = answers.map(|(id, answer)| {
        let directories = answer.into_iter().flat_map(|answer| answer.results);
        (id, directories.map(disk).collect())
    });
    disks.collect()
}
