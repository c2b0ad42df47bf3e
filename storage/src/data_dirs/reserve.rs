//! Room that each log directory keeps for the time when its disk is full.
//!
//! Clients are refused then, but what must go on needs a little: a coordinator writes down who
//! joins and what was read, retention and deletion write checkpoints. A file holds that room and is
//! removed when a write has met the full disk. Clients get none of it: they may write again when it
//! is held again.

use std::io::{self, IoSlice};

use crate::data_dirs::log_dir::LogDir;
use crate::fs::{Fs, OpenMode, remove_if_there};

const RESERVE_FILE: &str = "barnabas-reserve";

/// Exists only during a probe of a directory that has no reserve.
const PROBE_FILE: &str = "barnabas-probe";

/// Some ten thousand commits of a group.
const RESERVE_BYTES: u64 = 4 << 20;

/// What must be free before the reserve is made again: it must not be all that there is.
const NEEDED_BYTES: u64 = 2 * RESERVE_BYTES;

/// Gives the room back to the disk.
pub(crate) fn give_up(fs: &dyn Fs, dir: &LogDir) {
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
            remove_if_there(fs, &dir.path().join(PROBE_FILE)).and(written)
        }
        written => written,
    }
}

/// Makes the reserve where it is missing and can be made, and lets clients write then. Where it
/// cannot, as after a restart on a full disk, what is left is not for them.
pub(crate) fn care_for(fs: &dyn Fs, dir: &LogDir) -> io::Result<()> {
    let path = dir.path().join(RESERVE_FILE);
    if !dir.is_full() && fs.exists(&path)? {
        return Ok(());
    }
    if fs.space(dir.path())?.usable < NEEDED_BYTES {
        dir.set_full(true);
        give_up(fs, dir);
        return Ok(());
    }
    dir.set_full(false);
    // Half a reserve would never be made whole. Some file systems cannot make any.
    fs.reserve(&path, RESERVE_BYTES).or_else(|_| remove_if_there(fs, &path))
}
