//! The controller's logic: pure functions from an image and a command to records.
//!
//! Only the leader runs them, on its speculative image, which includes uncommitted proposals. They read no clock and
//! draw no randomness: both come from the [`DecisionContext`]. Only the resulting records are replicated, so this logic
//! can change between releases without replicas diverging.

use protocol_codec::{BrokerId, ErrorCode};

use crate::command::{Command, CommandOutcome};
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::brokers::BrokerRegistration;
use crate::image::record::MetadataRecord;
use crate::log_reports::LogReports;
use crate::mutation_quota::MutationBudget;
use crate::status::QuorumStatus;
use heartbeat::Heartbeat;

mod acls;
mod alter_configs;
mod alter_partition;
mod balancer;
mod brokers;
mod bypass_links;
mod client_quotas;
mod controllers;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
mod elections;
pub mod features;
mod heartbeat;
mod internal_topics;
mod leadership;
mod limits;
mod mirrors;
mod partition_update;
mod placement;
mod producer_ids;
mod random;
mod reassignments;
mod restore;
pub mod schedule;
mod schema_losses;
mod scram;
mod tier;
pub mod topic_name;
mod unclean_recovery;

pub use alter_configs::{ResolvedChange, resolve_change};
pub use brokers::unset_min_isr_feature;
pub use delete_topics::{UNKNOWN_ID, UNKNOWN_NAME};
pub use internal_topics::{registered_replication_factor, replication_factor_feature};
pub use schema_losses::possible_schema_losses;
pub use tier::{TIERING_DISABLED, bucket_feature};

#[cfg(test)]
mod tests;

/// The maximum number of records that one client request may produce, as in Kafka.
pub const RECORDS_PER_USER_OP_MAX: usize = 10_000;

/// The inputs of a decision other than the image and the command.
pub struct DecisionContext<'a> {
    pub rules: &'a dyn ConfigRules,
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

/// The records that implement a command, and its outcome. Without records, nothing is appended to the log.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandDecision {
    pub records: Vec<MetadataRecord>,
    pub outcome: CommandOutcome,
    /// The remainder of [`DecisionContext::budget`].
    pub budget: MutationBudget,
}

/// Computes the records and the outcome of a command. The outcome may be sent once the records are committed.
#[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
pub fn decide(
    image: &MetadataImage,
    command: &Command,
    context: &DecisionContext<'_>,
) -> CommandDecision {
    let mut records = Vec::new();
    let out = &mut records;
    let mut budget = context.budget;
    let outcome =
        match *command {
            Command::Bootstrap { ref cluster_id, ref credentials } => {
                features::bootstrap(image, cluster_id, credentials, out);
                CommandOutcome::Bootstrap
            }
            Command::RegisterBroker(ref broker) => {
                CommandOutcome::RegisterBroker(brokers::register(image, broker, context, out))
            }
            Command::UnregisterBroker { broker_id } => CommandOutcome::UnregisterBroker(
                brokers::unregister(image, broker_id, context, out),
            ),
            Command::UnregisterController { controller_id } => {
                let result = controllers::unregister(image, controller_id, context, out);
                CommandOutcome::UnregisterController(result)
            }
            Command::FenceBroker { broker_id, broker_epoch } => CommandOutcome::FenceBroker(
                brokers::fence(image, broker_id, broker_epoch, context, out),
            ),
            Command::UnfenceBroker { broker_id, broker_epoch } => CommandOutcome::UnfenceBroker(
                brokers::unfence(image, broker_id, broker_epoch, context, out),
            ),
            Command::BrokerHeartbeat {
                broker_id,
                broker_epoch,
                applied,
                intent,
                ref offline_dirs,
                ref full_dirs,
                ref hung_dirs,
                is_cordoned,
                ..
            } => {
                let heartbeat = Heartbeat {
                    broker_id,
                    broker_epoch,
                    applied,
                    intent,
                    offline_dirs,
                    full_dirs,
                    hung_dirs,
                    is_cordoned,
                };
                CommandOutcome::BrokerHeartbeat(heartbeat::decide(image, &heartbeat, context, out))
            }
            Command::AlterPartition { broker_id, broker_epoch, ref partitions } => {
                let broker = (broker_id, broker_epoch);
                let results = alter_partition::decide(image, broker, partitions, context, out);
                CommandOutcome::AlterPartition(results)
            }
            Command::ReportLogs(ref request) => CommandOutcome::ReportLogs(
                unclean_recovery::report_logs(image, request, context, out),
            ),
            Command::ElectLeaders { election, partitions: ref requested } => {
                CommandOutcome::ElectLeaders(elections::elect(
                    image,
                    election,
                    requested.as_deref(),
                    context,
                    out,
                ))
            }
            Command::AlterPartitionReassignments(ref request) => {
                let results = reassignments::decide(image, request, context, out);
                CommandOutcome::AlterPartitionReassignments(results)
            }
            Command::MaintainPartitions { prefer } => CommandOutcome::MaintainPartitions(
                elections::maintain_partitions(image, prefer, context, out),
            ),
            Command::BypassLinks(ref bypass) => {
                CommandOutcome::BypassLinks(bypass_links::decide(image, bypass, context, out))
            }
            Command::CreateTopics(ref request) => CommandOutcome::CreateTopics(
                create_topics::decide(image, request, context, &mut budget, out),
            ),
            Command::DeleteTopics { ref topics }
                if context.rules.overrides().forbids_topic_deletion =>
            {
                CommandOutcome::DeleteTopics(delete_topics::reject_all(topics))
            }
            Command::DeleteTopics { ref topics } => {
                CommandOutcome::DeleteTopics(delete_topics::decide(image, topics, &mut budget, out))
            }
            Command::CreatePartitions { ref topics, validate_only } => {
                let out = if validate_only { &mut Vec::new() } else { out };
                let results = create_partitions::decide(image, topics, context, &mut budget, out);
                CommandOutcome::CreatePartitions(results)
            }
            Command::AlterConfigs(ref request) => {
                CommandOutcome::AlterConfigs(alter_configs::decide(image, request, context, out))
            }
            Command::AllocateProducerIds { broker_id, broker_epoch } => {
                let block = producer_ids::allocate(image, broker_id, broker_epoch, context, out);
                CommandOutcome::AllocateProducerIds(block)
            }
            Command::AssignReplicasToDirs { broker_id, broker_epoch, ref replicas } => {
                let broker = (broker_id, broker_epoch);
                let assigned =
                    brokers::assign_replicas_to_dirs(image, broker, replicas, context, out);
                CommandOutcome::AssignReplicasToDirs(assigned)
            }
            Command::UpdateFeatures(ref request) => {
                CommandOutcome::UpdateFeatures(features::update(image, request, context, out))
            }
            Command::CreateAcls { ref acls } => {
                CommandOutcome::CreateAcls(acls::create(image, acls, context, out))
            }
            Command::DeleteAcls { ref filters } => {
                CommandOutcome::DeleteAcls(acls::delete(image, filters, out))
            }
            Command::AlterClientQuotas(ref request) => {
                CommandOutcome::AlterClientQuotas(client_quotas::decide(image, request, out))
            }
            Command::Charged(ref charged) => return decide(image, &charged.command, context),
            Command::CreateDelegationToken(ref request) => {
                delegation_tokens::create(image, request, context, out).map_or_else(
                    CommandOutcome::DelegationTokenRejected,
                    CommandOutcome::CreateDelegationToken,
                )
            }
            Command::ChangeDelegationToken(ref request) => CommandOutcome::ChangeDelegationToken(
                delegation_tokens::change(image, request, context, out),
            ),
            Command::RemoveExpiredTokens { now_ms } => CommandOutcome::RemoveExpiredTokens(
                delegation_tokens::remove_expired(image, now_ms.min(context.now_ms), out),
            ),
            Command::AlterUserScramCredentials(ref request) => {
                CommandOutcome::AlterUserScramCredentials(scram::decide(image, request, out))
            }
            Command::Balance(ref changes) => {
                CommandOutcome::Balance(balancer::decide(image, changes, context, out))
            }
            Command::Restore(ref request) => {
                CommandOutcome::Restore(restore::decide(image, request, context, out))
            }
            Command::Tier(ref command) => CommandOutcome::Tier(tier::decide(image, command, out)),
            Command::Mirror(ref changes) => {
                CommandOutcome::Mirror(mirrors::decide(image, changes, context, out))
            }
            // The handle passes this command to the balancer before it gets here.
            Command::CallBalancer(_) => CommandOutcome::CallBalancer(String::new()),
            // These commands involve raft, so the node handles them before they get here.
            Command::DescribeQuorum => CommandOutcome::DescribeQuorum(QuorumStatus::default()),
            Command::ChangeVoters(_) => {
                CommandOutcome::ChangeVoters(Err(ApiError::bare(ErrorCode::InvalidRequest)))
            }
        };
    balancer::observe(image, command, &outcome, context.now_ms, &mut records);
    schema_losses::count_recovery(image, &mut records);
    CommandDecision { records, outcome, budget }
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
