//! A streams group creates its internal topics with the permissions and the quota of the member (KIP-1071).

use broker_security::{Operation, Resource};
use protocol_codec::messages::alter_client_quotas::{self, EntityData, OpData, RequestEntryData};
use protocol_codec::messages::streams_group_heartbeat::{
    Request, Subtopology, TopicInfo, Topology,
};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, eventually, is_transient, wait_for_coordinator};
use tests::secured::Secured;
use tests::topics::create_topic;

use super::revocation::grant;

/// Joins a group whose changelog topic has the name of the group, and returns the status details.
fn join(client: &mut Client, group: &str) -> String {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["source".into()],
        state_changelog_topics: vec![TopicInfo { name: group.into(), ..Default::default() }],
        ..Default::default()
    };
    let request = Request {
        group_id: group.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        ..Default::default()
    };
    let response = eventually(|| {
        Some(client.call(0, &request)).filter(|response| !is_transient(response.error_code))
    });
    let response = response.unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
    response.status.iter().flatten().map(|status| &*status.status_detail).collect()
}

#[test]
fn internal_topics_need_create_permission_and_mutation_quota() {
    let secured =
        Secured::new("SASL_PLAINTEXT").with_authorizer().with("offsets.topic.num.partitions", "1");
    let node = secured.node();
    let broker = node.start();
    let admin = &mut Client::connect_as(&secured.admin(), &broker.bootstrap());
    let alice = &mut Client::connect_as(&secured.access("alice"), &broker.bootstrap());
    let _ = create_topic(admin, "source", 1, &[]);
    wait_for_coordinator(admin, GROUP_KEY_TYPE, "a");
    grant(admin, "alice", Operation::Describe, Resource::Topic("*"));
    grant(admin, "alice", Operation::Read, Resource::Group("*"));
    let status = join(alice, "a");
    assert!(status.contains("Unauthorized to CREATE on topics a"), "{status}");

    grant(admin, "alice", Operation::Create, Resource::Topic("*"));
    let entity = vec![EntityData { entity_type: "user".into(), entity_name: Some("alice".into()) }];
    let ops = vec![OpData { key: "controller_mutation_rate".into(), value: 0.001, remove: false }];
    let entries = vec![RequestEntryData { entity, ops }];
    let response = admin.call(1, &alter_client_quotas::Request { entries, validate_only: false });
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
    // The first topic is allowed to overdraw the quota.
    let status = join(alice, "b");
    assert!(!status.contains("Creation failed"), "{status}");
    let status = join(alice, "c");
    assert!(status.contains("Creation failed"), "{status}");
}
