//! Logging to stderr, and the readiness lines on stdout that containers and scripts wait for.
//!
//! Log levels can be changed per logger at run time with `kafka-configs.sh --entity-type broker-loggers`. At the
//! default level, requests are logged only if they fail; see [`repeats`].

mod aliases;
pub mod audit;
mod json;
mod one_line;
mod recent;
pub mod repeats;
mod truncate;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol_codec::BrokerId;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, Registry, fmt, reload};

use one_line::OneLine;
use recent::RecentLines;
use truncate::TruncatedFields;
pub use truncate::truncated;

/// The loggers whose levels can be read and changed: `root`, our modules and Kafka's audit log.
pub const LOGGERS: [&str; 11] = [
    ROOT,
    "broker",
    "broker::config",
    "broker::dispatch",
    "broker::group",
    "broker::handlers",
    "broker::net",
    "broker::replication",
    "controller",
    audit::TARGET,
    "storage",
];

const ROOT: &str = "root";

/// Kafka's level names and their `tracing` equivalents.
const LEVELS: [(&str, &str); 6] = [
    ("DEBUG", "debug"),
    ("ERROR", "error"),
    ("FATAL", "error"),
    ("INFO", "info"),
    ("TRACE", "trace"),
    ("WARN", "warn"),
];

/// The reason that logging could not be initialized.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    #[error(
        "barnabas.log.level={level} is not valid: expected a level, or levels per module such as \
         info,broker::group=debug"
    )]
    Level { level: String },
    #[error("cannot start the logging thread: {0}")]
    Thread(io::Error),
    #[error("logging is already initialized")]
    AlreadyInitialized,
}

/// The reason for rejecting a change of log levels. Each variant holds Kafka's message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterLevelError {
    /// The logger or the level does not exist.
    #[error("{0}")]
    InvalidConfig(String),
    /// The request removes the level of the root logger.
    #[error("{0}")]
    InvalidRequest(String),
}

/// Log levels that can be changed at run time. Clones change the same levels.
#[derive(Clone)]
pub struct LogLevels {
    state: Arc<Mutex<LevelState>>,
    recent: RecentLines,
}

struct LevelState {
    /// The value of `barnabas.log.level`.
    configured: String,
    /// Levels set at run time, by logger.
    set: BTreeMap<&'static str, &'static str>,
    /// None in tests, where nothing is logged.
    reload: Option<reload::Handle<Targets, Registry>>,
}

impl std::fmt::Debug for LogLevels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogLevels").field("filter", &self.state.lock().filter()).finish()
    }
}

/// Initializes logging to stderr with the filter `level`. Call it once per process.
///
/// # Errors
/// `level` is invalid, the logging thread cannot start, or logging is already initialized.
pub fn init(level: &str, format: LogFormat) -> Result<LogLevels, LoggingError> {
    let (filter, handle) = reload::Layer::new(parse_filter(level)?);
    let colours = format == LogFormat::Text && io::IsTerminal::is_terminal(&io::stderr());
    let lines = fmt::layer().fmt_fields(TruncatedFields);
    let recent = RecentLines::default();
    let kept = recent.clone();
    // Lines below INFO can quote requests.
    let kept = (move || OneLine { to: kept.clone(), colours }).with_max_level(tracing::Level::INFO);
    let lines = lines.with_writer((move || OneLine { to: io::stderr(), colours }).and(kept));
    let lines = match format {
        LogFormat::Text => lines.with_ansi(colours).boxed(),
        LogFormat::Json => lines.with_ansi(false).event_format(json::Json).boxed(),
    };
    let repeats = repeats::RepeatFilter::start().map_err(LoggingError::Thread)?;
    let registry = tracing_subscriber::registry().with(filter).with(lines).with(repeats);
    registry.try_init().map_err(|_| LoggingError::AlreadyInitialized)?;
    let state =
        LevelState { configured: level.to_owned(), set: BTreeMap::new(), reload: Some(handle) };
    Ok(LogLevels { state: Arc::new(Mutex::new(state)), recent })
}

fn parse_filter(level: &str) -> Result<Targets, LoggingError> {
    aliases::expand(level).parse().map_err(|_| LoggingError::Level { level: level.to_owned() })
}

/// Logs a fatal error to stderr as JSON, regardless of the log level and even before [`init`].
pub fn log_fatal_json(message: &str) {
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(false).event_format(json::Json);
    let registry = tracing_subscriber::registry().with(lines);
    tracing::subscriber::with_default(registry, || tracing::error!("{message}"));
}

static ARE_ANNOUNCEMENTS_DISABLED: AtomicBool = AtomicBool::new(false);

/// Makes [`announce`] print nothing, for a process whose stdout is parsed.
pub fn disable_announcements() {
    ARE_ANNOUNCEMENTS_DISABLED.store(true, Ordering::Relaxed);
}

/// Prints a line to stdout, where containers and test harnesses wait for it.
#[allow(clippy::print_stdout, reason = "scripts wait for the readiness lines on stdout")]
pub fn announce(line: &str) {
    use std::io::Write as _;
    if ARE_ANNOUNCEMENTS_DISABLED.load(Ordering::Relaxed) {
        return;
    }
    let mut stdout = io::stdout().lock();
    // A closed stdout is no reason to stop.
    let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
}

/// Prints Kafka's log lines for a broker that has been unfenced.
pub fn announce_unfenced(node_id: BrokerId) {
    announce(&format!(
        "[BrokerLifecycleManager id={node_id}] The broker has caught up. \
         Transitioning from STARTING to RECOVERY."
    ));
    announce(&format!(
        "[BrokerLifecycleManager id={node_id}] The broker has been unfenced. \
         Transitioning from RECOVERY to RUNNING."
    ));
}

/// Prints Kafka's final startup line.
pub fn announce_ready(node_id: BrokerId) {
    announce(&format!("[KafkaRaftServer nodeId={node_id}] Kafka Server started"));
}

impl LogLevels {
    /// Creates levels that are not connected to a subscriber, for tests.
    pub fn detached(level: &str) -> Self {
        let state = LevelState { configured: level.to_owned(), set: BTreeMap::new(), reload: None };
        Self { state: Arc::new(Mutex::new(state)), recent: RecentLines::default() }
    }

    /// Returns the last 1,000 lines of the levels INFO and above, oldest first.
    pub fn recent_lines(&self) -> Vec<String> {
        self.recent.get()
    }

    /// Returns every logger with Kafka's name for its level.
    pub fn all(&self) -> Vec<(&'static str, &'static str)> {
        let state = self.state.lock();
        LOGGERS.into_iter().map(|logger| (logger, state.level(logger))).collect()
    }

    /// Atomically sets the levels of some loggers. `None` removes a logger's override.
    ///
    /// # Errors
    /// A logger or level is unknown. The messages are Kafka's.
    pub fn alter(
        &self,
        changes: &[(&str, Option<&str>)],
        validate_only: bool,
    ) -> Result<(), AlterLevelError> {
        let mut checked = Vec::with_capacity(changes.len());
        for (logger, level) in changes {
            checked.push((known_logger(logger)?, known_level(logger, *level)?));
        }
        if validate_only {
            return Ok(());
        }
        let mut state = self.state.lock();
        for (logger, level) in checked {
            match level {
                Some(level) => state.set.insert(logger, level),
                None => state.set.remove(logger),
            };
        }
        let filter = parse_filter(&state.filter())
            .map_err(|error| AlterLevelError::InvalidConfig(error.to_string()))?;
        if let Some(Err(error)) = state.reload.as_ref().map(|handle| handle.reload(filter)) {
            tracing::error!(%error, "Failed to change the log levels");
        }
        Ok(())
    }
}

fn known_logger(name: &str) -> Result<&'static str, AlterLevelError> {
    let known = LOGGERS.into_iter().find(|logger| *logger == name);
    known.ok_or_else(|| AlterLevelError::InvalidConfig(format!("Logger {name} does not exist!")))
}

fn known_level(logger: &str, level: Option<&str>) -> Result<Option<&'static str>, AlterLevelError> {
    let Some(level) = level else {
        if logger == ROOT {
            let message = format!("Removing the log level of the {ROOT} logger is not allowed");
            return Err(AlterLevelError::InvalidRequest(message));
        }
        return Ok(None);
    };
    let known = LEVELS.into_iter().find(|(kafka, _)| *kafka == level).map(|(_, ours)| ours);
    known.map(Some).ok_or_else(|| {
        let valid = LEVELS.map(|(kafka, _)| kafka).join(", ");
        AlterLevelError::InvalidConfig(format!(
            "Cannot set the log level of {logger} to {level} as it is not a supported log level. \
             Valid log levels are {valid}"
        ))
    })
}

impl LevelState {
    /// Returns the effective filter directives.
    fn filter(&self) -> String {
        let mut directives = vec![self.configured.clone()];
        // Later directives win; the map has outer modules before inner ones.
        if let Some(root) = self.set.get(ROOT) {
            directives.push((*root).to_owned());
        }
        let of_modules = self.set.iter().filter(|(logger, _)| **logger != ROOT);
        directives.extend(of_modules.map(|(logger, level)| format!("{logger}={level}")));
        directives.join(",")
    }

    /// Returns a logger's own level, or that of its nearest parent module.
    fn level(&self, logger: &str) -> &'static str {
        let filter = self.filter();
        let mut nearest = ("", "INFO");
        for directive in filter.split(',') {
            let (target, level) = directive.split_once('=').unwrap_or(("", directive));
            let target = target.trim();
            let level = level.trim();
            let applies = target.is_empty()
                || logger.strip_prefix(target).is_some_and(|r| r.is_empty() || r.starts_with("::"));
            let shown = LEVELS.iter().find(|(_, ours)| ours.eq_ignore_ascii_case(level));
            let shown = shown.map(|(kafka, _)| *kafka);
            if let (true, Some(shown)) = (applies && target.len() >= nearest.0.len(), shown) {
                nearest = (target, shown);
            }
        }
        nearest.1
    }
}

/// The format of log lines (`barnabas.log.format`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(levels: &LogLevels, logger: &str) -> &'static str {
        levels.all().into_iter().find(|(name, _)| *name == logger).unwrap().1
    }

    #[test]
    fn levels_are_inherited_set_and_reset() {
        let levels = LogLevels::detached("warn,broker::group=debug");
        assert_eq!(level(&levels, "root"), "WARN");
        assert_eq!(level(&levels, "broker"), "WARN");
        assert_eq!(level(&levels, "broker::group"), "DEBUG");
        levels.alter(&[("broker", Some("TRACE")), ("root", Some("ERROR"))], false).unwrap();
        assert_eq!(level(&levels, "broker::net"), "TRACE");
        assert_eq!(level(&levels, "broker::group"), "DEBUG");
        assert_eq!(level(&levels, "storage"), "ERROR");
        levels.alter(&[("broker", None)], false).unwrap();
        assert_eq!(level(&levels, "broker::net"), "ERROR");
        levels.alter(&[("broker", Some("INFO"))], true).unwrap();
        assert_eq!(level(&levels, "broker::net"), "ERROR");
    }

    #[test]
    fn later_and_more_specific_directives_win() {
        let filter = parse_filter("trace,broker=info,broker::group=debug,warn").unwrap();
        assert!(filter.would_enable("broker_coordinator::group::classic", &tracing::Level::DEBUG));
        assert!(filter.would_enable("broker_server", &tracing::Level::INFO));
        assert!(!filter.would_enable("broker_server", &tracing::Level::DEBUG));
        assert!(!filter.would_enable("storage", &tracing::Level::INFO));
        assert!(!filter.would_enable("object_store::client", &tracing::Level::ERROR));
    }

    #[test]
    fn errors_match_kafka() {
        let levels = LogLevels::detached("info");
        let rejection =
            |logger, level| levels.alter(&[(logger, level)], false).unwrap_err().to_string();
        assert_eq!(rejection("kafka.server", Some("INFO")), "Logger kafka.server does not exist!");
        assert_eq!(
            rejection("root", None),
            "Removing the log level of the root logger is not allowed"
        );
        assert_eq!(
            rejection("broker", Some("LOUD")),
            "Cannot set the log level of broker to LOUD as it is not a supported log level. \
             Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
        );
    }
}
