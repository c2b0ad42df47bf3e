//! Checks that every ignored test names the command that runs it. `tests/README.md` describes the convention.

use super::{assert_no_offenders, sources};

const ECOSYSTEM: &str = "run ./test ecosystem";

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
