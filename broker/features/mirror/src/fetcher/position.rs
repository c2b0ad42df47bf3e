//! Decides, without I/O, whether a response of the source continues the local log.
//!
//! Every assignment first fetches the last local batch again and compares it. Unlike leader epochs, this also detects a
//! recreated topic without an ID, and records that were replaced within one epoch. If either log no longer has that
//! batch, the source validates its epoch instead (KIP-320). Later fetches need no check, because they use the same
//! connection and name the same leader epoch.

#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::Bytes;
use protocol_codec::messages::fetch::{FetchPartition, PartitionData};
use protocol_codec::records::{BatchHeader, SplitError, split_batches};
use protocol_codec::{LeaderEpoch, Offset};

use super::leader::Problem;

/// The check that must pass before records are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Batch(BatchHeader),
    Epoch(LeaderEpoch),
    Passed,
}

/// The position of a partition in the source's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// The local log end offset once all accepted responses have been appended.
    end: Offset,
    /// The next offset to copy. It is above `end` if the source's log starts later.
    next: Offset,
    check: Check,
    /// Whether the local log is empty, or the source has continued it during this assignment.
    is_continued: bool,
}

/// The records of a response in format 2.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    pub(super) records: Bytes,
    /// Whether the source stores some of them in an older format, which has no epochs.
    pub(super) is_converted: bool,
    pub(super) is_compacted: bool,
    /// Whether compaction has removed all batches from the fetch offset to the high watermark.
    pub(super) is_exhausted: bool,
}

/// A response that continues the local log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Accepted {
    /// Complete batches. It can be empty even if the log end offset advances.
    pub(super) records: Bytes,
    /// The log end offset before and after the append.
    pub(super) offsets: Range<Offset>,
    /// The number of leading offsets that the source has deleted.
    pub(super) skipped: i64,
    /// Whether compaction has removed some of the records.
    pub(super) has_gap: bool,
    /// The offset below which a Barnabas source has removed tombstones or markers. It is at most the fetch offset only if
    /// the source rules out that any later ones were removed.
    pub(super) removal_offset: Option<Offset>,
    /// The source's log start offset and high watermark.
    pub(super) source: Range<Offset>,
}

impl Accepted {
    /// Keeps the first batches that together have at least `bytes_min` bytes, and returns the others if there are any.
    /// The checks of the whole response apply to the first part.
    pub(super) fn split_off(&mut self, bytes_min: usize) -> Option<Self> {
        if self.records.len() <= bytes_min {
            return None;
        }
        let mut bytes = 0;
        let last = headers(&self.records).map_while(Result::ok).find(|header| {
            bytes += header.size();
            bytes >= bytes_min
        });
        let end = Offset(last.filter(|_| bytes < self.records.len())?.next_offset());
        Some(Self {
            records: self.records.split_off(bytes),
            offsets: end..std::mem::replace(&mut self.offsets.end, end),
            skipped: 0,
            has_gap: false,
            removal_offset: None,
            source: self.source.clone(),
        })
    }
}

impl Position {
    /// Creates the position of a log that ends at `end`, with its last batch and epoch as far as they are available.
    pub(super) fn new(end: Offset, last: Option<BatchHeader>, epoch: Option<LeaderEpoch>) -> Self {
        let check = match last {
            // The mirror writes such a batch itself to skip offsets.
            Some(last) if last.records_count == 0 && !last.has_producer_id() => Check::Passed,
            Some(last) => Check::Batch(last),
            None => epoch.map_or(Check::Passed, Check::Epoch),
        };
        Self { end, next: end, check, is_continued: last.is_none() && epoch.is_none() }
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// Returns the epoch whose end offset [`Self::validate_epoch`] needs before records are accepted.
    pub(super) fn unvalidated_epoch(&self) -> Option<LeaderEpoch> {
        if let Check::Epoch(epoch) = self.check { Some(epoch) } else { None }
    }

    /// Handles the result of OffsetForLeaderEpoch. It is negative for a log in an older format, which has no epochs.
    pub(super) fn validate_epoch(&mut self, epoch: i32, end_offset: i64) -> Result<(), Problem> {
        let Check::Epoch(ours) = self.check else { return Ok(()) };
        if (0..ours.0).contains(&epoch) || (0..self.end.0).contains(&end_offset) {
            return Err(self.diverged(end_offset.min(self.end.0 - 1)));
        }
        self.check = Check::Passed;
        Ok(())
    }

    /// Returns the partition of the next request, without its index and the current leader epoch.
    pub(super) fn request(&self, max_bytes: i32) -> FetchPartition {
        let (offset, partition_max_bytes) = match self.check {
            // The batch may be larger in an older format.
            Check::Batch(last) => {
                (self.end - 1, i32::try_from(2 * last.size()).unwrap_or(i32::MAX))
            }
            Check::Epoch(_) | Check::Passed => (self.next, max_bytes),
        };
        FetchPartition { fetch_offset: offset.0, partition_max_bytes, ..Default::default() }
    }

    /// Handles a response without an error code. Returns `None` while the logs have not been compared.
    pub(super) fn advance(
        &mut self,
        data: &PartitionData,
        fetched: Fetched,
    ) -> Result<Option<Accepted>, Problem> {
        let source = Offset(data.log_start_offset.max(0))..Offset(data.high_watermark);
        if source.end < self.end {
            // The high watermark of a new leader can be behind for a moment.
            return Err(Problem::Retriable(format!(
                "the source's high watermark {} is below the local log end offset {}",
                source.end, self.end
            )));
        }
        let removal_offset = Offset::from_wire(data.barnabas_removal_offset);
        let ours = match self.check {
            Check::Batch(ours) => ours,
            Check::Epoch(_) => return Ok(None),
            Check::Passed => return self.accept(fetched, source, removal_offset).map(Some),
        };
        let check_epoch = Check::Epoch(LeaderEpoch(ours.partition_leader_epoch));
        let mut records = Bytes::new();
        self.check = match headers(&fetched.records).next().transpose()? {
            Some(theirs) if is_same_batch(&ours, &theirs, fetched.is_converted) => {
                records = fetched.records.slice(theirs.size()..);
                Check::Passed
            }
            Some(theirs) if theirs.base_offset >= self.end.0 => check_epoch,
            // In the older formats, compaction also changes the offset range of a batch.
            Some(_) if fetched.is_converted && fetched.is_compacted => check_epoch,
            Some(_) => return Err(self.diverged(ours.base_offset)),
            None if fetched.is_exhausted || fetched.is_compacted && source.end == self.end => {
                check_epoch
            }
            None => self.check,
        };
        // With more to copy, only an append shows whether the partition makes progress.
        let is_complete = self.check == Check::Passed && source.end == self.end;
        let is_accepted = is_complete || headers(&records).next().is_some();
        is_accepted
            .then(|| self.accept(Fetched { records, ..Fetched::default() }, source, removal_offset))
            .transpose()
    }

    fn accept(
        &mut self,
        fetched: Fetched,
        source: Range<Offset>,
        removal_offset: Option<Offset>,
    ) -> Result<Accepted, Problem> {
        let mut records = fetched.records;
        let from = self.end;
        let mut first = self.next;
        let mut bytes = 0;
        let mut has_gap = false;
        for header in headers(&records) {
            let header = header?;
            let base = Offset(header.base_offset);
            if header.next_offset() <= base.0 {
                return Err(Problem::Retriable(format!(
                    "the source's batch at offset {base} has invalid offsets"
                )));
            }
            if base < self.end {
                return Err(self.diverged(base.0));
            }
            has_gap |= base > self.next || lacks_records(&header);
            first = first.min(base);
            bytes += header.size();
            self.end = Offset(header.next_offset());
            self.next = self.end;
        }
        if fetched.is_exhausted && source.end > self.next {
            self.next = source.end;
            has_gap = true;
        }
        if source.end == self.next {
            // No batch will arrive for an empty log.
            self.end = self.next;
        }
        records.truncate(bytes);
        self.is_continued = true;
        let skipped = first.min(self.end) - from;
        Ok(Accepted { records, offsets: from..self.end, skipped, has_gap, removal_offset, source })
    }

    /// Handles `OFFSET_OUT_OF_RANGE` from a source whose log has the offsets `source`.
    ///
    /// If that log starts after the local one ends, the two cannot be compared, and following its start offset deletes
    /// all local records. Without a topic ID, only an uninterrupted copy shows that it is still the same topic.
    pub(super) fn out_of_range(
        &mut self,
        source: Range<Offset>,
        has_topic_id: bool,
    ) -> Result<(), Problem> {
        self.check = match self.check {
            _ if source.end < self.end => return Err(self.diverged(source.end.0)),
            _ if source.start > self.next && (has_topic_id || self.is_continued) => Check::Passed,
            _ if source.start > self.next => {
                return Err(Problem::Diverged(format!(
                    "the source starts at offset {}, after the local log end offset {}, and has no topic IDs that would show whether it was recreated",
                    source.start, self.end
                )));
            }
            Check::Batch(last) if source.start == self.end => {
                Check::Epoch(LeaderEpoch(last.partition_leader_epoch))
            }
            Check::Batch(_) | Check::Epoch(_) | Check::Passed => {
                return Err(Problem::Retriable(format!(
                    "the source cannot read offset {}, although its log has the offsets {} to {}",
                    self.next, source.start, source.end
                )));
            }
        };
        self.next = self.next.max(source.start);
        Ok(())
    }

    fn diverged(&self, offset: i64) -> Problem {
        Problem::Diverged(format!(
            "the source was truncated or recreated: it has diverged at or before offset {offset} from the local log, which ends at offset {}",
            self.end
        ))
    }
}

/// Returns the headers of the complete batches. A response may end in a partial one.
fn headers(records: &Bytes) -> impl Iterator<Item = Result<BatchHeader, Problem>> {
    split_batches(records.clone()).map_while(|batch| match batch {
        Ok(batch) => Some(Ok(*batch.header())),
        Err(SplitError::Torn { .. }) => None,
        Err(error) => {
            Some(Err(Problem::Retriable(format!("the source's response is corrupt: {error}"))))
        }
    })
}

fn lacks_records(batch: &BatchHeader) -> bool {
    batch.records_count <= batch.last_offset_delta
}

/// Returns whether two batches are equal, apart from the changes that compaction makes.
fn is_same_batch(ours: &BatchHeader, theirs: &BatchHeader, is_converted: bool) -> bool {
    let identity = |it: &BatchHeader| (it.last_offset(), it.producer_id, it.base_sequence);
    let is_cleaned = |it: &BatchHeader| lacks_records(it) || it.attributes.has_delete_horizon();
    let has_epoch = !is_converted && theirs.partition_leader_epoch >= 0;
    identity(ours) == identity(theirs)
        && (!has_epoch || ours.partition_leader_epoch == theirs.partition_leader_epoch)
        && (ours.crc == theirs.crc || is_cleaned(ours) || is_cleaned(theirs))
}
