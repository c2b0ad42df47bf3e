//! `barnabas bench`, shell completions and manual pages.

use std::process::Command;
use std::thread;

use serde_json::Value;
use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::tool::output_of;

use super::run_cli;
use crate::differential::compare_with_kafka;

/// Runs a benchmark and returns its results. Only the counts are deterministic.
fn bench(bootstrap: &str, args: &str) -> Value {
    let output = run_cli(bootstrap, &format!("bench {args} --json")).ok();
    let results: Value = serde_json::from_str(&output).unwrap();
    assert!(results["records_per_second"].as_f64().unwrap() > 0.0, "{output}");
    results
}

#[test]
fn bench_reports_results_and_cleans_up() {
    compare_with_kafka(|bootstrap| {
        let written = bench(bootstrap, "produce -n 3000 -s 100 -p 2 -z lz4");
        assert_eq!(written["records"], 3000);
        assert!(written["latency_ms"]["p50"].as_f64() <= written["latency_ms"]["max"].as_f64());
        assert_eq!(bench(bootstrap, "produce -n 9 --acks 0")["latency_ms"], Value::Null);
        let read = bench(bootstrap, "consume -n 2000 -s 10");
        assert_eq!((&read["records"], &read["bytes"]), (&2000.into(), &20_000.into()));
        let latency = bench(bootstrap, "latency -n 20 --rate 1000");
        assert!(latency["latency_ms"]["p99_9"].as_f64().unwrap() > 0.0, "{latency}");

        let _ = run_cli(bootstrap, "topic create commands-measured -p 1 -r 1").ok();
        let _ = bench(bootstrap, "produce commands-measured -n 5 -s 7");
        let read = bench(bootstrap, "consume commands-measured");
        assert_eq!(read["bytes"], 35);
        let topics = run_cli(bootstrap, "topic list").ok();
        assert!(!topics.contains("barnabas-bench"), "{topics}");
        String::new()
    });
}

#[test]
fn benchmarks_that_start_together_use_separate_topics() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = node.bootstrap();
    thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| assert_eq!(bench(&bootstrap, "consume -n 5")["records"], 5));
        }
    });
    broker.stop();
}

#[test]
fn generates_completions_and_man_pages() {
    let script = r#"
        eval "$("$0" completions bash)"
        COMP_WORDS=(barnabas topic cre) COMP_CWORD=2
        _barnabas barnabas cre topic
        echo "${COMPREPLY[@]}"
        "$0" man "$1/man1" && cat "$1/man1/barnabas-topic-create.1"
    "#;
    let directory = tempfile::tempdir().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).arg(barnabas_binary()).arg(directory.path());
    let output = output_of(&mut bash, "").ok();
    assert!(output.starts_with("create\n"), "{output}");
    assert!(output.contains("partitions"), "{output}");
}
