//! The log directories of brokers: how full they are, and which have failed.

use std::collections::BTreeMap;

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_log_dirs;
use serde::Serialize;

use crate::cluster::Cluster;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Disk {
    pub directory: String,
    /// None: a broker older than Kafka 3.3 does not tell.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    /// It has failed, and nothing in it is served.
    #[serde(rename = "offline")]
    pub is_offline: bool,
    /// The disk does not respond. The directory returns to service when it does.
    #[serde(rename = "hung")]
    pub is_hung: bool,
}

/// Those of these brokers. None where a broker does not answer or who asks may not see them, which is a right on the
/// cluster.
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
