//! An in-memory Raft store that has the delays and the faults of a disk. The real store has its own crash tests.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use controller::LogPosition;
use controller::raft::mem_store::MemStore;
use controller::raft::store::{Entry, RaftStore, SnapshotWriter, StoreError, StoreOrigin};
use raft::eraftpb::HardState;
use storage::data_dirs::METADATA_FOLDER;
use storage::fs::Fs;
use tokio::sync::watch;

use super::Disk;
use crate::kernel::{self, MachineId};

/// With less free space, the store accepts only the commands that may use its reserve.
const FREE_BYTES_MIN: u64 = 8 << 20;

/// The newest entry that any node has stored. It may not be committed yet.
pub(crate) static NEWEST_ENTRY: LazyLock<watch::Sender<Entry>> =
    LazyLock::new(watch::Sender::default);

/// The entry that was stored most recently, and its node. Unlike [`NEWEST_ENTRY`], it covers several clusters.
pub(crate) static STORED_ENTRY: LazyLock<watch::Sender<(MachineId, Entry)>> =
    LazyLock::new(watch::Sender::default);

#[derive(Clone, Debug)]
pub(super) struct DiskStore {
    inner: MemStore,
    disk: Arc<Disk>,
}

impl DiskStore {
    pub(super) fn open(inner: MemStore, disk: Arc<Disk>, dir: &Path) -> Result<Self, StoreError> {
        let files = disk.files();
        let store = Self { inner, disk };
        // Startup looks for this folder to find out whether the node has metadata.
        store.persist(|_| {
            let created = files.create_dir_all(&dir.join(METADATA_FOLDER));
            created.and_then(|()| files.sync_dir(dir)).expect("the files are in memory");
            Ok(())
        })?;
        Ok(store)
    }

    fn persist(
        &self,
        change: impl FnOnce(&mut MemStore) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let failed =
            |source| StoreError::Io { action: "write", path: self.disk.path.clone(), source };
        self.disk.fsync(|| change(&mut self.inner.clone())).map_err(failed)?
    }
}

impl RaftStore for DiskStore {
    fn hard_state(&self) -> HardState {
        self.inner.hard_state()
    }

    fn truncated(&self) -> LogPosition {
        self.inner.truncated()
    }

    fn last(&self) -> LogPosition {
        self.inner.last()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.inner.term(index)
    }

    fn entries(&self, low: u64, high: u64, bytes_max: u64) -> Result<Vec<Entry>, StoreError> {
        self.inner.entries(low, high, bytes_max)
    }

    fn append(&mut self, entries: &[Entry], state: Option<&HardState>) -> Result<(), StoreError> {
        self.persist(|store| store.append(entries, state))?;
        if let Some(last) = entries.last() {
            STORED_ENTRY.send_replace((kernel::current_machine(), last.clone()));
        }
        let rank = |entry: &Entry| (entry.term, entry.index);
        let newest = rank(&NEWEST_ENTRY.borrow());
        if let Some(last) = entries.last().filter(|last| rank(last) > newest) {
            NEWEST_ENTRY.send_replace(last.clone());
        }
        Ok(())
    }

    fn read_snapshot(&self) -> Result<Option<(LogPosition, Vec<u8>)>, StoreError> {
        self.inner.read_snapshot()
    }

    fn snapshot_writer(&self) -> Arc<dyn SnapshotWriter> {
        Arc::new(self.clone())
    }

    fn compact(&mut self, snapshot: LogPosition, keep: u64) -> Result<(), StoreError> {
        // A run writes so few entries that no follower would otherwise need a snapshot.
        self.inner.compact(snapshot, keep.min(5))
    }

    fn install_snapshot(&mut self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError> {
        self.persist(|store| store.install_snapshot(at, bytes))
    }

    fn origin(&self) -> StoreOrigin {
        self.inner.origin()
    }

    fn set_origin(&mut self, origin: StoreOrigin) -> Result<(), StoreError> {
        self.persist(|store| store.set_origin(origin))
    }

    fn has_space(&mut self, _bytes: usize, may_use_reserve: bool) -> bool {
        may_use_reserve || self.disk.free_bytes() >= FREE_BYTES_MIN
    }
}

impl SnapshotWriter for DiskStore {
    fn write(&self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError> {
        self.persist(|store| {
            // The real store has a file per snapshot, so a slow write cannot replace one from the leader.
            let is_outdated =
                store.read_snapshot()?.is_some_and(|(newest, _)| newest.index > at.index);
            if is_outdated { Ok(()) } else { store.write(at, bytes) }
        })
    }
}
