//! The end of a transaction: decided, told to all its partitions, finished.
//!
//! Who asked for it is answered when all partitions know, so that a reader finds the records at once and
//! the next transaction meets nothing unfinished. That they know is written down only if nothing else is
//! soon written for the id, and nobody waits for it: whoever loads the log before tells them again, which
//! changes nothing.

use std::borrow::Cow;

use protocol_codec::{ErrorCode, StrBytes};

use super::event::{Answer, End, Event, Now, Outcome, Token};
use super::record::Record;
use super::state::{Claim, Decision, NeedsProducerId, Producer, Transaction, TransactionState};
use super::{Machine, TimerKey, markers};
use crate::runtime::StateMachine as _;
use crate::runtime::owned::owned_str;

/// How long the log may take a finished transaction for unfinished. A producer that goes on within it
/// saves a write, and a failover has no more to tell again than this long brings.
pub(in crate::transaction) const FINISHED_DELAY_MS: i64 = 1_000;

/// What becomes of a request to end a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It ends an open one.
    Decide,
    /// What is being finished comes first.
    Wait,
    /// It has been done already: the answer was lost.
    Done,
    /// Nothing is open. The producer cannot know whether something of its is still on its way, so it
    /// goes on with another epoch.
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

    /// Writes down how a transaction ends, and has its partitions told.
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

    /// Orders the markers of a transaction that an earlier coordinator decided.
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

    /// All partitions know. Whoever waited for that is handled now.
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

    /// Writes down what is finished, so that nobody finishes it again who loads the log.
    pub(super) fn write_finished(&mut self, out: &mut Outcome) {
        for id in std::mem::take(&mut self.unwritten) {
            if let Some(finished) = self.transactions.get(&id).map(Cow::into_owned) {
                self.write(out, &id, finished);
            }
        }
    }

    /// The producer has not ended its transaction in time: it may be gone. It is fenced, so that what it
    /// still sends belongs to nothing; it may begin anew.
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

    /// A partition cannot be told for long. What is decided stays so; all others ask again.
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

/// Kafka's rules, but for two. A commit that has succeeded succeeds again, also for a client of an older
/// version than the one that committed (as Flink does after a restart). Who commits what was aborted, by
/// its timeout most likely, has been fenced and hears that: Kafka Streams begins anew then, and dies of
/// INVALID_TXN_STATE.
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

/// Whether a transaction that is being finished is the one that this request ends, and ends as it asks.
fn is_decided_by(known: &Transaction, end: &End) -> bool {
    let ended =
        if known.version.has_epoch_per_transaction() { known.previous } else { known.producer };
    known.state == TransactionState::Prepare(end.decision) && ended == end.producer
}
