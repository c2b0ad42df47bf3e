//! Which schemas are the same, and which message type an index denotes.

use serde_json::{Value, json};
use tests::registry::{Registry, framed, schema};
use tests::schedule::{PartitionClient, Record};

use super::tools::run;
use super::{proto3, referring, start};

/// The descriptor of [`OUTER`] that Python's serializer sends. The map's entry type is the first nested type.
pub(super) const OUTER_DESCRIPTOR: &str = "\
    CgdvLnByb3RvInsKBU91dGVyEhgKAW0YASADKAsyDS5PdXRlci5NRW50cnkaKAoGTUVudHJ5EgsKA2tleRgBIAEoCR\
    INCgV2YWx1ZRgCIAEoCToCOAEaFgoFSW5uZXISDQoFaW5uZXIYASABKAUaFgoFT3RoZXISDQoFb3RoZXIYASABKAViBnByb3RvMw==";

const OUTER: &str = "message Outer { map<string, string> m = 1; \
                     message Inner { int32 inner = 1; } message Other { int32 other = 1; } }";

/// Returns the nested message that Java's deserializer selects, which counts the messages in the text.
pub(super) fn nested_message(text: &str, index: usize) -> &str {
    text.split("message ").nth(2 + index).unwrap().split(' ').next().unwrap()
}

#[test]
fn an_index_denotes_the_message_that_its_serializer_meant() {
    let (node, broker, registry) = start();
    let text = |id: i32| registry.get(&format!("/schemas/ids/{id}/schema")).body;
    let python = registry.register("t-value", &schema("PROTOBUF", OUTER_DESCRIPTOR));
    assert_eq!(nested_message(&text(python), 1), "Inner");
    let java = schema("PROTOBUF", &text(python));
    assert_eq!(registry.register("t-value", &java), python);

    // The config of the registry does not change the indexes that a serializer writes.
    registry.put("/config", &json!({"normalize": true})).ok();
    assert_found(&registry, "t-value", &schema("PROTOBUF", OUTER_DESCRIPTOR), python);
    assert_found(&registry, "t-value", &java, python);

    // With `normalize.schemas`, Java sends the same text, but does not count the entry type.
    assert_eq!(registry.post("/subjects/t-value?normalize=true", &java).error_code(), 40403);
    let normalized = registry.post("/subjects/t-value/versions?normalize=true", &java).id();
    assert_eq!(nested_message(&text(normalized), 0), "Inner");
    assert_eq!(registry.register("t-value", &proto3(OUTER)), normalized);

    // The CLI reads descriptors, as Python's deserializer does. The indexes are zigzag-encoded.
    let _ = run(&broker, "topic create t --partitions 1", "").ok();
    let records =
        [(python, 1), (python, 2), (normalized, 0), (normalized, 1)].map(|(id, index)| {
            Record::new(String::from_utf8(framed(id, &[4, 0, 2 * index, 8, 7])).unwrap())
        });
    PartitionClient::new(&node.bootstrap(), "t").write(&records);
    let pair = format!("{}\n{}\n", json!({"inner": 7}), json!({"other": 7}));
    assert_eq!(run(&broker, "consume t", "").ok(), pair.repeat(2));
}

#[test]
fn a_new_version_is_numbered_as_its_client_counts() {
    let (_node, _broker, registry) = start();
    let descriptor = schema("PROTOBUF", OUTER_DESCRIPTOR);
    for (language, normalize, inner) in
        [("javascript", false, 0), ("python", true, 1), ("dotnet", true, 1), ("java", true, 0)]
    {
        let client = registry.with_header("Confluent-Client-Version", &format!("{language}/1.0"));
        let post = |client: &Registry, path: &str| {
            client.post(&format!("/subjects/{path}?normalize={normalize}"), &descriptor).id()
        };
        let id = post(&client, &format!("{language}/versions"));
        let text = registry.get(&format!("/schemas/ids/{id}/schema")).body;
        assert_eq!(nested_message(&text, inner), "Inner", "{language}");
        assert_eq!(post(&client, language), id);

        // A producer keeps the version that it had in another registry.
        let old = post(&registry, &format!("old-{language}/versions"));
        assert_eq!(post(&client, &format!("old-{language}/versions")), old);
        assert_eq!(post(&client, &format!("old-{language}")), old);
    }
}

#[test]
fn a_message_after_a_map_is_reported() {
    let (_node, _broker, registry) = start();
    for (subject, body, is_reported) in [
        ("text", proto3(OUTER), true),
        ("descriptor", schema("PROTOBUF", OUTER_DESCRIPTOR), true),
        ("deep", proto3(&format!("message Top {{ {OUTER} }}")), true),
        (
            "last",
            proto3("message A { message Inner {} map<int32, int32> m = 1; } message B {}"),
            false,
        ),
    ] {
        let warning = registry.try_register(subject, &body).ok()["warning"].to_string();
        assert_eq!(warning.contains("Inner follows a map"), is_reported, "{subject}: {warning}");
    }
}

/// Stores a schema as another registry has printed it, as the next version of `subject`.
pub(super) fn import(registry: &Registry, subject: &str, id: i32, mut body: Value) {
    body["id"] = json!(id);
    registry.put(&format!("/mode/{subject}?force=true"), &json!({"mode": "IMPORT"})).ok();
    assert_eq!(registry.register(subject, &body), id);
    registry.delete(&format!("/mode/{subject}")).ok();
}

/// Asserts that serializers find the ID, whether or not they register their schema.
#[track_caller]
pub(super) fn assert_found(registry: &Registry, subject: &str, body: &Value, id: i32) {
    assert_eq!(registry.post(&format!("/subjects/{subject}"), body).id(), id);
    assert_eq!(registry.register(subject, body), id);
}

#[test]
fn an_avro_schema_is_found_with_its_reference_inlined() {
    let (_node, _broker, registry) = start();
    let avro = |text: &Value| schema("AVRO", &text.to_string());
    let money = |size: u8| json!({"type": "fixed", "name": "shop.Money", "size": size});
    let order = |price: Value| {
        let fields = json!([{"name": "price", "type": price}, {"name": "tax", "type": "Money"}]);
        avro(&json!({"type": "record", "name": "shop.Order", "fields": fields}))
    };
    registry.register("shop.Money", &avro(&money(8)));
    let referrer = referring(order(json!("shop.Money")), "shop.Money");
    let id = registry.register("a", &referrer);
    assert_found(&registry, "a", &order(money(8)), id);
    assert_eq!(registry.post("/subjects/a", &order(money(4))).error_code(), 40403);
    let inlined = registry.register("b", &order(money(8)));
    assert_found(&registry, "b", &referrer, inlined);
    assert_eq!(
        registry.get(&format!("/schemas/ids/{id}?format=resolved")).ok()["schema"],
        registry.get(&format!("/schemas/ids/{inlined}")).ok()["schema"]
    );

    // A registration can still move a reference to another subject.
    registry.register("moved", &avro(&money(8)));
    let mut moved = referrer.clone();
    moved["references"][0]["subject"] = json!("moved");
    assert_eq!(registry.post("/subjects/a", &moved).id(), id);
    assert_ne!(registry.register("a", &moved), id);
    assert_found(&registry, "a", &referrer, id);
}

#[test]
fn a_schema_is_found_as_another_registry_has_printed_it() {
    let (_node, _broker, registry) = start();
    let rows = [
        (
            "AVRO",
            r#"{"logicalType":"decimal","precision":4,"scale":2,"type":"bytes"}"#,
            r#"{"type":"bytes","scale":2,"precision":4,"logicalType":"decimal"}"#,
            r#"{"type":"bytes","scale":3,"precision":4,"logicalType":"decimal"}"#,
        ),
        (
            "JSON",
            r#"{"minimum":1.0,"type":"number"}"#,
            r#"{"type":"number","minimum":1}"#,
            r#"{"type":"number","minimum":1.5}"#,
        ),
        (
            "PROTOBUF",
            "message A { optional A a = 1; optional B b = 2; } message B {}",
            "message A { optional B b = 2; optional A a = 1; } message B {}",
            "message B {} message A { optional A a = 1; optional B b = 2; }",
        ),
    ];
    for ((format, stored, same, other), id) in rows.into_iter().zip(1..) {
        import(&registry, format, id, schema(format, stored));
        assert_found(&registry, format, &schema(format, same), id);
        let path = format!("/subjects/{format}");
        assert_eq!(registry.post(&path, &schema(format, other)).error_code(), 40403);
        // Confluent's registry can have both spellings, and their producers keep their IDs.
        import(&registry, format, 10 + id, schema(format, same));
        assert_found(&registry, format, &schema(format, stored), id);
        assert_found(&registry, format, &schema(format, same), 10 + id);
    }

    // Karapace omits the option that marks the entry type of a map.
    let entry =
        "repeated .Outer.MEntry m = 1; message MEntry { string key = 1; string value = 2; }";
    import(&registry, "map", 20, proto3(&OUTER.replace("map<string, string> m = 1;", entry)));
    assert_found(&registry, "map", &schema("PROTOBUF", OUTER_DESCRIPTOR), 20);

    // Only some serializers register the built-in files.
    let file = "google/protobuf/empty.proto";
    registry.register(file, &proto3("package google.protobuf; message Empty {}"));
    let user = proto3(&format!("import '{file}'; message A {{ google.protobuf.Empty a = 1; }}"));
    let id = registry.register("user", &referring(user.clone(), file));
    assert_found(&registry, "user", &user, id);
}

/// Asserts that an Avro schema is stored as Java prints it, and that the CLI can use an imported copy of its text.
#[track_caller]
fn assert_printed_as(text: &str, printed: &str, value: &str) {
    let (_node, broker, registry) = start();
    let id = registry.register("a", &schema("AVRO", text));
    assert_eq!(registry.get(&format!("/schemas/ids/{id}/schema")).body, printed);
    import(&registry, "t-value", 100, schema("AVRO", text));
    assert_found(&registry, "t-value", &schema("AVRO", printed), 100);
    let _ = run(&broker, "produce t --schema", value).ok();
    assert_eq!(run(&broker, "consume t", "").ok().trim(), value);
}

#[test]
fn an_avro_schema_may_have_comments() {
    let text = r#"/*/ A "licence. é */ {"type": "enum", // It's /* a " line.
        "name": /**/ "E", "doc": "\"http://a/*b*/\\", "symbols": ["A" /* , "B" */]}"#;
    let printed = r#"{"type":"enum","name":"E","doc":"\"http://a/*b*/\\","symbols":["A"]}"#;
    assert_printed_as(text, printed, r#""A""#);
}

#[test]
fn an_avro_type_may_be_defined_after_its_use_and_repeated() {
    let text = r#"{"type":"record","name":"n.R","fields":[{"name":"a","type":["null","E"]},
        {"name":"b","type":{"type":"enum","name":"E","symbols":["A"]}},
        {"name":"c","type":{"type":"enum","name":"n.E","symbols":["A"]}}]}"#;
    let printed = concat!(
        r#"{"type":"record","name":"R","namespace":"n","fields":["#,
        r#"{"name":"a","type":["null",{"type":"enum","name":"E","symbols":["A"]}]},"#,
        r#"{"name":"b","type":"E"},{"name":"c","type":"E"}]}"#
    );
    assert_printed_as(text, printed, r#"{"a":"A","b":"A","c":"A"}"#);
}

#[test]
fn numbers_keep_all_their_digits() {
    let (_node, _broker, registry) = start();
    let json = |number: &str| schema("JSON", &format!(r#"{{"maximum":{number}}}"#));
    let avro = |number: &str| schema("AVRO", &format!(r#"{{"type":"bytes","max":{number}}}"#));
    let huge = "99999999999999999999";
    for (subject, [stored, same, other]) in [
        ("a", ["9999999999999999.99", "9.99999999999999999E+15", "1e16"].map(json)),
        ("b", [huge, &format!("{huge}.0"), "1e20"].map(json)),
        ("c", ["1.79769313486232E+308", "179769313486232e294", "1e309"].map(json)),
        // Java's Avro library rounds fractions, but not integers.
        ("d", ["9999999999999999.99", "1.0E16", "1.1E16"].map(avro)),
        ("e", [huge, huge, "100000000000000000000"].map(avro)),
    ] {
        let id = registry.register(subject, &stored);
        assert_eq!(registry.get(&format!("/schemas/ids/{id}/schema")).body, stored["schema"]);
        assert_found(&registry, subject, &same, id);
        assert_ne!(registry.register(subject, &other), id);
    }
    // The compatibility check rounds the limits, as Confluent's does.
    registry.register("a", &json("9999999999999999.98"));
    assert_eq!(registry.try_register("a", &json("9999999999999990")).status, 409);
}

#[test]
fn metadata_is_found_without_its_defaults_and_its_version() {
    let (_node, _broker, registry) = start();
    let with = |metadata: Value| json!({"schema": "\"int\"", "metadata": metadata});
    let stored = json!({"properties": {"owner": "a", "confluent:version": "1"}});
    let id = registry.register("a", &with(stored));
    assert_found(&registry, "a", &with(json!({"properties": {"owner": "a"}, "tags": {}})), id);
    let other = with(json!({"properties": {"owner": "b"}}));
    assert_eq!(registry.post("/subjects/a", &other).error_code(), 40403);
    let next = registry.try_register("a", &schema("AVRO", "\"long\"")).ok();
    assert_eq!(next["metadata"]["properties"]["confluent:version"], "2");
}
