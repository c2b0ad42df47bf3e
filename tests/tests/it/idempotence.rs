//! An idempotent producer may retry any of its five in-flight batches, also across a broker restart.

use protocol_codec::ErrorCode;
use protocol_codec::messages::metadata;
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::{Client, call_once};
use tests::cluster::{Cluster, wait_until};
use tests::configs::set;
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::produce_request;

const TOPIC: &str = "idempotence";
const FUTURE_TIMESTAMPS: (&str, &str) =
    ("log.message.timestamp.after.max.ms", "9223372036854775807");

/// Sends a batch of one record. Returns the error code and the base offset.
fn send(client: &mut Client, sequence: i32) -> (i16, i64) {
    try_send(client, sequence).unwrap()
}

/// Like [`send`], but returns `None` if the broker closes the connection.
fn try_send(client: &mut Client, sequence: i32) -> Option<(i16, i64)> {
    // The timestamp is in the future, so that the producer does not expire.
    let records = [(4_000_000_000_000, b"v".to_vec())];
    let batch = BatchBuilder::new().producer(7, 0, sequence);
    let response = client.try_call(11, &produce_request(batch, (TOPIC, &[0]), &records))?;
    let partition = &response.responses[0].partition_responses[0];
    Some((partition.error_code, partition.base_offset))
}

#[test]
fn retries_of_the_last_five_batches_are_deduplicated_after_a_restart() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let send_five = |client: &mut Client| {
        for sequence in 0..5 {
            assert_eq!(send(client, sequence), (0, i64::from(sequence)));
        }
    };
    send_five(&mut client);
    broker.stop();

    let broker = node.start();
    send_five(&mut Client::connect(&broker.bootstrap()));
    broker.kill();

    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    send_five(&mut client);
    assert_eq!(send(&mut client, 5), (0, 5), "no retry was appended");
    broker.stop();
}

#[test]
fn a_batch_does_not_overtake_one_that_found_no_log() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!(send(&mut client, 0).0, ErrorCode::UnknownTopicOrPartition.code());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    assert_eq!(try_send(&mut client, 1), None);

    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!([0, 1].map(|sequence| send(&mut client, sequence)), [(0, 0), (0, 1)]);
    broker.stop();
}

#[test]
fn a_retry_in_order_keeps_its_connection() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!(send(&mut client, 0).0, ErrorCode::UnknownTopicOrPartition.code());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    assert_eq!([0, 1].map(|sequence| send(&mut client, sequence)), [(0, 0), (0, 1)]);
    broker.stop();
}

#[test]
fn an_unavailable_partition_does_not_stop_another_one() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let _ = create_topic(&mut Client::connect(&broker.bootstrap()), TOPIC, 1, &[]);
    // The producer continues at sequence 9, as it would after its state has expired.
    let batch = BatchBuilder::new().producer(7, 0, 9);
    let request = produce_request(batch, (TOPIC, &[1, 0]), &[(0, vec![0])]);
    // Two partitions rarely share a slot, and then only on one connection.
    let response = wait_until("a response", || call_once(&broker.bootstrap(), 11, &request));
    let codes = response.responses[0].partition_responses.iter().map(|it| it.error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [ErrorCode::UnknownTopicOrPartition.code(), 0]);
    broker.stop();
}

#[test]
fn a_batch_does_not_overtake_one_that_found_too_few_replicas() {
    const NOT_ENOUGH_REPLICAS: i16 = ErrorCode::NotEnoughReplicas.code();
    let mut cluster = Cluster::new(&[FUTURE_TIMESTAMPS]);
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, TOPIC, &[1, 2]);
    set(&mut client, (2, TOPIC), &[("min.insync.replicas", "2")]);
    cluster.stop(2);
    wait_until("the ISR shrinks", || {
        let request = metadata::Request { topics: None, ..Default::default() };
        let topics = client.call(12, &request).topics;
        (topics[0].partitions[0].isr_nodes.len() == 1).then_some(())
    });
    assert_eq!(send(&mut client, 0).0, NOT_ENOUGH_REPLICAS);

    set(&mut client, (2, TOPIC), &[("min.insync.replicas", "1")]);
    assert_eq!(
        [1, 0, 1].map(|sequence| send(&mut client, sequence).0),
        [NOT_ENOUGH_REPLICAS, 0, 0]
    );
}
