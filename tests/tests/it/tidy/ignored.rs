//! Checks that every ignored test names the command that runs it. `tests/README.md` describes the convention.

use std::collections::BTreeSet;
use std::process::Command;

use tests::tool::output_of;

use super::{assert_no_offenders, sources};

const ECOSYSTEM: &str = "run ./test ecosystem";

/// Runs this test binary, and returns its output.
fn libtest(arguments: &[&str]) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    output_of(command.args(arguments), "").ok()
}

#[test]
fn every_ignored_test_states_its_needs_and_its_command() {
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        for line in text.lines().map(str::trim).filter(|line| line.starts_with("#[ignore")) {
            let reason = line.split('"').nth(1).unwrap_or_default();
            let is_full = reason.starts_with("needs ") && reason.ends_with("; run ./test full");
            if !is_full && reason != ECOSYSTEM {
                offenders.push(format!("{path}: {line}"));
            }
        }
    }
    let rule = format!("the reason must be `needs X; run ./test full` or `{ECOSYSTEM}`");
    assert_no_offenders(&rule, &offenders);
}

#[test]
fn exactly_the_ecosystem_tests_name_that_command() {
    let (ecosystem, ignored) =
        (libtest(&["--list", "ecosystem::"]), libtest(&["--list", "--ignored"]));
    // Libtest prints a reason only in a run, not in a list.
    let mut arguments = vec!["--exact"];
    arguments.extend(ignored.lines().filter_map(|line| line.strip_suffix(": test")));
    assert!(arguments.len() > 1, "no test is ignored");
    let results = libtest(&arguments);
    let marked = results.lines().filter(|line| line.ends_with(ECOSYSTEM));
    let marked: BTreeSet<_> = marked.filter_map(|line| line.split(' ').nth(1)).collect();
    let expected = ecosystem.lines().filter_map(|line| line.strip_suffix(": test")).collect();
    assert_no_offenders(
        &format!("these tests need both a module `ecosystem` and the reason `{ECOSYSTEM}`"),
        &marked.symmetric_difference(&expected).map(ToString::to_string).collect::<Vec<_>>(),
    );
}
