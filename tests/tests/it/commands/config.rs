//! `barnabas config`.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::tool::{Answer, output_of};

use super::{ask, ask_until, note};
use crate::against::both;

#[test]
fn configs_are_set_shown_and_compared() {
    both(|bootstrap| {
        let mut said = String::new();
        for words in [
            "topic create commands-conf-a commands-conf-b -p 1 -r 1",
            "config set --topic commands-conf-a retention.ms=5000 --dry-run",
            "config get --topic commands-conf-a",
            "config set --topic commands-conf-a retention.ms=many",
            "config set --topic commands-conf-a retention.ms=5000 cleanup.policy=compact",
        ] {
            note(&mut said, bootstrap, words);
        }
        let _ = ask_until(bootstrap, "config get --topic commands-conf-a", "5000");
        for words in [
            "config get --topic commands-conf-a",
            "config get --topic commands-conf-a retention.ms segment.bytes -o json",
            "config get --topic commands-conf-a retention.mss",
            "config diff --topic commands-conf-a --topic commands-conf-b",
            "config diff --topic commands-conf-a",
            "config set --topic commands-conf-a --unset cleanup.policy",
        ] {
            note(&mut said, bootstrap, words);
        }
        assert!(
            ask(bootstrap, "config get --broker 1 num.partitions").ok().contains("num.partitions")
        );
        said
    });
}

/// Runs `barnabas` without a cluster and with an empty environment, which it would otherwise read configs from.
fn alone(words: &[&str]) -> Answer {
    output_of(Command::new(barnabas_binary()).args(words).env_clear(), "")
}

#[test]
fn a_file_is_judged_and_a_key_explained_without_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    let check = |text: &str| {
        std::fs::write(&file, text).unwrap();
        alone(&["config", "check", file.to_str().unwrap()])
    };
    let said = check("num.partitions=many\nlog.retention.bytes=x\nlog.dirs=/tmp/x\n").failed();
    assert!(said.contains("server.properties:1: num.partitions=many"), "{said}");
    assert!(said.contains("server.properties:2: log.retention.bytes=x"), "{said}");
    assert_eq!(check("num.partitions=3\nlog.dirs=/tmp/x\n").ok(), "No problems found.\n");
    let said = alone(&["config", "explain", "retention.ms"]).ok();
    assert!(said.contains("log.retention.hours"), "{said}");
    assert!(alone(&["config", "explain", "retention.mss"]).failed().contains("did you mean"));
}

#[test]
fn a_key_that_brokers_take_and_do_not_know_is_pointed_out() {
    let node = Node::new();
    let broker = node.start();
    let set = |key| ask(&node.bootstrap(), &format!("config set --all-brokers {key}=1d")).stderr;
    assert!(set("log.retension.ms").contains("did you mean log.retention.ms?"));
    assert_eq!(set("log.retention.ms"), "");
    broker.stop();
}
