//! The records of `__transaction_state`, byte for byte as Kafka 4.4 writes them: key version 0, value version 1.
//!
//! Kafka loses a producer's previous epoch in a restart. An extra tagged field, which Kafka skips, stores it where it
//! cannot be derived, so that retries still succeed.

use bytes::Bytes;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::transaction_state::transaction_log::PartitionsSchema;
use protocol_codec::coordinator_records::transaction_state::{
    Key, TransactionLogKey, TransactionLogValue, Value,
};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};
use storage::TransactionVersion;

use super::state::{EPOCH_LAST, NO_EPOCH, ProducerIdAndEpoch, Transaction, TransactionState};
use crate::runtime::machine::MachineRecord;
use crate::runtime::owned::owned_str;

/// The only type of record in the topic.
const RECORD_TYPE: i16 = 0;
/// The version of the value that Kafka 4.4 writes.
const VALUE_VERSION: i16 = 1;
const NO_PRODUCER_ID: i64 = -1;

/// A record with the full state of one transactional ID.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnRecord {
    pub transactional_id: StrBytes,
    /// `None` for a tombstone.
    pub transaction: Option<Transaction>,
}

impl MachineRecord for TxnRecord {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let transactional_id = self.transactional_id.clone();
        let key = Key::TransactionLog(TransactionLogKey { transactional_id });
        let value = self.transaction.as_ref().map(encode_value);
        Ok((key.encode()?, value.transpose()?))
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError> {
        if Reader::new(key.clone()).i16()? != RECORD_TYPE {
            return Ok(None);
        }
        let Key::TransactionLog(key) = Key::decode(key)?;
        let transaction = match value.map(decode_value).transpose()? {
            // An unknown state, possibly from a later release.
            Some(None) => return Ok(None),
            decoded => decoded.flatten(),
        };
        Ok(Some(Self { transactional_id: owned_str(&key.transactional_id), transaction }))
    }
}

pub(super) fn encode_value(transaction: &Transaction) -> Result<Bytes, EncodeError> {
    Value::TransactionLog(value_of(transaction)).encode(VALUE_VERSION)
}

/// Decodes a value. Returns `None` for an unknown transaction state.
pub(super) fn decode_value(value: Bytes) -> Result<Option<Transaction>, DecodeError> {
    let Value::TransactionLog(value) = Value::decode(RECORD_TYPE, value)?;
    Ok(transaction_of(&value))
}

fn value_of(transaction: &Transaction) -> TransactionLogValue {
    let partitions = transaction.partitions.iter().map(|(topic, partitions)| PartitionsSchema {
        topic: topic.clone(),
        partition_ids: partitions.iter().copied().collect(),
    });
    // Kafka writes null partitions in the Empty state.
    let has_none = transaction.state == TransactionState::Empty;
    let producer = transaction.reported_producer();
    let next = transaction.producer;
    let mut value = TransactionLogValue {
        producer_id: producer.id,
        previous_producer_id: transaction.previous.id,
        next_producer_id: if next.id == producer.id { NO_PRODUCER_ID } else { next.id },
        producer_epoch: producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.code(),
        transaction_partitions: (!has_none).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        client_transaction_version: transaction.version.0,
        ..TransactionLogValue::default()
    };
    if previous_epoch(&value) != transaction.previous.epoch {
        value.barnabas_previous_epoch = transaction.previous.epoch;
    }
    value
}

fn transaction_of(value: &TransactionLogValue) -> Option<Transaction> {
    let named = ProducerIdAndEpoch { id: value.producer_id, epoch: value.producer_epoch };
    let is_replaced = value.next_producer_id != NO_PRODUCER_ID;
    let producer = if is_replaced {
        ProducerIdAndEpoch { id: value.next_producer_id, epoch: 0 }
    } else {
        named
    };
    let partitions = value.transaction_partitions.iter().flatten();
    let partitions = partitions
        .map(|topic| (owned_str(&topic.topic), topic.partition_ids.iter().copied().collect()));
    Some(Transaction {
        producer,
        previous: ProducerIdAndEpoch {
            id: value.previous_producer_id,
            epoch: previous_epoch(value),
        },
        version: TransactionVersion(value.client_transaction_version),
        timeout_ms: value.transaction_timeout_ms,
        state: TransactionState::from_code(value.transaction_status)?,
        partitions: partitions.collect(),
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
    })
}

/// Returns the epoch with which a producer may retry its last request. Kafka does not store it. After a transaction has
/// ended, it is the preceding epoch, or the last epoch of the previous producer ID.
fn previous_epoch(value: &TransactionLogValue) -> i16 {
    let state = TransactionState::from_code(value.transaction_status);
    let version = TransactionVersion(value.client_transaction_version);
    let has_ended =
        matches!(state, Some(TransactionState::Prepare(_) | TransactionState::Complete(_)));
    if value.barnabas_previous_epoch != NO_EPOCH {
        value.barnabas_previous_epoch
    } else if !has_ended || !version.has_epoch_per_transaction() {
        NO_EPOCH
    } else if value.previous_producer_id == value.producer_id {
        value.producer_epoch.saturating_sub(1)
    } else {
        EPOCH_LAST
    }
}
