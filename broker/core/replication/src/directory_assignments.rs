//! Reports the log directory of each local replica to the controller (KIP-858).
//!
//! The broker chooses the directory and the metadata records it, so that a partition whose directory is missing at
//! startup goes offline instead of being recreated elsewhere. The metadata publisher only queues the assignments. A
//! separate task submits one command at a time, so that many partitions share a Raft entry.

use std::time::Duration;

use controller::command::{AssignReplicasToDirs, ReplicaDirectory};
use controller::image::topics::UNASSIGNED_DIRECTORY;
use controller::{ControllerError, ControllerHandle};
use node_common::broker_epoch::BrokerEpoch;
use protocol_codec::{BrokerId, Uuid};
use storage::LogManager;
use tokio::sync::Notify;

use crate::Partition;
use crate::lock::Mutex;

/// The maximum number of replicas per command, which keeps a metadata log entry below 1 MB.
const REPLICAS_PER_COMMAND_MAX: usize = 5_000;

/// The backoff after the controller fails to accept a command, for example because its disk is full.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The assignments still to be reported: at most one for each time that a replica was opened or moved.
#[derive(Debug, Default)]
pub struct DirectoryAssignments {
    pending: Mutex<Vec<ReplicaDirectory>>,
    pushed: Notify,
}

impl DirectoryAssignments {
    /// Queues an assignment without waiting.
    pub fn push(&self, replica: ReplicaDirectory) {
        self.pending.lock().push(replica);
        self.pushed.notify_one();
    }

    /// Reports the directory of an open replica again if the metadata names another one. A delayed request
    /// causes that when the replica was removed from this broker and added again in the meantime.
    /// If the metadata is correct, the directory from which the log has moved may be deleted.
    pub(crate) fn correct(&self, logs: &LogManager, partition: &Partition, assigned: Uuid) {
        let Some(log) = partition.log().filter(|log| !log.dir().is_offline()) else { return };
        logs.confirm_directory(log.topic_partition(), assigned);
        // While the replica is unassigned, its first report is still pending.
        if assigned != UNASSIGNED_DIRECTORY
            && let Some(directory) = logs.directory_id(log.topic_partition())
            && directory != assigned
        {
            let topic_id = partition.topic_id();
            let partition_id = log.topic_partition().partition;
            self.push(ReplicaDirectory { topic_id, partition_id, directory });
        }
    }

    /// Submits queued assignments until the controller stops.
    pub async fn run(&self, controller: ControllerHandle, broker_id: BrokerId, epoch: BrokerEpoch) {
        loop {
            let replicas = self.take();
            if replicas.is_empty() {
                self.pushed.notified().await;
                continue;
            }
            let count = replicas.len();
            let command = AssignReplicasToDirs {
                broker_id,
                broker_epoch: epoch.get(),
                replicas: replicas.clone(),
            };
            match controller.submit(command).await {
                Ok(Ok(())) => {
                    tracing::debug!(count, "Reported replica directories to the controller");
                }
                Ok(Err(error)) => tracing::error!(
                    count,
                    %error,
                    "The controller rejected the replica directory assignments"
                ),
                Err(ControllerError::Stopped(_)) => return,
                Err(error) => {
                    tracing::warn!(count, %error, "Failed to report replica directories; retrying");
                    self.pending.lock().splice(..0, replicas);
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
            }
        }
    }

    fn take(&self) -> Vec<ReplicaDirectory> {
        let mut pending = self.pending.lock();
        let count = pending.len().min(REPLICAS_PER_COMMAND_MAX);
        pending.drain(..count).collect()
    }
}
