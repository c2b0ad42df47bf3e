//! Segment files that are opened on demand; see [`crate::segment::open_files`].
//!
//! Files are opened by name, so a segment must not open any once its names can belong to other files.
//! [`SegmentFiles::retire`] precedes every rename or removal, and `open` checks the flag after opening the file.
//! Handles that are already open stay valid.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::{Offset, TopicPartition};

use super::open_files::{Handle, OpenFile, OpenFiles};
use crate::data_dirs::log_dir::LogDir;
use crate::files::names;
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{File, Fs, OpenMode};

/// State shared by the segments of a log.
#[derive(Debug)]
pub(crate) struct SegmentDir {
    path: Arc<Path>,
    fs: Arc<dyn Fs>,
    log_dir: Arc<LogDir>,
    open_files: OpenFiles,
}

/// The location of one segment's files.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    dir: Arc<SegmentDir>,
    base_offset: Offset,
    retired: AtomicBool,
}

/// A read-only file of a sealed segment that is opened on demand.
#[derive(Debug)]
pub(crate) struct LazyFile {
    files: Arc<SegmentFiles>,
    suffix: &'static str,
    handle: Handle,
}

impl SegmentDir {
    pub(crate) fn new(
        fs: &Arc<dyn Fs>,
        log_dir: &Arc<LogDir>,
        open_files: &OpenFiles,
        path: &Arc<Path>,
    ) -> Arc<Self> {
        Arc::new(Self {
            path: Arc::clone(path),
            fs: Arc::clone(fs),
            log_dir: Arc::clone(log_dir),
            open_files: open_files.clone(),
        })
    }

    /// Returns the partition directory.
    pub(crate) fn path(&self) -> &Arc<Path> {
        &self.path
    }
}

impl SegmentFiles {
    pub(super) fn new(dir: Arc<SegmentDir>, base_offset: Offset) -> Arc<Self> {
        Arc::new(Self { dir, base_offset, retired: AtomicBool::new(false) })
    }

    /// Queues the log for an inspection.
    pub(super) fn report_suspect(&self) {
        let name = self.dir.path.file_name().and_then(|name| name.to_str());
        if let Some(partition) = name.and_then(TopicPartition::from_dir_name) {
            self.dir.log_dir.report_suspect(partition);
        }
    }

    /// See [`LogDir::ticks`].
    #[inline]
    pub(super) fn ticks(&self) -> u32 {
        self.dir.log_dir.ticks()
    }

    pub(super) fn path(&self, suffix: &str) -> PathBuf {
        names::path(&self.dir.path, self.base_offset, suffix)
    }

    /// Makes all later attempts to open a file fail.
    pub(super) fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    /// Returns the file of `handle`, calling `open` if it is closed.
    pub(super) fn open(
        &self,
        handle: &Handle,
        open: &dyn Fn() -> io::Result<Arc<dyn File>>,
    ) -> io::Result<Arc<OpenFile>> {
        handle.get_or_open(&self.dir.open_files, &self.dir.log_dir, &|| {
            let file = open()?;
            if self.retired.load(Ordering::Acquire) {
                return Err(io::Error::new(
                    io::ErrorKind::StaleNetworkFileHandle,
                    "the segment was deleted",
                ));
            }
            Ok(file)
        })
    }
}

impl LazyFile {
    pub(super) fn new(files: &Arc<SegmentFiles>, suffix: &'static str) -> Self {
        Self { files: Arc::clone(files), suffix, handle: Handle::default() }
    }

    fn open(&self) -> io::Result<Arc<OpenFile>> {
        self.files.open(&self.handle, &|| {
            let path = self.files.path(self.suffix);
            run_blocking(Latency::Long, || self.files.dir.fs.open(&path, OpenMode::Read))
        })
    }
}

impl File for LazyFile {
    fn write_at(&self, _parts: &[IoSlice<'_>], _position: u64) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.open()?.read_at(buf, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.open()?.sync_data()
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn len(&self) -> io::Result<u64> {
        self.open()?.len()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
