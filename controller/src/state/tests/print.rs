//! Formats outcomes, records and images as scenario output.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use protocol_codec::BrokerId;

use crate::acl::{
    AclBinding, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, code_name,
};
use crate::command::{AnyOutcome, HeartbeatState};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::client_quotas::QuotaEntity;
use crate::image::record::MetadataRecord;
use crate::image::topics::LEADER_RECOVERING;

#[expect(clippy::too_many_lines, reason = "a table with a row for each outcome")]
pub(super) fn outcome(outcome: &AnyOutcome) -> String {
    let mut out = String::new();
    match outcome {
        AnyOutcome::Bootstrap(())
        | AnyOutcome::AdvanceStartOffsets(_)
        | AnyOutcome::AnnounceBackup(())
        | AnyOutcome::Barrier(())
        | AnyOutcome::CallBalancer(_)
        | AnyOutcome::ChangeMirrors(_)
        | AnyOutcome::CommitPointers(_)
        | AnyOutcome::DescribeQuorum(_)
        | AnyOutcome::ForgetDeletedTopic(())
        | AnyOutcome::Restore(_)
        | AnyOutcome::ValidateMirrors(_)
        | AnyOutcome::SetBucketOwner(_) => {}
        AnyOutcome::Balance(results) => {
            results.iter().for_each(|result| line(&mut out, "balancer", result, |()| ok()));
        }
        AnyOutcome::RegisterBroker(result) => {
            line(&mut out, "broker", result, |e| format!("epoch {e}"))
        }
        AnyOutcome::UnregisterBroker(result)
        | AnyOutcome::FenceBroker(result)
        | AnyOutcome::UnfenceBroker(result)
        | AnyOutcome::ReportLogs(result)
        | AnyOutcome::VoterChange(result)
        | AnyOutcome::UnregisterController(result)
        | AnyOutcome::AssignReplicasToDirs(result) => line(&mut out, "broker", result, |()| ok()),
        AnyOutcome::BrokerHeartbeat(result) => line(&mut out, "broker", result, heartbeat),
        AnyOutcome::UpdateFeatures(result) => line(&mut out, "features", result, |()| ok()),
        AnyOutcome::AlterPartition(Ok(results)) => {
            for changed in results {
                let name = format!("partition {}", changed.partition_id);
                line(&mut out, &name, &changed.result, |()| ok());
            }
        }
        AnyOutcome::AlterPartition(error) => line(&mut out, "broker", error, |_| ok()),
        AnyOutcome::ElectLeaders(results) | AnyOutcome::AlterPartitionReassignments(results) => {
            for changed in results {
                let name =
                    format!("{}-{}", changed.partition.topic, changed.partition.partition_id);
                line(&mut out, &name, &changed.result, |()| ok());
            }
        }
        AnyOutcome::CreateAcls(results) => {
            results.iter().for_each(|result| line(&mut out, "acl", result, |()| ok()));
        }
        AnyOutcome::DeleteAcls(results) => {
            let removed =
                |acls: &Vec<AclBinding>| acls.iter().map(acl).collect::<Vec<_>>().join("; ");
            results.iter().for_each(|result| line(&mut out, "filter", result, removed));
        }
        AnyOutcome::MaintainPartitions(count)
        | AnyOutcome::BypassLinks(count)
        | AnyOutcome::SkipLeaderEpochs(count) => writeln!(out, "partitions: {count}").unwrap(),
        AnyOutcome::CreateTopics(results) => {
            for topic in results {
                line(&mut out, &topic.name, &topic.result, |created| {
                    let mut text = format!(
                        "{} partition(s), replication factor {}",
                        created.num_partitions, created.replication_factor
                    );
                    for (name, value) in &created.configs {
                        write!(text, ", {name}={value}").unwrap();
                    }
                    text
                });
            }
        }
        AnyOutcome::DeleteTopics(results) => {
            for topic in results {
                let name = topic.name.as_deref().unwrap_or("(no name)");
                line(&mut out, name, &topic.result, |()| ok());
            }
        }
        AnyOutcome::CreatePartitions(results) => {
            for topic in results {
                line(&mut out, &topic.name, &topic.result, |()| ok());
            }
        }
        AnyOutcome::AlterConfigs(results) => {
            for altered in results {
                let resource = &altered.resource;
                let name = format!("{:?} '{}'", resource.kind, resource.name);
                line(&mut out, &name, &altered.result, |()| ok());
            }
        }
        AnyOutcome::CreateDelegationToken(Ok(token)) => {
            let expires = token.expiration_timestamp_ms;
            let max = token.max_timestamp_ms;
            writeln!(out, "token of {}: until {expires}, at most {max}", token.owner).unwrap();
        }
        AnyOutcome::CreateDelegationToken(Err(error)) => {
            line(&mut out, "token", &Err::<(), _>(error.clone()), |()| ok());
        }
        AnyOutcome::ChangeDelegationToken(result) => {
            line(&mut out, "token", result, |expires| format!("until {expires}"));
        }
        AnyOutcome::RemoveExpiredTokens(count) => writeln!(out, "tokens: {count}").unwrap(),
        AnyOutcome::AlterUserScramCredentials(results) => {
            for changed in results {
                line(&mut out, &changed.user, &changed.result, |()| ok());
            }
        }
        AnyOutcome::Charged(throttled) => return self::outcome(&throttled.outcome),
        AnyOutcome::AlterClientQuotas(results) => {
            for altered in results {
                line(&mut out, &entity(&altered.entity), &altered.result, |()| ok());
            }
        }
    }
    out
}

fn heartbeat(state: &HeartbeatState) -> String {
    let caught_up = if state.caught_up { "caught up" } else { "behind" };
    let fenced = if state.fenced { "fenced" } else { "active" };
    let may_shut_down = if state.may_shut_down { ", may shut down" } else { "" };
    format!("{caught_up}, {fenced}{may_shut_down}")
}

fn ok() -> String {
    "ok".to_owned()
}

fn line<T>(
    out: &mut String,
    name: &str,
    result: &Result<T, ApiError>,
    show: impl FnOnce(&T) -> String,
) {
    match result {
        Ok(value) => writeln!(out, "{name}: {}", show(value)).unwrap(),
        Err(ApiError { code, message }) => {
            let message = message.as_deref().unwrap_or("(no message)");
            writeln!(out, "{name}: {} {message}", code.name()).unwrap();
        }
    }
}

/// Formats an ACL in the syntax of the scenarios.
fn acl(acl: &AclBinding) -> String {
    let AclBinding { resource_type, resource_name, pattern_type, .. } = acl;
    let name = format!("{}:{resource_name}", code_name(RESOURCE_TYPES, *resource_type));
    let name = format!("{name}:{}", code_name(PATTERN_TYPES, *pattern_type));
    let operation = code_name(OPERATIONS, acl.operation);
    let permission = code_name(PERMISSION_TYPES, acl.permission_type);
    format!("{permission} {operation} {name} {} {}", acl.principal, acl.host)
}

fn entity(entity: &QuotaEntity) -> String {
    let part = |(kind, name): &(_, Option<_>)| match name {
        Some(name) => format!("{kind}={name}"),
        None => format!("{kind}=<default>"),
    };
    entity.iter().map(part).collect::<Vec<_>>().join("+")
}

/// Formats the number of records of each kind.
pub(super) fn records(records: &[MetadataRecord]) -> String {
    let mut kinds: BTreeMap<String, usize> = BTreeMap::new();
    for record in records {
        let text = format!("{record:?}");
        let kind = text.split([' ', '(']).next().unwrap().to_owned();
        *kinds.entry(kind).or_default() += 1;
    }
    let kinds: Vec<String> = kinds.iter().map(|(kind, count)| format!("{kind} x{count}")).collect();
    format!("  logged: {}\n", kinds.join(", "))
}

/// `show brokers`, `show configs`, `show features`, `show acls`, `show users`, or `show TOPIC`.
pub(super) fn show(image: &MetadataImage, subject: &str) -> String {
    let mut out = String::new();
    match subject {
        "brokers" => {
            for broker in image.brokers.iter() {
                let state = match (broker.fenced, broker.in_controlled_shutdown) {
                    (true, _) => "fenced",
                    (false, true) => "shutting down",
                    (false, false) => "active",
                };
                write!(out, "{} epoch {} {state}", broker.id, broker.epoch).unwrap();
                if let Some(rack) = &broker.rack {
                    write!(out, " rack {rack}").unwrap();
                }
                writeln!(out).unwrap();
            }
        }
        "configs" => {
            for (resource, configs) in image.configs.iter() {
                write!(out, "{:?} '{}'", resource.kind, resource.name).unwrap();
                for (name, value) in configs {
                    write!(out, " {name}={value}").unwrap();
                }
                writeln!(out).unwrap();
            }
        }
        "acls" => {
            let mut acls: Vec<String> =
                image.acls.iter().map(|entry| acl(&entry.binding)).collect();
            acls.sort();
            acls.iter().for_each(|acl| writeln!(out, "{acl}").unwrap());
        }
        "quotas" => {
            for (of, quotas) in image.client_quotas.iter() {
                write!(out, "{}", entity(of)).unwrap();
                for (key, value) in quotas {
                    write!(out, " {key}={value}").unwrap();
                }
                writeln!(out).unwrap();
            }
        }
        "features" => {
            let cluster_id = image.cluster_id.as_deref().unwrap_or("(none)");
            writeln!(out, "cluster {cluster_id}").unwrap();
            for (name, level) in image.features.iter() {
                writeln!(out, "{name} {level}").unwrap();
            }
        }
        "users" => {
            for credential in image.scram.iter() {
                let user = &credential.user;
                let mechanism = credential.mechanism;
                writeln!(out, "{user} {mechanism} {}", credential.iterations).unwrap();
            }
        }
        topic => show_topic(image, topic, &mut out),
    }
    out
}

fn show_topic(image: &MetadataImage, name: &str, out: &mut String) {
    let Some(topic) = image.topics.by_name(name) else {
        writeln!(out, "(no topic {name})").unwrap();
        return;
    };
    for (id, partition) in topic.numbered_partitions() {
        let dirs: Vec<u8> = partition.directories.iter().map(|dir| dir.as_bytes()[15]).collect();
        write!(
            out,
            "{name}-{id} leader {} epoch {} partition epoch {} replicas {:?} isr {:?} dirs {dirs:?}",
            BrokerId::to_wire(partition.leader),
            partition.leader_epoch,
            partition.partition_epoch,
            partition.replicas,
            partition.isr,
        )
        .unwrap();
        let lists = [
            ("elr", &partition.eligible_leader_replicas),
            ("last known elr", &partition.last_known_elr),
            ("incomplete", &partition.incomplete_replicas),
            ("adding", &partition.adding_replicas),
            ("removing", &partition.removing_replicas),
        ];
        for (name, ids) in lists.into_iter().filter(|(_, ids)| !ids.is_empty()) {
            write!(out, " {name} {ids:?}").unwrap();
        }
        if let Some(id) = partition.slow_replica {
            write!(out, " slow {id}").unwrap();
        }
        if partition.leader_recovery_state == LEADER_RECOVERING {
            out.push_str(" recovering");
        }
        if partition.possible_losses > 0 {
            write!(out, " possible losses {}", partition.possible_losses).unwrap();
        }
        out.push('\n');
    }
}
