//! What can be asked of the controller, and its answers.
//!
//! Commands speak of Kafka's requests but not of their wire versions: a handler fills in the
//! defaults it has (partition count, replication factor) and translates back. Authorisation has
//! happened before. A command's randomness is a seed in [`crate::Context`], never drawn in a decision.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

use crate::acl::{self, AclBinding, AclBindingFilter};
use crate::error::ApiError;
use crate::image::brokers::{BrokerEndpoint, BrokerFeature};
use crate::image::client_quotas::{ClientQuotasImage, QuotaKey};
use crate::image::configs::ConfigResource;
use crate::image::security::{DelegationToken, ScramCredential};
use crate::membership::VoterChange;
use crate::status::QuorumStatus;

mod client_quotas;
mod delegation_tokens;
mod features;
mod placement;
mod replication;
mod scram;

pub use client_quotas::{AlterClientQuotas, QuotaAlteration, QuotaAlterationResult};
pub use delegation_tokens::{
    ChangeDelegationToken, CreateDelegationToken, RequesterCredential, TokenChange,
};
pub use features::{FeatureUpdate, UpdateFeatures, UpgradeType};
pub use placement::{
    AlterPartitionReassignments, ElectionType, PartitionRef, PartitionResult, Reassignment,
};
pub use replication::{
    BrokenLink, BrokerWish, BypassLinks, HeartbeatState, InSyncReplica, IsrChange, IsrChangeResult,
    LinkReport, LogEnd, LogReport, LogState, ReportLogs,
};
pub use scram::{
    AlterUserScramCredentials, SCRAM_ITERATIONS_MAX, SCRAM_ITERATIONS_MIN, SCRAM_SHA_256,
    SCRAM_SHA_512, ScramDeletion, UserResult,
};

/// A change to the metadata, asked for by a client, by a broker or by the controller itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Gives the cluster its id, its first finalized features and users. Does nothing to a cluster that
    /// has them; whoever leads submits it first.
    Bootstrap {
        cluster_id: Arc<str>,
        /// What the users in the settings of that node log in with.
        #[serde(default)]
        credentials: Vec<ScramCredential>,
    },
    RegisterBroker(RegisterBroker),
    UnregisterBroker {
        broker_id: i32,
    },
    /// Hides a broker and moves its leaderships to other in-sync replicas.
    FenceBroker {
        broker_id: i32,
        broker_epoch: i64,
    },
    /// Shows a broker and gives it the partitions that only it can lead.
    UnfenceBroker {
        broker_id: i32,
        broker_epoch: i64,
    },
    /// A broker lives. It is unfenced once it has caught up; one that wants to stop hands over what
    /// it leads first.
    BrokerHeartbeat {
        broker_id: i32,
        broker_epoch: i64,
        /// The last entry of the metadata log that the broker acts by.
        applied: u64,
        wish: BrokerWish,
        /// Its log directories that failed since it started.
        offline_dirs: Vec<Uuid>,
        /// Its log directories that have no free space.
        #[serde(default)]
        full_dirs: Vec<Uuid>,
        /// The log directories whose disk does not respond.
        #[serde(default)]
        hung_dirs: Vec<Uuid>,
        /// Empty from brokers of earlier releases.
        #[serde(default)]
        links: LinkReport,
    },
    /// The leader of partitions changes who is in sync (KIP-497).
    AlterPartition {
        broker_id: i32,
        broker_epoch: i64,
        partitions: Vec<IsrChange>,
    },
    /// Reports the logs of partitions that have no leader, for unclean recovery (KIP-966).
    ReportLogs(ReportLogs),
    /// Elects leaders because somebody asked for it.
    ElectLeaders {
        election: ElectionType,
        /// `None`: all there are.
        partitions: Option<Vec<PartitionRef>>,
    },
    /// Moves replicas to other brokers, or takes such a move back (KIP-455).
    AlterPartitionReassignments(AlterPartitionReassignments),
    /// Looks after all partitions, which the controller does from time to time: who has no leader
    /// that lives gets one, and internal topics get the replicas that they lack.
    TendPartitions {
        /// Whether preferred replicas take the lead back (`auto.leader.rebalance.enable`).
        prefer: bool,
    },
    /// Moves leaders and shrinks ISRs because some brokers cannot reach each other.
    BypassLinks(BypassLinks),
    CreateTopics(CreateTopics),
    DeleteTopics {
        topics: Vec<TopicRef>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
        validate_only: bool,
    },
    AlterConfigs(AlterConfigs),
    /// Gives the broker a block of producer ids that nobody had before.
    AllocateProducerIds {
        broker_id: i32,
        broker_epoch: i64,
    },
    /// Says in which log directories a broker's replicas lie.
    AssignReplicasToDirs {
        broker_id: i32,
        broker_epoch: i64,
        replicas: Vec<ReplicaDirectory>,
    },
    UpdateFeatures(UpdateFeatures),
    CreateAcls {
        acls: Vec<AclBinding>,
    },
    /// Removes the entries that any of these means.
    DeleteAcls {
        filters: Vec<AclBindingFilter>,
    },
    AlterClientQuotas(AlterClientQuotas),
    /// Another command, which counts against the quota of who asks for it.
    Charged(Box<ChargedCommand>),
    /// Changes what users log in with (KIP-554).
    AlterUserScramCredentials(AlterUserScramCredentials),
    CreateDelegationToken(CreateDelegationToken),
    ChangeDelegationToken(ChangeDelegationToken),
    /// Removes the delegation tokens whose time is over.
    RemoveExpiredTokens,
    /// Changes who votes in the metadata quorum.
    ChangeVoters(VoterChange),
    /// Changes nothing: only the leader of the quorum knows how far each member is.
    DescribeQuorum,
}

/// The answer to a command; each variant belongs to the command of its name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Bootstrap,
    /// The new broker epoch.
    RegisterBroker(Result<i64, ApiError>),
    UnregisterBroker(Result<(), ApiError>),
    FenceBroker(Result<(), ApiError>),
    UnfenceBroker(Result<(), ApiError>),
    BrokerHeartbeat(Result<HeartbeatState, ApiError>),
    /// In the order of the command.
    AlterPartition(Result<Vec<IsrChangeResult>, ApiError>),
    ReportLogs(Result<(), ApiError>),
    /// In the order of the command. Of all partitions, only those that needed an election.
    ElectLeaders(Vec<PartitionResult>),
    AlterPartitionReassignments(Vec<PartitionResult>),
    /// How many partitions have changed.
    TendPartitions(usize),
    /// The number of partitions that changed.
    BypassLinks(usize),
    CreateTopics(Vec<CreateTopicResult>),
    DeleteTopics(Vec<DeleteTopicResult>),
    CreatePartitions(Vec<CreatePartitionsResult>),
    AlterConfigs(Vec<AlterConfigsResult>),
    AllocateProducerIds(Result<ProducerIdsBlock, ApiError>),
    AssignReplicasToDirs(Result<(), ApiError>),
    /// All of them, or none.
    UpdateFeatures(Result<(), ApiError>),
    /// In the order of the command.
    CreateAcls(Vec<Result<(), ApiError>>),
    /// What each filter has removed.
    DeleteAcls(Vec<Result<Vec<AclBinding>, ApiError>>),
    /// Once for each entity of the command.
    AlterClientQuotas(Vec<QuotaAlterationResult>),
    /// That of a charged command whose client has used up its quota, and for how long it is to be silent.
    /// As long as there is something left, the outcome is that of the command itself.
    Throttled {
        outcome: Box<Outcome>,
        throttle_ms: i64,
    },
    /// For each user that was named.
    AlterUserScramCredentials(Vec<UserResult>),
    CreateDelegationToken(DelegationToken),
    /// The outcome of a `CreateDelegationToken` that created no token.
    DelegationTokenRejected(ApiError),
    /// When it expires now.
    ChangeDelegationToken(Result<i64, ApiError>),
    /// How many there were.
    RemoveExpiredTokens(usize),
    ChangeVoters(Result<(), ApiError>),
    DescribeQuorum(QuorumStatus),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RegisterBroker {
    pub broker_id: i32,
    /// Must be the cluster's own, or absent.
    pub cluster_id: Option<Arc<str>>,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub features: Vec<BrokerFeature>,
    pub rack: Option<Arc<str>>,
    pub log_dirs: Vec<Uuid>,
    /// The epoch in which the broker last stopped, if it surely still has all that it had then.
    /// Without it the broker leaves the in-sync replicas before it may lead (KIP-966).
    pub previous_broker_epoch: Option<i64>,
    /// The epoch of the registration that this one replaces according to the sender's metadata, or -1 if
    /// there is none. It keeps a delayed request from replacing a later registration. `None` skips the check.
    #[serde(default)]
    pub replaces_epoch: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CreateTopics {
    pub topics: Vec<NewTopic>,
    pub validate_only: bool,
    /// `num.partitions`, for topics that ask for -1.
    pub default_num_partitions: i32,
    /// `default.replication.factor`, for topics that ask for -1.
    pub default_replication_factor: i16,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: Arc<str>,
    /// -1 for the default, or when there are assignments.
    pub num_partitions: i32,
    /// -1 for the default, or when there are assignments.
    pub replication_factor: i16,
    /// Partition number and brokers; empty to let the controller place replicas.
    pub assignments: Vec<(i32, Vec<i32>)>,
    pub configs: Vec<(Arc<str>, Option<Arc<str>>)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTopicResult {
    pub name: Arc<str>,
    pub result: Result<CreatedTopic, ApiError>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// For a request that only validates: an id that no topic has.
    pub topic_id: Uuid,
    pub num_partitions: i32,
    pub replication_factor: i16,
    /// The configs that were set on creation, without defaults.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

/// How a request names a topic: wrong ones name it by both or by neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRef {
    pub name: Option<Arc<str>>,
    /// [`Uuid::ZERO`] when the name says it.
    pub id: Uuid,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopicResult {
    pub name: Option<Arc<str>>,
    pub topic_id: Uuid,
    pub result: Result<(), ApiError>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewPartitions {
    pub name: Arc<str>,
    /// The number of partitions that the topic shall have.
    pub count: i32,
    /// The brokers of each new partition; `None` to let the controller place replicas.
    pub assignments: Option<Vec<Vec<i32>>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitionsResult {
    pub name: Arc<str>,
    pub result: Result<(), ApiError>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigs {
    pub changes: Vec<ConfigChange>,
    pub validate_only: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub operations: ConfigOperations,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum ConfigOperations {
    /// IncrementalAlterConfigs: each named config is changed, the others stay.
    Incremental(Vec<(Arc<str>, ConfigOperation)>),
    /// AlterConfigs: these and no other configs are set afterwards.
    Replace(Vec<(Arc<str>, Option<Arc<str>>)>),
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    Set(Option<Arc<str>>),
    Delete,
    /// Adds the elements of a comma-separated list that are not there yet.
    Append(Option<Arc<str>>),
    Subtract(Option<Arc<str>>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigsResult {
    pub resource: ConfigResource,
    pub result: Result<(), ApiError>,
}

/// Producer ids `first..first + len`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdsBlock {
    pub first: i64,
    pub len: i32,
}

/// The log directory in which a broker keeps one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDirectory {
    pub topic_id: Uuid,
    pub partition_id: i32,
    pub directory: Uuid,
}

impl Command {
    /// Whether its records must happen together. Those of the others change many partitions, each of
    /// which is right by itself.
    pub(crate) fn is_atomic(&self) -> bool {
        !matches!(
            self,
            Command::RegisterBroker(_)
                | Command::UnregisterBroker { .. }
                | Command::FenceBroker { .. }
                | Command::UnfenceBroker { .. }
                | Command::BrokerHeartbeat { .. }
                | Command::ReportLogs(_)
                | Command::ElectLeaders { .. }
                | Command::TendPartitions { .. }
                | Command::BypassLinks(_)
        )
    }

    /// Whether a client has asked for it, who can ask for less at a time.
    pub(crate) fn is_of_client(&self) -> bool {
        matches!(
            self,
            Command::AlterPartitionReassignments(_)
                | Command::CreateTopics(_)
                | Command::DeleteTopics { .. }
                | Command::CreatePartitions { .. }
                | Command::AlterConfigs(_)
                | Command::UpdateFeatures(_)
                | Command::CreateAcls { .. }
                | Command::DeleteAcls { .. }
                | Command::AlterClientQuotas(_)
                | Command::AlterUserScramCredentials(_)
                | Command::Charged(_)
        )
    }

    /// Whether it gives or takes access: whoever was told of it may turn to any broker, which has to act
    /// by it.
    pub(crate) fn is_about_access(&self) -> bool {
        matches!(
            self,
            Command::CreateAcls { .. }
                | Command::DeleteAcls { .. }
                | Command::AlterUserScramCredentials(_)
                | Command::CreateDelegationToken(_)
                | Command::ChangeDelegationToken(_)
        )
    }

    /// Whether it may have the room that is kept for a full disk: it brings room back, or a broker
    /// cannot serve what there is without it.
    pub(crate) fn may_use_reserve(&self) -> bool {
        match self {
            Command::CreateTopics(create) => {
                // A group that reads needs its coordinator's topic.
                create.topics.iter().all(|topic| topic.name.starts_with("__"))
            }
            Command::CreatePartitions { .. } => false,
            // Taking access away cannot wait for room.
            Command::CreateAcls { acls } => acls.iter().all(|acl| acl.permission_type == acl::DENY),
            Command::AlterUserScramCredentials(alter) => alter.upsertions.is_empty(),
            Command::CreateDelegationToken(_) => false,
            Command::AlterConfigs(alter) => {
                alter.changes.iter().all(|change| change.operations.may_shorten_logs())
            }
            _ => true,
        }
    }
}

impl ConfigOperations {
    fn may_shorten_logs(&self) -> bool {
        let decides = |name: &str| {
            ["retention", "cleanup.policy", "segment.", "file.delete.delay.ms"]
                .iter()
                .any(|part| name.contains(part))
        };
        match self {
            ConfigOperations::Incremental(named) => named.iter().any(|(name, _)| decides(name)),
            // What it leaves out goes back to the default, which may be the shorter one.
            ConfigOperations::Replace(_) => true,
        }
    }
}

/// Names only: a value may be a password, and commands that fail are logged.
impl fmt::Debug for ConfigOperations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incremental(named) => f.debug_tuple("Incremental").field(named).finish(),
            Self::Replace(named) => {
                let names: Vec<&str> = named.iter().map(|(name, _)| &**name).collect();
                f.debug_tuple("Replace").field(&names).finish()
            }
        }
    }
}

/// Without the value, as [`ConfigOperations`].
impl fmt::Debug for ConfigOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Set(_) => "Set",
            Self::Delete => "Delete",
            Self::Append(_) => "Append",
            Self::Subtract(_) => "Subtract",
        })
    }
}

impl ConfigOperation {
    pub(crate) fn lacks_value(&self) -> bool {
        match self {
            ConfigOperation::Set(value)
            | ConfigOperation::Append(value)
            | ConfigOperation::Subtract(value) => value.is_none(),
            ConfigOperation::Delete => false,
        }
    }
}

/// A command that counts against a client's quota.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChargedCommand {
    pub client: MutatingClient,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MutatingClient {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
    /// Whether it knows the error for an exhausted quota. Others have their wish, and wait afterwards.
    pub understands_refusal: bool,
}

impl MutatingClient {
    /// The command as this client's. Where nobody has a quota it stays as it is.
    pub fn charge(self, command: Command, quotas: &ClientQuotasImage) -> Command {
        if quotas.has(QuotaKey::ControllerMutationRate) {
            Command::Charged(Box::new(ChargedCommand { client: self, command }))
        } else {
            command
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_are_logged_show_no_values() {
        let secret = || Some(Arc::from("secret"));
        let incremental = [
            ConfigOperation::Set(secret()),
            ConfigOperation::Append(secret()),
            ConfigOperation::Subtract(secret()),
        ];
        let incremental = incremental.map(|one| (Arc::from("name"), one)).to_vec();
        for operations in [
            ConfigOperations::Incremental(incremental),
            ConfigOperations::Replace(vec![(Arc::from("name"), secret())]),
        ] {
            let shown = format!("{operations:?}");
            assert!(shown.contains("name") && !shown.contains("secret"), "{shown}");
        }
    }
}
