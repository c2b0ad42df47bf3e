//! Every call in every state of a transactional ID, compared with Kafka. Each is sent by the current producer, with an
//! older epoch, with a newer epoch, with another producer ID and without one.

use protocol_codec::ErrorCode;
use tests::client::Client;
use tests::coordinator::{OF_TRANSACTION, settled, wait_for_coordinator};
use tests::transactions::{Producer, describe};

use crate::against::{Session, wire};

const TOPIC: &str = "orders";
const GROUP: &str = "orders";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unknown,
    Empty,
    Ongoing,
    CompleteCommit,
    CompleteAbort,
}

const STATES: [State; 5] =
    [State::Unknown, State::Empty, State::Ongoing, State::CompleteCommit, State::CompleteAbort];

/// The transaction protocol version that the ID has used so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    /// The producer adds partitions itself and keeps one epoch for all transactions.
    Classic,
    /// Leaders add partitions, and each transaction has its own epoch (KIP-890). The producer has bumped its epoch once
    /// with InitProducerId.
    Bumping,
}

/// The caller's producer ID and epoch, relative to the current producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Caller {
    Itself,
    Older,
    Newer,
    Stranger,
    Nobody,
}

const CALLERS: [Caller; 5] =
    [Caller::Itself, Caller::Older, Caller::Newer, Caller::Stranger, Caller::Nobody];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Init,
    AddPartition,
    AddOffsets,
    Produce,
    CommitOffset,
    Commit,
    Abort,
}

/// Each call in versions before and after its errors were refined (KIP-588), and with transaction version 2.
const CALLS: [(Call, i16); 17] = [
    (Call::Init, 3),
    (Call::Init, 5),
    (Call::AddPartition, 1),
    (Call::AddPartition, 3),
    (Call::AddOffsets, 1),
    (Call::AddOffsets, 4),
    (Call::Produce, 11),
    (Call::Produce, 12),
    (Call::CommitOffset, 2),
    (Call::CommitOffset, 4),
    (Call::CommitOffset, 5),
    (Call::Commit, 1),
    (Call::Commit, 4),
    (Call::Commit, 5),
    (Call::Abort, 1),
    (Call::Abort, 4),
    (Call::Abort, 5),
];

/// Drives a new transactional ID to `state` and returns its producer.
fn bring(client: &mut Client, transactional_id: &str, state: State, way: Way) -> Producer {
    if state == State::Unknown {
        wait_for_coordinator(client, OF_TRANSACTION, transactional_id);
        return Producer { id: 1 << 40, epoch: 1, ..Producer::nobody(transactional_id) };
    }
    let first = Producer::begin(client, transactional_id);
    let mut producer = match way {
        // The second producer fences the first.
        Way::Classic => Producer::begin(client, transactional_id),
        Way::Bumping => first.init(client, 5).expect("the epoch is bumped"),
    };
    if state != State::Empty {
        let begun = settled(|| match way {
            Way::Classic => producer.add_partition(client, 3, TOPIC),
            Way::Bumping => producer.append(client, 12, TOPIC, &[(0, b"v".to_vec())]),
        });
        assert_eq!(begun, 0);
    }
    if matches!(state, State::CompleteCommit | State::CompleteAbort) {
        let committed = state == State::CompleteCommit;
        let version = if way == Way::Classic { 4 } else { 5 };
        assert_eq!(settled(|| producer.end(client, version, committed)), 0);
        let _ = describe(client, transactional_id);
    }
    producer
}

fn caller(producer: &Producer, caller: Caller) -> Producer {
    let Producer { id, epoch, .. } = *producer;
    let (id, epoch) = match caller {
        Caller::Itself => (id, epoch),
        Caller::Older => (id, epoch - 1),
        Caller::Newer => (id, epoch + 1),
        Caller::Stranger => (id + 1_000_000, epoch),
        Caller::Nobody => (-1, -1),
    };
    Producer { id, epoch, ..producer.clone() }
}

/// Sends the call and describes its result in a deterministic form.
fn call(
    client: &mut Client,
    known: &Producer,
    by: &mut Producer,
    what: Call,
    version: i16,
) -> String {
    let mut told = None;
    let code = settled(|| match what {
        Call::Init => match by.init(client, version) {
            Ok(producer) => {
                told = Some(relative(known, producer.id, producer.epoch));
                0
            }
            Err(code) => code,
        },
        Call::AddPartition => by.add_partition(client, version, TOPIC),
        Call::AddOffsets => by.add_offsets(client, version, GROUP),
        Call::Produce => by.append(client, version, TOPIC, &[(0, b"v".to_vec())]),
        Call::CommitOffset => by.commit_offset(client, version, GROUP, (TOPIC, 7)),
        Call::Commit | Call::Abort => {
            let code = by.end(client, version, what == Call::Commit);
            if code == 0 {
                told = Some(relative(known, by.id, by.epoch));
            }
            code
        }
    });
    told.unwrap_or_else(|| ErrorCode::from_code(code).expect("an error of Kafka").name().into())
}

fn relative(known: &Producer, id: i64, epoch: i16) -> String {
    if id == known.id { format!("epoch {epoch}") } else { format!("another, epoch {epoch}") }
}

/// Returns whether the case is a difference listed in docs/COMPATIBILITY.md, or one that no client produces.
fn is_different_on_purpose(
    (state, way): (State, Way),
    who: Caller,
    what: Call,
    version: i16,
) -> bool {
    let is_over = matches!(state, State::CompleteCommit | State::CompleteAbort);
    match (what, who) {
        // Kafka aborts the open transaction even for a producer with the wrong epoch. Barnabas only fences it.
        (Call::Init, Caller::Older | Caller::Newer) => state == State::Ongoing,
        // Kafka accepts transactional records without a producer ID as non-transactional.
        (Call::Produce, Caller::Nobody) => true,
        // Kafka treats a request with the previous epoch as a retry by the current producer.
        (Call::Commit | Call::Abort, Caller::Older) if way == Way::Classic => {
            is_over && version == 5
        }
        // Flink repeats such a commit after a restart, and Kafka Streams commits transactions that have timed out.
        (Call::Commit, Caller::Older) => match state {
            State::CompleteCommit => version < 5,
            State::CompleteAbort => version == 5,
            _ => false,
        },
        _ => false,
    }
}

fn ask(session: &mut Session, (state, way): (State, Way), who: Caller, what: Call, version: i16) {
    let client = &mut session.client;
    let transactional_id = format!("{way:?}-{state:?}-{who:?}-{what:?}-{version}");
    let known = bring(client, &transactional_id, state, way);
    let mut by = caller(&known, who);
    let answer = call(client, &known, &mut by, what, version);
    let after = describe(client, &transactional_id);
    let producer = relative(&known, after.producer_id, after.producer_epoch);
    let topics: Vec<_> = after.topics.iter().map(|topic| &*topic.topic).collect();
    let state = &after.transaction_state;
    session.line(&format!("{transactional_id}: {answer}, then {state:?} {topics:?} of {producer}"));
}

/// Returns each stable state with each protocol. `Unknown` has no history, so it appears only once.
fn states() -> impl Iterator<Item = (State, Way)> {
    let classic = STATES.map(|state| (state, Way::Classic));
    let begun = STATES.into_iter().filter(|state| *state != State::Unknown);
    classic.into_iter().chain(begun.map(|state| (state, Way::Bumping)))
}

#[test]
fn every_call_in_every_state_is_answered_as_kafka_does() {
    wire(|session| {
        let _ = session.topic(TOPIC, 1);
        session.wait_for_coordinator(GROUP);
        for (state, way) in states() {
            for who in CALLERS {
                for (what, version) in CALLS {
                    if !is_different_on_purpose((state, way), who, what, version) {
                        ask(session, (state, way), who, what, version);
                    }
                }
            }
        }
    });
}
