//! Closes the files of segments that have left their log, even if they are still in use.
//!
//! A removed file occupies its space until its last descriptor is closed. Unsent responses, fetch sessions, uploads and the
//! cleaner can all keep one for a long time, so the descriptor is [revoked](File::revoke) without their help. As in
//! Kafka, that happens after `file.delete.delay.ms`. A disk that needs space does not wait for it. A file always survives one
//! tick, so that a reader that copies its regions at once does not fail.

use std::sync::Weak;

use crate::delay::Delay;
use crate::fs::File;
use crate::lock::Mutex;

/// The retired files of one log directory that may still be open, so the limit on descriptors bounds their number.
#[derive(Debug, Default)]
pub(crate) struct RetiredFiles(Mutex<Vec<RetiredFile>>);

#[derive(Debug)]
struct RetiredFile {
    file: Weak<dyn File>,
    delay: Delay,
    is_new: bool,
}

impl RetiredFile {
    fn is_due(&mut self, now_ms: i64, needs_space: bool) -> bool {
        let is_due = self.delay.has_elapsed(now_ms) || needs_space || self.file.strong_count() == 0;
        !std::mem::take(&mut self.is_new) && is_due
    }
}

impl RetiredFiles {
    /// Schedules the revocation of those `files` that are still open.
    pub(crate) fn add(&self, files: impl IntoIterator<Item = Weak<dyn File>>, delay: Delay) {
        let open = files.into_iter().filter(|file| file.strong_count() > 0);
        self.0.lock().extend(open.map(|file| RetiredFile { file, delay, is_new: true }));
    }

    /// Revokes the files whose delay has elapsed, or all of them if the disk `needs_space`.
    pub(crate) fn revoke_due(&self, now_ms: i64, needs_space: bool) {
        let due: Vec<_> =
            self.0.lock().extract_if(.., |it| it.is_due(now_ms, needs_space)).collect();
        for retired in due {
            if let Some(Err(error)) = retired.file.upgrade().map(|file| file.revoke()) {
                tracing::debug!(%error, "Cannot close a deleted file, so the next tick tries again");
                self.0.lock().push(retired);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fs::{Fs, OpenMode, RealFs};

    #[test]
    fn a_file_is_revoked_after_its_delay_or_when_the_disk_needs_space() {
        let dir = tempfile::tempdir().unwrap();
        let retired = RetiredFiles::default();
        let files = [60, 1_000].map(|delay_ms| {
            let path = dir.path().join(delay_ms.to_string());
            let file = RealFs.open(&path, OpenMode::Create).unwrap();
            retired.add([Arc::downgrade(&file)], Delay::from_first_check(delay_ms));
            file
        });
        let open_after = |now_ms, needs_space| {
            retired.revoke_due(now_ms, needs_space);
            files.each_ref().map(|file| file.len().is_ok())
        };
        assert_eq!(open_after(5_000, true), [true, true], "a new file survives one tick");
        assert_eq!(open_after(5_059, false), [true, true]);
        assert_eq!(open_after(5_060, false), [false, true]);
        assert_eq!(open_after(5_061, true), [false, false]);
        assert!(retired.0.lock().is_empty());
    }
}
