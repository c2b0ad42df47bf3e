//! The plan, and the comparison of quotas. Only the sections that the file uses are read from the cluster, so
//! a file with topics alone needs no permission on the cluster resource.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin::quotas::{self, Entity, Quota};
use broker_client::cluster::{Cluster, ClusterError};
use node_common::sort::CollectBTree as _;
use serde::{Serialize, Serializer};

use super::change::{Change, PasswordReason};
use super::file::Problem;
use crate::cli::failure::Failure;
use crate::cli::session::Printable;
use crate::cli::style::{Style, escape_cell};

#[derive(Default, Serialize)]
pub(super) struct Plan {
    /// In the order of execution.
    #[serde(serialize_with = "serialize_lines")]
    pub(super) changes: Vec<Change>,
    /// The ways in which the changes can lose records.
    pub(super) warnings: Vec<String>,
    /// The topics that will violate a policy of the file.
    pub(super) notes: Vec<String>,
    /// The ACL change after which the caller may be unable to manage ACLs.
    pub(super) lockout: Option<String>,
    #[serde(skip)]
    pub(super) problems: Vec<Problem>,
}

fn serialize_lines<S: Serializer>(changes: &[Change], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(changes.iter().flat_map(Change::lines))
}

impl Plan {
    /// Counts the known differences between the file and the cluster.
    pub(super) fn differences(&self) -> usize {
        let count = |change: &Change| match change {
            Change::SetPassword(change) if change.reason == PasswordReason::Unverified => 0,
            other => other.lines().len(),
        };
        self.changes.iter().map(count).sum()
    }

    /// Records the cluster's rejection of the entry on `line`. Returns any error that the entry did not cause.
    pub(super) fn reject(&mut self, line: u64, error: ClusterError) -> Result<(), ClusterError> {
        if error.code().is_none() || error.is_retriable() {
            return Err(error);
        }
        self.problems.push(Problem { line, message: Failure::from(error).to_string() });
        Ok(())
    }

    pub(super) async fn add_quotas(
        &mut self,
        cluster: &Cluster,
        desired: &[(u64, Quota)],
    ) -> Result<(), ClusterError> {
        if desired.is_empty() {
            return Ok(());
        }
        let mut current = current_quotas(cluster).await?;
        for (line, Quota { entity, values }) in desired {
            let old = current.remove(entity).unwrap_or_default();
            let keys: BTreeSet<&String> = old.keys().chain(values.keys()).collect_btree();
            let changed = keys.into_iter().filter(|key| old.get(*key) != values.get(*key));
            let limits: Vec<_> =
                changed.map(|key| (key.clone(), values.get(key).copied())).collect();
            if limits.is_empty() {
                continue;
            }
            let change = Change::AlterQuota { entity: entity.clone(), limits };
            change.validate(cluster).await.or_else(|error| self.reject(*line, error))?;
            self.changes.push(change);
        }
        Ok(())
    }
}

pub(super) async fn current_quotas(
    cluster: &Cluster,
) -> Result<BTreeMap<Entity, BTreeMap<String, f64>>, ClusterError> {
    let all = quotas::find(cluster, &[], false).await?;
    Ok(all.into_iter().map(|quota| (quota.entity, quota.values)).collect_btree())
}

impl Printable for Plan {
    fn text(&self) -> String {
        if self.changes.is_empty() {
            return "The cluster matches the file.\n".to_owned();
        }
        let warnings = self
            .warnings
            .iter()
            .chain(&self.notes)
            .chain(&self.lockout)
            .map(|text| Style::Warning.paint(format!("! {text}")));
        self.changes
            .iter()
            .flat_map(Change::lines)
            .chain(warnings)
            .map(|line| escape_cell(&line) + "\n")
            .collect()
    }
}
