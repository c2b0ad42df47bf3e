//! Commits and aborts transactions: prepare, write the markers, complete.
//!
//! EndTxn returns after all markers are written, so consumers see the records immediately and the next transaction does
//! not have to wait. The Complete record is deferred, and skipped if another record for the ID follows soon. A
//! coordinator that loads the log without it resends the markers, which is harmless.

use std::borrow::Cow;

use protocol_codec::{ErrorCode, StrBytes};

use super::event::{EndTxn, Event, Now, Outcome, Token, TxnResponse};
use super::record::TxnRecord;
use super::state::{
    Decision, NeedsProducerId, ProducerIdAndEpoch, ProducerMatch, Transaction, TransactionState,
};
use super::{TimerKey, TransactionMachine, markers};
use crate::runtime::StateMachine as _;
use crate::runtime::owned::owned_str;

/// How long the Complete record is deferred. A producer that starts its next transaction in this time saves a write. It
/// also bounds the markers that a failover resends.
pub(in crate::transaction) const COMPLETE_DELAY_MS: i64 = 1_000;

/// How to handle an EndTxn request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EndAction {
    /// Moves the ongoing transaction to a Prepare state.
    Prepare,
    /// Waits for the prepared transaction to complete.
    Wait,
    /// The request is a retry of one that succeeded.
    Done,
    /// Aborts without an open transaction. The epoch is still bumped, because the producer may have requests in flight.
    AbortEmpty,
    Reject(ErrorCode),
}

impl TransactionMachine {
    pub(super) fn end(&mut self, now: Now, out: &mut Outcome, token: Token, end: EndTxn) {
        let id = end.transactional_id.clone();
        let current = self.transactions.get(&id).ok_or(ErrorCode::InvalidProducerIdMapping);
        let claimed = current
            .and_then(|current| current.match_producer(end.producer).map(|claim| (current, claim)));
        let (current, claim) = match claimed {
            Ok(claimed) => claimed,
            Err(error) => return out.reply(token, TxnResponse::Producer(Err(error))),
        };
        let action = end_action(current.state, claim, &end);
        let mut next = current.into_owned();
        match action {
            EndAction::Wait => return self.park(now, &id, Event::End(token, end)),
            EndAction::Reject(error) => return out.reply(token, TxnResponse::Producer(Err(error))),
            EndAction::Prepare | EndAction::Done | EndAction::AbortEmpty => {}
        }
        if end.version.has_epoch_per_transaction() {
            let epoch_last = self.config.epoch_last;
            if let Err(NeedsProducerId) = next.advance(claim, epoch_last, end.new_producer_id) {
                return out.reply(token, TxnResponse::NeedsProducerId);
            }
        }
        if action == EndAction::Prepare {
            next.version = end.version;
            self.prepare(now, out, &id, next, end.decision);
            return self.park(now, &id, Event::End(token, end));
        }
        if action == EndAction::AbortEmpty {
            next.version = end.version;
            next.state = TransactionState::Complete(Decision::Abort);
            next.started_ms = now.wall_ms;
            next.updated_ms = now.wall_ms;
        }
        out.reply(token, TxnResponse::Producer(Ok(next.producer)));
        if self.transactions.get(&id).as_deref() != Some(&next) {
            self.write(out, &id, next);
        }
    }

    /// Writes the Prepare record and schedules the markers.
    pub(super) fn prepare(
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
        out.tasks.push(markers(id, &next, decision));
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
        out.tasks.push(markers(id, &transaction, decision));
        self.write(out, id, transaction);
    }

    /// Completes a transaction whose markers are all written, and handles the parked requests.
    pub(super) fn complete(
        &mut self,
        now: Now,
        out: &mut Outcome,
        id: &StrBytes,
        producer: ProducerIdAndEpoch,
    ) {
        let Some(current) = self.transactions.get(id) else { return };
        let TransactionState::Prepare(decision) = current.state else { return };
        if current.marker_producer() != producer {
            return;
        }
        let mut next = current.into_owned();
        next.state = TransactionState::Complete(decision);
        next.partitions.clear();
        next.updated_ms = now.wall_ms;
        let transactional_id = owned_str(id);
        self.unwritten.insert(transactional_id.clone());
        self.replay(&TxnRecord { transactional_id, transaction: Some(next) });
        if !self.timers.is_set(&TimerKey::WriteCompleted) {
            self.timers.set(TimerKey::WriteCompleted, now.ms.saturating_add(COMPLETE_DELAY_MS));
        }
        for event in self.take_parked(id) {
            self.step(now, out, event);
        }
    }

    /// Writes the deferred Complete records, so that a reload does not resend their markers.
    pub(super) fn write_completed(&mut self, out: &mut Outcome) {
        for id in std::mem::take(&mut self.unwritten) {
            if let Some(finished) = self.transactions.get(&id).map(Cow::into_owned) {
                self.write(out, &id, finished);
            }
        }
    }

    /// Aborts a timed-out transaction. The epoch is bumped to fence the producer's late requests, but the producer can
    /// recover.
    pub(super) fn time_out(&mut self, now: Now, out: &mut Outcome, id: &StrBytes) {
        let current = self.transactions.get(id);
        let Some(current) = current.filter(|current| current.state == TransactionState::Ongoing)
        else {
            return;
        };
        let mut next = current.into_owned();
        tracing::info!(
            transactional_id = %id, producer_id = next.producer.id, epoch = next.producer.epoch,
            timeout_ms = next.timeout_ms, "Aborting a transaction that timed out"
        );
        next.fence();
        self.prepare(now, out, id, next, Decision::Abort);
    }

    /// Responds to parked requests when the markers take too long. The EndTxn that prepared the transaction succeeds,
    /// and the others get `CONCURRENT_TRANSACTIONS`.
    pub(super) fn expire_parked(&mut self, out: &mut Outcome, id: &StrBytes) {
        let current = self.transactions.get(id).map(Cow::into_owned);
        for event in self.take_parked(id) {
            let busy = ErrorCode::ConcurrentTransactions;
            let reply = match event {
                Event::End(token, end) => {
                    let current = current.as_ref().filter(|current| is_prepared_by(current, &end));
                    (
                        token,
                        TxnResponse::Producer(current.map(|current| current.producer).ok_or(busy)),
                    )
                }
                Event::Add(token, _) => (token, TxnResponse::Done(busy)),
                Event::Init(token, _) => (token, TxnResponse::Producer(Err(busy))),
                Event::AddNow(..)
                | Event::Verify(..)
                | Event::MarkersWritten { .. }
                | Event::Describe(..)
                | Event::WriteCompleted(_)
                | Event::List(..) => continue,
            };
            out.replies.push(reply);
        }
    }
}

/// Follows Kafka's rules, with two exceptions. Repeating a successful commit succeeds even with an older request
/// version, as Flink does after a restart. Committing a transaction that was aborted, usually by its timeout, gives
/// `PRODUCER_FENCED`: Kafka Streams recovers from that, whereas `INVALID_TXN_STATE` is fatal.
fn end_action(state: TransactionState, claim: ProducerMatch, end: &EndTxn) -> EndAction {
    use TransactionState::{Complete, Empty, Ongoing, Prepare};
    let bumps_epoch = end.version.has_epoch_per_transaction();
    let is_commit = end.decision == Decision::Commit;
    match (state, claim) {
        (Prepare(_), _) => EndAction::Wait,
        (Ongoing, ProducerMatch::Current) => EndAction::Prepare,
        (Complete(decision), ProducerMatch::Previous)
            if decision == end.decision && (bumps_epoch || is_commit) =>
        {
            EndAction::Done
        }
        (Complete(Decision::Commit), ProducerMatch::Previous) if bumps_epoch => {
            EndAction::Reject(ErrorCode::InvalidTxnState)
        }
        (_, ProducerMatch::Previous) => EndAction::Reject(ErrorCode::ProducerFenced),
        (Empty | Complete(_), ProducerMatch::Current) if bumps_epoch && !is_commit => {
            EndAction::AbortEmpty
        }
        (Complete(decision), ProducerMatch::Current)
            if !bumps_epoch && decision == end.decision =>
        {
            EndAction::Done
        }
        (Empty | Complete(_), ProducerMatch::Current) => {
            EndAction::Reject(ErrorCode::InvalidTxnState)
        }
    }
}

/// Returns whether the prepared transaction is the one that this request ends, with the same decision.
fn is_prepared_by(current: &Transaction, end: &EndTxn) -> bool {
    let ended = if current.version.has_epoch_per_transaction() {
        current.previous
    } else {
        current.producer
    };
    current.state == TransactionState::Prepare(end.decision) && ended == end.producer
}
