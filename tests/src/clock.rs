//! A fake wall clock for one process, which can jump while the process runs. It can be set only on Linux.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::LazyLock;

use tempfile::NamedTempFile;

static LIBRARY: LazyLock<PathBuf> =
    LazyLock::new(|| crate::preload::compile("tests/clock/shift.c", "clock-shift"));

/// An adjustable offset for the wall clock of a process.
#[derive(Debug)]
pub struct Clock {
    shift: NamedTempFile,
}

impl Clock {
    /// Creates a clock with no offset.
    ///
    /// # Panics
    /// If the temporary file cannot be created.
    #[must_use]
    pub fn new() -> Self {
        let clock = Self { shift: NamedTempFile::new().expect("a temporary file") };
        clock.set(0);
        clock
    }

    /// Sets the offset from the real time, in seconds.
    ///
    /// # Panics
    /// If the temporary file cannot be written, or if the offset is not 0 and the system is not Linux.
    pub fn set(&self, seconds: i64) {
        assert!(seconds == 0 || cfg!(target_os = "linux"), "setting a clock needs Linux");
        let file: &File = self.shift.as_file();
        file.write_all_at(&seconds.to_ne_bytes(), 0).expect("a temporary file can be written");
    }

    /// Returns the command prefix that runs a process with this clock.
    #[must_use]
    pub fn runner(&self) -> Vec<String> {
        if !cfg!(target_os = "linux") {
            return Vec::new();
        }
        let library = format!("LD_PRELOAD={}", LIBRARY.display());
        vec!["env".to_owned(), library, format!("CLOCK_SHIFT={}", self.shift.path().display())]
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}
