//! `barnabas group`.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::process::Process;
use tests::tool::{kcat, kcat_command};

use super::{record_cli, run_cli, run_cli_until, without_time_lag};
use crate::differential::compare_with_kafka;

#[test]
#[ignore = "needs kcat; run ./test full"]
fn resets_offsets_of_an_inactive_group() {
    compare_with_kafka(|bootstrap| {
        let mut transcript = String::new();
        record_cli(&mut transcript, bootstrap, "topic create commands-read -p 2 -r 1");
        let _ = kcat(bootstrap, "-P -t commands-read -p 0", "1\n2\n3\n4\n");
        let _ = kcat(bootstrap, "-P -t commands-read -p 1", "5\n6\n");
        for args in [
            "group describe commands-g",
            "group lag commands-g",
            "group seek commands-g --to start",
            // The group does not have to exist.
            "group seek commands-g --to start --topic commands-read --dry-run",
            "group seek commands-g --to start --topic commands-read --yes",
            "group seek commands-g --to 3 --topic commands-read:0 --yes",
            "group seek commands-g --to 30 --yes",
            "group seek commands-g --to +1 --yes",
            "group seek commands-g --to -1h --topic commands-read:1,2 --yes",
            "group lag commands-g",
            "group lag commands-g -o json",
            "group describe commands-g",
        ] {
            record_cli(&mut transcript, bootstrap, args);
        }
        let listed = run_cli(bootstrap, "group list").ok();
        let line = listed.lines().find(|line| line.starts_with("commands-g ")).unwrap();
        transcript += &Vec::from_iter(line.split_whitespace()).join(" ");
        record_cli(&mut transcript, bootstrap, "group delete commands-g --yes");
        record_cli(&mut transcript, bootstrap, "group delete commands-g --yes");
        transcript
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn active_group_cannot_be_reset_or_deleted() {
    compare_with_kafka(|bootstrap| {
        let _ = run_cli(bootstrap, "topic create commands-busy -p 1 -r 1").ok();
        let mut member =
            Process::start("kcat", &mut kcat_command(bootstrap, "-G commands-busy commands-busy"));
        let _ = run_cli_until(bootstrap, "group describe commands-busy", "commands-busy:0");
        let mut transcript = String::new();
        record_cli(
            &mut transcript,
            bootstrap,
            "group seek commands-busy --to end --topic commands-busy --yes",
        );
        record_cli(&mut transcript, bootstrap, "group delete commands-busy --yes");
        let _ = member.terminate();
        let _ = run_cli_until(bootstrap, "group describe commands-busy", "Empty");
        assert!(
            run_cli(bootstrap, "group seek commands-busy --to end --topic commands-busy --yes")
                .success
        );
        transcript
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn lag_lists_the_most_lagging_group_first() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let _ = kcat(&bootstrap, "-P -t letters", "1\n2\n");
    for (group, offset) in [("a", 2), ("b", 0), ("c", 1)] {
        let seek = format!("group seek {group} --topic letters --to {offset} --yes");
        let _ = run_cli(&bootstrap, &seek).ok();
    }
    assert_eq!(
        without_time_lag(&run_cli(&bootstrap, "group lag").ok()),
        "GROUP  TOPIC    LAG\nb      letters  2\nc      letters  1\na      letters  0\n"
    );
    broker.stop();
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn lag_watch_survives_a_broker_restart() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let _ = kcat(&bootstrap, "-P -t letters", "1\n");
    let _ = run_cli(&bootstrap, "consume letters --group castle").ok();
    let mut watch = Command::new(barnabas_binary());
    watch.args(["group", "lag", "castle", "--watch", "-o", "json", "-b", &bootstrap]);
    let watch = Process::start("barnabas", &mut watch);
    let _ = watch.wait_for_line(r#""lag":0"#);
    broker.stop();
    let _ = watch.wait_for_line("waiting: ");
    let broker = node.start();
    let _ = kcat(&bootstrap, "-P -t letters", "2\n");
    let _ = watch.wait_for_line(r#""lag":1"#);
    broker.stop();
}
