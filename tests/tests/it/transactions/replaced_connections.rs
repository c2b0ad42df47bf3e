//! Without transaction version 2, a request on a connection that its producer has replaced has no effect. A producer that
//! only uses several connections keeps working.

use protocol_codec::ErrorCode;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, is_transient, retry_transient, wait_for_coordinator};
use tests::topics::create_topic;
use tests::transactions::{Producer, describe};

use super::{TOPIC, consumed};

const GROUP: &str = "readers";

/// One request of a producer. It returns the error code.
type Step = fn(&mut Producer, &mut Client) -> i16;

const ADD_PARTITION: Step = |producer, client| producer.add_partition(client, 3, TOPIC);
const PRODUCE: Step = |producer, client| producer.append(client, 9, TOPIC, &[(0, b"v".to_vec())]);
const ADD_OFFSETS: Step = |producer, client| producer.add_offsets(client, 3, GROUP);
const COMMIT_OFFSET: Step = |producer, client| producer.commit_offset(client, 3, GROUP, (TOPIC, 1));
const COMMIT: Step = |producer, client| producer.end(client, 3, true);
const TRANSACTION: [Step; 5] = [ADD_PARTITION, PRODUCE, ADD_OFFSETS, COMMIT_OFFSET, COMMIT];

/// Returns a broker, `N` connections from the oldest to the newest, and a producer that has committed offset 0.
fn start<const N: usize>(node: &Node) -> (Barnabas, [Client; N], Producer) {
    let broker = node.start();
    let mut clients = [(); N].map(|()| Client::connect(&broker.bootstrap()));
    let first = &mut clients[0];
    let _ = create_topic(first, TOPIC, 1, &[("message.timestamp.type", "LogAppendTime")]);
    wait_for_coordinator(first, GROUP_KEY_TYPE, GROUP);
    let mut producer = Producer::start(first, "payments");
    for step in TRANSACTION {
        assert_eq!(retry_transient(|| step(&mut producer, first)), 0);
    }
    (broker, clients, producer)
}

#[track_caller]
fn run(steps: &[Step], producer: &mut Producer, client: &mut Client) {
    let codes: Vec<_> = steps.iter().map(|step| step(producer, client)).collect();
    assert_eq!(codes, vec![0; steps.len()]);
}

#[test]
fn late_requests_do_not_affect_a_later_transaction() {
    let node = Node::new();
    let (_broker, [mut old, mut new], mut producer) = start(&node);
    run(&TRANSACTION, &mut producer, &mut new);
    let mut late = producer.clone();
    for step in [ADD_PARTITION, ADD_OFFSETS] {
        assert!(is_transient(step(&mut late, &mut old)));
    }
    assert_eq!(&*describe(&mut new, "payments").transaction_state, "CompleteCommit");

    run(&TRANSACTION[..4], &mut producer, &mut new);
    // A client has up to five batches in flight.
    for sequence in (producer.sequence..).take(5) {
        assert!(is_transient(PRODUCE(&mut Producer { sequence, ..late.clone() }, &mut old)));
    }
    for step in [COMMIT_OFFSET, COMMIT] {
        assert!(is_transient(step(&mut late, &mut old)));
    }
    assert_eq!(consumed(&mut new, 1), [0, 2]);
    run(&[PRODUCE, COMMIT], &mut producer, &mut new);
    assert_eq!(consumed(&mut new, 1), [0, 2, 4, 5]);
}

/// The leader cannot know yet that the connection was replaced.
#[test]
fn a_late_batch_that_overtakes_the_next_transaction_makes_it_fail() {
    let node = Node::new();
    let (_broker, [mut old, mut new], mut producer) = start(&node);
    let mut late = producer.clone();
    assert_eq!(ADD_PARTITION(&mut producer, &mut new), 0);
    assert_eq!(producer.end(&mut new, 3, false), 0);

    assert_eq!(ADD_PARTITION(&mut producer, &mut new), 0);
    let _ = late.append(&mut old, 9, TOPIC, &[(0, b"aborted".to_vec())]);
    assert_eq!(PRODUCE(&mut producer, &mut new), ErrorCode::UnknownProducerId.code());
    assert_eq!(producer.end(&mut new, 3, false), 0);
    assert_eq!(consumed(&mut new, 1), [0]);
}

#[test]
fn separate_connections_for_leaders_and_coordinators_get_no_error() {
    let node = Node::new();
    let (_broker, [mut leader, mut group, mut coordinator], mut producer) = start(&node);
    for _ in 0..2 {
        run(&[ADD_PARTITION, ADD_OFFSETS], &mut producer, &mut coordinator);
        run(&[COMMIT_OFFSET], &mut producer, &mut group);
        run(&[PRODUCE], &mut producer, &mut leader);
        run(&[COMMIT], &mut producer, &mut coordinator);
    }
}

#[test]
fn another_producer_or_epoch_does_not_replace_a_connection() {
    let node = Node::new();
    let (_broker, [mut old, mut new], mut fenced) = start(&node);
    let mut producer = Producer::start(&mut old, "payments");
    assert_eq!(ADD_PARTITION(&mut fenced, &mut new), ErrorCode::ProducerFenced.code());
    let mut other = Producer::start(&mut new, "other");
    run(&TRANSACTION, &mut other, &mut new);
    run(&TRANSACTION, &mut producer, &mut old);
}

#[test]
fn a_pool_retries_once_for_each_older_connection() {
    let node = Node::new();
    let (_broker, mut pool, mut producer) = start::<3>(&node);
    let mut attempts = 0;
    let steps = TRANSACTION.repeat(6);
    for (number, step) in steps.iter().enumerate() {
        let client = &mut pool[2 - number % 3];
        let attempt = || {
            attempts += 1;
            step(&mut producer, client)
        };
        assert_eq!(retry_transient(attempt), 0);
    }
    assert_eq!(attempts, steps.len() + 2);
    assert_eq!(consumed(&mut pool[0], 1).len(), 7);
}
