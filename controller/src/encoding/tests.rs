//! Tests that the record encoding is stable, and that newer and malformed input is rejected.

use proptest::collection::vec;
use proptest::prelude::*;
use rmpv::Value;

use super::*;
use crate::testing::arbitrary;

proptest! {
    #[test]
    fn records_round_trip(records in vec(arbitrary::record(), 0..20)) {
        let bytes = encode_entry(&records);
        prop_assert_eq!(decode_entry(&bytes), Ok(records));
    }

    #[test]
    fn truncated_entry_fails_or_ends_between_records(
        records in vec(arbitrary::record(), 1..5), cut in any::<prop::sample::Index>()
    ) {
        let bytes = encode_entry(&records);
        let cut = cut.index(bytes.len());
        if let Ok(read) = decode_entry(&bytes[..cut]) {
            prop_assert_eq!(&read[..], &records[..read.len()]);
            prop_assert_eq!(encode_entry(&read).len(), cut);
        }
    }

    #[test]
    fn changed_bytes_do_not_panic(
        records in vec(arbitrary::record(), 1..5),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = encode_entry(&records);
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        let _read = decode_entry(&bytes);
    }

    #[test]
    fn random_bytes_do_not_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _read = decode_entry(&bytes);
    }
}

/// Returns the examples of `golden.txt`. Each is a line of JSON and a line with its encoding in hexadecimal.
fn golden() -> Vec<(MetadataRecord, Vec<u8>)> {
    let lines: Vec<_> = include_str!("golden.txt").lines().collect();
    let byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap();
    let example = |pair: &[&str]| {
        (serde_json::from_str(pair[0]).unwrap(), pair[1].as_bytes().chunks(2).map(byte).collect())
    };
    lines.chunks(2).map(example).collect()
}

fn decode(record: &[u8]) -> Result<Vec<MetadataRecord>, RecordError> {
    decode_entry(&[&RECORDS_HEADER, record].concat())
}

fn to_bytes(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, value).unwrap();
    bytes
}

/// Fails if a field is renamed or removed, or if a new field is not optional.
#[test]
fn encoding_matches_the_golden_file() {
    for (record, bytes) in golden() {
        let mut encoded = Vec::new();
        encode_record(&record, &mut encoded);
        assert_eq!(encoded, bytes, "{record:?}");
        assert_eq!(decode(&bytes), Ok(vec![record]));
    }
}

#[test]
fn a_snapshot_keeps_the_state_of_the_balancer() {
    let records = golden().into_iter().map(|(record, _)| record);
    let records: Vec<_> = records.filter(|it| matches!(it, MetadataRecord::Balancer(_))).collect();
    let empty = crate::MetadataImage::default();
    let mut snapshot = Vec::new();
    let image = crate::apply(&empty, crate::LogPosition::default(), &records).unwrap();
    image.to_records(|record| snapshot.push(record));
    assert_eq!(snapshot, records);
}

/// Returns a copy of `value` for each map in it, in which that map has an additional entry.
fn with_unknown_field(value: &Value) -> Vec<Value> {
    let mut copies = Vec::new();
    match value {
        // The keys of this map are data.
        Value::Map(entries) if entries.iter().all(|(key, _)| key.as_str() == Some("k")) => {}
        Value::Map(entries) => {
            copies.push(Value::Map([&entries[..], &[("unknown".into(), 1.into())]].concat()));
            for (at, (_, inner)) in entries.iter().enumerate() {
                for changed in with_unknown_field(inner) {
                    let mut entries = entries.clone();
                    entries[at].1 = changed;
                    copies.push(Value::Map(entries));
                }
            }
        }
        Value::Array(items) => {
            for (at, inner) in items.iter().enumerate() {
                for changed in with_unknown_field(inner) {
                    let mut items = items.clone();
                    items[at] = changed;
                    copies.push(Value::Array(items));
                }
            }
        }
        _ => {}
    }
    copies
}

/// Fails if a type in a record lacks `#[serde(deny_unknown_fields)]`.
#[test]
fn rejects_an_unknown_field_in_every_record() {
    for (_, bytes) in golden() {
        let record = rmpv::decode::read_value(&mut &bytes[..]).unwrap();
        for changed in with_unknown_field(&record) {
            assert!(decode(&to_bytes(&changed)).is_err(), "{changed}");
        }
    }
}

#[test]
fn reports_unknown_names_and_formats_as_newer() {
    let map = |key: &str, value| Value::Map(vec![(key.into(), value)]);
    for record in [map("Pin", Value::Nil), map("RemoveTopic", map("pin", true.into()))] {
        let error = decode(&to_bytes(&record)).unwrap_err();
        assert!(matches!(error, RecordError::NewerRecord(_)), "{error}");
    }
    assert_eq!(decode_entry(&[FORMAT + 1, 0]), Err(RecordError::OtherFormat(FORMAT + 1)));
}

#[test]
fn huge_counts_do_not_allocate() {
    // The markers of an array and of a string, each with a length of 32 bits.
    for (record, field, marker) in [("Voters", "voters", 0xdd), ("Topic", "name", 0xdb)] {
        let fields = Value::Map(vec![(field.into(), Value::Nil)]);
        let mut bytes = to_bytes(&Value::Map(vec![(record.into(), fields)]));
        bytes.pop();
        bytes.extend([marker, 0xff, 0xff, 0xff, 0xff]);
        assert!(matches!(decode(&bytes), Err(RecordError::Corrupt(_))));
    }
}
