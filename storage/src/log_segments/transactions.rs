//! The aborted transactions and the markers in a log's segments.
//!
//! Each segment's transaction index lists the transactions that a marker in it has aborted. An entry is added before the
//! last stable offset passes its marker, so a read up to that offset finds all relevant entries.

use std::collections::HashMap;
use std::ops::Range;

use protocol_codec::{Offset, ProducerId};
use storage_types::AbortedTxn;

use super::{LogSegments, LogSlices, ReadError};
use crate::producers;
use crate::producers::read_marker;
use crate::segment::SegmentError;

/// The result of a `read_committed` read: records up to the last stable offset, and the aborted transactions among
/// them, sorted by first offset.
#[derive(Clone, Debug, Default)]
pub struct CommittedRead {
    pub slices: LogSlices,
    pub aborted: Vec<AbortedTxn>,
    /// The upper bound of the read.
    pub last_stable_offset: Offset,
}

impl LogSegments<'_> {
    /// Reads up to the last stable offset `bound`, and adds the aborted transactions.
    pub(crate) fn read_committed(
        &self,
        offset: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one_batch: bool,
    ) -> Result<CommittedRead, ReadError> {
        let (slices, Some(end)) = self.read(offset, max_bytes, bound, min_one_batch)? else {
            return Ok(CommittedRead { last_stable_offset: bound, ..CommittedRead::default() });
        };
        // Like Kafka, use a cheap upper bound, which may list a few transactions too many.
        let upper = end.segment.offset_bound(self.fs(), end.position)?;
        let upper = upper.or(end.next_base).unwrap_or(self.end.offset);
        // A damaged index entry must not hide a transaction.
        let upper = upper.max(end.verified_end.unwrap_or(upper));
        let aborted = self.aborted_transactions(offset, upper)?;
        Ok(CommittedRead { slices, aborted, last_stable_offset: bound })
    }

    /// Does the work of [`Log::aborted_transactions`](crate::Log::aborted_transactions).
    pub(crate) fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTxn>, SegmentError> {
        let mut aborted = Vec::new();
        for (number, segment) in self.list.iter().enumerate().skip(self.index_of(from).unwrap_or(0))
        {
            // The lost bytes may have held a marker.
            segment.ensure_complete()?;
            let collected = loop {
                self.ensure_txn_index(number)?;
                let collected = segment.collect_aborted(from, to);
                if let Some(collected) = collected.map_err(|error| segment.io_error(error))? {
                    break collected;
                }
            };
            aborted.extend(collected.aborted);
            if collected.complete {
                break;
            }
        }
        aborted.sort_unstable_by_key(|txn| txn.first_offset);
        Ok(aborted)
    }

    /// Loads or rebuilds the transaction index of the segment at index `number`.
    pub(crate) fn ensure_txn_index(&self, number: usize) -> Result<(), SegmentError> {
        producers::ensure_txn_index(self.fs(), self.dir.path(), self.list, number)
    }

    /// Compares the first marker of each producer within `offsets` with its entry in `outcomes`, where `true` is a commit.
    /// Returns the producers and offsets of those that differ, in offset order. The range must not end inside a segment.
    pub(crate) fn opposite_markers(
        &self,
        offsets: Range<Offset>,
        outcomes: &HashMap<ProducerId, bool>,
    ) -> Result<Vec<(ProducerId, Offset)>, SegmentError> {
        let from = offsets.start;
        let starts = self.dir.start.get();
        if starts.local().max(starts.stored().removal) > from {
            // The first remaining marker of a producer may belong to a later transaction.
            return Ok(Vec::new());
        }

        let mut outcomes = outcomes.clone();
        let mut opposite = Vec::new();

        for segment in
            self.list.iter().skip(self.index_of(from).unwrap_or(0)).filter(|it| it.size() > 0)
        {
            if outcomes.is_empty() || segment.base_offset() >= offsets.end {
                break;
            }
            let position = segment.position_before(self.fs(), from.max(segment.base_offset()))?;
            let mut scan = segment.scan_in_bulk(self.fs(), position)?;
            while !outcomes.is_empty()
                && let Some(at) = scan.next()?
            {
                let offset = Offset(at.header.base_offset);
                let producer_id = ProducerId(at.header.producer_id);
                if offset >= from
                    && let Some(marker) = read_marker(self.fs(), segment, &at)?
                    && outcomes.remove(&producer_id) == Some(!marker.committed)
                {
                    opposite.push((producer_id, offset));
                }
            }
        }
        Ok(opposite)
    }
}
