//! Charges recent producers to `barnabas.state.max.bytes`, and keeps the batches of a rejected producer in order.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::Ordering;

use broker_replication::Partition;
use parking_lot::Mutex;
use protocol_codec::records::BatchHeader;
use protocol_codec::{ErrorCode, ProducerId, Uuid};
use storage::producer_state::verification::is_later;
use storage::{Log, Occupancy, ProducerBatch, ProducerCharge};

use super::ProduceContext;
use crate::handlers::producer_state;

/// The number of rejected batches that one connection remembers.
const REJECTED_MAX: usize = 256;

/// The number of different results of [`ProduceContext::slot`].
const SLOTS: u64 = 4096;

const EARLIER_BATCH_REJECTED: &str = "An earlier batch on this connection was rejected, for example because of \
     barnabas.state.max.bytes. Retry the producer's batches in order.";

/// A topic as a request names it: by its name and a zero ID, or by an empty name and its ID.
pub(super) type RequestedTopic<'a> = (&'a str, Uuid);

/// The topic ID, the partition and the producer of a batch.
type BatchKey = (Uuid, i32, ProducerId);

fn batch_key(partition: &Partition, batch: &ProducerBatch) -> BatchKey {
    (partition.topic_id(), partition.topic_partition().partition, batch.producer_id)
}

impl ProduceContext<'_> {
    /// Charges a producer that becomes recent in `partition` to the client's principal.
    pub(super) fn charge_producer(
        &self,
        partition: &Partition,
        batch: &ProducerBatch,
        occupancy: Occupancy,
    ) -> Result<ProducerCharge, String> {
        let connection = &self.context.connection;
        let charge = || {
            producer_state::charge(self.broker, connection.principal(), partition, occupancy)
                .map_err(|error| error.to_string())
        };
        if occupancy.is_known {
            return charge();
        }
        let rejected = connection.extensions.get::<Mutex<RejectedBatches>>();
        let mut rejected = rejected.lock();
        let key = batch_key(partition, batch);
        if rejected.follows_rejected(key, batch) {
            return Err(EARLIER_BATCH_REJECTED.to_owned());
        }
        let at = partition.topic_partition();
        let slots = [(&*at.topic, Uuid::ZERO), ("", partition.topic_id())]
            .map(|topic| self.slot(topic, at.partition));
        if batch.base_sequence != 0 && slots.iter().any(|slot| rejected.unordered.contains(slot)) {
            self.must_reconnect.store(true, Ordering::Relaxed);
            return Err(EARLIER_BATCH_REJECTED.to_owned());
        }
        rejected.oldest.remove(&key);
        charge().inspect_err(|_| rejected.record(key, batch, slots[1]))
    }

    /// Records a retriable rejection. Its cause can end between two pipelined batches of a new producer, and the second
    /// must not overtake the first.
    #[cold]
    pub(super) fn record_retriable(&self, partition: &Partition, log: &Log, records: &[u8]) {
        let header = BatchHeader::read(records).ok().filter(BatchHeader::has_producer_id);
        if let Some(batch) = header.as_ref().map(ProducerBatch::from)
            && log.producer(batch.producer_id).is_none()
        {
            let rejected = self.context.connection.extensions.get::<Mutex<RejectedBatches>>();
            let slot = self.slot(("", partition.topic_id()), partition.topic_partition().partition);
            rejected.lock().record(batch_key(partition, &batch), &batch, slot);
        }
    }

    /// Records a rejection if `code` means that the log was not available. Such a log cannot tell whether the producer
    /// is new.
    #[cold]
    pub(super) fn record_unavailable(
        &self,
        topic: RequestedTopic<'_>,
        index: i32,
        code: ErrorCode,
    ) {
        if matches!(
            code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::KafkaStorageError
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
        ) {
            let rejected = self.context.connection.extensions.get::<Mutex<RejectedBatches>>();
            rejected.lock().unordered.insert(self.slot(topic, index));
        }
    }

    /// Hashes a partition. The result depends on the connection, so a collision does not recur after a reconnect.
    fn slot(&self, topic: RequestedTopic<'_>, index: i32) -> u16 {
        let mut hasher = DefaultHasher::new();
        (self.context.connection.id, topic, index).hash(&mut hasher);
        (hasher.finish() % SLOTS) as u16
    }
}

/// The batches of new producers that were rejected on one connection.
///
/// An unknown producer may start at any sequence (KIP-360). If the cause ended between two pipelined batches, the
/// second would be appended and the retry of the first would be out of order. This state belongs to the connection so
/// that no other client can evict it. After a reconnect, a client sends its oldest batch first.
#[derive(Debug, Default)]
struct RejectedBatches {
    /// The epoch and base sequence of the oldest rejected batch.
    oldest: BTreeMap<BatchKey, (i16, i32)>,
    /// The slots of the partitions with a rejection that is missing from `oldest`. There, only sequence 0 is known to
    /// have no predecessor, and any other first batch closes the connection.
    unordered: BTreeSet<u16>,
}

impl RejectedBatches {
    /// Records that the batch of a new producer was rejected with a retriable error.
    fn record(&mut self, key: BatchKey, batch: &ProducerBatch, slot: u16) {
        if self.oldest.len() >= REJECTED_MAX && !self.oldest.contains_key(&key) {
            self.unordered.insert(slot);
        } else if !self.follows_rejected(key, batch) {
            self.oldest.insert(key, (batch.producer_epoch, batch.base_sequence));
        }
    }

    fn follows_rejected(&self, key: BatchKey, batch: &ProducerBatch) -> bool {
        self.oldest.get(&key).is_some_and(|&(epoch, sequence)| {
            epoch == batch.producer_epoch && is_later(batch.base_sequence, sequence)
        })
    }
}
