//! Tests of each validation rule for produced batches.

use super::*;
use crate::records::{Attributes, BATCH_OVERHEAD, BatchBuilder, Header, split_batches};

const NOW: i64 = 1_700_000_000_000;

fn builder(kind: Compression) -> BatchBuilder {
    BatchBuilder::new().compression(kind, None)
}

fn filled(mut builder: BatchBuilder, count: usize) -> Bytes {
    let header = Header { key: b"h", value: Some(b"1") };
    for at in 0..count {
        let value = vec![b'v'; at % 300];
        builder.append(NOW + at as i64 % 7, Some(b"key"), Some(&value), &[header]).unwrap();
    }
    builder.build().unwrap()
}

fn validate(bytes: &Bytes) -> Result<ValidatedBatch, RecordError> {
    validate_produce(bytes, &ProduceRules::default(), NOW)
}

// Changes the header of a valid batch and recomputes the checksum.
fn with_header(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::read(bytes).unwrap();
    change(&mut header);
    header.crc = header.checksum(&bytes[BATCH_OVERHEAD..]);
    [header.to_bytes().as_slice(), &bytes[BATCH_OVERHEAD..]].concat().into()
}

// Wraps these records, which may be malformed, in a batch.
fn wrap_records(records: &[u8], count: i32, kind: Compression) -> Bytes {
    let mut payload = Vec::new();
    super::super::compression::compress(kind, None, records, &mut payload).unwrap();
    let empty = BatchBuilder::new().compression(kind, None).build().unwrap();
    let mut header = BatchHeader::read(&empty).unwrap();
    header.batch_length = (payload.len() + 49) as i32;
    header.records_count = count;
    header.last_offset_delta = count - 1;
    header.crc = header.checksum(&payload);
    [header.to_bytes().as_slice(), &payload].concat().into()
}

#[test]
fn valid_batch_is_not_copied() {
    for kind in Compression::ALL {
        let bytes = filled(builder(kind), 1000);
        let valid = validate(&bytes).unwrap();
        assert_eq!(valid.payload().as_ptr(), bytes[61..].as_ptr(), "{kind:?}");
        assert_eq!(valid.to_bytes(0, -1), bytes);
        assert_eq!(valid.header().max_timestamp, NOW + 6);
        assert_eq!(valid.max_timestamp_delta(), 6);
        assert_eq!(valid.decompressed_bytes() > 0, kind != Compression::None);
    }
}

#[test]
fn large_records_straddle_windows() {
    for kind in Compression::ALL {
        let mut builder = builder(kind);
        for size in [1, 70_000, 3, 200_000, 65_536, 5] {
            let value = vec![b'x'; size];
            let header = Header { key: &value[..size.min(500)], value: None };
            builder.append(NOW, None, Some(&value), &[header, header]).unwrap();
        }
        validate(&builder.build().unwrap()).unwrap();
    }
}

#[test]
fn truncated_records_are_malformed_in_every_codec() {
    let whole = filled(builder(Compression::None), 3);
    let records = &whole[BATCH_OVERHEAD..];
    for kind in Compression::ALL {
        for len in 0..records.len() {
            let error = validate(&wrap_records(&records[..len], 3, kind)).unwrap_err();
            assert!(
                matches!(error, RecordError::Records(ReadError::Malformed(_))),
                "{kind:?} {len}: {error}"
            );
            assert_eq!(error.code(), ErrorCode::InvalidRecord);
        }
        for count in [1, 2, 4, i32::MAX] {
            let error = validate(&wrap_records(records, count, kind)).unwrap_err();
            assert!(
                matches!(error, RecordError::Records(ReadError::Malformed(_))),
                "{kind:?} {count}: {error}"
            );
        }
    }
}

#[test]
fn rejects_extreme_varints_at_every_position() {
    let max = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let minus_one = [0x01];
    // One record: length, attributes, deltas, key "k", value "v", one header.
    let record = [0x16, 0, 0, 0, 2, b'k', 2, b'v', 2, 2, b'h', 1];
    validate(&wrap_records(&record, 1, Compression::None)).unwrap();
    for kind in Compression::ALL {
        for at in [0, 3, 4, 6, 8, 9, 11] {
            for number in [max.as_slice(), &minus_one, &[0xff; 12]] {
                let mut bytes = record[..at].to_vec();
                bytes.extend_from_slice(number);
                bytes.extend_from_slice(&record[at + 1..]);
                // The last byte is already -1: a null header value.
                if bytes == record {
                    continue;
                }
                if at > 0 && bytes.len() - 1 < 64 {
                    bytes[0] = ((bytes.len() - 1) * 2) as u8;
                }
                // Any well-formed offset delta is accepted in an uncompressed batch, and replaced.
                let is_renumbered = kind == Compression::None && at == 3 && number.len() <= 5;
                let expected = is_renumbered.then(|| wrap_records(&record, 1, kind));
                let stored =
                    validate(&wrap_records(&bytes, 1, kind)).map(|valid| valid.to_bytes(0, -1));
                assert_eq!(stored.ok(), expected, "{kind:?} {at} {number:?}");
            }
        }
    }
}

#[test]
fn rejects_invalid_headers() {
    let good = filled(builder(Compression::None), 3);
    let code = |bytes: &Bytes| validate(bytes).unwrap_err().code();
    let changed = |change: fn(&mut BatchHeader)| validate(&with_header(&good, change)).unwrap_err();

    assert_eq!(changed(|h| h.base_offset = 1), RecordError::BaseOffset(1));
    assert_eq!(changed(|h| h.magic = 1), RecordError::OldMagic);
    assert_eq!(changed(|h| h.magic = 0), RecordError::OldMagic);
    assert_eq!(changed(|h| h.magic = 3).code(), ErrorCode::CorruptMessage);
    for length in [0, -1, 13, 48] {
        let mut bytes = good.to_vec();
        bytes[8..12].copy_from_slice(&i32::to_be_bytes(length));
        assert_eq!(code(&bytes.into()), ErrorCode::CorruptMessage, "{length}");
    }
    assert_eq!(changed(|h| h.batch_length += 1), RecordError::NoBatch);
    assert_eq!(changed(|h| h.batch_length = i32::MAX), RecordError::NoBatch);
    assert_eq!(validate(&Bytes::new()).unwrap_err(), RecordError::NoBatch);
    for (delta, count) in [(2, 2), (2, 4), (2, 0), (-1, 0), (2, -1), (i32::MAX, i32::MIN)] {
        let bytes = with_header(&good, |h| {
            h.last_offset_delta = delta;
            h.records_count = count;
        });
        let expected = RecordError::Count { last_offset_delta: delta, count };
        assert_eq!(validate(&bytes).unwrap_err(), expected);
    }
    assert_eq!(changed(|h| h.attributes = h.attributes.with_control(true)), RecordError::Control);
    let no_sequence = |h: &mut BatchHeader| {
        h.producer_id = 5;
        h.producer_epoch = 0;
    };
    assert_eq!(changed(no_sequence), RecordError::Sequence { sequence: -1, producer_id: 5 });
    let unknown = with_header(&good, |h| h.attributes = Attributes::from_bits(5));
    assert_eq!(code(&unknown), ErrorCode::UnsupportedCompressionType);
    let mut wrong = good.to_vec();
    wrong[17] ^= 1;
    assert_eq!(code(&wrong.into()), ErrorCode::CorruptMessage);
}

#[test]
fn exactly_one_batch() {
    let good = filled(builder(Compression::None), 3);
    let joined = |rest: &[u8]| validate(&[good.as_ref(), rest].concat().into());
    assert_eq!(joined(&good).unwrap_err(), RecordError::ManyBatches);
    // As in Kafka, a trailing partial batch is ignored...
    assert_eq!(joined(&good[..good.len() - 1]).unwrap().to_bytes(0, -1), good);
    assert_eq!(joined(&[0; 11]).unwrap().to_bytes(0, -1), good);
    // ...but trailing bytes with an invalid length are an error.
    assert_eq!(joined(&[0; 12]).unwrap_err().code(), ErrorCode::CorruptMessage);
    assert_eq!(split_batches(good.clone()).count(), 1);
}

#[test]
fn size_and_version_rules() {
    let bytes = filled(builder(Compression::Zstd), 3);
    let rules = ProduceRules { produce_version: 6, ..ProduceRules::default() };
    assert_eq!(
        validate_produce(&bytes, &rules, NOW).unwrap_err().code(),
        ErrorCode::UnsupportedCompressionType
    );
    let rules = ProduceRules { max_message_bytes: bytes.len() - 1, ..ProduceRules::default() };
    assert_eq!(
        validate_produce(&bytes, &rules, NOW).unwrap_err().code(),
        ErrorCode::MessageTooLarge
    );
    let rules = ProduceRules { max_message_bytes: bytes.len(), ..ProduceRules::default() };
    validate_produce(&bytes, &rules, NOW).unwrap();
}

/// Builds a batch of records with these offset deltas.
fn with_deltas(deltas: &[i8], kind: Compression) -> Bytes {
    let record = |delta: &i8| [14, 0, 0, ((delta << 1) ^ (delta >> 7)) as u8, 1, 2, b'v', 0];
    let records: Vec<u8> = deltas.iter().flat_map(record).collect();
    wrap_records(&records, deltas.len() as i32, kind)
}

#[test]
fn compressed_offset_deltas_must_be_sequential() {
    for kind in Compression::ALL.into_iter().filter(|kind| *kind != Compression::None) {
        validate(&with_deltas(&[0, 1], kind)).unwrap();
        let error = validate(&with_deltas(&[1], kind)).unwrap_err();
        assert_eq!(error, RecordError::OffsetDelta { index: 0, found: 1 }, "{kind:?}");
    }
}

#[test]
fn uncompressed_records_are_renumbered() {
    let expected = with_deltas(&[0, 1, 2], Compression::None);
    for deltas in [[0, 0, 0], [1, 2, 3], [2, 1, 0], [5, 6, 7], [0, 1, -1], [60, 1, 2]] {
        let valid = validate(&with_deltas(&deltas, Compression::None)).unwrap();
        assert_eq!(valid.to_bytes(0, -1), expected, "{deltas:?}");
    }
}

#[test]
fn renumbering_may_grow_a_batch_beyond_the_size_limit() {
    let bytes = with_deltas(&[0; 100], Compression::None);
    let rules = ProduceRules { max_message_bytes: bytes.len(), ..ProduceRules::default() };
    let written = validate_produce(&bytes, &rules, NOW).unwrap().to_bytes(0, -1);
    // Offset deltas from 64 on take two bytes.
    assert_eq!(written.len(), bytes.len() + 36);
    let mut deltas = Vec::new();
    BatchView::read(&written).unwrap().offset_deltas(|delta| deltas.push(delta)).unwrap();
    assert_eq!(deltas, Vec::from_iter(0..100));
}

#[test]
fn bytes_after_the_compressed_data_are_removed() {
    let extended = |bytes: &Bytes, trailing: &[u8]| {
        let longer: Bytes = [bytes.as_ref(), trailing].concat().into();
        with_header(&longer, |header| header.batch_length += trailing.len() as i32)
    };
    for (kind, trailing) in [
        (Compression::Gzip, [0_u8].as_slice()),
        (Compression::Gzip, b"\x1f\x8b is not another gzip member".as_slice()),
        (Compression::Lz4, b"not another frame".as_slice()),
        (Compression::Snappy, b"abc".as_slice()),
    ] {
        let bytes = filled(builder(kind), 1000);
        let valid = validate(&extended(&bytes, trailing)).unwrap();
        assert_eq!(valid.to_bytes(0, -1), bytes, "{kind:?}");
    }
    // Kafka rejects these too.
    for kind in [Compression::None, Compression::Snappy, Compression::Zstd] {
        let error = validate(&extended(&filled(builder(kind), 3), b"trailing")).unwrap_err();
        assert_eq!(error.code(), ErrorCode::InvalidRecord, "{kind:?}");
    }
}

#[test]
fn append_time_rewrites_the_header_and_its_checksum_only() {
    let rules =
        ProduceRules { timestamp_type: TimestampType::LogAppendTime, ..ProduceRules::default() };
    for kind in Compression::ALL {
        let bytes = filled(builder(kind), 10);
        let valid = validate_produce(&bytes, &rules, 42).unwrap();
        assert_eq!(valid.payload().as_ptr(), bytes[61..].as_ptr());
        assert_eq!((valid.log_append_time_ms(), valid.header().max_timestamp), (42, 42));
        let written = valid.to_bytes(7, 1);
        let view = BatchView::read(&written).unwrap();
        view.verify_checksum().unwrap();
        assert_eq!(view.header().base_timestamp, NOW);
        assert_eq!(view.header().attributes.compression(), Ok(kind));
    }
}

#[test]
fn corrects_wrong_max_timestamp() {
    let bytes = with_header(&filled(builder(Compression::None), 10), |h| {
        h.max_timestamp = 1;
        h.attributes = Attributes::from_bits(0x0100);
    });
    let valid = validate(&bytes).unwrap();
    assert_eq!(valid.header().max_timestamp, NOW + 6);
    assert_eq!(valid.header().attributes, Attributes::default());
    BatchView::read(&valid.to_bytes(0, 0)).unwrap().verify_checksum().unwrap();
}

#[test]
fn lists_records_with_out_of_range_timestamps() {
    let rules = ProduceRules {
        timestamp_before_max_ms: 100,
        timestamp_after_max_ms: 50,
        ..ProduceRules::default()
    };
    for kind in Compression::ALL {
        let mut builder = builder(kind);
        for timestamp in [NOW, NOW - 100, NOW - 101, NOW + 50, NOW + 51, -1] {
            builder.append(timestamp, None, None, &[]).unwrap();
        }
        let error = validate_produce(&builder.build().unwrap(), &rules, NOW).unwrap_err();
        assert_eq!(error.code(), ErrorCode::InvalidTimestamp);
        let rejected: Vec<_> = error.rejected_records().iter().map(|r| r.batch_index).collect();
        assert_eq!(rejected, [2, 4], "{kind:?}");
        assert!(error.rejected_records()[0].message(&"t-0").contains("should be within"));
    }
}

#[test]
fn producer_cannot_set_log_append_time() {
    let bytes = filled(BatchBuilder::new().log_append_time(NOW), 2);
    let rules =
        ProduceRules { timestamp_type: TimestampType::LogAppendTime, ..ProduceRules::default() };
    assert_eq!(
        validate_produce(&bytes, &rules, NOW).unwrap_err().code(),
        ErrorCode::InvalidTimestamp
    );
    // For a `CreateTime` topic, Kafka accepts the batch and clears the bit.
    let valid = validate(&bytes).unwrap();
    assert_eq!(valid.header().attributes.timestamp_type(), TimestampType::CreateTime);
}

#[test]
fn compacted_topic_needs_keys_even_with_header_check() {
    let rules = ProduceRules {
        compacted: true,
        compressed_check: CompressedCheck::Header,
        ..ProduceRules::default()
    };
    for kind in Compression::ALL {
        let mut builder = builder(kind);
        for at in 0..2000 {
            let key = (at % 2 == 0).then_some(b"k".as_slice());
            builder.append(NOW, key, None, &[]).unwrap();
        }
        let error = validate_produce(&builder.build().unwrap(), &rules, NOW).unwrap_err();
        assert_eq!(error.code(), ErrorCode::InvalidRecord);
        assert!(matches!(&error, RecordError::Rejected { total: 1000, timestamp: false, .. }));
        assert_eq!(error.rejected_records()[1].batch_index, 3);
        assert!(error.message(&"t-0").unwrap().contains("1000 record errors"));
    }
}

#[test]
fn header_check_skips_compressed_records() {
    let rules =
        ProduceRules { compressed_check: CompressedCheck::Header, ..ProduceRules::default() };
    let garbage = with_header(&wrap_records(b"not records", 3, Compression::Zstd), |h| {
        h.base_timestamp = NOW;
        h.max_timestamp = NOW + 5;
    });
    let valid = validate_produce(&garbage, &rules, NOW).unwrap();
    assert_eq!((valid.header().max_timestamp, valid.max_timestamp_delta()), (NOW + 5, 2));
    let late = with_header(&garbage, |h| h.max_timestamp = NOW + 4_000_000);
    assert_eq!(
        validate_produce(&late, &rules, NOW).unwrap_err().code(),
        ErrorCode::InvalidTimestamp
    );
    let plain = wrap_records(b"not records", 3, Compression::None);
    assert_eq!(validate_produce(&plain, &rules, NOW).unwrap_err().code(), ErrorCode::InvalidRecord);
}

#[test]
fn budgets_of_compressed_batches() {
    for kind in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let bytes = filled(builder(kind), 1000);
        let size = validate(&bytes).unwrap().decompressed_bytes();
        let rules = ProduceRules { decompressed_budget: size, ..ProduceRules::default() };
        validate_produce(&bytes, &rules, NOW).unwrap();
        let rules = ProduceRules { decompressed_budget: size - 1, ..ProduceRules::default() };
        assert_eq!(
            validate_produce(&bytes, &rules, NOW).unwrap_err().code(),
            ErrorCode::MessageTooLarge,
            "{kind:?}"
        );
        let rules = ProduceRules { max_record_bytes: 300, ..ProduceRules::default() };
        let error = validate_produce(&bytes, &rules, NOW).unwrap_err();
        assert!(
            matches!(error, RecordError::Records(ReadError::RecordTooLarge { max: 300, .. })),
            "{kind:?}"
        );
        assert_eq!(error.code(), ErrorCode::InvalidRecord);
    }
}

#[test]
fn record_size_limit_excludes_the_length_field() {
    let mut builder = BatchBuilder::new().compression(Compression::Lz4, None);
    for _ in 0..3 {
        // The other fields of the record take six bytes.
        builder.append(NOW, None, Some(&[0; 20]), &[]).unwrap();
    }
    let bytes = builder.build().unwrap();
    let validate = |max_record_bytes| {
        let rules = ProduceRules { max_record_bytes, ..ProduceRules::default() };
        validate_produce(&bytes, &rules, NOW).map(|_| ())
    };
    assert_eq!(validate(26), Ok(()));
    assert_eq!(validate(25), Err(ReadError::RecordTooLarge { size: 26, max: 25 }.into()));
}

#[test]
fn recompresses_with_topic_codec() {
    for from in Compression::ALL {
        for to in Compression::ALL {
            let bytes = filled(builder(from).producer(3, 1, 10), 500);
            let rules = ProduceRules { compression: Some((to, None)), ..ProduceRules::default() };
            let valid = validate_produce(&bytes, &rules, NOW).unwrap();
            let written = valid.to_bytes(0, 0);
            let again = validate(&written).unwrap();
            assert_eq!(again.header().attributes.compression(), Ok(to));
            assert_eq!((again.header().producer_id, again.header().base_sequence), (3, 10));
            assert_eq!(valid.payload().as_ptr() == bytes[61..].as_ptr(), from == to);
        }
    }
}

#[test]
fn the_copy_has_all_decompressed_records_or_none() {
    for kind in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        for (size, is_copied) in [(200_000, true), (5 << 20, false)] {
            let [compressed, plain] = [kind, Compression::None].map(|kind| {
                let mut batch = builder(kind);
                batch.append(NOW, None, Some(&vec![7; size]), &[]).unwrap();
                batch.build().unwrap()
            });
            let mut copy = vec![1];
            validate_produce_copying(&compressed, &ProduceRules::default(), NOW, Some(&mut copy))
                .unwrap();
            assert!(if is_copied { copy[..] == plain[61..] } else { copy.is_empty() }, "{kind:?}");
        }
    }
}
