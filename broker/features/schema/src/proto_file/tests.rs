//! Tests of Protobuf schemas, with protoc's output and `prost-reflect` as references.
//!
//! Each descriptor in `fixtures` is the output of `protoc -o /dev/stdout NAME.proto | tail -c +4 | base64`.

use prost_reflect::{DescriptorPool, DynamicMessage};

use super::options::{put_bytes, put_number};
use super::symbols::Message;
use super::validate::{LENGTH, wire_type};
use super::*;
use crate::wire::Payload;

const ORDER: &str = include_str!("fixtures/order.proto");
const LEGACY: &str = include_str!("fixtures/legacy.proto");

fn parse_with(text: &str, references: &[(&str, &ProtoFile)]) -> Result<ProtoFile, InvalidSchema> {
    ProtoFile::parse(text, references, &mut Budget::new(32 << 20))
}

fn parse(text: &str) -> ProtoFile {
    parse_with(text, &[]).unwrap()
}

fn pool(file: &ProtoFile) -> DescriptorPool {
    let mut pool = DescriptorPool::global();
    pool.decode_file_descriptor_proto(file.descriptor.as_slice()).unwrap();
    pool
}

#[test]
fn text_compiles_to_the_descriptor_of_protoc() {
    for (text, encoded) in [
        (ORDER, include_str!("fixtures/order.base64")),
        (LEGACY, include_str!("fixtures/legacy.base64")),
    ] {
        let file = parse(text);
        let encoded = encoded.replace('\n', "");
        for same in [&encoded, &file.serialized(), &file.canonical()] {
            assert_eq!(parse(same).canonical, file.canonical);
        }
        let kind = pool(&file).get_message_by_name("google.protobuf.FileDescriptorProto").unwrap();
        let [actual, expected] =
            [file.descriptor, BASE64_STANDARD.decode(encoded).unwrap()].map(|bytes| {
                let mut message = DynamicMessage::decode(kind.clone(), bytes.as_slice()).unwrap();
                message.clear_field_by_name("name");
                serde_json::to_value(&message).unwrap()
            });
        assert_eq!(actual, expected);
    }
}

#[test]
fn spelling_and_order_do_not_change_the_identity() {
    let message = |body: &str| parse(&format!("syntax = 'proto3'; message M {{ {body} }}"));
    let entry = "repeated AEntry a = 2; message AEntry { option map_entry = true; string key = 1; M value = 2; }";
    assert_eq!(message(entry).canonical, message("map<string, .M> a = 2; /* ' */").canonical);
    assert!(message(&format!("{entry} message N {{}}")).canonical.contains("message AEntry"));
    let a = message("M a = 1; M b = 2;");
    let b = message("M b = 2; M a = 1;");
    assert_ne!(a.canonical, b.canonical);
    assert_eq!(a.normalized(), b.normalized());
    let tagged = message("M a = 1 [(other) = 1, (confluent.field_meta).tags = 'PII'];");
    assert!(
        tagged.canonical.contains(r#"[(confluent.field_meta) = { tags: ["PII"] }, (other) = 1]"#)
    );
}

#[test]
fn built_in_files_work_with_and_without_a_reference() {
    for file in built_in::FILES.iter() {
        parse(&format!("import '{}';", file.name));
    }
    parse("import 'google/type/money.proto'; message M { optional google.type.Money m = 1; }");
    for file in DescriptorPool::global().files() {
        let registered = parse(&BASE64_STANDARD.encode(file.encode_to_vec()));
        parse_with(ORDER, &[(file.name(), &registered)]).unwrap();
    }
}

#[test]
fn invalid_and_expensive_schemas_are_rejected() {
    let mut nested = Vec::new();
    for number in [3; 200].into_iter().chain([4]) {
        let inner = std::mem::take(&mut nested);
        put_bytes(&mut nested, number, &inner);
    }
    for (text, reason) in [
        ("import 'a/b.proto';", "a/b.proto is unknown"),
        ("message M { optional N n = 1; }", "N is unknown"),
        ("message M {} message M {}", "defined twice"),
        ("message M { optional M a = 1; optional M b = 1; }", "number 1 twice"),
        ("message M { reserved 1 to 3; optional M a = 3; }", "reserved"),
        ("enum E { A = 0; B = 0; }", "allow_alias"),
        ("/* é\n*/message 1", ":2:11"),
        ("message M {} /* message N {}", "comment terminator"),
        ("message M {".repeat(100_000).as_str(), "too large"),
        (
            format!("message M {{ extensions {}1 [a = 1]; }}", "1,".repeat(9000)).as_str(),
            "too large",
        ),
        (format!("extend {}a {{}}", "a . ".repeat(9000)).as_str(), "name exceeds"),
        (BASE64_STANDARD.encode(nested).as_str(), "levels deep"),
        (BASE64_STANDARD.encode([0x22_u8, 0].repeat(150_000)).as_str(), "too large"),
    ] {
        let error = parse_with(text, &[]).unwrap_err().0;
        assert!(error.contains(reason), "{text:.60}: {error}");
    }
    let deep = format!("{}{}", "next {".repeat(5000), "}".repeat(5000));
    parse(&format!("{LEGACY} message M {{ optional M m = 1 [(rule) = {{ {deep} }}]; }}"));
}

#[test]
fn comments_and_a_byte_order_mark_are_ignored() {
    let file = parse("\u{feff}/* Matches a/*.txt. */ message/**/M {} // It's the end.");
    assert_eq!(file.canonical, parse("message M {}").canonical);
}

#[test]
fn a_long_string_does_not_overflow_the_stack() {
    let long = "é".repeat(100_000);
    assert!(parse(&format!("option java_package = '{long}';")).canonical.contains(&long));
}

/// Returns a message with a random subset of its fields.
fn generate(file: &ProtoFile, message: &Message, seed: &mut u64) -> Vec<u8> {
    let mut out = Vec::new();
    for field in message.fields.values() {
        *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        match (file.symbols.message(&field.type_name), wire_type(field.kind)) {
            _ if *seed >> 62 == 0 => {}
            (Some(nested), _) => put_bytes(&mut out, field.number, &generate(file, nested, seed)),
            (None, LENGTH) => put_bytes(&mut out, field.number, seed.to_string().as_bytes()),
            (None, wire) => put_number(&mut out, field.number, wire, *seed >> 33),
        }
    }
    out
}

/// The writer's fields, the reader's fields and the violated rule.
const CHANGES: [(&str, &str, &str); 19] = [
    ("int32 a = 1; A b = 2;", "uint64 renamed = 1; B c = 3;", ""),
    ("sint32 a = 1; fixed32 b = 2;", "sint64 a = 1; sfixed32 b = 2;", ""),
    ("string a = 1; bool b = 2;", "bytes a = 1; repeated bool b = 2;", ""),
    ("enum E { X = 0; Y = 1; } E a = 1;", "enum E { Z = 0; } E a = 1;", ""),
    ("map<int32, A> a = 1;", "map<int64, A> b = 1;", ""),
    ("optional A a = 1;", "oneof o { A a = 1; B b = 2; }", ""),
    ("oneof o { A a = 1; B b = 2; }", "oneof p { A a = 1; B b = 2; }", ""),
    ("message N {}", "", "MESSAGE_REMOVED"),
    ("A a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED"),
    ("A a = 1;", "B a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
    ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
    ("map<int32, A> a = 1;", "map<string, A> a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
    ("repeated bool a = 1;", "bool a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
    ("", "required A a = 1;", "REQUIRED_FIELD_ADDED"),
    ("optional A a = 1;", "required A a = 1;", "REQUIRED_FIELD_ADDED"),
    ("required A a = 1;", "", "REQUIRED_FIELD_REMOVED"),
    ("oneof o { A a = 1; B b = 2; }", "oneof o { A a = 1; }", "ONEOF_FIELD_REMOVED"),
    ("A a = 1; B b = 2;", "oneof o { A a = 1; B b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
    (
        "oneof o { A a = 1; } B b = 2;",
        "oneof o { A a = 1; B b = 2; }",
        "FIELD_MOVED_TO_EXISTING_ONEOF",
    ),
];

#[test]
fn each_rule_applies_to_top_level_nested_and_imported_messages() {
    let rules = |reader: &ProtoFile, writer: &ProtoFile| -> String {
        ProtoFile::incompatibilities(reader, writer).iter().map(|found| found.rule).collect()
    };
    let import = |file: &ProtoFile| parse_with("import 'm';", &[("m", file)]).unwrap();
    for (old, new, rule) in CHANGES {
        let syntax = if rule.starts_with("REQUIRED") { 2 } else { 3 };
        for (name, layout) in [(".M", "message M { @ }"), (".O.M", "message O { message M { @ } }")]
        {
            let layout =
                format!("syntax = 'proto{syntax}'; message A {{}} message B {{}} {layout}");
            let [writer, reader] = [old, new].map(|body| parse(&layout.replace('@', body)));
            assert_eq!(rules(&reader, &writer), rule, "{old} to {new}");
            assert_eq!(rules(&import(&reader), &import(&writer)), rule, "{old} to {new}");
            if rule.is_empty() {
                let kind = pool(&reader).get_message_by_name(&name[1..]).unwrap();
                let mut seed = 1;
                for _ in 0..20 {
                    let bytes = generate(&writer, writer.symbols.message(name).unwrap(), &mut seed);
                    DynamicMessage::decode(kind.clone(), bytes.as_slice()).unwrap();
                }
            }
        }
    }
    let a = parse("package a; message M {}");
    let b = parse("package b; message M {}");
    assert_eq!(rules(&a, &b), "PACKAGE_CHANGED");
    assert_eq!(rules(&import(&a), &import(&b)), "MESSAGE_REMOVED");
}

#[test]
fn validation_agrees_with_a_decoder_on_damaged_messages() {
    let file = parse(ORDER);
    let mut seed = 1;
    // The decoder ignores the wire type of a map, so it gets the equivalent repeated field.
    let entries = "message Entry { string key = 1; Line value = 2; } repeated Entry";
    let equivalent = parse(&ORDER.replace("map<string, Line>", entries));
    let kind = pool(&equivalent).get_message_by_name("shop.Order").unwrap();
    for _ in 0..30 {
        let valid = generate(&file, file.symbols.message(".shop.Order").unwrap(), &mut seed);
        for index in 0..valid.len() {
            let mut damaged = valid.clone();
            damaged[index] ^= 1 << (index % 8);
            for body in [damaged.as_slice(), &valid[..=index]] {
                let result = file.validate(Payload { indexes: Some(&[0]), body });
                assert_eq!(
                    result.is_ok(),
                    DynamicMessage::decode(kind.clone(), body).is_ok(),
                    "{body:?}"
                );
            }
        }
    }
}

#[test]
fn validation_checks_indexes_required_fields_and_groups() {
    let name = parse(ORDER).record_name(Payload { indexes: None, body: &[4, 0, 2] });
    assert_eq!(name.unwrap(), "shop.Order.Note");
    let file = parse(LEGACY);
    let check = |body: &[u8]| {
        file.validate(Payload { indexes: None, body }).map_err(|error| error.to_string())
    };
    check(&[2, 2, 8, 1, 19, 24, 1, 20]).unwrap();
    assert_eq!(check(&[2, 2]).unwrap_err(), "the required field id is missing");
    assert_eq!(check(&[2, 2, 8, 1, 19]).unwrap_err(), "item: unexpected end of data");
    assert!(check(&[2, 4]).unwrap_err().contains("indexes"));
    assert!(check(&[vec![0], vec![123; 1000]].concat()).unwrap_err().contains("levels deep"));
}

#[test]
fn indexes_may_count_or_skip_map_entries() {
    let file = parse(
        "syntax = 'proto3';
         message M { map<string, M> m = 1; message A { int32 a = 1; } message B { string b = 1; } }",
    );
    let is_valid = |body: &[u8]| file.validate(Payload { indexes: None, body }).is_ok();
    // The indexes are zigzag-encoded.
    assert_eq!([0, 2, 4].map(|index| is_valid(&[4, 0, index, 8, 1])), [true, true, false]);
    assert_eq!([0, 2, 4].map(|index| is_valid(&[4, 0, index, 10, 0])), [false, true, true]);
    let body = &[4, 0, 0, 8, 1];
    assert_eq!(file.record_name(Payload { indexes: None, body }).unwrap(), "M.A");
    let codec = crate::ProtobufSchema::parse(&[file.serialized()], &mut Budget::new(32 << 20));
    assert_eq!(codec.unwrap().to_json(body, 1 << 20).unwrap().0, r#"{"a":1}"#);
}

#[test]
fn the_text_the_descriptor_and_the_decoders_agree_on_indexes() {
    let outer = |map: &str| {
        parse(&format!(
            "syntax = 'proto3'; message Outer {{ {map} message Inner {{}} message Other {{}} }}"
        ))
    };
    let entry = "repeated MEntry m = 1; \
                 message MEntry { option map_entry = true; string key = 1; string value = 2; }";
    for (file, index) in [(outer("map<string, string> m = 1;"), 1), (outer(entry), 2)] {
        let body = &[4, 0, 2 * index];
        for file in [&file, &parse(&file.serialized())] {
            let declared = file.canonical.split("message ").nth(2 + usize::from(index));
            assert!(declared.unwrap().starts_with("Other"), "{}", file.canonical);
            assert_eq!(file.record_name(Payload { indexes: None, body }).unwrap(), "Outer.Other");
            let codec =
                crate::ProtobufSchema::parse(&[file.serialized()], &mut Budget::new(32 << 20));
            assert_eq!(codec.unwrap().to_json(body, 1 << 20).unwrap().1.unwrap(), "Outer.Other");
        }
    }
}

#[test]
fn the_fields_decide_between_the_types_of_an_ambiguous_index() {
    let entry = "repeated MEntry m = 1; \
                 message MEntry { option map_entry = true; string key = 1; string value = 2; }";
    for map in ["map<string, string> m = 1;", entry] {
        let file = parse(&format!(
            "syntax = 'proto3'; message Outer {{ {map} message A {{ int32 a = 1; }} message B {{ int32 b = 2; }} }}"
        ));
        let codec = crate::ProtobufSchema::parse(&[file.serialized()], &mut Budget::new(32 << 20));
        let codec = codec.unwrap();
        // The second nested type is A if the entry counts, and otherwise B.
        for (tag, expected) in [(8, r#"{"a":7}"#), (16, r#"{"b":7}"#)] {
            assert_eq!(codec.to_json(&[4, 0, 2, tag, 7], 1 << 20).unwrap().0, expected);
        }
    }
}
