//! The system properties that restrict the static and dynamic configs of a node.

use super::is_listed;
use crate::BrokerConfig;
use crate::error::ConfigError;
use crate::jaas::LoginModules;
use crate::settings::{Layers, Origin, Setting};
use crate::tls::ClientAuth;

const REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const ALLOWED_MODULES: &str = "org.apache.kafka.allowed.login.modules";
const DISALLOWED_MODULES: &str = "org.apache.kafka.disallowed.login.modules";

/// Properties that list the allowed values of configs (CVE-2025-27817), with patterns for the names of those configs.
const ALLOW_LISTS: [(&str, &str); 2] = [
    (ALLOWED_URLS, "*sasl.oauthbearer.*.endpoint.url"),
    ("org.apache.kafka.sasl.oauthbearer.allowed.files", "*sasl.oauthbearer.assertion*.file"),
];

/// Checks a configuration against its system properties.
pub(crate) fn check_restrictions(config: &BrokerConfig) -> Result<(), ConfigError> {
    let layers = config.layers();
    let all = [&layers.static_configs, &layers.dynamic_default, &layers.dynamic_broker];
    for (name, setting) in all.into_iter().flat_map(|layer| layer.iter()) {
        let value = setting.value.trim();
        for (property, names) in ALLOW_LISTS {
            if let Some(allowed) = layers.jvm.list(property)
                && is_listed(names, name)
                && !value.is_empty()
                && !allowed.iter().any(|entry| entry == value || entry == "*")
            {
                let reason = format!("this value is not allowed; add it to -D{property}");
                return Err(ConfigError::rejected(name, Some(setting), reason));
            }
        }
        if name.ends_with("sasl.jaas.config")
            && let Ok(modules) = LoginModules::parse(value)
        {
            check_login_modules(layers, &modules)?;
            if setting.origin == Origin::Dynamic {
                check_dynamic_urls(layers, name, setting, &modules)?;
            }
        }
    }
    for (section, modules) in &layers.jaas_file.0 {
        if section.ends_with("KafkaServer") {
            check_login_modules(layers, modules)?;
        }
    }
    if layers.jvm.is_true(REVOCATION) { require_revocation_lists(config) } else { Ok(()) }
}

/// Checks that a dynamic JAAS config names only URLs that the operator has chosen. The node would send the credentials
/// in Strimzi's variables to any other URL too.
fn check_dynamic_urls(
    layers: &Layers,
    name: &str,
    setting: &Setting,
    modules: &LoginModules,
) -> Result<(), ConfigError> {
    let allowed = layers.jvm.list(ALLOWED_URLS).unwrap_or_default();
    let replaced =
        layers.static_configs.get(name).and_then(|old| LoginModules::parse(&old.value).ok());
    for option in ["oauth.jwks.endpoint.uri", "oauth.token.endpoint.uri"] {
        if let Some(url) = modules.option(option) {
            let is_static = replaced
                .iter()
                .chain(layers.jaas_file.0.values())
                .any(|old| old.option(option) == Some(url));
            if !is_static && !allowed.iter().any(|entry| entry == url) {
                let reason = format!(
                    "{option} differs from the static config; set it there, or add the URL to -D{ALLOWED_URLS}"
                );
                return Err(ConfigError::rejected(name, Some(setting), reason));
            }
        }
    }
    Ok(())
}

fn check_login_modules(layers: &Layers, modules: &LoginModules) -> Result<(), ConfigError> {
    let is_allow_list = layers.jvm.get(ALLOWED_MODULES).is_some();
    let property = if is_allow_list { ALLOWED_MODULES } else { DISALLOWED_MODULES };
    let listed = layers.jvm.list(property).unwrap_or_default();
    for class in modules.class_names() {
        if listed.iter().any(|entry| entry == class) != is_allow_list {
            let reason = format!(
                "the login module {class} is not allowed; change this option or the JAAS config"
            );
            return Err(layers.jvm.rejected(property, reason));
        }
    }
    Ok(())
}

/// Checks that each listener that verifies certificates has revocation lists.
fn require_revocation_lists(config: &BrokerConfig) -> Result<(), ConfigError> {
    let listeners = &config.listeners;
    let own = listeners
        .bound
        .iter()
        .chain(&listeners.controller)
        .chain(config.http.endpoints())
        .chain(&config.registry.listeners)
        .map(|endpoint| (&endpoint.name, false));
    let has_peers = !config.controller.quorum.is_empty();
    let others = listeners.to_controllers.iter().chain([&listeners.inter_broker]);
    for (name, connects) in own.chain(others.map(|name| (name, has_peers))) {
        if !listeners.protocol(name).has_tls() {
            continue;
        }
        let tls = config.tls(name)?;
        let verifies =
            connects || matches!(tls.client_auth, ClientAuth::Requested | ClientAuth::Required);
        if verifies && tls.crl.is_none() {
            let reason = format!(
                "listener {name} would accept revoked certificates, because Barnabas neither downloads \
                 revocation lists nor uses OCSP; set barnabas.ssl.crl.location to a file with the lists of your CAs"
            );
            return Err(config.jvm().rejected(REVOCATION, reason));
        }
    }
    Ok(())
}

/// Returns warnings about properties that apply to fewer of this node's connections than in Kafka.
pub(crate) fn scope_warnings(config: &BrokerConfig) -> Vec<String> {
    let jvm = config.jvm();
    let mut warnings = Vec::new();
    let uses_https = config.tier.is_some() || config.sasl.oauth().next().is_some();
    if uses_https
        && (jvm.is_true(REVOCATION) || jvm.algorithms != super::AlgorithmPolicy::default())
    {
        let warning = "The JVM options for revocation checking and TLS algorithms do not apply to HTTPS requests";
        warnings.push(warning.to_owned());
    }
    if config.tier.is_some() && jvm.truststore().is_some() {
        let warning = "-Djavax.net.ssl.trustStore does not apply to the object store; use barnabas.tier.ca.file";
        warnings.push(warning.to_owned());
    }
    warnings
}
