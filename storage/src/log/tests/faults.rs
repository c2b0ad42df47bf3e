//! Tests with full and failing disks.

use super::*;
use crate::fs::{Fault, FaultRule, Op};
use crate::retention;

fn rejected(log: &Arc<Log>) -> AppendError {
    log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::All, 0).unwrap_err()
}

#[test]
fn a_full_disk_rejects_appends_until_space_is_back() {
    let disk = TestDisk::new();
    let log = disk.create();
    append_all(&log, &batch(2, 0));
    let rule = FaultRule::next(Op::Write, usize::MAX, Fault::ShortWriteThenNoSpace(30));
    disk.faulty.add(FaultRule { path_contains: ".log".to_owned(), times: usize::MAX - 1, ..rule });
    assert!(matches!(rejected(&log), AppendError::NoSpace { .. }));
    assert!(log.dir().is_full() && !log.dir().is_offline());
    // The partial write has been truncated.
    let len = disk.mem.metadata(&TestDisk::path().join("00000000000000000000.log")).unwrap().len;
    assert_eq!(len, log.size());
    // No write is attempted while the disk is full. Reads and fsyncs continue.
    let writes = disk.faulty.count(Op::Write);
    assert!(matches!(rejected(&log), AppendError::NoSpace { .. }));
    assert_eq!(disk.faulty.count(Op::Write), writes);
    disk.faulty.heal();
    log.flush().unwrap();
    assert_eq!(batches(&log, 0), [0]);

    assert_eq!(append_all(&log, &batch(2, 0)).base_offset, Offset(2));
    assert!(!log.dir().is_full());
    assert_eq!(batches(&disk.open(), 0), [0, 2]);
}

#[test]
fn survives_full_disk_at_any_write() {
    let size = batch(2, 0).size();
    for skip in 0..25 {
        let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
        let log = disk.create();
        disk.faulty.add(FaultRule { skip, ..FaultRule::next(Op::Write, 1, Fault::NoSpace) });
        let mut acked = Vec::new();
        for _ in 0..8 {
            if let Ok(appended) =
                log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::All, 0)
            {
                log.flush().unwrap();
                acked.push(appended.base_offset.0);
            }
        }
        assert!(acked.len() >= 7 && !log.dir().is_offline(), "{skip}");
        assert_eq!(batches(&log, 0), acked);
        disk.mem.crash();
        disk.recovery_point = log.recovery_point();
        assert_eq!(batches(&disk.open(), 0), acked, "{skip}");
    }
}

#[test]
fn retention_frees_a_full_disk_that_allows_no_new_file_name() {
    let size = batch(2, 0).size();
    let disk = TestDisk::with(|config| {
        config.segment_bytes = size as i32;
        config.retention_bytes = 0;
    });
    let log = disk.create();
    for _ in 0..3 {
        append(&log, &batch(2, 0));
    }
    log.flush().unwrap();
    let successor = "00000000000000000006.log".to_owned();
    let rule = FaultRule::next(Op::Open, usize::MAX, Fault::NoSpace);
    disk.faulty.add(FaultRule { path_contains: successor, ..rule });
    disk.faulty.add(FaultRule::next(Op::Rename, usize::MAX, Fault::NoSpace));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 2);
    assert_eq!(disk.names().iter().filter(|name| name.contains(".log")).count(), 1);
    assert_eq!(batches(&log, 4), [4]);
}

#[test]
fn a_truncation_completes_if_the_disk_fills_up_after_it_has_started() {
    let reserve = Path::new("/logs/barnabas-reserve");
    for (op, name) in [
        (Op::Write, "partition.metadata"),
        (Op::Open, "00000000000000000009.log"),
        (Op::Write, "leader-epoch-checkpoint"),
    ] {
        let mut disk = TestDisk::new();
        disk.mem.open(reserve, OpenMode::Create).unwrap();
        let log = disk.create();
        let rule = FaultRule::next(op, 1, Fault::NoSpace);
        disk.faulty.add(FaultRule { path_contains: name.to_owned(), ..rule });
        log.force_truncate_fully(9).unwrap();
        assert!(!log.dir().is_offline() && !disk.mem.exists(reserve).unwrap(), "{name}");
        assert_eq!(disk.restart(log).log_end_offset(), Offset(9), "{name}");
    }
}

#[test]
fn a_log_opens_on_a_full_disk() {
    let size = batch(2, 0).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for _ in 0..7 {
        append(&log, &batch(2, 0));
    }
    disk.faulty.add(FaultRule::next(Op::Write, usize::MAX, Fault::NoSpace));
    let log = disk.open();
    assert_eq!(batches(&log, 0).len(), 7);
    assert!(matches!(rejected(&log), AppendError::NoSpace { .. }));
    disk.faulty.heal();
    append(&log, &batch(2, 0));
    disk.recovery_point = log.recovery_point();
    assert_eq!(batches(&disk.open(), 0).len(), 8);
}

#[test]
fn a_failed_write_takes_the_directory_offline() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    disk.faulty.add(FaultRule::next(Op::Write, 1, Fault::Io));
    assert!(matches!(rejected(&log), AppendError::Write { .. }));
    assert!(matches!(rejected(&log), AppendError::Unwritable(Unwritable::DirOffline { .. })));
    assert!(log.failure().is_some());
    // Existing records remain readable.
    assert_eq!(batches(&log, 0), [0]);
}

#[test]
fn failure_to_undo_partial_write_takes_directory_offline() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    disk.faulty.add(FaultRule::next(Op::Write, 1, Fault::ShortWriteThenNoSpace(30)));
    disk.faulty.add(FaultRule::next(Op::SetLen, 1, Fault::Io));
    assert!(matches!(rejected(&log), AppendError::NoSpace { .. }));
    assert!(log.dir().is_offline());
    disk.faulty.heal();
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!((log.log_end_offset(), recovery.bytes_truncated), (Offset(2), 30));
}

#[test]
fn fsync_failure_at_any_point_loses_no_ack() {
    let size = batch(2, 0).size();
    for op in [Op::SyncData, Op::SyncDir] {
        for skip in 0..30 {
            let disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
            let log = disk.create();
            disk.faulty.add(FaultRule { skip, ..FaultRule::next(op, 1, Fault::Io) });
            let mut acked = Vec::new();
            for _ in 0..8 {
                let Ok(appended) =
                    log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::All, 0)
                else {
                    break;
                };
                if log.flush().is_ok() {
                    acked.push(appended.base_offset.0);
                }
            }
            disk.faulty.heal();
            disk.mem.crash();
            if !acked.is_empty() {
                let found = batches(&disk.open(), 0);
                assert!(found.starts_with(&acked), "{op:?} {skip}: {found:?} {acked:?}");
            }
        }
    }
}

#[test]
fn a_failed_read_names_the_file_and_fails_nothing_else() {
    let disk = TestDisk::new();
    let log = disk.create();
    for _ in 0..3 {
        append(&log, &batch(2, 0));
    }
    disk.faulty.add(FaultRule::next(Op::Read, 1, Fault::Io));
    assert_eq!(batches(&log, 0), [0, 2, 4], "a single error is retried");
    disk.faulty.add(FaultRule::next(Op::Read, 10, Fault::Io));
    let error = log.read(Offset(0), 1000, Offset::MAX, true).err().unwrap();
    assert!(error.to_string().contains("00000000000000000000.log"), "{error}");
    assert!(log.failure().is_none());
    assert_eq!(batches(&log, 0), [0, 2, 4]);
}

#[test]
fn a_panic_under_the_lock_fails_the_log() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        let _writer = Writer::lock(&log);
        panic!("on purpose");
    }));
    assert!(panicked.is_err());
    assert!(matches!(rejected(&log), AppendError::Unwritable(Unwritable::LogFailed { .. })));
    assert_eq!(batches(&log, 0), [0]);
    assert!(!log.dir().is_offline());
}

#[test]
fn panicking_callback_affects_neither_other_waiters_nor_log() {
    let log = TestDisk::new().create();
    append_all(&log, &batch(2, 0));
    log.set_offset_listener(Arc::new(|_| panic!("on purpose")));
    let receivers: Vec<_> = [1, 2]
        .into_iter()
        .map(|end| {
            let (sender, receiver) = std::sync::mpsc::channel();
            log.when_committed(Offset(end), LeaderEpoch(0), Box::new(|_| panic!("on purpose")));
            log.when_committed(
                Offset(end),
                LeaderEpoch(0),
                Box::new(move |result| sender.send(result.is_ok()).unwrap()),
            );
            receiver
        })
        .collect();
    log.context().sync_queue.run_pending();
    assert!(receivers.iter().all(|receiver| receiver.try_recv() == Ok(true)));
    assert_eq!((log.durable_end(), log.failure()), (Offset(2), None));

    append_all(&log, &batch(2, 0));
    log.when_committed(Offset(4), LeaderEpoch(0), Box::new(|_| panic!("on purpose")));
    let (sender, receiver) = std::sync::mpsc::channel();
    log.when_committed(
        Offset(4),
        LeaderEpoch(0),
        Box::new(move |result| sender.send(result.is_ok()).unwrap()),
    );
    log.dir().take_offline("on purpose");
    log.context().sync_queue.run_pending();
    assert_eq!(receiver.try_recv(), Ok(false));
}

#[test]
fn a_full_disk_leaves_no_empty_producer_snapshot() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &idempotent(7, 0, 1));
    let rule = FaultRule::next(Op::Write, 1, Fault::NoSpace);
    disk.faulty.add(FaultRule { path_contains: ".snapshot".to_owned(), ..rule });
    log.roll().unwrap();
    assert!(!disk.names().iter().any(|name| name.ends_with(".snapshot")), "{:?}", disk.names());
}
