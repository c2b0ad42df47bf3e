//! `kafka-consumer-groups` and `kafka-groups`: list, describe, reset, delete.

use crate::differential::compare_with_kafka;
use tests::tool::{ToolOutput, run, run_with_input};

fn groups(bootstrap: &str, arguments: &str) -> ToolOutput {
    run("kafka-consumer-groups", &format!("--bootstrap-server {bootstrap} {arguments}"))
}

/// Creates a topic with five records and consumes them all in `group`.
fn consumed_topic(bootstrap: &str, topic: &str, group: &str) {
    let produced = run_with_input(
        "kafka-console-producer",
        &format!("--bootstrap-server {bootstrap} --topic {topic}"),
        "1\n2\n3\n4\n5\n",
    );
    let _ = produced.ok();
    let consumed = run(
        "kafka-console-consumer",
        &format!(
            "--bootstrap-server {bootstrap} --topic {topic} --group {group} --from-beginning \
             --max-messages 5 --timeout-ms 30000"
        ),
    );
    assert_eq!(consumed.ok(), "1\n2\n3\n4\n5\n");
}

/// Normalizes the whitespace in a table, because column widths depend on names.
fn normalize(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
}

#[test]
#[ignore = "run ./test ecosystem"]
fn offsets_are_committed_described_and_reset() {
    compare_with_kafka(|bootstrap| {
        consumed_topic(bootstrap, "groups-reset", "groups-g1");
        let mut transcript = normalize(&groups(bootstrap, "--describe --group groups-g1").ok());
        for reset in [
            "--to-earliest",
            "--shift-by 2",
            "--to-offset 4",
            "--to-latest",
            "--to-datetime 2020-01-01T00:00:00.000",
        ] {
            transcript += &normalize(
                &groups(
                    bootstrap,
                    &format!(
                        "--reset-offsets --group groups-g1 --topic groups-reset {reset} --execute"
                    ),
                )
                .ok(),
            );
        }
        transcript += &normalize(&groups(bootstrap, "--describe --group groups-g1 --members").ok());
        transcript += &normalize(&groups(bootstrap, "--describe --group groups-g1 --state").ok())
            .replace(bootstrap, "BOOTSTRAP");
        transcript
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn groups_are_listed_and_deleted() {
    compare_with_kafka(|bootstrap| {
        consumed_topic(bootstrap, "groups-delete", "groups-g2");
        let mut transcript = String::new();
        let listed = groups(bootstrap, "--list --state").ok();
        transcript +=
            &normalize(listed.lines().find(|line| line.contains("groups-g2")).unwrap_or_default());
        let typed = run("kafka-groups", &format!("--bootstrap-server {bootstrap} --list")).ok();
        transcript +=
            &normalize(typed.lines().find(|line| line.contains("groups-g2")).unwrap_or_default());
        transcript +=
            &groups(bootstrap, "--delete-offsets --group groups-g2 --topic groups-delete").ok();
        transcript += &normalize(&groups(bootstrap, "--describe --group groups-g2 --offsets").ok());
        transcript += &groups(bootstrap, "--delete --group groups-g2").ok();
        transcript += &normalize(&groups(bootstrap, "--delete --group groups-g2").stdout);
        transcript += &normalize(&groups(bootstrap, "--describe --group groups-missing").stdout);
        transcript
    });
}
