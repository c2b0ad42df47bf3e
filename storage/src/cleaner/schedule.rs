//! The additional compaction rules of a schedule topic (see `schedule.rs` of the crate).
//!
//! - A record without a key is compacted under its `offset_key`.
//! - A record that the last mapped progress record marks as finished is discarded.
//! - A finished record with a key also hides the earlier records of that key, which may be due later. Like a tombstone,
//!   it is therefore discarded only while all replicas are in sync. If it has really replaced a record, its batch also
//!   gets a delete horizon. Otherwise a replica or a scan that has only the replaced record could miss the replacement,
//!   and deliver the replaced record.

use std::collections::HashMap;

use protocol_codec::Offset;
use protocol_codec::records::{BatchHeader, RecordView};
use storage_types::ScheduleConfig;

use super::offset_map::OffsetMap;
use crate::schedule::{
    Finished, PROGRESS_KEY, Position, Progress, ProgressError, due_ms, offset_key,
};

/// The state of one cleaning of a schedule log.
#[derive(Debug)]
pub(super) struct ScheduleFilter {
    config: ScheduleConfig,
    finished: Finished,
    /// A sparse bitmap of the records that have replaced another one. It has at most one word per mapped key.
    replacements: HashMap<i64, u64>,
}

impl ScheduleFilter {
    pub(super) fn new(config: ScheduleConfig) -> Self {
        Self { config, finished: Finished::default(), replacements: HashMap::new() }
    }

    /// Adds a record of the dirty range to `map`.
    pub(super) fn map_record(
        &mut self,
        map: &mut OffsetMap,
        record: &RecordView<'_>,
        offset: Offset,
    ) -> Result<(), ProgressError> {
        match record.key {
            Some(key) => map.put(key, offset),
            None => map.put(&offset_key(offset), offset),
        }
        if record.key == Some(PROGRESS_KEY) {
            // A progress record beyond the map may cover records whose predecessors this cleaning retains.
            map.flush();
            if !map.has_overflowed() {
                self.finished = Progress::decode(record.value.unwrap_or_default())?.finished;
            }
        }
        Ok(())
    }

    /// Returns whether a record needs no further delivery. Tombstones and progress records are never finished.
    pub(super) fn is_finished(&self, header: &BatchHeader, record: &RecordView<'_>) -> bool {
        let offset = Offset(header.offset_of(record.offset_delta));
        record.value.is_some()
            && record.key != Some(PROGRESS_KEY)
            && due_ms(record, header.max_timestamp, &self.config)
                .is_ok_and(|due_ms| self.finished.contains(Position { due_ms, offset }))
    }

    /// Records that an earlier record was discarded in favour of the one at `offset`.
    pub(super) fn add_replacement(&mut self, offset: Offset) {
        *self.replacements.entry(offset.0 >> 6).or_default() |= 1 << (offset.0 & 63);
    }

    pub(super) fn is_replacement(&self, offset: Offset) -> bool {
        self.replacements.get(&(offset.0 >> 6)).is_some_and(|word| word & 1 << (offset.0 & 63) != 0)
    }
}
