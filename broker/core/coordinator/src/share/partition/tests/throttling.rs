//! Throttled redelivery. The expected sizes follow from Kafka's rule: from half of the delivery limit on, each failure
//! halves the part of an in-flight batch that one fetch acquires.

use super::*;

fn partition(deliveries_max: i16) -> SharePartition {
    let config = SharePartitionConfig { deliveries_max, in_flight_max: 2_000, ..CONFIG };
    SharePartition::new(config, &PersistedState::default())
}

fn batch_optimized(records_max: i64, batch_size: i64) -> AcquireRequest {
    AcquireRequest { is_strict: false, batch_size, ..request_of("a", records_max) }
}

/// Fetches once, releases all acquired records and returns their number.
fn fail(partition: &mut SharePartition, request: &AcquireRequest, log: &[LogBatch]) -> i64 {
    let from = partition.next_offset(0).unwrap();
    let acquired = partition.acquire(0, request, from, log);
    for range in &acquired {
        partition.acknowledge(0, "a", &ack(range.first, range.last, AckType::Release)).unwrap();
    }
    write(partition);
    acquired.iter().map(|range| range.last - range.first + 1).sum()
}

#[test]
fn each_failure_after_half_of_the_limit_halves_the_batch() {
    let cases: [(i16, &[i64]); 4] = [
        (2, &[500, 500]),
        (3, &[500, 500, 1]),
        (5, &[500, 500, 500, 250, 1]),
        (10, &[500, 500, 500, 500, 500, 250, 125, 62, 31, 1]),
    ];
    // The size of the producer's batches makes no difference.
    let small_batches: Vec<_> = (0..500).map(|offset| records(offset, offset)).collect();
    for log in [&[records(0, 499)][..], &small_batches[..]] {
        for (limit, expected) in cases {
            let mut partition = partition(limit);
            let request = batch_optimized(500, 500);
            let sizes: Vec<_> = (0..limit).map(|_| fail(&mut partition, &request, log)).collect();
            assert_eq!(sizes, expected, "delivery limit {limit}");
        }
    }
}

#[test]
fn a_throttled_batch_is_not_delivered_with_other_records() {
    let mut partition = partition(5);
    let request = batch_optimized(500, 10);
    let log = [records(0, 9), records(10, 19), records(20, 29)];
    assert_eq!(ranges(&partition.acquire(0, &request, 0, &log[..1])), [(0, 9, 1)]);
    for _ in 0..3 {
        assert_eq!(fail(&mut partition, &request, &log[..2]), 10);
    }
    partition.acknowledge(0, "a", &ack(0, 9, AckType::Release)).unwrap();
    write(&mut partition);
    for expected in [(0, 9, 2), (10, 14, 4), (15, 19, 4), (20, 29, 1)] {
        assert_eq!(ranges(&partition.acquire(0, &request, expected.0, &log)), [expected]);
    }
}

#[test]
fn the_throttle_is_relative_to_the_requested_batch_size() {
    let mut partition = partition(5);
    let request = batch_optimized(40, 20);
    let log = [records(0, 9), records(10, 19), records(20, 29), records(30, 39)];
    assert_eq!([(); 4].map(|()| fail(&mut partition, &request, &log)), [40, 40, 40, 10]);
}

#[test]
fn the_lower_of_the_record_limit_and_the_throttle_applies() {
    for (records_max, expected) in [(30, 30), (80, 50)] {
        let mut partition = partition(5);
        let request = request_of("a", records_max);
        let sizes = [(); 4].map(|()| fail(&mut partition, &request, &[records(0, 99)]));
        assert_eq!(sizes, [records_max, records_max, records_max, expected]);
    }
}

#[test]
fn a_new_leader_throttles_by_the_persisted_delivery_count() {
    let failed = StateBatch { first: 0, last: 15, state: RecordState::Available, deliveries: 3 };
    let state = PersistedState { batches: vec![failed], ..PersistedState::default() };
    let mut partition = SharePartition::new(CONFIG, &state);
    assert_eq!(fail(&mut partition, &batch_optimized(500, 500), &[records(0, 15)]), 8);
}
