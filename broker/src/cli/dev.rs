//! `barnabas dev`: a temporary single-node broker for the tests of an application.
//!
//! Stdout carries exactly one line, the JSON object that announces readiness. `docs/develop/testing-applications.md`
//! describes it.

mod directory;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::time::{Duration, Instant};

use broker_config::table::{self, Scope};
use broker_config::{BrokerConfig, Endpoint, LoadedConfig, Sources};
use broker_data_plane::broker::Broker;
use broker_server::run::{self, DevOptions};
use clap::Args;
use controller::command::NewTopic;
use node_common::logging;
use node_common::sort::CollectBTree as _;

use self::directory::TemporaryDirectory;
use super::advice::key_hint;
use super::failure::Failure;
use super::session::parse_config;

const EXAMPLES: &str = "Examples:\n  barnabas dev --topic orders:3 --topic payments\n      Start a \
     broker with two topics.\n  barnabas dev --topic users:3:cleanup.policy=compact\n      Start a \
     broker with a compacted topic.\n  barnabas dev --override auto.create.topics.enable=false\n      \
     Start a broker that does not create topics automatically.";

/// The configs that differ from those of `barnabas server`. `--override` takes precedence.
const DEFAULTS: &[&str] = &[
    "listeners=PLAINTEXT://127.0.0.1:0",
    "barnabas.http.listeners=http://127.0.0.1:0",
    "barnabas.registry.listeners=http://127.0.0.1:0",
    // The journal is useless without fsync.
    "barnabas.durability=kafka",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    // Members of KIP-848 style groups receive a new assignment only with a heartbeat response.
    "group.consumer.heartbeat.interval.ms=100",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.share.heartbeat.interval.ms=100",
    "group.share.min.heartbeat.interval.ms=100",
    "group.streams.heartbeat.interval.ms=100",
    "group.streams.min.heartbeat.interval.ms=100",
];

/// The config keys that would store data without fsync outside the temporary directory, or in a real cluster.
const FIXED_KEYS: [&str; 6] = [
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "process.roles",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

/// How often the broker checks whether its parent process has exited.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DevArgs {
    /// Create a topic, optionally with topic configs, before reporting readiness. May be repeated.
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS][:KEY=VALUE]...", value_parser = parse_topic)]
    topics: Vec<NewTopic>,
    /// Set a broker config. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<String>,
}

impl DevArgs {
    pub(super) fn run(self) -> Result<(), Failure> {
        let started = Instant::now();
        let parent = parent_id();
        exit_with_parent(parent)?;
        storage::fs::RealFs::disable_fsync();
        controller::raft::sled_store::temporary::enable();
        logging::disable_announcements();

        let directory = TemporaryDirectory::create()?;
        let data_dir = directory.data_dir();
        let LoadedConfig { config, notes, warnings } = load_config(&data_dir, self.overrides)?;
        let observability = &config.observability;
        let levels = logging::init(&observability.log_level, observability.log_format)
            .map_err(|error| Failure::usage(error.to_string()))?;
        notes.iter().for_each(|note| tracing::info!("{note}"));
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        tracing::info!("This broker exits and deletes its data when process {parent} exits");

        let options = DevOptions {
            topics: self.topics,
            on_ready: Box::new(move |broker, http_urls, registry_urls| {
                print_ready(broker, http_urls, registry_urls, &data_dir)
            }),
        };
        run::run_with(config, levels, started, broker_console::start, Some(options))
            .map_err(|error| Failure::new(error.to_string()))
    }
}

/// Loads the configuration. An unknown key is an error, because a test that passes does not show the broker's warnings.
fn load_config(data_dir: &Path, overrides: Vec<String>) -> Result<LoadedConfig, Failure> {
    let mut sources = Sources::default();
    sources.overrides.extend(DEFAULTS.iter().map(|&line| line.to_owned()));
    sources.overrides.push(format!("log.dirs={}", data_dir.display()));
    sources.overrides.extend(overrides);
    let load = |sources: &Sources| {
        BrokerConfig::load(sources).map_err(|error| Failure::usage(error.to_string()).keep_lines())
    };
    let loaded = load(&sources)?;
    let unknown = loaded.config.unknown_key_messages();
    if !unknown.is_empty() {
        return Err(Failure::usage(unknown.join("\n")).keep_lines());
    }
    if !loaded.config.http.listeners.iter().all(Endpoint::is_loopback) {
        return Ok(loaded);
    }
    // Only local processes reach the console, and they can make the same changes through the Kafka listener.
    sources.overrides.insert(0, "barnabas.http.write=true".to_owned());
    load(&sources)
}

/// Starts a thread that exits the process when it has a new parent. The data is not worth a clean shutdown, and
/// [`TemporaryDirectory`] is removed after any kind of exit.
///
/// `PR_SET_PDEATHSIG` is not used, because macOS lacks it and it fires when only the spawning thread exits.
fn exit_with_parent(parent: u32) -> io::Result<()> {
    let watch = move || {
        while parent_id() == parent {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        // Logging here could block forever on a pipe that is no longer read.
        std::process::exit(0);
    };
    std::thread::Builder::new().name("parent-watch".to_owned()).spawn(watch).map(drop)
}

/// Prints the JSON line. If stdout is a pipe, this fails when the parent exited before its process ID was read.
fn print_ready(
    broker: &Broker,
    http_urls: &[String],
    registry_urls: &[String],
    data_dir: &Path,
) -> io::Result<()> {
    let image = broker.image();
    let endpoints = image.brokers.get(broker.node_id()).map_or(&[][..], |own| &own.endpoints);
    let address = |host: &str, port| {
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    };
    let listeners: BTreeMap<&str, String> =
        endpoints.iter().map(|item| (&*item.name, address(&item.host, item.port))).collect_btree();
    let line = serde_json::json!({
        "bootstrap_servers": endpoints.first().map(|first| address(&first.host, first.port)),
        "listeners": listeners,
        "http_url": http_urls.first(),
        "schema_registry_url": registry_urls.first(),
        "cluster_id": broker.identity().cluster_id().map(|id| &**id),
        "data_dir": data_dir.to_string_lossy(),
        "pid": std::process::id(),
    });
    let mut stdout = io::stdout().lock();
    writeln!(stdout, "{line}")?;
    stdout.flush()
}

/// Parses `NAME[:PARTITIONS][:KEY=VALUE]...`. Commas cannot separate the configs, because values such as
/// `compact,delete` contain them.
fn parse_topic(text: &str) -> Result<NewTopic, String> {
    let mut fields = text.split(':').peekable();
    let name = fields.next().unwrap_or_default().into();
    let num_partitions = match fields.next_if(|field| !field.contains('=')).map(str::parse::<i32>) {
        None => -1,
        Some(Ok(count @ 1..)) => count,
        Some(_) => {
            return Err("the partition count must be a positive integer, as in orders:3".to_owned());
        }
    };
    let mut configs = Vec::new();
    for field in fields {
        let (key, value) = parse_config(field)?;
        if table::find(Scope::Topic, &key).is_none() {
            let hint = key_hint(Scope::Topic, &key);
            let hint =
                hint.as_deref().unwrap_or("expected a form such as orders:3:retention.ms=1h");
            return Err(format!("{key} is not a topic config; {hint}"));
        }
        configs.push((key.into(), Some(value.into())));
    }
    Ok(NewTopic { name, num_partitions, replication_factor: -1, configs, ..NewTopic::default() })
}

fn parse_override(text: &str) -> Result<String, String> {
    match text.split_once('=').map(|(key, _)| key.trim()) {
        None => Err("expected KEY=VALUE".to_owned()),
        Some(key) if FIXED_KEYS.contains(&key) => Err(format!(
            "{key} cannot be set, because barnabas dev runs a single node with temporary data; set \
             TMPDIR to choose the location of the data, or use barnabas server"
        )),
        Some(_) => Ok(text.to_owned()),
    }
}
