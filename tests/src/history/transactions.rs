//! Transactional clients: a producer, and a copier that commits its input offsets in the same transactions.
//!
//! They periodically simulate a crash in the middle of a transaction and restart with the same transactional ID.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerGroupMetadata};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{Message, OwnedMessage};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::clients::{Acks, POLL_TIMEOUT, Workload};
use super::{Observation, RecordId, SentRecord};
use crate::process::TEST_TIMEOUT;

/// Number of records per transaction.
const PRODUCED: u64 = 6;
const COPIED_MAX: usize = 1_000;

/// Timeout of one call before it is retried.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout across all retries. It is shorter than the harness's timeout, so that the client's more specific error is
/// reported.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);

/// Time after which a stuck producer is replaced.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of one abort call, after which deliveries are served and the abort is retried.
const ABORT_TIMEOUT: Duration = Duration::from_millis(100);

/// Number of commits between an abort and a crash, which alternate.
const COMMITS_BETWEEN_FAULTS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TxnEnd {
    Commit,
    Abort,
    /// The producer crashes without ending the transaction.
    Crash,
}

/// Returns the repeating sequence of transaction endings.
fn ends() -> impl Iterator<Item = TxnEnd> {
    let committed = [TxnEnd::Commit; COMMITS_BETWEEN_FAULTS];
    let turn = committed.into_iter().chain([TxnEnd::Abort]).chain(committed).chain([TxnEnd::Crash]);
    turn.cycle()
}

/// The outcome of a transaction, as far as its producer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TxnOutcome {
    Committed,
    Aborted,
    Undecided,
}

/// One producer instance, until it crashes or gets a fatal error.
struct ProducerSession {
    producer: Arc<BaseProducer<Acks>>,
    acks: Receiver<Observation>,
}

impl ProducerSession {
    /// Starts a new instance, which fences the previous one and aborts its open transaction.
    fn start(shared: &Workload, id: &str) -> Self {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let (sender, acks) = channel();
            let producer: BaseProducer<Acks> = ClientConfig::new()
                .set("bootstrap.servers", &shared.bootstrap)
                .set("transactional.id", id)
                .set("transaction.timeout.ms", "10000")
                .set("linger.ms", "1")
                .set("reconnect.backoff.max.ms", "200")
                .create_with_context(Acks(sender))
                .expect("the producer's configuration is valid");
            match retry("init_transactions", || producer.init_transactions(CALL_TIMEOUT)) {
                Ok(()) => return Self { producer: Arc::new(producer), acks },
                Err(error) => {
                    assert!(Instant::now() < deadline, "{id} failed to initialize: {error}")
                }
            }
        }
    }

    fn send(&self, topic: &str, partition: i32, payload: &[u8]) -> KafkaResult<()> {
        let record = BaseRecord::<(), [u8]>::to(topic).partition(partition).payload(payload);
        self.producer.send(record).map_err(|(error, _)| error)
    }

    /// Commits, or aborts if the error requires it.
    fn commit(&self) -> TxnOutcome {
        match retry("commit_transaction", || self.producer.commit_transaction(CALL_TIMEOUT)) {
            Ok(()) => TxnOutcome::Committed,
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                self.abort().unwrap_or(TxnOutcome::Undecided)
            }
            Err(_) => TxnOutcome::Undecided,
        }
    }

    fn abort(&self) -> KafkaResult<TxnOutcome> {
        let abort = || {
            // An abort waits until the delivery reports are served, which only this thread does.
            let _ = self.producer.flush(POLL_TIMEOUT);
            self.producer.abort_transaction(ABORT_TIMEOUT)
        };
        retry("abort_transaction", abort).map(|()| TxnOutcome::Aborted)
    }
}

/// Retries `act` while it returns a retriable error.
fn retry(operation: &str, mut act: impl FnMut() -> KafkaResult<()>) -> KafkaResult<()> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match act() {
            Err(error) if is_retriable(&error) => {
                assert!(Instant::now() < deadline, "{operation} timed out: {error}");
            }
            done => return done,
        }
    }
}

fn is_retriable(error: &KafkaError) -> bool {
    match error {
        KafkaError::Transaction(error) => error.is_retriable(),
        // Some records are not acknowledged yet.
        KafkaError::Flush(_) => true,
        _ => false,
    }
}

/// Produces to all partitions in transactions that commit, abort or crash.
pub(super) fn produce_in_transactions(shared: &Workload, producer: u32) -> Vec<Observation> {
    let (mut number, mut history) = (0, Vec::new());
    let mut ends = ends();
    let start_session = || ProducerSession::start(shared, "history-producer");
    let mut session = start_session();
    while !shared.is_stopped.load(Ordering::Relaxed) {
        let end = ends.next().unwrap_or(TxnEnd::Commit);
        let (sent, outcome) = transact(shared, &session, producer, &mut number, end);
        // The acknowledgements of a crashed producer are discarded.
        let acknowledged = session.acks.try_iter();
        match outcome {
            TxnOutcome::Committed => {
                history.extend(acknowledged);
                let _ = shared.committed[0].fetch_add(1, Ordering::Relaxed);
            }
            TxnOutcome::Aborted => {
                acknowledged.for_each(drop);
                history.push(Observation::Aborted(sent));
            }
            TxnOutcome::Undecided => history.push(Observation::Undecided(sent)),
        }
        if end == TxnEnd::Crash || outcome == TxnOutcome::Undecided {
            session = start_session();
        }
    }
    // Initializing again aborts any open transaction.
    drop(session);
    let _ = start_session();
    history
}

/// Runs one transaction, and returns its records and outcome.
fn transact(
    shared: &Workload,
    session: &ProducerSession,
    producer: u32,
    number: &mut u64,
    end: TxnEnd,
) -> (Vec<SentRecord>, TxnOutcome) {
    let mut sent = Vec::new();
    if session.producer.begin_transaction().is_err() {
        return (sent, TxnOutcome::Undecided);
    }
    for partition in shared.partitions().cycle().take(PRODUCED as usize) {
        *number += 1;
        sent.push((partition, RecordId { producer, number: *number }));
        let payload = format!("{producer}-{number}");
        if session.send(&shared.topic, partition, payload.as_bytes()).is_err() {
            // The commit or abort reports the error.
            break;
        }
    }
    let outcome = match end {
        TxnEnd::Commit => session.commit(),
        TxnEnd::Abort => session.abort().unwrap_or(TxnOutcome::Undecided),
        TxnEnd::Crash => {
            // Let some of its records reach the broker.
            let _ = session.producer.flush(POLL_TIMEOUT);
            TxnOutcome::Aborted
        }
    };
    (sent, outcome)
}

/// Copies all partitions until it has copied everything.
pub(super) fn copy(shared: &Workload, _id: u32) -> Vec<Observation> {
    let mut history = Vec::new();
    let mut ends = ends();
    let deadline = std::cell::OnceCell::new();
    // All sessions share one consumer, because closing it can block on an unreachable coordinator.
    let consumer = consumer(shared);
    loop {
        let session = ProducerSession::start(shared, "history-copier");
        let mut next = resume(shared, &consumer);
        let positions =
            next.iter().map(|(&partition, &offset)| Observation::Committed { partition, offset });
        history.extend(positions);
        loop {
            if let Some(ends) = shared.ends.get() {
                if ends.iter().all(|(partition, end)| next.get(partition) > Some(end)) {
                    return history;
                }
                let deadline = deadline.get_or_init(|| Instant::now() + TEST_TIMEOUT);
                assert!(
                    Instant::now() < *deadline,
                    "the copier is stuck at {next:?} before {ends:?}"
                );
            }
            let messages = read_some(&consumer);
            if messages.is_empty() {
                continue;
            }
            let end = ends.next().unwrap_or(TxnEnd::Commit);
            let Some(positions) = copy_some(shared, &session, &consumer, &messages, end) else {
                break;
            };
            let _ = shared.committed[1].fetch_add(1, Ordering::Relaxed);
            for (partition, offset) in positions {
                history.push(Observation::Committed { partition, offset });
                let _ = next.insert(partition, offset);
            }
        }
    }
}

fn consumer(shared: &Workload) -> BaseConsumer {
    ClientConfig::new()
        .set("bootstrap.servers", &shared.bootstrap)
        .set("group.id", "history-copier")
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "error")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .expect("the consumer's configuration is valid")
}

/// Assigns the consumer at the group's committed offsets, and returns them.
fn resume(shared: &Workload, consumer: &BaseConsumer) -> BTreeMap<i32, i64> {
    let mut partitions = TopicPartitionList::new();
    for partition in shared.partitions() {
        let _ = partitions.add_partition(&shared.topic, partition);
    }
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let committed = loop {
        match consumer.committed_offsets(partitions.clone(), CALL_TIMEOUT) {
            Ok(committed) => break committed,
            Err(error) => assert!(Instant::now() < deadline, "no committed offsets: {error}"),
        }
        // librdkafka does not rebootstrap while it holds prefetched records from a broker that has left the metadata
        // (docs/operate/recovery.md, "A node is down"). The assignment below makes it fetch the discarded records
        // again.
        while consumer.poll(POLL_TIMEOUT).is_some() && Instant::now() < deadline {}
    };
    let (mut assignment, mut next) = (TopicPartitionList::new(), BTreeMap::new());
    for element in committed.elements() {
        // A missing offset means that the group has never committed.
        let offset = element.offset().to_raw().filter(|offset| *offset >= 0).unwrap_or(0);
        let _ = next.insert(element.partition(), offset);
        let position = Offset::Offset(offset);
        let added = assignment.add_partition_offset(&shared.topic, element.partition(), position);
        added.expect("a valid offset");
    }
    consumer.assign(&assignment).expect("an assignment");
    next
}

fn read_some(consumer: &BaseConsumer) -> Vec<OwnedMessage> {
    // Errors are expected while brokers restart, and count as no records.
    let read = || consumer.poll(POLL_TIMEOUT)?.ok().map(|message| message.detach());
    std::iter::from_fn(read).take(COPIED_MAX).collect()
}

/// Adds the offsets to the transaction. Returns `None` if this instance fails to do so.
///
/// librdkafka can wait for a dead coordinator regardless of the timeout, until another broker disconnects
/// (confluentinc/librdkafka#5511, #5456). A stuck instance is abandoned, as an operator would restart it.
fn send_offsets(
    session: &ProducerSession,
    offsets: TopicPartitionList,
    group: ConsumerGroupMetadata,
) -> Option<()> {
    let (producer, (sender, sent)) = (Arc::clone(&session.producer), channel());
    drop(std::thread::spawn(move || {
        let send = || producer.send_offsets_to_transaction(&offsets, &group, CALL_TIMEOUT);
        let _ = sender.send(retry("send_offsets_to_transaction", send));
    }));
    sent.recv_timeout(STUCK_TIMEOUT).ok()?.ok()
}

/// Copies `messages` in one transaction. Returns the group's new offsets if it commits.
fn copy_some(
    shared: &Workload,
    session: &ProducerSession,
    consumer: &BaseConsumer,
    messages: &[OwnedMessage],
    end: TxnEnd,
) -> Option<BTreeMap<i32, i64>> {
    session.producer.begin_transaction().ok()?;
    let mut positions = BTreeMap::new();
    for message in messages {
        session.send(&shared.copy, message.partition(), message.payload()?).ok()?;
        let _ = positions.insert(message.partition(), message.offset() + 1);
    }
    let mut offsets = TopicPartitionList::new();
    for (partition, offset) in &positions {
        let position = Offset::Offset(*offset);
        offsets.add_partition_offset(&shared.topic, *partition, position).ok()?;
    }
    send_offsets(session, offsets, consumer.group_metadata()?)?;
    match end {
        TxnEnd::Commit => (session.commit() == TxnOutcome::Committed).then_some(positions),
        // The next session resumes from the committed offsets.
        TxnEnd::Abort => session.abort().ok().and(None),
        TxnEnd::Crash => None,
    }
}
