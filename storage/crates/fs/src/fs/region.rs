//! A range of a file, which the log returns and a connection sends without copying it.

use std::io;
use std::sync::Arc;

use super::watch::{IoWatch, Latency, run_blocking};
use super::{File, read_exact_at};

/// The read size of [`FileRegion::prefetch`].
const PREFETCH_STEP_BYTES: usize = 128 << 10;

/// A byte range of a file that starts at a batch boundary.
#[derive(Clone, Debug)]
pub struct FileRegion {
    pub file: Arc<dyn File>,
    pub position: u64,
    pub len: usize,
}

impl FileRegion {
    /// Returns whether a read of the first `len` bytes must first call [`IoWatch::wait_for_turn`].
    #[inline]
    pub fn needs_turn(&self, len: usize) -> bool {
        self.file.watch().is_some_and(IoWatch::is_saturated)
            && !self.file.is_cached(self.position, len.min(self.len))
    }

    /// Fills `buf` with the first bytes.
    ///
    /// # Errors
    /// The errors of [`read_exact_at`].
    #[inline]
    pub fn read(&self, buf: &mut [u8]) -> io::Result<()> {
        let _active = self.file.watch().map(IoWatch::start_read);
        read_exact_at(&*self.file, buf, self.position)
    }

    /// Reads the first `len` bytes into the page cache, so that `sendfile` does not wait for the disk.
    ///
    /// `sendfile` has no non-blocking mode for its input, so this tests the last byte and assumes that the earlier ones
    /// are cached too. That holds for sequential reads, and for data that was just written.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn prefetch(&self, len: usize) -> io::Result<()> {
        let Some(last) = len.checked_sub(1) else { return Ok(()) };
        let _active = self.file.watch().map(IoWatch::start_read);
        match self.file.read_cached_at(&mut [0], self.position + last as u64) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            probed => return probed.map(drop),
        }
        run_blocking(Latency::Long, || {
            let mut buffer = vec![0; len.min(PREFETCH_STEP_BYTES)];
            (0..len).step_by(PREFETCH_STEP_BYTES).try_for_each(|start| {
                let part = &mut buffer[..(len - start).min(PREFETCH_STEP_BYTES)];
                read_exact_at(&*self.file, part, self.position + start as u64)
            })
        })
    }
}
