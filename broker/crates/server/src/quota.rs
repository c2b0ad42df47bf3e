//! What the use of the broker costs a client (KIP-13, 55, 124, 219): nobody takes so much that others
//! starve.
//!
//! | file | holds |
//! |---|---|
//! | `quota/rate.rs` | how fast something goes, measured as Kafka does |
//! | `quota/meters.rs` | who has used how much |
//! | `quota/clients.rs` | bytes produced and fetched, processor time: who is throttled, and for how long |
//! | `quota/connections.rs` | how fast connections come |
//! | `quota/addresses.rs` | which addresses have a limit |
//! | `quota/cpu_time.rs` | what a connection takes of the processor |
//!
//! The request wrapper ([`crate::dispatch`]) tells the [`Quota`] of every request. Where it answers
//! with a time, the client is told (`throttle_time_ms`), and its connection is not read from for so
//! long (KIP-219). Which quotas apply to whom stands in the metadata
//! ([`controller::image::client_quotas`]).

mod addresses;
pub mod clients;
pub mod connections;
pub mod cpu_time;
pub mod meters;
pub mod metrics;
pub mod rate;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::time::Duration;

use broker_common::clock::Clock;
use broker_config::BrokerConfig;
use broker_security::context::ConnectionInfo;
use controller::image::client_quotas::ClientQuotasImage;
use protocol_codec::ApiKey;

pub use clients::{Account, ClientQuotas};
pub use connections::{Arrival, ConnectionRates};

/// All that this broker measures, and the limits that are set for it.
#[derive(Debug)]
pub struct Quotas {
    pub clients: ClientQuotas,
    pub connections: ConnectionRates,
}

impl Quotas {
    pub fn new(clock: Clock, config: &BrokerConfig) -> Self {
        let windows = config.quotas.clients;
        Self {
            clients: ClientQuotas::new(clock, windows),
            connections: ConnectionRates::new(clock, windows, config.connections.rates.clone()),
        }
    }

    /// Takes over what operators have set.
    pub fn follow(&self, image: &ClientQuotasImage) {
        self.clients.follow(image);
        self.connections.follow(image);
    }
}

/// One request, as far as it costs.
#[derive(Clone, Copy, Debug)]
pub struct Usage<'a> {
    pub connection: &'a ConnectionInfo,
    /// Empty if the client has none.
    pub client_id: &'a str,
    pub api: ApiKey,
    /// Bytes of the request's frame.
    pub request_bytes: usize,
    /// Bytes of the records that a share consumer has got. They are its own by now, so it pays afterwards.
    pub acquired_bytes: usize,
    /// False for a produce with acks=0.
    pub is_answered: bool,
    /// What brokers ask each other never waits: clients would wait for it.
    pub is_between_brokers: bool,
}

/// Decides who is slowed down. Asked once a request, on the request path: it must not block.
pub trait Quota: Debug + Send + Sync {
    /// Takes the usage down. Returns for how long the client is to be silent, zero for not at all.
    fn record(&self, usage: &Usage<'_>) -> Duration;

    /// The most bytes that a client may fetch at once: more would keep it silent for longer than it waits
    /// for an answer.
    fn fetch_bytes_max(&self, _connection: &ConnectionInfo, _client_id: &str) -> usize {
        usize::MAX
    }

    /// A consumer is about to get so many bytes of records. If that is too much for it, nothing is taken down,
    /// and the answer must be without them: for so long there are none for it, by whatever connection.
    fn admit_fetch(
        &self,
        _connection: &ConnectionInfo,
        _client_id: &str,
        _bytes: usize,
    ) -> Duration {
        Duration::ZERO
    }

    /// Whether anybody's processor time is limited: only then it is measured.
    fn wants_cpu_time(&self) -> bool {
        false
    }
}
