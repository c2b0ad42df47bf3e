//! InitProducerId for a transactional ID: bumps the epoch, which fences earlier producers.
//!
//! A producer that sends its current ID and epoch during its own open transaction waits for the abort and then
//! continues. In Kafka, the retry that it is told to make would fence it.

use protocol_codec::ErrorCode;

use super::event::{Answer, Event, Init, Now, Outcome, Token};
use super::state::{Claim, Decision, NO_EPOCH, NeedsProducerId, Transaction, TransactionState};
use super::{Machine, TooLarge, charges};

impl Machine {
    pub(super) fn init(&mut self, now: Now, out: &mut Outcome, token: Token, init: Init) {
        let id = init.transactional_id.clone();
        let Some(known) = self.transactions.get(&id) else {
            if self.transactions.admit(&id, charges::idle_size(&id)).is_err() {
                return out.reply(token, Answer::Producer(Err(ErrorCode::PolicyViolation)));
            }
            let Some(producer_id) = init.new_producer_id else {
                return out.reply(token, Answer::NeedsProducerId);
            };
            let first = Transaction::new(producer_id, init.timeout_ms, now.wall_ms);
            return self.welcome(out, token, &init, first);
        };
        if let TransactionState::Prepare(_) = known.state {
            return self.park(now, &id, Event::Init(token, init));
        }
        // A request without a producer ID takes over the transactional ID.
        let claim = init.producer.map_or(Ok(Claim::Current), |asker| known.claim(asker));
        let Ok(claim) = claim else {
            return out.reply(token, Answer::Producer(Err(ErrorCode::ProducerFenced)));
        };
        let mut next = known.into_owned();
        if next.state == TransactionState::Ongoing {
            tracing::info!(
                transactional_id = %id, producer_id = next.producer.id, epoch = next.producer.epoch,
                "Aborting the open transaction because a producer initialized its transactional ID"
            );
            next.fence();
            self.decide(now, out, &id, next, Decision::Abort);
            return self.park(now, &id, Event::Init(token, init));
        }
        let epoch_last = self.config.epoch_last;
        if let Err(NeedsProducerId) = next.advance(claim, epoch_last, init.new_producer_id) {
            return out.reply(token, Answer::NeedsProducerId);
        }
        if init.producer.is_none() {
            next.previous.epoch = NO_EPOCH;
        }
        next.become_empty(init.timeout_ms, now.wall_ms);
        self.welcome(out, token, &init, next);
    }

    fn welcome(&mut self, out: &mut Outcome, token: Token, init: &Init, next: Transaction) {
        let producer = next.producer;
        let written = self.write_if_it_fits(out, &init.transactional_id, next);
        let begun = written.map(|()| producer).map_err(|TooLarge| ErrorCode::InvalidRequest);
        out.reply(token, Answer::Producer(begun));
    }
}
