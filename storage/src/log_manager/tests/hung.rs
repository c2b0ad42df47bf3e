//! Tests that the metadata publisher's calls leave the work on a hung disk to its jobs.

use super::*;
use crate::files::partition_metadata::PARTITION_METADATA_FILE;

/// Runs `test` while the first log directory is hung and its jobs cannot finish. Returns once they have run.
fn while_jobs_wait<T>(manager: &LogManager, test: impl FnOnce() -> T) -> T {
    let io = manager.dirs[0].log_dir().io();
    io.while_hung(|| {
        let (release, released) = mpsc::channel::<()>();
        io.run_job(move || released.recv());
        let result = test();
        drop(release);
        result
    })
}

#[test]
fn a_stray_is_renamed_before_the_log_that_replaces_it_is_written() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    let strays = || machine.names("/a").iter().filter(|name| name.ends_with("-stray")).count();

    let log = while_jobs_wait(&manager, || {
        assert_eq!(manager.mark_stray(&partition(0)).unwrap(), None);
        let log =
            manager.get_or_create(&partition(0), topic_id(2), LogConfig::default(), Placement::Any);
        assert_eq!(strays(), 0);
        log.unwrap()
    });
    assert_eq!(strays(), 1);
    append_durably(&log, 1);
    drop(log);
    machine.crash(manager);

    let (manager, _) = machine.start();
    assert_eq!((manager.topic_id(&partition(0)), strays()), (Some(topic_id(2)), 1));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(1));
}

#[test]
fn a_missing_topic_id_is_written_when_the_disk_responds() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    assert!(manager.close(EPOCH));
    drop(manager);
    let file = Path::new("/a/orders-0").join(PARTITION_METADATA_FILE);
    machine.mem.remove_file(&file).unwrap();

    let (manager, _) = machine.start();
    while_jobs_wait(&manager, || {
        let log =
            manager.get_or_create(&partition(0), topic_id(1), LogConfig::default(), Placement::Any);
        assert_eq!(log.unwrap().log_end_offset(), Offset(3));
        assert!(!machine.mem.exists(&file).unwrap());
    });
    assert!(machine.mem.exists(&file).unwrap());
}
