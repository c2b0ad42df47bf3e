//! Schedule, the API behind `barnabas schedule`. `schedule/operations.rs` covers the tools that use it.

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::messages::schedule::Request;
use serde_json::{Value, json};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::schedule::{PartitionClient, Record, SCHEDULE, create_topics};
use tests::secured::Secured;

/// Returns the body of the response, or its error code.
fn call(client: &mut Client, body: &Value) -> Result<Value, ErrorCode> {
    let response = client.call(0, &Request { body: body.to_string().into() });
    match ErrorCode::from_code(response.error_code).unwrap() {
        ErrorCode::None => Ok(serde_json::from_slice(&response.body).unwrap()),
        code => Err(code),
    }
}

#[test]
fn the_status_needs_describe_and_the_keys_need_read() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice, mut bob] = ["admin", "alice", "bob"].map(connect);
    create_topics(&mut admin, &[]);
    let mut allow_alice = |operation| {
        let acl = AclCreation {
            resource_type: 2,
            resource_name: SCHEDULE.into(),
            principal: "User:alice".into(),
            host: "*".into(),
            operation,
            permission_type: 3,
            ..Default::default()
        };
        let created = admin.call(3, &create_acls::Request { creations: vec![acl] });
        assert_eq!(created.results[0].error_code, 0);
    };
    let describe = 8;
    let read = 3;
    let status = |topic: Option<&str>| json!({"status": {"topic": topic}});
    let pending = json!({"pending": {"topic": SCHEDULE, "limit": 1}});
    let denied = Err(ErrorCode::TopicAuthorizationFailed);

    allow_alice(describe);
    assert_eq!(call(&mut bob, &status(None)), Ok(json!([])));
    for topic in [SCHEDULE, "unknown"] {
        assert_eq!(call(&mut bob, &status(Some(topic))), denied);
    }
    for topic in [None, Some(SCHEDULE)] {
        assert_eq!(call(&mut alice, &status(topic)).unwrap()[0]["topic"], SCHEDULE);
    }
    assert_eq!(call(&mut alice, &pending), denied);
    allow_alice(read);
    assert_eq!(call(&mut alice, &pending).unwrap()["records"], json!([]));
}

#[test]
fn requests_and_responses_are_bounded() {
    let node = Node::new();
    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topics(client, &[]);
    let record = |index| Record::new(index).key(format!("{index:<300}")).delay(3_600_000);
    PartitionClient::new(&node.bootstrap(), SCHEDULE).write_many(1001, record);
    wait_until("all records are pending", || {
        let status = call(client, &json!({"status": {"topic": SCHEDULE}})).unwrap();
        (status[0]["partitions"][0]["pending"] == 1001).then_some(())
    });

    let all = call(client, &json!({"pending": {"topic": SCHEDULE, "limit": u64::MAX}})).unwrap();
    let records = all["records"].as_array().unwrap();
    assert_eq!(records.len(), 1000);
    assert_eq!(records[0]["key"], format!("{:<256}", 0));
    assert_eq!(records[0]["is_key_truncated"], true);
    for invalid in [json!("unknown"), json!({"status": {"topic": "t".repeat(2000)}})] {
        assert_eq!(call(client, &invalid), Err(ErrorCode::InvalidRequest));
    }
}
