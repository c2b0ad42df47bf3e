//! The `barnabas` binary: parses the command line, then runs a command or the server.

use std::process::ExitCode;
use std::time::Instant;

use broker::cli::{self, Invocation};
use broker_allocator as _;
use broker_config::jvm::SystemProperties;
use broker_config::{BrokerConfig, LoadedConfig};
use broker_server::run;
use node_common::logging;
use node_common::logging::{LogFormat, LoggingError};

/// The exit code for an invalid configuration: `EX_CONFIG` of `sysexits.h`. The systemd unit does not restart after it.
const INVALID_CONFIG: u8 = 78;

/// The reason that a node failed to start or had to stop.
struct Fatal {
    message: String,
    exit_code: ExitCode,
}

impl Fatal {
    fn new(error: &impl ToString, is_invalid_config: bool) -> Self {
        let exit_code = if is_invalid_config { INVALID_CONFIG.into() } else { ExitCode::FAILURE };
        Self { message: error.to_string(), exit_code }
    }
}

fn main() -> ExitCode {
    let started = Instant::now();
    // The Kerberos library reads the location of its config only from the environment.
    #[expect(unsafe_code, reason = "there is no safe way to set a variable")]
    if let Some(file) = SystemProperties::of_process().get("java.security.krb5.conf") {
        // SAFETY: The process has no other thread yet.
        unsafe { std::env::set_var("KRB5_CONFIG", file) };
    }
    let sources = match cli::parse() {
        Invocation::Serve(sources) => sources,
        Invocation::Run(command) => return command.run(),
    };
    match serve(&sources, started) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Fatal { message, exit_code }) => {
            match sources.log_format() {
                LogFormat::Json => logging::log_fatal_json(&message),
                _ => print_error(&message),
            }
            exit_code
        }
    }
}

fn serve(sources: &broker_config::Sources, started: Instant) -> Result<(), Fatal> {
    let LoadedConfig { config, notes, warnings } =
        BrokerConfig::load(sources).map_err(|error| Fatal::new(&error, true))?;
    let observe = &config.observability;
    let levels = logging::init(&observe.log_level, observe.log_format)
        .map_err(|error| Fatal::new(&error, matches!(error, LoggingError::Level { .. })))?;
    for note in notes {
        tracing::info!("{note}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    run::run(config, levels, started, broker_console::start)
        .map_err(|error| Fatal::new(&error, error.is_invalid_config()))
}

#[allow(clippy::print_stderr, reason = "prints the fatal error")]
fn print_error(message: &str) {
    eprintln!("barnabas: {message}");
}
