//! Checks for a fallback from the bucket to direct replication, and for producers that its latency limits.

use std::collections::BTreeSet;

use super::finding::{Check, Finding};
use crate::configs::risks::BUCKET_PRODUCER_CONFIGS;
use crate::tier::status::BrokerStatus;

/// A shorter fallback is only advice, because it costs little.
const LASTING_SECONDS: u64 = 300;

pub(super) fn evaluate(brokers: &[BrokerStatus]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for broker in brokers {
        for fallback in &broker.transport.fallbacks {
            let message = format!(
                "broker {} has replicated directly instead of through the bucket for {} s, which causes traffic \
                 between zones: {}",
                broker.id, fallback.seconds, fallback.cause
            );
            findings.push(if fallback.seconds >= LASTING_SECONDS {
                Finding::problem(Check::Tier, message)
            } else {
                Finding::advice(Check::Tier, message)
            });
        }
    }
    let producers = brokers.iter().flat_map(|broker| &broker.transport.limited_producers);
    findings.extend(BTreeSet::from_iter(producers).into_iter().map(|producer| {
        let message = format!(
            "producer {:?} falls behind on topic {}, because each of its requests waits for replication through \
             the bucket; increase its batch size. {BUCKET_PRODUCER_CONFIGS}",
            producer.client_id, producer.topic
        );
        Finding::advice(Check::Tier, message)
    }));
    findings
}
