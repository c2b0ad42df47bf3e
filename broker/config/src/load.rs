//! Merges the config sources. In order of precedence: command line, environment, file, built-in values.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node_common::java_text;
use node_common::logging::LogFormat;

use super::aiven;
use super::bitnami::{Bitnami, may_exist};
use super::default_listener;
use super::env::{self, Environment};
use super::error::ConfigError;
use super::properties;
use super::protections::{self, text};
use super::providers;
use super::secrets;
use super::settings::{Layers, Origin, Setting, Settings};
use super::table::OWN_PREFIX;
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

/// More such paths. Release 0.1.0 did not use them, so they apply only if [`IMAGE_LOG_DIR`] has no data.
const MORE_VOLUMES: &[(&str, &str)] = &[
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
    ("/bitnami", "/bitnami/kafka/data"),
    (KAFKA_LOG_DIR, KAFKA_LOG_DIR),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
];

const FILE_NAME: &str = "server.properties";

/// The files that the Confluent and Bitnami images generate from the variables. Start scripts pass them to Kafka's tools.
const GENERATED_FILES: [&str; 2] =
    ["/etc/kafka/kafka.properties", "/opt/bitnami/kafka/config/server.properties"];

/// The paths at which other images have a config file that they read only for some commands or in some releases.
const OTHER_FILES: [&str; 7] = [
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/etc/kafka/server.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/docker/server.properties",
    "/etc/confluent/docker/kafka.properties.template",
];

/// Returns the default `log.dirs` if a volume is mounted at the path that another Kafka image uses.
fn log_dirs_of_another_image(is_mounted: impl Fn(&Path) -> bool) -> Option<&'static str> {
    let more = if has_data(IMAGE_LOG_DIR) { &[] } else { MORE_VOLUMES };
    let volume = VOLUMES.iter().chain(more).find(|(volume, _)| is_mounted(Path::new(volume)));
    volume.map(|(_, log_dirs)| *log_dirs)
}

fn has_data(log_dir: &str) -> bool {
    Path::new(log_dir.trim()).join("meta.properties").exists()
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
        let in_image = self.environment.iter().any(|(name, _)| name == env::MOUNTED);
        let mut merged = Merged { in_image, ..Merged::default() };
        let mut variables = self.environment.clone();
        let mut bitnami = Bitnami::default();
        let mut result = bitnami.read(&mut variables, in_image);
        let Environment {
            mut settings,
            cluster_id,
            format_args,
            notes,
            mounted,
            is_file_only,
            error,
        } = env::read(variables);
        let appended = self.appended_file(in_image && !is_file_only, &bitnami);
        let file = self.choose_file(mounted.as_deref(), &bitnami, appended.as_deref());
        result = result.and(file.as_ref().map_or(Ok(()), |path| merged.add_file(path)));
        result = result.and(error.map_or(Ok(()), Err));
        let is_bitnamis = self.file.is_none() && file == bitnami.file(FILE_NAME);
        let only_file = file.as_ref().filter(|_| is_file_only || is_bitnamis);
        let is_ignored = |key: &String, setting: &mut Setting| {
            let is_kafkas = matches!(&setting.origin, Origin::Env(it) if it.starts_with("KAFKA_"));
            only_file.is_some() && is_kafkas && !key.starts_with(OWN_PREFIX)
        };
        let ignored: Settings = settings.extract_if(.., is_ignored).collect();
        merged.settings.extend(settings);
        if let Some(path) = &appended {
            result = result.and(merged.append_file(path));
        }
        merged.cluster_id = cluster_id;
        merged.format_args = format_args;
        merged.notes.extend(notes);
        for given in &self.overrides {
            result = result.and(merged.add_override(given));
        }
        merged.remove_trailing_commas();
        result = result.and(zookeeper::translate(&mut merged.settings));
        merged.add_defaults(file.is_some());
        result = result
            .and_then(|()| secrets::resolve(&mut merged.settings, Path::new(secrets::DIRECTORY)))
            .and_then(|()| providers::resolve(&mut merged.settings, &self.environment))
            .and_then(|()| aiven::translate(&mut merged.settings));
        bitnami.locate_files(&mut merged.settings);
        result = result.and_then(|()| merged.apply_images(&bitnami, only_file, ignored));
        // Variables may override the file of Kafka's image, so that file is checked only if another one replaces it.
        let displaced = mounted.filter(|path| file.as_ref() != Some(path));
        result = result.and_then(|()| merged.check_unused_files(&bitnami, displaced));
        result = result.and_then(|()| protections::check_separators(&merged.settings));
        if !merged.in_image {
            result = result.and_then(|()| default_listener::add(&mut merged.settings));
        }
        (merged, result)
    }

    /// Returns the file with the lines that a start script has appended to one of the [`GENERATED_FILES`].
    fn appended_file(&self, may_be_generated: bool, bitnami: &Bitnami) -> Option<PathBuf> {
        let [confluent, of_bitnami] = GENERATED_FILES.map(PathBuf::from);
        let is_confluents = self.file.as_ref() == Some(&confluent);
        let path = if is_confluents {
            confluent
        } else {
            bitnami.has_run_setup().then_some(of_bitnami)?
        };
        Some(path).filter(|path| may_be_generated && may_exist(path))
    }

    /// Returns the file of the command line, or else the one that is mounted for Kafka's or Bitnami's image.
    fn choose_file(
        &self,
        mounted: Option<&Path>,
        bitnami: &Bitnami,
        appended: Option<&Path>,
    ) -> Option<PathBuf> {
        let is_whole = |path: &PathBuf| {
            let is_generated = mounted.is_some() && GENERATED_FILES.iter().any(|it| path == *it);
            Some(&**path) != appended && (!is_generated || may_exist(path))
        };
        let of_kafka = mounted.filter(|path| may_exist(path)).map(Path::to_owned);
        let given = self.file.clone().filter(is_whole);
        given.or(of_kafka).or_else(|| bitnami.file(FILE_NAME).filter(is_whole))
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

    /// Adds the lines of a file after the variables, as if they were at the end of a file that has the variables.
    fn append_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let variables = self.settings.clone();
        self.add_file(path)?;
        let reason =
            format!("{} overrides them; remove its lines or the variables", path.display());
        protections::check_ignored(&self.settings, variables, "the KAFKA_* variables", &reason)
    }

    fn add_defaults(&mut self, has_file: bool) {
        self.add_built_in(NODE);
        self.add_heartbeat_timing();
        if has_file {
            return self.add_built_in(&[("log.dir", log_dir_with_file(self.in_image, is_mounted))]);
        }
        if self.in_image {
            let log_dirs = log_dirs_of_another_image(is_mounted);
            self.add_built_in(log_dirs.map(|dirs| ("log.dirs", dirs)).as_slice());
            self.add_built_in(IMAGE);
        }
        self.add_built_in(ZERO_CONFIG);
        if !CLUSTER_KEYS.iter().any(|key| self.settings.contains_key(*key)) {
            self.add_built_in(SINGLE_NODE);
            if !self.in_image {
                self.add_built_in(LOCAL_NODE);
            }
        }
    }

    /// Derives what Bitnami's image derives, or checks that no `ignored` variable would make the node more secure.
    /// `only_file` is the file that replaces the variables, if there is one.
    fn apply_images(
        &mut self,
        bitnami: &Bitnami,
        only_file: Option<&PathBuf>,
        mut ignored: Settings,
    ) -> Result<(), ConfigError> {
        let log_dirs = ["log.dirs", "log.dir"].map(|key| text(&self.settings, key)).join(",");
        let is_new = !log_dirs.split(',').any(|dir| !dir.is_empty() && has_data(dir));
        self.cluster_id = self.cluster_id.take().or(bitnami.cluster_id().filter(|_| is_new));
        let Some(file) = only_file.map(|file| file.display()) else {
            return bitnami.derive_configs(&mut self.settings, is_new, &mut self.warnings);
        };
        let name = |setting: &Setting| match &setting.origin {
            Origin::Env(name) => Some(name.clone()),
            _ => None,
        };
        let names: BTreeSet<_> =
            ignored.values().chain(bitnami.inputs()).filter_map(name).collect();
        if !names.is_empty() {
            let names = Vec::from_iter(names).join(", ");
            self.warnings.push(format!("{file} replaces the variables {names}"));
        }
        ignored.extend(bitnami.client_auth());
        let reason = format!(
            "{file} replaces them, as in Kafka's images; add those configs to the file, or remove \
             the variables"
        );
        protections::check_ignored(&self.settings, ignored, "the KAFKA_* variables", &reason)
    }

    /// Checks that no config file at a path of another image would make the node more secure.
    fn check_unused_files(
        &self,
        bitnami: &Bitnami,
        other: Option<PathBuf>,
    ) -> Result<(), ConfigError> {
        let mut files = [FILE_NAME, "kraft/server.properties"].map(|it| bitnami.paths(it)).concat();
        files.extend(OTHER_FILES.iter().filter(|_| self.in_image).map(PathBuf::from).chain(other));
        let mut present = files.iter().filter(|path| may_exist(path) && !path.is_dir());
        present.try_for_each(|path| self.check_unused_file(path))
    }

    fn check_unused_file(&self, path: &Path) -> Result<(), ConfigError> {
        let mut unused = Self::default();
        unused.add_file(path)?;
        let path = path.display().to_string();
        let reason = format!(
            "the node does not use these configs; remove the file, or use the command \
             `kafka-server-start.sh {path}`"
        );
        protections::check_ignored(&self.settings, unused.settings, &path, &reason)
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
    fn an_unused_file_must_be_readable_and_add_no_security() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let merge = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            let environment = vec![(env::MOUNTED.to_owned(), file.path().display().to_string())];
            let sources =
                Sources { file: Some("/dev/null".into()), environment, overrides: vec![] };
            sources.merge().map_err(|error| error.to_string())
        };
        assert!(merge("listeners=PLAINTEXT://:1").is_ok());
        assert!(merge("listeners=SSL://:1").unwrap_err().contains("would enable TLS"));
        assert!(merge("listeners=SSL://:1\n\\u").unwrap_err().contains("malformed"));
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
        assert_eq!(log_dirs("/bitnami"), Some("/bitnami/kafka/data"));
        assert_eq!(log_dirs("/var/lib/barnabas"), None);
        assert!(is_mounted(Path::new("/dev")));
        assert!(!is_mounted(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")));
    }
}
