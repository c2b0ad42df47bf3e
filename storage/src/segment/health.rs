//! Whether the files of a segment are known or suspected to be damaged.
//!
//! Any code that finds corruption makes the segment *suspect*, through [`Segment::corrupt`]. An inspection then either
//! clears the suspicion or records the first [`Damage`]. This state is not stored: after a restart, the same checks
//! find the damage again.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::Offset;

use super::{Segment, SegmentError};
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums};
use crate::fs::{Fs, OpenMode, size_and_crc};
use crate::lock::Mutex;

/// A part of a segment that must not be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    /// The bytes up to the next valid batch. They may extend beyond the end of a truncated file.
    pub(crate) positions: Range<u64>,
    pub(crate) offsets: Range<Offset>,
    /// The position and the offset at which the repair continues.
    pub(crate) next: (u64, Offset),
    pub(crate) kind: DamageKind,
    pub(crate) reason: String,
}

/// The evidence of a [`Damage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DamageKind {
    /// A batch is invalid, or the file is shorter than its recorded size.
    Invalid,
    /// Offsets are missing from a log that is not known to be compacted. This alone proves nothing.
    Gap,
    /// A valid batch disagrees with the leader epoch cache. Either of them may be wrong.
    Epoch,
    /// The file differs from its recorded checksum at an unknown position.
    Unlocated,
}

/// The state of one segment.
#[derive(Debug, Default)]
pub(super) struct Health {
    is_suspect: AtomicBool,
    /// Whether `damage` is set. Reads check this without a lock.
    is_damaged: AtomicBool,
    /// The leader epochs of the batches decrease, so no leader epoch cache can match them.
    has_unordered_epochs: AtomicBool,
    damage: Mutex<Option<Box<Damage>>>,
}

impl Segment {
    /// Requests an inspection, unless damage is known already. Its repair ends with one.
    pub(crate) fn suspect(&self) {
        if !self.is_damaged() {
            self.request_inspection();
        }
    }

    /// Requests an inspection if the result of a scrub contradicts the known state, as after a temporary read error.
    pub(crate) fn note_scrubbed(&self, is_valid: bool) {
        if is_valid == self.is_damaged() {
            self.request_inspection();
        }
    }

    pub(crate) fn request_inspection(&self) {
        self.health.is_suspect.store(true, Ordering::Release);
        self.files.report_suspect();
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.health.is_suspect.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn is_damaged(&self) -> bool {
        self.health.is_damaged.load(Ordering::Acquire)
    }

    /// Returns the first known damage. It takes no lock if there is none.
    #[inline]
    pub(crate) fn damage(&self) -> Option<Damage> {
        self.is_damaged().then(|| self.health.damage.lock().as_deref().cloned())?
    }

    /// Fails if the file is known to have lost its end, so that its indexes may be incomplete too.
    pub(crate) fn ensure_complete(&self) -> Result<(), SegmentError> {
        let lost = self.damage().filter(|damage| damage.positions.end > self.size());
        lost.map_or(Ok(()), |damage| Err(damage.to_error(self)))
    }

    /// Records the result of an inspection, which ends the suspicion.
    pub(crate) fn set_damage(&self, damage: Option<Damage>) {
        let mut current = self.health.damage.lock();
        self.health.is_damaged.store(damage.is_some(), Ordering::Release);
        self.health.is_suspect.store(false, Ordering::Release);
        *current = damage.map(Box::new);
    }

    /// Takes over the state of the segment that this one is a copy of.
    pub(crate) fn inherit_health(&self, original: &Self) {
        if original.is_damaged() || original.is_suspect() {
            self.set_damage(original.damage());
            self.request_inspection();
        }
    }

    /// Forgets damage that a truncation to `size` bytes has removed.
    pub(super) fn truncate_damage(&self, size: u64) {
        let Some(damage) = self.damage() else { return };
        if damage.positions.start >= size {
            self.set_damage(None);
        } else {
            self.request_inspection();
        }
    }

    pub(crate) fn has_unordered_epochs(&self) -> bool {
        self.health.has_unordered_epochs.load(Ordering::Acquire)
    }

    pub(crate) fn set_unordered_epochs(&self) {
        self.health.has_unordered_epochs.store(true, Ordering::Release);
    }

    /// Records that a repair has rewritten the file up to position `end`. Work that has read the old bytes is outdated.
    pub(crate) fn note_rewritten(&self, end: u64) {
        self.truncations.fetch_add(1, Ordering::AcqRel);
        self.size.fetch_max(end, Ordering::AcqRel);
    }

    /// Returns the entry of `checksums` for the file with `suffix`.
    pub(crate) fn recorded_checksum(
        &self,
        checksums: &SealedChecksums,
        suffix: &str,
    ) -> Option<FileChecksum> {
        checksums.get(&format!("{:020}{suffix}", self.base_offset))
    }

    /// Returns whether the file with `suffix` is readable and matches its entry in `checksums`, or `None` if it has no
    /// entry. `pace` receives the size of each read, and returns whether to continue.
    pub(crate) fn matches_checksum(
        &self,
        fs: &dyn Fs,
        checksums: &SealedChecksums,
        suffix: &str,
        pace: &dyn Fn(usize) -> bool,
    ) -> Option<bool> {
        let FileChecksum { bytes, crc } = self.recorded_checksum(checksums, suffix)?;
        let file = fs.open(&self.path(suffix), OpenMode::Read);
        Some(file.and_then(|file| size_and_crc(&*file, pace)).is_ok_and(|it| it == (bytes, crc)))
    }

    /// Closes the `.log` file, so that the next use opens the file that has its name now.
    pub(crate) fn reopen(&self) {
        self.log.close();
    }
}

impl Damage {
    /// Returns a damaged range that covers all `offsets` of a segment with `bytes` bytes.
    pub(crate) fn unlocated(bytes: u64, offsets: Range<Offset>) -> Self {
        Self {
            positions: 0..bytes,
            next: (0, offsets.start),
            offsets,
            kind: DamageKind::Unlocated,
            reason: "the file is missing, or its size or checksum differs from the one in barnabas-sealed".to_owned(),
        }
    }

    /// Returns the error for a read of the damaged part.
    pub(crate) fn to_error(&self, segment: &Segment) -> SegmentError {
        let path = segment.path(LOG_SUFFIX);
        SegmentError::Corrupt { path, position: self.positions.start, reason: self.reason.clone() }
    }
}
