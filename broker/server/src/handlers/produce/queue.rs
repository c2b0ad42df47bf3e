//! Queues the batches whose validation has to wait for a turn at the CPU (see `broker_transport::cpu`), or for the
//! refresh of a produce check.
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
use bytes::Bytes;
use node_common::fair_semaphore::FairPermit;
use protocol_codec::messages::produce::Response;
use protocol_codec::{ErrorCode, LeaderEpoch};
use storage::{AppendInfo, Verification, with_group_commit};

use super::ProduceContext;
use super::rejection::BatchRejection;
use crate::broker::Broker;

/// How often a queued request checks whether another principal needs its memory.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The request has dropped its remaining batches, because another principal needs its memory.
///
/// The connection must close. After an error response, a new producer's next pipelined batch would be appended, and the
/// retry of the dropped batch would be out of order.
pub(super) struct GaveWay;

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
    Err(GaveWay)
}

impl ProduceContext<'_> {
    #[cold]
    pub(super) fn enqueue(
        &mut self,
        partition: &Arc<Partition>,
        records: &Bytes,
        placement: Placement,
    ) {
        self.queued.push(QueuedBatch {
            partition: partition.clone(),
            records: records.clone(),
            placement,
        });
    }

    /// Validates and appends all queued batches.
    pub(super) async fn append_queued(&mut self, response: &mut Response) -> Result<(), GaveWay> {
        let mut queue = VecDeque::from(std::mem::take(&mut self.queued));
        let mut results = Vec::with_capacity(queue.len());
        while !queue.is_empty() {
            self.validator.refresh_check().await;
            let mut permit = Some(wait_for_turn(self.broker, self.context).await?);
            self.validator.now_ms = self.broker.clock().wall_ms();
            with_group_commit(|| {
                while let Some(batch) = queue.pop_front() {
                    let appended = self.resume(&batch, permit.take());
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

    fn resume(
        &mut self,
        batch: &QueuedBatch,
        permit: Option<FairPermit>,
    ) -> Result<Option<AppendInfo>, BatchRejection> {
        let (log, leadership) = batch.partition.leader_log(None)?;
        if leadership.epoch != batch.placement.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        self.append_records((&batch.partition, log), &batch.records, batch.placement, permit)
    }
}
