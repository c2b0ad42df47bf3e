//! The offsets that a log publishes to readers that take no lock.
//!
//! They are copies of the state in [`LogState`], and only this module stores them. Each function that does so takes the
//! `LogState`, so the writer lock admits one at a time. Stores use `Release` and loads `Acquire`.
//!
//! A reader may see one offset from before a change and another from after it. The order of the stores makes that safe:
//!
//! - An append publishes the log end before the high watermark, so a committed record can be read.
//! - The first unstable offset is published before the high watermark and read after it, so no reader treats an open
//!   transaction as decided.
//! - The first batch that awaits a required fsync is published before the log end and read after it, so no reader
//!   acknowledges that batch.

use std::sync::atomic::Ordering;

use protocol_codec::{Offset, TopicPartition};

use super::LogState;
use super::atomic_offset::AtomicOffset;
use super::commit_state::ReplicaRole;
use super::log_end::{AtomicLogEnd, LogEnd};
use super::waiters::Durable;
use crate::{Violation, ensure_invariant};

/// The published offsets of one log.
#[derive(Debug)]
pub(crate) struct PublishedOffsets {
    end: AtomicLogEnd,
    high_watermark: AtomicOffset,
    /// See [`LogState::first_unstable`].
    first_unstable: AtomicOffset,
    /// The first batch whose required fsync is pending, or [`Offset::MAX`].
    first_required: AtomicOffset,
    durable_end: AtomicOffset,
    recovery_point: AtomicOffset,
}

impl PublishedOffsets {
    pub(crate) fn new(state: &LogState) -> Self {
        Self {
            end: AtomicLogEnd::new(state.end()),
            high_watermark: AtomicOffset::new(state.commit.high_watermark()),
            first_unstable: AtomicOffset::new(state.first_unstable()),
            first_required: AtomicOffset::new(state.durability.first_required()),
            durable_end: AtomicOffset::new(state.durability.durable().offset),
            recovery_point: AtomicOffset::new(state.durability.recovery_point()),
        }
    }

    /// Returns the log end offset together with its file position.
    #[inline]
    pub(crate) fn end(&self) -> LogEnd {
        self.end.load()
    }

    #[inline]
    pub(crate) fn log_end_offset(&self) -> Offset {
        self.end.offset()
    }

    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Returns the first offset of an undecided or unreplicated transaction. Read the high watermark first.
    #[inline]
    pub(crate) fn first_unstable(&self) -> Offset {
        self.first_unstable.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn durable_end(&self) -> Offset {
        self.durable_end.load(Ordering::Acquire)
    }

    /// Returns the proof for the records that have been fsynced.
    pub(crate) fn durable(&self) -> Durable {
        Durable::synced(self.durable_end())
    }

    #[inline]
    pub(crate) fn acknowledgeable_end(&self) -> Offset {
        let end = self.log_end_offset();
        end.min(self.first_required.load(Ordering::Acquire))
    }

    pub(crate) fn recovery_point(&self) -> Offset {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Publishes the log end. `last_batch` is the offset and file position of an appended batch.
    #[inline]
    pub(crate) fn publish_end(&self, state: &LogState, last_batch: Option<(Offset, u64)>) {
        let mut end = state.end();
        if let Some((offset, position)) = last_batch {
            end.last_batch_offset = offset;
            end.last_batch_position = position;
        }
        assert!(end.last_batch_position <= end.position && end.last_batch_offset <= end.offset);
        self.first_required.store(state.durability.first_required(), Ordering::Release);
        self.end.publish(end);
    }

    /// Advances the high watermark as far as possible, and publishes it. After an error, it stays where it was.
    pub(crate) fn publish_high_watermark(
        &self,
        state: &mut LogState,
        partition: &TopicPartition,
    ) -> Result<(), Violation> {
        // A leader is an in-sync replica too, so it commits only what it may acknowledge itself.
        let end = match state.commit.role() {
            ReplicaRole::Leader { .. } => state.next_offset.min(state.durability.first_required()),
            ReplicaRole::Follower { .. } => state.next_offset,
        };
        let end = state.commit.own_end(end, state.durability.durable().offset, state.next_offset);
        state.commit.advance(end, state.durability.first_unsynced_acks_all());
        if let Err(violation) = self.check_high_watermark(state, partition) {
            // The checkpoint must not store the wrong value.
            state.commit.restart_at(self.high_watermark());
            return Err(violation);
        }
        let high_watermark = state.commit.high_watermark();
        if let Some(producers) = state.producers.allocated_mut() {
            producers.on_high_watermark(high_watermark);
        }
        self.first_unstable.store(state.first_unstable(), Ordering::Release);
        self.high_watermark.store(high_watermark, Ordering::Release);
        Ok(())
    }

    /// Publishes the durable end offset and the recovery point.
    pub(crate) fn publish_durability(&self, state: &LogState) {
        self.durable_end.store(state.durability.durable().offset, Ordering::Release);
        self.first_required.store(state.durability.first_required(), Ordering::Release);
        self.recovery_point.store(state.durability.recovery_point(), Ordering::Release);
    }

    /// Checks the high watermark in `state` before it is published. Only a follower truncates, and it publishes the
    /// result before it releases the lock.
    #[inline]
    fn check_high_watermark(
        &self,
        state: &LogState,
        partition: &TopicPartition,
    ) -> Result<(), Violation> {
        let high_watermark = state.commit.high_watermark();
        ensure_invariant!(
            high_watermark <= state.next_offset
                && (high_watermark >= self.high_watermark()
                    || matches!(state.commit.role(), ReplicaRole::Follower { .. })),
            partition,
            "expected a high watermark between its last value {} and the log end offset {}, but it is {}",
            self.high_watermark(),
            state.next_offset,
            high_watermark
        );
        Ok(())
    }

    /// Checks the result of an fsync before it is published. `sync_lock` excludes truncations and other fsyncs.
    #[inline]
    pub(crate) fn check_durable_end(
        &self,
        state: &LogState,
        partition: &TopicPartition,
        end: Offset,
    ) -> Result<(), Violation> {
        ensure_invariant!(
            (self.durable_end()..=state.next_offset).contains(&end),
            partition,
            "expected a durable end offset between its last value {} and the log end offset {}, but it is {end}",
            self.durable_end(),
            state.next_offset
        );
        Ok(())
    }
}
