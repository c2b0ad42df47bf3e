//! ApiVersions: advertised version ranges and request validation.

use crate::differential::compare_responses;
use protocol_codec::messages::api_versions::Request;
use protocol_codec::{ApiKey, ErrorCode};
use tests::barnabas::Node;
use tests::client::Client;

/// Every advertised API is a Kafka API and has Kafka's full version range.
#[test]
fn version_ranges_match_kafka() {
    let node = Node::new();
    let broker = node.start();
    let response = Client::connect(&broker.bootstrap()).call(2, &Request::default());
    assert!(response.api_keys.len() >= 32, "{} APIs", response.api_keys.len());
    for api in &response.api_keys {
        let key = ApiKey::from_code(api.api_key).expect("an API of Kafka");
        let range = (api.min_version, api.max_version);
        assert_eq!(range, (key.advertised_min_version(), *key.versions().end()), "{}", key.name());
    }
    broker.stop();
}

#[test]
fn validates_client_software_name_and_version() {
    compare_responses(|session| {
        let names = [
            ("good", "1.0"),
            ("", "1"),
            ("bad name", "1"),
            ("-x", "1"),
            ("x", "1-"),
            ("a.b-c", "1.2.3-rc4"),
        ];
        for (name, version) in names {
            let request = Request {
                client_software_name: name.into(),
                client_software_version: version.into(),
                ..Default::default()
            };
            for api_version in [3, 4] {
                let response = session.client.call(api_version, &request);
                session.note(
                    &format!("ApiVersions version {api_version} {name:?} {version:?}"),
                    &response.error_code,
                );
            }
        }
    });
}

/// A client that expects another cluster or node must bootstrap again (KIP-1242).
#[test]
fn wrong_cluster_or_node_requires_rebootstrap() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let named = |cluster: Option<&str>, node_id| Request {
        client_software_name: "it".into(),
        client_software_version: "1".into(),
        cluster_id: cluster.map(Into::into),
        node_id,
        ..Default::default()
    };
    let cases = [
        (None, -1, ErrorCode::None),
        (None, 1, ErrorCode::None),
        (None, 9, ErrorCode::RebootstrapRequired),
        (Some("other"), -1, ErrorCode::RebootstrapRequired),
    ];
    for (cluster, node_id, expected) in cases {
        let response = client.call(5, &named(cluster, node_id));
        assert_eq!(response.error_code, expected as i16, "{cluster:?} {node_id}");
    }
    assert!(client.try_call(5, &named(None, 1)).is_none(), "the connection is still open");
    broker.stop();
}
