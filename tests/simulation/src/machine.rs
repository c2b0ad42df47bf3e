//! The storage of one node, which outlives its process.

mod disk;
mod raft_store;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_bucket::testing::{Fault, FaultyBackend, Operation, Request};
use broker_bucket::{Bucket, BucketError};
use broker_config::bucket::BucketConfig;
use broker_server::run::Host;
use controller::encoding::decode_voters_entry;
use controller::raft::mem_store::MemStore;
use controller::raft::store::{RaftStore, StoreError, StoreOrigin};
use parking_lot::Mutex;
use protocol_codec::Uuid;
use storage::fs::{Fs, MemFs, OpenMode, PowerFailure, read_file, write_whole};

use self::disk::Disks;
pub(crate) use self::disk::{Disk, DiskFaults};
use self::raft_store::DiskStore;
pub(crate) use self::raft_store::{NEWEST_ENTRY, STORED_ENTRY};
use crate::kernel;

#[derive(Debug)]
pub(crate) struct Machine {
    /// One for each log directory. The first also holds the metadata.
    pub(crate) disks: Vec<Arc<Disk>>,
    pub(crate) bucket_faults: Arc<Mutex<BucketFaults>>,
    bucket: Arc<FaultyBackend>,
    metadata: Mutex<MemStore>,
    /// Both copies of the Raft store are damaged, so it does not open until the node sets it aside.
    is_metadata_corrupt: Mutex<bool>,
    /// The real markers depend on the boot ID and on inodes, so this is a model.
    running_markers: Mutex<BTreeMap<PathBuf, i64>>,
}

/// The times until which the object store misbehaves for one node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BucketFaults {
    pub(crate) slow_until: Duration,
    pub(crate) failing_until: Duration,
    pub(crate) full_until: Duration,
}

/// A snapshot of all disks of a machine.
pub(crate) struct Backup {
    files: Vec<MemFs>,
    metadata: MemStore,
}

impl Machine {
    pub(crate) fn new(disks: usize, fsync_time: Duration, bucket: Arc<FaultyBackend>) -> Self {
        Self {
            disks: (0..disks).map(|index| Arc::new(Disk::new(index, fsync_time))).collect(),
            bucket_faults: Arc::default(),
            bucket,
            metadata: Mutex::default(),
            is_metadata_corrupt: Mutex::default(),
            running_markers: Mutex::default(),
        }
    }

    /// Writes a config file, without faults or delays.
    pub(crate) fn install(&self, path: &Path, text: &str) -> io::Result<()> {
        let files = self.disks[0].files();
        files.create_dir_all(path.parent().expect("the path is absolute"))?;
        write_whole(&*files.open(path, OpenMode::Create)?, text.as_bytes())
    }

    /// Invalidates the running markers, as the restart of a container does.
    pub(crate) fn remount(&self) {
        self.running_markers.lock().clear();
    }

    /// Loses a random part of the writes that were not fsynced.
    pub(crate) fn lose_page_cache(&self) {
        self.remount();
        for disk in &self.disks {
            let (kind, seed) = kernel::random(|rng| (rng.choice(PowerFailure::ALL), rng.u64(..)));
            disk.files().cut_power(kind.expect("there are models"), seed);
        }
    }

    /// Ends the errors of a failing disk. The page cache may keep bytes that have not reached the disk.
    pub(crate) fn end_disk_errors(&self) {
        // A real node detects the write errors when it checks these.
        self.running_markers.lock().clear();
        for disk in &self.disks {
            disk.faults.lock().error_probability = 0.0;
            disk.files().discard_write_errors();
            if kernel::random(|rng| rng.u8(..4)) == 0 {
                disk.files().evict_clean_pages();
            }
        }
    }

    pub(crate) fn replace_disk(&self, index: usize) {
        self.disks[index].replace(MemFs::new());
        self.disks[index].faults.lock().full_until = Duration::ZERO;
        if index == 0 {
            *self.metadata.lock() = MemStore::new();
            *self.is_metadata_corrupt.lock() = false;
        }
    }

    /// Makes the Raft store unreadable, if the machine has one.
    pub(crate) fn corrupt_metadata(&self) {
        let mut metadata = self.metadata.lock();
        if metadata.last().index > 0 {
            *metadata = MemStore::new();
            *self.is_metadata_corrupt.lock() = true;
        }
    }

    /// Returns whether the machine can vote as `directory_id`, and has the metadata log up to `end_offset`.
    pub(crate) fn is_voter(&self, directory_id: Uuid, end_offset: i64) -> bool {
        let disk = &self.disks[0];
        let metadata = self.metadata.lock();
        let properties = read_file(&disk.files(), &disk.path.join("meta.properties"), u64::MAX);
        String::from_utf8_lossy(&properties.unwrap_or_default()).contains(&directory_id.to_string())
            && metadata.origin() != StoreOrigin::Restored
            && metadata.last().index as i64 + 1 >= end_offset
    }

    /// Returns whether the last change of the voters in the machine's log is incomplete. Until then, an election also
    /// needs a majority of the previous voters, which DescribeQuorum does not list.
    pub(crate) fn is_changing_voters(&self) -> bool {
        let log = self.metadata.lock();
        let entries = log.entries(log.truncated().index + 1, log.last().index + 1, u64::MAX);
        let entries = entries.expect("the log is in memory");
        let last = entries
            .iter()
            .rev()
            .find_map(|entry| Some((entry.index, decode_voters_entry(&entry.context).ok()?)));
        last.is_some_and(|(index, set)| index > log.hard_state().commit || !set.outgoing.is_empty())
    }

    /// Returns the metadata log, for access without faults or delays.
    pub(crate) fn metadata_store(&self) -> MemStore {
        self.metadata.lock().clone()
    }

    pub(crate) fn backup(&self) -> Backup {
        let files = self.disks.iter().map(|disk| disk.files().copy()).collect();
        Backup { files, metadata: self.metadata.lock().backup() }
    }

    /// Undoes all writes since a backup, except for those to the metadata log.
    pub(crate) fn restore_logs(&self, backup: Backup) {
        self.disks.iter().zip(backup.files).for_each(|(disk, files)| disk.replace(files));
    }

    /// Copies the files of a backup to the disks. The real Raft store detects that it is a copy.
    pub(crate) fn restore(&self, Backup { files, mut metadata }: Backup) {
        self.disks.iter().zip(files).for_each(|(disk, files)| disk.replace(files));
        metadata.set_origin(StoreOrigin::Restored).expect("the store is in memory");
        *self.metadata.lock() = metadata;
        *self.is_metadata_corrupt.lock() = false;
    }
}

impl BucketFaults {
    fn select(self, request: &Request) -> Fault {
        let now = kernel::now();
        let fraction = kernel::random(|rng| rng.f64());
        let long = Duration::from_secs(8).mul_f64(fraction);
        if now < self.full_until && request.operation == Operation::Put {
            Fault::Fail
        } else if now < self.failing_until {
            let faults = [
                Fault::None,
                Fault::Fail,
                Fault::Hang,
                Fault::LoseResponse,
                Fault::ApplyLate(long),
            ];
            faults[kernel::random(|rng| rng.usize(..faults.len()))]
        } else {
            Fault::Slow(if now < self.slow_until { long / 2 } else { long / 200 })
        }
    }
}

impl Host for Machine {
    fn fs(&self) -> Arc<dyn Fs> {
        Arc::new(Disks(self.disks.clone()))
    }

    fn open_raft_store(&self, metadata_dir: &Path) -> Result<Box<dyn RaftStore>, StoreError> {
        if *self.is_metadata_corrupt.lock() {
            let reason = "both copies have a flipped bit".to_owned();
            return Err(StoreError::Corrupt { path: metadata_dir.to_owned(), reason });
        }
        let store = self.metadata.lock().clone();
        Ok(Box::new(DiskStore::open(store, self.disks[0].clone(), metadata_dir)?))
    }

    fn set_raft_store_aside(&self, _metadata_dir: &Path) -> Result<(), StoreError> {
        *self.is_metadata_corrupt.lock() = false;
        self.metadata.lock().set_origin(StoreOrigin::Restored)
    }

    fn open_bucket(&self, config: &BucketConfig) -> Result<Bucket, BucketError> {
        let faults = self.bucket_faults.clone();
        let bucket = self.bucket.client(move |request| faults.lock().select(request));
        Ok(bucket.with_timeout(config.timeout))
    }

    fn write_running_marker(&self, dir: &Path, broker_epoch: i64) -> io::Result<()> {
        self.running_markers.lock().insert(dir.to_owned(), broker_epoch);
        Ok(())
    }

    fn take_running_markers(&self, dirs: &[PathBuf]) -> Option<i64> {
        let markers = std::mem::take(&mut *self.running_markers.lock());
        markers.values().next().copied().filter(|_| markers.len() == dirs.len())
    }

    fn remove_running_marker(&self, dir: &Path) -> io::Result<()> {
        self.running_markers.lock().remove(dir);
        Ok(())
    }
}
