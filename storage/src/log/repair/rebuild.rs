//! Rebuilds the files that are derived from the batches. The caller holds the maintenance lock.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::RepairLogError;
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::log::Log;
use crate::segment::Segment;

impl Log {
    /// Rebuilds the indexes of an intact segment. If it is sealed, this also writes them and their checksums.
    pub(super) fn rebuild_indexes(&self, segment: &Arc<Segment>) -> Result<(), RepairLogError> {
        let writer = self.lock_to_write()?;
        let is_sealed = writer.durability.is_sealed(segment.base_offset());
        // Only appends to the active segment must wait.
        let writer = Arc::ptr_eq(&writer.active, segment).then_some(writer);
        let segments = self.segment_list();
        segment.set_indexes(segment.rebuild_indexes(self.fs())?);
        segment.reset_aborted(true);
        let number = self.position_of_segment(segment).unwrap_or(segments.len());
        self.ensure_txn_index(&segments, number)?;
        drop(writer);
        if !is_sealed {
            return Ok(());
        }
        self.check_write(segment.remove_index_files(self.fs()))?;
        for file in self.check_write(segment.seal(self.fs()))?.into_iter().flatten() {
            self.check_write(file.sync_data())?;
        }
        self.check_write(self.fs().sync_dir(self.path()))?;
        let computed = checksum_segment(self.fs(), self.path(), segment.base_offset())?;
        let _guard = self.dir().sealed().lock();
        let mut checksums = SealedChecksums::read(self.fs(), self.path()).unwrap_or_default();
        checksums.retain(|base| base != segment.base_offset());
        computed.into_iter().for_each(|(name, checksum)| checksums.set(name, checksum));
        self.check_write(checksums.write(self.fs(), self.path()))?;
        segment.note_rewritten(0);
        self.lock_writer().replacements += 1;
        Ok(())
    }

    /// Corrects the leader epoch cache, after a checksum or another replica has confirmed a batch that disagrees with it.
    pub(super) fn accept_epochs(&self, segment: &Segment) -> Result<(), RepairLogError> {
        if !self.rebuild_epochs()? {
            segment.set_unordered_epochs();
        }
        segment.request_inspection();
        Ok(())
    }

    /// Rebuilds the leader epochs of the local records, and returns whether they have changed.
    fn rebuild_epochs(&self) -> Result<bool, RepairLogError> {
        let writer = self.lock_to_write()?;
        let end = writer.end();
        let segments = self.segment_list();
        let start = segments.first().map_or(Offset::ZERO, |first| first.base_offset());
        // Earlier epochs belong to the records in tiered storage.
        let earlier = writer.epochs.entries().iter().filter(|entry| entry.start_offset < start);
        let mut epochs: LeaderEpochCache = earlier.copied().collect();
        drop(writer);
        let has_remote_epochs = !epochs.is_empty();
        for segment in segments.iter().filter(|segment| segment.size() > 0) {
            let mut scan = segment.scan_in_bulk(self.fs(), 0)?;
            while let Some(batch) = scan.next()? {
                let offset = Offset(batch.header.base_offset);
                if offset < end.offset {
                    epochs.assign(LeaderEpoch(batch.header.partition_leader_epoch), offset);
                }
            }
        }
        if !has_remote_epochs {
            epochs.truncate_from_start(self.stored_start_offset());
        }
        let mut writer = self.lock_to_write()?;
        for entry in writer.epochs.entries().iter().filter(|it| it.start_offset >= end.offset) {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        if epochs.entries() == writer.epochs.entries() {
            return Ok(false);
        }
        tracing::warn!(partition = %self.topic_partition, "Repaired the leader epochs of a log");
        writer.epochs = epochs;
        writer.durability.mark_epochs_changed();
        Ok(true)
    }
}
