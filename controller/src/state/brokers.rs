//! Broker registration, fencing, unfencing and unregistration, and AssignReplicasToDirs.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::leadership::{self, BrokerEvent};
use super::partition_update::PartitionUpdate;
use super::{Decide, Decision, DecisionContext, Flags, Proposal, checked_broker, internal_topics};
use crate::error::ApiError;
use crate::image::brokers::{BrokerEndpoint, BrokerFeature, BrokerRegistration, BrokerSettings};
use crate::image::configs::{ConfigResource, ConfigsImage};
use crate::image::record::{BrokerRegistrationChange, MetadataRecord, PartitionChange};
use crate::image::topics::{LOST_DIRECTORY, PartitionRegistration, UNASSIGNED_DIRECTORY};
use crate::image::{MetadataImage, apply};

const MIN_ISR: &str = "min.insync.replicas";

/// The log directory in which a broker keeps one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDirectory {
    pub topic_id: Uuid,
    pub partition_id: i32,
    pub directory: Uuid,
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
    pub settings: BrokerSettings,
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
            settings: BrokerSettings::default(),
            rack: None,
            log_dirs: Vec::new(),
            previous_broker_epoch: None,
            replaces_epoch: None,
        }
    }
}

impl Decide for RegisterBroker {
    type Outcome = Result<i64, ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Registers a broker as fenced and returns its new epoch. Its leaderships move to other replicas where possible.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        check_registration(image, self)?;
        context.check(image, Proposal::Registration(self))?;
        if let Some(current) = image.brokers.get(self.broker_id)
            && let Some(replaces) = self.replaces_epoch.filter(|epoch| *epoch != current.epoch)
        {
            // A retry or duplicate of the request that created the current registration changes nothing.
            if self.incarnation_id == current.incarnation_id {
                return Ok(current.epoch);
            }
            return Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!("Expected to replace broker epoch {replaces}, but it is {}", current.epoch),
            ));
        }
        let is_clean = if let Some(earlier) = image.brokers.get(self.broker_id) {
            check_is_same_node(earlier, self)?;
            // The same process has lost no data. It is retrying a registration whose response was lost.
            let is_repeated = self.incarnation_id == earlier.incarnation_id;
            // A directory that failed after the earlier registration may have dropped writes.
            let has_no_failed_dir = self.log_dirs.iter().all(|dir| earlier.log_dirs.contains(dir));
            is_repeated || has_no_failed_dir && self.previous_broker_epoch == Some(earlier.epoch)
        } else {
            // An unregistered broker may still be in an ELR, and it is unknown whether its shutdown was clean.
            false
        };
        let event = if is_clean { BrokerEvent::CleanRestart } else { BrokerEvent::UncleanRestart };
        leadership::apply_event(image, context, event(self.broker_id), out);
        // As in Kafka, the epoch is the log position of the registration, so it always increases.
        let epoch = i64::try_from(image.last_applied.index + 1).unwrap_or(i64::MAX);
        out.push(MetadataRecord::RegisterBroker(BrokerRegistration {
            id: self.broker_id,
            epoch,
            incarnation_id: self.incarnation_id,
            endpoints: self.endpoints.clone(),
            features: self.features.clone(),
            rack: self.rack.clone(),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: self.log_dirs.clone(),
            settings: self.settings.clone(),
        }));
        out.extend(inherited_min_isr(image, self, context));
        Ok(epoch)
    }
}

/// Returns the record that makes this controller's static `min.insync.replicas` the cluster-wide default, if the broker
/// would otherwise use the default. Kafka always copies the value, which makes later changes of the static configs ineffective.
fn inherited_min_isr(
    image: &MetadataImage,
    request: &RegisterBroker,
    context: &DecisionContext<'_>,
) -> Option<MetadataRecord> {
    let resource = ConfigResource::default_broker();
    if !request.settings.inherits_min_isr || image.configs.value(&resource, MIN_ISR).is_some() {
        return None;
    }
    let min_isr = context.rules.election(&ConfigsImage::default(), "").min_insync_replicas;
    // A stored 1 would outlive the file, and keep the safer default from ever applying.
    min_isr.filter(|min_isr| *min_isr > 1).map(|min_isr| MetadataRecord::Config {
        resource,
        name: MIN_ISR.into(),
        value: Some(min_isr.to_string().into()),
    })
}

fn check_registration(image: &MetadataImage, request: &RegisterBroker) -> Result<(), ApiError> {
    if let Some(given) = &request.cluster_id
        && let Some(own) = &image.cluster_id
        && given != own
    {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            format!("Expected cluster ID {own}, but got cluster ID {given}"),
        ));
    }
    if request.broker_id.0 < 0 {
        let message = format!("Invalid broker id {}", request.broker_id);
        return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    }
    let mut dirs = request.log_dirs.clone();
    dirs.sort_unstable();
    if dirs.windows(2).any(|pair| pair[0] == pair[1]) || dirs.contains(&Uuid::ZERO) {
        return Err(ApiError::new(
            ErrorCode::InvalidRegistration,
            "The log directories of a broker must have distinct, non-zero IDs.",
        ));
    }
    Ok(())
}

/// Identifies a node by its log directories, which only one process can hold. A registration that shares a directory
/// with the previous one is accepted even during its session. A different node with the same ID is rejected until the
/// registered broker is fenced.
fn check_is_same_node(
    earlier: &BrokerRegistration,
    request: &RegisterBroker,
) -> Result<(), ApiError> {
    let shares_directory = request.log_dirs.iter().any(|dir| earlier.log_dirs.contains(dir));
    let has_no_dir_ids = request.log_dirs.is_empty() || earlier.log_dirs.is_empty();
    if earlier.fenced || shares_directory || has_no_dir_ids {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::DuplicateBrokerRegistration,
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once the heartbeat manager expires the broker's session.",
    ))
}

/// Removes the registration of a broker, unless it has the only replica of a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnregisterBroker {
    pub broker_id: BrokerId,
}

impl Decide for UnregisterBroker {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { broker_id } = *self;
        let Some(broker) = image.brokers.get(broker_id) else {
            return Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("Broker ID {broker_id} is not currently registered"),
            ));
        };
        let sole_replicas = sole_replica_partitions(image, broker_id);
        if !sole_replicas.is_empty() {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!(
                    "Broker {broker_id} has the only replica of {}. Reassign these partitions to \
                     other brokers or delete their topics first.",
                    sole_replicas.join(", ")
                ),
            ));
        }
        leadership::apply_event(image, context, BrokerEvent::Deactivated(broker_id), out);
        out.push(MetadataRecord::UnregisterBroker { broker_id, broker_epoch: broker.epoch });
        Ok(())
    }
}

/// Returns the names of up to five partitions whose only replica is on this broker.
fn sole_replica_partitions(image: &MetadataImage, broker_id: BrokerId) -> Vec<String> {
    const NAMED_MAX: usize = 5;
    leadership::partitions(image)
        .filter(|(_, _, partition)| partition.replicas == [broker_id])
        .map(|(topic, partition_id, _)| format!("{}-{partition_id}", topic.name))
        .take(NAMED_MAX)
        .collect()
}

/// Fences a broker and moves its leaderships to other in-sync replicas.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceBroker {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

impl Decide for FenceBroker {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { broker_id, broker_epoch } = *self;
        if checked_broker(image, broker_id, broker_epoch)?.fenced {
            return Ok(());
        }
        leadership::apply_event(image, context, BrokerEvent::Deactivated(broker_id), out);
        out.push(fenced_record(broker_id, broker_epoch, true));
        Ok(())
    }
}

/// Unfences a broker and elects it for the partitions that only it can lead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnfenceBroker {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

impl Decide for UnfenceBroker {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        unfence(image, self.broker_id, self.broker_epoch, context, out)
    }
}

pub(super) fn unfence(
    image: &MetadataImage,
    broker_id: BrokerId,
    broker_epoch: i64,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    if !checked_broker(image, broker_id, broker_epoch)?.fenced {
        return Ok(());
    }
    let first = out.len();
    leadership::apply_event(image, context, BrokerEvent::Unfenced(broker_id), out);
    // Only a partition with a leader can gain replicas, and this broker may have just become that leader.
    let unfenced = fenced_record(broker_id, broker_epoch, false);
    let elected = apply(image, image.last_applied, &out[first..])
        .and_then(|it| apply(&it, image.last_applied, slice::from_ref(&unfenced)))
        .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))?;
    internal_topics::add_missing_replicas(&elected, context, out);
    out.push(unfenced);
    Ok(())
}

/// Records the log directories that hold a broker's replicas (KIP-858).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AssignReplicasToDirs {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub replicas: Vec<ReplicaDirectory>,
}

impl Decide for AssignReplicasToDirs {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    /// Records the log directories of a broker's replicas (KIP-858).
    ///
    /// Replicas of deleted topics are ignored. A replica that its broker cannot find is assigned to [`LOST_DIRECTORY`]. A
    /// replica whose previous directory is offline was recreated empty, so it leaves the ELR. The assignment may be
    /// reported late, so data that the broker later finds in the new directory proves nothing.
    ///
    /// The directory may have failed before its assignment arrives. The assignment is still recorded, because the log is
    /// there, and the replica loses its leadership and leaves the ISR like the other replicas in that directory.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { broker_id, broker_epoch, ref replicas } = *self;
        let broker = checked_broker(image, broker_id, broker_epoch)?;
        // A replica that has moved twice is in its last directory.
        let latest: BTreeMap<(Uuid, i32), Uuid> = replicas
            .iter()
            .map(|replica| ((replica.topic_id, replica.partition_id), replica.directory))
            .collect();
        for ((topic_id, partition_id), directory) in &latest {
            let is_offline = *directory != LOST_DIRECTORY && !broker.log_dirs.contains(directory);
            let is_foreign =
                || image.brokers.iter().any(|other| other.log_dirs.contains(directory));
            if is_offline && (*directory == UNASSIGNED_DIRECTORY || is_foreign()) {
                return Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    format!("Broker {broker_id} has no online log directory with id {directory}"),
                ));
            }
            let Some(topic) = image.topics.by_id(topic_id) else { continue };
            let Some(partition) = topic.partition(*partition_id) else { continue };
            let Some(current) = partition.directory(broker_id).filter(|id| id != directory) else {
                continue;
            };
            let directories: Vec<Uuid> = partition
                .replicas
                .iter()
                .map(|id| {
                    let current = partition.directory(*id).unwrap_or(UNASSIGNED_DIRECTORY);
                    if *id == broker_id { *directory } else { current }
                })
                .collect();
            let mut moved =
                PartitionRegistration { directories, ..PartitionRegistration::clone(partition) };
            if current != UNASSIGNED_DIRECTORY && !broker.log_dirs.contains(&current) {
                moved.eligible_leader_replicas.retain(|id| *id != broker_id);
                moved.last_known_elr.retain(|id| *id != broker_id);
            }
            let change = if partition.leader == Some(broker_id) && !is_offline {
                PartitionChange::default()
            } else {
                let is_online = |id| !is_offline || id != broker_id;
                let may_lead = |id| is_online(id) && leadership::may_lead(image, &moved, id, None);
                let config = context.rules.election(&image.configs, &topic.name);
                let mut update = PartitionUpdate::new(&moved, config, &image.brokers, &may_lead);
                update.isr.retain(|id| is_online(*id));
                let Ok(change) = update.build(*topic_id, *partition_id) else { continue };
                change.unwrap_or_default()
            };
            let left_elr = moved.eligible_leader_replicas != partition.eligible_leader_replicas;
            let eligible = left_elr.then_some(moved.eligible_leader_replicas);
            let last_known =
                Some(moved.last_known_elr).filter(|ids| *ids != partition.last_known_elr);
            out.push(MetadataRecord::PartitionChange(PartitionChange {
                topic_id: *topic_id,
                partition_id: *partition_id,
                directories: change.directories.or(Some(moved.directories)),
                eligible_leader_replicas: change.eligible_leader_replicas.or(eligible),
                last_known_elr: change.last_known_elr.or(last_known),
                ..change
            }));
        }
        Ok(())
    }
}

fn fenced_record(broker_id: BrokerId, broker_epoch: i64, fenced: bool) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
        fenced: Some(fenced),
        ..BrokerRegistrationChange::new(broker_id, broker_epoch)
    })
}
