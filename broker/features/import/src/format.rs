//! The options of `kafka-storage format` that determine how a controller without metadata bootstraps (KIP-853).
//!
//! They have three sources, in order of precedence: a line that the built-in tool adds to `meta.properties`, the
//! snapshot that Kafka's tool writes, and the variable `STORAGE_FORMAT_ARGS`.

pub mod features;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_config::BrokerConfig;
use broker_config::bootstrap_users::decode_credential;
use broker_config::quorum::{ConfiguredController, QuorumKind, parse_voter};
use controller::image::security::ScramCredential;
use controller::import::MetadataImporter;
use controller::state::features::supported_level;
use protocol_codec::Uuid;
use protocol_codec::metadata_records::{MetadataRecord, QuorumRecord};
use storage::data_dirs::METADATA_FOLDER;
use storage::files::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use storage::fs::{Fs, read_file, replace_private_file};
use storage::inspect::kafka_metadata::KafkaRecord;

use crate::fingerprint::FINGERPRINT_FILE;
use crate::{ImportError, ImportErrors};

/// Starts the line of `meta.properties` that holds the options. Kafka ignores the key.
const LINE_PREFIX: &str = "barnabas.format.options=";

/// The option that stores one user of `--add-scram` without its password.
pub const CREDENTIAL_OPTION: &str = "--scram-credential";

const FILE_BYTES_MAX: u64 = 64 << 10;

/// The quorum, the feature levels and the users for which a node was formatted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormatOptions {
    pub quorum: InitialQuorum,
    /// The feature levels of a new cluster. Empty if no option selects them.
    pub features: Vec<(Arc<str>, i16)>,
    /// The users of a new cluster, from `--add-scram`.
    pub credentials: Vec<ScramCredential>,
    /// The value of `--feature kraft.version`.
    kraft_version: Option<i16>,
}

/// The voters of a new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum InitialQuorum {
    /// No option was given, so the voters are the controllers in the configuration.
    #[default]
    Configured,
    /// `--standalone`: this node is the only voter.
    Standalone,
    /// `--initial-controllers`, with the directory ID of each.
    Controllers(Vec<(ConfiguredController, Uuid)>),
    /// `--no-initial-controllers`: this node only joins a cluster.
    Join,
}

/// Invalid or unreadable format options.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error("the format option {option} has the value '{value}', expected {expected}")]
    Value { option: &'static str, value: String, expected: &'static str },
    /// The options contradict each other or the configuration.
    #[error("{0}")]
    Conflict(&'static str),
    #[error("cannot access {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("the log directories were formatted by Apache Kafka's tool, and {0}")]
    Kafka(#[from] ImportErrors),
    #[error(transparent)]
    Import(#[from] ImportError),
}

impl FormatOptions {
    /// Parses arguments in which each value is a separate word. Options without an effect on the bootstrap are skipped.
    ///
    /// # Errors
    /// A value is invalid, or the feature levels contradict each other.
    pub fn parse<'a>(mut words: impl Iterator<Item = &'a str>) -> Result<Self, FormatError> {
        let mut quorum = InitialQuorum::Configured;
        let mut release = None;
        let mut levels = Vec::new();
        let mut credentials = Vec::new();
        while let Some(word) = words.next() {
            let mut value = || words.next().unwrap_or_default();
            match word {
                "--standalone" | "-s" => quorum = InitialQuorum::Standalone,
                "--no-initial-controllers" | "-N" => quorum = InitialQuorum::Join,
                "--initial-controllers" | "-I" => quorum = parse_controllers(value())?,
                "--release-version" | "-r" => release = Some(value()),
                "--feature" | "-f" => levels.push(features::parse_level(value())?),
                CREDENTIAL_OPTION => {
                    let damaged = "a user of --add-scram in meta.properties is damaged. Remove \
                                   the option --scram-credential and its value from that file";
                    credentials
                        .push(decode_credential(value()).ok_or(FormatError::Conflict(damaged))?);
                }
                _ => {}
            }
        }
        let levels = levels.into_iter().collect();
        let features = features::resolve(release, &levels)?;
        let kraft_version = levels.get(features::KRAFT_VERSION).copied();
        Ok(Self { quorum, features, credentials, kraft_version })
    }

    /// Checks that Kafka 4.4 would format a node with these options. Unlike Kafka, a single node needs no quorum config.
    ///
    /// # Errors
    /// [`FormatError::Conflict`] if the options do not fit the node's roles or quorum configs.
    pub fn validate(&self, config: &BrokerConfig) -> Result<(), FormatError> {
        use InitialQuorum::{Configured, Controllers, Join, Standalone};
        let kind = &config.controller.quorum_kind;
        let is_dynamic = !kind.is_static() && self.quorum != Configured;
        Err(FormatError::Conflict(match (kind, &self.quorum) {
            (QuorumKind::Static { .. }, Standalone | Controllers(_)) => {
                "--standalone and --initial-controllers cannot be used with controller.quorum.voters. \
                 Remove the option, or replace the config with controller.quorum.bootstrap.servers"
            }
            (QuorumKind::Unset, Join | Controllers(_)) => {
                "the node is formatted for a quorum with other controllers, but its configuration \
                 lists none. Set controller.quorum.bootstrap.servers"
            }
            (QuorumKind::Dynamic, Configured) if config.roles.is_controller() => {
                "a controller without controller.quorum.voters needs one of the options --standalone, \
                 --initial-controllers and --no-initial-controllers"
            }
            (_, Standalone) if !config.roles.is_controller() => {
                "--standalone needs the controller role, but process.roles is broker. Remove the option"
            }
            _ if self.kraft_version.is_some_and(|level| (level > 0) != is_dynamic) => {
                "kraft.version must be 1 for a dynamic quorum and 0 for a static one. Remove the \
                 option --feature kraft.version"
            }
            _ => return Ok(()),
        }))
    }

    /// Returns the controllers of `--initial-controllers` with their directory IDs.
    pub fn controllers(&self) -> &[(ConfiguredController, Uuid)] {
        match &self.quorum {
            InitialQuorum::Controllers(controllers) => controllers,
            InitialQuorum::Configured | InitialQuorum::Standalone | InitialQuorum::Join => &[],
        }
    }

    /// Returns the options that apply to a starting node. They have no effect on a node that is only a broker.
    ///
    /// # Errors
    /// The options are unreadable or invalid.
    pub fn read(fs: &dyn Fs, config: &BrokerConfig) -> Result<Self, FormatError> {
        let dir = &config.controller.metadata_log_dir;
        if !config.roles.is_controller()
            || crate::has(fs, &dir.join(METADATA_FOLDER), FINGERPRINT_FILE)?
        {
            return Ok(Self::default());
        }
        let stored = match Self::read_own(fs, dir)? {
            None if crate::has_kafka_metadata(fs, dir)? => Self::read_kafka(fs, dir)?,
            own => own,
        };
        // The voters in the configuration take precedence, but they must not leave a formatted node on its own.
        let uses_config = config.controller.quorum_kind.is_static()
            && (stored.is_none() || !config.controller.quorum.is_empty());
        let mut options = match stored {
            Some(options) => options,
            None if crate::has(fs, dir, METADATA_FOLDER)? => Self::default(),
            None => Self::parse(config.format_args.iter().map(String::as_str))?,
        };
        if uses_config {
            options.quorum = InitialQuorum::Configured;
        }
        Ok(options)
    }

    fn read_own(fs: &dyn Fs, dir: &Path) -> Result<Option<Self>, FormatError> {
        let path = dir.join(META_PROPERTIES_FILE);
        let bytes = match read_file(fs, &path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(FormatError::Io { path, source }),
        };
        let text = String::from_utf8_lossy(&bytes);
        let line = text.lines().find_map(|line| line.strip_prefix(LINE_PREFIX));
        line.map(|line| Self::parse(line.split_whitespace())).transpose()
    }

    /// Returns the options with which Kafka's tool formatted `dir`, or `None` if it did not or Kafka has run since.
    pub(crate) fn read_kafka(fs: &dyn Fs, dir: &Path) -> Result<Option<Self>, ImportErrors> {
        let Some(log) = crate::formatted(fs, dir)? else { return Ok(None) };
        let mut options = Self::default();
        let mut users = MetadataImporter::default();
        for record in log.records {
            match record {
                // The voters follow this record if there are any.
                KafkaRecord::Quorum(QuorumRecord::KRaftVersion(record))
                    if record.kraft_version > 0 =>
                {
                    options.quorum = InitialQuorum::Join;
                }
                KafkaRecord::Quorum(QuorumRecord::Voters(record)) if !record.voters.is_empty() => {
                    let controllers = record.voters.iter().map(|voter| {
                        let at = voter.endpoints.first()?;
                        let text = format!("{}@{}:{}", voter.voter_id, at.host, at.port);
                        Some((parse_voter(&text)?, voter.voter_directory_id))
                    });
                    let invalid = || ImportErrors::single("an initial controller has no address");
                    let controllers = controllers.collect::<Option<_>>().ok_or_else(invalid)?;
                    options.quorum = InitialQuorum::Controllers(controllers);
                }
                KafkaRecord::Metadata(MetadataRecord::FeatureLevel(feature)) => {
                    let level = feature.feature_level.min(supported_level(&feature.name));
                    options.features.push(((&*feature.name).into(), level));
                }
                KafkaRecord::Metadata(record @ MetadataRecord::UserScramCredential(_)) => {
                    users.replay(record).map_err(ImportErrors::single)?;
                }
                KafkaRecord::Quorum(_) | KafkaRecord::Metadata(_) => {}
            }
        }
        options.credentials = users.credentials();
        Ok(Some(options))
    }
}

/// Writes the `meta.properties` of a metadata directory with the format options `words`. One atomic write stores both,
/// so a crash cannot leave a formatted directory without its options.
///
/// # Errors
/// The options are too long, or the file cannot be written.
pub fn write(
    fs: &dyn Fs,
    dir: &Path,
    meta: &MetaProperties,
    words: &[String],
) -> Result<(), FormatError> {
    let path = dir.join(META_PROPERTIES_FILE);
    let text = format!("{}{LINE_PREFIX}{}\n", meta.encode(), words.join(" "));
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(FormatError::Conflict(
            "the format options exceed 64 KiB. Pass fewer users to --add-scram, and create the \
             others when the cluster is running",
        ));
    }
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    replace_private_file(fs, &path, text.as_bytes())
        .and_then(|()| parent.map_or(Ok(()), |parent| fs.sync_dir(parent)))
        .map_err(|source| FormatError::Io { path, source })
}

fn parse_controllers(list: &str) -> Result<InitialQuorum, FormatError> {
    let mut ids = BTreeSet::new();
    let parse = |entry: &str| {
        let (voter, directory_id) = entry.rsplit_once(':')?;
        let voter = parse_voter(voter).filter(|voter| ids.insert(voter.node_id))?;
        Some((voter, directory_id.parse::<Uuid>().ok()?))
    };
    let parsed: Option<Vec<_>> =
        list.split(',').filter(|entry| !entry.is_empty()).map(parse).collect();
    parsed.filter(|all| !all.is_empty()).map(InitialQuorum::Controllers).ok_or_else(|| {
        FormatError::Value {
            option: "--initial-controllers",
            value: list.to_owned(),
            expected: "a comma-separated list of id@host:port:directory-id with distinct node IDs",
        }
    })
}
