//! Tests of the formats that are based on JSON. `tests/tests/it/ecosystem/avro.rs` also compares Avro with the Java library.

use super::*;

#[track_caller]
fn parse(format: Format, text: &str) -> ParsedSchema {
    ParsedSchema::parse(format, text, &[]).unwrap()
}

fn validate(schema: &ParsedSchema, body: &[u8]) -> Result<(), String> {
    schema.validate(Payload { indexes: None, body }).map_err(|error| error.to_string())
}

/// Returns the rule and path of the first incompatibility, or `ok`.
fn broken_rules(reader: &ParsedSchema, writer: &ParsedSchema) -> String {
    let found = ParsedSchema::incompatibilities(reader, writer, Policy::Strict);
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
fn strings_end_at_the_first_quote_that_is_not_escaped() {
    let text = r#"{"":"","a\\":"\"","b":["\\\"]","é,:",[],{},null,true,false,-1]}"#;
    assert_eq!(parse(Format::Json, text).canonical(), text);
}

#[test]
fn invalid_schemas_are_rejected() {
    let table = r#"
        AVRO "Other" Other
        AVRO ["int","int"] twice
        AVRO [["int"]] union
        AVRO ["F",{"type":"fixed","name":"F","size":1}] twice
        AVRO [{"type":"fixed","name":"F","size":1},{"type":"map","values":{"type":"fixed","name":"F","size":2}}] twice
        AVRO {"type":"record","name":"R","fields":[{"name":"a","type":{"type":"fixed","name":"R","size":1}}]} twice
        AVRO {"type":"enum","name":"E","symbols":["A"],"default":"B"} "default"
        AVRO "int"/* JSON
        AVRO {"type":"int","a":1/**/2} JSON
        JSON {/**/} JSON
        JSON 7 boolean
        JSON {"maximum":1e9999999999} exponent
        JSON {"maximum":01} JSON
        JSON {"type":"record"} "type"
        JSON {"$ref":"file:///etc/passwd"} defined"#;
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for [format, text, expected] in rows(table).into_iter().chain([["JSON", &deep, "nested"]]) {
        let error = ParsedSchema::parse(Format::from_name(format).unwrap(), text, &[]).unwrap_err();
        assert!(error.0.contains(expected), "{error}");
    }
}

#[test]
fn a_type_may_be_defined_later_unless_its_text_gets_too_deep() {
    let record = |name: &str, kind: &str| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"a","type":{kind}}}]}}"#)
    };
    let references = [("End".to_owned(), parse(Format::Avro, &record("End", r#""int""#)))];
    let chain = |length: usize| {
        let links = (0..length).map(|n| record(&format!("n.R{n}"), &format!(r#""R{}""#, n + 1)));
        let last = record(&format!("n.R{length}"), r#""End""#);
        let text = format!("[{},{last}]", Vec::from_iter(links).join(","));
        ParsedSchema::parse(Format::Avro, &text, &references)
    };
    let canonical = chain(30).unwrap().canonical();
    assert!(canonical.contains(r#""type":"End""#) && canonical.ends_with(r#""n.R30"]"#));
    let stored = ParsedSchema::parse(Format::Avro, &canonical, &references).unwrap();
    assert_eq!(stored.canonical(), canonical);
    for length in [60, 5000] {
        assert!(chain(length).unwrap_err().0.contains("nested"));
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
}

#[test]
fn values_without_bytes_are_limited() {
    let nulls = parse(Format::Avro, r#"{"type":"array","items":"null"}"#);
    assert_eq!(validate(&nulls, &[0xfe, 0x7f, 0]), Ok(()));
    let endless = Payload { indexes: None, body: &[0xfe, 0xfe, 0xfe, 0xfe, 1, 0] };
    assert!(matches!(nulls.validate(endless), Err(InvalidPayload::Undecided(_))));
}
