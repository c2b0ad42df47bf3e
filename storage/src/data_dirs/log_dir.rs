//! The health of one log directory, shared by everything that writes into it.
//!
//! Two kinds of trouble are told apart. A full disk (ENOSPC, EDQUOT) passes: appends are refused
//! until space is back, reads go on. Any other failed write and any failed fsync is final: what is
//! on the disk is no longer known, so the directory stays offline until the process is restarted,
//! and no fsync is ever tried again (the kernel may have dropped the dirty pages already and would
//! report success). A hung disk is temporary, like a full one; see [`IoWatch`].
//!
//! And what its checkpoint files say, since a log that is cut has to change that first.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::TopicPartition;
use crate::files::checkpoint::offsets::{self, RECOVERY_POINT_CHECKPOINT};
use crate::files::sealed_sums::SealedFiles;
use crate::fs::Fs;
use crate::fs::watch::IoWatch;

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// One of the `log.dirs`. Cheap to ask on every append.
#[derive(Debug)]
pub struct LogDir {
    path: PathBuf,
    offline: AtomicBool,
    full: AtomicBool,
    io: Arc<IoWatch>,
    /// Bytes appended here since the logs were last brought to their recovery points.
    appended: AtomicU64,
    truncations_below_high_watermark: AtomicU64,
    /// Why it is offline; the first reason stays.
    reason: Mutex<Option<String>>,
    sealed: SealedFiles,
    /// By file name, what the checkpoint files say.
    checkpoints: Mutex<HashMap<&'static str, Offsets>>,
}

impl LogDir {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            offline: AtomicBool::new(false),
            full: AtomicBool::new(false),
            io: Arc::default(),
            appended: AtomicU64::new(0),
            truncations_below_high_watermark: AtomicU64::new(0),
            reason: Mutex::new(None),
            sealed: SealedFiles::default(),
            checkpoints: Mutex::default(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns how many truncations have removed committed records here since the process started.
    pub fn truncations_below_high_watermark(&self) -> u64 {
        self.truncations_below_high_watermark.load(Ordering::Relaxed)
    }

    pub(crate) fn count_truncation_below_high_watermark(&self) {
        self.truncations_below_high_watermark.fetch_add(1, Ordering::Relaxed);
    }

    /// What is known of its sealed files.
    pub(crate) fn sealed(&self) -> &SealedFiles {
        &self.sealed
    }

    pub(crate) fn checkpoints(&self) -> &Mutex<HashMap<&'static str, Offsets>> {
        &self.checkpoints
    }

    /// Writes the checkpoint `name` unless it says so already. Returns whether it does now; a
    /// failed write is judged like any other, so it may take the directory offline.
    ///
    /// `offsets` gets what the file says now, and is called under the lock of the checkpoints: a
    /// writer that was overtaken cannot bring back what a later one has left out. The locks of the
    /// map of logs, and of a log's writer, come after this one, never before.
    pub(crate) fn write_checkpoint(
        &self,
        fs: &dyn Fs,
        name: &'static str,
        offsets: impl FnOnce(&Offsets) -> Offsets,
    ) -> bool {
        if self.is_offline() {
            return false;
        }
        let mut written = self.checkpoints.lock();
        let known = written.entry(name).or_default();
        let offsets = offsets(known);
        if *known == offsets {
            return true;
        }
        match offsets::write(fs, &self.path, name, &offsets) {
            Ok(()) => {
                *known = offsets;
                true
            }
            Err(error) => {
                self.judge_write_error(&error, &format!("write of {name}"));
                false
            }
        }
    }

    /// Before logs are cut: no start takes them for longer than this. Returns whether that is on the
    /// disk.
    pub(crate) fn lower_recovery_points(&self, fs: &dyn Fs, to: &[(TopicPartition, i64)]) -> bool {
        let is_said = {
            let written = self.checkpoints.lock();
            let known = written.get(RECOVERY_POINT_CHECKPOINT);
            let known = |partition| known.and_then(|known| known.get(partition));
            to.iter().all(|(partition, end)| known(partition).is_none_or(|known| known <= end))
        };
        is_said
            || self.write_checkpoint(fs, RECOVERY_POINT_CHECKPOINT, |known| {
                let mut offsets = known.clone();
                for (partition, end) in to {
                    offsets.entry(partition.clone()).and_modify(|known| *known = *end.min(known));
                }
                offsets.retain(|_, offset| *offset > 0);
                offsets
            })
    }

    /// True once anything has failed here that is not a full disk. Never becomes false again.
    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// True after a write has met a full disk, until [`LogDir::set_full`] takes it back.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// Returns the tracker of this directory's I/O calls.
    pub fn io(&self) -> &Arc<IoWatch> {
        &self.io
    }

    /// Returns whether I/O calls in this directory have stopped completing. Appends are refused meanwhile.
    pub fn is_hung(&self) -> bool {
        self.io.is_hung()
    }

    /// Returns whether the directory is full or hung, and so temporarily refuses appends.
    pub fn refuses_appends(&self) -> bool {
        self.is_full() || self.is_hung()
    }

    /// Why the directory is offline.
    pub fn offline_reason(&self) -> Option<String> {
        self.reason.lock().clone()
    }

    /// Takes the directory offline for the rest of this process.
    pub fn take_offline(&self, reason: &str) {
        let mut first = self.reason.lock();
        if first.is_none() {
            tracing::error!(dir = %self.path.display(), reason, "Log directory is taken offline");
            *first = Some(reason.to_owned());
        }
        self.offline.store(true, Ordering::Release);
    }

    pub(crate) fn note_appended(&self, bytes: u64) {
        self.appended.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// The logs are about to be brought to their recovery points.
    pub(crate) fn reset_appended(&self) {
        self.appended.store(0, Ordering::Relaxed);
    }

    /// Notes that the disk is full, or that space is back.
    pub fn set_full(&self, full: bool) {
        if self.full.swap(full, Ordering::AcqRel) != full {
            if full {
                tracing::error!(dir = %self.path.display(), "Log directory is out of space: appends are rejected");
            } else {
                tracing::info!(dir = %self.path.display(), "Log directory has space again");
            }
        }
    }

    /// Judges a failed write or sync: a full disk is noted as such, anything else is final.
    /// `what` says what was tried, with the file's name.
    pub fn judge_write_error(&self, error: &io::Error, what: &str) {
        if is_out_of_space(error) {
            self.set_full(true);
        } else if is_out_of_descriptors(error) {
            tracing::error!(dir = %self.path.display(), what, %error, "Too many open files");
        } else {
            self.take_offline(&format!("{what}: {error}"));
        }
    }
}

/// True for the errors that mean "no room now": ENOSPC and EDQUOT.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// True for the errors that say nothing bad of the disk: a later try may succeed.
pub(crate) fn is_passing(error: &io::Error) -> bool {
    is_out_of_space(error) || is_out_of_descriptors(error)
}

/// True for EMFILE and ENFILE: nothing is wrong with the disk.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let errno = rustix::io::Errno::from_io_error(error);
    matches!(errno, Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_passes_and_an_io_error_does_not() {
        let dir = LogDir::new("/logs");
        dir.judge_write_error(&io::Error::from(io::ErrorKind::StorageFull), "write");
        assert!(dir.is_full() && !dir.is_offline());
        dir.set_full(false);
        assert!(!dir.is_full());

        dir.judge_write_error(&io::Error::from_raw_os_error(5), "write of 0.log");
        dir.take_offline("a later reason");
        assert!(dir.is_offline());
        assert!(dir.offline_reason().unwrap().starts_with("write of 0.log: "));
    }
}
