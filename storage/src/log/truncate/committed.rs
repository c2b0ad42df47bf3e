//! Keeps the bytes that a truncation below the high watermark removes, in `*.log.cut-*` files.
//!
//! The tail of the segment that stays is copied, and later segments are renamed. The slow steps, the copy
//! and the fsyncs, happen before the writer's lock is taken and before anything is removed. A full disk
//! does not stop the truncation; the logged error then reports the number of discarded bytes.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::TruncateError;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::damaged;
use crate::files::names::LOG_SUFFIX;
use crate::log::Log;
use crate::log::deleted_files::remove_segment;
use crate::log::recover::saved_tail::SavedTail;
use crate::segment::Segment;

/// The committed records that a truncation removes, and the files that keep them.
#[derive(Debug)]
pub(super) struct CommittedLoss {
    offsets: Range<Offset>,
    kept: SavedTail,
}

impl Log {
    /// Prepares a truncation to `offset`. Returns `None` if it removes no committed record, or if
    /// `offset` is before the first segment, which takes a full truncation.
    pub(super) fn prepare_partial_loss(
        &self,
        offset: Offset,
    ) -> Result<Option<CommittedLoss>, TruncateError> {
        let segments = Vec::clone(&self.segments.load());
        let staying = segments.partition_point(|segment| segment.base_offset() <= offset);
        let (staying, removed) = segments.split_at(staying);
        let (Some(last), Some(mut loss)) = (staying.last(), self.loss_from(offset)) else {
            return Ok(None);
        };
        let position = self.position_of(last, offset)?;
        if position < last.size() {
            let (file, path) = (last.file(self.fs())?, last.path(LOG_SUFFIX));
            let copied = loss.kept.copy(self.fs(), &path, &*file, position, last.size());
            copied.map_err(|error| self.truncate_error(error))?;
        }
        self.sync_for_keeping(removed)?;
        Ok(Some(loss))
    }

    /// Prepares a full truncation. Returns `None` if all committed records are before `offset`:
    /// the leader has those records, or has deleted them on purpose.
    pub(super) fn prepare_full_loss(
        &self,
        offset: Offset,
    ) -> Result<Option<CommittedLoss>, TruncateError> {
        let loss = self.loss_from(offset);
        if loss.is_some() {
            self.sync_for_keeping(&Vec::clone(&self.segments.load()))?;
        }
        Ok(loss)
    }

    fn loss_from(&self, offset: Offset) -> Option<CommittedLoss> {
        let offsets = offset.max(self.stored_start_offset())..self.high_watermark();
        (!offsets.is_empty()).then(|| CommittedLoss { offsets, kept: SavedTail::unlimited() })
    }

    /// Makes the segments durable, and the names of the partition's directory and of the files in it.
    fn sync_for_keeping(&self, segments: &[Arc<Segment>]) -> Result<(), TruncateError> {
        let mut written = segments.iter().filter(|segment| segment.size() > 0);
        let synced = written.try_for_each(|segment| segment.sync_whole(self.fs()));
        let synced = synced.and_then(|()| self.sync_metadata_and_dir());
        let synced = synced.and_then(|()| self.fs().sync_dir(self.dir().path()));
        synced.map_err(|error| self.truncate_error(error))
    }

    /// Removes a segment's files. If there is a `loss` or the segment is damaged, its `.log` file is renamed instead.
    pub(super) fn remove_or_keep(
        &self,
        segment: &Segment,
        loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        if let Some(loss) = loss.filter(|_| segment.size() > 0) {
            segment.retire();
            retry_with_reserve(self.fs(), self.dir(), || {
                loss.kept.move_file(self.fs(), &segment.path(LOG_SUFFIX), segment.size())
            })?;
        } else if segment.is_damaged() && segment.size() > 0 {
            segment.retire();
            let path = segment.path(LOG_SUFFIX);
            retry_with_reserve(self.fs(), self.dir(), || damaged::set_aside(self.fs(), &path))?;
        }
        remove_segment(self.fs(), segment)
    }

    pub(super) fn report_loss(
        &self,
        loss: Option<CommittedLoss>,
        leader_epoch: Option<LeaderEpoch>,
    ) {
        let Some(CommittedLoss { offsets, kept }) = loss else { return };
        self.dir().count_truncation_below_high_watermark();
        self.dir().report_suspect(self.topic_partition.clone());
        tracing::error!(
            partition = %self.topic_partition, leader_epoch = LeaderEpoch::to_wire(leader_epoch), kept_in = %kept,
            "Truncated below the high watermark: the leader does not have the committed offsets {} to {}. \
             Read the removed records with `barnabas log dump --records FILE`",
            offsets.start, offsets.end - 1
        );
    }
}
