//! Emulates `kafka-cluster`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use super::nodes::{BootstrapArgs, ClientProperties};
use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// Show the cluster ID (compatible with kafka-cluster.sh).
#[derive(Debug, Parser)]
pub(super) struct ClusterTool {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the cluster ID.
    ClusterId(ClusterIdArgs),
}

#[derive(Debug, Args)]
struct ClusterIdArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Client properties file.
    #[arg(short, long, alias = "command-config", value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ToolOptions for ClusterTool {
    fn run(self) -> Result<(), Failure> {
        let Action::ClusterId(ClusterIdArgs { bootstrap, config }) = self.action;
        let properties = ClientProperties::read(config.as_deref(), &[])?;
        let id = bootstrap.run(&properties, async |cluster| Ok(cluster.id()))?;
        print(&match id {
            Some(id) => format!("Cluster ID: {id}\n"),
            None => "No cluster ID found. The Kafka version is probably too old.\n".to_owned(),
        })
    }
}
