//! Emulates `kafka-storage` for scripts that format directories before starting a broker. Barnabas formats them by
//! itself, so this only matters for setting the cluster ID.

use std::path::PathBuf;

use broker_config::{BrokerConfig, Sources};
use broker_server::run::settings;
use clap::{Args, Parser, Subcommand};
use storage::files::meta_properties::MetaProperties;
use storage::fs::RealFs;
use storage::random_id::random_uuid;
use storage::{LockedDirs, MetadataLocation};

use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// Format and inspect log directories (compatible with kafka-storage.sh).
#[derive(Debug, Parser)]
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
    /// Ignored: this is the default if the file lists no other controllers.
    #[arg(short, long)]
    standalone: bool,
    /// Ignored: the voters come from the file or are discovered by the controllers.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// Not supported: use barnabas.add.scram in server.properties.
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,
}

impl ToolOptions for Storage {
    fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::RandomUuid => print(&format!("{}\n", random_uuid()?)),
            Action::Format(format) => format.run(),
            Action::Info { config } => info(config),
        }
    }
}

fn load(file: PathBuf) -> Result<BrokerConfig, Failure> {
    let sources = Sources { file: Some(file), ..Sources::default() };
    let loaded = BrokerConfig::load(&sources);
    Ok(loaded.map_err(|error| Failure::new(error.to_string()))?.config)
}

/// Returns the log directories, plus the metadata directory if it is separate.
fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let of_storage = settings::data_dirs(config);
    let mut all = of_storage.log_dirs;
    all.extend(of_storage.metadata_dir.filter(|dir| !all.contains(dir)));
    all.sort();
    all
}

fn read_meta_properties(dir: &std::path::Path) -> Result<Option<MetaProperties>, Failure> {
    let failed = |error| Failure::new(format!("{}: {error}", dir.display()));
    MetaProperties::read(&RealFs, dir).map_err(failed)
}

impl Format {
    fn run(self) -> Result<(), Failure> {
        if !self.add_scram.is_empty() {
            return Err(Failure::new(
                "--add-scram is not supported; set barnabas.add.scram= in server.properties, and \
                 the node creates the users at startup",
            ));
        }
        let config = load(self.config)?;
        let dirs = directories(&config);
        let mut new = Vec::new();
        for dir in &dirs {
            match read_meta_properties(dir)? {
                Some(_) if !self.ignore_formatted => {
                    return Err(Failure::new(format!(
                        "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
                         directory and format the others.",
                        dir.display()
                    )));
                }
                Some(_) => {}
                None => new.push(dir),
            }
        }
        if new.is_empty() {
            return print("All of the log directories are already formatted.\n");
        }
        let failed = |error: storage::DataDirsError| Failure::new(error.to_string());
        // No topics exist yet, so there is no metadata to locate.
        let locked =
            LockedDirs::lock(&settings::data_dirs(&config), MetadataLocation::Remote, &RealFs);
        drop(locked.map_err(failed)?.format(Some(self.cluster_id), &RealFs).map_err(failed)?);
        let lines = new.iter().map(|dir| format!("Formatting {}.\n", dir.display()));
        print(&lines.collect::<String>())
    }
}

fn info(file: PathBuf) -> Result<(), Failure> {
    let (mut found, mut problems, mut metadata) = (Vec::new(), Vec::new(), None);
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
