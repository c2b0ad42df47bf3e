//! Queues the batches whose validation has to wait for a turn at the CPU (see `broker_transport::cpu`), or for the
//! refresh of a produce check, and the batches for a log directory that is [busy](crate::append_turns) or hung (see
//! docs/internals/storage.md#hung-disks).
//!
//! The later batches of the request queue too, and no other request on the connection starts, so batches are appended in
//! arrival order.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::Partition;
use broker_security::context::RequestContext;
use broker_transport::budget::OVERCOMMIT_TIME_MAX;
use broker_transport::cpu;
use bytes::Bytes;
use node_common::fair_semaphore::FairPermit;
use protocol_codec::messages::produce::Response;
use protocol_codec::{ErrorCode, LeaderEpoch};
use storage::{AppendInfo, Log, Verification, with_group_commit};
use tokio::time::Instant;

use super::ProduceContext;
use super::rejection::BatchRejection;
use crate::append_turns::DirTurns;
use crate::broker::Broker;

/// How often a queued request checks whether another principal needs its memory, or whether it still needs a turn at a disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often a request that waits for a hung disk checks the disk and the leadership.
const HUNG_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The reason why a request has dropped its remaining batches.
///
/// The connection must close. After an error response, a new producer's next pipelined batch would be appended, and the
/// retry of the dropped batch would be out of order.
#[derive(Debug)]
pub(super) enum GaveWay {
    /// Another principal needs the request's memory.
    SlowValidation,
    /// The request cannot wait for a hung disk any longer.
    HungDisk,
    /// The connection cannot tell whether a new producer's batch follows a rejected one.
    UnknownOrder,
}

/// The conditions under which a batch is appended.
#[derive(Clone, Copy)]
pub(super) struct Placement {
    /// The index of the batch in the request.
    pub(super) number: usize,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) verification: Verification,
}

/// A batch that has yet to be validated.
pub(super) struct QueuedBatch {
    partition: Arc<Partition>,
    records: Bytes,
    placement: Placement,
    /// The batch was queued because its log directory was busy, so it may need no turn at the CPU.
    awaits_disk_turn: bool,
}

/// The turns with which one batch is validated and appended.
#[derive(Default)]
pub(super) struct Permits {
    pub(super) cpu: Option<FairPermit>,
    pub(super) disk: Option<FairPermit>,
}

impl QueuedBatch {
    #[cold]
    fn new(partition: &Arc<Partition>, records: &Bytes, placement: Placement) -> Self {
        let partition = partition.clone();
        Self { partition, records: records.clone(), placement, awaits_disk_turn: false }
    }

    /// Returns the log, unless this broker has stopped serving it in the batch's leader epoch.
    fn log(&self) -> Result<&Arc<Log>, BatchRejection> {
        let (log, leadership) = self.partition.producer_log()?;
        if leadership.epoch != self.placement.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        Ok(log)
    }
}

/// The turn for validating one batch. It is taken only if the validation is slow.
pub(super) struct Turn<'a> {
    pub(super) broker: &'a Broker,
    pub(super) context: &'a RequestContext,
    pub(super) permit: Option<FairPermit>,
}

impl Turn<'_> {
    /// Takes the turn if that needs no wait. Returns whether it is held.
    #[inline(never)]
    pub(super) fn try_take(&mut self) -> bool {
        if self.permit.is_none() && !must_give_way(self.broker, self.context) {
            self.permit = self.broker.net().cpu.try_turn(&self.context.connection);
        }
        self.permit.is_some()
    }
}

/// Returns whether the request has kept its frame for too long while another principal cannot receive one.
fn must_give_way(broker: &Broker, context: &RequestContext) -> bool {
    broker.net().budget.starves_a_principal()
        && context.received.elapsed() >= OVERCOMMIT_TIME_MAX
        && !context.connection.is_internal()
}

/// Waits for a turn, unless the request must give way.
async fn wait_for_turn(broker: &Broker, context: &RequestContext) -> Result<FairPermit, GaveWay> {
    let mut turn = pin!(broker.net().cpu.turn(&context.connection));
    while !must_give_way(broker, context) {
        if let Ok(permit) = tokio::time::timeout(CHECK_INTERVAL, &mut turn).await {
            return Ok(permit);
        }
    }
    Err(GaveWay::SlowValidation)
}

impl ProduceContext<'_> {
    /// Returns whether a batch may be appended now, and queues it otherwise. In a busy log directory, the caller must keep
    /// `disk_turn` until the append has ended.
    #[inline]
    pub(super) fn admit_or_enqueue(
        &mut self,
        (partition, log): (&Arc<Partition>, &Arc<Log>),
        records: &Bytes,
        placement: Placement,
        disk_turn: &mut Option<FairPermit>,
    ) -> bool {
        if !self.queued.is_empty() || log.is_hung() {
            self.enqueue(partition, records, placement);
            return false;
        }
        let Some(turns) = self.busy_dir(log) else { return true };
        if disk_turn.is_none() {
            *disk_turn = turns.try_turn(partition);
        }
        if disk_turn.is_none() {
            let batch = QueuedBatch::new(partition, records, placement);
            self.queued.push(QueuedBatch { awaits_disk_turn: true, ..batch });
        }
        disk_turn.is_some()
    }

    /// Returns the turns of the log's directory if this request needs one. The brokers' own writes do not wait, because
    /// they are few and share connections.
    #[inline]
    fn busy_dir(&self, log: &Log) -> Option<&DirTurns> {
        self.broker.append_turns().if_busy(log).filter(|_| !self.validator.is_own_write)
    }

    /// Waits for a turn in the log directory of `batch`. Returns `None` if it needs none, or no longer does.
    async fn wait_for_disk_turn(&self, batch: &QueuedBatch) -> Option<FairPermit> {
        let busy_dir = || self.busy_dir(batch.log().ok().filter(|log| !log.is_hung())?);
        let mut turn = pin!(busy_dir()?.turn(&batch.partition));
        let _queued = cpu::mark_queued(&self.context.connection);
        // If the disk hangs, no holder of a turn may return.
        while busy_dir().is_some() {
            if let Ok(permit) = tokio::time::timeout(CHECK_INTERVAL, &mut turn).await {
                return Some(permit);
            }
        }
        None
    }

    #[cold]
    pub(super) fn enqueue(
        &mut self,
        partition: &Arc<Partition>,
        records: &Bytes,
        placement: Placement,
    ) {
        self.queued.push(QueuedBatch::new(partition, records, placement));
    }

    /// Validates and appends all queued batches. `timeout` limits each wait for a hung disk.
    pub(super) async fn append_queued(
        &mut self,
        timeout: Duration,
        response: &mut Response,
    ) -> Result<(), GaveWay> {
        let mut queue = VecDeque::from(std::mem::take(&mut self.queued));
        let mut results = Vec::with_capacity(queue.len());
        while let Some(first) = queue.front() {
            if self.awaits_disk(&queue) {
                self.set_results(response, std::mem::take(&mut results));
                self.wait_for_disk(&queue, timeout, response).await?;
            }
            self.validator.refresh_check().await;
            // A turn at the CPU must not be held during a wait, so it comes last.
            let mut permits = Permits { disk: self.wait_for_disk_turn(first).await, cpu: None };
            if !first.awaits_disk_turn {
                permits.cpu = Some(wait_for_turn(self.broker, self.context).await?);
            }
            self.validator.now_ms = self.broker.clock().wall_ms();
            with_group_commit(|| {
                while let Some(batch) = queue.pop_front() {
                    let appended = self.resume(&batch, std::mem::take(&mut permits));
                    if let Some(again) = self.queued.pop() {
                        queue.push_front(again);
                        break;
                    }
                    let bytes = batch.records.len() as u64;
                    results.push((batch.placement.number, appended, bytes));
                }
            });
        }
        self.set_results(response, results);
        Ok(())
    }

    /// Returns whether a batch for a hung log waits instead of failing. A wait stops the whole connection, which costs
    /// the client nothing only if no log directory works. The brokers' own writes share connections, and are retried.
    fn may_wait_for_disk(&self) -> bool {
        !self.validator.is_own_write && !self.broker.log_manager().has_responsive_dir()
    }

    fn awaits_disk(&self, queue: &VecDeque<QueuedBatch>) -> bool {
        queue.front().is_some_and(|batch| batch.log().is_ok_and(|log| log.is_hung()))
            && self.may_wait_for_disk()
    }

    /// Waits until the first batch can be appended or rejected.
    async fn wait_for_disk(
        &self,
        queue: &VecDeque<QueuedBatch>,
        timeout: Duration,
        response: &Response,
    ) -> Result<(), GaveWay> {
        let started = Instant::now();
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let is_redirected =
            results.any(|result| result.error_code == ErrorCode::NotLeaderOrFollower.code());
        while self.awaits_disk(queue) {
            // A batch that another broker can accept must not wait for one that only this broker can.
            let has_moved = is_redirected || queue.iter().any(|batch| batch.log().is_err());
            // With acks=0, the client would not send the batch again.
            let has_timed_out =
                self.acks != storage::RequiredAcks::None && started.elapsed() >= timeout;
            if has_moved || has_timed_out || must_give_way(self.broker, self.context) {
                return Err(GaveWay::HungDisk);
            }
            tokio::time::sleep(HUNG_CHECK_INTERVAL).await;
        }
        Ok(())
    }

    fn resume(
        &mut self,
        batch: &QueuedBatch,
        permits: Permits,
    ) -> Result<Option<AppendInfo>, BatchRejection> {
        let log = batch.log()?;
        if log.is_hung() && !self.may_wait_for_disk() {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        self.append_records((&batch.partition, log), &batch.records, batch.placement, permits)
    }
}
