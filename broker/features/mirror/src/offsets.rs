//! The sync of committed offsets, of the start offsets of share groups, and of group configs.
//!
//! Each round reads all offsets from the source, caps them at the local high watermarks or the cutover offsets, and sends
//! them to the group coordinators. A coordinator writes only what has changed, and never replaces the progress of a group in
//! this cluster. A round therefore does not depend on the writes of earlier ones, and any broker can take over.

mod commit_log;
pub(crate) mod configs;
mod read;
mod report;
mod round;
pub(crate) mod share;
pub(crate) mod share_state;
mod target;
pub(crate) mod visibility;
mod write;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::groups::{
    GroupActivity, GroupState, GroupStatus, LISTED_GROUPS_MAX, OffsetsStatus,
};
use broker_client::json_api::mirror::snapshot::Answer;
use broker_client::list_groups::Gap;
use controller::features::mirror::image::Mirror;
use node_common::sort::OrderBy as _;
use tokio::time::Instant;

use self::commit_log::CommitLog;
use self::read::Known;
use self::report::Report;
pub(crate) use self::report::Scope;
use self::round::Round;
use self::target::is_synced;
use self::visibility::Visibility;
pub(crate) use self::write::{commit, copy, send};
use crate::context::Context;

/// The offsets per commit. With the default maximum of 4 KiB of metadata each, they fit in one batch of 1 MiB.
pub(crate) const OFFSETS_PER_COMMIT: usize = 200;

/// Limits how long one unresponsive broker delays the groups of the others.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest interval for group configs.
const CONFIGS_INTERVAL: Duration = Duration::from_secs(2);

/// Lengthens [`CONFIGS_INTERVAL`], because the configs of every group are read.
const CONFIGS_INTERVAL_PER_GROUP: Duration = Duration::from_millis(2);

/// How long a pending commit or an election may take before it is reported.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(5);

pub(crate) const GRACE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a group that has moved is left behind after a stray commit on the source.
const STRAY_COMMIT_PERIOD: Duration = Duration::from_secs(300);

/// Syncs the committed offsets of one mirror.
#[derive(Debug, Default)]
pub(crate) struct OffsetSync {
    status: OffsetsStatus,
    known: Known,
    /// The end of the first round that has read all groups.
    observed_since: Option<Instant>,
    /// The topics of the last round that has read all groups.
    observed_topics: BTreeSet<String>,
    /// By group name.
    history: BTreeMap<String, History>,
    commit_log: CommitLog,
    configs_due: Option<Instant>,
    /// The groups whose configs have been read since they were last due.
    configured: BTreeSet<String>,
    /// The end of the first of the consecutive rounds whose listings were incomplete.
    gap_since: Option<Instant>,
}

/// The past activity of a group on the source.
#[derive(Debug, Default)]
struct History {
    position: i64,
    /// The time of the first round with the group, and of the last one.
    seen: Option<(Instant, Instant)>,
    changed: Option<Instant>,
    moved_since: Option<Instant>,
    had_promoted_topic: bool,
    is_left_behind: bool,
}

impl History {
    /// `is_in_log` is set if the source's log has a new commit of the group, which need not change an offset.
    fn update(&mut self, report: &Report, is_in_log: bool, now: Instant) {
        let status = &report.status;
        let has_committed = is_in_log || self.position != status.source_position;
        self.position = status.source_position;
        self.seen = Some((self.seen.map_or(now, |(first, _)| first), now));
        if has_committed {
            self.changed = Some(now);
        }
        // The first round after a promotion can find a commit from before it.
        let was_active = self.is_left_behind || (has_committed && self.had_promoted_topic);
        self.moved_since =
            (status.state == GroupState::Moved).then(|| self.moved_since.unwrap_or(now));
        let is_active = match self.moved_since {
            Some(since) => {
                self.changed.is_some_and(|at| at > since && now - at < STRAY_COMMIT_PERIOD)
            }
            None => was_active,
        };
        self.is_left_behind = report.has_promoted_topic && (status.source.has_members || is_active);
        self.had_promoted_topic = report.has_promoted_topic;
    }

    /// Returns for how long the rounds have shown no commit.
    fn idle_ms(&self) -> i64 {
        let idle = self.seen.map(|(first, last)| last - self.changed.unwrap_or(first));
        i64::try_from(idle.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
    }
}

impl OffsetSync {
    /// Runs one round for all topics that are mirrored or promoted. There is no `source` during a pause or an outage.
    pub(crate) async fn sync(
        &mut self,
        context: &Context,
        mirror: &Mirror,
        source: Option<Cluster>,
    ) {
        let Some(source) = &source else { return mark_unknown(&mut self.status) };
        let now_ms = context.node.clock.wall_ms();
        let round = Round::run(context, mirror, source, Scope::All, &mut self.known).await;
        self.sync_configs(context, &mirror.name, source, groups_with_configs(&round)).await;
        self.status.error = round.first_error();
        let is_complete = self.status.error.is_none() && round.gap.is_none();
        self.status.is_complete = is_complete;
        if is_complete {
            self.status.synced_at_ms = Some(now_ms);
        }
        let invisible = round.reports.iter();
        let invisible =
            invisible.filter(|(_, it)| it.has_promoted_topic && !it.status.source.has_members);
        let watched: BTreeSet<String> = invisible.map(|(name, _)| name.clone()).collect();
        let in_log = self.commit_log.poll(&mirror.name, source, &watched).await;
        let mut reports = round.reports;
        if self.status.error.is_some() {
            keep_local_use(&self.status.listed, &mut reports);
        }
        let now = Instant::now();
        self.record(reports, &in_log, now);
        if is_complete {
            self.observed_since.get_or_insert(now);
            self.observed_topics = round.topics;
        }
        self.report_gap(round.gap, now);
    }

    /// Copies the configs of all `groups` if they are due. A new group does not wait, because its configs are no longer
    /// copied once a failover has moved it.
    async fn sync_configs(
        &mut self,
        context: &Context,
        mirror: &str,
        source: &Cluster,
        mut groups: Vec<&str>,
    ) {
        if self.configs_due.is_none_or(|due| due <= Instant::now()) {
            let count = u32::try_from(groups.len()).unwrap_or(u32::MAX);
            let interval = CONFIGS_INTERVAL + CONFIGS_INTERVAL_PER_GROUP * count;
            self.configs_due = Some(Instant::now() + interval);
            self.configured.clear();
            self.status.config_error = None;
        }
        groups.retain(|group| !self.configured.contains(*group));
        self.configured.extend(groups.iter().map(|group| (*group).to_owned()));
        if let Err(error) = configs::sync(context, mirror, source, &groups, &[], false).await {
            self.status.config_error = Some(error);
        }
    }

    /// Stores a gap in the status once it has lasted for [`GRACE_PERIOD`], so that an election is not reported as an error.
    fn report_gap(&mut self, gap: Option<Gap>, now: Instant) {
        self.gap_since = gap.map(|_| self.gap_since.unwrap_or(now));
        if self.gap_since.is_some_and(|since| now - since >= GRACE_PERIOD) {
            self.status.error = self.status.error.take().or(gap.map(|gap| gap.to_string()));
        }
    }

    /// Returns the result of the last round that covered all topics.
    pub(crate) fn status(&self) -> OffsetsStatus {
        self.status.clone()
    }

    /// Compares the groups of `scope` with their pending commits, before clients rely on their offsets.
    pub(crate) async fn check(
        &mut self,
        context: &Context,
        mirror: &Mirror,
        source: &Cluster,
        scope: Scope<'_>,
    ) -> Answer {
        let round = match scope {
            Scope::Group(name) => Round::check_group(context, mirror, source, name).await,
            _ => Round::run(context, mirror, source, scope, &mut self.known).await,
        };
        let groups = groups_with_configs(&round);
        let validate_only = scope.is_read_only();
        let configs =
            configs::sync(context, &mirror.name, source, &groups, &[], validate_only).await;
        // A source that does not report the permissions gets the benefit of the doubt, because the reads have succeeded.
        let visibility = match scope {
            Scope::Preflight(_) => Visibility::read(source).await.unwrap_or_default(),
            _ => Visibility::default(),
        };
        let mut answer = Answer {
            error: round.error.or(round.gap.map(|gap| gap.to_string())),
            hides_groups: visibility.hides_groups,
            ..Answer::default()
        };
        for (name, mut report) in round.reports {
            match &configs {
                Ok(true) if validate_only => {
                    let reason = format!("the configs of group {name} have not been copied yet");
                    report.raise(GroupState::Behind, reason);
                }
                // Only the configs of a share group decide which records it gets.
                Err(reason) if report.status.is_share_group => {
                    report.raise(GroupState::Unknown, reason.clone())
                }
                _ => {}
            }
            if report.status.is_share_group
                && report.status.state == GroupState::Synced
                && visibility.hides_share_state
            {
                let reason = format!(
                    "the mirror's user cannot read the last acknowledgements of share group {name}, so their records \
                     would be repeated; grant ClusterAction on the cluster, or exclude the group"
                );
                report.raise(GroupState::Unknown, reason);
            }
            report.status.source_idle_ms = self.history.get(&name).map_or(0, History::idle_ms);
            answer.moved.extend(report.keeps_local_offsets.then_some(name));
            answer.groups.push(report.status);
        }
        answer
    }

    /// Replaces the groups in the status. Those `in_log` have committed on the source since the last round.
    fn record(
        &mut self,
        reports: BTreeMap<String, Report>,
        in_log: &BTreeSet<String>,
        now: Instant,
    ) {
        let age = |at: Instant| u64::try_from((now - at).as_millis()).unwrap_or(u64::MAX);
        if self.status.error.is_none() {
            self.history.retain(|name, _| reports.contains_key(name));
        }
        let mut listed = Vec::new();
        for (name, mut report) in reports {
            if report.status.state != GroupState::Unknown {
                let position = report.status.source_position;
                // A group that had no offset for an observed topic has just made its first commit.
                let is_first =
                    report.status.topics.iter().any(|it| self.observed_topics.contains(it));
                let new =
                    History { position, changed: is_first.then_some(now), ..History::default() };
                let history = self.history.entry(name.clone()).or_insert(new);
                history.update(&report, in_log.contains(&name), now);
            }
            if let Some(history) = self.history.get(&name) {
                report.status.source.commit_age_ms = history.changed.map(age);
                report.status.is_left_behind = history.is_left_behind;
            }
            listed.push(report.status);
        }
        let count = |is_counted: fn(&GroupStatus) -> bool| {
            listed.iter().filter(|group| is_counted(group)).count()
        };
        let status = &mut self.status;
        status.observed_ms = self.observed_since.map_or(0, age);
        status.groups = listed.len();
        status.behind = count(|it| it.state == GroupState::Behind);
        status.moved = count(|it| it.state == GroupState::Moved);
        status.diverged = count(|it| it.state == GroupState::Diverged);
        status.active_in_both = count(GroupStatus::is_active_in_both);
        status.left_behind = count(|it| it.is_left_behind);
        listed.order_by_key(|group| Reverse(urgency(group)));
        listed.truncate(LISTED_GROUPS_MAX);
        status.listed = listed;
    }
}

/// Keeps what is known about the use of groups in this cluster after a failed round, so that the status still shows the
/// rehearsed groups when the source is gone.
fn keep_local_use(previous: &[GroupStatus], reports: &mut BTreeMap<String, Report>) {
    for old in previous.iter().filter(|it| it.destination != GroupActivity::default()) {
        let report = reports.entry(old.group.clone()).or_insert_with(|| Report {
            status: unread(old, "could not be read on the source"),
            ..Report::default()
        });
        if report.status.state == GroupState::Unknown {
            report.status.destination = old.destination;
            report.status.topics.clone_from(&old.topics);
        }
    }
}

/// Returns a group without what was known about it on the source. `reason` continues a sentence about the group.
fn unread(group: &GroupStatus, reason: &str) -> GroupStatus {
    GroupStatus {
        state: GroupState::Unknown,
        reason: Some(format!("group {} {reason}", group.group)),
        source: GroupActivity::default(),
        is_left_behind: false,
        ..group.clone()
    }
}

/// Returns a key that is higher the sooner the operator must look at a group.
fn urgency(group: &GroupStatus) -> (bool, bool, bool, Option<Reverse<u64>>, bool) {
    (
        group.state == GroupState::Diverged || group.is_left_behind || group.is_active_in_both(),
        group.needs_attention(),
        group.source.has_members,
        group.source.commit_age_ms.map(Reverse),
        group.state != GroupState::Moved,
    )
}

/// Returns the groups whose configs follow the source. Like the offsets, they stop doing so when a group is in use here.
fn groups_with_configs(round: &Round) -> Vec<&str> {
    let follows = |state| matches!(state, GroupState::Synced | GroupState::Behind);
    let reports = round.reports.iter();
    let reports = reports.filter(|(_, report)| report.has_configs && follows(report.status.state));
    reports.map(|(name, _)| name.as_str()).collect()
}

/// Clears the state of the groups while the source is not being read. Consumers move here when it fails.
fn mark_unknown(status: &mut OffsetsStatus) {
    let reason = "is not being read, because the mirror is paused or its source is unavailable";
    *status = OffsetsStatus {
        synced_at_ms: status.synced_at_ms,
        groups: status.groups,
        listed: status.listed.iter().map(|group| unread(group, reason)).collect(),
        error: status.error.take(),
        ..OffsetsStatus::default()
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_counts_all_groups_and_lists_the_urgent_ones() {
        let report = |index: usize| {
            let state = if index == 9999 { GroupState::Diverged } else { GroupState::Moved };
            let status = GroupStatus { group: index.to_string(), state, ..Default::default() };
            (index.to_string(), Report { status, ..Report::default() })
        };
        let mut sync = OffsetSync::default();
        sync.record((0..10_000).map(report).collect(), &BTreeSet::new(), Instant::now());
        let status = sync.status();
        assert_eq!((status.groups, status.moved, status.diverged), (10_000, 9999, 1));
        assert_eq!((status.listed.len(), &*status.listed[0].group), (LISTED_GROUPS_MAX, "9999"));
    }

    #[test]
    fn repeated_elections_are_no_error_but_an_offline_coordinator_is() {
        let mut sync = OffsetSync::default();
        let start = Instant::now();
        let gap = Some(Gap::NoCoordinator(7));
        for (step, gap) in (0..).zip([gap, None, gap]) {
            sync.report_gap(gap, start + GRACE_PERIOD * step);
            assert_eq!(sync.status().error, None);
        }
        sync.report_gap(gap, start + GRACE_PERIOD * 3);
        assert!(sync.status().error.unwrap().contains("__consumer_offsets-7"));
    }

    #[test]
    fn a_group_with_members_is_listed_before_those_that_have_committed_earlier() {
        let [members, recent, old] = [(true, None), (false, Some(1)), (false, Some(9))].map(
            |(has_members, commit_age_ms)| {
                let source = GroupActivity { has_members, commit_age_ms };
                urgency(&GroupStatus { source, ..Default::default() })
            },
        );
        assert!(members > recent && recent > old);
    }
}
