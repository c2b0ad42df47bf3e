//! Benchmarks the schema registry: lookups by ID, loading 100,000 schemas, and the CPU cost of record validation.
//!
//!     cargo run --release -p bench --bin registry [lookups] [load] [validation]

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::time::{Duration, Instant};

use protocol_codec::records::{BatchBuilder, Compression};
use serde_json::{Value, json};
use tests::barnabas::Node;
use tests::load::measure::{cpu_seconds, median, peak_resident_mb, resident_mb};
use tests::load::produce::{self, Load};
use tests::load::topic;
use tests::ports::free_port;
use tests::registry::{Registry, TOPIC, framed, schema};
use tests::schedule::{PartitionClient, Record, now_ms};

const ROUNDS: usize = 5;
const SCHEMAS: usize = 100_000;

/// The number of string fields in a produced record.
const FIELDS: u8 = 10;

const LOAD: Load = Load {
    connections: 2,
    in_flight: 5,
    partitions: 1,
    // The batch is passed explicitly.
    record_size: 0,
    records: 64,
    acks: 1,
    requests: 10_000,
};

fn main() {
    let selected: Vec<String> = std::env::args().skip(1).collect();
    for (name, measure) in
        [("lookups", lookups as fn()), ("load", load), ("validation", validation)]
    {
        if selected.is_empty() || selected.iter().any(|word| word == name) {
            measure();
        }
    }
}

/// Returns an Avro schema with string fields. With 28 fields, it has 1 KB.
fn avro(name: &str, fields: u8) -> String {
    let field = |number: u8| json!({"name": format!("field{number}"), "type": "string"});
    let fields: Value = (1..=fields).map(field).collect();
    json!({"type": "record", "name": name, "fields": fields}).to_string()
}

fn lookups() {
    let health = Registry::at(&format!("127.0.0.1:{}", free_port()));
    let mut node = Node::new().with("barnabas.http.listeners", &health.url());
    let registry = Registry::on(&mut node);
    let _broker = node.start();
    let id = registry.register("orders-value", &schema("AVRO", &avro("Order", 28)));
    let mut checks = Vec::new();
    let mut lookups = Vec::new();
    for _ in 0..ROUNDS {
        checks.push(requests_in_one_second(&health, "/healthz"));
        lookups.push(requests_in_one_second(&registry, &format!("/schemas/ids/{id}")));
    }
    let checks = median(&checks);
    let lookups = median(&lookups);
    println!("lookups by ID: {lookups:.0}/s, {:.2} times the rate of /healthz", lookups / checks);
}

fn requests_in_one_second(server: &Registry, path: &str) -> f64 {
    let deadline = Instant::now() + Duration::from_secs(1);
    let run = || {
        let mut connection = server.connect().expect("the node listens");
        let mut count = 0.0_f64;
        while Instant::now() < deadline {
            assert_eq!(connection.send("GET", path, "").expect("a response").status, 200);
            count += 1.0;
        }
        count
    };
    std::thread::scope(|scope| {
        let clients = [(); 8].map(|()| scope.spawn(run));
        clients.into_iter().map(|client| client.join().expect("a client panicked")).sum()
    })
}

fn load() {
    let mut node = Node::new();
    let broker = node.start();
    let configs = [("cleanup.policy", "compact"), ("max.message.bytes", "2000000")];
    topic::create_with(&node.bootstrap(), TOPIC, 1, &configs);
    let template = avro("NAME", 28);
    let mut writer = PartitionClient::new(&node.bootstrap(), TOPIC);
    writer.write_many(SCHEMAS, |index| {
        let subject = format!("topic{}-value", index / 10);
        let version = index % 10 + 1;
        let text = template.replace("NAME", &format!("Order{index}"));
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
        let value = json!({
            "subject": subject, "version": version, "id": index + 1, "schema": text, "deleted": false
        });
        Record::new(value).key(key)
    });
    drop(writer);
    broker.stop();
    let registry = Registry::on(&mut node);
    let started = Instant::now();
    let mut broker = node.start();
    registry.get(&format!("/schemas/ids/{SCHEMAS}")).ok();
    let seconds = started.elapsed().as_secs_f64();
    let pid = broker.process().pid();
    println!(
        "startup with {SCHEMAS} schemas of 1 KB: {seconds:.2} s, {:.0} MB resident, {:.0} MB at the peak",
        resident_mb(pid),
        peak_resident_mb(pid)
    );
}

/// Returns a schema with [`FIELDS`] strings, and a payload in which each of them is `text`.
fn sample(format: &str, text: &str) -> (Value, Vec<u8>) {
    let length = text.len() as u8;
    let prefixed = |prefix: &[u8]| [prefix, text.as_bytes()].concat();
    let object = |value: Value| -> Value {
        (1..=FIELDS).map(|number| (format!("field{number}"), value.clone())).collect()
    };
    let (definition, payload) = match format {
        "AVRO" => (avro("Order", FIELDS), prefixed(&[2 * length]).repeat(FIELDS.into())),
        "PROTOBUF" => {
            // The first byte selects the file's first message.
            let mut fields = String::new();
            let mut payload = vec![0];
            for number in 1..=FIELDS {
                fields += &format!("string field{number} = {number};");
                payload.extend(prefixed(&[(number << 3) | 2, length]));
            }
            (format!("syntax = \"proto3\"; message Order {{ {fields} }}"), payload)
        }
        _ => (
            json!({"type": "object", "properties": object(json!({"type": "string"}))}).to_string(),
            object(json!(text)).to_string().into_bytes(),
        ),
    };
    (schema(format, &definition), payload)
}

fn validation() {
    for (format, compression) in [
        ("AVRO", Compression::None),
        ("AVRO", Compression::Lz4),
        ("PROTOBUF", Compression::None),
        ("JSON", Compression::None),
    ] {
        let mut costs = [Vec::new(), Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (mode, costs) in [None, Some("id"), Some("full")].into_iter().zip(&mut costs) {
                costs.push(nanoseconds_per_record(format, compression, mode));
            }
        }
        let [off, id, full] = costs.map(|costs| median(&costs));
        println!(
            "{format}, compression {compression:?}: {off:.0} ns of CPU per record, {:.2} times that with ID \
             validation, {:.2} times with full validation",
            id / off,
            full / off
        );
    }
}

/// Measures the produce CPU time of a new node, so that the records of earlier rounds do not fill the disk.
fn nanoseconds_per_record(format: &str, compression: Compression, mode: Option<&str>) -> f64 {
    let mut node = Node::new();
    let registry = Registry::on(&mut node);
    let mut broker = node.start();
    let id = registry.register("orders-value", &sample(format, "").0);
    let configs = mode.map_or_else(Vec::new, |mode| {
        vec![
            ("confluent.value.schema.validation", "true"),
            ("barnabas.schema.validation.mode", mode),
        ]
    });
    topic::create_with(&node.bootstrap(), "orders", 1, &configs);
    let mut batch = BatchBuilder::new().compression(compression, None);
    for number in 0..LOAD.records {
        let value = framed(id, &sample(format, &format!("the value of order {number:05}")).1);
        batch.append(now_ms(), None, Some(&value), &[]).expect("a small batch");
    }
    let batch = batch.build().expect("a small batch");
    let pid = broker.process().pid();
    let before = cpu_seconds(pid);
    let done =
        produce::run_for(&[node.bootstrap()], "orders", LOAD, &batch, Duration::from_secs(1));
    (cpu_seconds(pid) - before) * 1e9 / (done.requests * LOAD.records) as f64
}
