//! Commits and aborts transactions: prepare, write the markers, complete.
//!
//! EndTxn returns after all markers are written, so consumers see the records immediately and the next transaction does
//! not have to wait. The Complete record is deferred, and skipped if another record for the ID follows soon. A
//! coordinator that loads the log without it resends the markers, which is harmless.

use std::borrow::Cow;

use protocol_codec::{ErrorCode, StrBytes};

use super::event::{Answer, End, Event, Now, Outcome, Token};
use super::record::Record;
use super::state::{Claim, Decision, NeedsProducerId, Producer, Transaction, TransactionState};
use super::{Machine, TimerKey, markers};
use crate::runtime::StateMachine as _;
use crate::runtime::owned::owned_str;

/// How long the Complete record is deferred. A producer that starts its next transaction in this time saves a write. It
/// also bounds the markers that a failover resends.
pub(in crate::transaction) const FINISHED_DELAY_MS: i64 = 1_000;

/// How to handle an EndTxn request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// Moves the ongoing transaction to a Prepare state.
    Decide,
    /// Waits for the prepared transaction to complete.
    Wait,
    /// The request is a retry of one that succeeded.
    Done,
    /// Aborts without an open transaction. The epoch is still bumped, because the producer may have requests in flight.
    AbortNothing,
    Refuse(ErrorCode),
}

impl Machine {
    pub(super) fn end(&mut self, now: Now, out: &mut Outcome, token: Token, end: End) {
        let id = end.transactional_id.clone();
        let known = self.transactions.get(&id).ok_or(ErrorCode::InvalidProducerIdMapping);
        let claimed = known.and_then(|known| known.claim(end.producer).map(|claim| (known, claim)));
        let (known, claim) = match claimed {
            Ok(claimed) => claimed,
            Err(error) => return out.reply(token, Answer::Producer(Err(error))),
        };
        let verdict = verdict(known.state, claim, &end);
        let mut next = known.into_owned();
        match verdict {
            Verdict::Wait => return self.park(now, &id, Event::End(token, end)),
            Verdict::Refuse(error) => return out.reply(token, Answer::Producer(Err(error))),
            Verdict::Decide | Verdict::Done | Verdict::AbortNothing => {}
        }
        if end.version.has_epoch_per_transaction() {
            let epoch_last = self.config.epoch_last;
            if let Err(NeedsProducerId) = next.advance(claim, epoch_last, end.new_producer_id) {
                return out.reply(token, Answer::NeedsProducerId);
            }
        }
        if verdict == Verdict::Decide {
            next.version = end.version;
            self.decide(now, out, &id, next, end.decision);
            return self.park(now, &id, Event::End(token, end));
        }
        if verdict == Verdict::AbortNothing {
            next.version = end.version;
            next.state = TransactionState::Complete(Decision::Abort);
            (next.started_ms, next.updated_ms) = (now.wall_ms, now.wall_ms);
        }
        out.reply(token, Answer::Producer(Ok(next.producer)));
        if self.transactions.get(&id).as_deref() != Some(&next) {
            self.write(out, &id, next);
        }
    }

    /// Writes the Prepare record and schedules the markers.
    pub(super) fn decide(
        &mut self,
        now: Now,
        out: &mut Outcome,
        id: &StrBytes,
        mut next: Transaction,
        decision: Decision,
    ) {
        assert_eq!(
            next.state,
            TransactionState::Ongoing,
            "only an ongoing transaction can be prepared"
        );
        next.state = TransactionState::Prepare(decision);
        next.updated_ms = now.wall_ms;
        out.orders.push(markers(id, &next, decision));
        self.timers.cancel(&TimerKey::Timeout(id.clone()));
        self.write(out, id, next);
    }

    /// Schedules the markers of a transaction that an earlier coordinator prepared.
    ///
    /// The decision is committed again first. Another replica may hold an uncommitted Complete record at this
    /// offset. If that replica became the coordinator, it would write no marker in its epoch, and a delayed marker
    /// of this epoch could end the producer's next transaction.
    pub(super) fn resume(&mut self, out: &mut Outcome, id: &StrBytes) {
        let Some(transaction) = self.transactions.get(id).map(Cow::into_owned) else { return };
        let TransactionState::Prepare(decision) = transaction.state else { return };
        out.orders.push(markers(id, &transaction, decision));
        self.write(out, id, transaction);
    }

    /// Completes a transaction whose markers are all written, and handles the parked requests.
    pub(super) fn finished(
        &mut self,
        now: Now,
        out: &mut Outcome,
        id: &StrBytes,
        producer: Producer,
    ) {
        let Some(known) = self.transactions.get(id) else { return };
        let TransactionState::Prepare(decision) = known.state else { return };
        if known.ending() != producer {
            return;
        }
        let mut next = known.into_owned();
        next.state = TransactionState::Complete(decision);
        next.partitions.clear();
        next.updated_ms = now.wall_ms;
        let transactional_id = owned_str(id);
        self.unwritten.insert(transactional_id.clone());
        self.replay(&Record { transactional_id, transaction: Some(next) });
        if !self.timers.is_set(&TimerKey::Finished) {
            self.timers.set(TimerKey::Finished, now.ms.saturating_add(FINISHED_DELAY_MS));
        }
        for event in self.take_parked(id) {
            self.step(now, out, event);
        }
    }

    /// Writes the deferred Complete records, so that a reload does not resend their markers.
    pub(super) fn write_finished(&mut self, out: &mut Outcome) {
        for id in std::mem::take(&mut self.unwritten) {
            if let Some(finished) = self.transactions.get(&id).map(Cow::into_owned) {
                self.write(out, &id, finished);
            }
        }
    }

    /// Aborts a timed-out transaction. The epoch is bumped to fence the producer's late requests, but the producer can
    /// recover.
    pub(super) fn time_out(&mut self, now: Now, out: &mut Outcome, id: &StrBytes) {
        let known = self.transactions.get(id);
        let Some(known) = known.filter(|known| known.state == TransactionState::Ongoing) else {
            return;
        };
        let mut next = known.into_owned();
        tracing::info!(
            transactional_id = %id, producer_id = next.producer.id, epoch = next.producer.epoch,
            timeout_ms = next.timeout_ms, "Aborting a transaction that timed out"
        );
        next.fence();
        self.decide(now, out, id, next, Decision::Abort);
    }

    /// Responds to parked requests when the markers take too long. The EndTxn that prepared the transaction succeeds,
    /// and the others get `CONCURRENT_TRANSACTIONS`.
    pub(super) fn give_up(&mut self, out: &mut Outcome, id: &StrBytes) {
        let known = self.transactions.get(id).map(Cow::into_owned);
        for event in self.take_parked(id) {
            let busy = ErrorCode::ConcurrentTransactions;
            let answer = match event {
                Event::End(token, end) => {
                    let known = known.as_ref().filter(|known| is_decided_by(known, &end));
                    (token, Answer::Producer(known.map(|known| known.producer).ok_or(busy)))
                }
                Event::Add(token, _) => (token, Answer::Done(busy)),
                Event::Init(token, _) => (token, Answer::Producer(Err(busy))),
                Event::AddNow(..)
                | Event::Verify(..)
                | Event::Finished { .. }
                | Event::Describe(..)
                | Event::List(..) => continue,
            };
            out.replies.push(answer);
        }
    }
}

/// Follows Kafka's rules, with two exceptions. Repeating a successful commit succeeds even with an older request
/// version, as Flink does after a restart. Committing a transaction that was aborted, usually by its timeout, gives
/// `PRODUCER_FENCED`: Kafka Streams recovers from that, whereas `INVALID_TXN_STATE` is fatal.
fn verdict(state: TransactionState, claim: Claim, end: &End) -> Verdict {
    use TransactionState::{Complete, Empty, Ongoing, Prepare};
    let goes_on = end.version.has_epoch_per_transaction();
    let is_commit = end.decision == Decision::Commit;
    match (state, claim) {
        (Prepare(_), _) => Verdict::Wait,
        (Ongoing, Claim::Current) => Verdict::Decide,
        (Complete(decision), Claim::Repeated)
            if decision == end.decision && (goes_on || is_commit) =>
        {
            Verdict::Done
        }
        (Complete(Decision::Commit), Claim::Repeated) if goes_on => {
            Verdict::Refuse(ErrorCode::InvalidTxnState)
        }
        (_, Claim::Repeated) => Verdict::Refuse(ErrorCode::ProducerFenced),
        (Empty | Complete(_), Claim::Current) if goes_on && !is_commit => Verdict::AbortNothing,
        (Complete(decision), Claim::Current) if !goes_on && decision == end.decision => {
            Verdict::Done
        }
        (Empty | Complete(_), Claim::Current) => Verdict::Refuse(ErrorCode::InvalidTxnState),
    }
}

/// Returns whether the prepared transaction is the one that this request ends, with the same decision.
fn is_decided_by(known: &Transaction, end: &End) -> bool {
    let ended =
        if known.version.has_epoch_per_transaction() { known.previous } else { known.producer };
    known.state == TransactionState::Prepare(end.decision) && ended == end.producer
}
