//! The requests that append to a data partition: Produce with `acks=all`, and transaction markers.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use broker_coordinator::runtime::ShardTask;
use broker_coordinator::transaction::event::{AddPartitions, Event, MarkerTask};
use broker_coordinator::transaction::state::{Decision, Partitions, ProducerIdAndEpoch};
use bytes::Bytes;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{ErrorCode, Offset, ProducerId};
use storage::{
    AppendError, CommitLimit, EndTransaction, MarkerAttempt, MarkerFence, RequiredAcks,
    Verification,
};
use tokio::time::sleep;

use super::Defect;
use super::clients::TRANSACTIONAL_ID;
use super::network::Route;
use super::process::Process;
use super::world::{PARTITIONS, SCHEDULE_PARTITIONS, TRANSACTION_STATE, World, name, registration};
use crate::error_mapping::ToErrorCode;
use crate::replication::produce_wait::DelayedProduce;
use crate::transaction::markers::{log_for_marker, marker_target, needs_no_marker};
use crate::transaction::verification::VERIFICATIONS_MAX;

const REPLICATION_TIMEOUT: Duration = Duration::from_millis(1_200);
const REQUEST_TIMEOUT_MS: u64 = 1_500;

/// Returns the request that adds partitions of one topic to the producer's transaction, or verifies them.
pub(super) fn add_request(producer: ProducerIdAndEpoch, partitions: &[usize]) -> AddPartitions {
    let numbers: BTreeSet<i32> = partitions.iter().map(|index| PARTITIONS[*index].1).collect();
    let partitions = Partitions::from([(PARTITIONS[partitions[0]].0.into(), numbers)]);
    AddPartitions { transactional_id: TRANSACTIONAL_ID.into(), producer, partitions }
}

/// Returns the route from `process` to the leader that its own metadata names.
fn route_to_leader(process: &Process, partition: usize) -> Option<Route> {
    let leader = registration(&process.image(), partition)?.leader?;
    Some(Route::new(process.node, leader.0 as usize, REQUEST_TIMEOUT_MS))
}

impl World {
    /// Handles pipelined produce requests of one connection. Returns the offset or the error of each batch.
    pub(super) async fn produce(
        self: Rc<Self>,
        process: Rc<Process>,
        partition: usize,
        batches: Vec<Bytes>,
    ) -> Vec<Result<Offset, ErrorCode>> {
        let (mut results, mut wait) = (Vec::new(), DelayedProduce::default());
        for (number, batch) in batches.iter().enumerate() {
            let batch = if SCHEDULE_PARTITIONS.contains(&partition) {
                self.validate_scheduled(&process, partition, batch)
            } else {
                ValidatedBatch::internal(batch).unwrap()
            };
            results.push(self.append(&process, partition, &batch, (&mut wait, number)).await);
        }
        self.after_step(&process);
        if !self.has(Defect::AcknowledgesEarly) {
            for (number, error) in wait.wait(REPLICATION_TIMEOUT).await {
                let code = error.error_code();
                if !(code == ErrorCode::NotLeaderOrFollower
                    && self.has(Defect::AcknowledgesAfterLeaderChange))
                {
                    results[number] = Err(code);
                }
            }
        }
        results
    }

    async fn append(
        self: &Rc<Self>,
        process: &Process,
        partition: usize,
        batch: &ValidatedBatch,
        (wait, number): (&mut DelayedProduce, usize),
    ) -> Result<Offset, ErrorCode> {
        let replica = process.partition(partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (log, leadership) = replica.leader_log(None).map_err(|error| error.error_code())?;
        if !replica.has_enough_in_sync(log.config().min_insync_replicas) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        let (epoch, header) = (leadership.epoch, batch.header());
        let mut verification = Verification::Missing;
        for _ in 0..VERIFICATIONS_MAX {
            match replica.append(log, batch, verification, epoch, RequiredAcks::All, self.wall_ms())
            {
                Ok(appended) => {
                    let is_alone =
                        self.has(Defect::AcknowledgesUnsynced) && !replica.has_other_in_sync();
                    if is_alone || self.has(Defect::LeaderCommitsAlone) {
                        log.set_committed(CommitLimit::UpTo(log.log_end_offset()));
                    }
                    wait.add_replicated((&replica, log), appended.last_offset + 1, epoch, number);
                    return Ok(appended.base_offset);
                }
                Err(AppendError::Unverified(guard)) => {
                    let producer =
                        ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
                    let verified = self.verify(process, partition, producer).await;
                    if !self.has(Defect::SkipsVerification) {
                        verified?;
                    }
                    verification = Verification::Done(guard);
                }
                Err(error) => return Err(error.error_code()),
            }
        }
        Err(ErrorCode::ConcurrentTransactions)
    }

    /// Verifies with the coordinator that the partition belongs to the producer's transaction (KIP-890).
    async fn verify(
        self: &Rc<Self>,
        process: &Process,
        partition: usize,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ErrorCode> {
        let route = route_to_leader(process, TRANSACTION_STATE);
        let route = route.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let handle = move |world: Rc<World>, coordinator: Rc<Process>| async move {
            let request = add_request(producer, &[partition]);
            if world.scenario.has_epoch_per_transaction {
                return coordinator.transactions.add_now(request).await;
            }
            match coordinator.transactions.missing(request).await {
                Ok(missing) if missing.is_empty() => ErrorCode::None,
                Ok(_) => ErrorCode::InvalidTxnState,
                Err(error) => error,
            }
        };
        match self.call(route, handle).await.unwrap_or(ErrorCode::NetworkException) {
            ErrorCode::None => Ok(()),
            error => Err(error),
        }
    }

    /// Writes the markers that the broker's transaction coordinator requests.
    pub(super) async fn send_markers(self: Rc<Self>, process: Rc<Process>) {
        loop {
            // One at a time, as `markers::queue` ensures for each transactional ID.
            for ordered in process.transactions.next_tasks().await {
                self.end_transaction(&process, ordered).await;
            }
        }
    }

    async fn end_transaction(self: &Rc<Self>, process: &Process, ordered: ShardTask<MarkerTask>) {
        let ShardTask { partition: shard_partition, epoch, shard, task: markers } = ordered;
        let committed = markers.decision == Decision::Commit;
        let end = EndTransaction {
            producer_id: ProducerId(markers.producer.id),
            producer_epoch: markers.producer.epoch,
            marker: EndTransactionMarker { committed, coordinator_epoch: epoch },
            version: markers.version,
            fence: None,
        };
        let numbers = markers.partitions.values().flatten();
        let mut left = Vec::from_iter(numbers.map(|it| self.client_partitions()[*it as usize]));
        if self.has(Defect::CompletesEarly) {
            left.truncate(1);
        }
        while let Some(&partition) = left.last() {
            if !process.transactions.is_active(shard_partition, shard) {
                return;
            }
            if self.send_marker(process, partition, end).await || self.has(Defect::SendsMarkersOnce)
            {
                left.pop();
            } else {
                left.rotate_right(1);
                sleep(self.up_to(400)).await;
            }
        }
        let MarkerTask { transactional_id, producer, .. } = markers;
        let finished = Event::MarkersWritten { transactional_id, producer };
        process.transactions.notify(shard_partition, shard, finished);
    }

    /// Sends one marker. Returns whether the partition needs no further marker for this transaction.
    async fn send_marker(
        self: &Rc<Self>,
        process: &Process,
        partition: usize,
        end: EndTransaction,
    ) -> bool {
        let Some(route) = route_to_leader(process, partition) else { return false };
        let route = Route { is_often_duplicated: true, ..route };
        let (topic, number) = PARTITIONS[partition];
        let (_, target) = marker_target(&process.image(), topic, number).unwrap();
        let attempt =
            MarkerAttempt { broker_epoch: process.epoch.get(), sequence: self.next_id() as i64 };
        let fence = (!self.has(Defect::UnfencedMarkers)).then_some(MarkerFence { target, attempt });
        let end = EndTransaction { fence, ..end };
        let response =
            self.call(route, move |world, leader| world.write_marker(leader, partition, end));
        response
            .await
            .is_some_and(|result| needs_no_marker(result.err().unwrap_or(ErrorCode::None)))
    }

    async fn write_marker(
        self: Rc<Self>,
        leader: Rc<Process>,
        partition: usize,
        end: EndTransaction,
    ) -> Result<(), ErrorCode> {
        let replica = leader.partition(partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (log, leadership) = log_for_marker(&replica, leader.epoch.get(), &end)?;
        let appended =
            replica.end_transaction(log, &end, leadership.epoch, RequiredAcks::All, self.wall_ms());
        tracing::info!("{} gets {end:?}: {appended:?}", name(partition));
        let appended = appended.map_err(|error| error.error_code())?;
        let mut wait = DelayedProduce::default();
        wait.add(log, appended.last_offset + 1, leadership.epoch, 0);
        self.after_step(&leader);
        wait.wait(Duration::ZERO).await.pop().map_or(Ok(()), |(_, error)| Err(error.error_code()))
    }
}
