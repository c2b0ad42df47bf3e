//! `kafka-reassign-partitions` and `kafka-leader-election` on a single node.

use crate::differential::compare_with_kafka;
use tests::tool::run;

#[test]
#[ignore = "run ./test ecosystem"]
fn reassignments_on_one_node() {
    compare_with_kafka(|bootstrap| {
        let create = "--create --topic replicas-move --partitions 2";
        let _ = run("kafka-topics", &format!("--bootstrap-server {bootstrap} {create}")).ok();
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let file = directory.path().join("move.json");
        let partition = |number: i32, broker: i32| {
            format!(r#"{{"topic":"replicas-move","partition":{number},"replicas":[{broker}]}}"#)
        };
        let mut transcript = String::new();
        for brokers in [[1, 1], [1, 9]] {
            let partitions = [partition(0, brokers[0]), partition(1, brokers[1])].join(",");
            let json = format!(r#"{{"version":1,"partitions":[{partitions}]}}"#);
            std::fs::write(&file, json).expect("the temporary directory is writable");
            for step in ["--execute", "--verify", "--cancel", "--list"] {
                let file = match step {
                    "--list" => String::new(),
                    "--execute" => format!("--reassignment-json-file {}", file.display()),
                    // Otherwise the tool waits a minute to remove the throttle of the nonexistent broker.
                    _ => {
                        format!("--preserve-throttles --reassignment-json-file {}", file.display())
                    }
                };
                let arguments = format!("--bootstrap-server {bootstrap} {step} {file}");
                let output = run("kafka-reassign-partitions", &arguments);
                // The current assignment contains the log directory, which differs between runs.
                let lines = output.stdout.lines().filter(|line| !line.contains("log_dirs"));
                transcript += &format!("{step} {}\n", output.success);
                lines.for_each(|line| transcript += &format!("{line}\n"));
            }
        }
        transcript
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn elections_on_one_node() {
    compare_with_kafka(|bootstrap| {
        let create = "--create --topic replicas-elect --partitions 2";
        let _ = run("kafka-topics", &format!("--bootstrap-server {bootstrap} {create}")).ok();
        let wanted = [
            "--election-type preferred --topic replicas-elect --partition 1",
            "--election-type unclean --topic replicas-elect --partition 0",
            "--election-type preferred --topic replicas-missing --partition 0",
            "--election-type preferred --all-topic-partitions",
        ];
        let outputs = wanted.map(|arguments| {
            let arguments = format!("--bootstrap-server {bootstrap} {arguments}");
            let output = run("kafka-leader-election", &arguments);
            format!("{} {}\n", output.success, output.stdout)
        });
        outputs.concat()
    });
}
