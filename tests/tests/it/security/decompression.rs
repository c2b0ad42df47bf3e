//! Small batches that decompress to many megabytes cannot exhaust the broker's memory.

use bytes::Bytes;
use protocol_codec::messages::{list_offsets, produce};
use protocol_codec::records::varint::write_varint;
use protocol_codec::records::{
    BATCH_OVERHEAD, BatchBuilder, BatchHeader, Compression, LOG_OVERHEAD,
};
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::load::measure::peak_resident_mb;
use tests::topics::create_topic;

const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// The largest block of a zstd frame (RFC 8878).
const BLOCK_BYTES: usize = 128 << 10;

/// Returns a zstd batch with one record that has a value of zeros and empty headers. Either count must be 0.
///
/// The frame is written by hand from run-length blocks, which takes no time and allows any window size.
pub(super) fn zstd_bomb(value_bytes: i32, headers: i32, window_log: u8) -> Bytes {
    // Attributes, timestamp delta, offset delta and a null key.
    let mut fields = vec![0, 0, 0, 1];
    write_varint(&mut fields, value_bytes);
    let zeros = if headers == 0 {
        value_bytes + 1
    } else {
        write_varint(&mut fields, headers);
        2 * headers
    };
    let mut start = Vec::new();
    write_varint(&mut start, i32::try_from(fields.len()).unwrap() + zeros);
    start.extend(fields);

    let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3];
    let mut block = |size: usize, kind: usize, is_last: bool, content: &[u8]| {
        frame.extend(&(size << 3 | kind << 1 | usize::from(is_last)).to_le_bytes()[..3]);
        frame.extend(content);
    };
    block(start.len(), 0, false, &start);
    let mut left = usize::try_from(zeros).unwrap();
    while left > 0 {
        let size = left.min(BLOCK_BYTES);
        left -= size;
        block(size, 1, left == 0, &[0]);
    }

    let mut template = BatchBuilder::new().compression(Compression::Zstd, None);
    template.append(TIMESTAMP_MS, None, None, &[]).unwrap();
    let mut header = BatchHeader::read(&template.build().unwrap()).unwrap();
    header.batch_length = i32::try_from(BATCH_OVERHEAD - LOG_OVERHEAD + frame.len()).unwrap();
    header.crc = header.checksum(&frame);
    [&header.to_bytes()[..], &frame].concat().into()
}

/// Returns an uncompressed batch with one record for each value.
pub(super) fn plain_batch(values: &[&[u8]]) -> Bytes {
    let mut batch = BatchBuilder::new();
    for value in values {
        batch.append(TIMESTAMP_MS, None, Some(value), &[]).unwrap();
    }
    batch.build().unwrap()
}

/// Appends a batch to partition 0.
pub(super) fn append(client: &mut Client, topic: &str, batch: Bytes) {
    let data = produce::PartitionProduceData { index: 0, records: Some(Records::Memory(batch)) };
    let topic = produce::TopicProduceData {
        name: topic.into(),
        partition_data: vec![data],
        ..Default::default()
    };
    let topic_data = vec![topic];
    let request =
        produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let response = client.call(9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn concurrent_timestamp_searches_share_the_memory_for_large_zstd_windows() {
    let node = Node::new();
    let mut broker = node.start();
    let mut admin = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut admin, "t", 1, &[]);
    let pid = broker.process().pid();
    let before_mb = peak_resident_mb(pid);
    append(&mut admin, "t", zstd_bomb(120_000_000, 0, 27));

    let partition = list_offsets::ListOffsetsPartition { timestamp: 1, ..Default::default() };
    let topic = list_offsets::ListOffsetsTopic { name: "t".into(), partitions: vec![partition] };
    let request =
        list_offsets::Request { replica_id: -1, topics: vec![topic], ..Default::default() };
    let mut clients: Vec<_> = (0..12).map(|_| Client::connect(&broker.bootstrap())).collect();
    for client in &mut clients {
        client.send(5, &request);
    }
    for client in &mut clients {
        let response = client.receive::<list_offsets::Request>(5).unwrap();
        let found = &response.topics[0].partitions[0];
        assert_eq!((found.error_code, found.offset, found.timestamp), (0, 0, TIMESTAMP_MS));
    }
    let added_mb = peak_resident_mb(pid) - before_mb;
    println!("12 timestamp searches added {added_mb:.0} MB");
    assert!(added_mb < 320.0, "{added_mb} MB");
}
