//! Verifies the first batch of a transaction in a partition: it is appended only after the coordinator confirms that
//! the partition belongs to an ongoing transaction (KIP-890).
//!
//! No other request on the connection starts until then, so batches are appended in arrival order.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::transaction::event::AddPartitions;
use broker_coordinator::transaction::state::{Partitions, ProducerIdAndEpoch};
use broker_replication::Partition;
use broker_replication::inter_broker::TopicPartitionKey;
use broker_replication::partition::PartitionError;
use bytes::Bytes;
use protocol_codec::messages::produce::Response;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{ErrorCode, LeaderEpoch, StrBytes};
use storage::{AppendInfo, Log, Verification, VerificationGuard, with_group_commit};

use super::queue::{GaveWay, Placement};
use super::rejection::BatchRejection;
use super::{ProduceContext, WriteOutcome};
use crate::transaction::connections::TxnRequest;
use crate::transaction::verification::{TransactionalApi, VERIFICATIONS_MAX, verify};

/// The Produce versions that introduced the KIP-890 behaviors.
pub(super) const VERSIONS: TransactionalApi =
    TransactionalApi { adds_from: 12, abortable_from: 11 };

/// The result of an append. `None` means that the batch is queued or awaits verification.
type BatchResult = Result<Option<AppendInfo>, BatchRejection>;

/// A batch that awaits verification by the coordinator.
#[derive(Debug)]
pub(super) struct UnverifiedBatch {
    /// The index of the batch in the request.
    number: usize,
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    producer: ProducerIdAndEpoch,
    /// The batch as it was received. It keeps the frame charged to the memory budget.
    records: Bytes,
    /// `None` if recompression made the batch larger than that charge. It is then recompressed again after the wait.
    batch: Option<ValidatedBatch>,
    guard: VerificationGuard,
}

impl UnverifiedBatch {
    pub(super) fn new(
        partition: &Arc<Partition>,
        records: &Bytes,
        batch: ValidatedBatch,
        placement: Placement,
        guard: VerificationGuard,
    ) -> Self {
        let header = batch.header();
        let producer = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
        Self {
            number: placement.number,
            partition: partition.clone(),
            leader_epoch: placement.leader_epoch,
            producer,
            records: records.clone(),
            batch: (batch.size() <= records.len()).then_some(batch),
            guard,
        }
    }
}

impl ProduceContext<'_> {
    /// Rejects a batch that may belong to an earlier transaction. Call this just before the append, because the producer can
    /// replace the connection while the batch waits.
    #[inline]
    pub(super) fn check_connection(
        &self,
        partition: &Partition,
        log: &Log,
        batch: &ValidatedBatch,
    ) -> Result<(), BatchRejection> {
        let id = self.transactional_id.as_ref().filter(|_| self.version < VERSIONS.adds_from);
        let Some(id) = id else { return Ok(()) };
        let header = batch.header();
        let producer = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
        let request = TxnRequest::Batch {
            topic_id: partition.topic_id(),
            partition: partition.topic_partition().partition,
            sequence: header.base_sequence,
        };
        let connections = &self.broker.transaction_context().connections;
        connections.admit(self.context, id, producer, request).map_err(|code| {
            self.record_retriable(partition, log, &header.to_bytes());
            let message =
                "The producer has used a newer connection, so this batch may be late. Retry it.";
            BatchRejection::from(code).with_message(message.to_owned())
        })
    }

    /// Verifies all waiting batches with the coordinator, and appends those that pass.
    pub(super) async fn verify(
        &mut self,
        timeout: Duration,
        response: &mut Response,
    ) -> Result<(), GaveWay> {
        for _ in 0..VERIFICATIONS_MAX {
            let waiting = std::mem::take(&mut self.unverified);
            let Some(producer) = waiting.first().map(|first| first.producer) else { return Ok(()) };
            let mut partitions = Partitions::new();
            for pending in &waiting {
                let (topic, index) = partition_key(&pending.partition);
                partitions.entry(topic).or_default().insert(index);
            }
            let transactional_id = self.transactional_id.clone().unwrap_or_default();
            let add = AddPartitions { transactional_id, producer, partitions };
            let missing =
                verify(self.broker.transaction_context(), VERSIONS.mode(self.version), add).await;
            let mut results = Vec::with_capacity(waiting.len());
            with_group_commit(|| {
                for pending in waiting {
                    let rejection = match &missing {
                        _ if pending.producer != producer => {
                            Some(ErrorCode::InvalidProducerIdMapping.into())
                        }
                        Ok(missing) if !contains(missing, &pending.partition) => None,
                        Ok(_) => Some(self.not_in_transaction()),
                        Err(error) => Some(self.verification_failed(*error)),
                    };
                    let number = pending.number;
                    let bytes = pending.records.len() as u64;
                    let appended = rejection.map_or_else(|| self.append_verified(pending), Err);
                    results.push((number, appended, bytes));
                }
            });
            self.set_results(response, results);
            self.append_queued(timeout, response).await?;
        }
        let results = std::mem::take(&mut self.unverified).into_iter().map(|pending| {
            let rejection = Err(self.verification_failed(ErrorCode::ConcurrentTransactions));
            (pending.number, rejection, pending.records.len() as u64)
        });
        self.set_results(response, results.collect());
        Ok(())
    }

    /// Writes results to the response. Each has the index of its batch in the request and the batch's size in bytes.
    pub(super) fn set_results(
        &self,
        response: &mut Response,
        results: Vec<(usize, BatchResult, u64)>,
    ) {
        if results.is_empty() {
            return;
        }
        let mut partitions: Vec<_> = response
            .responses
            .iter_mut()
            .flat_map(|topic| {
                let requested = (&*topic.name, topic.topic_id);
                topic.partition_responses.iter_mut().map(move |partition| (requested, partition))
            })
            .collect();
        for (number, appended, bytes) in results {
            if let Some((topic, partition)) = partitions.get_mut(number) {
                self.set_result(*topic, partition, appended, bytes);
            }
        }
    }

    fn append_verified(
        &mut self,
        pending: UnverifiedBatch,
    ) -> Result<Option<AppendInfo>, BatchRejection> {
        let log = pending.partition.log().ok_or(PartitionError::Offline)?;
        let target = (&pending.partition, log);
        let verified = Verification::Done(pending.guard);
        if log.config().barnabas_read_only {
            return Err(self.reject_by_config(&pending.partition, log, &pending.records));
        }
        let placement = Placement {
            number: pending.number,
            leader_epoch: pending.leader_epoch,
            verification: verified,
        };
        let mut disk_turn = None;
        if !self.admit_or_enqueue(target, &pending.records, placement, &mut disk_turn) {
            return Ok(None);
        }
        if let Some(batch) = &pending.batch {
            match self.write(target, batch, pending.leader_epoch, verified, pending.number)? {
                WriteOutcome::Appended(appended) => return Ok(Some(appended)),
                WriteOutcome::NeedsVerification(guard) => {
                    self.unverified.push(UnverifiedBatch { guard, ..pending });
                    return Ok(None);
                }
                WriteOutcome::Hung => {}
            }
        }
        self.enqueue(&pending.partition, &pending.records, placement);
        Ok(None)
    }

    fn not_in_transaction(&self) -> BatchRejection {
        let error = VERSIONS.not_in_transaction(self.version);
        if error == ErrorCode::TransactionAbortable {
            return error.into();
        }
        BatchRejection::from(error)
            .with_message("Partition was not added to the transaction".into())
    }

    /// Maps a verification error for this request version. Retriable errors become `NOT_ENOUGH_REPLICAS`, which makes
    /// clients retry without a metadata refresh.
    fn verification_failed(&self, error: ErrorCode) -> BatchRejection {
        match error {
            ErrorCode::ConcurrentTransactions if self.version >= VERSIONS.adds_from => error.into(),
            error if error.is_retriable() => {
                let message = format!(
                    "Unable to verify the partition has been added to the transaction. Underlying \
                     error: {}",
                    error.name()
                );
                BatchRejection::from(ErrorCode::NotEnoughReplicas).with_message(message)
            }
            error => error.into(),
        }
    }
}

fn partition_key(partition: &Partition) -> TopicPartitionKey {
    let at = partition.topic_partition();
    (StrBytes::from(&*at.topic), at.partition)
}

fn contains(partitions: &Partitions, partition: &Partition) -> bool {
    let (topic, index) = partition_key(partition);
    partitions.get(&topic).is_some_and(|of_topic| of_topic.contains(&index))
}
