//! DescribeAcls: filtering ACLs by each field.

use super::create_acls::creation;
use crate::differential::{compare_acl_responses, compare_responses};
use protocol_codec::messages::create_acls;
use protocol_codec::messages::describe_acls::Request;

/// Returns a request for all ACLs of `topic` with this pattern type.
fn request(topic: &str, pattern_type: i8) -> Request {
    Request {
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
            let _ = session.call(version, &request("t", 3));
        }
    });
}

#[test]
fn filters_by_each_field() {
    compare_acl_responses(|session| {
        let mut others = creation("describe-acls");
        others.principal = "User:bob".into();
        others.host = "10.0.0.0/8".into();
        let creations = vec![creation("describe-acls"), others];
        let _ = session.call(3, &create_acls::Request { creations });
        session.wait_for_metadata();
        for version in 1..=3 {
            let by = |change: fn(&mut Request)| {
                let mut request = request("describe-acls", 3);
                change(&mut request);
                request
            };
            let requests = [
                by(|request| request.principal_filter = Some("User:bob".into())),
                by(|request| request.principal_filter = Some("User:carol".into())),
                by(|request| request.host_filter = Some("*".into())),
                by(|request| request.host_filter = Some("10.0.0.1".into())),
                by(|request| request.operation = 4),
                by(|request| request.permission_type = 2),
                by(|request| request.pattern_type_filter = 4),
                by(|request| request.resource_type_filter = 3),
            ];
            for request in requests {
                let _ = session.call(version, &request);
            }
        }
    });
}
