//! The last log lines of this process, for `barnabas debug-bundle`.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;

use parking_lot::Mutex;

const LINES_MAX: usize = 1_000;
const LINE_CHARS_MAX: usize = 2_000;

/// A writer that expects one whole event per `write` call. Clones share their lines.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentLines(Arc<Mutex<VecDeque<String>>>);

impl RecentLines {
    /// Returns the lines, oldest first.
    pub(super) fn get(&self) -> Vec<String> {
        self.0.lock().iter().cloned().collect()
    }
}

impl Write for RecentLines {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(event).trim_end().chars().take(LINE_CHARS_MAX).collect();
        let mut lines = self.0.lock();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
