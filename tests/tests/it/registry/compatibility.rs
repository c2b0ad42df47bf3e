//! The compatibility levels, in each format.

use serde_json::{Value, json};
use tests::registry::{avro_record, schema};

use super::{proto3, start};

/// Returns a schema with the optional field `amount` of the type `string` or `boolean`, or without it.
fn order(format: &str, amount: Option<&str>) -> Value {
    match (format, amount) {
        ("AVRO", None) => avro_record("other"),
        ("AVRO", Some(kind)) => {
            let fields = json!([{"name": "amount", "type": ["null", kind], "default": null}]);
            schema(
                format,
                &json!({"type": "record", "name": "Order", "fields": fields}).to_string(),
            )
        }
        ("PROTOBUF", None) => proto3("message Order {}"),
        ("PROTOBUF", Some(kind)) => {
            proto3(&format!("message Order {{ {} amount = 1; }}", kind.replace("boolean", "bool")))
        }
        // In an open object, no version is compatible with both types. This one differs from `boolean` only in its title.
        (_, None) => {
            schema(format, r#"{"title":"Order","properties":{"amount":{"type":"boolean"}}}"#)
        }
        (_, Some(kind)) => {
            schema(format, &json!({"properties": {"amount": {"type": kind}}}).to_string())
        }
    }
}

#[test]
fn only_transitive_levels_check_older_versions() {
    let (_node, _broker, registry) = start();
    let levels =
        "NONE BACKWARD FORWARD FULL BACKWARD_TRANSITIVE FORWARD_TRANSITIVE FULL_TRANSITIVE";
    registry.put("/config", &json!({"compatibility": "NONE"})).ok();
    for format in ["AVRO", "PROTOBUF", "JSON"] {
        for level in levels.split(' ') {
            let subject = format!("{format}-{level}");
            registry.register(&subject, &order(format, Some("string")));
            registry.register(&subject, &order(format, None));
            registry.put(&format!("/config/{subject}"), &json!({"compatibility": level})).ok();
            let third = order(format, Some("boolean"));
            let path = format!("/compatibility/subjects/{subject}/versions?verbose=true");
            let verdict = registry.post(&path, &third).ok();
            let response = registry.try_register(&subject, &third);
            let is_compatible = !level.ends_with("TRANSITIVE");
            assert_eq!(verdict["is_compatible"], is_compatible, "{subject}: {verdict}");
            assert_eq!(response.status, if is_compatible { 200 } else { 409 }, "{subject}");
            if !is_compatible {
                assert!(response.body.contains("amount"), "{response:?}");
                assert!(verdict["messages"].to_string().contains("amount"), "{verdict}");
            }
        }
    }
}

#[test]
fn the_level_of_a_subject_applies_until_it_is_deleted() {
    let (_node, _broker, registry) = start();
    let status =
        |kind: &str| registry.try_register("a", &schema("AVRO", &format!("\"{kind}\""))).status;
    assert_eq!(registry.get("/config").ok()["compatibilityLevel"], "BACKWARD");
    registry.put("/config/a", &json!({"compatibility": "FORWARD"})).ok();
    assert_eq!(["float", "double", "long"].map(status), [200, 409, 200]);
    registry.put("/config/a", &json!({"compatibility": "FULL"})).ok();
    assert_eq!(["int", "double"].map(status), [409, 409]);
    registry.delete("/config/a").ok();
    assert_eq!(["int", "double"].map(status), [409, 200]);
}

#[test]
fn a_subject_keeps_its_settings_until_its_last_version_is_deleted_permanently() {
    let (_node, _broker, registry) = start();
    let statuses = || ["/config/a", "/mode/a"].map(|path| registry.get(path).status);
    for path in ["/subjects/a", "/subjects/a/versions/1"] {
        registry.put("/config/a", &json!({"compatibility": "FULL"})).ok();
        registry.put("/mode/a", &json!({"mode": "READWRITE"})).ok();
        registry.register("a", &schema("AVRO", r#""int""#));
        registry.delete(path).ok();
        assert_eq!(statuses(), [200, 200], "{path}");
        registry.register("a", &schema("AVRO", r#""float""#));
        assert_eq!(registry.try_register("a", &schema("AVRO", r#""double""#)).status, 409);

        registry.delete("/subjects/a/versions/2").ok();
        registry.delete("/subjects/a/versions/2?permanent=true").ok();
        assert_eq!(statuses(), [200, 200], "{path}");
        registry.delete(&format!("{path}?permanent=true")).ok();
        assert_eq!(statuses(), [404, 404], "{path}");
    }
}

#[test]
fn an_event_type_can_be_added_to_a_top_level_one_of() {
    let (_node, _broker, registry) = start();
    for name in ["order", "refund"] {
        let event = json!({"type": "object", "properties": {name: {"type": "string"}}});
        registry.register(name, &schema("JSON", &event.to_string()));
    }
    let status = |names: &[&str]| {
        let branches = Vec::from_iter(names.iter().map(|name| json!({"$ref": name})));
        let mut body = schema("JSON", &json!({"oneOf": branches}).to_string());
        body["references"] =
            names.iter().map(|name| json!({"name": name, "subject": name, "version": 1})).collect();
        registry.try_register("events-value", &body).status
    };
    assert_eq!([&["order"][..], &["order", "refund"], &["refund"]].map(status), [200, 200, 409]);
}

#[test]
fn the_lenient_policy_allows_new_properties_in_an_open_object() {
    let (_node, _broker, registry) = start();
    let status = |properties: Value| {
        let document = json!({"type": "object", "properties": properties});
        registry.try_register("a", &schema("JSON", &document.to_string())).status
    };
    assert_eq!([json!({}), json!({"b": {"type": "string"}})].map(status), [200, 409]);
    registry.put("/config/a", &json!({"compatibilityPolicy": "LENIENT"})).ok();
    assert_eq!(["string", "null"].map(|kind| status(json!({"b": {"type": kind}}))), [200, 409]);
}
