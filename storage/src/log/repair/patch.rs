//! Overwrites the damaged bytes of a segment with the batches of another replica.
//!
//! The same offset and leader epoch identify the same batch on every replica, unless compaction has removed some of its
//! records. Mixing the results of two cleaners could revive a deleted key. A compacted segment therefore takes a batch
//! only if the damaged one has its CRC or its contents, or if the recorded checksum of the file will verify the result.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::{Batch, split_batches};
use protocol_codec::{LeaderEpoch, Offset};

use super::RepairLogError;
use crate::files::damaged;
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::SealedChecksums;
use crate::fs::{File, Fs, OpenMode, is_out_of_space, read_at_most, write_all_at};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::log::Log;
use crate::log::job::LogJob;
use crate::log::recover::saved_tail::SavedTail;
use crate::segment::Segment;
use crate::segment::health::{Damage, DamageKind};

/// The positions in a batch of its base offset, its CRC, and the bytes that the CRC covers.
const BASE_OFFSET: std::ops::Range<usize> = 0..8;
const CRC: std::ops::Range<usize> = 17..21;
const COVERED_FROM: usize = 21;

/// The batches that continue the repair of a damaged range.
#[derive(Debug)]
pub(super) struct Patch {
    pub(super) bytes: Vec<u8>,
    next_offset: Offset,
    /// Whether `bytes` differ from the file.
    pub(super) has_changes: bool,
    /// Whether the other replica has no further records in the damaged range.
    is_complete: bool,
}

/// A damaged range, with the facts that identify the batches that belong there.
#[derive(Debug)]
pub(super) struct PatchTarget<'a> {
    pub(super) file: &'a dyn File,
    pub(super) damage: &'a Damage,
    pub(super) epochs: &'a LeaderEpochCache,
    /// The batches before this offset are deleted, so `epochs` does not cover them.
    pub(super) log_start_offset: Offset,
    /// Whether the offset and the leader epoch may not identify a batch.
    pub(super) is_ambiguous: bool,
    /// Whether `barnabas-sealed` has a checksum that will verify the result.
    pub(super) has_checksum: bool,
}

impl LogJob<'_> {
    /// Continues the repair of the segment that needs `offset`, one of [`Log::damaged_offsets`], with the `records` that
    /// another replica has from that offset on. Returns whether they were usable. The overwritten bytes are kept in a
    /// file. After the last batch, the segment awaits [`Log::inspect`].
    ///
    /// # Errors
    /// Fails on an I/O error or a full disk, or if the log is not writable.
    pub fn patch(&self, offset: Offset, records: &Bytes) -> Result<bool, RepairLogError> {
        let maintenance = self.maintenance_lock.lock();
        drop(self.lock_to_write()?);
        let segments = self.segment_list();
        let mut damaged = segments.iter().filter_map(|it| Some((it, it.damage()?)));
        let Some((segment, mut damage)) = damaged.find(|(_, it)| it.next.1 == offset) else {
            return Ok(true);
        };
        if damage.kind == DamageKind::Unlocated {
            return Ok(false);
        }
        let epochs = self.writer.lock().epochs.clone();
        let target = PatchTarget {
            file: &*segment.file(self.fs())?,
            damage: &damage,
            epochs: &epochs,
            log_start_offset: self.log_start_offset(),
            is_ambiguous: self.may_be_compacted(),
            has_checksum: SealedChecksums::read(self.fs(), self.path())
                .is_ok_and(|checksums| checksums.log_bytes(segment.base_offset()).is_some()),
        };
        let patch = match target.select_batches(records) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                drop(maintenance);
                return self.remove_bad_blocks(segment);
            }
            patch => patch.map_err(|error| segment.io_error(error))?,
        };
        if patch.bytes.is_empty() {
            return Ok(false);
        }
        if patch.has_changes {
            self.overwrite(segment, damage.next.0, &patch.bytes)?;
        } else if damage.kind == DamageKind::Epoch {
            return self.accept_epochs(segment).map(|()| true);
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
}

impl PatchTarget<'_> {
    /// Returns the batches among `records` that continue the repair.
    pub(super) fn select_batches(&self, records: &Bytes) -> io::Result<Patch> {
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

/// Overwrites the segment file at `path` from `start` on, and sets the old bytes aside. The caller fsyncs the file and
/// its directory.
pub(super) fn overwrite_file(
    fs: &dyn Fs,
    (path, file): (&Path, &dyn File),
    start: u64,
    bytes: &[u8],
) -> io::Result<()> {
    let end = fs.metadata(path)?.len.min(start + bytes.len() as u64);
    if start < end {
        let mut saved = SavedTail::unlimited();
        saved.copy(fs, path, file, start, end)?;
        for path in saved.into_files() {
            damaged::set_aside(fs, &path)?;
        }
    }
    write_all_at(file, &mut [IoSlice::new(bytes)], start)
}

impl Log {
    /// Turns the bad blocks of `segment` into invalid batches, which the next inspection finds. Returns `false` if the
    /// disk has no space for that.
    fn remove_bad_blocks(self: &Arc<Self>, segment: &Arc<Segment>) -> Result<bool, RepairLogError> {
        // Only a sealed file can be replaced.
        if Arc::ptr_eq(&self.lock_to_write()?.active, segment) {
            self.roll()?;
        }
        self.flush().map_err(|_| RepairLogError::DiskUnavailable)?;
        let _maintenance = self.maintenance_lock.lock();
        let is_sealed = self.lock_to_write()?.durability.is_sealed(segment.base_offset());
        if !is_sealed || self.position_of_segment(segment).is_none() {
            return Ok(true);
        }
        match damaged::remove_bad_blocks(self.fs(), &segment.path(LOG_SUFFIX)) {
            Err(error) if is_out_of_space(&error) => return Ok(false),
            removed => self.check_write(removed)?,
        }
        segment.reopen();
        segment.note_rewritten(0);
        self.lock_writer().replacements += 1;
        segment.request_inspection();
        Ok(true)
    }

    fn overwrite(&self, segment: &Segment, start: u64, bytes: &[u8]) -> Result<(), RepairLogError> {
        let end = start + bytes.len() as u64;
        if end > segment.size() && self.dir().is_full() {
            return Err(RepairLogError::DiskUnavailable);
        }
        let file = segment.file(self.fs())?;
        let path = segment.path(LOG_SUFFIX);
        self.check_write(overwrite_file(self.fs(), (&path, &*file), start, bytes))?;
        let file_guard = self.file_lock.lock();
        let synced = file.sync_data().and_then(|()| self.fs().sync_dir(self.path()));
        drop(file_guard);
        synced.inspect_err(|error| self.handle_sync_error(error, "fsync of a repaired segment"))?;
        segment.note_rewritten(end);
        self.lock_writer().replacements += 1;
        Ok(())
    }

    /// Pads a file that was deleted or truncated while the log was open, so that the lost bytes count as invalid batches.
    pub(super) fn restore_length(&self, segment: &Arc<Segment>) -> Result<(), RepairLogError> {
        let path = segment.path(LOG_SUFFIX);
        let writer = self.lock_to_write()?;
        match self.fs().metadata(&path) {
            Ok(found) if found.len >= segment.size() => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            // The open file has bytes that only its fsync can publish.
            Err(error) if !writer.durability.is_sealed(segment.base_offset()) => {
                return Err(error.into());
            }
            Err(_) => segment.reopen(),
        }
        Ok(self.fs().open(&path, OpenMode::Create)?.set_len(segment.size())?)
    }
}
