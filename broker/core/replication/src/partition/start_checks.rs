//! The queue of partitions whose log start offsets must be compared. `replica_manager/start_checks.rs` processes it.

use std::collections::HashMap;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

use controller::features::tier::image::PartitionId;
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use tokio::sync::Notify;

use super::Partition;

/// The partitions whose start offsets must be compared.
#[derive(Debug, Default)]
pub struct StartChecks {
    /// At most one entry per partition.
    pub(crate) scheduled: Mutex<Vec<Weak<Partition>>>,
    pub(crate) pushed: Notify,
    /// The broker epoch in which a follower has last copied a log again. It does so at most once per epoch, so that a
    /// lasting cause cannot start a loop.
    pub(crate) recopies: Mutex<HashMap<(PartitionId, BrokerId), i64>>,
    pub(crate) incomplete: AtomicUsize,
    /// Starts a checkpoint of the log start offsets.
    pub(crate) checkpoint: Notify,
}

impl StartChecks {
    pub(crate) fn push(&self, partition: Weak<Partition>) {
        self.scheduled.lock().push(partition);
        self.pushed.notify_one();
    }

    pub(crate) fn record_recopy(
        &self,
        partition: &Partition,
        follower: BrokerId,
        broker_epoch: i64,
    ) {
        self.recopies.lock().insert((id_of(partition), follower), broker_epoch);
    }

    /// Returns the number of local replicas with unexpired records that another replica lacks.
    pub fn incomplete_count(&self) -> usize {
        self.incomplete.load(Ordering::Relaxed)
    }
}

impl Partition {
    /// Makes the deletion of the records below the confirmed start offset durable soon. On a full disk, the log manager
    /// tries that every second anyway.
    pub(crate) fn request_start_checkpoint(&self) {
        if let Some(log) = self.log()
            && log.durable_start_offset() < log.confirmed_start_offset()
            && !log.dir().is_full()
        {
            self.shared.start_checks.checkpoint.notify_one();
        }
    }
}

pub(crate) fn id_of(partition: &Partition) -> PartitionId {
    (partition.topic_id(), partition.topic_partition().partition)
}
