//! Balancer, the API behind `cluster reassign`, `drain` and `balance`. `cluster/healing.rs` covers its effects.

use protocol_codec::ErrorCode;
use protocol_codec::messages::balancer::Request;
use protocol_codec::messages::create_acls::{self, AclCreation};
use tests::client::Client;
use tests::secured::Secured;
use tests::topics::create_topic;

/// Returns the error code, and the response or the error message.
fn call(client: &mut Client, body: &str) -> (ErrorCode, String) {
    let response = client.call(0, &Request { body: body.to_owned().into() });
    let text = response.error_message.as_deref().map(str::to_owned);
    let text = text.unwrap_or_else(|| String::from_utf8(response.body.to_vec()).unwrap());
    (ErrorCode::from_code(response.error_code).unwrap(), text)
}

#[test]
fn checks_permissions_and_validates_requests() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice, mut bob] = ["admin", "alice", "bob"].map(connect);
    let describe_cluster = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 8,
        permission_type: 3,
        ..Default::default()
    };
    let created = admin.call(3, &create_acls::Request { creations: vec![describe_cluster] });
    assert_eq!(created.results[0].error_code, 0);
    let _ = create_topic(&mut admin, "orders", 1, &[]);

    let status = r#""status""#;
    let pause = r#"{"set_paused":true}"#;
    assert_eq!(call(&mut bob, status).0, ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(call(&mut alice, pause).0, ErrorCode::ClusterAuthorizationFailed);
    assert!(call(&mut alice, status).1.contains(r#""paused":false"#));
    assert_eq!(call(&mut admin, pause).0, ErrorCode::None);
    assert!(call(&mut alice, status).1.contains(r#""paused":true"#));

    let submit = |topic: &str, replicas: &str| {
        let assignment = format!(r#"{{"topic":"{topic}","partition":0,"replicas":{replicas}}}"#);
        format!(r#"{{"submit":{{"moves":[{assignment}],"is_manual":true}}}}"#)
    };
    let options = r#"{"allow_fewer_replicas":true,"allow_fewer_racks":true}"#;
    let drain = |id: i32| format!(r#"{{"start_drain":{{"broker":{id},"options":{options}}}}}"#);
    for (body, expected) in [
        ("{".to_owned(), "request is invalid"),
        (submit("absent", "[1]"), "partition absent-0 does not exist"),
        (submit("orders", "[]"), "one or more distinct brokers"),
        (submit("orders", "[1,1]"), "one or more distinct brokers"),
        (submit("orders", "[-2]"), "broker -2 does not exist"),
        (drain(2), "broker 2 does not exist"),
        (drain(1), "no other broker is running"),
    ] {
        let (code, message) = call(&mut admin, &body);
        assert!(code != ErrorCode::None && message.contains(expected), "{body}: {message}");
    }
    broker.stop();
}
