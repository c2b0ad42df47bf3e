//! CreateAcls: each entry is validated separately.

use crate::against::{wire, wire_by_acls};
use protocol_codec::messages::create_acls::{AclCreation, Request};

/// Returns an ACL that allows Alice to read `topic`.
pub(super) fn creation(topic: &str) -> AclCreation {
    AclCreation {
        resource_type: 2,
        resource_name: topic.into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    }
}

#[test]
fn without_an_authorizer_there_are_none() {
    wire(|session| {
        for version in 1..=3 {
            let _ = session.ask(version, &Request { creations: vec![creation("t"); 2] });
        }
    });
}

#[test]
fn bad_entries_are_refused_one_by_one() {
    let with = |change: fn(&mut AclCreation)| {
        let mut changed = creation("create-acls");
        change(&mut changed);
        changed
    };
    let creations = vec![
        with(|_| ()),
        with(|_| ()),
        with(|acl| acl.resource_name = "".into()),
        with(|acl| acl.resource_type = 4),
        with(|acl| acl.resource_pattern_type = 4),
        with(|acl| acl.principal = "alice".into()),
        with(|acl| acl.principal = "".into()),
        with(|acl| acl.host = "".into()),
        with(|acl| acl.host = "not an address".into()),
        with(|acl| acl.host = "10.0.0.0/8".into()),
        with(|acl| acl.host = "10.0.0.0/33".into()),
        with(|acl| acl.host = "2001:db8::/129".into()),
        with(|acl| acl.operation = 2),
        with(|acl| acl.operation = 15),
    ];
    wire_by_acls(|session| {
        for version in 1..=3 {
            for creation in &creations {
                let _ = session.ask(version, &Request { creations: vec![creation.clone()] });
            }
        }
        let _ = session.ask(3, &Request::default());
    });
}
