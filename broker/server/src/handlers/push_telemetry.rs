//! PushTelemetry: receives the metrics that a client is subscribed to (KIP-714).

use broker_security::context::RequestContext;
use broker_telemetry::{TelemetryClient, subscription};
use protocol_codec::messages::push_telemetry::{Request, Response};

use crate::features::Features;
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let _turn = broker.net().cpu.turn(&context.connection).await;
    let client = TelemetryClient::new(request.client_instance_id, context);
    let subscription = subscription::for_client(&broker.image().configs, &client);
    let now_ms = broker.clock().monotonic_ms();
    let bytes_max = broker.config().observability.telemetry_max_bytes;
    let pushed =
        Features::of(broker).telemetry.push(&client, &subscription, &request, bytes_max, now_ms);
    Response { error_code: pushed.err().map_or(0, Into::into), ..Default::default() }
}
