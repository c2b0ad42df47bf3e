//! An idempotent producer may retry any of its five in-flight batches, also across a broker restart.

use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::topics::create_topic;
use tests::transactions::produce_request;

const TOPIC: &str = "idempotence";

/// Sends a batch of one record. Returns the error code and the base offset.
fn send(client: &mut Client, sequence: i32) -> (i16, i64) {
    // The timestamp is in the future, so that the producer does not expire.
    let records = [(4_000_000_000_000, b"v".to_vec())];
    let batch = BatchBuilder::new().producer(7, 0, sequence);
    let response = client.call(11, &produce_request(batch, (TOPIC, &[0]), &records));
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn retries_of_the_last_five_batches_are_deduplicated_after_a_restart() {
    let node = Node::new().with("log.message.timestamp.after.max.ms", &i64::MAX.to_string());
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
