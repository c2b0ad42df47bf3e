//! DeleteAcls: each filter deletes the ACLs that it matches.

use super::create_acls::creation;
use crate::against::{wire, wire_by_acls};
use protocol_codec::messages::create_acls;
use protocol_codec::messages::delete_acls::{DeleteAclsFilter, Request};

fn filter(topic: &str, pattern_type: i8) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: 2,
        resource_name_filter: Some(topic.into()),
        pattern_type_filter: pattern_type,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    }
}

#[test]
fn without_an_authorizer_there_are_none() {
    wire(|session| {
        for version in 1..=3 {
            let _ = session.ask(version, &Request { filters: vec![filter("t", 3); 2] });
        }
    });
}

#[test]
fn each_filter_says_what_it_has_found() {
    wire_by_acls(|session| {
        for version in 1..=3 {
            let mut prefixed = creation("delete-acls-");
            prefixed.resource_pattern_type = 4;
            let creations = vec![creation("delete-acls-a"), creation("delete-acls-b"), prefixed];
            let _ = session.ask(version, &create_acls::Request { creations });
            session.settle();
            let filters = vec![
                filter("delete-acls-none", 3),
                filter("delete-acls-a", 3),
                filter("delete-acls-b", 1),
            ];
            let _ = session.ask(version, &Request { filters });
            session.settle();
            // The MATCH pattern type also finds the prefixed ACL.
            let _ = session.ask(version, &Request { filters: vec![filter("delete-acls-b", 2)] });
            session.settle();
            let _ = session.ask(version, &Request { filters: vec![filter("delete-acls-b", 2)] });
        }
    });
}
