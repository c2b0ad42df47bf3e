//! Tests of logs whose files are closed on demand, with two file descriptors for any number of segments.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::log_segments::{LogSlices, ReadError};
use crate::{retention, timestamps};

/// The file descriptor budget.
const OPEN_FILES_MAX: usize = 2;

/// Returns a disk with small segments and two file descriptors.
fn disk() -> TestDisk {
    let mut disk = TestDisk::with(|config| {
        config.segment_bytes = 300;
        config.index_interval_bytes = 1;
        config.max_message_bytes = 300;
    });
    disk.open_files = OpenFiles::new(OPEN_FILES_MAX);
    disk
}

fn bytes_at(log: &Log, offset: i64) -> Bytes {
    log.read(Offset(offset), 1, log.high_watermark(), true).unwrap().to_bytes().unwrap()
}

#[test]
fn fifty_segments_are_served_with_two_descriptors() {
    let mut disk = disk();
    let log = disk.create();
    let mut at = 0;
    while log.segment_count() < 50 {
        append(&log, &batch(3, at));
        at += 10;
    }
    let all = read_one_by_one(&log);
    assert!(disk.open_files.count() <= OPEN_FILES_MAX, "{}", disk.open_files.count());
    log.context().sync_queue.run_pending();
    assert_eq!(read_one_by_one(&log), all);
    assert!(disk.open_files.count() <= OPEN_FILES_MAX, "{}", disk.open_files.count());

    let log = disk.restart(log);
    assert_eq!(read_one_by_one(&log), all);
    for timestamp in (0..at).step_by(10) {
        let found = timestamps::offset_for_timestamp(&log, timestamp).unwrap().unwrap();
        assert_eq!((found.timestamp, found.offset), (timestamp, Offset(timestamp / 10 * 3)));
    }
    assert!(disk.open_files.count() <= OPEN_FILES_MAX, "{}", disk.open_files.count());
    append(&log, &batch(1, at));
    assert_eq!(batches(&log, log.log_end_offset().0 - 1).len(), 1);
}

fn read_one_by_one(log: &Log) -> Vec<Bytes> {
    (0..log.log_end_offset().0).step_by(3).map(|offset| bytes_at(log, offset)).collect()
}

#[test]
fn append_survives_power_failure_after_file_was_closed() {
    let disk = disk();
    let log = disk.create();
    append_all(&log, &batch(2, 0));
    log.flush().unwrap();
    let before = disk.open_files.count();
    // Other logs of the node take the descriptors.
    let others: Vec<_> = (1..5).map(|number| other_log(&disk, &log, number)).collect();
    for other in &others {
        append(other, &batch(1, 0));
    }
    assert!(disk.open_files.count() <= OPEN_FILES_MAX.max(before));
    append_all(&log, &batch(2, 100));
    log.flush().unwrap();
    disk.mem.crash();
    assert_eq!(batches(&disk.open(), 0), [0, 2]);
}

fn other_log(disk: &TestDisk, log: &Log, number: i32) -> Arc<Log> {
    let partition = TopicPartition::new("other", number);
    let path = Path::new("/logs").join(partition.dir_name());
    Log::create(log.context().clone(), partition, Uuid::ONE, &path, disk.config.clone())
        .lead_alone(0)
}

#[test]
fn a_reader_of_a_deleted_segment_gets_its_bytes_or_out_of_range() {
    let disk = disk();
    let log = disk.create();
    for at in 0..20 {
        append(&log, &batch(3, at));
    }
    log.context().sync_queue.run_pending();
    let held = log.read(Offset(0), 1, log.high_watermark(), true).unwrap();
    let before = held.to_bytes().unwrap();
    let segments = log.segments.load_full();
    log.update_config(LogConfig { retention_bytes: 0, ..LogConfig::clone(&log.config()) });
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), segments.len());
    log.tick(i64::MAX);
    assert_eq!(held.to_bytes().unwrap(), before);
    let error = log.read(Offset(0), 1, log.high_watermark(), true).unwrap_err();
    assert!(matches!(error, ReadError::OffsetOutOfRange { .. }), "{error}");
    // A holder of the old segment list must not open a new file that has an old name.
    disk.mem.rename(&log.state.lock().active.path(".log"), &segments[1].path(".log")).unwrap();
    let error = segments[1].file(log.fs()).unwrap_err().to_string();
    assert!(error.contains("the segment was deleted"), "{error}");
}

#[test]
fn a_log_of_a_deleted_partition_does_not_open_the_files_of_the_next_one() {
    let disk = disk();
    let log = disk.create();
    for at in 0..10 {
        append(&log, &batch(3, at));
    }
    log.flush().unwrap();
    log.mark_deleted();
    disk.mem.rename(TestDisk::path(), Path::new("/logs/gone-delete")).unwrap();
    let next = disk.create();
    for at in 0..10 {
        append(&next, &batch(3, 1_000 + at));
    }
    assert!(log.read(Offset(0), 1, log.high_watermark(), true).is_err());
    assert_eq!(batches(&next, 0).len(), 10);
}

#[test]
fn pinned_segment_is_readable_after_its_files_are_replaced() {
    let disk = disk();
    let log = disk.create();
    for at in 0..10 {
        append(&log, &batch(3, at));
    }
    log.context().sync_queue.run_pending();
    let all = read_one_by_one(&log);
    let segments = log.segments.load_full();
    for segment in &segments[..segments.len() - 1] {
        segment.pin(log.fs()).unwrap();
        for suffix in [".log", ".index", ".timeindex"] {
            disk.mem.rename(&segment.path(suffix), Path::new("/logs/elsewhere")).unwrap();
            let file = disk.mem.open(&segment.path(suffix), OpenMode::Create).unwrap();
            file.set_len(240).unwrap();
        }
    }
    assert_eq!(read_one_by_one(&log), all);
}

#[derive(Clone, Debug)]
enum HandleStep {
    Append { records: usize, all: bool },
    Sync,
    Read { at: usize },
    ReadAndHold { at: usize },
    ByTime { at: usize },
    Truncate { at: usize },
    DeleteBefore { at: usize },
    Retention,
}

fn step() -> impl Strategy<Value = HandleStep> {
    let at = || 0_usize..1_000;
    prop_oneof![
        8 => (1_usize..4, any::<bool>()).prop_map(|(records, all)| HandleStep::Append { records, all }),
        2 => Just(HandleStep::Sync),
        6 => at().prop_map(|at| HandleStep::Read { at }),
        2 => at().prop_map(|at| HandleStep::ReadAndHold { at }),
        2 => at().prop_map(|at| HandleStep::ByTime { at }),
        1 => at().prop_map(|at| HandleStep::Truncate { at }),
        1 => at().prop_map(|at| HandleStep::DeleteBefore { at }),
        1 => Just(HandleStep::Retention),
    ]
}

/// The expected batches: the timestamp and record count by base offset.
#[derive(Default)]
struct LogModel {
    batches: BTreeMap<i64, (i64, usize)>,
    clock: i64,
}

impl LogModel {
    fn pick(&self, at: usize) -> Option<(i64, (i64, usize))> {
        let found = self.batches.iter().nth(at % self.batches.len().max(1))?;
        Some((*found.0, *found.1))
    }
}

fn check_batch(bytes: &Bytes, base: i64, timestamp: i64, records: usize) {
    let found = split_batches(bytes.clone()).next().unwrap().unwrap();
    found.view().verify_checksum().unwrap();
    let header = found.header();
    assert_eq!((header.base_offset, header.max_timestamp), (base, timestamp + records as i64 - 1));
}

fn run(steps: &[HandleStep]) {
    let disk = disk();
    let log = disk.create();
    let mut model = LogModel::default();
    let mut held: Vec<(LogSlices, Bytes)> = Vec::new();
    let mut held_max = 0;
    for step in steps {
        let visible = log.high_watermark();
        match *step {
            HandleStep::Append { records, all } => {
                model.clock += 10;
                let acks = if all { RequiredAcks::All } else { RequiredAcks::Leader };
                let batch = batch(records, model.clock);
                let info = log.append_as_leader(&batch, LeaderEpoch(0), acks, 0).unwrap();
                model.batches.insert(info.base_offset.0, (model.clock, records));
            }
            HandleStep::Sync => drop(log.flush().unwrap()),
            HandleStep::Read { at } | HandleStep::ReadAndHold { at } => {
                let Some((base, (timestamp, records))) = model.pick(at) else { continue };
                if base + records as i64 > visible.0 {
                    continue;
                }
                let slices = log.read(Offset(base), 1, visible, true).unwrap();
                let bytes = slices.to_bytes().unwrap();
                check_batch(&bytes, base, timestamp, records);
                if matches!(step, HandleStep::ReadAndHold { .. }) {
                    held.push((slices, bytes));
                }
            }
            HandleStep::ByTime { at } => {
                let Some((base, (timestamp, _))) = model.pick(at) else { continue };
                let found = timestamps::offset_for_timestamp(&log, timestamp).unwrap().unwrap();
                assert_eq!((found.offset, found.timestamp), (Offset(base), timestamp));
            }
            HandleStep::Truncate { at } => {
                let Some((base, _)) = model.pick(at) else { continue };
                // As in Kafka, regions that readers hold become invalid when they are truncated.
                held.clear();
                log.force_truncate_to(base).unwrap();
                model.batches.split_off(&base);
            }
            HandleStep::DeleteBefore { at } => {
                let Some((base, _)) = model.pick(at) else { continue };
                if base <= visible.0 {
                    log.delete_records_before(Offset(base)).unwrap();
                    model.batches = model.batches.split_off(&base);
                }
            }
            HandleStep::Retention => {
                retention::delete_old_segments(&log, 0).unwrap();
                log.tick(i64::MAX);
            }
        }
        held_max = held_max.max(held.len());
        let count = disk.open_files.count();
        assert!(count <= OPEN_FILES_MAX + held_max, "{count} descriptors after {step:?}");
    }
    for (slices, bytes) in held {
        assert_eq!(slices.to_bytes().unwrap(), bytes);
    }
    // Files that readers have released are closed when descriptors are needed.
    for (base, (timestamp, records)) in model.batches {
        if base + records as i64 <= log.high_watermark().0 {
            check_batch(&bytes_at(&log, base), base, timestamp, records);
        }
    }
    append(&other_log(&disk, &log, 1), &batch(1, 0));
    assert!(disk.open_files.count() <= OPEN_FILES_MAX, "{} descriptors", disk.open_files.count());
}

/// One file can be closed immediately; the others must be fsynced first.
#[test]
fn frees_descriptors_when_most_files_are_unsynced() {
    let append = |records| HandleStep::Append { records, all: false };
    let hold = |at| HandleStep::ReadAndHold { at };
    let one = append(1);
    let two = append(2);
    let three = append(3);
    run(&[
        one.clone(),
        one.clone(),
        three,
        hold(105),
        hold(197),
        one.clone(),
        one,
        two.clone(),
        two,
    ]);
}

proptest! {
    #[test]
    fn reads_are_right_while_files_are_closed(steps in prop::collection::vec(step(), 1..120)) {
        run(&steps);
    }
}
