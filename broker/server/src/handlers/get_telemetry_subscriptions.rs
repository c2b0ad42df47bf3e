//! GetTelemetrySubscriptions: returns which metrics a client should push, and how often (KIP-714).

use broker_security::context::RequestContext;
use broker_telemetry::{TelemetryClient, subscription};
use protocol_codec::messages::get_telemetry_subscriptions::{Request, Response};
use protocol_codec::records::Compression;

use crate::features::Features;
use broker_data_plane::broker::Broker;

/// The accepted compression types, in order of preference.
const ACCEPTED: [Compression; 4] =
    [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let instance_id = match request.client_instance_id {
        id if id.is_zero() => storage::random_id::random_uuid().unwrap_or_default(),
        id => id,
    };
    let client = TelemetryClient::new(instance_id, context);
    let subscription = subscription::for_client(&broker.image().configs, &client);
    let now_ms = broker.clock().monotonic_ms();
    if let Err(error) = Features::of(broker).telemetry.subscribe(&client, &subscription, now_ms) {
        return Response { error_code: error.into(), ..Default::default() };
    }
    Response {
        client_instance_id: instance_id,
        subscription_id: subscription.id,
        accepted_compression_types: ACCEPTED.map(|kind| kind as i8).to_vec(),
        push_interval_ms: subscription.interval_ms,
        telemetry_max_bytes: i32::try_from(broker.config().observability.telemetry_max_bytes)
            .unwrap_or(i32::MAX),
        // Prometheus expects cumulative values.
        delta_temporality: false,
        requested_metrics: subscription.metrics,
        ..Default::default()
    }
}
