//! Writes the files of a log's copy. A full disk only ends this copy. Any other failed write takes the destination
//! offline, like a failed append, and so does a failed fsync of a directory.

use std::collections::HashMap;
use std::io;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::{Offset, Uuid};

use super::{CHUNK_BYTES, CopyError};
use crate::data_dirs::log_dir::is_transient;
use crate::files::names::SEGMENT_SUFFIXES;
use crate::files::partition_metadata::PARTITION_METADATA_FILE;
use crate::files::sealed_checksums::{FileChecksum, checksum_file};
use crate::files::{if_exists, names, partition_metadata};
use crate::fs::{
    File, Fs, OpenMode, ensure_len, is_out_of_space, read_exact_at, remove_if_exists, write_all_at,
    write_whole,
};
use crate::partition_dir::location::LogContext;
use crate::segment::SegmentError;

/// The directory `<topic>-<partition>.<id>-future`.
#[derive(Debug)]
pub(crate) struct FutureDir {
    context: Arc<LogContext>,
    path: PathBuf,
    buffer: Vec<u8>,
    /// Files were created or removed since the last fsync of the directory.
    has_unsynced_names: bool,
    /// The files that [`FutureDir::mirror`] has copied, by name.
    mirrored: HashMap<String, FileChecksum>,
    /// The contents that [`FutureDir::write_small`] has written, by name.
    written: HashMap<&'static str, Vec<u8>>,
}

impl FutureDir {
    /// Durably creates the directory with only its `partition.metadata`.
    pub(crate) fn create(
        context: &Arc<LogContext>,
        path: &Path,
        topic_id: Uuid,
    ) -> Result<Self, CopyError> {
        let mut future = Self {
            context: Arc::clone(context),
            path: path.to_owned(),
            buffer: Vec::new(),
            has_unsynced_names: true,
            mirrored: HashMap::new(),
            written: HashMap::new(),
        };
        let fs = &*context.fs;
        for entry in future.check(path, fs.list(path))? {
            future.remove(&path.join(entry.name))?;
        }
        let metadata = partition_metadata::encode(topic_id).into_bytes();
        future.write_small(PARTITION_METADATA_FILE, metadata)?;
        future.sync_dir(context.dir.path())?;
        Ok(future)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn check<T>(&self, path: &Path, result: io::Result<T>) -> Result<T, CopyError> {
        result.map_err(|source| {
            // A missing file means that an operator has deleted the copy, which is not a disk failure.
            if !is_transient(&source) && source.kind() != io::ErrorKind::NotFound {
                let reason = format!("cannot write {}: {source}", path.display());
                self.context.dir.take_offline(&reason);
            }
            CopyError::Write { path: path.to_owned(), source }
        })
    }

    /// Opens a file of the copy. With `is_new`, the file is created, or emptied if it exists.
    pub(crate) fn open(&mut self, path: &Path, is_new: bool) -> Result<Arc<dyn File>, CopyError> {
        let mode = if is_new { OpenMode::Create } else { OpenMode::ReadWrite };
        let opened = self.context.open_files.with_descriptor(|| self.context.fs.open(path, mode));
        let file = self.check(path, opened)?;
        if is_new {
            self.has_unsynced_names = true;
            self.check(path, ensure_len(&*file, 0))?;
        }
        Ok(file)
    }

    /// Writes `bytes` bytes, which `read` provides, to `file` at `position`.
    pub(crate) fn write(
        &mut self,
        file: &dyn File,
        path: &Path,
        position: u64,
        bytes: u64,
        read: impl FnOnce(&mut [u8]) -> Result<(), SegmentError>,
    ) -> Result<(), CopyError> {
        self.buffer.resize(bytes as usize, 0);
        read(&mut self.buffer)?;
        self.check(path, write_all_at(file, &mut [IoSlice::new(&self.buffer)], position))?;
        // Otherwise the fsyncs of other logs on this disk would wait for a whole segment.
        self.check(path, file.write_back())
    }

    pub(crate) fn sync_file(&self, file: &dyn File, path: &Path) -> Result<(), CopyError> {
        self.check(path, file.sync_data())
    }

    /// Durably writes a small file, unless it has these contents already.
    pub(crate) fn write_small(
        &mut self,
        name: &'static str,
        contents: Vec<u8>,
    ) -> Result<(), CopyError> {
        if self.written.get(name) != Some(&contents) {
            let path = self.path.join(name);
            let file = self.open(&path, true)?;
            self.check(&path, write_whole(&*file, &contents))?;
            self.sync_file(&*file, &path)?;
            self.written.insert(name, contents);
        }
        Ok(())
    }

    /// Durably copies the file `source`, if it exists.
    pub(crate) fn copy_file(&mut self, fs: &dyn Fs, source: &Path) -> Result<(), CopyError> {
        let failed = |error| SegmentError::Io { path: source.to_owned(), source: error };
        let original = if_exists(fs.open(source, OpenMode::Read)).map_err(failed)?;
        let Some(original) = original else { return Ok(()) };
        let len = original.len().map_err(failed)?;
        let path = self.path.join(source.file_name().unwrap_or_default());
        let file = self.open(&path, true)?;
        for position in (0..len).step_by(CHUNK_BYTES as usize) {
            self.write(&*file, &path, position, (len - position).min(CHUNK_BYTES), |buffer| {
                read_exact_at(&*original, buffer, position).map_err(failed)
            })?;
        }
        self.sync_file(&*file, &path)
    }

    /// Copies those of the files `names` in `dir` that have changed since the last call, and deletes the copies of
    /// files that are no longer listed.
    pub(crate) fn mirror(
        &mut self,
        fs: &dyn Fs,
        dir: &Path,
        names: Vec<String>,
    ) -> Result<(), CopyError> {
        let mut current = HashMap::new();
        for name in names {
            let source = dir.join(&name);
            let failed = |error| SegmentError::Io { path: source.clone(), source: error };
            let checksum = if_exists(checksum_file(fs, &source)).map_err(failed)?;
            let Some(checksum) = checksum else { continue };
            if self.mirrored.get(&name) != Some(&checksum) {
                // An interrupted copy must be repeated, so no checksum may match it.
                let interrupted = FileChecksum { bytes: u64::MAX, crc: 0 };
                self.mirrored.insert(name.clone(), interrupted);
                self.copy_file(fs, &source)?;
                self.mirrored.insert(name.clone(), checksum);
            }
            current.insert(name, checksum);
        }
        for name in std::mem::replace(&mut self.mirrored, current).into_keys() {
            if !self.mirrored.contains_key(&name) {
                self.remove(&self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Only the retention of records without timestamps uses this time, so a failure is not fatal.
    pub(crate) fn copy_modification_time(&self, fs: &dyn Fs, source: &Path, copy: &Path) {
        let modified_ms = fs.metadata(source).map(|metadata| metadata.modified_ms);
        if let Err(error) = modified_ms.and_then(|ms| self.context.fs.set_modified(copy, ms)) {
            tracing::debug!(path = %copy.display(), %error, "Failed to copy a modification time");
        }
    }

    pub(crate) fn remove_segment(&mut self, base_offset: Offset) -> Result<(), CopyError> {
        let paths = SEGMENT_SUFFIXES.map(|suffix| names::path(&self.path, base_offset, suffix));
        paths.iter().try_for_each(|path| self.remove(path))
    }

    fn remove(&mut self, path: &Path) -> Result<(), CopyError> {
        self.has_unsynced_names = true;
        self.check(path, remove_if_exists(&*self.context.fs, path))
    }

    /// Makes the creation and removal of files durable.
    pub(crate) fn sync_names(&mut self) -> Result<(), CopyError> {
        if self.has_unsynced_names {
            self.sync_dir(&self.path)?;
            self.has_unsynced_names = false;
        }
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> Result<(), CopyError> {
        let synced = self.context.open_files.with_descriptor(|| self.context.fs.sync_dir(path));
        // The next copy uses the same directories, and a repeated fsync can succeed without writing anything.
        if let Err(error) = &synced
            && is_out_of_space(error)
        {
            self.context.dir.take_offline(&format!("cannot sync {}: {error}", path.display()));
        }
        self.check(path, synced)
    }
}
