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

use super::clients::{Acks, Shared, TURN};
use super::{Sent, Told, Value};
use crate::process::PATIENCE;

/// Number of records per transaction.
const PRODUCED: u64 = 6;
const COPIED_MAX: usize = 1_000;

/// Timeout of one call before it is retried.
const CALL: Duration = Duration::from_secs(5);

/// Timeout across all retries. It is shorter than the harness's timeout, so that the client's more specific error is
/// reported.
const HANGS: Duration = Duration::from_secs(45);

/// Time after which a stuck producer is replaced.
const GIVEN_UP: Duration = Duration::from_secs(10);

/// Timeout of one abort call, after which deliveries are served and the abort is retried.
const SERVED: Duration = Duration::from_millis(100);

/// Number of commits between an abort and a crash, which alternate.
const COMMITTED: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Commit,
    Abort,
    /// The producer crashes without ending the transaction.
    Die,
}

/// Returns the repeating sequence of transaction endings.
fn ends() -> impl Iterator<Item = End> {
    let committed = [End::Commit; COMMITTED];
    let turn = committed.into_iter().chain([End::Abort]).chain(committed).chain([End::Die]);
    turn.cycle()
}

/// The outcome of a transaction, as far as its producer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    Aborted,
    Undecided,
}

/// One producer instance, until it crashes or gets a fatal error.
struct Session {
    producer: Arc<BaseProducer<Acks>>,
    told: Receiver<Told>,
}

impl Session {
    /// Starts a new instance, which fences the previous one and aborts its open transaction.
    fn begin(shared: &Shared, id: &str) -> Self {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (sender, told) = channel();
            let producer: BaseProducer<Acks> = ClientConfig::new()
                .set("bootstrap.servers", &shared.bootstrap)
                .set("transactional.id", id)
                .set("transaction.timeout.ms", "10000")
                .set("linger.ms", "1")
                .set("reconnect.backoff.max.ms", "200")
                .create_with_context(Acks(sender))
                .expect("the producer's configuration is valid");
            match persist("init_transactions", || producer.init_transactions(CALL)) {
                Ok(()) => return Self { producer: Arc::new(producer), told },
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
    fn commit(&self) -> Outcome {
        match persist("commit_transaction", || self.producer.commit_transaction(CALL)) {
            Ok(()) => Outcome::Committed,
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                self.abort().unwrap_or(Outcome::Undecided)
            }
            Err(_) => Outcome::Undecided,
        }
    }

    fn abort(&self) -> KafkaResult<Outcome> {
        let abort = || {
            // An abort waits until the delivery reports are served, which only this thread does.
            let _ = self.producer.flush(TURN);
            self.producer.abort_transaction(SERVED)
        };
        persist("abort_transaction", abort).map(|()| Outcome::Aborted)
    }
}

/// Retries `act` while it returns a retriable error.
fn persist(what: &str, mut act: impl FnMut() -> KafkaResult<()>) -> KafkaResult<()> {
    let deadline = Instant::now() + HANGS;
    loop {
        match act() {
            Err(error) if may_be_done_again(&error) => {
                assert!(Instant::now() < deadline, "{what} timed out: {error}");
            }
            done => return done,
        }
    }
}

fn may_be_done_again(error: &KafkaError) -> bool {
    match error {
        KafkaError::Transaction(error) => error.is_retriable(),
        // Some records are not acknowledged yet.
        KafkaError::Flush(_) => true,
        _ => false,
    }
}

/// Produces to all partitions in transactions that commit, abort or crash.
pub(super) fn produce_in_transactions(shared: &Shared, producer: u32) -> Vec<Told> {
    let (mut number, mut notes) = (0, Vec::new());
    let mut ends = ends();
    let begin = || Session::begin(shared, "history-producer");
    let mut session = begin();
    while !shared.over.load(Ordering::Relaxed) {
        let end = ends.next().unwrap_or(End::Commit);
        let (sent, outcome) = transact(shared, &session, producer, &mut number, end);
        // The acknowledgements of a crashed producer are discarded.
        let acknowledged = session.told.try_iter();
        match outcome {
            Outcome::Committed => {
                notes.extend(acknowledged);
                let _ = shared.committed[0].fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Aborted => {
                acknowledged.for_each(drop);
                notes.push(Told::Aborted(sent));
            }
            Outcome::Undecided => notes.push(Told::Undecided(sent)),
        }
        if end == End::Die || outcome == Outcome::Undecided {
            session = begin();
        }
    }
    // Initializing again aborts any open transaction.
    drop(session);
    let _ = begin();
    notes
}

/// Runs one transaction, and returns its records and outcome.
fn transact(
    shared: &Shared,
    session: &Session,
    producer: u32,
    number: &mut u64,
    end: End,
) -> (Vec<Sent>, Outcome) {
    let mut sent = Vec::new();
    if session.producer.begin_transaction().is_err() {
        return (sent, Outcome::Undecided);
    }
    for partition in shared.partitions().cycle().take(PRODUCED as usize) {
        *number += 1;
        sent.push((partition, Value { producer, number: *number }));
        let payload = format!("{producer}-{number}");
        if session.send(&shared.topic, partition, payload.as_bytes()).is_err() {
            // The commit or abort reports the error.
            break;
        }
    }
    let outcome = match end {
        End::Commit => session.commit(),
        End::Abort => session.abort().unwrap_or(Outcome::Undecided),
        End::Die => {
            // Let some of its records reach the broker.
            let _ = session.producer.flush(TURN);
            Outcome::Aborted
        }
    };
    (sent, outcome)
}

/// Copies all partitions until it has copied everything.
pub(super) fn copy(shared: &Shared, _id: u32) -> Vec<Told> {
    let mut notes = Vec::new();
    let mut ends = ends();
    let deadline = std::cell::OnceCell::new();
    // All sessions share one consumer, because closing it can block on an unreachable coordinator.
    let consumer = consumer(shared);
    loop {
        let session = Session::begin(shared, "history-copier");
        let mut next = resume(shared, &consumer);
        let stands = next.iter().map(|(&partition, &offset)| Told::Committed { partition, offset });
        notes.extend(stands);
        loop {
            if let Some(ends) = shared.ends.get() {
                if ends.iter().all(|(partition, end)| next.get(partition) > Some(end)) {
                    return notes;
                }
                let deadline = deadline.get_or_init(|| Instant::now() + PATIENCE);
                assert!(
                    Instant::now() < *deadline,
                    "the copier is stuck at {next:?} before {ends:?}"
                );
            }
            let messages = read_some(&consumer);
            if messages.is_empty() {
                continue;
            }
            let end = ends.next().unwrap_or(End::Commit);
            let Some(stands) = copy_some(shared, &session, &consumer, &messages, end) else {
                break;
            };
            let _ = shared.committed[1].fetch_add(1, Ordering::Relaxed);
            for (partition, offset) in stands {
                notes.push(Told::Committed { partition, offset });
                let _ = next.insert(partition, offset);
            }
        }
    }
}

fn consumer(shared: &Shared) -> BaseConsumer {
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
fn resume(shared: &Shared, consumer: &BaseConsumer) -> BTreeMap<i32, i64> {
    let mut asked = TopicPartitionList::new();
    for partition in shared.partitions() {
        let _ = asked.add_partition(&shared.topic, partition);
    }
    let deadline = Instant::now() + HANGS;
    let committed = loop {
        match consumer.committed_offsets(asked.clone(), CALL) {
            Ok(committed) => break committed,
            Err(error) => assert!(Instant::now() < deadline, "no committed offsets: {error}"),
        }
        // librdkafka does not rebootstrap while it holds prefetched records from a broker that has left the metadata
        // (docs/OPERATIONS.md, "A node is down"). The assignment below makes it fetch the discarded records again.
        while consumer.poll(TURN).is_some() && Instant::now() < deadline {}
    };
    let (mut assignment, mut next) = (TopicPartitionList::new(), BTreeMap::new());
    for element in committed.elements() {
        // A missing offset means that the group has never committed.
        let offset = element.offset().to_raw().filter(|offset| *offset >= 0).unwrap_or(0);
        let _ = next.insert(element.partition(), offset);
        let place = Offset::Offset(offset);
        let added = assignment.add_partition_offset(&shared.topic, element.partition(), place);
        added.expect("a valid offset");
    }
    consumer.assign(&assignment).expect("an assignment");
    next
}

fn read_some(consumer: &BaseConsumer) -> Vec<OwnedMessage> {
    // Errors are expected while brokers restart, and count as no records.
    let read = || consumer.poll(TURN)?.ok().map(|message| message.detach());
    std::iter::from_fn(read).take(COPIED_MAX).collect()
}

/// Adds the offsets to the transaction. Returns `None` if this instance fails to do so.
///
/// librdkafka can wait for a dead coordinator regardless of the timeout, until another broker disconnects
/// (confluentinc/librdkafka#5511, #5456). A stuck instance is abandoned, as an operator would restart it.
fn send_offsets(
    session: &Session,
    offsets: TopicPartitionList,
    group: ConsumerGroupMetadata,
) -> Option<()> {
    let (producer, (sender, sent)) = (Arc::clone(&session.producer), channel());
    drop(std::thread::spawn(move || {
        let send = || producer.send_offsets_to_transaction(&offsets, &group, CALL);
        let _ = sender.send(persist("send_offsets_to_transaction", send));
    }));
    sent.recv_timeout(GIVEN_UP).ok()?.ok()
}

/// Copies `messages` in one transaction. Returns the group's new offsets if it commits.
fn copy_some(
    shared: &Shared,
    session: &Session,
    consumer: &BaseConsumer,
    messages: &[OwnedMessage],
    end: End,
) -> Option<BTreeMap<i32, i64>> {
    session.producer.begin_transaction().ok()?;
    let mut stands = BTreeMap::new();
    for message in messages {
        session.send(&shared.copy, message.partition(), message.payload()?).ok()?;
        let _ = stands.insert(message.partition(), message.offset() + 1);
    }
    let mut offsets = TopicPartitionList::new();
    for (partition, offset) in &stands {
        let place = Offset::Offset(*offset);
        offsets.add_partition_offset(&shared.topic, *partition, place).ok()?;
    }
    send_offsets(session, offsets, consumer.group_metadata()?)?;
    match end {
        End::Commit => (session.commit() == Outcome::Committed).then_some(stands),
        // The next session resumes from the committed offsets.
        End::Abort => session.abort().ok().and(None),
        End::Die => None,
    }
}
