//! Decompressing and recompressing batches takes a bounded number of threads and bounded memory.

use protocol_codec::messages::produce;
use protocol_codec::records::{BatchBuilder, Compression};
use tests::coordinator::eventually;
use tests::transactions::produce_request;

use super::{ATTACKER, TOPIC, Target};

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
