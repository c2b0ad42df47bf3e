//! A [`LoopDisk`] with the limits of a cloud volume. Its image is a rate-limited FUSE file, which `slow.py` serves.

use std::ops::Deref;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::LoopDisk;
use crate::load::measure::disk_writes;
use crate::process::Process;

/// The limits of a [`SlowDisk`]. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskLimits {
    /// The throughput of reads and writes together. 0 means unlimited.
    pub bytes_per_second: u64,
    /// The reads and writes per second. Adjacent ones count as one up to 256 KiB. 0 means unlimited.
    pub iops: u32,
    /// The time for which each cache flush occupies the device. On ext4, an fsync needs one flush after an overwrite,
    /// and two after an append. [`Duration::MAX`] makes the device hang.
    pub flush_latency: Duration,
}

/// A disk whose limits can change while it is in use. It is unmounted even if the test is killed.
///
/// A process that is blocked on the disk cannot be killed, so drop a hanging disk before the processes that use it.
/// Dropping it lifts the limits.
#[derive(Debug)]
pub struct SlowDisk {
    server: Process,
    changes: usize,
    /// A loop device keeps its counters when it is reused.
    written_before: u64,
    disk: LoopDisk,
}

impl SlowDisk {
    /// Creates an empty disk of this many MiB without limits.
    ///
    /// # Panics
    /// Without root, loop devices or FUSE.
    #[must_use]
    pub fn new(mebibytes: u64) -> Self {
        Self::formatted_by(mebibytes, &["mkfs.ext4", "-F"])
    }

    /// Like [`SlowDisk::new`], with the file system that the command `mkfs` creates.
    ///
    /// # Panics
    /// Also if the command is missing, or the kernel cannot mount its file system.
    #[must_use]
    pub fn formatted_by(mebibytes: u64, mkfs: &[&str]) -> Self {
        assert!(Path::new("/dev/fuse").exists(), "a slow disk needs /dev/fuse");
        let disk = LoopDisk::formatted(mebibytes, mkfs);
        let mut command = Command::new("python3");
        command.args(["-c", include_str!("slow.py")]).arg(disk.image()).arg(disk.path());
        let server = Process::start("the slow disk", &mut command);
        let _ = server.wait_for_line("serving");
        disk.mount();
        Self { server, changes: 0, written_before: device_bytes_written(&disk), disk }
    }

    /// Returns the bytes that have reached the device. The value is invalid after a power failure.
    #[must_use]
    pub fn bytes_written(&self) -> u64 {
        device_bytes_written(&self.disk) - self.written_before
    }

    /// Replaces the limits, also for the requests in flight.
    pub fn limit(&mut self, limits: DiskLimits) {
        let DiskLimits { bytes_per_second, iops, flush_latency } = limits;
        let seconds = flush_latency.as_secs_f64();
        self.configure(&format!("{bytes_per_second} {iops} {seconds}"));
    }

    /// Lifts the limits, and fails each write to the device that contains `word` with EIO. [`SlowDisk::limit`] ends this.
    pub fn fail_writes_of(&mut self, word: &str) {
        self.configure(&format!("0 0 0 {word}"));
    }

    /// Fails all reads of the sector at `position` of the file `path` with EIO, until that sector is written again.
    pub fn break_sector(&mut self, path: &Path, position: u64) {
        self.configure(&format!("bad {position} {}", path.display()));
    }

    fn configure(&mut self, line: &str) {
        self.server.write_line(line);
        self.changes += 1;
        let _ = self.server.wait_for_line(&format!("limits {} applied", self.changes));
    }
}

fn device_bytes_written(disk: &LoopDisk) -> u64 {
    disk_writes(&disk.path()).expect("a loop device has counters").bytes
}

impl Deref for SlowDisk {
    type Target = LoopDisk;

    fn deref(&self) -> &LoopDisk {
        &self.disk
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        let status = self.server.wait_for_end();
        assert!(status.success() || std::thread::panicking(), "{}", self.server.output());
    }
}
