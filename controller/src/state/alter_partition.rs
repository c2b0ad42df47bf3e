//! AlterPartition: a partition leader changes the ISR (KIP-497). The checks and error codes are Kafka's. A replica is
//! eligible only with the broker epoch in which it fetched (KIP-903). Unlike in Kafka, a leader can also
//! give up the leadership ([`IsrChange::resign`]).

use std::collections::BTreeSet;

use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Uuid};
use serde::{Deserialize, Serialize};

use super::partition_update::PartitionUpdate;
use super::{Decide, Decision, DecisionContext, Flags, checked_broker, leadership};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::features::{BARNABAS_VERSION, SLOW_REPLICA_LEVEL};
use crate::image::record::{MetadataRecord, PartitionChange};
use crate::image::topics::{LEADER_RECOVERED, PartitionRegistration};

/// A new ISR proposed by the partition leader.
///
/// The epochs are those of the partition state that the leader knows. A proposal with a stale epoch is rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChange {
    pub topic_id: Uuid,
    pub partition_id: i32,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<InSyncReplica>,
    /// The leader has fsynced every committed record, and commits no more in this partition epoch. This completes a
    /// reassignment that leaves it alone in the ISR. With `min.insync.replicas=1` it also clears the ELR, which allows
    /// the leader to commit records alone.
    pub flushed: bool,
    /// The leader's log has failed, and a member of `isr` must replace it. `isr` is a part of the current ISR without the
    /// leader.
    pub resign: bool,
    /// An earlier request with this proposal has had no response, so it may still arrive.
    pub is_repeated: bool,
    /// The new value of [`PartitionRegistration::incomplete_replicas`].
    pub incomplete: Vec<BrokerId>,
    /// The new value of [`PartitionRegistration::slow_replica`]. The leader clears it only after that replica has fsynced
    /// every committed record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_replica: Option<BrokerId>,
}

/// An ISR member with the broker epoch of its fetches (KIP-903). A broker that has restarted since may have lost
/// records and no longer be in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSyncReplica {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

/// The result of an ISR change for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChangeResult {
    pub topic_id: Uuid,
    pub partition_id: i32,
    /// `NEW_LEADER_ELECTED` means that the change was applied and that the sender is no longer the leader.
    pub result: Result<(), ApiError>,
}

/// Changes the ISR of partitions at the request of their leader (KIP-497).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterPartition {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub partitions: Vec<IsrChange>,
}

impl Decide for AlterPartition {
    /// One result per partition, in request order.
    type Outcome = Result<Vec<IsrChangeResult>, ApiError>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { broker_id, broker_epoch, partitions: ref changes } = *self;
        checked_broker(image, broker_id, broker_epoch)?;
        let mut results = Vec::with_capacity(changes.len());
        let mut changed = BTreeSet::new();
        for change in changes {
            let IsrChange { topic_id, partition_id, .. } = *change;
            // Both proposals were based on the same state, and the first has changed it. A rejected proposal does not block
            // a later one for the same partition: the error would make the leader wait for a newer state that does not
            // exist.
            let result = if changed.contains(&(topic_id, partition_id)) {
                Err(ApiError::bare(ErrorCode::InvalidUpdateVersion))
            } else {
                let logged = out.len();
                let result = alter(image, broker_id, change, context, out);
                if out.len() > logged {
                    changed.insert((topic_id, partition_id));
                }
                result
            };
            results.push(IsrChangeResult { topic_id, partition_id, result });
        }
        Ok(results)
    }
}

fn alter(
    image: &MetadataImage,
    broker_id: BrokerId,
    change: &IsrChange,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let IsrChange { topic_id, partition_id, .. } = *change;
    let Some(topic) = image.topics.by_id(&topic_id) else {
        return Err(ApiError::bare(ErrorCode::UnknownTopicId));
    };
    let Some(partition) = topic.partition(partition_id) else {
        return Err(ApiError::bare(ErrorCode::UnknownTopicOrPartition));
    };
    check(partition, broker_id, change)?;
    check_slow_replica(image, partition, change)?;
    let config = context.rules.election(&image.configs, &topic.name);
    let eligible = check_eligible(image, &change.isr);
    if eligible.is_err() && change.is_repeated {
        // After a plain rejection, the leader commits records without the proposed members. The earlier request could
        // still add one that has been unfenced since, so a new partition epoch must invalidate it first.
        let unchanged = PartitionChange { topic_id, partition_id, ..PartitionChange::default() };
        out.push(MetadataRecord::PartitionChange(unchanged));
        return Err(ApiError::bare(ErrorCode::InvalidUpdateVersion));
    }
    eligible?;
    debug_assert_eq!(
        (change.leader_epoch, change.partition_epoch, Some(broker_id)),
        (partition.leader_epoch, partition.partition_epoch, partition.leader),
        "only the leader may change the ISR, and only from the current state"
    );

    let may_lead = |id| leadership::may_lead(image, partition, id, None);
    let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
    update.isr = change.isr.iter().map(|replica| replica.broker_id).collect();
    update.leader_recovery_state = LEADER_RECOVERED;
    update.flushed = change.flushed;
    update.incomplete.clone_from(&change.incomplete);
    update.slow = change.slow_replica;
    let Some(update) = update.build(topic_id, partition_id)? else {
        // The controller's min.insync.replicas is higher than the leader's. After a successful response the leader
        // would wait for a metadata change that never comes.
        return if change.flushed {
            Err(ApiError::bare(ErrorCode::InvalidRequest))
        } else {
            Ok(())
        };
    };
    if change.resign && update.leader.flatten().is_none() {
        return Err(ApiError::bare(ErrorCode::IneligibleReplica));
    }
    let stays_leader = update.leader.is_none_or(|leader| leader == Some(broker_id));
    debug_assert!(
        update.isr.iter().flatten().all(|id| image.brokers.is_active(*id)),
        "a leader must not add an inactive broker to the ISR: {update:?}"
    );
    debug_assert!(!change.resign || !stays_leader, "a resignation must elect another leader");
    out.push(MetadataRecord::PartitionChange(update));
    if stays_leader {
        return Ok(());
    }
    // The sender has resigned, or a reassignment has removed it. The change is applied but returns an error, so that the
    // sender refreshes its metadata before it continues.
    Err(ApiError::bare(ErrorCode::NewLeaderElected))
}

/// Checks that the proposal comes from the leader and is based on the current partition state.
fn check(
    partition: &PartitionRegistration,
    broker_id: BrokerId,
    change: &IsrChange,
) -> Result<(), ApiError> {
    let reject = |code| Err(ApiError::bare(code));
    // If the leader has newer epochs, this controller has been replaced.
    if change.leader_epoch > partition.leader_epoch
        || change.partition_epoch > partition.partition_epoch
    {
        return reject(ErrorCode::NotController);
    }
    if change.leader_epoch < partition.leader_epoch {
        return reject(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != Some(broker_id) {
        return reject(ErrorCode::InvalidRequest);
    }
    if change.partition_epoch < partition.partition_epoch {
        return reject(ErrorCode::InvalidUpdateVersion);
    }
    let mut ids: Vec<BrokerId> = change.isr.iter().map(|replica| replica.broker_id).collect();
    ids.sort_unstable();
    let has_duplicates = ids.windows(2).any(|pair| pair[0] == pair[1]);
    let are_replicas = ids.iter().all(|id| partition.has_replica(*id));
    let has_valid_leader = if change.resign {
        !ids.is_empty() && ids.iter().all(|id| *id != broker_id && partition.isr.contains(id))
    } else {
        ids.contains(&broker_id)
    };
    if has_duplicates || !are_replicas || !has_valid_leader {
        return reject(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// Checks that a newly marked replica leaves two other ISR members that have fsynced every committed record.
fn check_slow_replica(
    image: &MetadataImage,
    partition: &PartitionRegistration,
    change: &IsrChange,
) -> Result<(), ApiError> {
    let Some(slow) = change.slow_replica.filter(|id| !partition.is_slow(*id)) else {
        return Ok(());
    };
    let is_valid = image.features.level(BARNABAS_VERSION) >= SLOW_REPLICA_LEVEL
        && partition.slow_replica.is_none()
        && change.isr.len() > 2
        && change.isr.iter().any(|member| member.broker_id == slow);
    if is_valid { Ok(()) } else { Err(ApiError::bare(ErrorCode::InvalidRequest)) }
}

/// Rejects replicas whose broker is fenced, is in controlled shutdown or has restarted since it fetched.
fn check_eligible(image: &MetadataImage, isr: &[InSyncReplica]) -> Result<(), ApiError> {
    let is_eligible = |replica: &InSyncReplica| {
        image
            .brokers
            .get(replica.broker_id)
            .is_some_and(|broker| broker.is_active() && broker.epoch == replica.broker_epoch)
    };
    if isr.iter().all(is_eligible) {
        Ok(())
    } else {
        Err(ApiError::bare(ErrorCode::IneligibleReplica))
    }
}
