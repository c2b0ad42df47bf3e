//! Decompressing and recompressing batches takes a bounded number of threads and bounded memory.

use protocol_codec::messages::produce;
use protocol_codec::records::{BatchBuilder, Compression};
use tests::coordinator::eventually;
use tests::topics::create_topic;
use tests::transactions::{Producer, produce_request};

use super::{ATTACKER, MARGIN_MIB, TOPIC, Target};

/// Returns a small request whose batches each decompress to `bytes`.
fn compressed(batch: BatchBuilder, partitions: (&str, &[i32]), bytes: usize) -> produce::Request {
    let records = [(1_700_000_000_000, vec![0; bytes])];
    produce_request(batch.compression(Compression::Zstd, None), partitions, &records)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn slow_batches_wait_for_a_turn_and_keep_their_order() {
    let target = Target::start();
    let slow = compressed(BatchBuilder::new(), (TOPIC, &[0, 0]), 32 << 20);
    let quick = compressed(BatchBuilder::new(), (TOPIC, &[0]), 1);
    let has_waited = eventually(|| {
        target.attack(ATTACKER, |client| {
            client.send(9, &slow);
            client.send(9, &quick);
            let mut previous = -1;
            for _ in 0..2 {
                let response = client.receive::<produce::Request>(9).expect("a response");
                for partition in &response.responses[0].partition_responses {
                    assert_eq!(partition.error_code, 0);
                    assert!(partition.base_offset > previous);
                    previous = partition.base_offset;
                }
            }
        });
        (target.metric("barnabas_request_cpu_waits_total") > 0.0).then_some(())
    });
    assert!(has_waited.is_some(), "all connections of one principal decompressed at once");
    target.broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn unverified_batches_are_not_kept_at_their_recompressed_size() {
    let mut target = Target::start();
    let mut client = target.connect(ATTACKER);
    let _ = create_topic(&mut client, "plain", 100, &[("compression.type", "uncompressed")]);
    let producer = Producer::start(&mut client, TOPIC);
    let batch = BatchBuilder::new().producer(producer.id, producer.epoch, 0).transactional(true);
    let partitions: Vec<i32> = (0..100).collect();
    let mut request = compressed(batch, ("plain", &partitions[..]), 1_000_000);
    request.transactional_id = Some(TOPIC.into());
    target.reset_peak();
    let appended = eventually(|| {
        let response = client.call(12, &request);
        let mut results = response.responses[0].partition_responses.iter();
        results.all(|result| (result.error_code, result.base_offset) == (0, 0)).then_some(())
    });
    assert!(appended.is_some(), "the batches were not appended");
    target.assert_within(MARGIN_MIB, "the first batches of a transaction");
    target.broker.stop();
}
