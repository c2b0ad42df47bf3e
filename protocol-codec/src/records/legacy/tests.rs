//! Tests of the conversion, with logs that Kafka wrote and with constructed messages.

use bytes::BufMut;

use super::*;
use crate::records::compression::compress;
use crate::records::split_batches;

fn kafka_messages(magic: u8) -> Vec<Vec<u8>> {
    let unhex = |hex: &str| -> Vec<u8> {
        let starts = (0..hex.len()).step_by(2);
        starts.map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    };
    let lines = include_str!("../../../tests/golden/legacy.txt").lines();
    lines.filter_map(|line| line.strip_prefix(&format!("{magic} "))).map(unhex).collect()
}

/// Sets the length and the checksum.
fn seal(mut message: Vec<u8>) -> Vec<u8> {
    let length = message.len() as u32 - 12;
    let crc = crc32(&message[16..]);
    message[8..16].copy_from_slice(&[length.to_be_bytes(), crc.to_be_bytes()].concat());
    message
}

/// Returns a message in format 1 with the key "k", whose timestamp is 1,000 more than its offset.
fn message(offset: i64, attributes: u8, value: Option<&[u8]>) -> Vec<u8> {
    let mut bytes = offset.to_be_bytes().to_vec();
    bytes.put_u64(0);
    bytes.put_slice(&[1, attributes]);
    bytes.put_i64(1_000 + offset);
    bytes.put_slice(b"\0\0\0\x01k");
    bytes.put_i32(value.map_or(-1, |value| value.len() as i32));
    bytes.put_slice(value.unwrap_or_default());
    seal(bytes)
}

fn wrapper(offset: i64, attributes: u8, inner: &[Vec<u8>]) -> Vec<u8> {
    let mut value = Vec::new();
    compress(Compression::Gzip, None, &inner.concat(), &mut value).unwrap();
    message(offset, attributes | 1, Some(&value))
}

/// Converts `input`, and returns the offset, timestamp and value of each record.
fn records(input: Vec<u8>) -> Vec<(i64, i64, Option<Vec<u8>>)> {
    let mut records = Vec::new();
    for batch in split_batches(convert(input.into(), 7).unwrap()) {
        let batch = batch.unwrap();
        let header = batch.header();
        let view = batch.view();
        view.verify_checksum().unwrap();
        assert_eq!(header.partition_leader_epoch, 7);
        for record in view.plain_records(WRAPPER_BYTES_MAX).unwrap().iter().map(Result::unwrap) {
            let timestamp_ms = header.timestamp_of(record.timestamp_delta);
            let value = record.value.map(<[u8]>::to_vec);
            records.push((header.offset_of(record.offset_delta), timestamp_ms, value));
        }
        assert_eq!(records.last().unwrap().0, header.last_offset());
    }
    records
}

#[test]
fn converts_the_logs_of_kafka_in_all_codecs() {
    for (magic, first_timestamp_ms) in [(0, -1), (1, 0x01a2_c226_1464)] {
        let records = records(kafka_messages(magic).concat());
        assert_eq!(records[0].1, first_timestamp_ms);
        assert!(records.iter().map(|record| record.0).eq(0..8));
        let values: Vec<u8> = records.into_iter().flat_map(|record| record.2.unwrap()).collect();
        assert_eq!(values, b"abababab");
    }
}

#[test]
fn keeps_keys_gaps_tombstones_and_the_append_time() {
    let inner = [message(2, 0, None), message(5, 0, Some(b""))];
    assert_eq!(records(wrapper(50, 0, &inner)), [(47, 1_002, None), (50, 1_005, Some(vec![]))]);
    assert_eq!(records(wrapper(50, LOG_APPEND_TIME, &inner))[0], (47, 1_050, None));

    let mut expected = BatchBuilder::new().base_offset(2);
    expected.append(1_002, Some(b"k"), None, &[]).unwrap();
    assert_eq!(convert(message(2, 0, None).into(), -1).unwrap(), expected.build().unwrap());
}

#[test]
fn keeps_format_2_and_stops_before_a_torn_or_corrupt_message() {
    let batch = convert(message(1, 0, None).into(), 7).unwrap();
    assert_eq!(convert(batch.clone(), 8).unwrap().as_ptr(), batch.as_ptr());
    let mut last = message(3, 0, None);
    last[20] ^= 1;
    for length in 0..=last.len() {
        let input = [batch.to_vec(), message(2, 0, None), last[..length].to_vec()].concat();
        assert_eq!(records(input), [(1, 1_001, None), (2, 1_002, None)]);
    }
    assert_eq!(convert(last.into(), 7), Err(LegacyError { offset: 3, cause: Cause::Checksum }));
}

#[test]
fn rejects_invalid_wrappers() {
    let plain = |offset| message(offset, 0, None);
    for (inner, cause) in [
        (vec![], Cause::Malformed),
        (vec![wrapper(0, 0, &[plain(0)])], Cause::Malformed),
        (vec![plain(1), plain(1)], Cause::Offsets),
        (vec![plain(0), plain(10)], Cause::Offsets),
    ] {
        assert_eq!(convert(wrapper(9, 0, &inner).into(), 7), Err(LegacyError { offset: 9, cause }));
    }
}

#[test]
fn the_work_of_one_call_is_bounded() {
    let large = wrapper(0, 0, &[message(0, 0, Some(&vec![0; OUTPUT_BYTES_MAX / 2]))]);
    assert_eq!(records(large.repeat(5)).len(), 2);
}

#[test]
fn a_mutated_message_is_rejected_or_readable() {
    for original in [kafka_messages(0), kafka_messages(1)].concat() {
        for bit in 0..original.len() * 8 {
            let mut mutated = original.clone();
            mutated[bit / 8] ^= 1 << (bit % 8);
            let mutated = seal(mutated);
            if contains_legacy(&mutated) && convert(mutated.clone().into(), 7).is_ok() {
                assert!(!records(mutated).is_empty());
            }
        }
    }
}
