//! Client quota usage and throttle times, under the JMX exporter names of Kafka's metrics.

use controller::image::client_quotas::QuotaKey;
use node_common::prometheus::exposition::Exposition;

use crate::Quotas;

/// The name and help text of a usage rate and of its throttle time.
type Names = [(&'static str, &'static str); 2];

const THROTTLED: &str = "Average recent throttle time in milliseconds.";

const PRODUCED: Names = [
    ("kafka_server_produce_byte_rate", "Bytes produced per second."),
    ("kafka_server_produce_throttle_time", THROTTLED),
];

const FETCHED: Names = [
    ("kafka_server_fetch_byte_rate", "Bytes fetched per second."),
    ("kafka_server_fetch_throttle_time", THROTTLED),
];

const REQUESTS: Names = [
    ("kafka_server_request_request_time", "Request processing time, in percent of one CPU."),
    ("kafka_server_request_throttle_time", THROTTLED),
];

/// Writes the usage of every client, listener and address that is metered.
pub fn collect(quotas: &Quotas, out: &mut Exposition) {
    for (key, shares) in quotas.clients.metered() {
        let [rate, throttled] = match key {
            QuotaKey::ProducerByteRate => PRODUCED,
            QuotaKey::ConsumerByteRate => FETCHED,
            _ => REQUESTS,
        };
        for metered in shares {
            let labels = [("user", &*metered.share.user), ("client_id", &*metered.share.client_id)];
            out.gauge(rate.0, rate.1, &labels, metered.per_second);
            if let Some(throttle_ms) = metered.throttle_ms {
                out.gauge(throttled.0, throttled.1, &labels, throttle_ms);
            }
        }
    }
    let name = "kafka_server_socket_server_metrics_connection_accept_rate";
    let help = "Connections accepted per second, by listener and by IP address with a quota.";
    for metered in quotas.connections.listeners() {
        out.gauge(name, help, &[("listener", &*metered.share)], metered.per_second);
    }
    for metered in quotas.connections.addresses() {
        out.gauge(name, help, &[("ip", &metered.share.to_string())], metered.per_second);
    }
}

#[cfg(test)]
mod tests {
    use controller::image::client_quotas::USER;
    use controller::{LogPosition, MetadataImage, MetadataRecord, apply};
    use protocol_codec::ApiKey;

    use super::*;
    use crate::{Quota, Usage};
    use broker_config::{BrokerConfig, SecurityProtocol, Sources};
    use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind};
    use node_common::clock::Clock;

    #[tokio::test(start_paused = true)]
    async fn the_usage_of_a_client_with_a_quota_is_exported() {
        let config = BrokerConfig::load(&Sources::default()).unwrap().config;
        let quotas = Quotas::new(Clock::new(), &config);
        let key = QuotaKey::ProducerByteRate.name().into();
        let entity = vec![(USER.into(), None)];
        let record = MetadataRecord::ClientQuota { entity, key, value: Some(1.0) };
        let image = apply(&MetadataImage::default(), LogPosition::default(), &[record]).unwrap();
        quotas.update(&image.client_quotas);
        let name = "CLIENTS".into();
        let protocol = SecurityProtocol::Plaintext;
        let listener = ListenerInfo { name, kind: ListenerKind::Broker, protocol };
        let peer = "127.0.0.1:1".parse().unwrap();
        quotas.connections.on_accept(std::net::SocketAddr::ip(&peer), &listener.name);
        let connection = &ConnectionInfo::new(0, &listener, peer);
        let usage = Usage {
            connection,
            client_id: "writer",
            api: ApiKey::Produce,
            request_bytes: 5000,
            acquired_bytes: 0,
            is_inter_broker: false,
        };
        assert!(!quotas.clients.record(&usage).is_zero());
        let mut out = Exposition::default();
        collect(&quotas, &mut out);
        let text = out.finish();
        for start in [
            "kafka_server_produce_byte_rate{user=\"ANONYMOUS\",client_id=\"\"} ",
            "kafka_server_produce_throttle_time{user=\"ANONYMOUS\",client_id=\"\"} ",
            "kafka_server_socket_server_metrics_connection_accept_rate{listener=\"CLIENTS\"} 0.1",
        ] {
            assert!(text.lines().any(|line| line.starts_with(start)), "{start}\n{text}");
        }
    }
}
