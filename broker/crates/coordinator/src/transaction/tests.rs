//! Step-by-step tests of the transaction state machine.

mod epochs;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::ErrorCode;
use storage::TransactionVersion;

use super::TransactionConfig;
use super::event::{Add, Answer, End, Event, Init, Now, Outcome, Token};
use super::machine::{MARKER_WAIT_MS, Machine};
use super::state::{Decision, EPOCH_LAST, Partitions, Producer, TransactionState};
use crate::runtime::StateMachine;
use crate::runtime::machine::MachineRecord;

const EPOCH_PER_TRANSACTION: TransactionVersion = TransactionVersion::EPOCH_PER_TRANSACTION;
const ID: &str = "t";
const TIMEOUT_MS: i32 = 60_000;
const GRACE_MS: i64 = 10_000;
const ABORTED_AFTER_MS: i64 = TIMEOUT_MS as i64 + GRACE_MS;
const WEEK_MS: i64 = 7 * 24 * 3_600_000;

/// A state machine with its log and its output.
struct World {
    config: Arc<TransactionConfig>,
    machine: Machine,
    log: Vec<super::machine::record::Record>,
    now: Now,
    tokens: u64,
    answers: Vec<(Token, Answer)>,
    /// The marker tasks that have not run yet.
    orders: Vec<super::event::Markers>,
}

impl World {
    fn new() -> Self {
        let (now, log) = (Now { ms: 0, wall_ms: 1_000_000 }, Vec::new());
        let (answers, orders) = (Vec::new(), Vec::new());
        let machine = Machine::new(config());
        Self { config: config(), machine, log, now, tokens: 0, answers, orders }
    }

    fn take(&mut self, outcome: Outcome) {
        for record in &outcome.records {
            assert!(
                record.batch_size() <= self.config.record_bytes_max,
                "the record exceeds the batch limit"
            );
            let (key, value) = record.encode().unwrap();
            assert_eq!(
                super::machine::record::Record::decode(key, value).unwrap().as_ref(),
                Some(record)
            );
        }
        self.log.extend(outcome.records);
        self.answers.extend(outcome.replies);
        self.orders.extend(outcome.orders);
    }

    /// Handles an event. Returns its response, or its token if the request is parked.
    fn ask(&mut self, event: impl FnOnce(Token) -> Event) -> Result<Answer, Token> {
        self.tokens += 1;
        let token = Token(self.tokens);
        let outcome = self.machine.handle(self.now, event(token));
        self.take(outcome);
        self.answer(token).ok_or(token)
    }

    fn answer(&mut self, token: Token) -> Option<Answer> {
        let index = self.answers.iter().position(|(to, _)| *to == token)?;
        Some(self.answers.remove(index).1)
    }

    fn init(&mut self, producer: Option<Producer>) -> Result<Answer, Token> {
        let (transactional_id, timeout_ms) = (ID.into(), TIMEOUT_MS);
        let new_producer_id = Some(7 + i64::try_from(self.tokens).unwrap());
        let init = Init { transactional_id, timeout_ms, producer, new_producer_id };
        self.ask(|token| Event::Init(token, init))
    }

    fn begin(&mut self) -> Producer {
        let Ok(Answer::Producer(Ok(producer))) = self.init(None) else {
            panic!("InitProducerId failed")
        };
        producer
    }

    fn add(&mut self, producer: Producer, partition: i32) -> Result<Answer, Token> {
        self.ask(|token| Event::Add(token, add_to(producer, partition)))
    }

    /// Adds a partition as its leader would.
    fn add_now(&mut self, producer: Producer, partition: i32) -> Result<Answer, Token> {
        self.ask(|token| Event::AddNow(token, add_to(producer, partition)))
    }

    /// Ends the transaction without an epoch bump, as older clients do.
    fn end(&mut self, producer: Producer, decision: Decision) -> Result<Answer, Token> {
        self.end_as(TransactionVersion::default(), producer, decision)
    }

    fn end_as(
        &mut self,
        version: TransactionVersion,
        producer: Producer,
        decision: Decision,
    ) -> Result<Answer, Token> {
        let new_producer_id = Some(7 + i64::try_from(self.tokens).unwrap());
        let transactional_id = ID.into();
        let end = End { transactional_id, producer, decision, version, new_producer_id };
        self.ask(|token| Event::End(token, end))
    }

    /// Completes all marker tasks.
    fn finish(&mut self) {
        for markers in std::mem::take(&mut self.orders) {
            let (transactional_id, producer) = (markers.transactional_id, markers.producer);
            let event = Event::Finished { transactional_id, producer };
            let outcome = self.machine.handle(self.now, event);
            self.take(outcome);
        }
    }

    fn pass(&mut self, ms: i64) {
        self.now = Now { ms: self.now.ms + ms, wall_ms: self.now.wall_ms + ms };
        let outcome = self.machine.on_time(self.now);
        self.take(outcome);
    }

    /// Fails over to a new machine that replays the log.
    fn restart(&mut self) {
        self.machine = Machine::new(self.config.clone());
        self.log.iter().for_each(|record| self.machine.replay(record));
        self.orders.clear();
        let outcome = self.machine.on_loaded(self.now);
        self.take(outcome);
        self.pass(0);
    }

    fn state(&self) -> TransactionState {
        self.machine.transactions.get(ID).unwrap().state
    }
}

fn add_to(producer: Producer, partition: i32) -> Add {
    let partitions = Partitions::from([("a".into(), BTreeSet::from([partition]))]);
    Add { transactional_id: ID.into(), producer, partitions }
}

fn config() -> Arc<TransactionConfig> {
    Arc::new(TransactionConfig {
        timeout_ms_max: 900_000,
        abort_grace_ms: GRACE_MS,
        id_expiration_ms: WEEK_MS,
        cleanup_interval_ms: 3_600_000,
        topic_partitions: 50,
        record_bytes_max: 1_000_000,
        epoch_last: EPOCH_LAST,
        budget: Arc::default(),
    })
}

const DONE: Result<Answer, Token> = Ok(Answer::Done(ErrorCode::None));

/// A successful InitProducerId or EndTxn response.
fn goes_on(producer: Producer) -> Result<Answer, Token> {
    Ok(Answer::Producer(Ok(producer)))
}

fn fenced(error: ErrorCode) -> Result<Answer, Token> {
    Ok(Answer::Producer(Err(error)))
}

fn refused(error: ErrorCode) -> Result<Answer, Token> {
    Ok(Answer::Done(error))
}

#[test]
fn a_transaction_is_answered_when_all_partitions_know() {
    for decision in [Decision::Commit, Decision::Abort] {
        let mut world = World::new();
        let producer = world.begin();
        assert_eq!(producer.epoch, 0);
        assert_eq!(world.add(producer, 0), DONE);
        assert_eq!(world.add(producer, 1), DONE);
        let written = world.log.len();
        assert_eq!(world.add(producer, 1), DONE);
        assert_eq!(world.log.len(), written, "nothing is written twice");

        let waiting = world.end(producer, decision).unwrap_err();
        let told = &world.orders[0];
        assert_eq!((told.producer, told.decision), (producer, decision));
        assert_eq!(told.partitions["a"], BTreeSet::from([0, 1]));
        // The next transaction waits for this one.
        let next = world.add(producer, 5).unwrap_err();
        world.finish();
        assert_eq!(world.answer(waiting), goes_on(producer).ok());
        assert_eq!(world.answer(next), DONE.ok());
        assert_eq!(world.state(), TransactionState::Ongoing);
    }
}

#[test]
fn wrong_calls_get_kafkas_errors() {
    let mut world = World::new();
    let stranger = Producer { id: 99, epoch: 0 };
    assert_eq!(world.add(stranger, 0), refused(ErrorCode::InvalidProducerIdMapping));
    let old = world.begin();
    assert_eq!(world.end(old, Decision::Commit), fenced(ErrorCode::InvalidTxnState));
    let producer = world.begin();
    assert_eq!(world.add(stranger, 0), refused(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(world.add(old, 0), refused(ErrorCode::ProducerFenced));
    assert_eq!(world.end(old, Decision::Abort), fenced(ErrorCode::ProducerFenced));
    assert_eq!(world.init(Some(old)), Ok(Answer::Producer(Err(ErrorCode::ProducerFenced))));
    assert_eq!(world.add(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    let other = world.end(producer, Decision::Abort).unwrap_err();
    world.finish();
    assert_eq!(world.answer(other), fenced(ErrorCode::InvalidTxnState).ok());
    let again = world.end(producer, Decision::Commit);
    assert_eq!(again, goes_on(producer), "a retried commit succeeds");
    assert_eq!(world.end(producer, Decision::Abort), fenced(ErrorCode::InvalidTxnState));
}

/// If the log rejected the record, the whole partition would be reloaded.
#[test]
fn what_no_record_holds_is_refused_alone() {
    let mut world = World::new();
    let init = Init {
        transactional_id: "\u{fffd}".repeat(11_000).into(),
        timeout_ms: TIMEOUT_MS,
        producer: None,
        new_producer_id: Some(1),
    };
    let answer = world.ask(|token| Event::Init(token, init));
    assert_eq!(answer, fenced(ErrorCode::InvalidRequest));

    // Each name length gives a different final record size.
    for length in 200..249 {
        let mut world = World::new();
        world.config = Arc::new(TransactionConfig {
            record_bytes_max: 2_000,
            epoch_last: 0,
            ..(*config()).clone()
        });
        world.restart();
        let producer = world.begin();
        let mut add = |number: i32| {
            let topic = format!("{number:0length$}").into();
            let partitions = Partitions::from([(topic, BTreeSet::from([0]))]);
            let add = Add { transactional_id: ID.into(), producer, partitions };
            world.ask(|token| Event::Add(token, add))
        };
        let refused_at = (0..).find(|number| add(*number) != DONE).unwrap();
        assert_eq!(add(refused_at), refused(ErrorCode::UnknownServerError));
        assert_eq!(add(0), DONE, "the transaction is still ongoing");
        let waiting = world.end_as(EPOCH_PER_TRANSACTION, producer, Decision::Commit).unwrap_err();
        assert!((6..10).contains(&world.orders[0].partitions.len()));
        world.finish();
        assert!(matches!(world.answer(waiting), Some(Answer::Producer(Ok(_)))));
    }
}

/// Confluent's librdkafka#3928: the first response is lost, and the retry was fatal.
#[test]
fn a_producer_that_begins_anew_is_not_fenced_by_itself_but_by_a_rival() {
    let mut world = World::new();
    let old = world.begin();
    assert_eq!(world.add(old, 0), DONE);
    let first = world.init(Some(old)).unwrap_err();
    let again = world.init(Some(old)).unwrap_err();
    assert_eq!(world.orders[0].decision, Decision::Abort);
    assert_eq!(world.orders[0].producer.epoch, old.epoch + 1, "late requests are fenced");
    world.finish();
    let new = Producer { epoch: old.epoch + 1, ..old };
    assert_eq!(world.answer(first), Some(Answer::Producer(Ok(new))));
    assert_eq!(world.answer(again), Some(Answer::Producer(Ok(new))));

    assert_eq!(world.add(new, 0), DONE);
    let rival = world.init(None).unwrap_err();
    let fenced = world.init(Some(new)).unwrap_err();
    world.finish();
    let Some(Answer::Producer(Ok(rival))) = world.answer(rival) else { panic!("no rival") };
    assert!(rival.epoch > new.epoch);
    assert_eq!(world.answer(fenced), Some(Answer::Producer(Err(ErrorCode::ProducerFenced))));
    assert_eq!(world.add(new, 0), refused(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_is_aborted_after_its_timeout_and_the_grace_period() {
    let timeout_ms = i64::from(TIMEOUT_MS);
    // A coordinator that loads a transaction after its timeout still allows the whole grace period.
    for (loaded_at_ms, aborted_at_ms) in [
        (None, ABORTED_AFTER_MS),
        (Some(timeout_ms - 1), ABORTED_AFTER_MS),
        (Some(timeout_ms + 7), ABORTED_AFTER_MS + 7),
    ] {
        let mut world = World::new();
        let producer = world.begin();
        assert_eq!(world.add(producer, 0), DONE);
        if let Some(loaded_at_ms) = loaded_at_ms {
            world.pass(loaded_at_ms);
            world.restart();
        }
        world.pass(aborted_at_ms - 1 - world.now.ms);
        assert_eq!(world.state(), TransactionState::Ongoing);
        world.pass(1);
        assert_eq!(world.state(), TransactionState::Prepare(Decision::Abort));
        world.finish();
        assert_eq!(world.end(producer, Decision::Commit), fenced(ErrorCode::ProducerFenced));
    }
}

#[test]
fn what_was_decided_goes_on_after_a_restart() {
    let mut world = World::new();
    let producer = world.begin();
    assert_eq!(world.add(producer, 3), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    let told = world.orders.clone();
    let written = world.log.len();
    world.restart();
    assert_eq!(world.orders, told);
    assert_eq!(world.log.len(), written + 1, "the markers wait for a record of the new epoch");
    let again = world.end(producer, Decision::Commit).unwrap_err();
    world.finish();
    assert_eq!(world.answer(again), goes_on(producer).ok());
}

#[test]
fn who_waits_for_a_leader_that_is_away_is_answered_in_time() {
    let mut world = World::new();
    let producer = world.begin();
    assert_eq!(world.add(producer, 0), DONE);
    let ending = world.end(producer, Decision::Commit).unwrap_err();
    let next = world.add(producer, 0).unwrap_err();
    let rival = world.init(None).unwrap_err();
    world.pass(MARKER_WAIT_MS);
    assert_eq!(world.answer(ending), goes_on(producer).ok(), "the decision is final");
    assert_eq!(world.answer(next), refused(ErrorCode::ConcurrentTransactions).ok());
    let busy = Answer::Producer(Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(world.answer(rival), Some(busy));
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Commit));
}

/// The leader's connection carries the responses for all transactions in order, so one wait would block them all.
#[test]
fn the_leader_of_a_partition_is_never_kept_waiting() {
    let mut world = World::new();
    let producer = world.begin();
    assert_eq!(world.add_now(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    assert_eq!(world.add_now(producer, 0), refused(ErrorCode::ConcurrentTransactions));
    let stranger = Producer { id: producer.id + 1, ..producer };
    assert_eq!(world.add_now(stranger, 0), refused(ErrorCode::InvalidProducerIdMapping));
    world.finish();
    assert_eq!(world.add_now(producer, 0), DONE);
}

#[test]
fn when_its_epochs_are_used_up_an_id_goes_on_with_another_producer_id() {
    let mut world = World::new();
    let first = world.begin();
    let mut producer = first;
    while producer.id == first.id {
        let last = producer;
        let Ok(Answer::Producer(Ok(next))) = world.init(Some(last)) else {
            panic!("InitProducerId failed")
        };
        assert_eq!(
            world.init(Some(last)),
            Ok(Answer::Producer(Ok(next))),
            "a retry gets the same epoch"
        );
        producer = next;
    }
    assert_eq!(producer.epoch, 0);
    assert_eq!(world.init(Some(first)), Ok(Answer::Producer(Err(ErrorCode::ProducerFenced))));
}

/// Otherwise no epoch would be left to fence the producer.
#[test]
fn the_last_epoch_is_given_to_no_producer() {
    let mut world = World::new();
    let mut last = world.begin();
    while last.epoch < i16::MAX - 1 {
        let Ok(Answer::Producer(Ok(next))) = world.init(Some(last)) else {
            panic!("InitProducerId failed")
        };
        last = next;
    }
    assert_eq!(world.add(last, 0), DONE);
    world.pass(ABORTED_AFTER_MS);
    world.finish();
    let Ok(Answer::Producer(Ok(next))) = world.init(Some(last)) else {
        panic!("InitProducerId failed")
    };
    assert_eq!((next.epoch, next.id != last.id), (0, true));
    assert_eq!(
        world.init(Some(last)),
        Ok(Answer::Producer(Ok(next))),
        "a retry gets the same epoch"
    );
    assert_eq!(world.add(next, 0), DONE);
    world.pass(ABORTED_AFTER_MS);
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Abort));
}

#[test]
fn an_idle_id_expires_unless_its_transaction_is_unfinished() {
    let mut world = World::new();
    let producer = world.begin();
    world.pass(WEEK_MS - 1);
    assert_eq!(world.add(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    world.pass(WEEK_MS);
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Commit));
    world.finish();
    world.pass(WEEK_MS - 1);
    // The next check is one cleanup interval after the last one.
    world.pass(3_600_000 - 1);
    assert_eq!(world.state(), TransactionState::Complete(Decision::Commit));
    world.pass(1);
    assert_eq!(world.add(producer, 0), refused(ErrorCode::InvalidProducerIdMapping));
    world.restart();
    assert_eq!(world.add(producer, 0), refused(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(world.machine.next_deadline(), None, "an empty shard needs no timer");
}
