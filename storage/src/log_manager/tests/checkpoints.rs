//! Tests of checkpoint files: interrupted writes, corruption and entries of failed logs.

use std::collections::BTreeMap;
use std::io::IoSlice;

use parking_lot::Mutex;

use super::*;
use crate::files::checkpoint::offsets::{
    self, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::partition_metadata;
use crate::fs::{Fault, FaultRule, Op, OpenMode, PowerFailure};
use crate::{CommitLimit, retention};

fn read(machine: &Machine, name: &str) -> BTreeMap<TopicPartition, i64> {
    let offsets = offsets::read(&machine.mem, Path::new("/a"), name).unwrap();
    offsets.into_iter().map(|(partition, offset)| (partition, offset.0)).collect()
}

#[test]
fn interrupted_write_leaves_old_or_new_content() {
    let old = checkpoint_of(&[(0, 1)]);
    let new = checkpoint_of(&[(0, 2), (1, 7)]);
    let dir = Path::new("/a");
    let mut outcomes = [0, 0];
    for op in [Op::Open, Op::SetLen, Op::Write, Op::SyncData, Op::Rename, Op::SyncDir] {
        for fault in [Fault::Io, Fault::NoSpace, Fault::ShortWriteThenNoSpace(3)] {
            for seed in 0..10 {
                let machine = Machine::new(&["/a"]);
                offsets::write(&machine.mem, dir, RECOVERY_POINT_CHECKPOINT, &old).unwrap();
                machine.faulty.add(FaultRule::next(op, 1, fault));
                let written = offsets::write(&machine.faulty, dir, RECOVERY_POINT_CHECKPOINT, &new);
                machine.mem.cut_power(PowerFailure::AnyOrder, seed);
                let found =
                    offsets::read_entries(&machine.mem, dir, RECOVERY_POINT_CHECKPOINT).unwrap();
                assert!(found == old || found == new, "{op:?} {fault:?} {seed}: {found:?}");
                assert!(written.is_err() || found == new, "{op:?} {fault:?} {seed}");
                outcomes[usize::from(found == new)] += 1;
            }
        }
    }
    assert!(outcomes[0] > 0, "{outcomes:?}");
}

#[test]
fn offsets_are_checkpointed_and_read_back() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..2 {
        append_durably(&create(&manager, number), 5);
    }
    let replicated = create(&manager, 2);
    replicated.become_follower(LeaderEpoch(1));
    replicated.become_leader(LeaderEpoch(2));
    replicated.append_as_leader(&batch(5), LeaderEpoch(2), RequiredAcks::All, 0).unwrap();
    replicated.set_committed(CommitLimit::UpTo(Offset(4)));
    assert_eq!(replicated.high_watermark(), Offset(4));
    manager.checkpoint_high_watermarks();
    assert_eq!(read(&machine, REPLICATION_CHECKPOINT), [].into());
    replicated.flush().unwrap();
    manager.get(&partition(1)).unwrap().delete_records_before(Offset(3)).unwrap();
    manager.checkpoint_recovery_points();
    manager.checkpoint_log_start_offsets();
    manager.checkpoint_high_watermarks();
    assert_eq!(
        read(&machine, RECOVERY_POINT_CHECKPOINT),
        [(partition(0), 5), (partition(1), 5), (partition(2), 5)].into()
    );
    assert_eq!(read(&machine, LOG_START_CHECKPOINT), [(partition(1), 3)].into());
    assert_eq!(read(&machine, REPLICATION_CHECKPOINT), [(partition(2), 4)].into());
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.get(&partition(1)).unwrap().log_start_offset(), Offset(3));
    let replicated = manager.get(&partition(2)).unwrap();
    assert_eq!((replicated.high_watermark(), replicated.log_end_offset()), (Offset(4), Offset(5)));
    // The only replica in the ISR commits its whole log.
    assert_eq!(replicated.lead_alone(3).high_watermark(), Offset(5));
}

#[test]
fn ignores_corrupt_checkpoints() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    manager.checkpoint_recovery_points();
    machine.crash(manager);
    let dir = Path::new("/a");
    let names = [RECOVERY_POINT_CHECKPOINT, LOG_START_CHECKPOINT, REPLICATION_CHECKPOINT];
    for path in names.iter().flat_map(|name| [dir.join(name), offsets::copy_path(dir, name)]) {
        let file = machine.mem.open(&path, OpenMode::Create).unwrap();
        file.write_at(&[IoSlice::new(b"\x00\xff\x00\x00\x00\x00\x00\x00")], 0).unwrap();
    }
    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.offline.len()), (1, 0));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(5));
}

/// A checkpoint runs at each fsync of the retention pass, and the power fails right after it.
#[test]
fn a_start_offset_survives_a_crash_once_it_is_reported_as_durable() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append_durably(&log, 5);
    log.roll().unwrap();
    append_durably(&log, 5);
    log.delete_records_before(Offset(5)).unwrap();
    assert_eq!(log.durable_start_offset(), Offset::ZERO);
    manager.checkpoint_log_start_offsets();
    assert_eq!(log.durable_start_offset(), Offset(5));

    let states = Arc::new(Mutex::new(Vec::new()));
    let mem = machine.mem.clone();
    let captured = Arc::clone(&states);
    let weak = Arc::downgrade(&manager);
    machine.faulty.on_each_sync(move || {
        if let Some(manager) = weak.upgrade().filter(|manager| !manager.is_checkpointing()) {
            crate::log::testing::on_another_thread(|| manager.checkpoint_log_start_offsets());
            captured.lock().push(mem.after_power_failure(PowerFailure::NothingUnsynced, 0));
        }
    });
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    machine.faulty.on_each_sync(|| {});
    let states = std::mem::take(&mut *states.lock());
    assert!(!states.is_empty());
    for mem in states {
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let (restarted, _) = Machine { mem, faulty, ..Machine::new(&["/a"]) }.start();
        assert_eq!(restarted.get(&partition(0)).unwrap().log_start_offset(), Offset(5));
    }
    manager.checkpoint_log_start_offsets();
    assert!(read(&machine, LOG_START_CHECKPOINT).is_empty());
}

#[test]
fn damage_to_the_start_checkpoint_hides_no_record() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append_durably(&log, 9);
    log.delete_records_before(Offset(4)).unwrap();
    manager.checkpoint_log_start_offsets();
    machine.crash(manager);
    let path = offsets::copy_path(Path::new("/a"), LOG_START_CHECKPOINT);
    let intact = crate::fs::read_file(&machine.mem, &path, u64::MAX).unwrap();
    for bit in 0..intact.len() * 8 {
        let mem = machine.mem.copy();
        let mut damaged = intact.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        crate::fs::replace_file(&mem, &path, &damaged).unwrap();
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let (manager, _) = Machine { mem, faulty, ..Machine::new(&["/a"]) }.start();
        let start = manager.get(&partition(0)).unwrap().log_start_offset();
        assert!(start <= Offset(4), "bit {bit}: {start}");
    }
}

#[test]
fn failed_checkpoint_write_takes_directory_offline() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    append_durably(&create(&manager, 1), 5);
    machine.faulty.add(FaultRule {
        path_contains: "/b/barnabas-recovery-point".to_owned(),
        ..FaultRule::next(Op::SyncData, 1, Fault::Io)
    });
    manager.checkpoint_recovery_points();
    let report = manager.tick(0);
    assert_eq!(report.newly_offline.len(), 1);
    assert_eq!(report.newly_offline[0].0, Path::new("/b"));
    assert!(!report.all_offline && manager.tick(0).newly_offline.is_empty());
    assert_eq!(read(&machine, RECOVERY_POINT_CHECKPOINT).len(), 1);
}

#[test]
fn retries_checkpoint_after_full_disk() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    machine.faulty.add(FaultRule {
        path_contains: "recovery-point".to_owned(),
        ..FaultRule::next(Op::Write, 1, Fault::NoSpace)
    });
    manager.checkpoint_recovery_points();
    assert!(manager.dirs[0].log_dir().is_full());
    assert!(read(&machine, RECOVERY_POINT_CHECKPOINT).is_empty());
    // The tick detects that space is available, and the next checkpoint succeeds.
    manager.tick(0);
    assert!(!manager.dirs[0].log_dir().is_full());
    manager.checkpoint_recovery_points();
    assert_eq!(read(&machine, RECOVERY_POINT_CHECKPOINT).len(), 1);
}

#[test]
fn keeps_checkpoint_entries_of_failed_logs() {
    let machine = Machine::new(&["/a"]);
    let start = checkpoint_of(&[(0, 4), (1, 2)]);
    offsets::write(&machine.mem, Path::new("/a"), LOG_START_CHECKPOINT, &start).unwrap();
    machine.mem.create_dir_all(Path::new("/a/orders-0")).unwrap();
    partition_metadata::write(&machine.mem, Path::new("/a/orders-0"), topic_id(1)).unwrap();
    machine.mem.open(Path::new("/a/orders-0/00.log.swap"), OpenMode::Create).unwrap();
    let (manager, report) = machine.start();
    assert_eq!(report.failed.len(), 1);
    manager.checkpoint_log_start_offsets();
    assert_eq!(read(&machine, LOG_START_CHECKPOINT), [(partition(0), 4)].into());
}

#[test]
fn a_follower_remembers_that_it_fetched_compacted_records() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let leader = create(&manager, 0);
    append(&leader, 5);
    append(&leader, 5);
    // The second follower misses the first batch, as it would after compaction.
    for (number, from) in [(1, 0), (2, 5)] {
        let slices = leader.read(Offset(from), usize::MAX, Offset(10), true).unwrap();
        let follower = create(&manager, number);
        follower.become_follower(LeaderEpoch(1));
        follower.append_as_follower(&slices.to_bytes().unwrap(), LeaderEpoch(1), 0).unwrap();
        follower.flush().unwrap();
    }
    manager.checkpoint_logs();
    machine.crash(manager);
    let (manager, _) = machine.start();
    let first_dirty = |number| manager.get(&partition(number)).unwrap().first_dirty_offset();
    assert_eq!([1, 2].map(first_dirty), [None, Some(Offset::ZERO)]);

    let leader = manager.get(&partition(1)).unwrap();
    let follower = create(&manager, 3);
    follower.become_follower(LeaderEpoch(1));
    follower.truncate_fully_and_start_at(Offset(3), LeaderEpoch(1)).unwrap();
    let slices = leader.read(Offset(5), usize::MAX, Offset(10), true).unwrap();
    follower.append_as_follower(&slices.to_bytes().unwrap(), LeaderEpoch(1), 0).unwrap();
    assert_eq!(first_dirty(3), Some(Offset(3)), "the offset must not precede the log start");
}

/// After an unclean election, a replica stores new records at offsets that it had deleted.
#[test]
fn a_truncation_below_the_start_offset_hides_no_later_record_after_a_crash() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    (0..3).for_each(|_| append_durably(&log, 3));
    log.delete_records_before(Offset(7)).unwrap();
    manager.checkpoint_log_start_offsets();
    log.force_truncate_to(3).unwrap();
    append_durably(&log, 9);
    machine.crash(manager);
    assert_eq!(machine.start().0.get(&partition(0)).unwrap().log_start_offset(), Offset(3));
}

#[test]
fn kafkas_files_survive_a_power_failure_after_a_clean_shutdown() {
    for seed in 0..20 {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        let log = create(&manager, 0);
        append_durably(&log, 5);
        log.delete_records_before(Offset(3)).unwrap();
        assert!(manager.close(1));
        machine.mem.cut_power(PowerFailure::AnyOrder, seed);
        let path = Path::new("/a").join(LOG_START_CHECKPOINT);
        let contents = crate::fs::read_file(&machine.mem, &path, u64::MAX).unwrap();
        assert!(contents.ends_with(b" 0 3\n"), "seed {seed}: {}", contents.escape_ascii());
    }
}
