//! Taking over the data of a stopped Apache Kafka node: `barnabas storage import`.
//!
//! [`plan`] looks at everything and changes nothing: it either knows how to go on with this data or
//! names all that stands against it. [`Plan::carry_out`] then writes one folder, our own metadata,
//! which appears in one step. Everything else stays as it is: partition logs are served where they
//! lie, `meta.properties` goes on being Kafka's, `__cluster_metadata-0` is never written.
//!
//! | module | looks at |
//! |---|---|
//! | [`directories`] | whose the directories are, that nobody uses them, that Kafka stopped cleanly |
//! | [`partitions`] | where each partition lies, and that no transaction is open in it |
//! | [`coordinators`] | groups in `__consumer_offsets`, transactions in `__transaction_state` |
//! | [`report`] | what the user is told |
//! | [`witness`] | later, at each start: that Kafka has not run since |
//!
//! What the metadata itself says against it is found by [`controller::import`].

mod coordinators;
mod directories;
mod partitions;
mod report;
mod witness;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_config::{BrokerConfig, Sources};
use controller::image::MetadataImage;
use controller::image::security::ScramCredential;
use controller::import::Takeover;
use storage::TopicPartition;
use storage::data_dirs::{KAFKA_METADATA_FOLDER, METADATA_FOLDER};
use storage::files::meta_properties::META_PROPERTIES_FILE;
use storage::fs::{Fs, RealFs};
use storage::inspect::kafka_metadata::{KafkaMetadataLog, KafkaRecord};

use directories::Directories;

pub use report::Report;
pub use witness::{WitnessError, check as kafka_has_not_run_since};

/// A cluster of many partitions may have as many obstacles.
const OBSTACLES_SHOWN: usize = 50;

/// Where Kafka's data lies.
#[derive(Clone, Debug)]
pub struct Source {
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`; the first log directory if not set.
    pub metadata_dir: Option<PathBuf>,
    /// What the directories must be of, where a configuration says so.
    pub node_id: Option<i32>,
    pub cluster_id: Option<String>,
}

/// `barnabas storage import`, as it was called.
#[derive(Debug)]
pub struct Import {
    /// A `server.properties`, or a log directory.
    pub path: PathBuf,
    pub overrides: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub dry_run: bool,
}

/// A take-over that nothing stands against.
#[derive(Debug)]
pub struct Plan {
    pub report: Report,
    image: MetadataImage,
    witness: String,
    metadata_dir: PathBuf,
    directories: Directories,
}

/// Why there is no take-over: at least one sentence, each with what to do about it.
#[derive(Debug, PartialEq, Eq)]
pub struct Obstacles(pub Vec<String>);

impl Obstacles {
    fn one(obstacle: impl fmt::Display) -> Self {
        Self(vec![obstacle.to_string()])
    }

    /// `Err` if there are any.
    fn check(self) -> Result<(), Self> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for Obstacles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this data cannot be imported; nothing was changed:")?;
        for obstacle in self.0.iter().take(OBSTACLES_SHOWN) {
            write!(f, "\n  - {obstacle}")?;
        }
        match self.0.len().saturating_sub(OBSTACLES_SHOWN) {
            0 => Ok(()),
            more => write!(f, "\n  - and {more} more"),
        }
    }
}

impl Import {
    /// Does it, or only looks. Returns what to tell the user.
    ///
    /// # Errors
    /// All obstacles, or why the metadata could not be written.
    pub fn run(&self) -> Result<String, String> {
        let source = self.source()?;
        let fs: Arc<dyn Fs> = Arc::new(RealFs);
        let plan = plan(&*fs, &source).map_err(|obstacles| obstacles.to_string())?;
        let report = plan.report.to_string();
        if self.dry_run {
            return Ok(format!("{report}Dry run: nothing was changed.\n"));
        }
        plan.carry_out(&*fs)?;
        Ok(format!(
            "{report}Imported. Kafka must not be started on this directory while Barnabas uses \
             it; docs/MOVING-IN.md explains what a rollback would lose.\n"
        ))
    }

    fn source(&self) -> Result<Source, String> {
        if self.path.is_dir() {
            return Ok(Source {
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
        // What would keep the server from starting keeps the import from happening.
        let loaded = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
        Ok(Source::of(&loaded.config))
    }
}

impl Source {
    pub fn of(config: &BrokerConfig) -> Self {
        Self {
            log_dirs: config.storage.log_dirs.clone(),
            metadata_dir: Some(config.controller.metadata_log_dir.clone()),
            node_id: Some(config.node_id),
            cluster_id: config.cluster_id.clone(),
        }
    }

    fn metadata_dir(&self) -> Result<&PathBuf, Obstacles> {
        let dir = self.metadata_dir.as_ref().or_else(|| self.log_dirs.first());
        dir.ok_or_else(|| Obstacles::one("log.dirs is empty"))
    }
}

/// At a start: takes over what `kafka-storage.sh format` has made, if no Kafka has run on it and
/// neither have we.
///
/// # Errors
/// All obstacles, or why the metadata could not be written. Kafka can go on with the directories.
pub fn take_over_formatted(fs: &dyn Fs, mut source: Source) -> Result<(), String> {
    if !is_newly_formatted(fs, &source)? {
        return Ok(());
    }
    // Directories that came later are formatted by the start; without any, one is missing.
    source.log_dirs.retain(|dir| has(fs, dir, META_PROPERTIES_FILE));
    if source.log_dirs.is_empty() {
        return Ok(());
    }
    let plan = plan(fs, &source).map_err(|obstacles| obstacles.to_string())?;
    for line in plan.report.to_string().lines() {
        tracing::info!("{}", line.trim_start());
    }
    plan.carry_out(fs)
}

/// Whether the metadata are what `kafka-storage.sh format` has made, and nobody has run on them.
///
/// # Errors
/// They cannot be read.
pub fn is_newly_formatted(fs: &dyn Fs, source: &Source) -> Result<bool, String> {
    let metadata_dir = source.metadata_dir().map_err(|error| error.to_string())?;
    if has(fs, metadata_dir, METADATA_FOLDER) {
        return Ok(false);
    }
    let formatted = formatted(fs, metadata_dir).map_err(|error| error.to_string())?;
    Ok(formatted.is_some())
}

/// Returns whether `metadata_dir` holds Kafka's metadata log and none of ours.
pub fn is_pending(fs: &dyn Fs, metadata_dir: &Path) -> bool {
    has(fs, metadata_dir, KAFKA_METADATA_FOLDER) && !has(fs, metadata_dir, METADATA_FOLDER)
}

/// The SCRAM credentials that `kafka-storage.sh format --add-scram` has written, if nobody has run since. A node
/// of several takes over nothing else: each was formatted by itself.
///
/// # Errors
/// The metadata cannot be read.
pub fn formatted_credentials(fs: &dyn Fs, source: &Source) -> Result<Vec<ScramCredential>, String> {
    let metadata_dir = source.metadata_dir().map_err(|error| error.to_string())?;
    if has(fs, metadata_dir, METADATA_FOLDER) {
        return Ok(Vec::new());
    }
    let formatted = formatted(fs, metadata_dir).map_err(|error| error.to_string())?;
    let mut takeover = Takeover::default();
    for record in formatted.into_iter().flat_map(|log| log.records) {
        if let KafkaRecord::Metadata(record) = record {
            takeover.replay(record).map_err(|error| error.to_string())?;
        }
    }
    Ok(takeover.credentials())
}

fn has(fs: &dyn Fs, dir: &Path, name: &str) -> bool {
    fs.exists(&dir.join(name)).unwrap_or(false)
}

fn formatted(fs: &dyn Fs, metadata_dir: &Path) -> Result<Option<KafkaMetadataLog>, Obstacles> {
    KafkaMetadataLog::read_formatted(fs, metadata_dir).map_err(Obstacles::one)
}

/// Looks at everything. Directories that have a lock file stay locked as long as the plan is kept.
///
/// # Errors
/// All obstacles that were found.
pub fn plan(fs: &dyn Fs, source: &Source) -> Result<Plan, Obstacles> {
    let formatted = formatted(fs, source.metadata_dir()?)?;
    let is_unused = formatted.is_some();
    let directories = Directories::open(fs, source, !is_unused)?;
    let metadata_dir = directories.metadata_dir.clone();
    let log = match formatted {
        Some(log) => log,
        None => KafkaMetadataLog::read(fs, &metadata_dir.join(KAFKA_METADATA_FOLDER))
            .map_err(Obstacles::one)?,
    };
    let mut takeover = Takeover::default();
    for record in log.records {
        match record {
            KafkaRecord::Quorum(record) => takeover.quorum(&record),
            KafkaRecord::Metadata(record) => takeover.replay(record).map_err(Obstacles::one)?,
        }
    }
    let (node_id, cluster_id) = (directories.node_id, &directories.cluster_id);
    let taken = takeover
        .finish(node_id, cluster_id, log.end_offset, log.epoch)
        .map_err(|obstacles| Obstacles(obstacles.iter().map(ToString::to_string).collect()))?;
    let mut image = taken.image;
    let mut obstacles = Obstacles(Vec::new());
    let found = partitions::locate(fs, &directories, &mut image, &mut obstacles)?;
    if let Some(stray) = found.strays.iter().find(|path| is_unused && is_partition(path)) {
        obstacles.0.push(format!(
            "the metadata is newly formatted, but {} exists, and Kafka would not serve it either. \
             Restore the metadata that contains its topic, or move the folder elsewhere",
            stray.display()
        ));
    }
    let coordinators = coordinators::look(fs, &found, &mut obstacles);
    obstacles.check()?;
    let witness = witness::describe(fs, &metadata_dir).map_err(Obstacles::one)?;
    let report = Report {
        cluster_id: cluster_id.clone(),
        node_id,
        end_offset: log.end_offset,
        dirs: found.partitions_per_dir(&directories),
        counts: report::Counts::of(&image),
        coordinators,
        features_lowered: taken.features_lowered,
        strays: found.strays,
        passed_over: log.passed_over.iter().map(ToString::to_string).collect(),
    };
    Ok(Plan { report, image, witness, metadata_dir, directories })
}

impl Plan {
    /// Writes our metadata: afterwards this node is Barnabas's.
    ///
    /// # Errors
    /// It could not be written; then it is not there, and all is as before.
    pub fn carry_out(mut self, fs: &dyn Fs) -> Result<(), String> {
        self.directories.lock_all(fs).map_err(|obstacles| obstacles.to_string())?;
        // Kafka may have come and gone before the last lock was taken.
        let now = witness::describe(fs, &self.metadata_dir).map_err(|error| error.to_string())?;
        if now != self.witness {
            return Err(
                "Kafka has run during the import; nothing was changed: try again".to_owned()
            );
        }
        let witness = (witness::WITNESS_FILE, self.witness.as_bytes());
        controller::import::write(&self.metadata_dir, &self.image, witness)
            .map_err(|error| error.to_string())
    }
}

fn is_partition(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default();
    TopicPartition::from_dir_name(&name.to_string_lossy()).is_some()
}

/// `<dir>/<name>` for a sentence.
fn shown(dir: &Path, name: &str) -> String {
    dir.join(name).display().to_string()
}
