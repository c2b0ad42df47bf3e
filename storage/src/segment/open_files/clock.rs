//! The CLOCK eviction ring of open files.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{OpenFile, Slot};

/// The ring index of a closed file.
pub(super) const NOT_IN_RING: usize = usize::MAX;

/// The ring of all open files. Protected by a lock.
#[derive(Debug, Default)]
pub(super) struct ClockRing {
    slots: Vec<Arc<Slot>>,
    hand: usize,
}

impl ClockRing {
    pub(super) fn add(&mut self, slot: &Arc<Slot>) {
        slot.ring_index.store(self.slots.len(), Ordering::Relaxed);
        self.slots.push(Arc::clone(slot));
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = &Arc<Slot>> {
        self.slots.iter()
    }

    pub(super) fn remove(&mut self, slot: &Slot) {
        let index = slot.ring_index.swap(NOT_IN_RING, Ordering::Relaxed);
        if index >= self.slots.len() {
            return;
        }
        self.slots.swap_remove(index);
        if let Some(moved) = self.slots.get(index) {
            moved.ring_index.store(index, Ordering::Relaxed);
        }
    }

    /// Evicts this file if it is unused and synced. The caller drops it after releasing the lock.
    pub(super) fn close(&mut self, slot: &Slot) -> Option<Arc<OpenFile>> {
        let file = slot.take_if_idle()?;
        self.remove(slot);
        Some(file)
    }

    /// Advances the hand over at most `scan_max` files until `count` are evicted. Returns the evicted files, to be
    /// dropped after releasing the lock, and the unused files that need an fsync first.
    pub(super) fn close_unused(
        &mut self,
        count: usize,
        scan_max: usize,
    ) -> (Vec<Arc<OpenFile>>, Vec<Arc<Slot>>) {
        let mut closed = Vec::new();
        let mut unsynced = Vec::new();
        // One revolution clears all used flags, so two are enough.
        for _ in 0..scan_max.min(self.slots.len().saturating_mul(2)) {
            if closed.len() >= count {
                break;
            }
            if self.hand >= self.slots.len() {
                self.hand = 0;
            }
            let Some(slot) = self.slots.get(self.hand).map(Arc::clone) else { break };
            if slot.is_used.swap(false, Ordering::Relaxed) {
                self.hand += 1;
            } else if slot.is_dirty() {
                unsynced.push(slot);
                self.hand += 1;
            } else if let Some(file) = self.close(&slot) {
                // Another file has moved to this index, so the hand stays.
                closed.push(file);
            } else {
                self.hand += 1;
            }
        }
        (closed, unsynced)
    }
}
