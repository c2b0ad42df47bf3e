//! Tells the retry of a batch from other records under the same sequences, which must not be acknowledged.
//!
//! The original is read from the log, so this needs no state and works on every replica. Only keys, values and headers
//! count, because KafkaJS gives a retry new timestamps, and a topic can change both timestamps and compression.

use broker_replication::error_mapping::ToErrorCode;
use node_common::blocking;
use protocol_codec::ProducerId;
use protocol_codec::records::{BatchHeader, ValidatedBatch};
use storage::producer_state::ProducerStateError;
use storage::{AppendInfo, Log, ProducerBatch};

use super::rejection::BatchRejection;
use crate::broker::Broker;

/// The time within which a producer must retry, which is also how long a broker remembers it when memory is short.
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
    let compare = || read(log, original, header)?.has_same_content(batch, limit).ok();
    // The producer's state keeps the max timestamp after the records are gone.
    let is_recent =
        || original.log_append_time_ms.abs_diff(header.max_timestamp) <= RETRY_WINDOW_MS;
    if blocking::allow(compare).unwrap_or_else(is_recent) {
        return Ok(());
    }
    let producer_id = ProducerId(header.producer_id);
    let error = ProducerStateError::SequenceReused { producer_id, sequence: header.base_sequence };
    let rejection = BatchRejection::from(error.error_code()).with_message(error.to_string());
    Err(rejection.with_log_start(log))
}

/// Returns the original of `retry`, unless it is deleted, compacted, damaged or only in tiered storage.
fn read(log: &Log, original: &AppendInfo, retry: &BatchHeader) -> Option<ValidatedBatch> {
    let slices = log.read(original.base_offset, 1, original.last_offset + 1, true).ok()?;
    let stored = ValidatedBatch::internal(&slices.to_bytes().ok()?).ok()?;
    let identity = |it: &BatchHeader| (it.producer_id, it.base_sequence, it.records_count);
    (identity(stored.header()) == identity(retry)).then_some(stored)
}
