//! Scans the internal topics for groups and for open transactions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol_codec::coordinator_records::{consumer_offsets, transaction_state};
use protocol_codec::records::BatchView;
use protocol_codec::wire::DecodeError;
use storage::SegmentError;
use storage::fs::Fs;
use storage::inspect::batch_file::scan;

use super::ImportErrors;
use super::partitions::LocatedPartitions;

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The maximum decompressed size of one batch of an internal topic.
const DECOMPRESSED_BATCH_BYTES_MAX: usize = 64 << 20;

/// The states without an open transaction: `Empty`, the two `Complete` states and `Dead` (6). The others are `Ongoing`
/// (1), `PrepareCommit` (2), `PrepareAbort` (3) and `PrepareEpochFence` (7).
const ENDED: [i8; 4] = [0, 4, 5, 6];

/// The counts found in the internal topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorCounts {
    /// Groups of any protocol, including those that only have offsets.
    pub groups: usize,
    pub transactional_ids: usize,
}

/// An error while scanning an internal topic.
#[derive(Debug, thiserror::Error)]
enum ScanError {
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("cannot read a record of {topic} at offset {offset}: {source}")]
    Record { topic: &'static str, offset: i64, source: DecodeError },
    #[error("cannot read the batch of {topic} at offset {offset}: {reason}")]
    Batch { topic: &'static str, offset: i64, reason: String },
}

/// Reads the internal topics.
pub(super) fn scan_internal_topics(
    fs: &dyn Fs,
    located: &LocatedPartitions,
    errors: &mut ImportErrors,
) -> CoordinatorCounts {
    let mut groups = Groups::default();
    let mut transactions = Transactions::default();
    for folder in &located.folders {
        let result = match &*folder.partition.topic {
            OFFSETS_TOPIC => scan(fs, &folder.path, |batch| {
                each_record(OFFSETS_TOPIC, batch, |key, value| groups.replay(key, value))
            }),
            TRANSACTIONS_TOPIC => scan(fs, &folder.path, |batch| {
                each_record(TRANSACTIONS_TOPIC, batch, |key, value| transactions.replay(key, value))
            }),
            _ => Ok(()),
        };
        if let Err(error) = result {
            errors.0.push(error.to_string());
        }
    }
    errors.0.extend(transactions.open_transaction_errors());
    CoordinatorCounts { groups: groups.0.len(), transactional_ids: transactions.states.len() }
}

/// Calls `visit` with the key and value of every non-control record.
fn each_record(
    topic: &'static str,
    batch: &BatchView<'_>,
    mut visit: impl FnMut(Bytes, Option<Bytes>) -> Result<(), DecodeError>,
) -> Result<(), ScanError> {
    let header = batch.header();
    if header.attributes.is_control() {
        return Ok(());
    }
    let offset = header.base_offset;
    let failed = |reason: String| ScanError::Batch { topic, offset, reason };
    let plain = batch.plain_records(DECOMPRESSED_BATCH_BYTES_MAX);
    for record in &plain.map_err(|error| failed(error.to_string()))? {
        let record = record.map_err(|error| failed(error.to_string()))?;
        let Some(key) = record.key else { continue };
        let offset = header.offset_of(record.offset_delta);
        let value = record.value.map(Bytes::copy_from_slice);
        visit(Bytes::copy_from_slice(key), value).map_err(|source| ScanError::Record {
            topic,
            offset,
            source,
        })?;
    }
    Ok(())
}

/// The ids of the existing groups.
#[derive(Debug, Default)]
struct Groups(BTreeSet<String>);

impl Groups {
    fn replay(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), DecodeError> {
        use consumer_offsets::Key;
        let exists = value.is_some();
        let group = match Key::decode(key)? {
            Key::ConsumerGroupMetadata(key) => key.group_id,
            Key::ShareGroupMetadata(key) => key.group_id,
            Key::StreamsGroupMetadata(key) => key.group_id,
            Key::GroupMetadata(key) => key.group,
            Key::OffsetCommit(key) if exists => key.group,
            Key::LegacyOffsetCommit(key) if exists => key.group,
            _ => return Ok(()),
        };
        match exists {
            true => drop(self.0.insert(group.to_string())),
            false => drop(self.0.remove(&*group)),
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct Transactions {
    states: BTreeMap<String, i8>,
}

impl Transactions {
    fn replay(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), DecodeError> {
        use transaction_state::{Key, Value};
        let key = Key::decode(key)?;
        let record_type = key.record_type();
        let Key::TransactionLog(key) = key;
        let id = key.transactional_id.to_string();
        match value.map(|value| Value::decode(record_type, value)).transpose()? {
            None => drop(self.states.remove(&id)),
            Some(Value::TransactionLog(value)) => {
                self.states.insert(id, value.transaction_status);
            }
        }
        Ok(())
    }

    fn open_transaction_errors(&self) -> impl Iterator<Item = String> {
        let open = self.states.iter().filter(|(_, state)| !ENDED.contains(state));
        open.map(|(id, _)| {
            format!(
                "the transaction of transactional.id {id} has not ended: start Kafka, let the \
                 application complete it or let it time out, then stop Kafka"
            )
        })
    }
}

#[cfg(test)]
mod tests;
