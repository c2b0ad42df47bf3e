//! The findings and report of `barnabas doctor`.

use std::fmt::Write as _;

use serde::Serialize;

use crate::cli::session::Printable;

/// A problem or piece of advice, with its fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    pub(super) check: Check,
    pub(super) message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub(super) enum Level {
    /// Something is broken or is about to break.
    Problem,
    /// It works and may be intentional.
    Advice,
}

/// The area that a finding belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub(super) enum Check {
    Config,
    Certificates,
    Machine,
    Disks,
    Cluster,
    Partitions,
    Clocks,
    Addresses,
    Groups,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    not_checked: Vec<NotChecked>,
}

#[derive(Debug, Serialize)]
struct NotChecked {
    check: Check,
    reason: String,
}

impl Finding {
    pub(super) fn problem(check: Check, message: impl Into<String>) -> Self {
        Self { level: Level::Problem, check, message: message.into() }
    }

    pub(super) fn advice(check: Check, message: impl Into<String>) -> Self {
        Self { level: Level::Advice, check, message: message.into() }
    }
}

impl Report {
    /// Records a check's finding, or the reason why it was skipped.
    pub(super) fn add(&mut self, check: Check, result: Result<Option<Finding>, String>) {
        match result {
            Ok(found) => self.findings.extend(found),
            Err(reason) => self.skip(check, reason),
        }
    }

    pub(super) fn skip(&mut self, check: Check, reason: impl Into<String>) {
        self.not_checked.push(NotChecked { check, reason: reason.into() });
    }

    pub(super) fn problems(&self) -> usize {
        self.findings.iter().filter(|finding| finding.level == Level::Problem).count()
    }
}

impl Printable for Report {
    fn text(&self) -> String {
        let mut out = String::new();
        for level in [Level::Problem, Level::Advice] {
            for finding in self.findings.iter().filter(|finding| finding.level == level) {
                // Writing to a string cannot fail.
                let _ = writeln!(out, "{}: {}", <&str>::from(level), finding.message);
            }
        }
        for NotChecked { check, reason } in &self.not_checked {
            let _ = writeln!(out, "not checked: {}: {reason}", <&str>::from(*check));
        }
        if out.is_empty() { "No problems found.\n".to_owned() } else { out }
    }
}

impl From<Level> for &'static str {
    fn from(level: Level) -> Self {
        match level {
            Level::Problem => "problem",
            Level::Advice => "advice",
        }
    }
}

impl From<Check> for &'static str {
    fn from(check: Check) -> Self {
        match check {
            Check::Config => "config",
            Check::Certificates => "certificates",
            Check::Machine => "machine",
            Check::Disks => "disks",
            Check::Cluster => "cluster",
            Check::Partitions => "partitions",
            Check::Clocks => "clocks",
            Check::Addresses => "addresses",
            Check::Groups => "groups",
        }
    }
}

/// Lists the first few names and counts the rest.
pub(super) fn abbreviate(names: &[String]) -> String {
    const SHOWN_MAX: usize = 3;
    let shown = names.iter().take(SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_problems_first_and_reports_skipped_checks() {
        let mut report = Report::default();
        assert_eq!(report.text(), "No problems found.\n");
        report.findings.push(Finding::advice(Check::Machine, "swap"));
        report.add(Check::Disks, Err("no right".to_owned()));
        assert_eq!(report.problems(), 0);
        report.findings.push(Finding::problem(Check::Groups, "lag"));
        assert_eq!(report.problems(), 1);
        let expected = "problem: lag\nadvice: swap\nnot checked: disks: no right\n";
        assert_eq!(report.text(), expected);
        let json = serde_json::to_string(&report).unwrap();
        assert!(json.contains(r#"{"level":"problem","check":"groups","message":"lag"}"#), "{json}");
    }

    #[test]
    fn abbreviates_long_lists() {
        let names = ["a", "b", "c", "d", "e"].map(str::to_owned);
        assert_eq!(
            [abbreviate(&names[..3]), abbreviate(&names)],
            ["a, b, c", "a, b, c and 2 more"]
        );
    }
}
