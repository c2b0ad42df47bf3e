//! `kafka-get-offsets`, `kafka-delete-records` and `kafka-log-dirs`.

use crate::differential::compare_with_kafka;
use tests::tool::{run, run_with_input};

fn produced_topic(bootstrap: &str, topic: &str) {
    let lines = "1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n";
    let arguments = format!("--bootstrap-server {bootstrap} --topic {topic}");
    let _ = run_with_input("kafka-console-producer", &arguments, lines).ok();
}

#[test]
#[ignore = "run ./test ecosystem"]
fn resolves_every_special_offset() {
    compare_with_kafka(|bootstrap| {
        produced_topic(bootstrap, "offsets-special");
        ["-1", "-2", "-4", "-5", "0", "4102444800000"]
            .map(|time| {
                let arguments =
                    format!("--bootstrap-server {bootstrap} --topic offsets-special --time {time}");
                let output = run("kafka-get-offsets", &arguments);
                format!("{time}: {}", output.stdout)
            })
            .concat()
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn deleted_records_are_gone() {
    compare_with_kafka(|bootstrap| {
        produced_topic(bootstrap, "offsets-delete");
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let file = directory.path().join("delete.json");
        let mut output = String::new();
        for offset in [4, 99, -1] {
            let json = format!(
                r#"{{"partitions":[{{"topic":"offsets-delete","partition":0,"offset":{offset}}}],"version":1}}"#
            );
            std::fs::write(&file, json).expect("the temporary directory is writable");
            let arguments =
                format!("--bootstrap-server {bootstrap} --offset-json-file {}", file.display());
            let result = run("kafka-delete-records", &arguments);
            output += &result.stdout;
            let arguments =
                format!("--bootstrap-server {bootstrap} --topic offsets-delete --time -2");
            output += &run("kafka-get-offsets", &arguments).ok();
        }
        output
    });
}

/// The output is one JSON document. The directory path differs, but the partitions must match.
#[test]
#[ignore = "run ./test ecosystem"]
fn log_directories_list_their_partitions() {
    compare_with_kafka(|bootstrap| {
        produced_topic(bootstrap, "offsets-dirs");
        let arguments =
            format!("--bootstrap-server {bootstrap} --describe --topic-list offsets-dirs");
        let output = run("kafka-log-dirs", &arguments).ok();
        let start = output.find("\"partitions\"").expect("the document lists partitions");
        let end = output.find("\"logDir\"").expect("the document names the directory");
        let parts = output[start..end].split("\"size\":");
        let sizes = parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit()));
        sizes.collect::<Vec<_>>().join("\"size\":N")
    });
}
