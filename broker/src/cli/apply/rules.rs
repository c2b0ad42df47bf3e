//! The rules of topic policies, which the cluster stores as the cluster-wide configs `barnabas.policy.NAME.RULE`.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin::configs::{self, AlterConfigOp, ConfigTarget};
use broker_client::cluster::{Cluster, ClusterError};
use broker_config::policy::Policies;
use broker_config::table::POLICY_PREFIX;
use node_common::sort::CollectBTree as _;

/// The value of each rule, by the names of the policy and the rule.
pub(super) type Rules = BTreeMap<(String, String), String>;

/// Returns the policies of the cluster.
pub(super) async fn current(cluster: &Cluster) -> Result<Rules, ClusterError> {
    let rule = |config: configs::Config| {
        let (policy, rule) = config.name.strip_prefix(POLICY_PREFIX)?.split_once('.')?;
        Some(((policy.to_owned(), rule.to_owned()), config.value?))
    };
    let all = configs::describe(cluster, &ConfigTarget::AllBrokers).await?;
    Ok(all.into_iter().filter_map(rule).collect_btree())
}

/// Returns the broker config that stores a rule.
pub(super) fn key((policy, rule): &(String, String)) -> String {
    format!("{POLICY_PREFIX}{policy}.{rule}")
}

pub(super) fn parse(rules: &Rules) -> Policies {
    let keys: Vec<String> = rules.keys().map(key).collect();
    let values = rules.values().map(String::as_str);
    Policies::parse(&keys.iter().map(String::as_str).zip(values).collect_btree())
}

/// The rules before and after a run.
#[derive(Clone, Default)]
pub(super) struct RuleDiff {
    pub(super) old: Rules,
    pub(super) new: Rules,
}

impl RuleDiff {
    /// Returns each rule that differs, with its new value.
    pub(super) fn changed(&self) -> impl Iterator<Item = (&(String, String), Option<&String>)> {
        let all: BTreeSet<&(String, String)> =
            self.old.keys().chain(self.new.keys()).collect_btree();
        let all = all.into_iter().map(|rule| (rule, self.new.get(rule)));
        all.filter(|(rule, new)| self.old.get(*rule) != *new)
    }

    pub(super) fn operations(&self) -> Vec<AlterConfigOp> {
        let operations = self.changed().map(|(rule, new)| match new {
            Some(new) => AlterConfigOp::Set(key(rule), new.clone()),
            None => AlterConfigOp::Unset(key(rule)),
        });
        operations.collect()
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let lines =
            self.changed().map(|(id @ (policy, rule), new)| match (self.old.get(id), new) {
                (_, None) => format!("- policy {policy}: {rule}"),
                (None, Some(new)) => format!("+ policy {policy}: {rule}={new}"),
                (Some(old), Some(new)) => format!("~ policy {policy}: {rule} {old} -> {new}"),
            });
        lines.collect()
    }
}
