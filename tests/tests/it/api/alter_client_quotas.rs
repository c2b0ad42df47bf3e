//! AlterClientQuotas (KIP-546): setting, removing and rejecting quotas, checked with DescribeClientQuotas.

use crate::differential::{Session, compare_responses};
use protocol_codec::messages::alter_client_quotas::{
    EntityData, OpData, Request, RequestEntryData,
};
use protocol_codec::messages::describe_client_quotas;

/// Parses an entity such as `user=alice client-id`. A part without `=` is the default entity.
fn entity(text: &str) -> Vec<EntityData> {
    let part = |part: &str| match part.split_once('=') {
        Some((kind, name)) => {
            EntityData { entity_type: kind.into(), entity_name: Some(name.into()) }
        }
        None => EntityData { entity_type: part.into(), entity_name: None },
    };
    text.split_whitespace().map(part).collect()
}

fn entry(name: &str, ops: &[(&str, Option<f64>)]) -> RequestEntryData {
    let op = |(key, value): &(&str, Option<f64>)| OpData {
        key: (*key).into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    RequestEntryData { entity: entity(name), ops: ops.iter().map(op).collect() }
}

/// Alters quotas and records the response, sorted because Kafka's order is unspecified.
fn alter(session: &mut Session, version: i16, entries: Vec<RequestEntryData>, validate_only: bool) {
    let label = format!("AlterClientQuotas version {version} {entries:?}");
    let mut response = session.client.call(version, &Request { entries, validate_only });
    for entry in &mut response.entries {
        entry.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
    }
    response.entries.sort_by_key(|entry| format!("{:?}", entry.entity));
    session.note(&label, &response);
}

/// Records the quotas whose entity contains `name`, which is unique to each test.
fn describe(session: &mut Session, name: &str) {
    session.wait_for_metadata();
    let response = session.client.call(1, &describe_client_quotas::Request::default());
    let mut lines: Vec<String> = Vec::new();
    for mut entry in response.entries.unwrap_or_default() {
        entry.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
        entry.values.sort_by(|a, b| a.key.cmp(&b.key));
        lines.push(format!("{entry:?}"));
    }
    lines.retain(|line| line.contains(name));
    lines.sort();
    session.note("quotas", &lines);
}

#[test]
fn quotas_are_set_changed_and_removed() {
    compare_responses(|session| {
        let produce = "producer_byte_rate";
        let fetch = "consumer_byte_rate";
        for version in [0, 1] {
            let both = entry("user=altered client-id", &[(produce, Some(1000.0)), (fetch, None)]);
            let percent = entry("client-id=altered", &[("request_percentage", Some(12.5))]);
            let mutations = entry("user=altered", &[("controller_mutation_rate", Some(0.5))]);
            alter(session, version, vec![both, percent, mutations], false);
            describe(session, "altered");
            let dry = entry("user=altered", &[(produce, Some(7.0))]);
            alter(session, version, vec![dry], true);
            describe(session, "altered");
            let removed = entry("user=altered client-id", &[(produce, None)]);
            alter(session, version, vec![removed], false);
            describe(session, "altered");
            let others = entry("client-id=altered", &[("request_percentage", None)]);
            let last = entry("user=altered", &[("controller_mutation_rate", None)]);
            alter(session, version, vec![others, last], false);
            describe(session, "altered");
        }
    });
}

#[test]
fn rejects_invalid_entries_and_applies_valid_ones() {
    compare_responses(|session| {
        let rate = |value| [("producer_byte_rate", Some(value))];
        let connections = |value| [("connection_creation_rate", Some(value))];
        for rejected in [
            entry("", &rate(1.0)),
            entry("host=refused", &rate(1.0)),
            entry("user=", &rate(1.0)),
            entry("ip=10.0.0.1 user=refused", &connections(1.0)),
            entry("ip=no.such.host.invalid", &connections(1.0)),
            entry("ip=10.0.0.1", &rate(1.0)),
            entry("user=refused", &connections(1.0)),
            entry("user=refused", &[("nonsense", Some(1.0))]),
            entry("user=refused", &rate(0.0)),
            entry("user=refused", &rate(-1.0)),
            entry("user=refused", &rate(1.5)),
            entry("user=refused", &rate(1e19)),
            entry("ip=10.0.0.1", &connections(1.5)),
            entry("ip=10.0.0.1", &connections(3e9)),
            entry("user=refused", &[rate(1.0), rate(2.0)].concat()),
        ] {
            let good = entry("client-id=refused", &rate(5.0));
            alter(session, 1, vec![rejected, good], false);
            describe(session, "refused");
        }
        let twice = vec![entry("user=refused", &rate(1.0)), entry("user=refused", &rate(2.0))];
        alter(session, 1, twice, false);
        describe(session, "refused");
        let removed = [("producer_byte_rate", None)];
        let all = vec![entry("user=refused", &removed), entry("client-id=refused", &removed)];
        alter(session, 1, all, false);
        describe(session, "refused");
    });
}
