//! The invariants of a log's offsets that release builds check. See docs/internals/invariants.md.

use protocol_codec::Offset;

use super::writer::Writer;
use super::{Log, ReplicaRole, Unwritable};
use crate::{Violation, ensure_invariant};

impl Log {
    /// Fails the log and its waiters. It rejects appends, truncation and retention until it is opened again.
    #[cold]
    pub fn stop(&self, violation: &Violation) {
        self.reject_writes(violation);
        self.fail_waiters();
    }

    /// Like [`Log::stop`], but runs no callbacks, so the caller may hold the writer lock.
    #[cold]
    pub(super) fn reject_writes(&self, violation: &Violation) -> Unwritable {
        let reason = violation.to_string();
        self.fail(&reason);
        Unwritable::LogFailed { log: self.topic_partition.clone(), reason }
    }

    /// Checks the high watermark in `writer` before it is published. Only a follower truncates, and it publishes the
    /// result before it releases the lock.
    #[inline]
    pub(super) fn check_high_watermark(&self, writer: &Writer) -> Result<(), Violation> {
        let high_watermark = writer.commit.high_watermark();
        ensure_invariant!(
            high_watermark <= writer.next_offset
                && (high_watermark >= self.high_watermark()
                    || matches!(writer.commit.role(), ReplicaRole::Follower { .. })),
            self.topic_partition,
            "expected a high watermark between its last value {} and the log end offset {}, but it is {}",
            self.high_watermark(),
            writer.next_offset,
            high_watermark
        );
        Ok(())
    }

    /// Checks the result of an fsync before it is published. `sync_lock` excludes truncations and other fsyncs.
    #[inline]
    pub(super) fn check_durable_end(&self, writer: &Writer, end: Offset) -> Result<(), Violation> {
        ensure_invariant!(
            (self.durable_end()..=writer.next_offset).contains(&end),
            self.topic_partition,
            "expected a durable end offset between its last value {} and the log end offset {}, but it is {end}",
            self.durable_end(),
            writer.next_offset
        );
        Ok(())
    }

    /// Checks the new log `end` of a truncation to `offset`.
    pub(super) fn check_truncation(&self, offset: Offset, end: Offset) -> Result<(), Violation> {
        ensure_invariant!(
            end <= offset,
            self.topic_partition,
            "expected the truncated log to end at or before offset {offset}, but it would end at {end}"
        );
        Ok(())
    }

    /// Checks that retention may delete the records below `end`. A tiered log has the only copy of those from
    /// `remote_end` on. The caller holds `maintenance_lock`, so no truncation has lowered an offset since the selection.
    pub(super) fn check_deletion(
        &self,
        end: Offset,
        remote_end: Option<Offset>,
    ) -> Result<(), Violation> {
        let high_watermark = self.high_watermark();
        ensure_invariant!(
            end <= high_watermark,
            self.topic_partition,
            "expected retention to stop at the high watermark {high_watermark}, but it would delete up to offset {end}"
        );
        let limit = remote_end.unwrap_or(Offset::MAX).max(self.stored_start_offset());
        ensure_invariant!(
            end <= limit,
            self.topic_partition,
            "expected retention to stop at offset {limit}, where the uploaded records end, but it would delete up to {end}"
        );
        Ok(())
    }
}
