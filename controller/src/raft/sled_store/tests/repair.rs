//! Tests the repair of one copy from the other.

use std::time::{Duration, Instant, SystemTime};

use protocol_codec::BrokerId;

use super::*;
use crate::config::ControllerConfig;
use crate::testing::{block_on, start_without_peers};

const SNAPSHOT: &str = "00000000000000000004-0000000001.checkpoint";

/// The files of a store at two times. The last write changes only the vote.
struct History {
    old: Files,
    new: Files,
    entries: Vec<Entry>,
}

impl History {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut store = SledStore::open(dir.path()).unwrap();
        let mut entries: Vec<Entry> = (1..=7).map(|index| entry(index, 1, 3000)).collect();
        store.append(&entries, Some(&vote(1))).unwrap();
        let (at, bytes) = image_at(4, 1);
        store.snapshot_writer().write(at, &bytes).unwrap();
        store.compact(at, 0).unwrap();
        // The second startup writes sled's own snapshot.
        drop(store);
        let mut store = SledStore::open(dir.path()).unwrap();
        entries.splice(5.., [entry(6, 2, 100_000)]);
        store.append(&entries[5..], None).unwrap();
        let old = files_of(dir.path());
        store.append(&[], Some(&vote(3))).unwrap();
        Self { old, new: files_of(dir.path()), entries: entries.split_off(4) }
    }

    /// Returns the damaged versions of a file. `None` stands for its deletion.
    fn damages(&self, name: &Path) -> Vec<Option<Vec<u8>>> {
        let bytes = &self.new[name];
        let flip = |at: usize| {
            let mut flipped = bytes.clone();
            flipped[at] ^= 2;
            Some(flipped)
        };
        let half = Some(bytes[..bytes.len() / 2].to_vec());
        vec![
            flip(0),
            flip(bytes.len() / 2),
            half,
            Some(Vec::new()),
            None,
            self.old.get(name).cloned(),
        ]
    }

    fn unpack(&self, changes: &[(&Path, &Option<Vec<u8>>)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let mut files = self.new.clone();
        for (name, bytes) in changes {
            files.remove(*name);
            files.extend((*bytes).clone().map(|bytes| (name.to_path_buf(), bytes)));
        }
        write_mixture(dir.path(), &files, &files, &mut |_| 1);
        dir
    }

    fn check(&self, store: &SledStore) {
        assert_eq!(store.hard_state(), vote(3));
        assert_eq!(all_entries(store), self.entries);
        assert_eq!(store.read_snapshot().unwrap(), Some(image_at(4, 1)));
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(METADATA_DIR).join(name)
}

#[test]
fn any_damage_to_one_file_is_repaired() {
    let history = History::new();
    for name in history.new.keys() {
        for (number, damage) in history.damages(name).iter().enumerate() {
            println!("{}, damage {number}", name.display());
            let dir = history.unpack(&[(name, damage)]);
            let store = SledStore::open(dir.path()).unwrap();
            history.check(&store);
            if damage.as_ref() != history.new.get(name)
                && [path("copy"), path(SNAPSHOT)].contains(name)
            {
                assert!(store.repaired_damage().is_some());
            }
            drop(store);
            // Both copies are complete again.
            let copy = copy::CopyContents::read(&dir.path().join(METADATA_DIR)).unwrap();
            assert_eq!((&copy.hard_state, &copy.entries), (&vote(3), &history.entries));
            let store = SledStore::open(dir.path()).unwrap();
            history.check(&store);
            assert_eq!(store.repaired_damage(), None);
        }
    }
}

#[test]
fn damage_to_both_copies_is_an_error_and_sets_nothing_aside() {
    let history = History::new();
    let db = path("raft/db");
    let copy = path("copy");
    for of_db in [None, history.old.get(&db).cloned()] {
        for of_copy in history.damages(&copy) {
            let dir = history.unpack(&[(&db, &of_db), (&copy, &of_copy)]);
            let error = SledStore::open(dir.path()).unwrap_err();
            assert!(error.is_corruption(), "{error}");
            assert!(!dir.path().join(path("damaged")).exists());
        }
    }
}

#[test]
fn a_store_that_was_set_aside_opens_empty_and_restored() {
    let dir = History::new().unpack(&[(&path("raft/db"), &None), (&path("copy"), &None)]);
    SledStore::set_aside(dir.path()).unwrap();
    let store = SledStore::open(dir.path()).unwrap();
    assert_eq!((store.last().index, store.read_snapshot().unwrap()), (0, None));
    assert_eq!(store.origin(), StoreOrigin::Restored);
    assert!(dir.path().join(path("damaged")).join(SNAPSHOT).exists());
}

#[test]
fn damaged_files_are_kept_for_a_week() {
    let dir = History::new().unpack(&[(&path(SNAPSHOT), &Some(b"damage".to_vec()))]);
    let folder = dir.path().join(path("damaged"));
    drop(SledStore::open(dir.path()).unwrap());
    for (days, expected) in [(6, Some(b"damage".to_vec())), (8, None)] {
        let repaired_at = SystemTime::now() - Duration::from_secs(days * 24 * 60 * 60);
        File::open(&folder).unwrap().set_modified(repaired_at).unwrap();
        drop(SledStore::open(dir.path()).unwrap());
        assert_eq!(fs::read(folder.join(SNAPSHOT)).ok(), expected);
    }
}

#[test]
fn the_next_write_replaces_a_second_copy_that_a_full_disk_has_left_outdated() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.append(&[entry(1, 1, 3000)], Some(&vote(1))).unwrap();
    store.copy = CopyWriter::outdated(&store.path);
    for index in [2, 3] {
        store.append(&[entry(index, 1, 3000)], None).unwrap();
        let second = copy::CopyContents::read(&store.path).unwrap();
        assert_eq!((second.sequence, second.last()), (store.sequence, store.last()));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /dev/full")]
fn an_idle_controller_replaces_an_outdated_second_copy_when_space_returns() {
    let dir = tempfile::tempdir().unwrap();
    let start = |store: SledStore| {
        let config = ControllerConfig::sole_voter(BrokerId(1), "c");
        let handle = start_without_peers(config, Box::new(store), Box::new(|_: &_, _: &_| {}));
        let handle = handle.unwrap();
        block_on(handle.ready()).unwrap();
        handle
    };
    block_on(start(SledStore::open(dir.path()).unwrap()).shutdown());
    let mut store = SledStore::open(dir.path()).unwrap();
    assert!(!store.has_postponed_writes());
    let path = store.path.clone();
    store.copy = CopyWriter::outdated(&path);
    // These make the replacement at startup fail, and then the test for free space.
    std::os::unix::fs::symlink("/dev/full", path.join("copy.tmp")).unwrap();
    fs::create_dir(path.join(reserve::PROBE)).unwrap();

    let handle = start(store);
    let is_current =
        || copy::CopyContents::read(&path).unwrap().last() == handle.image().last_applied;
    assert!(!is_current());
    fs::remove_dir(path.join(reserve::PROBE)).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_current() {
        assert!(Instant::now() < deadline, "the second copy is still outdated");
        std::thread::sleep(Duration::from_millis(10));
    }
    block_on(handle.shutdown());
}
