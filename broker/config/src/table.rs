//! The table of all config keys: the broker, topic, group and client metrics keys of Kafka 4.4, and the `barnabas.*`
//! keys.
//!
//! Validation, DescribeConfigs, typo suggestions, dynamic updates and `docs/reference/configuration.md` are all derived
//! from these rows. No other code defines a key's type, default or range. The rows are in `table/*.rs`, grouped by
//! subject and sorted by name. A test checks that every default is valid.

mod authorizer;
mod bucket;
mod controller;
mod groups;
mod log;
mod network;
mod observe;
mod own;
mod quotas;
mod reasons;
mod remote;
mod replication;
mod row;
mod security;
mod share_groups;
mod topic;
mod topic_groups;
mod transactions;

use std::collections::HashMap;
use std::sync::LazyLock;

pub use row::{ConfigKey, ConfigType, Support, UpdateMode, Validator};

/// The resource type that a config key applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scope {
    /// One broker or, without a broker ID, the cluster-wide default.
    Broker,
    Topic,
    Group,
    ClientMetrics,
}

impl Scope {
    /// Returns the word that Kafka uses in messages such as "Unknown topic config name: ...".
    pub fn noun(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Topic => "topic",
            Self::Group => "group",
            Self::ClientMetrics => "client metrics",
        }
    }

    fn index(self) -> &'static HashMap<&'static str, &'static ConfigKey> {
        &INDEX[self as usize]
    }

    fn groups(self) -> &'static [&'static [ConfigKey]] {
        match self {
            Self::Broker => BROKER,
            Self::Topic => &[topic::KEYS],
            Self::Group => &[topic_groups::GROUP_KEYS],
            Self::ClientMetrics => &[topic_groups::CLIENT_METRICS_KEYS],
        }
    }
}

const BROKER: &[&[ConfigKey]] = &[
    authorizer::KEYS,
    bucket::KEYS,
    controller::KEYS,
    groups::KEYS,
    log::KEYS,
    network::KEYS,
    observe::KEYS,
    own::KEYS,
    quotas::KEYS,
    remote::KEYS,
    replication::KEYS,
    security::KEYS,
    share_groups::KEYS,
    transactions::KEYS,
];

const SCOPES: [Scope; 4] = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics];

type Index = HashMap<&'static str, &'static ConfigKey>;

static INDEX: LazyLock<[Index; 4]> =
    LazyLock::new(|| SCOPES.map(|scope| keys(scope).map(|key| (key.name, key)).collect()));

/// Returns the row of `name`, if `scope` has that key.
pub fn find(scope: Scope, name: &str) -> Option<&'static ConfigKey> {
    scope.index().get(name).copied()
}

/// Returns all rows of `scope`, in file order.
pub fn keys(scope: Scope) -> impl Iterator<Item = &'static ConfigKey> {
    scope.groups().iter().flat_map(|group| group.iter())
}

/// The keys of the authorizer, which Kafka's config reference does not list.
pub const AUTHORIZER_KEYS: &[ConfigKey] = authorizer::KEYS;

/// The prefix of Barnabas-specific keys, which keeps them from clashing with Kafka's.
pub const OWN_PREFIX: &str = "barnabas.";

/// The prefix of the keys of topic policies, which have the form `barnabas.policy.NAME.RULE`.
pub const POLICY_PREFIX: &str = "barnabas.policy.";

/// The row that all keys of topic policies share.
pub(crate) static POLICY_KEY: ConfigKey = row::string(POLICY_PREFIX).cluster_wide().relieves_disks().implemented(
    "A part of a topic policy, which restricts the names, partitions, replicas and configs of topics.",
);

/// Returns the base key of a listener-prefixed name, or `None` if there is no prefix. For example,
/// `listener.name.external.ssl.client.auth` gives `ssl.client.auth`. A mechanism prefix, as in
/// `listener.name.<l>.<mechanism>.sasl.jaas.config`, is removed too.
pub fn strip_listener_prefix(name: &str) -> Option<&str> {
    let (_listener, key) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let per_mechanism = MECHANISM_KEYS.iter().find(|base| key.ends_with(**base));
    let key = key.strip_prefix("oauthbearer.").unwrap_or(key);
    let key = key.strip_prefix("gssapi.").unwrap_or(key);
    Some(per_mechanism.copied().unwrap_or(key))
}

/// Keys that can also be set per SASL mechanism of a listener.
const MECHANISM_KEYS: [&str; 5] = [
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
];

/// Returns the broker keys that hold the minimum and maximum of a group config, if they exist.
pub fn group_bounds(key: &str) -> [Option<&'static str>; 2] {
    let Some((protocol, rest)) = key.split_once('.') else { return [None; 2] };
    let rest = rest.strip_prefix("num.").unwrap_or(rest);
    ["min", "max"].map(|which| {
        let bound = find(Scope::Broker, &format!("group.{protocol}.{which}.{rest}"))?;
        Some(bound.name)
    })
}

/// Returns the synonyms of a broker key, including the key itself, highest precedence first. DescribeConfigs reports
/// them in this order.
pub fn broker_synonyms(key: &str) -> Vec<&str> {
    const RETENTION: &[&str] =
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
    const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
    const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    for family in [RETENTION, ROLL, JITTER] {
        if family.contains(&key) {
            return family.to_vec();
        }
    }
    // The scheduler interval is only the default of the flush interval, not the other way round.
    if key == FLUSH[0] { FLUSH.to_vec() } else { vec![key] }
}

#[cfg(test)]
mod tests;
