//! Reads configs from `KAFKA_*` environment variables, following the rules of the `apache/kafka` image.
//!
//! `KAFKA_LOG_DIRS` sets `log.dirs`: the prefix is removed, the rest is lowercased, `_` becomes `.`, `__` becomes `_`
//! and `___` becomes `-`. `KAFKA_CFG_*` (Bitnami images) and `BARNABAS_*` follow the same rule. `jvm.rs` reads the
//! variables with JVM options, and `bitnami.rs` the other variables of Bitnami's image.

pub(super) mod escapes;

use std::path::PathBuf;

use super::error::ConfigError;
use super::initial_topics;
use super::jvm::SystemProperties;
use super::listeners::Endpoint;
use super::protections;
use super::quorum::{SERVERS, VOTERS};
use super::reader::ADD_SCRAM;
use super::settings::{Origin, Setting, Settings, broker_key};

/// The configuration read from environment variables.
#[derive(Debug, Default)]
pub struct Environment {
    pub settings: Settings,
    pub cluster_id: Option<String>,
    /// See [`crate::BrokerConfig::format_args`].
    pub format_args: Vec<String>,
    /// Log messages about ignored variables and derived configs.
    pub notes: Vec<String>,
    /// The path where the Docker image looks for a mounted `server.properties`.
    pub mounted: Option<PathBuf>,
    /// Whether the image's `kafka-server-start.sh` has started the node. Kafka's script reads only its file.
    pub is_file_only: bool,
    /// The error of the first variable whose value is malformed.
    pub error: Option<ConfigError>,
}

/// Only the Dockerfile sets this variable, so it also indicates that the process runs in the image.
pub(super) const MOUNTED: &str = "BARNABAS_MOUNTED_CONFIG";

/// Only the image's `kafka-server-start.sh` sets this variable.
const FILE_ONLY: &str = "BARNABAS_FILE_ONLY";

/// The variable with the default bootstrap servers for CLI commands.
pub const BOOTSTRAP_VARIABLE: &str = "BARNABAS_BOOTSTRAP";

/// The variable with the path of the client properties file for CLI commands.
pub const COMMAND_CONFIG_VARIABLE: &str = "BARNABAS_COMMAND_CONFIG";

/// The variable that selects a CLI profile, which provides both bootstrap servers and client properties.
pub const PROFILE_VARIABLE: &str = "BARNABAS_PROFILE";

/// The variable with the SASL user name for CLI commands.
pub const USER_VARIABLE: &str = "BARNABAS_USER";

/// The variable with the SASL password for CLI commands.
pub const PASSWORD_VARIABLE: &str = "BARNABAS_PASSWORD";

/// Variables that only CLI commands read. They are not broker configs.
const CLI_VARIABLES: [&str; 5] = [
    BOOTSTRAP_VARIABLE,
    COMMAND_CONFIG_VARIABLE,
    PROFILE_VARIABLE,
    USER_VARIABLE,
    PASSWORD_VARIABLE,
];

/// Variables of the image that are not configuration keys, but configure the JVM.
const JVM_ONLY: [&str; 12] = [
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_DEBUG",
];

const JAAS_PROPERTY: &str = "java.security.auth.login.config";

/// The variable with the arguments for `kafka-storage.sh format`, which Kafka's image runs on first startup.
const FORMAT: &str = "STORAGE_FORMAT_ARGS";

/// The topics to create at startup, as in the `wurstmeister/kafka` image.
const CREATE_TOPICS: &str = "KAFKA_CREATE_TOPICS";

/// Each character of this variable separates entries of [`CREATE_TOPICS`].
const TOPIC_SEPARATORS: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

/// Variables that give the cluster id, in order of precedence.
const CLUSTER_ID: [&str; 2] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Extracts the configuration from `variables`, which may be in any order.
pub fn read(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
    let mut variables: Vec<(String, String)> = variables.into_iter().collect();
    // Process Bitnami's names first, so that the plain names override them.
    variables.sort_by_key(|(name, _)| (!name.starts_with("KAFKA_CFG_"), name.clone()));
    let mut parsed = Environment::default();
    let mut jvm_only = Vec::new();
    for (name, value) in &variables {
        if name == MOUNTED {
            parsed.mounted = Some(value.into());
        } else if name == FILE_ONLY {
            parsed.is_file_only = true;
        } else if CLUSTER_ID.contains(&name.as_str()) {
            if !value.is_empty() && parsed.cluster_id.is_none() {
                parsed.cluster_id = Some(value.clone());
            }
        } else if JVM_ONLY.contains(&name.as_str()) {
            jvm_only.push(name.as_str());
        } else if name == FORMAT {
            parsed.add_format_args(value);
        } else if name == CREATE_TOPICS {
            let separators = variables.iter().find(|(name, _)| name == TOPIC_SEPARATORS);
            let separators = separators.map_or("", |(_, separators)| separators);
            parsed.set(initial_topics::KEY, &value.replace(|c| separators.contains(c), ","), name);
        } else if name == "KAFKA_LOG4J_ROOT_LOGLEVEL" {
            match log_level(value) {
                Some(level) => parsed.set("barnabas.log.level", level, name),
                None => parsed.notes.push(format!("{name}={value} is not a log4j level: ignored")),
            }
        } else if is_service_link(name, value) {
            parsed.notes.push(format!("{name} is a Kubernetes service variable: ignored"));
        } else if let Some(key) = key_of(name) {
            parsed.add_config(&key, value, name);
        }
    }
    parsed.error = parsed.error.take().or(check_overridden(&variables, &parsed.settings).err());
    let jvm = SystemProperties::parse(&variables);
    if let Some((file, given)) = jvm.path(JAAS_PROPERTY).zip(jvm.setting(JAAS_PROPERTY)) {
        let setting = Setting { value: file.to_owned(), origin: given.origin.clone() };
        parsed.settings.insert("barnabas.jaas.file".to_owned(), setting);
    }
    jvm_only.retain(|variable| !jvm.uses_variable(variable));
    if !jvm_only.is_empty() {
        parsed.notes.push(format!("ignored (JVM only): {}", jvm_only.join(", ")));
    }
    parsed.derive_listeners();
    parsed
}

/// Checks that no plain name takes away a protection that one of Bitnami's names enables.
fn check_overridden(
    variables: &[(String, String)],
    effective: &Settings,
) -> Result<(), ConfigError> {
    let mut bitnami = Environment::default();
    for (name, value) in variables.iter().filter(|(name, _)| name.starts_with("KAFKA_CFG_")) {
        if let Some(key) = key_of(name) {
            bitnami.add_config(&key, value, name);
        }
    }
    let reason = "variables without CFG_ override them; remove one of each pair";
    protections::check_ignored(effective, bitnami.settings, "the KAFKA_CFG_* variables", reason)
}

/// Returns the config key that a variable sets, if any.
fn key_of(variable: &str) -> Option<String> {
    if CLI_VARIABLES.contains(&variable) || variable == TOPIC_SEPARATORS {
        return None;
    }
    let (prefix, rest) = if let Some(rest) = variable.strip_prefix("KAFKA_CFG_") {
        ("", rest)
    } else if let Some(rest) = variable.strip_prefix("KAFKA_") {
        ("", rest)
    } else {
        ("barnabas.", variable.strip_prefix("BARNABAS_")?)
    };
    // Some releases of Kafka's image remove the prefix everywhere, which would cut it out of a listener's name.
    let is_for_listener = rest.starts_with("LISTENER_NAME_");
    let rest = if is_for_listener { rest.to_owned() } else { rest.replace("KAFKA_", "") };
    let key = rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    if is_for_listener && variable.starts_with("KAFKA_CFG_") {
        // Bitnami keeps the underscore in these two listener names.
        let kept =
            key.replace("sasl.ssl.", "sasl_ssl.").replace("sasl.plaintext.", "sasl_plaintext.");
        if broker_key(&kept).is_some() {
            return Some(kept);
        }
    }
    (!key.is_empty()).then(|| format!("{prefix}{key}"))
}

/// Returns whether Kubernetes injected this variable. If a service is named kafka or barnabas, every pod gets variables
/// such as `KAFKA_PORT=tcp://10.0.0.1:9092`. Treating them as configs is a common cause of startup failures.
fn is_service_link(name: &str, value: &str) -> bool {
    let service = name.strip_prefix("KAFKA_").or_else(|| name.strip_prefix("BARNABAS_"));
    service.is_some_and(|rest| {
        rest.starts_with("SERVICE_")
            || rest == "PORT" && value.contains("://")
            || rest.starts_with("PORT_") && rest.contains("_TCP")
    })
}

/// Maps a log4j level to a `barnabas.log.level` value.
fn log_level(level: &str) -> Option<&'static str> {
    match level.to_ascii_uppercase().as_str() {
        "OFF" => Some("off"),
        "FATAL" | "ERROR" => Some("error"),
        "WARN" => Some("warn"),
        "INFO" => Some("info"),
        "DEBUG" => Some("debug"),
        "TRACE" | "ALL" => Some("trace"),
        _ => None,
    }
}

impl Environment {
    fn set(&mut self, key: &str, value: &str, variable: &str) {
        let origin = Origin::Env(variable.to_owned());
        self.settings.insert(key.to_owned(), Setting { value: value.to_owned(), origin });
    }

    /// Sets a config. No other image reads the `BARNABAS_*` variables, so their values have no escapes.
    fn add_config(&mut self, key: &str, value: &str, variable: &str) {
        if !variable.starts_with("KAFKA_") {
            return self.set(key, value, variable);
        }
        match escapes::configs(key, value, &Origin::Env(variable.to_owned())) {
            Ok(configs) => self.settings.extend(configs),
            Err(error) => self.error = self.error.take().or(Some(error)),
        }
    }

    /// Extracts the initial voters (`--initial-controllers ID@HOST:PORT:DIRECTORY-ID,...`) and the bootstrap users
    /// (`--add-scram SCRAM-SHA-512=[name=admin,password=secret]`) from the format arguments. The other arguments are
    /// kept for the bootstrap.
    fn add_format_args(&mut self, words: &str) {
        let mut words = words.split_whitespace().flat_map(|word| {
            // The value itself may contain `=`.
            let is_joined = word.starts_with("--");
            word.splitn(if is_joined { 2 } else { 1 }, '=')
        });
        let mut users = Vec::new();
        while let Some(word) = words.next() {
            let mut value = || words.next().unwrap_or_default().trim_matches(['"', '\'']);
            match word {
                "--initial-controllers" | "-I" => self.add_initial_controllers(value()),
                "--add-scram" | "-S" => users.push(value()),
                _ => self.format_args.push(word.trim_matches(['"', '\'']).to_owned()),
            }
        }
        if !users.is_empty() && !self.settings.contains_key(ADD_SCRAM) {
            self.set(ADD_SCRAM, &users.join(","), FORMAT);
        }
    }

    /// Sets the voters and ignores their directory IDs. A recreated directory must get a new ID, because it has lost
    /// its votes and its log.
    fn add_initial_controllers(&mut self, controllers: &str) {
        let voter = |controller: &str| {
            let (voter, _directory_id) = controller.rsplit_once(':').unwrap_or((controller, ""));
            voter.to_owned()
        };
        let voters: Vec<String> = controllers.split(',').map(voter).collect();
        if voters.len() == 1 && self.settings.contains_key(SERVERS) {
            // The bootstrap servers may lead to controllers that were added later.
            self.format_args.extend(["--initial-controllers".to_owned(), controllers.to_owned()]);
        } else if !self.settings.contains_key(VOTERS) {
            self.set(VOTERS, &voters.join(","), FORMAT);
        }
    }

    /// Derives `listeners` from `advertised.listeners`, as Kafka's image does: the same ports on the wildcard address.
    /// Outside the image, where no port is published, a loopback address stays. This does not apply to controller-only nodes.
    fn derive_listeners(&mut self) {
        let controller_only =
            self.settings.get("process.roles").is_some_and(|roles| roles.value == "controller");
        let is_set = self.settings.get("listeners").is_some_and(|given| !given.value.is_empty());
        if is_set || controller_only {
            return;
        }
        let Some(advertised) = self.settings.get("advertised.listeners") else { return };
        let bound = |text: &str| {
            let is_local =
                Endpoint::parse(text.trim()).is_ok_and(|endpoint| endpoint.is_loopback());
            if is_local && self.mounted.is_none() { text.to_owned() } else { any_host(text) }
        };
        let value = advertised.value.split(',').map(bound).collect::<Vec<_>>().join(",");
        self.notes.push(format!("listeners={value}, taken from {}", advertised.origin));
        let origin = advertised.origin.clone();
        self.settings.insert("listeners".to_owned(), Setting { value, origin });
    }
}

/// Replaces the host in `NAME://host:port` with the wildcard address.
fn any_host(endpoint: &str) -> String {
    let parts = endpoint.split_once("://").zip(endpoint.rsplit_once(':'));
    match parts {
        Some(((name, _), (_, port))) => format!("{name}://0.0.0.0:{port}"),
        None => endpoint.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> Environment {
        read(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    fn value<'a>(parsed: &'a Environment, key: &str) -> Option<&'a str> {
        parsed.settings.get(key).map(|setting| setting.value.as_str())
    }

    #[test]
    fn maps_variable_names_to_keys() {
        for (variable, key) in [
            ("KAFKA_LOG_DIRS", "log.dirs"),
            ("KAFKA_NODE_ID", "node.id"),
            ("KAFKA_BROKER_ID", "broker.id"),
            ("KAFKA_FOO__BAR", "foo_bar"),
            ("KAFKA_FOO___BAR", "foo-bar"),
            (
                "KAFKA_LISTENER_NAME_MY___HOST_SSL_CLIENT_AUTH",
                "listener.name.my-host.ssl.client.auth",
            ),
            ("KAFKA_KAFKA_METRICS_REPORTERS", "metrics.reporters"),
            ("KAFKA_LISTENER_NAME_KAFKA_SSL_CLIENT_AUTH", "listener.name.kafka.ssl.client.auth"),
            ("KAFKA_CFG_NUM_PARTITIONS", "num.partitions"),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_CLIENT_AUTH", "listener.name.sasl.ssl.client.auth"),
            (
                "KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH",
                "listener.name.sasl_ssl.ssl.client.auth",
            ),
            ("BARNABAS_HTTP_LISTENERS", "barnabas.http.listeners"),
        ] {
            let parsed = environment(&[(variable, "x")]);
            assert_eq!(value(&parsed, key), Some("x"), "{variable}");
            let origin = &parsed.settings[key].origin;
            assert_eq!(origin.to_string(), format!("environment variable {variable}"));
        }
    }

    #[test]
    fn ignores_variables_that_are_not_configs() {
        let parsed = environment(&[
            ("PATH", "/bin"),
            ("KAFKA_", "x"),
            ("ALLOW_PLAINTEXT_LISTENER", "yes"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_OPTS", "-D"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("KAFKA_SERVICE_HOST", "10.0.0.1"),
            ("BARNABAS_PORT", "tcp://10.0.0.1:9092"),
            ("BARNABAS_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("BARNABAS_SERVICE_HOST", "10.0.0.1"),
            (BOOTSTRAP_VARIABLE, "localhost:9092"),
            (COMMAND_CONFIG_VARIABLE, "client.properties"),
            (PROFILE_VARIABLE, "castle"),
            (USER_VARIABLE, "alice"),
            (PASSWORD_VARIABLE, "secret"),
        ]);
        assert_eq!(parsed.settings, Settings::new());
        assert!(
            parsed.notes.iter().any(|n| n == "ignored (JVM only): KAFKA_HEAP_OPTS, KAFKA_OPTS")
        );
    }

    #[test]
    fn only_the_variables_of_kafkas_images_have_escapes() {
        let parsed =
            environment(&[("KAFKA_A", r"\\w"), ("KAFKA_CFG_B", r"\\w"), ("BARNABAS_C", r"\u")]);
        let values = ["a", "b", "barnabas.c"].map(|key| value(&parsed, key).unwrap());
        assert_eq!(values, [r"\w", r"\w", r"\u"]);
        let error = environment(&[("KAFKA_A", r"\u")]).error.unwrap().to_string();
        assert!(error.starts_with("environment variable KAFKA_A: four hexadecimal"), "{error}");
    }

    #[test]
    fn reads_jaas_file_from_kafka_opts() {
        let options = "-Xmx1G -Djava.security.auth.login.config=/etc/kafka/jaas.conf";
        let parsed = environment(&[("KAFKA_OPTS", options)]);
        assert_eq!(value(&parsed, "barnabas.jaas.file"), Some("/etc/kafka/jaas.conf"));
    }

    #[test]
    fn cluster_id_and_log_level() {
        let parsed = environment(&[("KAFKA_KRAFT_CLUSTER_ID", "b"), ("CLUSTER_ID", "a")]);
        assert_eq!(parsed.cluster_id.as_deref(), Some("a"));
        assert_eq!(environment(&[("CLUSTER_ID", "")]).cluster_id, None);
        let parsed = environment(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN")]);
        assert_eq!(value(&parsed, "barnabas.log.level"), Some("warn"));
        let parsed = environment(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARNING")]);
        assert_eq!(value(&parsed, "barnabas.log.level"), None);
        assert_eq!(
            parsed.notes,
            ["KAFKA_LOG4J_ROOT_LOGLEVEL=WARNING is not a log4j level: ignored"]
        );
    }

    #[test]
    fn derives_listeners_from_advertised_listeners() {
        let advertised = ("KAFKA_ADVERTISED_LISTENERS", "A://my.host:9092,B://[::1]:29092");
        let parsed = environment(&[advertised]);
        assert_eq!(value(&parsed, "listeners"), Some("A://0.0.0.0:9092,B://[::1]:29092"));
        let parsed = environment(&[advertised, (MOUNTED, "/missing")]);
        assert_eq!(value(&parsed, "listeners"), Some("A://0.0.0.0:9092,B://0.0.0.0:29092"));
        let parsed = environment(&[advertised, ("KAFKA_LISTENERS", "A://:1")]);
        assert_eq!(value(&parsed, "listeners"), Some("A://:1"));
        let parsed = environment(&[advertised, ("KAFKA_PROCESS_ROLES", "controller")]);
        assert_eq!(value(&parsed, "listeners"), None);
    }

    #[test]
    fn reads_initial_voters_from_format_args() {
        let words = "--release-version 4.1 --initial-controllers \
                     1@a:9093:HuwpaoxFHE2B-Yj6GvZ1Tw,2@[::1]:9094:3F8JcoXA2wdo2wrJ8PZUQQ";
        let parsed = environment(&[("STORAGE_FORMAT_ARGS", words)]);
        assert_eq!(value(&parsed, "controller.quorum.voters"), Some("1@a:9093,2@[::1]:9094"));
        let parsed = environment(&[("STORAGE_FORMAT_ARGS", "--standalone")]);
        assert_eq!(parsed.format_args, ["--standalone"]);
        assert_eq!(parsed.settings, Settings::new());
    }

    #[test]
    fn reads_bootstrap_users_from_format_args() {
        let users = "SCRAM-SHA-256=[name=a,password=b]";
        for words in [
            format!("--add-scram {users} --release-version 4.1 -S '{users}'"),
            format!("--standalone --add-scram={users} --add-scram={users}"),
        ] {
            let parsed = environment(&[("STORAGE_FORMAT_ARGS", &words)]);
            let both = format!("{users},{users}");
            assert_eq!(value(&parsed, "barnabas.add.scram"), Some(&*both), "{words}");
        }
    }

    #[test]
    fn the_plain_prefix_wins_over_the_bitnami_one() {
        let parsed = environment(&[("KAFKA_BROKER_RACK", "a"), ("KAFKA_CFG_BROKER_RACK", "b")]);
        assert_eq!(value(&parsed, "broker.rack"), Some("a"));
    }
}
