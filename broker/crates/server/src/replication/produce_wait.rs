//! A delayed produce: an `acks=all` request that waits until all its records are committed.
//!
//! The log calls back once per batch, after the fsync or the replication. The last callback wakes the request.
//!
//! The request's `timeout_ms` limits only the wait for followers, as in Kafka, where it starts after the local write.
//! It does not apply to the local disk: the records stay in the log, so a timeout would make the client duplicate them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_common::callback::surely_called;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use storage::{Durable, Log, NotDurable};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Partition;
use crate::error_mapping::ToErrorCode;

/// The batches of one request that are not committed yet.
#[derive(Debug, Default)]
pub struct ProduceWait {
    shared: Arc<Shared>,
    /// The number of batches for partitions without other replicas.
    lone: usize,
    followed: Vec<Followed>,
}

#[derive(Debug, Default)]
struct Shared {
    lone_finished: AtomicUsize,
    /// The indexes of the replicated batches that have been committed or have failed.
    followed_finished: Mutex<Vec<usize>>,
    wake: Notify,
    failed: Mutex<Vec<(usize, NotCommitted)>>,
}

/// A batch that waits for followers.
#[derive(Debug)]
struct Followed {
    number: usize,
    partition: Arc<Partition>,
    min_insync_replicas: i32,
}

/// The reason that an `acks=all` write failed. The batch is in the log nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error("timed out waiting for the in-sync replicas")]
    TimedOut,
    /// Followers have left the ISR since the append.
    #[error("the records were written to fewer in-sync replicas than required")]
    TooFewInSync,
    /// The callback was dropped by a panic, which is a bug.
    #[error("it is unknown whether the records were committed")]
    Unanswered,
}

impl ProduceWait {
    /// Adds a wait for the records before `end` in `log`, appended in `leader_epoch`. `number` identifies the batch in
    /// the result.
    pub fn add(&mut self, log: &Arc<Log>, end: i64, leader_epoch: i32, number: usize) {
        self.lone += 1;
        let done = self.callback(number, |shared| {
            shared.lone_finished.fetch_add(1, Ordering::AcqRel);
        });
        log.when_committed(end, leader_epoch, Box::new(done));
    }

    /// Like [`DelayedProduce::add`], for a partition with other replicas.
    pub fn add_followed(
        &mut self,
        (partition, log): (&Arc<Partition>, &Arc<Log>),
        end: i64,
        leader_epoch: i32,
        number: usize,
    ) {
        let min_insync_replicas = log.config().min_insync_replicas;
        self.followed.push(Followed { number, partition: partition.clone(), min_insync_replicas });
        let done =
            self.callback(number, move |shared| shared.followed_finished.lock().push(number));
        log.when_committed(end, leader_epoch, Box::new(done));
    }

    /// Returns the callback that records a batch's result and marks it as finished.
    fn callback<F: FnOnce(&Shared) + Send>(
        &self,
        number: usize,
        finish: F,
    ) -> impl FnOnce(Result<Durable, NotDurable>) + Send + use<F> {
        let shared = self.shared.clone();
        surely_called(move |result: Option<Result<Durable, NotDurable>>| {
            let error = match result {
                Some(Ok(_durable)) => None,
                Some(Err(error)) => Some(error.into()),
                None => Some(NotCommitted::Unanswered),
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
    pub async fn failed(self, followers_max: Duration) -> Vec<(usize, NotCommitted)> {
        if !self.followed.is_empty() {
            self.await_followers(followers_max).await;
        }
        while self.shared.lone_finished.load(Ordering::Acquire) < self.lone {
            self.shared.wake.notified().await;
        }
        std::mem::take(&mut *self.shared.failed.lock())
    }

    async fn await_followers(&self, followers_max: Duration) {
        let deadline = Instant::now() + followers_max;
        while self.shared.followed_finished.lock().len() < self.followed.len() {
            if timeout_at(deadline, self.shared.wake.notified()).await.is_err() {
                break;
            }
        }
        // Restore a permit that may have been meant for the unreplicated batches.
        self.shared.wake.notify_one();
        let finished = self.shared.followed_finished.lock().clone();
        let mut failed = self.shared.failed.lock();
        for one in &self.followed {
            let has_enough = one.partition.has_enough_in_sync(one.min_insync_replicas);
            if failed.iter().any(|(number, _)| *number == one.number) {
                continue;
            }
            if !has_enough {
                failed.push((one.number, NotCommitted::TooFewInSync));
            } else if !finished.contains(&one.number) {
                failed.push((one.number, NotCommitted::TimedOut));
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
            NotCommitted::Unanswered => ErrorCode::KafkaStorageError,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_batch_that_nobody_speaks_of_any_more_has_failed() {
        let wait = ProduceWait { lone: 2, ..Default::default() };
        let finish = |shared: &Shared| {
            shared.lone_finished.fetch_add(1, Ordering::AcqRel);
        };
        drop(wait.callback(3, finish));
        wait.callback(4, finish)(Err(NotDurable::NotLeader));
        let expected = [(3, NotCommitted::Unanswered), (4, NotDurable::NotLeader.into())];
        assert_eq!(wait.failed(Duration::ZERO).await, expected);
    }
}
