//! The production checklist of `barnabas doctor --production` (`docs/operate/production.md`).
//!
//! An item is `ok` only if everything that it depends on was read. This module has the items of a cluster, and the CLI
//! adds those that need a node's own configuration.

mod configs;
mod facts;
mod items;

use serde::Serialize;

pub use self::configs::ClusterConfigs;
pub use self::facts::ClusterFacts;
pub use self::items::CLUSTER_ITEMS;
use super::finding::{Finding, Level};

/// With three copies, two remain while one node is down.
pub const REPLICAS_MIN: usize = 3;

/// The lowest `min.insync.replicas` with which an acknowledged record survives the loss of a disk.
pub const IN_SYNC_MIN: usize = 2;

/// One requirement of the checklist, which is evaluated on facts of type `F`.
#[derive(Debug)]
pub struct Item<F> {
    name: &'static str,
    evaluate: fn(&F) -> Vec<Outcome>,
    verified: &'static str,
}

/// A result of an item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Outcome {
    pub status: Status,
    /// The verified statement, the violation with its fix, or the reason why the item was not checked.
    pub message: String,
}

/// The kind of an [`Outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Ok,
    Problem,
    /// The item is not met, which can be a deliberate choice.
    Advice,
    NotChecked,
}

/// An outcome with the name of its item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    pub item: &'static str,
    #[serde(flatten)]
    pub outcome: Outcome,
}

impl<F> Item<F> {
    /// Returns an item. `evaluate` returns the violations and the parts that it could not check, and `verified` is the
    /// statement that holds if there are none.
    pub const fn new(
        name: &'static str,
        evaluate: fn(&F) -> Vec<Outcome>,
        verified: &'static str,
    ) -> Self {
        Self { name, evaluate, verified }
    }
}

impl Outcome {
    /// Returns an outcome with the status `Problem`.
    pub fn problem(message: impl Into<String>) -> Self {
        Self { status: Status::Problem, message: message.into() }
    }

    /// Returns an outcome with the status `Advice`.
    pub fn advice(message: impl Into<String>) -> Self {
        Self { status: Status::Advice, message: message.into() }
    }

    /// Returns an outcome with the status `NotChecked`.
    pub fn not_checked(reason: impl Into<String>) -> Self {
        Self { status: Status::NotChecked, message: reason.into() }
    }
}

impl From<&Finding> for Outcome {
    fn from(finding: &Finding) -> Self {
        match finding.level {
            Level::Problem => Self::problem(&finding.message),
            Level::Application | Level::Advice => Self::advice(&finding.message),
        }
    }
}

/// Returns at least one line for each item. If `facts` is an error, it is the reason why no item is checked.
pub fn evaluate<F>(items: &[Item<F>], facts: Result<&F, &str>) -> Vec<Line> {
    let mut lines = Vec::new();
    for item in items {
        let mut outcomes =
            facts.map_or_else(|reason| vec![Outcome::not_checked(reason)], item.evaluate);
        outcomes.dedup();
        if outcomes.is_empty() {
            outcomes.push(Outcome { status: Status::Ok, message: item.verified.to_owned() });
        }
        lines.extend(outcomes.into_iter().map(|outcome| Line { item: item.name, outcome }));
    }
    lines
}
