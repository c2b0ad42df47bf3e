//! Sends the requests of former leaders, followers and transaction coordinators. Each is valid except for one epoch,
//! which is behind the committed state, so it must be rejected no matter when it arrives.

use controller::MetadataImage;
use controller::command::{AlterPartition, AnyCommand, AnyOutcome, InSyncReplica, IsrChange};
use controller::forward::ForwardResponse;
use protocol_codec::messages::quorum_command;
use protocol_codec::messages::write_txn_markers::{
    self, WritableTxnMarker, WritableTxnMarkerTopic,
};
use protocol_codec::records::Batch;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch};

use super::Observer;
use super::leaders::Leader;
use crate::run::client::Client;
use crate::run::metadata_log::{partitions, registration};
use crate::run::plan::Feature;
use crate::run::random::{one_in, sample};
use crate::run::report::{count, fail};
use crate::run::topics::Topic;
use crate::run::world::Phase;

/// Precedes the epoch of every registration.
const STALE_BROKER_EPOCH: i64 = 0;

pub(super) async fn alter_partitions(observer: &Observer) {
    let world = observer.world;
    let mut client = Client::for_controllers(1_500);
    while world.is_before(Phase::Recovery) {
        let image = observer.image();
        if let Some(command) = stale_isr_change(&image) {
            let encoded = serde_json::to_vec(&AnyCommand::from(command.clone()));
            let request = quorum_command::Request {
                cluster_id: image.cluster_id.as_deref().unwrap_or_default().into(),
                from_node: command.broker_id.0,
                command: encoded.expect("the command is valid").into(),
            };
            for controller in world.plan.controllers.clone() {
                if let Ok(response) = client.call(controller, 0, &request).await
                    && response.error_code == 0
                    && is_accepted(&image, &response.outcome)
                {
                    fail(format!("controller {controller} accepts the stale {command:?}"));
                }
            }
        }
        world.think(6_000).await;
    }
}

fn stale_isr_change(image: &MetadataImage) -> Option<AlterPartition> {
    let id = sample(partitions(image, Topic::Plain), 1).pop()?;
    let state = registration(image, id)?;
    let member = |broker_id: BrokerId| {
        Some(InSyncReplica { broker_id, broker_epoch: image.brokers.get(broker_id)?.epoch })
    };
    let mut sender = member(state.leader?)?;
    let active = state.replicas.iter().copied().filter(|id| image.brokers.is_active(*id));
    let mut change = IsrChange {
        topic_id: id.topic_id,
        partition_id: id.index,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        isr: if one_in(2) { vec![sender] } else { active.filter_map(member).collect() },
        incomplete: state.incomplete_replicas.clone(),
        ..IsrChange::default()
    };
    // A broker cannot end a controlled shutdown without a new epoch (KIP-841).
    let is_stopping =
        |id: &BrokerId| image.brokers.get(*id).is_some_and(|it| it.in_controlled_shutdown);
    match (fastrand::u8(..5), state.replicas.iter().copied().find(is_stopping)) {
        (0, _) => sender.broker_epoch = STALE_BROKER_EPOCH,
        (1, _) => change.isr.last_mut()?.broker_epoch = STALE_BROKER_EPOCH,
        (2, _) => change.leader_epoch = LeaderEpoch::from_wire(state.leader_epoch.0 - 1)?,
        (3, Some(stopping)) => change.isr.push(member(stopping)?),
        _ => change.partition_epoch -= 1,
    }
    let InSyncReplica { broker_id, broker_epoch } = sender;
    Some(AlterPartition { broker_id, broker_epoch, partitions: vec![change] })
}

/// Returns whether a controller that knows `image` has accepted an ISR change.
fn is_accepted(image: &MetadataImage, response: &[u8]) -> bool {
    let response: ForwardResponse = serde_json::from_slice(response).expect("it is valid");
    let Ok(AnyOutcome::AlterPartition(outcome)) = response.result else { return false };
    count("stale ISR changes");
    let error = outcome.and_then(|mut results| results.remove(0).result).err();
    response.applied >= image.last_applied.index
        && error.is_none_or(|error| error.code == ErrorCode::NewLeaderElected)
}

/// Fetches as an earlier process of a follower, which may have had records that the current one lacks (KIP-903).
pub(super) async fn fetch_as_follower(leader: &mut Leader<'_>) -> Result<(), String> {
    let image = leader.observer.image();
    let state = registration(&image, leader.id).expect("the topic is never deleted");
    let Some(follower) = state.replicas.iter().find(|id| id.0 != leader.broker) else {
        return Ok(());
    };
    let mut request = leader.fetch_request(0);
    request.replica_state.replica_id = follower.0;
    request.replica_state.replica_epoch = STALE_BROKER_EPOCH;
    count("stale follower fetches");
    leader.fetch(&request).await?;
    leader.fail(&format!("serves an earlier process of broker {follower}"))
}

/// Repeats the last marker of the committed `batches`, or sends it with an earlier producer or coordinator epoch.
pub(super) async fn write_marker(leader: &mut Leader<'_>, batches: &[Batch]) -> Result<(), String> {
    let last = batches.iter().rfind(|batch| batch.header().attributes.is_control());
    // A marker has the timestamp of its broker, so a wrong clock can make its producer expire.
    let Some(batch) = last.filter(|_| !leader.observer.world.plan.has(Feature::ClockJump)) else {
        return Ok(());
    };
    let written = EndTransactionMarker::from_batch(&batch.view()).expect("a marker");
    let name = leader.id.topic.name().into();
    let mut marker = WritableTxnMarker {
        producer_id: batch.header().producer_id,
        producer_epoch: batch.header().producer_epoch,
        transaction_result: written.committed,
        topics: vec![WritableTxnMarkerTopic { name, partition_indexes: vec![leader.id.index] }],
        coordinator_epoch: written.coordinator_epoch,
        transaction_version: 1,
        barnabas_fences: Vec::new(),
    };
    let is_of_producer = |it: &&Batch| it.header().producer_id == marker.producer_id;
    let is_open =
        batches.iter().rfind(is_of_producer).is_some_and(|it| !it.header().attributes.is_control());
    match fastrand::u8(..6) {
        0 => marker.producer_epoch -= 1,
        1 => marker.coordinator_epoch -= 1,
        // The leader may accept this one, but it must not end a later transaction (KIP-890).
        _ if is_open => marker.transaction_version = 2,
        _ => return Ok(()),
    }
    let request = write_txn_markers::Request { markers: vec![marker] };
    let response = leader.client.call(leader.broker, 2, &request).await?;
    count("stale markers");
    let is_written = response.markers[0].topics[0].partitions[0].error_code == 0;
    if is_written && request.markers[0].transaction_version == 1 {
        leader.fail(&format!("accepts {request:?} after {:?}", batch.header()));
    }
    Ok(())
}
