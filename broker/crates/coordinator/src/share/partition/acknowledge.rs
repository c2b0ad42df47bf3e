//! Applies a member's acknowledgements for one partition, either all or none.
//!
//! They take effect once the share coordinator has persisted them. If that write fails, the member keeps the records
//! until their original locks expire.

use broker_config::share_group::Settings;

use super::{Reason, Record, SharePartition, State, Verdict};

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
        let mut last_settled = None;
        for ack in acks {
            self.check(member, ack)?;
            // A range may start at the last offset of the previous one, but only a renewed record is still acquired.
            if last_settled == Some(ack.first) && ack.first >= self.start {
                return Err(AckError::NotAcquired);
            }
            last_settled = (ack.kind != AckType::Renew).then_some(ack.last);
        }
        let mut write = None;
        for ack in acks {
            // Offsets below the start offset have been deleted from the log or completed.
            for run in self.rows(ack.first.max(self.start), ack.last) {
                let State::Acquired(mut lock) = run.value.state.clone() else { continue };
                let deliveries = run.value.deliveries;
                let state = if ack.kind == AckType::Renew {
                    lock.until_ms = now_ms.saturating_add(self.settings.lock_ms);
                    State::Acquired(lock)
                } else {
                    let verdict = self.verdict(now_ms, ack.kind, deliveries);
                    let number = self.notes.add(run.first, run.last);
                    write = Some(number);
                    State::Settling(lock, verdict, number)
                };
                self.records.set(run.first, run.last, run.value.with_state(state));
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
        for run in self.records.between(ack.first.max(self.start), ack.last) {
            match &run.value.state {
                state if state.is_with(member) => {}
                State::Acquired(_) => return Err(AckError::NotOwner),
                _ => return Err(AckError::NotAcquired),
            }
        }
        if ack.kind == AckType::Renew && !self.settings.renews {
            return Err(AckError::NoRenewal);
        }
        Ok(())
    }

    fn verdict(&self, now_ms: i64, kind: AckType, deliveries: i16) -> Verdict {
        match kind {
            AckType::Accept => Verdict::Acknowledged,
            AckType::Release if deliveries < self.settings.deliveries_max => {
                Verdict::Available { from_ms: self.free_from(now_ms, deliveries) }
            }
            AckType::Release => self.given_up(Reason::Exhausted),
            AckType::Reject => self.given_up(Reason::Rejected),
            AckType::Gap | AckType::Renew => Verdict::Gap,
        }
    }

    pub(super) fn given_up(&self, reason: Reason) -> Verdict {
        Verdict::GivenUp { reason, is_kept: self.settings.has_dead_letters }
    }

    /// Returns when a released record becomes available. The backoff doubles with each delivery.
    fn free_from(&self, now_ms: i64, deliveries: i16) -> i64 {
        let Settings { backoff_ms, backoff_max_ms, .. } = self.settings;
        if backoff_ms <= 0 {
            return i64::MIN;
        }
        let doublings = u32::from(deliveries.max(1).unsigned_abs()) - 1;
        let pause_ms = backoff_ms.saturating_mul(1_i64.checked_shl(doublings.min(40)).unwrap_or(1));
        now_ms.saturating_add(pause_ms.min(backoff_max_ms.max(backoff_ms)))
    }

    /// Applies the acknowledgements that this write has persisted.
    pub(super) fn settled(&mut self, first: i64, last: i64, write: u64) {
        for run in self.rows(first, last) {
            let State::Settling(_, verdict, by) = run.value.state else { continue };
            if by != write {
                continue;
            }
            match verdict {
                Verdict::GivenUp { reason, is_kept } => self.note_given_up(&run, reason, is_kept),
                Verdict::Available { from_ms } if from_ms != i64::MIN => self.wake_at(from_ms),
                Verdict::Available { .. } | Verdict::Acknowledged | Verdict::Gap => {}
            }
            let record = match verdict {
                Verdict::Acknowledged => Record::DONE,
                _ => run.value.with_state(verdict.into()),
            };
            self.records.set(run.first, run.last, record);
        }
    }

    /// Returns the records of a failed write to their members.
    pub(super) fn unsettled(&mut self, first: i64, last: i64, write: u64) {
        for run in self.rows(first, last) {
            let State::Settling(lock, _, by) = &run.value.state else { continue };
            if *by != write {
                continue;
            }
            self.wake_at(lock.until_ms);
            let record = run.value.with_state(State::Acquired(lock.clone()));
            self.records.set(run.first, run.last, record);
        }
    }
}
