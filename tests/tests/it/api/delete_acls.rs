//! DeleteAcls: each filter deletes the ACLs that it matches.

use super::create_acls::creation;
use crate::differential::{compare_acl_responses, compare_responses};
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
fn fails_without_an_authorizer() {
    compare_responses(|session| {
        for version in 1..=3 {
            let _ = session.call(version, &Request { filters: vec![filter("t", 3); 2] });
        }
    });
}

#[test]
fn reports_the_matches_of_each_filter() {
    compare_acl_responses(|session| {
        for version in 1..=3 {
            let mut prefixed = creation("delete-acls-");
            prefixed.resource_pattern_type = 4;
            let creations = vec![creation("delete-acls-a"), creation("delete-acls-b"), prefixed];
            let _ = session.call(version, &create_acls::Request { creations });
            session.wait_for_metadata();
            let filters = vec![
                filter("delete-acls-none", 3),
                filter("delete-acls-a", 3),
                filter("delete-acls-b", 1),
            ];
            let _ = session.call(version, &Request { filters });
            session.wait_for_metadata();
            // The MATCH pattern type also finds the prefixed ACL.
            let _ = session.call(version, &Request { filters: vec![filter("delete-acls-b", 2)] });
            session.wait_for_metadata();
            let _ = session.call(version, &Request { filters: vec![filter("delete-acls-b", 2)] });
        }
    });
}
