//! Segment files that are opened on demand; see [`crate::segment::open_files`].
//!
//! Files are opened by name, so a segment must not open any once its names can belong to other files.
//! [`SegmentFiles::retire`] precedes every rename or removal, and `open` checks for that after opening the file.
//! Files that are already open stay valid until the log directory revokes them.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use protocol_codec::{Offset, TopicPartition};

use super::open_files::{Handle, OpenFile, OpenFiles};
use crate::data_dirs::log_dir::LogDir;
use crate::delay::Delay;
use crate::files::names;
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{File, Fs, OpenMode};
use crate::lock::Mutex;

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
    /// The files that may be open, or `None` once the segment is retired.
    opened: Mutex<Option<Vec<Weak<dyn File>>>>,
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
        Arc::new(Self { dir, base_offset, opened: Mutex::new(Some(Vec::new())) })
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

    /// Makes all later attempts to open a file fail, and the open files unreadable after `delay`. Only the first call has
    /// an effect.
    pub(super) fn retire(&self, delay: Delay) {
        let opened = self.opened.lock().take();
        self.dir.log_dir.retired().add(opened.unwrap_or_default(), delay);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.opened.lock().is_none()
    }

    /// Returns the file of `handle`, calling `open` if it is closed.
    pub(super) fn open(
        &self,
        handle: &Handle,
        open: &dyn Fn() -> io::Result<Arc<dyn File>>,
    ) -> io::Result<Arc<OpenFile>> {
        handle.get_or_open(&self.dir.open_files, &self.dir.log_dir, &|| {
            let file = open()?;
            let mut opened = self.opened.lock();
            let Some(opened) = opened.as_mut() else {
                return Err(io::Error::new(
                    io::ErrorKind::StaleNetworkFileHandle,
                    "the segment was deleted",
                ));
            };
            opened.retain(|file| file.strong_count() > 0);
            opened.reserve_exact(1);
            opened.push(Arc::downgrade(&file));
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

    fn is_cached(&self, position: u64, len: usize) -> bool {
        self.handle.get().is_some_and(|file| file.is_cached(position, len))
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
