//! The bytes on each route, and the producers that the latency of the bucket limits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use broker_client::json_api::tier::LimitedProducer;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a producer is reported after its last request that has waited.
const LIMITED_FOR: Duration = Duration::from_secs(30);

/// The most producers that are reported, and the most characters of a client ID.
const LIMITED_MAX: usize = 16;
const CLIENT_ID_CHARS_MAX: usize = 100;

/// The route of a response. All but the first are reasons to send it directly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Bucket,
    SameRack,
    /// The requests to the store would cost more than the traffic.
    SmallTick,
    /// The follower is falling behind, or the leader is stopping.
    Urgent,
    LeaderFallback,
    FollowerFallback,
}

/// The label of each [`Route`], in their order.
const ROUTE_LABELS: [&str; 6] =
    ["bucket", "same_rack", "small_tick", "urgent", "leader_fallback", "follower_fallback"];

#[derive(Debug, Default)]
pub(crate) struct RouteCounters([AtomicU64; ROUTE_LABELS.len()]);

impl RouteCounters {
    pub(crate) fn add(&self, route: Route, bytes: usize) {
        self.0[route as usize].fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn collect(&self, out: &mut Exposition) {
        let help = "Bytes sent to the followers of topics with barnabas.replication.transport=bucket, by route.";
        for (route, bytes) in ROUTE_LABELS.into_iter().zip(&self.0) {
            out.counter(
                "barnabas_transit_bytes_total",
                help,
                &[("route", route)],
                bytes.load(Relaxed),
            );
        }
    }
}

/// The time of the last report for each producer.
#[derive(Debug, Default)]
pub(crate) struct LimitedProducers(Mutex<BTreeMap<LimitedProducer, Instant>>);

impl LimitedProducers {
    pub(crate) fn report(&self, client_id: &str, topic: &str) {
        let client_id = client_id.chars().take(CLIENT_ID_CHARS_MAX).collect();
        let producer = LimitedProducer { client_id, topic: topic.to_owned() };
        let mut producers = self.0.lock();
        producers.retain(|_, at| at.elapsed() < LIMITED_FOR);
        if producers.len() < LIMITED_MAX || producers.contains_key(&producer) {
            producers.insert(producer, Instant::now());
        }
    }

    pub(crate) fn recent(&self) -> Vec<LimitedProducer> {
        let producers = self.0.lock();
        let recent = producers.iter().filter(|(_, at)| at.elapsed() < LIMITED_FOR);
        recent.map(|(producer, _)| producer.clone()).collect()
    }
}
