//! A disk of its own for one node: an ext4 file system in a file, on a loop device.
//!
//! Its power can be cut. The file system stops at once, by its own shutdown call without a flush of
//! its journal (`EXT4_IOC_SHUTDOWN`): what has not reached the device is gone, data and names, and
//! the next mount replays the journal as after a real loss of power. Needs root and loop devices.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::process::{PATIENCE, Process};

/// `_IOR('X', 125, __u32)` with `EXT4_GOING_FLAGS_NOLOGFLUSH`; the tests crate has no unsafe code,
/// so the call is made by the Python that it needs anyway.
/// Never on what lies below a mount point without its mount: that would be the machine's own disk.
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
    /// An empty disk of this many MiB; `None`, and said why, where this machine cannot have one.
    ///
    /// # Panics
    /// As root on a machine with loop devices, when the disk cannot be made all the same.
    #[must_use]
    pub fn new(mebibytes: u64) -> Option<Self> {
        if !rustix::process::geteuid().is_root() || !Path::new("/dev/loop-control").exists() {
            #[expect(clippy::print_stdout, reason = "a skipped test must report it")]
            {
                println!("SKIPPED: simulating a power failure needs root and loop devices");
            }
            return None;
        }
        let disk = Self { directory: tempfile::tempdir().expect("a temporary directory") };
        let image = std::fs::File::create(disk.image()).expect("a file");
        image.set_len(mebibytes << 20).expect("a sparse file");
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(disk.image()));
        std::fs::create_dir(disk.path()).expect("a mount point");
        disk.mount();
        Some(disk)
    }

    /// Where it is mounted.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mounted")
    }

    /// Cuts the power. What still runs on the disk gets I/O errors from here on.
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

    /// Brings the disk back after its power was cut. Whoever used it must have ended.
    ///
    /// A container that starts elsewhere holds a copy of every mount for a moment. A new mount joins
    /// that one, and the file system in it stays without power: it is undone and made again.
    ///
    /// # Panics
    /// When the old mount is still held after a minute.
    pub fn restore_power(&self) {
        let deadline = Instant::now() + PATIENCE;
        run(Command::new("umount").arg(self.path()));
        self.mount();
        while !self.has_power() {
            assert!(Instant::now() < deadline, "another mount namespace keeps {:?}", self.path());
            run(Command::new("umount").arg(self.path()));
            std::thread::sleep(Duration::from_millis(5));
            self.mount();
        }
    }

    /// Whether it can be written: asking the loop devices who uses them once missed one.
    fn has_power(&self) -> bool {
        tempfile::tempfile_in(self.path()).is_ok()
    }

    /// Takes all the room that is left, until the file it returns is removed.
    ///
    /// # Panics
    /// When the disk fails in another way than by being full.
    #[must_use]
    pub fn fill(&self) -> PathBuf {
        let path = self.path().join("filler");
        let mut filler = std::fs::File::create(&path).expect("failed to create the filler file");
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

    fn mount(&self) {
        run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(self.path()));
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Lazily: a test that fails may leave a process on it for a moment.
        drop(Command::new("umount").arg("--lazy").arg(self.path()).status());
    }
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?} ended with {status}");
}
