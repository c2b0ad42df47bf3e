//! The log of administrative changes: one line for each successful change, with the principal and host.
//!
//! It never contains passwords, or values that are not known to be non-sensitive.

use std::collections::HashSet;
use std::fmt::Write as _;

use controller::command::{
    AlterUserScramCredentials, ConfigChange, ConfigOperation, ConfigOperations, ElectionType,
    PartitionResult, ScramUserResult, TokenChange,
};
use controller::image::MetadataImage;
use controller::image::client_quotas::QuotaEntity;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::membership::VoterChange;
use controller::{Command, CommandOutcome};
use node_common::scram::ScramMechanism;

use super::audit;
use crate::context::RequestContext;

/// Logs the changes that a request made.
pub fn log_changes(request: &RequestContext, command: &Command, outcome: &CommandOutcome) {
    let connection = &request.connection;
    let (principal, host) = (connection.principal(), connection.peer.ip());
    for change in changes(command, outcome) {
        tracing::info!("{principal} from {host} {change}");
    }
}

/// Logs the delegation tokens that the controller removed together with the SCRAM users in `results`.
///
/// The controller's outcome does not list the tokens, so this compares the images `before` and `after` the command.
pub fn log_revoked_tokens(
    request: &RequestContext,
    results: &[ScramUserResult],
    before: &MetadataImage,
    after: &MetadataImage,
) {
    let changed = results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &*entry.user);
    let deleted: HashSet<&str> =
        changed.filter(|user| after.scram.for_user(user).count() == 0).collect();
    let is_deleted = |principal: &str| {
        principal.strip_prefix("User:").is_some_and(|user| deleted.contains(user))
    };
    let (principal, host) = (request.connection.principal(), request.connection.peer.ip());
    for token in before.delegation_tokens.iter() {
        let (id, owner) = (&token.token_id, &token.owner);
        if (is_deleted(owner) || is_deleted(&token.requester))
            && after.delegation_tokens.get(id).is_none()
        {
            tracing::info!(
                "{principal} from {host} removed the delegation token {id} of {owner} by deleting its owner or requester"
            );
        }
    }
}

/// Describes each change of a command, as a phrase that follows the principal.
fn changes(command: &Command, outcome: &CommandOutcome) -> Vec<String> {
    match (command, outcome) {
        (Command::Charged(charged), outcome) => changes(&charged.command, outcome),
        (command, CommandOutcome::Throttled { outcome, .. }) => changes(command, outcome),
        (Command::CreateTopics(create), CommandOutcome::CreateTopics(results))
            if !create.validate_only =>
        {
            let applied =
                results.iter().filter_map(|topic| Some((&topic.name, topic.result.as_ref().ok()?)));
            let applied = applied.map(|(name, topic)| {
                let (partitions, replicas) = (topic.num_partitions, topic.replication_factor);
                format!("created topic {name} with {partitions} partitions, replication factor {replicas}")
            });
            applied.collect()
        }
        (Command::DeleteTopics { .. }, CommandOutcome::DeleteTopics(results)) => {
            let deleted = results.iter().filter(|topic| topic.result.is_ok());
            let name = |name: &Option<_>| name.as_deref().unwrap_or("(unknown name)").to_owned();
            deleted.map(|topic| format!("deleted topic {}", name(&topic.name))).collect()
        }
        (
            Command::CreatePartitions { topics, validate_only: false },
            CommandOutcome::CreatePartitions(results),
        ) => {
            let applied =
                results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &entry.name);
            let applied: HashSet<_> = applied.collect();
            let grown = topics.iter().filter(|topic| applied.contains(&topic.name));
            grown
                .map(|topic| {
                    format!("increased topic {} to {} partitions", topic.name, topic.count)
                })
                .collect()
        }
        (Command::AlterConfigs(alter), CommandOutcome::AlterConfigs(results))
            if !alter.validate_only =>
        {
            let applied =
                alter.changes.iter().zip(results).filter(|(_, entry)| entry.result.is_ok());
            applied.map(|(change, _)| configs(change)).collect()
        }
        (
            Command::AlterPartitionReassignments(alter),
            CommandOutcome::AlterPartitionReassignments(results),
        ) => {
            let applied =
                alter.reassignments.iter().zip(results).filter(|(_, entry)| entry.result.is_ok());
            applied
                .map(|(entry, result)| match &entry.replicas {
                    Some(replicas) => {
                        format!("started reassigning {} to brokers {replicas:?}", partition(result))
                    }
                    None => format!("cancelled the reassignment of {}", partition(result)),
                })
                .collect()
        }
        (Command::ElectLeaders { election, .. }, CommandOutcome::ElectLeaders(results)) => {
            let election_type = match election {
                ElectionType::Preferred => "preferred",
                ElectionType::Unclean => "unclean",
            };
            let elected = results.iter().filter(|entry| entry.result.is_ok());
            elected
                .map(|entry| format!("elected a leader for {} ({election_type})", partition(entry)))
                .collect()
        }
        _ => access_changes(command, outcome),
    }
}

/// Describes changes to ACLs, users, quotas, tokens, features and cluster membership.
fn access_changes(command: &Command, outcome: &CommandOutcome) -> Vec<String> {
    let if_done = |is_done: bool, action: String| is_done.then_some(action).into_iter().collect();
    match (command, outcome) {
        (Command::CreateAcls { acls }, CommandOutcome::CreateAcls(results)) => {
            let applied = acls.iter().zip(results).filter(|(_, result)| result.is_ok());
            applied.map(|(acl, _)| format!("added the ACL {}", audit::Acl(acl))).collect()
        }
        (Command::DeleteAcls { .. }, CommandOutcome::DeleteAcls(results)) => {
            let deleted = results.iter().flatten().flatten();
            deleted.map(|acl| format!("removed the ACL {}", audit::Acl(acl))).collect()
        }
        (
            Command::AlterUserScramCredentials(alter),
            CommandOutcome::AlterUserScramCredentials(results),
        ) => {
            let done =
                results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &*entry.user);
            credentials(alter, &done.collect())
        }
        (Command::AlterClientQuotas(alter), CommandOutcome::AlterClientQuotas(results))
            if !alter.validate_only =>
        {
            let done =
                results.iter().filter(|entry| entry.result.is_ok()).map(|entry| &entry.entity);
            let done: HashSet<_> = done.collect();
            let done = alter.alterations.iter().filter(|entry| done.contains(&entry.entity));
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
        (Command::CreateDelegationToken(_), CommandOutcome::CreateDelegationToken(token)) => {
            vec![format!("created the delegation token {} of {}", token.token_id, token.owner)]
        }
        (Command::ChangeDelegationToken(change), CommandOutcome::ChangeDelegationToken(result)) => {
            let action = match change.change {
                TokenChange::Renew { .. } => "renewed",
                TokenChange::Expire { .. } => "changed the expiry of",
                TokenChange::Remove => "removed",
            };
            if_done(result.is_ok(), format!("{action} the delegation token {}", change.token_id))
        }
        (Command::UpdateFeatures(update), CommandOutcome::UpdateFeatures(result))
            if !update.validate_only =>
        {
            let levels =
                update.updates.iter().map(|entry| format!("{}={}", entry.name, entry.level));
            let levels = levels.collect::<Vec<_>>().join(", ");
            if_done(result.is_ok(), format!("set features: {levels}"))
        }
        (Command::UnregisterBroker { broker_id }, CommandOutcome::UnregisterBroker(result)) => {
            if_done(result.is_ok(), format!("unregistered broker {broker_id}"))
        }
        (
            Command::UnregisterController { controller_id },
            CommandOutcome::UnregisterController(result),
        ) => if_done(result.is_ok(), format!("unregistered controller {controller_id}")),
        (Command::ChangeVoters(VoterChange::Add(voter)), CommandOutcome::ChangeVoters(result)) => {
            if_done(result.is_ok(), format!("added node {} to the voters", voter.node_id))
        }
        (
            Command::ChangeVoters(VoterChange::Remove(voter)),
            CommandOutcome::ChangeVoters(result),
        ) => if_done(result.is_ok(), format!("removed node {} from the voters", voter.node_id)),
        _ => Vec::new(),
    }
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
