//! Computes a client's subscription: the union of all matching client metrics configs.

use std::collections::BTreeSet;

use controller::image::configs::{ConfigResourceType, ConfigsImage, ResourceConfigs};
use node_common::pattern::Pattern;
use protocol_codec::StrBytes;
use protocol_codec::records::crc32c;

use super::TelemetryClient;

/// The push interval if none is configured. Clients without a subscription poll for one at this interval.
const DEFAULT_INTERVAL_MS: i32 = 300_000;

/// The wildcard for all metrics.
const ALL: &str = "*";

/// The metrics that one client must push, and how often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Changes whenever the metrics or the interval change.
    pub id: i32,
    /// Metric name prefixes: only `*` for all metrics, empty for none.
    pub metrics: Vec<StrBytes>,
    pub interval_ms: i32,
}

/// Returns the subscription for `client`.
pub fn for_client(configs: &ConfigsImage, client: &TelemetryClient) -> Subscription {
    let mut metrics = BTreeSet::new();
    let mut interval_ms = DEFAULT_INTERVAL_MS;
    let subscriptions =
        configs.of_type(ConfigResourceType::ClientMetrics).map(|(_, configs)| configs);
    for subscription in subscriptions.filter(|subscription| matches(subscription, client)) {
        metrics.extend(list(subscription, "metrics"));
        let interval = subscription.get("interval.ms").and_then(|text| text.trim().parse().ok());
        interval_ms = interval_ms.min(interval.unwrap_or(DEFAULT_INTERVAL_MS));
    }
    if metrics.contains(ALL) {
        metrics = BTreeSet::from([ALL]);
    }
    let contents = format!("{metrics:?} {interval_ms} {}", client.instance_id);
    Subscription {
        id: crc32c(contents.as_bytes()).cast_signed(),
        metrics: metrics.into_iter().map(StrBytes::from).collect(),
        interval_ms,
    }
}

fn list<'a>(configs: &'a ResourceConfigs, name: &str) -> impl Iterator<Item = &'a str> {
    let text = configs.get(name).map_or("", |text| &**text);
    text.split(',').map(str::trim).filter(|element| !element.is_empty())
}

/// Returns whether every condition of the subscription holds. An invalid expression matches no client.
fn matches(subscription: &ResourceConfigs, client: &TelemetryClient) -> bool {
    let holds = |condition: &str| {
        let Some((selector, expression)) = condition.split_once('=') else { return false };
        let value = match selector.trim() {
            "client_instance_id" => client.instance_id.to_string(),
            "client_id" => client.id.to_string(),
            "client_software_name" => client.software_name.to_string(),
            "client_software_version" => client.software_version.to_string(),
            "client_source_address" => client.address.clone(),
            "client_source_port" => client.port.to_string(),
            _ => return false,
        };
        Pattern::new(expression.trim()).is_ok_and(|pattern| pattern.matches(&value))
    };
    list(subscription, "match").all(holds)
}
