//! Follows the progress of a group from sample to sample, and learns how often it usually commits.
//!
//! Times are on the monotonic clock unless they are those of commits. Clients choose offsets, so arithmetic on them saturates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;

use super::cause::{self, Activity, Cause, Diagnosis, Evidence, Stall};
use super::trend::{Point, Trend};
use super::{GroupSample, LeaderSample, PartitionKey, PartitionSample};

/// The shortest wait that is reported. With the interval between samples, an incident shows within a minute.
const TOLERANCE_MS_MIN: i64 = 40_000;

/// The shortest wait that counts as a pause, and the shortest backlog from which a group can be falling behind.
const PAUSE_MS: i64 = 15_000;

/// A group without members is inactive after this time without a commit, unless its commit interval is known. The lag
/// alerts need 10 minutes to fire.
const UNKNOWN_INTERVAL_MS: i64 = 8 * 60_000;

/// A longer time between the commits of a group without members is a pause, and not its commit interval.
const COMMIT_INTERVAL_MS_MAX: i64 = 30 * 60_000;

/// The restarts of a crash loop are less than this apart. Kubernetes backs off for up to 5 minutes.
const RESTART_INTERVAL_MS_MAX: i64 = 6 * 60_000;

/// A rebalance or the progress of another partition counts as current for this long.
const RECENT_MS: i64 = 30_000;

/// Missed records are reported for this long, because the consumer removes the evidence with its next commit.
const MISSED_MS: i64 = 5 * 60_000;

/// The number of intervals between advances after which they count as regular.
const INTERVALS_MIN: u8 = 3;

/// The cause of a group's lag in one partition.
#[derive(Clone, Debug)]
pub struct Finding {
    pub partition: PartitionKey,
    /// The lag in records, or 0 if it is unknown.
    pub records: i64,
    pub diagnosis: Arc<Diagnosis>,
}

/// The history of one group. Its size is proportional to the number of partitions in the last sample.
#[derive(Debug, Default)]
pub struct GroupHistory {
    epoch: Option<i32>,
    epoch_changed_ms: Option<i64>,
    rebalancing_since_ms: Option<i64>,
    /// Whether the members were already running when this broker became the coordinator.
    is_inherited: bool,
    emptied: u32,
    /// The number of times that the group has become empty in quick succession, and the time of the last.
    restarts: Option<(u32, i64)>,
    poll_timeouts: u32,
    poll_timeout_ms: Option<i64>,
    last_commit_ms: Option<i64>,
    /// The usual time between commits without members.
    commit_interval_ms: Option<i64>,
    partitions: BTreeMap<PartitionKey, Box<PartitionHistory>>,
}

#[derive(Debug, Default)]
struct PartitionHistory {
    /// The committed offset plus the records that a share group has completed after it.
    position: Option<i64>,
    first_end: Option<i64>,
    /// The end offsets of the last two samples, the older first.
    ends: [i64; 2],
    /// The current time without progress despite lag.
    wait: Option<Wait>,
    /// The last time at which something other than the consumer prevented progress.
    excused_ms: i64,
    caught_up_ms: Option<i64>,
    /// Set while the position is more than two samples behind the end: the time, the epoch and the lag when that began.
    behind: Option<(i64, i32, i64)>,
    /// The time and the size of the last advance.
    advance: Option<(i64, i64)>,
    usual_wait_ms: i64,
    usual_interval_ms: i64,
    intervals: u8,
    commit_ms: i64,
    /// The last time at which a commit repeated the offset.
    repeated_ms: Option<i64>,
    /// The owner's fetch offset while it is before the last stable offset, and since when it has been there.
    fetch: Option<(i64, i64)>,
    /// The number of records that were deleted before the group read them, and when that was last observed.
    missed: Option<(i64, i64)>,
    trend: Trend,
}

/// The start of a wait, with the end offset and the counters of [`Rebalances`](super::Rebalances) then.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since_ms: i64,
    end: i64,
    emptied: u32,
    poll_timeouts: u32,
}

impl GroupHistory {
    /// Adds the partitions without a committed offset that only the history knows, and the offsets at which to measure
    /// their lag. Call it before querying the leaders.
    pub fn prepare(&self, sample: &mut GroupSample) {
        if sample.is_share {
            return;
        }
        let may_restart = self.restarts.is_some() || sample.rebalances.emptied > self.emptied;
        for (key, history) in self.partitions.iter().filter(|(_, it)| it.position.is_none()) {
            // A consumer that crashes on its first record leaves neither an offset nor an assignment behind.
            if may_restart && (sample.members == 0 || sample.is_rebalancing) {
                sample.partitions.entry(key.clone()).or_default();
            }
            if let Some(partition) = sample.partitions.get_mut(key) {
                partition.first_end = history.first_end;
            }
        }
    }

    /// Adds a sample, and returns the findings in the order of their causes and then by descending lag. `now_ms` is
    /// monotonic, and `wall_ms` is in milliseconds since the Unix epoch.
    pub fn observe(&mut self, group: &GroupSample, now_ms: i64, wall_ms: i64) -> Vec<Finding> {
        self.observe_group(group, now_ms);
        let mut before = std::mem::take(&mut self.partitions);
        for (key, sample) in &group.partitions {
            let mut history = before.remove(key).unwrap_or_default();
            match &sample.leader {
                Some(leader) => history.observe(self, sample, leader, now_ms),
                None => history.excused_ms = now_ms,
            }
            self.partitions.insert(key.clone(), history);
        }
        let activity = self.activity(group, now_ms, wall_ms);
        let mut consumed: BTreeMap<&StrBytes, (usize, f64)> = BTreeMap::new();
        for (sample, history) in group.partitions.values().zip(self.partitions.values()) {
            let Some(owner) = &sample.owner else { continue };
            let (partitions, rate) = consumed.entry(&owner.member_id).or_default();
            (*partitions, *rate) = (*partitions + 1, *rate + history.trend.consumed());
        }
        let mut findings = Vec::new();
        for ((key, sample), history) in group.partitions.iter().zip(self.partitions.values_mut()) {
            let owner = sample.owner.as_ref().and_then(|owner| consumed.get(&owner.member_id));
            let evidence = Evidence {
                group,
                activity: &activity,
                key,
                sample,
                stall: history.stall(group, self.epoch_changed_ms, now_ms),
                owner_load: owner.copied().unwrap_or_default(),
            };
            let Some(diagnosis) = cause::diagnose(&evidence) else { continue };
            if matches!(diagnosis.cause, Cause::Blocked | Cause::Throttled | Cause::Inactive) {
                history.excused_ms = now_ms;
            }
            let records = sample.records().unwrap_or(0);
            findings.push(Finding { partition: key.clone(), records, diagnosis });
        }
        findings.order_by_key(|it| (it.diagnosis.rank(), Reverse(it.records)));
        findings
    }

    fn observe_group(&mut self, group: &GroupSample, now_ms: i64) {
        match self.epoch.replace(group.epoch) {
            None => {
                self.is_inherited = group.members > 0 && group.rebalances.reasons[0].is_none();
                self.emptied = group.rebalances.emptied;
            }
            Some(epoch) if epoch != group.epoch => self.epoch_changed_ms = Some(now_ms),
            Some(_) => {}
        }
        self.rebalancing_since_ms =
            group.is_rebalancing.then(|| self.rebalancing_since_ms.unwrap_or(now_ms));
        self.restarts = self.restarts.filter(|(_, ms)| now_ms - ms < RESTART_INTERVAL_MS_MAX);
        let emptied = group.rebalances.emptied.saturating_sub(self.emptied);
        if emptied > 0 {
            let earlier = self.restarts.map_or(0, |(count, _)| count);
            self.restarts = Some((earlier.saturating_add(emptied), now_ms));
        }
        self.emptied = group.rebalances.emptied;
        if group.rebalances.poll_timeouts > self.poll_timeouts {
            self.poll_timeout_ms = Some(now_ms);
        }
        self.poll_timeouts = group.rebalances.poll_timeouts;
        let previous = std::mem::replace(&mut self.last_commit_ms, group.last_commit_ms);
        if !commits_without_members(group) {
            self.commit_interval_ms = None;
        } else if let Some((previous, last)) = previous.zip(group.last_commit_ms)
            && Some(previous) > group.empty_since_ms
            && (1..=COMMIT_INTERVAL_MS_MAX).contains(&last.saturating_sub(previous))
        {
            self.commit_interval_ms =
                Some(learn(self.commit_interval_ms.unwrap_or(0), last - previous));
        }
    }

    fn activity(&self, group: &GroupSample, now_ms: i64, wall_ms: i64) -> Activity {
        let age_ms = |time_ms: i64| wall_ms.saturating_sub(time_ms).max(0);
        let limit_ms = match self.commit_interval_ms {
            Some(interval_ms) => TOLERANCE_MS_MIN.max(3 * interval_ms),
            None if commits_without_members(group) => UNKNOWN_INTERVAL_MS,
            None => TOLERANCE_MS_MIN,
        };
        // The members of a killed application stay until their sessions expire, so the commit is the better sign of life.
        let quiet_ms = group.last_commit_ms.or(group.empty_since_ms).map(age_ms);
        let is_inactive = group.members == 0 && quiet_ms.is_none_or(|ms| ms >= limit_ms);
        let idle_ms = group.last_commit_ms.max(group.empty_since_ms).map(age_ms);
        let is_recent = |ms: i64| now_ms - ms < RECENT_MS;
        let histories = || self.partitions.values();
        let regular = histories().filter(|history| history.intervals >= INTERVALS_MIN);
        Activity {
            inactive: is_inactive.then(|| Arc::new(cause::inactive(group, idle_ms))),
            idle_ms: idle_ms.unwrap_or(0),
            is_running: group.members > 0 || self.commit_interval_ms.is_some(),
            is_inherited: self.is_inherited,
            restarts: self.restarts.map_or(0, |(count, _)| count),
            has_poll_timeout: (self.poll_timeout_ms)
                .is_some_and(|ms| now_ms - ms < RESTART_INTERVAL_MS_MAX),
            stalled_partitions: (histories().filter_map(|history| history.wait))
                .filter(|wait| !is_recent(wait.since_ms))
                .count(),
            rebalancing_ms: self.rebalancing_since_ms.map_or(0, |ms| now_ms - ms),
            has_just_rebalanced: self.epoch_changed_ms.is_some_and(is_recent),
            interval_ms: regular.map(|history| history.usual_interval_ms).min(),
            others_keep_up: histories().any(|history| {
                history.behind.is_none() && history.advance.is_some_and(|(ms, _)| is_recent(ms))
            }),
        }
    }
}

impl PartitionHistory {
    fn observe(
        &mut self,
        group: &GroupHistory,
        sample: &PartitionSample,
        leader: &LeaderSample,
        now_ms: i64,
    ) {
        let (log, end) = (&leader.log, leader.log.end_offset);
        let position = sample.committed.map(|offset| offset.saturating_add(sample.done));
        let previous_commit_ms = std::mem::replace(&mut self.commit_ms, sample.commit_ms);
        let is_first = self.first_end.is_none();
        let first_end = *self.first_end.get_or_insert(end);
        if !is_first && position != self.position {
            self.advance(group, Point { ms: now_ms, position: position.unwrap_or(0), end });
        } else if !is_first && sample.commit_ms != previous_commit_ms {
            self.repeated_ms = Some(now_ms);
        }
        self.position = position;

        let fetch_offset = sample.fetch_offset();
        self.fetch = fetch_offset.filter(|offset| *offset < log.stable_offset).map(|offset| {
            self.fetch.filter(|(previous, _)| *previous == offset).unwrap_or((offset, now_ms))
        });
        let has_unread = self.fetch.is_some() || sample.is_fetch_blocked();
        let has_lag = sample.records() > Some(0) || position.is_none() && has_unread;
        let wait = Wait {
            since_ms: now_ms,
            end,
            emptied: group.emptied,
            poll_timeouts: group.poll_timeouts,
        };
        self.wait = has_lag.then(|| self.wait.unwrap_or(wait));
        if !has_lag {
            self.caught_up_ms = Some(now_ms);
        }
        let is_behind = has_lag && (position.is_none() || position < Some(self.ends[0]));
        let backlog = (now_ms, group.epoch.unwrap_or(0), sample.records().unwrap_or(0));
        self.behind = is_behind.then(|| self.behind.unwrap_or(backlog));
        self.ends = if is_first { [first_end; 2] } else { [self.ends[1], end] };

        // A single offset is usually the marker of the last transaction, which many clients do not commit.
        let missed = position.map_or(0, |position| log.start_offset.saturating_sub(position));
        if missed > 1 && fetch_offset < Some(log.start_offset) {
            self.missed = Some((missed, now_ms));
        }
    }

    fn advance(&mut self, group: &GroupHistory, point: Point) {
        let changed_ms = group.epoch_changed_ms.unwrap_or(0).max(self.excused_ms);
        let step = self.position.map_or(1, |before| point.position.saturating_sub(before));
        let since_ms = self.wait.take().map_or(point.ms, |wait| wait.since_ms);
        // A pause is no evidence of the speed of the consumer.
        if step < 0 || point.ms - since_ms >= PAUSE_MS.max(self.usual_wait_ms * 3 / 2) {
            self.trend = Trend::default();
        }
        self.trend.add(point);
        // Members commit early in a rebalance, and an operator who skips a record has stopped them.
        let wait_ms = point.ms - since_ms.max(changed_ms);
        match self.advance.replace((point.ms, step)) {
            Some((previous_ms, _)) if previous_ms > changed_ms => {
                self.usual_wait_ms = learn(self.usual_wait_ms, wait_ms);
                self.usual_interval_ms = learn(self.usual_interval_ms, point.ms - previous_ms);
                self.intervals = self.intervals.saturating_add(1);
            }
            _ => self.usual_wait_ms = self.usual_wait_ms.max(wait_ms),
        }
    }

    fn stall(&self, group: &GroupSample, epoch_changed_ms: Option<i64>, now_ms: i64) -> Stall {
        let since_ms = self.wait.map_or(now_ms, |wait| wait.since_ms);
        let settled_ms = since_ms.max(self.excused_ms).max(epoch_changed_ms.unwrap_or(0));
        let (behind_since_ms, epoch, initial_backlog) =
            self.behind.unwrap_or((now_ms, group.epoch, 0));
        let was_behind =
            self.advance.is_some_and(|(advanced_ms, _)| advanced_ms - behind_since_ms >= PAUSE_MS);
        let emptied = self.wait.map_or(group.rebalances.emptied, |wait| wait.emptied);
        Stall {
            tolerance_ms: TOLERANCE_MS_MIN.max(self.usual_wait_ms * 3 / 2),
            waited_ms: now_ms - since_ms,
            unexcused_ms: now_ms - since_ms.max(self.excused_ms),
            settled_ms: now_ms - settled_ms,
            behind_ms: now_ms - behind_since_ms,
            initial_backlog,
            was_caught_up: self.caught_up_ms.is_some_and(|ms| now_ms - ms < TOLERANCE_MS_MIN),
            last_step: self.advance.map(|(_, step)| step),
            has_new_records: self.wait.is_some_and(|wait| self.ends[1] > wait.end),
            repeated_for_ms: self.repeated_ms.map_or(0, |ms| ms - settled_ms),
            fetch_stalled_ms: self.fetch.map_or(0, |(_, ms)| now_ms - ms),
            rebalances: group.epoch.saturating_sub(epoch),
            restarts: group.rebalances.emptied.saturating_sub(emptied),
            poll_timeouts: (self.wait).map_or(0, |wait| {
                group.rebalances.poll_timeouts.saturating_sub(wait.poll_timeouts)
            }),
            missed: self.missed.filter(|(_, ms)| now_ms - ms < MISSED_MS).map(|(count, _)| count),
            falling_behind: self.trend.falling_behind().filter(|_| was_behind),
        }
    }
}

/// Returns whether the last commit came from a client outside the group, such as a consumer that uses `assign()`.
fn commits_without_members(group: &GroupSample) -> bool {
    group.members == 0 && group.last_commit_ms > group.empty_since_ms
}

/// Returns the usual duration after an observation. It rises at once and falls slowly.
fn learn(usual_ms: i64, observed_ms: i64) -> i64 {
    observed_ms.max(usual_ms * 7 / 8)
}
