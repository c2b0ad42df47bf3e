//! `transaction.version` 2: an epoch for each transaction.

use std::fmt::Write as _;

use super::*;
use crate::transaction::machine::end::COMPLETE_DELAY_MS;

const DECISIONS: [Decision; 2] = [Decision::Commit, Decision::Abort];

impl World {
    /// Lowers the epoch limit, so that epochs are exhausted quickly.
    fn with_last_epoch(epoch_last: i16) -> Self {
        let mut world = Self::new();
        world.config = Arc::new(TransactionConfig { epoch_last, ..(*config()).clone() });
        world.restart();
        world
    }

    /// Runs a whole transaction and returns the producer for the next one.
    fn transaction(
        &mut self,
        producer: ProducerIdAndEpoch,
        decision: Decision,
    ) -> ProducerIdAndEpoch {
        assert_eq!(self.add(producer, 0), DONE);
        let waiting = self.end_as(EPOCH_PER_TRANSACTION, producer, decision).unwrap_err();
        self.finish();
        let Some(TxnResponse::Producer(Ok(next))) = self.take_response(waiting) else {
            panic!("not ended")
        };
        next
    }
}

/// The states in which EndTxn is tested.
const STATES: [&str; 6] = [
    "Empty",
    "Ongoing",
    "CompleteCommit",
    "CompleteAbort",
    "CompleteCommit by an old client",
    "timed out",
];

/// Brings the ID into one of these states and returns its current producer.
fn reach(world: &mut World, state: &str) -> ProducerIdAndEpoch {
    let producer = world.new_producer();
    match state {
        "Empty" => {
            let Ok(TxnResponse::Producer(Ok(next))) = world.init(Some(producer)) else { panic!() };
            return next;
        }
        "CompleteCommit" => return world.transaction(producer, Decision::Commit),
        "CompleteAbort" => return world.transaction(producer, Decision::Abort),
        _ => assert_eq!(world.add(producer, 0), DONE),
    }
    match state {
        "timed out" => world.advance(ABORTED_AFTER_MS),
        "CompleteCommit by an old client" => {
            world.end(producer, Decision::Commit).unwrap_err();
        }
        _ => return producer,
    }
    world.finish();
    world.machine.transactions.get(ID).unwrap().producer
}

/// Returns the EndTxn result: `+1` for success with the next epoch, `=` with the current one, or an error code.
fn ended(state: &str, difference: i16, version: TransactionVersion, decision: Decision) -> String {
    let mut world = World::new();
    let current = reach(&mut world, state);
    world.restart();
    world.finish();
    let caller = ProducerIdAndEpoch { epoch: current.epoch + difference, ..current };
    let response = world.end_as(version, caller, decision).unwrap_or_else(|token| {
        world.finish();
        world.take_response(token).unwrap()
    });
    match response {
        TxnResponse::Producer(Ok(next)) if next == current => "=".to_owned(),
        TxnResponse::Producer(Ok(next)) => format!("+{}", next.epoch - current.epoch),
        TxnResponse::Producer(Err(error)) => error.code().to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn end_txn_results_match_kafka() {
    let mut table = String::from("\n");
    for state in STATES {
        for (caller, difference) in [("current", 0), ("last", -1), ("other", 5)] {
            write!(table, "{state}, {caller}:").unwrap();
            for version in [EPOCH_PER_TRANSACTION, TransactionVersion::default()] {
                for decision in DECISIONS {
                    write!(table, " {}", ended(state, difference, version, decision)).unwrap();
                }
            }
            table.push('\n');
        }
    }
    // New clients: commit, abort; old clients: commit, abort.
    assert_eq!(
        table,
        "
Empty, current: 48 +1 48 48
Empty, last: 90 90 90 90
Empty, other: 90 90 90 90
Ongoing, current: +1 +1 = =
Ongoing, last: 90 90 90 90
Ongoing, other: 90 90 90 90
CompleteCommit, current: 48 +1 = 48
CompleteCommit, last: = 48 = 90
CompleteCommit, other: 90 90 90 90
CompleteAbort, current: 48 +1 48 =
CompleteAbort, last: 90 = 90 90
CompleteAbort, other: 90 90 90 90
CompleteCommit by an old client, current: 48 +1 = 48
CompleteCommit by an old client, last: 90 90 90 90
CompleteCommit by an old client, other: 90 90 90 90
timed out, current: 48 +1 48 =
timed out, last: 90 = 90 90
timed out, other: 90 90 90 90
"
    );
}

#[test]
fn lost_responses_are_safe_across_epoch_exhaustion() {
    for lost in 0..8 {
        let mut world = World::with_last_epoch(2);
        let mut producer = world.new_producer();
        let first = producer;
        for number in 0..8 {
            let decision = DECISIONS[number % 2];
            assert_eq!(world.add(producer, 0), DONE);
            let markers = |world: &World| world.tasks[0].clone();
            let waiting = world.end_as(EPOCH_PER_TRANSACTION, producer, decision).unwrap_err();
            let task = markers(&world);
            let ending = ProducerIdAndEpoch { epoch: producer.epoch + 1, ..producer };
            assert_eq!((task.producer, task.version), (ending, EPOCH_PER_TRANSACTION));
            let mut next = None;
            if number == lost {
                // The coordinator fails over both before and after the markers are written.
                world.restart();
                assert_eq!(markers(&world), task);
                let again = world.end_as(EPOCH_PER_TRANSACTION, producer, decision).unwrap_err();
                world.finish();
                next = world.take_response(again);
                world.advance(COMPLETE_DELAY_MS);
                world.restart();
                let again = world.end_as(EPOCH_PER_TRANSACTION, producer, decision).ok();
                assert_eq!(again, next);
            } else {
                world.finish();
            }
            let next = next.or_else(|| world.take_response(waiting));
            let Some(TxnResponse::Producer(Ok(next))) = next else { panic!("not ended: {next:?}") };
            let is_replaced = producer.epoch == 2;
            assert_eq!(next.epoch, if is_replaced { 0 } else { producer.epoch + 1 });
            assert_eq!(next.id != producer.id, is_replaced);
            producer = next;
        }
        let old = world.end_as(EPOCH_PER_TRANSACTION, first, Decision::Abort);
        assert_eq!(old, fenced(ErrorCode::InvalidProducerIdMapping));
    }
}

/// The timeout fences the producer with the last epoch of its ID.
#[test]
fn timeout_at_last_epoch_gives_new_producer_id() {
    for reinitializes in [false, true] {
        let mut world = World::with_last_epoch(0);
        let producer = world.new_producer();
        assert_eq!(world.add(producer, 0), DONE);
        world.advance(ABORTED_AFTER_MS);
        world.finish();
        let mut recover = || match reinitializes {
            true => world.init(Some(producer)),
            false => world.end_as(EPOCH_PER_TRANSACTION, producer, Decision::Abort),
        };
        let next = recover();
        let Ok(TxnResponse::Producer(Ok(next_producer))) = next else { panic!("{next:?}") };
        assert_eq!((next_producer.epoch, next_producer.id != producer.id), (0, true));
        assert_eq!(recover(), next, "a retry gets the same response");
        assert_eq!(world.add(next_producer, 0), DONE);
        assert_eq!(world.add(producer, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    }
}

#[test]
fn timed_out_wait_returns_next_producer() {
    let mut world = World::with_last_epoch(0);
    let producer = world.new_producer();
    assert_eq!(world.add(producer, 0), DONE);
    let ending = world.end_as(EPOCH_PER_TRANSACTION, producer, Decision::Commit).unwrap_err();
    world.advance(MARKER_WAIT_MS);
    let Some(TxnResponse::Producer(Ok(next))) = world.take_response(ending) else {
        panic!("no response")
    };
    assert_eq!((next.epoch, next.id != producer.id), (0, true));
    // Both the next transaction and its EndTxn wait for this one.
    let adding = world.add(next, 0).unwrap_err();
    let nothing = world.end_as(EPOCH_PER_TRANSACTION, next, Decision::Commit).unwrap_err();
    world.advance(MARKER_WAIT_MS);
    assert_eq!(world.take_response(adding), rejected(ErrorCode::ConcurrentTransactions).ok());
    assert_eq!(world.take_response(nothing), fenced(ErrorCode::ConcurrentTransactions).ok());
    world.finish();
    assert_eq!(world.add(next, 0), DONE);
}

/// Flink commits with a new request version, and repeats the commit with an old one after a restart.
#[test]
fn an_old_client_may_repeat_the_commit_of_a_new_one() {
    let mut world = World::new();
    let producer = world.new_producer();
    let next = world.transaction(producer, Decision::Commit);
    assert_eq!(world.end(producer, Decision::Commit), succeeded(next));
    assert_eq!(world.end(producer, Decision::Abort), fenced(ErrorCode::ProducerFenced));
}

#[test]
fn no_marker_is_resent_after_a_requested_complete_record() {
    let mut world = World::new();
    let producer = world.new_producer();
    world.transaction(producer, Decision::Commit);
    assert_eq!(world.submit(Event::WriteCompleted), DONE);
    world.restart();
    assert_eq!(world.state(), TransactionState::Complete(Decision::Commit));
    assert!(world.tasks.is_empty());
}

#[test]
fn complete_record_is_deferred() {
    for continues in [false, true] {
        let mut world = World::new();
        let producer = world.new_producer();
        let next = world.transaction(producer, Decision::Commit);
        let last = |world: &World| world.log.last().unwrap().transaction.clone().unwrap().state;
        assert_eq!(last(&world), TransactionState::Prepare(Decision::Commit));
        let mut loaded = TransactionState::Complete(Decision::Commit);
        if continues {
            assert_eq!(world.add(next, 0), DONE);
            loaded = TransactionState::Ongoing;
        }
        let written = world.log.len();
        world.advance(COMPLETE_DELAY_MS);
        assert_eq!(world.log.len(), written + usize::from(!continues));
        world.restart();
        assert_eq!((world.state(), world.tasks.len()), (loaded, 0));
    }
}
