//! Tests of checkpoint files that are older than the deletion of a topic whose name is in use again.

use super::*;
use crate::files::checkpoint::offsets;
use crate::files::checkpoint::offsets::OFFSET_CHECKPOINTS;
use crate::files::damaged::JOURNAL_LOST_FILE;
use crate::files::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::fs::{read_file, replace_file};
use crate::inspect::verify::{VerifyOptions, verify};
use crate::log_manager::repair::{AllowedLoss, Reopening};

/// Returns a stopped machine with a log of the topic `id`, which starts at offset 4 and is in every checkpoint.
fn machine_with_trimmed_log(id: Uuid) -> Machine {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = manager.get_or_create(&partition(0), id, LogConfig::default(), Placement::Any);
    let log = log.unwrap();
    append_durably(&log, 9);
    log.delete_records_before(Offset(4)).unwrap();
    log.set_first_dirty_offset(Offset(5));
    log.set_committed(crate::CommitLimit::UpTo(Offset(9)));
    assert!(manager.close(EPOCH));
    machine
}

/// Returns a stopped machine whose log has this many `records`, and whose checkpoints are those of an earlier topic.
fn machine_with_old_checkpoints(records: usize) -> Machine {
    let old = machine_with_trimmed_log(topic_id(2));
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    (0..records).for_each(|_| append(&log, 1));
    assert!(manager.close(EPOCH));
    let dir = Path::new("/a");
    for path in OFFSET_CHECKPOINTS.iter().flat_map(|it| [dir.join(it), offsets::copy_path(dir, it)])
    {
        replace_file(&machine.mem, &path, &read_file(&old.mem, &path, u64::MAX).unwrap()).unwrap();
    }
    machine
}

fn assert_has_no_old_offset(manager: &LogManager, records: usize) {
    let log = manager.get(&partition(0)).unwrap();
    assert_eq!((log.log_start_offset().0, log.log_end_offset().0), (0, records as i64));
    assert_eq!((log.high_watermark(), log.first_dirty_offset()), (Offset::ZERO, None));
}

#[test]
fn old_offsets_do_not_apply_to_a_recreated_topic() {
    for records in [12, 2] {
        let machine = machine_with_old_checkpoints(records);
        // The second startup shows that the first one has not given the new ID to an old offset.
        for _ in 0..2 {
            let (manager, _) = machine.start();
            assert_has_no_old_offset(&manager, records);
            assert!(manager.close(EPOCH));
        }
    }
}

#[test]
fn old_offsets_do_not_apply_after_a_repair() {
    let machine = machine_with_old_checkpoints(12);
    replace_file(&machine.mem, &Path::new("/a/orders-0").join(JOURNAL_LOST_FILE), b"").unwrap();
    // Another log causes the rewrite of a file that has the entry of the failed log.
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 1), 5);
    manager.checkpoint_recovery_points();
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.damaged_high_watermark(&partition(0)), Some(Offset::ZERO));
    assert!(manager.reopen_damaged(Reopening {
        partition: partition(0),
        topic_id: topic_id(1),
        config: Arc::default(),
        allowed_loss: AllowedLoss::Tail,
        is_last_copy: false,
        is_patched: false,
        now_ms: 0,
    }));
    assert_has_no_old_offset(&manager, 12);
}

#[test]
fn a_recreated_topic_without_records_is_not_lost() {
    let (manager, _) = machine_with_old_checkpoints(0).start();
    manager.check_not_lost(&partition(0), topic_id(1), Placement::Any).unwrap();
}

#[test]
fn offline_tools_ignore_old_offsets() {
    let fs: Arc<dyn Fs> = Arc::new(machine_with_old_checkpoints(2).mem);
    let report = verify(&fs, Path::new("/a"), VerifyOptions::default(), &mut |_| {}).unwrap();
    assert_eq!(report.corruptions, []);
}

#[test]
fn a_log_with_a_damaged_topic_id_keeps_its_offsets() {
    let mut flipped = *topic_id(1).as_bytes();
    flipped[3] ^= 4;
    for text in ["", "corrupt", &partition_metadata::encode(Uuid::from_bytes(flipped))] {
        let machine = machine_with_trimmed_log(topic_id(1));
        let dir = Path::new("/a/orders-0");
        replace_file(&machine.mem, &dir.join(PARTITION_METADATA_FILE), text.as_bytes()).unwrap();
        assert!(machine.start().0.close(EPOCH));
        partition_metadata::adopt(&machine.mem, dir, topic_id(1)).unwrap();
        for name in OFFSET_CHECKPOINTS {
            let offsets = offsets::read(&machine.mem, Path::new("/a"), name).unwrap();
            assert!(offsets.contains_key(&partition(0)), "{name} with {text:?}");
        }
    }
}
