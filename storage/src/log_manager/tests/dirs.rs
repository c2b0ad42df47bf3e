//! Tests with several log directories: placement of new logs and directory failures.

use super::*;
use crate::files::partition_metadata;
use crate::fs::{Fault, FaultRule, Op};

fn dir_of(manager: &LogManager, number: i32) -> String {
    let log = manager.get(&partition(number)).unwrap();
    log.path().parent().unwrap().display().to_string()
}

fn create_in(
    manager: &Arc<LogManager>,
    number: i32,
    placement: Placement,
) -> Result<Arc<Log>, CreateLogError> {
    manager.get_or_create(&partition(number), topic_id(1), LogConfig::default(), placement)
}

#[test]
fn creates_new_log_in_directory_with_fewest_logs() {
    let machine = Machine::new(&["/a", "/b", "/c"]);
    let (manager, _) = machine.start();
    for number in 0..4 {
        create(&manager, number);
    }
    let dirs: Vec<String> = (0..4).map(|number| dir_of(&manager, number)).collect();
    assert_eq!(dirs, ["/a", "/b", "/c", "/a"]);
    manager.delete(&partition(2), 0).unwrap();
    create(&manager, 5);
    assert_eq!(dir_of(&manager, 5), "/c");
    // A full directory is chosen last.
    manager.dirs[1].log_dir().set_full(true);
    for number in 6..9 {
        create(&manager, number);
        assert_ne!(dir_of(&manager, number), "/b");
    }
}

#[test]
fn creating_log_does_not_access_disk() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let opened = machine.faulty.count(Op::Open);
    let names = machine.names("/a");
    for number in 0..100 {
        create(&manager, number);
    }
    assert_eq!((machine.faulty.count(Op::Open), machine.names("/a")), (opened, names));
    // A second call returns the same log.
    assert!(Arc::ptr_eq(&create(&manager, 7), &create(&manager, 7)));
    assert_eq!(manager.logs().len(), 100);
}

#[test]
fn creates_log_only_in_assigned_directory() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    let ids = manager.online_directory_ids();
    for number in 0..3 {
        create_in(&manager, number, Placement::In(ids[1])).unwrap();
        assert_eq!(dir_of(&manager, number), "/b");
        assert_eq!(manager.directory_id(&partition(number)), Some(ids[1]));
    }
    let missing = create_in(&manager, 3, Placement::In(topic_id(9)));
    assert!(matches!(missing, Err(CreateLogError::DirectoryOffline { .. })));
    manager.dirs[1].log_dir().take_offline("test");
    let offline = create_in(&manager, 3, Placement::In(ids[1]));
    assert!(matches!(offline, Err(CreateLogError::DirectoryOffline { .. })));
    create_in(&manager, 3, Placement::Any).unwrap();
    assert_eq!(dir_of(&manager, 3), "/a");
    manager.dirs[0].log_dir().take_offline("test");
    assert!(manager.all_offline());
    assert!(matches!(create_in(&manager, 4, Placement::Any), Err(CreateLogError::AllOffline)));
}

#[test]
fn directory_failure_at_startup_does_not_affect_others() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    for number in 0..4 {
        append_durably(&create(&manager, number), 1);
    }
    drop(manager);
    machine.faulty.add(FaultRule {
        path_contains: "/b/orders-3".to_owned(),
        ..FaultRule::next(Op::Open, usize::MAX, Fault::Io)
    });
    let (manager, report) = machine.start();
    assert_eq!(report.logs, 2);
    assert_eq!(report.offline.len(), 1);
    assert_eq!(report.offline[0].0, Path::new("/b"));
    assert!(report.may_miss_logs);
    assert!(manager.get(&partition(0)).is_some() && manager.get(&partition(2)).is_some());
    // Logs that were already opened there are neither served nor recreated elsewhere.
    assert!(manager.get(&partition(1)).is_none());
    assert!(matches!(create_in(&manager, 3, Placement::Any), Err(CreateLogError::Failed { .. })));
    assert!(manager.tick(0).newly_offline.is_empty());
    append(&manager.get(&partition(0)).unwrap(), 1);
    assert!(!manager.all_offline());
    // Only online directories get the clean shutdown marker.
    manager.close(EPOCH);
    assert!(machine.names("/a").contains(&".kafka_cleanshutdown".to_owned()));
    assert!(!machine.names("/b").contains(&".kafka_cleanshutdown".to_owned()));
}

#[test]
fn reports_new_directory_on_existing_node() {
    let mut machine = Machine::new(&["/a"]);
    assert!(!machine.start().1.may_miss_logs);
    machine.dirs.push("/b");
    assert!(machine.start().1.may_miss_logs);
    assert!(!machine.start().1.may_miss_logs);
}

#[test]
fn open_fails_when_all_directories_are_offline() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 1);
    drop(manager);
    machine.faulty.add(FaultRule {
        path_contains: "/a/orders-0".to_owned(),
        ..FaultRule::next(Op::Open, usize::MAX, Fault::Io)
    });
    let error = machine.try_start().unwrap_err().to_string();
    assert!(error.starts_with("All log directories are offline: "), "{error}");
}

#[test]
fn a_partition_in_two_directories_is_not_served_from_either() {
    let machine = Machine::new(&["/a", "/b"]);
    for dir in ["/a/orders-0", "/b/orders-0", "/b/orders-1"] {
        machine.mem.create_dir_all(Path::new(dir)).unwrap();
        partition_metadata::write(&machine.mem, Path::new(dir), topic_id(1)).unwrap();
    }
    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.failed.len()), (1, 1));
    assert!(report.failed[0].1.reason.starts_with("it is also in /"));
    assert!(manager.get(&partition(0)).is_none() && manager.get(&partition(1)).is_some());
}

#[test]
fn a_log_that_was_replaced_while_its_directory_was_offline_becomes_a_stray() {
    // Each case has the new log's topic and records, the assigned directory, and the expected result.
    for (topic, records, assigned, is_served) in
        [(1, 2, 1, true), (1, 3, 1, true), (2, 1, 1, true), (1, 1, 1, false), (1, 3, 0, false)]
    {
        let machine = Machine::new(&["/a", "/b"]);
        let (manager, _) = machine.start();
        let ids = [0, 1].map(|index| manager.dirs[index].directory_id.unwrap());
        let open = |manager: &Arc<LogManager>, topic, dir: usize| {
            let placement = Placement::In(ids[dir]);
            let was_deleted = |id| topic == 2 && id == topic_id(1);
            manager.resolve_duplicates(&partition(0), topic_id(topic), placement, was_deleted);
            manager.get_or_create(&partition(0), topic_id(topic), LogConfig::default(), placement)
        };
        append_durably(&open(&manager, 1, 0).unwrap(), 2);
        manager.dirs[0].log_dir().take_offline("the disk has failed");
        manager.delete(&partition(0), 0).unwrap();
        append_durably(&open(&manager, topic, 1).unwrap(), records);
        let end = manager.get(&partition(0)).unwrap().log_end_offset();
        drop(manager);

        for is_first_restart in [true, false] {
            let (manager, _) = machine.start();
            if topic == 2 && is_first_restart {
                // Stale metadata names the old topic, and then deletes it.
                assert!(open(&manager, 1, 0).is_err());
                assert!(!manager.delete(&partition(0), 0).unwrap());
            }
            let served = open(&manager, topic, assigned).ok().map(|log| log.log_end_offset());
            assert_eq!(served, is_served.then_some(end), "topic {topic}, {records} records");
            let entries = machine.mem.list(Path::new("/a")).unwrap();
            assert_eq!(entries.iter().any(|entry| entry.name.ends_with("-stray")), is_served);
        }
    }
}

#[test]
fn directories_are_described() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    for number in [2, 0, 1] {
        append(&create(&manager, number), 3);
    }
    manager.dirs[1].log_dir().take_offline("broken");
    let described = manager.describe_dirs();
    let a = &described[0];
    assert_eq!((a.path.as_path(), a.offline_reason.as_ref()), (Path::new("/a"), None));
    assert!(a.total_bytes > 0 && a.usable_bytes > 0);
    assert_eq!(a.directory_id, manager.directory_id(&partition(2)));
    let logs: Vec<_> = a.logs.iter().map(|l| (l.partition.partition, l.log_end_offset)).collect();
    assert_eq!(logs, [(1, Offset(3)), (2, Offset(3))]);
    assert!(a.logs.iter().all(|log| log.size > 0 && log.topic_id == Some(topic_id(1))));
    let b = &described[1];
    assert_eq!((b.offline_reason.as_deref(), b.total_bytes, b.logs.len()), (Some("broken"), -1, 0));
}
