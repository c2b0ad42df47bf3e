//! Adds partitions to a transaction, and verifies them for leaders before the first batch is appended.

use protocol_codec::ErrorCode;

use super::event::{Add, Answer, Now, Outcome, Token};
use super::state::{Partitions, TransactionState};
use super::{Machine, TimerKey, TooLarge, charges};
use crate::runtime::owned::owned_str;

impl Machine {
    /// Returns whether the producer's previous transaction is still writing its markers.
    pub(super) fn is_being_finished(&self, add: &Add) -> bool {
        let known = self.of_producer(&add.transactional_id, add.producer);
        known.is_ok_and(|known| matches!(known.state, TransactionState::Prepare(_)))
    }

    pub(super) fn add(&mut self, now: Now, out: &mut Outcome, token: Token, add: Add) {
        let known = match self.of_producer(&add.transactional_id, add.producer) {
            Ok(known) => known,
            Err(error) => return out.reply(token, Answer::Done(error)),
        };
        let is_ongoing = known.state == TransactionState::Ongoing;
        if !is_ongoing || !known.contains(&add.partitions) {
            let mut next = known.into_owned();
            if !is_ongoing {
                next.state = TransactionState::Ongoing;
                next.started_ms = now.wall_ms;
                next.forget_previous();
            }
            next.updated_ms = now.wall_ms;
            for (topic, partitions) in &add.partitions {
                next.partitions.entry(owned_str(topic)).or_default().extend(partitions);
            }
            let size = charges::size(&add.transactional_id, &next);
            if self.transactions.admit(&add.transactional_id, size).is_err() {
                // Other transactions release their memory when they end, and all clients retry after this error.
                return out.reply(token, Answer::Done(ErrorCode::ConcurrentTransactions));
            }
            let at_ms = self.abort_deadline_ms(now, i64::from(next.timeout_ms));
            if let Err(TooLarge) = self.write_if_it_fits(out, &add.transactional_id, next) {
                tracing::warn!(
                    transactional_id = %add.transactional_id,
                    "Cannot add more partitions to a transaction: its record would exceed message.max.bytes"
                );
                // As in Kafka. Clients abort the transaction.
                return out.reply(token, Answer::Done(ErrorCode::UnknownServerError));
            }
            if !is_ongoing {
                self.timers.set(TimerKey::Timeout(owned_str(&add.transactional_id)), at_ms);
            }
        }
        out.reply(token, Answer::Done(ErrorCode::None));
    }

    /// Returns the given partitions that are not in the producer's transaction. A prepared transaction accepts no more
    /// records, so this never waits.
    pub(super) fn missing(&self, asked: &Add) -> Result<Partitions, ErrorCode> {
        let known = self.of_producer(&asked.transactional_id, asked.producer)?;
        let mut missing = asked.partitions.clone();
        if known.state == TransactionState::Ongoing {
            for (topic, partitions) in &mut missing {
                let of_topic = known.partitions.get(topic);
                partitions.retain(|index| of_topic.is_none_or(|known| !known.contains(index)));
            }
            missing.retain(|_, partitions| !partitions.is_empty());
        }
        Ok(missing)
    }
}
