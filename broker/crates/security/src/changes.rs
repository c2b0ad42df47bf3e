//! The log of administrative changes: one line for each successful change, with the principal and host.
//!
//! It never contains passwords, or values that are not known to be non-sensitive.

use std::collections::HashSet;
use std::fmt::Write as _;

use broker_common::scram::ScramMechanism;
use controller::command::{
    AlterUserScramCredentials, ConfigChange, ConfigOperation, ConfigOperations, ElectionType,
    PartitionResult, TokenChange, UserResult,
};
use controller::image::MetadataImage;
use controller::image::client_quotas::QuotaEntity;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::membership::VoterChange;
use controller::{Command, Outcome};

use super::audit;
use crate::context::RequestContext;

/// Logs the changes that a request made.
pub fn note(request: &RequestContext, command: &Command, outcome: &Outcome) {
    let connection = &request.connection;
    let (who, host) = (connection.principal(), connection.peer.ip());
    for change in changes(command, outcome) {
        tracing::info!("{who} from {host} {change}");
    }
}

/// Logs the delegation tokens that the controller removed together with the SCRAM users in `results`.
///
/// The controller's outcome does not list the tokens, so this compares the images `before` and `after` the command.
pub fn log_revoked_tokens(
    request: &RequestContext,
    results: &[UserResult],
    before: &MetadataImage,
    after: &MetadataImage,
) {
    let changed = results.iter().filter(|one| one.result.is_ok()).map(|one| &*one.user);
    let deleted: HashSet<&str> =
        changed.filter(|user| after.scram.of_user(user).count() == 0).collect();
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
fn changes(command: &Command, outcome: &Outcome) -> Vec<String> {
    match (command, outcome) {
        (Command::Charged(charged), outcome) => changes(&charged.command, outcome),
        (command, Outcome::Throttled { outcome, .. }) => changes(command, outcome),
        (Command::CreateTopics(create), Outcome::CreateTopics(results))
            if !create.validate_only =>
        {
            let made =
                results.iter().filter_map(|topic| Some((&topic.name, topic.result.as_ref().ok()?)));
            let made = made.map(|(name, topic)| {
                let (partitions, replicas) = (topic.num_partitions, topic.replication_factor);
                format!("created topic {name} with {partitions} partitions, replication factor {replicas}")
            });
            made.collect()
        }
        (Command::DeleteTopics { .. }, Outcome::DeleteTopics(results)) => {
            let gone = results.iter().filter(|topic| topic.result.is_ok());
            let name = |name: &Option<_>| name.as_deref().unwrap_or("(unknown name)").to_owned();
            gone.map(|topic| format!("deleted topic {}", name(&topic.name))).collect()
        }
        (
            Command::CreatePartitions { topics, validate_only: false },
            Outcome::CreatePartitions(results),
        ) => {
            let made = results.iter().filter(|one| one.result.is_ok()).map(|one| &one.name);
            let made: HashSet<_> = made.collect();
            let grown = topics.iter().filter(|topic| made.contains(&topic.name));
            grown
                .map(|topic| {
                    format!("increased topic {} to {} partitions", topic.name, topic.count)
                })
                .collect()
        }
        (Command::AlterConfigs(alter), Outcome::AlterConfigs(results)) if !alter.validate_only => {
            let made = alter.changes.iter().zip(results).filter(|(_, one)| one.result.is_ok());
            made.map(|(change, _)| configs(change)).collect()
        }
        (
            Command::AlterPartitionReassignments(alter),
            Outcome::AlterPartitionReassignments(results),
        ) => {
            let made =
                alter.reassignments.iter().zip(results).filter(|(_, one)| one.result.is_ok());
            made.map(|(one, result)| match &one.replicas {
                Some(replicas) => {
                    format!("started reassigning {} to brokers {replicas:?}", partition(result))
                }
                None => format!("cancelled the reassignment of {}", partition(result)),
            })
            .collect()
        }
        (Command::ElectLeaders { election, .. }, Outcome::ElectLeaders(results)) => {
            let how = match election {
                ElectionType::Preferred => "preferred",
                ElectionType::Unclean => "unclean",
            };
            let elected = results.iter().filter(|one| one.result.is_ok());
            elected.map(|one| format!("elected a leader for {} ({how})", partition(one))).collect()
        }
        _ => changes_of_access(command, outcome),
    }
}

/// Describes changes to ACLs, users, quotas, tokens, features and cluster membership.
fn changes_of_access(command: &Command, outcome: &Outcome) -> Vec<String> {
    let if_done = |is_done: bool, what: String| is_done.then_some(what).into_iter().collect();
    match (command, outcome) {
        (Command::CreateAcls { acls }, Outcome::CreateAcls(results)) => {
            let made = acls.iter().zip(results).filter(|(_, result)| result.is_ok());
            made.map(|(acl, _)| format!("added the ACL {}", audit::Acl(acl))).collect()
        }
        (Command::DeleteAcls { .. }, Outcome::DeleteAcls(results)) => {
            let gone = results.iter().flatten().flatten();
            gone.map(|acl| format!("removed the ACL {}", audit::Acl(acl))).collect()
        }
        (
            Command::AlterUserScramCredentials(alter),
            Outcome::AlterUserScramCredentials(results),
        ) => {
            let done = results.iter().filter(|one| one.result.is_ok()).map(|one| &*one.user);
            credentials(alter, &done.collect())
        }
        (Command::AlterClientQuotas(alter), Outcome::AlterClientQuotas(results))
            if !alter.validate_only =>
        {
            let done = results.iter().filter(|one| one.result.is_ok()).map(|one| &one.entity);
            let done: HashSet<_> = done.collect();
            let done = alter.alterations.iter().filter(|one| done.contains(&one.entity));
            done.map(|one| {
                let quotas = one.ops.iter().map(|(key, value)| match value {
                    Some(value) => format!("{key}={value}"),
                    None => format!("{key} deleted"),
                });
                let quotas = quotas.collect::<Vec<_>>().join(", ");
                format!("set the quotas of {}: {quotas}", entity(&one.entity))
            })
            .collect()
        }
        (Command::CreateDelegationToken(_), Outcome::CreateDelegationToken(token)) => {
            vec![format!("created the delegation token {} of {}", token.token_id, token.owner)]
        }
        (Command::ChangeDelegationToken(change), Outcome::ChangeDelegationToken(result)) => {
            let what = match change.change {
                TokenChange::Renew { .. } => "renewed",
                TokenChange::Expire { .. } => "changed the expiry of",
                TokenChange::Remove => "removed",
            };
            if_done(result.is_ok(), format!("{what} the delegation token {}", change.token_id))
        }
        (Command::UpdateFeatures(update), Outcome::UpdateFeatures(result))
            if !update.validate_only =>
        {
            let levels = update.updates.iter().map(|one| format!("{}={}", one.name, one.level));
            if_done(
                result.is_ok(),
                format!("set features: {}", levels.collect::<Vec<_>>().join(", ")),
            )
        }
        (Command::UnregisterBroker { broker_id }, Outcome::UnregisterBroker(result)) => {
            if_done(result.is_ok(), format!("unregistered broker {broker_id}"))
        }
        (Command::ChangeVoters(VoterChange::Add(voter)), Outcome::ChangeVoters(result)) => {
            if_done(result.is_ok(), format!("added node {} to the voters", voter.node_id))
        }
        (Command::ChangeVoters(VoterChange::Remove(voter)), Outcome::ChangeVoters(result)) => {
            if_done(result.is_ok(), format!("removed node {} from the voters", voter.node_id))
        }
        _ => Vec::new(),
    }
}

fn credentials(alter: &AlterUserScramCredentials, done: &HashSet<&str>) -> Vec<String> {
    let mechanism = |code| ScramMechanism::from_code(code).map_or("SCRAM", ScramMechanism::name);
    let set = alter.upsertions.iter().filter(|one| done.contains(&*one.user)).map(|one| {
        format!("set the password of user {} for {}", one.user, mechanism(one.mechanism))
    });
    let removed = alter.deletions.iter().filter(|one| done.contains(&*one.user)).map(|one| {
        format!("removed the password of user {} for {}", one.user, mechanism(one.mechanism))
    });
    set.chain(removed).collect()
}

fn configs(change: &ConfigChange) -> String {
    let ConfigResource { kind, name } = &change.resource;
    let mut said = match kind {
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
            ConfigResourceType::Broker => broker_config::settings::shown(key, value),
            _ => value.to_owned(),
        }
    };
    // Writing to a string cannot fail.
    match &change.operations {
        ConfigOperations::Incremental(operations) => {
            for (key, operation) in operations {
                let _ = match operation {
                    ConfigOperation::Set(value) => write!(said, " {key}={}", shown(key, value)),
                    ConfigOperation::Delete => write!(said, " {key} deleted"),
                    ConfigOperation::Append(value) => write!(said, " {key}+={}", shown(key, value)),
                    ConfigOperation::Subtract(value) => {
                        write!(said, " {key}-={}", shown(key, value))
                    }
                };
            }
        }
        ConfigOperations::Replace(all) => {
            for (key, value) in all {
                let _ = write!(said, " {key}={}", shown(key, value));
            }
            said.push_str(" (replacing all other configs)");
        }
    }
    said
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
