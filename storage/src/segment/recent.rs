//! Which bytes of a segment this process has written recently.
//!
//! Their batches were verified when they arrived, and the page cache usually still has them, so a read need not verify
//! them again. The ticks of the log manager divide the time into periods. The bytes of the current and the previous
//! period are recent.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Segment;

/// The length of a period in ticks of one second. Linux keeps a written page dirty, and thus cached, for up to 30 seconds
/// (`vm.dirty_expire_centisecs`).
pub(crate) const PERIOD_TICKS: u32 = 30;

/// The first write of the latest even and odd period. The upper half of a value is the period, and the lower half is the
/// inverted position. A later period or a lower position is therefore greater, and zero means that nothing was written.
#[derive(Debug, Default)]
pub(super) struct RecentWrites([AtomicU64; 2]);

impl Segment {
    /// Records a write at `position`. The caller holds the writer lock.
    #[inline]
    pub(super) fn note_write(&self, position: u64) {
        let period = self.files.ticks() / PERIOD_TICKS;
        let write =
            (u64::from(period) << 32) | u64::from(!u32::try_from(position).unwrap_or(u32::MAX));
        let first = &self.recent.0[period as usize % 2];
        if write > first.load(Ordering::Relaxed) {
            first.store(write, Ordering::Relaxed);
        }
    }

    /// Returns whether the bytes from `position` on are recent, and nothing suggests that the segment is damaged.
    #[inline]
    pub(crate) fn is_trusted_from(&self, position: u64) -> bool {
        let period = u64::from(self.files.ticks() / PERIOD_TICKS);
        let covers =
            |first: u64| (first >> 32) + 1 >= period && u64::from(!first as u32) <= position;
        self.recent.0.iter().any(|first| covers(first.load(Ordering::Relaxed)))
            && !self.is_suspect()
            && !self.is_damaged()
    }
}
