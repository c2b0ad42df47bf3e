//! The offsets that a log publishes to readers that take no lock.
//!
//! They are copies of the state in [`Writer`], and only this module stores them. Each function that does so takes the
//! `Writer`, so the writer lock admits one at a time. Stores use `Release` and loads `Acquire`.
//!
//! A reader may see one offset from before a change and another from after it. The order of the stores makes that safe:
//!
//! - An append publishes the log end before the high watermark, so a committed record can be read.
//! - The first unstable offset is published before the high watermark and read after it, so no reader treats an open
//!   transaction as decided.
//! - The first batch that awaits a required fsync is published before the log end and read after it, so no reader
//!   acknowledges that batch.

use std::sync::atomic::Ordering;

use protocol_codec::Offset;

use super::atomic_offset::AtomicOffset;
use super::log_end::{AtomicLogEnd, LogEnd};
use super::writer::Writer;
use super::{Log, ReplicaRole};

/// The published offsets of one log.
#[derive(Debug)]
pub(super) struct PublishedOffsets {
    end: AtomicLogEnd,
    high_watermark: AtomicOffset,
    /// See [`Writer::first_unstable`].
    first_unstable: AtomicOffset,
    /// The first batch whose required fsync is pending, or [`Offset::MAX`].
    first_required: AtomicOffset,
    durable_end: AtomicOffset,
    recovery_point: AtomicOffset,
}

impl PublishedOffsets {
    pub(super) fn new(writer: &Writer) -> Self {
        Self {
            end: AtomicLogEnd::new(writer.end()),
            high_watermark: AtomicOffset::new(writer.commit.high_watermark()),
            first_unstable: AtomicOffset::new(writer.first_unstable()),
            first_required: AtomicOffset::new(writer.durability.first_required()),
            durable_end: AtomicOffset::new(writer.durability.durable().offset),
            recovery_point: AtomicOffset::new(writer.durability.recovery_point()),
        }
    }

    /// Returns the log end offset together with its file position.
    #[inline]
    pub(super) fn end(&self) -> LogEnd {
        self.end.load()
    }
}

impl Log {
    /// Returns the offset of the next record to be appended.
    pub fn log_end_offset(&self) -> Offset {
        self.offsets.end.offset()
    }

    /// Returns the high watermark: the offset below which records are committed and visible to consumers.
    pub fn high_watermark(&self) -> Offset {
        self.offsets.high_watermark.load(Ordering::Acquire)
    }

    /// Returns the last stable offset (LSO), the limit for `read_committed` consumers. It never exceeds the
    /// [`Log::high_watermark`] read at the start of the call.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.high_watermark();
        let first_unstable = self.offsets.first_unstable.load(Ordering::Acquire);
        high_watermark.min(first_unstable.max(self.log_start_offset()))
    }

    /// Returns the offset below which all records are on stable storage, in a segment or in the journal.
    pub fn durable_end(&self) -> Offset {
        self.offsets.durable_end.load(Ordering::Acquire)
    }

    /// Returns the offset up to which a follower may acknowledge its records. It is the log end offset, unless
    /// `barnabas.durability=fsync` or `flush.messages` requires an fsync that has not completed.
    pub fn acknowledgeable_end(&self) -> Offset {
        let end = self.log_end_offset();
        end.min(self.offsets.first_required.load(Ordering::Acquire))
    }

    /// Returns the offset below which records, indexes and leader epochs are durable in the log's own files and need no
    /// recovery. It is stored in `recovery-point-offset-checkpoint`.
    pub(crate) fn recovery_point(&self) -> Offset {
        self.offsets.recovery_point.load(Ordering::Acquire)
    }

    /// Publishes the log end and the high watermark. `last_batch` is the offset and file position of an appended batch.
    pub(super) fn publish_end(&self, writer: &mut Writer, last_batch: Option<(Offset, u64)>) {
        let mut end = writer.end();
        if let Some((offset, position)) = last_batch {
            end.last_batch_offset = offset;
            end.last_batch_position = position;
        }
        assert!(end.last_batch_position <= end.position && end.last_batch_offset <= end.offset);
        self.offsets.first_required.store(writer.durability.first_required(), Ordering::Release);
        self.offsets.end.publish(end);
        self.publish_high_watermark(writer);
    }

    /// Advances the high watermark as far as possible, and publishes it.
    pub(super) fn publish_high_watermark(&self, writer: &mut Writer) {
        // A leader is an in-sync replica too, so it commits only what it may acknowledge itself.
        let end = match writer.commit.role() {
            ReplicaRole::Leader { .. } => {
                writer.next_offset.min(writer.durability.first_required())
            }
            ReplicaRole::Follower { .. } => writer.next_offset,
        };
        writer.commit.advance(end, writer.durability.first_unsynced_acks_all());
        if let Err(violation) = self.check_high_watermark(writer) {
            // The checkpoint must not store the wrong value.
            writer.commit.restart_at(self.high_watermark());
            self.reject_writes(&violation);
            return;
        }
        let high_watermark = writer.commit.high_watermark();
        if let Some(producers) = writer.producers.allocated_mut() {
            producers.on_high_watermark(high_watermark);
        }
        self.offsets.first_unstable.store(writer.first_unstable(), Ordering::Release);
        self.offsets.high_watermark.store(high_watermark, Ordering::Release);
    }

    /// Publishes the durable end offset and the recovery point.
    pub(super) fn publish_durability(&self, writer: &Writer) {
        self.offsets.durable_end.store(writer.durability.durable().offset, Ordering::Release);
        self.offsets.first_required.store(writer.durability.first_required(), Ordering::Release);
        self.offsets.recovery_point.store(writer.durability.recovery_point(), Ordering::Release);
    }
}
