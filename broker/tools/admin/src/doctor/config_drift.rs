//! Checks for configs that must be equal on all brokers. Otherwise the broker that a client happens to use determines
//! its permissions and the durability of its data.
//!
//! Dedicated controllers are not compared, because clients cannot reach them through a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::configs;
use controller::acl::{AclBindingFilter, DENY};
use protocol_codec::ErrorCode;

use super::finding::{Check, Finding, Level, Report};
use crate::acls;
use node_common::names::abbreviate;

const GROUPS_CLAIM: &str = "barnabas.oauth.groups.claim";

const ACCESS: &str = "a client's permissions depend on the broker that it connects to";
const SSO: &str = "single sign-on depends on the node that the load balancer chooses";
const DURABILITY: &str = "the durability of a partition changes with its leader";
const RETENTION: &str =
    "a broker keeps the records that only a minority would delete, and its disk can fill up";
const OFFSETS: &str = "the coordinator of an idle group determines when its offsets expire";
const NEW_TOPICS: &str = "a new topic depends on the node that creates it";
const FOLLOWERS: &str = "follower fetching depends on the leader of a partition";

/// The compared keys, each with the severity and the effect of a difference.
const KEYS: [(&str, Level, &str); 32] = [
    ("authorizer.class.name", Level::Problem, ACCESS),
    ("super.users", Level::Problem, ACCESS),
    ("allow.everyone.if.no.acl.found", Level::Problem, ACCESS),
    (GROUPS_CLAIM, Level::Problem, ACCESS),
    ("barnabas.http.oidc.issuer.url", Level::Problem, SSO),
    ("barnabas.http.oidc.client.id", Level::Problem, SSO),
    ("barnabas.http.oidc.redirect.url", Level::Problem, SSO),
    ("barnabas.http.oidc.username.claim", Level::Problem, SSO),
    ("barnabas.http.oidc.username.prefix", Level::Problem, SSO),
    ("barnabas.durability", Level::Problem, DURABILITY),
    ("min.insync.replicas", Level::Problem, DURABILITY),
    ("unclean.leader.election.enable", Level::Problem, DURABILITY),
    ("log.cleanup.policy", Level::Problem, RETENTION),
    ("log.cleaner.delete.retention.ms", Level::Problem, RETENTION),
    ("log.cleaner.max.compaction.lag.ms", Level::Problem, RETENTION),
    ("log.cleaner.min.compaction.lag.ms", Level::Problem, RETENTION),
    ("log.local.retention.bytes", Level::Problem, RETENTION),
    ("log.local.retention.ms", Level::Problem, RETENTION),
    ("log.retention.bytes", Level::Problem, RETENTION),
    ("log.retention.hours", Level::Problem, RETENTION),
    ("log.retention.minutes", Level::Problem, RETENTION),
    ("log.retention.ms", Level::Problem, RETENTION),
    ("offsets.retention.minutes", Level::Problem, OFFSETS),
    ("default.replication.factor", Level::Problem, NEW_TOPICS),
    ("offsets.topic.replication.factor", Level::Advice, NEW_TOPICS),
    ("transaction.state.log.replication.factor", Level::Advice, NEW_TOPICS),
    ("transaction.state.log.min.isr", Level::Advice, NEW_TOPICS),
    ("share.coordinator.state.topic.replication.factor", Level::Advice, NEW_TOPICS),
    ("share.coordinator.state.topic.min.isr", Level::Advice, NEW_TOPICS),
    ("num.partitions", Level::Advice, NEW_TOPICS),
    ("auto.create.topics.enable", Level::Advice, NEW_TOPICS),
    ("replica.selector.class", Level::Advice, FOLLOWERS),
];

/// The values of one broker by key. Unset and sensitive configs are absent.
pub(super) type BrokerConfigs = BTreeMap<String, String>;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let mut report = Report::default();
    let denials = AclBindingFilter { permission_type: DENY, ..acls::any() };
    let denies_groups = match acls::find(cluster, &denials).await {
        Ok(found) => found.iter().any(|acl| acl.principal.starts_with("Group:")),
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => false,
        Err(error) => {
            report.skip(Check::Config, format!("cannot check the ACLs of groups: {error}"));
            false
        }
    };
    if cluster.brokers().len() < 2 && !denies_groups {
        return Ok(report);
    }
    let (by_broker, errors) = describe(cluster, &KEYS.map(|(key, ..)| key)).await;
    errors.into_iter().for_each(|error| report.skip(Check::Config, error));
    report.findings = evaluate(&by_broker);
    // Strimzi's option is part of the JAAS config, which brokers do not reveal.
    if denies_groups && by_broker.values().any(|configs| !configs.contains_key(GROUPS_CLAIM)) {
        let message = format!(
            "groups have deny ACLs, which OAuth listeners without a groups claim ignore; set {GROUPS_CLAIM} on all nodes"
        );
        report.findings.push(Finding::advice(Check::Config, message));
    }
    Ok(report)
}

/// Returns the values of `keys` on each online broker, and a message for each broker whose request failed.
pub(super) async fn describe(
    cluster: &Cluster,
    keys: &[&'static str],
) -> (BTreeMap<i32, BrokerConfigs>, Vec<String>) {
    let mut by_broker = BTreeMap::new();
    let mut errors = Vec::new();
    for (id, result) in configs::describe_brokers(cluster, Some(keys), Duration::MAX).await {
        match result {
            Ok(configs) => {
                let values = configs.into_iter().filter_map(|it| Some((it.name, it.value?)));
                by_broker.insert(id, values.filter(|(_, value)| !value.is_empty()).collect());
            }
            Err(error) => errors.push(format!("cannot read the configs of broker {id}: {error}")),
        }
    }
    (by_broker, errors)
}

fn evaluate(by_broker: &BTreeMap<i32, BrokerConfigs>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (key, level, effect) in KEYS {
        let mut by_value: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (id, configs) in by_broker {
            let value = configs.get(key).map_or("unset".to_owned(), |value| normalized(value));
            by_value.entry(value).or_default().push(id.to_string());
        }
        if by_value.len() < 2 {
            continue;
        }
        let values = by_value.iter().map(|(value, ids)| format!("{value} on {}", abbreviate(ids)));
        let message = format!(
            "{key} differs between brokers ({}), so {effect}; set the same value on all nodes",
            values.collect::<Vec<_>>().join("; ")
        );
        findings.push(Finding { level, check: Check::Config, message });
    }
    findings
}

/// Sorts the items of a list such as `super.users`, whose order has no effect.
fn normalized(value: &str) -> String {
    let mut items: Vec<&str> = value.split(';').map(str::trim).collect();
    items.sort_unstable();
    items.join(";")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_brokers_of_each_value() {
        let broker = |authorizer: Option<&str>, users: &str| {
            let authorizer = authorizer.map(|name| ("authorizer.class.name", name));
            let entries = authorizer.into_iter().chain([("super.users", users)]);
            entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let findings = evaluate(&BTreeMap::from([
            (1, broker(Some("Standard"), "User:a;User:b")),
            (2, broker(None, "User:b; User:a")),
            (3, broker(Some("Standard"), "User:a;User:b")),
        ]));
        let [Finding { level: Level::Problem, message, .. }] = &findings[..] else {
            panic!("{findings:?}")
        };
        let expected =
            "authorizer.class.name differs between brokers (Standard on 1, 3; unset on 2)";
        assert!(message.starts_with(expected), "{message}");
    }
}
