//! Makes every fsync of a directory report an earlier failure.
//!
//! The kernel may report an error to only one of several callers. A flush could otherwise acknowledge records in a new
//! segment while retention receives the error that lost the segment's name.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

#[derive(Debug, Default)]
pub(super) struct DirSyncs {
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Debug, Default)]
struct State {
    running: BTreeSet<PathBuf>,
    /// An I/O error takes the log directory offline, so this set stays small.
    failed: BTreeSet<PathBuf>,
}

/// Ends an fsync when it is dropped, also after a panic.
struct Running<'a>(&'a DirSyncs, &'a Path);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.state.lock().running.remove(self.1);
        self.0.finished.notify_all();
    }
}

impl DirSyncs {
    /// Runs `sync` once no other fsync of `dir` is running, unless one has failed with an I/O error.
    pub(super) fn run(&self, dir: &Path, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut state = self.state.lock();
        self.finished.wait_while(&mut state, |state| state.running.contains(dir));
        if state.failed.contains(dir) {
            return Err(Errno::IO.into());
        }
        state.running.insert(dir.to_owned());
        drop(state);
        let _running = Running(self, dir);
        sync().inspect_err(|error| {
            if Errno::from_io_error(error) == Some(Errno::IO) {
                self.state.lock().failed.insert(dir.to_owned());
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn an_overlapping_fsync_of_the_same_directory_fails_too() {
        let syncs = DirSyncs::default();
        let dir = Path::new("/t-0");
        thread::scope(|scope| {
            let failed = syncs.run(dir, || {
                scope.spawn(|| syncs.run(dir, || Ok(())).unwrap_err());
                syncs.run(Path::new("/t-1"), || Ok(())).unwrap();
                Err(Errno::IO.into())
            });
            failed.unwrap_err();
        });
    }

    #[test]
    fn an_fsync_that_lacked_a_descriptor_can_be_repeated() {
        let syncs = DirSyncs::default();
        let dir = Path::new("/t-0");
        syncs.run(dir, || Err(Errno::MFILE.into())).unwrap_err();
        syncs.run(dir, || Ok(())).unwrap();
    }
}
