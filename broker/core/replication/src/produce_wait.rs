//! A delayed produce: an `acks=all` request that waits until all its records are committed.
//!
//! The log calls back once per batch, after the fsync or the replication. The last callback wakes the request.
//! The high watermark does not advance below `min.insync.replicas`, so a committed batch needs no check of the ISR.
//!
//! The request's `timeout_ms` limits only the wait for followers, as in Kafka, where it starts after the local write.
//! It does not apply to the local disk: the records stay in the log, so a timeout would make the client duplicate them.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use node_common::callback::always_called;
use node_common::shared_timer::SharedTimer;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use storage::{Durable, Log, NotDurable, wake_or_defer};
use tokio::time::Instant;

use crate::error_mapping::ToErrorCode;
use crate::lock::Mutex;

/// The batches of one request that are not committed yet.
#[derive(Debug, Default)]
pub struct DelayedProduce {
    progress: Arc<Mutex<Progress>>,
    /// The indexes of the batches that wait for followers.
    replicated: Vec<usize>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The number of unfinished batches for partitions without other replicas.
    unreplicated_left: usize,
    /// The number of unfinished batches for the other partitions.
    replicated_left: usize,
    /// The indexes of the replicated batches that have been committed or have failed.
    replicated_finished: Vec<usize>,
    failed: Vec<(usize, NotCommitted)>,
    waker: Option<Waker>,
}

impl Progress {
    fn left(&mut self, is_replicated: bool) -> &mut usize {
        if is_replicated { &mut self.replicated_left } else { &mut self.unreplicated_left }
    }
}

/// The reason that an `acks=all` write failed. The batch is in the log nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error("timed out waiting for the in-sync replicas")]
    TimedOut,
    /// The callback was dropped by a panic, which is a bug.
    #[error("it is unknown whether the records were committed")]
    Unknown,
}

impl DelayedProduce {
    /// Adds a wait for the records before `end` in `log`, appended in `leader_epoch`. `number` identifies the batch in
    /// the result.
    pub fn add(&mut self, log: &Arc<Log>, end: Offset, leader_epoch: LeaderEpoch, number: usize) {
        log.when_committed(end, leader_epoch, Box::new(self.callback(number, false)));
    }

    /// Like [`DelayedProduce::add`], for a partition with other replicas.
    pub fn add_replicated(
        &mut self,
        log: &Arc<Log>,
        end: Offset,
        leader_epoch: LeaderEpoch,
        number: usize,
    ) {
        self.replicated.push(number);
        log.when_committed(end, leader_epoch, Box::new(self.callback(number, true)));
    }

    /// Counts a batch as unfinished, and returns the callback that records its result.
    fn callback(
        &self,
        number: usize,
        is_replicated: bool,
    ) -> impl FnOnce(Result<Durable, NotDurable>) + Send + use<> {
        *self.progress.lock().left(is_replicated) += 1;
        let progress = self.progress.clone();
        always_called(move |result: Option<Result<Durable, NotDurable>>| {
            let mut progress = progress.lock();
            match result {
                Some(Ok(_durable)) => {}
                Some(Err(error)) => progress.failed.push((number, error.into())),
                None => progress.failed.push((number, NotCommitted::Unknown)),
            }
            if is_replicated {
                progress.replicated_finished.push(number);
            }
            *progress.left(is_replicated) -= 1;
            if *progress.left(is_replicated) == 0
                && let Some(waker) = progress.waker.take()
            {
                drop(progress);
                wake_or_defer(waker);
            }
        })
    }

    /// Waits until every batch is committed or has failed, for followers at most `timeout`. Returns the index and error
    /// of each failed batch.
    pub async fn wait(self, timeout: Duration) -> Vec<(usize, NotCommitted)> {
        self.wait_with(&SharedTimer::default(), timeout).await
    }

    /// Like [`DelayedProduce::wait`], with the timer of the request's connection.
    pub async fn wait_with(
        self,
        timer: &SharedTimer,
        timeout: Duration,
    ) -> Vec<(usize, NotCommitted)> {
        if !self.replicated.is_empty()
            && timer.timeout_at(Instant::now() + timeout, self.all_finished(true)).await.is_none()
        {
            self.time_out();
        }
        self.all_finished(false).await;
        std::mem::take(&mut self.progress.lock().failed)
    }

    /// Waits until all replicated batches, or all unreplicated ones, are committed or have failed.
    fn all_finished(&self, is_replicated: bool) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            let mut progress = self.progress.lock();
            if *progress.left(is_replicated) == 0 {
                return Poll::Ready(());
            }
            if !progress.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
                progress.waker = Some(cx.waker().clone());
            }
            Poll::Pending
        })
    }

    /// Fails the replicated batches that are unfinished.
    fn time_out(&self) {
        let progress = &mut *self.progress.lock();
        debug_assert_eq!(
            progress.replicated_left + progress.replicated_finished.len(),
            self.replicated.len(),
            "each replicated batch must be either pending or finished"
        );
        let unfinished =
            self.replicated.iter().filter(|number| !progress.replicated_finished.contains(number));
        progress.failed.extend(unfinished.map(|number| (*number, NotCommitted::TimedOut)));
    }
}

impl ToErrorCode for NotCommitted {
    fn error_code(&self) -> ErrorCode {
        match self {
            NotCommitted::NotDurable(error) => error.error_code(),
            NotCommitted::TimedOut => ErrorCode::RequestTimedOut,
            NotCommitted::Unknown => ErrorCode::KafkaStorageError,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_the_last_batch_wakes_the_request() {
        let wait = DelayedProduce::default();
        let counter = Arc::new(WakeCounter::default());
        let callbacks = [0, 1, 2].map(|number| wait.callback(number, false));
        let waker = Waker::from(counter.clone());
        let mut waiting = pin!(wait.wait(Duration::ZERO));
        let mut cx = Context::from_waker(&waker);
        for callback in callbacks {
            assert!(waiting.as_mut().poll(&mut cx).is_pending());
            assert_eq!(counter.0.load(Ordering::Relaxed), 0);
            callback(Err(NotDurable::NotLeader));
        }
        assert_eq!(counter.0.load(Ordering::Relaxed), 1);
        assert!(waiting.as_mut().poll(&mut cx).is_ready());
    }

    #[tokio::test]
    async fn dropped_callback_fails_the_batch() {
        let wait = DelayedProduce::default();
        drop(wait.callback(3, false));
        wait.callback(4, false)(Err(NotDurable::NotLeader));
        let expected = [(3, NotCommitted::Unknown), (4, NotDurable::NotLeader.into())];
        assert_eq!(wait.wait(Duration::ZERO).await, expected);
    }
}
