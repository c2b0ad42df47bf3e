//! Tests that acknowledged changes survive shutdowns and kills.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use protocol_codec::{BrokerId, Uuid};

use crate::command::{AnyCommand, AnyOutcome, CreateTopics};
use crate::config::ControllerConfig;
use crate::handle::ControllerHandle;
use crate::image::MetadataImage;
use crate::image::voters::Voter;
use crate::raft::inspect::read_image;
use crate::raft::mem_store::MemStore;
use crate::raft::node::RaftNodeError;
use crate::raft::sled_store::{METADATA_DIR, SledStore};
use crate::raft::store::RaftStore;
use crate::testing::{block_on, new_topic, register_and_unfence, start_without_peers};

fn start(store: impl RaftStore + 'static, snapshot_bytes: u64) -> ControllerHandle {
    let config =
        ControllerConfig { snapshot_bytes, ..ControllerConfig::sole_voter(BrokerId(1), "c") };
    let listener = Box::new(|_: &_, _: &_| {});
    let handle = start_without_peers(config, Box::new(store), listener).unwrap();
    block_on(handle.ready()).unwrap();
    handle
}

fn create(handle: &ControllerHandle, name: &str, partitions: i32) {
    let command = AnyCommand::CreateTopics(CreateTopics {
        topics: vec![new_topic(name, partitions, 1)],
        ..CreateTopics::default()
    });
    let AnyOutcome::CreateTopics(results) = block_on(handle.submit_any(command)).unwrap() else {
        panic!("expected a CreateTopics outcome")
    };
    assert!(results[0].result.is_ok(), "{results:?}");
}

/// The modification time and contents of every path in a directory. Directories have no contents.
type DirState = BTreeMap<PathBuf, (SystemTime, Option<Vec<u8>>)>;

fn read_all(dir: &Path) -> io::Result<DirState> {
    let mut all = DirState::new();
    let mut paths = vec![dir.to_owned()];
    while let Some(path) = paths.pop() {
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            for item in std::fs::read_dir(&path)? {
                paths.push(item?.path());
            }
        }
        let bytes = metadata.is_file().then(|| std::fs::read(&path)).transpose()?;
        all.insert(path, (metadata.modified()?, bytes));
    }
    Ok(all)
}

/// Returns a consistent view of a directory. A running node writes and removes snapshots in the background, so a single
/// walk may be inconsistent. This repeats until two walks agree.
fn state_of(dir: &Path) -> DirState {
    let agreed = (0..1000).find_map(|_| match (read_all(dir), read_all(dir)) {
        (Ok(first), Ok(second)) => (first == second).then_some(first),
        (Err(error), _) | (_, Err(error)) => {
            assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");
            None
        }
    });
    agreed.expect("the directory stops changing")
}

/// Copies the files of a running node, which simulates a kill.
fn copy(from: &Path) -> tempfile::TempDir {
    let to = tempfile::tempdir().unwrap();
    for (path, (_, bytes)) in state_of(from) {
        let target = to.path().join(path.strip_prefix(from).unwrap());
        match bytes {
            None => std::fs::create_dir_all(target).unwrap(),
            Some(_) if path.ends_with("reserve") => {}
            Some(bytes) => std::fs::write(target, bytes).unwrap(),
        }
    }
    to
}

#[test]
fn acknowledged_changes_survive_a_kill() {
    let mut dir = tempfile::tempdir().unwrap();
    let mut expected = Vec::new();
    for run in 0..5 {
        let handle = start(SledStore::open(dir.path()).unwrap(), u64::MAX);
        let image = handle.image();
        let found: Vec<String> = image.topics.iter().map(|topic| topic.name.to_string()).collect();
        assert_eq!(found, expected, "run {run}");
        block_on(register_and_unfence(&handle, 1));
        for topic in 0..4 {
            let name = format!("t-{run}-{topic}");
            create(&handle, &name, 400);
            expected.push(name);
        }
        let before = handle.image();
        dir = copy(dir.path());
        let restarted = start(SledStore::open(dir.path()).unwrap(), u64::MAX);
        assert_eq!(restarted.image().topics, before.topics);
        assert_eq!(restarted.image().brokers, before.brokers);
        block_on(restarted.shutdown());
    }
}

/// With a tiny threshold, every command triggers a snapshot and log compaction. A restart must find everything, whether
/// the shutdown came before or after the compaction.
#[test]
fn snapshots_replace_the_log() {
    let dir = tempfile::tempdir().unwrap();
    for run in 0..3 {
        let handle = start(SledStore::open(dir.path()).unwrap(), 1);
        block_on(register_and_unfence(&handle, 1));
        for topic in 0..30 {
            create(&handle, &format!("t-{run}-{topic}"), 20);
        }
        assert_eq!(handle.image().topics.len(), (run + 1) * 30);
        block_on(handle.shutdown());
    }
    let store = SledStore::open(dir.path()).unwrap();
    let (snapshot, _) = store.read_snapshot().unwrap().unwrap();
    assert!(store.truncated().index > 0 && store.truncated() <= snapshot);
    assert!(store.last().index - store.truncated().index < 90, "the log was compacted");
}

/// Listeners treat the first image as the state from before startup.
#[test]
fn first_published_image_is_complete() {
    let store = MemStore::new();
    let handle = start(store.clone(), u64::MAX);
    block_on(register_and_unfence(&handle, 1));
    (0..20).for_each(|topic| create(&handle, &format!("t-{topic}"), 20));
    let image = handle.image();
    (20..30).for_each(|topic| create(&handle, &format!("t-{topic}"), 20));
    block_on(handle.shutdown());
    let bytes = crate::raft::snapshot::encode(&image);
    store.snapshot_writer().write(image.last_applied, &bytes).unwrap();
    let (snapshot, _) = store.read_snapshot().unwrap().unwrap();
    assert!(snapshot < store.last(), "the log has entries after the snapshot");

    let (sender, published) = std::sync::mpsc::channel();
    let listener = Box::new(move |_: &_, image: &Arc<MetadataImage>| {
        sender.send(image.topics.len()).unwrap();
    });
    let config = ControllerConfig::sole_voter(BrokerId(1), "c");
    let _handle = start_without_peers(config, Box::new(store), listener).unwrap();
    assert_eq!(published.recv(), Ok(30));
}

/// The commit index is not written with every commit, so a snapshot can be ahead of it.
#[test]
fn a_snapshot_may_be_ahead_of_the_written_commit_index() {
    let store = MemStore::new();
    let handle = start(store.clone(), u64::MAX);
    block_on(register_and_unfence(&handle, 1));
    create(&handle, "t", 3);
    let image = handle.image();
    block_on(handle.shutdown());
    let bytes = crate::raft::snapshot::encode(&image);
    store.snapshot_writer().write(image.last_applied, &bytes).unwrap();
    assert!(store.hard_state().commit < image.last_applied.index);
    assert_eq!(start(store, u64::MAX).image().topics, image.topics);
}

#[test]
fn corrupt_store_fails_startup_with_advice() {
    let dir = tempfile::tempdir().unwrap();
    let handle = start(SledStore::open(dir.path()).unwrap(), 1);
    block_on(register_and_unfence(&handle, 1));
    for topic in 0..20 {
        create(&handle, &format!("t-{topic}"), 20);
    }
    block_on(handle.shutdown());
    let metadata = dir.path().join(METADATA_DIR);
    let is_snapshot = |path: &PathBuf| path.extension().is_some_and(|e| e == "checkpoint");
    let files = std::fs::read_dir(&metadata).unwrap().map(|file| file.unwrap().path());
    let mut snapshots: Vec<_> = files.filter(is_snapshot).collect();
    snapshots.sort();
    let newest = snapshots.pop().unwrap();
    let mut bytes = std::fs::read(&newest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&newest, bytes).unwrap();

    std::fs::remove_file(metadata.join("copy")).unwrap();
    let error = RaftNodeError::from(SledStore::open(dir.path()).unwrap_err()).with_remedy();
    let start = format!("the metadata in {} is corrupt: its checksum is", newest.display());
    assert!(error.starts_with(&start), "{error}");
    let remedy =
        "If it cannot and it is the only controller, stop the broker-only nodes and restore";
    assert!(error.contains(remedy), "{error}");
}

/// Covers a killed node with and without snapshots. Errors must name the original path, not the copy.
#[test]
fn inspection_does_not_modify_the_store() {
    for snapshot_bytes in [1, u64::MAX] {
        let dir = tempfile::tempdir().unwrap();
        let handle = start(SledStore::open(dir.path()).unwrap(), snapshot_bytes);
        block_on(register_and_unfence(&handle, 1));
        for topic in 0..10 {
            create(&handle, &format!("t-{topic}"), 20);
        }
        let killed = copy(dir.path());
        let before = state_of(killed.path());
        assert_eq!(read_image(killed.path()).unwrap(), *handle.image());
        assert!(state_of(killed.path()) == before, "nothing was changed");
        block_on(handle.shutdown());

        let durable = killed.path().join(METADATA_DIR).join("durable");
        let mut mark = 1000_u64.to_le_bytes().to_vec();
        mark.push(0);
        let crc = crc32c::crc32c(&mark);
        mark.extend(crc.to_le_bytes());
        std::fs::write(durable, mark).unwrap();
        let message = read_image(killed.path()).unwrap_err().to_string();
        let name = killed.path().join(METADATA_DIR).display().to_string();
        assert!(message.starts_with(&format!("the metadata in {name} is corrupt: ")), "{message}");
    }
}

#[test]
fn oversized_store_is_not_copied() {
    let dir = tempfile::tempdir().unwrap();
    let raft = dir.path().join(METADATA_DIR).join("raft");
    std::fs::create_dir_all(&raft).unwrap();
    let db = std::fs::File::create(raft.join("db")).unwrap();
    db.set_len(1 << 30).unwrap();
    let message = read_image(dir.path()).unwrap_err().to_string();
    assert!(message.contains("raft/db has 1073741824 bytes"), "{message}");
}

#[test]
fn a_sole_voter_keeps_its_metadata_with_a_new_directory_id_or_more_configured_voters() {
    let dir = tempfile::tempdir().unwrap();
    let first = start(SledStore::open(dir.path()).unwrap(), 1 << 20);
    block_on(register_and_unfence(&first, 1));
    create(&first, "orders", 2);
    block_on(first.shutdown());
    drop(first);
    let local = Voter { node_id: BrokerId(1), directory_id: Uuid::ONE };
    let alone = ControllerConfig::sole_voter(BrokerId(1), "c");
    let with_id = ControllerConfig { local, voters: vec![local], ..alone };
    let growing = ControllerConfig {
        voters: vec![],
        configured_voters: [1, 2, 3].map(BrokerId).to_vec(),
        ..with_id.clone()
    };
    for config in [with_id.clone(), growing, with_id] {
        let store = Box::new(SledStore::open(dir.path()).unwrap());
        let handle = start_without_peers(config, store, Box::new(|_, _| {})).unwrap();
        let image = block_on(handle.ready()).unwrap();
        assert_eq!(image.voters.voters, [local]);
        assert_eq!(image.topics.by_name("orders").unwrap().partition_count(), 2);
        block_on(handle.shutdown());
    }
}
