//! The controller's logic: pure functions from an image and a command to records.
//!
//! Only the leader runs them, on its speculative image, which includes uncommitted proposals. They read no clock and
//! draw no randomness: both come from the [`DecisionContext`]. Only the resulting records are replicated, so this logic
//! can change between releases without replicas diverging.
//!
//! Each module defines its commands, and implements [`Decide`] for them.

use std::any::Any;

use protocol_codec::{BrokerId, ErrorCode};

use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::brokers::BrokerRegistration;
use crate::image::record::MetadataRecord;
use crate::mutation_quota::MutationBudget;

pub(crate) mod acls;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition;
pub(crate) mod barrier;
pub(crate) mod brokers;
pub(crate) mod bypass_links;
pub(crate) mod client_quotas;
pub(crate) mod controllers;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
mod default_replicas;
pub(crate) mod delegation_tokens;
pub(crate) mod delete_topics;
mod disk_health;
pub(crate) mod elections;
mod feature;
pub mod features;
pub(crate) mod heartbeat;
mod internal_topics;
mod leadership;
pub(crate) mod limits;
mod log_reports;
mod partition_update;
pub(crate) mod placement;
pub(crate) mod random;
pub(crate) mod reassignments;
pub(crate) mod rollback;
pub mod schedule;
pub(crate) mod scram;
pub mod topic_name;
pub(crate) mod unclean_recovery;

pub use alter_configs::{ResolvedChange, resolve_change};
pub use delete_topics::{UNKNOWN_ID, UNKNOWN_NAME};
pub use feature::{Decided, Feature, Proposal};
pub use internal_topics::protect_records;
pub use log_reports::LogReports;

#[cfg(test)]
mod tests;

/// The maximum number of records that one client request may produce, as in Kafka.
pub const RECORDS_PER_USER_OP_MAX: usize = 10_000;

/// The inputs of a decision other than the image and the command.
pub struct DecisionContext<'a> {
    pub rules: &'a dyn ConfigRules,
    pub features: &'a [&'a dyn Feature],
    /// Milliseconds since the epoch.
    pub now_ms: i64,
    /// Fresh randomness for this command, used for topic IDs and replica placement.
    pub seed: u128,
    /// The node ID of the active controller.
    pub node_id: BrokerId,
    /// The client's remaining mutation quota.
    pub budget: MutationBudget,
    /// The logs that brokers have reported for partitions without a leader.
    pub log_reports: &'a LogReports,
}

impl std::fmt::Debug for DecisionContext<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DecisionContext").field("now_ms", &self.now_ms).finish_non_exhaustive()
    }
}

/// A command that the active controller decides from its image.
pub trait Decide: Any {
    /// The result for the sender. A rejection is an outcome too.
    type Outcome: Any;

    /// Returns how the controller proposes the command, and when it responds.
    fn flags(&self) -> Flags;

    /// Returns whether the records may use the space that is reserved for a full disk. They may if they free space, or
    /// if brokers need them to serve existing data.
    fn may_use_reserve(&self, _rules: &dyn ConfigRules) -> bool {
        true
    }

    /// Appends the records of the command to [`Decision::out`], and returns its outcome.
    fn decide(&self, decision: Decision<'_>) -> Self::Outcome;
}

/// How the controller proposes a command, and when it responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags {
    /// Whether all records must be committed in one entry.
    pub is_atomic: bool,
    /// Whether the size of the command is limited, because its sender can split it.
    pub is_size_limited: bool,
    /// Whether the command grants or revokes access. The client may then connect to any broker, so the outcome waits
    /// until every broker has applied the change.
    pub changes_access: bool,
}

impl Flags {
    /// A command whose size the cluster itself determines.
    pub const INTERNAL: Self =
        Self { is_atomic: true, is_size_limited: false, changes_access: false };

    /// A command that can change very many partitions, where each change is valid on its own.
    pub const PER_PARTITION: Self = Self { is_atomic: false, ..Self::INTERNAL };

    /// A request whose size a client determines.
    pub const CLIENT: Self = Self { is_size_limited: true, ..Self::INTERNAL };

    /// A client's request to change ACLs, users or tokens.
    pub const ACCESS: Self = Self { changes_access: true, ..Self::CLIENT };
}

/// The inputs and outputs of [`Decide::decide`].
#[derive(Debug)]
pub struct Decision<'a> {
    pub image: &'a MetadataImage,
    pub context: &'a DecisionContext<'a>,
    /// The records of the command. It is empty at first.
    pub out: &'a mut Vec<MetadataRecord>,
    /// The client's remaining mutation quota.
    pub budget: &'a mut MutationBudget,
}

/// The records that implement a command, and its outcome. Without records, nothing is appended to the log.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandDecision<Outcome> {
    pub records: Vec<MetadataRecord>,
    pub outcome: Outcome,
    /// The remainder of [`DecisionContext::budget`].
    pub budget: MutationBudget,
}

impl<Outcome> CommandDecision<Outcome> {
    pub(crate) fn map<T>(self, convert: impl FnOnce(Outcome) -> T) -> CommandDecision<T> {
        let Self { records, outcome, budget } = self;
        CommandDecision { records, outcome: convert(outcome), budget }
    }
}

/// Computes the records and the outcome of a command. The outcome may be sent once the records are committed.
pub fn decide<C: Decide>(
    image: &MetadataImage,
    command: &C,
    context: &DecisionContext<'_>,
) -> CommandDecision<C::Outcome> {
    let mut records = Vec::new();
    let mut budget = context.budget;
    let outcome =
        command.decide(Decision { image, context, out: &mut records, budget: &mut budget });
    let decided = Decided { command, outcome: &outcome, now_ms: context.now_ms };
    for feature in context.features {
        feature.observe(image, decided, &mut records);
    }
    if cfg!(debug_assertions) {
        assert_epochs_advance(image, &records);
    }
    CommandDecision { records, outcome, budget }
}

/// Asserts that a record that replaces a whole partition keeps the rules that a `PartitionChange` keeps by itself.
fn assert_epochs_advance(image: &MetadataImage, records: &[MetadataRecord]) {
    for record in records {
        if let MetadataRecord::Partition { topic_id, partition_id, registration: new } = record
            && let Some(old) =
                image.topics.by_id(topic_id).and_then(|it| it.partition(*partition_id))
        {
            debug_assert!(
                new.partition_epoch > old.partition_epoch && new.leader_epoch >= old.leader_epoch,
                "the epochs must advance from {old:?} to {new:?}"
            );
            debug_assert!(
                new.leader == old.leader || new.leader_epoch > old.leader_epoch,
                "a new leader needs a new leader epoch: {old:?} to {new:?}"
            );
        }
    }
}

/// Returns the registration of a broker after checking that `broker_epoch` is current.
fn checked_broker(
    image: &MetadataImage,
    broker_id: BrokerId,
    broker_epoch: i64,
) -> Result<&BrokerRegistration, ApiError> {
    let Some(broker) = image.brokers.get(broker_id) else {
        return Err(ApiError::new(
            ErrorCode::BrokerIdNotRegistered,
            format!("No broker registration found for broker id {broker_id}"),
        ));
    };
    if broker.epoch != broker_epoch {
        return Err(ApiError::new(
            ErrorCode::StaleBrokerEpoch,
            format!("Expected broker epoch {}, but got broker epoch {broker_epoch}", broker.epoch),
        ));
    }
    Ok(broker)
}
