//! BrokerHeartbeat: unfences a broker once it has caught up, and moves leadership away from a broker that is shutting
//! down and from a log directory that has failed, is full or hangs. It also records whether the broker is cordoned.

use protocol_codec::{BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::leadership::{self, BrokerEvent};
use super::{Decide, Decision, DecisionContext, Flags, brokers, checked_broker};
use crate::error::ApiError;
use crate::image::brokers::BrokerRegistration;
use crate::image::record::{BrokerRegistrationChange, MetadataRecord};
use crate::image::{MetadataImage, apply};

/// The state that a broker requests with each heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerIntent {
    /// The broker wants to start or continue serving clients.
    Serve,
    /// The broker requests a controlled shutdown: its leaderships are moved first.
    ShutDown,
    /// Moves the leaders like `ShutDown`, but keeps the broker unfenced so that it can redirect its clients.
    HandOver,
}

/// The state of a broker on the controller after a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatState {
    /// Whether the broker has applied the metadata up to its own registration.
    pub caught_up: bool,
    pub fenced: bool,
    /// The response to [`BrokerIntent::ShutDown`]: no partition depends on the broker any longer.
    pub may_shut_down: bool,
}

/// The state of a broker's connections to other brokers, sent with every heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The brokers whose inter-broker listener does not respond to the sender.
    pub unreachable: Vec<BrokerId>,
    /// The sender has an explicit `replica.lag.time.max.ms`, so its followers stay in the ISR for that long.
    pub waits_for_followers: bool,
}

/// Renews a broker's session. The broker is unfenced once it has caught up. If it requests a controlled shutdown,
/// its leaderships are moved first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BrokerHeartbeat {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    /// The index of the last metadata log entry that the broker has applied.
    pub applied: u64,
    pub intent: BrokerIntent,
    /// The log directories that have failed since the broker started.
    pub offline_dirs: Vec<Uuid>,
    /// The log directories that have no free space.
    pub full_dirs: Vec<Uuid>,
    /// The log directories whose disk does not respond.
    pub hung_dirs: Vec<Uuid>,
    /// The slow and hung log directories, each with the milliseconds for which its disk makes no progress.
    pub dir_stalls_ms: Vec<(Uuid, u32)>,
    /// Whether all online log directories are cordoned (KIP-1066).
    pub is_cordoned: bool,
    pub links: LinkReport,
}

impl Decide for BrokerHeartbeat {
    type Outcome = Result<HeartbeatState, ApiError>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        decide(image, self, context, out)
    }
}

fn decide(
    image: &MetadataImage,
    heartbeat: &BrokerHeartbeat,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<HeartbeatState, ApiError> {
    let BrokerHeartbeat { broker_id, broker_epoch, .. } = *heartbeat;
    let broker = checked_broker(image, broker_id, broker_epoch)?;
    // A broker epoch is the log position of its registration.
    let caught_up = i64::try_from(heartbeat.applied).unwrap_or(i64::MAX) >= broker_epoch;
    let state = HeartbeatState { caught_up, fenced: broker.fenced, may_shut_down: false };
    // A broker that has not caught up may not have applied its dynamic configs yet.
    let is_cordoned = heartbeat.is_cordoned;
    if caught_up && is_cordoned != image.brokers.is_cordoned(broker_id) {
        let record = MetadataRecord::CordonBroker { broker_id, is_cordoned };
        let image = apply(image, image.last_applied, std::slice::from_ref(&record))
            .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))?;
        out.push(record);
        // Unfencing can assign replicas, so it must see the change.
        return decide(&image, heartbeat, context, out);
    }
    match heartbeat.intent {
        BrokerIntent::ShutDown | BrokerIntent::HandOver => {
            Ok(shut_down(image, broker, heartbeat.intent, state, context, out))
        }
        // A shutdown is final within a broker epoch, so this heartbeat was delayed.
        BrokerIntent::Serve if broker.in_controlled_shutdown => Ok(state),
        // A fenced broker is unfenced on its next heartbeat, after the failed directories are removed.
        BrokerIntent::Serve if handle_failed_dirs(image, broker, heartbeat, context, out) => {
            Ok(state)
        }
        BrokerIntent::Serve if broker.fenced && caught_up => {
            brokers::unfence(image, broker_id, broker_epoch, context, out)?;
            Ok(HeartbeatState { fenced: false, ..state })
        }
        BrokerIntent::Serve => {
            let full = heartbeat.full_dirs.iter().map(|id| BrokerEvent::DirFull(broker_id, *id));
            let hung = heartbeat.hung_dirs.iter().map(|id| BrokerEvent::DirHung(broker_id, *id));
            for event in full.chain(hung) {
                leadership::apply_event(image, context, event, out);
            }
            Ok(state)
        }
    }
}

/// Moves the broker's leaders. A `ShutDown` heartbeat from a broker without leaders fences it at once, so that the
/// other brokers do not wait for its session to expire.
///
/// If there is no other unfenced broker, nothing is written and the partitions stay as they are until it returns.
fn shut_down(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    intent: BrokerIntent,
    state: HeartbeatState,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> HeartbeatState {
    let is_only_broker = image.brokers.unfenced().all(|other| other.id == broker.id);
    if broker.fenced || is_only_broker {
        return HeartbeatState { may_shut_down: true, ..state };
    }
    if intent == BrokerIntent::HandOver && broker.in_controlled_shutdown {
        return state;
    }
    let fences = intent == BrokerIntent::ShutDown && !leadership::leads_any(image, broker.id);
    leadership::apply_event(image, context, BrokerEvent::Deactivated(broker.id), out);
    out.push(MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
        fenced: fences.then_some(true),
        in_controlled_shutdown: Some(true),
        ..BrokerRegistrationChange::new(broker.id, broker.epoch)
    }));
    HeartbeatState { fenced: fences, may_shut_down: fences, ..state }
}

/// Moves leaderships out of newly failed directories and removes their replicas from the ISR. Returns whether there
/// were any such directories.
fn handle_failed_dirs(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    heartbeat: &BrokerHeartbeat,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> bool {
    let (lost, online): (Vec<Uuid>, Vec<Uuid>) =
        broker.log_dirs.iter().partition(|dir| heartbeat.offline_dirs.contains(dir));
    if lost.is_empty() {
        return false;
    }
    for directory in lost {
        let event = BrokerEvent::DirFailed(broker.id, directory);
        leadership::apply_event(image, context, event, out);
    }
    out.push(MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
        log_dirs: Some(online),
        ..BrokerRegistrationChange::new(broker.id, broker.epoch)
    }));
    true
}
