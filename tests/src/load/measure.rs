//! Reads the CPU and memory usage of a process from `/proc`, and the counters of a disk from `/sys`.

use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

/// Returns the user and system CPU seconds that the process has used.
#[must_use]
pub fn cpu_seconds(pid: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process runs");
    // The command name is in parentheses and may contain spaces.
    let after_name = stat.rsplit_once(')').expect("a stat line").1;
    let ticks = after_name.split_whitespace().skip(11).take(2);
    let ticks: f64 = ticks.map(|field| field.parse::<f64>().expect("ticks")).sum();
    ticks / rustix::param::clock_ticks_per_second() as f64
}

/// Returns the resident memory in MB (10^6 bytes).
#[must_use]
pub fn resident_mb(pid: u32) -> f64 {
    memory_mb(pid, "VmRSS:")
}

/// Returns the peak resident memory in MB.
#[must_use]
pub fn peak_resident_mb(pid: u32) -> f64 {
    memory_mb(pid, "VmHWM:")
}

fn memory_mb(pid: u32, name: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let line = status.lines().find(|line| line.starts_with(name)).expect("a line of memory");
    let kib: f64 = line.split_whitespace().nth(1).expect("a value").parse().expect("a number");
    kib * 1024.0 / 1e6
}

/// Returns the MB that the process has read from disks. Reads from the page cache do not count.
#[must_use]
pub fn disk_read_mb(pid: u32) -> f64 {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).expect("the process runs");
    let bytes = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "));
    bytes.expect("the kernel accounts I/O").parse::<f64>().expect("a number") / 1e6
}

/// The completed writes of a block device, from all processes and including the file system's metadata.
#[derive(Clone, Copy, Debug)]
pub struct DiskWrites {
    /// The number of requests, after the kernel has merged adjacent ones.
    pub requests: u64,
    pub bytes: u64,
}

/// Returns the totals of the device that stores `path`. Returns `None` if the file system does not report a block
/// device, like tmpfs, OverlayFS and Btrfs.
#[must_use]
pub fn disk_writes(path: &Path) -> Option<DiskWrites> {
    let device = rustix::fs::stat(path).expect("the path exists").st_dev;
    let file = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let line = std::fs::read_to_string(file).ok()?;
    // The kernel's Documentation/block/stat.rst lists the fields.
    let fields: Vec<u64> =
        line.split_whitespace().map(|field| field.parse().expect("a number")).collect();
    Some(DiskWrites { requests: fields[4], bytes: 512 * fields[6] })
}

/// Returns the ID of a wrapper shell's child process.
#[must_use]
pub fn child_of(pid: u32) -> u32 {
    let path = PathBuf::from(format!("/proc/{pid}/task/{pid}/children"));
    let children = std::fs::read_to_string(path).expect("the process runs");
    children.split_whitespace().next().expect("a child").parse().expect("a process id")
}

/// Returns the median. For an even count it is the upper of the two middle values.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    quantile(values, 0.5)
}

/// Returns the value that has `fraction` of the values below it, for example the 99th percentile for 0.99.
#[must_use]
pub fn quantile(values: &[f64], fraction: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[((sorted.len() as f64 * fraction) as usize).min(sorted.len() - 1)]
}
