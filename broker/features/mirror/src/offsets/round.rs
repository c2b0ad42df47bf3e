//! One comparison of the source's offsets with those of this cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::groups::{GroupCommit, GroupState, GroupStatus};
use broker_client::list_groups::Gap;
use controller::features::mirror::image::Mirror;
use protocol_codec::Uuid;
use tokio::time::{Instant, sleep};

use super::read::{self, Known, SourceGroup, SourceGroups};
use super::report::{Report, Scope};
use super::target::{Target, Targets};
use super::write;
use crate::context::{Context, message};
use crate::ends;
use crate::producers::may_have_transactions;
use crate::selection::Matcher;
use crate::topics::SourceTopics;

/// How long a promotion waits for the records up to the offsets that it has read. A group of a busy topic is usually a
/// little ahead of the mirror, so reading the offsets again would never succeed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// The state of one round.
#[derive(Debug, Default)]
pub(super) struct Round {
    targets: Targets,
    /// The names of all topics that the mirror syncs offsets for, even if no group reads them.
    pub(super) topics: BTreeSet<String>,
    /// By group name.
    pub(super) reports: BTreeMap<String, Report>,
    /// A failure that can affect any group.
    pub(super) error: Option<String>,
    /// The reason why the source may have groups that this round has not found.
    pub(super) gap: Option<Gap>,
}

impl Round {
    /// Reads the source's offsets, and sends them to the coordinators of this cluster.
    pub(super) async fn run(
        context: &Context,
        mirror: &Mirror,
        source: &Cluster,
        scope: Scope<'_>,
        known: &mut Known,
    ) -> Self {
        let targets = Target::all(&context.node.image(), &mirror.name);
        let mut round =
            Self { topics: targets.keys().cloned().collect(), targets, ..Self::default() };
        if let Err(error) = round.try_run(context, mirror, source, scope, known).await {
            round.error = Some(error);
        }
        round
    }

    /// Compares one group, and then reads it again for the ways to lose or repeat records that its synced offsets hide.
    pub(super) async fn check_group(
        context: &Context,
        mirror: &Mirror,
        source: &Cluster,
        name: &str,
    ) -> Self {
        let mut known = Known::from([(name.to_owned(), false)]);
        let mut round = Self::run(context, mirror, source, Scope::Group(name), &mut known).await;
        // The group is read even if no broker lists it.
        round.gap = None;
        let matcher = Matcher::exactly(&[name]);
        let read = read::groups(source, &matcher, &Targets::new(), &mut Known::new()).await;
        round.error = read.error.or(round.error);
        if let Some(group) = read.groups.first() {
            round.error = round.error.or_else(|| group.error());
            round.error = round.error.or_else(|| unsynced_topic(mirror, group, &round.targets));
            if let Some(report) = round.reports.get_mut(name) {
                report.check_lag(group, &round.targets);
            }
        }
        // A client that repairs a share group needs its type even if the group cannot be compared.
        if round.error.is_some() && known.get(name) == Some(&true) {
            let status = GroupStatus {
                group: name.to_owned(),
                is_share_group: true,
                state: GroupState::Unknown,
                ..Default::default()
            };
            round.reports.entry(name.to_owned()).or_insert(Report { status, ..Report::default() });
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
        scope: Scope<'_>,
        known: &mut Known,
    ) -> Result<(), String> {
        self.select_targets(source, scope.promoted()).await;
        let matcher = match scope {
            Scope::Group(name) => Matcher::exactly(&[name]),
            _ if self.targets.is_empty() => return Ok(()),
            _ => Matcher::of(&mirror.groups).map_err(message)?,
        };
        let stable = if matches!(scope, Scope::All) { &Targets::new() } else { &self.targets };
        let SourceGroups { groups, error, gap } =
            read::groups(source, &matcher, stable, known).await;
        self.error = error;
        self.gap = gap;
        if groups.is_empty() {
            return Ok(());
        }
        if !matches!(scope, Scope::Group(_)) {
            let used: BTreeSet<&String> = groups.iter().flat_map(|it| it.topics.keys()).collect();
            self.targets.retain(|name, _| used.contains(name));
        }
        self.read_topics(source).await?;
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let commits = loop {
            let mut progress = context.progress(&mirror.name).await;
            for target in self.targets.values_mut().filter(|it| !it.is_promoted()) {
                target.partitions = progress.remove(&target.name).unwrap_or_default();
            }
            let commits = self.plan(&groups, scope);
            let is_behind = self.reports.values().any(|it| it.status.state == GroupState::Behind);
            if !is_behind || scope.promoted().is_empty() || Instant::now() >= deadline {
                break commits;
            }
            sleep(CATCH_UP_INTERVAL).await;
        };
        for ((group, topic), outcome) in write::send(context, commits).await {
            if let Some((report, target)) =
                self.reports.get_mut(&group).zip(self.targets.get(&topic))
            {
                report.add_outcome(target.id, outcome, scope);
            }
        }
        Ok(())
    }

    /// A transaction can write to a promoted topic and commit offsets for any other. Its application repeats its output
    /// unless those offsets have arrived, and the source does not reveal to which group they belong.
    async fn select_targets(&mut self, source: &Cluster, promoted: &[Uuid]) {
        if promoted.is_empty() {
            return;
        }
        self.targets.retain(|_, target| !target.is_promoted());
        let selected = self.targets.values().filter(|target| promoted.contains(&target.id));
        if selected.clone().any(|target| target.has_transactions) {
            return;
        }
        let ids: Vec<_> = selected.map(Target::on_source).collect();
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
        let ids: Vec<_> = self.targets.values().map(Target::on_source).collect();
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
    fn plan(&mut self, groups: &[SourceGroup], scope: Scope<'_>) -> Vec<GroupCommit> {
        let mut commits = Vec::new();
        let reports =
            groups.iter().filter_map(|it| Report::plan(it, &self.targets, scope, &mut commits));
        self.reports = reports.map(|report| (report.status.group.clone(), report)).collect();
        commits
    }
}

/// Returns an error if the group has offsets for a topic that the mirror selects, but that is not among the `targets`.
fn unsynced_topic(mirror: &Mirror, group: &SourceGroup, targets: &Targets) -> Option<String> {
    let matcher = Matcher::of(&mirror.topics).ok()?;
    let topic =
        group.topics.keys().find(|it| matcher.matches_topic(it) && !targets.contains_key(*it))?;
    Some(format!(
        "the offsets of group {} for topic {topic} are not synced, because that topic is not mirrored yet, has failed \
         or was failed over; run barnabas mirror describe",
        group.status.group
    ))
}
