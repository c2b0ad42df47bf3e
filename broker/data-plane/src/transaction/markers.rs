//! Sends a transaction's markers to the leaders of its partitions.
//!
//! A marker is retried until the leader has it or this broker stops coordinating the transactional ID. Duplicates are
//! harmless. A deleted partition needs no marker, and one with a newer producer or coordinator epoch already has it.
//!
//! A request can arrive arbitrarily late or twice, when the producer's next transaction has the same epochs. Each
//! attempt therefore carries a [`MarkerFence`], which lets the leader reject it once a later attempt has succeeded.
//! That requires the attempts for a transactional ID to be made one at a time ([`queue`]).

mod queue;

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use broker_coordinator::group::event::GroupResponse;
use broker_coordinator::runtime::{Reply, ShardTask, await_reply};
use broker_coordinator::transaction::event::{Event, MarkerTask};
use broker_coordinator::transaction::state::Decision;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::inter_broker::{TopicPartitionKey, send_to_leader};
use broker_replication::{HostedPartition, Leadership, Partition};
use controller::MetadataImage;
use node_common::backoff::Backoff;
use node_common::callback::always_called;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::task::spawn;
use node_common::watchdog;
use parking_lot::Mutex;
use protocol_codec::messages::write_txn_markers::{
    BarnabasMarkerFence, Request, WritableTxnMarker, WritableTxnMarkerTopic,
};
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, ProducerId, StrBytes};
use storage::{
    EndTransaction, Log, MarkerAttempt, MarkerFence, MarkerTarget, RequiredAcks, catch_panic,
    transactions, with_group_commit,
};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::queue::MarkerQueue;
use crate::transaction::context::TransactionContext;

/// The backoff after a leader was unreachable or could not write.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);

/// The delay before a task that panicked is restarted.
const PANIC_BACKOFF: Duration = Duration::from_secs(1);

/// The WriteTxnMarkers version between brokers.
const VERSION: i16 = 2;

/// A partition that is to get a marker, and the fence of this attempt. Admin clients send no fence.
pub(crate) type Destination = (TopicPartitionKey, Option<MarkerFence>);

/// Runs the coordinator's marker tasks until it stops. Spawn it once.
pub(crate) async fn run(context: Arc<TransactionContext>) {
    let queue = Arc::new(Mutex::new(MarkerQueue::default()));
    loop {
        let tasks = context.transactions.next_tasks().await;
        if tasks.is_empty() {
            return;
        }
        // Different transactional IDs run concurrently, without a limit.
        for scheduled in tasks {
            let first = queue.lock().submit(scheduled);
            if let Some(first) = first {
                spawn(run_sequentially(context.clone(), queue.clone(), first));
            }
        }
    }
}

/// Runs the marker tasks of one transactional ID sequentially.
async fn run_sequentially(
    context: Arc<TransactionContext>,
    queue: Arc<Mutex<MarkerQueue>>,
    first: ShardTask<MarkerTask>,
) {
    let id = first.task.transactional_id.clone();
    let mut next = Some(first);
    while let Some(scheduled) = next {
        let is_wanted = || context.transactions.is_active(scheduled.partition, scheduled.shard);
        until_done(|| write_markers(&context, &scheduled), is_wanted).await;
        next = queue.lock().next(&id);
    }
}

/// Repeats a task until it finishes without a panic or becomes obsolete.
async fn until_done<F: Future<Output = ()>>(task: impl Fn() -> F, is_wanted: impl Fn() -> bool) {
    loop {
        let mut running = pin!(task());
        let has_finished = poll_fn(|cx| {
            let polled = catch_panic("a transaction marker task", || running.as_mut().poll(cx));
            polled.map_or(Poll::Ready(false), |polled| polled.map(|()| true))
        });
        if has_finished.await || !is_wanted() {
            return;
        }
        tokio::time::sleep(PANIC_BACKOFF).await;
    }
}

async fn write_markers(context: &Arc<TransactionContext>, scheduled: &ShardTask<MarkerTask>) {
    let ShardTask { partition, epoch, shard, ref task } = *scheduled;
    let committed = task.decision == Decision::Commit;
    let end = EndTransaction {
        producer_id: ProducerId(task.producer.id),
        producer_epoch: task.producer.epoch,
        marker: EndTransactionMarker { committed, coordinator_epoch: epoch },
        version: task.version,
        fence: None,
    };
    let of_topic = |(topic, partitions): (&StrBytes, &std::collections::BTreeSet<i32>)| {
        let topic = topic.clone();
        partitions
            .iter()
            .map(move |index| (topic.clone(), *index))
            .collect::<Vec<TopicPartitionKey>>()
    };
    let mut left: Vec<TopicPartitionKey> = task.partitions.iter().flat_map(of_topic).collect();
    let mut backoff = RETRY_BACKOFF;
    loop {
        left = send_to_leaders(context, end, left).await;
        if left.is_empty() {
            break;
        }
        if !context.transactions.is_active(partition, shard) {
            return;
        }
        tracing::debug!(transactional_id = %task.transactional_id, ?left, "Retrying transaction markers");
        backoff.wait().await;
    }
    context.metrics.transactions.ended(committed);
    let transactional_id = task.transactional_id.clone();
    let producer = task.producer;
    context.transactions.notify(
        partition,
        shard,
        Event::MarkersWritten { transactional_id, producer },
    );
}

/// Makes one attempt per leader and returns the partitions that still need their marker.
async fn send_to_leaders(
    context: &Arc<TransactionContext>,
    end: EndTransaction,
    targets: Vec<TopicPartitionKey>,
) -> Vec<TopicPartitionKey> {
    let image = context.node.image();
    let sequence = context.node.next_sequence.fetch_add(1, Ordering::Relaxed);
    let attempt = MarkerAttempt { broker_epoch: context.node.epoch.get(), sequence };
    let mut by_leader: BTreeMap<Option<BrokerId>, Vec<Destination>> = BTreeMap::new();
    for (name, index) in targets {
        let Some((leader, target)) = marker_target(&image, &name, index) else { continue };
        let destination = ((name, index), Some(MarkerFence { target, attempt }));
        by_leader.entry(leader).or_default().push(destination);
    }
    let local = by_leader.remove(&Some(context.node.node_id));
    let mut requests = JoinSet::new();
    for (leader, destinations) in by_leader {
        let context = context.clone();
        requests.spawn(async move {
            let errors = match leader {
                Some(leader) => send(&context, leader, &end, &destinations).await,
                None => vec![ErrorCode::LeaderNotAvailable; destinations.len()],
            };
            still_needed(destinations, errors)
        });
    }
    let mut left = Vec::new();
    if let Some(destinations) = local {
        let errors = write_locally(context.clone(), end, destinations.clone()).await;
        left = still_needed(destinations, errors);
    }
    left.extend(requests.join_all().await.into_iter().flatten());
    left
}

/// Returns the partitions that need another attempt, given the result for each of them.
fn still_needed(destinations: Vec<Destination>, errors: Vec<ErrorCode>) -> Vec<TopicPartitionKey> {
    let results = destinations.into_iter().zip(errors);
    results.filter(|(_, error)| !needs_no_marker(*error)).map(|((key, _), _)| key).collect()
}

/// Runs [`write()`] on its own task, so that the markers can be retried if a hung disk blocks it.
async fn write_locally(
    context: Arc<TransactionContext>,
    end: EndTransaction,
    destinations: Vec<Destination>,
) -> Vec<ErrorCode> {
    let count = destinations.len();
    let written = watchdog::spawn(async move { write(&context, &end, &destinations).await }).await;
    written.ok().flatten().unwrap_or_else(|| vec![ErrorCode::KafkaStorageError; count])
}

/// Returns the leader of a partition and the target of a marker for it, or `None` if the partition does not exist.
pub(crate) fn marker_target(
    image: &MetadataImage,
    topic: &str,
    index: i32,
) -> Option<(Option<BrokerId>, MarkerTarget)> {
    let topic = image.topics.by_name(topic)?;
    let partition = topic.partition(index)?;
    let leader = partition.leader.and_then(|leader| image.brokers.get(leader));
    let target = MarkerTarget {
        topic_id: topic.id,
        leader_epoch: partition.leader_epoch,
        broker_epoch: leader.map_or(-1, |leader| leader.epoch),
    };
    Some((partition.leader, target))
}

/// Returns whether this result means that the partition needs no further attempt.
pub(crate) fn needs_no_marker(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::None | ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced
    )
}

/// Sends WriteTxnMarkers to another broker and returns one error code per partition.
async fn send(
    context: &TransactionContext,
    leader: BrokerId,
    end: &EndTransaction,
    destinations: &[Destination],
) -> Vec<ErrorCode> {
    let targets: Vec<TopicPartitionKey> = destinations.iter().map(|(key, _)| key.clone()).collect();
    let failed = |error: ErrorCode| vec![error; targets.len()];
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for (name, index) in &targets {
        match topics.last_mut().filter(|topic| topic.name == *name) {
            Some(topic) => topic.partition_indexes.push(*index),
            None => topics.push(WritableTxnMarkerTopic {
                name: name.clone(),
                partition_indexes: vec![*index],
            }),
        }
    }
    let marker = WritableTxnMarker {
        producer_id: end.producer_id.0,
        producer_epoch: end.producer_epoch,
        transaction_result: end.marker.committed,
        topics,
        coordinator_epoch: end.marker.coordinator_epoch,
        transaction_version: i8::try_from(end.version.0).unwrap_or_default(),
        barnabas_fences: destinations
            .iter()
            .filter_map(|(_, fence)| fence.map(encode_fence))
            .collect(),
    };
    let request = Request { markers: vec![marker] };
    match send_to_leader(&context.node, leader, &targets, VERSION, &request).await {
        Ok(response) => {
            let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
            let results = topics.flat_map(|topic| {
                let partitions = topic.partitions.into_iter();
                partitions.map(move |p| ((topic.name.clone(), p.partition_index), p.error_code))
            });
            let results: HashMap<TopicPartitionKey, i16> = results.collect();
            let error_of = |key| {
                let code = results.get(key).copied();
                code.and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
            };
            targets.iter().map(error_of).collect()
        }
        Err(error) => failed(error),
    }
}

fn encode_fence(MarkerFence { target, attempt }: MarkerFence) -> BarnabasMarkerFence {
    BarnabasMarkerFence {
        topic_id: target.topic_id,
        leader_epoch: target.leader_epoch.0,
        leader_broker_epoch: target.broker_epoch,
        sender_broker_epoch: attempt.broker_epoch,
        sequence: attempt.sequence,
    }
}

/// Converts a fence from its form in a WriteTxnMarkers request.
pub(crate) fn decode_fence(fence: &BarnabasMarkerFence) -> MarkerFence {
    MarkerFence {
        target: MarkerTarget {
            topic_id: fence.topic_id,
            leader_epoch: LeaderEpoch(fence.leader_epoch),
            broker_epoch: fence.leader_broker_epoch,
        },
        attempt: MarkerAttempt {
            broker_epoch: fence.sender_broker_epoch,
            sequence: fence.sequence,
        },
    }
}

/// Writes markers to local partitions and waits until they are committed. Returns one error code per partition.
pub(crate) async fn write(
    context: &TransactionContext,
    end: &EndTransaction,
    destinations: &[Destination],
) -> Vec<ErrorCode> {
    // Start all writes before waiting for any of them.
    let start = |(key, fence): &Destination| {
        start_write(context, &EndTransaction { fence: *fence, ..*end }, key)
    };
    let writing: Vec<_> = with_group_commit(|| destinations.iter().map(start).collect());
    let mut errors = Vec::with_capacity(destinations.len());
    for written in writing {
        let error = match written {
            Ok(PendingMarker::Log(committed)) => {
                committed.await.unwrap_or(ErrorCode::KafkaStorageError)
            }
            Ok(PendingMarker::Offsets(waiter)) => match await_reply(Ok(waiter)).await {
                Ok(GroupResponse::TransactionEnded(ended)) => {
                    ended.err().unwrap_or(ErrorCode::None)
                }
                Ok(_) => ErrorCode::UnknownServerError,
                Err(error) => as_leader(error),
            },
            Err(error) => error,
        };
        if matches!(error, ErrorCode::FencedLeaderEpoch | ErrorCode::DuplicateSequenceNumber) {
            context.metrics.transactions.stale_marker();
        }
        errors.push(error);
    }
    errors
}

/// A marker that waits to be committed.
enum PendingMarker {
    Log(oneshot::Receiver<ErrorCode>),
    /// A marker in `__consumer_offsets`, which goes through the group coordinator.
    Offsets(oneshot::Receiver<Reply<GroupResponse>>),
}

/// Returns the log to append `end` to, if this broker is the marker's target and enough replicas are in sync.
pub(crate) fn log_for_marker<'a>(
    partition: &'a Partition,
    broker_epoch: i64,
    end: &EndTransaction,
) -> Result<(&'a Arc<Log>, Leadership), ErrorCode> {
    let (log, leadership) = partition.leader_log(None).map_err(|error| error.error_code())?;
    let target = MarkerTarget {
        topic_id: partition.topic_id(),
        leader_epoch: leadership.epoch,
        broker_epoch,
    };
    if end.fence.is_some_and(|fence| fence.target != target) {
        // If the metadata of either broker is merely behind, the coordinator's retry succeeds.
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.is_read_only() {
        // A coordinator retries. Reporting success would be wrong if this broker has missed the cutover.
        return Err(ErrorCode::PolicyViolation);
    }
    if !partition.has_enough_in_sync(log.config().min_insync_replicas) {
        return Err(ErrorCode::NotEnoughReplicas);
    }
    Ok((log, leadership))
}

fn start_write(
    context: &TransactionContext,
    end: &EndTransaction,
    (topic, index): &TopicPartitionKey,
) -> Result<PendingMarker, ErrorCode> {
    if watchdog::is_abandoned() {
        // The disk blocked an earlier marker, and the coordinator has retried all of them since.
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let topics = context.replicas.topics();
    let HostedPartition::Local(partition) = topics.partition(topic, *index) else {
        return Err(ErrorCode::UnknownTopicOrPartition);
    };
    if end.producer_id.0 < 0 || end.producer_epoch < 0 {
        // Kafka cannot build such a control batch, and it would end no transaction.
        return Err(ErrorCode::InvalidRequest);
    }
    let (log, leadership) = log_for_marker(partition, context.node.epoch.get(), end)?;
    if **topic == *OFFSETS_TOPIC {
        // A rejected write would reload the shard, so check the marker against the log first.
        transactions::check_end_transaction(log, end).map_err(|error| error.error_code())?;
        let waiter = context.groups.end_transaction(*index, *end).map_err(as_leader)?;
        return Ok(PendingMarker::Offsets(waiter));
    }
    let acks = partition.coordinator_acks(log);
    let now_ms = context.node.clock.wall_ms();
    let appended = partition.end_transaction(log, end, leadership.epoch, acks, now_ms);
    let appended = appended.map_err(|error| error.error_code())?;
    let (sender, committed) = oneshot::channel();
    if acks != RequiredAcks::All {
        let _ = sender.send(ErrorCode::None);
        return Ok(PendingMarker::Log(committed));
    }
    let done =
        always_called(move |result: Option<Result<storage::Durable, storage::NotDurable>>| {
            let _closed = sender.send(match result {
                Some(Ok(_durable)) => ErrorCode::None,
                Some(Err(error)) => error.error_code(),
                None => ErrorCode::KafkaStorageError,
            });
        });
    log.when_committed(appended.last_offset + 1, leadership.epoch, Box::new(done));
    Ok(PendingMarker::Log(committed))
}

/// Maps a group coordinator error to the equivalent partition leader error.
fn as_leader(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panicked_task_is_retried_while_wanted() {
        for (is_wanted, expected) in [(true, 3), (false, 1)] {
            let tried = Arc::new(AtomicU32::new(0));
            let task = || {
                let tried = tried.clone();
                async move { assert_eq!(tried.fetch_add(1, Ordering::Relaxed), 2, "not yet") }
            };
            until_done(task, || is_wanted).await;
            assert_eq!(tried.load(Ordering::Relaxed), expected);
        }
    }
}
