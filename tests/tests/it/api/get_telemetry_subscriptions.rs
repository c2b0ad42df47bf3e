//! GetTelemetrySubscriptions (KIP-714). Not compared with Kafka, which needs a telemetry plugin to serve it.

use protocol_codec::messages::get_telemetry_subscriptions::{Request, Response};
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, CLIENT_METRICS};

pub(super) fn subscribe(client: &mut Client, instance: Uuid) -> Response {
    client.call(0, &Request { client_instance_id: instance })
}

#[test]
fn returns_the_matching_subscriptions() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap()).named("by-hand");

    let response = subscribe(&mut client, Uuid::default());
    assert_eq!((response.error_code, response.requested_metrics.len()), (0, 0));
    assert_eq!((response.push_interval_ms, response.telemetry_max_bytes), (300_000, 1_048_576));
    let instance = response.client_instance_id;
    assert_ne!(instance, Uuid::default());
    let again = subscribe(&mut client, instance);
    assert_eq!(again.error_code, i16::from(ErrorCode::ThrottlingQuotaExceeded));

    for (name, metrics, interval, matches) in [
        ("some", "a.,b.", "3600000", "client_id=by-.*"),
        ("more", "b.,c.", "60000", "client_id=by-hand,client_source_address=127\\..*"),
        ("others", "*", "100", "client_id=hand"),
    ] {
        let keys = [("metrics", metrics), ("interval.ms", interval), ("match", matches)];
        configs::set(&mut client, (CLIENT_METRICS, name), &keys);
    }
    // A changed subscription is returned without throttling.
    let response = subscribe(&mut client, instance);
    assert_eq!(response.requested_metrics, ["a.", "b.", "c."]);
    assert_eq!(response.push_interval_ms, 60_000);
    let mut reconnected = Client::connect(&broker.bootstrap()).named("by-hand");
    assert_eq!(subscribe(&mut reconnected, instance).error_code, 0);
    broker.stop();
}
