//! Overwrites dead frames with zeros. In a quiet journal, they would keep the values that compaction has removed for ever.
//!
//! Only the space that a new frame could take is erased, so a power failure finds nothing that reuse could not have left.

use std::io::{self, IoSlice};
use std::ops::RangeInclusive;

use super::Journal;
use super::file::CommitError;
use super::format::BLOCK_BYTES;
use crate::data_dirs::log_dir::is_transient;
use crate::files::if_exists;
use crate::fs::{File, OpenMode, read_exact_at, write_all_at};

/// Commits wait while this many bytes are erased.
const STEP_BYTES: u64 = 1 << 20;

const ZEROS: [u8; BLOCK_BYTES as usize] = [0; _];

/// The sequence numbers of the next frame at the first and at the last request that no erasure has served.
pub(super) type Requests = Option<RangeInclusive<u64>>;

impl Journal {
    /// Asks [`Self::erase`] to erase the frames that exist now. The frames of earlier runs need no request.
    pub(crate) fn request_erasure(&self) {
        let next = self.last_sequence() + 1;
        let mut requests = self.erasure_requests.lock();
        *requests = Some(requests.as_ref().map_or(next, |it| *it.start())..=next);
    }

    /// Erases all dead frames, if those of a request are among them. `may_continue` is called between the steps.
    pub(crate) fn erase(&self, may_continue: &dyn Fn() -> bool) -> Result<(), CommitError> {
        let Some(requests) = self.erasure_requests.lock().clone() else { return Ok(()) };
        let can_release = {
            let table = self.dirty_table.lock();
            table.recorded_tail() < *requests.start() && table.tail() >= *requests.start()
        };
        if can_release {
            self.begin_frame().commit()?;
        }
        let tail = self.dirty_table.lock().recorded_tail();
        if tail < *requests.start() {
            return Ok(());
        }
        let failed = |error: io::Error| match error {
            error if is_transient(&error) => CommitError::Full,
            error => self.io_error("open", error),
        };
        if let Some(file) =
            if_exists(self.fs.open(&self.path, OpenMode::ReadWrite)).map_err(failed)?
        {
            let end = file.len().map_err(failed)?.saturating_sub(BLOCK_BYTES);
            for start in (0..end).step_by(STEP_BYTES as usize) {
                self.erase_step(&*file, start, end.min(start + STEP_BYTES))?;
                if !may_continue() {
                    return Ok(());
                }
            }
        }
        let mut requests = self.erasure_requests.lock();
        *requests = requests.take().map(|it| *it.end()).filter(|it| *it > tail).map(|it| it..=it);
        Ok(())
    }

    fn erase_step(&self, file: &dyn File, start: u64, end: u64) -> Result<(), CommitError> {
        let _no_frames = self.file.lock();
        if self.is_closed() {
            return Err(CommitError::Full);
        }
        let dead = self.dirty_table.lock().ring.dead_blocks(start..end);
        let mut block = ZEROS;
        let mut is_changed = false;
        for position in dead.into_iter().map(|position| BLOCK_BYTES + position) {
            if read_exact_at(file, &mut block, position).is_ok() && block == ZEROS {
                continue;
            }
            match write_all_at(file, &mut [IoSlice::new(&ZEROS)], position) {
                Ok(()) => is_changed = true,
                Err(error) if is_transient(&error) => return Err(CommitError::Full),
                Err(error) => return Err(self.io_error("write", error)),
            }
        }
        if is_changed && let Err(error) = file.sync_data() {
            return Err(self.fail("sync", error));
        }
        Ok(())
    }
}
