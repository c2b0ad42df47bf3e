//! The plan, and the comparison of ACLs and quotas. Only the sections that the file uses are read from the cluster, so
//! a file with topics alone needs no permission on the cluster resource.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin::acls;
use broker_admin::quotas::{self, Entity, Quota};
use broker_client::cluster::{Cluster, ClusterError};
use broker_common::principal::Principal;
use broker_common::sort::{CollectBTree as _, OrderBy as _};
use controller::acl::{AclBinding, DENY};
use controller::state::RECORDS_PER_USER_OP_MAX;
use protocol_codec::ErrorCode;
use serde::{Serialize, Serializer};

use super::change::{Change, PasswordReason};
use super::file::{Desired, Problem};
use crate::cli::failure::Failure;
use crate::cli::session::Printable;
use crate::cli::style::Style;

/// The controller limits the product of a request's filters and the stored ACLs.
const FILTERS_PER_REQUEST: usize = 100;

#[derive(Default, Serialize)]
pub(super) struct Plan {
    /// In the order of execution.
    #[serde(serialize_with = "serialize_lines")]
    pub(super) changes: Vec<Change>,
    /// The ways in which the changes can lose records.
    pub(super) warnings: Vec<String>,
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

    pub(super) async fn add_acls(
        &mut self,
        cluster: &Cluster,
        desired: &Desired,
        prunes: bool,
    ) -> Result<(), ClusterError> {
        if desired.acls.is_empty() && (!prunes || desired.users.is_empty()) {
            return Ok(());
        }
        let current = current_acls(cluster, !desired.acls.is_empty()).await?;
        self.changes.extend(acl_changes(desired, &current, prunes));
        Ok(())
    }
}

pub(super) async fn current_quotas(
    cluster: &Cluster,
) -> Result<BTreeMap<Entity, BTreeMap<String, f64>>, ClusterError> {
    let all = quotas::find(cluster, &[], false).await?;
    Ok(all.into_iter().map(|quota| (quota.entity, quota.values)).collect_btree())
}

pub(super) async fn current_acls(
    cluster: &Cluster,
    needs_authorizer: bool,
) -> Result<BTreeSet<AclBinding>, ClusterError> {
    match acls::find(cluster, &acls::any()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) && !needs_authorizer => {
            Ok(BTreeSet::new())
        }
        result => Ok(result?.into_iter().collect_btree()),
    }
}

/// Additions precede removals, so that replacing an ACL does not interrupt a client. Deny ACLs are added first and
/// removed last, so that an interrupted run leaves no allow ACL without its exceptions.
pub(super) fn acl_changes(
    desired: &Desired,
    current: &BTreeSet<AclBinding>,
    prunes: bool,
) -> Vec<Change> {
    let users = desired.users.iter().map(|(_, user)| Principal::user(&user.name).to_string());
    let principals: BTreeSet<String> =
        desired.acls.iter().map(|acl| acl.principal.to_string()).chain(users).collect_btree();
    let mut added: Vec<AclBinding> = desired.acls.difference(current).cloned().collect();
    let mut removed: Vec<AclBinding> = current.difference(&desired.acls).cloned().collect();
    removed.retain(|acl| prunes && principals.contains(&*acl.principal));
    added.order_by_key(|acl| acl.permission_type != DENY);
    removed.order_by_key(|acl| acl.permission_type == DENY);
    let additions =
        added.chunks(RECORDS_PER_USER_OP_MAX).map(|acls| Change::AddAcls(acls.to_vec()));
    let removals =
        removed.chunks(FILTERS_PER_REQUEST).map(|acls| Change::RemoveAcls(acls.to_vec()));
    additions.chain(removals).collect()
}

impl Printable for Plan {
    fn text(&self) -> String {
        if self.changes.is_empty() {
            return "The cluster matches the file.\n".to_owned();
        }
        let warnings = self.warnings.iter().map(|text| Style::Warning.paint(format!("! {text}")));
        self.changes
            .iter()
            .flat_map(Change::lines)
            .chain(warnings)
            .map(|line| line + "\n")
            .collect()
    }
}
