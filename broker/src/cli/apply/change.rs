//! The steps of a plan: their descriptions and their requests.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use broker_admin::acls::{self, Acl};
use broker_admin::configs::{self, AlterConfigOp, ConfigTarget, units};
use broker_admin::quotas::{self, Entity};
use broker_admin::topics::{self, NewTopic};
use broker_admin::users;
use broker_client::cluster::{Cluster, ClusterError};
use controller::acl::AclBinding;
use node_common::scram::ScramMechanism;

use super::rules::RuleDiff;
use crate::cli::style::counted;

pub(super) enum Change {
    CreateTopic(NewTopic),
    AddPartitions { topic: String, old: i32, new: i32 },
    AlterConfigs { topic: String, old: BTreeMap<String, String>, operations: Vec<AlterConfigOp> },
    AlterPolicies(RuleDiff),
    AlterQuota { entity: Entity, limits: Vec<(String, Option<f64>)> },
    SetPassword(PasswordChange),
    MissingUser(String),
    AddAcls(Vec<AclBinding>),
    RemoveAcls(Vec<AclBinding>),
}

pub(super) struct PasswordChange {
    pub(super) user: String,
    pub(super) password: String,
    /// Each mechanism with its iteration count.
    pub(super) credentials: Vec<(ScramMechanism, NonZeroU32)>,
    pub(super) reason: PasswordReason,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PasswordReason {
    NewUser,
    Differs,
    /// The listener has none of the user's mechanisms, so the password may or may not differ.
    Unverified,
}

impl Change {
    /// Returns the topic configs that this change sets.
    pub(super) fn set_configs(&self) -> Vec<(String, String)> {
        match self {
            Self::CreateTopic(topic) => topic.configs.clone().into_iter().collect(),
            Self::AlterConfigs { operations, .. } => operations
                .iter()
                .filter_map(|operation| match operation {
                    AlterConfigOp::Set(key, value) => Some((key.clone(), value.clone())),
                    AlterConfigOp::Unset(_) => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Lets the cluster validate the change. Kafka's APIs for users and ACLs cannot do that.
    pub(super) async fn validate(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        self.send(cluster, true).await
    }

    pub(super) async fn execute(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        self.send(cluster, false).await
    }

    async fn send(&self, cluster: &Cluster, is_dry_run: bool) -> Result<(), ClusterError> {
        match self {
            Self::CreateTopic(topic) => topics::create(cluster, topic, is_dry_run).await.map(drop),
            Self::AddPartitions { topic, new, .. } => {
                topics::set_partitions(cluster, topic, *new, is_dry_run).await
            }
            Self::AlterConfigs { topic, operations, .. } => {
                configs::alter(cluster, &ConfigTarget::Topic(topic.clone()), operations, is_dry_run)
                    .await
            }
            Self::AlterPolicies(diff) => {
                configs::alter(cluster, &ConfigTarget::AllBrokers, &diff.operations(), is_dry_run)
                    .await
            }
            Self::AlterQuota { entity, limits } => {
                quotas::alter(cluster, entity, limits, is_dry_run).await
            }
            // Only `--check` plans this step, so it is never executed.
            Self::MissingUser(_) => Ok(()),
            _ if is_dry_run => Ok(()),
            Self::SetPassword(PasswordChange { user, password, credentials, .. }) => {
                for &(mechanism, iterations) in credentials {
                    users::set_password(cluster, user, mechanism, iterations, password).await?;
                }
                Ok(())
            }
            Self::AddAcls(added) => acls::add(cluster, added).await,
            Self::RemoveAcls(removed) => {
                let filters: Vec<_> = removed.iter().map(acls::exactly).collect();
                acls::remove(cluster, &filters).await
            }
        }
    }

    /// Returns one line for each difference that the change removes.
    pub(super) fn lines(&self) -> Vec<String> {
        match self {
            Self::CreateTopic(topic) => {
                let mut parts = vec![format!("+ topic {}", topic.name)];
                parts.extend(topic.partitions.map(|count| counted(count, "partition")));
                parts.extend(topic.replication_factor.map(|count| counted(count, "replica")));
                parts.extend(
                    topic
                        .configs
                        .iter()
                        .map(|(key, value)| format!("{key}={}", shown(key, Some(value)))),
                );
                vec![parts.join(", ")]
            }
            Self::AddPartitions { topic, old, new } => {
                vec![format!(
                    "~ topic {topic}: partitions {old} -> {new} (keys may map to other partitions)"
                )]
            }
            Self::AlterConfigs { topic, old, operations } => {
                let line = |operation: &AlterConfigOp| {
                    let (key, new) = match operation {
                        AlterConfigOp::Set(key, value) => (key, Some(value)),
                        AlterConfigOp::Unset(key) => (key, None),
                    };
                    format!(
                        "~ topic {topic}: {key} {} -> {}",
                        shown(key, old.get(key)),
                        shown(key, new)
                    )
                };
                operations.iter().map(line).collect()
            }
            Self::AlterPolicies(diff) => diff.lines(),
            Self::AlterQuota { entity, limits } => {
                let parts = entity.iter().map(|(kind, name)| {
                    format!("{kind} {}", quotas::display_name(name.as_deref()))
                });
                let entity = parts.collect::<Vec<_>>().join(", ");
                let line = |(key, value): &(String, Option<f64>)| match value {
                    Some(value) => format!("~ quota of {entity}: {key}={value}"),
                    None => format!("- quota of {entity}: {key}"),
                };
                limits.iter().map(line).collect()
            }
            Self::SetPassword(PasswordChange { user, reason, .. }) => vec![match reason {
                PasswordReason::NewUser => format!("+ user {user}"),
                PasswordReason::Differs => format!("~ user {user}: new credentials"),
                PasswordReason::Unverified => {
                    format!(
                        "? user {user}: this listener cannot verify the password, so apply writes it again unless you pass --keep-passwords"
                    )
                }
            }],
            Self::MissingUser(user) => vec![format!("+ user {user}")],
            Self::AddAcls(added) => added.iter().map(|acl| acl_line('+', acl)).collect(),
            Self::RemoveAcls(removed) => removed.iter().map(|acl| acl_line('-', acl)).collect(),
        }
    }
}

fn shown(key: &str, value: Option<&String>) -> String {
    let Some(value) = value else { return "(default)".to_owned() };
    units::readable(key, value).map_or_else(|| value.clone(), |text| format!("{value} ({text})"))
}

pub(super) fn acl_line(sign: char, acl: &AclBinding) -> String {
    let Acl { principal, allows, operation, resource, name, is_prefixed, host } = Acl::from(acl);
    let permission = if allows { "allow" } else { "deny" };
    let pattern = if is_prefixed { " prefix" } else { "" };
    format!(
        "{sign} ACL: {permission} {principal} {operation} on {resource}{pattern} {name} from {host}"
    )
}
