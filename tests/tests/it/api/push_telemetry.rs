//! PushTelemetry (KIP-714): metrics pushed by librdkafka and by a hand-written client appear in `/metrics`.

use super::get_telemetry_subscriptions::subscribe;
use protocol_codec::messages::push_telemetry::Request;
use protocol_codec::{ErrorCode, Uuid};
use rdkafka::ClientConfig;
use rdkafka::producer::BaseProducer;
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, CLIENT_METRICS};
use tests::coordinator::eventually;
use tests::metrics::scrape;
use tests::ports::free_port;

fn push(client: &mut Client, request: &Request) -> i16 {
    client.call(0, request).error_code
}

/// Encodes a nested Protobuf message of less than 128 bytes.
fn field(number: u8, message: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, u8::try_from(message.len()).unwrap()], message].concat()
}

/// OpenTelemetry's `MetricsData` with one gauge.
fn gauge(name: &str, value: f64) -> Vec<u8> {
    let point = [&[4 << 3 | 1], &value.to_le_bytes()[..]].concat();
    let metric = [field(1, name.as_bytes()), field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}

#[test]
fn exposes_pushed_metrics() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .with("telemetry.max.bytes", "20000");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap()).named("by-hand");
    let all =
        [("metrics", "*"), ("interval.ms", "100"), ("match", "client_software_name=librdkafka")];
    configs::set(&mut client, (CLIENT_METRICS, "all"), &all);
    let one = [("metrics", "*"), ("match", "client_id=by-hand")];
    configs::set(&mut client, (CLIENT_METRICS, "one"), &one);

    let subscription = subscribe(&mut client, Uuid::default());
    let instance = subscription.client_instance_id;
    let request = Request {
        client_instance_id: instance,
        subscription_id: subscription.subscription_id,
        metrics: gauge("a.b-c", 1.5).into(),
        ..Default::default()
    };
    let mut other = request.clone();
    other.subscription_id += 1;
    assert_eq!(push(&mut client, &other), i16::from(ErrorCode::UnknownSubscriptionId));
    assert_eq!(push(&mut client, &request), 0);
    assert_eq!(push(&mut client, &request), i16::from(ErrorCode::ThrottlingQuotaExceeded));
    let sample =
        format!("kafka_client_a_b_c{{client_id=\"by-hand\",client_instance_id=\"{instance}\"");
    assert!(scrape(&address).contains(&sample), "{sample}\n{}", scrape(&address));

    // A real client pushes on its own.
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap()).set("client.id", "real");
    let _producer: BaseProducer = config.create().unwrap();
    let is_from_client =
        |line: &str| line.starts_with("kafka_client_") && line.contains("\"real\"");
    let pushed = eventually(|| scrape(&address).lines().any(is_from_client).then_some(()));
    assert!(pushed.is_some(), "{}", scrape(&address));

    // A terminating push is not throttled, and no push may follow it.
    let metrics = vec![0; 20_001].into();
    let too_large = Request { terminating: true, metrics, ..request.clone() };
    assert_eq!(push(&mut client, &too_large), i16::from(ErrorCode::TelemetryTooLarge));
    assert_eq!(push(&mut client, &request), i16::from(ErrorCode::InvalidRequest));
    broker.stop();
}
