//! A read-only file system view that shows a log directory as it will be after journal replay. Offline inspection
//! commands use it.
//!
//! Reads return exactly what startup would read after its replay. All modifications are rejected.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::{Offset, Uuid};

use super::creation::{CREATED_FILES, FIRST_SEGMENT_FILE};
use super::replay::{self, JournalReader, JournaledRange, ReplayPlan};
use super::{JOURNAL_FILE, JournalError};
use crate::TopicPartition;
use crate::files::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::files::{clean_shutdown, if_exists};
use crate::fs::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode, read_at_most, read_exact_at};

/// A view of a log directory after journal replay.
#[derive(Debug)]
pub struct ReplayView {
    /// The files, overlaid with the journal's bytes.
    pub fs: Arc<dyn Fs>,
    /// The durable end offsets recorded in the journal.
    pub(crate) durable_ends: HashMap<TopicPartition, Offset>,
    /// The segments that the replay would modify.
    pub(crate) incomplete: Vec<PathBuf>,
    /// The concrete type behind `fs`, if there is a journal to replay.
    restored: Option<Arc<ReplayedFs>>,
}

impl ReplayView {
    /// Returns a view of the unmodified files. This is also correct for a running broker, whose segments contain
    /// everything in the journal.
    pub fn unchanged(fs: &Arc<dyn Fs>) -> Self {
        let fs = Arc::clone(fs);
        Self { fs, durable_ends: HashMap::new(), incomplete: Vec::new(), restored: None }
    }

    /// Opens the segment at `path`, or returns `None` if the journal has no bytes for it.
    ///
    /// # Errors
    /// Fails if the segment cannot be opened.
    pub fn segment(&self, path: &Path) -> io::Result<Option<ReplayedFile>> {
        self.restored.as_ref().map_or(Ok(None), |restored| restored.segment(path))
    }

    /// Builds the view from the journal of `dir`. After a clean shutdown, or without a journal, it is unchanged.
    ///
    /// # Errors
    /// Fails if the journal is unreadable or corrupt.
    pub fn open(fs: &Arc<dyn Fs>, dir: &Path) -> Result<Self, JournalError> {
        let path = dir.join(JOURNAL_FILE);
        let failed = |source| JournalError::Io { path: path.clone(), source };
        if clean_shutdown::read(&**fs, dir).map_err(failed)?.is_some() {
            return Ok(Self::unchanged(fs));
        }
        let Some(header) = replay::read_header(&**fs, &path)?.filter(|header| header.is_open)
        else {
            return Ok(Self::unchanged(fs));
        };
        let replay = JournalReader::open(&**fs, dir, &path)?;
        let frames = replay.live_frames(header.generation)?;
        let ReplayPlan { created, segments, ends, .. } = replay.plan(&frames, header.bytes_from)?;
        let durable_ends = ends.into_iter().map(|(_, note)| {
            (TopicPartition::new(note.topic, note.key.partition), note.durable_end)
        });
        let restored = ReplayedFs {
            inner: Arc::clone(fs),
            journal: Arc::clone(replay.file()),
            dir: dir.to_owned(),
            created,
            segments: segments.into_iter().map(|(path, pieces)| (path, pieces.into())).collect(),
        };
        let mut incomplete = Vec::new();
        for segment in restored.segments.keys() {
            let failed = |source| JournalError::Io { path: segment.clone(), source };
            if restored.lacks(segment).map_err(failed)? {
                incomplete.push(segment.clone());
            }
        }
        incomplete.sort_unstable();
        let restored = Arc::new(restored);
        let fs = Arc::clone(&restored) as Arc<dyn Fs>;
        let durable_ends = durable_ends.collect();
        Ok(Self { fs, durable_ends, incomplete, restored: Some(restored) })
    }
}

/// A file system overlaid with the journal's bytes.
#[derive(Debug)]
struct ReplayedFs {
    inner: Arc<dyn Fs>,
    journal: Arc<dyn File>,
    dir: PathBuf,
    /// The partition directories whose files the replay would create, with their topic IDs.
    created: BTreeMap<PathBuf, Uuid>,
    segments: HashMap<PathBuf, Arc<[JournaledRange]>>,
}

impl ReplayedFs {
    /// Returns whether the segment exists and the replay would modify it.
    fn lacks(&self, segment: &Path) -> io::Result<bool> {
        match self.segment(segment) {
            Ok(Some(file)) => file.lacks(0..u64::MAX),
            Ok(None) => Ok(false),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn segment(&self, path: &Path) -> io::Result<Option<ReplayedFile>> {
        let Some(pieces) = self.segments.get(path) else { return Ok(None) };
        let inner = self.open_created(path)?;
        let journal = Arc::clone(&self.journal);
        let pieces = Arc::clone(pieces);
        Ok(Some(ReplayedFile { inner, journal, pieces }))
    }

    /// Returns the topic ID of the new log that has the file `path`, if that has one of the `names`.
    fn creator(&self, path: &Path, names: &[&str]) -> Option<Uuid> {
        let topic_id = self.created.get(path.parent()?)?;
        names.iter().any(|name| path.ends_with(name)).then_some(*topic_id)
    }

    fn is_created(&self, path: &Path) -> bool {
        self.created.contains_key(path) || self.creator(path, &CREATED_FILES).is_some()
    }

    /// Opens a file as it is after the replay has created the files of new logs, and before it writes any records.
    fn open_created(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if let Some(topic_id) = self.creator(path, &[PARTITION_METADATA_FILE]) {
            return Ok(Arc::new(CreatedFile(partition_metadata::encode(topic_id).into_bytes())));
        }
        if self.creator(path, &[FIRST_SEGMENT_FILE]).is_some() && !self.inner.exists(path)? {
            return Ok(Arc::new(CreatedFile(Vec::new())));
        }
        self.inner.open(path, OpenMode::Read)
    }
}

/// Returns the largest end position of the ranges.
fn end_of(pieces: &[JournaledRange]) -> u64 {
    pieces.iter().map(JournaledRange::end).max().unwrap_or(0)
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Fs for ReplayedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            return read_only();
        }
        match self.segment(path)? {
            Some(file) => Ok(Arc::new(file)),
            None => self.open_created(path),
        }
    }

    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        read_only()
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_file(&self, _path: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_dir_all(&self, _path: &Path) -> io::Result<()> {
        read_only()
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        if self.created.contains_key(path) {
            entries.extend(if_exists(self.inner.list(path))?.unwrap_or_default());
            entries.extend(CREATED_FILES.map(|name| DirEntry { name: name.into(), is_dir: false }));
        } else {
            entries.extend(self.inner.list(path)?);
        }
        if path == self.dir {
            let names = self.created.keys().filter_map(|dir| dir.file_name()?.to_str());
            entries.extend(names.map(|name| DirEntry { name: name.into(), is_dir: true }));
        }
        entries.sort();
        entries.dedup();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.is_created(path) || self.inner.exists(path)?)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let metadata = match self.inner.metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_created(path) => {
                Metadata { len: 0, ..self.inner.metadata(&self.dir.join(JOURNAL_FILE))? }
            }
            found => found?,
        };
        let end = match self.creator(path, &[PARTITION_METADATA_FILE]) {
            Some(topic_id) => partition_metadata::encode(topic_id).len() as u64,
            None => self.segments.get(path).map_or(0, |pieces| end_of(pieces)),
        };
        Ok(Metadata { len: metadata.len.max(end), ..metadata })
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        read_only()
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.inner.space(path)
    }
}

/// The contents with which the replay creates a file.
#[derive(Debug)]
struct CreatedFile(Vec<u8>);

impl File for CreatedFile {
    fn write_at(&self, _parts: &[IoSlice<'_>], _position: u64) -> io::Result<usize> {
        read_only()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(position).ok().and_then(|position| self.0.get(position..));
        io::Read::read(&mut rest.unwrap_or_default(), buf)
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        read_only()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// A segment as it will be after the replay.
#[derive(Debug)]
pub struct ReplayedFile {
    inner: Arc<dyn File>,
    journal: Arc<dyn File>,
    pieces: Arc<[JournaledRange]>,
}

impl ReplayedFile {
    /// Returns whether the replay would modify this byte range of the segment.
    ///
    /// # Errors
    /// Fails if the segment or the journal cannot be read.
    pub fn lacks(&self, bytes: Range<u64>) -> io::Result<bool> {
        let mut wanted = Vec::new();
        let mut actual = Vec::new();
        for piece in self.pieces.iter() {
            let Some((from, size)) = piece.within(&bytes) else { continue };
            wanted.resize(size, 0);
            actual.resize(size, 0);
            read_exact_at(&*self.journal, &mut wanted, piece.at + (from - piece.position))?;
            let read = read_at_most(&*self.inner, &mut actual, from)?;
            if read < size || wanted != actual {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl JournaledRange {
    fn end(&self) -> u64 {
        self.position + self.bytes as u64
    }

    /// Returns the start and size of the intersection with `range`, if it is not empty.
    fn within(&self, range: &Range<u64>) -> Option<(u64, usize)> {
        let from = self.position.max(range.start);
        let to = self.end().min(range.end);
        (from < to).then(|| (from, (to - from) as usize))
    }
}

impl File for ReplayedFile {
    fn write_at(&self, _parts: &[IoSlice<'_>], _position: u64) -> io::Result<usize> {
        read_only()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.len()?.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = buf.len().min(left);
        let buf = &mut buf[..wanted];
        let read = read_at_most(&*self.inner, buf, position)?;
        // A gap between the end of the file and replayed bytes reads as zeros.
        buf[read..].fill(0);
        let range = position..position + wanted as u64;
        for piece in self.pieces.iter() {
            let Some((from, size)) = piece.within(&range) else { continue };
            let at = (from - position) as usize;
            debug_assert!(at + size <= wanted, "`within` clips the piece to the range");
            let into = buf.get_mut(at..at + size).unwrap_or_default();
            read_exact_at(&*self.journal, into, piece.at + (from - piece.position))?;
        }
        Ok(wanted)
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        read_only()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.inner.len()?.max(end_of(&self.pieces)))
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
