//! Tests with hand-encoded pushes: the exported samples and the limits.

use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::messages::push_telemetry::Request;
use protocol_codec::{ErrorCode, Uuid};

use super::subscription::Subscription;
use super::{Telemetry, TelemetryClient};

/// Encodes a length-delimited field.
fn field(number: u8, message: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    let mut length = message.len();
    while length >= 0x80 {
        bytes.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    [&bytes, message].concat()
}

fn attribute(name: &str, value: &str) -> Vec<u8> {
    field(1, &[field(1, name.as_bytes()), field(2, &field(1, value.as_bytes()))].concat())
}

/// Encodes a `MetricsData` with `count` gauge samples and these resource attributes.
fn gauges(attributes: &[u8], count: usize) -> Vec<u8> {
    let point = [&[4 << 3 | 1], &1.5_f64.to_le_bytes()[..]].concat();
    let metric = [field(1, b"a"), field(5, &field(1, &point).repeat(count))].concat();
    field(1, &[field(1, attributes), field(2, &field(2, &metric))].concat())
}

fn subscribed_to(metrics: &[&str], id: i32) -> Subscription {
    let metrics = metrics.iter().map(|metric| (*metric).into()).collect();
    Subscription { id, metrics, interval_ms: 1_000 }
}

fn client() -> TelemetryClient {
    TelemetryClient {
        principal: Principal::user("alice"),
        instance_id: Uuid::from_bytes([1; 16]),
        id: "by-hand".into(),
        software_name: "".into(),
        software_version: "".into(),
        address: String::new(),
        port: 0,
    }
}

fn push(
    telemetry: &Telemetry,
    subscription: &Subscription,
    metrics: Vec<u8>,
    now_ms: i64,
) -> Result<(), ErrorCode> {
    let request = Request {
        client_instance_id: client().instance_id,
        subscription_id: subscription.id,
        metrics: metrics.into(),
        ..Request::default()
    };
    telemetry.push(&client(), subscription, &request, 1 << 20, now_ms)
}

/// Returns the exported client samples.
fn exported(telemetry: &Telemetry, now_ms: i64) -> Vec<String> {
    let mut out = Exposition::default();
    telemetry.collect(now_ms, &mut out);
    let text = out.finish();
    text.lines().filter(|line| line.starts_with("kafka_client_")).map(str::to_owned).collect()
}

#[test]
fn labels_and_total_size_are_limited() {
    let telemetry = Telemetry::default();
    let many: Vec<u8> = (0..200).flat_map(|n| attribute(&format!("a{n}"), "x")).collect();
    push(&telemetry, &subscribed_to(&["*"], 1), gauges(&many, 1), 0).unwrap();
    let samples = exported(&telemetry, 0);
    assert_eq!(samples.len(), 1);
    assert_eq!(samples[0].matches("=\"x\"").count(), 100, "{samples:?}");

    // Every sample would repeat this label, which exceeds the limit for one client.
    let large = attribute("large", &"x".repeat(10_000));
    push(&telemetry, &subscribed_to(&["*"], 1), gauges(&large, 2_000), 1_000).unwrap();
    assert_eq!(
        exported(&telemetry, 1_000),
        Vec::<String>::new(),
        "the previous samples are dropped too"
    );
}

#[test]
fn decoding_stops_at_the_label_limit() {
    let labels: Vec<u8> = (0..100).flat_map(|n| attribute(&format!("a{n}"), "x")).collect();
    assert_eq!(super::otlp::read(&gauges(&labels, 5_000)).unwrap().len(), 1_500);
}

#[test]
fn reserved_label_names_are_rewritten() {
    let telemetry = Telemetry::default();
    let attributes = [attribute("__name__", "up"), attribute("_9", "x"), attribute("", "y")];
    push(&telemetry, &subscribed_to(&["*"], 1), gauges(&attributes.concat(), 1), 0).unwrap();
    let samples = exported(&telemetry, 0);
    assert!(samples[0].starts_with("kafka_client_a{_=\"y\",_9=\"x\","), "{samples:?}");
    assert!(samples[0].contains(",name__=\"up\""), "{samples:?}");
}

#[test]
fn metrics_without_a_subscription_are_not_exported() {
    let telemetry = Telemetry::default();
    let active = subscribed_to(&["*"], 1);
    let ended = subscribed_to(&[], 2);
    push(&telemetry, &active, gauges(&[], 3), 0).unwrap();
    assert_eq!(exported(&telemetry, 0).len(), 3);

    // The subscription is deleted, and the client learns of it at its next push.
    push(&telemetry, &ended, Vec::new(), 1_000).unwrap();
    assert_eq!(exported(&telemetry, 1_000), Vec::<String>::new());
    push(&telemetry, &ended, gauges(&[], 3), 2_000).unwrap();
    assert_eq!(exported(&telemetry, 2_000), Vec::<String>::new());
}

#[test]
fn another_principal_cannot_evict_or_use_an_instance() {
    let telemetry = Telemetry::default();
    let subscription = subscribed_to(&["*"], 1);
    push(&telemetry, &subscription, gauges(&[], 3), 0).unwrap();
    let bob = TelemetryClient { principal: Principal::user("bob"), ..client() };
    assert_eq!(telemetry.subscribe(&bob, &subscription, 1), Err(ErrorCode::InvalidRequest));
    for number in 1..20_000_u128 {
        let flood =
            TelemetryClient { instance_id: Uuid::from_bytes(number.to_be_bytes()), ..bob.clone() };
        assert_eq!(telemetry.subscribe(&flood, &subscription, 1), Ok(()));
    }
    assert_eq!(exported(&telemetry, 2).len(), 3);
}
