//! A wire-level transactional producer that sends one request at a time, and queries of transaction state.

use protocol_codec::messages::{
    add_offsets_to_txn, add_partitions_to_txn, describe_transactions, end_txn, init_producer_id,
    list_transactions, produce, txn_offset_commit,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;

use crate::client::Client;
use crate::coordinator::{TRANSACTION_KEY_TYPE, eventually, is_transient, wait_for_coordinator};

/// First version of EndTxn that returns the producer ID and epoch of the next transaction (KIP-890).
const VERSION_BUMPS: i16 = 5;

/// A transaction timeout that no test reaches.
pub const TIMEOUT_MS: i32 = 600_000;

/// The broker key that sets how long after its timeout a transaction is aborted.
pub const ABORT_GRACE_KEY: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";

/// The identity and sequence number of a transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    pub transactional_id: String,
    pub id: i64,
    pub epoch: i16,
    /// Sequence of the next record, which is the same in every partition that it writes to.
    pub sequence: i32,
}

impl Producer {
    /// Returns a producer without a producer ID.
    #[must_use]
    pub fn uninitialized(transactional_id: &str) -> Self {
        Self { transactional_id: transactional_id.to_owned(), id: -1, epoch: -1, sequence: 0 }
    }

    /// Initializes a producer, retrying while its coordinator loads.
    ///
    /// # Panics
    /// On timeout.
    #[must_use]
    pub fn start(client: &mut Client, transactional_id: &str) -> Self {
        wait_for_coordinator(client, TRANSACTION_KEY_TYPE, transactional_id);
        let fresh = Self::uninitialized(transactional_id);
        let initialized = eventually(|| fresh.init(client, 4).ok());
        initialized.unwrap_or_else(|| panic!("failed to initialize {transactional_id}"))
    }

    /// Sends InitProducerId with the current ID and epoch, and returns the new identity.
    ///
    /// # Errors
    /// The response's error code.
    pub fn init(&self, client: &mut Client, version: i16) -> Result<Self, i16> {
        self.init_with_timeout(client, version, TIMEOUT_MS)
    }

    /// Like [`Producer::init`], with this transaction timeout.
    ///
    /// # Errors
    /// The response's error code.
    pub fn init_with_timeout(
        &self,
        client: &mut Client,
        version: i16,
        transaction_timeout_ms: i32,
    ) -> Result<Self, i16> {
        let request = init_producer_id::Request {
            transactional_id: Some(self.transactional_id.as_str().into()),
            transaction_timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..Default::default()
        };
        let response = client.call(version, &request);
        if response.error_code != 0 {
            return Err(response.error_code);
        }
        let id = response.producer_id;
        let epoch = response.producer_epoch;
        Ok(Self { transactional_id: self.transactional_id.clone(), id, epoch, sequence: 0 })
    }

    /// Adds partition 0.
    pub fn add_partition(&self, client: &mut Client, version: i16, topic: &str) -> i16 {
        self.add_partitions(client, version, topic, &[0])
    }

    /// Adds these partitions; returns the first error.
    pub fn add_partitions(
        &self,
        client: &mut Client,
        version: i16,
        topic: &str,
        partitions: &[i32],
    ) -> i16 {
        let topic = add_partitions_to_txn::AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: partitions.to_vec(),
        };
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: self.transactional_id.as_str().into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let response = client.call(version, &request);
        let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
        first_error(results.iter().map(|result| result.partition_error_code))
    }

    pub fn add_offsets(&self, client: &mut Client, version: i16, group: &str) -> i16 {
        let request = add_offsets_to_txn::Request {
            transactional_id: self.transactional_id.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: group.into(),
        };
        client.call(version, &request).error_code
    }

    /// Commits an offset of a topic's partition 0 in the transaction.
    pub fn commit_offset(
        &self,
        client: &mut Client,
        version: i16,
        group: &str,
        offset: (&str, i64),
    ) -> i16 {
        let response = client.call(version, &self.offset(group, offset));
        response.topics[0].partitions[0].error_code
    }

    /// Returns the request that [`Producer::commit_offset`] sends.
    #[must_use]
    pub fn offset(
        &self,
        group: &str,
        (topic, committed_offset): (&str, i64),
    ) -> txn_offset_commit::Request {
        let partition = txn_offset_commit::TxnOffsetCommitRequestPartition {
            committed_offset,
            ..Default::default()
        };
        let topic = txn_offset_commit::TxnOffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        txn_offset_commit::Request {
            transactional_id: self.transactional_id.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: group.into(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Appends one batch with these records to partition 0.
    pub fn append(
        &mut self,
        client: &mut Client,
        version: i16,
        topic: &str,
        records: &[(i64, Vec<u8>)],
    ) -> i16 {
        self.append_to(client, version, (topic, &[0]), records)
    }

    /// Appends the same batch to each of these partitions, and returns the first error code. A retry is deduplicated by
    /// its sequence.
    ///
    /// # Panics
    /// If the batch cannot be built.
    pub fn append_to(
        &mut self,
        client: &mut Client,
        version: i16,
        partitions: (&str, &[i32]),
        records: &[(i64, Vec<u8>)],
    ) -> i16 {
        let response = client.call(version, &self.records(partitions, records));
        let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let code = first_error(results.map(|result| result.error_code));
        if code == 0 {
            self.sequence += i32::try_from(records.len()).expect("few records");
        }
        code
    }

    /// Returns the request that [`Producer::append_to`] sends.
    #[must_use]
    pub fn records(
        &self,
        partitions: (&str, &[i32]),
        records: &[(i64, Vec<u8>)],
    ) -> produce::Request {
        let batch = BatchBuilder::new().producer(self.id, self.epoch, self.sequence);
        let transactional_id = Some(self.transactional_id.as_str().into());
        let request = produce_request(batch.transactional(true), partitions, records);
        produce::Request { transactional_id, ..request }
    }

    /// Ends the transaction. From version 5, the producer adopts the new ID and epoch from the response.
    pub fn end(&mut self, client: &mut Client, version: i16, committed: bool) -> i16 {
        let request = end_txn::Request {
            transactional_id: self.transactional_id.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let response = client.call(version, &request);
        if response.error_code == 0 && version >= VERSION_BUMPS {
            self.id = response.producer_id;
            self.epoch = response.producer_epoch;
            self.sequence = 0;
        }
        response.error_code
    }
}

fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

/// Returns a Produce request without a transactional ID, with these timestamps and values for each partition.
///
/// # Panics
/// If the batch cannot be built.
#[must_use]
pub fn produce_request(
    mut batch: BatchBuilder,
    (topic, partitions): (&str, &[i32]),
    records: &[(i64, Vec<u8>)],
) -> produce::Request {
    for (time, value) in records {
        batch.append(*time, None, Some(value), &[]).expect("a batch");
    }
    let batch = batch.build().expect("a batch");
    let data = |index: &i32| produce::PartitionProduceData {
        index: *index,
        records: Some(Records::Memory(batch.clone())),
    };
    let topic = produce::TopicProduceData {
        name: topic.into(),
        partition_data: partitions.iter().map(data).collect(),
        ..Default::default()
    };
    let topic_data = vec![topic];
    produce::Request { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data }
}

/// Describes a transactional ID, after waiting for any commit or abort in progress.
///
/// # Panics
/// On timeout.
#[must_use]
pub fn describe(
    client: &mut Client,
    transactional_id: &str,
) -> describe_transactions::TransactionState {
    let transactional_ids = vec![transactional_id.into()];
    let request = describe_transactions::Request { transactional_ids };
    let described = eventually(|| {
        let state = client.call(0, &request).transaction_states.remove(0);
        let is_over = !state.transaction_state.starts_with("Prepare");
        (is_over && !is_transient(state.error_code)).then_some(state)
    });
    described.expect("the transaction did not complete")
}

/// Returns whether any transaction is in this state.
#[must_use]
pub fn has_transaction(bootstrap: &str, state: &str) -> bool {
    let request =
        list_transactions::Request { state_filters: vec![state.into()], ..Default::default() };
    let response = Client::connect(bootstrap).call(0, &request);
    !response.transaction_states.is_empty()
}
