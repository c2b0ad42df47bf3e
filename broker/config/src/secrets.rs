//! `KAFKA_SSL_KEYSTORE_FILENAME` and related variables of the `apache/kafka` image, which name files in the secrets
//! directory. Stores are used in place, and passwords are read from their files.
//!
//! They apply only if a listener uses TLS. The image recognizes that by `SSL` in a listener's name, so only then do they
//! override the corresponding configs.

use std::path::Path;

use super::env::escapes;
use super::error::ConfigError;
use super::protections::protocols;
use super::settings::{Origin, Setting, Settings};

/// The directory where the image expects the secrets.
pub(super) const DIRECTORY: &str = "/etc/kafka/secrets";

const STORES: [(&str, &str); 2] = [
    ("ssl.keystore.filename", "ssl.keystore.location"),
    ("ssl.truststore.filename", "ssl.truststore.location"),
];

const PASSWORDS: [(&str, &str); 3] = [
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// Replaces these variables with the corresponding `ssl.*` configs.
///
/// # Errors
/// A password file cannot be read.
pub(super) fn resolve(settings: &mut Settings, directory: &Path) -> Result<(), ConfigError> {
    let listeners = ["listeners", "advertised.listeners"].map(|key| settings.get(key));
    let overrides = listeners.into_iter().flatten().any(|given| given.value.contains("SSL"));
    if !overrides && !protocols(settings).iter().any(|(_, protocol)| protocol.has_tls()) {
        return Ok(());
    }
    let take = |settings: &mut Settings, variable: &str, key: &str| {
        take(settings, variable).filter(|_| overrides || !settings.contains_key(key))
    };
    for (variable, key) in STORES {
        if let Some(Setting { value, origin }) = take(settings, variable, key) {
            let value = directory.join(value).display().to_string();
            settings.insert(key.to_owned(), Setting { value, origin });
        }
    }
    for (variable, key) in PASSWORDS {
        if let Some(Setting { value, origin }) = take(settings, variable, key) {
            let path = directory.join(value);
            let password = node_common::bounded_file::read_to_string(&path);
            let password = password.map_err(|source| ConfigError::Unreadable { path, source })?;
            settings.insert(key.to_owned(), escapes::password(&password, &origin)?);
        }
    }
    Ok(())
}

/// Removes and returns a config if it comes from an environment variable. In a file these names have no effect.
fn take(settings: &mut Settings, name: &str) -> Option<Setting> {
    let is_variable = matches!(settings.get(name)?.origin, Origin::Env(_));
    if is_variable { settings.remove(name) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env;

    #[test]
    fn resolves_secret_files_to_locations_and_passwords() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("secret"), "pass word\n").unwrap();
        let resolved = |listeners: &str, credentials: &str| {
            let variables = [
                ("KAFKA_LISTENERS", listeners),
                ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "OUTSIDE:SSL"),
                ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka.jks"),
                ("KAFKA_SSL_KEYSTORE_CREDENTIALS", credentials),
            ];
            let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let mut settings = env::read(variables).settings;
            resolve(&mut settings, directory.path())?;
            let value = |key: &str| settings.get(key).map(|setting| setting.value.clone());
            Ok::<_, ConfigError>(["ssl.keystore.location", "ssl.keystore.password"].map(value))
        };
        let store = directory.path().join("kafka.jks").display().to_string();
        let found = resolved("SSL://:9093", "secret").unwrap();
        assert_eq!(found, resolved("OUTSIDE://:9093", "secret").unwrap());
        assert_eq!(found, [Some(store), Some("pass word".to_owned())]);
        assert_eq!(resolved("PLAINTEXT://:9092", "missing").unwrap(), [None, None]);
        let missing = resolved("SSL://:9093", "missing").unwrap_err().to_string();
        assert!(missing.contains("/missing: No such file"), "{missing}");
    }
}
