//! Byte-level tests of batch filtering.

use bytes::Bytes;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{Batch, BatchBuilder, Header, split_batches};

use super::*;

const NOW_MS: i64 = 10_000;
const RETENTION_MS: i64 = 500;

/// A filter with its inputs.
struct Fixture {
    map: OffsetMap,
    last_records: HashMap<ProducerId, LastRecord>,
    high_watermark: i64,
    replicas_in_sync: bool,
    now_ms: i64,
    transactions: CleanedTransactions,
    filter: BatchFilter,
}

impl Fixture {
    /// Maps `keys` to their latest offsets. The mapped range ends at `latest`.
    fn new(keys: &[(&str, i64)], latest: i64) -> Self {
        let mut map = OffsetMap::new(1 << 20, 0.9, 100);
        for (key, offset) in keys {
            map.put(key.as_bytes(), Offset(*offset));
        }
        map.set_latest_offset(Offset(latest));
        map.flush();
        Self {
            map,
            last_records: HashMap::new(),
            high_watermark: -1,
            replicas_in_sync: true,
            now_ms: NOW_MS,
            transactions: CleanedTransactions::default(),
            filter: BatchFilter::default(),
        }
    }

    fn run(&mut self, batch: &Bytes) -> (FilterResult, Bytes) {
        let rules = FilterRules {
            map: &self.map,
            last_records: &self.last_records,
            high_watermark: Offset(self.high_watermark),
            replicas_in_sync: self.replicas_in_sync,
            delete_retention_ms: RETENTION_MS,
            now: self.now_ms.into(),
            decompressed_bytes_max: 1 << 20,
        };
        let batch = BatchView::read(batch).unwrap();
        // Existing output must not be modified.
        let mut out = vec![7];
        let result = self.filter.filter(&batch, &rules, &mut self.transactions, &mut out).unwrap();
        assert_eq!(out[0], 7);
        if result.retained == Retained::Whole {
            assert_eq!(out.len(), 1);
            out.extend_from_slice(batch.bytes());
        }
        (result, Bytes::from(out).slice(1..))
    }

    /// Returns the offsets, timestamps, keys and values of the retained records.
    fn retained(&mut self, batch: &Bytes) -> Vec<(i64, i64, String, Option<String>)> {
        let (result, out) = self.run(batch);
        let mut left = Vec::new();
        for batch in split_batches(out) {
            let batch = batch.unwrap();
            batch.view().verify_checksum().unwrap();
            if let Retained::Rewritten(header) = result.retained {
                assert_eq!(*batch.header(), header);
            }
            let records = batch.view().plain_records(1 << 20).unwrap();
            for record in &records {
                let record = record.unwrap();
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                left.push((
                    batch.header().offset_of(record.offset_delta),
                    batch.header().timestamp_of(record.timestamp_delta),
                    text(record.key.unwrap_or(b"-")),
                    record.value.map(text),
                ));
            }
        }
        left
    }
}

/// Returns the header of the rewritten batch.
fn rewritten_header(result: &FilterResult) -> BatchHeader {
    let Retained::Rewritten(header) = result.retained else { panic!("{result:?}") };
    header
}

fn builder() -> BatchBuilder {
    BatchBuilder::new().base_offset(100).leader_epoch(4)
}

fn batch(builder: BatchBuilder, records: &[(&str, Option<&str>)]) -> Bytes {
    let mut builder = builder;
    let headers = [Header { key: b"h", value: Some(b"v") }, Header { key: b"h", value: None }];
    for (at, (key, value)) in records.iter().enumerate() {
        let timestamp = 1000 + 10 * at as i64;
        let key = Some(key.as_bytes()).filter(|key| *key != b"-");
        builder.append(timestamp, key, value.map(str::as_bytes), &headers).unwrap();
    }
    builder.build().unwrap()
}

fn record(
    offset: i64,
    timestamp: i64,
    key: &str,
    value: Option<&str>,
) -> (i64, i64, String, Option<String>) {
    (offset, timestamp, key.to_owned(), value.map(str::to_owned))
}

#[test]
fn drops_superseded_records_and_preserves_offsets_and_timestamps() {
    for kind in Compression::ALL {
        let builder = builder().compression(kind, None).producer(9, 3, 70);
        let original = batch(
            builder,
            &[("a", Some("1")), ("b", Some("2")), ("a", Some("3")), ("c", Some("4"))],
        );
        let mut fixture = Fixture::new(&[("a", 102), ("b", 101), ("c", 200)], 300);
        let expected = [record(101, 1010, "b", Some("2")), record(102, 1020, "a", Some("3"))];
        assert_eq!(fixture.retained(&original), expected, "{kind:?}");
        let (result, out) = fixture.run(&original);
        assert_eq!((result.records_read, result.records_kept), (4, 2));
        let old = Batch::read(&original).unwrap();
        let new = Batch::read(&out).unwrap();
        let old = old.header();
        let new = new.header();
        assert_eq!((new.base_offset, new.last_offset()), (100, 103));
        assert_eq!((new.base_timestamp, new.max_timestamp, new.records_count), (1010, 1020, 2));
        assert_eq!((new.producer_id, new.producer_epoch, new.base_sequence), (9, 3, 70));
        assert_eq!(new.last_sequence(), old.last_sequence());
        assert_eq!((new.partition_leader_epoch, new.attributes), (4, old.attributes));
    }
}

#[test]
fn copies_fully_retained_batch_unchanged() {
    let original = batch(builder(), &[("a", Some("1")), ("b", Some("2"))]);
    let mut fixture = Fixture::new(&[("a", 100)], 300);
    let (result, out) = fixture.run(&original);
    assert_eq!((out, result.records_kept), (original, 2));
}

#[test]
fn retains_records_after_mapped_range() {
    let original = batch(builder(), &[("a", Some("1")), ("-", Some("2")), ("a", None)]);
    let mut fixture = Fixture::new(&[("a", 200)], 99);
    assert_eq!(fixture.retained(&original).len(), 3);
    fixture.map.set_latest_offset(Offset(100));
    fixture.map.flush();
    assert_eq!(fixture.retained(&original).len(), 2);
}

#[test]
fn records_without_a_key_are_dropped_and_counted() {
    let original = batch(builder(), &[("-", Some("1")), ("b", Some("2"))]);
    let mut fixture = Fixture::new(&[], 300);
    let (result, _) = fixture.run(&original);
    assert_eq!((result.keyless, result.records_kept), (1, 1));
}

#[test]
fn deletes_tombstone_after_delete_horizon() {
    for kind in [Compression::None, Compression::Zstd] {
        let builder = builder().compression(kind, None);
        let original = batch(builder, &[("a", Some("1")), ("b", None)]);
        let mut fixture = Fixture::new(&[("a", 100), ("b", 101)], 300);
        let (result, once) = fixture.run(&original);
        let header = rewritten_header(&result);
        assert!(header.attributes.has_delete_horizon());
        assert_eq!((header.base_timestamp, header.max_timestamp), (NOW_MS + RETENTION_MS, 1010));
        let expected = [record(100, 1000, "a", Some("1")), record(101, 1010, "b", None)];
        assert_eq!(fixture.retained(&original), expected);

        // The horizon is set once, and the tombstone is retained until it is reached.
        fixture.now_ms = NOW_MS + RETENTION_MS - 1;
        assert_eq!(fixture.run(&once).1, once);
        fixture.now_ms += 1;
        let (result, twice) = fixture.run(&once);
        assert_eq!(fixture.retained(&once), [record(100, 1000, "a", Some("1"))]);
        let header = rewritten_header(&result);
        assert_eq!((header.base_timestamp, header.last_offset()), (NOW_MS + RETENTION_MS, 101));
        assert!(header.attributes.has_delete_horizon(), "a rewritten batch keeps its horizon");
        assert_eq!(fixture.run(&twice).1, twice);
    }
}

#[test]
fn unlimited_retention_sets_no_delete_horizon() {
    let original = batch(builder(), &[("b", None)]);
    let mut fixture = Fixture::new(&[("b", 100)], 300);
    fixture.now_ms = i64::MAX;
    let (result, _) = fixture.run(&original);
    assert!(!rewritten_header(&result).attributes.has_delete_horizon());
    assert_eq!(fixture.retained(&original), [record(100, 1000, "b", None)]);
}

#[test]
fn preserves_log_append_time() {
    let original = batch(builder().log_append_time(7777), &[("a", Some("1")), ("b", None)]);
    let mut fixture = Fixture::new(&[("a", 200), ("b", 101)], 300);
    assert_eq!(fixture.retained(&original), [record(101, 7777, "b", None)]);
    let header = rewritten_header(&fixture.run(&original).0);
    assert_eq!((header.max_timestamp, header.base_timestamp), (7777, NOW_MS + RETENTION_MS));
}

#[test]
fn drops_empty_batch_unless_last_of_producer() {
    let builder = || builder().producer(9, 3, 70).compression(Compression::Gzip, None);
    let original = batch(builder(), &[("a", Some("1")), ("a", Some("2"))]);
    let mut fixture = Fixture::new(&[("a", 200)], 300);
    assert_eq!(
        fixture.run(&original),
        (FilterResult { records_read: 2, ..FilterResult::default() }, Bytes::new())
    );

    let last = |offset| LastRecord {
        last_data_offset: Some(offset),
        retriable_from: None,
        producer_epoch: 3,
    };
    fixture.last_records.insert(ProducerId(9), last(Offset(200)));
    assert!(fixture.run(&original).1.is_empty(), "the producer has a later batch");
    fixture.last_records.insert(ProducerId(9), last(Offset(101)));
    let (result, out) = fixture.run(&original);
    let header = rewritten_header(&result);
    assert_eq!((out.len(), header.records_count), (BATCH_OVERHEAD, 0));
    assert_eq!((header.base_offset, header.last_offset(), header.last_sequence()), (100, 101, 71));
    assert_eq!((header.base_timestamp, header.max_timestamp), (NO_TIMESTAMP, 1010));
    assert_eq!(header.attributes.bits(), 0, "nothing is compressed");
    Batch::read(&out).unwrap().view().verify_checksum().unwrap();
    // The empty batch is unchanged until it is no longer the producer's last batch.
    assert_eq!(fixture.run(&out).0.retained, Retained::Whole);
    fixture.last_records.clear();
    assert!(fixture.run(&out).1.is_empty());
}

#[test]
fn retains_empty_batch_at_high_watermark() {
    let original = batch(builder(), &[("a", Some("1"))]);
    let mut fixture = Fixture::new(&[("a", 200)], 300);
    fixture.high_watermark = 101;
    let header = rewritten_header(&fixture.run(&original).0);
    assert_eq!((header.records_count, header.last_offset()), (0, 100));
}

fn marker(committed: bool, producer_id: i64, offset: i64) -> Bytes {
    let marker = EndTransactionMarker { committed, coordinator_epoch: 1 };
    let mut bytes = marker.to_batch(900, producer_id, 0).unwrap().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes.into()
}

#[test]
fn drops_aborted_data_and_retains_marker_until_horizon() {
    let data = batch(builder().producer(9, 0, 0).transactional(true), &[("a", Some("1"))]);
    let abort = marker(false, 9, 101);
    let mut fixture = Fixture::new(&[("a", 50)], 300);
    let transaction = AbortedTxn {
        first_offset: Offset(100),
        producer_id: ProducerId(9),
        last_offset: Offset(101),
        last_stable_offset: Offset(102),
    };
    fixture.transactions.add_aborted([transaction]);
    assert!(
        fixture.run(&data).1.is_empty(),
        "aborted, although it is the latest record of its key"
    );
    let (result, out) = fixture.run(&abort);
    assert_eq!((out, result.aborted), (abort.clone(), Some(transaction)));

    // The next cleaning sees only the marker.
    fixture.transactions = CleanedTransactions::default();
    let (result, once) = fixture.run(&abort);
    assert_eq!(rewritten_header(&result).base_timestamp, NOW_MS + RETENTION_MS);
    fixture.now_ms = NOW_MS + RETENTION_MS;
    assert!(fixture.run(&once).1.is_empty());
    // The header is retained if the marker is the producer's only batch.
    fixture.last_records.insert(
        ProducerId(9),
        LastRecord { last_data_offset: None, retriable_from: None, producer_epoch: 0 },
    );
    let header = rewritten_header(&fixture.run(&once).0);
    assert!(header.attributes.is_control() && header.attributes.is_transactional());
    assert_eq!((header.records_count, header.max_timestamp), (0, 900));
}

/// The replica may lack them while still holding the records that they delete or abort.
#[test]
fn retains_tombstones_and_markers_while_replica_is_out_of_sync() {
    let tombstone = batch(builder().base_offset(200), &[("a", None)]);
    let mut fixture = Fixture::new(&[("a", 200)], 300);
    let known = [tombstone, marker(false, 9, 201)].map(|batch| fixture.run(&batch).1);
    fixture.now_ms = NOW_MS + RETENTION_MS;
    fixture.replicas_in_sync = false;
    let left = |fixture: &mut Fixture| known.clone().map(|batch| fixture.run(&batch).0.retained);
    assert_eq!(left(&mut fixture), [Retained::Whole, Retained::Whole]);
    fixture.replicas_in_sync = true;
    assert_eq!(left(&mut fixture), [Retained::Nothing, Retained::Nothing]);
}

#[test]
fn retains_commit_marker_while_its_data_remains() {
    let data = batch(builder().producer(9, 0, 0).transactional(true), &[("a", Some("1"))]);
    let commit = marker(true, 9, 101);
    let mut fixture = Fixture::new(&[("a", 100)], 300);
    assert_eq!(fixture.run(&data).1, data);
    assert_eq!(fixture.run(&commit).1, commit);
    let header = rewritten_header(&fixture.run(&commit).0);
    assert!(header.attributes.has_delete_horizon());
}

#[test]
fn corrupt_batch_is_an_error() {
    let original = batch(builder(), &[("a", Some("1")), ("b", Some("2"))]);
    let broken = |change: fn(&mut Vec<u8>)| {
        let mut bytes = original.to_vec();
        change(&mut bytes);
        let mut fixture = Fixture::new(&[], 300);
        let rules = FilterRules {
            map: &fixture.map,
            last_records: &fixture.last_records,
            high_watermark: Offset(-1),
            replicas_in_sync: true,
            delete_retention_ms: 0,
            now: ClockReading::exact(0, 0),
            decompressed_bytes_max: 1 << 20,
        };
        let view = BatchView::read(&bytes).unwrap();
        fixture
            .filter
            .filter(&view, &rules, &mut fixture.transactions, &mut Vec::new())
            .unwrap_err()
    };
    // Record count too low, record count too high, unknown codec, record too long.
    assert!(matches!(broken(|b| b[60] = 1), FilterError::Malformed(_)));
    assert!(matches!(broken(|b| b[60] = 3), FilterError::Malformed(_)));
    assert!(matches!(broken(|b| b[22] = 7), FilterError::Decompress(_)));
    assert!(matches!(broken(|b| b[61] = 0x7e), FilterError::Malformed(_)));
}

#[test]
fn retains_batch_that_exceeds_decompression_limit() {
    let value = "v".repeat(2 << 20);
    let original = batch(
        builder().compression(Compression::Zstd, None),
        &[("a", Some("1")), ("b", Some(&value))],
    );
    let mut fixture = Fixture::new(&[("a", 200), ("b", 201)], 300);
    let (result, out) = fixture.run(&original);
    assert_eq!((result.retained, out), (Retained::Whole, original));
}

#[test]
fn a_batch_with_too_many_records_is_kept_unchanged() {
    let records = vec![("a", Some("1")); 30_000];
    let original = batch(builder().compression(Compression::Zstd, None), &records);
    assert!(BatchView::read(&original).unwrap().plain_records(1 << 20).is_ok());
    let mut fixture = Fixture::new(&[("a", 50_000)], 60_000);
    let (result, out) = fixture.run(&original);
    assert_eq!((result.retained, out), (Retained::Whole, original));
}

#[test]
fn retains_tombstones_after_uninspected_batch() {
    let tombstone = batch(builder().base_offset(200), &[("a", None)]);
    let mut fixture = Fixture::new(&[("a", 200)], 300);
    let (_, tombstone) = fixture.run(&tombstone);
    fixture.now_ms = NOW_MS + RETENTION_MS;
    assert_eq!(fixture.run(&tombstone).0.retained, Retained::Nothing);

    let value = "v".repeat(2 << 20);
    let zstd = builder().compression(Compression::Zstd, None);
    let large = batch(zstd, &[("a", Some("1")), ("b", Some(&value))]);
    assert_eq!(fixture.run(&large).0.retained, Retained::Whole);
    assert_eq!(fixture.retained(&tombstone), [record(200, 1000, "a", None)]);
}
