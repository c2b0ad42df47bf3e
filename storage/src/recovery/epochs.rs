//! Compares the leader epoch checkpoint with the batches.
//!
//! The file may be outdated, and the epoch of a batch has no checksum. The batches overrule the file, because a leader cannot
//! serve a batch that disagrees with its epochs, although these epochs make its followers truncate it. The exception is a
//! batch that cannot be right. It is *disputed*: the file stays as it is, and the batch is repaired.

use protocol_codec::records::BatchHeader;
use protocol_codec::records::header::NO_PARTITION_LEADER_EPOCH;
use protocol_codec::{LeaderEpoch, Offset};

use super::LogLoader;
use crate::leader_epoch_cache::{EpochEntry, LeaderEpochCache};
use crate::segment::SegmentError;
use crate::segment::reader::BatchAt;

/// The lowest bit whose flip raises an epoch so far that the controller does not skip past it.
const HIGH_BIT_MIN: u32 = 1 << 24;

/// Returns whether a batch with the epoch `found` is damaged, given the epoch in the file and those of its neighbors.
fn is_impossible(
    found: LeaderEpoch,
    expected: LeaderEpoch,
    (previous, next): (Option<LeaderEpoch>, Option<LeaderEpoch>),
) -> bool {
    let flipped = (found.0 ^ expected.0).cast_unsigned();
    let has_high_flip = found > expected && flipped.is_power_of_two() && flipped >= HIGH_BIT_MIN;
    previous > Some(found) || next.map_or(has_high_flip, |next| next < found)
}

/// Updates the leader epochs with the batches of one segment.
#[derive(Debug)]
pub(crate) struct EpochScan<'a> {
    epochs: &'a mut LeaderEpochCache,
    /// The epoch and the base offset of the last visited batch, which awaits its successor.
    pending: Option<EpochEntry>,
    /// The epoch of the batch before that one, unless it is disputed.
    previous: Option<LeaderEpoch>,
    has_changed: bool,
    disputed: Vec<Offset>,
}

impl<'a> EpochScan<'a> {
    pub(crate) fn new(epochs: &'a mut LeaderEpochCache) -> Self {
        Self { epochs, pending: None, previous: None, has_changed: false, disputed: Vec::new() }
    }

    pub(crate) fn visit(&mut self, header: &BatchHeader) {
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        self.assign_pending(Some(epoch));
        self.pending = Some(EpochEntry { epoch, start_offset: Offset(header.base_offset) });
    }

    /// Returns whether the epochs have changed, and the base offsets of the disputed batches.
    pub(crate) fn finish(mut self) -> (bool, Vec<Offset>) {
        self.assign_pending(None);
        (self.has_changed, self.disputed)
    }

    fn assign_pending(&mut self, next: Option<LeaderEpoch>) {
        let Some(EpochEntry { epoch, start_offset }) = self.pending.take() else { return };
        let previous = self.previous.replace(epoch);
        match self.epochs.epoch_for_offset(start_offset) {
            // Reassigning a known epoch would drop the later ones.
            Some(known) if known == epoch => {}
            Some(known) if is_impossible(epoch, known, (previous, next)) => {
                self.disputed.push(start_offset);
                self.previous = None;
            }
            _ => self.has_changed |= self.epochs.assign(epoch, start_offset),
        }
    }
}

impl LogLoader<'_> {
    /// Returns whether `epochs` have the epoch of the log's first batch. That batch follows the log start offset in a copy of
    /// a compacted log, and has no epoch if an old version of Kafka wrote it.
    pub(super) fn covers_start(&self, epochs: &LeaderEpochCache) -> Result<bool, SegmentError> {
        let Some((first, entry)) = self.segments.first().zip(epochs.entries().first()) else {
            return Ok(true);
        };
        let start = first.base_offset().max(self.open.log_start_offset);
        if entry.start_offset <= start {
            return Ok(true);
        }
        for segment in self.segments.iter().filter(|segment| segment.size() > 0) {
            let mut scan = segment.scan(self.fs, 0, segment.size())?;
            while let Some(BatchAt { header, .. }) = scan.next()? {
                if Offset(header.next_offset()) > start {
                    return Ok(entry.start_offset <= Offset(header.base_offset)
                        || header.partition_leader_epoch == NO_PARTITION_LEADER_EPOCH);
                }
            }
        }
        Ok(true)
    }

    /// Returns whether the last batch of a cleanly closed log overrules the file.
    pub(crate) fn has_outdated_epochs(&mut self, next_offset: Offset) -> bool {
        let last = self.batch_before(next_offset);
        let expected = self.epochs.epoch_for_offset(next_offset - 1);
        let Some((last, expected)) = last.zip(expected).filter(|(last, it)| last.epoch != *it)
        else {
            return false;
        };
        let previous = self.batch_before(last.start_offset).map(|batch| batch.epoch);
        // The shutdown has written the file, so it is current if its checksummed copy agrees with it.
        let is_file_intact = !self.lacks_epochs_copy && !self.epochs_changed;
        let is_disputed = is_file_intact
            && (last.epoch.0 ^ expected.0).count_ones() == 1
            && next_offset <= self.open.recovery_point
            || is_impossible(last.epoch, expected, (previous, None));
        self.disputed_epochs.extend(is_disputed.then_some(last.start_offset));
        !is_disputed
    }

    /// Returns the epoch and the base offset of the batch with the record before `end`.
    fn batch_before(&self, end: Offset) -> Option<EpochEntry> {
        let segment = self.segments.iter().rfind(|segment| segment.base_offset() < end)?;
        let header = segment.find_offset(self.fs, end - 1, segment.size()).ok()??.header;
        let epoch = LeaderEpoch::from_wire(header.partition_leader_epoch)?;
        let start_offset = Offset(header.base_offset);
        (start_offset < end).then_some(EpochEntry { epoch, start_offset })
    }
}
