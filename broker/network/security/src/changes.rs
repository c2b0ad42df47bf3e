//! The log of administrative changes: one line for each successful change, with the principal and host.
//!
//! It never contains passwords, or values that are not known to be non-sensitive.

use std::collections::HashSet;
use std::fmt::Write as _;

use controller::command::{
    AlterClientQuotas, AlterConfigs, AlterPartitionReassignments, AlterUserScramCredentials,
    ChangeDelegationToken, Charged, Command, ConfigChange, ConfigOperation, ConfigOperations,
    CreateAcls, CreateDelegationToken, CreatePartitions, CreateTopics, CreatedTopic, DeleteAcls,
    DeleteTopics, ElectLeaders, ElectionType, PartitionResult, ScramUserResult, TokenChange,
    UnregisterBroker, UnregisterController, UpdateFeatures,
};
use controller::image::MetadataImage;
use controller::image::client_quotas::QuotaEntity;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::membership::VoterChange;
use node_common::scram::ScramMechanism;

use super::audit;
use crate::context::RequestContext;

/// A command whose successful changes are logged.
pub trait Logged: Command {
    /// Describes each change, as a phrase that follows the principal.
    fn changes(&self, outcome: &Self::Outcome) -> Vec<String>;
}

/// Logs the changes that a request made.
pub fn log_changes(request: &RequestContext, changes: &[String]) {
    let connection = &request.connection;
    let principal = connection.principal();
    let host = connection.peer.ip();
    for change in changes {
        tracing::info!("{principal} from {host} {change}");
    }
}

/// Logs the ACLs and delegation tokens that the controller removed together with the SCRAM users in `results`.
///
/// The controller's outcome does not list them, so this compares the images `before` and `after` the command.
pub fn log_revoked_access(
    request: &RequestContext,
    results: &[ScramUserResult],
    before: &MetadataImage,
    after: &MetadataImage,
) {
    let changed = results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &*entry.user);
    let deleted: HashSet<&str> =
        changed.filter(|user| after.scram.for_user(user).count() == 0).collect();
    if deleted.is_empty() {
        return;
    }
    let is_deleted = |principal: &str| {
        principal.strip_prefix("User:").is_some_and(|user| deleted.contains(user))
    };
    let principal = request.connection.principal();
    let host = request.connection.peer.ip();
    let removed = after.acls.changes_since(&before.acls).filter(|(_, new)| new.is_none());
    for entry in removed.filter_map(|(old, _)| old).filter(|it| is_deleted(&it.binding.principal)) {
        let acl = audit::Acl(&entry.binding);
        tracing::info!("{principal} from {host} removed the ACL {acl} by deleting its user");
    }
    for token in before.delegation_tokens.missing_in(&after.delegation_tokens) {
        let id = &token.token_id;
        let owner = &token.owner;
        if is_deleted(owner) || is_deleted(&token.requester) {
            tracing::info!(
                "{principal} from {host} removed the delegation token {id} of {owner} by deleting its owner or requester"
            );
        }
    }
}

impl<C: Logged> Logged for Charged<C> {
    fn changes(&self, throttled: &Self::Outcome) -> Vec<String> {
        self.command.changes(&throttled.outcome)
    }
}

impl Logged for CreateTopics {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let results = results.iter().filter(|_| !self.validate_only);
        let created = results.filter_map(|topic| Some((&topic.name, topic.result.as_ref().ok()?)));
        let created = created.map(|(name, topic)| {
let CreatedTopic { num_partitions, replication_factor, .. } = topic;
format!("created topic {name} with {num_partitions} partitions, replication factor {replication_factor}")
});
        created.collect()
    }
}

impl Logged for DeleteTopics {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let deleted = results.iter().filter(|topic| topic.result.is_ok());
        let name = |name: &Option<_>| name.as_deref().unwrap_or("(unknown name)").to_owned();
        deleted.map(|topic| format!("deleted topic {}", name(&topic.name))).collect()
    }
}

impl Logged for CreatePartitions {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let applied = results.iter().filter(|entry| entry.result.is_ok() && !self.validate_only);
        let applied: HashSet<_> = applied.map(|entry| &entry.name).collect();
        let grown = self.topics.iter().filter(|topic| applied.contains(&topic.name));
        grown.map(|it| format!("increased topic {} to {} partitions", it.name, it.count)).collect()
    }
}

impl Logged for AlterConfigs {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let both = self.changes.iter().zip(results);
        let applied = both.filter(|(_, entry)| entry.result.is_ok() && !self.validate_only);
        applied.map(|(change, _)| configs(change)).collect()
    }
}

impl Logged for AlterPartitionReassignments {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let applied =
            self.reassignments.iter().zip(results).filter(|(_, entry)| entry.result.is_ok());
        applied
            .map(|(entry, result)| match &entry.replicas {
                Some(replicas) => {
                    format!("started reassigning {} to brokers {replicas:?}", partition(result))
                }
                None => format!("cancelled the reassignment of {}", partition(result)),
            })
            .collect()
    }
}

impl Logged for ElectLeaders {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let election = match self.election {
            ElectionType::Preferred => "preferred",
            ElectionType::Unclean => "unclean",
        };
        let elected = results.iter().filter(|entry| entry.result.is_ok());
        elected.map(|it| format!("elected a leader for {} ({election})", partition(it))).collect()
    }
}

impl Logged for CreateAcls {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let applied = self.acls.iter().zip(results).filter(|(_, result)| result.is_ok());
        applied.map(|(acl, _)| format!("added the ACL {}", audit::Acl(acl))).collect()
    }
}

impl Logged for DeleteAcls {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let deleted = results.iter().flatten().flatten();
        deleted.map(|acl| format!("removed the ACL {}", audit::Acl(acl))).collect()
    }
}

impl Logged for AlterUserScramCredentials {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let done = results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &*entry.user);
        credentials(self, &done.collect())
    }
}

impl Logged for AlterClientQuotas {
    fn changes(&self, results: &Self::Outcome) -> Vec<String> {
        let done = results.iter().filter(|entry| entry.result.is_ok() && !self.validate_only);
        let done: HashSet<_> = done.map(|entry| &entry.entity).collect();
        let done = self.alterations.iter().filter(|entry| done.contains(&entry.entity));
        done.map(|entry| {
            let quotas = entry.ops.iter().map(|(key, value)| match value {
                Some(value) => format!("{key}={value}"),
                None => format!("{key} deleted"),
            });
            let quotas = quotas.collect::<Vec<_>>().join(", ");
            format!("set the quotas of {}: {quotas}", entity(&entry.entity))
        })
        .collect()
    }
}

impl Logged for CreateDelegationToken {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        let Ok(token) = result else { return Vec::new() };
        vec![format!("created the delegation token {} of {}", token.token_id, token.owner)]
    }
}

impl Logged for ChangeDelegationToken {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        let action = match self.change {
            TokenChange::Renew { .. } => "renewed",
            TokenChange::Expire { .. } => "changed the expiry of",
            TokenChange::Remove => "removed",
        };
        if_done(result.is_ok(), format!("{action} the delegation token {}", self.token_id))
    }
}

impl Logged for UpdateFeatures {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        let levels = self.updates.iter().map(|entry| format!("{}={}", entry.name, entry.level));
        let levels = levels.collect::<Vec<_>>().join(", ");
        if_done(result.is_ok() && !self.validate_only, format!("set features: {levels}"))
    }
}

impl Logged for UnregisterBroker {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        if_done(result.is_ok(), format!("unregistered broker {}", self.broker_id))
    }
}

impl Logged for UnregisterController {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        if_done(result.is_ok(), format!("unregistered controller {}", self.controller_id))
    }
}

impl Logged for VoterChange {
    fn changes(&self, result: &Self::Outcome) -> Vec<String> {
        let action = match self {
            Self::Add(voter) => format!("added node {} to the voters", voter.node_id),
            Self::Remove(voter) => format!("removed node {} from the voters", voter.node_id),
            Self::Join { .. } => return Vec::new(),
        };
        if_done(result.is_ok(), action)
    }
}

fn if_done(is_done: bool, action: String) -> Vec<String> {
    is_done.then_some(action).into_iter().collect()
}

fn credentials(alter: &AlterUserScramCredentials, done: &HashSet<&str>) -> Vec<String> {
    let mechanism = |code| ScramMechanism::from_code(code).map_or("SCRAM", ScramMechanism::name);
    let set = alter.upsertions.iter().filter(|entry| done.contains(&*entry.user)).map(|entry| {
        format!("set the password of user {} for {}", entry.user, mechanism(entry.mechanism))
    });
    let removed = alter.deletions.iter().filter(|entry| done.contains(&*entry.user)).map(|entry| {
        format!("removed the password of user {} for {}", entry.user, mechanism(entry.mechanism))
    });
    set.chain(removed).collect()
}

fn configs(change: &ConfigChange) -> String {
    let ConfigResource { kind, name } = &change.resource;
    let mut line = match kind {
        ConfigResourceType::Broker if name.is_empty() => {
            "changed configs of all brokers:".to_owned()
        }
        ConfigResourceType::Broker => format!("changed configs of broker {name}:"),
        ConfigResourceType::Topic => format!("changed configs of topic {name}:"),
        ConfigResourceType::Group => format!("changed configs of group {name}:"),
        ConfigResourceType::ClientMetrics => format!("changed client metrics {name}:"),
    };
    let shown = |key: &str, value: &Option<_>| {
        let value = value.as_deref().unwrap_or_default();
        match kind {
            ConfigResourceType::Broker => broker_config::settings::redacted(key, value),
            _ => value.to_owned(),
        }
    };
    // Writing to a string cannot fail.
    match &change.operations {
        ConfigOperations::Incremental(operations) => {
            for (key, operation) in operations {
                let _ = match operation {
                    ConfigOperation::Set(value) => write!(line, " {key}={}", shown(key, value)),
                    ConfigOperation::Delete => write!(line, " {key} deleted"),
                    ConfigOperation::Append(value) => write!(line, " {key}+={}", shown(key, value)),
                    ConfigOperation::Subtract(value) => {
                        write!(line, " {key}-={}", shown(key, value))
                    }
                };
            }
        }
        ConfigOperations::Replace(all) => {
            for (key, value) in all {
                let _ = write!(line, " {key}={}", shown(key, value));
            }
            line.push_str(" (replacing all other configs)");
        }
    }
    line
}

fn partition(result: &PartitionResult) -> String {
    format!("{}-{}", result.partition.topic, result.partition.partition_id)
}

fn entity(entity: &QuotaEntity) -> String {
    let part = |(kind, name): &(_, Option<_>)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("default {kind}"),
    };
    entity.iter().map(part).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
