//! The `barnabas` binary: parses the command line, then runs a command or the server.

use std::process::ExitCode;
use std::time::Instant;

use broker::cli::{self, Invocation};
use broker_common::logging;
use broker_common::logging::LogFormat;
use broker_config::{BrokerConfig, LoadedConfig};
use broker_server::run;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let started = Instant::now();
    let sources = match cli::parse() {
        Invocation::Serve(sources) => sources,
        Invocation::Run(command) => return command.run(),
    };
    match serve(&sources, started) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            match sources.log_format() {
                LogFormat::Json => logging::log_fatal_json(&message),
                _ => print_error(&message),
            }
            ExitCode::FAILURE
        }
    }
}

fn serve(sources: &broker_config::Sources, started: Instant) -> Result<(), String> {
    let LoadedConfig { config, notes, warnings } =
        BrokerConfig::load(sources).map_err(|error| error.to_string())?;
    let observe = &config.observability;
    let levels =
        logging::init(&observe.log_level, observe.log_format).map_err(|error| error.to_string())?;
    for note in notes {
        tracing::info!("{note}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    run::run(config, levels, started, broker_console::start).map_err(|error| error.to_string())
}

#[allow(clippy::print_stderr, reason = "prints the fatal error")]
fn print_error(message: &str) {
    eprintln!("barnabas: {message}");
}
