//! The findings and report of `barnabas doctor`.

use serde::Serialize;

/// A problem or piece of advice, with its fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub level: Level,
    pub check: Check,
    pub message: String,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub enum Level {
    /// The cluster is broken or is about to break.
    Problem,
    /// An application is broken, but the cluster works.
    Application,
    /// It works and may be intentional.
    Advice,
}

/// The area that a finding belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub enum Check {
    Config,
    Certificates,
    Machine,
    Disks,
    Cluster,
    Partitions,
    Clocks,
    Addresses,
    Groups,
    Lag,
    Limits,
    Balancer,
    Tier,
    Schedule,
    Mirror,
    Registry,
    Invariants,
    Repairs,
}

/// The findings of a set of checks, and the checks that could not run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub findings: Vec<Finding>,
    pub not_checked: Vec<NotChecked>,
}

/// A check that was skipped or is incomplete.
#[derive(Clone, Debug, Serialize)]
pub struct NotChecked {
    pub check: Check,
    pub reason: String,
}

impl Finding {
    /// Returns a finding with the level `Problem`.
    pub fn problem(check: Check, message: impl Into<String>) -> Self {
        Self { level: Level::Problem, check, message: message.into() }
    }

    /// Returns a finding with the level `Application`.
    pub fn application(check: Check, message: impl Into<String>) -> Self {
        Self { level: Level::Application, check, message: message.into() }
    }

    /// Returns a finding with the level `Advice`.
    pub fn advice(check: Check, message: impl Into<String>) -> Self {
        Self { level: Level::Advice, check, message: message.into() }
    }
}

impl Report {
    /// Records a check's finding, or the reason why it was skipped.
    pub fn add(&mut self, check: Check, result: Result<Option<Finding>, String>) {
        match result {
            Ok(found) => self.findings.extend(found),
            Err(reason) => self.skip(check, reason),
        }
    }

    /// Records that a check could not run, or is incomplete.
    pub fn skip(&mut self, check: Check, reason: impl Into<String>) {
        self.not_checked.push(NotChecked { check, reason: reason.into() });
    }

    /// Appends the findings and skipped checks of another report.
    pub fn merge(&mut self, other: Self) {
        self.findings.extend(other.findings);
        self.not_checked.extend(other.not_checked);
    }

    /// Returns the number of findings with this level.
    pub fn count(&self, level: Level) -> usize {
        self.findings.iter().filter(|finding| finding.level == level).count()
    }
}

impl From<Vec<Finding>> for Report {
    fn from(findings: Vec<Finding>) -> Self {
        Self { findings, not_checked: Vec::new() }
    }
}

impl From<Level> for &'static str {
    fn from(level: Level) -> Self {
        match level {
            Level::Problem => "problem",
            Level::Application => "application",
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
            Check::Lag => "lag",
            Check::Limits => "limits",
            Check::Balancer => "balancer",
            Check::Tier => "tier",
            Check::Schedule => "schedule",
            Check::Mirror => "mirror",
            Check::Registry => "registry",
            Check::Invariants => "invariants",
            Check::Repairs => "repairs",
        }
    }
}
