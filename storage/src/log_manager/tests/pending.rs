//! Tests of the offline tools on a log directory whose journal has not been replayed.

use super::*;
use crate::fs::{OpenMode, read_file, write_all_at};
use crate::inspect::repair::Repair;
use crate::inspect::verify::{Corruption, Remedy, VerifyOptions, VerifyReport, verify};
use crate::journal::listing::{EntryKind, JournalItem, list};
use crate::journal::pending::ReplayView;
use crate::journal::{JOURNAL_FILE, JournalError};

const SEGMENT: &str = "/a/orders-0/00000000000000000000.log";

/// Simulates a power failure of a log that is durable up to offset 12, from offset 4 on only in the journal.
fn crashed_machine() -> Machine {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append_durably(&log, 4);
    for _ in 0..2 {
        let (done, durable) = mpsc::channel();
        log.append_as_leader(&batch(4), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
        let end = log.log_end_offset();
        log.when_committed(
            end,
            LeaderEpoch(0),
            Box::new(move |result| done.send(result.is_ok()).unwrap()),
        );
        assert!(durable.recv().unwrap());
    }
    assert_eq!((log.durable_end(), log.recovery_point()), (Offset(12), Offset(4)));
    machine.crash(manager);
    machine
}

fn verify_dir(machine: &Machine) -> VerifyReport {
    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    verify(&fs, Path::new("/a"), VerifyOptions::default(), &mut |_| {}).unwrap()
}

fn single_corruption(machine: &Machine) -> Corruption {
    let mut corruptions = verify_dir(machine).corruptions;
    assert_eq!(corruptions.len(), 1, "{corruptions:?}");
    corruptions.remove(0)
}

fn set_len(machine: &Machine, len: u64) {
    let file = machine.mem.open(Path::new(SEGMENT), OpenMode::ReadWrite).unwrap();
    file.set_len(len).unwrap();
    file.sync_data().unwrap();
}

fn len(machine: &Machine) -> u64 {
    machine.mem.metadata(Path::new(SEGMENT)).unwrap().len
}

#[test]
fn tools_see_files_with_journal_applied() {
    let machine = crashed_machine();
    // Part of the lost data reached the disk.
    let whole = len(&machine);
    set_len(&machine, whole + 30);
    let report = verify_dir(&machine);
    assert_eq!((report.corruptions, report.records), (vec![], 12));
    assert!(
        report.notes.iter().any(|on_item| on_item.contains("1 segments lack")),
        "{:?}",
        report.notes
    );
    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    let info = crate::inspect::info::describe(&fs, Path::new("/a")).unwrap();
    assert_eq!(info.partitions[0].log_end_offset, Some(Offset(12)));
    assert!(Repair::plan(&fs, Path::new("/a")).unwrap().is_empty());
    assert_eq!(len(&machine), whole + 30, "the tools must not write");

    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.failed.len()), (1, 0));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(12));
}

/// A power failure can keep any subset of writes, such as only the second of two journaled batches.
#[test]
fn detects_which_batches_the_file_lacks() {
    let machine = crashed_machine();
    let fs = Arc::new(machine.mem.clone()) as Arc<dyn Fs>;
    let segment = Path::new(SEGMENT);
    let size = len(&machine);
    let inspect = || {
        let pending = ReplayView::open(&fs, Path::new("/a")).unwrap();
        let file = pending.segment(segment).unwrap().unwrap();
        let lacks = [0, 1, 2].map(|at| file.lacks(at * size..(at + 1) * size).unwrap());
        (read_file(&*pending.fs, segment, u64::MAX).unwrap(), lacks)
    };
    let (whole, lacks) = inspect();
    assert_eq!((whole.len() as u64, lacks), (3 * size, [false, true, true]));
    let file = machine.mem.open(segment, OpenMode::ReadWrite).unwrap();
    let last = &whole[2 * size as usize..];
    write_all_at(&*file, &mut [std::io::IoSlice::new(last)], 2 * size).unwrap();
    assert_eq!(inspect(), (whole.clone(), [false, true, false]), "a hole between two batches");
    write_all_at(&*file, &mut [std::io::IoSlice::new(&whole)], 0).unwrap();
    assert_eq!(inspect(), (whole, [false; 3]));
    assert!(ReplayView::unchanged(&fs).segment(segment).unwrap().is_none());
}

/// The journal still records the durable end offset after it has been replayed.
#[test]
fn detects_loss_below_journaled_durable_end() {
    let machine = crashed_machine();
    drop(machine.start());
    let whole = len(&machine);
    let report = verify_dir(&machine);
    assert_eq!((report.corruptions, report.records), (vec![], 12));
    // Remove the whole last batch, and later part of the previous one.
    let batch_bytes = whole / 3;
    set_len(&machine, whole - batch_bytes);
    let corruption = single_corruption(&machine);
    assert_eq!(
        (&*corruption.file, corruption.remedy),
        (Path::new("/a/barnabas-journal"), Remedy::RepairLog)
    );
    assert!(
        corruption.description.contains("it has offset 12 for orders-0, which ends at offset 8"),
        "{corruption}"
    );
    set_len(&machine, whole - batch_bytes - 9);
    let corruption = single_corruption(&machine);
    assert_eq!((&*corruption.file, corruption.remedy), (Path::new(SEGMENT), Remedy::RepairLog));
    assert_eq!(machine.start().1.failed.len(), 1, "startup must reject the log too");

    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    let repair = Repair::plan(&fs, Path::new("/a")).unwrap();
    assert_eq!(repair.partitions.len(), 1);
    repair.apply(&mut |_, _| {}).unwrap();
    drop(repair);
    assert_eq!(verify_dir(&machine).corruptions, []);
    let (manager, report) = machine.start();
    assert_eq!(report.failed.len(), 0);
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(4));
}

#[test]
fn verify_reports_corrupt_journal_and_checks_files_without_it() {
    let machine = crashed_machine();
    let journal = machine.mem.open(&Path::new("/a").join(JOURNAL_FILE), OpenMode::ReadWrite);
    journal.unwrap().write_at(&[std::io::IoSlice::new(b"!")], 20).unwrap();
    let corruption = single_corruption(&machine);
    assert_eq!((corruption.position, corruption.remedy), (Some(0), Remedy::RestoreJournal));
    assert_eq!(corruption.to_string().matches("barnabas-journal").count(), 1, "{corruption}");
    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    let message = Repair::plan(&fs, Path::new("/a")).unwrap_err().to_string();
    assert!(message.contains("barnabas-journal is corrupt at position 0"), "{message}");
}

#[test]
fn lists_journal_entries() {
    let machine = crashed_machine();
    let mut ends = Vec::new();
    let mut frames = 0;
    let path = Path::new("/a").join(JOURNAL_FILE);
    let mut on_item = |listed: JournalItem<'_>| {
        match listed {
            JournalItem::Header(header) => assert!(header.is_open),
            JournalItem::Frame { is_live: counts, .. } => frames += usize::from(counts),
            JournalItem::Entry(entry, _) => {
                assert_eq!((entry.topic, entry.key.partition), ("orders", 0));
                ends.push((entry.kind, entry.base_offset, entry.end_offset));
            }
        }
        Ok::<(), JournalError>(())
    };
    assert!(list(&machine.mem, &path, &mut on_item).unwrap());
    assert!(frames >= 2, "{frames}");
    let bytes: Vec<_> = ends.iter().filter(|(kind, ..)| *kind == EntryKind::Bytes).collect();
    assert_eq!(
        bytes,
        [&(EntryKind::Bytes, Offset(4), Offset(8)), &(EntryKind::Bytes, Offset(8), Offset(12))]
    );
    assert!(
        !list(&machine.mem, Path::new("/a/nothing"), &mut |_| Ok::<(), JournalError>(())).unwrap()
    );
}
