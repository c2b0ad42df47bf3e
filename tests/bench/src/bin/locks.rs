//! Measures the locks and shared counters on the path of Produce and Fetch requests, and calculates the rate at which each
//! would stop a server with 32 cores.
//!
//!     cargo run --release -p bench --bin locks
//!
//! One thread runs each step in a loop, so release builds need no instrumentation. The time includes the step's work outside
//! its locks, and is therefore an upper bound of the hold time. On many cores, a shared write must first take its cache line
//! from another core, which one thread cannot show, so each adds [`SHARED_WRITE_NS`]. A lock counts as two writes: itself
//! and its data. The ceiling of a sharded step assumes that only half of the shards are used, because threads spread unevenly.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::future::{pending, poll_fn};
use std::hint::black_box;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use broker_config::quota::Windows;
use broker_config::{BrokerConfig, Sources};
use broker_metrics::{Metrics, TopicCounters};
use broker_quota::{ClientQuotas, Usage};
use broker_replication::fetch_session::{FetchSession, FetchSessionCache, SessionOwner};
use broker_replication::purgatory::Purgatory;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_transport::budget::MemoryBudget;
use broker_transport::buffers::BufferPool;
use controller::image::client_quotas::QuotaKey;
use controller::{LogPosition, MetadataImage, MetadataRecord};
use node_common::blocking;
use node_common::clock::Clock;
use node_common::sharded::shard_count;
use node_common::shared_timer::SharedTimer;
use protocol_codec::ApiKey;
use storage::fs::watch::{IoWatch, Latency};
use tests::load::measure::median;
use tokio::sync::Notify;

/// The assumed cost of moving a cache line between cores.
const SHARED_WRITE_NS: f64 = 100.0;

const CORES: usize = 32;
const MEMORY: u64 = 64 << 30;

const ROUNDS: usize = 15;
const CALLS_PER_ROUND: u32 = 100_000;

/// Which cores compete for the state of a step, and the number of writes to that state.
#[derive(Clone, Copy)]
enum Sharing {
    Node(u32),
    Shard(u32),
    Connection,
}

fn main() {
    println!("| Step | Measured ns | Shared writes | Shards | Calculated million per second |");
    println!("|---|--:|--:|--:|--:|");
    // Only a worker of the node's runtime takes disk permits.
    let runtime = blocking::runtime().expect("the runtime starts");
    let steps = runtime.spawn(async {
        let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        let context = RequestContext::internal(ApiKey::Produce, 9);
        buffers(&context.connection);
        metrics();
        sessions(&context.connection);
        quotas(&context.connection);
        waits(&waker);
        let watch = IoWatch::default();
        report("Disk permit and calls in flight", Sharing::Node(4), || {
            watch.call(Latency::Short, || black_box(()));
        });
    });
    runtime.block_on(steps).expect("no step panics");
}

/// Measures `step`, and prints its row.
fn report(name: &str, sharing: Sharing, mut step: impl FnMut()) {
    let round = |_| {
        let started = Instant::now();
        (0..CALLS_PER_ROUND).for_each(|_| step());
        started.elapsed().as_secs_f64() * 1e9 / f64::from(CALLS_PER_ROUND)
    };
    let ns = median(&(0..ROUNDS).map(round).collect::<Vec<_>>());
    let (writes, shards) = match sharing {
        Sharing::Node(writes) => (writes, 1),
        Sharing::Shard(writes) => (writes, shard_count(CORES, MEMORY)),
        Sharing::Connection => return println!("| {name} | {ns:.0} | 0 | | |"),
    };
    let millions = shards.div_ceil(2) as f64 * 1e3 / (ns + f64::from(writes) * SHARED_WRITE_NS);
    println!("| {name} | {ns:.0} | {writes} | {shards} | {millions:.1} |");
}

fn buffers(connection: &ConnectionInfo) {
    let budget = MemoryBudget::from_system_memory().share_of(connection);
    report("Permit for a read buffer", Sharing::Shard(2), || {
        black_box(budget.try_buffer()).expect("a permit is free");
    });
    let pool = Arc::new(BufferPool::for_all_cores());
    report("Pool of read buffers", Sharing::Shard(4), || {
        pool.release_small(black_box(pool.take_small()));
    });
    // The pool is locked twice, and counts its references.
    report("Memory for a request above 80 KiB", Sharing::Node(6), || {
        let mut buffer = pool.take_large(1 << 20);
        buffer.reservations.extend(budget.try_reserve(1 << 20));
        black_box(buffer);
    });
}

fn metrics() {
    let metrics = Metrics::new();
    report("Metrics of a request", Sharing::Node(3), || {
        metrics.requests.record(ApiKey::Produce, 9, black_box(Duration::from_micros(100)));
    });
    let topic = TopicCounters::default();
    report("Metrics of a batch", Sharing::Shard(6), || {
        metrics.topics.produced(black_box(&topic), 1, 1024);
    });
}

fn sessions(connection: &ConnectionInfo) {
    let config = BrokerConfig::load(&Sources::default()).expect("the defaults are valid").config;
    let cache = FetchSessionCache::new(&config.fetch);
    let owner = SessionOwner { principal: connection.principal(), is_follower: false };
    let id = cache.create(owner, FetchSession::new(true), 0);
    report("Fetch session", Sharing::Shard(4), || {
        let session = cache.take(owner, (id, 1), true, 0).expect("the session exists");
        cache.put_back(owner, session, 0);
    });
}

/// Measures the meters that all clients of one user share, while they are within their quotas.
fn quotas(connection: &ConnectionInfo) {
    let kinds = [
        ("Produce quota of one user", QuotaKey::ProducerByteRate, ApiKey::Produce),
        ("Fetch quota of one user", QuotaKey::ConsumerByteRate, ApiKey::Fetch),
        ("Request quota of one user", QuotaKey::RequestPercentage, ApiKey::Fetch),
    ];
    let quotas = ClientQuotas::new(Clock::new(), Windows { samples: 11, sample_ms: 1000 });
    for (name, key, api) in kinds {
        let entity = vec![("user".into(), None)];
        let record =
            MetadataRecord::ClientQuota { entity, key: key.name().into(), value: Some(1e15) };
        let position = LogPosition { index: 1, term: 1 };
        let image = controller::apply(&MetadataImage::default(), position, &[record]);
        quotas.update(&image.expect("the quota is valid").client_quotas);
        let usage = Usage {
            connection,
            client_id: "",
            api,
            request_bytes: 1024,
            acquired_bytes: 0,
            is_inter_broker: false,
        };
        // The time advances, so that the meter has all of its samples.
        let mut calls = 0;
        report(name, Sharing::Node(3), || {
            calls += 1;
            let now_ms = calls / 10;
            if key == QuotaKey::ConsumerByteRate {
                black_box(quotas.admit_fetch_at(connection, "", 1024, now_ms));
            } else {
                black_box(quotas.record_at(&usage, now_ms));
            }
        });
    }
}

/// Measures what a request adds if it waits: for replication, or for records.
fn waits(waker: &Waker) {
    let mut cx = Context::from_waker(waker);
    let deadline = tokio::time::Instant::now() + Duration::from_secs(3600);
    let timer = SharedTimer::default();
    report("Timeout of a waiting request", Sharing::Connection, || {
        assert!(pin!(timer.timeout_at(deadline, pending::<()>())).poll(&mut cx).is_pending());
    });
    report("Tokio's timers, for a request that times out", Sharing::Node(4), || {
        assert!(pin!(tokio::time::sleep_until(deadline)).poll(&mut cx).is_pending());
    });
    let followers = Purgatory::default();
    report("Waiting fetches of followers", Sharing::Node(2), || {
        followers.register(&Arc::new(Notify::new()));
    });
}
