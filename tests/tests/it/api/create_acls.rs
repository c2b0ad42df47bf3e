//! CreateAcls: each entry is validated separately.

use crate::differential::{compare_acl_responses, compare_responses};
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
fn fails_without_an_authorizer() {
    compare_responses(|session| {
        for version in 1..=3 {
            let _ = session.call(version, &Request { creations: vec![creation("t"); 2] });
        }
    });
}

#[test]
fn rejects_invalid_entries_individually() {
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
    compare_acl_responses(|session| {
        for version in 1..=3 {
            for creation in &creations {
                let _ = session.call(version, &Request { creations: vec![creation.clone()] });
            }
        }
        let _ = session.call(3, &Request::default());
    });
}
