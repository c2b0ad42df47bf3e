//! Malicious schemas and values cost bounded CPU time and memory. Large but ordinary workloads reach no limit.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::load::measure::{cpu_seconds, peak_resident_mb};
use tests::ports::free_port;
use tests::registry::{LISTENERS_KEY, Registry, avro_record, schema};
use tests::schedule::{PartitionClient, Record};
use tests::secured::Secured;
use tests::topics::create_topic;

use super::tools::{console, run, start_with_console};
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

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn the_console_encodes_within_bounds() {
    let (_node, mut broker, registry, address) = start_with_console();
    let avro = json!({"type": "map", "values": {"type": "array", "items": {"type": "map", "values": "string"}}});
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "scale": 0});
    let pid = broker.process().pid();
    let write = |topic: &str, value: &str| {
        let record = json!({"value": value, "encode": true}).to_string();
        console(&address, &format!("POST /api/topics/{topic}/records"), &record)
    };
    let items = |item: &str, count| format!(r#"{{"a":[{}]}}"#, vec![item; count].join(","));
    let ordinary = items(&json!({"b": "x".repeat(100)}).to_string(), 2000);
    let hostile = items(r#"{"b":"x"}"#, 150_000);
    for (topic, body, reason) in [
        ("avro", schema("AVRO", &avro.to_string()), "more than the limit"),
        ("proto", proto3("message M { repeated M a = 1; string b = 2; }"), "more than the limit"),
        // This format needs no conversion, so only the size limit of the topic applies.
        ("json", schema("JSON", "{}"), "maximum size"),
    ] {
        registry.register(&format!("{topic}-value"), &body);
        let _ = run(&broker, &format!("topic create {topic}"), "").ok();
        assert_eq!(write(topic, &ordinary)["offset"], 0, "{topic}");
        let before = peak_resident_mb(pid);
        let error = write(topic, &hostile)["error"].to_string().to_lowercase();
        let growth = peak_resident_mb(pid) - before;
        assert!(growth < 50.0, "a body of 2 MB for {topic} added {growth:.0} MB");
        assert!(error.contains(reason), "{topic}: {error}");
    }
    registry.register("decimal-value", &schema("AVRO", &decimal.to_string()));
    let _ = run(&broker, "topic create decimal", "").ok();
    assert_eq!(write("decimal", &"9".repeat(38))["offset"], 0);
    let error = write("decimal", &format!("\"{}\"", "9".repeat(50_000)))["error"].to_string();
    assert!(error.contains("expected bytes"), "{error}");
}

#[test]
fn a_search_of_expanding_records_ends_its_page_early() {
    const RECORDS: usize = 30_000;
    let (_node, broker, registry, address) = start_with_console();
    registry.register("t-value", &schema("AVRO", r#"{"type":"array","items":"null"}"#));
    // Each value has the schema ID 1, and declares 8,127 nulls in two bytes.
    let line = "{\"partition\":0,\"value\":{\"base64\":\"AAAAAAH+fgA=\"}}\n";
    let _ = run(&broker, "produce t --from-json", &line.repeat(RECORDS)).ok();
    wait_until("the console has the schema", || {
        let page = console(&address, "GET /api/topics/t/records?from=start&limit=1", "");
        page["records"][0]["value"]["decoded"].is_object().then_some(())
    });
    let page = console(&address, "GET /api/topics/t/records?from=start&partition=0&search=x", "");
    let scanned = page["scanned"].as_u64().unwrap();
    assert!((1..RECORDS as u64).contains(&scanned), "{page}");
    assert_eq!((&page["after"], &page["last"]), (&json!(format!("0:{scanned}")), &json!(false)));
}

/// The largest schemas of public APIs have a few thousand fields.
#[test]
fn large_schemas_are_accepted() {
    const FIELDS: usize = 3000;
    let (_node, _broker, registry) = start();
    for count in [FIELDS - 1, FIELDS] {
        let names = || (1..=count).map(|number| (format!("field_{number}"), number));
        let fields = names()
            .map(|(name, _)| json!({"name": name, "type": ["null", "string"], "default": null}));
        let avro = json!({"type": "record", "name": "R", "fields": Vec::from_iter(fields)});
        registry.register("avro", &schema("AVRO", &avro.to_string()));
        let fields = names().map(|(name, number)| format!("string {name} = {number};"));
        registry
            .register("proto", &proto3(&format!("message M {{ {} }}", String::from_iter(fields))));
        let properties =
            Value::from_iter(names().map(|(name, _)| (name, json!({"type": "string"}))));
        let closed = json!({"properties": properties, "additionalProperties": false});
        registry.register("json", &schema("JSON", &closed.to_string()));
    }
}

#[test]
#[ignore = "needs thousands of connections; run ./test full"]
fn thousands_of_serializers_start_at_once() {
    // The listener gets an eighth of the descriptors, and one user three quarters of those.
    let descriptors = node_common::rlimit::raise_open_files().unwrap_or(u64::MAX);
    let clients = (descriptors / 12).min(2000);
    let address = format!("127.0.0.1:{}", free_port());
    let node = Secured::new("SASL_PLAINTEXT")
        .with(LISTENERS_KEY, &format!("http://{address}"))
        .with("barnabas.add.scram", "SCRAM-SHA-512=[name=app,password=secret]")
        .node();
    let _broker = node.start();
    let authorization = format!("Basic {}", BASE64_STANDARD.encode("app:secret"));
    let body = avro_record("item");
    Registry::at(&address).as_user("admin").register("t-value", &body);
    let body = body.to_string();
    let head = format!(
        "POST /subjects/t-value/versions HTTP/1.1\r\nHost: x\r\nAuthorization: {authorization}\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    // All requests are in progress at the same time, and all connections stay open for a second one.
    let connect = |_| {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(head.as_bytes()).unwrap();
        stream
    };
    let mut streams = Vec::from_iter((0..clients).map(connect));
    let last = format!(
        "{body}GET /schemas/ids/1 HTTP/1.1\r\nHost: x\r\nAuthorization: {authorization}\r\nConnection: close\r\n\r\n"
    );
    for stream in &mut streams {
        stream.write_all(last.as_bytes()).unwrap();
    }
    for mut stream in streams {
        let mut responses = String::new();
        stream.read_to_string(&mut responses).unwrap();
        assert_eq!(responses.matches("HTTP/1.1 200").count(), 2, "{responses}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn large_metadata_is_not_parsed_for_each_version() {
    let (_node, mut broker, registry) = start();
    let pid = broker.process().pid();
    let with =
        |properties: Value| json!({"schema": "\"int\"", "metadata": {"properties": properties}});
    for number in 0..100 {
        registry.register("a", &with(json!({"number": number.to_string()})));
    }
    let large = with((0..5000).map(|number| (format!("k{number}"), "v")).collect());
    let before = cpu_seconds(pid);
    assert_eq!(registry.register("a", &large), 101);
    assert!(cpu_seconds(pid) - before < 2.0, "the registration took too much CPU time");
}
