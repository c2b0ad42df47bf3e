//! A broker's clock does not decide whether a batch is the retry of compacted records.

use protocol_codec::ErrorCode;
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::wait_until;
use tests::coordinator::retry_transient;
use tests::schedule::{Record, produce_request};
use tests::topics::create_topic;

use super::{JUMP, compact_and_count_tombstones, node_with};

const REUSED: i16 = ErrorCode::UnknownProducerId.code();

/// A producer ID, and the keys of its only batch.
type Batch = (i64, &'static [&'static str]);

/// Compaction removes the records with the key `filler`.
const PARTLY_COMPACTED: Batch = (1_000_001, &["filler", "kept"]);
const FULLY_COMPACTED: Batch = (1_000_002, &["filler"]);

/// Sends the batch with `value` in each record. Returns its base offset or the error code.
fn send(client: &mut Client, (producer_id, keys): Batch, value: &str) -> Result<i64, i16> {
    let records: Vec<Record> = keys.iter().map(|key| Record::new(value).key(key)).collect();
    let builder = BatchBuilder::new().producer(producer_id, 0, 0);
    let request = produce_request("keys", builder, &records);
    let mut base_offset = -1;
    let error_code = retry_transient(|| {
        let response = client.call(9, &request);
        let partition = &response.responses[0].partition_responses[0];
        base_offset = partition.base_offset;
        partition.error_code
    });
    if error_code == 0 { Ok(base_offset) } else { Err(error_code) }
}

/// Writes both batches to a topic with `LogAppendTime`, and waits for their compaction.
fn write_and_compact(bootstrap: &str) -> Client {
    let configs = [
        ("message.timestamp.type", "LogAppendTime"),
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.ms", "1"),
    ];
    let mut client = Client::connect(bootstrap);
    let _ = create_topic(&mut client, "keys", 1, &configs);
    assert_eq!(send(&mut client, PARTLY_COMPACTED, "first"), Ok(0));
    assert_eq!(send(&mut client, FULLY_COMPACTED, "first"), Ok(2));
    compact_and_count_tombstones(bootstrap);
    client
}

#[track_caller]
fn assert_only_retries_are_acknowledged(client: &mut Client) {
    assert_eq!(send(client, PARTLY_COMPACTED, "first"), Ok(0));
    assert_eq!(send(client, FULLY_COMPACTED, "first"), Ok(2));
    assert_eq!(send(client, PARTLY_COMPACTED, "other"), Err(REUSED));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn the_retry_of_compacted_records_is_acknowledged_after_a_clock_jump() {
    let clock = Clock::new();
    let node = node_with(&clock);
    let broker = node.start();
    let mut client = write_and_compact(&broker.bootstrap());
    for seconds in [0, -JUMP, JUMP] {
        clock.set(seconds);
        assert_only_retries_are_acknowledged(&mut client);
    }
    broker.stop();

    let broker = node.start();
    assert_only_retries_are_acknowledged(&mut Client::connect(&broker.bootstrap()));
}

#[test]
fn an_idle_producer_cannot_reuse_the_sequence_of_compacted_records() {
    let clock = Clock::new();
    let node = node_with(&clock).with("barnabas.producer.id.min.idle.ms", "1000");
    let broker = node.start();
    let mut client = write_and_compact(&broker.bootstrap());
    let error_code =
        wait_until("the producer is idle", || send(&mut client, FULLY_COMPACTED, "other").err());
    assert_eq!(error_code, REUSED);
}
