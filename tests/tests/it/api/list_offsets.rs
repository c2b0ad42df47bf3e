//! ListOffsets: special timestamps, real ones, epochs and errors.

use crate::differential::compare_responses;
use bytes::Bytes;
use protocol_codec::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic, Request};
use protocol_codec::messages::produce;
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;

/// The record timestamps of two batches.
const TIMES: [&[i64]; 2] = [&[1_000, 5_000, 3_000], &[5_000, 4_000]];

fn batch_at(times: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for time in times {
        builder.append(*time, None, Some(b"v"), &[]).unwrap();
    }
    builder.build().unwrap()
}

fn query(topic: &str, partition: i32, timestamp: i64, epoch: i32) -> Request {
    let partition =
        ListOffsetsPartition { partition_index: partition, timestamp, current_leader_epoch: epoch };
    let topic = ListOffsetsTopic { name: topic.into(), partitions: vec![partition] };
    Request { replica_id: -1, topics: vec![topic], timeout_ms: 10_000, ..Default::default() }
}

#[test]
fn every_version_and_time() {
    compare_responses(|session| {
        let _ = session.topic("list-offsets", 1);
        for times in TIMES {
            let data = produce::PartitionProduceData {
                index: 0,
                records: Some(Records::Memory(batch_at(times))),
            };
            let topic = produce::TopicProduceData {
                name: "list-offsets".into(),
                partition_data: vec![data],
                ..Default::default()
            };
            let request = produce::Request {
                transactional_id: None,
                acks: -1,
                timeout_ms: 30_000,
                topic_data: vec![topic],
            };
            let _ = session.client.call(9, &request);
        }
        let special = [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)];
        for version in 1..=11 {
            let special =
                special.iter().filter(|(_, since)| *since <= version).map(|(time, _)| *time);
            for time in special.chain([0, 1_000, 1_001, 3_500, 5_000, 5_001]) {
                let response = session.client.call(version, &query("list-offsets", 0, time, -1));
                session.note(&format!("ListOffsets version {version} at {time}"), &response);
            }
        }
    });
}

#[test]
fn errors() {
    compare_responses(|session| {
        let _ = session.topic("list-offsets-errors", 1);
        for version in [1, 5, 11] {
            let _ = session.call(version, &query("list-offsets-errors", 4, -1, -1));
            let _ = session.call(version, &query("list-offsets-missing", 0, -1, -1));
        }
        for epoch in [0, 1, 99] {
            let _ = session.call(5, &query("list-offsets-errors", 0, -1, epoch));
        }
        let _ = session.call(5, &query("list-offsets-errors", 0, -77, -1));
        let _ = session.call(5, &query("list-offsets-missing", 0, -77, -1));
    });
}

/// Debugging consumers and followers get the log end offset regardless of the isolation level.
#[test]
fn replicas_ignore_the_isolation_level() {
    compare_responses(|session| {
        let _ = session.topic("list-offsets-replicas", 1);
        for replica_id in [-2, -3, 1, 7] {
            for time in [-1, -2, 0] {
                let request = query("list-offsets-replicas", 0, time, -1);
                let _ = session.call(5, &Request { replica_id, isolation_level: 1, ..request });
            }
        }
    });
}
