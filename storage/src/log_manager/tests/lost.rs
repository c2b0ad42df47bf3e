//! Tests of missing partition directories that held durable records.

use super::*;
use crate::files::checkpoint::offsets::{self, REPLICATION_CHECKPOINT};
use crate::inspect::repair::{LogRepair, Repair};
use crate::inspect::verify::{Remedy, VerifyOptions, verify};

/// Creates two durable logs, shuts down, and removes the first log's directory.
fn machine_with_lost_log() -> Machine {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..2 {
        append_durably(&create(&manager, number), 5);
    }
    manager.checkpoint_recovery_points();
    assert!(manager.close(EPOCH));
    drop(manager);
    machine.mem.remove_dir_all(Path::new("/a/orders-0")).unwrap();
    machine
}

fn check(manager: &LogManager, number: i32) -> Result<(), String> {
    let checked = manager.check_not_lost(&partition(number), topic_id(1), Placement::Any);
    checked.map_err(|error| error.to_string())
}

#[test]
fn partition_with_missing_directory_stays_offline() {
    let machine = machine_with_lost_log();
    for _ in 0..2 {
        let (manager, report) = machine.start();
        assert_eq!((report.logs, report.failed.len()), (1, 0));
        assert_eq!(check(&manager, 1), Ok(()));
        let message = check(&manager, 0).unwrap_err();
        for part in ["/a/orders-0", "before offset 5", "barnabas storage repair /a"] {
            assert!(message.contains(part), "{message}");
        }
        let config = LogConfig::default();
        let created = manager.get_or_create(&partition(0), topic_id(1), config, Placement::Any);
        assert!(matches!(created, Err(CreateLogError::Failed { .. })), "{created:?}");
        // The checkpoint entry survives a shutdown.
        manager.checkpoint_recovery_points();
        assert!(!manager.close(EPOCH));
    }
    let (manager, _) = machine.start();
    assert!(check(&manager, 0).is_err());
    // Deleting the topic clears the failure.
    assert!(manager.delete(&partition(0), 0).unwrap());
    assert_eq!(create(&manager, 0).log_end_offset(), Offset(0));
    assert!(manager.close(EPOCH));
}

#[test]
fn a_restart_before_the_metadata_arrives_does_not_hide_a_missing_directory() {
    for is_clean in [true, false] {
        let machine = machine_with_lost_log();
        let (manager, _) = machine.start();
        manager.checkpoint_recovery_points();
        assert!(!is_clean || manager.close(EPOCH));
        drop(manager);
        let (manager, _) = machine.start();
        assert!(check(&manager, 0).is_err(), "clean {is_clean}");
    }
}

#[test]
fn a_missing_directory_that_the_metadata_does_not_assign_is_forgotten() {
    let machine = machine_with_lost_log();
    let (manager, _) = machine.start();
    manager.end_loss_checks();
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, _) = machine.start();
    assert_eq!(check(&manager, 0), Ok(()));
}

#[test]
fn new_or_reassigned_partition_is_not_lost() {
    let machine = machine_with_lost_log();
    let (manager, _) = machine.start();
    let elsewhere = manager.check_not_lost(&partition(0), topic_id(1), Placement::In(topic_id(9)));
    assert!(elsewhere.is_ok(), "{elsewhere:?}");
    // A topic with that name is created after startup.
    assert_eq!(create(&manager, 0).log_end_offset(), Offset(0));
    assert_eq!(check(&manager, 0), Ok(()));
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, _) = machine.start();
    assert_eq!(check(&manager, 0), Ok(()));
}

/// A deleted partition leaves the checkpoints before its directory is removed, regardless of crashes.
#[test]
fn deleted_partition_is_never_reported_lost() {
    for (tick, kill) in [(false, false), (false, true), (true, false), (true, true)] {
        let machine = Machine::new(&["/a"]);
        let high_watermarks = checkpoint_of(&[(0, 5)]);
        let path = Path::new("/a");
        offsets::write(&machine.mem, path, REPLICATION_CHECKPOINT, &high_watermarks).unwrap();
        let (manager, _) = machine.start();
        append_durably(&create(&manager, 0), 5);
        manager.checkpoint_recovery_points();
        manager.delete(&partition(0), 0).unwrap();
        if tick {
            manager.tick(i64::MAX);
        }
        if kill {
            drop(manager);
        } else {
            machine.crash(manager);
        }
        // The topic was recreated but has no log yet. If the power failure undid the deletion, the directory still
        // exists.
        let (manager, _) = machine.start();
        assert_eq!(check(&manager, 0), Ok(()), "tick {tick}, kill {kill}");
    }
}

#[test]
fn verify_reports_and_repair_drops_missing_directory() {
    let machine = machine_with_lost_log();
    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    let report = verify(&fs, Path::new("/a"), VerifyOptions::default(), &mut |_| {}).unwrap();
    assert_eq!(report.corruptions.len(), 1, "{:?}", report.corruptions);
    assert_eq!(report.corruptions[0].remedy, Remedy::RepairLog);
    assert!(
        report.corruptions[0].description.contains("it has offset 5 for orders-0"),
        "{}",
        report.corruptions[0]
    );

    let repair = Repair::plan(&fs, Path::new("/a")).unwrap();
    let [planned] = &repair.partitions[..] else { panic!("{:?}", repair.partitions) };
    let log = Some(LogRepair::RemoveFromCheckpoints {
        checkpoint: "recovery-point-offset-checkpoint",
        end: Offset(5),
    });
    assert_eq!((&planned.partition, &planned.log), (&partition(0), &log));
    repair.apply(&mut |_, _| {}).unwrap();
    drop(repair);
    assert!(Repair::plan(&fs, Path::new("/a")).unwrap().is_empty());
    let (manager, _) = machine.start();
    assert_eq!(check(&manager, 0), Ok(()));
    assert_eq!(create(&manager, 0).log_end_offset(), Offset(0));
    assert_eq!(create(&manager, 1).log_end_offset(), Offset(5));
}
