//! Reads the kernel's counters of a block device, which show whether a blocked call waits in a queue that is moving.
//!
//! The queue also holds requests that this process cannot pace: the kernel's writeback and other programs.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor, stat};

/// The positions of the counters (`Documentation/block/stat.rst` in Linux).
const SECTORS_WRITTEN: usize = 6;
const IN_FLIGHT: usize = 8;
const FLUSHES: usize = 15;

/// The device of a directory. It never shows progress if there are no counters, as on NFS, Btrfs, ZFS and macOS.
#[derive(Clone, Debug, Default)]
pub struct BlockDevice {
    counters: Option<PathBuf>,
    /// The completed work at the previous sample, if the device was busy.
    completed: Option<u64>,
}

impl BlockDevice {
    /// Finds the device that holds `dir`. Only this function accesses the directory.
    pub fn of(dir: &Path) -> Self {
        let path = |id| PathBuf::from(format!("/sys/dev/block/{}:{}/stat", major(id), minor(id)));
        Self { counters: stat(dir).ok().map(|found| path(found.st_dev)), completed: None }
    }

    /// Returns whether the device was busy at this sample and the previous one, and has completed a write or a flush in
    /// between. A device that is often idle does not explain why a call is blocked.
    pub fn sample(&mut self) -> bool {
        let text = self.counters.as_ref().and_then(|path| fs::read_to_string(path).ok());
        self.observe(&text.unwrap_or_default())
    }

    fn observe(&mut self, text: &str) -> bool {
        let counter = |index| {
            let word = text.split_whitespace().nth(index);
            word.and_then(|word| word.parse::<u64>().ok()).unwrap_or(0)
        };
        let completed = counter(SECTORS_WRITTEN).wrapping_add(counter(FLUSHES));
        let now = (counter(IN_FLIGHT) > 0).then_some(completed);
        std::mem::replace(&mut self.completed, now).zip(now).is_some_and(|(old, new)| old != new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_writes_and_flushes_of_a_busy_device_are_progress() {
        let mut device = BlockDevice::default();
        let samples = [(8, 1, 0), (16, 1, 0), (16, 2, 0), (16, 1, 1), (24, 0, 1), (32, 1, 1)];
        let progress = samples.map(|(sectors, in_flight, flushes)| {
            device.observe(&format!("0 0 0 0 0 0 {sectors} 0 {in_flight} 0 0 0 0 0 0 {flushes} 0"))
        });
        assert_eq!(progress, [false, true, false, true, false, false]);
    }
}
