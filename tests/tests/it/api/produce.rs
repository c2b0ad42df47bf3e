//! Produce: all versions, all `acks` values and validation errors.

use crate::differential::{Session, compare_responses};
use bytes::Bytes;
use protocol_codec::Uuid;
use protocol_codec::messages::produce::{PartitionProduceData, Request, TopicProduceData};
use protocol_codec::records::{BATCH_OVERHEAD, BatchBuilder, Compression};
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::tool::kcat;
use tests::topics::create_topic;
use tests::transactions::Producer;

/// A fixed past timestamp for all records.
const TIMESTAMP: i64 = 1_700_000_000_000;

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for value in values {
        builder.append(TIMESTAMP, Some(b"k"), Some(value.as_bytes()), &[]).unwrap();
    }
    builder.build().unwrap()
}

fn request(topic: &str, topic_id: Uuid, version: i16, partition: i32, records: Bytes) -> Request {
    let data = PartitionProduceData { index: partition, records: Some(Records::Memory(records)) };
    let (name, topic_id) = if version >= 13 { ("", topic_id) } else { (topic, Uuid::ZERO) };
    let topic = TopicProduceData { name: name.into(), topic_id, partition_data: vec![data] };
    Request { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data: vec![topic] }
}

#[test]
fn every_version_and_acks_appends() {
    compare_responses(|session| {
        let id = session.topic("produce-versions", 1);
        for version in 3..=13 {
            for acks in [1, -1] {
                let mut request = request("produce-versions", id, version, 0, batch(&["a", "b"]));
                request.acks = acks;
                let _ = session.call(version, &request);
            }
        }
    });
}

#[test]
fn responds_on_half_closed_connection() {
    compare_responses(|session| {
        let id = session.topic("produce-half-closed", 1);
        let request = request("produce-half-closed", id, 9, 0, batch(&["a"]));
        let mut producer = session.connect();
        producer.send(9, &request);
        producer.send(9, &request);
        producer.finish_sending();
        for label in ["first", "second", "after them"] {
            session.note(label, &producer.receive::<Request>(9));
        }
    });
}

/// Produces a batch that `change` has corrupted, and records the result.
fn produce_corrupt(session: &mut Session, label: &str, change: impl Fn(&mut Vec<u8>)) {
    let mut bytes = batch(&["a", "b", "c"]).to_vec();
    change(&mut bytes);
    for version in [3, 9] {
        let request =
            request("produce-damaged", Uuid::ZERO, version, 0, Bytes::from(bytes.clone()));
        let response = session.client.try_call(version, &request);
        let codes = response.map(|response| {
            let partition = &response.responses[0].partition_responses[0];
            (
                partition.error_code,
                partition.base_offset,
                partition.log_start_offset,
                partition.record_errors.clone(),
            )
        });
        session.note(&format!("Produce version {version} with {label}"), &codes);
    }
}

/// Recomputes the checksum, so that only the change itself is wrong.
fn seal(bytes: &mut [u8]) {
    let crc = protocol_codec::records::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
}

#[test]
fn corrupt_batches_get_kafkas_errors() {
    compare_responses(|session| {
        let _ = session.topic("produce-damaged", 1);
        produce_corrupt(session, "a wrong checksum", |bytes| bytes[17] ^= 1);
        produce_corrupt(session, "a flipped record byte", |bytes| *bytes.last_mut().unwrap() ^= 1);
        produce_corrupt(session, "one record too many in the count", |bytes| {
            bytes[57..61].copy_from_slice(&4_i32.to_be_bytes());
            seal(bytes);
        });
        produce_corrupt(session, "one record too few in the count", |bytes| {
            bytes[57..61].copy_from_slice(&2_i32.to_be_bytes());
            seal(bytes);
        });
        produce_corrupt(session, "a wrong last offset delta", |bytes| {
            bytes[23..27].copy_from_slice(&9_i32.to_be_bytes());
            seal(bytes);
        });
        produce_corrupt(session, "the control bit", |bytes| {
            bytes[22] |= 0x20;
            seal(bytes);
        });
        produce_corrupt(session, "a base offset that is not zero", |bytes| bytes[7] = 5);
        produce_corrupt(session, "a trailing byte", |bytes| bytes.push(0));
        produce_corrupt(session, "half a batch", |bytes| bytes.truncate(bytes.len() / 2));
        produce_corrupt(session, "no bytes", Vec::clear);
    });
}

#[test]
fn rejects_invalid_partitions_acks_and_sizes() {
    compare_responses(|session| {
        let id = session.topic("produce-wrong", 1);
        for version in [3, 12, 13] {
            let _ = session.call(version, &request("produce-wrong", id, version, 7, batch(&["a"])));
            let unknown = Uuid::from_bytes([9; 16]);
            let _ = session
                .call(version, &request("produce-missing", unknown, version, 0, batch(&["a"])));
            let mut acks = request("produce-wrong", id, version, 0, batch(&["a"]));
            acks.acks = 2;
            let _ = session.call(version, &acks);
        }
        let large = "x".repeat(1_100_000);
        let response =
            session.client.call(9, &request("produce-wrong", id, 9, 0, batch(&[&large])));
        // Barnabas adds a sentence that names the limit.
        session.note("a large batch", &response.responses[0].partition_responses[0].error_code);
    });
}

/// Covers in-order, duplicate and out-of-order sequence numbers.
#[test]
fn sequences_are_checked() {
    compare_responses(|session| {
        let _ = session.topic("produce-sequences", 1);
        let with_sequence = |sequence: i32, epoch: i16| {
            let mut builder = BatchBuilder::new().producer(4_000_000, epoch, sequence);
            for value in ["a", "b"] {
                builder.append(TIMESTAMP, None, Some(value.as_bytes()), &[]).unwrap();
            }
            request("produce-sequences", Uuid::ZERO, 9, 0, builder.build().unwrap())
        };
        for (sequence, epoch) in [
            (0, 0),
            (2, 0),
            (0, 0),
            (2, 0),
            (4, 0),
            (10, 0),
            (6, 0),
            (1, 1),
            (0, 1),
            (0, 0),
            (2, 1),
        ] {
            let response = session.client.call(9, &with_sequence(sequence, epoch));
            let partition = &response.responses[0].partition_responses[0];
            session.note(
                &format!("sequence {sequence} epoch {epoch}"),
                &(partition.error_code, partition.base_offset, partition.log_start_offset),
            );
        }
    });
}

/// The timeout applies only to replication. Reporting a written batch as failed would make clients duplicate it.
#[test]
fn short_timeout_does_not_fail_written_batches() {
    compare_responses(|session| {
        let _ = session.topic("produce-timeout", 1);
        for timeout_ms in [0, 1, -1, 0, 1] {
            let mut request = request("produce-timeout", Uuid::ZERO, 9, 0, batch(&["a", "b"]));
            request.timeout_ms = timeout_ms;
            let response = session.call(9, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    });
}

/// Builds an uncompressed batch with arbitrary offset deltas.
fn with_offset_deltas(deltas: &[u8]) -> Bytes {
    let mut bytes = batch(&vec!["v"; deltas.len()]).to_vec();
    let mut at = BATCH_OVERHEAD;
    for delta in deltas {
        // The length, attributes and timestamp delta take one byte each. Zigzag encoding doubles small numbers.
        bytes[at + 3] = delta * 2;
        at += 1 + usize::from(bytes[at] / 2);
    }
    seal(&mut bytes);
    bytes.into()
}

/// A gzip batch of two records, followed by `trailing`.
fn gzip_followed_by(trailing: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new().compression(Compression::Gzip, None);
    for _ in 0..2 {
        builder.append(TIMESTAMP, Some(b"k"), Some(b"v"), &[]).unwrap();
    }
    let mut bytes = [builder.build().unwrap().as_ref(), trailing].concat();
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    seal(&mut bytes);
    bytes.into()
}

/// Batches of two records each that Kafka stores although consumers cannot read them completely.
fn malformed_batches() -> Vec<Bytes> {
    let mut batches =
        Vec::from([[5, 6], [0, 0], [1, 2], [1, 0]].map(|deltas| with_offset_deltas(&deltas)));
    batches.push(gzip_followed_by(b"trailing bytes"));
    batches
}

#[test]
fn wrong_offset_deltas_and_trailing_bytes_are_accepted() {
    compare_responses(|session| {
        let _ = session.topic("produce-malformed", 1);
        for batch in malformed_batches() {
            let request = request("produce-malformed", Uuid::ZERO, 9, 0, batch);
            assert_eq!(session.call(9, &request).responses[0].partition_responses[0].error_code, 0);
        }
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn consumers_read_every_record_of_repaired_batches() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "repaired", 1, &[]);
    for batch in malformed_batches() {
        let response = client.call(9, &request("repaired", Uuid::ZERO, 9, 0, batch));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    let read = kcat(&broker.bootstrap(), "-C -t repaired -o beginning -e -q -f %o:%s,", "");
    assert_eq!(read, "0:v,1:v,2:v,3:v,4:v,5:v,6:v,7:v,8:v,9:v,");
    broker.stop();
}

/// Only the batch's own attribute bit makes it transactional.
#[test]
fn transactional_id_alone_starts_no_transaction() {
    compare_responses(|session| {
        let _ = session.topic("produce-named", 1);
        for (version, id) in [(3, ""), (9, ""), (9, "some-id")] {
            let mut request = request("produce-named", Uuid::ZERO, version, 0, batch(&["a"]));
            request.transactional_id = Some(id.into());
            let response = session.call(version, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    });
}

/// 400 records of 500 kB each compress to a few kilobytes.
#[test]
fn accepts_highly_compressed_batch() {
    compare_responses(|session| {
        let _ = session.topic("produce-dense", 1);
        let value = vec![b'a'; 500_000];
        let mut builder = BatchBuilder::new().compression(Compression::Zstd, None);
        for _ in 0..400 {
            builder.append(TIMESTAMP, None, Some(&value), &[]).unwrap();
        }
        let request = request("produce-dense", Uuid::ZERO, 9, 0, builder.build().unwrap());
        assert_eq!(session.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    });
}

/// Compares the record-level errors and their messages.
#[test]
fn error_messages_match_kafka() {
    compare_responses(|session| {
        let compacted = [("cleanup.policy", "compact")];
        let _ = create_topic(&mut session.client, "produce-words", 1, &compacted);
        session.wait_for_metadata();
        let mut builder = BatchBuilder::new();
        for key in [None, Some(b"k".as_slice()), None] {
            builder.append(TIMESTAMP, key, Some(b"v"), &[]).unwrap();
        }
        let keyless = builder.build().unwrap();
        for records in [keyless, Bytes::from(vec![b'x'; 61]), Bytes::from(vec![0; 61])] {
            let _ = session.call(9, &request("produce-words", Uuid::ZERO, 9, 0, records));
        }
    });
}

#[test]
fn a_fenced_transactional_producer_gets_the_same_response_as_on_kafka() {
    compare_responses(|session| {
        let name = "produce-fenced";
        let _ = session.topic(name, 1);
        let records = [(0, b"value".to_vec())];
        let fenced = Producer::start(&mut session.client, name);
        let successor = Producer::start(&mut session.client, name);
        assert_eq!(successor.add_partition(&mut session.client, 3, name), 0);
        for producer in [successor, fenced] {
            let _ = session.call(9, &producer.records((name, &[0]), &records));
        }
    });
}
