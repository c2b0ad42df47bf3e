//! `kafka-configs`: altering and describing configs, and validation errors.

use crate::differential::compare_with_kafka;
use tests::tool::{ToolOutput, run};

fn configs(bootstrap: &str, arguments: &str) -> ToolOutput {
    run("kafka-configs", &format!("--bootstrap-server {bootstrap} {arguments}"))
}

/// Sorts the lines, because Kafka prints configs in an unspecified order.
fn sorted(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().map(str::trim).collect();
    lines.sort_unstable();
    lines.join("\n")
}

fn create(bootstrap: &str, topic: &str) {
    let _ =
        run("kafka-topics", &format!("--bootstrap-server {bootstrap} --create --topic {topic}"))
            .ok();
}

#[test]
#[ignore = "run ./test ecosystem"]
fn a_topics_configs_are_set_shown_and_deleted() {
    compare_with_kafka(|bootstrap| {
        create(bootstrap, "configs-topic");
        let topic = "--entity-type topics --entity-name configs-topic";
        let mut output = configs(
            bootstrap,
            &format!(
                "--alter {topic} --add-config retention.ms=1000,cleanup.policy=[compact,delete]"
            ),
        )
        .ok();
        output += &sorted(&configs(bootstrap, &format!("--describe {topic}")).ok());
        output +=
            &configs(bootstrap, &format!("--alter {topic} --delete-config retention.ms")).ok();
        output += &sorted(&configs(bootstrap, &format!("--describe {topic}")).ok());
        output
    });
}

/// Every topic config with its value, source and synonyms.
#[test]
#[ignore = "run ./test ecosystem"]
fn all_topic_configs_are_described() {
    compare_with_kafka(|bootstrap| {
        create(bootstrap, "configs-all");
        sorted(
            &configs(bootstrap, "--describe --all --entity-type topics --entity-name configs-all")
                .ok(),
        )
    });
}

/// The names of all broker configs that Kafka shows.
#[test]
#[ignore = "run ./test ecosystem"]
fn all_broker_configs_are_described() {
    compare_with_kafka(|bootstrap| {
        let text =
            configs(bootstrap, "--describe --all --entity-type brokers --entity-name 1").ok();
        let names = text.lines().filter_map(|line| line.trim().split_once('='));
        let ours = ["barnabas.", "inter.broker.protocol.version"];
        let names = names
            .map(|(name, _)| name)
            .filter(|name| !ours.iter().any(|own| name.starts_with(own)));
        sorted(&names.collect::<Vec<_>>().join("\n"))
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn sets_and_deletes_a_dynamic_broker_config() {
    compare_with_kafka(|bootstrap| {
        let mut output = String::new();
        for entity in ["--entity-name 1", "--entity-default"] {
            let broker = format!("--entity-type brokers {entity}");
            output += &configs(
                bootstrap,
                &format!("--alter {broker} --add-config log.cleaner.backoff.ms=20000"),
            )
            .ok();
            output += &sorted(&configs(bootstrap, &format!("--describe {broker}")).ok());
            output += &configs(
                bootstrap,
                &format!("--alter {broker} --delete-config log.cleaner.backoff.ms"),
            )
            .ok();
            output += &sorted(&configs(bootstrap, &format!("--describe {broker}")).ok());
        }
        output
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn invalid_configs_get_kafkas_messages() {
    compare_with_kafka(|bootstrap| {
        create(bootstrap, "configs-bad");
        let wrong = [
            "--entity-type topics --entity-name configs-bad --add-config no.such.key=1",
            "--entity-type topics --entity-name configs-bad --add-config retention.ms=soon",
            "--entity-type topics --entity-name configs-bad --add-config min.cleanable.dirty.ratio=2",
            "--entity-type topics --entity-name configs-missing --add-config retention.ms=1000",
            "--entity-type brokers --entity-name 1 --add-config log.dirs=/elsewhere",
            "--entity-type brokers --entity-name 1 --add-config background.threads=0",
            "--entity-type brokers --entity-default --add-config log.cleaner.threads=3",
            "--entity-type brokers --entity-default --add-config log.cleaner.dedupe.buffer.size=1048576",
        ];
        wrong
            .map(|arguments| {
                let output = configs(bootstrap, &format!("--alter {arguments}")).failed();
                let line =
                    output.lines().find(|line| line.contains("Exception:")).unwrap_or_default();
                format!("{arguments}\n  {line}\n")
            })
            .concat()
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn adds_changes_and_deletes_scram_credentials() {
    compare_with_kafka(|bootstrap| {
        let user = "--entity-type users --entity-name configs-user";
        let alter = |change: &str| configs(bootstrap, &format!("--alter {user} {change}"));
        // Kafka lists the mechanisms in an unspecified order.
        let describe = || {
            let shown = configs(bootstrap, &format!("--describe {user}")).ok();
            let mut words: Vec<&str> = shown.split([' ', ',', '\n']).collect();
            words.sort_unstable();
            words.join(" ")
        };
        let mut output = alter(
            "--add-config SCRAM-SHA-256=[iterations=8192,password=a],SCRAM-SHA-512=[password=a]",
        )
        .stdout;
        output += &alter("--add-config SCRAM-SHA-256=[iterations=8192,password=a]").ok();
        output += &alter("--add-config SCRAM-SHA-512=[password=b]").ok();
        create(bootstrap, "configs-user-is-known");
        output += &describe();
        output += &alter("--delete-config SCRAM-SHA-256").ok();
        create(bootstrap, "configs-user-has-lost");
        output += &describe();
        let again = alter("--delete-config SCRAM-SHA-256").failed();
        output += again.lines().find(|line| line.contains("Exception")).unwrap_or_default();
        output
    });
}
