//! The variables and mounted files from which the `bitnami/kafka` image derives configs.
//!
//! `env.rs` reads the `KAFKA_CFG_*` variables, which set one config each. The image's default passwords are public, so
//! a node that would need one refuses to start instead.

mod sasl;
mod tls;

use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::error::ConfigError;
use super::settings::{Origin, Setting, Settings};

/// The directory for mounted files. The image copies them to [`CONFIG_DIR`].
const MOUNTED_DIR: &str = "/bitnami/kafka/config";
const CONFIG_DIR: &str = "/opt/bitnami/kafka/config";

/// The directory for mounted files in releases before Kafka 3.5.
const FORMER_DIR: &str = "/opt/bitnami/kafka/conf";

/// The image's `setup.sh` creates this file in [`CONFIG_DIR`] instead of a `server.properties`.
const SETUP_MARKER: &str = ".generated";

const SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";

/// The image's own variables. `NAME_FILE` names a file with the value of `NAME`.
const VARIABLES: [&str; 11] = [
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_TLS_TYPE",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_CLIENT_AUTH",
];

/// Other variables that have the `_FILE` form in some release, apart from `KAFKA_CFG_*`.
const CLUSTER_IDS: [&str; 2] = ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// The `KAFKA_CFG_*` variables that have the `_FILE` form. For others, the suffix is part of the config's name.
const CONFIGS_IN_FILES: [&str; 4] = [
    "KAFKA_CFG_LISTENERS",
    "KAFKA_CFG_ADVERTISED_LISTENERS",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL",
];

/// Former names of variables, which apply unless the current one is set.
const ALIASES: [(&str, &str); 6] = [
    ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_CLIENT_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_CLIENT_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
    ("KAFKA_MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
];

/// Variables for the image's client configs, and for formatting the directories, which Barnabas does by itself.
const WITHOUT_EFFECT: [&str; 6] = [
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_LISTENER",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
];

/// Variables that only a shell script can apply, and what to do instead.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("KAFKA_NODE_ID_COMMAND", "set KAFKA_CFG_NODE_ID"),
    ("KAFKA_BROKER_ID_COMMAND", "set KAFKA_CFG_NODE_ID"),
    ("BROKER_ID_COMMAND", "set KAFKA_CFG_NODE_ID"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "set KAFKA_CFG_CONTROLLER_QUORUM_VOTERS"),
    ("KAFKA_EXTRA_FLAGS", "set each config in a KAFKA_CFG_* variable"),
    ("KAFKA_OPTS_FILE", "set KAFKA_OPTS"),
    ("JAVA_TOOL_OPTIONS_FILE", "set JAVA_TOOL_OPTIONS"),
];

/// The inputs of Bitnami's scripts.
#[derive(Debug, Default)]
pub(super) struct Bitnami {
    /// The image's own variables by their current names, without empty ones.
    variables: Settings,
    /// Whether a variable shows that the deployment was written for this image.
    has_variables: bool,
    /// The directories with mounted files, in order of precedence. Empty for other deployments outside the image.
    directories: Vec<PathBuf>,
}

impl Bitnami {
    /// Moves the image's own variables out of `environment`, and resolves former names and `_FILE` variables.
    ///
    /// # Errors
    /// A file cannot be read, or the deployment needs Bitnami's shell scripts.
    pub(super) fn read(
        &mut self,
        environment: &mut Vec<(String, String)>,
        in_image: bool,
    ) -> Result<(), ConfigError> {
        let mut given = Settings::new();
        for (name, value) in environment.iter().filter(|(_, value)| !value.is_empty()) {
            let setting = Setting { value: value.clone(), origin: Origin::Env(name.clone()) };
            given.insert(name.clone(), setting);
        }
        if in_image {
            reject_scripts(&given, Path::new(SCRIPTS_DIR))?;
        }
        let mut replaced = Settings::new();
        for (former, current) in ALIASES.iter().filter(|(_, name)| !given.contains_key(*name)) {
            replaced.extend(given.get(*former).map(|it| ((*current).to_owned(), it.clone())));
        }
        for name in VARIABLES.iter().chain(&CLUSTER_IDS).chain(&CONFIGS_IN_FILES) {
            if let Some(file) = given.get(&format!("{name}_FILE")) {
                let value = read_file(Path::new(&file.value))?;
                replaced.insert((*name).to_owned(), Setting { value, origin: file.origin.clone() });
            }
        }
        environment.retain(|(name, _)| !replaced.contains_key(name) && !is_indirect(name));
        environment.extend(replaced.iter().map(|(name, it)| (name.clone(), it.value.clone())));
        given.extend(replaced);
        self.has_variables =
            given.keys().any(|name| name.starts_with("KAFKA_CFG_") || is_own(name));
        let is_used = |name: &str| is_own(name) || self.has_variables && name == CLUSTER_IDS[0];
        environment.retain(|(name, _)| !is_used(name));
        given.retain(|name, it| !it.value.is_empty() && is_used(name));
        self.variables = given;
        if in_image || self.has_variables {
            let mounted = self.get("KAFKA_MOUNTED_CONF_DIR").map_or(MOUNTED_DIR, |dir| &dir.value);
            self.directories = [mounted, CONFIG_DIR, FORMER_DIR].map(PathBuf::from).into();
        }
        Ok(())
    }

    fn get(&self, variable: &str) -> Option<&Setting> {
        self.variables.get(variable)
    }

    /// Returns the variables from which configs are derived.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Setting> {
        let is_input = |name: &str| {
            is_own(name) && !WITHOUT_EFFECT.contains(&name) && name != "KAFKA_MOUNTED_CONF_DIR"
        };
        self.variables.iter().filter(move |(name, _)| is_input(name)).map(|(_, setting)| setting)
    }

    /// Returns whether a start script has asked for a `server.properties` to be generated from the variables.
    pub(super) fn has_run_setup(&self) -> bool {
        !self.directories.is_empty() && Path::new(CONFIG_DIR).join(SETUP_MARKER).exists()
    }

    /// Returns each path at which a file of this name may be mounted.
    pub(super) fn paths(&self, name: &str) -> Vec<PathBuf> {
        self.directories.iter().map(|directory| directory.join(name)).collect()
    }

    /// Returns the mounted file of this name.
    pub(super) fn file(&self, name: &str) -> Option<PathBuf> {
        // Docker leaves an empty file in a volume when a mount inside it is removed.
        let is_empty = |path: &Path| path.metadata().is_ok_and(|it| it.is_file() && it.len() == 0);
        self.paths(name).into_iter().find(|path| may_exist(path) && !is_empty(path))
    }

    /// Returns the value of `KAFKA_CLUSTER_ID`, which applies only to a directory without data.
    pub(super) fn cluster_id(&self) -> Option<String> {
        self.get(CLUSTER_IDS[0]).map(|id| id.value.clone())
    }

    /// Returns the configs that the image's own variables set directly.
    pub(super) fn client_auth(&self) -> Settings {
        let key = |name: &str| match name.strip_prefix("KAFKA_TLS_")?.strip_suffix("CLIENT_AUTH")? {
            "" => Some("ssl.client.auth".to_owned()),
            listener => {
                let listener = listener.strip_suffix('_')?.to_lowercase();
                Some(format!("listener.name.{listener}.ssl.client.auth"))
            }
        };
        self.variables.iter().filter_map(|(name, it)| Some((key(name)?, it.clone()))).collect()
    }

    /// Makes `settings` refer to the mounted files where they are, because they are not copied to [`CONFIG_DIR`].
    pub(super) fn locate_files(&self, settings: &mut Settings) {
        for setting in settings.values_mut() {
            let name = Path::new(&setting.value).strip_prefix(CONFIG_DIR).ok();
            if let Some(path) = name.and_then(Path::to_str).and_then(|name| self.file(name)) {
                setting.value = path.display().to_string();
            }
        }
        if let Some(path) = self.file(sasl::JAAS_NAME) {
            settings.entry(sasl::JAAS_FILE.to_owned()).or_insert_with(|| built_in(path.display()));
        }
    }

    /// Adds the TLS and SASL configs that the image derives. `is_new` is whether the node has no data yet.
    ///
    /// # Errors
    /// A certificate or a password is missing, or two variables contradict each other.
    pub(super) fn derive_configs(
        &self,
        settings: &mut Settings,
        is_new: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        self.derive_tls(settings, warnings)?;
        if self.has_variables { self.derive_sasl(settings, is_new, warnings) } else { Ok(()) }
    }
}

/// Returns whether `path` exists or cannot be examined. Reading it then reports why, so a config is never skipped silently.
pub(super) fn may_exist(path: &Path) -> bool {
    let error = path.symlink_metadata().err().map(|error| error.kind());
    !matches!(error, Some(ErrorKind::NotFound | ErrorKind::NotADirectory))
}

fn is_own(name: &str) -> bool {
    VARIABLES.contains(&name)
        || WITHOUT_EFFECT.contains(&name)
        || name.starts_with("KAFKA_TLS_") && name.ends_with("_CLIENT_AUTH")
}

/// Returns whether a variable only provides the value of another one.
fn is_indirect(name: &str) -> bool {
    let mut in_files = VARIABLES.iter().chain(&CLUSTER_IDS).chain(&CONFIGS_IN_FILES);
    ALIASES.iter().any(|(former, _)| *former == name)
        || name.strip_suffix("_FILE").is_some_and(|name| in_files.any(|known| *known == name))
}

/// Rejects the commands and scripts that Bitnami runs before the broker, because they may secure it.
fn reject_scripts(variables: &Settings, directory: &Path) -> Result<(), ConfigError> {
    for (name, fix) in UNSUPPORTED {
        if let Some(setting) = variables.get(name) {
            let message = format!("Barnabas does not support this variable; remove it, and {fix}");
            return Err(rejected(Some(setting), message));
        }
    }
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    match files.find(|file| file.path().extension().is_some_and(|suffix| suffix == "sh")) {
        Some(script) => Err(rejected(
            None,
            format!(
                "Barnabas does not run the script {}; mount it elsewhere, and run it in the \
                 container's command before `exec barnabas server`, or in another service",
                script.path().display()
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the text of a file without its final line break.
fn read_file(path: &Path) -> Result<String, ConfigError> {
    let text = node_common::bounded_file::read_to_string(path)
        .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn built_in(value: impl Display) -> Setting {
    Setting { value: value.to_string(), origin: Origin::BuiltIn }
}

fn rejected(setting: Option<&Setting>, message: impl Display) -> ConfigError {
    ConfigError::Rejected { at: setting.into(), message: message.to_string() }
}

#[cfg(test)]
mod tests;
