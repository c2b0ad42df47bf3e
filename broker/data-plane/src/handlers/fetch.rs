//! Fetch: reads records from partitions, and waits for more if there are too few.
//!
//! | file | contents |
//! |---|---|
//! | `fetch/session.rs` | resolves a request and its fetch session to partitions (KIP-227) |
//! | `fetch/pipeline.rs` | orders the fetches that a follower has in flight |
//! | `fetch/reader.rs` | distinguishes consumers from followers |
//! | `fetch/replica_selector.rs` | selects a replica in the consumer's rack (KIP-392) |
//! | `fetch/read.rs` | one read pass over the active partitions |
//! | `fetch/beyond_end.rs` | confirms that an offset is beyond the end of the log |
//! | `fetch/response.rs` | builds the response |
//! | `fetch/transport.rs` | sends a follower's response through the bucket |
//!
//! A delayed fetch watches its partitions and reads again whenever one of them has new data, until `min_bytes` are
//! available, a size limit is reached or `max_wait_ms` expires. Each request uses one timer. The idle partitions of a
//! session are not read.
//!
//! A partition whose records must first be downloaded from tiered storage counts as empty until then, so it does not
//! delay the other partitions.

mod beyond_end;
pub(crate) mod pipeline;
pub(crate) mod read;
pub(crate) mod reader;
mod replica_selector;
mod response;
mod session;
mod transport;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use broker_replication::fetch_session::{FetchSession, SessionOwner};
use broker_replication::readers::LastRead;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource, ResourceType};
use node_common::blocking;
use protocol_codec::messages::fetch::{Request, Response};
use protocol_codec::{ApiKey, ErrorCode};
use storage::FileRegion;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::cold_reads::{self, Bottleneck};
use crate::consumer_read::Source;
use crate::handlers::is_inspection;
use crate::response::{Fault, IntoReply, Reply};
use crate::transaction::blocked_readers;
use pipeline::{FetchPipeline, Turn};
use read::{FetchParams, MayRead, PartitionRead, read_all};
use reader::{FetchReader, Follower};
use response::LeaderHints;
use session::{FetchContext, FetchKind};
use transport::TransportFetch;

/// Reading more partitions than this counts as blocking work, however small the incremental request is.
const PARTITIONS_INLINE_MAX: usize = 500;

/// A Fetch response and the file regions that hold its records.
#[derive(Debug, Default)]
pub(crate) struct FetchReply {
    pub response: Response,
    regions: Vec<Vec<FileRegion>>,
    is_for_broker: bool,
}

impl IntoReply for FetchReply {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.response.throttle_time_ms)
    }

    fn error_code(&self) -> i16 {
        protocol_codec::messages::Response::first_error_code(&self.response)
    }

    fn is_for_broker(&self) -> bool {
        self.is_for_broker
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        let response = crate::response::Response::encode(context, &self.response, self.regions);
        response.map(Reply::Response)
    }
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> FetchReply {
    let limits = FetchParams::new(broker, context, &request);
    let mut max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let may_replicate = || broker.allows(context, Operation::ClusterAction, Resource::Cluster);
    let is_broker = limits.reader.claims_to_be_broker() && may_replicate();
    let may_read = |topic: Option<&str>| match topic {
        _ if limits.reader.claims_to_be_broker() => is_broker,
        Some(topic) => broker.allows(context, Operation::Read, Resource::Topic(topic)),
        None => true,
    };
    let follower = limits.reader.follower().filter(|_| is_broker);
    if let Some(follower) = follower.filter(|_| request.barnabas_state_full) {
        let budget = &broker.groups().config().budget;
        budget.on_follower_full(follower.broker_id, broker.clock().monotonic_ms());
    }
    let transport = follower.and_then(|it| TransportFetch::of(broker, context, it, &request));
    let cross_zone = limits.reader.cross_zone_counter(broker, &request);
    let received = Instant::now();
    let (opened, turn) = open(broker, context, follower, request).await;
    let mut opened = match opened {
        Ok(opened) => opened,
        Err(code) => {
            let response = Response { error_code: code.into(), ..Default::default() };
            return FetchReply { response, ..FetchReply::default() };
        }
    };
    let keeps_session = opened.kind != FetchKind::Sessionless;
    // The first fetch of a session goes directly, so that a follower makes progress after any failure.
    let transport = transport.filter(|_| turn.is_some());
    let mut fetch = Fetch {
        broker,
        opened: &mut opened,
        turn: turn.as_ref(),
        transport: transport.as_ref(),
        next_read: None,
        limits: &limits,
        may_read: &may_read,
    };
    let (mut reads, enough) = fetch.read(keeps_session, follower.filter(|_| turn.is_none())).await;
    if !limits.reader.claims_to_be_broker() {
        record_positions(context, fetch.opened.session(), &reads);
    }
    if let Some(tier) = broker.tier()
        && reads.iter().any(|read| read.source == Source::Pending)
    {
        max_wait = max_wait.max(tier.tier_config().fetch_max_wait);
    }
    max_wait = max_wait.min(context.session_time());
    if !enough && !max_wait.is_zero() && !fetch.opened.session().is_empty() {
        let deadline = cap_to_throttles(received + max_wait, &reads);
        // Reads keep files open, so drop them while waiting.
        drop(reads);
        reads = fetch.wait_for_enough(context, deadline, keeps_session).await;
    }
    if !is_broker && reads.iter().any(|read| read.error == ErrorCode::OffsetOutOfRange) {
        Box::pin(beyond_end::confirm(broker, opened.session(), &mut reads)).await;
    }
    // Each read authorizes a consumer's topics again. A follower needs only this one check after the wait.
    if is_broker && !may_replicate() {
        reads = read_all(opened.session(), &limits, &|_| false).0;
    }
    let mut reply = respond(broker, context, opened, reads, limits.reader);
    if let Some(transport) = transport {
        // The follower's acknowledgements must not wait for the upload.
        let _counted = turn.map(Turn::release);
        reply = Box::pin(transport.send(reply, context.api_version)).await;
    }
    if let Some(counter) = cross_zone {
        counter.fetch_add(reply.regions.iter().flatten().map(|it| it.len as u64).sum(), Relaxed);
    }
    reply
}

/// Opens the session of a request. The incremental fetch of a follower first waits for its turn, which it must keep until
/// it has closed the session.
async fn open<'a>(
    broker: &'a Broker,
    context: &'a RequestContext,
    follower: Option<Follower>,
    request: Request,
) -> (Result<FetchContext<'a>, ErrorCode>, Option<Turn<'a>>) {
    let principal = context.connection.principal();
    let version = context.api_version;
    let owner = SessionOwner { principal, is_follower: follower.is_some() };
    let Some(follower) = follower.filter(|_| session::is_incremental(version, &request)) else {
        return (session::open(broker, owner, version, request), None);
    };
    let turn = FetchPipeline::of(&context.connection).enter(follower, request).await;
    let opened = session::resume(broker, owner, version, turn.session());
    (opened.inspect_err(|_| turn.discard_updates()), Some(turn))
}

/// Records a consumer's fetch offsets, which are evidence for the cause of its lag.
fn record_positions(context: &RequestContext, session: &FetchSession, reads: &[PartitionRead]) {
    let client = (context.client_id.as_deref().unwrap_or_default(), context.connection.peer.ip());
    for (entry, read) in session.active().zip(reads) {
        if let (Ok(partition), ErrorCode::None) = (&entry.partition, read.error) {
            let offset = entry.position.fetch_offset.0;
            let last = LastRead { offset, is_read_committed: read.read_committed };
            let last = read.preferred.is_none().then_some(last);
            partition.readers().record(context.connection.id, client, last);
        }
    }
}

/// Reports consumers that get no records because an open transaction blocks them.
fn report_blocked_readers(
    broker: &Broker,
    context: &RequestContext,
    session: &FetchSession,
    reads: &[PartitionRead],
) {
    let stopped = session.active().zip(reads).filter_map(|(entry, read)| {
        let at = read.blocked_at(entry.position.fetch_offset)?;
        Some((entry.partition.as_ref().ok()?, at))
    });
    blocked_readers::readers::report(
        broker.transaction_context(),
        context.client_id.as_ref(),
        stopped,
    );
}

/// Returns an empty response with a throttle time if the consumer has exceeded its quota. The session is left
/// unchanged, so that the discarded read is not cached as sent.
fn throttled_response(
    broker: &Broker,
    context: &RequestContext,
    opened: &FetchContext<'_>,
    reads: &[PartitionRead],
) -> Option<FetchReply> {
    let bytes = reads.iter().map(|read| read.data.slices.len()).sum::<usize>();
    if bytes == 0 {
        return None;
    }
    let time = broker.client_quotas().admit_fetch(
        &context.connection,
        context.client_id.as_deref().unwrap_or_default(),
        bytes,
    );
    if time.is_zero() {
        return None;
    }
    let throttle_time_ms = i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
    let response =
        Response { throttle_time_ms, session_id: opened.session_id(), ..Response::default() };
    Some(FetchReply { response, ..FetchReply::default() })
}

/// A fetch in progress.
struct Fetch<'a, 'b> {
    broker: &'a Broker,
    opened: &'a mut FetchContext<'b>,
    /// Set for the incremental fetch of a follower.
    turn: Option<&'a Turn<'a>>,
    transport: Option<&'a TransportFetch<'a>>,
    /// Set while the records wait for a tick of `transport`. The fetch then neither expires nor reads after each append.
    next_read: Option<Instant>,
    limits: &'a FetchParams<'a>,
    may_read: &'a MayRead<'a>,
}

impl Fetch<'_, '_> {
    /// Reads the partitions that may have changed, and returns whether to respond now. Before that, it watches them
    /// if `watches` is true, and records the fetch offsets of `follower` or of the fetches that have arrived since.
    async fn read(
        &mut self,
        watches: bool,
        mut follower: Option<Follower>,
    ) -> (Vec<PartitionRead>, bool) {
        if cold_reads::is_any_dir_saturated(self.broker.log_manager())
            && self.limits.reader.follower().is_none()
        {
            self.bottleneck().wait().await;
        }
        while let Some(turn) = self.turn
            && let Some((sender, request)) = turn.next_update(self.opened.position())
        {
            self.opened.update(request);
            follower = Some(sender);
        }
        let broker = self.broker;
        let session = self.opened.session();
        session.refresh(self.limits.view());
        let (mut reads, ready) =
            blocking::allow_if(session.active_count() > PARTITIONS_INLINE_MAX, || {
                session::resolve(broker, session);
                if watches {
                    session.watch();
                }
                if let Some(follower) = follower {
                    let now_ms = broker.clock().monotonic_ms();
                    storage::with_deferred_wakes(|| follower.record_fetch(session, now_ms));
                }
                read_all(session, self.limits, self.may_read)
            });
        let mut has_enough = ready.is_full || ready.has_min_bytes;
        if let Some(transport) = self.transport {
            transport.check_backlog(session, &reads);
            self.next_read = transport.withhold(&mut reads, ready.is_full);
            has_enough = reads.iter().any(|read| !read.data.slices.is_empty());
        }
        (reads, has_enough || ready.has_update || self.turn.is_some_and(Turn::is_full))
    }

    /// Returns the log directory for which the next read must wait.
    #[cold]
    fn bottleneck(&mut self) -> Bottleneck {
        let session = self.opened.session();
        session.refresh(self.limits.view());
        let mut bottleneck = Bottleneck::default();
        blocking::allow_if(session.active_count() > PARTITIONS_INLINE_MAX, || {
            session::resolve(self.broker, session);
            for entry in session.active() {
                let log = entry.partition.as_ref().ok().and_then(|partition| partition.log());
                if let Some((log, wanted)) = log.zip(entry.read_position()) {
                    let max_bytes = usize::try_from(wanted.max_bytes).unwrap_or(0);
                    bottleneck.add(log, wanted.fetch_offset, max_bytes.min(self.limits.max_bytes));
                }
            }
        });
        bottleneck
    }

    /// Reads after each change, until there is enough to respond or the `deadline` has passed. `is_watching` is whether the
    /// previous read watched the partitions.
    async fn wait_for_enough(
        &mut self,
        context: &RequestContext,
        mut deadline: Instant,
        is_watching: bool,
    ) -> Vec<PartitionRead> {
        let replicas = self.broker.replicas();
        let view = self.opened.session().view();
        let replicas_changed = Arc::new(Notify::new());
        if view.follower.is_some() {
            replicas.register_follower(&replicas_changed);
        }
        let mut must_wait = is_watching && replicas.generation() == view.generation;
        loop {
            let has_expired = must_wait && {
                let session = &*self.opened.session();
                let turn = self.turn;
                let next_read = self.next_read;
                let changed = async {
                    tokio::select! {
                        biased;
                        () = session.changed(), if next_read.is_none() => {}
                        () = replicas_changed.notified() => {}
                        Some(()) = async { turn?.arrived().await; Some(()) } => {}
                    }
                };
                let until = next_read.unwrap_or(deadline);
                self.broker.net().processing.long_poll(context, until, changed).await.is_none()
                    && (next_read.is_none() || Instant::now() < until)
            };
            must_wait = true;
            let (reads, enough) = self.read(true, None).await;
            if enough || has_expired {
                return reads;
            }
            deadline = cap_to_throttles(deadline, &reads);
        }
    }
}

/// Returns the earlier of `deadline` and the time at which a rate limit lets records pass again, which no event reports.
fn cap_to_throttles(deadline: Instant, reads: &[PartitionRead]) -> Instant {
    let times = reads.iter().map(|read| read.throttle_time).filter(|time| !time.is_zero());
    times.min().map_or(deadline, |time| deadline.min(Instant::now() + time))
}

/// Records the per-topic fetch metrics.
fn record_metrics(
    broker: &Broker,
    context: &RequestContext,
    session: &FetchSession,
    reads: &[PartitionRead],
    is_follower: bool,
) {
    let metrics = broker.metrics();
    for (entry, read) in session.active().zip(reads) {
        if read.error != ErrorCode::None {
            if !is_inspection(context) {
                metrics.topics.fetch_failed(None);
                metrics.requests.record_errors(ApiKey::Fetch, read.error, 1);
            }
        } else if let Ok(partition) = &entry.partition {
            let bytes = read.data.slices.len() as u64;
            if is_follower {
                metrics.topics.replicated(partition.counters(), bytes);
            } else {
                metrics.topics.fetched(partition.counters(), bytes);
                partition.traffic().fetched(bytes);
            }
        }
    }
}

fn respond(
    broker: &Broker,
    context: &RequestContext,
    mut opened: FetchContext<'_>,
    reads: Vec<PartitionRead>,
    reader: FetchReader,
) -> FetchReply {
    let may_read_any = || broker.allows_any(context, Operation::Read, ResourceType::Topic);
    opened.discard_if_invalid(&reads, may_read_any);
    if let FetchReader::Follower(follower) = reader {
        follower.record_throttled_bytes(broker, opened.session(), &reads);
    }
    let is_for_broker = matches!(reader, FetchReader::Follower(_));
    if !is_for_broker && let Some(throttled) = throttled_response(broker, context, &opened, &reads)
    {
        return throttled;
    }
    report_blocked_readers(broker, context, opened.session(), &reads);
    record_metrics(broker, context, opened.session(), &reads, is_for_broker);
    let incremental = matches!(opened.kind, FetchKind::Incremental);
    let hints = LeaderHints { broker, context };
    let mut reply = response::build(opened.session(), reads, incremental, &hints);
    reply.response.session_id = opened.close();
    FetchReply { is_for_broker, ..reply }
}
