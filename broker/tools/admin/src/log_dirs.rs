//! Lists the replicas in the log directories of a broker, and moves them between these directories (KIP-113).

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use protocol_codec::messages::alter_replica_log_dirs::{
    self, AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol_codec::messages::describe_log_dirs;
use protocol_codec::{ErrorCode, StrBytes};
use serde::Serialize;

use super::disks::Disk;

/// The number of partitions per request. The broker creates a directory for each one before it responds.
const PARTITIONS_PER_REQUEST: usize = 500;

/// One log directory and its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirectory {
    pub disk: Disk,
    pub replicas: Vec<DirectoryReplica>,
    /// The incomplete copies of replicas that are moving into this directory.
    pub future_replicas: Vec<DirectoryReplica>,
}

/// A replica, or the copy of one, in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryReplica {
    pub topic: String,
    pub partition: i32,
    pub bytes: u64,
}

/// A planned or running move of a replica to another log directory of its broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DirectoryMove {
    pub broker: i32,
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub to: String,
    /// The size of the replica.
    pub bytes: u64,
    pub copied_bytes: u64,
}

/// Returns the log directories of `broker`, in the order of its `log.dirs`.
///
/// # Errors
/// The broker is unreachable, or the user lacks Describe permission on the cluster.
pub async fn describe(cluster: &Cluster, broker: i32) -> Result<Vec<LogDirectory>, ClusterError> {
    let request = describe_log_dirs::Request { topics: None };
    let response = cluster.send(SendTo::Broker(broker), &request).await?;
    check(response.error_code, None)?;
    let directory = |result: &describe_log_dirs::DescribeLogDirsResult| {
        let mut replicas = Vec::new();
        let mut future_replicas = Vec::new();
        for topic in &result.topics {
            for entry in &topic.partitions {
                let list = if entry.is_future_key { &mut future_replicas } else { &mut replicas };
                list.push(DirectoryReplica {
                    topic: topic.name.to_string(),
                    partition: entry.partition_index,
                    bytes: u64::try_from(entry.partition_size).unwrap_or(0),
                });
            }
        }
        LogDirectory { disk: Disk::from(result), replicas, future_replicas }
    };
    Ok(response.results.iter().map(directory).collect())
}

/// Returns the queued and running moves between `directories`, which belong to `broker`.
pub fn moves(broker: i32, directories: &[LogDirectory]) -> Vec<DirectoryMove> {
    let mut copies = BTreeMap::new();
    for directory in directories {
        for copy in &directory.future_replicas {
            copies.insert((&copy.topic, copy.partition), (&directory.disk.directory, copy.bytes));
        }
    }
    let mut moves = Vec::new();
    for directory in directories {
        for replica in &directory.replicas {
            if let Some((to, copied_bytes)) = copies.get(&(&replica.topic, replica.partition)) {
                let planned = DirectoryMove::new(broker, replica, &directory.disk.directory, to);
                moves.push(DirectoryMove { copied_bytes: *copied_bytes, ..planned });
            }
        }
    }
    moves
}

impl DirectoryMove {
    /// Returns a move that has not copied anything yet.
    pub fn new(broker: i32, replica: &DirectoryReplica, from: &str, to: &str) -> Self {
        Self {
            broker,
            topic: replica.topic.clone(),
            partition: replica.partition,
            from: from.to_owned(),
            to: to.to_owned(),
            bytes: replica.bytes,
            copied_bytes: 0,
        }
    }
}

/// Starts `moves` on `broker`, and returns the rejected ones with their errors. A move whose `to` is the replica's
/// current directory cancels a running move.
///
/// # Errors
/// The broker is unreachable or does not support AlterReplicaLogDirs.
pub async fn alter<'a>(
    cluster: &Cluster,
    broker: i32,
    moves: &'a [DirectoryMove],
) -> Result<Vec<(&'a DirectoryMove, ClusterError)>, ClusterError> {
    let mut rejected = Vec::new();
    for moves in moves.chunks(PARTITIONS_PER_REQUEST) {
        let dir = |entry: &DirectoryMove| AlterReplicaLogDir {
            path: StrBytes::from(entry.to.clone()),
            topics: vec![AlterReplicaLogDirTopic {
                name: StrBytes::from(entry.topic.clone()),
                partitions: vec![entry.partition],
            }],
        };
        let request = alter_replica_log_dirs::Request { dirs: moves.iter().map(dir).collect() };
        let response = cluster.send(SendTo::Broker(broker), &request).await?;
        for topic in &response.results {
            for result in &topic.partitions {
                let Err(error) = check(result.error_code, explain(result.error_code)) else {
                    continue;
                };
                let entry = moves.iter().find(|entry| {
                    *entry.topic == *topic.topic_name && entry.partition == result.partition_index
                });
                rejected.extend(entry.map(|entry| (entry, error)));
            }
        }
    }
    Ok(rejected)
}

/// Returns the meaning of an error code of AlterReplicaLogDirs, whose response has no messages.
fn explain(code: i16) -> Option<&'static str> {
    Some(match ErrorCode::from_code(code)? {
        ErrorCode::KafkaStorageError => {
            "the destination lacks space, or a log directory is offline or hung; the log of the \
             broker has the details"
        }
        ErrorCode::InvalidReplicaAssignment => "the destination is in cordoned.log.dirs",
        ErrorCode::LogDirNotFound => "the destination is not in the log.dirs of the broker",
        ErrorCode::ReplicaNotAvailable => "the broker has no replica of this partition",
        ErrorCode::InvalidTopicException => {
            "the topic name is too long for a move between log directories"
        }
        _ => return None,
    })
}
