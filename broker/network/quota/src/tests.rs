//! Tests of quotas with a simulated clock, and comparisons with Kafka's quota classes.

mod connections;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_config::quota::Windows;
use broker_config::{BrokerConfig, SecurityProtocol, Sources};
use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind};
use controller::image::client_quotas::{ClientQuotasImage, QuotaKey};
use controller::{LogPosition, MetadataImage, MetadataRecord, apply};
use node_common::clock::Clock;
use node_common::principal::Principal;
use protocol_codec::ApiKey;

use super::cpu_time::CpuTime;
use super::rate::Rate;
use super::{ClientQuotas, Usage, cpu_time};

const WINDOWS: Windows = Windows { samples: 11, sample_ms: 1000 };

/// One MiB.
const MB: usize = 1 << 20;

/// An entity such as `("user", "alice")`, and one of its quotas. An empty name means the default entity.
type QuotaEntry<'a> = (&'a [(&'a str, &'a str)], QuotaKey, f64);

pub(super) fn image(quotas: &[QuotaEntry<'_>]) -> ClientQuotasImage {
    let record = |(entity, key, value): &QuotaEntry<'_>| {
        let part = |(kind, name): &(&str, &str)| {
            ((*kind).into(), (!name.is_empty()).then(|| (*name).into()))
        };
        let mut entity: Vec<_> = entity.iter().map(part).collect();
        entity.sort();
        MetadataRecord::ClientQuota { entity, key: key.name().into(), value: Some(*value) }
    };
    let records: Vec<_> = quotas.iter().map(record).collect();
    let position = LogPosition { index: 1, term: 1 };
    apply(&MetadataImage::default(), position, &records).unwrap().client_quotas
}

fn quotas(image: &ClientQuotasImage) -> ClientQuotas {
    let quotas = ClientQuotas::new(Clock::new(), WINDOWS);
    quotas.update(image);
    quotas
}

fn connection(user: &str) -> ConnectionInfo {
    let name: Arc<str> = "SSL".into();
    let protocol = SecurityProtocol::Ssl;
    let listener = ListenerInfo { name, kind: ListenerKind::Broker, protocol };
    let info = ConnectionInfo::new(0, &listener, "127.0.0.1:1".parse().unwrap());
    info.authenticated_as(Principal::user(user));
    info
}

fn produce<'a>(connection: &'a ConnectionInfo, client_id: &'a str, bytes: usize) -> Usage<'a> {
    Usage {
        connection,
        client_id,
        api: ApiKey::Produce,
        request_bytes: bytes,
        acquired_bytes: 0,
        is_inter_broker: false,
    }
}

fn ms(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap()
}

/// Returns the bytes that a producer writes until `until_ms`, if each request takes a millisecond.
fn produced(quotas: &ClientQuotas, usage: &Usage<'_>, until_ms: i64) -> usize {
    let mut now_ms = 0;
    let mut bytes = 0;
    while now_ms < until_ms {
        bytes += usage.request_bytes;
        now_ms += 1 + ms(quotas.record_at(usage, now_ms));
    }
    bytes
}

/// Returns the bytes that a consumer gets until `until_ms`, if it reconnects and retries every millisecond.
fn fetched(quotas: &ClientQuotas, user: &str, at_once: usize, until_ms: i64) -> usize {
    let mut bytes = 0;
    for now_ms in 0..until_ms {
        if quotas.admit_fetch_at(&connection(user), "", at_once, now_ms).is_zero() {
            bytes += at_once;
        }
    }
    bytes
}

#[test]
fn enforces_byte_rates_per_user() {
    let alice: &[_] = &[("user", "alice")];
    let quotas = quotas(&image(&[
        (alice, QuotaKey::ProducerByteRate, MB as f64),
        (alice, QuotaKey::ConsumerByteRate, 2.0 * MB as f64),
    ]));
    let alice = connection("alice");
    let bob = connection("bob");
    // Use whole windows. As in Kafka, an idle client may burst ten seconds' worth of its quota.
    let seconds = 33;
    let written = produced(&quotas, &produce(&alice, "p", MB / 8), seconds * 1000);
    let read = fetched(&quotas, "alice", MB / 4, seconds * 1000);
    for (bytes, expected) in [(written, MB), (read, 2 * MB)] {
        let rate = bytes as f64 / seconds as f64;
        assert!((rate / expected as f64 - 1.0).abs() < 0.1, "{rate} instead of {expected}");
    }
    // A client without a quota is never throttled.
    let free = produced(&quotas, &produce(&bob, "p", MB), 1000);
    assert_eq!(free, 1000 * MB);
}

#[test]
fn user_quota_is_shared_and_client_id_quotas_are_separate() {
    let quotas = quotas(&image(&[
        (&[("user", "alice")], QuotaKey::ProducerByteRate, 1000.0),
        (&[("client-id", "")], QuotaKey::ProducerByteRate, 1000.0),
    ]));
    let first = connection("alice");
    let second = connection("alice");
    let bob = connection("bob");
    assert_eq!(quotas.record_at(&produce(&first, "a", 10_000), 0), Duration::ZERO);
    // This is twice the quota for ten seconds.
    assert_eq!(quotas.record_at(&produce(&second, "b", 10_000), 0), Duration::from_secs(10));
    assert_eq!(quotas.record_at(&produce(&bob, "a", 10_000), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&bob, "b", 10_000), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&bob, "a", 5000), 0), Duration::from_secs(5));
}

/// Kafka's `DefaultQuotaCallback` looks up only quotas of users for an empty client ID.
#[test]
fn only_user_quotas_apply_to_an_empty_client_id() {
    let quotas = quotas(&image(&[
        (&[("client-id", "")], QuotaKey::ProducerByteRate, 1.0),
        (&[("user", ""), ("client-id", "")], QuotaKey::ProducerByteRate, 1.0),
        (&[("user", "alice"), ("client-id", "")], QuotaKey::ProducerByteRate, 1.0),
        (&[("user", "alice")], QuotaKey::ProducerByteRate, 1000.0),
    ]));
    let alice = connection("alice");
    let bob = connection("bob");
    assert_eq!(quotas.record_at(&produce(&bob, "", 20_000), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&alice, "", 20_000), 0), Duration::from_secs(10));
}

#[test]
fn quota_change_applies_immediately_and_keeps_usage() {
    let alice: &[_] = &[("user", "alice")];
    let of = |rate| image(&[(alice, QuotaKey::ProducerByteRate, rate)]);
    let quotas = quotas(&of(10_000.0));
    let alice = connection("alice");
    assert_eq!(quotas.record_at(&produce(&alice, "a", 10_000), 0), Duration::ZERO);
    quotas.update(&of(500.0));
    assert_eq!(quotas.record_at(&produce(&alice, "a", 0), 0), Duration::from_secs(10));
    quotas.update(&ClientQuotasImage::default());
    assert_eq!(quotas.record_at(&produce(&alice, "a", 10_000), 0), Duration::ZERO);
}

#[test]
fn inter_broker_requests_are_never_throttled() {
    let quotas = quotas(&image(&[(&[("user", "")], QuotaKey::ProducerByteRate, 1.0)]));
    let broker = connection("broker");
    let usage = produce(&broker, "", MB);
    let between = Usage { is_inter_broker: true, ..usage };
    assert_eq!(quotas.record_at(&between, 0), Duration::ZERO);
    assert!(quotas.record_at(&usage, 0) > Duration::ZERO);
}

#[test]
fn admits_oversized_batch_after_idle_period() {
    let quotas = quotas(&image(&[(&[("user", "")], QuotaKey::ConsumerByteRate, 1000.0)]));
    let fetch = |bytes, now_ms| ms(quotas.admit_fetch_at(&connection("alice"), "", bytes, now_ms));
    assert_eq!(fetch(MB, 0), 0);
    assert!(fetch(1, 0) > 1_000_000);
    assert!(fetch(1, WINDOWS.span_ms() - 1) > 0);
    assert_eq!(fetch(MB, WINDOWS.span_ms()), 0);
}

#[test]
fn does_not_meter_unauthenticated_connections() {
    let quotas = quotas(&image(&[(&[("client-id", "")], QuotaKey::ProducerByteRate, 1.0)]));
    let protocol = SecurityProtocol::SaslPlaintext;
    let listener = ListenerInfo { name: "S".into(), kind: ListenerKind::Broker, protocol };
    let unauthenticated = ConnectionInfo::new(0, &listener, "127.0.0.1:1".parse().unwrap());
    assert_eq!(quotas.record_at(&produce(&unauthenticated, "made up", MB), 0), Duration::ZERO);
    assert_eq!(quotas.metered_at(0).map(|(_, metered)| metered.len()).sum::<usize>(), 0);
}

/// The user's further client IDs share one meter, and other users are unaffected.
#[test]
fn bounds_client_ids_per_user() {
    let quotas = quotas(&image(&[(&[("client-id", "")], QuotaKey::ProducerByteRate, 1000.0)]));
    let alice = connection("alice");
    let bob = connection("bob");
    for id in 0..25_000 {
        quotas.record_at(&produce(&alice, &format!("{id}"), 1), 0);
    }
    let bytes = 10_000;
    assert_eq!(quotas.record_at(&produce(&alice, "one", bytes), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&alice, "two", bytes), 0), Duration::from_secs(10));
    assert_eq!(quotas.record_at(&produce(&bob, "a", bytes), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&bob, "b", bytes), 0), Duration::ZERO);
}

#[test]
fn shortens_long_client_ids() {
    let quotas = quotas(&image(&[(&[("client-id", "")], QuotaKey::ProducerByteRate, 1000.0)]));
    let alice = connection("alice");
    let long = "ü".repeat(15_000);
    let other = format!("{long}!");
    for id in [&long, &other] {
        assert_eq!(quotas.record_at(&produce(&alice, id, 10_000), 0), Duration::ZERO);
    }
    assert_eq!(quotas.record_at(&produce(&alice, &long, 1000), 0), Duration::from_secs(1));
    let shares = quotas.metered_at(0).flat_map(|(_, metered)| metered);
    let lengths: Vec<_> = shares.map(|metered| metered.share.client_id.len()).collect();
    assert_eq!(lengths, [125, 125]);
}

/// A meter expires only after its connection has closed.
#[test]
fn expires_idle_client_ids() {
    let quotas = quotas(&image(&[(&[("client-id", "")], QuotaKey::ProducerByteRate, 1000.0)]));
    let meters =
        |now_ms| quotas.metered_at(now_ms).map(|(_, metered)| metered.len()).sum::<usize>();
    for id in 0..20_000 {
        let gone = connection("alice");
        quotas.record_at(&produce(&gone, &format!("client-{id}"), 1), 0);
    }
    let stays = connection("alice");
    quotas.record_at(&produce(&stays, "stays", 1), 0);
    assert_eq!(meters(WINDOWS.span_ms() - 1), 20_001);
    // With this many meters, they expire early instead of after an hour.
    assert_eq!(meters(WINDOWS.span_ms()), 1);
    quotas.record_at(&produce(&connection("alice"), "few", 1), 20_000);
    assert_eq!(meters(20_000 + 60 * 60 * 1000 - 1), 2);
    assert_eq!(meters(20_000 + 60 * 60 * 1000), 1);
}

/// `tests/java/Quotas.java` generated the expected values with Kafka's classes.
#[test]
fn rates_and_throttle_times_match_kafka() {
    let mut rate = None;
    let mut windows = WINDOWS;
    let mut limit = 0.0;
    let mut compared = 0;
    for line in include_str!("tests/kafka.txt").lines() {
        let words: Vec<&str> = line.split(' ').collect();
        if words[0] == "quotas" {
            break;
        }
        let number = |at: usize| words[at].parse::<f64>().unwrap();
        if words[0] == "rate" || words[0] == "bucket" {
            let sample_ms = words[2].parse().unwrap();
            windows = Windows { samples: words[1].parse().unwrap(), sample_ms };
            limit = number(3);
            rate = (words[0] == "rate").then(Rate::default);
            continue;
        }
        let Some(rate) = &mut rate else { continue };
        let now_ms = words[1].parse().unwrap();
        rate.record(number(0), windows, now_ms);
        let measured = rate.measure(windows, now_ms);
        let throttle_ms = measured.excess_ms(limit).unwrap_or(0);
        assert_eq!((measured.per_second, throttle_ms), (number(2), words[3].parse().unwrap()));
        compared += 1;
    }
    assert!(compared > 1000, "{compared}");
}

#[test]
fn uses_configured_quota_windows() {
    let overrides = ["quota.window.num=3", "quota.window.size.seconds=5"].map(str::to_owned);
    let sources = Sources { overrides: overrides.into(), ..Sources::default() };
    let windows = BrokerConfig::load(&sources).unwrap().config.quotas.clients;
    let quotas = ClientQuotas::new(Clock::new(), windows);
    quotas.update(&image(&[(&[("user", "")], QuotaKey::ProducerByteRate, 1000.0)]));
    let alice = connection("alice");
    // Two whole samples are ten seconds.
    assert_eq!(quotas.record_at(&produce(&alice, "", 10_000), 0), Duration::ZERO);
    assert_eq!(quotas.record_at(&produce(&alice, "", 1000), 0), Duration::from_secs(1));
    assert_eq!(quotas.record_at(&produce(&alice, "", 10_000), 15_000), Duration::ZERO);
}

/// Compares the selected quota with Kafka's for all 255 combinations of entities that can match a client.
#[test]
fn quota_precedence_matches_kafka() {
    let key = QuotaKey::ProducerByteRate;
    let user = |name| ("user", name);
    let client_id = |name| ("client-id", name);
    let entities = [
        vec![client_id("")],
        vec![client_id("c")],
        vec![user("")],
        vec![user(""), client_id("")],
        vec![user(""), client_id("c")],
        vec![user("u")],
        vec![user("u"), client_id("")],
        vec![user("u"), client_id("c")],
    ];
    let mut compared = 0;
    for line in
        include_str!("tests/kafka.txt").lines().filter_map(|line| line.strip_prefix("quotas "))
    {
        let numbers: Vec<usize> = line.split(' ').map(|word| word.parse().unwrap()).collect();
        let is_set = |index: &usize| numbers[0] >> index & 1 == 1;
        let set = (0..entities.len()).filter(is_set);
        let quotas: Vec<_> =
            set.map(|index| (&entities[index][..], key, (index + 1) as f64)).collect();
        let quotas = image(&quotas);
        let limits = [("u", "c"), ("u", "d"), ("v", "c"), ("v", "d")].map(|(user, client_id)| {
            quotas.limit(key, user, client_id).map_or(0, |limit| limit.amount as usize)
        });
        assert_eq!(limits, numbers[1..], "{line}");
        compared += 1;
    }
    assert_eq!(compared, 255);
}

#[tokio::test]
async fn cpu_time_excludes_waiting() {
    let alice = connection("alice");
    let limited = quotas(&image(&[(&[("user", "")], QuotaKey::RequestPercentage, 1.0)]));
    let worked = Duration::from_millis(20);
    let waited = Duration::from_millis(200);
    let mut spent = Duration::ZERO;
    let serving = async {
        while spent < worked {
            spent += alice.extensions.get::<CpuTime>().take();
        }
        tokio::time::sleep(waited).await;
        spent += alice.extensions.get::<CpuTime>().take();
    };
    cpu_time::measured(&limited, &alice, serving).await;
    assert!(spent >= worked && spent < waited, "{spent:?}");
    // Without a request quota, CPU time is not measured.
    let free = quotas(&ClientQuotasImage::default());
    alice.extensions.get::<CpuTime>().take();
    cpu_time::measured(&free, &alice, async { tokio::task::yield_now().await }).await;
    assert_eq!(alice.extensions.get::<CpuTime>().take(), Duration::ZERO);
}

#[test]
fn many_connections_do_not_exceed_the_request_quota() {
    let quotas = quotas(&image(&[(&[("user", "")], QuotaKey::RequestPercentage, 10.0)]));
    let mut connections: Vec<_> = (0..100).map(|_| (connection("alice"), 0)).collect();
    let mut used_ms = 0;
    for now_ms in (0..300_000).step_by(100) {
        for (alice, muted_until_ms) in &mut connections {
            if *muted_until_ms <= now_ms {
                alice.extensions.get::<CpuTime>().spent_ns.store(10_000_000, Ordering::Relaxed);
                used_ms += 10;
                let throttle = quotas.record_at(&produce(alice, "", 0), now_ms);
                assert!(ms(throttle) <= WINDOWS.sample_ms);
                *muted_until_ms =
                    now_ms + ms(throttle.max(quotas.cpu_backlog_at(alice, "", now_ms)));
            }
        }
    }
    // The quota allows 30 seconds, plus one burst and one request per connection.
    assert!((29_000..33_000).contains(&used_ms), "{used_ms}");
    let must_wait = |user: &str| !quotas.cpu_backlog_at(&connection(user), "", 300_000).is_zero();
    assert_eq!(["alice", "bob"].map(must_wait), [true, false]);
}
