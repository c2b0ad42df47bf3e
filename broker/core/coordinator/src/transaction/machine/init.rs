//! InitProducerId for a transactional ID: bumps the epoch, which fences earlier producers.
//!
//! A producer that sends its current ID and epoch during its own open transaction waits for the abort and then
//! continues. In Kafka, the retry that the error code requests would fence it.

use protocol_codec::ErrorCode;

use super::event::{Event, InitProducer, Now, Outcome, Token, TxnResponse};
use super::state::{
    Decision, NO_EPOCH, NeedsProducerId, ProducerMatch, Transaction, TransactionState,
};
use super::{TooLarge, TransactionMachine, charges};

impl TransactionMachine {
    pub(super) fn init(&mut self, now: Now, out: &mut Outcome, token: Token, init: InitProducer) {
        let id = init.transactional_id.clone();
        let Some(current) = self.transactions.get(&id) else {
            if self.transactions.admit(&id, charges::idle_size(&id)).is_err() {
                return out.reply(token, TxnResponse::Producer(Err(ErrorCode::PolicyViolation)));
            }
            let Some(producer_id) = init.new_producer_id else {
                return out.reply(token, TxnResponse::NeedsProducerId);
            };
            let first = Transaction::new(producer_id, init.timeout_ms, now.wall_ms);
            return self.complete_init(out, token, &init, first);
        };
        if let TransactionState::Prepare(_) = current.state {
            return self.park(now, &id, Event::Init(token, init));
        }
        // A request without a producer ID takes over the transactional ID.
        let claim = init
            .producer
            .map_or(Ok(ProducerMatch::Current), |caller| current.match_producer(caller));
        let Ok(claim) = claim else {
            return out.reply(token, TxnResponse::Producer(Err(ErrorCode::ProducerFenced)));
        };
        let mut next = current.into_owned();
        if next.state == TransactionState::Ongoing {
            tracing::info!(
                transactional_id = %id, producer_id = next.producer.id, epoch = next.producer.epoch,
                "Aborting the open transaction because a producer initialized its transactional ID"
            );
            next.fence();
            self.prepare(now, out, &id, next, Decision::Abort);
            return self.park(now, &id, Event::Init(token, init));
        }
        let epoch_last = self.config.epoch_last;
        if let Err(NeedsProducerId) = next.advance(claim, epoch_last, init.new_producer_id) {
            return out.reply(token, TxnResponse::NeedsProducerId);
        }
        if init.producer.is_none() {
            next.previous.epoch = NO_EPOCH;
        }
        next.become_empty(init.timeout_ms, now.wall_ms);
        self.complete_init(out, token, &init, next);
    }

    fn complete_init(
        &mut self,
        out: &mut Outcome,
        token: Token,
        init: &InitProducer,
        next: Transaction,
    ) {
        let producer = next.producer;
        let written = self.write_if_it_fits(out, &init.transactional_id, next);
        let result = written.map(|()| producer).map_err(|TooLarge| ErrorCode::InvalidRequest);
        out.reply(token, TxnResponse::Producer(result));
    }
}
