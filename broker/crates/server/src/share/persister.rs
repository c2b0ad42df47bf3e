//! The client of the share coordinators, which may be local or on another broker.
//!
//! Transient errors (the coordinator is moving, loading or unreachable) are retried for up to [`RETRY_TIMEOUT`]. The
//! state topic is created if it is missing.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use broker_common::internal_topics::SHARE_STATE_TOPIC;
use broker_coordinator::share::coordinator::event::{Question, Refusal, Summary};
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::{KeptState, batches_of};
use protocol_codec::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use protocol_codec::{ErrorCode, StrBytes};
use tokio::time::{Instant, sleep};

use crate::links::{Place, ask_leader};
use crate::share::context::ShareContext;

/// How long a request is retried while its coordinator is unavailable.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The initial backoff before a retry.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The backoff doubles up to this limit.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The version of WriteShareGroupState and ReadShareGroupStateSummary between brokers.
const VERSION: i16 = 1;

/// The next [`Stamp::sequence`] of this process.
static NEXT_SEQUENCE: AtomicI64 = AtomicI64::new(0);

/// A successful response of a share coordinator.
enum Said {
    Done,
    State(i32, KeptState),
    Summary(Summary),
}

/// Returns a share partition's state epoch and state, and fences earlier leaders.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn read(
    context: &ShareContext,
    key: &ShareKey,
    leader_epoch: i32,
) -> Result<(i32, KeptState), Refusal> {
    match ask(context, key, &Question::Read { leader_epoch }).await? {
        Said::State(epoch, state) => Ok((epoch, state)),
        Said::Done | Said::Summary(_) => Err(ErrorCode::UnknownServerError.into()),
    }
}

/// Sends an initialize, write or delete request.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn change(
    context: &ShareContext,
    key: &ShareKey,
    question: &Question,
) -> Result<(), Refusal> {
    ask(context, key, question).await.map(|_done| ())
}

/// Returns a share partition's summary.
///
/// # Errors
/// The coordinator rejects the request or stays unavailable.
pub async fn summarize(context: &ShareContext, key: &ShareKey) -> Result<Summary, Refusal> {
    match ask(context, key, &Question::Summarize).await? {
        Said::Summary(summary) => Ok(summary),
        Said::Done | Said::State(..) => Err(ErrorCode::UnknownServerError.into()),
    }
}

async fn ask(context: &ShareContext, key: &ShareKey, question: &Question) -> Result<Said, Refusal> {
    let deadline = Instant::now() + PATIENCE;
    let mut pause = PAUSE_MIN;
    let stamp = Some(Stamp {
        metadata_index: i64::try_from(context.node.image().last_applied.index).unwrap_or(i64::MAX),
        sequence: NEXT_SEQUENCE.fetch_add(1, Ordering::Relaxed),
    });
    loop {
        match ask_once(context, key, question, stamp).await {
            Err(refusal) if passes(refusal.error) && is_writer_deposed(context, key, question) => {
                return Err(ErrorCode::FencedLeaderEpoch.into());
            }
            Err(refusal)
                if passes_for(context, key, refusal) && Instant::now() + pause < deadline => {}
            answer => return answer,
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Returns whether this is a write for a partition that this broker has suspended or no longer leads. Such a write is
/// not retried, because the consumer that waits for it cannot move to the new leader until it has a response.
fn is_writer_deposed(context: &ShareContext, key: &ShareKey, question: &Question) -> bool {
    let Question::Write { .. } = question else { return false };
    let topics = context.replicas.topics();
    let partition = topics.by_id(&key.topic_id).and_then(|topic| topic.partition(key.partition));
    partition.is_none_or(|partition| !partition.is_leader() || partition.is_suspended())
}

/// Like [`is_transient`], but also covers a new partition that the coordinator's metadata may still lack.
fn passes_for(context: &ShareContext, key: &ShareKey, refusal: Refusal) -> bool {
    let is_known = || {
        context
            .node
            .image()
            .topics
            .by_id(&key.topic_id)
            .is_some_and(|topic| topic.partition(key.partition).is_some())
    };
    passes(refusal.error) || refusal.error == ErrorCode::UnknownTopicOrPartition && is_known()
}

/// Returns whether the error means that a coordinator or leader is temporarily unavailable.
pub fn passes(error: ErrorCode) -> bool {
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

async fn ask_once(
    context: &ShareContext,
    key: &ShareKey,
    question: &Question,
    stamp: Option<Stamp>,
) -> Result<Said, Refusal> {
    let coordinator = context.shares.coordinator();
    let index = coordinator.partition_for(&key.coordinator_id());
    let image = context.node.image();
    let Some(topic) = image.topics.by_name(SHARE_STATE_TOPIC) else {
        context.auto_topics.create([SHARE_STATE_TOPIC], None);
        return Err(ErrorCode::CoordinatorNotAvailable.into());
    };
    let leader = topic.partition(index).map(|partition| partition.leader);
    match leader.filter(|leader| *leader >= 0) {
        None => Err(ErrorCode::CoordinatorNotAvailable.into()),
        Some(leader) if leader == context.node.node_id => match question {
            Question::Read { leader_epoch } => {
                let (epoch, state) = coordinator.read(key, *leader_epoch, stamp).await?;
                Ok(Said::State(epoch, state))
            }
            Question::Summarize => coordinator.summarize(key).await.map(Said::Summary),
            change => coordinator.change(key, change.clone(), stamp).await.map(|()| Said::Done),
        },
        Some(leader) => {
            let places = [(SHARE_STATE_TOPIC.into(), index)];
            ask_other(context, leader, &places, key, question, stamp).await
        }
    }
}

/// Sends the request to another broker. All five APIs wrap a single partition in the same structure.
async fn ask_other(
    context: &ShareContext,
    leader: i32,
    places: &[Place],
    key: &ShareKey,
    question: &Question,
    stamp: Option<Stamp>,
) -> Result<Said, Refusal> {
    let ShareKey { group, topic_id, partition } = key;
    let (group_id, topic_id, partition) = (group.clone(), *topic_id, *partition);
    let (barnabas_metadata_index, barnabas_sequence) = Stamp::encode(stamp);
    macro_rules! exchange {
        (stamped $api:ident $version:expr, $topic:ident, $data:expr) => {
            exchange!($api $version, $topic, $data, barnabas_metadata_index, barnabas_sequence)
        };
        ($api:ident $version:expr, $topic:ident, $data:expr $(, $field:ident)*) => {{
            let topics = vec![$api::$topic { topic_id, partitions: vec![$data] }];
            let request = $api::Request { group_id, topics $(, $field)* };
            let answer = ask_leader(&context.node, leader, places, $version, &request).await?;
            let mut partitions = answer.results.into_iter().flat_map(|topic| topic.partitions);
            let told = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
            refusal(told.error_code, told.error_message.as_ref())?;
            told
        }};
    }
    match question {
        Question::Initialize { state_epoch, start_offset } => {
            let (state_epoch, start_offset) = (*state_epoch, *start_offset);
            let data = initialize::PartitionData { partition, state_epoch, start_offset };
            exchange!(stamped initialize 0, InitializeStateData, data);
        }
        Question::Delete => {
            exchange!(stamped delete 0, DeleteStateData, delete::PartitionData { partition });
        }
        Question::Write { state_epoch, leader_epoch, state } => {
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
        Question::Read { leader_epoch } => {
            let data = read::PartitionData { partition, leader_epoch: *leader_epoch };
            let told = exchange!(stamped read 0, ReadStateData, data);
            let batches = batches_of!(told.state_batches);
            let state = KeptState { start_offset: told.start_offset, complete_count: -1, batches };
            return Ok(Said::State(told.state_epoch, state));
        }
        Question::Summarize => {
            let data = summary::PartitionData { partition, leader_epoch: -1 };
            let told = exchange!(summary VERSION, ReadStateSummaryData, data);
            return Ok(Said::Summary(Summary {
                state_epoch: told.state_epoch,
                leader_epoch: told.leader_epoch,
                start_offset: told.start_offset,
                complete_count: told.delivery_complete_count,
            }));
        }
    }
    Ok(Said::Done)
}

/// Converts a remote error code to a result. The remote message is only logged.
fn refusal(code: i16, words: Option<&StrBytes>) -> Result<(), Refusal> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => {
            tracing::debug!(error = error.name(), ?words, "A share coordinator rejected a request");
            Err(error.into())
        }
    }
}
