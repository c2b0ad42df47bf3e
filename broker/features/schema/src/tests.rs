//! Tests of the conversions and their limits. `tests/tests/it/decoding.rs` compares them with Confluent's serializers.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, MessageOptions,
    OneofDescriptorProto,
};
use serde_json::json;

use super::*;

const LIMIT: usize = 32 << 20;

fn avro(schema: &Value) -> Result<AvroSchema, SchemaError> {
    AvroSchema::parse(&[schema.to_string()], &mut Budget::new(SCHEMA_BYTES_MAX))
}

fn record(name: &str, fields: Value) -> Value {
    let mut record = json!({ "type": "record", "name": name });
    record["fields"] = fields;
    record
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl fmt::Display>, expected: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn avro_rejects_truncated_and_trailing_bytes() {
    let fields = json!([{"name": "a", "type": "string"}, {"name": "b", "type": {"type": "array", "items": "int"}}]);
    let schema = avro(&record("R", fields)).unwrap();
    // The array is a block with a negative count, which is followed by the size of the block.
    let bytes = [2, b'K', 3, 4, 0, 2, 0];
    assert_eq!(schema.to_json(&bytes, LIMIT).unwrap(), r#"{"a":"K","b":[0,1]}"#);
    for length in 0..bytes.len() {
        assert!(schema.to_json(&bytes[..length], LIMIT).is_err(), "{length}");
    }
    assert_fails(schema.to_json(&[&bytes[..], &[0]].concat(), LIMIT), "1 bytes remain");
    assert!(avro(&json!({"type": "record", "name": "x"})).is_err());
}

#[test]
fn avro_encoding_applies_defaults_and_selects_union_branches() {
    let fields = json!([
        {"name": "a", "type": ["null", "string", "double", "long"], "default": null},
        {"name": "b", "type": {"type": "array", "items": "int"}, "default": [7]},
        {"name": "c", "type": "bytes", "default": "\u{ff}"},
    ]);
    let schema = avro(&record("R", fields)).unwrap();
    let encode = |json: Value| schema.to_bytes(&json.to_string(), Budget::new(LIMIT));
    let defaults = [2, 14, 0, 2, 0xff];
    assert_eq!(encode(json!({})).unwrap(), [&[0][..], &defaults].concat());
    assert_eq!(encode(json!({"a": 3})).unwrap(), [&[6, 6][..], &defaults].concat());
    let three = [&[4][..], &3.0_f64.to_le_bytes(), &defaults].concat();
    assert_eq!(encode(json!({"a": {"double": 3}})).unwrap(), three);
    assert_eq!(encode(json!({"a": 3.0})).unwrap(), three);
    assert_fails(encode(json!({"b": ["x"]})), "b: [0]: expected int, found \"x\"");
    assert_fails(encode(json!({"d": 1})), "the schema has no field d");
    assert_fails(encode(json!([])), "expected R, found []");
    assert_fails(encode(json!({"a": true})), "a: expected long, found true");
}

#[test]
fn avro_decimals_are_encoded_without_rounding() {
    let encode = |schema: Value, json: Value| {
        avro(&schema).unwrap().to_bytes(&json.to_string(), Budget::new(LIMIT))
    };
    let bytes = || json!({"type": "bytes", "logicalType": "decimal", "scale": 2});
    let fixed =
        || json!({"type": "fixed", "name": "F", "size": 2, "logicalType": "decimal", "scale": 2});
    assert_eq!(encode(bytes(), json!(1.28)).unwrap(), [0, 0x80]);
    assert_eq!(encode(bytes(), json!("-1.28")).unwrap(), [0x80]);
    assert_eq!(encode(bytes(), json!(0)).unwrap(), [0]);
    assert_eq!(encode(fixed(), json!("-0.01")).unwrap(), [0xff, 0xff]);
    for wrong in ["1.001", "x", "1.-1", "9999", "1e999999999", &"0".repeat(3000)] {
        assert!(encode(fixed(), json!(wrong)).is_err(), "{wrong}");
    }
}

#[test]
fn avro_times_and_floats_round_trip_as_readable_text() {
    let time = |primitive: &str, logical: &str| json!({"type": primitive, "logicalType": logical});
    let millis = || time("long", "timestamp-millis");
    for (schema, stored, shown) in [
        (time("int", "date"), json!(-1), json!("1969-12-31")),
        (time("int", "date"), json!(2_932_896), json!("9999-12-31")),
        (time("int", "date"), json!(i32::MAX), json!(i32::MAX)),
        (time("int", "time-millis"), json!(3_600_001), json!("01:00:00.001")),
        (time("long", "time-micros"), json!(-1), json!(-1)),
        (millis(), json!(-1), json!("1969-12-31T23:59:59.999Z")),
        (millis(), json!(253_402_300_799_999_i64), json!("9999-12-31T23:59:59.999Z")),
        (millis(), json!(i64::MIN), json!(i64::MIN)),
        (millis(), json!("1970-01-01T02:00:00+02:00"), json!("1970-01-01T00:00:00Z")),
        (time("long", "timestamp-nanos"), json!(i64::MAX), json!("2262-04-11T23:47:16.854775807Z")),
        (time("long", "local-timestamp-micros"), json!(1), json!("1970-01-01T00:00:00.000001")),
        (json!(["null", millis()]), json!(0), json!("1970-01-01T00:00:00Z")),
        (json!(["string", millis()]), json!(0), json!(0)),
        (json!("float"), json!(0.1), json!(0.1)),
    ] {
        let schema = avro(&schema).unwrap();
        let bytes = schema.to_bytes(&stored.to_string(), Budget::new(LIMIT)).unwrap();
        assert_eq!(schema.to_json(&bytes, LIMIT).unwrap(), shown.to_string());
        assert_eq!(
            schema.to_bytes(&shown.to_string(), Budget::new(LIMIT)).unwrap(),
            bytes,
            "{shown}"
        );
    }
    for wrong in ["2026-12-17T10:00:00", "2026-12-17T10:00:00.0001Z", "soon"] {
        let encoded =
            avro(&millis()).unwrap().to_bytes(&json!(wrong).to_string(), Budget::new(LIMIT));
        assert_fails(encoded, "expected a timestamp such as");
    }
}

#[test]
fn avro_values_are_limited_in_size_and_depth() {
    let endless = [&[0xfe; 8][..], &[1, 0]].concat();
    for items in [json!("null"), record("Empty", json!([]))] {
        let schema = avro(&json!({"type": "array", "items": items})).unwrap();
        assert_fails(schema.to_json(&endless, LIMIT), "expands to more than 68096 bytes");
    }
    let list = avro(&record("L", json!([{"name": "next", "type": ["null", "L"]}]))).unwrap();
    assert!(list.to_json(&[&[2; 60][..], &[0]].concat(), LIMIT).is_ok());
    assert_fails(list.to_json(&vec![2; 100_000], LIMIT), "recursion");
    let infinite = avro(&record("I", json!([{"name": "i", "type": "I", "default": {}}]))).unwrap();
    assert_fails(infinite.to_json(&[], LIMIT), "recursion");
    assert_fails(infinite.to_bytes("{}", Budget::new(LIMIT)), "nested too deeply");
}

#[test]
fn avro_schemas_are_limited_in_size_and_depth() {
    // The default value of each type contains the previous type twice, so the last one has 2^40 parts.
    let mut types = vec![record("T0", json!([]))];
    for level in 1..=40 {
        let field = |name| json!({"name": name, "type": format!("T{}", level - 1), "default": {}});
        types.push(record(&format!("T{level}"), json!([field("a"), field("b")])));
    }
    let schema = avro(&types.into()).unwrap();
    assert_fails(schema.to_json(&[80], LIMIT), "expands to more than");
    let nested = |depth| {
        format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(depth), "}".repeat(depth))
    };
    let parse = |text| AvroSchema::parse(&[text], &mut Budget::new(SCHEMA_BYTES_MAX));
    assert!(parse(nested(126)).is_ok());
    assert_fails(parse(nested(5_000)), "nested more than");
    assert_fails(avro(&json!(vec!["int"; 200_000])), "more than the limit");
    assert_fails(avro(&record(&"n".repeat(513), json!([]))), "a name has 513 bytes");
}

/// Parses a file with the message type `M`, whose field 1 is a repeated `M`.
fn protobuf(change: impl FnOnce(&mut FileDescriptorProto)) -> Result<ProtobufSchema, SchemaError> {
    // Some registries return neither the kind of a field's type nor its full name.
    let field = FieldDescriptorProto {
        name: Some("sub_items".into()),
        number: Some(1),
        label: Some(Label::Repeated.into()),
        type_name: Some("M".into()),
        ..Default::default()
    };
    let message =
        DescriptorProto { name: Some("M".into()), field: vec![field], ..Default::default() };
    let mut file = FileDescriptorProto { message_type: vec![message], ..Default::default() };
    change(&mut file);
    ProtobufSchema::parse(
        &[BASE64_STANDARD.encode(file.encode_to_vec())],
        &mut Budget::new(SCHEMA_BYTES_MAX),
    )
}

#[test]
fn protobuf_rejects_values_that_do_not_match() {
    let schema = protobuf(|file| file.syntax = Some("editions".into())).unwrap();
    let encode = |json, name| schema.to_bytes(json, name, Budget::new(LIMIT));
    for json in [r#"{"sub_items":[{}]}"#, r#"{"subItems":[{}]}"#] {
        assert_eq!(encode(json, None).unwrap(), [0, 10, 0]);
    }
    assert_fails(encode(r#"{"other":1}"#, None), "other");
    assert_fails(encode("{} x", None), "trailing");
    assert_fails(encode("{}", Some("google.protobuf.Empty")), "has no message");
    for wrong in [&[][..], &[2, 4], &[0, 7], &[0, 10, 9], &[0xff; 20]] {
        assert!(schema.to_json(wrong, LIMIT).is_err(), "{wrong:?}");
    }
}

#[test]
fn protobuf_values_are_limited_in_size_and_depth() {
    let schema = protobuf(|_| {}).unwrap();
    let nested = |depth| {
        let wrap = |inner: Vec<u8>, _| {
            let mut outer = Vec::new();
            prost_reflect::prost::encoding::bytes::encode(1, &inner, &mut outer);
            outer
        };
        [vec![0], (0..depth).fold(Vec::new(), wrap)].concat()
    };
    assert!(schema.to_json(&nested(DEPTH_MAX), LIMIT).is_ok());
    assert_fails(schema.to_json(&nested(5_000), LIMIT), "nested more than");
    let wide = [vec![0], [10, 0].repeat(100_000)].concat();
    assert_fails(schema.to_json(&wide, LIMIT), "more than the limit");
    let items = |count| format!(r#"{{"sub_items":[{}{{}}]}}"#, "{},".repeat(count));
    assert!(schema.to_bytes(&items(10_000), None, Budget::new(LIMIT)).is_ok());
    assert_fails(schema.to_bytes(&items(100_000), None, Budget::new(LIMIT)), "more than the limit");
}

#[test]
fn scalars_and_arrays_that_become_messages_are_charged_as_messages() {
    let nested = format!("{}{}", "[".repeat(30), "]".repeat(30));
    for (name, item, accepted, rejected) in
        [("Value", nested.as_str(), 300, 1_000), ("Int32Value", "1", 20_000, 60_000)]
    {
        let type_name = Some(format!(".google.protobuf.{name}"));
        let schema = protobuf(|file| file.message_type[0].field[0].type_name = type_name).unwrap();
        let encode = |count| {
            let json = format!(r#"{{"sub_items":[{}]}}"#, vec![item; count].join(","));
            schema.to_bytes(&json, None, Budget::new(LIMIT))
        };
        assert!(encode(accepted).is_ok(), "{name}");
        assert_fails(encode(rejected), "more than the limit");
    }
}

#[test]
fn the_values_of_a_large_oneof_are_charged_for_its_fields() {
    let schema = protobuf(|file| {
        let message = &mut file.message_type[0];
        message.oneof_decl = vec![OneofDescriptorProto { name: Some("o".into()), options: None }];
        message.field.extend((2..2000).map(|number| FieldDescriptorProto {
            name: Some(format!("f{number}")),
            number: Some(number),
            r#type: Some(Type::Int32.into()),
            oneof_index: Some(0),
            ..Default::default()
        }));
    });
    let decode =
        |count| schema.as_ref().unwrap().to_json(&[vec![0], [16, 1].repeat(count)].concat(), LIMIT);
    assert_eq!(decode(10).unwrap().0, r#"{"f2":1}"#);
    assert_fails(decode(20_000), "more than the limit");
}

#[test]
fn protobuf_rejects_schemas_that_the_library_cannot_handle() {
    assert_fails(protobuf(|file| file.package = Some("a.".repeat(100_000))), "a name has");
    assert_fails(
        protobuf(|file| file.message_type.resize(100_000, DescriptorProto::default())),
        "more than the limit",
    );
    let map_entry = |file: &mut FileDescriptorProto| {
        file.message_type[0].options =
            Some(MessageOptions { map_entry: Some(true), ..Default::default() });
        file.message_type[0].field[0].set_type(Type::Message);
    };
    assert_fails(protobuf(map_entry), "not a valid map entry");
    assert_fails(
        protobuf(|file| file.message_type[0].name = Some("google.protobuf.Any".into())),
        "reserved",
    );
    assert_fails(protobuf(|file| file.package = Some("google.protobuf".into())), "not supported");
}

/// A registry whose schemas only the user `alice` can read.
#[derive(Debug)]
struct AsUser(&'static str);

impl Source for AsUser {
    fn get(&self, _path: &str) -> Result<Option<Vec<u8>>, FetchError> {
        Ok((self.0 == "alice").then(|| json!({"schema": r#""int""#}).to_string().into_bytes()))
    }

    fn name(&self) -> &str {
        self.0
    }

    fn user(&self) -> Option<Arc<str>> {
        Some(self.0.into())
    }
}

#[test]
fn users_share_neither_schemas_nor_errors() {
    let codec = Codec::new(LIMIT);
    for user in ["bob", "alice", "eve"] {
        let decoded = codec.decode(&AsUser(user), &[0, 0, 0, 0, 1, 2]);
        assert_eq!(matches!(decoded, Decoded::Json(..)), user == "alice", "{decoded:?}");
    }
}

#[test]
fn the_cache_is_limited_in_bytes() {
    let codec = Codec::new(LIMIT);
    let entries_max = defaults::SCHEMA_CACHE.bytes() / ENTRY_BYTES;
    for id in 0..2 * entries_max as u32 {
        let decoded = codec.decode(&AsUser("bob"), &[&[MAGIC][..], &id.to_be_bytes()].concat());
        assert!(matches!(decoded, Decoded::Unreadable { is_first: true, .. }));
        assert!(codec.cache.lock().entries.len() <= entries_max);
    }
}

/// A registry that uses the codec while it serves a request, as another thread may.
#[derive(Debug)]
struct Concurrent<'a>(&'a Codec);

impl Source for Concurrent<'_> {
    fn get(&self, path: &str) -> Result<Option<Vec<u8>>, FetchError> {
        assert!(!self.0.cache.is_locked());
        AsUser("alice").get(path)
    }

    fn name(&self) -> &str {
        "concurrent"
    }
}

#[test]
fn no_lock_is_held_while_a_schema_is_fetched() {
    let codec = Codec::new(LIMIT);
    let source = Concurrent(&codec);
    let data = [0, 0, 0, 0, 1, 2];
    assert_eq!(codec.decode_cached(&source, &data), Err(SchemaId::Id(1)));
    let decoded = codec.decode(&source, &data);
    assert!(matches!(decoded, Decoded::Json(..)), "{decoded:?}");
    assert_eq!(codec.decode_cached(&source, &data), Ok(decoded));
}
