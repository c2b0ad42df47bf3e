//! Validates the records of an uncompressed batch. This is the hot path of Produce.
//!
//! The first pass only computes a summary and keeps its state in registers. If the summary shows a possible problem, a
//! second pass checks each record and builds the error.

use super::RecordError;
use super::check::RecordCheck;
use crate::records::batch::BatchView;
use crate::records::record::{MalformedRecord, RecordView};
use crate::records::stream::{ReadError, skim};

/// Aggregates over all records of a batch.
pub(super) struct RecordsSummary {
    pub(super) min_timestamp_delta: i64,
    pub(super) max_timestamp_delta: i64,
    /// Index of the first record with the largest timestamp.
    pub(super) index_of_max: i32,
    pub(super) all_have_keys: bool,
}

pub(super) fn check(view: &BatchView<'_>, check: &mut RecordCheck) -> Result<(), RecordError> {
    if summarize(view).is_some_and(|summary| check.accept(&summary)) {
        return Ok(());
    }
    let mut input = view.payload();
    for _ in 0..view.header().records_count {
        let record = RecordView::read(&mut input).map_err(ReadError::Malformed)?;
        check.record(record.timestamp_delta, record.offset_delta, record.key.is_some())?;
    }
    match input.len() {
        0 => Ok(()),
        rest => Err(ReadError::Malformed(MalformedRecord::TrailingRecords(rest)).into()),
    }
}

/// Returns `None` if a record is malformed or its offset delta is not its index.
fn summarize(view: &BatchView<'_>) -> Option<RecordsSummary> {
    let mut sum = RecordsSummary {
        min_timestamp_delta: i64::MAX,
        max_timestamp_delta: i64::MIN,
        index_of_max: 0,
        all_have_keys: true,
    };
    let mut input = view.payload();
    for index in 0..view.header().records_count {
        let record = skim(&mut input)?;
        if record.offset_delta != index {
            return None;
        }
        let delta = record.timestamp_delta;
        sum.min_timestamp_delta = sum.min_timestamp_delta.min(delta);
        if delta > sum.max_timestamp_delta {
            sum.max_timestamp_delta = delta;
            sum.index_of_max = index;
        }
        sum.all_have_keys &= record.has_key;
    }
    input.is_empty().then_some(sum)
}
