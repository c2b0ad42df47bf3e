//! Runs Kafka's log cleaner (`tests/java/Clean.java`) and ours without a broker, on given directories and with a given
//! clock.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use protocol_codec::{BrokerId, LeaderEpoch};
use storage::fs::RealFs;
use storage::{
    CleanerClock, CommitLimit, DataDirs, DataDirsConfig, Log, LogConfig, LogManager,
    LogManagerConfig,
};

use crate::environment::{kafka_libs, workspace};

/// A cleaner clock that is fixed at a time in ms.
#[derive(Clone, Copy, Debug)]
pub struct FixedClock(pub i64);

impl CleanerClock for FixedClock {
    fn wall_ms(&self) -> i64 {
        self.0
    }
    fn monotonic_ms(&self) -> i64 {
        0
    }
}

/// Opens the logs in a directory with `config` as the default, and without cleaner threads.
///
/// # Panics
/// If they cannot be opened.
#[must_use]
pub fn open_logs(dir: &Path, config: LogConfig, now_ms: i64) -> Arc<LogManager> {
    let dirs = DataDirsConfig {
        log_dirs: vec![dir.to_owned()],
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    };
    let dirs = DataDirs::open(&dirs, &RealFs).expect("a directory that can be opened");
    // Without a metadata directory, the second startup would reject the existing topics.
    std::fs::create_dir_all(dir.join("__cluster_metadata-1")).expect("a directory");
    let settings = LogManagerConfig { default_log_config: config, ..LogManagerConfig::default() };
    let opened = LogManager::open(settings, dirs, Arc::new(RealFs), now_ms, &|_| ());
    opened.expect("logs that can be opened").0
}

/// Makes a log the leader and only replica of its partition, as a broker does from the metadata.
pub fn lead_alone(log: &Arc<Log>, leader_epoch: i32) {
    log.become_leader(LeaderEpoch(leader_epoch));
    log.set_committed(CommitLimit::SoleReplica);
}

/// Returns the command that runs Kafka's cleaner. Its per-directory arguments are passed in `args`, or line by line on
/// standard input.
#[must_use]
pub fn kafka_cleaner(jvm: &[&str], args: &[String], settings: &[(&str, &str)]) -> Command {
    let mut command = Command::new("java");
    command.args(jvm).args(["-cp", &kafka_libs()]);
    command.arg(workspace().join("tests/java/Clean.java")).args(args).arg("--");
    command.args(settings.iter().map(|(name, value)| format!("{name}={value}")));
    command
}
