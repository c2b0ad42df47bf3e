//! Applications that keep creating producers. Each workload sends the churn of `producer.id.expiration.ms` (one day) at
//! once, so no producer is idle and all of them must fit.

use protocol_codec::messages::produce;
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::topics::create_topic;
use tests::transactions::{Producer, produce_request};

use super::call_all;

const MINUTES_PER_DAY: i64 = 24 * 60;

/// Creates the topic `t`, and returns its partitions once they accept records.
pub(super) fn writable_topic(client: &mut Client, count: i32) -> Vec<i32> {
    let _ = create_topic(client, "t", count, &[]);
    let partitions: Vec<i32> = (0..count).collect();
    append(client, "t", &partitions);
    partitions
}

/// Appends at least one record to each partition.
pub(super) fn append(client: &mut Client, topic: &str, partitions: &[i32]) {
    let request = produce_request(BatchBuilder::new(), (topic, partitions), &record());
    wait_until("all partitions have a leader", || {
        (first_error(&client.call(9, &request)) == 0).then_some(())
    });
}

fn record() -> [(i64, Vec<u8>); 1] {
    [(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64, vec![0])]
}

fn first_error(response: &produce::Response) -> i16 {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
}

/// Sends one batch to each of `partition_count` partitions from each of `count` idempotent producers.
fn produce_once_each(bootstrap: &str, count: i64, partition_count: i32) {
    let partitions = writable_topic(&mut Client::connect(bootstrap), partition_count);
    let requests = one_batch_each(count, &partitions);
    call_all(bootstrap, 9, requests, |response| assert_eq!(first_error(&response), 0));
}

/// Returns a request to these partitions of the topic `t` from each of `count` idempotent producers.
pub(super) fn one_batch_each(
    count: i64,
    partitions: &[i32],
) -> impl Iterator<Item = produce::Request> {
    (0..count).map(move |id| {
        let batch = BatchBuilder::new().producer(id, 0, 0);
        produce::Request { acks: 1, ..produce_request(batch, ("t", partitions), &record()) }
    })
}

/// A job that starts every minute and writes to 200 partitions. KIP-936 reports such applications.
pub(super) fn a_day_of_short_lived_producers(bootstrap: &str) {
    produce_once_each(bootstrap, MINUTES_PER_DAY, 200);
}

/// A serverless function that is called ten times per second, and creates a producer each time.
pub(super) fn a_day_of_producers_on_one_partition(bootstrap: &str) {
    produce_once_each(bootstrap, 10 * 60 * MINUTES_PER_DAY, 1);
}

/// Flink's Kafka sink uses a new transactional ID for each checkpoint (Redpanda #12424), here one per minute.
pub(super) fn a_day_of_transactional_ids(bootstrap: &str) {
    let mut client = Client::connect(bootstrap);
    let partitions = writable_topic(&mut client, 200);
    for checkpoint in 0..MINUTES_PER_DAY {
        let mut producer = Producer::start(&mut client, &format!("sink-0-{checkpoint}"));
        assert_eq!(producer.add_partitions(&mut client, 3, "t", &partitions), 0);
        assert_eq!(producer.append_to(&mut client, 9, ("t", &partitions), &record()), 0);
        assert_eq!(producer.end(&mut client, 3, true), 0);
    }
}
