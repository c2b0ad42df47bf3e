//! Client and connection quotas (KIP-13, KIP-55, KIP-124, KIP-219).
//!
//! | file | contents |
//! |---|---|
//! | `rate.rs` | windowed rates, computed as in Kafka |
//! | `meters.rs` | the usage of each quota entity |
//! | `clients.rs` | produce, fetch and request quotas, and throttle times |
//! | `connections.rs` | connection creation rates |
//! | `addresses.rs` | per-IP limits and hostname resolution |
//! | `cpu_time.rs` | the CPU time of a connection |
//!
//! `broker_data_plane::dispatch` reports every request to the [`Quota`]. If that returns a throttle time, the
//! response carries it as `throttle_time_ms` and the connection is muted for that long (KIP-219). The configured quotas
//! are in the metadata ([`controller::image::client_quotas`]).
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod addresses;
mod clients;
mod connections;
pub mod cpu_time;
mod meters;
pub mod metrics;
mod rate;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::time::Duration;

use broker_config::BrokerConfig;
use broker_security::context::ConnectionInfo;
use controller::image::client_quotas::{ClientQuotasImage, QuotaKey};
use node_common::clock::Clock;
use protocol_codec::ApiKey;

pub use clients::ClientQuotas;
pub use connections::{ConnectionRates, RateDecision};
pub use meters::MeterSnapshot;

/// The client and connection quotas of this broker.
#[derive(Debug)]
pub struct Quotas {
    pub clients: ClientQuotas,
    pub connections: ConnectionRates,
}

impl Quotas {
    /// Creates the quota managers, with no client quotas set.
    pub fn new(clock: Clock, config: &BrokerConfig) -> Self {
        let windows = config.quotas.clients;
        Self {
            clients: ClientQuotas::new(clock, windows),
            connections: ConnectionRates::new(clock, windows, config.connections.rates.clone()),
        }
    }

    /// Applies the quotas from the metadata.
    pub fn update(&self, image: &ClientQuotasImage) {
        self.clients.update(image);
        self.connections.update(image);
    }
}

/// The resource usage of one request.
#[derive(Clone, Copy, Debug)]
pub struct Usage<'a> {
    pub connection: &'a ConnectionInfo,
    /// Empty if the client has none.
    pub client_id: &'a str,
    pub api: ApiKey,
    /// The size of the request frame.
    pub request_bytes: usize,
    /// The record bytes that a share consumer acquired. They are already locked for it, so it is throttled afterwards.
    pub acquired_bytes: usize,
    /// Inter-broker requests are never throttled, because that would delay clients too.
    pub is_inter_broker: bool,
}

/// Decides whether to throttle a client. It runs on the request path and must not block.
pub trait Quota: Debug + Send + Sync {
    /// Records the usage and returns the throttle time, which is zero within the quota.
    fn record(&self, usage: &Usage<'_>) -> Duration;

    /// Returns the maximum bytes per fetch. A larger response would throttle the client for longer than its request
    /// timeout.
    fn fetch_bytes_max(&self, _connection: &ConnectionInfo, _client_id: &str) -> usize {
        usize::MAX
    }

    /// Records a fetch of `bytes` if it fits into the quota, and returns zero. Otherwise it records nothing and returns
    /// the throttle time, and the response must omit the records. This holds across all of the client's connections.
    fn admit_fetch(
        &self,
        _connection: &ConnectionInfo,
        _client_id: &str,
        _bytes: usize,
    ) -> Duration {
        Duration::ZERO
    }

    /// Returns the time until the request quota covers the CPU time that all of the client's connections have recorded,
    /// apart from one burst. Muting each connection for this long enforces the quota for any number of connections.
    fn cpu_backlog(&self, _connection: &ConnectionInfo, _client_id: &str) -> Duration {
        Duration::ZERO
    }

    /// Returns the quota that has throttled the connection since the previous call, if any.
    fn take_exceeded(&self, _connection: &ConnectionInfo) -> Option<QuotaKey> {
        None
    }

    /// Returns whether any request quota is set. CPU time is measured only then.
    fn wants_cpu_time(&self) -> bool {
        false
    }
}
