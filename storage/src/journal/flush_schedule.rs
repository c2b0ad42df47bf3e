//! Decides when the segments of dirty partitions are flushed. It does no I/O.
//!
//! Whenever the journal has taken another *step* of bytes, about as many are flushed, oldest partition first. The disk
//! therefore sees an even load, and a commit waits behind one step at most.
//!
//! Each partition has its turn once per *lap* of one step per dirty partition. The live frames take about one lap, so
//! the journal grows with the number of busy partitions, and each fsync writes a whole step. Only when a lap no longer
//! fits into the journal do several partitions share a step.

use super::format::PartitionKey;
use super::ring::FrameRing;

/// A partition with this many steps of dirty bytes does not wait for its turn.
const BUSY_STEPS: u64 = 2;
/// A nearly full journal flushes at least this many partitions at a time.
const URGENT_PARTITIONS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct FlushSchedule {
    /// The size of the frames for which no flush has been scheduled.
    unscheduled_bytes: u64,
    /// The partition with the most dirty bytes among those that were written since the last step.
    busiest: Option<(u64, PartitionKey)>,
}

impl FlushSchedule {
    pub(super) fn on_frame(&mut self, bytes: u64) {
        self.unscheduled_bytes += bytes;
    }

    /// Records that a partition now has `dirty_bytes` in total.
    pub(super) fn on_dirty(&mut self, key: PartitionKey, dirty_bytes: u64) {
        self.busiest = self.busiest.max(Some((dirty_bytes, key)));
    }

    pub(super) fn on_flushed(&mut self, key: PartitionKey) {
        self.busiest.take_if(|(_, busiest)| *busiest == key);
    }

    /// Returns the partitions to flush now, given the `dirty` ones, oldest first, and the `step` in bytes.
    ///
    /// Call it only when the previous flushes are done. If they were slow, it returns more partitions, which then get a
    /// larger share of the disk.
    pub(super) fn take_due(
        &mut self,
        dirty: impl ExactSizeIterator<Item = PartitionKey>,
        ring: &FrameRing,
        step: u64,
    ) -> Vec<PartitionKey> {
        if self.unscheduled_bytes < step && !ring.is_nearly_full() {
            return Vec::new();
        }
        // The live frames also include the step that is being flushed, and the next one.
        let lap_max = (ring.capacity() / 3 * 2).saturating_sub(2 * step);
        let share = (lap_max / dirty.len().max(1) as u64).clamp(1, step);
        let mut count = (self.unscheduled_bytes / share) as usize;
        self.unscheduled_bytes %= share;
        if ring.is_nearly_full() {
            count = (2 * count).max(URGENT_PARTITIONS);
        }
        let mut due: Vec<_> = dirty.take(count).collect();
        if let Some((bytes, key)) = self.busiest.take()
            && bytes >= BUSY_STEPS * step
            && !due.contains(&key)
        {
            due.push(key);
        }
        due
    }
}
