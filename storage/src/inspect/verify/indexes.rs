//! Verifies the offset index and the time index against the batches of their segment.
//!
//! Each index is read in step with the log. Only its first corruption is reported, because the remedy replaces the
//! whole file.

use std::io;
use std::path::PathBuf;

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;

use super::report::{Remedy, VerifyReport};
use crate::fs::Fs;
use crate::inspect::index_entries::{IndexFileEntry, IndexFileReader, IndexKind};

/// The irregularities that are acceptable in a segment's index.
#[derive(Clone, Copy, Debug)]
pub(super) struct IndexTolerance {
    /// The segment is active or about to be sealed, so its index may be missing or preallocated.
    pub(super) is_unsealed: bool,
    /// Entries may point past the end of the log, because it is growing or the shutdown was unclean.
    pub(super) may_be_ahead: bool,
}

/// The state of verifying one index file.
#[derive(Debug)]
pub(super) struct IndexCheck {
    path: PathBuf,
    reader: Option<IndexFileReader>,
    tolerance: IndexTolerance,
    next: Option<(u64, IndexFileEntry)>,
    rule: IndexRule,
    corruption: Option<(Option<u64>, String)>,
}

/// The validation state for each kind of index.
#[derive(Debug)]
enum IndexRule {
    Offsets {
        last: Option<(Offset, u32)>,
        /// The position and offset of an entry that covers several batches appended together, as older Kafka versions
        /// wrote them, until the last of these batches is seen.
        pending: Option<(u64, Offset)>,
    },
    Times {
        last: Option<(i64, Offset)>,
        max_timestamp: i64,
    },
}

impl IndexCheck {
    pub(super) fn offsets(
        fs: &dyn Fs,
        path: PathBuf,
        base: Offset,
        tolerance: IndexTolerance,
    ) -> Self {
        let rule = IndexRule::Offsets { last: None, pending: None };
        Self::open(fs, path, IndexKind::Offset, base, tolerance, rule)
    }

    pub(super) fn times(
        fs: &dyn Fs,
        path: PathBuf,
        base: Offset,
        tolerance: IndexTolerance,
    ) -> Self {
        let rule = IndexRule::Times { last: None, max_timestamp: -1 };
        Self::open(fs, path, IndexKind::Time, base, tolerance, rule)
    }

    fn open(
        fs: &dyn Fs,
        path: PathBuf,
        kind: IndexKind,
        base: Offset,
        tolerance: IndexTolerance,
        rule: IndexRule,
    ) -> Self {
        let mut check = Self { path, reader: None, tolerance, next: None, rule, corruption: None };
        match IndexFileReader::open(fs, &check.path, kind, base) {
            Ok(reader) => {
                let excess = reader.excess();
                if excess > 0 && !tolerance.is_unsealed {
                    let bytes = kind.bytes();
                    let message = format!("{excess} bytes follow the last {bytes}-byte entry");
                    check.corruption = Some((Some(reader.end() - excess), message));
                }
                check.reader = Some(reader);
                check.read_next();
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if !tolerance.is_unsealed {
                    check.corruption = Some((None, "it is missing".to_owned()));
                }
            }
            Err(error) => {
                check.corruption = Some((None, format!("the file cannot be read: {error}")))
            }
        }
        check
    }

    /// Checks the entries that refer to the next batch.
    pub(super) fn batch(&mut self, position: u64, header: &BatchHeader) {
        if let IndexRule::Times { max_timestamp, .. } = &mut self.rule {
            *max_timestamp = header.max_timestamp.max(*max_timestamp);
        }
        if let Err((at, message)) = self.resolve_pending(header) {
            self.fail(at, message);
        }
        while let Some((at, entry)) = self.next.filter(|_| self.corruption.is_none()) {
            if !is_due(entry, position, header) {
                return;
            }
            if self.is_padding(at, entry) {
                self.next = None;
                return;
            }
            match self.rule.check(at, entry, position, header) {
                Ok(()) => self.read_next(),
                Err(error) => self.fail(at, error.to_string()),
            }
        }
    }

    fn resolve_pending(&mut self, header: &BatchHeader) -> Result<(), (u64, String)> {
        let IndexRule::Offsets { pending, .. } = &mut self.rule else { return Ok(()) };
        let end = Offset(header.last_offset());
        match *pending {
            Some((_, offset)) if end < offset => Ok(()),
            Some((_, offset)) if end == offset => {
                *pending = None;
                Ok(())
            }
            Some((at, offset)) => {
                *pending = None;
                Err((
                    at,
                    format!(
                        "an entry has offset {offset}, which is not the last offset of any batch"
                    ),
                ))
            }
            None => Ok(()),
        }
    }

    /// Finishes at the end of the segment. Reports any corruption and returns whether the index is valid.
    pub(super) fn finish(mut self, report: &mut VerifyReport) -> bool {
        if let IndexRule::Offsets { pending: Some((at, offset)), .. } = self.rule
            && !self.tolerance.may_be_ahead
        {
            self.fail(
                at,
                format!("an entry has offset {offset}, which is not the last offset of any batch"),
            );
        }
        if let Some((at, entry)) = self.next
            && !(self.tolerance.may_be_ahead && self.tolerance.is_unsealed)
            && !self.is_padding(at, entry)
        {
            self.fail(at, "an entry points past the end of the segment".to_owned());
        }
        let Some((position, message)) = self.corruption else { return true };
        report.add_corruption(&self.path, position, Remedy::DeleteIndex, message);
        false
    }

    fn fail(&mut self, at: u64, message: String) {
        if self.corruption.is_none() {
            self.corruption = Some((Some(at), message));
        }
        self.next = None;
    }

    fn read_next(&mut self) {
        let Some(reader) = &mut self.reader else { return };
        match reader.next_entry() {
            Ok(next) => self.next = next,
            Err(error) => {
                self.next = None;
                self.corruption =
                    self.corruption.take().or(Some((None, format!("cannot be read: {error}"))));
            }
        }
    }

    /// Returns whether the rest of the file is preallocated space.
    fn is_padding(&mut self, at: u64, entry: IndexFileEntry) -> bool {
        let is_zero = matches!(
            entry,
            IndexFileEntry::Offset { position: 0, .. } | IndexFileEntry::Time { timestamp: 0, .. }
        );
        let reader = self.reader.as_mut().filter(|_| is_zero && self.tolerance.is_unsealed);
        reader.is_some_and(|reader| reader.is_padding_from(at).unwrap_or(false))
    }
}

/// Returns whether the entry refers to this batch or an earlier one.
fn is_due(entry: IndexFileEntry, position: u64, header: &BatchHeader) -> bool {
    match entry {
        IndexFileEntry::Offset { position: at, .. } => u64::from(at) <= position,
        IndexFileEntry::Time { offset, .. } => offset <= Offset(header.last_offset()),
        IndexFileEntry::Txn { .. } => false,
    }
}

/// An index entry that contradicts the log or the previous entry.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("entries are not increasing: offset {offset}, position {position}")]
    OffsetOrder { offset: Offset, position: u32 },
    #[error("an entry points to position {0}, where no batch starts")]
    NoBatchAtPosition(u32),
    #[error("an entry has offset {offset}, but its batch ends at offset {end}")]
    WrongOffset { offset: Offset, end: Offset },
    #[error("entries are not increasing: timestamp {timestamp}, offset {offset}")]
    TimeOrder { timestamp: i64, offset: Offset },
    #[error("an entry has offset {0}, which is in no batch")]
    NoBatchAtOffset(Offset),
    #[error(
        "an entry has timestamp {timestamp} at offset {offset}, but the largest timestamp up to \
         that offset is {max}"
    )]
    WrongTimestamp { timestamp: i64, offset: Offset, max: i64 },
}

impl IndexRule {
    fn check(
        &mut self,
        at: u64,
        entry: IndexFileEntry,
        batch_position: u64,
        header: &BatchHeader,
    ) -> Result<(), EntryError> {
        match (self, entry) {
            (Self::Offsets { last, pending }, IndexFileEntry::Offset { offset, position }) => {
                if last.is_some_and(|(o, p)| offset <= o || position <= p) {
                    return Err(EntryError::OffsetOrder { offset, position });
                }
                *last = Some((offset, position));
                if u64::from(position) != batch_position {
                    return Err(EntryError::NoBatchAtPosition(position));
                }
                let end = Offset(header.last_offset());
                if offset > end {
                    *pending = Some((at, offset));
                } else if offset < end {
                    return Err(EntryError::WrongOffset { offset, end });
                }
            }
            (Self::Times { last, max_timestamp }, IndexFileEntry::Time { timestamp, offset }) => {
                if last.is_some_and(|(t, o)| timestamp <= t || offset < o) {
                    return Err(EntryError::TimeOrder { timestamp, offset });
                }
                *last = Some((timestamp, offset));
                if offset < Offset(header.base_offset) {
                    return Err(EntryError::NoBatchAtOffset(offset));
                }
                if timestamp != *max_timestamp || timestamp != header.max_timestamp {
                    return Err(EntryError::WrongTimestamp {
                        timestamp,
                        offset,
                        max: *max_timestamp,
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }
}
