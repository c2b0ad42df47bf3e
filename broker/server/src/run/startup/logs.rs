//! Locks, formats and recovers the log directories of a starting node.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_config::{BrokerConfig, KAFKA_LOG_DIR};
use broker_import::ImportError;
use node_common::clock::Clock;
use node_common::systemd;
use storage::data_dirs::format_version::FORMAT_FILES;
use storage::files::meta_properties::MetaProperties;
use storage::fs::Fs;
use storage::log_manager::{OpenError, RecoveryProgress};
use storage::{
    DataDirs, DataDirsError, LockedDirs, LogManager, MetadataLocation, RecoveryReport,
    TopicPartition,
};

use super::super::{Host, settings, space_wait};
use super::quorum::StartupQuorum;
use super::{StartError, second_cluster};
use broker_data_plane::broker::Broker;

/// The interval between progress messages during log recovery.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn lock_dirs(config: &BrokerConfig, fs: &dyn Fs) -> Result<LockedDirs, StartError> {
    check_former_default(config, fs)?;
    second_cluster::check(config, fs)?;
    let home = metadata_home(config, fs).map_err(import_error)?;
    LockedDirs::lock(&settings::data_dirs(config), home, fs).map_err(|error| match &error {
        DataDirsError::Unusable { source, .. }
            if source.kind() == ErrorKind::ReadOnlyFilesystem && systemd::is_supervised() =>
        {
            StartError::Sandboxed(error)
        }
        _ => error.into(),
    })
}

/// Fails if the default log directory would leave a node's data behind in [`KAFKA_LOG_DIR`]. Data in the new place is no
/// evidence of a move, because a node without a config file writes there too. Only the same directory ID is.
///
/// # Errors
/// The node must not start.
pub fn check_former_default(config: &BrokerConfig, fs: &dyn Fs) -> Result<(), StartError> {
    let Some(dir) = config.layers().implicit_log_dir() else { return Ok(()) };
    let former = Path::new(KAFKA_LOG_DIR);
    // A directory of Kafka lacks this file, and one that this user cannot read is not this node's.
    let exists = |name: &str| fs.exists(&former.join(name)).unwrap_or(false);
    if dir == KAFKA_LOG_DIR || !FORMAT_FILES.into_iter().any(exists) {
        return Ok(());
    }
    let id = |dir: &Path| MetaProperties::read(fs, dir).ok()??.directory_id;
    if id(former).is_some_and(|former| id(Path::new(dir)) == Some(former)) {
        return Ok(());
    }
    Err(StartError::DataInFormerDefault(dir.to_owned()))
}

/// Closes the log directories to other users. Some file systems have no modes, so a failure does not stop the node.
pub(super) fn close_to_others(config: &BrokerConfig, host: &dyn Host) {
    for dir in &config.storage.log_dirs {
        if let Err(error) = host.close_to_others(dir) {
            let dir = dir.display();
            tracing::warn!(
                "Other users may be able to read {dir}: {error}. Run chmod o= on it as its owner"
            );
        }
    }
}

fn import_error(error: ImportError) -> StartError {
    match error {
        ImportError::Unreadable { dir, source } => DataDirsError::Unusable { dir, source }.into(),
        error => StartError::Formatted(error),
    }
}

fn metadata_home(config: &BrokerConfig, fs: &dyn Fs) -> Result<MetadataLocation, ImportError> {
    let source = broker_import::ImportSource::from_config(config);
    if !config.roles.is_controller() {
        return Ok(MetadataLocation::Remote);
    }
    if config.listeners.controller.is_empty() {
        broker_import::import_formatted(fs, source)?;
        return Ok(MetadataLocation::Local);
    }
    // Each node of a cluster was formatted separately. A node that imported its own formatted metadata would create a
    // separate cluster with the same ID.
    let is_new = broker_import::is_newly_formatted(fs, &source)?;
    // Other controllers replace missing metadata, but Kafka's metadata has to be imported.
    let is_local = config.controller.quorum.is_empty()
        || broker_import::is_pending(fs, &config.controller.metadata_log_dir)?;
    Ok(if is_local && !is_new { MetadataLocation::Local } else { MetadataLocation::Remote })
}

/// Formats the new directories, with the cluster ID from the bootstrap if there was one. A node that creates a cluster
/// on its own first imports the metadata that Kafka's tool has written.
pub(super) fn format_dirs(
    mut locked: LockedDirs,
    config: &BrokerConfig,
    quorum: Option<&StartupQuorum>,
    fs: &dyn Fs,
) -> Result<DataDirs, StartError> {
    let source = broker_import::ImportSource::from_config(config);
    if quorum.is_some_and(StartupQuorum::creates_alone)
        && broker_import::is_newly_formatted(fs, &source).map_err(import_error)?
    {
        // The import takes the locks itself.
        drop(locked);
        broker_import::import_formatted(fs, source).map_err(import_error)?;
        locked = lock_dirs(config, fs)?;
    }
    let cluster_id = quorum.and_then(|quorum| quorum.identity.cluster_id());
    let data_dirs = locked.format(cluster_id.map(ToString::to_string), fs)?;
    broker_import::kafka_has_not_run_since(fs, &data_dirs.metadata_dir)?;
    Ok(data_dirs)
}

/// Opens and recovers the logs. If a lack of space leaves no usable log directory, this waits for space.
pub(super) fn open_logs(
    config: &BrokerConfig,
    data_dirs: DataDirs,
    is_restored: bool,
    fs: Arc<dyn Fs>,
    clock: Clock,
) -> Result<(Arc<LogManager>, RecoveryReport), StartError> {
    let mut data_dirs = if config.roles.is_broker() { data_dirs } else { data_dirs.without_logs() };
    let last_logged = parking_lot::Mutex::new(Instant::now());
    let manager = storage::LogManagerConfig { is_restored, ..settings::log_manager(config) };
    let log_progress = |progress: RecoveryProgress<'_>| {
        let mut last_logged = last_logged.lock();
        let is_last = progress.done == progress.total;
        if progress.recovering && (is_last || last_logged.elapsed() >= PROGRESS_INTERVAL) {
            *last_logged = Instant::now();
            tracing::info!(
                partition = %progress.partition, dir = %progress.dir.display(),
                "Recovered log {} of {}", progress.done, progress.total
            );
            systemd::status(&format!("Recovered log {} of {}", progress.done, progress.total));
        }
    };
    let mut has_waited = false;
    let (logs, mut report) = loop {
        let started = Instant::now();
        let now_ms = clock.read().earliest_ms;
        match LogManager::open(manager.clone(), data_dirs, fs.clone(), now_ms, &log_progress) {
            Err(OpenError::NoSpace { reasons, data_dirs: reset }) => {
                let message =
                    format!("The node starts once its disk has space for the recovery: {reasons}");
                space_wait::report(&mut has_waited, &message);
                data_dirs = *reset;
                std::thread::sleep(started.elapsed().max(space_wait::BACKOFF_MIN));
            }
            opened => break opened?,
        }
    };
    // An earlier attempt may have truncated a log.
    report.has_lost_writes |= has_waited;
    for (dir, reason) in &report.offline {
        tracing::error!(dir = %dir.display(), "Log directory is offline: {reason}");
    }
    for (partition, failed) in &report.failed {
        tracing::error!(%partition, path = %failed.path.display(), "Log is offline: {}", failed.reason);
    }
    for dir in &report.unknown_dirs {
        tracing::warn!(path = %dir.display(), "Ignoring a directory that does not belong to any partition");
    }
    Ok((logs, report))
}

/// Writes the markers that let the next process skip unclean recovery if this one is killed. A controller without
/// a controller listener is a single node and has no other replicas to compare logs with.
pub(super) fn mark_running(host: &dyn Host, config: &BrokerConfig, broker_epoch: i64) {
    if config.roles.is_controller() && config.listeners.controller.is_empty() {
        return;
    }
    for dir in settings::data_dirs(config).log_dirs {
        if let Err(error) = host.write_running_marker(&dir, broker_epoch) {
            tracing::debug!(dir = %dir.display(), %error, "Failed to write the running marker");
        }
    }
}

/// Warns about logs of topics that the metadata neither has nor records as deleted: the metadata may be stale or
/// foreign. Replicas that were moved to other brokers are deleted once this one serves.
pub(super) fn report_strays(logs: &LogManager, broker: &Broker) {
    let image = broker.image();
    let is_known = |partition: &TopicPartition, id: Option<protocol_codec::Uuid>| {
        let topic = image.topics.by_name(&partition.topic);
        let topic = topic.filter(|topic| id.is_none_or(|id| id == topic.id));
        topic.is_some_and(|topic| topic.partition(partition.partition).is_some())
    };
    for stray in logs.strays(is_known) {
        tracing::warn!(
            partition = %stray.partition, path = %stray.path.display(),
            "This log belongs to no topic that the cluster knows, so it is kept but not served"
        );
    }
}
