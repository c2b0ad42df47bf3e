//! A read of a sole replica returns what was written, or fails. Recent records are not read again.

use protocol_codec::records::control::EndTransactionMarker;

use super::*;
use crate::append_rules::EndTransaction;
use crate::files::names::{self, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX};
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};
use crate::fs::{Op, read_file, write_whole};
use crate::segment::recent::PERIOD_TICKS;
use crate::timestamps::{self, TimestampLookup};
use crate::{TransactionVersion, repair, tiering};

/// The timestamps of the data batches in one segment. The largest one is far from the end.
const TIMESTAMPS: [i64; 8] = [10, 30, 20, 50, 90, 40, 60, 15];

/// Returns the disk of a closed log with a sealed and an active segment. Each has an aborted transaction.
fn closed_log() -> TestDisk {
    let mut disk = TestDisk::with(|config| config.index_interval_bytes = 150);
    let log = disk.create();
    for number in 0..2 {
        log.roll().unwrap();
        for (index, timestamp) in TIMESTAMPS.into_iter().enumerate() {
            append(&log, &batch(1 + index % 2, 100 * number + timestamp));
        }
        let builder = BatchBuilder::new().producer(number, 0, 0).transactional(true);
        append(&log, &build(builder, 1, 7));
        let abort = EndTransaction {
            producer_id: ProducerId(number),
            producer_epoch: 0,
            marker: EndTransactionMarker { committed: false, coordinator_epoch: 1 },
            version: TransactionVersion(1),
            fence: None,
        };
        log.append_end_transaction(&abort, LeaderEpoch(0), RequiredAcks::Leader, 9).unwrap();
    }
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    disk
}

fn path_of(base: Offset, suffix: &str) -> std::path::PathBuf {
    names::path(TestDisk::path(), base, suffix)
}

fn edit(disk: &TestDisk, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read_file(&disk.mem, path, u64::MAX).unwrap();
    change(&mut bytes);
    write_whole(&*disk.mem.open(path, OpenMode::ReadWrite).unwrap(), &bytes).unwrap();
}

fn copy_of(disk: &TestDisk) -> TestDisk {
    let mem = disk.mem.copy();
    TestDisk {
        faulty: FaultyFs::new(Arc::new(mem.clone())),
        mem,
        open_files: OpenFiles::default(),
        config: disk.config.clone(),
        ..*disk
    }
}

/// The results of all reads of a log. A failed read is `None`.
#[derive(Debug, PartialEq)]
struct Results {
    fetches: Vec<Option<(Bytes, Vec<AbortedTxn>)>>,
    lookups: Vec<Option<Option<TimestampLookup>>>,
}

impl Results {
    fn of(log: &Log, end: Offset) -> Self {
        let fetch = |(offset, max_bytes)| {
            let read = log.read_committed(Offset(offset), max_bytes, true).ok()?;
            Some((read.slices.to_bytes().unwrap(), read.aborted))
        };
        let fetches = (0..end.0).flat_map(|offset| [(offset, 1), (offset, usize::MAX)]);
        let targets = TIMESTAMPS.into_iter().flat_map(|it| [it, it + 1, it + 100, it + 101]);
        let lookups = targets.map(|target| timestamps::offset_for_timestamp(log, target).ok());
        let largest = timestamps::max_timestamp_offset(log).ok();
        Self { fetches: fetches.map(fetch).collect(), lookups: lookups.chain([largest]).collect() }
    }

    fn assert_within(&self, intact: &Self, case: &str) {
        for (found, intact) in self.fetches.iter().zip(&intact.fetches) {
            let (Some((bytes, aborted)), Some((all, all_aborted))) = (found, intact) else {
                continue;
            };
            assert!(!bytes.is_empty() && all.starts_with(bytes), "{case}: {bytes:?} in {all:?}");
            let end = split_batches(bytes.clone()).last().unwrap().unwrap().header().next_offset();
            let mut needed = all_aborted.iter().filter(|txn| txn.first_offset.0 < end);
            assert!(needed.all(|txn| aborted.contains(txn)), "{case}: {aborted:?}");
        }
        for (found, intact) in self.lookups.iter().zip(&intact.lookups) {
            assert!(found.is_none() || found == intact, "{case}: {found:?} instead of {intact:?}");
        }
    }
}

/// Flips each bit of the files with `suffix`, except in the records, of which the CRC covers all bits alike. `check` gets
/// the results before and after an inspection, and those of the intact log.
fn for_each_flip(suffix: &str, check: impl Fn([Results; 2], &Results, &str)) {
    let closed = closed_log();
    let log = copy_of(&closed).open();
    let end = log.log_end_offset();
    let intact = Results::of(&log, end);
    assert!(!intact.fetches.contains(&None) && !intact.lookups.contains(&None));
    assert!(log.segment_list().iter().all(|segment| !segment.is_suspect()));
    for base in log.segment_offsets() {
        let path = path_of(base, suffix);
        let bytes = Bytes::from(read_file(&closed.mem, &path, u64::MAX).unwrap());
        let mut positions = Vec::from_iter(0..bytes.len());
        if suffix == LOG_SUFFIX {
            let mut start = 0;
            for size in split_batches(bytes).map(|batch| batch.unwrap().header().size()) {
                // The largest timestamp is the last field that a search uses.
                positions.retain(|at| !(start + 43..start + size - 1).contains(at));
                start += size;
            }
        }
        for (at, bit) in positions.into_iter().flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let disk = copy_of(&closed);
            edit(&disk, &path, |bytes| bytes[at] ^= 1 << bit);
            let Ok((log, _)) = disk.try_open() else { continue };
            let before = Results::of(&log, end);
            for _ in 0..2 {
                repair::inspect(&log).unwrap();
            }
            let case = format!("bit {bit} of byte {at} of {path:?}");
            check([before, Results::of(&log, end)], &intact, &case);
        }
    }
}

#[test]
fn no_flipped_bit_in_a_segment_changes_a_result() {
    for_each_flip(LOG_SUFFIX, |results, intact, case| {
        results.iter().for_each(|results| results.assert_within(intact, case));
    });
}

#[test]
fn no_flipped_bit_in_an_index_changes_a_result_or_outlasts_an_inspection() {
    for suffix in [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
        for_each_flip(suffix, |[before, after], intact, case| {
            before.assert_within(intact, case);
            after.assert_within(intact, case);
            assert!(!after.fetches.contains(&None) && !after.lookups.contains(&None), "{case}");
        });
    }
}

#[test]
fn a_time_index_that_has_lost_entries_is_not_used() {
    let disk = closed_log();
    let mut checksums = SealedChecksums::default();
    for (name, checksum) in checksum_segment(&disk.mem, TestDisk::path(), Offset::ZERO).unwrap() {
        checksums.set(name, checksum);
    }
    checksums.write(&disk.mem, TestDisk::path()).unwrap();
    edit(&disk, &path_of(Offset::ZERO, TIME_INDEX_SUFFIX), |bytes| {
        bytes.truncate(bytes.len() - 12)
    });
    let found = timestamps::offset_for_timestamp(&disk.open(), 90).unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (Offset(6), 90));
}

/// Only the leader epoch cache contradicts the first and the last batch.
#[test]
fn a_sole_replica_restores_a_flipped_leader_epoch() {
    let closed = closed_log();
    let log = copy_of(&closed).open();
    let intact = read(&log, 0);
    let last =
        log.read(log.log_end_offset() - 1, 1, Offset::MAX, true).unwrap().regions[0].position;
    for (base, position) in log.segment_offsets().into_iter().zip([0, last as usize]) {
        let disk = copy_of(&closed);
        edit(&disk, &path_of(base, LOG_SUFFIX), |bytes| bytes[position + 15] ^= 1);
        let log = disk.open();
        let served = log.read(Offset::ZERO, usize::MAX, Offset::MAX, true).unwrap_or_default();
        assert!(served.len() < intact.len());
        assert_eq!(repair::inspect(&log).unwrap().segments, 1);
        assert_eq!(read(&log, 0), intact);
    }
}

#[test]
fn a_flipped_leader_epoch_is_not_uploaded() {
    let disk = closed_log();
    let export = |disk: &TestDisk| tiering::export(&disk.open(), Offset::ZERO, Offset::MAX, 0);
    assert!(export(&copy_of(&disk)).unwrap().is_some());
    edit(&disk, &path_of(Offset::ZERO, LOG_SUFFIX), |bytes| bytes[15] ^= 1);
    assert!(export(&disk).unwrap_err().to_string().contains("leader epoch 1, expected 0"));
}

#[test]
fn records_are_verified_once_they_are_no_longer_recent() {
    let disk = TestDisk::new();
    let log = disk.create();
    let wait_one_period = || (0..PERIOD_TICKS).for_each(|_| log.dir().count_tick());
    let reads_of = |offset| {
        let before = disk.faulty.count(Op::Read);
        assert!(!log.read(Offset(offset), usize::MAX, Offset::MAX, true).unwrap().is_empty());
        disk.faulty.count(Op::Read) - before
    };
    append(&log, &batch(1, 0));
    wait_one_period();
    assert_eq!(reads_of(0), 0);
    wait_one_period();
    append(&log, &batch(1, 1));
    edit(&disk, &path_of(Offset::ZERO, LOG_SUFFIX), |bytes| bytes[70] ^= 1);
    assert_eq!(reads_of(1), 0, "an append makes only its own bytes recent");
    assert!(log.read(Offset(0), usize::MAX, Offset::MAX, true).is_err());
}
