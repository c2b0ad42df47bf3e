//! The table of controller commands.
//!
//! A command is a type with its own outcome type. Commands correspond to Kafka requests but are independent of API
//! versions: a handler authorizes the request, fills in its defaults and translates the outcome back.
//!
//! To add a command, define it in the module of its subject, implement [`Decide`] for it there, and list it below.

use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use crate::config_rules::ConfigRules;
use crate::error::{ApiError, ControllerError};
pub use crate::features::balancer::{Balance, BalancerChange, MoveChange};
pub use crate::features::mirror::commands::{
    ChangeMirrors, MirrorChange, MirrorReport, MirrorTopicChange, NewMirrorTopic,
    TruncatePartition, TruncateTopic, ValidateMirrors,
};
pub use crate::features::restore::{Restore, RestoreStep, RestoredPartition, RestoredTopic};
pub use crate::features::tier::{
    AdvanceStartOffsets, AnnounceBackup, CommitPointers, ForgetDeletedTopic, PointerCommit,
    SetBucketOwner, StartAdvance, TIER_PARTITIONS_MAX,
};
use crate::image::MetadataImage;
pub use crate::membership::VoterChange;
pub use crate::mutation_quota::MutatingClient;
pub use crate::state::acls::{CreateAcls, DeleteAcls};
pub use crate::state::alter_configs::{
    AlterConfigs, AlterConfigsResult, ConfigChange, ConfigOperation, ConfigOperations,
};
pub use crate::state::alter_partition::{
    AlterPartition, InSyncReplica, IsrChange, IsrChangeResult,
};
pub use crate::state::barrier::Barrier;
pub use crate::state::brokers::{
    AssignReplicasToDirs, FenceBroker, RegisterBroker, ReplicaDirectory, UnfenceBroker,
    UnregisterBroker,
};
pub use crate::state::bypass_links::{BrokenLink, BypassLinks};
pub use crate::state::client_quotas::{AlterClientQuotas, QuotaAlteration, QuotaAlterationResult};
pub use crate::state::controllers::UnregisterController;
pub use crate::state::create_partitions::{
    CreatePartitions, CreatePartitionsResult, NewPartitions,
};
pub use crate::state::create_topics::{CreateTopicResult, CreateTopics, CreatedTopic, NewTopic};
pub use crate::state::delegation_tokens::{
    ChangeDelegationToken, CreateDelegationToken, RemoveExpiredTokens, RequesterCredential,
    TokenChange,
};
pub use crate::state::delete_topics::{DeleteTopicResult, DeleteTopics, TopicRef};
pub use crate::state::elections::{
    ElectLeaders, ElectionType, MaintainPartitions, PartitionRef, PartitionResult,
};
pub use crate::state::features::{Bootstrap, FeatureUpdate, UpdateFeatures, UpgradeType};
pub use crate::state::heartbeat::{BrokerHeartbeat, BrokerIntent, HeartbeatState, LinkReport};
pub use crate::state::reassignments::{AlterPartitionReassignments, Reassignment};
pub use crate::state::rollback::SkipLeaderEpochs;
pub use crate::state::scram::{AlterUserScramCredentials, ScramDeletion, ScramUserResult};
pub use crate::state::unclean_recovery::{LogEnd, LogReport, LogState, ReportLogs};
use crate::state::{CommandDecision, Decide, DecisionContext, Flags, decide};
use crate::status::QuorumStatus;

/// A request that [`ControllerHandle::submit`](crate::ControllerHandle::submit) accepts.
pub trait Command: Clone + Debug + Into<AnyCommand> + Send + Sync {
    /// The result for the sender. A rejection is an outcome too.
    type Outcome: Send;

    /// Converts the outcome from the form in which it travels. Returns `None` if it belongs to another command.
    fn outcome(any: AnyOutcome) -> Option<Self::Outcome>;
}

/// Defines [`AnyCommand`] and [`AnyOutcome`], and implements [`Command`] for each row.
macro_rules! commands {
    (
        decided: $($decided:ident),+;
        handled: $($handled:ident => $outcome:ty, $flags:expr;)+
    ) => {
        /// A command in the form in which it is queued and forwarded.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum AnyCommand {
            $($decided($decided),)+
            $($handled($handled),)+
            Charged(Box<Charged<AnyCommand>>),
        }

        /// The outcome of the [`AnyCommand`] with the same name.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum AnyOutcome {
            $($decided(<$decided as Decide>::Outcome),)+
            $($handled($outcome),)+
            Charged(Box<Throttled<AnyOutcome>>),
        }

        impl AnyCommand {
            pub(crate) fn flags(&self) -> Flags {
                match self {
                    $(Self::$decided(command) => command.flags(),)+
                    $(Self::$handled(_) => $flags,)+
                    Self::Charged(charged) => charged.command.flags(),
                }
            }

            pub(crate) fn may_use_reserve(&self, rules: &dyn ConfigRules) -> bool {
                match self {
                    $(Self::$decided(command) => command.may_use_reserve(rules),)+
                    $(Self::$handled(_))|+ | Self::Charged(_) => false,
                }
            }

            /// Calls [`decide`]. Returns `None` for a command that does not implement [`Decide`].
            pub fn decide(
                &self,
                image: &MetadataImage,
                context: &DecisionContext<'_>,
            ) -> Option<CommandDecision<AnyOutcome>> {
                match self {
                    $(Self::$decided(it) => Some(decide(image, it, context).map(AnyOutcome::$decided)),)+
                    $(Self::$handled(_))|+ | Self::Charged(_) => None,
                }
            }
        }

        $(commands!($decided => <$decided as Decide>::Outcome);)+
        $(commands!($handled => $outcome);)+
    };
    ($command:ident => $outcome:ty) => {
        impl From<$command> for AnyCommand {
            fn from(command: $command) -> Self {
                Self::$command(command)
            }
        }

        impl Command for $command {
            type Outcome = $outcome;

            fn outcome(any: AnyOutcome) -> Option<Self::Outcome> {
                if let AnyOutcome::$command(outcome) = any { Some(outcome) } else { None }
            }
        }
    };
}

commands! {
    decided:
        AdvanceStartOffsets,
        AlterClientQuotas,
        AlterConfigs,
        AlterPartition,
        AlterPartitionReassignments,
        AlterUserScramCredentials,
        AnnounceBackup,
        AssignReplicasToDirs,
        Balance,
        Barrier,
        Bootstrap,
        BrokerHeartbeat,
        BypassLinks,
        ChangeDelegationToken,
        ChangeMirrors,
        CommitPointers,
        CreateAcls,
        CreateDelegationToken,
        CreatePartitions,
        CreateTopics,
        DeleteAcls,
        DeleteTopics,
        ElectLeaders,
        FenceBroker,
        ForgetDeletedTopic,
        MaintainPartitions,
        RegisterBroker,
        RemoveExpiredTokens,
        ReportLogs,
        Restore,
        SetBucketOwner,
        SkipLeaderEpochs,
        UnfenceBroker,
        UnregisterBroker,
        UnregisterController,
        UpdateFeatures,
        ValidateMirrors;
    // These commands need more than the image, so the Raft node or the handle executes them.
    handled:
        CallBalancer => String, Flags::CLIENT;
        DescribeQuorum => QuorumStatus, Flags::INTERNAL;
        VoterChange => Result<(), ApiError>, Flags::INTERNAL;
}

/// A call that the active controller passes to its balancer. See [`crate::features::balancer::link`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CallBalancer(pub String);

/// Changes nothing. It is a command because only the quorum leader knows the replication progress of each member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DescribeQuorum;

/// A command that counts against a client's controller mutation quota (KIP-599).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Charged<C> {
    /// `None` exempts the command.
    pub client: Option<MutatingClient>,
    pub command: C,
}

/// The outcome of a [`Charged`] command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Throttled<Outcome> {
    pub outcome: Outcome,
    /// The time for which the client must pause, or 0 if its quota is not exhausted.
    pub throttle_ms: i64,
}

impl<C: Command> From<Charged<C>> for AnyCommand {
    fn from(Charged { client, command }: Charged<C>) -> Self {
        Self::Charged(Box::new(Charged { client, command: command.into() }))
    }
}

impl<C: Command> Command for Charged<C> {
    type Outcome = Throttled<C::Outcome>;

    fn outcome(any: AnyOutcome) -> Option<Self::Outcome> {
        let AnyOutcome::Charged(throttled) = any else { return None };
        let Throttled { outcome, throttle_ms } = *throttled;
        Some(Throttled { outcome: C::outcome(outcome)?, throttle_ms })
    }
}

/// Returns the outcome of a `C`. Only a faulty peer responds with that of another command.
pub(crate) fn outcome_of<C: Command>(any: AnyOutcome) -> Result<C::Outcome, ControllerError> {
    C::outcome(any).ok_or_else(|| {
        ControllerError::Internal("the response belongs to another command".to_owned())
    })
}
