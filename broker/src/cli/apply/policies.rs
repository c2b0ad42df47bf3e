//! Compares the topic policies of a file with those of the cluster, and orders their change relative to the topics.
//!
//! All policies change in one atomic step. It follows the topics, so that an export with topics that are older than a
//! policy can be applied to an empty cluster. It comes earlier only if a topic needs it.

use broker_admin::configs::AlterConfigOp;
use broker_admin::topics::NewTopic;
use broker_client::cluster::{Cluster, ClusterError};
use broker_config::policy::{Policies, Subject, canonical, is_rejection_by};

use super::change::Change;
use super::file::PolicyEntry;
use super::plan::Plan;
use super::rules::{RuleDiff, current, parse};

/// The change of the policies, while the topics are being planned.
#[derive(Default)]
pub(super) struct PolicyStep {
    diff: RuleDiff,
    /// The policies after the step.
    policies: Policies,
    is_pending: bool,
}

impl PolicyStep {
    /// `desired` is `None` if the file has no section for policies.
    pub(super) async fn new(
        cluster: &Cluster,
        desired: Option<&[(u64, PolicyEntry)]>,
        prunes: bool,
        plan: &mut Plan,
    ) -> Result<Self, ClusterError> {
        let Some(desired) = desired.filter(|all| prunes || !all.is_empty()) else {
            return Ok(Self::default());
        };
        let old = current(cluster).await?;
        let mut new = old.clone();
        new.retain(|(name, _), _| !prunes && desired.iter().all(|(_, it)| it.name != *name));
        new.extend(desired.iter().flat_map(|(_, entry)| entry.qualified_rules()));
        let policies = parse(&new);
        let is_pending = old != new;
        let diff = RuleDiff { old, new };
        if is_pending
            && let Err(error) = Change::AlterPolicies(diff.clone()).validate(cluster).await
        {
            let Some((line, _)) = desired.first() else { return Err(error) };
            plan.reject(*line, error)?;
        }
        Ok(Self { diff, policies, is_pending })
    }

    /// Adds the step to the plan, unless it is empty or has been added.
    pub(super) fn add_to(&mut self, plan: &mut Plan) {
        if std::mem::take(&mut self.is_pending) {
            plan.changes.push(Change::AlterPolicies(self.diff.clone()));
        }
    }

    /// Returns whether a policy that this step changes has caused `error`.
    pub(super) fn affects(&self, error: &ClusterError) -> bool {
        let message = error.to_string();
        self.diff.changed().any(|((policy, _), _)| is_rejection_by(policy, &message))
    }

    /// Checks the next change of a topic against the new policies, which the cluster cannot do yet. Only the values that
    /// the file sets are known. A violation is an error if the change follows this step, and otherwise a note.
    pub(super) fn check(&self, change: &Change, plan: &mut Plan) -> Result<(), String> {
        let (Change::CreateTopic(NewTopic { name: topic, .. })
        | Change::AddPartitions { topic, .. }
        | Change::AlterConfigs { topic, .. }) = change
        else {
            return Ok(());
        };
        let all = self.policies.violations(topic, &|subject| value_of(change, subject));
        for violation in all.into_iter().filter(|violation| violation.is_enforced) {
            let message = format!("topic {topic} {}", violation.message);
            if !self.is_pending {
                return Err(message);
            }
            plan.notes.push(format!("{message}; the topic is changed before the policy applies"));
        }
        Ok(())
    }
}

fn value_of(change: &Change, subject: Subject) -> Option<String> {
    match (change, subject) {
        (Change::CreateTopic(topic), Subject::Name) => Some(topic.name.clone()),
        (Change::CreateTopic(topic), Subject::Partitions) => Some(topic.partitions?.to_string()),
        (Change::CreateTopic(topic), Subject::ReplicationFactor) => {
            Some(topic.replication_factor?.to_string())
        }
        (Change::CreateTopic(topic), Subject::Config(key)) => {
            canonical(key, topic.configs.get(key.name)?)
        }
        (Change::AddPartitions { new, .. }, Subject::Partitions) => Some(new.to_string()),
        (Change::AlterConfigs { operations, .. }, Subject::Config(key)) => {
            operations.iter().find_map(|operation| match operation {
                AlterConfigOp::Set(name, value) if name == key.name => canonical(key, value),
                _ => None,
            })
        }
        _ => None,
    }
}
