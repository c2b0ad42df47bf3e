//! Tells the retry of a batch from other records under the same sequences, which must not be acknowledged.
//!
//! The original is read from the log, so this needs no state and works on every replica. Only keys, values and headers
//! count, because KafkaJS gives a retry new timestamps, and a topic can change both timestamps and compression.
//!
//! If records of the original are gone, those that remain must match, and the batch must be in time for a retry. The
//! client's own timestamps show that if both are known, and otherwise the producer's idle time does. A `LogAppendTime`
//! shows nothing, because the clocks of brokers can differ and jump.

use broker_replication::error_mapping::ToErrorCode;
use node_common::blocking;
use protocol_codec::ProducerId;
use protocol_codec::records::{BatchHeader, TimestampType, ValidatedBatch};
use storage::producer_state::ProducerStateError;
use storage::{AppendInfo, Log, ProducerBatch};

use super::rejection::BatchRejection;
use crate::broker::Broker;

/// How far a client's timestamps may move in a retry. It is the default of `barnabas.producer.id.min.idle.ms`.
const RETRY_WINDOW_MS: u64 = 15 * 60 * 1000;

/// Returns whether `log` has a batch of which `batch` may be a retry.
#[cold]
pub(super) fn has_original(log: &Log, batch: &ValidatedBatch) -> bool {
    let batch = ProducerBatch::from(batch.header());
    log.producer(batch.producer_id).is_some_and(|state| state.find_duplicate(&batch).is_some())
}

/// Rejects `batch` unless it has the records of `original`, which has the same sequences.
#[cold]
pub(super) fn check(
    broker: &Broker,
    log: &Log,
    batch: &ValidatedBatch,
    original: &AppendInfo,
) -> Result<(), BatchRejection> {
    let header = batch.header();
    let limit = usize::try_from(broker.config().max_decompressed_batch_bytes).unwrap_or(usize::MAX);
    if blocking::allow(|| is_retry(log, batch, original, limit)) {
        return Ok(());
    }
    let producer_id = ProducerId(header.producer_id);
    let error = ProducerStateError::SequenceReused { producer_id, sequence: header.base_sequence };
    let rejection = BatchRejection::from(error.error_code()).with_message(error.to_string());
    Err(rejection.with_log_start(log))
}

/// Returns whether `batch` counts as a retry of `original`. It decompresses at most `limit` bytes of each.
fn is_retry(log: &Log, batch: &ValidatedBatch, original: &AppendInfo, limit: usize) -> bool {
    let header = batch.header();
    let stored = read(log, original, header);
    if let Some(stored) = &stored {
        match stored.is_subset_of(batch, limit) {
            Ok(false) => return false,
            Ok(true) if stored.header().records_count == header.records_count => return true,
            Ok(true) | Err(_) => {}
        }
    }
    let Some(producer) = log.producer(ProducerId(header.producer_id)) else { return false };
    let is_create_time =
        |it: &ValidatedBatch| it.header().attributes.timestamp_type() == TimestampType::CreateTime;
    // The topic's timestamp type may have changed since the original.
    let has_client_times = is_create_time(batch) && stored.as_ref().is_none_or(is_create_time);
    match producer.record_timestamp(original.last_offset).filter(|_| has_client_times) {
        // A replica that has copied the original after its compaction knows only the timestamp of a remaining record.
        Some(time_ms) if stored.is_some() => {
            batch.has_timestamp_near(time_ms, RETRY_WINDOW_MS, limit).unwrap_or(false)
        }
        Some(time_ms) => time_ms.abs_diff(header.max_timestamp) <= RETRY_WINDOW_MS,
        None => !producer.is_idle(),
    }
}

/// Returns what compaction has left of the original of `retry`, unless it is deleted, damaged or only in tiered storage.
fn read(log: &Log, original: &AppendInfo, retry: &BatchHeader) -> Option<ValidatedBatch> {
    let slices = log.read(original.base_offset, 1, original.last_offset + 1, true).ok()?;
    let stored = ValidatedBatch::internal(&slices.to_bytes().ok()?).ok()?;
    let identity = |it: &BatchHeader| {
        (it.producer_id, it.producer_epoch, it.base_sequence, it.last_offset_delta)
    };
    (identity(stored.header()) == identity(retry)).then_some(stored)
}
