//! The coordinator log of `Defect::RespondsBeforeCommit`.

use broker_coordinator::runtime::log::{AppendDone, CoordinatorLog, ReplayError, Write};
use bytes::Bytes;

use crate::replication::coordinator_log::ReplicaLog;

/// Reports each append as committed without waiting for the high watermark.
pub(super) struct UnreplicatedLog(pub(super) ReplicaLog);

impl CoordinatorLog for UnreplicatedLog {
    fn append(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        if !self.has_enough_in_sync(partition) {
            return self.0.append(partition, epoch, write, done);
        }
        self.0.append(partition, epoch, write, Box::new(|_| {}));
        done(Ok(()));
    }

    fn has_enough_in_sync(&self, partition: i32) -> bool {
        self.0.has_enough_in_sync(partition)
    }

    fn when_committed(&self, partition: i32, epoch: i32, done: AppendDone) {
        self.0.when_committed(partition, epoch, done);
    }

    fn is_empty(&self, partition: i32) -> bool {
        self.0.is_empty(partition)
    }

    fn replay(
        &self,
        partition: i32,
        epoch: i32,
        sink: &mut dyn FnMut(Bytes) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        self.0.replay(partition, epoch, sink)
    }
}
