//! Reading transaction indexes from files that may be damaged.

use super::*;
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};

/// Calls `check` for each flipped bit, each truncation and the deletion of a file. The argument applies the damage.
fn for_each_damage(disk: &TestDisk, path: &Path, mut check: impl FnMut(&dyn Fn())) {
    let intact = read_file(&disk.mem, path, 10_000).unwrap();
    let write = |bytes: &[u8]| {
        crate::fs::write_whole(&*disk.mem.open(path, OpenMode::Create).unwrap(), bytes).unwrap();
    };
    for bit in 0..intact.len() * 8 {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        check(&|| write(&bytes));
        write(&intact);
    }
    for len in 0..intact.len() {
        check(&|| write(&intact[..len]));
        write(&intact);
    }
    check(&|| disk.mem.remove_file(path).unwrap());
    write(&intact);
}

#[test]
fn no_damage_to_a_sealed_transaction_index_changes_the_aborted_transactions() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    abort(&log, 3);
    log.roll().unwrap();
    append(&log, &batch(1, 0));
    let expected = all_aborted(&log);
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let mut checksums = SealedChecksums::default();
    for (name, checksum) in checksum_segment(&disk.mem, TestDisk::path(), Offset::ZERO).unwrap() {
        checksums.set(name, checksum);
    }
    checksums.write(&disk.mem, TestDisk::path()).unwrap();
    let path = names::path(TestDisk::path(), Offset::ZERO, TXN_INDEX_SUFFIX);
    for is_loaded in [false, true] {
        for_each_damage(&disk, &path, |damage| {
            let log = disk.open();
            if is_loaded {
                assert_eq!(all_aborted(&log), expected);
            }
            damage();
            assert_eq!(all_aborted(&log), expected);
        });
    }
}

#[test]
fn no_damage_to_the_last_transaction_index_changes_the_aborted_transactions() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    abort(&log, 3);
    let expected = all_aborted(&log);
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let path = names::path(TestDisk::path(), Offset::ZERO, TXN_INDEX_SUFFIX);
    for_each_damage(&disk, &path, |damage| {
        damage();
        let log = disk.open();
        assert_eq!(all_aborted(&log), expected);
        log.close().unwrap();
    });
}

#[test]
fn a_search_continues_across_the_blocks_of_a_sealed_index() {
    let disk = TestDisk::new();
    let log = disk.create();
    for sequence in 0..300 {
        append(&log, &data(1, sequence, 1));
        abort(&log, 1);
    }
    let expected = all_aborted(&log);
    log.roll().unwrap();
    log.flush().unwrap();
    assert_eq!(log.aborted_transactions(Offset(238), Offset(482)).unwrap(), expected[119..241]);
    assert_eq!(all_aborted(&log), expected);
}
