//! Log manager tests on the in-memory file system, with power failures and injected faults.

mod background;
mod checkpoints;
mod cleaners;
mod clock;
mod deleting;
mod dirs;
mod faults;
mod full_disk;
mod hung;
mod journal;
mod lost;
mod many;
mod moves;
mod panics;
mod pending;
mod postponed;
mod recreated;
mod restarts;
mod ticking;
mod truncating;
mod write_errors;

use std::path::Path;
use std::sync::mpsc;

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Offset};

use super::*;
use crate::append_rules::RequiredAcks;
use crate::data_dirs::{DataDirs, DataDirsConfig};
use crate::files::checkpoint::offsets::{OffsetEntry, Offsets};
use crate::fs::{FaultyFs, MemFs};

const EPOCH: i64 = 17;

impl LogManager {
    /// Returns whether a checkpoint file is being written.
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.log_dirs().any(|dir| dir.checkpoints().try_lock().is_none())
    }

    fn take_changed_logs(&self) -> Vec<Arc<Log>> {
        self.dirs.iter().flat_map(ManagedDir::take_changed_logs).collect()
    }

    /// Checkpoints the high watermarks as the tick does, but leaves the other work for the next tick.
    pub(crate) fn checkpoint_high_watermarks(&self) {
        self.take_changed_logs().iter().for_each(|log| log.set_changed(true));
        self.dirs.iter().for_each(ManagedDir::update_high_watermarks);
    }

    pub(crate) fn checkpoint_recovery_points(&self) {
        self.dirs.iter().for_each(|dir| _ = dir.write_recovery_points());
    }

    /// Runs the periodic pass of the writeback threads.
    fn checkpoint_logs(&self) {
        for dir in &self.dirs {
            dir.checkpoint_idle_logs(&dir.logs_to_checkpoint());
            dir.write_progress();
        }
    }
}

/// A simulated disk and the log directories configured on it.
struct Machine {
    mem: MemFs,
    faulty: FaultyFs,
    dirs: Vec<&'static str>,
    config: LogManagerConfig,
}

impl Machine {
    fn new(dirs: &[&'static str]) -> Self {
        let mem = MemFs::new();
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let machine =
            Self { mem, faulty, dirs: dirs.to_vec(), config: LogManagerConfig::default() };
        // An existing node has a metadata directory.
        drop(machine.data_dirs());
        machine.mem.create_dir_all(&Path::new(dirs[0]).join("__cluster_metadata-1")).unwrap();
        for dir in ["/"].iter().chain(dirs) {
            machine.mem.sync_dir(Path::new(dir)).unwrap();
        }
        machine
    }

    fn data_dirs(&self) -> DataDirs {
        let config = DataDirsConfig {
            log_dirs: self.dirs.iter().map(Into::into).collect(),
            metadata_dir: None,
            node_id: BrokerId(1),
            cluster_id: None,
        };
        DataDirs::open(&config, &self.faulty).unwrap()
    }

    fn try_start(&self) -> Result<(Arc<LogManager>, RecoveryReport), OpenError> {
        let fs = Arc::new(self.faulty.clone());
        LogManager::open(self.config.clone(), self.data_dirs(), fs, 0, &|_| {})
    }

    fn start(&self) -> (Arc<LogManager>, RecoveryReport) {
        self.try_start().unwrap()
    }

    /// Simulates a power failure.
    fn crash(&self, manager: Arc<LogManager>) {
        self.mem.crash();
        drop(manager);
    }

    fn names(&self, dir: &str) -> Vec<String> {
        self.mem.list(Path::new(dir)).unwrap().into_iter().map(|entry| entry.name).collect()
    }
}

fn partition(number: i32) -> TopicPartition {
    TopicPartition::new("orders", number)
}

fn topic_id(number: u8) -> Uuid {
    Uuid::from_bytes([number; 16])
}

/// Returns the contents of a checkpoint file without topic IDs, given partition numbers and their offsets.
fn checkpoint_of(offsets: &[(i32, i64)]) -> Offsets {
    let entry = |offset| OffsetEntry::new(Offset(offset), None);
    offsets.iter().map(|&(number, offset)| (partition(number), entry(offset))).collect()
}

fn create(manager: &Arc<LogManager>, number: i32) -> Arc<Log> {
    manager
        .get_or_create(&partition(number), topic_id(1), LogConfig::default(), Placement::Any)
        .unwrap()
        .lead_alone(0)
}

fn batch(records: usize) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for at in 0..records {
        builder.append(at as i64, None, Some(b"value"), &[]).unwrap();
    }
    ValidatedBatch::internal(&builder.build().unwrap()).unwrap()
}

fn append(log: &Arc<Log>, records: usize) {
    log.lead_alone(0)
        .append_as_leader(&batch(records), LeaderEpoch(0), RequiredAcks::Leader, 0)
        .unwrap();
}

/// Appends records and waits until they are durable.
fn append_durably(log: &Arc<Log>, records: usize) {
    let appended = log
        .lead_alone(0)
        .append_as_leader(&batch(records), LeaderEpoch(0), RequiredAcks::All, 0)
        .unwrap();
    let (done, durable) = mpsc::channel();
    let end = appended.last_offset + 1;
    log.when_committed(
        end,
        LeaderEpoch(0),
        Box::new(move |result| done.send(result.is_ok()).unwrap()),
    );
    assert!(durable.recv().unwrap());
    // The recovery point advances after the acknowledgement, so wait for that too.
    log.flush().unwrap();
}
