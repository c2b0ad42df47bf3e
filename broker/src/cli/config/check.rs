//! `barnabas config check`: validates a node's configuration without starting it.

use std::path::PathBuf;

use broker_config::{BrokerConfig, Sources, validate_sources};
use broker_security::kerberos;
use broker_security::tls::NodeTls;
use clap::Args;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::session::{OutputArgs, Printable};
use crate::cli::style::Style;

#[derive(Debug, Args)]
pub(in crate::cli) struct CheckArgs {
    /// A server.properties file.
    file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct CheckReport {
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl CheckArgs {
    pub(super) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let sources = Sources { file: self.file, environment, ..Sources::default() };
        let validation = validate_sources(&sources);
        let mut errors: Vec<String> = validation.errors.iter().map(ToString::to_string).collect();
        if errors.is_empty()
            && let Ok(loaded) = BrokerConfig::load(&sources)
        {
            // A node reads its keystores, truststores and keytabs first when it starts.
            errors.extend(NodeTls::open(&loaded.config).err().map(|error| error.to_string()));
            errors
                .extend(kerberos::check(&loaded.config.sasl).err().map(|error| error.to_string()));
        }
        let report = CheckReport { errors, warnings: validation.warnings };
        self.output.show(&report)?;
        if report.errors.is_empty() {
            return Ok(());
        }
        Err(Failure::new("a node would not start with this configuration; fix the errors above"))
    }
}

impl Printable for CheckReport {
    fn text(&self) -> String {
        let error = Style::Bad.paint("error");
        let warning = Style::Warning.paint("warning");
        let errors = self.errors.iter().map(|message| format!("{error}: {message}\n"));
        let warnings = self.warnings.iter().map(|message| format!("{warning}: {message}\n"));
        let text: String = errors.chain(warnings).collect();
        if text.is_empty() { Style::Good.paint("No problems found.") + "\n" } else { text }
    }
}
