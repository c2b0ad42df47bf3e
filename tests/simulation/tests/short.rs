//! The short form of the simulation. Its seeds are fixed, so a commit always has the same result.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used, reason = "this is a test")]

use std::process::Command;

/// Returns the output of a successful command.
fn simulate(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.args(arguments.split_whitespace()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let status = output.status;
    assert!(status.success(), "`./test simulation {arguments}` has failed with {status}:\n{text}");
    text
}

#[test]
fn the_cluster_is_safe_and_recovers() {
    simulate("search --from 1 --seeds 20");
}

#[test]
fn two_clusters_take_over_from_each_other() {
    let output = simulate("search --from 1 --seeds 1 --with mirroring,transactions,data-loss");
    assert!(output.contains(" 4 cutovers\n"), "{output}");
    assert!(output.contains(" 1 detected divergences\n"), "{output}");
}

#[test]
fn late_records_are_repaired_and_the_clients_return() {
    let features = "--with mirroring,transactions,compaction --without data-loss,tiering";
    let output = simulate(&format!("search --from 2 --seeds 1 {features}"));
    for expected in [" 1 repairs\n", " 1 returns\n", " 2 moves of a share group\n"] {
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn a_lost_cluster_is_restored_repeatedly() {
    let output = simulate("search --from 1 --seeds 2 --with restores,bucket-faults,kill");
    assert!(output.contains(" 6 restores\n"), "{output}");
}

#[test]
fn a_seed_replays_identically_at_any_log_level() {
    let log = simulate("replay 3 --log debug");
    assert!(log == simulate("replay 3 --log debug"), "the logs differ");
    assert_eq!(log.lines().last(), simulate("replay 3 --log off").lines().last());
}

#[test]
#[ignore = "needs a minute; run ./test full"]
fn seeds_that_have_found_bugs_pass() {
    for line in include_str!("../regressions.txt").lines().filter(|line| !line.starts_with('#')) {
        let (arguments, _bug) = line.split_once(':').unwrap();
        simulate(&format!("replay --log off {arguments}"));
    }
}
