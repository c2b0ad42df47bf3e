//! Transaction verification (KIP-890): a batch cannot open a transaction that its coordinator does not know or has
//! ended.

use protocol_codec::ErrorCode;
use protocol_codec::messages::produce;
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{eventually, is_passing, settled};
use tests::topics::create_topic;
use tests::transactions::{Producer, describe, produce_request};

use crate::against::{Session, wire};

const TOPIC: &str = "verification";

const ORDERED_TOPIC: &str = "verification-ordered";

/// The topic for which the group commits offsets.
const READ_TOPIC: &str = "verification-read";

const GROUP: &str = "verification";

fn begin(session: &mut Session, transactional_id: &str) -> Producer {
    let producer = Producer::begin(&mut session.client, transactional_id);
    session.note(&format!("epoch of {transactional_id}"), &producer.epoch);
    producer
}

fn record(by: &Producer, topic: &str, partition: i32, sequence: i32) -> produce::Request {
    let records = [(1_700_000_000_000, b"v".to_vec())];
    Producer { sequence, ..by.clone() }.records((topic, &[partition]), &records)
}

/// Produces a record and records the response.
fn send(session: &mut Session, what: &str, version: i16, request: &produce::Request) {
    let answer = eventually(|| {
        let mut answer = session.client.call(version, request);
        let partition = answer.responses.remove(0).partition_responses.remove(0);
        Some(partition).filter(|partition| {
            !is_passing(partition.error_code)
                && !is_for_another_version(partition.error_code, version)
        })
    });
    session.note(&format!("{what}, Produce {version}"), &answer);
}

/// Kafka batches the verifications of concurrent producers and maps their errors for the Produce version of the first one.
/// Another test on the shared Kafka can therefore cause TRANSACTION_ABORTABLE in a version that does not have it.
fn is_for_another_version(error_code: i16, version: i16) -> bool {
    version < 11 && error_code == ErrorCode::TransactionAbortable.code()
}

fn add(session: &mut Session, producer: &Producer, topic: &str, partition: i32) {
    let add = || producer.add_partitions(&mut session.client, 3, topic, &[partition]);
    let code = settled(add);
    session.note("AddPartitionsToTxn", &code);
}

fn commit(session: &mut Session, producer: &mut Producer) {
    let code = settled(|| producer.end(&mut session.client, 4, true));
    session.note("EndTxn", &code);
    // Kafka responds before it has written the markers.
    let _ = describe(&mut session.client, &producer.transactional_id);
}

/// Commits an offset of a group within the producer's transaction.
fn read(session: &mut Session, what: &str, producer: &Producer, version: i16, offset: i64) {
    let commit =
        || producer.commit_offset(&mut session.client, version, GROUP, (READ_TOPIC, offset));
    let code = settled(commit);
    session.note(&format!("{what}, TxnOffsetCommit {version}"), &code);
}

/// Five batches are in flight, as with the Java producer. Only the first needs verification, but the later ones,
/// including a non-transactional batch, must wait for it.
#[test]
fn batches_keep_their_order_while_a_coordinator_is_asked() {
    wire(|session| {
        let _ = session.topic(ORDERED_TOPIC, 1);
        for (id, version) in [("ordered-11", 11), ("ordered-12", 12)] {
            let producer = begin(session, id);
            if version < 12 {
                add(session, &producer, ORDERED_TOPIC, 0);
            }
            let plain = [(1_700_000_000_000, b"plain".to_vec())];
            let plain = produce_request(BatchBuilder::new(), (ORDERED_TOPIC, &[0]), &plain);
            let of_producer = |sequence| record(&producer, ORDERED_TOPIC, 0, sequence);
            let mut requests: Vec<_> = (0..5).map(of_producer).collect();
            requests.insert(1, plain);
            let mut connection = session.connect();
            for request in &requests {
                connection.send(version, request);
            }
            for number in 0..requests.len() {
                let answer = connection.receive::<produce::Request>(version);
                session.note(&format!("{number} of {id}"), &answer);
            }
        }
    });
}

/// Otherwise such a commit would never be completed, and the group's next member would wait forever.
#[test]
fn offsets_are_committed_only_in_a_transaction_that_goes_on() {
    wire(|session| {
        let _ = session.topic(READ_TOPIC, 1);
        session.wait_for_coordinator(GROUP);
        for (id, version) in [("three", 3), ("four", 4), ("five", 5)] {
            let mut producer = begin(session, id);
            if version < 5 {
                read(session, "not added", &producer, version, 1);
                let code = settled(|| producer.add_offsets(&mut session.client, 3, GROUP));
                session.note("AddOffsetsToTxn", &code);
            }
            read(session, "added", &producer, version, 2);
            read(session, "the next one", &producer, version, 3);
            commit(session, &mut producer);
            if version < 5 {
                read(session, "after the end", &producer, version, 4);
            }
            let newer = begin(session, id);
            read(session, "fenced", &producer, version, 5);
            for (what, other) in [
                ("another's id", Producer { id: 999_999, ..newer.clone() }),
                ("an unknown id", Producer { transactional_id: "nobody".into(), ..newer }),
            ] {
                read(session, what, &other, version, 6);
            }
        }
    });
}

/// As with older brokers, the transaction then stays open until an operator aborts it.
#[test]
fn nobody_is_asked_where_that_is_switched_off() {
    let key = "transaction.partition.verification.enable";
    let broker = Node::new().with(key, "false").start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let producer = Producer { id: 7, epoch: 0, ..Producer::nobody("nobody") };
    let answer = client.call(11, &record(&producer, TOPIC, 0, 0));
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    broker.stop();
}

#[test]
fn a_transaction_begins_where_its_coordinator_says_so() {
    wire(|session| {
        let _ = session.topic(TOPIC, 3);
        for (id, version) in [("nine", 9), ("ten", 10), ("eleven", 11)] {
            let record =
                |by: &Producer, partition, sequence| record(by, TOPIC, partition, sequence);
            let mut producer = begin(session, id);
            send(session, "not added", version, &record(&producer, 0, 0));
            add(session, &producer, TOPIC, 1);
            send(session, "added", version, &record(&producer, 1, 0));
            send(session, "the next one", version, &record(&producer, 1, 1));
            send(session, "repeated", version, &record(&producer, 1, 0));
            send(session, "added elsewhere", version, &record(&producer, 0, 0));
            commit(session, &mut producer);
            send(session, "after the end", version, &record(&producer, 1, 2));
            send(session, "after the end, out of order", version, &record(&producer, 1, 7));
            let newer = begin(session, id);
            send(session, "fenced", version, &record(&producer, 1, 2));
            send(session, "fenced elsewhere", version, &record(&producer, 2, 0));
            send(session, "a new epoch", version, &record(&newer, 1, 0));
            let by_nobody = produce::Request { transactional_id: None, ..record(&newer, 0, 0) };
            send(session, "no id", version, &by_nobody);
            for (what, other) in [
                ("another's id", Producer { id: 999_999, ..newer.clone() }),
                ("a later epoch", Producer { epoch: 7, ..newer.clone() }),
                ("an unknown id", Producer { transactional_id: "nobody".into(), ..newer }),
            ] {
                send(session, what, version, &record(&other, 0, 0));
            }
        }
    });
}
