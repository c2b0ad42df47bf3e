//! Tests of the connection creation rate limits.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{BrokerConfig, Sources};
use controller::image::client_quotas::{IP, QuotaKey};
use node_common::clock::Clock;

use super::{WINDOWS, image};
use crate::{ConnectionRates, RateDecision};

const BUSY: &str = "10.0.0.1";
const OTHER: &str = "10.0.0.2";

fn rates(overrides: &[&str]) -> ConnectionRates {
    let own = ["listeners=A://:1,B://:2", "inter.broker.listener.name=B"];
    let map = "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT";
    let all = own.iter().chain([&map]).chain(overrides).map(|entry| (*entry).to_owned()).collect();
    let config = BrokerConfig::load(&Sources { overrides: all, ..Sources::default() });
    let config = config.unwrap().config;
    ConnectionRates::new(Clock::new(), WINDOWS, config.connections.rates)
}

/// Opens `count` connections at once. Returns the number served, the number rejected, and the last delay in
/// milliseconds.
fn connect(rates: &ConnectionRates, from: &str, to: &str, count: usize, now_ms: i64) -> [u128; 3] {
    let from: IpAddr = from.parse().unwrap();
    let to: Arc<str> = to.into();
    let mut result = [0, 0, 0];
    for _ in 0..count {
        match rates.on_accept_at(from, &to, now_ms) {
            RateDecision::Serve => result[0] += 1,
            RateDecision::Reject(_) => result[1] += 1,
            RateDecision::Wait(delay) => result[2] = delay.as_millis(),
        }
    }
    result
}

#[test]
fn enforces_configured_connection_rates() {
    let limits =
        ["max.connection.creation.rate=3", "listener.name.a.max.connection.creation.rate=2"];
    let rates = rates(&limits);
    // The limit allows 20 connections in ten seconds, and each further one waits half a second.
    assert_eq!(connect(&rates, BUSY, "A", 20, 0), [20, 0, 0]);
    assert_eq!(connect(&rates, OTHER, "A", 1, 0), [0, 0, 500]);
    // The inter-broker listener is metered separately, with the broker-wide limit.
    assert_eq!(connect(&rates, BUSY, "B", 30, 0), [30, 0, 0]);
    assert_eq!(connect(&rates, BUSY, "B", 1, 0), [0, 0, 333]);
    // The delay never exceeds one sample.
    assert_eq!(connect(&rates, OTHER, "A", 100, 0), [0, 0, 1000]);
    assert_eq!(connect(&rates, OTHER, "A", 1, WINDOWS.span_ms()), [1, 0, 0]);
}

#[test]
fn rejects_ip_over_quota_without_affecting_others() {
    let rates = rates(&["max.connection.creation.rate=2"]);
    let key = QuotaKey::ConnectionCreationRate;
    rates.update(&image(&[(&[(IP, "")], key, 5.0), (&[(IP, BUSY)], key, 1.0)]));
    assert_eq!(connect(&rates, BUSY, "A", 500, 0), [10, 490, 0]);
    assert_eq!(connect(&rates, &format!("::ffff:{BUSY}"), "A", 1, 0), [0, 1, 0]);
    assert_eq!(connect(&rates, OTHER, "A", 10, 0), [10, 0, 0]);
    let decision = rates.on_accept_at(BUSY.parse().unwrap(), &"A".into(), 0);
    assert_eq!(decision, RateDecision::Reject(Duration::from_secs(1)));
    rates.update(&image(&[]));
    assert_eq!(connect(&rates, BUSY, "B", 10, 0), [10, 0, 0]);
}

#[test]
fn ipv6_addresses_share_a_limit_only_beyond_the_memory_bound() {
    let rates = rates(&[]);
    let own = "2001:db8:1::1";
    let key = QuotaKey::ConnectionCreationRate;
    rates.update(&image(&[(&[(IP, "")], key, 1.0), (&[(IP, own)], key, 2.0)]));
    // As in Kafka each address has its own limit.
    for host in 0..25_000 {
        assert_eq!(connect(&rates, &format!("2001:db8:1::a:{host:x}"), "A", 11, 0), [10, 1, 0]);
    }
    let further =
        (0..100).map(|host| connect(&rates, &format!("2001:db8:1::b:{host:x}"), "A", 1, 0));
    assert_eq!(further.map(|[served, ..]| served).sum::<u128>(), 10);
    // Other networks and addresses with a specific quota are unaffected.
    assert_eq!(connect(&rates, "2001:db8:1:1::1", "A", 11, 0), [10, 1, 0]);
    assert_eq!(connect(&rates, own, "A", 21, 0), [20, 1, 0]);
}
