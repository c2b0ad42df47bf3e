//! Malicious schemas cost bounded CPU time and memory, and cause no connections.

use std::io::ErrorKind;
use std::net::TcpListener;

use serde_json::{Value, json};
use tests::client::Client;
use tests::load::measure::{cpu_seconds, peak_resident_mb};
use tests::registry::schema;
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic;

use super::{proto3, referring, start};

fn nested(open: &str, center: &str, close: &str) -> String {
    format!("{}{center}{}", open.repeat(100_000), close.repeat(100_000))
}

/// Returns schemas that take exponential or quadratic work without limits. Their innermost type is `leaf`.
fn expensive(leaf: &str) -> [Value; 5] {
    let record =
        |name: String, fields: Value| json!({"type": "record", "name": name, "fields": fields});
    let mut records = vec![record(
        "R0".to_owned(),
        json!([{"name": "a", "type": ["null", leaf], "default": null}]),
    )];
    let mut definitions = json!({"d0": {"type": leaf}});
    for level in 1..=40 {
        let field =
            |name: &str| json!({"name": name, "type": format!("R{}", level - 1), "default": {}});
        records.push(record(format!("R{level}"), json!([field("a"), field("b")])));
        let below = json!({"$ref": format!("#/definitions/d{}", level - 1)});
        definitions[format!("d{level}")] = json!({"allOf": [below, below]});
    }
    let aliases: Vec<String> = (0..10_000).map(|number| format!("{leaf}{number}")).collect();
    let fields = json!([{"name": leaf, "type": leaf, "aliases": aliases}]);
    [
        ("AVRO", json!(records)),
        ("AVRO", json!({"type": "record", "name": "A", "aliases": aliases, "fields": fields})),
        ("JSON", json!({"definitions": definitions, "$ref": "#/definitions/d40"})),
        ("JSON", json!({"type": leaf, "allOf": [{"$ref": "#"}]})),
        (
            "JSON",
            json!({"title": leaf, "pattern": "(a+)+$", "const": format!("{}!", "a".repeat(64))}),
        ),
    ]
    .map(|(format, document)| schema(format, &document.to_string()))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn malicious_schemas_are_processed_within_bounds() {
    let (node, mut broker, registry) = start();
    let pid = broker.process().pid();
    create_topic(&mut Client::connect(&node.bootstrap()), "orders", 1, &[]);
    let mut producer = PartitionClient::new(&node.bootstrap(), "orders");
    registry.put("/config", &json!({"compatibility": "FULL"})).ok();
    let mut submit = |subject: &str, body: &Value| {
        let before = cpu_seconds(pid);
        let response = registry.try_register(subject, body);
        // The limit allows for an unoptimized build.
        assert!(cpu_seconds(pid) - before < 10.0, "{subject} took too much CPU time");
        producer.write(&[Record::new(subject)]);
        response
    };
    for body in [
        schema("AVRO", &nested("[", "\"int\"", "]")),
        schema("JSON", &nested("{\"not\":", "{}", "}")),
        proto3(&nested("message A{", "", "}")),
        proto3(&format!("option (a) = {};", nested("{a:", "1", "}"))),
        referring(proto3("import 'invalid'; message A {}"), "invalid"),
    ] {
        let code = submit("invalid", &body).error_code();
        assert!([42201, 42209].contains(&code), "{code}");
    }
    // The second version of each subject is compared with the first.
    for leaf in ["string", "boolean"] {
        for (index, body) in expensive(leaf).iter().enumerate() {
            let response = submit(&format!("expensive-{index}"), body);
            assert!([200, 409, 422].contains(&response.status), "{response:?}");
        }
    }
    assert!(peak_resident_mb(pid) < 300.0, "{} MB", peak_resident_mb(pid));
}

#[test]
fn a_reference_fetches_no_url_or_file() {
    let (node, _broker, registry) = start();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let file = node.scratch().join("schema.json");
    std::fs::write(&file, "{}").unwrap();
    let address = listener.local_addr().unwrap();
    for url in [format!("http://{address}/schema.json"), format!("file://{}", file.display())] {
        let body = schema("JSON", &json!({"$ref": url}).to_string());
        assert_eq!(registry.try_register("a", &body).error_code(), 42201);
    }
    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}
