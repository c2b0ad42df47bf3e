//! `barnabas storage import`: the arguments for importing Apache Kafka's data.

use std::path::PathBuf;

use broker_import::Import;
use clap::Args;

#[derive(Debug, Args)]
pub(in crate::cli) struct ImportArgs {
    /// Kafka's server.properties, or its only log directory.
    path: PathBuf,
    /// Run the checks and show the result without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Set a config, overriding the file and the environment. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

impl ImportArgs {
    pub(in crate::cli) fn into_import(self, environment: Vec<(String, String)>) -> Import {
        let Self { path, dry_run, overrides } = self;
        Import { path, overrides, environment, dry_run }
    }
}
