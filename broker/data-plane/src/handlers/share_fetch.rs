//! ShareFetch: a share group member acquires records and acknowledges earlier ones (KIP-932).
//!
//! Acknowledgements are applied first and take effect once they are persisted. The fetch waits for that only in
//! key order. A fetch that finds nothing tries again whenever a partition has new or released records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::share::key::TopicIdPartition;
use broker_coordinator::share::partition::acquire::{AcquireRequest, Allowance};
use broker_coordinator::share::session::{self, FINAL_EPOCH, SessionMember, SessionPartitions};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, Request, Response,
    ShareFetchableTopicResponse,
};
use protocol_codec::wire::Records;
use protocol_codec::{BrokerId, ErrorCode, StrBytes, Uuid};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::share_partition::{AckBatch, ShareLookup, ack_batches, await_acks, member};
use crate::broker::Broker;
use crate::cold_reads::{self, Bottleneck};
use crate::response::{Fault, IntoReply, Reply};
use crate::share::leader::{AckFailure, AckReceiver, FetchedRecords, PartitionFetch};

/// The first version with lock renewal and `share_acquire_mode`.
const STRICT_FROM: i16 = 2;

/// The `share_acquire_mode` that makes `max_records` a strict limit (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The longest wait of a member that has left records to others. Nothing wakes it if they leave or fail.
const YIELDED_WAIT: Duration = Duration::from_millis(500);

/// The result for one partition.
#[derive(Default)]
struct PartitionResult {
    error: Option<ErrorCode>,
    found: FetchedRecords,
    /// `None` if the request had no acknowledgements for the partition.
    acknowledged: Option<(ErrorCode, Option<StrBytes>)>,
}

/// A ShareFetch response and the size of its records in bytes.
#[derive(Debug)]
pub(crate) struct ShareFetchReply(Response, usize);

impl IntoReply for ShareFetchReply {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.0.throttle_time_ms)
    }

    fn error_code(&self) -> i16 {
        protocol_codec::messages::Response::first_error_code(&self.0)
    }

    fn acquired_bytes(&self) -> usize {
        self.1
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        self.0.encode(context)
    }
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> ShareFetchReply {
    // A delayed fetch must not keep its request buffer alive.
    let group = request.group_id.take();
    let id = request.member_id.take();
    let opened = member(broker, context, group.as_ref(), id.as_ref())
        .and_then(|member| Ok((open_session(broker, context, &member, &request)?, member)));
    drop((group, id));
    match opened {
        Ok((partitions, member)) => serve(broker, context, &request, &member, partitions).await,
        Err(error) => {
            if error == ErrorCode::ShareSessionLimitReached {
                // The Java client retries without a backoff, and relies on the broker to delay the response.
                let deadline = Instant::now() + max_wait(&request);
                let never = std::future::pending::<()>();
                broker.net().processing.long_poll(context, deadline, never).await;
            }
            ShareFetchReply(Response { error_code: error.into(), ..Default::default() }, 0)
        }
    }
}

fn max_wait(request: &Request) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
}

/// Opens or updates the share session, and returns the partitions to fetch from.
fn open_session(
    broker: &Broker,
    context: &RequestContext,
    member: &SessionMember,
    request: &Request,
) -> Result<SessionPartitions, ErrorCode> {
    // KIP-1222: a request that renews locks must not fetch or wait.
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    let with_acks = named.clone().filter(|(_, item)| !item.acknowledgement_batches.is_empty());
    let acknowledged: Vec<_> = with_acks.map(|(id, item)| (id, item.partition_index)).collect();
    let added: Vec<TopicIdPartition> = named.map(|(id, item)| (id, item.partition_index)).collect();
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten: Vec<TopicIdPartition> = forgotten
        .flat_map(|topic| topic.partitions.iter().map(|item| (topic.topic_id, *item)))
        .collect();
    let connection = &context.connection;
    let epoch = request.share_session_epoch;
    let update = session::SessionRequest {
        principal: connection.principal(),
        epoch,
        connection: connection.id,
        added: &added,
        forgotten: &forgotten,
        acknowledged: &acknowledged,
        adds_readable: names_readable_partition(broker, context, request),
    };
    let shares = broker.shares();
    let mut ended = Vec::new();
    let partitions =
        shares.sessions().fetch(member, &update, broker.clock().monotonic_ms(), &mut ended);
    for member in &ended {
        shares.release(member);
    }
    connection.attach(|| Box::new(shares.guard(connection.id)));
    partitions
}

/// Returns whether the request names a partition that exists and that the client may read.
fn names_readable_partition(broker: &Broker, context: &RequestContext, request: &Request) -> bool {
    let image = broker.image();
    request.topics.iter().any(|named| {
        image.topics.by_id(&named.topic_id).is_some_and(|topic| {
            named.partitions.iter().any(|item| topic.partition(item.partition_index).is_some())
                // The fetch itself authorizes the topic again and writes the audit log.
                && broker.would_allow(context, Operation::Read, Resource::Topic(&topic.name))
        })
    })
}

async fn serve(
    broker: &Broker,
    context: &RequestContext,
    request: &Request,
    member: &SessionMember,
    mut partitions: SessionPartitions,
) -> ShareFetchReply {
    let mut lookup = ShareLookup::new(broker, context);
    // Partition errors are ignored here and reported by the fetch.
    partitions.new.retain(|key| {
        let Ok(leader) = lookup.leader(&member.group, *key) else { return false };
        leader.confirm();
        broker.shares().follow_up(&leader);
        true
    });
    let mut pending = apply_acks(&mut lookup, request, member);
    broker.shares().shorten_locks(broker.clock().monotonic_ms(), member, &partitions);
    let mut acknowledged = Vec::new();
    if lookup.is_key_ordered {
        // The member can then take the next records of the keys that it frees. The response waits for the write anyway.
        for (key, pending) in std::mem::take(&mut pending) {
            acknowledged.push((key, await_acks(pending).await));
        }
    }
    let mut results: BTreeMap<TopicIdPartition, PartitionResult> = BTreeMap::new();
    let mut error = ErrorCode::None;
    // A session that may have a revoked partition ends once that loses no acknowledgement. The client then lists its partitions again.
    let ends_session = request.share_session_epoch == FINAL_EPOCH
        || (partitions.may_be_revoked && !broker.shares().has_records_of(member));
    // A request that cannot acquire anything only acknowledges or updates the session, and does not wait.
    let may_acquire = request.max_records > 0 && request.max_bytes != 0 && !ends_session;
    if may_acquire && !partitions.all.is_empty() {
        let has_waited = !acknowledged.is_empty();
        match fetch(&mut lookup, request, member, &partitions.all, has_waited).await {
            Ok(fetched) => {
                results = fetched;
                // As in Kafka, a partition that is new in the session is listed even without records.
                for key in &partitions.new {
                    results.entry(*key).or_default();
                }
            }
            Err(denied) => error = denied,
        }
    }
    for (key, pending) in pending {
        acknowledged.push((key, await_acks(pending).await));
    }
    for (key, result) in acknowledged {
        results.entry(key).or_default().acknowledged = Some(result);
    }
    if ends_session {
        broker.shares().sessions().end(context.connection.principal(), member);
        broker.shares().release(member);
    }
    let bytes = results.values().map(|results| results.found.records.len()).sum();
    ShareFetchReply(
        Response { error_code: error.into(), ..respond(&lookup, member, results) },
        bytes,
    )
}

type PendingAcks = Vec<(TopicIdPartition, Result<Option<AckReceiver>, AckFailure>)>;

/// Applies the acknowledgements in the request.
fn apply_acks(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
) -> PendingAcks {
    let may_renew = request.is_renew_ack;
    let mut pending = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches: Vec<AckBatch> = ack_batches!(partition.acknowledgement_batches);
            if !batches.is_empty() {
                let key = (topic.topic_id, partition.partition_index);
                pending.push((key, lookup.acknowledge(member, key, &batches, may_renew)));
            }
        }
    }
    pending
}

/// Fetches records, and waits until the requested amount is available. Fails if the member loses its access while it waits.
async fn fetch(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
    has_waited: bool,
) -> Result<BTreeMap<TopicIdPartition, PartitionResult>, ErrorCode> {
    let has_waited = wait_for_disk(lookup, member, partitions).await || has_waited;
    if lookup.report_failing(member, partitions).await || has_waited {
        lookup.reauthorize(&member.group)?;
    }
    let session_time = lookup.context.session_time();
    let max_wait = max_wait(request).min(session_time);
    let mut deadline = Instant::now() + max_wait;
    if let Some(results) = try_acquire(lookup, request, member, partitions) {
        return Ok(results);
    }
    if max_wait.is_zero() {
        return Ok(acquire_records(lookup, request, member, partitions));
    }
    // Register before reading, so that no wakeup is missed.
    let waiter = Arc::new(Notify::new());
    for key in partitions {
        if let Ok(leader) = lookup.leader(&member.group, *key) {
            leader.register(&waiter);
            if lookup.is_key_ordered
                && let Some(limit) =
                    leader.wait_limit(lookup.broker.clock().monotonic_ms(), &member.id)
            {
                deadline = deadline.min(Instant::now() + limit);
            }
        }
    }
    loop {
        if let Some(results) = try_acquire(lookup, request, member, partitions) {
            return Ok(results);
        }
        if lookup.has_yielded {
            deadline = deadline.min(Instant::now() + YIELDED_WAIT);
        }
        let budget = &lookup.broker.net().processing;
        let timed_out =
            budget.long_poll(lookup.context, deadline, waiter.notified()).await.is_none();
        wait_for_disk(lookup, member, partitions).await;
        lookup.report_failing(member, partitions).await;
        lookup.reauthorize(&member.group)?;
        if lookup.context.received.elapsed() >= session_time {
            // The client must authenticate again before it acquires more records.
            return Ok(BTreeMap::new());
        }
        if timed_out {
            // Return the available records, even if they are below `min_bytes`.
            return Ok(acquire_records(lookup, request, member, partitions));
        }
    }
}

/// Waits if the next records are not cached and their log directory is saturated. Returns whether it has waited.
async fn wait_for_disk(
    lookup: &mut ShareLookup<'_>,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
) -> bool {
    if !cold_reads::is_any_dir_saturated(lookup.broker.log_manager()) {
        return false;
    }
    let mut bottleneck = Bottleneck::default();
    for key in partitions {
        if let Ok(leader) = lookup.leader(&member.group, *key) {
            leader.add_next_read(lookup.broker.clock().monotonic_ms(), &mut bottleneck);
        }
    }
    bottleneck.wait().await
}

/// Acquires records if enough are available. With a `min_bytes` of 0 it returns immediately, unless other
/// members hold all available records.
fn try_acquire(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
) -> Option<BTreeMap<TopicIdPartition, PartitionResult>> {
    let min_bytes = request.min_bytes.min(request.max_bytes);
    // Most clients use a minimum of one byte, for which the acquisition itself is a sufficient check.
    if min_bytes != 1 && !has_enough(lookup, request, member, partitions) {
        return None;
    }
    Some(acquire_records(lookup, request, member, partitions))
        .filter(|results| min_bytes <= 0 || !results.is_empty())
}

/// Returns whether the member could acquire `min_bytes` or a full response, or there is an error to report.
fn has_enough(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
) -> bool {
    let now_ms = lookup.broker.clock().monotonic_ms();
    let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes(lookup, request));
    let mut bytes_left = min_bytes;
    let allowed = allowance(lookup, request, member, partitions).records;
    let mut records_left = allowed.min(request.max_records.into());
    for key in partitions {
        let leader = lookup.leader(&member.group, *key);
        match leader.and_then(|leader| leader.backlog(now_ms, min_bytes, lookup.broker.tier())) {
            Ok(None) => {}
            Ok(Some((bytes, records))) if bytes < bytes_left && records < records_left => {
                bytes_left -= bytes;
                records_left -= records;
            }
            Ok(Some(_)) | Err(_) => return true,
        }
    }
    false
}

/// Returns the size limit of the response: the lowest of the request's, the broker's and the quota's.
fn max_bytes(lookup: &ShareLookup<'_>, request: &Request) -> usize {
    let RequestContext { connection, client_id, .. } = lookup.context;
    let quota = lookup
        .broker
        .client_quotas()
        .fetch_bytes_max(connection, client_id.as_deref().unwrap_or_default());
    let configured = lookup.broker.config().fetch.fetch_max_bytes.min(quota.max(1));
    // The records are copied into the response. If that failed, they would stay acquired and lose a delivery.
    let encodable = lookup.context.response_bytes_max / 2;
    usize::try_from(request.max_bytes).unwrap_or(0).min(configured).min(encodable)
}

/// Acquires records from all partitions in one pass. The locks are held until they expire, even if the response is
/// never delivered.
fn acquire_records(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
) -> BTreeMap<TopicIdPartition, PartitionResult> {
    let mut results = BTreeMap::new();
    let mut bytes_left = max_bytes(lookup, request);
    let allowance = allowance(lookup, request, member, partitions);
    let mut acquire = AcquireRequest {
        member: (&*member.id).into(),
        records_max: request.max_records.into(),
        batch_size: request.batch_size.max(1).into(),
        is_strict: lookup.context.api_version >= STRICT_FROM
            && request.share_acquire_mode == RECORD_LIMIT,
        has_others: false,
        allowance,
        deliveries_max: i16::MAX,
    };
    let is_working = lookup.with_member(member, |it, now_ms| it.standing.begin_fetch(now_ms));
    for key in partitions {
        if bytes_left == 0 || acquire.records_wanted() <= 0 {
            break;
        }
        let found = lookup.leader(&member.group, *key).and_then(|leader| {
            // A member that fails most records is working for a moment, and must not end a handover with that.
            let is_exempt = is_working == Some(true) && !leader.handover.lock().has_begun();
            acquire.deliveries_max =
                if is_exempt { i16::MAX } else { lookup.deliveries_max(member, &leader) };
            let broker = lookup.broker;
            let fetch =
                PartitionFetch { acquire: &acquire, max_bytes: bytes_left, tier: broker.tier() };
            let found = leader.fetch(broker.clock().monotonic_ms(), &fetch);
            broker.shares().follow_up(&leader);
            if let Ok(FetchedRecords { records, .. }) = &found
                && !records.is_empty()
            {
                broker.metrics().topics.fetched(leader.partition.counters(), records.len() as u64);
                leader.partition.traffic().fetched(records.len() as u64);
            }
            found
        });
        let (error, found) = match found {
            Ok(found) if found.acquired.is_empty() => continue,
            Ok(found) => (None, found),
            Err(error) => (Some(error), FetchedRecords::default()),
        };
        bytes_left = bytes_left.saturating_sub(found.records.len());
        let count = found.acquired.iter().map(|item| item.last - item.first + 1).sum::<i64>();
        acquire.records_max -= count;
        acquire.allowance.records -= count;
        acquire.has_others |= !found.acquired.is_empty();
        if found.is_isolated {
            acquire.records_max = 0;
        }
        results.insert(*key, PartitionResult { error, found, acknowledged: None });
    }
    if acquire.has_others {
        lookup.extra_lock_ms = allowance.extra_lock_ms;
        let lock_ms = i64::from(lookup.lock_timeout_ms(&member.group));
        let count = allowance.records - acquire.allowance.records;
        let last_offsets = results
            .iter()
            .filter_map(|(key, result)| Some((*key, result.found.acquired.last()?.last)));
        lookup.with_member(member, |it, now_ms| {
            it.pace.acquired(now_ms, lock_ms, count, last_offsets);
            it.standing.locked(now_ms + lock_ms);
        });
    }
    results
}

/// Returns the current allowance of the member.
fn allowance(
    lookup: &mut ShareLookup<'_>,
    request: &Request,
    member: &SessionMember,
    partitions: &[TopicIdPartition],
) -> Allowance {
    let leader = partitions.iter().find_map(|key| lookup.leader(&member.group, *key).ok());
    let allowance = leader.and_then(|leader| {
        let config = leader.group.load().partition;
        let brokers = lookup.image.brokers.len();
        lookup.with_member(member, |it, now_ms| {
            it.pace.allowance(now_ms, &config, request.max_records.into(), brokers)
        })
    });
    // The fetch must still report the errors of its partitions.
    allowance.unwrap_or(Allowance { records: 1, extra_lock_ms: 0 })
}

fn respond(
    lookup: &ShareLookup<'_>,
    member: &SessionMember,
    results: BTreeMap<TopicIdPartition, PartitionResult>,
) -> Response {
    let acquisition_lock_timeout_ms = lookup.lock_timeout_ms(&member.group);
    let mut response = Response { acquisition_lock_timeout_ms, ..Default::default() };
    for (key, PartitionResult { error, found, acknowledged }) in results {
        let error = error.unwrap_or(ErrorCode::None);
        let (acknowledged, acknowledge_error_message) =
            acknowledged.unwrap_or((ErrorCode::None, None));
        let acquired = found.acquired.iter().map(|item| AcquiredRecords {
            first_offset: item.first,
            last_offset: item.last,
            delivery_count: item.deliveries,
        });
        let mut data = PartitionData {
            partition_index: key.1,
            error_code: error.into(),
            acknowledge_error_code: acknowledged.into(),
            acknowledge_error_message,
            records: Some(Records::Memory(found.records)),
            acquired_records: acquired.collect(),
            ..Default::default()
        };
        let is_elsewhere = [error, acknowledged].contains(&ErrorCode::NotLeaderOrFollower);
        if is_elsewhere && let Some(current) = lookup.leadership(key) {
            let leader_id = BrokerId::to_wire(current.leader);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch: current.epoch.0 };
            add_node_endpoint(&mut response, lookup, leader_id);
        }
        topic_of(&mut response, key.0).partitions.push(data);
    }
    response
}

/// The topic that was added last, if it is this one, or a new one.
fn topic_of(response: &mut Response, topic_id: Uuid) -> &mut ShareFetchableTopicResponse {
    let topics = &mut response.responses;
    if topics.last().is_none_or(|last| last.topic_id != topic_id) {
        topics.push(ShareFetchableTopicResponse { topic_id, partitions: Vec::new() });
    }
    let last = topics.len() - 1;
    &mut topics[last]
}

fn add_node_endpoint(response: &mut Response, lookup: &ShareLookup<'_>, node_id: i32) {
    if response.node_endpoints.iter().any(|node| node.node_id == node_id) {
        return;
    }
    let listener = &lookup.context.connection.listener;
    if let Some(address) = lookup.broker.endpoint(BrokerId(node_id), listener) {
        let node =
            NodeEndpoint { node_id, host: address.host, port: address.port, rack: address.rack };
        response.node_endpoints.push(node);
    }
}
