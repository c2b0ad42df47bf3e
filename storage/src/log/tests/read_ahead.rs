//! The read-ahead saves a sequential reader work, and changes no result.

use super::*;
use crate::files::names::{self, LOG_SUFFIX};
use crate::fs::{Op, read_file, write_whole};
use crate::segment::read_ahead::LIFETIME_TICKS;
use crate::segment::recent::PERIOD_TICKS;

const BATCH_RECORDS: i64 = 1_000;

/// Each read returns this many batches, and leaves room for a part of the next one.
const READ_BATCHES: i64 = 4;
const READ_RECORDS: i64 = READ_BATCHES * BATCH_RECORDS;

struct Backlog {
    disk: TestDisk,
    log: Arc<Log>,
    batch_bytes: usize,
}

impl Backlog {
    fn new() -> Self {
        let disk = TestDisk::with(|config| config.segment_bytes = 1 << 20);
        let log = disk.create();
        let batch = batch(BATCH_RECORDS as usize, 0);
        for _ in 0..6 * READ_BATCHES {
            append(&log, &batch);
        }
        let backlog = Self { disk, log, batch_bytes: batch.header().size() };
        backlog.tick(2 * PERIOD_TICKS);
        backlog
    }

    fn tick(&self, ticks: u32) {
        (0..ticks).for_each(|_| self.log.dir().count_tick());
    }

    /// Makes the read with this number, and returns its batches and how often it has read the file itself.
    fn read(&self, number: i64) -> (usize, usize) {
        let reads = || self.disk.faulty.count(Op::Read);
        let max_bytes = READ_BATCHES as usize * self.batch_bytes + 100;
        let before = reads();
        let slices = self.log.read(Offset(number * READ_RECORDS), max_bytes, Offset::MAX, true);
        while self.log.files().context().read_ahead.is_busy() {
            std::thread::yield_now();
        }
        (slices.unwrap().len() / self.batch_bytes, reads() - before)
    }

    /// Damages the second batch of a read.
    fn damage(&self, number: i64) {
        let path = names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX);
        let mut bytes = read_file(&self.disk.mem, &path, u64::MAX).unwrap();
        bytes[(number * READ_BATCHES + 1) as usize * self.batch_bytes + 100] ^= 1;
        write_whole(&*self.disk.mem.open(&path, OpenMode::ReadWrite).unwrap(), &bytes).unwrap();
    }
}

#[test]
fn only_a_sequential_reader_causes_a_read_ahead() {
    let backlog = Backlog::new();
    let (_, alone) = backlog.read(3);
    assert_eq!(backlog.read(1), (4, alone));
    let (batches, with_read_ahead) = backlog.read(2);
    assert!(batches == 4 && with_read_ahead > alone);
    // This read verifies only the next one.
    assert!(backlog.read(3).1 < with_read_ahead);
}

#[test]
fn the_reader_finds_the_damage_that_the_read_ahead_has_met() {
    let backlog = Backlog::new();
    backlog.damage(2);
    assert_eq!([0, 1, 2].map(|number| backlog.read(number).0), [4, 4, 1]);
}

#[test]
fn a_result_is_used_once() {
    let backlog = Backlog::new();
    assert_eq!([0, 1, 2].map(|number| backlog.read(number).0), [4; 3]);
    backlog.damage(2);
    assert_eq!(backlog.read(2).0, 1);
}

#[test]
fn a_result_is_used_only_while_it_is_fresh() {
    for (ticks, batches) in [(0, 4), (LIFETIME_TICKS, 1)] {
        let backlog = Backlog::new();
        assert_eq!([0, 1].map(|number| backlog.read(number).0), [4; 2]);
        backlog.damage(2);
        backlog.tick(ticks);
        assert_eq!(backlog.read(2).0, batches);
    }
}

#[test]
fn a_truncation_discards_the_results() {
    let backlog = Backlog::new();
    assert_eq!([0, 1].map(|number| backlog.read(number).0), [4; 2]);
    backlog.damage(2);
    let segment = Arc::clone(&backlog.log.segments.load()[0]);
    segment.set_size(segment.size());
    assert_eq!(backlog.read(2).0, 1);
}
