//! ShareFetch: a share group member acquires records and acknowledges earlier ones (KIP-932).
//!
//! Acknowledgements are applied first and take effect once they are persisted. The fetch does not wait for that. A
//! fetch that finds nothing tries again whenever a partition has new or released records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::share::partition::acquire::Asked;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, Request, Response,
    ShareFetchableTopicResponse,
};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::share_partition::{AckBatch, Lookup, ack_batches, member, settled};
use crate::broker::Broker;
use crate::response::{Answer, Fault, Reply};
use crate::share::leader::{AckFailure, Found, Settled, Wanted};
use crate::share::session::{self, FINAL_EPOCH, Member, Place, Places};

/// The first version with lock renewal and `share_acquire_mode`.
const STRICT_FROM: i16 = 2;

/// The `share_acquire_mode` that makes `max_records` a strict limit (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The result for one partition.
#[derive(Default)]
struct Told {
    error: Option<ErrorCode>,
    found: Found,
    /// `None` if the request had no acknowledgements for the partition.
    acknowledged: Option<(ErrorCode, Option<StrBytes>)>,
}

/// A ShareFetch response and the size of its records in bytes.
#[derive(Debug)]
pub struct Fetched(Response, usize);

impl Answer for Fetched {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.0.throttle_time_ms)
    }

    fn acquired_bytes(&self) -> usize {
        self.1
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        self.0.encode(context)
    }
}

pub async fn handle(broker: &Broker, context: &RequestContext, mut request: Request) -> Fetched {
    // A delayed fetch must not keep its request buffer alive.
    let (group, id) = (request.group_id.take(), request.member_id.take());
    let opened = member(broker, context, group.as_ref(), id.as_ref())
        .and_then(|member| Ok((open(broker, context, &member, &request)?, member)));
    drop((group, id));
    match opened {
        Ok((places, member)) => serve(broker, context, &request, &member, places).await,
        Err(error) => {
            if error == ErrorCode::ShareSessionLimitReached {
                // The Java client retries without a backoff, and relies on the broker to delay the response.
                let deadline = Instant::now() + max_wait(&request);
                let never = std::future::pending::<()>();
                broker.net().processing.long_poll(context, deadline, never).await;
            }
            Fetched(Response { error_code: error.into(), ..Default::default() }, 0)
        }
    }
}

fn max_wait(request: &Request) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
}

/// Opens or updates the share session, and returns the partitions to fetch from.
fn open(
    broker: &Broker,
    context: &RequestContext,
    member: &Member,
    request: &Request,
) -> Result<Places, ErrorCode> {
    // KIP-1222: a request that renews locks must not fetch or wait.
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    let has_acks = named.clone().any(|(_, one)| !one.acknowledgement_batches.is_empty());
    let added: Vec<Place> = named.map(|(id, one)| (id, one.partition_index)).collect();
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten: Vec<Place> = forgotten
        .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, *one)))
        .collect();
    let connection = &context.connection;
    let epoch = request.share_session_epoch;
    let asked = session::Asked {
        principal: connection.principal(),
        epoch,
        connection: connection.id,
        added: &added,
        forgotten: &forgotten,
        has_acks,
        adds_readable: names_readable_partition(broker, context, request),
    };
    let (shares, mut ended) = (broker.shares(), Vec::new());
    let places = shares.sessions().fetch(member, &asked, broker.clock().monotonic_ms(), &mut ended);
    for member in &ended {
        shares.release(member);
    }
    connection.keep(|| Box::new(shares.guard(connection.id)));
    places
}

/// Returns whether the request names a partition that exists and that the client may read.
fn names_readable_partition(broker: &Broker, context: &RequestContext, request: &Request) -> bool {
    let image = broker.image();
    request.topics.iter().any(|named| {
        image.topics.by_id(&named.topic_id).is_some_and(|topic| {
            named.partitions.iter().any(|one| topic.partition(one.partition_index).is_some())
                // The fetch itself authorizes the topic again and writes the audit log.
                && broker.would_allow(context, Operation::Read, Resource::Topic(&topic.name))
        })
    })
}

async fn serve(
    broker: &Broker,
    context: &RequestContext,
    request: &Request,
    member: &Member,
    places: Places,
) -> Fetched {
    let mut lookup = Lookup::new(broker, context);
    // Partition errors are ignored here and reported by the fetch.
    for leader in places.new.iter().flat_map(|place| lookup.leader(&member.group, *place)) {
        leader.confirm();
        broker.shares().see_to(&leader);
    }
    let said = take_down(&mut lookup, request, member);
    let mut told: BTreeMap<Place, Told> = BTreeMap::new();
    let mut error = ErrorCode::None;
    // A request that cannot acquire anything only acknowledges or updates the session, and does not wait. It
    // would otherwise hold a copy of a session that is full of unknown partitions, which no budget accounts for.
    if !places.all.is_empty() && request.max_records > 0 && request.max_bytes != 0 {
        match fetch(&mut lookup, request, member, &places.all).await {
            Ok(fetched) => told = fetched,
            Err(denied) => error = denied,
        }
    }
    for (place, said) in said {
        told.entry(place).or_default().acknowledged = Some(settled(said).await);
    }
    if request.share_session_epoch == FINAL_EPOCH {
        broker.shares().sessions().end(context.connection.principal(), member);
        broker.shares().release(member);
    }
    let bytes = told.values().map(|told| told.found.records.len()).sum();
    Fetched(Response { error_code: error.into(), ..respond(&lookup, member, told) }, bytes)
}

type Said = Vec<(Place, Result<Option<Settled>, AckFailure>)>;

/// Applies the acknowledgements in the request.
fn take_down(lookup: &mut Lookup<'_>, request: &Request, member: &Member) -> Said {
    let may_renew = request.is_renew_ack;
    let mut said = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches: Vec<AckBatch> = ack_batches!(partition.acknowledgement_batches);
            if !batches.is_empty() {
                let place = (topic.topic_id, partition.partition_index);
                said.push((place, lookup.acknowledge(member, place, &batches, may_renew)));
            }
        }
    }
    said
}

/// Fetches records, and waits until the requested amount is available. Fails if the member loses its access while it waits.
async fn fetch(
    lookup: &mut Lookup<'_>,
    request: &Request,
    member: &Member,
    places: &[Place],
) -> Result<BTreeMap<Place, Told>, ErrorCode> {
    let session_time = lookup.context.session_time();
    let max_wait = max_wait(request).min(session_time);
    let deadline = Instant::now() + max_wait;
    if let Some(told) = enough(lookup, request, member, places) {
        return Ok(told);
    }
    if max_wait.is_zero() {
        return Ok(look(lookup, request, member, places));
    }
    // Register before reading, so that no wakeup is missed.
    let waiter = Arc::new(Notify::new());
    for place in places {
        if let Ok(leader) = lookup.leader(&member.group, *place) {
            leader.register(&waiter);
        }
    }
    loop {
        if let Some(told) = enough(lookup, request, member, places) {
            return Ok(told);
        }
        let budget = &lookup.broker.net().processing;
        let timed_out =
            budget.long_poll(lookup.context, deadline, waiter.notified()).await.is_none();
        lookup.reauthorize(&member.group)?;
        if lookup.context.received.elapsed() >= session_time {
            // The client must authenticate again before it acquires more records.
            return Ok(BTreeMap::new());
        }
        if timed_out {
            // Return the available records, even if they are below `min_bytes`.
            return Ok(look(lookup, request, member, places));
        }
    }
}

/// Acquires records if at least `min_bytes` are available. With a `min_bytes` of 0 it returns immediately, unless other
/// members hold all available records.
fn enough(
    lookup: &mut Lookup<'_>,
    request: &Request,
    member: &Member,
    places: &[Place],
) -> Option<BTreeMap<Place, Told>> {
    let least = request.min_bytes.min(request.max_bytes);
    // Most clients use a minimum of one byte, for which the acquisition itself is a sufficient check.
    if least != 1 && !is_there(lookup, member, places, least) {
        return None;
    }
    Some(look(lookup, request, member, places)).filter(|told| least <= 0 || !told.is_empty())
}

/// Returns whether the member could acquire `min_bytes`, or there is an error to report.
fn is_there(lookup: &mut Lookup<'_>, member: &Member, places: &[Place], least: i32) -> bool {
    let now_ms = lookup.broker.clock().monotonic_ms();
    let (least, mut found) = (usize::try_from(least).unwrap_or(0), 0);
    for place in places {
        let leader = lookup.leader(&member.group, *place);
        match leader.and_then(|leader| leader.bytes_waiting(now_ms, least)) {
            Ok(None) => {}
            Ok(Some(bytes)) if found + bytes < least => found += bytes,
            Ok(Some(_)) | Err(_) => return true,
        }
    }
    false
}

/// Acquires records from all partitions in one pass. The locks are held until they expire, even if the response is
/// never delivered.
fn look(
    lookup: &mut Lookup<'_>,
    request: &Request,
    member: &Member,
    places: &[Place],
) -> BTreeMap<Place, Told> {
    let mut told = BTreeMap::new();
    let RequestContext { connection, client_id, .. } = lookup.context;
    let quota = lookup
        .broker
        .client_quotas()
        .fetch_bytes_max(connection, client_id.as_deref().unwrap_or_default());
    let configured = lookup.broker.config().fetch.fetch_max_bytes.min(quota.max(1));
    let mut bytes_left = usize::try_from(request.max_bytes).unwrap_or(0).min(configured);
    let mut asked = Asked {
        member: (&*member.id).into(),
        records_max: request.max_records.into(),
        batch_size: request.batch_size.max(1).into(),
        is_strict: lookup.context.api_version >= STRICT_FROM
            && request.share_acquire_mode == RECORD_LIMIT,
        has_others: false,
    };
    for place in places {
        if bytes_left == 0 || asked.records_max <= 0 {
            break;
        }
        let found = lookup.leader(&member.group, *place).and_then(|leader| {
            let now_ms = lookup.broker.clock().monotonic_ms();
            let found = leader.fetch(now_ms, &Wanted { asked: &asked, max_bytes: bytes_left });
            lookup.broker.shares().see_to(&leader);
            if let Ok(Found { records, .. }) = &found
                && !records.is_empty()
            {
                lookup
                    .broker
                    .metrics()
                    .topics
                    .fetched(leader.partition.counters(), records.len() as u64);
            }
            found
        });
        let (error, found) = match found {
            Ok(found) if found.acquired.is_empty() => continue,
            Ok(found) => (None, found),
            Err(error) => (Some(error), Found::default()),
        };
        bytes_left = bytes_left.saturating_sub(found.records.len());
        asked.records_max -= found.acquired.iter().map(|one| one.last - one.first + 1).sum::<i64>();
        asked.has_others |= !found.acquired.is_empty();
        if found.goes_alone {
            asked.records_max = 0;
        }
        told.insert(*place, Told { error, found, acknowledged: None });
    }
    told
}

fn respond(lookup: &Lookup<'_>, member: &Member, told: BTreeMap<Place, Told>) -> Response {
    let acquisition_lock_timeout_ms = lookup.lock_timeout_ms(&member.group);
    let mut response = Response { acquisition_lock_timeout_ms, ..Default::default() };
    for (place, Told { error, found, acknowledged }) in told {
        let error = error.unwrap_or(ErrorCode::None);
        let (acknowledged, acknowledge_error_message) =
            acknowledged.unwrap_or((ErrorCode::None, None));
        let acquired = found.acquired.iter().map(|one| AcquiredRecords {
            first_offset: one.first,
            last_offset: one.last,
            delivery_count: one.deliveries,
        });
        let mut data = PartitionData {
            partition_index: place.1,
            error_code: error.into(),
            acknowledge_error_code: acknowledged.into(),
            acknowledge_error_message,
            records: Some(Records::Memory(found.records)),
            acquired_records: acquired.collect(),
            ..Default::default()
        };
        let is_elsewhere = [error, acknowledged].contains(&ErrorCode::NotLeaderOrFollower);
        if is_elsewhere && let Some(now) = lookup.leadership(place) {
            data.current_leader =
                LeaderIdAndEpoch { leader_id: now.leader, leader_epoch: now.epoch };
            name_node(&mut response, lookup, now.leader);
        }
        topic_of(&mut response, place.0).partitions.push(data);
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

fn name_node(response: &mut Response, lookup: &Lookup<'_>, node_id: i32) {
    if response.node_endpoints.iter().any(|node| node.node_id == node_id) {
        return;
    }
    let listener = &lookup.context.connection.listener;
    if let Some(at) = lookup.broker.endpoint(node_id, listener) {
        let node = NodeEndpoint { node_id, host: at.host, port: at.port, rack: at.rack };
        response.node_endpoints.push(node);
    }
}
