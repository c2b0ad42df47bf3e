//! Derives the `ssl.*` configs from the files in Bitnami's `certs` directory and the `KAFKA_TLS_*` variables.

use super::{Bitnami, MOUNTED_DIR, built_in, read_file, rejected};
use crate::env::escapes;
use crate::error::ConfigError;
use crate::listeners::SecurityProtocol;
use crate::protections::{protocols, text};
use crate::settings::Settings;

const CLIENT_AUTH: &str = "ssl.client.auth";

/// The values of [`CLIENT_AUTH`], from the weakest to the strictest.
const CLIENT_AUTH_VALUES: [&str; 3] = ["none", "requested", "required"];

impl Bitnami {
    pub(super) fn derive_tls(
        &self,
        settings: &mut Settings,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        let protocols = protocols(settings);
        if !protocols.iter().any(|(_, protocol)| protocol.has_tls()) {
            return Ok(());
        }
        let suffix = match self.get("KAFKA_TLS_TYPE") {
            None => "jks",
            Some(given) if given.value.eq_ignore_ascii_case("JKS") => "jks",
            Some(given) if given.value.eq_ignore_ascii_case("PEM") => "pem",
            given => return Err(rejected(given, "expected JKS or PEM")),
        };
        self.add_client_auth(settings)?;
        let has_keystore = self.add_keystore(settings, suffix)?;
        self.add_truststore(settings, suffix);
        self.add_passwords(settings, suffix)?;
        if !has_keystore {
            let is_missing = self.has_variables && !has_key(settings, "ssl.keystore.");
            let files = if suffix == "pem" { "pem and kafka.keystore.key" } else { "jks" };
            return match is_missing {
                true => Err(missing("uses TLS", &format!("keystore.{files}"), "KEYSTORE")),
                false => Ok(()),
            };
        }
        // The default has no effect on a SASL_SSL listener, except for a warning.
        let mut ssl = protocols.iter().filter(|(_, protocol)| *protocol == SecurityProtocol::Ssl);
        if ssl.clone().next().is_some() && !settings.contains_key(CLIENT_AUTH) {
            settings.insert(CLIENT_AUTH.to_owned(), built_in("required"));
            // Older releases of the image apply the default only to listeners named INTERNAL, CLIENT or EXTERNAL.
            let own_key =
                |name: &str| format!("listener.name.{}.{CLIENT_AUTH}", name.to_lowercase());
            let uses_default = ssl.find(|(name, _)| !settings.contains_key(&own_key(name)));
            warnings.extend(uses_default.map(|(name, _)| {
                format!(
                    "listener {name} requires client certificates by default; set \
                     KAFKA_TLS_CLIENT_AUTH to required to confirm this, or to none to accept clients \
                     without one"
                )
            }));
        }
        // The system's CAs would otherwise decide who may connect.
        let asks_for_certificate =
            |key: &String| key.ends_with(CLIENT_AUTH) && strictness(text(settings, key)) > Some(0);
        if settings.keys().any(asks_for_certificate) && !has_key(settings, "ssl.truststore.") {
            let file = format!("truststore.{suffix}");
            return Err(missing("asks for client certificates", &file, "TRUSTSTORE"));
        }
        Ok(())
    }

    /// Applies `KAFKA_TLS_CLIENT_AUTH` and `KAFKA_TLS_<LISTENER>_CLIENT_AUTH`, unless they would weaken another config.
    fn add_client_auth(&self, settings: &mut Settings) -> Result<(), ConfigError> {
        for (key, given) in self.client_auth() {
            if let Some(other) = settings.get(&key)
                && strictness(&given.value).is_some_and(|it| Some(it) < strictness(&other.value))
            {
                let message = format!(
                    "{} contradicts {key}={} of {}; remove one of them",
                    given.value, other.value, other.origin
                );
                return Err(rejected(Some(&given), message));
            }
            settings.insert(key, given);
        }
        Ok(())
    }

    /// Returns whether a keystore is mounted. As in the image, it replaces a configured one.
    fn add_keystore(&self, settings: &mut Settings, suffix: &str) -> Result<bool, ConfigError> {
        let Some(store) = self.file(&format!("certs/kafka.keystore.{suffix}")) else {
            return Ok(false);
        };
        match self.file("certs/kafka.keystore.key").filter(|_| suffix == "pem") {
            Some(key) => {
                settings.remove("ssl.keystore.location");
                settings.insert("ssl.keystore.key".to_owned(), built_in(read_file(&key)?));
                let chain = built_in(read_file(&store)?);
                settings.insert("ssl.keystore.certificate.chain".to_owned(), chain);
            }
            None => {
                settings.insert("ssl.keystore.location".to_owned(), built_in(store.display()));
            }
        }
        Ok(true)
    }

    fn add_truststore(&self, settings: &mut Settings, suffix: &str) {
        let mounted = self.file(&format!("certs/kafka.truststore.{suffix}"));
        let given = self.get("KAFKA_TLS_TRUSTSTORE_FILE").cloned();
        if let Some(store) = given.or(mounted.map(|path| built_in(path.display()))) {
            settings.remove("ssl.truststore.certificates");
            settings.insert("ssl.truststore.location".to_owned(), store);
        }
    }

    fn add_passwords(&self, settings: &mut Settings, suffix: &str) -> Result<(), ConfigError> {
        let Some(given) = self.get("KAFKA_CERTIFICATE_PASSWORD") else { return Ok(()) };
        let password = escapes::password(&given.value, &given.origin)?;
        let owners: &[&str] =
            if suffix == "pem" { &["key"] } else { &["key", "keystore", "truststore"] };
        for owner in owners {
            settings.insert(format!("ssl.{owner}.password"), password.clone());
        }
        Ok(())
    }
}

fn strictness(value: &str) -> Option<usize> {
    CLIENT_AUTH_VALUES.iter().position(|known| known.eq_ignore_ascii_case(value.trim()))
}

/// Returns whether any listener has the contents of the store with this prefix.
fn has_key(settings: &Settings, store: &str) -> bool {
    let is_contents = |(_, rest): (&str, &str)| ["location", "key", "certificates"].contains(&rest);
    settings.keys().any(|key| key.split_once(store).is_some_and(is_contents))
}

fn missing(condition: &str, files: &str, store: &str) -> ConfigError {
    let message = format!(
        "a listener {condition}, but the node has no {}; mount kafka.{files} in \
         {MOUNTED_DIR}/certs, or set KAFKA_CFG_SSL_{store}_LOCATION",
        store.to_lowercase()
    );
    rejected(None, message)
}
