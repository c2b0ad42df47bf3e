//! `barnabas config`.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::tool::{ToolOutput, output_of};

use super::{record_cli, run_cli, run_cli_until};
use crate::differential::compare_with_kafka;

#[test]
fn configs_are_set_shown_and_compared() {
    compare_with_kafka(|bootstrap| {
        let mut output = String::new();
        for args in [
            "topic create commands-conf-a commands-conf-b -p 1 -r 1",
            "config set --topic commands-conf-a retention.ms=5000 --dry-run",
            "config get --topic commands-conf-a",
            "config set --topic commands-conf-a retention.ms=many",
            "config set --topic commands-conf-a retention.ms=5000 cleanup.policy=compact --yes",
        ] {
            record_cli(&mut output, bootstrap, args);
        }
        let _ = run_cli_until(bootstrap, "config get --topic commands-conf-a", "5000");
        for args in [
            "config get --topic commands-conf-a",
            "config get --topic commands-conf-a retention.ms segment.bytes --json",
            "config get --topic commands-conf-a retention.mss",
            "config diff --topic commands-conf-a --topic commands-conf-b",
            "config diff --topic commands-conf-a",
            "config set --topic commands-conf-a --unset cleanup.policy --yes",
        ] {
            record_cli(&mut output, bootstrap, args);
        }
        assert!(
            run_cli(bootstrap, "config get --broker 1 num.partitions")
                .ok()
                .contains("num.partitions")
        );
        output
    });
}

/// Runs `barnabas` without a cluster and with an empty environment, which it would otherwise read configs from.
fn run_offline(args: &[&str]) -> ToolOutput {
    output_of(Command::new(barnabas_binary()).args(args).env_clear(), "")
}

#[test]
fn checks_and_explains_configs_without_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    let check = |text: &str| {
        std::fs::write(&file, text).unwrap();
        run_offline(&["config", "check", file.to_str().unwrap()])
    };
    let output = check("num.partitions=many\nlog.retention.bytes=x\nlog.dirs=/tmp/x\n").failed();
    assert!(output.contains("server.properties:1: num.partitions=many"), "{output}");
    assert!(output.contains("server.properties:2: log.retention.bytes=x"), "{output}");
    assert_eq!(check("num.partitions=3\nlog.dirs=/tmp/x\n").ok(), "No problems found.\n");
    let output = run_offline(&["config", "explain", "retention.ms"]).ok();
    assert!(output.contains("log.retention.hours"), "{output}");
    assert!(run_offline(&["config", "explain", "retention.mss"]).failed().contains("did you mean"));
}

#[test]
fn check_reports_a_missing_keystore() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    let keystore = directory.path().join("node.pem").display().to_string();
    let text = format!(
        "listeners=SSL://localhost:9093\ninter.broker.listener.name=SSL\nlog.dirs=/tmp/x\n\
         ssl.keystore.type=PEM\nssl.keystore.location={keystore}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem\n",
        directory.path().display()
    );
    std::fs::write(&file, text).unwrap();
    let check = || run_offline(&["config", "check", file.to_str().unwrap()]);
    let output = check().failed();
    assert!(output.contains(&format!("listener SSL: cannot read {keystore}")), "{output}");
    let _ = run_offline(&["certificate", &keystore, "localhost"]).ok();
    assert_eq!(check().ok(), "No problems found.\n");
}

#[test]
fn warns_about_unknown_broker_key() {
    let node = Node::new();
    let broker = node.start();
    let set = |key| {
        run_cli(&node.bootstrap(), &format!("config set --all-brokers {key}=1d --yes")).stderr
    };
    assert!(set("log.retension.ms").contains("did you mean log.retention.ms?"));
    assert_eq!(set("log.retention.ms"), "Changed 1 config of all brokers.\n");
    broker.stop();
}
