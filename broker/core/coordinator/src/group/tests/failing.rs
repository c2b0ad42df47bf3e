//! Tests that a bug costs only the request that hits it and a reload of its shard, and that sustained load causes no
//! errors.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::*;
use crate::group::event::GroupResponse;
use crate::runtime::Reply;
use crate::runtime::log::{AppendDone, Write};

/// Submits a request that panics in the state machine.
fn panic_in_the_machine(fixture: &Fixture) -> oneshot::Receiver<Reply<GroupResponse>> {
    fixture.coordinator.submit(GROUP, |_| panic!("on purpose")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_its_request_and_reloads_its_shard() {
    let fixture = Fixture::start(&new_log()).await;
    let member = fixture.stable_member().await;
    let newcomer = fixture.join("").await;
    let mut joining = Box::pin(fixture.join(&newcomer.member_id));
    tokio::select! {
        biased;
        _ = &mut joining => panic!("the other member has not rejoined"),
        () = tokio::task::yield_now() => {}
    }
    let reply = panic_in_the_machine(&fixture);
    assert_eq!(reply.await.unwrap(), Err(ErrorCode::UnknownServerError));
    assert_eq!(joining.await.error_code, ErrorCode::NotCoordinator.code());
    fixture.until_loaded().await;
    assert_eq!(fixture.heartbeat(&member).await, 0);
    // Timers still run after the reload.
    tokio::time::sleep(Duration::from_millis(10_100)).await;
    assert_eq!(fixture.state().await, "Empty");
}

/// The fault that a [`PanickingLog`] injects once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogFault {
    PanicInReplay,
    PanicInAppend,
    /// Drops the callback, as after a panic of the fsync thread.
    DropAppend,
    Suspended,
}

/// A log that violates its contract once.
struct PanickingLog {
    log: Arc<MemoryLog>,
    once: Mutex<Option<LogFault>>,
}

impl PanickingLog {
    fn fails(&self, fault: LogFault) -> bool {
        self.once.lock().take_if(|once| *once == fault).is_some()
    }
}

impl CoordinatorLog for PanickingLog {
    fn append(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        assert!(!self.fails(LogFault::PanicInAppend), "on purpose");
        if !self.fails(LogFault::DropAppend) {
            self.log.append(partition, epoch, write, done);
        }
    }

    fn has_enough_in_sync(&self, partition: i32) -> bool {
        self.log.has_enough_in_sync(partition)
    }

    fn when_committed(&self, partition: i32, epoch: i32, done: AppendDone) {
        if self.fails(LogFault::Suspended) {
            return done(Err(AppendError::NotLeader));
        }
        self.log.when_committed(partition, epoch, done);
    }

    fn is_empty(&self, partition: i32) -> bool {
        self.log.is_empty(partition)
    }

    fn replay(
        &self,
        partition: i32,
        epoch: i32,
        sink: &mut dyn FnMut(Bytes) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        assert!(!self.fails(LogFault::PanicInReplay), "on purpose");
        self.log.replay(partition, epoch, sink)
    }
}

#[tokio::test(start_paused = true)]
async fn load_is_retried_after_panic() {
    let log = new_log();
    assert_eq!(Fixture::start(&log).await.commit(42).await, 0);
    let log = Arc::new(PanickingLog { log, once: Mutex::new(Some(LogFault::PanicInReplay)) });
    let fixture = Fixture::start(&log).await;
    assert!(log.once.lock().is_none());
    assert_eq!(fixture.fetch().await, 42);
}

#[tokio::test(start_paused = true)]
async fn suspended_partition_is_reloaded_after_a_backoff() {
    let log = Arc::new(PanickingLog { log: new_log(), once: Mutex::new(None) });
    let fixture = Fixture::start(&log).await;
    assert_eq!(fixture.commit(42).await, 0);
    *log.once.lock() = Some(LogFault::Suspended);
    fixture.coordinator.elected(fixture.partition(), 1);
    // The paused clock advances only when no load is running.
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert_eq!(fixture.list().await.error_code, ErrorCode::CoordinatorLoadInProgress.code());
    fixture.until_loaded().await;
    assert_eq!(fixture.fetch().await, 42);
}

/// The outcome of the write is unknown, so pending requests get a retriable error.
#[tokio::test(start_paused = true)]
async fn lost_write_callback_fails_requests_and_reloads() {
    for fault in [LogFault::PanicInAppend, LogFault::DropAppend] {
        let log = Arc::new(PanickingLog { log: new_log(), once: Mutex::new(None) });
        let fixture = Fixture::start(&log).await;
        assert_eq!(fixture.commit(1).await, 0);
        *log.once.lock() = Some(fault);
        assert_eq!(fixture.commit(2).await, ErrorCode::NotCoordinator.code());
        fixture.until_loaded().await;
        assert_eq!(fixture.fetch().await, 1);
        assert_eq!(fixture.commit(3).await, 0);
    }
}

/// The write runs on the timer task, which all groups depend on.
#[tokio::test(start_paused = true)]
async fn timer_task_survives_panic_in_write() {
    let log = Arc::new(PanickingLog { log: new_log(), once: Mutex::new(None) });
    let fixture = Fixture::start(&log).await;
    fixture.stable_member().await;
    *log.once.lock() = Some(LogFault::PanicInAppend);
    while log.once.lock().is_some() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    fixture.until_loaded().await;
    assert_eq!(fixture.state().await, "Stable", "the write was lost");
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(fixture.state().await, "Empty");
}

/// A commit of about 900 KB.
async fn large_commit(fixture: &Fixture) -> i16 {
    let partition = |partition_index| offset_commit::OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("x".repeat(4_000).into()),
        ..Default::default()
    };
    let partitions = (0..225).map(partition).collect();
    let topic = offset_commit::OffsetCommitRequestTopic { partitions, ..Default::default() };
    let topics = vec![topic];
    let request = offset_commit::Request { group_id: GROUP.into(), topics, ..Default::default() };
    let response = fixture.coordinator.offset_commit(7, request).await;
    response.topics[0].partitions[0].error_code
}

/// The total exceeds the write queue limit, but the queued bytes never do.
#[tokio::test(start_paused = true)]
async fn busy_log_rejects_no_requests() {
    let log = new_log();
    let fixture = Fixture::start(&log).await;
    log.hold();
    let mut waiting = VecDeque::new();
    for _ in 0..25 {
        let mut commit = Box::pin(large_commit(&fixture));
        tokio::select! {
            biased;
            error = &mut commit => panic!("responded before the batch was durable: {error}"),
            () = tokio::task::yield_now() => waiting.push_back(commit),
        }
        if waiting.len() > 4 {
            let oldest = waiting.pop_front().unwrap();
            let release = async {
                while log.release_one() {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                biased;
                error = oldest => assert_eq!(error, 0),
                () = release => panic!("the log was idle"),
            }
        }
    }
}
