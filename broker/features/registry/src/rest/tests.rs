//! Tests of the REST API on a log in memory.

use broker_security::{Purpose, Resource};

use super::*;

#[derive(Default)]
struct Fixture {
    store: Store,
    log: Vec<Record>,
    limits: Limits,
    /// The only topic on which the caller has permissions. `None` is a super user.
    tenant: Option<&'static str>,
    /// An operation that the caller may not perform on any resource.
    denied: Option<Operation>,
}

impl Fixture {
    fn send(&mut self, line: &str, body: Value) -> Value {
        let (method, target) = line.split_once(' ').unwrap();
        let tenant = self.tenant;
        let body = body.to_string();
        let allows = |operation: Operation, resource: Resource<'_>, _: Purpose| {
            self.denied != Some(operation)
                && tenant.is_none_or(|topic| resource == Resource::Topic(topic))
        };
        let caller = Caller { principal: tenant.unwrap_or("admin"), allows: &allows };
        let request = Request::new(method, target, &body);
        let outcome = handle(&self.store, &caller, request, self.limits);
        assert!(request.is_write() || outcome.records.is_empty());
        for record in outcome.records {
            self.store.apply(&record.key, record.value.as_deref()).unwrap();
            self.log.retain(|older| older.key != record.key);
            self.log.push(record);
        }
        serde_json::from_str(&outcome.response.body).unwrap()
    }

    fn call(&mut self, line: &str) -> Value {
        self.send(line, Value::Null)
    }

    fn register(&mut self, subject: &str, body: Value) -> Value {
        self.send(&format!("POST /subjects/{subject}/versions"), body)
    }

    fn compact_and_restart(&mut self) {
        self.store = Store::default();
        for record in self.log.iter().filter(|record| record.value.is_some()) {
            self.store.apply(&record.key, record.value.as_deref()).unwrap();
        }
    }
}

fn avro(name: &str) -> Value {
    json!({ "schema": json!(name).to_string() })
}

#[test]
fn only_an_imported_subject_can_have_invalid_avro_names() {
    let schema = |name: &str, symbols: &[&str]| json!({ "schema": json!({ "type": "enum", "name": name, "symbols": symbols }).to_string() });
    let mut registry = Fixture::default();
    assert_eq!(registry.register("a", schema("1E", &["A"]))["error_code"], 42201);
    assert_eq!(registry.register("a", schema("E", &["A-B"]))["error_code"], 42201);
    assert_eq!(registry.register("b", schema("my-app.E", &["_é1"]))["id"], 1);
    let mut imported = schema("E", &["A-B"]);
    imported["id"] = json!(7);
    registry.send("PUT /mode/a", json!({ "mode": "IMPORT" }));
    assert_eq!(registry.register("a", imported)["id"], 7);
    registry.send("PUT /mode/a", json!({ "mode": "READWRITE" }));
    assert_eq!(registry.register("a", schema("E", &["A-B", "C"]))["id"], 8);
}

#[test]
fn an_id_is_not_reused_after_a_hard_delete_and_compaction() {
    let mut registry = Fixture::default();
    assert_eq!(registry.register("a", avro("int"))["id"], 1);
    assert_eq!(registry.log[0].key, br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
    assert_eq!(registry.call("DELETE /subjects/a?permanent=true")["error_code"], 40405);
    assert_eq!(registry.call("DELETE /subjects/a"), json!([1]));
    registry.compact_and_restart();
    assert_eq!(registry.call("DELETE /subjects/a")["error_code"], 40404);
    assert_eq!(registry.call("GET /schemas/ids/1/schema"), "int");
    assert_eq!(registry.call("DELETE /subjects/a?permanent=True"), json!([1]));
    assert_eq!((registry.store.size(), registry.store.subject_count()), (0, 0));
    registry.compact_and_restart();
    assert_eq!(registry.register("a", avro("long"))["id"], 2);
}

#[test]
fn foreign_records_keep_their_ids_and_unknown_fields() {
    let mut registry = Fixture::default();
    let valid =
        json!({ "subject": "a", "version": 1, "id": 7, "schema": r#"{ "type": "int" }"#, "ts": 5 });
    for (number, value) in [(1, valid), (2, json!({ "id": 9 }))] {
        let record = Record::schema("a", number, Some(&value));
        assert_eq!(registry.store.apply(&record.key, record.value.as_deref()).is_ok(), number == 1);
    }
    assert_eq!(registry.register("a", avro("int"))["id"], 7);
    assert_eq!(registry.call("DELETE /subjects/a/versions/latest"), 1);
    let rewritten: Value = serde_json::from_slice(registry.log[0].value.as_ref().unwrap()).unwrap();
    assert_eq!(rewritten["ts"], 5);
    assert_eq!(registry.register("a", avro("long"))["id"], 10);
}

#[test]
fn the_reserved_key_of_the_json_parser_is_neither_stored_nor_replayed() {
    let mut registry = Fixture::default();
    let metadata = json!({ "properties": { "$serde_json::private::RawValue": "1" } });
    let mut body = avro("int");
    body["metadata"] = metadata.clone();
    assert_eq!(registry.register("a", body)["error_code"], crate::error::BAD_REQUEST);
    let value =
        json!({ "subject": "a", "version": 1, "id": 7, "schema": "", "metadata": metadata });
    let record = Record::schema("a", 1, Some(&value));
    registry.store.apply(&record.key, record.value.as_deref()).unwrap_err();
    assert_eq!(registry.register("a", avro("long"))["id"], 8);
}

#[test]
fn a_tenant_cannot_reach_other_subjects_or_choose_ids() {
    let mut registry = Fixture::default();
    registry.register("secret-value", avro("int"));
    registry.tenant = Some("a");
    assert_eq!(registry.call("GET /schemas"), json!([]));
    assert_eq!(registry.call("GET /schemas/ids/1")["error_code"], 40301);
    let mut referrer = avro("long");
    referrer["references"] = json!([{ "name": "s", "subject": "secret-value", "version": 1 }]);
    assert_eq!(registry.register("a-value", referrer)["error_code"], 40301);
    registry.send("PUT /config/a-key", json!({ "alias": "secret-value" }));
    assert_eq!(registry.call("GET /subjects/a-key/versions/1")["error_code"], 40301);
    registry.send("PUT /mode/a", json!({ "mode": "IMPORT" }));
    assert_eq!(
        registry.register("a", json!({ "schema": "\"long\"", "id": i32::MAX }))["error_code"],
        40301
    );
    registry.tenant = None;
    assert_eq!(registry.call("GET /subjects/a-key/versions/1")["id"], 1);
    assert_eq!(registry.call("DELETE /subjects/a-key")["error_code"], 40401);
}

#[test]
fn a_producer_cannot_repeat_a_subject_in_another_context() {
    let mut registry = Fixture { denied: Some(Operation::AlterConfigs), ..Fixture::default() };
    assert_eq!(registry.register(":.x:a", avro("int"))["version"], 1);
    assert_eq!(registry.register("b", avro("int"))["version"], 1);
    for subject in ["a", ":.y:a", ":.x:b"] {
        assert_eq!(registry.register(subject, avro("string"))["error_code"], 40301);
    }
    assert_eq!(registry.register(":.x:a", avro("long"))["version"], 2);
    registry.denied = None;
    assert_eq!(registry.register(":.y:a", avro("string"))["version"], 1);
}

#[test]
fn a_producer_cannot_force_an_incompatible_schema() {
    let mut registry = Fixture { denied: Some(Operation::AlterConfigs), ..Fixture::default() };
    assert_eq!(registry.send("POST /subjects/a/versions?force=false", avro("int"))["id"], 1);
    let forced = registry.send("POST /subjects/a/versions?force=true", avro("string"));
    assert_eq!(forced["error_code"], 40301);
}

#[test]
fn only_an_import_can_soft_delete_a_referenced_version() {
    let mut registry = Fixture::default();
    registry.register("f", json!({ "schema": r#"{"type":"fixed","name":"F","size":1}"# }));
    let references = json!([{ "name": "F", "subject": "f", "version": 1 }]);
    registry.register("a", json!({ "schema": r#"["F"]"#, "references": references }));
    assert_eq!(registry.call("DELETE /subjects/f/versions/1")["error_code"], 42206);
    registry.send("PUT /mode/f?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(registry.call("DELETE /subjects/f/versions/1"), 1);
    assert_eq!(registry.call("DELETE /subjects/f/versions/1?permanent=true")["error_code"], 42206);
}

#[test]
fn the_memory_limit_of_a_principal_survives_a_restart() {
    let limits = Limits { max_bytes: 3000, max_principal_bytes: 2000, ..Limits::default() };
    let mut registry = Fixture { limits, tenant: Some("a"), ..Fixture::default() };
    assert_eq!(registry.register("a", avro("int"))["id"], 1);
    registry.compact_and_restart();
    assert_eq!(registry.register("a", avro("long"))["error_code"], 42205);
    registry.tenant = Some("b");
    assert_eq!(registry.register("b", avro("long"))["id"], 2);
    registry.tenant = Some("c");
    assert_eq!(registry.register("c", avro("long"))["error_code"], 42205);
}

#[test]
fn a_reference_stays_in_its_context_and_outlives_its_referrers() {
    let mut registry = Fixture::default();
    registry.register(":.x:f", json!({ "schema": r#"{"type":"fixed","name":"F","size":1}"# }));
    let references = json!([{ "name": "F", "subject": "f", "version": -1 }]);
    let referrer = json!({ "schema": r#"["null","F"]"#, "references": references });
    assert_eq!(registry.register("a", referrer.clone())["error_code"], 42201);
    assert_eq!(registry.register(":.x:a", referrer)["references"][0]["version"], 1);
    assert_eq!(registry.call("GET /schemas/ids/2?subject=a")["subject"], ":.x:a");
    assert_eq!(registry.call("DELETE /subjects/:.x:f")["error_code"], 42206);
    registry.call("DELETE /contexts/.x/subjects/a");
    assert_eq!(registry.call("DELETE /subjects/:.x:f"), json!([1]));
    assert_eq!(registry.call("DELETE /subjects/:.x:f?permanent=true")["error_code"], 42206);
}

#[test]
fn metadata_is_merged_inherited_and_selects_the_compatibility_group() {
    let mut registry = Fixture::default();
    let defaults = json!({ "properties": { "team": "x", "major": "1" } });
    registry
        .send("PUT /config", json!({ "compatibilityGroup": "major", "defaultMetadata": defaults }));
    assert_eq!(registry.register("a", avro("string"))["metadata"], defaults);
    let mut breaking = avro("int");
    assert_eq!(registry.register("a", breaking.clone())["error_code"], 409);
    breaking["metadata"] = json!({ "properties": { "major": "2" } });
    assert_eq!(registry.register("a", breaking)["version"], 2);
    assert_eq!(
        registry.register("a", avro("long"))["metadata"]["properties"],
        json!({ "team": "x", "major": "2" })
    );
    assert_eq!(registry.send("POST /subjects/a", avro("string"))["version"], 1);
    assert_eq!(registry.call("GET /subjects/a/metadata?key=major&value=1")["version"], 1);
}

#[test]
fn a_resolved_schema_needs_the_permission_for_indirect_references() {
    let mut registry = Fixture::default();
    let referrer = |name: &str, target: &str, subject: &str| {
        let fields = json!([{ "name": "a", "type": target }]);
        let schema = json!({ "type": "record", "name": name, "fields": fields }).to_string();
        json!({ "schema": schema, "references": [{ "name": target, "subject": subject, "version": 1 }] })
    };
    registry.register("secret", json!({ "schema": r#"{"type":"fixed","name":"S","size":1}"# }));
    registry.register("own-key", referrer("K", "S", "secret"));
    let body = referrer("V", "K", "own-key");
    assert_eq!(registry.register("own-value", body.clone())["id"], 3);
    for line in
        ["GET /schemas/ids/3", "POST /subjects/own-value", "POST /subjects/own-value/versions"]
    {
        let resolved = format!("{line}?format=resolved");
        registry.tenant = None;
        assert_eq!(registry.send(&resolved, body.clone())["id"], 3);
        registry.tenant = Some("own");
        assert_eq!(registry.send(line, body.clone())["id"], 3);
        assert_eq!(registry.send(&resolved, body.clone())["error_code"], 40301);
    }
}
