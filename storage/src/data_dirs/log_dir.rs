//! The health and offset checkpoints of one log directory, shared by everything that writes to it.
//!
//! A full disk (ENOSPC, EDQUOT) is temporary: appends are rejected until space is available, and reads continue. So is
//! a hung disk; see [`IoWatch`]. Any other failed write, and any failed fsync, is permanent: the contents of the disk
//! are unknown, so the directory stays offline until restart. A failed fsync is never retried, because the kernel may
//! have dropped the dirty pages and would report success.
//!
//! The checkpoints are cached here because a log must lower its recovery point before it is truncated.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use protocol_codec::Offset;

use crate::TopicPartition;
use crate::data_dirs::purge::{PostponedPurge, PostponedRename};
use crate::data_dirs::retired_files::RetiredFiles;
use crate::data_dirs::space_budget::SpaceBudget;
use crate::files::checkpoint::offsets::{self, Offsets, RECOVERY_POINT_CHECKPOINT};
use crate::files::is_out_of_descriptors;
use crate::files::sealed_checksums::SealedFiles;
use crate::fs::watch::IoWatch;
use crate::fs::{Fs, is_out_of_space};
use crate::lock::{IoMutex, Mutex, rank};

/// A hung directory serves no more reads once this many calls are blocked in it, because each occupies a thread.
const HUNG_CALLS_MAX: usize = 64;

/// One of the `log.dirs`. Its state is cheap enough to check on every append.
#[derive(Debug, Default)]
pub struct LogDir {
    path: PathBuf,
    full: AtomicBool,
    pub(super) space_budget: SpaceBudget,
    cordoned: AtomicBool,
    io: Arc<IoWatch>,
    /// Bytes appended since startup.
    appended: AtomicU64,
    ticks: AtomicU32,
    /// See [`LogDir::fsync_micros`]. It is 0 before the first commit.
    fsync_micros: AtomicU32,
    /// The number of partition directories that were created since startup.
    created_dirs: AtomicU64,
    /// The value of `created_dirs` that the last fsync of this directory has covered, or `None` before the first one.
    synced_dirs: IoMutex<Option<u64>, rank::CreatedDirs>,
    /// Held during a `syncfs`. Only one of two concurrent calls would receive a write error.
    syncfs_lock: IoMutex<()>,
    truncations_below_high_watermark: AtomicU64,
    /// The first reason for which the directory went offline.
    offline_reason: OnceLock<String>,
    sealed: SealedFiles,
    retired: RetiredFiles,
    /// The current contents of the checkpoint files, by file name.
    checkpoints: IoMutex<HashMap<&'static str, Offsets>, rank::Checkpoints>,
    /// The partitions whose earlier log could not be removed for lack of space.
    unpurged: Mutex<BTreeMap<TopicPartition, PostponedPurge>>,
    /// The logs that the next tick must visit. A flag in each log prevents duplicates.
    changed_logs: Mutex<Vec<TopicPartition>>,
    /// The logs that may be damaged, and the task that inspects them.
    suspects: Mutex<(BTreeSet<TopicPartition>, Option<Waker>)>,
}

impl LogDir {
    /// Creates the state of a healthy directory, without accessing the disk.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), ..Self::default() }
    }

    /// Returns whether `path` is the configured path, which may be relative, or its absolute form.
    pub(crate) fn has_path(&self, path: &Path) -> bool {
        self.path() == path || std::path::absolute(self.path()).is_ok_and(|own| own == path)
    }

    /// Returns the path of the directory.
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

    /// Returns the usual duration of the recent group commits in microseconds, or `None` before the first one.
    #[inline]
    pub fn fsync_micros(&self) -> Option<NonZeroU32> {
        NonZeroU32::new(self.fsync_micros.load(Ordering::Relaxed))
    }

    /// Moves [`LogDir::fsync_micros`] towards `duration` by at most a quarter. Unlike an average, it thus follows the
    /// median, and one long stall hardly changes it. Of two concurrent calls, one may have no effect.
    pub(crate) fn note_commit(&self, duration: Duration) {
        let sample = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX).max(1);
        let usual = self.fsync_micros().map_or(sample, NonZeroU32::get);
        let step = usual.div_ceil(4);
        let next = sample.clamp(usual - step, usual.saturating_add(step));
        self.fsync_micros.store(next, Ordering::Relaxed);
    }

    /// Returns the checksums of the sealed files.
    pub(crate) fn sealed(&self) -> &SealedFiles {
        &self.sealed
    }

    pub(crate) fn retired(&self) -> &RetiredFiles {
        &self.retired
    }

    pub(crate) fn changed_logs(&self) -> &Mutex<Vec<TopicPartition>> {
        &self.changed_logs
    }

    pub(crate) fn unpurged(&self) -> &Mutex<BTreeMap<TopicPartition, PostponedPurge>> {
        &self.unpurged
    }

    /// Returns whether the log of `partition` must not create files yet; see `log_manager/purge.rs`.
    pub(crate) fn awaits_purge(&self, partition: &TopicPartition) -> bool {
        self.unpurged.lock().contains_key(partition)
    }

    /// Returns the directory of an earlier log of `partition` that waits for space to be renamed.
    pub(crate) fn postponed_rename(&self, partition: &TopicPartition) -> Option<PostponedRename> {
        self.unpurged.lock().get(partition)?.rename.clone()
    }

    pub(crate) fn report_suspect(&self, partition: TopicPartition) {
        let mut suspects = self.suspects.lock();
        suspects.0.insert(partition);
        let waker = suspects.1.take();
        drop(suspects);
        waker.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn take_suspects(&self, waker: &Waker) -> BTreeSet<TopicPartition> {
        std::mem::replace(&mut *self.suspects.lock(), (BTreeSet::new(), Some(waker.clone()))).0
    }

    pub(crate) fn checkpoints(
        &self,
    ) -> &IoMutex<HashMap<&'static str, Offsets>, rank::Checkpoints> {
        &self.checkpoints
    }

    /// Writes the checkpoint `name` if it has changed, and returns whether it is now up to date. A failed write may
    /// take the directory offline.
    ///
    /// `offsets` maps the current contents to the new ones. It runs under the checkpoint lock, so a slow writer cannot
    /// restore entries that a later one removed.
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
        let current = written.entry(name).or_default();
        let offsets = offsets(current);
        if *current == offsets {
            return true;
        }
        match offsets::write(fs, &self.path, name, &offsets) {
            Ok(()) => {
                *current = offsets;
                true
            }
            Err(error) => {
                self.handle_write_error(&error, &format!("write of {name}"));
                false
            }
        }
    }

    /// Lowers the checkpointed recovery points before a truncation. Returns whether they are durable.
    pub(crate) fn lower_recovery_points(
        &self,
        fs: &dyn Fs,
        to: &[(TopicPartition, Offset)],
    ) -> bool {
        let is_low_enough = {
            let written = self.checkpoints.lock();
            let current = written.get(RECOVERY_POINT_CHECKPOINT);
            let current = |partition| current.and_then(|current| current.get(partition));
            to.iter().all(|(partition, end)| current(partition).is_none_or(|it| it.offset <= *end))
        };
        is_low_enough
            || self.write_checkpoint(fs, RECOVERY_POINT_CHECKPOINT, |current| {
                let mut offsets = current.clone();
                for (partition, end) in to {
                    offsets
                        .entry(partition.clone())
                        .and_modify(|current| current.offset = current.offset.min(*end));
                }
                offsets.retain(|_, entry| entry.offset > Offset::ZERO);
                offsets
            })
    }

    /// Returns whether the directory has failed permanently.
    pub fn is_offline(&self) -> bool {
        self.offline_reason.get().is_some()
    }

    /// Returns whether the disk is full. [`LogDir::set_full`] sets and clears this.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// Returns whether the directory is in `cordoned.log.dirs`, and so gets no new logs (KIP-1066).
    pub fn is_cordoned(&self) -> bool {
        self.cordoned.load(Ordering::Acquire)
    }

    pub(crate) fn set_cordoned(&self, cordoned: bool) {
        self.cordoned.store(cordoned, Ordering::Release);
    }

    /// Returns the tracker of this directory's I/O calls.
    #[inline]
    pub fn io(&self) -> &Arc<IoWatch> {
        &self.io
    }

    /// Returns whether I/O calls in this directory have stopped completing. Appends are rejected meanwhile.
    pub fn is_hung(&self) -> bool {
        self.io.is_hung()
    }

    /// Returns whether a read may start. A hung directory serves reads from the page cache, until too many threads are
    /// blocked in it.
    pub fn admits_reads(&self) -> bool {
        !self.is_hung() || self.io.calls_in_flight() < HUNG_CALLS_MAX
    }

    /// Returns whether the directory is in service, but its disk stalls for a second or more.
    pub fn is_slow(&self) -> bool {
        self.io.stall_ms() >= 1_000 && !self.is_hung()
    }

    /// Returns whether the directory is full or hung, and so temporarily rejects appends.
    pub fn rejects_appends(&self) -> bool {
        self.is_full() || self.is_hung()
    }

    /// Returns the reason why the directory is offline, if it is.
    pub fn offline_reason(&self) -> Option<String> {
        self.offline_reason.get().cloned()
    }

    /// Takes the directory offline until the process restarts.
    pub fn take_offline(&self, reason: &str) {
        self.offline_reason.get_or_init(|| {
            tracing::error!(dir = %self.path.display(), reason, "Log directory is taken offline");
            reason.to_owned()
        });
    }

    /// Takes the directory offline because `error` has stopped its recovery.
    pub(crate) fn fail_recovery(&self, error: &io::Error, reason: &str) {
        if is_out_of_space(error) {
            self.set_full(true);
        }
        self.take_offline(reason);
    }

    /// Returns whether the startup has failed for lack of space, and may be repeated.
    pub(crate) fn awaits_space_for_recovery(&self) -> bool {
        self.is_offline() && self.is_full() && !self.io.has_failed_fsync()
    }

    pub(crate) fn note_dir_created(&self) {
        self.created_dirs.fetch_add(1, Ordering::SeqCst);
    }

    /// Calls `sync` to fsync this directory, unless an earlier call has covered all partition directories.
    pub(crate) fn sync_created_dirs<E>(
        &self,
        sync: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let needed = self.created_dirs.load(Ordering::SeqCst);
        let mut synced = self.synced_dirs.lock();
        if *synced < Some(needed) {
            let covered = self.created_dirs.load(Ordering::SeqCst);
            sync()?;
            *synced = Some(covered);
        }
        Ok(())
    }

    pub(crate) fn note_appended(&self, bytes: u64) {
        self.appended.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    pub(crate) fn count_tick(&self) {
        self.ticks.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of the log manager's ticks so far. Appends and reads use it as a coarse clock.
    #[inline]
    pub(crate) fn ticks(&self) -> u32 {
        self.ticks.load(Ordering::Relaxed)
    }

    /// Marks the disk as full, or as having space again.
    pub fn set_full(&self, full: bool) {
        if self.full.swap(full, Ordering::AcqRel) != full {
            if full {
                tracing::error!(dir = %self.path.display(), "Log directory is out of space: appends are rejected");
            } else {
                tracing::info!(dir = %self.path.display(), "Log directory has space again");
            }
        }
    }

    /// Runs `syncfs`, which makes the whole directory durable.
    ///
    /// # Errors
    /// The directory is offline, or the call has failed. Unless a file descriptor was missing, the directory then goes
    /// offline. That includes ENOSPC, which here means that the kernel has dropped the writes of an unknown file.
    pub(crate) fn sync_all(&self, syncfs: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let _lock = self.syncfs_lock.lock();
        if self.is_offline() {
            return Err(io::Error::other("the log directory is offline"));
        }
        syncfs().inspect_err(|error| {
            if !is_out_of_descriptors(error) {
                self.take_offline(&format!("cannot sync: {error}"));
            }
        })
    }

    /// Handles a failed write: marks a full disk, logs a lack of file descriptors or a name that is in use, and
    /// otherwise takes the directory offline. `operation` describes the call and names the file.
    pub fn handle_write_error(&self, error: &io::Error, operation: &str) {
        if is_out_of_space(error) {
            self.set_full(true);
        } else if is_out_of_descriptors(error) {
            tracing::error!(dir = %self.path.display(), operation, %error, "Too many open files");
        } else if error.kind() == io::ErrorKind::AlreadyExists {
            tracing::error!(dir = %self.path.display(), operation, %error, "A name is in use");
        } else {
            self.take_offline(&format!("{operation}: {error}"));
        }
    }
}

/// Returns whether a recovery may be repeated after `error`, once there is space.
pub(crate) fn lacks_only_space(dir: &LogDir, error: &io::Error) -> bool {
    is_out_of_space(error) && !dir.io().has_failed_fsync()
}

/// Returns whether `error` does not indicate a failed disk, so that a retry may succeed.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    is_out_of_space(error) || is_out_of_descriptors(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fsync_time_follows_a_slower_disk_but_not_a_stall() {
        let dir = LogDir::new("/a");
        assert_eq!(dir.fsync_micros(), None);
        let after = |commits: usize, millis: u64| {
            (0..commits).for_each(|_| dir.note_commit(Duration::from_millis(millis)));
            dir.fsync_micros().unwrap().get()
        };
        let times = [after(1, 1), after(1, 60_000), after(1, 1), after(20, 50), after(20, 1)];
        assert_eq!(times, [1_000, 1_250, 1_000, 50_000, 1_000]);
    }

    #[test]
    fn full_disk_is_transient_and_io_error_is_permanent() {
        let dir = LogDir::new("/logs");
        dir.handle_write_error(&io::Error::from(io::ErrorKind::StorageFull), "write");
        assert!(dir.is_full() && !dir.is_offline());
        dir.set_full(false);
        assert!(!dir.is_full());

        dir.handle_write_error(&io::Error::from_raw_os_error(5), "write of 0.log");
        dir.take_offline("a later reason");
        assert!(dir.is_offline());
        assert!(dir.offline_reason().unwrap().starts_with("write of 0.log: "));
    }
}
