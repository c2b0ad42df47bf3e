//! Checks that the benchmark `compare` runs, and what it publishes. No test depends on a measured speed.

#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use tests::environment::workspace;
use tests::tool::output_of;

const RESULTS: &str = "docs/performance.json";
const PAGE: &str = "docs/reference/performance.md";
const FILES: [&str; 4] = [RESULTS, PAGE, "README.md", "docs/pictures/benchmark.svg"];

/// A copy of the files that `compare` writes.
struct Documents(TempDir);

impl Documents {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        for file in FILES {
            let copy = directory.path().join(file);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::copy(workspace().join(file), copy).unwrap();
        }
        Self(directory)
    }

    fn compare(&self, arguments: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_compare"));
        output_of(command.args(arguments.split(' ')).current_dir(self.0.path()), "").ok()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn changed(&self) -> Vec<&'static str> {
        FILES
            .into_iter()
            .filter(|file| self.read(file) != fs::read_to_string(workspace().join(file)).unwrap())
            .collect()
    }
}

/// Runs short measurements, and checks that they print these rows and save nothing.
fn assert_measures(arguments: &str, rows: &[&str]) {
    let documents = Documents::new();
    let output = documents.compare(&format!("--rounds 1 --seconds 0.2 --warm-up 0 {arguments}"));
    for row in rows {
        assert!(output.contains(&format!("| {row} |")), "{row} is missing:\n{output}");
    }
    assert_eq!(documents.changed(), [""; 0]);
}

#[test]
fn published_figures_match_the_saved_results() {
    let documents = Documents::new();
    documents.compare("--render");
    assert_eq!(documents.changed(), [""; 0], "run `compare --render`");
}

#[test]
fn saved_results_are_printed_without_a_measurement() {
    let documents = Documents::new();
    let groups = |output: String| output.lines().filter(|line| line.starts_with("## ")).count();
    let saved: serde_json::Value = serde_json::from_str(&documents.read(RESULTS)).unwrap();
    assert_eq!(groups(documents.compare("--print")), saved.as_object().unwrap().len());
    let startup = documents.compare("--print startup");
    assert!(startup.contains("| Startup with an empty directory | ms |"), "{startup}");
    assert_eq!(groups(startup), 1);
    assert_eq!(documents.changed(), [""; 0]);
}

#[test]
fn losses_are_published_but_a_cold_kafka_is_not() {
    let documents = Documents::new();
    let rows = json!([
        { "name": "1 partition: defaults", "unit": "MB/s", "barnabas": [90], "kafka": [777] },
        { "name": "1 partition: defaults", "unit": "JIT share", "kafka": [0.3] },
        { "name": "12 partitions: defaults", "unit": "MB/s", "barnabas": [100], "kafka": [200] },
        { "name": "12 partitions: defaults", "unit": "JIT share", "kafka": [0.01] },
        { "name": "12 partitions: slow fsync", "unit": "MB/s", "barnabas": [40, 55, 50] },
    ]);
    let results = json!({ "java": { "origin": "a laptop", "rows": rows } });
    fs::write(documents.0.path().join(RESULTS), results.to_string()).unwrap();
    documents.compare("--render");
    for (file, text) in [
        (PAGE, "| Defaults | not warm | **0.50×** |"),
        (PAGE, "| Defaults, slow fsync |  | **0.25×** |"),
        (PAGE, "| Defaults | 1 | 90 (not warm) |"),
        (PAGE, "| Defaults | 12 | 100 (**0.50×**) |"),
        (PAGE, "`java-durability`"),
        ("README.md", "Defaults: only Barnabas fsyncs: 0.5 times the MB/s."),
        ("docs/pictures/benchmark.svg", ">not warm<"),
    ] {
        let content = documents.read(file);
        assert!(content.contains(text), "{text} is missing:\n{content}");
    }
}

#[test]
#[ignore = "needs the broker binary; run ./test full"]
fn synchronous_requests_are_measured_beside_a_plain_fsync() {
    let rows = ["One synchronous produce", "One synchronous offset commit", "plain fsync p50 µs"];
    assert_measures("--only barnabas acks-all/produce acks-all/commit", &rows);
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn default_clients_run_on_both_brokers() {
    let rows = [
        "Ratio to Kafka 4.4",
        "12 partitions: slow fsync",
        "12 partitions: stub with a slow fsync's delay",
        "1 partition: flush.messages=1, slow fsync",
        "100 partitions: defaults",
        "8 producers, 1 partition: defaults",
    ];
    assert_measures(
        "java/12p java-durability/1p-slow-flush java-producers/1p librdkafka/100p",
        &rows,
    );
}

#[test]
#[ignore = "needs root and Java; run ./test full"]
fn default_clients_run_on_a_cluster_and_a_cloud_volume() {
    let rows = [
        "3 nodes, 12 partitions: one node without fsync",
        "12 partitions: defaults",
        "disk writes/s",
    ];
    assert_measures("--only barnabas java-cluster/12p java-cloud/12p", &rows);
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn java_clients_run_with_tls_fsync_follower_fetching_and_zones() {
    let rows = [
        "12 partitions: defaults",
        "3 nodes, 1 partition: defaults",
        "3 nodes, 100 partitions at 5,000 records/s: follower fetching",
        "end-to-end p99 ms",
        "3 nodes, 1 partition: stub with a slow fsync's delay",
        "3 nodes, 100 partitions at 5,000 records/s: one slow replica",
        "3 nodes, 1 partition: relay with 2 ms round trip",
        "limit MB/s",
        "3 nodes, 100 partitions at 5,000 records/s: no fsync, plus a plain fsync",
        "p99 ms over time",
    ];
    let groups = "java-secured/12p java-fsync/1p tail-fsync/paced-limit \
                  java-followers/paced-follower java-zones/1p-2ms \
                  java-slow/1p-stub java-slow-replica/slow-replica";
    assert_measures(&format!("--only barnabas {groups}"), &rows);
}
