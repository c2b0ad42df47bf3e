//! The additional compaction rules of a log with a [`CompactionFilter`].
//!
//! - A record without a key is compacted under its implicit key.
//! - A record that the last mapped state record marks as obsolete is discarded.
//! - An obsolete record with a key also hides the earlier records of that key, which may not be obsolete. Like a
//!   tombstone, it is therefore discarded only while all replicas are in sync. If it has really replaced a record, its
//!   batch also gets a delete horizon. Otherwise a replica or a scan that has only the replaced record could miss the
//!   replacement, and treat the replaced record as current.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::{BatchHeader, RecordView};
use storage_types::{CompactionFilter, IsObsolete};

use super::offset_map::OffsetMap;

/// The state of a compaction filter during one cleaning.
pub(super) struct FilterState {
    filter: Arc<dyn CompactionFilter>,
    /// `None` until a state record is mapped.
    is_obsolete: Option<IsObsolete>,
    /// A sparse bitmap of the records that have replaced another one. It has at most one word per mapped key.
    replacements: HashMap<i64, u64>,
    key_buffer: Vec<u8>,
}

impl fmt::Debug for FilterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilterState").field("filter", &self.filter).finish_non_exhaustive()
    }
}

impl FilterState {
    pub(super) fn new(filter: Arc<dyn CompactionFilter>) -> Self {
        Self { filter, is_obsolete: None, replacements: HashMap::new(), key_buffer: Vec::new() }
    }

    /// Adds a record of the dirty range to `map`. Fails if it is an invalid state record.
    pub(super) fn map_record(
        &mut self,
        map: &mut OffsetMap,
        record: &RecordView<'_>,
        offset: Offset,
    ) -> Result<(), String> {
        match record.key {
            Some(key) => map.put(key, offset),
            None => map.put(self.implicit_key(offset), offset),
        }
        if record.key == Some(self.filter.state_key()) {
            // A state record beyond the map may cover records whose predecessors this cleaning retains.
            map.flush();
            if !map.has_overflowed() {
                self.is_obsolete = Some(self.filter.read_state(record.value.unwrap_or_default())?);
            }
        }
        Ok(())
    }

    pub(super) fn implicit_key(&mut self, offset: Offset) -> &[u8] {
        self.key_buffer.clear();
        self.filter.implicit_key(offset, &mut self.key_buffer);
        &self.key_buffer
    }

    /// Tombstones and state records are never obsolete.
    pub(super) fn is_obsolete(&self, header: &BatchHeader, record: &RecordView<'_>) -> bool {
        record.value.is_some()
            && record.key != Some(self.filter.state_key())
            && self.is_obsolete.as_ref().is_some_and(|is_obsolete| is_obsolete(header, record))
    }

    /// Records that an earlier record was discarded in favour of the one at `offset`.
    pub(super) fn add_replacement(&mut self, offset: Offset) {
        *self.replacements.entry(offset.0 >> 6).or_default() |= 1 << (offset.0 & 63);
    }

    pub(super) fn is_replacement(&self, offset: Offset) -> bool {
        self.replacements.get(&(offset.0 >> 6)).is_some_and(|word| word & 1 << (offset.0 & 63) != 0)
    }
}
