//! Disk space that each log directory reserves for when its disk fills up.
//!
//! A full disk rejects produce requests, but coordinators must still write group membership and offsets, and retention
//! and deletion must write checkpoints. A reserve file holds space for these and is deleted when a write fails with a
//! full disk. Producers cannot use that space: they resume only when the reserve can be recreated.

use std::io::{self, IoSlice};

use crate::data_dirs::log_dir::LogDir;
use crate::fs::{Fs, OpenMode, remove_if_exists};

const RESERVE_FILE: &str = "barnabas-reserve";

/// Exists only during a probe of a directory that has no reserve.
const PROBE_FILE: &str = "barnabas-probe";

/// Enough for tens of thousands of offset commits.
const RESERVE_BYTES: u64 = 4 << 20;

/// Free space required to recreate the reserve, so that it does not fill the disk again.
const NEEDED_BYTES: u64 = 2 * RESERVE_BYTES;

/// Deletes the reserve to free its space.
pub(crate) fn release(fs: &dyn Fs, dir: &LogDir) {
    if !dir.is_offline() && fs.remove_file(&dir.path().join(RESERVE_FILE)).is_ok() {
        tracing::warn!(dir = %dir.path().display(), "Released the reserved space because the disk is full");
    }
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

/// Creates a missing reserve and allows appends. If space is too low for that, for example after a restart on a full
/// disk, marks the directory as full instead.
pub(crate) fn maintain(fs: &dyn Fs, dir: &LogDir) -> io::Result<()> {
    let path = dir.path().join(RESERVE_FILE);
    if !dir.is_full() && fs.exists(&path)? {
        return Ok(());
    }
    if fs.space(dir.path())?.usable < NEEDED_BYTES {
        dir.set_full(true);
        release(fs, dir);
        return Ok(());
    }
    dir.set_full(false);
    // A partial reserve would never be completed. Some file systems cannot preallocate at all.
    fs.reserve(&path, RESERVE_BYTES).or_else(|_| remove_if_exists(fs, &path))
}
