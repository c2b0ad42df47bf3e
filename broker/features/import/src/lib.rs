//! `barnabas storage import`: imports the data of a stopped Apache Kafka node in place.
//!
//! [`plan`] validates everything and changes nothing. It returns either a plan or all errors. [`ImportPlan::execute`]
//! then records the format version and atomically creates one folder, the Barnabas metadata. Partition logs are served
//! in place, `meta.properties` stays in Kafka's format, and `__cluster_metadata-0` is never written.
//!
//! | module | checks |
//! |---|---|
//! | [`directories`] | the directories' cluster and node, that they are unused, and that Kafka shut down cleanly |
//! | [`partitions`] | the location of each partition, and that it has no open transaction |
//! | [`coordinators`] | groups in `__consumer_offsets` and transactions in `__transaction_state` |
//! | [`mod@format`] | the options of `kafka-storage format` |
//! | [`report`] | the summary for the operator |
//! | [`fingerprint`] | at each later startup, that Kafka has not run since the import |
//!
//! [`controller::import`] validates the metadata itself.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod coordinators;
mod directories;
mod fingerprint;
pub mod format;
mod partitions;
mod report;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_config::{BrokerConfig, ConfigError, Sources};
use controller::image::MetadataImage;
use controller::import::MetadataImporter;
use controller::raft::store::StoreError;
use protocol_codec::BrokerId;
use storage::TopicPartition;
use storage::data_dirs::{KAFKA_METADATA_FOLDER, METADATA_FOLDER, format_version};
use storage::files::checkpoint::epochs::EPOCHS_COPY_FILE;
use storage::files::checkpoint::offsets::{self, OFFSET_CHECKPOINTS};
use storage::files::meta_properties::META_PROPERTIES_FILE;
use storage::files::sealed_checksums::SEALED_CHECKSUMS_FILE;
use storage::fs::{Fs, RealFs};
use storage::inspect::kafka_metadata::{BOOTSTRAP_FILE, KafkaMetadataLog, KafkaRecord};

use directories::Directories;

pub use fingerprint::{FingerprintError, check as kafka_has_not_run_since};
pub use report::ImportReport;

/// The maximum number of errors to print, because there can be one per partition.
const ERRORS_SHOWN_MAX: usize = 50;

/// The location of Kafka's data.
#[derive(Clone, Debug)]
pub struct ImportSource {
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`; the first log directory if not set.
    pub metadata_dir: Option<PathBuf>,
    /// The expected node id and cluster id of the directories, if they are configured.
    pub node_id: Option<BrokerId>,
    pub cluster_id: Option<String>,
}

/// The arguments of `barnabas storage import`.
#[derive(Debug)]
pub struct Import {
    /// A `server.properties`, or a log directory.
    pub path: PathBuf,
    pub overrides: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub dry_run: bool,
}

/// An import that has passed all checks.
#[derive(Debug)]
pub struct ImportPlan {
    pub report: ImportReport,
    image: MetadataImage,
    fingerprint: String,
    metadata_dir: PathBuf,
    directories: Directories,
}

/// A failed import.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(transparent)]
    Checks(#[from] ImportErrors),
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// It is unknown whether the directory holds Kafka's data.
    #[error("cannot read {}: {source}", dir.display())]
    Unreadable { dir: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Fingerprint(std::io::Error),
    #[error("cannot record the format version in {}: {source}", dir.display())]
    FormatVersion { dir: PathBuf, source: std::io::Error },
    #[error("cannot remove the outdated checksums and start offsets in {}: {source}", dir.display())]
    OutdatedFiles { dir: PathBuf, source: std::io::Error },
    #[error("Kafka has run during the import; nothing was changed: try again")]
    KafkaHasRun,
    #[error(transparent)]
    Write(#[from] StoreError),
}

/// The reasons that an import is not possible: at least one message, each with its fix.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub struct ImportErrors(pub Vec<String>);

impl ImportErrors {
    fn single(message: impl fmt::Display) -> Self {
        Self(vec![message.to_string()])
    }

    /// Returns `Err` if there is any error.
    fn check(self) -> Result<(), Self> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for ImportErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this data cannot be imported; nothing was changed:")?;
        for message in self.0.iter().take(ERRORS_SHOWN_MAX) {
            write!(f, "\n  - {}", node_common::terminal::escape(message))?;
        }
        match self.0.len().saturating_sub(ERRORS_SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, "\n  - and {more} more"),
        }
    }
}

impl Import {
    /// Runs the import, or only its checks for a dry run. Returns the report to print.
    ///
    /// # Errors
    /// All failed checks, or the reason that the metadata could not be written.
    pub fn run(&self) -> Result<String, ImportError> {
        let source = self.source()?;
        let fs: Arc<dyn Fs> = Arc::new(RealFs);
        let plan = plan(&*fs, &source)?;
        // Each controller would become the only voter of its own cluster.
        let formatted = format::FormatOptions::read_kafka(&*fs, source.metadata_dir()?)?;
        if formatted.is_some_and(|options| options.quorum == format::InitialQuorum::Configured) {
            let reason = "Kafka has never run on this directory, so it needs no import: start Barnabas on it";
            return Err(ImportErrors::single(reason).into());
        }
        let report = plan.report.to_string();
        if self.dry_run {
            return Ok(format!("{report}Dry run: nothing was changed.\n"));
        }
        plan.execute(&*fs)?;
        Ok(format!(
            "{report}Imported. Kafka must not be started on this directory while Barnabas uses \
             it; docs/start/import.md explains what a rollback would lose.\n"
        ))
    }

    fn source(&self) -> Result<ImportSource, ImportError> {
        if self.path.is_dir() {
            return Ok(ImportSource {
                log_dirs: vec![self.path.clone()],
                metadata_dir: None,
                node_id: None,
                cluster_id: None,
            });
        }
        let sources = Sources {
            file: Some(self.path.clone()),
            overrides: self.overrides.clone(),
            environment: self.environment.clone(),
        };
        // A config that would keep the server from starting also fails the import.
        let loaded = BrokerConfig::load(&sources)?;
        Ok(ImportSource::from_config(&loaded.config))
    }
}

impl ImportSource {
    /// Returns the directories and ids from a broker config.
    pub fn from_config(config: &BrokerConfig) -> Self {
        Self {
            log_dirs: config.storage.log_dirs.clone(),
            metadata_dir: Some(config.controller.metadata_log_dir.clone()),
            node_id: Some(config.node_id),
            cluster_id: config.cluster_id.clone(),
        }
    }

    fn metadata_dir(&self) -> Result<&PathBuf, ImportErrors> {
        let dir = self.metadata_dir.as_ref().or_else(|| self.log_dirs.first());
        dir.ok_or_else(|| ImportErrors::single("log.dirs is empty"))
    }
}

/// At startup, imports directories that `kafka-storage.sh format` created and on which no broker has run yet.
///
/// # Errors
/// All failed checks, or the reason that the metadata could not be written. Kafka can still use the directories.
pub fn import_formatted(fs: &dyn Fs, mut source: ImportSource) -> Result<(), ImportError> {
    if !is_newly_formatted(fs, &source)? {
        return Ok(());
    }
    // Startup formats directories that were added later. If none is formatted, a directory is missing.
    for dir in std::mem::take(&mut source.log_dirs) {
        if has(fs, &dir, META_PROPERTIES_FILE)? {
            source.log_dirs.push(dir);
        }
    }
    if source.log_dirs.is_empty() {
        return Ok(());
    }
    let plan = plan(fs, &source)?;
    for line in plan.report.to_string().lines() {
        tracing::info!("{}", line.trim_start());
    }
    plan.execute(fs)
}

/// Returns whether the metadata comes from `kafka-storage.sh format` and no broker has run on it.
///
/// # Errors
/// The metadata cannot be read.
pub fn is_newly_formatted(fs: &dyn Fs, source: &ImportSource) -> Result<bool, ImportError> {
    let metadata_dir = source.metadata_dir()?;
    if has(fs, metadata_dir, METADATA_FOLDER)? || !has_kafka_metadata(fs, metadata_dir)? {
        return Ok(false);
    }
    let formatted = formatted(fs, metadata_dir)?;
    Ok(formatted.is_some())
}

/// Returns whether `metadata_dir` holds Kafka's metadata log and none of ours.
///
/// # Errors
/// The directory cannot be read.
pub fn is_pending(fs: &dyn Fs, metadata_dir: &Path) -> Result<bool, ImportError> {
    Ok(has(fs, metadata_dir, KAFKA_METADATA_FOLDER)? && !has(fs, metadata_dir, METADATA_FOLDER)?)
}

fn has_kafka_metadata(fs: &dyn Fs, dir: &Path) -> Result<bool, ImportError> {
    Ok(has(fs, dir, KAFKA_METADATA_FOLDER)? || has(fs, dir, BOOTSTRAP_FILE)?)
}

fn has(fs: &dyn Fs, dir: &Path, name: &str) -> Result<bool, ImportError> {
    fs.exists(&dir.join(name))
        .map_err(|source| ImportError::Unreadable { dir: dir.to_owned(), source })
}

fn formatted(fs: &dyn Fs, metadata_dir: &Path) -> Result<Option<KafkaMetadataLog>, ImportErrors> {
    KafkaMetadataLog::read_formatted(fs, metadata_dir).map_err(ImportErrors::single)
}

/// Runs all checks. Directories that have a lock file stay locked while the plan exists.
///
/// # Errors
/// All failed checks.
pub fn plan(fs: &dyn Fs, source: &ImportSource) -> Result<ImportPlan, ImportErrors> {
    let formatted = formatted(fs, source.metadata_dir()?)?;
    let is_unused = formatted.is_some();
    let directories = Directories::open(fs, source, !is_unused)?;
    let metadata_dir = directories.metadata_dir.clone();
    let log = match formatted {
        Some(log) => log,
        None => KafkaMetadataLog::read(fs, &metadata_dir.join(KAFKA_METADATA_FOLDER))
            .map_err(ImportErrors::single)?,
    };
    let mut takeover = MetadataImporter::default();
    for record in log.records {
        match record {
            KafkaRecord::Quorum(record) => takeover.replay_control_record(&record),
            KafkaRecord::Metadata(record) => {
                takeover.replay(record).map_err(ImportErrors::single)?
            }
        }
    }
    let node_id = directories.node_id;
    let cluster_id = &directories.cluster_id;
    let imported = takeover
        .finish(node_id, cluster_id, log.end_offset.0, log.epoch.0)
        .map_err(|errors| ImportErrors(errors.iter().map(ToString::to_string).collect()))?;
    let mut image = imported.image;
    let mut errors = ImportErrors(Vec::new());
    let found = partitions::locate(fs, &directories, &mut image, &mut errors)?;
    if let Some(stray) = found.strays.iter().find(|path| is_unused && is_partition(path)) {
        errors.0.push(format!(
            "the metadata is newly formatted, but {} exists, and Kafka would not serve it either. \
             Restore the metadata that contains its topic, or move the folder elsewhere",
            stray.display()
        ));
    }
    let coordinators = coordinators::scan_internal_topics(fs, &found, &mut errors);
    errors.check()?;
    let fingerprint = fingerprint::describe(fs, &metadata_dir).map_err(ImportErrors::single)?;
    let report = ImportReport {
        cluster_id: cluster_id.clone(),
        node_id,
        end_offset: log.end_offset,
        dirs: found.partitions_per_dir(&directories),
        counts: report::MetadataCounts::from_image(&image),
        coordinators,
        features_lowered: imported.features_lowered,
        strays: found.strays,
        passed_over: log.skipped_snapshots.iter().map(ToString::to_string).collect(),
    };
    Ok(ImportPlan { report, image, fingerprint, metadata_dir, directories })
}

impl ImportPlan {
    /// Writes the Barnabas metadata, which completes the import.
    ///
    /// # Errors
    /// The metadata could not be written. Kafka can still use the directories.
    pub fn execute(mut self, fs: &dyn Fs) -> Result<(), ImportError> {
        self.directories.lock_all(fs)?;
        // Kafka may have started and stopped before the last lock was taken.
        let now =
            fingerprint::describe(fs, &self.metadata_dir).map_err(ImportError::Fingerprint)?;
        if now != self.fingerprint {
            return Err(ImportError::KafkaHasRun);
        }
        format_version::create(fs, &self.metadata_dir)
            .and_then(|()| fs.sync_dir(&self.metadata_dir))
            .map_err(|source| ImportError::FormatVersion {
                dir: self.metadata_dir.clone(),
                source,
            })?;
        for dir in &self.directories.log_dirs {
            remove_outdated_files(fs, &dir.path)
                .map_err(|source| ImportError::OutdatedFiles { dir: dir.path.clone(), source })?;
        }
        let contents = fingerprint::FORMAT.wrap(&self.fingerprint);
        let file = (fingerprint::FINGERPRINT_FILE, contents.as_slice());
        Ok(controller::import::write(&self.metadata_dir, &self.image, file)?)
    }
}

/// Removes the checksums, start offsets and copies of checkpoints that Barnabas has left before a rollback. Kafka does not
/// update them, so they would report damage, hide the removal of tombstones and overrule Kafka's checkpoints.
fn remove_outdated_files(fs: &dyn Fs, log_dir: &Path) -> std::io::Result<()> {
    let mut files = OFFSET_CHECKPOINTS.map(|name| offsets::copy_path(log_dir, name)).to_vec();
    for entry in fs.list(log_dir)?.iter().filter(|entry| entry.is_dir) {
        let folder = log_dir.join(&entry.name);
        if is_partition(&folder) {
            let names = storage::START_OFFSETS_FILES
                .into_iter()
                .chain([SEALED_CHECKSUMS_FILE, EPOCHS_COPY_FILE]);
            files.extend(names.map(|name| folder.join(name)));
        }
    }
    for file in files {
        if fs.exists(&file)? {
            fs.remove_file(&file)?;
            fs.sync_dir(file.parent().unwrap_or(log_dir))?;
        }
    }
    Ok(())
}

fn is_partition(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default();
    TopicPartition::from_dir_name(&name.to_string_lossy()).is_some()
}

/// Formats `<dir>/<name>` for a message.
fn display_path(dir: &Path, name: &str) -> String {
    dir.join(name).display().to_string()
}
