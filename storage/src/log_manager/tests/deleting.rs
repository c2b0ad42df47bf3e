//! Tests of deleted partitions, stray logs and reused partition names.

use std::io::IoSlice;

use super::*;
use crate::fs::{Fault, FaultRule, Op, OpenMode, PowerFailure, write_all_at};

fn with_id(manager: &Arc<LogManager>, id: u8) -> Result<Arc<Log>, CreateLogError> {
    manager.get_or_create(&partition(0), topic_id(id), LogConfig::default(), Placement::Any)
}

fn count_dirs(machine: &Machine, end: &str) -> usize {
    machine.names("/a").iter().filter(|name| name.ends_with(end)).count()
}

#[test]
fn removes_deleted_log_after_delay() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append(&log, 3);
    assert!(manager.delete(&partition(0), 1_000).unwrap());
    assert!(!manager.delete(&partition(0), 1_000).unwrap());
    assert!(manager.get(&partition(0)).is_none());
    assert!(log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 0).is_err());
    assert_eq!((count_dirs(&machine, "-delete"), count_dirs(&machine, "orders-0")), (1, 0));
    manager.tick(60_999);
    assert_eq!(count_dirs(&machine, "-delete"), 1);
    manager.tick(61_000);
    assert_eq!(count_dirs(&machine, "-delete"), 0);
}

#[test]
fn deleting_log_without_files_leaves_nothing() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    create(&manager, 0);
    let names = machine.names("/a");
    assert!(manager.delete(&partition(0), 0).unwrap());
    assert_eq!(machine.names("/a"), names);
}

#[test]
fn resumes_removal_after_restart() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append(&create(&manager, 0), 3);
    manager.delete(&partition(0), 0).unwrap();
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, report) = machine.start();
    assert_eq!((report.logs, count_dirs(&machine, "-delete")), (0, 1));
    manager.tick(0);
    assert_eq!(count_dirs(&machine, "-delete"), 0);
}

#[test]
fn full_disk_that_prevents_the_rename_does_not_prevent_the_deletion() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    // The retry with the reserve fails too.
    let rule = FaultRule::next(Op::Rename, 2, Fault::NoSpace);
    manager.get(&partition(0)).unwrap().flush().unwrap();
    machine.faulty.add(rule);
    assert!(manager.delete(&partition(0), 0).unwrap());
    manager.tick(0);
    assert_eq!((count_dirs(&machine, "-delete"), count_dirs(&machine, "orders-0")), (0, 0));
}

#[test]
fn a_reused_name_gets_its_log_if_the_disk_has_just_filled_up() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    manager.checkpoint_recovery_points();
    manager.delete(&partition(0), 0).unwrap();
    machine.faulty.add(FaultRule {
        path_contains: "/a/recovery-point-offset-checkpoint".to_owned(),
        ..FaultRule::next(Op::Open, 1, Fault::NoSpace)
    });
    with_id(&manager, 9).unwrap();
    assert!(manager.dirs[0].log_dir().is_full());
}

/// Writing the checkpoints needs the space that the deleted files occupy.
#[test]
fn full_disk_removes_files_before_writing_checkpoints() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    manager.checkpoint_recovery_points();
    machine.faulty.add(FaultRule {
        path_contains: "/a/recovery-point-offset-checkpoint".to_owned(),
        ..FaultRule::next(Op::Open, usize::MAX, Fault::NoSpace)
    });
    manager.dirs[0].log_dir().set_full(true);
    manager.delete(&partition(0), 0).unwrap();
    manager.tick(0);
    let names = machine.names("/a");
    let dir = names.iter().find(|name| name.ends_with("-delete")).unwrap();
    assert_eq!(machine.names(&format!("/a/{dir}")), [""; 0]);

    // The empty directory still accounts for the checkpoint entry.
    machine.faulty.heal();
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.failed.len()), (0, 0));
    manager.tick(0);
    assert_eq!(count_dirs(&machine, "-delete"), 0);
    assert_eq!(machine.start().1.failed.len(), 0);
}

/// The file removals may reach the disk before the directory rename. The partition would then reappear with records
/// missing.
#[test]
fn removed_partition_does_not_partly_reappear() {
    for seed in 0..100 {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        let log = create(&manager, 0);
        append_durably(&log, 3);
        log.roll().unwrap();
        append_durably(&log, 3);
        manager.delete(&partition(0), 0).unwrap();
        manager.tick(60_000);
        assert_eq!(count_dirs(&machine, "-delete"), 0);
        machine.mem.cut_power(PowerFailure::AnyOrder, seed);
        drop((log, manager));
        assert_eq!(
            count_dirs(&machine, "orders-0"),
            0,
            "the partition reappeared with seed {seed}"
        );
        let (_, report) = machine.start();
        assert_eq!((report.logs, report.failed.len()), (0, 0));
    }
}

#[test]
fn recreated_topic_starts_at_zero_after_power_failure() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let old = with_id(&manager, 1).unwrap();
    append_durably(&old, 10);
    old.delete_records_before(Offset(5)).unwrap();
    manager.checkpoint_recovery_points();
    manager.checkpoint_log_start_offsets();
    manager.delete(&partition(0), 0).unwrap();

    let new = with_id(&manager, 2).unwrap();
    append_durably(&new, 3);
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert_eq!(report.logs, 1);
    let log = manager.get(&partition(0)).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(3)));
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(2)));
}

#[test]
fn corrupt_log_of_other_topic_does_not_block_creation() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = with_id(&manager, 1).unwrap();
    append_durably(&log, 3);
    append_durably(&log, 3);
    manager.checkpoint_recovery_points();
    machine.crash(manager);
    let file = Path::new("/a/orders-0/00000000000000000000.log");
    machine.mem.open(file, OpenMode::ReadWrite).unwrap().set_len(10).unwrap();

    let (manager, report) = machine.start();
    assert_eq!(report.failed[0].1.topic_id, Some(topic_id(1)));
    let strays = manager.strays(|_, id| id == Some(topic_id(2)));
    assert_eq!((strays.len(), strays[0].topic_id), (1, Some(topic_id(1))));
    assert!(matches!(with_id(&manager, 1), Err(CreateLogError::Failed { .. })));
    assert!(matches!(
        with_id(&manager, 2),
        Err(CreateLogError::InconsistentTopicId { found, .. }) if found == topic_id(1)
    ));
    let stray_path = manager.mark_stray(&partition(0)).unwrap().unwrap();
    assert!(machine.mem.exists(&stray_path.join("00000000000000000000.log")).unwrap());
    append_durably(&with_id(&manager, 2).unwrap(), 1);
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.failed.len()), (1, 0));
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(2)));
}

#[test]
fn log_of_other_topic_is_detected_and_marked_stray() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append(&with_id(&manager, 1).unwrap(), 3);
    append(&create(&manager, 1), 1);
    let strays = manager.strays(|partition, _| partition.partition == 1);
    assert_eq!(strays.len(), 1);
    assert_eq!(
        (strays[0].topic_id, strays[0].path.as_path()),
        (Some(topic_id(1)), Path::new("/a/orders-0"))
    );
    assert!(manager.strays(|_, id| id == Some(topic_id(1))).is_empty());

    assert!(matches!(
        with_id(&manager, 2),
        Err(CreateLogError::InconsistentTopicId { found, .. }) if found == topic_id(1)
    ));
    let stray_path = manager.mark_stray(&partition(0)).unwrap().unwrap();
    assert!(machine.mem.exists(&stray_path.join("00000000000000000000.log")).unwrap());
    assert_eq!(manager.mark_stray(&partition(0)).unwrap(), None);
    assert_eq!(with_id(&manager, 2).unwrap().log_end_offset(), Offset(0));
    // A stray log is never removed.
    manager.tick(i64::MAX);
    assert!(machine.mem.exists(&stray_path).unwrap());
}

#[test]
fn log_without_partition_metadata_adopts_topic_id() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append(&with_id(&manager, 1).unwrap(), 3);
    assert!(manager.close(EPOCH));
    drop(manager);
    machine.mem.remove_file(Path::new("/a/orders-0/partition.metadata")).unwrap();
    let (manager, _) = machine.start();
    assert_eq!(manager.topic_id(&partition(0)), None);
    assert_eq!(with_id(&manager, 3).unwrap().log_end_offset(), Offset(3));
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(3)));
}

/// A power failure can leave an unsynced directory without a topic ID, with or without records. The topic may have been
/// deleted and recreated since.
#[test]
fn directory_without_topic_id_is_not_adopted_after_power_failure() {
    for (blank, records) in [("", 3), ("\0\0\0\0", 3), ("", 0)] {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        append(&with_id(&manager, 1).unwrap(), 3);
        drop(manager);
        let metadata = Path::new("/a/orders-0/partition.metadata");
        let file = machine.mem.open(metadata, OpenMode::Create).unwrap();
        file.set_len(0).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(blank.as_bytes())], 0).unwrap();
        if records == 0 {
            let log = Path::new("/a/orders-0/00000000000000000000.log");
            machine.mem.open(log, OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
        }
        let (manager, report) = machine.start();
        assert_eq!((report.logs, report.failed.len()), (0, 0));
        assert_eq!(with_id(&manager, 2).unwrap().log_end_offset(), Offset(0));
        manager.tick(i64::MAX);
        let names = machine.names("/a");
        assert!(!names.iter().any(|name| name == "orders-0" || name.ends_with("-delete")));
        assert_eq!(names.iter().any(|name| name.ends_with("-stray")), records > 0, "{names:?}");
    }
}

#[test]
fn rewrites_topic_id_after_full_disk_before_appending() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = with_id(&manager, 1).unwrap();
    machine.faulty.add(FaultRule {
        path_contains: "partition.metadata".to_owned(),
        ..FaultRule::next(Op::Write, 1, Fault::ShortWriteThenNoSpace(5))
    });
    assert!(log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).is_err());
    machine.faulty.heal();
    append_durably(&log, 3);
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(1)));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(3));
}

/// Writes a copy of partition 0 of topic 1 with one segment to `dir`.
fn write_copy(machine: &Machine, dir: &str, segment: &[u8]) {
    let path = Path::new(dir).join("orders-0");
    machine.mem.create_dir_all(&path).unwrap();
    crate::files::partition_metadata::write(&machine.mem, &path, topic_id(1)).unwrap();
    crate::fs::replace_file(&machine.mem, &path.join("00000000000000000000.log"), segment).unwrap();
}

#[test]
fn deletion_removes_every_copy_of_a_partition() {
    for (copies, is_one_unreadable) in [(2, false), (3, false), (2, true)] {
        let machine = Machine::new(&["/a", "/b", "/c"]);
        machine.dirs[..copies].iter().for_each(|dir| write_copy(&machine, dir, b""));
        if is_one_unreadable {
            crate::fs::replace_file(&machine.mem, Path::new("/a/orders-0/x.swap"), b"").unwrap();
        }
        let (manager, _) = machine.start();
        assert!(matches!(with_id(&manager, 1), Err(CreateLogError::Failed { .. })));

        assert!(manager.delete(&partition(0), 0).unwrap());
        for dir in &machine.dirs {
            assert!(!machine.names(dir).contains(&"orders-0".to_owned()), "{dir} of {copies}");
        }
        append_durably(&with_id(&manager, 2).unwrap(), 1);
    }
}

#[test]
fn a_new_log_does_not_adopt_the_segments_of_an_earlier_one() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    write_copy(&machine, "/a", b"old");
    let log = with_id(&manager, 2).unwrap().lead_alone(0);

    let error = log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 0);
    assert!(error.unwrap_err().to_string().contains("segments of an earlier log"));
    assert!(!manager.dirs[0].log_dir().is_offline(), "other partitions are not affected");
    let found = crate::files::partition_metadata::read(&machine.mem, Path::new("/a/orders-0"));
    assert_eq!(found.unwrap(), Some(topic_id(1)));
}
