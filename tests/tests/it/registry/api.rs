//! The behaviour of the REST API that serializers rely on.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tests::registry::{avro_record, escape, schema};

use super::{proto3, referring, start};

#[test]
fn a_schema_is_found_in_another_spelling() {
    let (_node, _broker, registry) = start();
    for (format, first, second) in [
        ("AVRO", r#"{"type":"string"}"#, r#" "string" "#),
        ("JSON", r#"{"type":"string"}"#, "{\n  \"type\": \"string\"\n}"),
        (
            "PROTOBUF",
            "syntax='proto3';package p;message A{A a=1;}",
            "syntax = \"proto3\";\npackage p;\n// A list.\nmessage A {\n  .p.A a = 1;\n}\n",
        ),
    ] {
        let id = registry.register(format, &schema(format, first));
        assert_eq!(registry.post(&format!("/subjects/{format}"), &schema(format, second)).id(), id);
        assert_eq!(registry.register(format, &schema(format, second)), id);
        assert_eq!(registry.get(&format!("/subjects/{format}/versions")).ok(), json!([1]));
    }
    assert_eq!(registry.get("/subjects/AVRO/versions/1").ok()["schema"], "\"string\"");
    let uuid = schema("AVRO", r#"{"type":"string","logicalType":"uuid"}"#);
    assert_eq!(registry.post("/subjects/AVRO", &uuid).error_code(), 40403);

    // Confluent's Python client capitalizes booleans.
    let [first, second] = ["bool a = 1; bool b = 2;", "bool b = 2; bool a = 1;"].map(|fields| {
        let body = proto3(&format!("message A {{ {fields} }}"));
        registry.post("/subjects/sorted/versions?normalize=True", &body).id()
    });
    assert_eq!(first, second);
}

#[test]
fn protobuf_text_and_descriptor_have_one_id() {
    let (_node, _broker, registry) = start();
    registry.register("item.proto", &proto3("message Item { string name = 1; }"));
    let text = proto3(
        "import 'item.proto'; message Order { message Line { Item item = 1; } map<string, Line> lines = 1; \
         oneof payment { string card = 2; bool cash = 3; } optional string note = 4; }",
    );
    let text = referring(text, "item.proto");
    let id = registry.register("text", &text);
    let found = registry.get(&format!("/schemas/ids/{id}?format=serialized")).ok();
    let encoded = found["schema"].as_str().unwrap();
    assert!(BASE64_STANDARD.decode(encoded).is_ok(), "{encoded}");
    let descriptor = referring(schema("PROTOBUF", encoded), "item.proto");
    assert_eq!(registry.post("/subjects/text", &descriptor).id(), id);
    assert_eq!(registry.register("descriptor", &descriptor), id);
    assert_eq!(registry.post("/subjects/descriptor", &text).id(), id);
}

#[test]
fn well_known_imports_need_no_reference() {
    let (_node, _broker, registry) = start();
    let importing = |file: &str| proto3(&format!("import '{file}'; message A {{}}"));
    for (directory, names) in [
        ("google/protobuf", "any api descriptor duration empty field_mask source_context struct"),
        ("google/protobuf", "timestamp type wrappers"),
        ("google/type", "calendar_period color date datetime dayofweek expr fraction latlng money"),
        ("google/type", "month postal_address quaternion timeofday"),
        ("confluent", "meta type/decimal type/variant"),
    ] {
        for name in names.split(' ') {
            registry.register(name, &importing(&format!("{directory}/{name}.proto")));
        }
    }
    let response = registry.try_register("unknown", &importing("absent.proto"));
    assert_eq!(response.error_code(), 42201);
    assert!(response.body.contains("absent.proto"), "{response:?}");

    let file = "google/protobuf/empty.proto";
    registry.register(file, &proto3("package google.protobuf; message Empty {}"));
    let user = proto3(&format!("import '{file}'; message A {{ google.protobuf.Empty a = 1; }}"));
    registry.register("explicit", &referring(user, file));
}

#[test]
fn every_response_has_the_references_and_the_type() {
    let (_node, _broker, registry) = start();
    let protobuf = [
        "message A {}",
        "import 'a.proto'; message B { A a = 1; }",
        "import 'b.proto'; message C { B b = 1; }",
    ];
    let json = [
        r#"{"type":"string"}"#,
        r#"{"items":{"$ref":"a.json"}}"#,
        r#"{"items":{"$ref":"b.json"}}"#,
    ];
    for (suffix, [inner, middle, outer]) in
        [("proto", protobuf.map(proto3)), ("json", json.map(|text| schema("JSON", text)))]
    {
        let [a, b, c] = ["a", "b", "c"].map(|name| format!("{name}.{suffix}"));
        registry.register(&a, &inner);
        registry.register(&b, &referring(middle, &a));
        let outer = referring(outer, &b);
        let id = registry.register(&c, &outer);
        let lookup = registry.post(&format!("/subjects/{c}"), &outer).ok();
        for found in [
            registry.get(&format!("/schemas/ids/{id}?subject=")).ok(),
            registry.get(&format!("/schemas/guids/{}", lookup["guid"].as_str().unwrap())).ok(),
            registry.get(&format!("/subjects/{c}/versions/1")).ok(),
            registry.get(&format!("/schemas?subjectPrefix={c}&offset=0&limit=-1")).ok()[0].take(),
            lookup,
        ] {
            assert_eq!(found["schemaType"], outer["schemaType"], "{found}");
            assert_eq!(found["references"], outer["references"], "{found}");
        }
        assert_eq!(
            registry.get(&format!("/subjects/{b}/versions/1/referencedby")).ok(),
            json!([id])
        );
        assert_eq!(registry.delete(&format!("/subjects/{b}")).error_code(), 42206);
    }
}

#[test]
fn every_error_has_the_standard_body() {
    let (_node, _broker, registry) = start();
    registry.register("a", &avro_record("name"));
    let oversized = schema("AVRO", &" ".repeat(8 << 20)).to_string();
    for (method, path, body, status, code) in [
        ("POST", "/associations", "{}", 404, 404),
        ("GET", "/unknown", "", 404, 404),
        ("PUT", "/subjects", "{}", 405, 405),
        ("POST", "/subjects/a/versions", "{", 400, 400),
        ("POST", "/subjects/a/versions", r#"{"schema":"{"}"#, 422, 42201),
        ("POST", "/subjects/a/versions", oversized.as_str(), 422, 42209),
        ("GET", "/subjects/a/versions/0", "", 422, 42202),
        ("GET", "/subjects/a/versions/2", "", 404, 40402),
        ("GET", "/schemas/ids/999", "", 404, 40403),
        ("GET", "/config/a", "", 404, 40408),
        ("GET", "/mode/a", "", 404, 40409),
        ("PUT", "/config", r#"{"compatibility":"SIDEWAYS"}"#, 422, 42203),
        ("PUT", "/mode", r#"{"mode":"ASLEEP"}"#, 422, 42204),
    ] {
        let response = registry.send(method, path, body);
        assert_eq!((response.status, response.error_code()), (status, code), "{method} {path}");
    }
}

#[test]
fn subjects_with_special_names_are_deleted_in_two_steps() {
    let (_node, _broker, registry) = start();
    for subject in ["a/b.proto", "100%", "a:b", ":.test:orders"] {
        let path = format!("/subjects/{}", escape(subject));
        let get = |rest: &str| registry.get(&format!("{path}{rest}"));
        let delete = |rest: &str| registry.delete(&format!("{path}{rest}"));
        let list = |query: &str| registry.get(&format!("/subjects?subjectPrefix=:*:{query}")).ok();
        assert_eq!(delete("").error_code(), 40401);
        registry.register(subject, &avro_record("one"));
        let id = registry.register(subject, &avro_record("two"));
        assert_eq!(list(""), json!([subject]));
        assert_eq!([get("/versions/latest").id(), get("/versions/-1").id()], [id, id]);

        assert_eq!(delete("/versions/1?permanent=true").error_code(), 40407);
        assert_eq!(delete("/versions/1").ok(), 1);
        assert_eq!(delete("/versions/1").error_code(), 40406);
        assert_eq!(get("/versions").ok(), json!([2]));
        assert_eq!(get("/versions?deleted=true").ok(), json!([1, 2]));
        assert_eq!(delete("/versions/1?permanent=true").ok(), 1);

        assert_eq!(delete("?permanent=true").error_code(), 40405);
        assert_eq!(delete("").ok(), json!([2]));
        assert_eq!(delete("").error_code(), 40404);
        assert_eq!(get("/versions").error_code(), 40401);
        assert_eq!([list(""), list("&deleted=true")], [json!([]), json!([subject])]);
        assert_eq!(delete("?permanent=true").ok(), json!([2]));
        assert_eq!(list("&deleted=true"), json!([]));
    }
}

#[test]
fn contexts_have_separate_versions() {
    let (_node, _broker, registry) = start();
    registry.register("orders", &schema("AVRO", "\"int\""));
    registry.register(":.test:orders", &avro_record("one"));
    let id = registry.post("/contexts/.test/subjects/orders/versions", &avro_record("two")).id();
    assert_eq!(registry.get("/subjects/orders/versions").ok(), json!([1]));
    assert_eq!(registry.get("/subjects/:.test:orders/versions/2").id(), id);
    assert_eq!(registry.get("/contexts").ok(), json!([".", ".test"]));
}
