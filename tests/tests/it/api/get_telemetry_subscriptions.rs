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
fn clients_are_asked_for_what_operators_want() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap()).named("by-hand");

    let told = subscribe(&mut client, Uuid::default());
    assert_eq!((told.error_code, told.requested_metrics.len()), (0, 0));
    assert_eq!((told.push_interval_ms, told.telemetry_max_bytes), (300_000, 1_048_576));
    let instance = told.client_instance_id;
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
    let told = subscribe(&mut client, instance);
    assert_eq!(told.requested_metrics, ["a.", "b.", "c."]);
    assert_eq!(told.push_interval_ms, 60_000);
    broker.stop();
}
