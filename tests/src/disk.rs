//! A dedicated disk for one node: an ext4 or XFS file system in a file, on a loop device.
//!
//! It can simulate a power failure. `EXT4_IOC_SHUTDOWN` stops the file system without flushing its journal, so data and
//! directory entries that have not reached the device are lost. The next mount replays the journal, as after a real
//! power failure. This needs root and loop devices.

mod fsync_delay;
mod slow;

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub use self::fsync_delay::FsyncDelay;
pub use self::slow::{DiskLimits, SlowDisk};
use crate::process::{Process, TEST_TIMEOUT};

/// Calls `_IOR('X', 125, __u32)` with `EXT4_GOING_FLAGS_NOLOGFLUSH`. It uses Python, because this crate has no unsafe
/// code. The `ismount` check keeps it from shutting down the machine's own disk if the mount is missing.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys\n\
assert os.path.ismount(sys.argv[1]), 'no disk of its own'\n\
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";

/// Freezes the file system at `$0` until standard input closes, which also happens if the test is killed.
/// The `mountpoint` check keeps it from freezing the machine's own disk if the mount is missing.
const FREEZE: &str = r#"trap '' INT TERM HUP PIPE
mountpoint -q "$0" && fsfreeze --freeze "$0" || exit 1
echo frozen; cat; fsfreeze --unfreeze "$0""#;

/// Keeps a disk frozen until it is dropped. Drop it before any process that uses the disk, because not even SIGKILL
/// ends a process that is blocked on a frozen file system.
#[derive(Debug)]
#[must_use]
pub struct Frozen(Process);

impl Drop for Frozen {
    fn drop(&mut self) {
        let status = self.0.wait_for_end();
        assert!(status.success() || std::thread::panicking(), "cannot thaw: {}", self.0.output());
    }
}

/// A mounted file system. Dropping it unmounts and removes it.
#[derive(Debug)]
pub struct LoopDisk {
    directory: TempDir,
}

impl LoopDisk {
    /// Creates an empty disk of this many MiB.
    ///
    /// # Panics
    /// Without root or loop devices.
    #[must_use]
    pub fn new(mebibytes: u64) -> Self {
        let disk = Self::formatted(mebibytes, &["mkfs.ext4", "-F"]);
        disk.mount();
        disk
    }

    fn formatted(mebibytes: u64, mkfs: &[&str]) -> Self {
        assert!(rustix::process::geteuid().is_root(), "a loop disk needs root");
        assert!(Path::new("/dev/loop-control").exists(), "a loop disk needs /dev/loop-control");
        let disk = Self { directory: tempfile::tempdir().expect("a temporary directory") };
        let image = std::fs::File::create(disk.image()).expect("a file");
        image.set_len(mebibytes << 20).expect("a sparse file");
        run(Command::new(mkfs[0]).args(&mkfs[1..]).arg("-q").arg(disk.image()));
        std::fs::create_dir(disk.path()).expect("a mount point");
        disk
    }

    /// Returns the mount point.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mounted")
    }

    /// Simulates a power failure. Processes that still use the disk get I/O errors.
    pub fn cut_power(&self) {
        run(Command::new("python3").args(["-c", SHUT_DOWN]).arg(self.path()));
    }

    /// Makes the disk hang: every write blocks until the result is dropped.
    pub fn freeze(&self) -> Frozen {
        let mut command = Command::new("sh");
        let frozen =
            Frozen(Process::start("fsfreeze", command.args(["-c", FREEZE]).arg(self.path())));
        let _ = frozen.0.wait_for_line("frozen");
        frozen
    }

    /// Remounts the disk after a power failure. All processes that used it must have exited.
    ///
    /// An unrelated container that is starting briefly holds a copy of every mount. A new mount then shares the file
    /// system that was shut down, so the remount is retried.
    ///
    /// # Panics
    /// If the old mount is still held after a minute.
    pub fn restore_power(&self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        run(Command::new("umount").arg(self.path()));
        self.mount();
        while !self.has_power() {
            assert!(Instant::now() < deadline, "another mount namespace keeps {:?}", self.path());
            run(Command::new("umount").arg(self.path()));
            std::thread::sleep(Duration::from_millis(5));
            self.mount();
        }
    }

    /// Returns whether the disk is writable. Querying the loop devices' users instead proved unreliable.
    fn has_power(&self) -> bool {
        tempfile::tempfile_in(self.path()).is_ok()
    }

    /// Fills the disk. Removing the returned file frees the space again.
    ///
    /// # Panics
    /// On any error other than a full disk.
    #[must_use]
    pub fn fill(&self) -> PathBuf {
        let path = self.path().join("filler");
        let filler = std::fs::File::options().append(true).create(true).open(&path);
        let mut filler = filler.expect("failed to create the filler file");
        let mut length = 1 << 20;
        while length > 0 {
            match filler.write_all(&vec![0; length]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => length /= 2,
                Err(error) => panic!("{path:?}: {error}"),
            }
        }
        path
    }

    fn image(&self) -> PathBuf {
        self.directory.path().join("image")
    }

    /// Mounts the disk.
    pub fn mount(&self) {
        run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(self.path()));
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a failing test may briefly leave a process on the disk.
        drop(Command::new("umount").args(["--lazy", "--quiet"]).arg(self.path()).status());
    }
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?} ended with {status}");
}
