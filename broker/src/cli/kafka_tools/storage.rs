//! Emulates `kafka-storage` for scripts that format directories before starting a broker. Barnabas formats them by
//! itself, so this only matters for setting the cluster ID, the initial voters, the feature levels and the first users.

use std::path::PathBuf;

use broker_config::bootstrap_users::{self, ParseError};
use broker_config::{BrokerConfig, Sources};
use broker_import::format::{self, FormatError, FormatOptions, features};
use broker_server::run::settings;
use clap::{Args, Parser, Subcommand};
use node_common::sort::OrderBy as _;
use storage::data_dirs::META_COPY_FILE;
use storage::files::meta_properties::MetaProperties;
use storage::fs::RealFs;
use storage::random_id::random_uuid;
use storage::{DataDirsConfig, LockedDirs, MetadataLocation};

use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// Format and inspect log directories (compatible with kafka-storage.sh).
#[derive(Debug, Parser)]
#[command(infer_long_args = true, infer_subcommands = true)]
pub(super) struct Storage {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a random cluster ID.
    RandomUuid,
    /// Format a node's log directories with a cluster ID.
    Format(Format),
    /// Show the feature levels of a Kafka release.
    VersionMapping {
        #[arg(short, long, value_name = "VERSION")]
        release_version: Option<String>,
    },
    /// Show the levels of other features that a feature level requires.
    FeatureDependencies {
        #[arg(short, long, required = true, value_name = "NAME=LEVEL")]
        feature: Vec<String>,
    },
    /// Show the cluster and node IDs of the log directories.
    Info {
        /// The server.properties file of the node.
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Format {
    /// The server.properties file of the node.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    #[arg(short = 't', long, value_name = "ID")]
    cluster_id: String,
    /// Skip directories that are already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Create a cluster in which this node is the only voter.
    #[arg(short, long, group = "quorum")]
    standalone: bool,
    /// Join an existing cluster, and never create one.
    #[arg(short = 'N', long, group = "quorum")]
    no_initial_controllers: bool,
    /// Create a cluster with these voters. Use the same list on each of them.
    #[arg(short = 'I', long, group = "quorum", value_name = "ID@HOST:PORT:DIRECTORY-ID,...")]
    initial_controllers: Option<String>,
    /// Start a new cluster with the feature levels of this Kafka release.
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// Start a new cluster with this feature level. May be repeated.
    #[arg(short, long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
    /// Start a new cluster with this user, such as `SCRAM-SHA-512=[name=admin,password=secret]`. May be repeated.
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,
}

impl ToolOptions for Storage {
    fn run(self) -> Result<(), Failure> {
        let show = |text: Result<String, FormatError>| {
            print(&text.map_err(|error| Failure::new(error.to_string()))?)
        };
        match self.action {
            Action::VersionMapping { release_version } => {
                show(features::version_mapping(release_version.as_deref()))
            }
            Action::FeatureDependencies { feature } => {
                feature.iter().try_for_each(|text| show(features::dependencies(text)))
            }
            Action::RandomUuid => print(&format!("{}\n", random_uuid()?)),
            Action::Format(format) => format.run(),
            Action::Info { config } => info(config),
        }
    }
}

/// Reads the environment too, as the node does, so that both use the same directories and config providers.
fn load(file: PathBuf) -> Result<BrokerConfig, Failure> {
    let environment = std::env::vars_os().filter_map(crate::cli::as_text).collect();
    let sources = Sources { file: Some(file), environment, ..Sources::default() };
    let loaded = BrokerConfig::load_without_sasl(&sources);
    Ok(loaded.map_err(|error| Failure::new(error.to_string()).keep_lines())?.config)
}

/// Returns the log directories, plus the metadata directory if it is separate.
fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let of_storage = settings::data_dirs(config);
    let mut all = of_storage.log_dirs;
    all.extend(of_storage.metadata_dir.filter(|dir| !all.contains(dir)));
    all.order_by(Ord::cmp);
    all
}

fn read_meta_properties(dir: &std::path::Path) -> Result<Option<MetaProperties>, Failure> {
    let failed = |error| Failure::new(format!("{}: {error}", dir.display()));
    MetaProperties::read(&RealFs, dir).map_err(failed)
}

impl Format {
    fn run(self) -> Result<(), Failure> {
        let config = load(self.config.clone())?;
        let dirs = directories(&config);
        let mut new = Vec::new();
        for dir in &dirs {
            // Start scripts run this command each time, and the node then repairs the file from its copy.
            if !dir.join(META_COPY_FILE).exists() && read_meta_properties(dir)?.is_none() {
                new.push(dir);
            } else if !self.ignore_formatted {
                return Err(Failure::new(format!(
                    "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
                     directory and format the others.",
                    dir.display()
                )));
            }
        }
        if new.is_empty() {
            return print("All of the log directories are already formatted.\n");
        }
        self.format(&config).map_err(|error| Failure::new(error.to_string()))?;
        let lines = new.iter().map(|dir| format!("Formatting {}.\n", dir.display()));
        print(&lines.collect::<String>())
    }

    fn format(&self, config: &BrokerConfig) -> Result<(), Box<dyn std::error::Error>> {
        let mut words = self.bootstrap_options(config);
        words.extend(self.credentials().map_err(|error| format!("--add-scram: {error}"))?);
        let options = FormatOptions::parse(words.iter().map(String::as_str))?;
        options.validate(config)?;
        let dirs = DataDirsConfig {
            cluster_id: Some(self.cluster_id.clone()),
            ..settings::data_dirs(config)
        };
        // No topics exist yet, so there is no metadata to locate.
        let lock = || LockedDirs::lock(&dirs, MetadataLocation::Remote, &RealFs);
        let mut locked = lock()?;
        if !words.is_empty() && !locked.is_metadata_dir_formatted() {
            let node_id = config.node_id;
            let own = options.controllers().iter().find(|(node, _)| node.node_id == Some(node_id));
            let directory_id = Some(own.map_or_else(random_uuid, |(_, id)| Ok(*id))?);
            let meta =
                MetaProperties { cluster_id: self.cluster_id.clone(), node_id, directory_id };
            format::write(&RealFs, &config.controller.metadata_log_dir, &meta, &words)?;
            // Locking again reads the new file.
            drop(locked);
            locked = lock()?;
        }
        drop(locked.format(None, &RealFs)?);
        Ok(())
    }

    /// Returns the options that store the users of `--add-scram`.
    fn credentials(&self) -> Result<Vec<String>, ParseError> {
        let mut words = Vec::new();
        for users in &self.add_scram {
            for user in bootstrap_users::parse(users)? {
                let credential = bootstrap_users::encode_credential(&user.credential());
                words.extend([format::CREDENTIAL_OPTION.to_owned(), credential]);
            }
        }
        Ok(words)
    }

    /// Returns the options that the node needs at startup, as words without whitespace.
    fn bootstrap_options(&self, config: &BrokerConfig) -> Vec<String> {
        // As in Kafka, this option has no effect on a static quorum.
        let joins = self.no_initial_controllers && !config.controller.quorum_kind.is_static();
        let mut words = Vec::new();
        words.extend(self.standalone.then_some("--standalone"));
        words.extend(joins.then_some("--no-initial-controllers"));
        for (option, values) in [
            ("--initial-controllers", self.initial_controllers.as_slice()),
            ("--release-version", self.release_version.as_slice()),
            ("--feature", self.feature.as_slice()),
        ] {
            words.extend(values.iter().flat_map(|value| [option, value.as_str()]));
        }
        words.iter().map(|word| word.replace(char::is_whitespace, "")).collect()
    }
}

fn info(file: PathBuf) -> Result<(), Failure> {
    let mut found = Vec::new();
    let mut problems = Vec::new();
    let mut metadata = None;
    for dir in directories(&load(file)?) {
        let path = dir.display();
        match read_meta_properties(&dir)? {
            Some(meta) => {
                found.push(format!("  {path}\n"));
                metadata = metadata.or(Some(meta));
            }
            None if dir.exists() => {
                found.push(format!("  {path}\n"));
                problems.push(format!("  {path} is not formatted.\n"));
            }
            None => problems.push(format!("  {path} does not exist\n")),
        }
    }
    let directories = |count| if count == 1 { "directory" } else { "directories" };
    let mut text = String::new();
    if !found.is_empty() {
        text += &format!("Found log {}:\n{}\n", directories(found.len()), found.concat());
    }
    if let Some(MetaProperties { cluster_id, node_id, directory_id }) = metadata {
        let directory_id = directory_id.map(|id| format!("directory.id={id}, "));
        text += &format!(
            "Found metadata: {{cluster.id={cluster_id}, {}node.id={node_id}, version=1}}\n\n",
            directory_id.unwrap_or_default()
        );
    }
    if problems.is_empty() {
        return print(&text);
    }
    let noun = if problems.len() == 1 { "problem" } else { "problems" };
    print(&format!("{text}Found {noun}:\n{}\n", problems.concat()))?;
    Err(Failure::new("barnabas server formats the missing directories at startup"))
}
