//! Applies a member's acknowledgements for one partition, either all or none.
//!
//! They take effect once the share coordinator has persisted them. If that write fails, the member keeps the records
//! until their original locks expire.

use broker_config::share_group::SharePartitionConfig;

use super::{AckOutcome, ArchiveReason, DeliveryState, InFlightState, SharePartition};

/// The type of an acknowledgement (KIP-932).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckType {
    /// The offset has no record.
    Gap,
    Accept,
    /// Makes the record available for redelivery.
    Release,
    /// Archives the record without redelivery.
    Reject,
    /// Extends the acquisition lock.
    Renew,
}

/// An acknowledgement of the offsets `first..=last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ack {
    pub first: i64,
    pub last: i64,
    pub kind: AckType,
}

/// Why acknowledgements are rejected. The messages are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// No record is in flight, for example after a leader change.
    #[error("Batch record not found. The request batch offsets are not found in the cache.")]
    NothingInFlight,
    #[error("Batch record not found. The first offset in request is past acquired records.")]
    FirstOffsetUnknown,
    #[error("Batch record not found. The last offset in request is past acquired records.")]
    LastOffsetUnknown,
    #[error("The batch cannot be acknowledged. The batch is not in the acquired state.")]
    NotAcquired,
    #[error("Member is not the owner of batch record")]
    NotOwner,
    #[error("Renewing acquisition locks is not enabled for the group.")]
    NoRenewal,
}

impl SharePartition {
    /// Applies acknowledgements. Returns the number of the write that persists them, or `None` if none is needed.
    ///
    /// # Errors
    /// The member does not hold all of the records, or lock renewal is disabled.
    pub fn acknowledge(
        &mut self,
        now_ms: i64,
        member: &str,
        acks: &[Ack],
    ) -> Result<Option<u64>, AckError> {
        let mut last_acked = None;
        for ack in acks {
            self.check(member, ack)?;
            // A range may start at the last offset of the previous one, but only a renewed record is still acquired.
            if last_acked == Some(ack.first) && ack.first >= self.start {
                return Err(AckError::NotAcquired);
            }
            last_acked = (ack.kind != AckType::Renew).then_some(ack.last);
        }
        let mut write = None;
        for ack in acks {
            // Offsets below the start offset have been deleted from the log or completed.
            for range in self.ranges(ack.first.max(self.start), ack.last) {
                let DeliveryState::Acquired(mut lock) = range.value.state.clone() else { continue };
                let deliveries = range.value.deliveries;
                let state = if ack.kind == AckType::Renew {
                    lock.until_ms = lock.until_ms.max(now_ms.saturating_add(self.config.lock_ms));
                    DeliveryState::Acquired(lock)
                } else {
                    let outcome = self.outcome_of(now_ms, ack.kind, deliveries);
                    let number = self.writes.add(range.first, range.last);
                    write = Some(number);
                    DeliveryState::Committing(lock, outcome, number)
                };
                self.records.set(range.first, range.last, range.value.with_state(state));
            }
        }
        Ok(write)
    }

    fn check(&self, member: &str, ack: &Ack) -> Result<(), AckError> {
        if ack.last < self.start {
            return Ok(());
        } else if self.records.is_empty() {
            return Err(AckError::NothingInFlight);
        } else if ack.first >= self.end {
            return Err(AckError::FirstOffsetUnknown);
        } else if ack.last >= self.end {
            return Err(AckError::LastOffsetUnknown);
        }
        for range in self.records.between(ack.first.max(self.start), ack.last) {
            match &range.value.state {
                state if state.is_held_by(member) => {}
                DeliveryState::Acquired(_) => return Err(AckError::NotOwner),
                _ => return Err(AckError::NotAcquired),
            }
        }
        if ack.kind == AckType::Renew && !self.config.renews {
            return Err(AckError::NoRenewal);
        }
        Ok(())
    }

    fn outcome_of(&self, now_ms: i64, kind: AckType, deliveries: i16) -> AckOutcome {
        match kind {
            AckType::Accept => AckOutcome::Acknowledged,
            AckType::Release if deliveries < self.config.deliveries_max => {
                AckOutcome::Available { from_ms: self.available_from(now_ms, deliveries) }
            }
            AckType::Release => self.archive_outcome(ArchiveReason::Exhausted),
            AckType::Reject => self.archive_outcome(ArchiveReason::Rejected),
            AckType::Gap | AckType::Renew => AckOutcome::Gap,
        }
    }

    pub(super) fn archive_outcome(&self, reason: ArchiveReason) -> AckOutcome {
        AckOutcome::Archive { reason, needs_dlq: self.config.has_dead_letters }
    }

    /// Returns when a released record becomes available. The backoff doubles with each delivery.
    fn available_from(&self, now_ms: i64, deliveries: i16) -> i64 {
        let SharePartitionConfig { backoff_ms, backoff_max_ms, .. } = self.config;
        if backoff_ms <= 0 {
            return i64::MIN;
        }
        let doublings = u32::from(deliveries.max(1).unsigned_abs()) - 1;
        let delay_ms = backoff_ms.saturating_mul(1_i64.checked_shl(doublings.min(40)).unwrap_or(1));
        now_ms.saturating_add(delay_ms.min(backoff_max_ms.max(backoff_ms)))
    }

    /// Applies the acknowledgements that this write has persisted.
    pub(super) fn commit_acks(&mut self, first: i64, last: i64, write: u64) {
        for range in self.ranges(first, last) {
            let DeliveryState::Committing(_, outcome, by) = range.value.state else { continue };
            if by != write {
                continue;
            }
            match outcome {
                AckOutcome::Archive { reason, needs_dlq } => {
                    self.note_archived(&range, reason, needs_dlq)
                }
                AckOutcome::Available { from_ms } if from_ms != i64::MIN => self.wake_at(from_ms),
                AckOutcome::Available { .. } | AckOutcome::Acknowledged | AckOutcome::Gap => {}
            }
            let record = match outcome {
                AckOutcome::Acknowledged => InFlightState::DONE,
                _ => range.value.with_state(outcome.into()),
            };
            self.records.set(range.first, range.last, record);
        }
    }

    /// Returns the records of a failed write to their members.
    pub(super) fn roll_back_acks(&mut self, first: i64, last: i64, write: u64) {
        for range in self.ranges(first, last) {
            let DeliveryState::Committing(lock, _, by) = &range.value.state else { continue };
            if *by != write {
                continue;
            }
            self.wake_at(lock.until_ms);
            let record = range.value.with_state(DeliveryState::Acquired(lock.clone()));
            self.records.set(range.first, range.last, record);
        }
    }
}
