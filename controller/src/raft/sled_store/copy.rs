//! The file `copy`, a second copy of the snapshot, the entries and the hard state that does not depend on sled.
//!
//! Each write of the store appends one frame, and each new snapshot replaces the file. Only a startup reads it.
//!
//! ```text
//! frame := length u64, crc32c u32 of the body, body (length bytes)
//! body  := sequence u64, term u64, vote u64, commit u64, length u64, snapshot (length bytes), entry*
//! entry := index u64, term u64, length u64, content (length bytes)
//! ```
//!
//! A snapshot replaces the whole log, and an entry replaces those from its index on. Integers are little-endian.
//!
//! A full disk must not stop the store, so the copy then falls behind until it can be replaced. Its sequence number
//! shows that it is outdated.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::thread;

use bytes::{Buf, Bytes};
use raft::eraftpb::{Entry, HardState};

use super::files::{io, sync_dir};
use super::temporary::sync_data;
use super::{reserve, snapshot, store, values};
use crate::image::LogPosition;
use crate::raft::store::StoreError;

pub(super) const COPY: &str = "copy";
const REPLACEMENT: &str = "copy.tmp";
const FRAME_HEADER_SIZE: usize = 8 + 4;

/// One write of the store.
#[derive(Debug)]
pub(super) struct Frame<'a> {
    pub(super) sequence: u64,
    pub(super) hard_state: &'a HardState,
    pub(super) snapshot: Option<(LogPosition, &'a [u8])>,
    pub(super) entries: &'a [Entry],
}

impl Frame<'_> {
    fn encode(&self) -> Vec<u8> {
        let HardState { term, vote, commit, .. } = *self.hard_state;
        let snapshot = self.snapshot.map_or(&[][..], |(_, bytes)| bytes);
        let mut out = vec![0; FRAME_HEADER_SIZE];
        out.extend(values::bytes_of([self.sequence, term, vote, commit, snapshot.len() as u64]));
        out.extend_from_slice(snapshot);
        for entry in self.entries {
            let content = store::content(entry);
            out.extend(values::bytes_of([entry.index, entry.term, content.len() as u64]));
            out.extend_from_slice(content);
        }
        let (header, body) = out.split_at_mut(FRAME_HEADER_SIZE);
        header[..8].copy_from_slice(&(body.len() as u64).to_le_bytes());
        header[8..].copy_from_slice(&snapshot::checksum(body).to_le_bytes());
        out
    }
}

/// The state after the valid frames at the start of the file.
#[derive(Debug, Default)]
pub(super) struct CopyContents {
    /// The number of the last write, or 0 if there is none.
    pub(super) sequence: u64,
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<(LogPosition, Bytes)>,
    /// The entries after the snapshot.
    pub(super) entries: Vec<Entry>,
    /// Whether a torn or corrupt frame follows.
    pub(super) has_invalid_frame: bool,
}

impl CopyContents {
    /// Reads the copy of the store in `dir`. A missing file is empty.
    pub(super) fn read(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(COPY);
        let mut rest = match super::files::read(&path) {
            Ok(bytes) => Bytes::from(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => Bytes::new(),
            Err(error) => return Err(io("read", &path)(error)),
        };
        let mut contents = Self::default();
        while !rest.is_empty() && !contents.has_invalid_frame {
            contents.has_invalid_frame = contents.apply_frame(&mut rest).is_none();
        }
        Ok(contents)
    }

    /// Returns the position of the snapshot, or the start of the log if there is none.
    pub(super) fn start(&self) -> LogPosition {
        self.snapshot.as_ref().map(|(at, _)| *at).unwrap_or_default()
    }

    pub(super) fn last(&self) -> LogPosition {
        let position = |entry: &Entry| LogPosition { index: entry.index, term: entry.term };
        self.entries.last().map_or(self.start(), position)
    }

    fn apply_frame(&mut self, rest: &mut Bytes) -> Option<()> {
        let length = rest.try_get_u64_le().ok()?;
        let crc = rest.try_get_u32_le().ok()?;
        let mut body = take(rest, length).filter(|body| snapshot::checksum(body) == crc)?;
        let [sequence, term, vote, commit, length] = values::numbers(&take(&mut body, 5 * 8)?)?;
        if self.sequence != 0 && sequence.checked_sub(1) != Some(self.sequence) {
            return None;
        }
        if length > 0 {
            let bytes = take(&mut body, length)?;
            self.snapshot = Some((snapshot::check(&bytes).ok()?, bytes));
            self.entries.clear();
        }
        while !body.is_empty() {
            let [index, term, length] = values::numbers(&take(&mut body, 3 * 8)?)?;
            let content = take(&mut body, length)?;
            let Some(kept) = index.checked_sub(self.start().index + 1) else { continue };
            let kept = usize::try_from(kept).ok().filter(|kept| *kept <= self.entries.len())?;
            self.entries.truncate(kept);
            self.entries
                .push(store::entry_from_content(LogPosition { index, term }, content.to_vec()));
        }
        self.sequence = sequence;
        self.hard_state = HardState { term, vote, commit, ..HardState::default() };
        Some(())
    }
}

fn take(bytes: &mut Bytes, length: u64) -> Option<Bytes> {
    let length = usize::try_from(length).ok().filter(|length| *length <= bytes.len())?;
    Some(bytes.split_to(length))
}

/// Writes the copy.
#[derive(Debug)]
pub(super) struct CopyWriter {
    dir: PathBuf,
    /// `None` while the file is outdated.
    file: Option<File>,
    /// The position of the snapshot with which the file starts.
    start: LogPosition,
    /// The size of the last replacement for which the disk had no space.
    refused_bytes: u64,
}

impl CopyWriter {
    /// Returns a writer that ignores all frames until [`CopyWriter::replace`] is called.
    pub(super) fn outdated(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), file: None, start: LogPosition::default(), refused_bytes: 0 }
    }

    /// Continues a file that has all earlier writes and the snapshot at `start`, or creates an empty one.
    pub(super) fn resume(&mut self, start: LogPosition) -> Result<(), StoreError> {
        let file = File::options().append(true).create(true).open(self.dir.join(COPY));
        self.file = self.unless_full(file)?;
        self.start = start;
        Ok(())
    }

    /// Returns whether the file is up to date, and has nothing from before the snapshot at `start`.
    pub(super) fn starts_at(&self, start: LogPosition) -> bool {
        self.file.is_some() && self.start == start
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.file.is_none()
    }

    /// Returns whether the disk has space for a replacement that has grown since the last attempt.
    pub(super) fn has_space(&self) -> bool {
        reserve::can_spare(&self.dir, 2 * self.refused_bytes)
    }

    /// Appends a frame without an fsync.
    pub(super) fn append(&mut self, frame: &Frame<'_>) -> Result<(), StoreError> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        if let (Some((at, _)), 1) = (frame.snapshot, frame.sequence) {
            self.start = at;
        }
        self.file = self.unless_full(file.write_all(&frame.encode()).map(|()| file))?;
        Ok(())
    }

    /// Fsyncs the file while `sync_other` runs, so that a write waits for the disk only once.
    pub(super) fn sync_during(
        &mut self,
        sync_other: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let Some(file) = self.file.take() else { return sync_other() };
        let sync = || sync_data(&file);
        let (synced, other) = thread::scope(|scope| {
            let helper = thread::Builder::new().spawn_scoped(scope, sync);
            let other = sync_other();
            // Without another thread, the fsyncs run one after the other.
            let joined = helper.ok().and_then(|helper| helper.join().ok());
            (joined.unwrap_or_else(sync), other)
        });
        self.file = self.unless_full(synced.map(|()| file))?;
        other
    }

    /// Durably replaces the file with one frame that has the whole state. On a full disk, the old file stays.
    pub(super) fn replace(&mut self, frame: &Frame<'_>) -> Result<(), StoreError> {
        let replacement = self.dir.join(REPLACEMENT);
        let bytes = frame.encode();
        let written = File::create(&replacement).and_then(|mut file| {
            file.write_all(&bytes)?;
            sync_data(&file)?;
            fs::rename(&replacement, self.dir.join(COPY)).map(|()| file)
        });
        let Some(file) = self.unless_full(written)? else {
            // If this fails, the next startup removes the file.
            let _ = fs::remove_file(&replacement);
            self.refused_bytes = bytes.len() as u64;
            return Ok(());
        };
        self.file = Some(file);
        self.start = frame.snapshot.map(|(at, _)| at).unwrap_or_default();
        sync_dir(&self.dir)
    }

    fn unless_full<T>(&self, result: io::Result<T>) -> Result<Option<T>, StoreError> {
        let path = self.dir.join(COPY);
        match result {
            Err(error)
                if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                tracing::warn!(
                    path = %path.display(), %error,
                    "Cannot write the second copy of the metadata. It is written again when space is freed"
                );
                Ok(None)
            }
            result => result.map(Some).map_err(io("write", &path)),
        }
    }
}
