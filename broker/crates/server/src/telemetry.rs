//! What clients say of themselves (KIP-714): an operator subscribes to metrics of some clients
//! (`kafka-client-metrics.sh`), they push them, and `/metrics` shows them beside the broker's own.
//!
//! - [`subscription`]: which metrics a client is asked for, out of the cluster's configs
//! - [`instances`]: the clients that were heard of, and the last that each has pushed
//! - [`otlp`]: OpenTelemetry's messages, as far as they are shown
//!
//! Invariant: what is kept is bounded, whoever pushes, and goes when its client is not heard of any more.

pub mod instances;
pub mod otlp;
pub mod subscription;
#[cfg(test)]
mod tests;

use broker_common::blocking;
use broker_common::principal::Principal;
use broker_common::prometheus::exposition::Exposition;
use broker_security::context::RequestContext;
use parking_lot::Mutex;
use protocol_codec::messages::push_telemetry;
use protocol_codec::records::Compression;
use protocol_codec::records::compression::Decompressor;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use self::instances::Instances;
use self::subscription::Subscription;

/// How much larger than the limit of a message its contents may be: metrics repeat their names.
const UNPACKED_FACTOR: usize = 8;

/// Of the names that a client gives itself: they stand beside each of its numbers, and may have 32,767 bytes.
const NAME_CHARS_MAX: usize = 256;

/// Who pushes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    pub principal: Principal,
    /// Chosen by the first broker that was asked; the client keeps it.
    pub instance_id: Uuid,
    pub id: StrBytes,
    pub software_name: StrBytes,
    pub software_version: StrBytes,
    pub address: String,
    pub port: u16,
}

impl Client {
    pub fn new(instance_id: Uuid, context: &RequestContext) -> Self {
        let (software_name, software_version) =
            context.connection.client_software().cloned().unwrap_or_default();
        // Copies: the id is a slice of the request's frame.
        let name =
            |said: &str| StrBytes::from(said.chars().take(NAME_CHARS_MAX).collect::<String>());
        let (software_name, software_version) = (name(&software_name), name(&software_version));
        let id = name(&context.client_id());
        let peer = context.connection.peer;
        let (address, port) = (peer.ip().to_string(), peer.port());
        let principal = context.connection.principal().clone();
        Self { principal, instance_id, id, software_name, software_version, address, port }
    }

    /// About what it takes to say whose a number is, in bytes.
    fn size(&self) -> usize {
        300 + self.id.len() + self.software_name.len()
    }
}

/// The clients that push here.
#[derive(Debug, Default)]
pub struct Telemetry(Mutex<Instances>);

impl Telemetry {
    /// Notes that a client has been told its subscription.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED`: it was told the same less than an interval ago.
    /// `INVALID_REQUEST` if the instance ID belongs to another principal.
    pub fn subscribe(
        &self,
        client: &Client,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        self.0.lock().subscribe(client, subscription, now_ms)
    }

    /// Takes a client's metrics in the place of the last ones.
    ///
    /// # Errors
    /// As Kafka's: see [`Instances::admit`]; `TELEMETRY_TOO_LARGE`, `UNSUPPORTED_COMPRESSION_TYPE`;
    /// `INVALID_RECORD` for what is not OpenTelemetry's.
    pub fn push(
        &self,
        client: &Client,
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
        // Nobody has asked for what comes without a subscription.
        if request.metrics.is_empty() || subscription.metrics.is_empty() {
            return Ok(());
        }
        let samples = blocking::allow_heavy(|| {
            let unpacked = unpack(compression, &request.metrics, bytes_max * UNPACKED_FACTOR)?;
            otlp::read(&unpacked).ok()
        });
        let samples = samples.ok_or(ErrorCode::InvalidRecord)?;
        let bytes = samples.size() + samples.len() * client.size();
        self.0.lock().keep(client, samples, bytes, now_ms);
        Ok(())
    }

    /// What `/metrics` shows of the clients.
    pub fn collect(&self, now_ms: i64, out: &mut Exposition) {
        self.0.lock().collect(now_ms, out);
    }
}

fn unpack(compression: Compression, packed: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let mut decompressor = Decompressor::new(compression, packed, bytes_max).ok()?;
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
