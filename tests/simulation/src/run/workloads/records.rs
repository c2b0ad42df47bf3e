//! Builds batches whose records are in the ledger, and checks the batches that a broker returns against it.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol_codec::messages::{fetch, produce};
use protocol_codec::records::compression::decompress;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchBuilder, Header, RecordIter, RecordView, split_batches};

use crate::kernel::{self, MachineId};
use crate::run::ledger::{Entry, Ledger, Record, RecordId, TransactionId};
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::report::count;
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::World;

const ID_HEADER: &[u8] = b"id";

/// This key plus an offset stands for the implicit key of the scheduled record at that offset.
pub(super) const FIRST_OFFSET_KEY: u32 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) struct ProducerEpoch {
    pub(in crate::run) id: i64,
    pub(in crate::run) epoch: i16,
}

/// A record that is about to be produced.
#[derive(Clone, Debug, Default)]
pub(in crate::run) struct Draft {
    pub(in crate::run) key: Option<u32>,
    pub(in crate::run) is_tombstone: bool,
    pub(in crate::run) header: Option<(&'static str, String)>,
}

impl Draft {
    /// Returns the records of a random batch.
    pub(in crate::run) fn batch(topic: Topic) -> Vec<Self> {
        // The keys change over time, so that some end with a value and others with a tombstone.
        let first_key = kernel::now().as_secs() as u32 / 3;
        let draft = |_| Self {
            key: topic.is_compacted().then(|| first_key + fastrand::u32(..5)),
            is_tombstone: topic.is_compacted() && one_in(3),
            header: None,
        };
        (0..pick(&[1, 1, 2, 4])).map(draft).collect()
    }
}

/// A Produce request with one batch.
#[derive(Clone)]
pub(in crate::run) struct Write {
    pub(in crate::run) request: produce::Request,
    pub(in crate::run) records: Vec<RecordId>,
    partition: PartitionId,
}

impl Write {
    /// Adds the records to the ledger, and advances `sequence`.
    pub(in crate::run) fn new(
        world: &World,
        partition: PartitionId,
        (producer, sequence): (ProducerEpoch, &mut i32),
        transaction: Option<TransactionId>,
        drafts: &[Draft],
    ) -> Self {
        let mut builder = BatchBuilder::new()
            .producer(producer.id, producer.epoch, *sequence)
            .transactional(transaction.is_some());
        *sequence += drafts.len() as i32;
        let ledger = &mut world.ledger.borrow_mut().records;
        let mut records = Vec::new();
        let timestamp_ms = kernel::true_time_ms();
        for &Draft { key, is_tombstone, ref header } in drafts {
            let id = ledger.len();
            records.push(id);
            ledger.push(Record {
                key,
                is_tombstone,
                timestamp_ms,
                producer_id: producer.id,
                transaction,
            });
            let key = key.or_else(|| share_key(world, partition.topic, id));
            let id_text = id.to_string();
            let key = key.map(|key| key_text(key).into_bytes());
            let mut headers = vec![Header { key: ID_HEADER, value: Some(id_text.as_bytes()) }];
            headers.extend(
                header.iter().map(|(key, value)| Header {
                    key: key.as_bytes(),
                    value: Some(value.as_bytes()),
                }),
            );
            let value = (!is_tombstone).then(|| value(id));
            builder
                .append(timestamp_ms, key.as_deref(), value.as_deref(), &headers)
                .expect("the record is valid");
        }
        Self {
            request: request(partition, builder.build().expect("the batch is valid")),
            records,
            partition,
        }
    }

    /// Returns the error code of a response, and commits the records in the ledger if there is none.
    pub(in crate::run) fn complete(
        &self,
        world: &World,
        broker: MachineId,
        response: &produce::Response,
    ) -> i16 {
        let produce::PartitionProduceResponse { error_code, base_offset, .. } =
            response.responses[0].partition_responses[0];
        tracing::debug!(
            broker,
            error_code,
            base_offset,
            "Produced {:?} to {}",
            self.records,
            self.partition
        );
        if error_code == 0 {
            count("acknowledged batches");
            world.batch_acknowledged.notify_one();
            for (offset, record) in (base_offset..).zip(&self.records) {
                world.ledger.borrow_mut().commit(
                    self.partition,
                    offset,
                    Entry::Record(*record),
                    broker,
                );
            }
        }
        error_code
    }
}

/// Returns the key of a record for a share group in key order. Some records have none, and one key is hot.
fn share_key(world: &World, topic: Topic, id: RecordId) -> Option<u32> {
    let has_group = world.plan.has(Feature::ShareGroup) && !world.plan.has(Feature::Mirroring);
    let key = if id % 8 == 1 { 0 } else { id as u32 % 7 };
    (has_group && topic == Topic::Plain && !id.is_multiple_of(8)).then_some(key)
}

fn key_text(key: u32) -> String {
    let offset = key.checked_sub(FIRST_OFFSET_KEY);
    offset.map_or_else(|| key.to_string(), |offset| format!("__barnabas.offset.{offset}"))
}

/// Some values span several sectors, so that a power failure can tear them.
fn value(id: RecordId) -> Vec<u8> {
    vec![id as u8; if id.is_multiple_of(16) { 1_500 } else { 10 }]
}

fn request(partition: PartitionId, batch: Bytes) -> produce::Request {
    let data =
        produce::PartitionProduceData { index: partition.index, records: Some(batch.into()) };
    let topic = produce::TopicProduceData {
        name: partition.topic.name().into(),
        topic_id: partition.topic_id,
        partition_data: vec![data],
    };
    produce::Request {
        transactional_id: None,
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![topic],
    }
}

/// Returns the ID of a record that a client has produced, and checks its value.
pub(in crate::run) fn identify(record: &RecordView<'_>) -> Option<RecordId> {
    let header = { record.headers }.find(|header| header.key == ID_HEADER)?;
    let id = str::from_utf8(header.value?).ok()?.parse().ok()?;
    assert!(record.value.is_none_or(|found| found == value(id)), "record {id} has changed");
    Some(id)
}

/// Checks the result of a `read_committed` fetch at `position`, and advances `position`. Returns the offsets and IDs of
/// the records that an application would receive.
pub(in crate::run) fn consume(
    ledger: &mut Ledger,
    (id, broker): (PartitionId, MachineId),
    position: &mut i64,
    data: &fetch::PartitionData,
) -> Vec<(i64, RecordId)> {
    let bytes = data.records.as_ref().and_then(|records| records.in_memory()).cloned();
    let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let mut visible = Vec::new();
    // The last batch can be incomplete.
    for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
        let view = batch.view();
        let header = batch.header();
        let producer_id = batch.header().producer_id;
        view.verify_checksum().expect("a broker returns valid batches");
        if header.base_offset > *position && !ledger.may_have_gap(id, header.base_offset) {
            ledger.violation(format!(
                "{id} lacks the offsets {position}..{} on broker {broker}",
                header.base_offset
            ));
        }
        let started = aborted.extract_if(.., |it| it.first_offset <= header.last_offset());
        aborting.extend(started.map(|transaction| transaction.producer_id));
        // A repair or a return compresses its copies.
        let compression = header.attributes.compression().expect("a known compression");
        let payload = decompress(compression, view.payload(), 1 << 20).expect("a valid payload");
        for record in RecordIter::new(&payload, header.records_count) {
            let record = record.expect("a broker returns valid records");
            let offset = header.base_offset + i64::from(record.offset_delta);
            let entry = if header.attributes.is_control() {
                let is_commit =
                    EndTransactionMarker::from_batch(&view).expect("a marker").committed;
                aborting.retain(|aborting| is_commit || *aborting != producer_id);
                Entry::Marker { producer_id, is_commit }
            } else {
                identify(&record).map_or(Entry::Internal, Entry::Record)
            };
            let is_visible =
                !(header.attributes.is_transactional() && aborting.contains(&producer_id));
            if !is_visible && ledger.repaired_producers.contains(&producer_id) {
                ledger.partition(id).entries.insert(offset, Entry::Internal);
                continue;
            }
            ledger.commit(id, offset, entry, broker);
            if let Entry::Record(record) = entry
                && offset >= *position
            {
                if let Some(transaction) = ledger.records[record].transaction {
                    ledger.decide(
                        transaction,
                        is_visible,
                        format_args!("offset {offset} of {id} on broker {broker}"),
                    );
                }
                visible.extend(is_visible.then_some((offset, record)));
            }
        }
        *position = header.next_offset().max(*position);
    }
    visible
}
