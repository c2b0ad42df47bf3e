//! Tests of Avro and JSON Schema. `tests/tests/it/ecosystem/avro.rs` also compares Avro with the Java library.

use seeded_rng::SeededRng;
use serde_json::{Value, json};

use super::*;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

#[track_caller]
fn parse(format: Format, text: &str) -> ParsedSchema {
    ParsedSchema::parse(format, text, &[]).unwrap()
}

fn validate(schema: &ParsedSchema, body: &[u8]) -> Result<(), String> {
    schema.validate(Payload { indexes: None, body }).map_err(|error| error.0)
}

/// Returns the rule and path of the first incompatibility, or `ok`.
fn broken_rules(reader: &ParsedSchema, writer: &ParsedSchema) -> String {
    let found = ParsedSchema::incompatibilities(reader, writer);
    found.first().map_or("ok".to_owned(), |first| format!("{}{}", first.rule, first.path))
}

/// Splits a table of three columns at whitespace.
fn rows(table: &str) -> Vec<[&str; 3]> {
    table
        .split_whitespace()
        .collect::<Vec<_>>()
        .chunks(3)
        .map(|row| row.try_into().unwrap())
        .collect()
}

#[test]
fn spellings_of_a_schema_have_one_canonical_text() {
    let canonical = r#"{"type":"record","name":"R","namespace":"n","fields":[{"name":"a","type":"double","default":1.0},{"name":"b","type":["null","R"]}],"z":1,"y":2}"#;
    let other = r#"{"z": 1, "name": "n.R", "y": 2, "type": "record", "fields": [
        {"default": 1, "type": {"type": "double"}, "name": "a"}, {"name": "b", "type": ["null", "n.R"], "order": "ascending"}]}"#;
    for text in [canonical, other] {
        assert_eq!(parse(Format::Avro, text).canonical(), canonical);
    }
    assert!(parse(Format::Avro, other).normalized().ends_with(r#""y":2,"z":1}"#));
    let schema = parse(Format::Json, r#"{ "z": 1, "y": 2 }"#);
    assert_eq!([schema.canonical(), schema.normalized()], [r#"{"z":1,"y":2}"#, r#"{"y":2,"z":1}"#]);
}

#[test]
fn invalid_schemas_are_rejected() {
    let table = r#"
        AVRO "Other" Other
        AVRO ["int","int"] twice
        AVRO [["int"]] union
        AVRO {"type":"enum","name":"E","symbols":["A"],"default":"B"} "default"
        JSON 7 boolean
        JSON {"type":"record"} "type"
        JSON {"$ref":"file:///etc/passwd"} defined"#;
    let deep = "[".repeat(100_000);
    for [format, text, expected] in rows(table).into_iter().chain([["JSON", &deep, "nested"]]) {
        let error = ParsedSchema::parse(Format::from_name(format).unwrap(), text, &[]).unwrap_err();
        assert!(error.0.contains(expected), "{error}");
    }
}

#[test]
fn indirect_references_are_resolved() {
    let chain = |format, texts: [&str; 3]| {
        let first = [("a".to_owned(), parse(format, texts[0]))];
        let second = [("b".to_owned(), ParsedSchema::parse(format, texts[1], &first).unwrap())];
        ParsedSchema::parse(format, texts[2], &second).unwrap()
    };
    let record = r#"{"type":"record","name":"b","fields":[{"name":"f","type":"a"}]}"#;
    let avro =
        chain(Format::Avro, [r#"{"type":"enum","name":"a","symbols":["X"]}"#, record, r#"["b"]"#]);
    assert_eq!(validate(&avro, &[0, 0]), Ok(()));
    assert!(validate(&avro, &[0, 2]).unwrap_err().starts_with("f: the index"));
    let json = chain(
        Format::Json,
        [
            r#"{"required":["f"]}"#,
            r#"{"items":{"$ref":"./a"}}"#,
            r#"{"$id":"http://x/y","$ref":"b"}"#,
        ],
    );
    assert_eq!(validate(&json, br#"[{"f":1},{}]"#).unwrap_err(), "/1: the field f is missing");
    assert_eq!(broken_rules(&avro, &json), "SCHEMA_TYPE_CHANGED/");
}

#[test]
fn an_incompatibility_names_the_rule_and_the_field() {
    let avro = r#"
        {"name":"a","type":["null","long"]} {"name":"a","type":"int"} ok
        {"name":"b","type":"int","aliases":["a"]} {"name":"a","type":"int"} ok
        {"name":"b","type":"int","default":0} {"name":"a","type":"int"} ok
        {"name":"b","type":"int"} {"name":"a","type":"int"} READER_FIELD_MISSING_DEFAULT_VALUE/b
        {"name":"a","type":"int"} {"name":"a","type":"long"} TYPE_MISMATCH/a
        {"name":"a","type":["R"]} {"name":"a","type":["null","R"]} MISSING_UNION_BRANCH/a"#;
    let record = |field| {
        parse(Format::Avro, &format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#))
    };
    for [reader, writer, expected] in rows(avro) {
        assert_eq!(broken_rules(&record(reader), &record(writer)), expected, "{reader}");
    }
    let json = r##"
        {"properties":{"a":{"type":"string"}}} {} PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL/a
        {"properties":{"a":{"type":"string"}}} {"additionalProperties":false} ok
        {"additionalProperties":false} {"properties":{"a":{}},"additionalProperties":false} REMOVED_FROM_CLOSED_CONTENT_MODEL/a
        {"required":["a"]} {} REQUIRED_ATTRIBUTE_ADDED/a
        {"items":{"type":"integer"}} {"items":{"type":"number"}} TYPE_NARROWED/[]
        {"enum":[1]} {"enum":[1,2]} ENUM_ARRAY_NARROWED/
        {"maximum":2} {"enum":[1,2]} ok
        {"oneOf":[{"type":"null"},{"type":"number"}]} {"type":["null","integer"]} ok
        {"type":["null","number"]} {"oneOf":[{"type":"null"},{"type":"integer"}]} ok
        {"maxItems":3,"items":{"$ref":"#"}} {"maxItems":2,"items":{"$ref":"#"}} ok
        {"pattern":"(?=a)"} {"pattern":"(?=a)","maxLength":1} ok"##;
    for [reader, writer, expected] in rows(json) {
        assert_eq!(
            broken_rules(&parse(Format::Json, reader), &parse(Format::Json, writer)),
            expected,
            "{reader}"
        );
    }
}

#[test]
fn each_json_keyword_accepts_and_rejects() {
    let table = r##"
        "type":"integer" 1.0 1.5
        "const":{"a":1,"b":2} {"b":2.0,"a":1} {"a":1}
        "maximum":9007199254740992 9007199254740992 9007199254740993
        "$schema":"draft-04","minimum":1,"exclusiveMinimum":true 2 1
        "multipleOf":0.01 19.99 0.001
        "maxLength":1 "é" "ab"
        "pattern":"^[\\w.]\\d\\b\\s?$" "a1" "é1"
        "pattern":"^.{1,255}$" "a" ""
        "uniqueItems":true [1,true] [1,2,1.0]
        "prefixItems":[true],"items":false [1] [1,2]
        "contains":{"const":1},"maxContains":1 [1,2] [1,1]
        "patternProperties":{"^a":true},"additionalProperties":false {"ab":1} {"b":1}
        "propertyNames":{"maxLength":1} {"a":1} {"ab":1}
        "dependentRequired":{"a":["b"]} {"b":1} {"a":1}
        "oneOf":[{"minimum":1},{"maximum":1}] 2 1
        "if":{"minimum":1},"then":{"not":{}} 0 1
        "anyOf":[true,{"properties":{"a":{"const":1}}}],"unevaluatedProperties":false {"a":1} {"a":2}
        "$ref":"#x","$defs":{"a":{"$anchor":"x","const":1}} 1 2"##;
    for [keywords, valid, invalid] in rows(table) {
        let schema = parse(Format::Json, &format!(r#"{{"$schema":"{DRAFT_2020}",{keywords}}}"#));
        assert_eq!(validate(&schema, valid.as_bytes()), Ok(()), "{keywords}");
        assert!(validate(&schema, invalid.as_bytes()).is_err(), "{keywords}");
    }
}

#[test]
fn expensive_checks_end_with_an_error() {
    let doubling = |maximum: u8| {
        let link = |level: usize| json!({"$ref": format!("#/levels/{level}")});
        let mut levels: Vec<_> =
            (1..=40).map(|next| json!({"allOf": [link(next), link(next)]})).collect();
        levels.push(json!({"maximum": maximum}));
        parse(Format::Json, &json!({"$ref": "#/levels/0", "levels": levels}).to_string())
    };
    assert!(validate(&doubling(1), b"1").unwrap_err().contains("too many steps"));
    assert_eq!(broken_rules(&doubling(2), &doubling(1)), "TOO_COMPLEX/");
    let cycle = parse(Format::Json, r##"{"anyOf":[{"$ref":"#"}]}"##);
    assert!(validate(&cycle, b"1").unwrap_err().contains("recursion"));
    assert_eq!(broken_rules(&cycle, &parse(Format::Json, "{}")), "TOO_COMPLEX/");
    let nulls = parse(Format::Avro, r#"{"type":"array","items":"null"}"#);
    assert!(
        validate(&nulls, &[0xfe, 0xfe, 0xfe, 0xfe, 1, 0]).unwrap_err().contains("too many steps")
    );
}

fn pick<'a>(rng: &mut SeededRng, words: &'a str) -> &'a str {
    let words: Vec<_> = words.split(' ').collect();
    words[rng.index(words.len())]
}

fn random_document(rng: &mut SeededRng, depth: usize) -> Value {
    match rng.below(if depth == 0 { 1 } else { 3 }) {
        0 => pick(rng, r#"null true 0 1 2 3 1.5 "" "a" "b" "ab""#).parse().unwrap(),
        1 => (0..rng.below(4)).map(|_| random_document(rng, depth - 1)).collect(),
        _ => (0..rng.below(4))
            .map(|_| (pick(rng, "a b ab c"), random_document(rng, depth - 1)))
            .collect(),
    }
}

/// Generates a schema from `seed`. `noise` replaces or omits a few keywords, so that one seed gives similar schemas.
fn random_schema(seed: u64, noise: &mut SeededRng, depth: usize) -> Value {
    let (mut seeds, mut schema) = (SeededRng::new(seed), json!({}));
    for _ in 0..=seeds.below(3) {
        let rng = &mut SeededRng::new(seeds.next_u64());
        let kind = rng.below(if depth == 0 { 6 } else { 14 });
        if noise.one_in(8) {
            *rng = SeededRng::new(noise.next_u64());
        }
        let mut child = |rng: &mut SeededRng| match rng.below(6) {
            0 => json!(rng.one_in(3)),
            _ => random_schema(rng.next_u64(), noise, depth - 1),
        };
        let (names, value) = match kind {
            0 | 1 => ("type", json!(pick(rng, "null integer number string array object"))),
            2 => ("enum", json!([random_document(rng, 0), random_document(rng, 1)])),
            3 => (
                "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf",
                json!(1 + rng.below(2)),
            ),
            4 => (
                "minLength maxLength minItems maxItems minProperties maxContains",
                json!(rng.below(3)),
            ),
            5 => ("required", json!([pick(rng, "a b")])),
            6..=8 => (
                "properties properties patternProperties dependentSchemas",
                json!({pick(rng, "a b"): child(rng)}),
            ),
            9 => ("additionalProperties items unevaluatedProperties unevaluatedItems", child(rng)),
            10 => ("not if then else contains propertyNames", child(rng)),
            11 => ("additionalProperties items", json!({"$ref": "#"})),
            _ => ("allOf anyOf oneOf prefixItems", json!([child(rng), child(rng)])),
        };
        if !noise.one_in(10) {
            schema[pick(rng, names)] = value;
        }
    }
    schema
}

#[test]
fn a_compatible_json_schema_accepts_all_generated_documents_of_the_writer() {
    let rng = &mut SeededRng::new(1);
    let documents: Vec<_> = (0..150).map(|_| random_document(rng, 2).to_string()).collect();
    let mut compatible_changes = 0;
    for seed in 0..1500 {
        let texts = [(); 2].map(|()| {
            let mut schema = random_schema(seed, rng, 2);
            schema["$schema"] = DRAFT_2020.into();
            schema.to_string()
        });
        let [reader, writer] = texts.each_ref().map(|text| parse(Format::Json, text));
        if texts[0] == texts[1] {
            assert_eq!(broken_rules(&reader, &writer), "ok", "{texts:?}");
        } else if broken_rules(&reader, &writer) == "ok" {
            compatible_changes += 1;
            for document in &documents {
                let accepts = |schema| validate(schema, document.as_bytes()).is_ok();
                assert!(accepts(&reader) || !accepts(&writer), "{document}: {texts:?}");
            }
        }
    }
    assert!(compatible_changes > 200, "{compatible_changes}");
}
