//! Tests of a single segment on the in-memory file system.

use std::io::IoSlice;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use protocol_codec::LeaderEpoch;
use protocol_codec::records::{BatchBuilder, BatchHeader};

use super::health::DamageKind;
use super::verify::Expected;
use super::*;
use crate::data_dirs::log_dir::LogDir;
use crate::files::names::{self, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX};
use crate::fs::{MemFs, read_file};

const INTERVAL: u64 = 200;

fn batch(base_offset: i64, records: usize, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new().base_offset(base_offset).leader_epoch(0);
    for at in 0..records {
        builder.append(timestamp + at as i64, None, Some(b"some value"), &[]).unwrap();
    }
    builder.build().unwrap().to_vec()
}

fn dir(fs: &MemFs) -> Arc<SegmentDir> {
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    let log_dir = Arc::new(LogDir::new("/"));
    SegmentDir::new(&fs, &log_dir, &open_files::OpenFiles::default(), &Arc::from(Path::new("/")))
}

fn append(fs: &MemFs, segment: &Segment, bytes: &[u8]) {
    let header = BatchHeader::read(bytes).unwrap();
    let mut parts = [IoSlice::new(&bytes[..16]), IoSlice::new(&bytes[16..])];
    segment.append(fs, &mut parts, &[BatchInfo::from(&header)], INTERVAL).unwrap();
}

/// Returns a segment with 20 batches of 3 records from offset 100, with timestamps 10 ms apart.
fn filled() -> (MemFs, Segment) {
    let fs = MemFs::new();
    let segment = Segment::new(dir(&fs), Offset(100));
    assert!(segment.create_file(&fs).unwrap());
    assert!(!segment.create_file(&fs).unwrap());
    for at in 0..20 {
        append(&fs, &segment, &batch(100 + at * 3, 3, at * 10));
    }
    (fs, segment)
}

fn reopened(fs: &MemFs) -> Segment {
    Segment::existing(fs, dir(fs), Offset(100)).unwrap()
}

fn check_offsets(fs: &MemFs, segment: &Segment) {
    for offset in 100..160 {
        let found = segment.find_offset(fs, Offset(offset), segment.size()).unwrap().unwrap();
        assert!(found.header.base_offset <= offset && offset <= found.header.last_offset());
    }
    assert!(segment.find_offset(fs, Offset(160), segment.size()).unwrap().is_none());
    assert_eq!(
        segment.max_timestamp(fs).unwrap(),
        TimestampOffset { timestamp: 192, offset: Offset(159) }
    );
}

#[test]
fn finds_every_offset_when_active_sealed_and_reopened() {
    let (fs, segment) = filled();
    check_offsets(&fs, &segment);
    assert!(segment.seal(&fs).unwrap().is_some());
    assert!(segment.seal(&fs).unwrap().is_none());
    check_offsets(&fs, &segment);
    check_offsets(&fs, &reopened(&fs));

    let active = reopened(&fs);
    assert_eq!(active.activate(&fs).unwrap(), Offset(160));
    assert_eq!(active.first_timestamp(), Some(2));
    append(&fs, &active, &batch(160, 1, 500));
    assert!(active.find_offset(&fs, Offset(160), active.size()).unwrap().is_some());
}

#[test]
fn limit_hides_later_batches() {
    let (fs, segment) = filled();
    let second = segment.find_offset(&fs, Offset(103), segment.size()).unwrap().unwrap();
    assert!(segment.find_offset(&fs, Offset(103), second.position).unwrap().is_none());
    assert!(segment.find_offset(&fs, Offset(103), second.end()).unwrap().is_some());
}

#[test]
fn indexes_point_to_batches_by_their_last_offset() {
    let (fs, segment) = filled();
    segment.seal(&fs).unwrap();
    let index = read_file(&fs, &segment.path(OFFSET_INDEX_SUFFIX), 10_000).unwrap();
    let times = read_file(&fs, &segment.path(TIME_INDEX_SUFFIX), 10_000).unwrap();
    assert!(!index.is_empty() && index.len().is_multiple_of(8) && times.len().is_multiple_of(12));
    for (entry, time) in index.chunks(8).zip(times.chunks(12)) {
        let relative = u32::from_be_bytes(entry[..4].try_into().unwrap());
        let position = u32::from_be_bytes(entry[4..].try_into().unwrap());
        let found = segment.find_offset(&fs, Offset(100 + i64::from(relative)), segment.size());
        let found = found.unwrap().unwrap();
        assert_eq!(found.position, u64::from(position));
        assert_eq!(found.header.last_offset(), 100 + i64::from(relative));
        assert_eq!(time[8..], entry[..4]);
        assert_eq!(i64::from_be_bytes(time[..8].try_into().unwrap()), found.header.max_timestamp);
    }
}

#[test]
fn no_operation_holds_the_indexes_while_it_waits_for_the_rebuild_of_the_transaction_index() {
    type Operation = fn(&Segment, &MemFs);
    let operations: [(&str, Operation); 4] = [
        ("seal", |segment, fs| assert!(segment.seal(fs).unwrap().is_some())),
        ("close", |segment, fs| assert!(!segment.write_last_indexes(fs).unwrap().is_empty())),
        ("roll", |segment, _| assert!(!segment.is_index_full(i32::MAX))),
        ("checkpoint", |segment, _| drop(segment.encode_index_checkpoint(Offset(160)).unwrap())),
    ];
    for (name, operation) in operations {
        let (fs, segment) = &filled();
        segment.reset_aborted(true);
        thread::scope(|scope| {
            let rebuild = || {
                let (done, is_done) = mpsc::channel();
                scope.spawn(move || {
                    operation(segment, fs);
                    let _is_awaited = done.send(());
                });
                // No event shows that a thread has started to wait for a lock.
                assert!(is_done.recv_timeout(Duration::from_millis(100)).is_err(), "{name}");
                // A real rebuild reads the indexes, and queues behind any writer.
                assert!(segment.indexes.try_write_for(Duration::from_secs(60)).is_some(), "{name}");
                Ok(Vec::new())
            };
            segment.load_aborted(fs, rebuild).unwrap();
        });
    }
}

#[test]
fn rebuilds_missing_or_corrupt_indexes() {
    let (fs, segment) = filled();
    segment.seal(&fs).unwrap();
    assert!(!reopened(&fs).has_rebuilt_indexes(&fs).unwrap());
    fs.remove_file(&segment.path(OFFSET_INDEX_SUFFIX)).unwrap();
    assert!(reopened(&fs).has_rebuilt_indexes(&fs).unwrap());
    check_offsets(&fs, &reopened(&fs));

    crate::fs::replace_file(&fs, &segment.path(OFFSET_INDEX_SUFFIX), &[0xff; 16]).unwrap();
    check_offsets(&fs, &reopened(&fs));
    let active = reopened(&fs);
    assert_eq!(active.activate(&fs).unwrap(), Offset(160));
    check_offsets(&fs, &active);
}

#[test]
fn an_index_entry_of_kafka_may_cover_several_batches() {
    let (fs, segment) = filled();
    segment.seal(&fs).unwrap();
    let position_of = |offset| {
        segment.find_offset(&fs, Offset(offset), segment.size()).unwrap().unwrap().position
    };
    let [first, second] = [130, 133].map(position_of);
    let with_entry = |relative_offset: u32| {
        let entry = [relative_offset, first as u32].map(u32::to_be_bytes).concat();
        crate::fs::replace_file(&fs, &segment.path(OFFSET_INDEX_SUFFIX), &entry).unwrap();
        reopened(&fs)
    };
    // The batches from that position on end at the relative offsets 32, 35, and so on up to 59.
    for (relative_offset, is_valid) in
        [(29, false), (32, true), (40, false), (41, true), (62, false)]
    {
        let segment = with_entry(relative_offset);
        assert_eq!(segment.has_rebuilt_indexes(&fs).unwrap(), !is_valid, "{relative_offset}");
        check_offsets(&fs, &segment);
    }
    let truncated = with_entry(41);
    assert_eq!(truncated.activate_up_to(&fs, Offset(133), second).unwrap(), Offset(133));
    assert_eq!(truncated.indexes(&fs).unwrap().offsets.len(), 0);
}

#[test]
fn distinguishes_torn_tail_from_hole() {
    let (fs, segment) = filled();
    let torn_at = segment.find_offset(&fs, Offset(157), segment.size()).unwrap().unwrap().position;
    let file = segment.file(&fs).unwrap();
    file.set_len(torn_at + 70).unwrap();
    let torn = reopened(&fs);
    let recovered = torn.recover(&fs, Offset(0), Offset(0), INTERVAL, None, &mut |_| {}).unwrap();
    assert_eq!((recovered.valid_bytes, recovered.next_offset), (torn_at, Offset(157)));
    assert!(recovered.corruption.is_some());
    assert_eq!(torn.find_valid_batch(&fs, torn_at, Offset(157)).unwrap(), None);

    // Corrupt a record in the middle.
    let hole = torn.find_offset(&fs, Offset(130), torn_at).unwrap().unwrap();
    let byte = hole.position + 65;
    file.write_at(&[IoSlice::new(b"!")], byte).unwrap();
    let mut seen = 0;
    let recovered =
        torn.recover(&fs, Offset(0), Offset(0), INTERVAL, None, &mut |_| seen += 1).unwrap();
    assert_eq!((recovered.valid_bytes, seen), (hole.position, 10));
    let text = recovered.corruption.unwrap().to_string();
    assert!(text.contains("00000000000000000100.log is corrupt at position"), "{text}");
    let after = torn.find_valid_batch(&fs, hole.position, recovered.next_offset).unwrap();
    assert_eq!(after, Some(hole.end()));
    // Below the recovery point only the headers are checked.
    for (point, valid_bytes) in [(132, hole.position), (133, torn_at), (157, torn_at)] {
        let recovered = torn.recover(&fs, Offset(point), Offset(157), INTERVAL, None, &mut |_| {});
        assert_eq!(recovered.unwrap().valid_bytes, valid_bytes, "{point}");
    }
}

#[test]
fn wrong_batch_length_is_corruption() {
    let (fs, segment) = filled();
    let at = segment.find_offset(&fs, Offset(130), segment.size()).unwrap().unwrap();
    let file = segment.file(&fs).unwrap();
    file.write_at(&[IoSlice::new(&i32::MAX.to_be_bytes())], at.position + 8).unwrap();
    let recovered =
        segment.recover(&fs, Offset(0), Offset(0), INTERVAL, None, &mut |_| {}).unwrap();
    assert_eq!(recovered.valid_bytes, at.position);
    assert_eq!(segment.find_valid_batch(&fs, at.position, Offset(130)).unwrap(), Some(at.end()));
}

#[test]
fn recovery_gives_the_same_indexes_as_writing() {
    let (fs, segment) = filled();
    segment.seal(&fs).unwrap();
    let index = read_file(&fs, &segment.path(OFFSET_INDEX_SUFFIX), 10_000).unwrap();
    let again = reopened(&fs);
    again.recover(&fs, Offset(0), Offset(0), INTERVAL, None, &mut |_| {}).unwrap();
    again.seal(&fs).unwrap();
    assert_eq!(read_file(&fs, &segment.path(OFFSET_INDEX_SUFFIX), 10_000).unwrap(), index);
}

#[test]
fn a_new_segment_has_no_file() {
    let fs = MemFs::new();
    let segment = Segment::new(dir(&fs), Offset(0));
    assert!(segment.seal(&fs).unwrap().is_none());
    assert!(fs.list(Path::new("/")).unwrap().is_empty());
    assert_eq!(segment.path(LOG_SUFFIX), names::path(Path::new("/"), Offset(0), LOG_SUFFIX));
    assert_eq!(relative(Offset(0), Offset(i64::from(i32::MAX) + 1)), None);
    assert_eq!(relative(Offset(5), Offset(4)), None);
}

#[test]
fn truncation_gives_the_same_indexes_as_writing_the_remaining_batches() {
    let summary = |fs: &MemFs, segment: &Segment| {
        let indexes = segment.indexes(fs).unwrap();
        (indexes.offsets.len(), indexes.times.len(), indexes.first_timestamp, indexes.max_timestamp)
    };
    let (fs, segment) = filled();
    segment.seal(&fs).unwrap();
    let prefix_fs = MemFs::new();
    let prefix = Segment::new(dir(&prefix_fs), Offset(100));
    prefix.create_file(&prefix_fs).unwrap();
    for at in 0..20 {
        let base = 100 + at * 3;
        for offset in base..base + 3 {
            let truncated = reopened(&fs);
            let end = truncated.activate_up_to(&fs, Offset(offset), prefix.size()).unwrap();
            assert_eq!(end, Offset(base));
            assert_eq!(summary(&fs, &truncated), summary(&prefix_fs, &prefix), "{offset}");
        }
        append(&prefix_fs, &prefix, &batch(base, 3, at * 10));
    }
}

#[test]
fn recovery_distrusts_saved_indexes_only_if_the_batch_after_them_is_invalid() {
    for (shift, torn_bytes, scanned, end) in [(0, 0, 2, 162), (0, 1, 1, 161), (1, 0, 22, 162)] {
        let (fs, segment) = filled();
        let encoded = segment.encode_index_checkpoint(Offset(160)).unwrap();
        let mut saved = index_checkpoint::IndexCheckpoint::decode(&encoded).unwrap();
        saved.position += shift;
        append(&fs, &segment, &batch(160, 1, 0));
        append(&fs, &segment, &batch(161, 1, 0));
        segment.file(&fs).unwrap().set_len(segment.size() - torn_bytes).unwrap();
        let mut visited = 0;
        let recovered = reopened(&fs)
            .recover(&fs, Offset(160), Offset(160), INTERVAL, Some(saved), &mut |_| visited += 1)
            .unwrap();
        assert_eq!((visited, recovered.next_offset), (scanned, Offset(end)));
    }
}

/// Returns the batch number and the kind of each finding.
fn findings(fs: &MemFs, segment: &Segment, expected: &Expected<'_>) -> Vec<(u64, DamageKind)> {
    let verified = segment.verify(fs, 0, expected, &mut |_, _| Ok(true)).unwrap();
    let end = verified.findings.first().map_or(segment.size(), |first| first.position);
    assert_eq!(verified.position, end);
    verified.findings.iter().map(|it| (it.position * 20 / segment.size(), it.kind)).collect()
}

/// Overwrites the bytes at position `field` of a batch of [`filled`].
fn overwrite(fs: &MemFs, segment: &Segment, number: u64, field: u64, bytes: &[u8]) {
    let position = number * segment.size() / 20 + field;
    segment.file(fs).unwrap().write_at(&[IoSlice::new(bytes)], position).unwrap();
}

#[test]
fn a_wrong_base_offset_is_blamed_on_its_own_batch() {
    for base_offset in [0_i64, 129, 131, 4096] {
        let (fs, segment) = filled();
        overwrite(&fs, &segment, 10, 0, &base_offset.to_be_bytes());
        let found = findings(&fs, &segment, &Expected::segment(Offset(100)));
        assert_eq!(found, [(10, DamageKind::Invalid)], "{base_offset}");
    }
}

#[test]
fn verification_continues_after_a_wrong_epoch_and_a_gap() {
    let (fs, segment) = filled();
    overwrite(&fs, &segment, 3, 12, &1_i32.to_be_bytes());
    overwrite(&fs, &segment, 19, 0, &170_i64.to_be_bytes());
    let base = Offset(100);
    assert_eq!(findings(&fs, &segment, &Expected::segment(base)), []);
    let epoch_at = &|_| Some(LeaderEpoch(0));
    let strict = Expected { allows_gap: &|_| false, epoch_at, ..Expected::segment(base) };
    assert_eq!(findings(&fs, &segment, &strict), [(3, DamageKind::Epoch), (19, DamageKind::Gap)]);
    // The new epoch may be missing from the cache, but the old one cannot follow it.
    let lagging = Expected { epoch_at, new_epochs_from: base, ..Expected::segment(base) };
    assert_eq!(findings(&fs, &segment, &lagging), [(4, DamageKind::Epoch)]);
}

#[test]
fn a_scan_reads_each_byte_once_with_any_window() {
    let (fs, segment) = filled();
    for window in 61..400 {
        let mut scan = segment.scan_with(&fs, 0..segment.size(), vec![0; window]).unwrap();
        for number in 0..20 {
            let at = scan.next().unwrap().unwrap();
            assert_eq!(scan.read(&at).unwrap().bytes(), batch(100 + number * 3, 3, number * 10));
        }
        assert_eq!((scan.next().unwrap(), scan.take_bytes_read()), (None, segment.size()));
    }
}
