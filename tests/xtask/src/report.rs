//! Adds up the results that the test binaries print.

use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::shell::Result;

/// The results of all tests of one run.
pub(crate) struct Report {
    started: Instant,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    passed: usize,
    failed: usize,
    not_run: usize,
    failed_tests: Vec<String>,
}

impl Report {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), counts: Mutex::default() }
    }

    /// Returns the duration of the run so far.
    pub(crate) fn seconds(&self) -> u64 {
        self.started.elapsed().as_secs()
    }

    /// Takes the results from one line of a test binary's output.
    pub(crate) fn observe(&self, line: &str) {
        let mut counts = self.counts();
        if let Some(totals) = line.strip_prefix("test result: ") {
            let words: Vec<&str> = totals.split([' ', ';']).collect();
            let count = |label| {
                let pair = words.windows(2).find(|pair| pair[1] == label);
                pair.and_then(|pair| pair[0].parse().ok()).unwrap_or(0)
            };
            counts.passed += count("passed");
            counts.failed += count("failed");
            counts.not_run += count("ignored");
        } else if let Some(name) = line.strip_prefix("---- ")
            && let Some(name) = name.trim_end().strip_suffix(" stdout ----")
        {
            counts.failed_tests.push(name.to_owned());
        }
    }

    /// Counts tests that were selected but that this machine cannot run.
    pub(crate) fn leave_out(&self, tests: usize) {
        self.counts().not_run += tests;
    }

    /// Forgets the tests that have not run so far.
    pub(crate) fn reset_not_run(&self) {
        self.counts().not_run = 0;
    }

    /// Returns the last lines of the output. They repeat the failures, which later output may have pushed out of view.
    pub(crate) fn summary(&self, result: &Result) -> String {
        let Counts { passed, failed, not_run, ref failed_tests } = *self.counts();
        let mut text = String::from("\n");
        for name in failed_tests {
            let _ = writeln!(text, "failed: {name}");
        }
        if let Err(error) = result {
            let _ = writeln!(text, "{error}");
        }
        let outcome = if result.is_ok() { "ok" } else { "FAILED" };
        let seconds = self.seconds();
        text + &format!(
            "{outcome}: {passed} passed, {failed} failed, {not_run} not run, in {seconds} s\n"
        )
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_adds_up_all_binaries_and_names_the_failures() {
        let report = Report::new();
        report.observe(
            "test result: ok. 12 passed; 0 failed; 3 ignored; 0 measured; 7 filtered out\n",
        );
        report.observe("---- api::fetch::waits stdout ----\n");
        report.observe("test result: FAILED. 5 passed; 1 failed; 0 ignored; 0 measured\n");
        report.leave_out(2);
        let summary = report.summary(&Err("`cargo test` has failed.".to_owned()));
        let expected = "\nfailed: api::fetch::waits\n`cargo test` has failed.\nFAILED: 17 passed, 1 failed, 5 not run, in ";
        assert!(summary.starts_with(expected), "{summary}");
    }
}
