//! `barnabas config check`: validates a node's configuration without starting it.

use std::path::PathBuf;

use broker_config::{Sources, judge};
use clap::Args;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::session::{OutputArgs, Shown};

#[derive(Debug, Args)]
pub(in crate::cli) struct CheckArgs {
    /// A server.properties file.
    file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct Said {
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl CheckArgs {
    pub(super) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let sources = Sources { file: self.file, environment, ..Sources::default() };
        let judged = judge(&sources);
        let errors: Vec<String> = judged.errors.iter().map(ToString::to_string).collect();
        let said = Said { errors, warnings: judged.warnings };
        self.output.show(&said)?;
        if said.errors.is_empty() {
            return Ok(());
        }
        Err(Failure::new("a node would not start with this configuration; fix the errors above"))
    }
}

impl Shown for Said {
    fn text(&self) -> String {
        let errors = self.errors.iter().map(|said| format!("error: {said}\n"));
        let warnings = self.warnings.iter().map(|said| format!("warning: {said}\n"));
        let text: String = errors.chain(warnings).collect();
        if text.is_empty() { "No problems found.\n".to_owned() } else { text }
    }
}
