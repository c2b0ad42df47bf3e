//! Each option of Confluent's REST API either takes effect or is rejected.

use protocol_codec::messages::metadata;
use serde_json::{Value, json};
use tests::client::Client;
use tests::registry::{avro_record, schema};

use super::{proto3, referring, start};

#[test]
fn options_that_are_not_implemented_are_rejected() {
    let (_node, _broker, registry) = start();
    registry.register("a", &avro_record("one"));
    let tags = r#"{"schema":"\"int\"","schemaTagsToAdd":[{"tags":["PII"]}]}"#;
    for (method, path, body) in [
        ("GET", "/schemas?aliases=true", ""),
        ("GET", "/schemas?ruleType=CEL", ""),
        ("GET", "/schemas/ids/1?findTags=PII", ""),
        ("GET", "/schemas/ids/1?format=ignore_extensions", ""),
        ("GET", "/subjects?limit=ten", ""),
        ("DELETE", "/mode?recursive=true", ""),
        ("POST", "/subjects/b/versions", tags),
        ("POST", "/subjects/b/versions", r#"{"schema":"\"int\"","propagateSchemaTags":true}"#),
        ("PUT", "/config", r#"{"compatibility":"FULL","validateRules":true}"#),
        ("PUT", "/config", r#"{"compatibility":"FULL","aliasForDeks":"b"}"#),
    ] {
        assert_eq!(registry.send(method, path, body).error_code(), 400, "{path} {body}");
    }
    // Clients send the default values, and newer ones may send unknown parameters.
    registry.get("/schemas?aliases=false&ruleType=&offset=0&limit=-1").ok();
    registry.get("/schemas/ids/1?format=&future=true").ok();
    registry.put("/config", &json!({"validateRules": false, "aliasForDeks": null})).ok();
}

#[test]
fn query_parameters_take_effect() {
    let (_node, _broker, registry) = start();
    registry.register("a", &schema("AVRO", "\"int\""));
    assert_eq!(registry.try_register("a", &avro_record("one")).error_code(), 409);
    registry.post("/subjects/a/versions?force=true", &avro_record("one")).ok();
    registry.delete("/subjects/a/versions/1").ok();
    registry.register(":.x:Order", &avro_record("one"));
    registry.register(":.x:b", &referring(schema("AVRO", r#"["null","Order"]"#), "Order"));
    for (path, expected) in [
        ("/subjects/a/versions?deleted=true&deletedAsNegative=true", json!([-1, 2])),
        ("/subjects/a/versions?deleted_only=True", json!([1])),
        ("/contexts?contextPrefix=.x", json!([".x"])),
        ("/contexts?limit=1", json!(["."])),
    ] {
        assert_eq!(registry.get(path).ok(), expected, "{path}");
    }
    let qualified = registry.get("/subjects/:.x:b/versions/1?referenceFormat=qualified").ok();
    assert_eq!(qualified["references"][0]["subject"], ":.x:Order");
}

#[test]
fn config_fields_take_effect() {
    let (_node, _broker, registry) = start();
    let reserving = |mut body: Value, names: &str| {
        body["metadata"] = json!({"properties": {"confluent:reserved": names}});
        body
    };
    let status = |subject: &str, body: &Value| registry.try_register(subject, body).status;
    registry.put("/config", &json!({"compatibilityLevel": "NONE", "validateFields": true})).ok();
    for (subject, body) in [
        ("avro", avro_record("old")),
        ("json", schema("JSON", r#"{"properties":{"old":{}}}"#)),
        ("proto", proto3("message A { bool old = 1; }")),
    ] {
        let statuses = ["a, old", "a", "b", "a,b"]
            .map(|names| status(subject, &reserving(body.clone(), names)));
        assert_eq!(statuses, [409, 200, 409, 200], "{subject}");
    }
    let dollars = schema("JSON", r#"{"properties":{"$$a":{}}}"#);
    let hyphen = avro_record("a-b");
    assert_eq!([status("dollars", &dollars), status("hyphen", &hyphen)], [422, 422]);
    assert_eq!(registry.post("/compatibility/subjects/hyphen/versions", &hyphen).status, 422);
    registry.put("/config", &json!({"validateFields": null, "validateNewSchemas": false})).ok();
    assert_eq!([status("dollars", &dollars), status("hyphen", &hyphen)], [200, 200]);
    assert_eq!(registry.get("/config").ok()["compatibilityLevel"], "NONE");
}

#[test]
fn the_server_reports_its_cluster_and_its_version() {
    let (node, _broker, registry) = start();
    let cluster = Client::connect(&node.bootstrap()).call(12, &metadata::Request::default());
    let id = registry.get("/v1/metadata/id").ok();
    assert_eq!(id["scope"]["clusters"]["kafka-cluster"], cluster.cluster_id.unwrap().to_string());
    assert_eq!(registry.get("/v1/metadata/version").ok()["version"], env!("CARGO_PKG_VERSION"));
}
