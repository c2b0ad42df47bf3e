//! Tests with uncompressed records whose offset deltas a client has numbered from 1.

use protocol_codec::records::{BATCH_OVERHEAD, crc32c};

use super::*;

/// Appends three records numbered from 1, so the last has the base offset of the next batch.
fn put_counted_from_one(log: &Arc<Log>, keys: [&str; 3]) {
    let mut builder = BatchBuilder::new();
    for key in keys {
        builder.append(1000, Some(key.as_bytes()), Some(b"v"), &[]).unwrap();
    }
    let mut bytes = builder.build().unwrap().to_vec();
    let mut at = BATCH_OVERHEAD;
    for delta in 1..=3 {
        // Length, attributes and timestamp take one byte each. Zigzag encoding doubles small numbers.
        bytes[at + 3] = 2 * delta;
        at += 1 + usize::from(bytes[at] / 2);
    }
    let crc = crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    append(log, &ValidatedBatch::internal(&bytes.into()).unwrap());
}

#[test]
fn cleans_records_numbered_from_one() {
    let disk = disk();
    let log = disk.create();
    put_counted_from_one(&log, ["a", "b", "only-here"]);
    for _ in 0..10 {
        put_counted_from_one(&log, ["a", "b", "c"]);
    }
    log.flush().unwrap();
    let before = state(&committed(&log));
    clean(&log, 10_000);
    let after = committed(&log);
    assert!(after.len() < 33, "{after:?}");
    assert_eq!(state(&after), before);
    let segments = log.segment_offsets();
    let corruptions = crate::inspect::verify::check_sealed(
        &disk.mem,
        TestDisk::path(),
        segments[0],
        segments[1],
        &|_| true,
    );
    assert!(corruptions.is_empty(), "{corruptions:?}");
}
