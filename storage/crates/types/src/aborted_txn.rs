//! The offsets of an aborted transaction, which `read_committed` consumers skip.

use protocol_codec::{Offset, ProducerId};

/// An aborted transaction of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: ProducerId,
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset right after the marker was written.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    /// Returns whether this entry is valid in a segment with `base_offset`, following an entry whose marker is at
    /// `before`.
    pub fn is_plausible(&self, base_offset: Offset, before: Option<Offset>) -> bool {
        self.producer_id.0 >= 0
            && (Offset::ZERO..self.last_offset).contains(&self.first_offset)
            && (0..=self.last_offset.0.saturating_add(1)).contains(&self.last_stable_offset.0)
            && self.last_offset >= base_offset
            && before.is_none_or(|before| before < self.last_offset)
    }
}
