//! What helps against the errors that a cluster answers with: a command never ends with a bare code.

use broker_client::ClientError;
use broker_client::cluster::ClusterError;
use broker_config::hint::nearest;
use broker_config::table;
use broker_config::table::Scope;
use protocol_codec::{ApiKey, ErrorCode};

/// The config that was meant, where a broker does not know the one that was said.
pub(super) fn meant_key(error: &ClusterError) -> Option<String> {
    let said = error.to_string();
    let (unknown, typed) = said.rsplit_once(" config name: ")?;
    let of = |scope: &Scope| unknown.ends_with(scope.noun());
    let scope = [Scope::Topic, Scope::Group].into_iter().find(of)?;
    meant(scope, typed)
}

/// What may have been meant by a key that topics, groups or brokers do not have.
pub(super) fn meant(scope: Scope, typed: &str) -> Option<String> {
    if let Some(near) = nearest(typed, table::keys(scope).map(|key| key.name)) {
        return Some(format!("did you mean {near}?"));
    }
    let others = [Scope::Topic, Scope::Group, Scope::Broker].into_iter();
    let owner =
        others.filter(|other| *other != scope).find(|one| table::find(*one, typed).is_some());
    Some(format!("that is a key of a {}", owner?.noun()))
}

/// The next step. Of brokers that do not answer their cluster may know a better one: see [`super::away`].
pub(super) fn advice(error: &ClusterError) -> Option<&'static str> {
    Some(match error {
        ClusterError::NobodyAnswers(_) => {
            "name a broker with -b HOST:PORT, and how to get in with --command-config FILE"
        }
        ClusterError::Call(ClientError::Unreachable { .. }) => {
            "start that broker if it has stopped; if it is reached elsewhere from here than it says \
             (advertised.listeners), say where with --map, or --via-bootstrap for one tunnel"
        }
        ClusterError::NoSuchBroker(_) => "barnabas cluster status shows those that there are",
        // Everybody else knows it.
        ClusterError::Unsupported { api: ApiKey::Metadata, .. } => {
            "only controllers speak there: name the port of a broker's other listener"
        }
        ClusterError::Unsupported { .. } => "it is too old for this command",
        // The producer state limit uses this error code too, and the broker's message already states the fix.
        ClusterError::Refused { code: ErrorCode::NotEnoughReplicas, message: Some(message) }
            if message.contains("barnabas.state.max.bytes") =>
        {
            return None;
        }
        ClusterError::Refused { code, .. } => return of_code(*code),
        _ => return None,
    })
}

fn of_code(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "barnabas acl check says which ACL would allow it"
        }
        ErrorCode::UnknownTopicOrPartition => "barnabas topic list shows those that there are",
        ErrorCode::TopicAlreadyExists => "barnabas topic alter changes it",
        ErrorCode::InvalidConfig => "barnabas config explain KEY says what a key takes",
        ErrorCode::GroupIdNotFound => "barnabas group list shows those that there are",
        ErrorCode::InconsistentGroupProtocol => {
            "the group is one of another kind, as barnabas group list shows: take another name, or for a share group \
             kafka-console-share-consumer.sh"
        }
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            "barnabas group describe names the members that have to stop first"
        }
        ErrorCode::GroupMaxSizeReached => {
            "either the group has reached its member limit (group.max.size or group.consumer.max.size), or the \
             broker has reached its memory limit for group state (barnabas.state.max.bytes), which the broker log \
             reports. Stop unused consumers, delete unused groups, or raise the limit"
        }
        ErrorCode::InvalidReplicationFactor => {
            "barnabas cluster status shows how many brokers there are"
        }
        ErrorCode::InvalidRecord => {
            "if it lacks a key: --key gives one, --key-separator takes it from each line"
        }
        ErrorCode::MessageTooLarge => {
            "max.message.bytes of the topic says how large a record may be: barnabas config set changes it"
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::LeaderNotAvailable => {
            "barnabas cluster status shows which replicas are missing"
        }
        // Of Barnabas it means just that.
        ErrorCode::PolicyViolation => {
            "ask for less at once; Apache Kafka may also have a rule of its administrator"
        }
        ErrorCode::PreferredLeaderNotAvailable => {
            "barnabas cluster status shows what it lacks until it is in sync"
        }
        ErrorCode::EligibleLeadersNotAvailable => "start one of the brokers that have it",
        ErrorCode::TransactionalIdNotFound => "barnabas txn list shows those that there are",
        ErrorCode::SecurityDisabled => {
            "authorizer.class.name of the brokers switches ACLs on; until then everybody may do everything"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_key_leads_to_the_right_one() {
        let meant = |of: &str, key: &str| {
            meant_key(&ClusterError::Refused {
                code: ErrorCode::InvalidConfig,
                message: Some(format!("Unknown {of} config name: {key}")),
            })
        };
        for (of, key, advice) in [
            ("topic", "retention.sm", Some("did you mean retention.ms?")),
            ("topic", "bogus", None),
            ("group", "retention.ms", Some("that is a key of a topic")),
            ("topic", "share.isolation.level", Some("that is a key of a group")),
        ] {
            assert_eq!(meant(of, key).as_deref(), advice, "{of} {key}");
        }
    }
}
