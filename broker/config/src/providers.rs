//! `config.providers`: resolves external values, written as `${env:NAME}`, `${file:PATH:KEY}` or `${dir:PATH:FILE}`.
//!
//! Three of Kafka's providers are built in, with the parameters that restrict them. Kafka keeps the text of a reference
//! that it cannot resolve, which makes it a guessable password. Here a failed lookup prevents startup, and so does a
//! reference to an unknown provider in a sensitive config.
//!
//! Only static configs are resolved. Resolving dynamic ones would let a client read the broker's files and environment
//! (CVE-2024-31141), so references in them are rejected.

mod allowed;

use std::collections::BTreeMap;

use allowed::{AllowedNames, AllowedPaths, RestrictionError};

use super::error::ConfigError;
use super::properties;
use super::settings::{Origin, Setting, Settings, broker_key};
use super::table::ConfigKey;
use super::value::split_list;

#[derive(Debug)]
enum Provider {
    /// Reads a key from a properties file.
    File(AllowedPaths),
    /// Reads a whole file from a directory.
    Directory(AllowedPaths),
    Env(AllowedNames),
}

/// The reason why a reference cannot be resolved.
#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error("an environment variable reference cannot have a path, found {0}")]
    VariableWithPath(String),
    #[error("allowlist.pattern does not allow environment variable {0}")]
    VariableNotAllowed(String),
    #[error("environment variable {0} is not set")]
    VariableNotSet(String),
    #[error("{key} is not a file directly in the directory {path}")]
    NotInDirectory { path: String, key: String },
    #[error("{path} is not under allowed.paths ({})", allowed.join(", "))]
    PathNotAllowed { path: String, allowed: Vec<String> },
    #[error("cannot read {path}: {error}")]
    Unreadable { path: String, error: std::io::Error },
    #[error("{path}, {error}")]
    Malformed { path: String, error: properties::MalformedEscape },
    #[error("{path} has no key {key}")]
    NoKey { path: String, key: String },
}

/// Replaces every reference in `settings` and removes the providers' own configs.
pub(super) fn resolve(
    settings: &mut Settings,
    environment: &[(String, String)],
) -> Result<(), ConfigError> {
    let mut providers = BTreeMap::new();
    if let Some(names) = settings.get("config.providers").map(|s| split_list(&s.value)) {
        for name in names {
            let provider = provider(settings, &name)?;
            providers.insert(name, provider);
        }
        settings.retain(|key, _| !key.starts_with("config.providers."));
    }
    for (key, setting) in settings.iter_mut() {
        let is_unknown = |name: &str| !providers.contains_key(name);
        if is_sensitive(key) && referenced_providers(&setting.value).any(is_unknown) {
            // The message omits the provider's name, which may be part of a password.
            let reason = "the value has a ${provider:...} reference to a provider that is not in \
                       config.providers; add the provider or remove the reference";
            return Err(ConfigError::rejected(key, Some(setting), reason));
        }
        if let Some(value) = replace(&setting.value, &providers, environment)
            .map_err(|reason| ConfigError::rejected(key, Some(setting), reason))?
        {
            setting.value = value;
        }
    }
    Ok(())
}

/// Replaces every reference in the configs of a client, which declare their own providers. They must come from a local
/// file.
///
/// # Errors
/// A provider is invalid, or a reference cannot be resolved. The message contains no secret.
pub fn resolve_client_references(
    configs: BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, String> {
    let setting = |(key, value)| (key, Setting { value, origin: Origin::BuiltIn });
    let mut settings: Settings = configs.into_iter().map(setting).collect();
    let environment: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect();
    resolve(&mut settings, &environment).map_err(|error| match error {
        // The origin is a placeholder, so the caller names the file.
        ConfigError::Rejected { message, .. } => message,
        other => other.to_string(),
    })?;
    Ok(settings.into_iter().map(|(key, setting)| (key, setting.value)).collect())
}

/// Returns an error for the first dynamic config that contains a reference.
pub(super) fn reject_references(dynamic: &Settings) -> Result<(), ConfigError> {
    match dynamic.iter().find(|(_, setting)| has_reference(&setting.value)) {
        Some((key, setting)) => Err(ConfigError::rejected(key, Some(setting), NOT_DYNAMIC)),
        None => Ok(()),
    }
}

/// The reason why a dynamic config with a reference is not used.
pub(super) const NOT_DYNAMIC: &str = "${provider:...} references are not resolved in dynamic \
    configs; set the value itself, or move the setting to the static configuration";

/// Returns whether `text` contains `${provider:key}` or `${provider:path:key}`.
pub(super) fn has_reference(text: &str) -> bool {
    referenced_providers(text).next().is_some()
}

fn referenced_providers(text: &str) -> impl Iterator<Item = &str> {
    let closed = text.split_inclusive('}').filter_map(|part| part.strip_suffix('}'));
    closed.filter_map(|part| Some(part.split_once("${")?.1.split_once(':')?.0))
}

fn is_sensitive(key: &str) -> bool {
    // The table does not recognize the prefix of a listener whose name contains a dot.
    broker_key(key).map_or(key.ends_with(".password"), ConfigKey::is_sensitive)
}

fn provider(settings: &Settings, name: &str) -> Result<Provider, ConfigError> {
    let key = format!("config.providers.{name}.class");
    let class = settings.get(&key);
    let class_name = class.and_then(|setting| setting.value.trim().rsplit('.').next());
    type Constructor = fn(&str) -> Result<Provider, RestrictionError>;
    let (parameter, create): (_, Constructor) = match class_name {
        Some("FileConfigProvider") => {
            ("allowed.paths", |given| AllowedPaths::parse(given).map(Provider::File))
        }
        Some("DirectoryConfigProvider") => {
            ("allowed.paths", |given| AllowedPaths::parse(given).map(Provider::Directory))
        }
        Some("EnvVarConfigProvider") => {
            ("allowlist.pattern", |given| AllowedNames::parse(given).map(Provider::Env))
        }
        _ => {
            let reason = "must be Kafka's FileConfigProvider, DirectoryConfigProvider or \
                       EnvVarConfigProvider";
            return Err(ConfigError::rejected(&key, class, reason));
        }
    };
    // Reject unknown parameters, because a misspelled one would silently restrict nothing.
    let prefix = format!("config.providers.{name}.param.");
    let mut given = settings.iter().filter_map(|(key, setting)| {
        key.strip_prefix(&prefix).map(|parameter| (key, parameter, setting))
    });
    if let Some((key, _, setting)) = given.clone().find(|(_, found, _)| *found != parameter) {
        let reason = format!("the only parameter of this provider is {prefix}{parameter}");
        return Err(ConfigError::rejected(key, Some(setting), reason));
    }
    match given.next() {
        Some((key, _, setting)) => create(&setting.value)
            .map_err(|reason| ConfigError::rejected(key, Some(setting), reason)),
        None => create("").map_err(|reason| ConfigError::rejected(&key, class, reason)),
    }
}

/// Returns `text` with its references replaced, or `None` if it has no references.
fn replace(
    text: &str,
    providers: &BTreeMap<String, Provider>,
    environment: &[(String, String)],
) -> Result<Option<String>, LookupError> {
    let mut out = String::new();
    let mut rest = text;
    let mut replaced = false;
    while let Some((before, after)) = rest.split_once("${") {
        out.push_str(before);
        let reference = after.split_once('}').and_then(|(inner, tail)| {
            let (name, path) = inner.split_once(':')?;
            Some((providers.get(name)?, path, tail))
        });
        match reference {
            Some((provider, path, tail)) => {
                out.push_str(&provider.look_up(path, environment)?);
                rest = tail;
                replaced = true;
            }
            None => {
                out.push_str("${");
                rest = after;
            }
        }
    }
    out.push_str(rest);
    Ok(replaced.then_some(out))
}

impl Provider {
    /// Resolves `PATH:KEY` or `KEY`. The key may contain colons, but the path may not.
    fn look_up(
        &self,
        reference: &str,
        environment: &[(String, String)],
    ) -> Result<String, LookupError> {
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        match self {
            Self::Env(_) if !path.is_empty() => {
                Err(LookupError::VariableWithPath(reference.to_owned()))
            }
            Self::Env(names) => {
                names.check(key)?;
                let found = environment.iter().find(|(name, _)| name == key);
                let missing = || LookupError::VariableNotSet(key.to_owned());
                found.map(|(_, value)| value.clone()).ok_or_else(missing)
            }
            Self::Directory(_) if key.contains('/') => {
                Err(LookupError::NotInDirectory { path: path.to_owned(), key: key.to_owned() })
            }
            Self::Directory(paths) => paths.read(&format!("{path}/{key}")),
            Self::File(paths) => {
                let text = paths.read(path)?;
                let found = properties::parse(&text)
                    .map_err(|error| LookupError::Malformed { path: path.to_owned(), error })?;
                let last = found.into_iter().rev().find(|property| property.key == key);
                last.map(|property| property.value).ok_or_else(|| LookupError::NoKey {
                    path: path.to_owned(),
                    key: key.to_owned(),
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Origin, Setting};

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        let setting = |v: &str| Setting { value: v.to_owned(), origin: Origin::Override };
        pairs.iter().map(|(k, v)| ((*k).to_owned(), setting(v))).collect()
    }

    const ENV: (&str, &str) = (
        "config.providers.env.class",
        "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    );

    #[test]
    fn without_providers_a_reference_is_plain_text() {
        let mut plain = settings(&[("broker.rack", "${env:RACK}")]);
        resolve(&mut plain, &[]).unwrap();
        assert_eq!(plain["broker.rack"].value, "${env:RACK}");
    }

    #[test]
    fn a_password_with_a_reference_to_an_unknown_provider_is_rejected() {
        let environment = [("A".to_owned(), "${x:y}".to_owned())];
        let password = |providers: &str, value: &str| {
            let key = "listener.name.a.ssl.key.password";
            let mut given = settings(&[("config.providers", providers), ENV, (key, value)]);
            resolve(&mut given, &environment).map(|()| given[key].value.clone())
        };
        for (providers, value) in [("", "${env:A}"), ("env", "${env:A}${hush:/path:key}")] {
            let error = password(providers, value).unwrap_err().to_string();
            assert!(
                error.contains("not in config.providers") && !error.contains("hush"),
                "{error}"
            );
        }
        assert_eq!(password("env", "${env:A}").unwrap(), "${x:y}");
        assert_eq!(password("", "a:${b}:${c:").unwrap(), "a:${b}:${c:");
    }

    #[test]
    fn references_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secrets");
        std::fs::write(&path, "a=1\nb=two\n").unwrap();
        let file = ("config.providers.file.class", "FileConfigProvider");
        let reference = format!("x-${{file:{}:b}}-${{env:RACK}}-${{other:y}}", path.display());
        let mut given =
            settings(&[("config.providers", "env,file"), ENV, file, ("broker.rack", &reference)]);
        resolve(&mut given, &[("RACK".to_owned(), "r1".to_owned())]).unwrap();
        assert_eq!(given["broker.rack"].value, "x-two-r1-${other:y}");
        assert!(!given.contains_key(ENV.0));
    }

    #[test]
    fn rejects_unresolvable_reference() {
        let mut missing =
            settings(&[("config.providers", "env"), ENV, ("broker.rack", "${env:NONE}")]);
        let error = resolve(&mut missing, &[]).unwrap_err().to_string();
        assert!(error.ends_with("environment variable NONE is not set"), "{error}");
        let mut unknown = settings(&[("config.providers", "vault")]);
        assert!(resolve(&mut unknown, &[]).is_err());
    }

    #[test]
    fn rejects_path_outside_allowed_paths() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().display();
        std::fs::create_dir(dir.path().join("open")).unwrap();
        std::fs::write(dir.path().join("open/word"), "letters").unwrap();
        std::fs::write(dir.path().join("word"), "secret").unwrap();
        let class = ("config.providers.dir.class", "DirectoryConfigProvider");
        let read = |allowed: &str, path: &str| {
            let allowed = ("config.providers.dir.param.allowed.paths", allowed);
            let reference = format!("${{dir:{path}:word}}");
            let mut given = settings(&[
                ("config.providers", "dir"),
                class,
                allowed,
                ("broker.rack", &reference),
            ]);
            resolve(&mut given, &[]).map(|()| given["broker.rack"].value.clone())
        };
        let open = format!("{root}/open");
        assert_eq!(read(&open, &open).unwrap(), "letters");
        assert_eq!(read("", &root.to_string()).unwrap(), "secret");
        for path in [root.to_string(), format!("{open}/.."), format!("{open}x")] {
            let error = read(&open, &path).unwrap_err().to_string();
            assert!(error.ends_with(&format!("is not under allowed.paths ({open})")), "{error}");
        }
        assert!(read("relative", &open).unwrap_err().to_string().ends_with("is not absolute"));
        assert!(read(&format!("{root}/none"), &open).is_err());
    }

    #[test]
    fn reads_only_variables_matching_allowlist() {
        let read = |parameter: &str, name: &str| {
            let reference = format!("${{env:{name}}}");
            let parameter = format!("config.providers.env.param.{parameter}");
            let mut given = settings(&[
                ("config.providers", "env"),
                ENV,
                (&parameter, "KAFKA_.*|RACK"),
                ("broker.rack", &reference),
            ]);
            let environment =
                ["RACK", "KAFKA_A", "XRACK"].map(|name| (name.to_owned(), "1".into()));
            resolve(&mut given, &environment).is_ok()
        };
        assert!(read("allowlist.pattern", "RACK") && read("allowlist.pattern", "KAFKA_A"));
        assert!(!read("allowlist.pattern", "XRACK"));
        assert!(!read("allow.list", "RACK"), "a misspelled parameter must be rejected");
    }
}
