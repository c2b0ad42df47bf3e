//! A simulated machine with its disks, and the process that runs a log manager on it.

use std::path::Path;
use std::sync::Arc;

use protocol_codec::BrokerId;

use super::pauses;
use super::power::{Power, PoweredFs};
use crate::data_dirs::{DataDirs, DataDirsConfig};
use crate::fs::{FaultyFs, Fs, MemFs};
use crate::{CleanerClock, CleanerConfig, LogConfig, LogManager, LogManagerConfig, RecoveryReport};

/// Number of distinct record keys.
pub(super) const KEYS: usize = 7;
pub(super) const COMPACTION_LAG_MS: i64 = 100;
pub(super) const DELETE_RETENTION_MS: i64 = 1_500;

/// Inserts a file system between the fault injector and the disk, for mutation tests.
pub(super) type Layer<'a> = &'a dyn Fn(Arc<dyn Fs>) -> Arc<dyn Fs>;

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) mem: MemFs,
    pub(super) faulty: FaultyFs,
    pub(super) dirs: &'static [&'static str],
    pub(super) config: LogManagerConfig,
}

/// A running process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) manager: Arc<LogManager>,
    pub(super) power: Power,
}

impl Drop for Process {
    fn drop(&mut self) {
        self.manager.logs().iter().for_each(|log| log.context().sync_queue.abandon());
    }
}

impl Machine {
    /// Creates a machine with formatted log directories.
    pub(super) fn new(dirs: &'static [&'static str], layer: Layer<'_>) -> Self {
        let machine = Self::from_disk(MemFs::new(), dirs, layer);
        machine.data_dirs(&machine.mem).unwrap();
        machine.mem.create_dir_all(&Path::new(dirs[0]).join("__cluster_metadata-1")).unwrap();
        for dir in ["/"].iter().chain(dirs) {
            machine.mem.sync_dir(Path::new(dir)).unwrap();
        }
        machine
    }

    /// Creates a machine from an existing disk.
    pub(super) fn from_disk(mem: MemFs, dirs: &'static [&'static str], layer: Layer<'_>) -> Self {
        let faulty = FaultyFs::new(layer(Arc::new(mem.clone())));
        Self { mem, faulty, dirs, config: config() }
    }

    fn data_dirs(&self, fs: &dyn Fs) -> Result<DataDirs, String> {
        let config = DataDirsConfig {
            log_dirs: self.dirs.iter().map(Into::into).collect(),
            metadata_dir: None,
            node_id: BrokerId(1),
            cluster_id: None,
        };
        DataDirs::open(&config, fs).map_err(|error| error.to_string())
    }

    /// Starts a process.
    pub(super) fn start(
        &self,
        power: Power,
        now_ms: i64,
    ) -> Result<(Process, RecoveryReport), String> {
        let fs: Arc<dyn Fs> =
            Arc::new(PoweredFs::new(Arc::new(self.faulty.clone()), power.clone()));
        let data_dirs = self.data_dirs(&*fs)?;
        let opened = LogManager::open(self.config.clone(), data_dirs, fs, now_ms, &|_| {});
        let (manager, report) = opened.map_err(|error| error.to_string())?;
        let process = Process { manager, power };
        if self.is_compacted() {
            process.manager.start_cleaner(&cleaner_config, Arc::new(Clock(now_ms))).unwrap();
        }
        Ok((process, report))
    }

    /// Enables compaction, in addition to retention, for all logs from the next startup.
    pub(super) fn enable_compaction(&mut self) {
        self.config.default_log_config.cleanup_policy.compact = true;
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.config.default_log_config.cleanup_policy.compact
    }

    pub(super) fn log_config(&self) -> LogConfig {
        self.config.default_log_config.clone()
    }
}

/// A fixed clock for the cleaner. Each read is a pause point.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(pub(super) i64);

impl CleanerClock for Clock {
    fn wall_ms(&self) -> i64 {
        pauses::point();
        self.0
    }

    fn monotonic_ms(&self) -> i64 {
        pauses::point();
        self.0
    }
}

/// Starts no threads, and uses an offset map that is too small for all keys.
fn cleaner_config() -> CleanerConfig {
    CleanerConfig {
        enable: false,
        dedupe_buffer_size: 24 * KEYS as u64,
        io_buffer_load_factor: 0.8,
        io_buffer_size: 0,
        ..CleanerConfig::default()
    }
}

/// Uses small segments and no threads, so queued work runs only when a step requests it.
fn config() -> LogManagerConfig {
    LogManagerConfig {
        default_log_config: log_config(),
        sync_threads_per_data_dir: 0,
        journal_bytes_max: Some(256 << 10),
        recovery_threads_per_data_dir: 1,
        recovery_point_checkpoint_interval_ms: 5_000,
        log_start_checkpoint_interval_ms: 5_000,
        retention_check_interval_ms: 5_000,
        ..LogManagerConfig::default()
    }
}

fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        file_delete_delay_ms: 1_000,
        retention_ms: -1,
        min_cleanable_dirty_ratio: 0.0,
        min_compaction_lag_ms: COMPACTION_LAG_MS,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..LogConfig::default()
    }
}
