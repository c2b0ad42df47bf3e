//! Tests that a bug costs only the request that hits it and a reload of its shard, and that sustained load causes no
//! errors.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::*;
use crate::group::event::Answer;
use crate::runtime::Reply;
use crate::runtime::log::{AppendDone, Write};

/// Submits a request that panics in the state machine.
fn panic_in_the_machine(rig: &Rig) -> oneshot::Receiver<Reply<Answer>> {
    rig.coordinator.submit(GROUP, |_| panic!("on purpose")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_its_request_and_reloads_its_shard() {
    let rig = Rig::start(&new_log()).await;
    let member = rig.stable_member().await;
    let newcomer = rig.join("").await;
    let mut joining = Box::pin(rig.join(&newcomer.member_id));
    tokio::select! {
        biased;
        _ = &mut joining => panic!("the other member has not rejoined"),
        () = tokio::task::yield_now() => {}
    }
    let asker = panic_in_the_machine(&rig);
    assert_eq!(asker.await.unwrap(), Err(ErrorCode::UnknownServerError));
    assert_eq!(joining.await.error_code, ErrorCode::NotCoordinator.code());
    rig.until_loaded().await;
    assert_eq!(rig.heartbeat(&member).await, 0);
    // Timers still run after the reload.
    tokio::time::sleep(Duration::from_millis(10_100)).await;
    assert_eq!(rig.state().await, "Empty");
}

/// The fault that a [`PanickingLog`] injects once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Once {
    PanicInReplay,
    PanicInAppend,
    /// Drops the callback, as after a panic of the fsync thread.
    ForgetAppend,
}

/// A log that violates its contract once.
struct PanickingLog {
    log: Arc<MemoryLog>,
    once: Mutex<Option<Once>>,
}

impl PanickingLog {
    fn fails(&self, way: Once) -> bool {
        self.once.lock().take_if(|once| *once == way).is_some()
    }
}

impl CoordinatorLog for PanickingLog {
    fn append(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        assert!(!self.fails(Once::PanicInAppend), "on purpose");
        if !self.fails(Once::ForgetAppend) {
            self.log.append(partition, epoch, write, done);
        }
    }

    fn has_enough_in_sync(&self, partition: i32) -> bool {
        self.log.has_enough_in_sync(partition)
    }

    fn when_committed(&self, partition: i32, epoch: i32, done: AppendDone) {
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
        assert!(!self.fails(Once::PanicInReplay), "on purpose");
        self.log.replay(partition, epoch, sink)
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_loading_is_tried_again() {
    let log = new_log();
    assert_eq!(Rig::start(&log).await.commit(42).await, 0);
    let log = Arc::new(PanickingLog { log, once: Mutex::new(Some(Once::PanicInReplay)) });
    let rig = Rig::start(&log).await;
    assert!(log.once.lock().is_none());
    assert_eq!(rig.fetch().await, 42);
}

/// The outcome of the write is unknown, so pending requests get a retriable error.
#[tokio::test(start_paused = true)]
async fn a_write_that_is_never_answered_ends_its_shard_and_no_request_waits_for_ever() {
    for way in [Once::PanicInAppend, Once::ForgetAppend] {
        let log = Arc::new(PanickingLog { log: new_log(), once: Mutex::new(None) });
        let rig = Rig::start(&log).await;
        assert_eq!(rig.commit(1).await, 0);
        *log.once.lock() = Some(way);
        assert_eq!(rig.commit(2).await, ErrorCode::NotCoordinator.code());
        rig.until_loaded().await;
        assert_eq!(rig.fetch().await, 1);
        assert_eq!(rig.commit(3).await, 0);
    }
}

/// The write runs on the timer task, which all groups depend on.
#[tokio::test(start_paused = true)]
async fn a_panic_in_the_write_of_a_timer_ends_no_timer() {
    let log = Arc::new(PanickingLog { log: new_log(), once: Mutex::new(None) });
    let rig = Rig::start(&log).await;
    rig.stable_member().await;
    *log.once.lock() = Some(Once::PanicInAppend);
    while log.once.lock().is_some() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    rig.until_loaded().await;
    assert_eq!(rig.state().await, "Stable", "the write was lost");
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(rig.state().await, "Empty");
}

/// A commit of about 900 KB.
async fn commit_much(rig: &Rig) -> i16 {
    let partition = |partition_index| offset_commit::OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("x".repeat(4_000).into()),
        ..Default::default()
    };
    let partitions = (0..225).map(partition).collect();
    let topic = offset_commit::OffsetCommitRequestTopic { partitions, ..Default::default() };
    let topics = vec![topic];
    let request = offset_commit::Request { group_id: GROUP.into(), topics, ..Default::default() };
    let response = rig.coordinator.offset_commit(7, request).await;
    response.topics[0].partitions[0].error_code
}

/// The total exceeds the write queue limit, but the queued bytes never do.
#[tokio::test(start_paused = true)]
async fn a_log_that_is_always_busy_refuses_nobody() {
    let log = new_log();
    let rig = Rig::start(&log).await;
    log.hold();
    let mut waiting = VecDeque::new();
    for _ in 0..25 {
        let mut commit = Box::pin(commit_much(&rig));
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
