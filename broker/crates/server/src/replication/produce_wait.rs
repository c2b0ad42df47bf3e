//! A delayed produce: an `acks=all` request that waits until all its records are committed.
//!
//! The log calls back once per batch, after the fsync or the replication. The last callback wakes the request.
//!
//! The request's `timeout_ms` limits only the wait for followers, as in Kafka, where it starts after the local write.
//! It does not apply to the local disk: the records stay in the log, so a timeout would make the client duplicate them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_common::callback::always_called;
use parking_lot::Mutex;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use storage::{Durable, Log, NotDurable};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Partition;
use crate::error_mapping::ToErrorCode;

/// The batches of one request that are not committed yet.
#[derive(Debug, Default)]
pub(crate) struct DelayedProduce {
    shared: Arc<Progress>,
    /// The number of batches for partitions without other replicas.
    unreplicated: usize,
    replicated: Vec<ReplicatedBatch>,
}

#[derive(Debug, Default)]
struct Progress {
    unreplicated_finished: AtomicUsize,
    /// The indexes of the replicated batches that have been committed or have failed.
    replicated_finished: Mutex<Vec<usize>>,
    wake: Notify,
    failed: Mutex<Vec<(usize, NotCommitted)>>,
}

/// A batch that waits for followers.
#[derive(Debug)]
struct ReplicatedBatch {
    number: usize,
    partition: Arc<Partition>,
    min_insync_replicas: i32,
}

/// The reason that an `acks=all` write failed. The batch is in the log nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotCommitted {
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error("timed out waiting for the in-sync replicas")]
    TimedOut,
    /// Followers have left the ISR since the append.
    #[error("the records were written to fewer in-sync replicas than required")]
    TooFewInSync,
    /// The callback was dropped by a panic, which is a bug.
    #[error("it is unknown whether the records were committed")]
    Unknown,
}

impl DelayedProduce {
    /// Adds a wait for the records before `end` in `log`, appended in `leader_epoch`. `number` identifies the batch in
    /// the result.
    pub(crate) fn add(
        &mut self,
        log: &Arc<Log>,
        end: Offset,
        leader_epoch: LeaderEpoch,
        number: usize,
    ) {
        self.unreplicated += 1;
        let done = self.callback(number, |shared| {
            shared.unreplicated_finished.fetch_add(1, Ordering::AcqRel);
        });
        log.when_committed(end, leader_epoch, Box::new(done));
    }

    /// Like [`DelayedProduce::add`], for a partition with other replicas.
    pub(crate) fn add_replicated(
        &mut self,
        (partition, log): (&Arc<Partition>, &Arc<Log>),
        end: Offset,
        leader_epoch: LeaderEpoch,
        number: usize,
    ) {
        let min_insync_replicas = log.config().min_insync_replicas;
        self.replicated.push(ReplicatedBatch {
            number,
            partition: partition.clone(),
            min_insync_replicas,
        });
        let done =
            self.callback(number, move |shared| shared.replicated_finished.lock().push(number));
        log.when_committed(end, leader_epoch, Box::new(done));
    }

    /// Returns the callback that records a batch's result and marks it as finished.
    fn callback<F: FnOnce(&Progress) + Send>(
        &self,
        number: usize,
        finish: F,
    ) -> impl FnOnce(Result<Durable, NotDurable>) + Send + use<F> {
        let shared = self.shared.clone();
        always_called(move |result: Option<Result<Durable, NotDurable>>| {
            let error = match result {
                Some(Ok(_durable)) => None,
                Some(Err(error)) => Some(error.into()),
                None => Some(NotCommitted::Unknown),
            };
            if let Some(error) = error {
                shared.failed.lock().push((number, error));
            }
            finish(&shared);
            shared.wake.notify_one();
        })
    }

    /// Waits until every batch is committed or has failed, for followers at most `timeout`. Returns the index and error
    /// of each failed batch.
    pub(crate) async fn wait(self, timeout: Duration) -> Vec<(usize, NotCommitted)> {
        if !self.replicated.is_empty() {
            self.await_followers(timeout).await;
        }
        while self.shared.unreplicated_finished.load(Ordering::Acquire) < self.unreplicated {
            self.shared.wake.notified().await;
        }
        std::mem::take(&mut *self.shared.failed.lock())
    }

    async fn await_followers(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while self.shared.replicated_finished.lock().len() < self.replicated.len() {
            if timeout_at(deadline, self.shared.wake.notified()).await.is_err() {
                break;
            }
        }
        // Restore a permit that may have been meant for the unreplicated batches.
        self.shared.wake.notify_one();
        let finished = self.shared.replicated_finished.lock().clone();
        let mut failed = self.shared.failed.lock();
        for batch in &self.replicated {
            let has_enough = batch.partition.has_enough_in_sync(batch.min_insync_replicas);
            if failed.iter().any(|(number, _)| *number == batch.number) {
                continue;
            }
            if !has_enough {
                failed.push((batch.number, NotCommitted::TooFewInSync));
            } else if !finished.contains(&batch.number) {
                failed.push((batch.number, NotCommitted::TimedOut));
            }
        }
    }
}

impl ToErrorCode for NotCommitted {
    fn error_code(&self) -> ErrorCode {
        match self {
            NotCommitted::NotDurable(error) => error.error_code(),
            NotCommitted::TimedOut => ErrorCode::RequestTimedOut,
            NotCommitted::TooFewInSync => ErrorCode::NotEnoughReplicasAfterAppend,
            NotCommitted::Unknown => ErrorCode::KafkaStorageError,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn dropped_callback_fails_the_batch() {
        let wait = DelayedProduce { unreplicated: 2, ..Default::default() };
        let finish = |shared: &Progress| {
            shared.unreplicated_finished.fetch_add(1, Ordering::AcqRel);
        };
        drop(wait.callback(3, finish));
        wait.callback(4, finish)(Err(NotDurable::NotLeader));
        let expected = [(3, NotCommitted::Unknown), (4, NotDurable::NotLeader.into())];
        assert_eq!(wait.wait(Duration::ZERO).await, expected);
    }
}
