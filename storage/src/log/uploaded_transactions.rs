//! Makes the bucket the only authority for uploaded transactions whose markers this replica may have lost.
//!
//! A transaction is decided before its records are uploaded, but its marker can lie after the end of the remote range,
//! where an unclean election or a restore can remove it. The local log would then keep the transaction open forever, or
//! end it with the producer's next marker, which may contradict the bucket.
//!
//! A replica therefore checks its log before it leads or appends in a leader epoch, and again after a truncation. If
//! the check fails, the replica stops serving its copies of the uploaded records and treats the later records like a
//! replica that has never had those copies.
//!
//! Only the first step is durable. A replay of the log can reopen such a transaction, but the next check finds it again.
//!
//! The aborted index may omit the released records, so they stay hidden when the remote range no longer covers them,
//! as after tiering is disabled. The log then starts after them. If the log has become shorter, the check stores the
//! lower offset, because the file must never hide records that are appended later.

use std::collections::HashMap;

use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use super::Log;
use super::job::LogJob;
use super::start::file::{START_OFFSETS_FILE, StoredOffsets};
use super::truncate::TruncateError;
use super::writer::Writer;
use crate::segment::SegmentError;

impl LogJob<'_> {
    /// Makes [`Log::check_uploaded_transactions`] succeed. If necessary, it durably moves the local log start offset
    /// to the end of the uploaded records, and removes those records from the open transactions. A leader must become a
    /// follower for this call.
    ///
    /// # Errors
    /// Fails if this is not a follower in `leader_epoch`, or on an I/O error, corruption or a full disk.
    pub fn release_uploaded_transactions(
        &self,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        let _maintenance = self.maintenance_lock.lock();
        let mut writer = self.lock_to_follow(leader_epoch)?;
        let Some(end) = self.unverified_end(&mut writer, leader_epoch) else { return Ok(()) };
        let is_any_open =
            writer.producers.first_undecided_offset().is_some_and(|first| first < end);
        let first_offsets =
            if is_any_open { self.first_transactional_batches(end)? } else { HashMap::new() };
        let offsets = self.start.get();
        if offsets.must_store_released_end() || end != offsets.released_end() {
            let stored = StoredOffsets { released_end: Some(end), ..offsets.stored() };
            if let Err(source) = self.store_start_offsets(stored) {
                let path = self.path().join(START_OFFSETS_FILE);
                self.dir().handle_write_error(&source, &format!("write of {}", path.display()));
                return Err(SegmentError::Io { path, source }.into());
            }
            tracing::info!(
                partition = %self.topic_partition, epoch = leader_epoch.0,
                "Reading the records below offset {end} from tiered storage: the local log may lack \
                 the markers of their transactions"
            );
        }
        writer.producers.restart_transactions_at(end, &first_offsets);
        writer.transactions_checked_in = Some(leader_epoch);
        self.publish_high_watermark(&mut writer);
        self.on_start_changed(&mut writer);
        Ok(())
    }
}

impl Log {
    /// Returns whether the log is known to agree with the bucket about all uploaded transactions. A positive result
    /// holds until the next truncation or leader epoch. It performs no I/O, and returns `false` if the directory is hung.
    ///
    /// The log must not have diverged from the leader of `leader_epoch`.
    pub fn check_uploaded_transactions(&self, leader_epoch: LeaderEpoch) -> bool {
        if self.remote().is_none() {
            return true;
        }
        let writer = self.writer_unless_hung();
        writer.is_some_and(|mut writer| self.unverified_end(&mut writer, leader_epoch).is_none())
    }

    /// Returns the end of the uploaded records in this log, unless it agrees with the bucket about their transactions.
    fn unverified_end(&self, writer: &mut Writer, leader_epoch: LeaderEpoch) -> Option<Offset> {
        let range =
            self.remote().filter(|_| writer.transactions_checked_in != Some(leader_epoch))?;
        let offsets = self.start.get();
        let end = range.end_offset.min(writer.next_offset).max(offsets.released_end());
        let lacks_marker =
            writer.producers.first_undecided_offset().is_some_and(|first| first < end);
        // Without a record of the uploader's epoch or a later one, the markers may be from a history that it never had.
        // This applies only after the remote range, because the log has not diverged within it.
        let last = writer.epochs.entries().iter().rfind(|it| it.start_offset < writer.next_offset);
        // A copying leader has no record of its own epoch, and all copies of its source have the same markers.
        let commit_epoch =
            range.commit_epoch.filter(|epoch| *epoch >= self.view().first_local_epoch);
        let may_have_other_markers = range.has_records()
            && writer.next_offset > range.end_offset
            && last.map(|last| last.epoch) < commit_epoch
            && writer.producers.has_markers();
        if offsets.must_store_released_end() || lacks_marker || may_have_other_markers {
            return Some(end);
        }
        writer.transactions_checked_in = Some(leader_epoch);
        None
    }

    /// Returns the base offset of each producer's first transactional batch that has records at or after `from`.
    fn first_transactional_batches(
        &self,
        from: Offset,
    ) -> Result<HashMap<ProducerId, Offset>, SegmentError> {
        let (segments, mut first_offsets) = (self.segments.load(), HashMap::new());
        let after = segments.partition_point(|segment| segment.base_offset() <= from);
        for segment in segments.iter().skip(after.saturating_sub(1)).filter(|it| it.size() > 0) {
            let position = segment.position_before(self.fs(), from.max(segment.base_offset()))?;
            let mut scan = segment.scan_in_bulk(self.fs(), position)?;
            while let Some(header) = scan.next()?.map(|batch| batch.header) {
                let is_data =
                    header.attributes.is_transactional() && !header.attributes.is_control();
                if is_data && Offset(header.last_offset()) >= from {
                    let producer_id = ProducerId(header.producer_id);
                    first_offsets.entry(producer_id).or_insert(Offset(header.base_offset));
                }
            }
        }
        Ok(first_offsets)
    }
}
