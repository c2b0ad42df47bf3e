//! Verifies the transaction index against the markers in the log.
//!
//! `read_committed` consumers filter by this index, so a missing entry exposes aborted records. For a transaction that
//! started before the log start offset, only the marker is visible.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::PathBuf;

use protocol_codec::records::BatchHeader;
use protocol_codec::{Offset, ProducerId};

use super::report::{Remedy, VerifyReport};
use crate::fs::Fs;
use crate::inspect::index_entries::{IndexFileEntry, IndexFileReader, IndexKind};

/// The first offsets of the transactions that are open at the current position, by producer ID.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    first_offsets: HashMap<ProducerId, Offset>,
    /// Producers with a marker seen so far. Their later transactions are fully visible.
    ended: HashSet<ProducerId>,
    /// Records before this offset may have been deleted or compacted, so unknown transactions may be open.
    missing_before: Offset,
}

impl OpenTransactions {
    /// Sets the offset at which the log starts.
    pub(super) fn set_log_start(&mut self, offset: Offset) {
        self.missing_before = self.missing_before.max(offset);
    }

    pub(super) fn note_gap(&mut self) {
        self.missing_before = Offset::MAX;
    }

    /// Returns whether the index value `found` is consistent with the value `seen` in the log.
    fn allow(found: Offset, seen: Option<Offset>, missing_before: Offset) -> bool {
        Some(found) == seen || found < missing_before && seen.is_none_or(|seen| found <= seen)
    }

    /// Returns the offset before which the start of this producer's transaction may be missing.
    fn missing_before_for(&self, producer_id: ProducerId) -> Offset {
        let has_gaps = self.missing_before == Offset::MAX;
        if self.ended.contains(&producer_id) && !has_gaps {
            Offset::ZERO
        } else {
            self.missing_before
        }
    }

    /// Processes a data batch.
    pub(super) fn batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() && !header.attributes.is_control() {
            self.first_offsets
                .entry(ProducerId(header.producer_id))
                .or_insert(Offset(header.base_offset));
        }
    }
}

/// The state of verifying one segment's `.txnindex`.
#[derive(Debug)]
pub(super) struct TxnCheck {
    path: PathBuf,
    reader: Option<IndexFileReader>,
    next: Option<(u64, IndexFileEntry)>,
    may_lag: bool,
    corruption: Option<(Option<u64>, String)>,
}

impl TxnCheck {
    /// `may_lag` means that the segment is still writable, so the index may be incomplete.
    pub(super) fn open(fs: &dyn Fs, path: PathBuf, base: Offset, may_lag: bool) -> Self {
        let mut check = Self { path, reader: None, next: None, may_lag, corruption: None };
        match IndexFileReader::open(fs, &check.path, IndexKind::Txn, base) {
            Ok(reader) => {
                let excess = reader.excess();
                if excess > 0 && !may_lag {
                    let description = format!("{excess} bytes follow the last entry");
                    check.corruption = Some((Some(reader.end() - excess), description));
                }
                check.reader = Some(reader);
                check.read_next();
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                check.corruption = Some((None, format!("the file cannot be read: {error}")))
            }
        }
        check
    }

    /// Processes the marker at `offset`, which ends a transaction of this producer.
    pub(super) fn marker(
        &mut self,
        offset: Offset,
        producer_id: ProducerId,
        committed: bool,
        open: &mut OpenTransactions,
    ) {
        let first = open.first_offsets.remove(&producer_id);
        let missing_before = open.missing_before_for(producer_id);
        open.ended.insert(producer_id);
        if committed || self.corruption.is_some() {
            return;
        }
        let entry = self.next.filter(
            |(_, txn)| matches!(txn, IndexFileEntry::Txn { last_offset, .. } if *last_offset == offset),
        );
        let Some((at, txn)) = entry else {
            // An aborted transaction without records has no entry.
            if first.is_some() && !self.may_lag && missing_before == Offset::ZERO {
                self.fail_here(format!("the transaction aborted at offset {offset} has no entry"));
            }
            return;
        };
        let stable = open.first_offsets.values().min().map_or(offset + 1, |other| *other);
        let is_first = |found| OpenTransactions::allow(found, first, missing_before);
        let is_stable = |found| OpenTransactions::allow(found, Some(stable), open.missing_before);
        match check(txn, producer_id, is_first, is_stable) {
            Ok(()) => self.read_next(),
            Err(error) => self.corruption = Some((Some(at), error.to_string())),
        }
    }

    /// Finishes at the end of the segment. Reports any corruption and returns whether the index is valid.
    pub(super) fn finish(mut self, report: &mut VerifyReport) -> bool {
        if let Some((at, IndexFileEntry::Txn { last_offset, .. })) = self.next
            && self.corruption.is_none()
            && !self.may_lag
        {
            let description = format!(
                "an entry has last offset {last_offset}, where the log has no abort marker"
            );
            self.corruption = Some((Some(at), description));
        }
        let Some((position, description)) = self.corruption else { return true };
        report.add_corruption(&self.path, position, Remedy::DeleteIndexes, description);
        false
    }

    fn fail_here(&mut self, description: String) {
        self.corruption = Some((self.next.map(|(at, _)| at), description));
    }

    fn read_next(&mut self) {
        let Some(reader) = &mut self.reader else { return };
        match reader.next_entry() {
            Ok(next) => self.next = next,
            Err(error) => {
                self.next = None;
                self.corruption = Some((None, format!("the file cannot be read: {error}")));
            }
        }
    }
}

/// A transaction index entry that contradicts the log.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("an entry has the unsupported version {0}")]
    Version(i16),
    #[error("an entry has producer {producer_id}, but its marker has producer {marker_producer}")]
    Producer { producer_id: ProducerId, marker_producer: ProducerId },
    #[error("an entry has the wrong first offset {0}")]
    FirstOffset(Offset),
    #[error("an entry has the wrong last stable offset {0}")]
    LastStableOffset(Offset),
}

/// Validates an entry. `is_first` and `is_stable` check its offsets against the log.
fn check(
    txn: IndexFileEntry,
    marker_producer: ProducerId,
    is_first: impl Fn(Offset) -> bool,
    is_stable: impl Fn(Offset) -> bool,
) -> Result<(), EntryError> {
    let IndexFileEntry::Txn { version, producer_id, first_offset, last_offset, last_stable_offset } =
        txn
    else {
        return Ok(());
    };
    if version != 0 {
        return Err(EntryError::Version(version));
    }
    if producer_id != marker_producer {
        return Err(EntryError::Producer { producer_id, marker_producer });
    }
    if first_offset > last_offset || !is_first(first_offset) {
        return Err(EntryError::FirstOffset(first_offset));
    }
    if last_stable_offset > last_offset + 1 || !is_stable(last_stable_offset) {
        return Err(EntryError::LastStableOffset(last_stable_offset));
    }
    Ok(())
}
