//! DescribeClientQuotas (KIP-546): all match types, strict mode and invalid filters.

use crate::differential::{Session, compare_responses};
use protocol_codec::messages::alter_client_quotas::{self, EntityData, OpData, RequestEntryData};
use protocol_codec::messages::describe_client_quotas::{ComponentData, Request};

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// Sets or removes a quota for several entities. A part without `=` is the default entity.
fn set(session: &mut Session, remove: bool) {
    let part = |part: &str| match part.split_once('=') {
        Some((kind, name)) => {
            EntityData { entity_type: kind.into(), entity_name: Some(name.into()) }
        }
        None => EntityData { entity_type: part.into(), entity_name: None },
    };
    let entry = |entity: &&str| RequestEntryData {
        entity: entity.split_whitespace().map(part).collect(),
        ops: vec![OpData { key: "request_percentage".into(), value: 17.0, remove }],
    };
    let entities = [
        "user=described",
        "user=described client-id=described",
        "user=described client-id",
        "user client-id=described",
        "client-id=described",
    ];
    let entries = entities.iter().map(entry).collect();
    let request = alter_client_quotas::Request { entries, validate_only: false };
    let response = session.client.call(1, &request);
    assert!(response.entries.iter().all(|entry| entry.error_code == 0), "{response:?}");
    session.wait_for_metadata();
}

fn describe(
    session: &mut Session,
    version: i16,
    components: &[(&str, i8, Option<&str>)],
    strict: bool,
) {
    let component = |(kind, match_type, name): &(&str, i8, Option<&str>)| ComponentData {
        entity_type: (*kind).into(),
        match_type: *match_type,
        r#match: name.map(Into::into),
    };
    let request = Request { components: components.iter().map(component).collect(), strict };
    let mut response = session.client.call(version, &request);
    if let Some(entries) = &mut response.entries {
        entries.retain(|entry| format!("{entry:?}").contains("described"));
        for entry in &mut *entries {
            entry.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
        }
        entries.sort_by_key(|entry| format!("{entry:?}"));
    }
    session.note(&format!("DescribeClientQuotas version {version} {request:?}"), &response);
}

#[test]
fn quotas_are_found_by_every_kind_of_filter() {
    compare_responses(|session| {
        set(session, false);
        let name = Some("described");
        let user = "user";
        let client = "client-id";
        for strict in [false, true] {
            for version in [0, 1] {
                describe(session, version, &[], strict);
                describe(session, version, &[(user, EXACT, name)], strict);
            }
            describe(session, 1, &[(user, SPECIFIED, None)], strict);
            describe(session, 1, &[(client, EXACT, name)], strict);
            describe(session, 1, &[(user, DEFAULT, None), (client, EXACT, name)], strict);
            describe(session, 1, &[(user, EXACT, name), (client, DEFAULT, None)], strict);
            describe(session, 1, &[(user, SPECIFIED, None), (client, SPECIFIED, None)], strict);
            describe(session, 1, &[("ip", SPECIFIED, None)], strict);
        }
        set(session, true);
    });
}

#[test]
fn rejects_invalid_filters() {
    compare_responses(|session| {
        for components in [
            &[("", EXACT, Some("a"))][..],
            &[("host", EXACT, Some("a"))],
            &[("user", EXACT, None)],
            &[("user", DEFAULT, Some("a"))],
            &[("user", SPECIFIED, Some("a"))],
            &[("user", 3, None)],
            &[("user", EXACT, Some("a")), ("user", DEFAULT, None)],
            &[("ip", SPECIFIED, None), ("user", SPECIFIED, None)],
        ] {
            describe(session, 1, components, false);
        }
    });
}
