//! The `barnabas` binary: parses the command line, then runs a command or the server.

use std::process::ExitCode;
use std::time::Instant;

use broker::cli::{self, Invocation};
use broker_common::logging;
use broker_common::logging::LogFormat;
use broker_config::{BrokerConfig, Loaded};
use broker_server::run;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let started = Instant::now();
    let sources = match cli::parse() {
        Invocation::Serve(sources) => sources,
        Invocation::Once(command) => return command.run(),
    };
    match serve(&sources, started) {
        Ok(()) => ExitCode::SUCCESS,
        Err(sentence) => {
            match sources.log_format() {
                LogFormat::Json => logging::complain_in_json(&sentence),
                _ => complain(&sentence),
            }
            ExitCode::FAILURE
        }
    }
}

fn serve(sources: &broker_config::Sources, started: Instant) -> Result<(), String> {
    let Loaded { config, notes, warnings } =
        BrokerConfig::load(sources).map_err(|error| error.to_string())?;
    let observe = &config.observe;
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
fn complain(sentence: &str) {
    eprintln!("barnabas: {sentence}");
}
