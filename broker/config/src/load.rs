//! Merges the config sources. In order of precedence: command line, environment, file, built-in values.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node_common::java_text;
use node_common::logging::LogFormat;

use super::aiven;
use super::env::{self, Environment};
use super::error::ConfigError;
use super::properties;
use super::providers;
use super::secrets;
use super::settings::{Layers, Origin, Setting, Settings};
use super::zookeeper;

/// The sources of the static configuration.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// `server.properties`.
    pub file: Option<PathBuf>,
    /// `--override key=value`, in order.
    pub overrides: Vec<String>,
    /// Environment variables. `barnabas server` passes them, and plain `barnabas` does not.
    pub environment: Vec<(String, String)>,
}

/// The merged configs, with the messages to log once logging is initialized.
#[derive(Debug, Default)]
pub(super) struct Merged {
    pub settings: Settings,
    pub cluster_id: Option<String>,
    pub format_args: Vec<String>,
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
    pub in_image: bool,
}

/// Built-in values for an unconfigured single node. Any source can override them.
const NODE: &[(&str, &str)] = &[("process.roles", "broker,controller"), ("node.id", "1")];

/// The default log directory. Kafka's is in `/tmp`, which may be erased when the machine restarts.
const LOG_DIR: &str = "./barnabas-data";

/// The default log directory in the Docker image, which is in its volume.
const IMAGE_LOG_DIR: &str = "/var/lib/barnabas/data";

/// Kafka's default log directory, which release 0.1.0 also used with a config file.
pub const KAFKA_LOG_DIR: &str = "/tmp/kafka-logs";

/// Defaults used without a config file, like those in Kafka's image: one working node on localhost.
const ZERO_CONFIG: &[(&str, &str)] =
    &[("listeners", "PLAINTEXT://localhost:9092"), ("log.dirs", LOG_DIR)];

/// More defaults used without a config file. They apply only if none of the [`CLUSTER_KEYS`] is set.
const SINGLE_NODE: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

/// More defaults of a [`SINGLE_NODE`] outside the image, which keeps the defaults of the images that it replaces. The
/// delay only saves rebalances when many members start together, and no client depends on it (KIP-134).
const LOCAL_NODE: &[(&str, &str)] = &[("group.initial.rebalance.delay.ms", "0")];

/// Heartbeat timing for a node of a cluster. With Kafka's 2 s and 9 s, a controller failover followed by a full session
/// would stall clients for more than 10 s. The two values depend on each other, so setting either disables both.
const HEARTBEATS: &[(&str, &str)] =
    &[("broker.heartbeat.interval.ms", "1000"), ("broker.session.timeout.ms", "6000")];

/// A node that sets none of these keys can neither join a cluster nor be joined by other nodes.
const CLUSTER_KEYS: [&str; 3] = [
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

/// The lists that scripts build by appending to a string, which can leave a comma at the end.
const LISTENER_LISTS: [&str; 4] = [
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "controller.listener.names",
];

/// Defaults in the Docker image, so that the broker is reachable through a published port and stores its data in the
/// volume.
const IMAGE: &[(&str, &str)] = &[
    ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ("listeners", "PLAINTEXT://:9092"),
    ("log.dirs", IMAGE_LOG_DIR),
];

/// The volume and data paths of the Apache, Confluent and Bitnami images. Compose files written for these images omit
/// `log.dirs` and expect the data in the volume.
const VOLUMES: &[(&str, &str)] =
    &[("/var/lib/kafka/data", "/var/lib/kafka/data"), ("/bitnami/kafka", "/bitnami/kafka/data")];

/// Returns the default `log.dirs` if a volume is mounted at the path that another Kafka image uses.
fn log_dirs_of_another_image(is_mounted: impl Fn(&Path) -> bool) -> Option<&'static str> {
    let volume = VOLUMES.iter().find(|(volume, _)| is_mounted(Path::new(volume)));
    volume.map(|(_, log_dirs)| *log_dirs)
}

/// Returns the default log directory of a node with a config file. Other images use [`KAFKA_LOG_DIR`] for such a file, so a
/// container may have its volume there.
fn log_dir_with_file(in_image: bool, is_mounted: impl Fn(&Path) -> bool) -> &'static str {
    if !in_image {
        LOG_DIR
    } else if is_mounted(Path::new(KAFKA_LOG_DIR)) {
        KAFKA_LOG_DIR
    } else {
        log_dirs_of_another_image(is_mounted).unwrap_or(IMAGE_LOG_DIR)
    }
}

/// Returns whether `directory` is a mount point.
fn is_mounted(directory: &Path) -> bool {
    let device = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.dev()).ok();
    let parent = directory.parent().and_then(device);
    device(directory).is_some_and(|device| parent.is_some_and(|parent| parent != device))
}

impl Sources {
    pub(super) fn merge(&self) -> Result<Merged, ConfigError> {
        let (merged, result) = self.gather();
        result.map(|()| merged)
    }

    /// Returns the configured log format, even if other parts of the configuration are invalid.
    pub fn log_format(&self) -> LogFormat {
        let (merged, _) = self.gather();
        match merged.settings.get("barnabas.log.format") {
            Some(setting) if setting.value == "json" => LogFormat::Json,
            _ => LogFormat::Text,
        }
    }

    /// Returns all configs that could be read, and the first error.
    fn gather(&self) -> (Merged, Result<(), ConfigError>) {
        let mut merged = Merged::default();
        let Environment { settings, cluster_id, format_args, notes, mounted } =
            env::read(self.environment.clone());
        merged.in_image = mounted.is_some();
        let file = self.file.clone().or(mounted.filter(|path| path.exists()));
        let mut result = file.as_ref().map_or(Ok(()), |path| merged.add_file(path));
        merged.settings.extend(settings);
        merged.cluster_id = cluster_id;
        merged.format_args = format_args;
        merged.notes.extend(notes);
        for given in &self.overrides {
            result = result.and(merged.add_override(given));
        }
        merged.remove_trailing_commas();
        result = result.and(zookeeper::translate(&mut merged.settings));
        merged.add_built_in(NODE);
        merged.add_heartbeat_timing();
        if file.is_none() {
            if merged.in_image {
                let log_dirs = log_dirs_of_another_image(is_mounted);
                merged.add_built_in(log_dirs.map(|dirs| ("log.dirs", dirs)).as_slice());
                merged.add_built_in(IMAGE);
            }
            merged.add_built_in(ZERO_CONFIG);
            if !CLUSTER_KEYS.iter().any(|key| merged.settings.contains_key(*key)) {
                merged.add_built_in(SINGLE_NODE);
                if !merged.in_image {
                    merged.add_built_in(LOCAL_NODE);
                }
            }
        } else {
            merged.add_built_in(&[("log.dir", log_dir_with_file(merged.in_image, is_mounted))]);
        }
        result = result
            .and_then(|()| secrets::resolve(&mut merged.settings, Path::new(secrets::DIRECTORY)))
            .and_then(|()| providers::resolve(&mut merged.settings, &self.environment))
            .and_then(|()| aiven::translate(&mut merged.settings));
        (merged, result)
    }
}

/// Reads a properties file as ISO-8859-1, as Kafka does, so every byte is valid.
fn read(path: &Path) -> Result<String, ConfigError> {
    let text = node_common::bounded_file::read_argument(path)
        .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
    Ok(text.to_latin1())
}

/// Returns whether a value that was decoded as ISO-8859-1 looks like UTF-8.
fn meant_as_utf8(value: &str) -> bool {
    let bytes: Result<Vec<u8>, _> = value.chars().map(u8::try_from).collect();
    !value.is_ascii() && bytes.is_ok_and(|bytes| std::str::from_utf8(&bytes).is_ok())
}

impl Merged {
    fn add_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let name: Arc<str> = path.display().to_string().into();
        let properties = properties::parse(&read(path)?)
            .map_err(|source| ConfigError::Syntax { path: path.to_owned(), source })?;
        for property in properties {
            if meant_as_utf8(&property.value) {
                let key = &property.key;
                let line = property.line;
                self.warnings.push(format!(
                    "{name}:{line}: the value of {key} looks like UTF-8 but is read as \
                     ISO-8859-1, as in Kafka; write non-ASCII characters as \\uXXXX"
                ));
            }
            let origin = Origin::File { path: name.clone(), line: property.line };
            let setting =
                Setting { value: java_text::trim_end(&property.value).to_owned(), origin };
            let earlier = self.settings.insert(property.key.clone(), setting);
            if let Some(Setting { origin: Origin::File { line, .. }, .. }) = earlier {
                let key = property.key;
                let last = property.line;
                self.warnings.push(format!(
                    "{name}:{last}: {key} is also set on line {line}; the last value is used"
                ));
            }
        }
        Ok(())
    }

    fn add_override(&mut self, given: &str) -> Result<(), ConfigError> {
        let (key, value) = given
            .split_once('=')
            .filter(|(key, _)| !key.trim().is_empty())
            .ok_or_else(|| ConfigError::Override { given: given.to_owned() })?;
        let setting =
            Setting { value: java_text::trim(value).to_owned(), origin: Origin::Override };
        self.settings.insert(key.trim().to_owned(), setting);
        Ok(())
    }

    fn remove_trailing_commas(&mut self) {
        for key in LISTENER_LISTS {
            if let Some(setting) = self.settings.get_mut(key)
                && let Some(list) = setting.value.trim_end().strip_suffix(',')
            {
                setting.value = list.to_owned();
            }
        }
    }

    /// Adds [`HEARTBEATS`] unless the node runs alone or configures its own timing.
    fn add_heartbeat_timing(&mut self) {
        let value = |key: &str| self.settings.get(key).map_or("", |setting| setting.value.as_str());
        let quorum = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
        let is_combined =
            ["broker", "controller"].map(|role| value("process.roles").contains(role));
        let is_alone =
            is_combined == [true; 2] && !quorum.iter().any(|key| value(key).contains(','));
        if !is_alone && !HEARTBEATS.iter().any(|(key, _)| self.settings.contains_key(*key)) {
            self.add_built_in(HEARTBEATS);
        }
    }

    /// Adds the built-in values of keys that are still unset.
    fn add_built_in(&mut self, built_in: &[(&str, &str)]) {
        for (key, value) in built_in {
            let related_key = match *key {
                "node.id" => "broker.id",
                "log.dirs" => "log.dir",
                "log.dir" => "log.dirs",
                // If `listeners` is set, derive the advertised listeners from it, as Kafka does.
                "advertised.listeners" => "listeners",
                key => key,
            };
            if !self.settings.contains_key(related_key) && !self.settings.contains_key(*key) {
                let setting = Setting { value: (*value).to_owned(), origin: Origin::BuiltIn };
                self.settings.insert((*key).to_owned(), setting);
            }
        }
    }
}

impl Layers {
    /// Returns the log directory if the node has a config file, but no source sets `log.dirs` or `log.dir`.
    pub fn implicit_log_dir(&self) -> Option<&str> {
        let setting = self.get("log.dir").filter(|setting| setting.origin == Origin::BuiltIn);
        setting.map(|setting| setting.value.as_str())
    }
}

/// Copies `node.id` to `broker.id` or the reverse, so that DescribeConfigs shows both.
pub(super) fn mirror_node_id(settings: &mut Settings) {
    for (name, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
        if let Some(setting) = settings.get(other).cloned() {
            settings.entry(name.to_owned()).or_insert(setting);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_node_without_a_file_has_no_initial_rebalance_delay() {
        let delay = |file: Option<&str>, variables: &[(&str, &str)]| {
            let environment =
                variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            let sources =
                Sources { file: file.map(PathBuf::from), environment, overrides: Vec::new() };
            let setting =
                sources.merge().unwrap().settings.remove("group.initial.rebalance.delay.ms");
            setting.map(|setting| setting.value)
        };
        assert_eq!(delay(None, &[]).unwrap(), "0");
        assert_eq!(delay(None, &[("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "7")]).unwrap(), "7");
        assert_eq!(delay(Some("/dev/null"), &[]), None);
        assert_eq!(delay(None, &[("BARNABAS_MOUNTED_CONFIG", "/missing")]), None);
        assert_eq!(delay(None, &[("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@host:9093")]), None);
    }

    #[test]
    fn a_container_with_a_file_stores_its_data_in_a_volume() {
        let log_dir = |in_image, mounted: &str| {
            log_dir_with_file(in_image, |path| path == Path::new(mounted))
        };
        assert_eq!(log_dir(true, "/var/lib/barnabas"), "/var/lib/barnabas/data");
        assert_eq!(log_dir(true, "/var/lib/kafka/data"), "/var/lib/kafka/data");
        assert_eq!(log_dir(true, "/tmp/kafka-logs"), "/tmp/kafka-logs");
        assert_eq!(log_dir(false, "/tmp/kafka-logs"), "./barnabas-data");
    }

    #[test]
    fn stores_data_in_mounted_volume() {
        let log_dirs = |mounted: &str| log_dirs_of_another_image(|path| path == Path::new(mounted));
        assert_eq!(log_dirs("/var/lib/kafka/data"), Some("/var/lib/kafka/data"));
        assert_eq!(log_dirs("/bitnami/kafka"), Some("/bitnami/kafka/data"));
        assert_eq!(log_dirs("/var/lib/barnabas"), None);
        assert!(is_mounted(Path::new("/dev")));
        assert!(!is_mounted(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")));
    }
}
