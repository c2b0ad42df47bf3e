//! Fuzzes the schema formats. The input is two schemas and a payload, separated by `|`. Nothing may panic, and the
//! canonical text of a schema must be stable.

#![no_main]

mod corpus;

use broker_schema::definition::{Format, ParsedSchema, Policy};
use broker_schema::wire::{self, Payload};
use libfuzzer_sys::fuzz_target;

const SEEDS: [(&str, &str); 3] = [
    (
        r#"{"type":"record","name":"n.R","aliases":["Q"],"fields":[{"name":"a","default":null,"type":["null","R",
        {"type":"map","values":"long"},{"type":"enum","name":"E","symbols":["A"]},{"type":"fixed","name":"F","size":1}]}]}"#,
        "\x02\0",
    ),
    (
        r##"{"$schema":"2020-12","properties":{"a":{"oneOf":[{"items":{"$ref":"#"}},{"pattern":"^(?!a)(\\d|[b-z]){1,3}"},{"enum":[1]}]}},
        "required":["a"],"not":{"multipleOf":0.5,"type":"number"},"unevaluatedProperties":false}"##,
        r#"{"a":["x",1.5]}"#,
    ),
    (
        r#"syntax = "proto3"; package p; enum E { A = 0; }
        message M { optional E a = 1; map<string, M> b = 2; oneof c { bytes d = 3 [deprecated = true]; } }"#,
        "\0\x08\0",
    ),
];

fuzz_target!(init: corpus::add(&seeds()), |data: &[u8]| {
    let _ = wire::find(None, data);
    let parts: Vec<_> = data.splitn(3, |byte| *byte == b'|').collect();
    let [reader, writer, body] = parts[..] else { return };
    for format in Format::ALL {
        let parse = |text: &[u8]| ParsedSchema::parse(format, &String::from_utf8_lossy(text), &[]);
        let Ok(reader) = parse(reader) else { continue };
        let canonical = reader.canonical();
        assert_eq!(parse(canonical.as_bytes()).expect("it parses").canonical(), canonical);
        let _ = reader.validate(Payload { indexes: None, body });
        if let Ok(writer) = parse(writer) {
            let _ = ParsedSchema::incompatibilities(&reader, &writer, Policy::Strict);
        }
    }
});

fn seeds() -> Vec<Vec<u8>> {
    SEEDS.map(|(schema, payload)| format!("{schema}|{schema}|{payload}").into_bytes()).into()
}
