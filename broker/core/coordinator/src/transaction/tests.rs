//! Step-by-step tests of the transaction state machine.

mod epochs;
mod mirrors;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::ErrorCode;
use protocol_codec::coordinator_records::transaction_state::{
    Key, TransactionLogKey, TransactionLogValue, Value,
};
use storage::TransactionVersion;

use super::TransactionConfig;
use super::event::{AddPartitions, EndTxn, Event, InitProducer, Now, Outcome, Token, TxnResponse};
use super::machine::record::TxnRecord;
use super::machine::{MARKER_WAIT_MS, TransactionMachine};
use super::state::{Decision, EPOCH_LAST, Partitions, ProducerIdAndEpoch, TransactionState};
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
    machine: TransactionMachine,
    log: Vec<TxnRecord>,
    now: Now,
    tokens: u64,
    responses: Vec<(Token, TxnResponse)>,
    /// The marker tasks that have not run yet.
    tasks: Vec<super::event::MarkerTask>,
}

impl World {
    fn new() -> Self {
        let now = Now::exact(0, 1_000_000);
        let log = Vec::new();
        let responses = Vec::new();
        let tasks = Vec::new();
        let machine = TransactionMachine::new(config());
        Self { config: config(), machine, log, now, tokens: 0, responses, tasks }
    }

    fn apply(&mut self, outcome: Outcome) {
        for record in &outcome.records {
            assert!(
                record.batch_size() <= self.config.record_bytes_max,
                "the record exceeds the batch limit"
            );
            let (key, value) = record.encode().unwrap();
            assert_eq!(TxnRecord::decode(key, value).unwrap().as_ref(), Some(record));
        }
        self.log.extend(outcome.records);
        self.responses.extend(outcome.replies);
        self.tasks.extend(outcome.tasks);
    }

    /// Handles an event. Returns its response, or its token if the request is parked.
    fn submit(&mut self, event: impl FnOnce(Token) -> Event) -> Result<TxnResponse, Token> {
        self.tokens += 1;
        let token = Token(self.tokens);
        let outcome = self.machine.handle(self.now, event(token));
        self.apply(outcome);
        self.take_response(token).ok_or(token)
    }

    fn take_response(&mut self, token: Token) -> Option<TxnResponse> {
        let index = self.responses.iter().position(|(to, _)| *to == token)?;
        Some(self.responses.remove(index).1)
    }

    fn init(&mut self, producer: Option<ProducerIdAndEpoch>) -> Result<TxnResponse, Token> {
        let transactional_id = ID.into();
        let timeout_ms = TIMEOUT_MS;
        let new_producer_id = Some(7 + i64::try_from(self.tokens).unwrap());
        let init = InitProducer { transactional_id, timeout_ms, producer, new_producer_id };
        self.submit(|token| Event::Init(token, init))
    }

    fn new_producer(&mut self) -> ProducerIdAndEpoch {
        let Ok(TxnResponse::Producer(Ok(producer))) = self.init(None) else {
            panic!("InitProducerId failed")
        };
        producer
    }

    fn add(&mut self, producer: ProducerIdAndEpoch, partition: i32) -> Result<TxnResponse, Token> {
        self.submit(|token| Event::Add(token, add_to(producer, partition)))
    }

    /// Adds a partition as its leader would.
    fn add_now(
        &mut self,
        producer: ProducerIdAndEpoch,
        partition: i32,
    ) -> Result<TxnResponse, Token> {
        self.submit(|token| Event::AddNow(token, add_to(producer, partition)))
    }

    /// Ends the transaction without an epoch bump, as older clients do.
    fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        decision: Decision,
    ) -> Result<TxnResponse, Token> {
        self.end_as(TransactionVersion::default(), producer, decision)
    }

    fn end_as(
        &mut self,
        version: TransactionVersion,
        producer: ProducerIdAndEpoch,
        decision: Decision,
    ) -> Result<TxnResponse, Token> {
        let new_producer_id = Some(7 + i64::try_from(self.tokens).unwrap());
        let transactional_id = ID.into();
        let end = EndTxn { transactional_id, producer, decision, version, new_producer_id };
        self.submit(|token| Event::End(token, end))
    }

    /// Completes all marker tasks.
    fn finish(&mut self) {
        for markers in std::mem::take(&mut self.tasks) {
            let transactional_id = markers.transactional_id;
            let producer = markers.producer;
            let event = Event::MarkersWritten { transactional_id, producer };
            let outcome = self.machine.handle(self.now, event);
            self.apply(outcome);
        }
    }

    fn advance(&mut self, ms: i64) {
        self.now = Now::exact(self.now.ms + ms, self.now.wall_ms + ms);
        let outcome = self.machine.on_time(self.now);
        self.apply(outcome);
    }

    /// Fails over to a new machine that replays the log.
    fn restart(&mut self) {
        self.machine = TransactionMachine::new(self.config.clone());
        self.log.iter().for_each(|record| self.machine.replay(record));
        self.tasks.clear();
        let outcome = self.machine.on_loaded(self.now);
        self.apply(outcome);
        self.advance(0);
    }

    fn state(&self) -> TransactionState {
        self.machine.transactions.get(ID).unwrap().state
    }
}

fn add_to(producer: ProducerIdAndEpoch, partition: i32) -> AddPartitions {
    let partitions = Partitions::from([("a".into(), BTreeSet::from([partition]))]);
    AddPartitions { transactional_id: ID.into(), producer, partitions }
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

const DONE: Result<TxnResponse, Token> = Ok(TxnResponse::Done(ErrorCode::None));

/// A successful InitProducerId or EndTxn response.
fn succeeded(producer: ProducerIdAndEpoch) -> Result<TxnResponse, Token> {
    Ok(TxnResponse::Producer(Ok(producer)))
}

fn fenced(error: ErrorCode) -> Result<TxnResponse, Token> {
    Ok(TxnResponse::Producer(Err(error)))
}

fn rejected(error: ErrorCode) -> Result<TxnResponse, Token> {
    Ok(TxnResponse::Done(error))
}

#[test]
fn end_txn_waits_for_all_markers() {
    for decision in [Decision::Commit, Decision::Abort] {
        let mut world = World::new();
        let producer = world.new_producer();
        assert_eq!(producer.epoch, 0);
        assert_eq!(world.add(producer, 0), DONE);
        assert_eq!(world.add(producer, 1), DONE);
        let written = world.log.len();
        assert_eq!(world.add(producer, 1), DONE);
        assert_eq!(world.log.len(), written, "nothing is written twice");

        let waiting = world.end(producer, decision).unwrap_err();
        let markers = &world.tasks[0];
        assert_eq!((markers.producer, markers.decision), (producer, decision));
        assert_eq!(markers.partitions["a"], BTreeSet::from([0, 1]));
        // The next transaction waits for this one.
        let next = world.add(producer, 5).unwrap_err();
        world.finish();
        assert_eq!(world.take_response(waiting), succeeded(producer).ok());
        assert_eq!(world.take_response(next), DONE.ok());
        assert_eq!(world.state(), TransactionState::Ongoing);
    }
}

#[test]
fn invalid_requests_get_kafka_errors() {
    let mut world = World::new();
    let unknown = ProducerIdAndEpoch { id: 99, epoch: 0 };
    assert_eq!(world.add(unknown, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    let old = world.new_producer();
    assert_eq!(world.end(old, Decision::Commit), fenced(ErrorCode::InvalidTxnState));
    let producer = world.new_producer();
    assert_eq!(world.add(unknown, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(world.add(old, 0), rejected(ErrorCode::ProducerFenced));
    assert_eq!(world.end(old, Decision::Abort), fenced(ErrorCode::ProducerFenced));
    assert_eq!(world.init(Some(old)), Ok(TxnResponse::Producer(Err(ErrorCode::ProducerFenced))));
    assert_eq!(world.add(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    let other = world.end(producer, Decision::Abort).unwrap_err();
    world.finish();
    assert_eq!(world.take_response(other), fenced(ErrorCode::InvalidTxnState).ok());
    let again = world.end(producer, Decision::Commit);
    assert_eq!(again, succeeded(producer), "a retried commit succeeds");
    assert_eq!(world.end(producer, Decision::Abort), fenced(ErrorCode::InvalidTxnState));
}

/// If the log rejected the record, the whole partition would be reloaded.
#[test]
fn oversized_record_fails_only_its_request() {
    let mut world = World::new();
    let init = InitProducer {
        transactional_id: "\u{fffd}".repeat(11_000).into(),
        timeout_ms: TIMEOUT_MS,
        producer: None,
        new_producer_id: Some(1),
    };
    let response = world.submit(|token| Event::Init(token, init));
    assert_eq!(response, fenced(ErrorCode::InvalidRequest));

    // Each name length gives a different final record size.
    for length in 200..249 {
        let mut world = World::new();
        world.config = Arc::new(TransactionConfig {
            record_bytes_max: 2_000,
            epoch_last: 0,
            ..(*config()).clone()
        });
        world.restart();
        let producer = world.new_producer();
        let mut add = |number: i32| {
            let topic = format!("{number:0length$}").into();
            let partitions = Partitions::from([(topic, BTreeSet::from([0]))]);
            let add = AddPartitions { transactional_id: ID.into(), producer, partitions };
            world.submit(|token| Event::Add(token, add))
        };
        let rejected_at = (0..).find(|number| add(*number) != DONE).unwrap();
        assert_eq!(add(rejected_at), rejected(ErrorCode::UnknownServerError));
        assert_eq!(add(0), DONE, "the transaction is still ongoing");
        let waiting = world.end_as(EPOCH_PER_TRANSACTION, producer, Decision::Commit).unwrap_err();
        assert!((6..10).contains(&world.tasks[0].partitions.len()));
        world.finish();
        assert!(matches!(world.take_response(waiting), Some(TxnResponse::Producer(Ok(_)))));
    }
}

/// Confluent's librdkafka#3928: the first response is lost, and the retry was fatal.
#[test]
fn init_retry_is_fenced_only_by_another_producer() {
    let mut world = World::new();
    let old = world.new_producer();
    assert_eq!(world.add(old, 0), DONE);
    let first = world.init(Some(old)).unwrap_err();
    let again = world.init(Some(old)).unwrap_err();
    assert_eq!(world.tasks[0].decision, Decision::Abort);
    assert_eq!(world.tasks[0].producer.epoch, old.epoch + 1, "late requests are fenced");
    world.finish();
    let new = ProducerIdAndEpoch { epoch: old.epoch + 1, ..old };
    assert_eq!(world.take_response(first), Some(TxnResponse::Producer(Ok(new))));
    assert_eq!(world.take_response(again), Some(TxnResponse::Producer(Ok(new))));

    assert_eq!(world.add(new, 0), DONE);
    let rival = world.init(None).unwrap_err();
    let fenced = world.init(Some(new)).unwrap_err();
    world.finish();
    let Some(TxnResponse::Producer(Ok(rival))) = world.take_response(rival) else {
        panic!("no rival")
    };
    assert!(rival.epoch > new.epoch);
    assert_eq!(
        world.take_response(fenced),
        Some(TxnResponse::Producer(Err(ErrorCode::ProducerFenced)))
    );
    assert_eq!(world.add(new, 0), rejected(ErrorCode::ProducerFenced));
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
        let producer = world.new_producer();
        assert_eq!(world.add(producer, 0), DONE);
        if let Some(loaded_at_ms) = loaded_at_ms {
            world.advance(loaded_at_ms);
            world.restart();
        }
        world.advance(aborted_at_ms - 1 - world.now.ms);
        assert_eq!(world.state(), TransactionState::Ongoing);
        world.advance(1);
        assert_eq!(world.state(), TransactionState::Prepare(Decision::Abort));
        world.finish();
        assert_eq!(world.end(producer, Decision::Commit), fenced(ErrorCode::ProducerFenced));
    }
}

#[test]
fn prepared_transaction_resumes_after_restart() {
    let mut world = World::new();
    let producer = world.new_producer();
    assert_eq!(world.add(producer, 3), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    let markers = world.tasks.clone();
    let written = world.log.len();
    world.restart();
    assert_eq!(world.tasks, markers);
    assert_eq!(world.log.len(), written + 1, "the markers wait for a record of the new epoch");
    let again = world.end(producer, Decision::Commit).unwrap_err();
    world.finish();
    assert_eq!(world.take_response(again), succeeded(producer).ok());
}

#[test]
fn parked_requests_time_out_without_markers() {
    let mut world = World::new();
    let producer = world.new_producer();
    assert_eq!(world.add(producer, 0), DONE);
    let ending = world.end(producer, Decision::Commit).unwrap_err();
    let next = world.add(producer, 0).unwrap_err();
    let rival = world.init(None).unwrap_err();
    world.advance(MARKER_WAIT_MS);
    assert_eq!(world.take_response(ending), succeeded(producer).ok(), "the decision is final");
    assert_eq!(world.take_response(next), rejected(ErrorCode::ConcurrentTransactions).ok());
    let busy = TxnResponse::Producer(Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(world.take_response(rival), Some(busy));
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Commit));
}

/// The leader's connection carries the responses for all transactions in order, so one wait would block them all.
#[test]
fn partition_leader_is_never_parked() {
    let mut world = World::new();
    let producer = world.new_producer();
    assert_eq!(world.add_now(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    assert_eq!(world.add_now(producer, 0), rejected(ErrorCode::ConcurrentTransactions));
    let unknown = ProducerIdAndEpoch { id: producer.id + 1, ..producer };
    assert_eq!(world.add_now(unknown, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    world.finish();
    assert_eq!(world.add_now(producer, 0), DONE);
}

#[test]
fn exhausted_epochs_switch_to_new_producer_id() {
    let mut world = World::new();
    let first = world.new_producer();
    let mut producer = first;
    while producer.id == first.id {
        let last = producer;
        let Ok(TxnResponse::Producer(Ok(next))) = world.init(Some(last)) else {
            panic!("InitProducerId failed")
        };
        assert_eq!(
            world.init(Some(last)),
            Ok(TxnResponse::Producer(Ok(next))),
            "a retry gets the same epoch"
        );
        producer = next;
    }
    assert_eq!(producer.epoch, 0);
    assert_eq!(world.init(Some(first)), Ok(TxnResponse::Producer(Err(ErrorCode::ProducerFenced))));
}

/// Otherwise no epoch would be left to fence the producer.
#[test]
fn the_last_epoch_is_given_to_no_producer() {
    let mut world = World::new();
    let mut last = world.new_producer();
    while last.epoch < i16::MAX - 1 {
        let Ok(TxnResponse::Producer(Ok(next))) = world.init(Some(last)) else {
            panic!("InitProducerId failed")
        };
        last = next;
    }
    assert_eq!(world.add(last, 0), DONE);
    world.advance(ABORTED_AFTER_MS);
    world.finish();
    let Ok(TxnResponse::Producer(Ok(next))) = world.init(Some(last)) else {
        panic!("InitProducerId failed")
    };
    assert_eq!((next.epoch, next.id != last.id), (0, true));
    assert_eq!(
        world.init(Some(last)),
        Ok(TxnResponse::Producer(Ok(next))),
        "a retry gets the same epoch"
    );
    assert_eq!(world.add(next, 0), DONE);
    world.advance(ABORTED_AFTER_MS);
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Abort));
}

#[test]
fn an_idle_id_expires_unless_its_transaction_is_unfinished() {
    let mut world = World::new();
    let producer = world.new_producer();
    world.advance(WEEK_MS - 1);
    assert_eq!(world.add(producer, 0), DONE);
    assert!(world.end(producer, Decision::Commit).is_err());
    world.advance(WEEK_MS);
    assert_eq!(world.state(), TransactionState::Prepare(Decision::Commit));
    world.finish();
    world.advance(WEEK_MS - 1);
    // The next check is one cleanup interval after the last one.
    world.advance(3_600_000 - 1);
    assert_eq!(world.state(), TransactionState::Complete(Decision::Commit));
    world.advance(1);
    assert_eq!(world.add(producer, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    world.restart();
    assert_eq!(world.add(producer, 0), rejected(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(world.machine.next_deadline(), None, "an empty shard needs no timer");
}

#[test]
fn only_partitions_of_an_ongoing_transaction_are_verified() {
    let mut world = World::new();
    let producer = world.new_producer();
    let verify = |world: &mut World, partition| {
        world.submit(|token| Event::Verify(token, add_to(producer, partition))).unwrap()
    };
    let missing = |partition| TxnResponse::Missing(Ok(add_to(producer, partition).partitions));
    assert_eq!(verify(&mut world, 0), missing(0));
    assert_eq!(world.add(producer, 0), DONE);
    assert_eq!(verify(&mut world, 0), TxnResponse::Missing(Ok(Partitions::new())));
    assert_eq!(verify(&mut world, 1), missing(1));
    assert!(world.end(producer, Decision::Commit).is_err());
    assert_eq!(verify(&mut world, 0), missing(0));
}

#[test]
fn metrics_count_an_id_only_in_its_current_state() {
    let counts = |world: &World| -> Vec<_> {
        let mut total = super::machine::view::StateCounts::default();
        total.add(world.machine.state_counts());
        total.iter().filter(|(_, count)| *count > 0).collect()
    };
    let mut world = World::new();
    let producer = world.new_producer();
    assert_eq!(counts(&world), [(TransactionState::Empty, 1)]);
    assert_eq!(world.add(producer, 0), DONE);
    assert_eq!(counts(&world), [(TransactionState::Ongoing, 1)]);
    assert!(world.end(producer, Decision::Abort).is_err());
    world.finish();
    assert_eq!(counts(&world), [(TransactionState::Complete(Decision::Abort), 1)]);
    world.advance(WEEK_MS);
    assert_eq!(counts(&world), []);
}

#[test]
fn a_transaction_is_charged_in_proportion_to_its_topic_names_and_partitions() {
    let charge = |name_len, partition_count| {
        let mut world = World::new();
        let partitions = [("a".repeat(name_len).into(), (0..partition_count).collect())].into();
        let add = AddPartitions { partitions, ..add_to(world.new_producer(), 0) };
        assert_eq!(world.submit(|token| Event::Add(token, add)), DONE);
        world.machine.config.budget.usage().used
    };
    // Each case adds 200 bytes of data. The upper bound allows for copies and B-tree nodes.
    for larger in [charge(201, 1), charge(1, 51)] {
        assert!((200..4_000).contains(&(larger - charge(1, 1))));
    }
}

/// Kafka's records lack the field for the previous epoch.
#[test]
fn the_previous_epoch_is_derived_from_a_record_of_kafka() {
    // The status is 1 for Ongoing, 2 for PrepareCommit and 4 for CompleteCommit.
    for (status, version, previous_id, expected) in
        [(2, 2, 7, 4), (4, 2, 7, 4), (4, 2, 6, EPOCH_LAST), (4, 0, 7, -1), (1, 2, 7, -1)]
    {
        let key = Key::TransactionLog(TransactionLogKey { transactional_id: ID.into() });
        let value = Value::TransactionLog(TransactionLogValue {
            producer_id: 7,
            producer_epoch: 5,
            previous_producer_id: previous_id,
            transaction_status: status,
            client_transaction_version: version,
            ..TransactionLogValue::default()
        });
        let record = TxnRecord::decode(key.encode().unwrap(), Some(value.encode(1).unwrap()));
        let previous = record.unwrap().unwrap().transaction.unwrap().previous;
        assert_eq!(previous, ProducerIdAndEpoch { id: previous_id, epoch: expected });
    }
}
