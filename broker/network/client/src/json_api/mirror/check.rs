//! The report of the dry run before a mirror is created.

use serde::{Deserialize, Serialize};

/// The data that a mirror would copy, and the problems that it would have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    pub source_cluster_id: String,
    /// The number of online brokers of the source.
    pub brokers: usize,
    /// The selected topics, ordered by name.
    pub topics: Vec<CheckedTopic>,
    /// The number of selected groups.
    pub groups: usize,
    /// The size of one replica of all selected topics, or `None` if a size is unknown.
    pub bytes: Option<u64>,
    /// The rate at which one broker read a sample, capped by the rate limit. It is `None` without records.
    pub bytes_per_second: Option<u64>,
    /// The time to copy `bytes` at that rate. It ignores new records and the destination's disks.
    pub estimated_seconds: Option<u64>,
    /// The most severe findings come first.
    pub findings: Vec<CheckFinding>,
}

impl CheckReport {
    /// Returns the severity of the most severe finding.
    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(|finding| finding.severity).min()
    }
}

/// The data volume of one source topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedTopic {
    pub name: String,
    pub partitions: usize,
    /// The number of retained offsets, which includes transaction markers and compacted records.
    pub records: u64,
    /// The size on the leaders' disks, or `None` if the source does not report it.
    pub bytes: Option<u64>,
}

/// A problem, or a difference between the clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckFinding {
    pub severity: Severity,
    pub kind: FindingKind,
    /// The condition and its fix.
    pub message: String,
}

/// The effect of a finding on the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The mirror cannot copy something that it selects, or this cluster rejects requests that the source accepts.
    Blocker,
    /// Something could not be read, and may hide a blocker.
    Unknown,
    /// Clients may behave differently after the cutover.
    Warning,
    Note,
}

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The mirror's user lacks a permission on the source.
    Permission,
    /// A user does not exist on the destination.
    User,
    /// A config is not copied, or differs between the clusters.
    Config,
    /// The source uses a feature whose state is converted or not copied.
    Feature,
    /// The destination cannot create a topic.
    Conflict,
    /// The state of the source, such as an offline partition.
    Source,
}
