//! The sync of committed offsets, of the start offsets of share groups, and of group configs.
//!
//! Each round reads all offsets from the source, caps them at the local high watermarks or the cutover offsets, and sends
//! them to the group coordinators. A coordinator writes only what has changed, and never replaces the progress of a group in
//! this cluster. A round therefore does not depend on the writes of earlier ones, and any broker can take over.

mod commit_log;
pub(crate) mod configs;
pub(crate) mod list;
mod moved;
mod read;
mod round;
pub(crate) mod share;
pub(crate) mod share_state;
mod target;
mod write;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::groups::{
    GroupActivity, GroupState, GroupStatus, LISTED_GROUPS_MAX, OffsetsStatus,
};
use controller::ApiError;
use controller::features::mirror::image::Mirror;
use node_common::prometheus::exposition::Exposition;
use node_common::sort::OrderBy as _;
use protocol_codec::Uuid;
use tokio::time::{Instant, sleep};

use self::commit_log::CommitLog;
use self::list::Gap;
use self::read::Known;
use self::round::{Report, Round, Scope};
use self::target::is_synced;
pub(crate) use self::write::{commit, send};
use crate::context::Context;
use crate::selection::Matcher;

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
    /// The end of the first of the consecutive rounds whose listings were incomplete.
    gap_since: Option<Instant>,
}

/// The past activity of a group on the source.
#[derive(Debug, Default)]
struct History {
    position: i64,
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
}

impl OffsetSync {
    /// Runs one round for all topics that are mirrored or promoted, or the final one for the topics in `final_for`.
    ///
    /// # Errors
    /// A failure that can affect any group, such as an unreachable source. A final round also fails for an incomplete
    /// listing, a pending transactional commit, or a group that cannot be read, is behind or has diverged.
    pub(crate) async fn sync(
        &mut self,
        context: &Context,
        mirror: &str,
        source: &Cluster,
        final_for: &[Uuid],
    ) -> Result<(), String> {
        let now_ms = context.node.clock.wall_ms();
        let mirror = context.node.image().mirrors.get(mirror).cloned();
        let mirror = mirror.ok_or("the mirror was deleted")?;
        let is_final = !final_for.is_empty();
        let scope = if is_final { Scope::Promotion(final_for) } else { Scope::All };
        let round = Round::run(context, &mirror, source, scope, &mut self.known).await;
        if is_final || self.configs_due.is_none_or(|due| due <= Instant::now()) {
            let groups = groups_with_configs(&round);
            let result = configs::sync(context, &mirror.name, source, &groups, &[], false).await;
            self.status.config_error = result.err();
            let count = u32::try_from(groups.len()).unwrap_or(u32::MAX);
            let interval = CONFIGS_INTERVAL + CONFIGS_INTERVAL_PER_GROUP * count;
            self.configs_due = (count > 0).then(|| Instant::now() + interval);
        }
        if is_final {
            return round.blockers().into_iter().next().map_or(Ok(()), Err);
        }
        self.status.error = round.first_error();
        let is_complete = self.status.error.is_none() && round.gap.is_none();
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
        round.error.map_or(Ok(()), Err)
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

    /// Returns the groups that count as moved for a promotion of `topics`. The operator has `confirmed` that some have. It
    /// writes nothing, so any broker can call it.
    ///
    /// # Errors
    /// The reasons for which the promotion must be refused before any producer moves.
    pub(crate) async fn preflight(
        context: &Context,
        mirror: &str,
        source: &Cluster,
        topics: &[Uuid],
        confirmed: &[String],
    ) -> Result<Vec<String>, Vec<String>> {
        let mirror = context.node.image().mirrors.get(mirror).cloned();
        let Some(mirror) = mirror.filter(|_| !topics.is_empty()) else { return Ok(Vec::new()) };
        let deadline = Instant::now() + GRACE_PERIOD;
        let mut known = Known::new();
        loop {
            let scope = Scope::Preflight(topics);
            let round = Round::run(context, &mirror, source, scope, &mut known).await;
            if (round.first_error().is_none() && round.gap.is_none()) || Instant::now() >= deadline
            {
                let reports = round.reports.values().filter(|it| it.keeps_local_offsets);
                let groups: Vec<_> = reports.map(|report| &report.status).collect();
                let reasons = [round.blockers(), moved::refusals(&groups, confirmed)].concat();
                let names = groups.iter().map(|status| status.group.clone());
                return if reasons.is_empty() { Ok(names.collect()) } else { Err(reasons) };
            }
            sleep(GRACE_POLL_INTERVAL).await;
        }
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

/// Keeps what is known about the use of groups in this cluster after a failed round. A failover needs it to name the
/// rehearsed groups when the source is gone.
fn keep_local_use(previous: &[GroupStatus], reports: &mut BTreeMap<String, Report>) {
    for old in previous.iter().filter(|it| it.destination != GroupActivity::default()) {
        let report = reports.entry(old.group.clone()).or_insert_with(|| {
            let reason = format!("group {} could not be read on the source", old.group);
            let status = GroupStatus {
                state: GroupState::Unknown,
                reason: Some(reason),
                source: GroupActivity::default(),
                is_left_behind: false,
                ..old.clone()
            };
            Report { status, ..Report::default() }
        });
        if report.status.state == GroupState::Unknown {
            report.status.destination = old.destination;
            report.status.topics.clone_from(&old.topics);
        }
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
fn groups_with_configs<'a>(round: &'a Round<'_>) -> Vec<&'a str> {
    let follows = |state| matches!(state, GroupState::Synced | GroupState::Behind);
    let reports = round.reports.iter();
    let reports = reports.filter(|(_, report)| report.has_configs && follows(report.status.state));
    reports.map(|(name, _)| name.as_str()).collect()
}

/// Reads one group in both clusters. Returns `None` if the source has no offsets of it for the mirror's topics.
///
/// # Errors
/// The mirror does not select the group. Its credentials must not reveal the source's other groups.
pub(crate) async fn compare_group(
    context: &Context,
    mirror: &Mirror,
    group: &str,
) -> Result<Option<GroupStatus>, ApiError> {
    if !Matcher::new(&mirror.groups.include, &mirror.groups.exclude)?.matches(group) {
        return Err(ApiError::invalid(format!(
            "the offsets of group {group} are not synced, because the mirror does not select it; add it with barnabas \
             mirror alter --groups"
        )));
    }
    Ok(compare(context, mirror, group).await)
}

async fn compare(context: &Context, mirror: &Mirror, group: &str) -> Option<GroupStatus> {
    let unknown = |reason| GroupStatus {
        group: group.to_owned(),
        state: GroupState::Unknown,
        reason: Some(reason),
        ..GroupStatus::default()
    };
    let source = context.sources.open(&mirror.name, Some(&*mirror.source_cluster_id));
    let source = match source.cluster().await {
        Ok(source) => source,
        Err(error) => return Some(unknown(error.to_string())),
    };
    let mut known = Known::from([(group.to_owned(), false)]);
    let mut round = Round::run(context, mirror, &source, Scope::Group(group), &mut known).await;
    round.check_group(mirror, &source).await;
    if let Some(error) = round.error.take() {
        return Some(GroupStatus {
            is_share_group: known.get(group) == Some(&true),
            ..unknown(error)
        });
    }
    let groups = groups_with_configs(&round);
    let configs = configs::sync(context, &mirror.name, &source, &groups, &[], true).await;
    let mut report = round.reports.remove(group)?;
    match configs {
        Ok(true) => {
            let reason = format!("the configs of group {group} have not been copied yet");
            report.raise(GroupState::Behind, Some(reason));
        }
        // Only the configs of a share group decide which records it gets.
        Err(reason) if report.status.is_share_group => {
            report.raise(GroupState::Unknown, Some(reason));
        }
        Ok(false) | Err(_) => {}
    }
    Some(report.status)
}

/// Clears the state of the groups while the source is not being read. Consumers move here when it fails.
pub(crate) fn mark_unknown(status: &mut OffsetsStatus) {
    let mut listed = std::mem::take(&mut status.listed);
    for group in &mut listed {
        group.source = GroupActivity::default();
        group.is_left_behind = false;
        group.state = GroupState::Unknown;
        group.reason = Some(format!(
            "group {} is not being read, because the mirror is paused or its source is unavailable",
            group.group
        ));
    }
    *status = OffsetsStatus {
        synced_at_ms: status.synced_at_ms,
        groups: status.groups,
        listed,
        error: status.error.take(),
        ..OffsetsStatus::default()
    };
}

/// Writes the metrics of one mirror's offsets. `now_ms` is in milliseconds since the Unix epoch.
pub(crate) fn collect(mirror: &str, status: &OffsetsStatus, now_ms: i64, out: &mut Exposition) {
    let labels = [("mirror", mirror)];
    if let Some(synced_at_ms) = status.synced_at_ms {
        let help = "Time since the committed offsets of all groups were last synced.";
        let seconds = now_ms.saturating_sub(synced_at_ms).max(0) as f64 / 1e3;
        out.gauge("barnabas_mirror_offsets_age_seconds", help, &labels, seconds);
    }
    let help = "Groups that have offsets for mirrored topics on the source.";
    out.gauge("barnabas_mirror_groups", help, &labels, status.groups as f64);
    let help = "Groups that have members in both clusters.";
    out.gauge("barnabas_mirror_groups_active_in_both", help, &labels, status.active_in_both as f64);
    let help = "Groups whose progress on the source cannot be synced.";
    out.gauge("barnabas_mirror_groups_diverged", help, &labels, status.diverged as f64);
    let help = "Groups that still use the source although one of their topics is promoted.";
    out.gauge("barnabas_mirror_groups_left_behind", help, &labels, status.left_behind as f64);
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
        let (mut sync, start) = (OffsetSync::default(), Instant::now());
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
