//! Checks that `./test ecosystem` selects the tests of this binary that name it.

use std::collections::BTreeSet;
use std::process::Command;

use tests::tool::output_of;

const ECOSYSTEM: &str = "run ./test ecosystem";

/// Runs this test binary, and returns its output.
fn libtest(arguments: &[&str]) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    output_of(command.args(arguments), "").ok()
}

#[test]
fn exactly_the_ecosystem_tests_name_that_command() {
    let ecosystem = libtest(&["--list", "ecosystem::"]);
    let ignored = libtest(&["--list", "--ignored"]);
    // Libtest prints a reason only in a run, not in a list.
    let mut arguments = vec!["--exact"];
    arguments.extend(ignored.lines().filter_map(|line| line.strip_suffix(": test")));
    assert!(arguments.len() > 1, "no test is ignored");
    let results = libtest(&arguments);
    let marked = results.lines().filter(|line| line.ends_with(ECOSYSTEM));
    let marked: BTreeSet<_> = marked.filter_map(|line| line.split(' ').nth(1)).collect();
    let expected = ecosystem.lines().filter_map(|line| line.strip_suffix(": test")).collect();
    let offenders: Vec<_> = marked.symmetric_difference(&expected).collect();
    assert!(
        offenders.is_empty(),
        "these tests need both a module `ecosystem` and the reason `{ECOSYSTEM}`: {offenders:#?}"
    );
}
