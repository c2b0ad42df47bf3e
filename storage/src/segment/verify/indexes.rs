//! Verifies the three indexes of a segment by rebuilding their entries from the batches.
//!
//! The files cannot be compared byte for byte, because `index.interval.bytes` may have changed. Instead, each batch
//! yields the entries that an index could have for it, and the entries of a file must be a subsequence of these. Only
//! the first wrong entry of a file is reported, because the remedy replaces the whole file.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchHeader, BatchView};
use protocol_codec::{Offset, ProducerId};
use storage_types::AbortedTxn;

use crate::files::names::{OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, path};
use crate::fs::Fs;
use crate::segment::NO_TIMESTAMP;
use crate::segment::index::offset::OffsetEntry;
use crate::segment::index::time::TimeEntry;
use crate::segment::index::{IndexEntry, IndexFile};
use crate::segment::reader::BatchAt;

/// How far the index files of a segment may differ from a rebuilt index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexState {
    /// The segment is sealed, and its indexes are durable.
    Sealed,
    /// The segment was active at a clean shutdown. Its offset and time indexes may be missing or preallocated.
    Closed,
    /// The segment is being written, or was at a crash. Its indexes may also be behind or ahead of the batches.
    Open,
}

/// The first problem of an index file.
#[derive(Debug)]
pub(crate) struct IndexFinding {
    pub(crate) file: PathBuf,
    pub(crate) position: Option<u64>,
    pub(crate) reason: String,
}

/// The transactions that are open at the current batch of a log.
#[derive(Debug)]
pub(crate) struct OpenTransactions {
    first_offsets: HashMap<ProducerId, Offset>,
    /// Records before this offset may have been deleted or compacted, so a transaction may have started unseen.
    unknown_before: Offset,
}

impl OpenTransactions {
    /// Returns the state of a log that has all records from `offset` on, which is `Offset::MAX` if it is compacted.
    pub(crate) fn complete_from(offset: Offset) -> Self {
        Self { first_offsets: HashMap::new(), unknown_before: offset }
    }

    /// Returns whether a transaction may have started at offset `indexed`, if the batches suggest offset `seen`.
    fn may_start_at(&self, indexed: Offset, seen: Offset) -> bool {
        indexed == seen || indexed < seen.min(self.unknown_before)
    }
}

/// One index file, and the number of its leading entries that the batches have confirmed.
struct Comparison<E> {
    file: PathBuf,
    entries: Vec<E>,
    matched: usize,
    problem: Option<(Option<u64>, String)>,
}

impl<E: IndexEntry> Comparison<E> {
    fn open(fs: &dyn Fs, file: PathBuf, is_required: bool, is_complete: bool) -> Self {
        let mut entries = Vec::new();
        let problem = match IndexFile::<E>::read(fs, &file) {
            Ok(index) => {
                let problem = index.check_size().err().filter(|_| is_complete);
                entries = index.entries;
                entries.truncate(if is_complete { usize::MAX } else { index.used });
                problem.map(|(position, reason)| (Some(position), reason))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                is_required.then(|| (None, "it is missing".to_owned()))
            }
            Err(error) => Some((None, format!("the file cannot be read: {error}"))),
        };
        Self { file, entries, matched: 0, problem }
    }

    fn next(&self) -> Option<E> {
        self.entries.get(self.matched).copied()
    }

    /// Records a problem at the next entry, unless there is an earlier one.
    fn fail(&mut self, reason: String) {
        self.problem.get_or_insert((Some((self.matched * E::BYTES) as u64), reason));
    }

    fn into_finding(self) -> Option<IndexFinding> {
        let (position, reason) = self.problem?;
        Some(IndexFinding { file: self.file, position, reason })
    }
}

/// Compares the indexes of one segment with its batches.
pub(crate) struct IndexVerifier<'a> {
    base_offset: Offset,
    state: IndexState,
    offsets: Comparison<OffsetEntry>,
    times: Comparison<TimeEntry>,
    aborted: Comparison<AbortedTxn>,
    open: &'a mut OpenTransactions,
    next_offset: Offset,
    max_timestamp: i64,
    /// A batch starts at the position of the next offset entry. Older Kafka versions wrote one entry for several
    /// batches that were appended together, with the position of the first and the offset of the last.
    is_position_valid: bool,
}

impl<'a> IndexVerifier<'a> {
    /// Reads the index files of the segment at `base_offset` in `dir`.
    pub(crate) fn open(
        fs: &dyn Fs,
        dir: &Path,
        base_offset: Offset,
        state: IndexState,
        open: &'a mut OpenTransactions,
    ) -> Self {
        let file = |suffix| path(dir, base_offset, suffix);
        let is_sealed = state == IndexState::Sealed;
        Self {
            base_offset,
            state,
            offsets: Comparison::open(fs, file(OFFSET_INDEX_SUFFIX), is_sealed, is_sealed),
            times: Comparison::open(fs, file(TIME_INDEX_SUFFIX), is_sealed, is_sealed),
            aborted: Comparison::open(fs, file(TXN_INDEX_SUFFIX), false, state != IndexState::Open),
            open,
            next_offset: base_offset,
            max_timestamp: NO_TIMESTAMP,
            is_position_valid: false,
        }
    }

    /// Confirms the entries for the next batch.
    pub(crate) fn visit(&mut self, batch: &BatchAt, view: &BatchView<'_>) {
        let header = &batch.header;
        let offsets = Offset(header.base_offset)..=Offset(header.last_offset());
        if *offsets.start() != self.next_offset {
            self.open.unknown_before = Offset::MAX;
        }
        self.next_offset = Offset(header.next_offset());
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        if let Some(entry) = self.offsets.next() {
            self.is_position_valid |= u64::from(entry.position) == batch.position;
            if self.is_position_valid && self.absolute(entry.relative_offset) == *offsets.end() {
                self.offsets.matched += 1;
                self.is_position_valid = false;
            }
        }
        if let Some(entry) = self.times.next()
            && entry.timestamp == header.max_timestamp
            && entry.timestamp == self.max_timestamp
            && offsets.contains(&self.absolute(entry.relative_offset))
        {
            self.times.matched += 1;
        }
        if header.attributes.is_control() {
            // Other control records belong to Kafka's metadata log.
            if let Ok(marker) = EndTransactionMarker::from_batch(view) {
                self.visit_marker(header, marker.committed);
            }
        } else if header.attributes.is_transactional() {
            self.open
                .first_offsets
                .entry(ProducerId(header.producer_id))
                .or_insert(*offsets.start());
        }
    }

    /// `read_committed` consumers filter by the transaction index, so unlike the others it must not lack an entry.
    fn visit_marker(&mut self, header: &BatchHeader, is_commit: bool) {
        let producer_id = ProducerId(header.producer_id);
        let offset = Offset(header.base_offset);
        let open = &mut *self.open;
        let first = open.first_offsets.remove(&producer_id);
        if is_commit {
            return;
        }
        let Some(entry) = self.aborted.next().filter(|entry| entry.last_offset == offset) else {
            // An aborted transaction without records has no entry.
            if first.is_some()
                && self.state != IndexState::Open
                && open.unknown_before < Offset::MAX
            {
                self.aborted
                    .fail(format!("the transaction aborted at offset {offset} has no entry"));
            }
            return;
        };
        let stable = open.first_offsets.values().min().copied().unwrap_or(offset + 1);
        if entry.producer_id == producer_id
            && entry.is_plausible(self.base_offset, None)
            && open.may_start_at(entry.first_offset, first.unwrap_or(offset))
            && open.may_start_at(entry.last_stable_offset, stable)
        {
            self.aborted.matched += 1;
        } else {
            self.aborted.fail(format!("an entry does not match the marker at offset {offset}"));
        }
    }

    /// Returns the findings, after all batches of the segment were visited.
    pub(crate) fn finish(mut self) -> Vec<IndexFinding> {
        let is_open = self.state == IndexState::Open;
        let end_offset = if is_open { self.next_offset } else { Offset::MAX };
        if let Some(OffsetEntry { relative_offset, position }) = self.offsets.next()
            && let offset = self.absolute(relative_offset)
            && offset < end_offset
        {
            self.offsets.fail(format!("no batch at position {position} ends at offset {offset}"));
        }
        if let Some(TimeEntry { timestamp, relative_offset }) = self.times.next()
            && let offset = self.absolute(relative_offset)
            && offset < end_offset
        {
            self.times.fail(format!("{timestamp} is not the largest timestamp at offset {offset}"));
        }
        if let Some(AbortedTxn { last_offset, .. }) = self.aborted.next().filter(|_| !is_open) {
            self.aborted.fail(format!("the log has no abort marker at offset {last_offset}"));
        }
        let findings =
            [self.offsets.into_finding(), self.times.into_finding(), self.aborted.into_finding()];
        findings.into_iter().flatten().collect()
    }

    fn absolute(&self, relative_offset: u32) -> Offset {
        Offset(self.base_offset.0.saturating_add(relative_offset.into()))
    }
}
