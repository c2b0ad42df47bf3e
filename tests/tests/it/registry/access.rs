//! Subjects inherit the ACLs of their topics, on the leader and on the nodes that forward to it.

use protocol_codec::messages::create_acls::{AclCreation, Request};
use serde_json::json;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::registry::{Registry, avro_record};
use tests::secured::Secured;

pub(super) const TOPIC: i8 = 2;
pub(super) const CLUSTER: i8 = 4;
pub(super) const ALTER_CONFIGS: i8 = 11;

/// The topics on which `alice` may perform one operation, and the code of that operation.
const GRANTS: [(&str, i8); 4] =
    [("read", 3), ("write", 4), ("delete", 6), ("alter", ALTER_CONFIGS)];

const READERS: &[&str] = &["read", "write"];

/// The routes of a subject, and the topics for which `alice` may use them. In this order, each request can succeed.
const ROUTES: &[(&str, &str, &[&str])] = &[
    ("GET", "/schemas/ids/{id}", READERS),
    ("GET", "/schemas/ids/{id}/schema", READERS),
    ("GET", "/schemas/ids/{id}/subjects", READERS),
    ("GET", "/schemas/ids/{id}/versions", READERS),
    ("GET", "/schemas/guids/{guid}", READERS),
    ("GET", "/subjects/{subject}/versions", READERS),
    ("GET", "/subjects/{subject}/versions/latest", READERS),
    ("GET", "/subjects/{subject}/versions/latest/schema", READERS),
    ("GET", "/subjects/{subject}/versions/latest/referencedby", READERS),
    ("POST", "/subjects/{subject}", READERS),
    ("POST", "/compatibility/subjects/{subject}/versions", READERS),
    ("POST", "/compatibility/subjects/{subject}/versions/latest", READERS),
    ("POST", "/subjects/{subject}/versions", &["write"]),
    ("PUT", "/config/{subject}", &["alter"]),
    ("DELETE", "/config/{subject}", &["alter"]),
    ("PUT", "/mode/{subject}", &["alter"]),
    ("DELETE", "/mode/{subject}", &["alter"]),
    ("DELETE", "/subjects/{subject}/versions/1", &["delete"]),
    ("DELETE", "/subjects/{subject}", &["delete"]),
    ("DELETE", "/subjects/{subject}?permanent=true", &["delete"]),
];

pub(super) fn allow(user: &str, resource_type: i8, name: &str, operation: i8) -> AclCreation {
    AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").as_str().into(),
        host: "*".into(),
        operation,
        permission_type: 3,
    }
}

fn check_routes(registry: &Registry, topic: &str, subject: &str) {
    let admin = registry.as_user("admin");
    let schema = avro_record(topic);
    admin.register(subject, &avro_record("shared"));
    let registered = admin.try_register(subject, &schema).ok();
    for (method, route, allowed) in ROUTES {
        let path = route
            .replace("{subject}", subject)
            .replace("{id}", &registered["id"].to_string())
            .replace("{guid}", registered["guid"].as_str().unwrap());
        let body = match *method {
            "POST" => schema.to_string(),
            "PUT" if path.starts_with("/mode") => json!({"mode": "READWRITE"}).to_string(),
            "PUT" => json!({"compatibility": "FULL"}).to_string(),
            _ => String::new(),
        };
        let response = registry.as_user("alice").send(method, &path, &body);
        let expected = if allowed.contains(&topic) { 200 } else { 403 };
        assert_eq!(response.status, expected, "{method} {path} for {topic}: {response:?}");
    }
}

#[test]
fn each_route_needs_its_permission_on_every_node() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let mut cluster = secured.cluster();
    let registries = Registry::on_cluster(&mut cluster);
    cluster.start_all();
    let mut creations = GRANTS.map(|(topic, code)| allow("alice", TOPIC, topic, code)).to_vec();
    creations.push(allow("bob", CLUSTER, "kafka-cluster", ALTER_CONFIGS));
    let mut client = Client::connect_as(&secured.admin(), &cluster.bootstrap_of(1));
    let response = client.call(3, &Request { creations });
    assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
    let level = json!({"compatibility": "BACKWARD"});
    let mode = json!({"mode": "READWRITE"});

    for (registry, suffix) in registries.iter().zip(["-value", "-key", ""]) {
        let [alice, bob] = ["alice", "bob"].map(|user| registry.as_user(user));
        wait_until("the ACLs apply", || (bob.put("/config", &level).status == 200).then_some(()));
        for (path, body) in [("/config", &level), ("/mode", &mode)] {
            assert_eq!([&alice, &bob].map(|user| user.put(path, body).status), [403, 200]);
        }
        assert_eq!([&alice, &bob].map(|user| user.delete("/config").status), [403, 200]);
        for topic in ["none", "read", "write", "delete", "alter"] {
            check_routes(registry, topic, &format!("{topic}{suffix}"));
        }
        let anonymous = registry.get("/subjects");
        assert_eq!(anonymous.status, 401);
        let _ = anonymous.error_code();
        // Serializers request this before their first record.
        assert_eq!(alice.get("/associations/resources/-/write").ok(), json!([]));
    }

    let [alice, bob] = ["alice", "bob"].map(|user| registries[0].as_user(user));
    let visible = json!(["read", "read-key", "read-value", "write", "write-key", "write-value"]);
    let shared = alice.get("/subjects/read/versions/1").id();
    assert_eq!(alice.get("/subjects").ok(), visible);
    assert_eq!(alice.get(&format!("/schemas/ids/{shared}/subjects")).ok(), visible);
    assert_eq!(alice.get("/schemas").ok().as_array().unwrap().len(), 12);
    assert_eq!(bob.get("/schemas").ok(), json!([]));
    assert_eq!(bob.get("/config/read?defaultToGlobal=true").status, 403);
    assert_eq!(bob.get("/mode/read?defaultToGlobal=true").status, 403);
}
