//! Verifies the first batch of a transaction in a partition: it is appended only after the coordinator confirms that
//! the partition belongs to an ongoing transaction (KIP-890).
//!
//! No other request on the connection starts until then, so batches are appended in arrival order.

use std::sync::Arc;

use broker_coordinator::transaction::event::Add;
use broker_coordinator::transaction::state::{Partitions, Producer};
use protocol_codec::messages::produce::Response;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{ErrorCode, StrBytes};
use storage::{Appended, Verification, VerificationGuard, together};

use super::refusal::Refusal;
use super::{Produce, Written};
use crate::links::Place;
use crate::replication::Partition;
use crate::replication::partition::NotUsable;
use crate::transaction::verification::{ASKED_MAX, TransactionalApi, ask};

/// The Produce versions that introduced the KIP-890 behaviors.
pub(super) const VERSIONS: TransactionalApi =
    TransactionalApi { adds_from: 12, abortable_from: 11 };

/// A batch that awaits verification by the coordinator.
#[derive(Debug)]
pub(super) struct Unverified {
    /// The index of the batch in the request.
    pub(super) number: usize,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    pub(super) batch: ValidatedBatch,
    pub(super) guard: VerificationGuard,
}

impl Unverified {
    fn producer(&self) -> Producer {
        let header = self.batch.header();
        Producer { id: header.producer_id, epoch: header.producer_epoch }
    }
}

impl Produce<'_> {
    /// Verifies all waiting batches with the coordinator, and appends those that pass.
    pub(super) async fn verify(&mut self, transactional_id: StrBytes, response: &mut Response) {
        for _ in 0..ASKED_MAX {
            let waiting = std::mem::take(&mut self.unverified);
            let Some(producer) = waiting.first().map(Unverified::producer) else { return };
            let mut partitions = Partitions::new();
            for one in &waiting {
                let (topic, index) = place(&one.partition);
                partitions.entry(topic).or_default().insert(index);
            }
            let add = Add { transactional_id: transactional_id.clone(), producer, partitions };
            let missing =
                ask(self.broker.transaction_context(), VERSIONS.question(self.version), add).await;
            together(|| {
                for one in waiting {
                    let refusal = match &missing {
                        _ if one.producer() != producer => {
                            Some(ErrorCode::InvalidProducerIdMapping.into())
                        }
                        Ok(missing) if !contains(missing, &one.partition) => None,
                        Ok(_) => Some(self.not_in_transaction()),
                        Err(error) => Some(self.not_verified(*error)),
                    };
                    let (number, bytes) = (one.number, one.batch.size() as u64);
                    let appended = refusal.map_or_else(|| self.append_verified(one), Err);
                    self.note_number(response, number, appended, bytes);
                }
            });
        }
        for one in std::mem::take(&mut self.unverified) {
            let refusal = Err(self.not_verified(ErrorCode::ConcurrentTransactions));
            self.note_number(response, one.number, refusal, one.batch.size() as u64);
        }
    }

    fn note_number(
        &self,
        response: &mut Response,
        number: usize,
        appended: Result<Option<Appended>, Refusal>,
        bytes: u64,
    ) {
        let mut partitions =
            response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses);
        if let Some(partition) = partitions.nth(number) {
            self.note(partition, appended, bytes);
        }
    }

    fn append_verified(&mut self, one: Unverified) -> Result<Option<Appended>, Refusal> {
        let log = one.partition.log().ok_or(NotUsable::Offline)?;
        let (place, verified) = ((&one.partition, log), Verification::Done(one.guard));
        match self.write(place, &one.batch, one.leader_epoch, verified, one.number)? {
            Written::Appended(appended) => Ok(Some(appended)),
            Written::Not(guard) => {
                self.unverified.push(Unverified { guard, ..one });
                Ok(None)
            }
        }
    }

    fn not_in_transaction(&self) -> Refusal {
        let error = VERSIONS.not_in_transaction(self.version);
        if error == ErrorCode::TransactionAbortable {
            return error.into();
        }
        Refusal::from(error).with_message("Partition was not added to the transaction".into())
    }

    /// Maps a verification error for this request version. Retriable errors become `NOT_ENOUGH_REPLICAS`, which makes
    /// clients retry without a metadata refresh.
    fn not_verified(&self, error: ErrorCode) -> Refusal {
        match error {
            ErrorCode::ConcurrentTransactions if self.version >= VERSIONS.adds_from => error.into(),
            error if error.is_retriable() => {
                let message = format!(
                    "Unable to verify the partition has been added to the transaction. Underlying \
                     error: {}",
                    error.name()
                );
                Refusal::from(ErrorCode::NotEnoughReplicas).with_message(message)
            }
            error => error.into(),
        }
    }
}

fn place(partition: &Partition) -> Place {
    let at = partition.topic_partition();
    (StrBytes::from(&*at.topic), at.partition)
}

fn contains(partitions: &Partitions, partition: &Partition) -> bool {
    let (topic, index) = place(partition);
    partitions.get(&topic).is_some_and(|of_topic| of_topic.contains(&index))
}
