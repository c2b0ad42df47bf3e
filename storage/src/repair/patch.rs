//! Overwrites the damaged bytes of a segment with the batches of another replica.
//!
//! The same offset and leader epoch identify the same batch on every replica, unless compaction has removed some of its
//! records. Mixing the results of two cleaners could revive a deleted key. A compacted segment therefore takes a batch
//! only if the damaged one has its CRC or its contents, or if the recorded checksum of the file will verify the result.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::{Batch, split_batches};
use protocol_codec::{LeaderEpoch, Offset};

use crate::cleaner;
use crate::files::sealed_checksums::SealedChecksums;
use crate::fs::{File, read_at_most};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::log::{Log, LogJob, Maintenance};
use crate::log_state::snapshot::LogSnapshot;
use crate::segment::health::{Damage, DamageKind};
use crate::segment::scan::BatchAt;
use crate::segment::{Segment, SegmentError};
use crate::segment_change::{ChangeError, SegmentChange, SegmentRepair, StateChange};

/// The positions in a batch of its base offset, its leader epoch, its CRC, and the bytes that the CRC covers.
const BASE_OFFSET: std::ops::Range<usize> = 0..8;

const EPOCH_POSITION: u64 = 12;

const CRC: std::ops::Range<usize> = 17..21;

const COVERED_FROM: usize = 21;

/// The batches that continue the repair of a damaged range.
#[derive(Debug)]
pub(crate) struct Patch {
    pub(crate) bytes: Vec<u8>,
    next_offset: Offset,
    /// Whether `bytes` differ from the file.
    pub(crate) has_changes: bool,
    /// Whether the other replica has no further records in the damaged range.
    is_complete: bool,
}

/// A damaged range, with the facts that identify the batches that belong there.
#[derive(Debug)]
pub(crate) struct PatchTarget<'a> {
    pub(crate) file: &'a dyn File,
    pub(crate) damage: &'a Damage,
    pub(crate) epochs: &'a LeaderEpochCache,
    /// The batches before this offset are deleted, so `epochs` does not cover them.
    pub(crate) log_start_offset: Offset,
    /// Whether the offset and the leader epoch may not identify a batch.
    pub(crate) is_ambiguous: bool,
    /// Whether `barnabas-sealed` has a checksum that will verify the result.
    pub(crate) has_checksum: bool,
}

/// Continues the repair of the segment that needs `offset`, one of [`damaged_offsets`](super::damaged_offsets), with the `records` that
/// another replica has from that offset on. Returns whether they were usable. The overwritten bytes are kept in a
/// file. After the last batch, the segment awaits [`inspect`](super::inspect).
///
/// # Errors
/// Fails on an I/O error or a full disk, or if the log is not writable.
pub fn patch(log: LogJob<'_>, offset: Offset, records: &Bytes) -> Result<bool, ChangeError> {
    let maintenance = Maintenance::begin(&log)?;
    let segments = log.segment_list();
    let mut damaged = segments.iter().filter_map(|it| Some((it, it.damage()?)));
    let Some((segment, mut damage)) = damaged.find(|(_, it)| it.next.1 == offset) else {
        return Ok(true);
    };
    if damage.kind == DamageKind::Unlocated {
        return Ok(false);
    }
    let epochs = log.snapshot().epochs;
    let target = PatchTarget {
        file: &*segment.file(log.fs())?,
        damage: &damage,
        epochs: &epochs,
        log_start_offset: log.log_start_offset(),
        is_ambiguous: cleaner::may_be_compacted(&log),
        has_checksum: SealedChecksums::read(log.fs(), log.path())
            .is_ok_and(|checksums| checksums.log_bytes(segment.base_offset()).is_some()),
    };
    let patch = match target.select_batches(records) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            drop(maintenance);
            return remove_bad_blocks(&log, segment);
        }
        patch => patch.map_err(|error| segment.io_error(error))?,
    };
    if patch.bytes.is_empty() {
        return Ok(false);
    }
    if patch.has_changes {
        let overwrite = SegmentRepair::Overwrite { position: damage.next.0, bytes: &patch.bytes };
        maintenance.apply(SegmentChange::Repair(segment, overwrite))?;
    } else if damage.kind == DamageKind::Epoch {
        return accept_epochs(&log, &maintenance, segment).map(|()| true);
    } else if damage.next.0 == damage.positions.start {
        // The other replica has the same bytes. Only a read error that has ended can change the next inspection.
        segment.request_inspection();
        return Ok(false);
    }
    damage.next = (damage.next.0 + patch.bytes.len() as u64, patch.next_offset);
    let is_done = patch.is_complete
        || damage.next.0 >= damage.positions.end
        || damage.next.1 >= damage.offsets.end;
    segment.set_damage(Some(damage));
    if is_done {
        segment.request_inspection();
    }
    Ok(true)
}

impl PatchTarget<'_> {
    /// Returns the batches among `records` that continue the repair.
    pub(crate) fn select_batches(&self, records: &Bytes) -> io::Result<Patch> {
        let damage = self.damage;
        let (start, next_offset) = damage.next;
        let mut patch =
            Patch { bytes: Vec::new(), next_offset, has_changes: false, is_complete: false };
        let batches = split_batches(records.clone()).map_while(Result::ok);
        let mut consumed = 0;
        for batch in batches.take_while(|batch| batch.view().verify_checksum().is_ok()) {
            let header = batch.header();
            let theirs = records.get(consumed..consumed + header.size()).unwrap_or_default();
            consumed += header.size();
            if Offset(header.base_offset) >= damage.offsets.end {
                patch.is_complete = true;
                break;
            }
            let position = start + patch.bytes.len() as u64;
            let mut own = vec![0; theirs.len()];
            let read = read_at_most(self.file, &mut own, position)?;
            own.truncate(read);
            let fits = Offset(header.base_offset) >= patch.next_offset
                && Offset(header.next_offset()) <= damage.offsets.end
                && position + theirs.len() as u64 <= damage.positions.end;
            if fits && (own == theirs || self.may_replace(&patch, &batch, &own, theirs)) {
                patch.has_changes |= own != theirs;
                patch.bytes.extend_from_slice(theirs);
                patch.next_offset = Offset(header.next_offset());
            }
        }
        Ok(patch)
    }

    /// Returns whether `batch`, whose bytes are `theirs`, is the one that belongs at the place of the bytes `own`.
    fn may_replace(&self, patch: &Patch, batch: &Batch, own: &[u8], theirs: &[u8]) -> bool {
        let damage = self.damage;
        let header = batch.header();
        let epoch = self.epochs.epoch_for_offset(Offset(header.last_offset()));
        let is_deleted = Offset(header.next_offset()) <= self.log_start_offset;
        if !is_deleted && epoch != LeaderEpoch::from_wire(header.partition_leader_epoch) {
            return false;
        }
        let has_same_contents = own.get(CRC) == theirs.get(CRC)
            || own.get(COVERED_FROM..) == theirs.get(COVERED_FROM..);
        if self.is_ambiguous {
            // Zeros have replaced a bad block.
            let is_erased =
                || own.iter().zip(theirs).all(|(own, theirs)| own == theirs || *own == 0);
            return has_same_contents && own.get(BASE_OFFSET) == theirs.get(BASE_OFFSET)
                || own.len() < theirs.len() && damage.positions.end != u64::MAX
                || self.has_checksum && is_erased();
        }
        // A batch with a valid CRC is never replaced with other records.
        Offset(header.base_offset) == patch.next_offset
            && (damage.kind == DamageKind::Invalid || own.is_empty() || has_same_contents)
    }
}

/// Turns the bad blocks of `segment` into invalid batches, which the next inspection finds. Returns `false` if the disk has
/// no space for that.
fn remove_bad_blocks(log: &Log, segment: &Arc<Segment>) -> Result<bool, ChangeError> {
    // Only a sealed file can be replaced.
    if log.snapshot().is_active(segment) {
        log.roll()?;
    }
    log.flush()?;
    let maintenance = Maintenance::begin(log)?;
    if super::contains(log, segment) {
        match maintenance.apply(SegmentChange::Repair(segment, SegmentRepair::RemoveBadBlocks)) {
            Ok(true) => segment.request_inspection(),
            Ok(false) => {}
            Err(ChangeError::NoSpace { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns the leader epoch that the batch at `position` must have, if its own differs in one bit and the next batch does
/// not share that difference. The leader epoch checkpoint has a checksum, so the batch is the one that has changed.
pub(super) fn unflipped_epoch(
    log: &Log,
    segment: &Segment,
    position: u64,
) -> Result<Option<LeaderEpoch>, SegmentError> {
    let epochs = log.snapshot().epochs;
    let mut scan = segment.scan(log.fs(), position, segment.size())?;
    let Some(BatchAt { header, .. }) = scan.next()? else { return Ok(None) };
    let found = header.partition_leader_epoch;
    let is_shared = scan.next().ok().flatten().is_some_and(|BatchAt { header: next, .. }| {
        next.partition_leader_epoch == found
            && epochs.epoch_for_offset(Offset(next.base_offset)) != Some(LeaderEpoch(found))
    });
    let expected = epochs.epoch_for_offset(Offset(header.last_offset()));
    Ok(expected.filter(|epoch| (epoch.0 ^ found).count_ones() == 1 && !is_shared))
}

/// Overwrites the leader epoch of the batch at `position`. The segment then awaits another inspection.
pub(super) fn restore_epoch(
    maintenance: &Maintenance<'_>,
    segment: &Arc<Segment>,
    position: u64,
    epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    let bytes = &epoch.0.to_be_bytes();
    let repair = SegmentRepair::Overwrite { position: position + EPOCH_POSITION, bytes };
    maintenance.apply(SegmentChange::Repair(segment, repair))?;
    tracing::warn!(%segment, position, "Repaired the leader epoch of a batch");
    segment.request_inspection();
    Ok(())
}

/// Rebuilds the leader epochs from the batches, after a checksum or another replica has confirmed a batch of `segment` that
/// disagrees with them.
pub(super) fn accept_epochs(
    log: &Log,
    maintenance: &Maintenance<'_>,
    segment: &Arc<Segment>,
) -> Result<(), ChangeError> {
    let LogSnapshot { segments, epochs: known, end, .. } = maintenance.snapshot()?;
    let end = end.offset;
    let start = segments.first().map_or(Offset::ZERO, |first| first.base_offset());
    // Earlier epochs belong to the records in tiered storage.
    let earlier = known.entries().iter().filter(|entry| entry.start_offset < start);
    let mut epochs: LeaderEpochCache = earlier.copied().collect();
    let has_remote_epochs = !epochs.is_empty();
    for segment in segments.iter().filter(|segment| segment.size() > 0) {
        let mut scan = segment.scan_in_bulk(log.fs(), 0)?;
        while let Some(batch) = scan.next()? {
            let offset = Offset(batch.header.base_offset);
            if offset < end {
                epochs.assign(LeaderEpoch(batch.header.partition_leader_epoch), offset);
            }
        }
    }
    if !has_remote_epochs {
        epochs.truncate_from_start(log.stored_start_offset());
    }
    if maintenance.apply(SegmentChange::State(StateChange::SetEpochs { epochs, end }))? {
        tracing::warn!(partition = %log.topic_partition(), "Repaired the leader epochs of a log");
    } else {
        segment.set_unordered_epochs();
    }
    segment.request_inspection();
    Ok(())
}
