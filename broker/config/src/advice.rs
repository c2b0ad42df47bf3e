//! Startup warnings for configs that are valid but cause problems later.

use std::collections::BTreeSet;

use node_common::internal_topics::replication_warnings;

use super::BrokerConfig;
use super::listeners::{HTTPS, is_loopback};
use super::settings::broker_key;
use super::tls::ClientAuth;

/// Returns a warning for each config whose prefix names no listener. Such a mistake can leave a protection disabled.
pub(super) fn unmatched_prefixes(config: &BrokerConfig) -> Vec<String> {
    let names = config.listeners.known_names().map(String::as_str);
    let names: BTreeSet<String> = names.map(str::to_lowercase).collect();
    let expected = names.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let configs = config.layers.static_configs.iter();
    configs
        .filter_map(|(key, setting)| {
            let rest = key.strip_prefix("listener.name.")?;
            let applies = names.iter().any(|name| rest.starts_with(&format!("{name}.")));
            (!applies && broker_key(key).is_some()).then(|| {
                format!(
                    "{}: {key} applies to no listener; use one of these names, in lower case: {expected}",
                    setting.origin
                )
            })
        })
        .collect()
}

/// Returns a warning if the web console needs client certificates, but its HTTPS listener does not ask for them.
pub(super) fn console_without_login(config: &BrokerConfig) -> Option<String> {
    let client_auth = |name: &str| config.tls(name).ok().map(|tls| tls.client_auth);
    let names = || config.listeners.bound.iter().map(|endpoint| endpoint.name.as_str());
    let protocol = |name: &str| config.listeners.protocol(name);
    let needs_certificate =
        |name: &str| protocol(name).has_tls() && client_auth(name) == Some(ClientAuth::Required);
    let is_closed = config.http.listeners.iter().any(|endpoint| endpoint.name == HTTPS)
        && config.http.oidc.is_none()
        && !names().any(|name| protocol(name).has_sasl() && !needs_certificate(name))
        && names().any(needs_certificate)
        && !matches!(client_auth(HTTPS), Some(ClientAuth::Requested | ClientAuth::Required));
    is_closed.then(|| {
        "Nobody can log in to the web console, because it does not ask for client certificates; set \
         listener.name.https.ssl.client.auth=requested"
            .to_owned()
    })
}

pub(super) fn advice(config: &BrokerConfig) -> Vec<String> {
    let quorum = &config.controller.quorum;
    if quorum.is_empty() {
        return Vec::new();
    }
    // The number of brokers is not known yet. Most clusters have at least one for each controller.
    let factor = |topic: &str| config.internal_replication_factor(topic);
    let mut advice = replication_warnings(quorum.len().max(2), factor);
    let listeners = &config.listeners;
    let inter_broker =
        listeners.advertised.iter().find(|endpoint| endpoint.name == listeners.inter_broker);
    let has_remote_node = quorum.iter().any(|node| !is_loopback(&node.address.host));
    if let Some(endpoint) =
        inter_broker.filter(|endpoint| has_remote_node && is_loopback(&endpoint.host))
    {
        advice.push(format!(
            "advertised.listeners: {endpoint} is a loopback address, so brokers on other machines \
             cannot reach this one. Advertise a host name that they can reach, or set \
             inter.broker.listener.name to another listener"
        ));
    }
    advice
}

#[cfg(test)]
mod tests {
    use crate::{BrokerConfig, Sources};

    const THREE: [&str; 3] = [
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        "controller.listener.names=CONTROLLER",
        "offsets.topic.replication.factor=3",
    ];

    fn warnings(more: &[&str]) -> String {
        let overrides = THREE.iter().chain(more).map(|given| (*given).to_owned()).collect();
        let sources = Sources { overrides, ..Sources::default() };
        BrokerConfig::load(&sources).unwrap().warnings.join("\n")
    }

    #[test]
    fn warns_about_a_prefix_that_names_no_listener() {
        for (name, warns) in
            [("plain", true), ("PLAINTEXT", true), ("plaintext", false), ("https", false)]
        {
            let config = format!("listener.name.{name}.ssl.client.auth=required");
            let warnings = warnings(&["controller.quorum.voters=1@localhost:9093", &config]);
            assert_eq!(warnings.contains("applies to no listener"), warns, "{name}: {warnings}");
        }
    }

    #[test]
    fn warns_if_the_console_does_not_ask_for_required_certificates() {
        for (protocol, kafka, https, warns) in [
            ("SSL", "required", "none", true),
            ("SSL", "required", "requested", false),
            ("SASL_SSL", "required", "none", true),
            ("SASL_SSL", "none", "none", false),
        ] {
            let configs = format!(
                "listeners=PLAINTEXT://:9092,OUT://:9093 sasl.enabled.mechanisms=SCRAM-SHA-512 \
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUT:{protocol} barnabas.http.listeners=https://:9644 \
                 listener.name.out.ssl.client.auth={kafka} listener.name.https.ssl.client.auth={https}"
            );
            let overrides = configs.split(' ').map(str::to_owned).collect();
            let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
            assert_eq!(loaded.warnings.concat().contains("Nobody can log in"), warns, "{configs}");
        }
    }

    #[test]
    fn warns_about_low_replication_and_loopback_listeners() {
        const VOTERS: &str =
            "controller.quorum.voters=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093";
        const HERE: &str = "controller.quorum.voters=1@localhost:1,2@localhost:2,3@localhost:3";
        const LOCAL: &str = "advertised.listeners=PLAINTEXT://localhost:9092";
        for (more, expected) in [
            (&[VOTERS][..], ""),
            (&[VOTERS, "offsets.topic.replication.factor=1"], "consumer groups"),
            (&[VOTERS, "transaction.state.log.replication.factor=2"], "transactions"),
            (&[VOTERS, "share.coordinator.state.topic.replication.factor=1"], "share groups"),
            (&[VOTERS, LOCAL], "PLAINTEXT://localhost:9092 is a loopback address"),
            (&[HERE, LOCAL], ""),
        ] {
            let warnings = warnings(more);
            assert!(warnings.contains(expected), "{more:?}: {warnings}");
            assert_eq!(warnings.is_empty(), expected.is_empty(), "{more:?}: {warnings}");
        }
    }
}
