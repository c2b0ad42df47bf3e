//! Slower fsyncs for chosen processes. This needs Linux, but no root.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use tempfile::NamedTempFile;

static LIBRARY: LazyLock<PathBuf> =
    LazyLock::new(|| crate::preload::compile("tests/src/disk/fsync_delay.c", "fsync-delay"));

/// An adjustable time that is added to each fsync, initially none. The delays of concurrent fsyncs overlap.
#[derive(Debug)]
pub struct FsyncDelay(NamedTempFile);

impl Default for FsyncDelay {
    fn default() -> Self {
        let delay = Self(NamedTempFile::new().expect("a temporary file"));
        delay.set(Duration::ZERO);
        delay
    }
}

impl FsyncDelay {
    /// Sets the delay, also for the fsyncs in progress, and resets [`FsyncDelay::calls`].
    pub fn set(&self, delay: Duration) {
        let fields = [delay.as_micros() as u64, 0].map(u64::to_ne_bytes);
        self.0.as_file().write_all_at(fields.as_flattened(), 0).expect("the file is writable");
    }

    /// Returns the number of delayed fsyncs. It stays 0 for a statically linked program.
    #[must_use]
    pub fn calls(&self) -> u64 {
        let mut field = [0; 8];
        self.0.as_file().read_exact_at(&mut field, 8).expect("the file is readable");
        u64::from_ne_bytes(field)
    }

    /// Returns the command prefix that runs a process with this delay.
    #[must_use]
    pub fn runner(&self) -> [String; 3] {
        let library = format!("LD_PRELOAD={}", LIBRARY.display());
        ["env".to_owned(), library, format!("FSYNC_DELAY={}", self.0.path().display())]
    }
}
