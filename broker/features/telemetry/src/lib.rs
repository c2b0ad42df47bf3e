//! Client telemetry (KIP-714). An operator subscribes to client metrics with `barnabas client-metrics`, the clients
//! push them, and `/metrics` exports them next to the broker's own.
//!
//! - [`subscription`]: the metrics that a client must push, from the cluster's configs
//! - `instances`: the known clients and their latest metrics
//! - `otlp`: the decoder for the supported OpenTelemetry messages
//!
//! Invariant: the stored state is bounded regardless of the pushed metrics, and expires when a client becomes inactive.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod instances;
mod otlp;
pub mod subscription;
#[cfg(test)]
mod tests;

use broker_security::context::RequestContext;
use node_common::blocking;
use node_common::fair_cache::CacheUsage;
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::messages::push_telemetry;
use protocol_codec::records::Compression;
use protocol_codec::records::compression::Decompressor;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use self::instances::Instances;
use self::subscription::Subscription;

/// The decompressed size may exceed the message size limit by this factor, because metric names repeat.
const DECOMPRESSED_FACTOR: usize = 8;

/// The length limit for client-supplied names. They can be 32,767 bytes long and are repeated as labels on every
/// sample.
const NAME_CHARS_MAX: usize = 256;

/// The identity of a client that pushes metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TelemetryClient {
    pub principal: Principal,
    /// Assigned by the first broker that the client contacts, and kept by the client.
    pub instance_id: Uuid,
    pub id: StrBytes,
    pub software_name: StrBytes,
    pub software_version: StrBytes,
    pub address: String,
    pub port: u16,
}

impl TelemetryClient {
    /// Creates the identity of the client that sent a request.
    pub fn new(instance_id: Uuid, context: &RequestContext) -> Self {
        let (software_name, software_version) =
            context.connection.client_software().cloned().unwrap_or_default();
        // Copy the names, because the client id is a slice of the request buffer.
        let name =
            |text: &str| StrBytes::from(text.chars().take(NAME_CHARS_MAX).collect::<String>());
        let software_name = name(&software_name);
        let software_version = name(&software_version);
        let id = name(&context.client_id());
        let peer = context.connection.peer;
        let address = peer.ip().to_string();
        let port = peer.port();
        let principal = context.connection.principal().clone();
        Self { principal, instance_id, id, software_name, software_version, address, port }
    }

    /// Returns the approximate size in bytes of the labels that identify this client on one sample.
    fn size(&self) -> usize {
        300 + self.id.len() + self.software_name.len()
    }
}

/// The telemetry state of all clients that push to this broker.
#[derive(Debug, Default)]
pub struct Telemetry(Mutex<Instances>);

impl Telemetry {
    /// Records that a client has received its subscription.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if it received the same one on this connection less than an interval ago.
    /// `INVALID_REQUEST` if the instance ID belongs to another principal.
    pub fn subscribe(
        &self,
        client: &TelemetryClient,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        self.0.lock().subscribe(client, subscription, now_ms)
    }

    /// Replaces a client's metrics with the pushed ones.
    ///
    /// # Errors
    /// As in Kafka: the errors of `Instances::admit`, `TELEMETRY_TOO_LARGE`, `UNSUPPORTED_COMPRESSION_TYPE`, or
    /// `INVALID_RECORD` if the payload is not OTLP.
    pub fn push(
        &self,
        client: &TelemetryClient,
        subscription: &Subscription,
        request: &push_telemetry::Request,
        bytes_max: usize,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        self.0.lock().admit(client, subscription, request, now_ms)?;
        let compression =
            u8::try_from(request.compression_type).ok().and_then(Compression::from_id);
        let compression = compression.ok_or(ErrorCode::UnsupportedCompressionType)?;
        if request.metrics.len() > bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        // Metrics without a subscription are dropped.
        if request.metrics.is_empty() || subscription.metrics.is_empty() {
            return Ok(());
        }
        let samples = blocking::allow_heavy(|| {
            let decompressed =
                decompress(compression, &request.metrics, bytes_max * DECOMPRESSED_FACTOR)?;
            otlp::read(&decompressed).ok()
        });
        let samples = samples.ok_or(ErrorCode::InvalidRecord)?;
        let bytes = samples.size() + samples.len() * client.size();
        self.0.lock().store(client, samples, bytes, now_ms);
        Ok(())
    }

    /// Returns the use of the cache of client instances.
    pub fn usage(&self, now_ms: i64) -> CacheUsage {
        self.0.lock().usage(now_ms)
    }

    /// Writes the clients' metrics for `/metrics`.
    pub fn collect(&self, now_ms: i64, out: &mut Exposition) {
        self.0.lock().collect(now_ms, out);
    }
}

fn decompress(compression: Compression, compressed: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let mut decompressor = Decompressor::new(compression, compressed, bytes_max).ok()?;
    let mut bytes = Vec::new();
    loop {
        let window = decompressor.window().ok()?;
        if window.is_empty() {
            return Some(bytes);
        }
        bytes.extend_from_slice(window);
        let read = window.len();
        decompressor.consume(read);
    }
}
