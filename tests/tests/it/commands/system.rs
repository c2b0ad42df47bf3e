//! `barnabas bench`, shell completions and manual pages.

use std::process::Command;

use serde_json::Value;
use tests::environment::barnabas_binary;
use tests::tool::output_of;

use super::ask;
use crate::against::both;

/// Runs a benchmark and returns its results. Only the counts are deterministic.
fn measured(bootstrap: &str, words: &str) -> Value {
    let said = ask(bootstrap, &format!("bench {words} -o json")).ok();
    let figures: Value = serde_json::from_str(&said).unwrap();
    assert!(figures["records_per_second"].as_f64().unwrap() > 0.0, "{said}");
    figures
}

#[test]
fn a_cluster_is_measured_and_left_as_it_was() {
    both(|bootstrap| {
        let written = measured(bootstrap, "produce -n 3000 -s 100 -p 2 -z lz4");
        assert_eq!(written["records"], 3000);
        assert!(written["latency_ms"]["p50"].as_f64() <= written["latency_ms"]["max"].as_f64());
        assert_eq!(measured(bootstrap, "produce -n 9 --acks 0")["latency_ms"], Value::Null);
        let read = measured(bootstrap, "consume -n 2000 -s 10");
        assert_eq!((&read["records"], &read["bytes"]), (&2000.into(), &20_000.into()));
        let took = measured(bootstrap, "latency -n 20 --rate 1000");
        assert!(took["latency_ms"]["p99.9"].as_f64().unwrap() > 0.0, "{took}");

        let _ = ask(bootstrap, "topic create commands-measured -p 1 -r 1").ok();
        let _ = measured(bootstrap, "produce commands-measured -n 5 -s 7");
        let read = measured(bootstrap, "consume commands-measured");
        assert_eq!(read["bytes"], 35);
        let topics = ask(bootstrap, "topic list").ok();
        assert!(!topics.contains("barnabas-bench"), "{topics}");
        String::new()
    });
}

#[test]
fn a_shell_and_a_manual_know_the_commands() {
    let script = r#"
        source <("$0" completions bash)
        COMP_WORDS=(barnabas topic cre) COMP_CWORD=2
        _barnabas barnabas cre topic
        echo "${COMPREPLY[@]}"
        "$0" man "$1/man1" && cat "$1/man1/barnabas-topic-create.1"
    "#;
    let directory = tempfile::tempdir().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).arg(barnabas_binary()).arg(directory.path());
    let said = output_of(&mut bash, "").ok();
    assert!(said.starts_with("create\n"), "{said}");
    assert!(said.contains("partitions"), "{said}");
}
