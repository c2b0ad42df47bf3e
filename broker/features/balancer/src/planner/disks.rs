//! The projected usage of every log directory.
//!
//! Incoming replicas count from the time they are planned. Outgoing replicas are never credited, because their space
//! is freed only after the move has completed.

use super::model::Slot;
use crate::usage::{DirUsage, Space, UsageReport};

/// The directories of each broker, in the order of its report. A broker without a report has none.
#[derive(Clone, Debug)]
pub(crate) struct Disks(Vec<Vec<Dir>>);

#[derive(Clone, Copy, Debug)]
struct Dir {
    space: Space,
    is_cordoned: bool,
}

impl Disks {
    pub(super) fn new<'a>(reports: impl Iterator<Item = Option<&'a UsageReport>>) -> Self {
        let dir = |usage: &DirUsage| Dir { space: usage.space, is_cordoned: usage.is_cordoned };
        let dirs =
            reports.map(|report| report.iter().flat_map(|report| &report.dirs).map(dir).collect());
        Self(dirs.collect())
    }

    /// Returns the most likely directory for the broker's next log: the uncordoned one with the most free space.
    fn next_dir(&self, slot: Slot) -> Option<usize> {
        let usable = self.0[slot].iter().enumerate().filter(|(_, dir)| !dir.is_cordoned);
        usable.max_by_key(|(_, dir)| dir.space.free()).map(|(at, _)| at)
    }

    /// Returns whether a log fits in every directory that the broker may choose, which are those with at least half
    /// the free space of the emptiest. Otherwise, the same copy could be started and cancelled forever.
    pub(super) fn fits(&self, slot: Slot, size: u64, percent: u8) -> bool {
        let Some(emptiest) = self.next_dir(slot) else { return false };
        let free_min = self.space(slot, emptiest).free() / 2;
        self.0[slot]
            .iter()
            .filter(|dir| !dir.is_cordoned && dir.space.free() >= free_min)
            .all(|dir| dir.space.plus(size).excess(percent) == 0)
    }

    pub(crate) fn space(&self, slot: Slot, dir: usize) -> Space {
        self.0[slot][dir].space
    }

    /// Accounts for a new replica, and returns the directory that is expected to hold it.
    pub(crate) fn reserve(&mut self, slot: Slot, size: u64) -> Option<usize> {
        let dir = self.next_dir(slot)?;
        self.add(slot, dir, size);
        Some(dir)
    }

    pub(super) fn add(&mut self, slot: Slot, dir: usize, size: u64) {
        let space = &mut self.0[slot][dir].space;
        *space = space.plus(size);
    }

    /// Undoes a reservation.
    pub(super) fn release(&mut self, slot: Slot, dir: usize, size: u64) {
        let space = &mut self.0[slot][dir].space;
        space.used = space.used.saturating_sub(size);
    }
}

#[cfg(test)]
mod tests {
    use super::{Dir, Disks, Space};

    #[test]
    fn a_log_must_fit_in_every_directory_that_the_broker_may_choose() {
        let fits = |used: [u64; 2]| {
            let dirs =
                used.map(|used| Dir { space: Space { total: 100, used }, is_cordoned: false });
            Disks(vec![dirs.into()]).fits(0, 3, 85)
        };
        assert_eq!([[75, 80], [75, 84], [10, 84]].map(fits), [true, false, true]);
    }
}
