//! `kafka-storage`, for the scripts that format a directory before they start a broker. Barnabas needs none of that;
//! what such a script wants is a cluster with the id that it names.

use std::path::PathBuf;

use broker_config::{BrokerConfig, Sources};
use broker_server::run::settings;
use clap::{Args, Parser, Subcommand};
use storage::files::meta_properties::MetaProperties;
use storage::fs::RealFs;
use storage::random_id::random_uuid;
use storage::{LockedDirs, MetadataHome};

use super::{Options, say};
use crate::cli::failure::Failure;

/// Kafka's tool for log directories, under its own name.
#[derive(Debug, Parser)]
pub(super) struct Storage {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print an id for a new cluster.
    RandomUuid,
    /// Have the directories of a node belong to a cluster.
    Format(Format),
    /// Tell what the directories belong to.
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
    /// Leave alone what is formatted already.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Goes without saying where the file names no other controllers.
    #[arg(short, long)]
    standalone: bool,
    /// Who decides is in the file, or is found by the controllers among themselves.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// The first users are made when the node starts.
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,
}

impl Options for Storage {
    fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::RandomUuid => say(&format!("{}\n", random_uuid()?)),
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

/// The log directories, and the one for the metadata if that is another.
fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let of_storage = settings::data_dirs(config);
    let mut all = of_storage.log_dirs;
    all.extend(of_storage.metadata_dir.filter(|dir| !all.contains(dir)));
    all.sort();
    all
}

fn look(dir: &std::path::Path) -> Result<Option<MetaProperties>, Failure> {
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
            match look(dir)? {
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
            return say("All of the log directories are already formatted.\n");
        }
        let failed = |error: storage::DataDirsError| Failure::new(error.to_string());
        // Nothing is known of any topic here, so nobody has to look for metadata.
        let locked =
            LockedDirs::lock(&settings::data_dirs(&config), MetadataHome::Elsewhere, &RealFs);
        drop(locked.map_err(failed)?.format(Some(self.cluster_id), &RealFs).map_err(failed)?);
        let lines = new.iter().map(|dir| format!("Formatting {}.\n", dir.display()));
        say(&lines.collect::<String>())
    }
}

fn info(file: PathBuf) -> Result<(), Failure> {
    let (mut found, mut problems, mut metadata) = (Vec::new(), Vec::new(), None);
    for dir in directories(&load(file)?) {
        let path = dir.display();
        match look(&dir)? {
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
        return say(&text);
    }
    let noun = if problems.len() == 1 { "problem" } else { "problems" };
    say(&format!("{text}Found {noun}:\n{}\n", problems.concat()))?;
    Err(Failure::new("barnabas server formats the missing directories at startup"))
}
