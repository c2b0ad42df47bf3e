//! DescribeCluster: brokers and the controller.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_cluster::Request;

#[test]
fn every_version() {
    compare_responses(|session| {
        for version in 0..=2 {
            for operations in [false, true] {
                let request = Request {
                    include_cluster_authorized_operations: operations,
                    ..Default::default()
                };
                let mut response = session.client.call(version, &request);
                assert!(!response.cluster_id.is_empty());
                response.cluster_id = "".into();
                session.note(&format!("DescribeCluster version {version}"), &response);
            }
        }
        for endpoint_type in [0, 2, 9] {
            let _ = session.call(1, &Request { endpoint_type, ..Default::default() });
        }
    });
}
