//! Repairs the segments of an open log, one step at a time, so that a large repair does not delay the others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_common::blocking;
use protocol_codec::messages::fetch::{FetchPartition, FetchTopic, Request};
use protocol_codec::{BrokerId, ErrorCode, Offset};
use storage::{ChangeError, Log, TopicPartition, catch_panic, repair};
use tokio::time::{Instant, timeout};

use super::{EXPIRY_INTERVAL, RETRY_INTERVAL, SET_ASIDE_RETENTION_MS, Work};
use crate::inter_broker::client_on;
use crate::node::{Link, NodeContext};
use crate::repair::{Health, RepairKind};
use crate::{Partition, ReplicaManager};

/// The first version of Fetch with the tagged field `barnabas_repair`.
const FETCH_VERSION: i16 = 17;

/// The size of one step. The other replica reads and verifies these bytes before it responds.
const STEP_BYTES: i32 = 4 << 20;

/// The timeout of the request to one replica.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two steps, which limits a repair to 400 MB/s.
const STEP_INTERVAL: Duration = Duration::from_millis(10);

/// The number of attempts without usable batches after which the log is copied again. Another replica may itself be
/// repairing the same records, or still be starting.
const FAILURES_MAX: u32 = 3;

/// Each failure lengthens the retry interval, up to this factor.
const BACKOFF_FACTOR_MAX: u32 = 10;

/// The result of requesting one damaged range from the other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    NoResponse,
    Unusable,
    Patched,
}

/// Performs the next step for `name`. Returns the time until the following one, or `None` if nothing remains to do.
pub(super) async fn advance(
    node: &NodeContext,
    replicas: &ReplicaManager,
    name: &TopicPartition,
    work: &mut Work,
) -> Option<Duration> {
    let Some(partition) = replicas.partition(&name.topic, name.partition) else {
        // The metadata may not have arrived yet. Afterwards, the log is a stray.
        let delay =
            if replicas.is_serving(&node.image()) { EXPIRY_INTERVAL } else { RETRY_INTERVAL };
        return replicas.logs().get(name).map(|_| delay);
    };
    let log = partition.log().filter(|log| log.failure().is_none())?;
    if log.is_hung() {
        return Some(RETRY_INTERVAL);
    }
    let result = repair(node, replicas, (&partition, log), work).await;
    work.is_damaged = !repair::damaged_offsets(log).is_empty();
    let health = match work.failures {
        _ if !work.is_damaged => Health::Intact,
        ..FAILURES_MAX => Health::Damaged,
        _ => Health::NeedsCopy,
    };
    set_health(replicas, &partition, health);
    match result {
        Err(error) => {
            tracing::warn!(partition = %name, %error, "Failed to repair a log");
            work.backoff_until = Instant::now() + RETRY_INTERVAL;
            Some(RETRY_INTERVAL)
        }
        Ok(Some(Outcome::Patched)) => Some(STEP_INTERVAL),
        Ok(Some(_)) => {
            let delay = RETRY_INTERVAL * work.failures.clamp(1, BACKOFF_FACTOR_MAX);
            work.backoff_until = Instant::now() + delay;
            Some(delay)
        }
        Ok(None) if repair::is_under_repair(log) => Some(STEP_INTERVAL),
        Ok(None) => expire_files(node, &partition, log),
    }
}

/// Inspects the log and patches its damaged segments. Returns the best outcome, or `None` if no segment is damaged.
async fn repair(
    node: &NodeContext,
    replicas: &ReplicaManager,
    (partition, log): (&Arc<Partition>, &Arc<Log>),
    work: &mut Work,
) -> Result<Option<Outcome>, ChangeError> {
    let inspect = || {
        catch_panic(format_args!("inspecting {}", log.topic_partition()), || repair::inspect(log))
    };
    let repaired = blocking::allow(inspect).unwrap_or(Err(ChangeError::DiskUnavailable))?;
    replicas.context().repairs.add(RepairKind::Segment, repaired.segments);
    replicas.context().repairs.add(RepairKind::Index, repaired.indexes);
    if let Some(end) = repair::lost_start_end(log)
        && is_gone(node, partition, log, end).await
    {
        tracing::warn!(
            partition = %log.topic_partition(),
            "The files with the records before offset {end} are missing, so the local log now starts there"
        );
        let deleted =
            blocking::allow(|| log.run_job(move |log| repair::delete_lost_start(log, end)));
        deleted.ok_or(ChangeError::DiskUnavailable)??;
        return Ok(Some(Outcome::Patched));
    }
    let mut best = None;
    for offset in repair::damaged_offsets(log) {
        if partition.health() == Health::Intact {
            set_health(replicas, partition, Health::Damaged);
        }
        // The transaction index of a segment is rebuilt from the earlier ones, so these come first.
        if best != Some(Outcome::Patched) {
            best = best.max(Some(patch(node, partition, log, offset).await?));
        }
    }
    match best {
        Some(Outcome::NoResponse) => {}
        Some(Outcome::Unusable) => work.failures = work.failures.saturating_add(1),
        Some(Outcome::Patched) | None => work.failures = 0,
    }
    Ok(best)
}

/// Returns whether the lost records before `end` are deleted or uploaded, or missing on every replica. Only a leader
/// checks the other replicas, because the followers adopt its start offset.
async fn is_gone(node: &NodeContext, partition: &Partition, log: &Log, end: Offset) -> bool {
    if end <= log.log_start_offset().max(log.remote().map_or(Offset::ZERO, |it| it.end_offset)) {
        return true;
    }
    let others = other_replicas(node, partition);
    if !partition.is_leader() || sources(node, partition) != others {
        return false;
    }
    for other in others {
        match fetch(node, partition, other, end - 1).await {
            Some((error, records)) if error == ErrorCode::None.code() && records.is_empty() => {}
            _ => return false,
        }
    }
    true
}

async fn patch(
    node: &NodeContext,
    partition: &Partition,
    log: &Arc<Log>,
    offset: Offset,
) -> Result<Outcome, ChangeError> {
    let mut outcome = Outcome::NoResponse;
    for source in sources(node, partition) {
        let Some((_, records)) = fetch(node, partition, source, offset).await else { continue };
        let patched =
            blocking::allow(|| log.run_job(move |log| repair::patch(log, offset, &records)));
        if patched.unwrap_or(Err(ChangeError::DiskUnavailable))? {
            return Ok(Outcome::Patched);
        }
        outcome = Outcome::Unusable;
    }
    Ok(outcome)
}

/// Returns the other replicas that may respond. Even one outside the ISR can have the batches.
pub(super) fn sources(node: &NodeContext, partition: &Partition) -> Vec<BrokerId> {
    let image = node.image();
    let may_respond =
        |id: &BrokerId| image.brokers.is_active(*id) && !node.connectivity.is_unreachable(*id);
    other_replicas(node, partition).into_iter().filter(may_respond).collect()
}

fn other_replicas(node: &NodeContext, partition: &Partition) -> Vec<BrokerId> {
    let image = node.image();
    let topic = image.topics.by_id(&partition.topic_id());
    let registration = topic.and_then(|it| it.partition(partition.topic_partition().partition));
    let replicas = registration.iter().flat_map(|it| it.replicas.iter().copied());
    replicas.filter(|id| *id != node.node_id).collect()
}

/// Returns the error code and the verified batches of another replica from `offset` on, or `None` if its broker does not
/// respond. They are empty if the replica cannot supply them.
pub(super) async fn fetch(
    node: &NodeContext,
    partition: &Partition,
    source: BrokerId,
    offset: Offset,
) -> Option<(i16, Bytes)> {
    let partitions = vec![FetchPartition {
        partition: partition.topic_partition().partition,
        fetch_offset: offset.0,
        partition_max_bytes: STEP_BYTES,
        barnabas_repair: true,
        ..FetchPartition::default()
    }];
    let topics =
        vec![FetchTopic { topic_id: partition.topic_id(), partitions, ..FetchTopic::default() }];
    let mut request = Request { topics, ..Request::default() };
    request.replica_state.replica_id = node.node_id.0;
    request.replica_state.replica_epoch = Some(node.epoch.get()).filter(|epoch| *epoch >= 0)?;
    let client = client_on(node, source, Link::Repair)?;
    let response = timeout(FETCH_TIMEOUT, client.call(FETCH_VERSION, &request)).await.ok()?.ok()?;
    let data = response.responses.first()?.partitions.first()?;
    let records = data.records.as_ref().and_then(|records| records.in_memory());
    Some((data.error_code, records.cloned().unwrap_or_default()))
}

fn set_health(replicas: &ReplicaManager, partition: &Arc<Partition>, health: Health) {
    if partition.set_health(health) == health {
        return;
    }
    if health == Health::NeedsCopy {
        tracing::warn!(
            partition = %partition.topic_partition(),
            "No other replica has batches that fit a damaged segment. The log is copied again once \
             two intact replicas are in sync"
        );
    }
    // A follower reports the change in its next fetch, and a leader may have to resign.
    replicas.follow(partition);
    partition.update_hwm_and_isr();
}

/// Deletes the files that an intact log has set aside when they are due. Returns the time until the next check, if any.
fn expire_files(node: &NodeContext, partition: &Partition, log: &Arc<Log>) -> Option<Duration> {
    let replication = partition.replication();
    // Until the replica has copied the records again, the files may hold the only intact copy of some of them.
    if !replication.is_in_sync_here {
        return Some(EXPIRY_INTERVAL);
    }
    let retention_ms = if log.dir().is_full() { 0 } else { SET_ASIDE_RETENTION_MS };
    let now = node.clock.read();
    let remains = blocking::allow(|| {
        log.run_job(move |log| repair::expire_set_aside(log, now, retention_ms))
    });
    (!matches!(remains, Some(Ok(false)))).then_some(EXPIRY_INTERVAL)
}
