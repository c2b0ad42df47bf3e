//! Decides when the segments of dirty partitions are flushed. It does no I/O.
//!
//! For each *step* of bytes that the journal takes, about as many are flushed, oldest partition first. The disk therefore
//! sees an even load.
//!
//! Each partition has its turn once per *lap* of one step per dirty partition. The live frames take about one lap, so
//! the journal grows with the number of busy partitions, and each fsync writes a whole step. Only when a lap no longer
//! fits into the journal do several partitions share a step.
//!
//! The partitions that are flushed together form a *round*. Each round has a fixed cost in the file system, which grows
//! with the number of busy partitions, so a round waits until it has enough bytes to be worth that cost.
//!
//! At a low rate, a lap would take very long. The dirty partitions therefore also *expire* periodically, and ticks
//! flush those for which the laps are too slow.

use super::format::PartitionKey;
use super::ring::FrameRing;

/// A partition with this many steps of dirty bytes does not wait for its turn.
const BUSY_STEPS: u64 = 2;
/// A nearly full journal flushes at least this many partitions at a time.
const URGENT_PARTITIONS: usize = 32;
/// A round waits for this many bytes per dirty partition. On ext4, it writes about a quarter as many for their inodes.
const ROUND_BYTES_PER_PARTITION: u64 = 4 << 10;
/// A round starts at the latest when this many partitions are due. It fsyncs at most this many at once.
pub(crate) const ROUND_PARTITIONS: usize = 128;
/// The flushes of expired partitions are spread over this many ticks, with at least [`EXPIRED_PARTITIONS_MIN`] in each.
const EXPIRY_TICKS: usize = 60;
const EXPIRED_PARTITIONS_MIN: usize = 32;

#[derive(Debug, Default)]
pub(super) struct FlushSchedule {
    /// The size of the frames for which no flush has been scheduled.
    unscheduled_bytes: u64,
    /// The partition with the most dirty bytes among those that were written since the last step.
    busiest: Option<(u64, PartitionKey)>,
    /// The partitions that need this frame or an earlier one have expired.
    expired_sequence: u64,
    /// The number of expired partitions that may stay dirty, and the amount by which each tick lowers it.
    expired_max: usize,
    expired_per_tick: usize,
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
        let is_small = self.unscheduled_bytes < dirty.len() as u64 * ROUND_BYTES_PER_PARTITION;
        if is_small && count < ROUND_PARTITIONS && !ring.is_nearly_full() {
            return Vec::new();
        }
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

    /// Expires the `dirty` partitions, which need frame `sequence` or an earlier one.
    pub(super) fn expire(&mut self, sequence: u64, dirty: usize) {
        self.expired_sequence = sequence;
        self.expired_max = dirty;
        self.expired_per_tick = dirty.div_ceil(EXPIRY_TICKS).max(EXPIRED_PARTITIONS_MIN);
    }

    /// Returns the expired partitions to flush in this tick, given the oldest frame of each `dirty` one, oldest first.
    pub(super) fn take_expired(
        &mut self,
        dirty: impl Iterator<Item = (u64, PartitionKey)>,
    ) -> Vec<PartitionKey> {
        self.expired_max = self.expired_max.saturating_sub(self.expired_per_tick);
        let expired = dirty.take_while(|(needed, _)| *needed <= self.expired_sequence);
        let mut due: Vec<_> = expired.map(|(_, key)| key).collect();
        due.truncate(due.len().saturating_sub(self.expired_max));
        due
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use protocol_codec::Uuid;

    use super::*;

    const STEP: u64 = 1 << 20;

    /// Runs the ticks of one expiry, while `partitions` always have new records. Returns the sizes of the rounds that the
    /// `bytes` of each tick have caused, and of those that the expiry has.
    fn rounds(partitions: i32, bytes: u64) -> (Vec<usize>, Vec<usize>) {
        let ring = FrameRing::new(384 << 20, 0);
        let key = |partition| PartitionKey { topic_id: Uuid::ZERO, partition };
        let mut dirty: VecDeque<_> = (0..partitions).map(|it| (1, key(it))).collect();
        let mut schedule = FlushSchedule::default();
        schedule.expire(1, dirty.len());
        let mut sizes = [Vec::new(), Vec::new()];
        let mut flush = |cause: usize, due: Vec<PartitionKey>, dirty: &mut VecDeque<_>| {
            dirty.drain(..due.len());
            dirty.extend(due.iter().map(|key| (2, *key)));
            sizes[cause].extend(Some(due.len()).filter(|size| *size > 0));
        };
        for _ in 0..EXPIRY_TICKS {
            for _ in 0..100 {
                schedule.on_frame(bytes / 100);
                let due = schedule.take_due(dirty.iter().map(|(_, key)| *key), &ring, STEP);
                flush(0, due, &mut dirty);
            }
            flush(1, schedule.take_expired(dirty.iter().copied()), &mut dirty);
        }
        assert!(dirty.iter().all(|(needed, _)| *needed == 2), "an expired partition is dirty");
        sizes.into()
    }

    #[test]
    fn many_busy_partitions_are_flushed_in_few_rounds_and_never_expire() {
        let (sizes, expired) = rounds(3000, 12_000_000);
        assert!(sizes.iter().all(|size| (128..=129).contains(size)), "{sizes:?}");
        assert_eq!((sizes.len(), expired), (63, vec![]));
    }

    #[test]
    fn a_high_rate_does_not_make_the_rounds_larger() {
        let (sizes, _) = rounds(1000, 100 * STEP);
        assert!(sizes.iter().all(|size| (15..=16).contains(size)), "{sizes:?}");
    }

    #[test]
    fn few_partitions_are_flushed_one_step_at_a_time() {
        assert_eq!(rounds(12, 100 * STEP).0, [1; 6000]);
    }

    #[test]
    fn slow_partitions_expire_evenly() {
        assert_eq!(rounds(3000, 10_000), (vec![], vec![50; 60]));
        assert_eq!(rounds(12, 10_000), (vec![], vec![12]));
    }
}
