//! Every call in every state of a transactional ID, compared with Kafka. Each is sent by the current producer, with an
//! older epoch, with a newer epoch, with another producer ID and without one.

use protocol_codec::ErrorCode;
use tests::client::Client;
use tests::coordinator::{TRANSACTION_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::transactions::{Producer, describe};

use crate::differential::{Session, compare_responses};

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
enum TxnProtocol {
    /// The producer adds partitions itself and keeps one epoch for all transactions.
    V1,
    /// Leaders add partitions, and each transaction has its own epoch (KIP-890). The producer has bumped its epoch once
    /// with InitProducerId.
    V2,
}

/// The caller's producer ID and epoch, relative to the current producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Caller {
    Current,
    Older,
    Newer,
    OtherProducerId,
    NoProducerId,
}

const CALLERS: [Caller; 5] =
    [Caller::Current, Caller::Older, Caller::Newer, Caller::OtherProducerId, Caller::NoProducerId];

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
fn drive_to(
    client: &mut Client,
    transactional_id: &str,
    state: State,
    protocol: TxnProtocol,
) -> Producer {
    if state == State::Unknown {
        wait_for_coordinator(client, TRANSACTION_KEY_TYPE, transactional_id);
        return Producer { id: 1 << 40, epoch: 1, ..Producer::uninitialized(transactional_id) };
    }
    let first = Producer::start(client, transactional_id);
    let mut producer = match protocol {
        // The second producer fences the first.
        TxnProtocol::V1 => Producer::start(client, transactional_id),
        TxnProtocol::V2 => first.init(client, 5).expect("the epoch is bumped"),
    };
    if state != State::Empty {
        let code = retry_transient(|| match protocol {
            TxnProtocol::V1 => producer.add_partition(client, 3, TOPIC),
            TxnProtocol::V2 => producer.append(client, 12, TOPIC, &[(0, b"v".to_vec())]),
        });
        assert_eq!(code, 0);
    }
    if matches!(state, State::CompleteCommit | State::CompleteAbort) {
        let committed = state == State::CompleteCommit;
        let version = if protocol == TxnProtocol::V1 { 4 } else { 5 };
        assert_eq!(retry_transient(|| producer.end(client, version, committed)), 0);
        let _ = describe(client, transactional_id);
    }
    producer
}

fn caller(producer: &Producer, caller: Caller) -> Producer {
    let Producer { id, epoch, .. } = *producer;
    let (id, epoch) = match caller {
        Caller::Current => (id, epoch),
        Caller::Older => (id, epoch - 1),
        Caller::Newer => (id, epoch + 1),
        Caller::OtherProducerId => (id + 1_000_000, epoch),
        Caller::NoProducerId => (-1, -1),
    };
    Producer { id, epoch, ..producer.clone() }
}

/// Sends the call and describes its result in a deterministic form.
fn call(
    client: &mut Client,
    current: &Producer,
    producer_used: &mut Producer,
    operation: Call,
    version: i16,
) -> String {
    let mut outcome = None;
    let code = retry_transient(|| match operation {
        Call::Init => match producer_used.init(client, version) {
            Ok(producer) => {
                outcome = Some(relative(current, producer.id, producer.epoch));
                0
            }
            Err(code) => code,
        },
        Call::AddPartition => producer_used.add_partition(client, version, TOPIC),
        Call::AddOffsets => producer_used.add_offsets(client, version, GROUP),
        Call::Produce => producer_used.append(client, version, TOPIC, &[(0, b"v".to_vec())]),
        Call::CommitOffset => producer_used.commit_offset(client, version, GROUP, (TOPIC, 7)),
        Call::Commit | Call::Abort => {
            let code = producer_used.end(client, version, operation == Call::Commit);
            if code == 0 {
                outcome = Some(relative(current, producer_used.id, producer_used.epoch));
            }
            code
        }
    });
    outcome.unwrap_or_else(|| ErrorCode::from_code(code).expect("an error of Kafka").name().into())
}

fn relative(current: &Producer, id: i64, epoch: i16) -> String {
    if id == current.id { format!("epoch {epoch}") } else { format!("another, epoch {epoch}") }
}

/// Returns whether the case is a difference listed in docs/reference/compatibility.md, or one that no client produces.
fn is_different_on_purpose(
    (state, protocol): (State, TxnProtocol),
    role: Caller,
    operation: Call,
    version: i16,
) -> bool {
    let is_over = matches!(state, State::CompleteCommit | State::CompleteAbort);
    match (operation, role) {
        // Kafka aborts the open transaction even for a producer with the wrong epoch. Barnabas only fences it.
        (Call::Init, Caller::Older | Caller::Newer) => state == State::Ongoing,
        // Kafka accepts transactional records without a producer ID as non-transactional.
        (Call::Produce, Caller::NoProducerId) => true,
        // Kafka treats a request with the previous epoch as a retry by the current producer.
        (Call::Commit | Call::Abort, Caller::Older) if protocol == TxnProtocol::V1 => {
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

fn run_case(
    session: &mut Session,
    (state, protocol): (State, TxnProtocol),
    role: Caller,
    operation: Call,
    version: i16,
) {
    let client = &mut session.client;
    let transactional_id = format!("{protocol:?}-{state:?}-{role:?}-{operation:?}-{version}");
    let current = drive_to(client, &transactional_id, state, protocol);
    let mut producer_used = caller(&current, role);
    let result = call(client, &current, &mut producer_used, operation, version);
    let after = describe(client, &transactional_id);
    let producer = relative(&current, after.producer_id, after.producer_epoch);
    let topics: Vec<_> = after.topics.iter().map(|topic| &*topic.topic).collect();
    let state = &after.transaction_state;
    session.line(&format!("{transactional_id}: {result}, then {state:?} {topics:?} of {producer}"));
}

/// Returns each stable state with each protocol. `Unknown` has no history, so it appears only once.
fn states() -> impl Iterator<Item = (State, TxnProtocol)> {
    let classic = STATES.map(|state| (state, TxnProtocol::V1));
    let initialized = STATES.into_iter().filter(|state| *state != State::Unknown);
    classic.into_iter().chain(initialized.map(|state| (state, TxnProtocol::V2)))
}

#[test]
fn every_call_in_every_state_matches_kafka() {
    compare_responses(|session| {
        let _ = session.topic(TOPIC, 1);
        session.wait_for_coordinator(GROUP);
        for (state, protocol) in states() {
            for role in CALLERS {
                for (operation, version) in CALLS {
                    if !is_different_on_purpose((state, protocol), role, operation, version) {
                        run_case(session, (state, protocol), role, operation, version);
                    }
                }
            }
        }
    });
}
