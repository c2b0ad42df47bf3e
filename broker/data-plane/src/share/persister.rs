//! The client of the share coordinators, which may be local or on another broker.
//!
//! Transient errors (the coordinator is moving, loading or unreachable) are retried for up to [`RETRY_TIMEOUT`]. The
//! state topic is created if it is missing.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_coordinator::share::coordinator::event::{StateRequest, StateSummary};
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::{PersistedState, batches_of};
use broker_replication::inter_broker::{TopicPartitionKey, send_to_leader};
use controller::ApiError;
use node_common::backoff::Backoff;
use node_common::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use protocol_codec::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};
use tokio::time::Instant;

use crate::share::context::ShareContext;

/// How long a request is retried while its coordinator is unavailable.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The backoff while the coordinator is unavailable.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(5, 500);

/// The version of WriteShareGroupState and ReadShareGroupStateSummary between brokers.
const VERSION: i16 = 1;

/// A successful response of a share coordinator.
enum PersisterResponse {
    Done,
    State(i32, PersistedState),
    Summary(StateSummary),
}

/// Returns a share partition's state epoch and state, and fences earlier leaders.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn read(
    context: &ShareContext,
    key: &ShareKey,
    leader_epoch: i32,
) -> Result<(i32, PersistedState), ApiError> {
    match send(context, key, &StateRequest::Read { leader_epoch }).await? {
        PersisterResponse::State(epoch, state) => Ok((epoch, state)),
        PersisterResponse::Done | PersisterResponse::Summary(_) => {
            Err(ErrorCode::UnknownServerError.into())
        }
    }
}

/// Sends an initialize, write or delete request.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn change(
    context: &ShareContext,
    key: &ShareKey,
    operation: &StateRequest,
) -> Result<(), ApiError> {
    send(context, key, operation).await.map(|_done| ())
}

/// Resets a share partition to `start_offset`.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn reset(
    context: &ShareContext,
    key: &ShareKey,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), ApiError> {
    let request = |state_epoch| StateRequest::Initialize { state_epoch, start_offset };
    initialize(context, key, state_epoch, request).await
}

/// Like [`reset`], for a start offset that was copied from another cluster.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn copy(
    context: &ShareContext,
    key: &ShareKey,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), ApiError> {
    let request = |state_epoch| StateRequest::Copy { state_epoch, start_offset };
    initialize(context, key, state_epoch, request).await
}

/// Sends the request that `request` returns for a state epoch.
async fn initialize(
    context: &ShareContext,
    key: &ShareKey,
    state_epoch: i32,
    request: impl Fn(i32) -> StateRequest,
) -> Result<(), ApiError> {
    match change(context, key, &request(state_epoch)).await {
        Err(error) if is_fenced_after_loss(context, &error) => {
            let state_epoch = summarize(context, key).await?.state_epoch;
            change(context, key, &request(state_epoch)).await
        }
        result => result,
    }
}

/// Returns whether an initialization may have failed because the group has lost records, and with them its epoch.
pub fn is_fenced_after_loss(context: &ShareContext, error: &ApiError) -> bool {
    let image = context.node.image();
    error.code == ErrorCode::FencedStateEpoch
        && image.topics.by_name(OFFSETS_TOPIC).is_some_and(|topic| topic.possible_losses() > 0)
}

/// Returns a share partition's summary.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn summarize(context: &ShareContext, key: &ShareKey) -> Result<StateSummary, ApiError> {
    match send(context, key, &StateRequest::Summarize).await? {
        PersisterResponse::Summary(summary) => Ok(summary),
        PersisterResponse::Done | PersisterResponse::State(..) => {
            Err(ErrorCode::UnknownServerError.into())
        }
    }
}

async fn send(
    context: &ShareContext,
    key: &ShareKey,
    operation: &StateRequest,
) -> Result<PersisterResponse, ApiError> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let mut backoff = RETRY_BACKOFF;
    let stamp = Some(Stamp {
        metadata_index: i64::try_from(context.node.image().last_applied.index).unwrap_or(i64::MAX),
        sequence: context.node.next_sequence.fetch_add(1, Ordering::Relaxed),
    });
    loop {
        match send_once(context, key, operation, stamp).await {
            Err(error)
                if is_transient(error.code) && writer_lost_leadership(context, key, operation) =>
            {
                return Err(ErrorCode::FencedLeaderEpoch.into());
            }
            Err(error) if is_retriable(context, key, error.code) && backoff.ends_by(deadline) => {}
            result => return result,
        }
        backoff.wait().await;
    }
}

/// Returns whether this is a write for a partition that this broker has suspended or no longer leads. Such a write is
/// not retried, because the consumer that waits for it cannot move to the new leader until it has a response.
fn writer_lost_leadership(
    context: &ShareContext,
    key: &ShareKey,
    operation: &StateRequest,
) -> bool {
    let StateRequest::Write { .. } = operation else { return false };
    let topics = context.replicas.topics();
    let partition = topics.by_id(&key.topic_id).and_then(|topic| topic.partition(key.partition));
    partition.is_none_or(|partition| !partition.is_leader() || partition.is_suspended())
}

/// Like [`is_transient`], but also covers a new partition that the coordinator's metadata may still lack.
fn is_retriable(context: &ShareContext, key: &ShareKey, code: ErrorCode) -> bool {
    let is_known = || {
        context
            .node
            .image()
            .topics
            .by_id(&key.topic_id)
            .is_some_and(|topic| topic.partition(key.partition).is_some())
    };
    is_transient(code) || code == ErrorCode::UnknownTopicOrPartition && is_known()
}

/// Returns whether the error means that a coordinator or leader is temporarily unavailable.
pub(crate) fn is_transient(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NetworkException
    )
}

async fn send_once(
    context: &ShareContext,
    key: &ShareKey,
    operation: &StateRequest,
    stamp: Option<Stamp>,
) -> Result<PersisterResponse, ApiError> {
    let coordinator = context.shares.coordinator();
    let index = coordinator.partition_for(&key.coordinator_id());
    let image = context.node.image();
    let Some(topic) = image.topics.by_name(SHARE_STATE_TOPIC) else {
        context.auto_topics.create([SHARE_STATE_TOPIC], None);
        return Err(ErrorCode::CoordinatorNotAvailable.into());
    };
    let leader = topic.partition(index).and_then(|partition| partition.leader);
    match leader {
        None => Err(ErrorCode::CoordinatorNotAvailable.into()),
        Some(leader) if leader == context.node.node_id => match operation {
            StateRequest::Read { leader_epoch } => {
                let (epoch, state) = coordinator.read(key, *leader_epoch, stamp).await?;
                Ok(PersisterResponse::State(epoch, state))
            }
            StateRequest::Summarize => {
                coordinator.summarize(key).await.map(PersisterResponse::Summary)
            }
            change => coordinator
                .change(key, change.clone(), stamp)
                .await
                .map(|()| PersisterResponse::Done),
        },
        Some(leader) => {
            let targets = [(SHARE_STATE_TOPIC.into(), index)];
            send_remote(context, leader, &targets, key, operation, stamp).await
        }
    }
}

/// Sends the request to another broker. All five APIs wrap a single partition in the same structure.
async fn send_remote(
    context: &ShareContext,
    leader: BrokerId,
    targets: &[TopicPartitionKey],
    key: &ShareKey,
    operation: &StateRequest,
    stamp: Option<Stamp>,
) -> Result<PersisterResponse, ApiError> {
    let ShareKey { group, topic_id, partition } = key;
    let group_id = group.clone();
    let topic_id = *topic_id;
    let partition = *partition;
    let (barnabas_metadata_index, barnabas_sequence) = Stamp::encode(stamp);
    macro_rules! exchange {
        (stamped $api:ident $version:expr, $topic:ident, $data:expr $(, $field:ident)*) => {
            exchange!($api $version, $topic, $data, barnabas_metadata_index, barnabas_sequence $(, $field)*)
        };
        ($api:ident $version:expr, $topic:ident, $data:expr $(, $field:ident)*) => {{
            let topics = vec![$api::$topic { topic_id, partitions: vec![$data] }];
            let request = $api::Request { group_id, topics $(, $field)* };
            let response = send_to_leader(&context.node, leader, targets, $version, &request).await?;
            let mut partitions = response.results.into_iter().flat_map(|topic| topic.partitions);
            let result = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
            check_remote_error(result.error_code, result.error_message.as_ref())?;
            result
        }};
    }
    match operation {
        StateRequest::Initialize { state_epoch, start_offset }
        | StateRequest::Copy { state_epoch, start_offset } => {
            let barnabas_copied = matches!(operation, StateRequest::Copy { .. });
            let state_epoch = *state_epoch;
            let start_offset = *start_offset;
            let data = initialize::PartitionData { partition, state_epoch, start_offset };
            exchange!(stamped initialize 0, InitializeStateData, data, barnabas_copied);
        }
        StateRequest::Delete => {
            exchange!(stamped delete 0, DeleteStateData, delete::PartitionData { partition });
        }
        StateRequest::Write { state_epoch, leader_epoch, state } => {
            let data = write::PartitionData {
                partition,
                state_epoch: *state_epoch,
                leader_epoch: *leader_epoch,
                start_offset: state.start_offset,
                delivery_complete_count: state.complete_count,
                state_batches: batches_of!(write::StateBatch, state.batches),
            };
            exchange!(stamped write VERSION, WriteStateData, data);
        }
        StateRequest::Read { leader_epoch } => {
            let data = read::PartitionData { partition, leader_epoch: *leader_epoch };
            let result = exchange!(stamped read 0, ReadStateData, data);
            let batches = batches_of!(result.state_batches);
            let state =
                PersistedState { start_offset: result.start_offset, complete_count: -1, batches };
            return Ok(PersisterResponse::State(result.state_epoch, state));
        }
        StateRequest::Summarize => {
            let data = summary::PartitionData { partition, leader_epoch: -1 };
            let barnabas_with_written_epoch = true;
            let result =
                exchange!(summary VERSION, ReadStateSummaryData, data, barnabas_with_written_epoch);
            return Ok(PersisterResponse::Summary(StateSummary {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                written_epoch: result.barnabas_written_epoch,
                start_offset: result.start_offset,
                complete_count: result.delivery_complete_count,
                last_copy: result.barnabas_last_copy,
            }));
        }
    }
    Ok(PersisterResponse::Done)
}

/// Converts a remote error code to a result. The remote message is only logged.
fn check_remote_error(code: i16, detail: Option<&StrBytes>) -> Result<(), ApiError> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => {
            tracing::debug!(
                error = error.name(),
                ?detail,
                "A share coordinator rejected a request"
            );
            Err(error.into())
        }
    }
}
