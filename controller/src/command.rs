//! Controller commands and their outcomes.
//!
//! Commands correspond to Kafka requests but are independent of API versions: a handler authorizes the request, fills
//! in its defaults (partition count, replication factor) and translates the outcome back. Commands are deterministic,
//! because all randomness comes from the seed in [`crate::DecisionContext`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use protocol_codec::{BrokerId, ProducerId, Uuid};
use serde::{Deserialize, Serialize};

use crate::acl::{self, AclBinding, AclBindingFilter};
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::brokers::{BrokerEndpoint, BrokerFeature};
use crate::image::client_quotas::{ClientQuotasImage, QuotaKey};
use crate::image::configs::ConfigResource;
use crate::image::security::{DelegationToken, ScramCredential};
use crate::membership::VoterChange;
use crate::status::QuorumStatus;

mod balancer;
mod client_quotas;
mod delegation_tokens;
mod features;
mod mirrors;
mod placement;
mod replication;
mod restore;
mod scram;
mod tier;

pub use balancer::{BalancerChange, MoveChange};
pub use client_quotas::{AlterClientQuotas, QuotaAlteration, QuotaAlterationResult};
pub use delegation_tokens::{
    ChangeDelegationToken, CreateDelegationToken, RequesterCredential, TokenChange,
};
pub use features::{FeatureUpdate, UpdateFeatures, UpgradeType};
pub use mirrors::{
    MirrorChange, MirrorReport, MirrorTopicChange, NewMirrorTopic, TruncatePartition, TruncateTopic,
};
pub use placement::{
    AlterPartitionReassignments, ElectionType, PartitionRef, PartitionResult, Reassignment,
};
pub use replication::{
    BrokenLink, BrokerIntent, BypassLinks, HeartbeatState, InSyncReplica, IsrChange,
    IsrChangeResult, LinkReport, LogEnd, LogReport, LogState, ReportLogs,
};
pub use restore::{Restore, RestoreStep, RestoredPartition, RestoredTopic};
pub use scram::{AlterUserScramCredentials, ScramDeletion, ScramUserResult};
pub use tier::{PointerCommit, StartAdvance, TierCommand};

/// A metadata change requested by a client, a broker or the controller itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Sets the cluster ID, the initial finalized features and the initial users. Every new leader submits it first. It
    /// has no effect on a cluster that is already bootstrapped.
    Bootstrap {
        cluster_id: Arc<str>,
        /// The SCRAM credentials of the users in the submitting node's configuration.
        credentials: Vec<ScramCredential>,
    },
    RegisterBroker(RegisterBroker),
    UnregisterBroker {
        broker_id: BrokerId,
    },
    /// Fences a broker and moves its leaderships to other in-sync replicas.
    FenceBroker {
        broker_id: BrokerId,
        broker_epoch: i64,
    },
    /// Unfences a broker and elects it for the partitions that only it can lead.
    UnfenceBroker {
        broker_id: BrokerId,
        broker_epoch: i64,
    },
    /// Renews a broker's session. The broker is unfenced once it has caught up. If it requests a controlled shutdown,
    /// its leaderships are moved first.
    BrokerHeartbeat {
        broker_id: BrokerId,
        broker_epoch: i64,
        /// The index of the last metadata log entry that the broker has applied.
        applied: u64,
        intent: BrokerIntent,
        /// The log directories that have failed since the broker started.
        offline_dirs: Vec<Uuid>,
        /// The log directories that have no free space.
        full_dirs: Vec<Uuid>,
        /// The log directories whose disk does not respond.
        hung_dirs: Vec<Uuid>,
        /// The slow and hung log directories, each with the milliseconds for which its disk makes no progress.
        dir_stalls_ms: Vec<(Uuid, u32)>,
        /// Whether all online log directories are cordoned (KIP-1066).
        is_cordoned: bool,
        links: LinkReport,
    },
    /// Changes the ISR of partitions at the request of their leader (KIP-497).
    AlterPartition {
        broker_id: BrokerId,
        broker_epoch: i64,
        partitions: Vec<IsrChange>,
    },
    /// Reports the logs of partitions that have no leader, for unclean recovery (KIP-966).
    ReportLogs(ReportLogs),
    /// Elects leaders at the request of a client.
    ElectLeaders {
        election: ElectionType,
        /// `None` selects all partitions.
        partitions: Option<Vec<PartitionRef>>,
    },
    /// Starts or cancels partition reassignments (KIP-455).
    AlterPartitionReassignments(AlterPartitionReassignments),
    /// Runs periodic partition maintenance: elects leaders for partitions without a live one, and adds missing replicas
    /// to internal topics.
    MaintainPartitions {
        /// Whether to also run preferred leader elections (`auto.leader.rebalance.enable`).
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
    /// Allocates a block of unused producer IDs to a broker.
    AllocateProducerIds {
        broker_id: BrokerId,
        broker_epoch: i64,
    },
    /// Records the log directories that hold a broker's replicas (KIP-858).
    AssignReplicasToDirs {
        broker_id: BrokerId,
        broker_epoch: i64,
        replicas: Vec<ReplicaDirectory>,
    },
    UpdateFeatures(UpdateFeatures),
    CreateAcls {
        acls: Vec<AclBinding>,
    },
    /// Deletes the ACLs that match any of the filters.
    DeleteAcls {
        filters: Vec<AclBindingFilter>,
    },
    AlterClientQuotas(AlterClientQuotas),
    /// Wraps a command that counts against the client's controller mutation quota.
    Charged(Box<ChargedCommand>),
    /// Creates, updates or deletes SCRAM credentials (KIP-554).
    AlterUserScramCredentials(AlterUserScramCredentials),
    CreateDelegationToken(CreateDelegationToken),
    ChangeDelegationToken(ChangeDelegationToken),
    /// Removes the delegation tokens that have expired both at `now_ms` and by the controller's clock.
    RemoveExpiredTokens {
        now_ms: i64,
    },
    /// Changes the voters of the metadata quorum.
    ChangeVoters(VoterChange),
    /// Removes the endpoint of a controller that is not a voter.
    UnregisterController {
        controller_id: BrokerId,
    },
    /// Read-only. It is a command because only the quorum leader knows the replication progress of each member.
    DescribeQuorum,
    /// Applies decisions of the balancer.
    Balance(Vec<BalancerChange>),
    /// A call that the active controller passes to its balancer. See [`crate::balancer_link`].
    CallBalancer(String),
    Tier(TierCommand),
    Restore(Restore),
    Mirror(Vec<MirrorChange>),
}

/// The result of a [`Command`]. Each variant belongs to the command with the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CommandOutcome {
    Bootstrap,
    /// The new broker epoch.
    RegisterBroker(Result<i64, ApiError>),
    UnregisterBroker(Result<(), ApiError>),
    FenceBroker(Result<(), ApiError>),
    UnfenceBroker(Result<(), ApiError>),
    BrokerHeartbeat(Result<HeartbeatState, ApiError>),
    /// One result per partition, in request order.
    AlterPartition(Result<Vec<IsrChangeResult>, ApiError>),
    ReportLogs(Result<(), ApiError>),
    /// In request order. If all partitions were selected, only those that needed an election are listed.
    ElectLeaders(Vec<PartitionResult>),
    AlterPartitionReassignments(Vec<PartitionResult>),
    /// The number of partitions that changed.
    MaintainPartitions(usize),
    /// The number of partitions that changed.
    BypassLinks(usize),
    CreateTopics(Vec<CreateTopicResult>),
    DeleteTopics(Vec<DeleteTopicResult>),
    CreatePartitions(Vec<CreatePartitionsResult>),
    AlterConfigs(Vec<AlterConfigsResult>),
    AllocateProducerIds(Result<ProducerIdsBlock, ApiError>),
    AssignReplicasToDirs(Result<(), ApiError>),
    /// The updates succeed or fail together.
    UpdateFeatures(Result<(), ApiError>),
    /// One result per ACL, in request order.
    CreateAcls(Vec<Result<(), ApiError>>),
    /// The ACLs that each filter deleted.
    DeleteAcls(Vec<Result<Vec<AclBinding>, ApiError>>),
    /// One result per entity.
    AlterClientQuotas(Vec<QuotaAlterationResult>),
    /// The outcome of a charged command whose client has exhausted its quota, with the throttle time. While quota
    /// remains, the outcome of the inner command is returned unwrapped.
    Throttled {
        outcome: Box<CommandOutcome>,
        throttle_ms: i64,
    },
    /// One result per user in the request.
    AlterUserScramCredentials(Vec<ScramUserResult>),
    CreateDelegationToken(DelegationToken),
    /// The outcome of a `CreateDelegationToken` that created no token.
    DelegationTokenRejected(ApiError),
    /// The new expiry timestamp in milliseconds.
    ChangeDelegationToken(Result<i64, ApiError>),
    /// The number of tokens removed.
    RemoveExpiredTokens(usize),
    ChangeVoters(Result<(), ApiError>),
    UnregisterController(Result<(), ApiError>),
    DescribeQuorum(QuorumStatus),
    /// One result per change.
    Balance(Vec<Result<(), ApiError>>),
    CallBalancer(String),
    Tier(Vec<Result<(), ApiError>>),
    Restore(Result<(), ApiError>),
    Mirror(Vec<Result<(), ApiError>>),
}

/// A broker's registration request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegisterBroker {
    pub broker_id: BrokerId,
    /// If present, it must match the cluster's ID.
    pub cluster_id: Option<Arc<str>>,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub features: Vec<BrokerFeature>,
    pub rack: Option<Arc<str>>,
    pub log_dirs: Vec<Uuid>,
    /// The broker epoch at the last shutdown, if the broker is known to have lost no data since. Without it, the broker
    /// is removed from all ISRs before it can lead (KIP-966).
    pub previous_broker_epoch: Option<i64>,
    /// The epoch of the registration that this one replaces according to the sender's metadata, or -1 if
    /// there is none. It keeps a delayed request from replacing a later registration. `None` skips the check.
    pub replaces_epoch: Option<i64>,
}

impl Default for RegisterBroker {
    fn default() -> Self {
        RegisterBroker {
            broker_id: BrokerId(0),
            cluster_id: None,
            incarnation_id: Uuid::ZERO,
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            previous_broker_epoch: None,
            replaces_epoch: None,
        }
    }
}

/// A CreateTopics request with the defaults of the broker that received it, which the controller can override.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CreateTopics {
    pub topics: Vec<NewTopic>,
    pub validate_only: bool,
    /// `num.partitions`, for topics that specify -1.
    pub default_num_partitions: i32,
    /// `default.replication.factor`, for topics that specify -1.
    pub default_replication_factor: i16,
}

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: Arc<str>,
    /// -1 for the default, or when there are assignments.
    pub num_partitions: i32,
    /// -1 for the default, or when there are assignments.
    pub replication_factor: i16,
    /// Partition indexes with their replicas. If empty, the controller assigns the replicas.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    pub configs: Vec<(Arc<str>, Option<Arc<str>>)>,
}

/// The result of creating one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTopicResult {
    pub name: Arc<str>,
    pub result: Result<CreatedTopic, ApiError>,
}

/// The properties of a newly created topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// With `validate_only`, an unused ID.
    pub topic_id: Uuid,
    pub num_partitions: i32,
    pub replication_factor: i16,
    /// The configs that were set on creation, without defaults.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

/// Identifies a topic by name or by ID. An invalid request can specify both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRef {
    pub name: Option<Arc<str>>,
    /// [`Uuid::ZERO`] if the topic is identified by name.
    pub id: Uuid,
}

/// The result of deleting one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopicResult {
    pub name: Option<Arc<str>>,
    pub topic_id: Uuid,
    pub result: Result<(), ApiError>,
}

/// A request to add partitions to one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewPartitions {
    pub name: Arc<str>,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition. If `None`, the controller assigns them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// The result of adding partitions to one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitionsResult {
    pub name: Arc<str>,
    pub result: Result<(), ApiError>,
}

/// An AlterConfigs or IncrementalAlterConfigs request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigs {
    pub changes: Vec<ConfigChange>,
    pub validate_only: bool,
}

/// The config changes for one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub operations: ConfigOperations,
}

/// The config operations for one resource.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum ConfigOperations {
    /// IncrementalAlterConfigs: changes the listed configs and keeps the others.
    Incremental(Vec<(Arc<str>, ConfigOperation)>),
    /// AlterConfigs: replaces all configs of the resource.
    Replace(Vec<(Arc<str>, Option<Arc<str>>)>),
}

/// An IncrementalAlterConfigs operation on one config key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    Set(Option<Arc<str>>),
    Delete,
    /// Appends the elements of a comma-separated list that are not already present.
    Append(Option<Arc<str>>),
    Subtract(Option<Arc<str>>),
}

/// The result of altering the configs of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigsResult {
    pub resource: ConfigResource,
    pub result: Result<(), ApiError>,
}

/// Producer ids `first..first + len`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdsBlock {
    pub first: ProducerId,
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
    /// Returns whether the command's records must be committed together. The other commands change many partitions, and
    /// each of those changes is valid on its own.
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
                | Command::MaintainPartitions { .. }
                | Command::BypassLinks(_)
                | Command::Balance(_)
        )
    }

    /// Returns whether the command comes from a client, which can split an oversized request.
    pub(crate) fn is_from_client(&self) -> bool {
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
                | Command::CallBalancer(_)
        )
    }

    /// Returns whether the command grants or revokes access. After the response the client may connect to any broker,
    /// so every broker must already have applied the change.
    pub(crate) fn changes_access(&self) -> bool {
        matches!(
            self,
            Command::CreateAcls { .. }
                | Command::DeleteAcls { .. }
                | Command::AlterUserScramCredentials(_)
                | Command::CreateDelegationToken(_)
                | Command::ChangeDelegationToken(_)
                | Command::Restore(Restore { step: RestoreStep::Finish { .. }, .. })
        )
    }

    /// Returns whether the command may use the space reserved for a full disk, because it frees space or because
    /// brokers need it to serve existing data.
    pub(crate) fn may_use_reserve(&self, rules: &dyn ConfigRules) -> bool {
        match self {
            Command::CreateTopics(create) => {
                // Consumer groups need their coordinator's internal topic.
                create.topics.iter().all(|topic| topic.name.starts_with("__"))
            }
            Command::CreatePartitions { .. } | Command::Restore(_) => false,
            Command::Mirror(changes) => {
                !changes.iter().any(|change| matches!(change, MirrorChange::CreateTopic(_)))
            }
            // Revoking access cannot wait for free space.
            Command::CreateAcls { acls } => acls.iter().all(|acl| acl.permission_type == acl::DENY),
            Command::AlterUserScramCredentials(alter) => alter.upsertions.is_empty(),
            Command::CreateDelegationToken(_) => false,
            Command::AlterConfigs(alter) => {
                alter.changes.iter().all(|change| change.may_relieve_disks(rules))
            }
            _ => true,
        }
    }
}

impl ConfigChange {
    /// Returns whether the change may help to delete, move or consume the records on a full disk.
    fn may_relieve_disks(&self, rules: &dyn ConfigRules) -> bool {
        match &self.operations {
            ConfigOperations::Incremental(entries) => {
                entries.iter().any(|(name, _)| rules.relieves_disks(self.resource.kind, name))
            }
            // Omitted configs revert to their defaults, which may retain less.
            ConfigOperations::Replace(_) => true,
        }
    }
}

/// Prints only the keys, because a value may be a password and failed commands are logged.
impl fmt::Debug for ConfigOperations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incremental(entries) => f.debug_tuple("Incremental").field(entries).finish(),
            Self::Replace(entries) => {
                let names: Vec<&str> = entries.iter().map(|(name, _)| &**name).collect();
                f.debug_tuple("Replace").field(&names).finish()
            }
        }
    }
}

/// Omits the value, like [`ConfigOperations`].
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

/// The client whose mutation quota a command is charged to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MutatingClient {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
    /// Whether the client supports `THROTTLING_QUOTA_EXCEEDED`. Requests of older clients succeed and are throttled.
    pub understands_rejection: bool,
}

impl MutatingClient {
    /// Wraps a command so that it counts against this client's quota. Returns it unchanged if no mutation quota exists.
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
    fn debug_output_omits_config_values() {
        let secret = || Some(Arc::from("secret"));
        let incremental = [
            ConfigOperation::Set(secret()),
            ConfigOperation::Append(secret()),
            ConfigOperation::Subtract(secret()),
        ];
        let incremental = incremental.map(|operation| (Arc::from("name"), operation)).to_vec();
        for operations in [
            ConfigOperations::Incremental(incremental),
            ConfigOperations::Replace(vec![(Arc::from("name"), secret())]),
        ] {
            let shown = format!("{operations:?}");
            assert!(shown.contains("name") && !shown.contains("secret"), "{shown}");
        }
    }
}
