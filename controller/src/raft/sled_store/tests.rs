//! Tests the on-disk store: recovery, power failures and corruption.

mod repair;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proptest::test_runner::{RngAlgorithm, TestRng};
use raft::eraftpb::{Entry, HardState};

use super::*;
use crate::image::MetadataImage;

/// Returns an entry filled with its index. The content of entry 2 decodes as a voter change.
fn entry(index: u64, term: u64, size: usize) -> Entry {
    let fill = u8::try_from(index % 251).unwrap();
    store::entry_from_content(LogPosition { index, term }, vec![fill; size])
}

/// Returns `long` if `BARNABAS_LONG` is set, and otherwise `short`.
fn rounds(short: u64, long: u64) -> u64 {
    if std::env::var_os("BARNABAS_LONG").is_some() { long } else { short }
}

fn vote(term: u64) -> HardState {
    HardState { term, vote: 2, commit: 0, ..HardState::default() }
}

fn all_entries(store: &SledStore) -> Vec<Entry> {
    let first = store.truncated().index + 1;
    store.entries(first, store.last().index + 1, u64::MAX).unwrap()
}

/// Opens a copy of the store's current files, which simulates a kill without a clean shutdown.
fn open_copy(dir: &Path) -> (tempfile::TempDir, Result<SledStore, StoreError>) {
    let copy = tempfile::tempdir().unwrap();
    copy_dir(dir, copy.path());
    let store = SledStore::open(copy.path());
    (copy, store)
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for item in fs::read_dir(from).unwrap() {
        let item = item.unwrap();
        let target = to.join(item.file_name());
        if item.file_type().unwrap().is_dir() {
            copy_dir(&item.path(), &target);
        } else if item.file_name() != RESERVE_NAME {
            fs::copy(item.path(), target).unwrap();
        }
    }
}

const RESERVE_NAME: &str = "reserve";

#[test]
fn appended_entries_survive_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let entries = [entry(1, 1, 0), entry(2, 1, 300_000), entry(3, 2, 17)];
    store.append(&entries[..2], Some(&vote(1))).unwrap();
    store.append(&entries[2..], Some(&vote(2))).unwrap();

    let (_copy, reopened) = open_copy(dir.path());
    let reopened = reopened.unwrap();
    assert_eq!(all_entries(&reopened), entries);
    assert_eq!(reopened.hard_state(), vote(2));
    assert_eq!(reopened.last(), LogPosition { index: 3, term: 2 });
    assert_eq!((reopened.term(2), reopened.term(3), reopened.term(4)), (Some(1), Some(2), None));
}

#[test]
fn new_leader_entries_replace_conflicting_ones() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5), entry(2, 1, 200_000), entry(3, 1, 5)], None).unwrap();
    store.append(&[entry(2, 2, 7)], None).unwrap();
    let (_copy, reopened) = open_copy(dir.path());
    assert_eq!(all_entries(&reopened.unwrap()), [entry(1, 1, 5), entry(2, 2, 7)]);
}

#[test]
fn reads_respect_the_size_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let entries: Vec<Entry> = (1..=4).map(|index| entry(index, 1, 100)).collect();
    store.append(&entries, None).unwrap();
    assert_eq!(store.entries(1, 5, 250).unwrap(), entries[..2]);
    assert_eq!(store.entries(2, 5, 1).unwrap(), entries[1..2], "at least one");
}

#[test]
fn rejects_append_that_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5)], None).unwrap();
    let error = store.append(&[entry(3, 1, 5)], None).unwrap_err();
    assert!(error.to_string().ends_with("entry 3 would leave a gap"), "{error}");
}

fn image_at(index: u64, term: u64) -> (LogPosition, Vec<u8>) {
    let at = LogPosition { index, term };
    let image = MetadataImage { last_applied: at, ..MetadataImage::default() };
    (at, snapshot::encode(&image))
}

#[test]
fn compaction_removes_entries_covered_by_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let entries: Vec<Entry> = (1..=10).map(|index| entry(index, 1, 100_000)).collect();
    store.append(&entries, Some(&vote(1))).unwrap();
    for index in [4, 8] {
        let (at, bytes) = image_at(index, 1);
        store.snapshot_writer().write(at, &bytes).unwrap();
        store.compact(at, 2).unwrap();
    }
    store.append(&[entry(11, 1, 1)], None).unwrap();

    let (copy, reopened) = open_copy(dir.path());
    let reopened = reopened.unwrap();
    assert_eq!(reopened.truncated(), LogPosition { index: 6, term: 1 });
    assert_eq!(all_entries(&reopened), [&entries[6..], &[entry(11, 1, 1)]].concat());
    assert_eq!(reopened.read_snapshot().unwrap(), Some(image_at(8, 1)));
    let files = fs::read_dir(copy.path().join(METADATA_DIR)).unwrap().flatten();
    let snapshots = files.filter(|file| file.path().extension().is_some_and(|e| e == "checkpoint"));
    assert_eq!(snapshots.count(), 1, "older snapshots are removed");
}

#[test]
fn interrupted_snapshot_installation_is_completed() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5), entry(2, 1, 5)], None).unwrap();
    let (at, bytes) = image_at(9, 3);
    store.snapshot_writer().write(at, &bytes).unwrap();
    let (_copy, interrupted) = open_copy(dir.path());
    store.install_snapshot(at, &bytes).unwrap();
    let (_copy, completed) = open_copy(dir.path());
    for mut reopened in [interrupted.unwrap(), completed.unwrap()] {
        assert_eq!((reopened.truncated(), reopened.last()), (at, at));
        reopened.append(&[entry(10, 3, 5)], None).unwrap();
        assert_eq!(all_entries(&reopened), [entry(10, 3, 5)]);
    }
}

/// A power failure keeps fsynced data and an arbitrary subset of the pages written since. The resulting file is a
/// mixture of its state at the last fsync and its state during the next append.
#[test]
fn power_failure_keeps_fsynced_entries() {
    let seed = *b"a fixed seed for the power cuts.";
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
    let mut below = |bound: u64| rand_below(&mut random, bound);
    for round in 0..rounds(10, 150) {
        let dir = tempfile::tempdir().unwrap();
        let mut store = SledStore::open(dir.path()).unwrap();
        let mut synced = files_of(dir.path());
        let mut entries = Vec::new();
        let appends = 1 + below(20);
        for _ in 0..appends {
            let index = entries.len() as u64 + 1;
            let added: Vec<Entry> = (index..=index + below(4))
                .map(|index| entry(index, 1, usize::try_from(below(40_000)).unwrap()))
                .collect();
            store.append(&added, Some(&vote(index))).unwrap();
            let after = files_of(dir.path());
            let crashed = tempfile::tempdir().unwrap();
            write_mixture(crashed.path(), &synced, &after, &mut below);
            let reopened = SledStore::open(crashed.path())
                .unwrap_or_else(|error| panic!("round {round}, entry {index}: {error}"));
            assert_eq!(reopened.repaired_damage(), None, "a power failure is no damage");
            let found = all_entries(&reopened);
            let added_too: Vec<Entry> = entries.iter().chain(&added).cloned().collect();
            assert!(
                found == entries || found == added_too,
                "round {round}: {} entries synced, {} found",
                entries.len(),
                found.len()
            );
            entries = added_too;
            synced = after;
        }
    }
}

#[test]
fn power_failure_during_creation_is_recoverable() {
    let seed = *b"a fixed seed for the first cuts.";
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
    let dir = tempfile::tempdir().unwrap();
    let store = SledStore::open(dir.path()).unwrap();
    let created = files_of(dir.path());
    let mark = created.keys().find(|name| name.ends_with("durable")).unwrap();
    let mut before_mark = created.clone();
    before_mark.remove(mark);
    for _ in 0..rounds(40, 600) {
        let crashed = tempfile::tempdir().unwrap();
        let mut kept = before_mark.clone();
        kept.retain(|_, _| rand_below(&mut random, 3) > 0);
        write_mixture(crashed.path(), &Files::new(), &kept, &mut |n| rand_below(&mut random, n));
        let mut reopened = SledStore::open(crashed.path()).unwrap();
        reopened.append(&[entry(1, 1, 5)], None).unwrap();
    }
    drop(store);
}

/// Returns a new store with its initial snapshot and two entries whose fsync is deferred.
fn store_with_deferred_entries(dir: &Path) -> (SledStore, Vec<Entry>) {
    let mut store = SledStore::open(dir).unwrap();
    store.defer_fsync(true);
    let (at, bytes) = image_at(1, 1);
    store.install_snapshot(at, &bytes).unwrap();
    let entries = vec![entry(2, 1, 0), entry(3, 1, 10_000)];
    for entry in &entries {
        store.append(std::slice::from_ref(entry), Some(&vote(1))).unwrap();
    }
    (store, entries)
}

#[test]
fn power_failure_before_the_first_fsync_keeps_a_prefix_of_the_log() {
    let seed = *b"a fixed seed for deferred fsyncs";
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
    let dir = tempfile::tempdir().unwrap();
    let (store, entries) = store_with_deferred_entries(dir.path());
    assert!(store.has_deferred_writes() && !store.durable.exists());
    store.tree.flush().unwrap();
    let written = files_of(dir.path());
    let mut synced = written.clone();
    synced.retain(|name, _| name.extension().is_some_and(|extension| extension == "checkpoint"));
    for _ in 0..rounds(40, 600) {
        let crashed = tempfile::tempdir().unwrap();
        let mut kept = written.clone();
        kept.retain(|name, _| synced.contains_key(name) || rand_below(&mut random, 4) > 0);
        write_mixture(crashed.path(), &synced, &kept, &mut |n| rand_below(&mut random, n));
        let reopened = SledStore::open(crashed.path()).unwrap();
        assert_eq!(reopened.truncated(), start::FIRST);
        assert!(entries.starts_with(&all_entries(&reopened)));
    }
}

#[test]
fn files_without_an_fsync_may_be_lost_after_the_first_durable_write() {
    let dir = tempfile::tempdir().unwrap();
    let (mut store, mut entries) = store_with_deferred_entries(dir.path());
    store.defer_fsync(false);
    entries.push(entry(4, 1, 5));
    store.append(&entries[2..], None).unwrap();
    assert!(!store.has_deferred_writes() && store.unsynced_dirs.is_empty());
    assert_eq!(store.durable.sequence(), store.sequence);
    for is_zeroed in [false, true] {
        let crashed = tempfile::tempdir().unwrap();
        copy_dir(dir.path(), crashed.path());
        for name in ["raft/conf", "origin", "durable"] {
            let path = crashed.path().join(METADATA_DIR).join(name);
            let length = if is_zeroed { fs::read(&path).unwrap().len() } else { 0 };
            fs::write(path, vec![0; length]).unwrap();
        }
        let reopened = SledStore::open(crashed.path()).unwrap();
        assert_eq!(all_entries(&reopened), entries);
        assert_eq!(reopened.origin(), StoreOrigin::Original);
    }
}

#[test]
fn origin_survives_a_restart_but_not_a_copy() {
    for origin in [StoreOrigin::Original, StoreOrigin::Restored, StoreOrigin::RolledBack] {
        let dir = tempfile::tempdir().unwrap();
        let copy = tempfile::tempdir().unwrap();
        SledStore::open(dir.path()).unwrap().set_origin(origin).unwrap();
        assert_eq!(SledStore::open(dir.path()).unwrap().origin(), origin);
        // Creation times are coarse, so a copy can have the same one.
        let created = |dir: &Path| fs::metadata(dir.join(METADATA_DIR).join("durable"))?.created();
        copy_dir(dir.path(), copy.path());
        while created(copy.path()).is_ok_and(|time| time == created(dir.path()).unwrap()) {
            fs::remove_dir_all(copy.path().join(METADATA_DIR)).unwrap();
            copy_dir(dir.path(), copy.path());
        }
        assert_eq!(SledStore::open(copy.path()).unwrap().origin(), StoreOrigin::Restored);
    }
}

#[test]
fn store_without_durable_mark_is_readable() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5)], None).unwrap();
    let copy = tempfile::tempdir().unwrap();
    copy_dir(dir.path(), copy.path());
    fs::remove_file(copy.path().join(METADATA_DIR).join("durable")).unwrap();
    assert_eq!(all_entries(&SledStore::open(copy.path()).unwrap()), [entry(1, 1, 5)]);
}

fn rand_below(random: &mut TestRng, bound: u64) -> u64 {
    use proptest::prelude::Rng;
    random.next_u64() % bound
}

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files_of(dir: &Path) -> Files {
    let mut files = Files::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(next) = dirs.pop() {
        for item in fs::read_dir(&next).unwrap().flatten() {
            let path = item.path();
            if item.file_type().unwrap().is_dir() {
                dirs.push(path);
            } else if item.file_name() != RESERVE_NAME {
                let name = path.strip_prefix(dir).unwrap().to_owned();
                // sled may remove a file concurrently. It then counts as deleted.
                files.extend(fs::read(&path).ok().map(|bytes| (name, bytes)));
            }
        }
    }
    files
}

fn write_mixture(dir: &Path, synced: &Files, after: &Files, below: &mut impl FnMut(u64) -> u64) {
    const PAGE: usize = 4096;
    for (name, new) in after {
        let old = synced.get(name).map_or(&[][..], Vec::as_slice);
        // The mark is written after the fsync, so a power failure leaves the older one.
        let new = if name.ends_with("durable") { old } else { new };
        let mut bytes = old.to_vec();
        if new.len() > bytes.len() && below(2) == 0 {
            bytes.resize(new.len(), 0);
        }
        for (page, mixed) in bytes.chunks_mut(PAGE).enumerate() {
            let start = page * PAGE;
            let end = (start + mixed.len()).min(new.len());
            if start < end && below(2) == 0 {
                mixed[..end - start].copy_from_slice(&new[start..end]);
            }
        }
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    fs::create_dir_all(dir.join(METADATA_DIR).join("raft").join("blobs")).unwrap();
}

#[test]
fn corrupt_value_error_names_the_entry() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5), entry(2, 1, 5), entry(3, 1, 5)], None).unwrap();
    let key = StoreKey::Entry { index: 2, part: 0 }.bytes();
    let mut value = store.tree.get(&key).unwrap().unwrap().to_vec();
    value[11] ^= 1;
    store.tree.insert(&key, value).unwrap();
    let error = store.entries(1, 4, u64::MAX).unwrap_err().to_string();
    assert!(error.contains("the checksum of entry 2 part 0 is"), "{error}");
    drop(store);
    fs::remove_file(dir.path().join(METADATA_DIR).join(copy::COPY)).unwrap();
    let error = SledStore::open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("is corrupt: the checksum of entry 2 part 0 is"), "{error}");
}

#[test]
fn missing_piece_error_names_the_entry() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 5), entry(2, 1, 200_000), entry(3, 1, 5)], None).unwrap();
    store.tree.remove(StoreKey::Entry { index: 2, part: 1 }.bytes()).unwrap();
    drop(store);
    fs::remove_file(dir.path().join(METADATA_DIR).join(copy::COPY)).unwrap();
    let error = SledStore::open(dir.path()).unwrap_err().to_string();
    assert!(error.ends_with("found entry 2 part 2, but expected entry 2 part 1"), "{error}");
}

#[test]
fn flipped_bit_in_the_database_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let entries: Vec<Entry> = (1..=40).map(|index| entry(index, 1, 3000)).collect();
    for entry in &entries {
        store.append(std::slice::from_ref(entry), None).unwrap();
    }
    let files = files_of(dir.path());
    let db = Path::new(METADATA_DIR).join("raft").join("db");
    let seed = *b"a fixed seed for the bits to flip";
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed[..32]);
    let mut repaired = 0;
    for _ in 0..rounds(40, 1_000) {
        let mut corrupt = files.clone();
        let bytes = corrupt.get_mut(&db).unwrap();
        let at = usize::try_from(rand_below(&mut random, bytes.len() as u64)).unwrap();
        bytes[at] ^= 1 << rand_below(&mut random, 8);
        let copy = tempfile::tempdir().unwrap();
        write_mixture(copy.path(), &corrupt, &corrupt, &mut |_| 0);
        let store = SledStore::open(copy.path()).unwrap();
        assert_eq!(all_entries(&store), entries);
        repaired += usize::from(store.repaired_damage().is_some());
    }
    assert!(repaired > 0, "no flipped bit was detected");
}

#[test]
fn rejects_newer_format() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let mut batch = sled::Batch::default();
    values::put(&mut batch, &StoreKey::Format, &2_u32.to_le_bytes());
    store.write(batch, None, &[]).unwrap();
    drop(store);
    let error = SledStore::open(dir.path()).unwrap_err().to_string();
    let path = dir.path().join(METADATA_DIR);
    assert_eq!(
        error,
        format!(
            "the metadata in {} has format 2, written by a newer release; this one reads up to \
             format 1. Start the newer release again",
            path.display()
        )
    );
}

#[test]
fn rejects_corrupt_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let store = SledStore::open(dir.path()).unwrap();
    let (at, mut bytes) = image_at(1, 1);
    store.snapshot_writer().write(at, &bytes).unwrap();
    bytes[9] ^= 4;
    fs::write(
        dir.path().join(METADATA_DIR).join("00000000000000000001-0000000001.checkpoint"),
        &bytes,
    )
    .unwrap();
    let error = store.read_snapshot().unwrap_err().to_string();
    assert!(error.contains("00000000000000000001-0000000001.checkpoint is corrupt: its checksum"));
}

#[test]
fn removes_temporary_file_of_interrupted_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    drop(SledStore::open(dir.path()).unwrap());
    let leftover =
        dir.path().join(METADATA_DIR).join("00000000000000000001-0000000001.checkpoint.tmp");
    fs::write(&leftover, b"half").unwrap();
    let store = SledStore::open(dir.path()).unwrap();
    assert!(!leftover.exists());
    assert_eq!(store.read_snapshot().unwrap(), None);
}

#[test]
fn reserve_is_released_on_full_disk_and_recreated() {
    let dir = tempfile::tempdir().unwrap();
    drop(SledStore::open(dir.path()).unwrap());
    let metadata = dir.path().join(METADATA_DIR);
    let reserve = metadata.join(RESERVE_NAME);
    let size = || fs::metadata(&reserve).map(|file| file.len()).ok();
    assert_eq!(size(), Some(4 * 1024 * 1024));
    let _small = Loan::take(&metadata, 0);
    assert_eq!(size(), Some(4 * 1024 * 1024), "there is enough free space");
    let larger_than_the_disk = Loan::take(&metadata, 1 << 60);
    assert_eq!(size(), Some(0));
    drop(larger_than_the_disk);
    assert_eq!(size(), Some(4 * 1024 * 1024));
}
