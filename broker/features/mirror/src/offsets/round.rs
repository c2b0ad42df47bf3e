//! One comparison of the source's offsets with those of this cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::PartitionProgress;
use broker_client::json_api::mirror::groups::{
    CommitOutcome, GroupActivity, GroupCommit, GroupState, GroupStatus, LISTED_TOPICS_MAX,
};
use broker_client::list_groups::Gap;
use controller::features::mirror::image::Mirror;
use node_common::shell;
use protocol_codec::{ErrorCode, Uuid};
use tokio::time::{Instant, sleep};

use super::read::{self, Known, SourceGroup};
use super::target::Target;
use super::{OFFSETS_PER_COMMIT, write};
use crate::context::{Context, message};
use crate::ends;
use crate::producers::may_have_transactions;
use crate::selection::Matcher;
use crate::topics::SourceTopics;

/// How long a promotion waits for the records up to the offsets that it has read. A group of a busy topic is usually a
/// little ahead of the mirror, so reading the offsets again would never succeed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// The purpose of a round.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope<'a> {
    /// The periodic sync of all groups.
    All,
    /// The last sync before these topics are promoted.
    Promotion(&'a [Uuid]),
    /// The same sync before a promotion begins, at which these topics may still lag.
    Preflight(&'a [Uuid]),
    /// The check before one group moves.
    Group(&'a str),
}

impl<'a> Scope<'a> {
    fn promoted(self) -> &'a [Uuid] {
        match self {
            Self::Promotion(topics) | Self::Preflight(topics) => topics,
            Self::All | Self::Group(_) => &[],
        }
    }

    fn is_read_only(self) -> bool {
        matches!(self, Self::Group(_))
    }
}

/// The result of a round for one group.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) status: GroupStatus,
    pub(super) has_configs: bool,
    pub(super) has_promoted_topic: bool,
    /// Whether the group is in use here for a topic of the promotion, which therefore leaves those offsets alone.
    pub(super) keeps_local_offsets: bool,
}

impl Report {
    /// Changes the state if `state` takes precedence.
    pub(super) fn raise(&mut self, state: GroupState, reason: Option<String>) {
        if state > self.status.state {
            self.status.state = state;
            self.status.reason = reason;
        }
    }

    fn add_outcome(&mut self, outcome: Result<CommitOutcome, ErrorCode>, is_written: bool) {
        let name = self.status.group.clone();
        let delete = format!("barnabas group delete {}", shell::operand(&name));
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(ErrorCode::GroupIdNotFound) => {
                let reason = format!(
                    "group {name} is a share group in only one of the clusters; run `{delete}` in this cluster"
                );
                return self.raise(GroupState::Diverged, Some(reason));
            }
            Err(code) => {
                let reason = format!(
                    "this cluster's coordinator returned {code} for the offsets of group {name}; if the error persists, run barnabas doctor or exclude the group from the mirror"
                );
                return self.raise(GroupState::Unknown, Some(reason));
            }
        };
        let local = &mut self.status.destination;
        local.has_members |= outcome.activity.has_members;
        local.commit_age_ms =
            local.commit_age_ms.into_iter().chain(outcome.activity.commit_age_ms).min();
        match (outcome.is_in_use, outcome.has_source_progress) {
            (true, true) => {
                let reason = format!(
                    "group {name} has been used in both clusters, so its offsets are not synced; stop it and run \
                     `{delete}` in the cluster whose position is wrong, which is this one after a rehearsal"
                );
                self.raise(GroupState::Diverged, Some(reason));
            }
            (true, false) => self.raise(GroupState::Moved, None),
            (false, true) if !is_written => {
                let reason = format!("the last commit of group {name} has not been synced yet");
                self.raise(GroupState::Behind, Some(reason));
            }
            (false, _) => {}
        }
    }
}

/// The state of one round.
#[derive(Debug)]
pub(super) struct Round<'a> {
    scope: Scope<'a>,
    targets: BTreeMap<String, Target>,
    /// The names of all topics that the mirror syncs offsets for, even if no group reads them.
    pub(super) topics: BTreeSet<String>,
    /// By group name.
    pub(super) reports: BTreeMap<String, Report>,
    /// A failure that can affect any group.
    pub(super) error: Option<String>,
    /// The reason why the source may have groups that this round has not found.
    pub(super) gap: Option<Gap>,
}

impl<'a> Round<'a> {
    /// Reads the source's offsets, and sends them to the coordinators of this cluster.
    pub(super) async fn run(
        context: &Context,
        mirror: &Mirror,
        source: &Cluster,
        scope: Scope<'a>,
        known: &mut Known,
    ) -> Self {
        let targets = Target::all(&context.node.image(), &mirror.name);
        let (topics, reports) = (targets.keys().cloned().collect(), BTreeMap::new());
        let mut round = Self { scope, targets, topics, reports, error: None, gap: None };
        if let Err(error) = round.try_run(context, mirror, source, known).await {
            round.error = Some(error);
        }
        round
    }

    /// Returns the first failure, including those of single groups.
    pub(super) fn first_error(&self) -> Option<String> {
        let mut statuses = self.reports.values().map(|report| &report.status);
        let unknown = statuses.find(|status| status.state == GroupState::Unknown);
        self.error.clone().or_else(|| unknown?.reason.clone())
    }

    async fn try_run(
        &mut self,
        context: &Context,
        mirror: &Mirror,
        source: &Cluster,
        known: &mut Known,
    ) -> Result<(), String> {
        let scope = self.scope;
        self.select_targets(source).await;
        if self.targets.is_empty() && !matches!(scope, Scope::Group(_)) {
            return Ok(());
        }
        let matcher = Matcher::of(&mirror.groups).map_err(message)?;
        let is_selected = |name: &str| match scope {
            Scope::Group(group) => name == group,
            _ => matcher.matches(name),
        };
        let mut stable = BTreeMap::new();
        if !matches!(scope, Scope::All) {
            stable.extend(self.targets.iter().map(|(name, it)| (name.clone(), it.partition_count)));
        }
        let (error, gap) = (&mut self.error, &mut self.gap);
        let groups = read::groups(source, &is_selected, &stable, known, error, gap).await;
        if groups.is_empty() {
            return Ok(());
        }
        if !matches!(scope, Scope::Group(_)) {
            let used: BTreeSet<&String> = groups.values().flat_map(|it| it.topics.keys()).collect();
            self.targets.retain(|name, _| used.contains(name));
        }
        self.read_topics(source).await?;
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let commits = loop {
            let commits = self.plan(&groups, context.progress(&mirror.name).await);
            let is_behind = self.reports.values().any(|it| it.status.state == GroupState::Behind);
            if !is_behind || scope.promoted().is_empty() || Instant::now() >= deadline {
                break commits;
            }
            sleep(CATCH_UP_INTERVAL).await;
        };
        for ((group, topic), outcome) in write::send(context, commits).await {
            if let Some(report) = self.reports.get_mut(&group) {
                report.keeps_local_offsets |= outcome.is_ok_and(|it| it.is_in_use)
                    && self.targets.get(&topic).is_some_and(|it| scope.promoted().contains(&it.id));
                report.add_outcome(outcome, !scope.is_read_only());
            }
        }
        Ok(())
    }

    /// A transaction can write to a promoted topic and commit offsets for any other. Its application repeats its output
    /// unless those offsets have arrived, and the source does not reveal to which group they belong.
    async fn select_targets(&mut self, source: &Cluster) {
        let promoted = self.scope.promoted();
        if promoted.is_empty() {
            return;
        }
        self.targets.retain(|_, target| !target.is_promoted());
        let selected = self.targets.iter().filter(|(_, target)| promoted.contains(&target.id));
        if selected.clone().any(|(_, target)| target.has_transactions) {
            return;
        }
        let ids: Vec<_> =
            selected.map(|(name, target)| (name.as_str(), target.source_id)).collect();
        if ids.len() < self.targets.len() && !may_have_transactions(source, &ids).await {
            self.targets.retain(|_, target| promoted.contains(&target.id));
        }
    }

    /// OffsetFetch identifies topics by name. The offsets belong to the mirrored topic if its ID is unchanged afterwards.
    /// The end offsets are also read afterwards, so that only an offset that the source lacks too is beyond them.
    async fn read_topics(&mut self, source: &Cluster) -> Result<(), String> {
        if self.targets.is_empty() {
            return Ok(());
        }
        let ids: Vec<_> =
            self.targets.iter().map(|(name, it)| (name.as_str(), it.source_id)).collect();
        let listed = SourceTopics::of(source, &ids).await?;
        let ends = ends::read(source, &listed, &ids).await;
        for (target, ends) in self.targets.values_mut().zip(ends) {
            target.source_ends = ends.unwrap_or_default();
        }
        self.targets.retain(|name, target| match listed.get(name, target.source_id) {
            Ok(topic) => !target.is_mirrored_by(topic),
            Err(_) if target.is_promoted() => false,
            Err(_) => {
                let error = format!("topic {name} is unavailable or was recreated on the source");
                self.error.get_or_insert(error);
                false
            }
        });
        Ok(())
    }

    /// Replaces the reports, and returns the commits.
    fn plan(
        &mut self,
        groups: &BTreeMap<String, SourceGroup>,
        mut progress: BTreeMap<String, Vec<PartitionProgress>>,
    ) -> Vec<GroupCommit> {
        for (name, target) in self.targets.iter_mut().filter(|(_, it)| !it.is_promoted()) {
            target.partitions = progress.remove(name).unwrap_or_default();
        }
        self.reports.clear();
        let mut commits = Vec::new();
        for (name, group) in groups {
            let mut report = new_report(name, group);
            for (topic, offsets) in &group.topics {
                if let Some(target) = self.targets.get(topic) {
                    self.plan_topic(&mut report, (topic.as_str(), target), offsets, &mut commits);
                }
            }
            if report.status.topics.is_empty() && group.error.is_none() {
                continue;
            }
            if let Scope::Group(_) = self.scope {
                if group.coordinator.is_none() {
                    let reason =
                        format!("no broker of the source lists the members of group {name}");
                    report.raise(GroupState::Unknown, Some(reason));
                }
                // A rehearsal may have read a topic for which the source has no offsets yet.
                for (topic, target) in &self.targets {
                    if !group.topics.contains_key(topic) {
                        commits.push(self.commit(&report.status, (topic.as_str(), target)));
                    }
                }
            }
            self.reports.insert(name.clone(), report);
        }
        commits
    }

    fn plan_topic(
        &self,
        report: &mut Report,
        (topic, target): (&str, &Target),
        offsets: &[read::SourceOffset],
        commits: &mut Vec<GroupCommit>,
    ) {
        let name = report.status.group.clone();
        report.has_promoted_topic |= target.is_promoted();
        if report.status.topics.len() < LISTED_TOPICS_MAX {
            report.status.topics.push(topic.to_owned());
        }
        let mut partitions = Vec::new();
        for entry in offsets {
            let index = entry.partition;
            let wanted = target.source_end(index).map_or(entry.offset, |end| end.min(entry.offset));
            let commit = match target.translate(entry) {
                Ok(commit) => commit,
                Err(cause) => {
                    let reason = format!(
                        "the offset of group {name} for {topic}-{index} is not synced, because {cause}"
                    );
                    report.raise(GroupState::Unknown, Some(reason));
                    continue;
                }
            };
            let end = commit.offset;
            if end < wanted && target.is_promoted() {
                let reason = format!(
                    "group {name} has read {topic}-{index} up to offset {wanted} on the source, but the cutover was at \
                     {end}; start the group in this cluster, where it resumes at the cutover and reads any repaired \
                     records again, and then delete it on the source"
                );
                report.raise(GroupState::Diverged, Some(reason));
            } else if end < wanted
                && !matches!(self.scope, Scope::Preflight(ids) if ids.contains(&target.id))
            {
                let reason = format!(
                    "group {name} has read {topic}-{index} up to offset {wanted} on the source, but would resume at \
                     {end} here; wait until that topic has caught up"
                );
                report.raise(GroupState::Behind, Some(reason));
            }
            partitions.push(commit);
        }
        for chunk in partitions.chunks(OFFSETS_PER_COMMIT) {
            let empty = self.commit(&report.status, (topic, target));
            commits.push(GroupCommit { partitions: chunk.to_vec(), ..empty });
        }
    }

    /// Returns a commit without offsets.
    fn commit(&self, status: &GroupStatus, (topic, target): (&str, &Target)) -> GroupCommit {
        GroupCommit {
            group: status.group.clone(),
            topic: topic.to_owned(),
            since_ms: target.since_ms,
            is_share_group: status.is_share_group,
            validate_only: self.scope.is_read_only(),
            partitions: Vec::new(),
        }
    }

    /// Reads the group of [`Scope::Group`] again, for the ways to lose or repeat records that its synced offsets hide.
    pub(super) async fn check_group(&mut self, mirror: &Mirror, source: &Cluster) {
        let Scope::Group(name) = self.scope else { return };
        let Ok(topics) = Matcher::of(&mirror.topics) else {
            return;
        };
        let is_selected = |group: &str| group == name;
        let (all, mut known) = (BTreeMap::new(), Known::new());
        let (error, gap) = (&mut self.error, &mut self.gap);
        let groups = read::groups(source, &is_selected, &all, &mut known, error, gap).await;
        let Some(group) = groups.get(name) else { return };
        if self.error.is_none() {
            self.error = group.error.clone();
        }
        for (topic, offsets) in &group.topics {
            let Some(target) = self.targets.get(topic) else {
                if topics.matches_topic(topic) {
                    self.error.get_or_insert(format!(
                        "the offsets of group {name} for topic {topic} are not synced, because that topic is not \
                         mirrored yet, has failed or was failed over; run barnabas mirror describe"
                    ));
                }
                continue;
            };
            // The high watermarks were read before this lag, so they are not beyond the end to which it refers.
            let has_gaps = |entry: &&read::SourceOffset| {
                let lag = entry.lag.zip(target.partition(entry.partition));
                lag.is_some_and(|(lag, it)| it.high_watermark.saturating_sub(entry.offset) > lag)
            };
            if let Some(entry) = offsets.iter().find(has_gaps).filter(|_| !group.has_members)
                && let Some(report) = self.reports.get_mut(name)
            {
                let reason = format!(
                    "share group {name} has completed records after offset {} of {topic}-{}, which this cluster would \
                     deliver again; grant the mirror's user ClusterAction on a Kafka source, and let a consumer there \
                     complete any earlier records",
                    entry.offset, entry.partition
                );
                report.raise(GroupState::Diverged, Some(reason));
            }
        }
    }
}

fn new_report(name: &str, group: &SourceGroup) -> Report {
    let offsets = group.topics.values().flatten().map(|entry| entry.offset);
    let status = GroupStatus {
        group: name.to_owned(),
        is_share_group: group.is_share_group,
        is_standalone: group.is_standalone,
        state: if group.error.is_some() { GroupState::Unknown } else { GroupState::Synced },
        reason: group.error.clone(),
        source_position: offsets.fold(0, i64::wrapping_add),
        source: GroupActivity { has_members: group.has_members, commit_age_ms: None },
        ..GroupStatus::default()
    };
    Report { status, has_configs: group.has_configs, ..Report::default() }
}
