//! Disk space that each log directory reserves for when its disk fills up.
//!
//! A full disk rejects produce requests, but coordinators must still write group membership, offsets and transaction
//! markers, and deletions must write checkpoints. A directory therefore counts as full while some headroom is still
//! free. Other programs can take that headroom, so a reserve file holds more space, and is deleted when little is left.
//! Producers resume only when both fit again.
//!
//! Equal nodes fill up together, so freeing space must not depend on another node or on free space:
//!
//! - Commits bypass the journal, and a deletion removes a file that it cannot rename.
//! - A full follower keeps fetching, so that it learns the leader's log start offset.
//! - A truncation needs some space. It waits for deletions, and may release the reserve.
//! - Recovery keeps indexes and leader epochs in memory, and does not save a torn tail. Renames, the journal's replay and
//!   the restart of a log cannot be skipped, so they release the reserve.

use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;

use crate::data_dirs::log_dir::LogDir;
use crate::fs::{DiskSpace, Fs, OpenMode, is_out_of_space, remove_if_exists};

const RESERVE_FILE: &str = "barnabas-reserve";

/// Exists only during a probe of a directory that has no reserve.
const PROBE_FILE: &str = "barnabas-probe";

/// Enough for tens of thousands of offset commits.
const RESERVE_BYTES: u64 = 4 << 20;

/// The headroom is this fraction of the disk, so that the warning about low space at 5 % comes first.
const HEADROOM_DIVISOR: u64 = 32;
const HEADROOM_BYTES_MAX: u64 = 128 << 20;

/// Appends that can wait leave this multiple of the headroom, so that they never make the disk full for producers.
const DEFERRABLE_HEADROOMS: u64 = 3;

/// They leave at least this much on a small disk, because fetches of several MiB are in flight when they start to wait.
const DEFERRABLE_FREE_BYTES_MIN: u64 = 24 << 20;

/// The space that appends leave for checkpoints, truncations and the clean shutdown marker.
const MAINTENANCE_BYTES: u64 = 1 << 20;

/// A larger append of ordinary records probably belongs to a follower that is too far behind to catch up.
const SMALL_APPEND_BYTES_MAX: u64 = 64 << 10;

/// Exists only during [`can_write_small_files`].
const SPACE_TEST_FILE: &str = "barnabas-reserve.tmp";

/// The content of an append, which decides how much space it must leave on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendPriority {
    /// Transaction markers and the records of internal topics.
    Coordination,
    /// Other records that a follower copies or that the broker itself writes.
    Ordinary,
}

impl LogDir {
    /// Returns whether there is space for appends that can wait, such as a copy of another cluster. If not, retention
    /// runs at every tick until there is. It performs no I/O.
    pub fn admit_deferrable(&self) -> bool {
        let is_low = self.space_budget.is_low.load(Ordering::Relaxed);
        if is_low {
            self.space_budget.is_awaited.store(true, Ordering::Relaxed);
        }
        !is_low && !self.is_full()
    }

    /// Returns whether appends may have reached the headroom since the last call of [`maintain`].
    pub(crate) fn is_space_check_due(&self) -> bool {
        (1..=self.appended_bytes()).contains(&self.space_budget.next_check.load(Ordering::Relaxed))
    }

    /// Returns whether appends are waiting for free space.
    pub(crate) fn needs_space(&self) -> bool {
        self.is_full() || self.space_budget.is_awaited.load(Ordering::Relaxed)
    }
}

/// Returns the free space in bytes below which a directory is full.
fn headroom(space: DiskSpace) -> u64 {
    (space.total / HEADROOM_DIVISOR).clamp(RESERVE_BYTES, HEADROOM_BYTES_MAX)
}

/// Deletes the reserve to free its space.
pub(crate) fn release(fs: &dyn Fs, dir: &LogDir) {
    if !dir.is_offline() && fs.remove_file(&dir.path().join(RESERVE_FILE)).is_ok() {
        dir.space_budget.released.store(RESERVE_BYTES, Ordering::Relaxed);
        tracing::warn!(dir = %dir.path().display(), "Released the reserved space because the disk is full");
    }
}

/// Runs a step of an operation that cannot stop halfway. If the disk is full, releases the reserve and runs the step
/// again. The step must repeat all writes that its fsyncs cover.
pub(crate) fn retry_with_reserve<T>(
    fs: &dyn Fs,
    dir: &LogDir,
    mut step: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    match step() {
        Err(error) if is_out_of_space(&error) => {
            dir.set_full(true);
            release(fs, dir);
            step()
        }
        result => result,
    }
}

/// Returns the delay before work is repeated that has run out of space after `attempt_ms`, if the free space does not show
/// when it can succeed. The file system does not report a user's quota. Failed attempts take at most a fifth of the time,
/// unless each takes minutes.
pub(crate) fn retry_delay_ms(attempt_ms: i64) -> i64 {
    attempt_ms.saturating_mul(4).clamp(1_000, 300_000)
}

/// Releases the reserve at startup if little space is left, because recovery writes files. The disk can also fill up
/// later, so the writes that recovery cannot skip use [`retry_with_reserve`].
pub(crate) fn release_for_recovery(fs: &dyn Fs, dir: &LogDir) {
    let Ok(space) = fs.space(dir.path()) else { return };
    if space.usable < RESERVE_BYTES {
        release(fs, dir);
    }
    if space.usable == 0 {
        // Only a write can show how much the previous process has left.
        dir.space_budget.released.store(RESERVE_BYTES, Ordering::Relaxed);
    }
}

/// Returns whether a full directory has space for an append of `bytes`, and counts the bytes if so.
pub(crate) fn admit(fs: &dyn Fs, dir: &LogDir, priority: AppendPriority, bytes: u64) -> bool {
    let Ok(space) = fs.space(dir.path()) else { return false };
    let kept = match priority {
        AppendPriority::Coordination => MAINTENANCE_BYTES,
        AppendPriority::Ordinary if bytes <= SMALL_APPEND_BYTES_MAX => 2 * MAINTENANCE_BYTES,
        AppendPriority::Ordinary => (2 * MAINTENANCE_BYTES).max(headroom(space) / 4),
    };
    let take = |released: u64| {
        (space.usable.max(released) >= kept + bytes).then(|| released.saturating_sub(bytes))
    };
    dir.space_budget.released.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
}

/// Returns whether there is space to replace a few small files, such as a log's leader epoch checkpoint.
pub(crate) fn can_write_small_files(fs: &dyn Fs, dir: &LogDir) -> bool {
    const BYTES: u64 = MAINTENANCE_BYTES / 8;
    if fs.space(dir.path()).is_ok_and(|space| space.usable >= BYTES) {
        return true;
    }
    release(fs, dir);
    let path = dir.path().join(SPACE_TEST_FILE);
    let allocated = fs.reserve(&path, BYTES);
    // If this fails, the next test reuses the file.
    let _ = fs.remove_file(&path);
    !allocated.is_err_and(|error| is_out_of_space(&error))
}

/// Writes and fsyncs one byte, to test whether the disk responds. It overwrites the reserve if there is one, because
/// a new file would also wait for the file system's journal, which a busy disk can delay for seconds.
pub(crate) fn probe(fs: &dyn Fs, dir: &LogDir) -> io::Result<()> {
    let write = |name, mode| {
        let file = fs.open(&dir.path().join(name), mode)?;
        file.write_at(&[IoSlice::new(&[0])], 0)?;
        file.sync_data()
    };
    match write(RESERVE_FILE, OpenMode::ReadWrite) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let written = write(PROBE_FILE, OpenMode::Create);
            remove_if_exists(fs, &dir.path().join(PROBE_FILE)).and(written)
        }
        written => written,
    }
}

/// Marks the directory as full or as having space, and releases or creates the reserve accordingly.
pub(crate) fn maintain(fs: &dyn Fs, dir: &LogDir) -> io::Result<()> {
    let path = dir.path().join(RESERVE_FILE);
    let space = fs.space(dir.path())?;
    let has_reserve = fs.exists(&path)?;
    let low = (DEFERRABLE_HEADROOMS * headroom(space)).max(DEFERRABLE_FREE_BYTES_MIN);
    dir.space_budget.is_low.store(space.usable < low, Ordering::Relaxed);
    dir.space_budget.is_awaited.fetch_and(space.usable < low, Ordering::Relaxed);
    // The margin keeps a new reserve from filling the disk again.
    let margin = if has_reserve && !dir.is_full() { 0 } else { 2 * RESERVE_BYTES };
    let Some(spare) = space.usable.checked_sub(headroom(space) + margin) else {
        dir.set_full(true);
        if space.usable < RESERVE_BYTES {
            release(fs, dir);
        }
        return Ok(());
    };
    // Indexes, the journal and other directories on this disk use space too, so the next check comes early.
    let next_check = dir.appended_bytes() + spare / 4 + headroom(space) / 16;
    dir.space_budget.next_check.store(next_check, Ordering::Relaxed);
    dir.space_budget.released.store(0, Ordering::Relaxed);
    dir.set_full(false);
    if has_reserve {
        return Ok(());
    }
    // A partial reserve would never be completed. Some file systems cannot preallocate at all.
    fs.reserve(&path, RESERVE_BYTES).or_else(|_| remove_if_exists(fs, &path))
}
