//! Follows the progress of a group from sample to sample, and learns how often it usually commits.
//!
//! Times are on the monotonic clock unless they are those of commits. Clients choose offsets, so arithmetic on them saturates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;

use super::cause::{self, Activity, Cause, Diagnosis, Evidence, Load, Stall};
use super::habit::{self, Run};
use super::trend::{Point, Trend};
use super::{GroupSample, Habit, PartitionKey, PartitionSample, Rebalances, Round};

/// The shortest wait that is reported.
const TOLERANCE_MS_MIN: i64 = 40_000;

/// The shortest wait that counts as a pause, and the shortest backlog from which a group can be falling behind.
const PAUSE_MS: i64 = 15_000;

/// A group without members is inactive after this time without a commit, unless its commit interval is known.
const UNKNOWN_INTERVAL_MS: i64 = 8 * 60_000;

/// A longer time between the commits of a group without members is a pause, and not its commit interval.
const COMMIT_INTERVAL_MS_MAX: i64 = 30 * 60_000;

/// The restarts of a crash loop are less than this apart. A run and a backoff can take 5 minutes or more each.
const RESTART_INTERVAL_MS_MAX: i64 = 20 * 60_000;

/// A rebalance counts as current for this long.
const RECENT_MS: i64 = 30_000;

/// Missed records are reported for this long, because the consumer removes the evidence with its next commit.
const MISSED_MS: i64 = 5 * 60_000;

/// The cause of a group's lag in one partition.
#[derive(Clone, Debug)]
pub struct Finding {
    pub partition: PartitionKey,
    /// The lag in records, or 0 if it is unknown.
    pub records: i64,
    /// The time for which records have waited without progress.
    pub stalled_ms: i64,
    pub diagnosis: Arc<Diagnosis>,
}

/// The history of one group. Its size is proportional to the number of partitions in the last sample.
#[derive(Debug, Default)]
pub struct GroupHistory {
    /// The habit after the last sample, which the caller must store if it differs from that of the sample.
    pub habit: Option<Habit>,
    run: Run,
    active_ms: Option<i64>,
    /// The number of members in the last sample.
    members: Option<usize>,
    /// The poll interval of the last members.
    poll_interval_ms: i64,
    /// When a member last joined or left. A member that only rejoins changes nothing.
    changed_ms: Option<i64>,
    /// The counters of the last sample.
    rebalances: Rebalances,
    /// The time of the last departure of a member, while it can be part of a crash loop.
    departed_ms: Option<i64>,
    /// Whether the group has become empty since the previous sample.
    has_emptied: bool,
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
    wait: Option<Wait>,
    /// The last time at which something other than the consumer prevented progress.
    excused_ms: i64,
    caught_up_ms: Option<i64>,
    /// Set while the position is more than two samples behind the end: the time and the departures when that began.
    behind: Option<(i64, u32)>,
    /// The time and the size of the last advance.
    advance: Option<(i64, i64)>,
    usual_wait_ms: i64,
    /// The time of the last commit, and the number of times that the owner has fetched records again.
    attempts: (i64, i32),
    /// The owner's fetch offset while it is before the last stable offset, and since when it has been there.
    fetch: Option<(i64, i64)>,
    /// The number of records that were deleted before the group read them, and when that was last observed.
    missed: Option<(i64, i64)>,
    trend: Trend,
}

/// A time without progress despite lag, with the number of its samples that have followed each event.
#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    since_ms: i64,
    departures: u32,
    repeats: u32,
}

impl GroupHistory {
    /// Adds the partitions without a committed offset that only the history knows, and the offsets at which to measure
    /// their lag. Call it before querying the leaders.
    pub fn prepare(&self, sample: &mut GroupSample) {
        if sample.is_share {
            return;
        }
        let may_restart = self.departed_ms.is_some() || sample.rebalances != self.rebalances;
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

    /// Adds a sample, and returns the findings in the order of their causes and then by descending lag.
    pub fn observe(&mut self, group: &GroupSample, round: Round) -> Vec<Finding> {
        let now_ms = round.now_ms;
        self.observe_pause(group, round);
        self.observe_group(group, now_ms);
        let mut before = std::mem::take(&mut self.partitions);
        let usual_wait_ms = group.habit.as_ref().map_or(0, |habit| habit.wait_ms);
        for (key, sample) in &group.partitions {
            let new = || Box::new(PartitionHistory { usual_wait_ms, ..Default::default() });
            let mut history = before.remove(key).unwrap_or_else(new);
            history.observe(self, sample, now_ms);
            self.partitions.insert(key.clone(), history);
        }
        self.observe_run(group, round);
        let activity = self.activity(group, round);
        let mut loads: BTreeMap<Option<&StrBytes>, Load> = BTreeMap::new();
        for (sample, history) in group.partitions.values().zip(self.partitions.values()) {
            let load = loads.entry(sample.owner.as_ref().map(|it| &it.member_id)).or_default();
            load.partitions += 1;
            load.consumed += history.trend.consumed();
            load.is_busy |= history.worked_ms() > Some(now_ms - activity.timeout_ms);
        }
        let mut findings = Vec::new();
        for ((key, sample), history) in group.partitions.iter().zip(self.partitions.values_mut()) {
            let load = &loads[&sample.owner.as_ref().map(|it| &it.member_id)];
            let stall = history.stall(group, self.changed_ms, now_ms);
            let evidence = Evidence { group, activity: &activity, key, sample, stall, load };
            let Some(diagnosis) = cause::diagnose(&evidence) else { continue };
            if matches!(diagnosis.cause, Cause::Throttled | Cause::Stopped | Cause::Inactive) {
                history.excused_ms = now_ms;
            }
            let stalled_ms = evidence.stalled_ms(diagnosis.cause);
            let records = sample.records().unwrap_or(0);
            findings.push(Finding { partition: key.clone(), records, stalled_ms, diagnosis });
        }
        findings.order_by_key(|it| (it.diagnosis.rank(), Reverse(it.records)));
        findings
    }

    fn observe_group(&mut self, group: &GroupSample, now_ms: i64) {
        let before = std::mem::replace(&mut self.rebalances, group.rebalances.clone());
        let has_departed = group.rebalances.departures > before.departures;
        match self.members.replace(group.members) {
            None => self.commit_interval_ms = group.habit.as_ref().map(|habit| habit.wait_ms),
            Some(count) if has_departed || count != group.members => self.changed_ms = Some(now_ms),
            Some(_) => {}
        }
        self.has_emptied = group.rebalances.emptied > before.emptied;
        let departed_ms = has_departed.then_some(now_ms).or(self.departed_ms);
        self.departed_ms = departed_ms.filter(|ms| now_ms - ms < RESTART_INTERVAL_MS_MAX);
        if group.members > 0 {
            self.poll_interval_ms = group.poll_interval_ms;
        }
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

    /// Returns the time without a commit after which a group without members is no longer running.
    fn idle_limit_ms(&self, group: &GroupSample) -> i64 {
        match self.commit_interval_ms {
            Some(interval_ms) => TOLERANCE_MS_MIN.max(3 * interval_ms),
            None if commits_without_members(group) => UNKNOWN_INTERVAL_MS,
            None => TOLERANCE_MS_MIN,
        }
    }

    fn observe_pause(&mut self, group: &GroupSample, round: Round) {
        self.habit.clone_from(&group.habit);
        let previous_ms = std::mem::replace(&mut self.active_ms, group.active_ms(round.wall_ms));
        if let Some((from_ms, to_ms)) = previous_ms.zip(self.active_ms)
            && to_ms - from_ms >= self.idle_limit_ms(group)
            && self.partitions.values().any(|it| !it.was_caught_up(round.now_ms))
        {
            self.run = Run::default();
            self.habit.iter_mut().for_each(|it| habit::pause(it, round.timeout_ms, from_ms, to_ms));
        }
    }

    fn observe_run(&mut self, group: &GroupSample, round: Round) {
        let histories = || self.partitions.values();
        let advanced_ms = histories().filter_map(|it| Some(it.advance?.0)).max().unwrap_or(0);
        if advanced_ms == round.now_ms {
            let lags = group.partitions.values().map(PartitionSample::records).zip(histories());
            let backlog =
                lags.filter_map(|(lag, it)| it.behind.and(lag)).fold(0, i64::saturating_add);
            self.run.advance(backlog, round.wall_ms);
        }
        let waiting_ms = histories().filter_map(|it| it.wait).map(|it| it.since_ms).min();
        // Most clients send no reason when they leave because of their poll interval.
        let hung_ms = round.now_ms - RECENT_MS.max(self.poll_interval_ms - PAUSE_MS);
        let has_hung = waiting_ms.is_some_and(|ms| ms.max(advanced_ms) <= hung_ms);
        if let Some(active_ms) = self.active_ms.filter(|_| self.run.has_followed) {
            let habit = self.habit.get_or_insert(habit::first(round.timeout_ms, active_ms));
            if self.has_emptied && (group.rebalances.is_timeout || has_hung) {
                habit.steady_from_ms = habit.steady_from_ms.min(active_ms);
            }
        }
        let wait_ms = histories().map(|it| it.usual_wait_ms).chain(self.commit_interval_ms).max();
        self.habit.iter_mut().zip(wait_ms).for_each(|(it, ms)| habit::set_wait(it, ms));
    }

    fn activity(&self, group: &GroupSample, round: Round) -> Activity {
        let Round { now_ms, wall_ms, timeout_ms } = round;
        let age_ms = |time_ms: i64| wall_ms.saturating_sub(time_ms).max(0);
        // The members of a killed application stay until their sessions expire, so the commit is the better sign of life.
        let quiet_ms = group.last_commit_ms.or(group.empty_since_ms).map(age_ms);
        let is_idle =
            group.members == 0 && quiet_ms.is_none_or(|ms| ms >= self.idle_limit_ms(group));
        let is_service = habit::is_service(group, self.habit.as_ref(), wall_ms);
        Activity {
            idle: is_idle
                .then(|| Arc::new(cause::idle(group, is_service, self.active_ms.map(age_ms)))),
            quiet_ms: quiet_ms.unwrap_or(0),
            timeout_ms: timeout_ms.max(group.poll_interval_ms + PAUSE_MS),
            is_running: group.members > 0 || self.commit_interval_ms.is_some(),
            has_just_rebalanced: self.changed_ms.is_some_and(|ms| now_ms - ms < RECENT_MS),
        }
    }
}

impl PartitionHistory {
    fn observe(&mut self, group: &GroupHistory, sample: &PartitionSample, now_ms: i64) {
        let Some(leader) = &sample.leader else { return self.excused_ms = now_ms };
        let log = &leader.log;
        let end = leader.log.end_offset;
        let position = sample.committed.map(|offset| offset.saturating_add(sample.done));
        let attempts = (sample.commit_ms, leader.client.as_ref().map_or(0, |it| it.rewinds));
        let before = std::mem::replace(&mut self.attempts, attempts);
        let is_first = self.first_end.is_none();
        let first_end = *self.first_end.get_or_insert(end);
        if !is_first && position != self.position {
            self.advance(group, Point { ms: now_ms, position: position.unwrap_or(0), end });
        }
        self.position = position;

        let fetch_offset = sample.fetch_offset();
        self.fetch = fetch_offset.filter(|offset| *offset < log.stable_offset).map(|offset| {
            self.fetch.filter(|(previous, _)| *previous == offset).unwrap_or((offset, now_ms))
        });
        let has_unread = sample.records() > Some(0) || position.is_none() && self.fetch.is_some();
        let has_lag = has_unread && !sample.is_held();
        let mut wait = self.wait.unwrap_or(Wait { since_ms: now_ms, ..Wait::default() });
        wait.repeats += u32::from(attempts > before && position.and(self.wait).is_some());
        // An application that stores its offsets elsewhere always waits, also through a rolling restart.
        let is_fault = group.has_emptied || group.rebalances.has_poll_timeout();
        let counts = group.departed_ms == Some(now_ms) && (position.is_some() || is_fault);
        let is_needed = group.departed_ms.is_some() && sample.unassigned != Some(false);
        wait.departures = if is_needed { wait.departures + u32::from(counts) } else { 0 };
        self.wait = has_lag.then_some(wait);
        self.caught_up_ms = if has_lag { self.caught_up_ms } else { Some(now_ms) };
        let is_behind = has_lag && (position.is_none() || position < Some(self.ends[0]));
        let start = (now_ms, group.rebalances.departures);
        self.behind = is_behind.then(|| self.behind.unwrap_or(start));
        self.ends = if is_first { [first_end; 2] } else { [self.ends[1], end] };

        // A single offset is usually the marker of the last transaction, which many clients do not commit.
        let missed = position.map_or(0, |position| log.start_offset.saturating_sub(position));
        if missed > 1 && fetch_offset < Some(log.start_offset) && sample.unassigned != Some(false) {
            self.missed = Some((missed, now_ms));
        }
    }

    fn advance(&mut self, group: &GroupHistory, point: Point) {
        let changed_ms = group.changed_ms.unwrap_or(0).max(self.excused_ms);
        let step = self.position.map_or(1, |before| point.position.saturating_sub(before));
        let since_ms = self.wait.take().map_or(point.ms, |wait| wait.since_ms);
        // A pause is no evidence of the speed of the consumer.
        if step < 0 || point.ms - since_ms >= PAUSE_MS.max(self.usual_wait_ms * 3 / 2) {
            self.trend = Trend::default();
        }
        self.trend.add(point);
        // Members commit early in a rebalance, and an operator who skips a record has stopped them.
        let wait_ms = point.ms - since_ms.max(changed_ms);
        let is_settled =
            self.advance.replace((point.ms, step)).is_some_and(|(ms, _)| ms > changed_ms);
        let learned_ms = learn(self.usual_wait_ms, wait_ms);
        self.usual_wait_ms = learned_ms.max(if is_settled { 0 } else { self.usual_wait_ms });
    }

    fn was_caught_up(&self, now_ms: i64) -> bool {
        self.caught_up_ms.is_some_and(|ms| now_ms - ms < TOLERANCE_MS_MIN)
    }

    /// Returns when the partition last advanced while it was behind.
    fn worked_ms(&self) -> Option<i64> {
        Some(self.advance?.0).filter(|ms| self.behind.is_some_and(|(since_ms, _)| *ms > since_ms))
    }

    fn stall(&self, group: &GroupSample, changed_ms: Option<i64>, now_ms: i64) -> Stall {
        let since_ms = self.wait.map_or(now_ms, |wait| wait.since_ms);
        let settled_ms = since_ms.max(self.excused_ms).max(changed_ms.unwrap_or(0));
        let (behind_since_ms, departures) = self.behind.unwrap_or((now_ms, u32::MAX));
        let was_behind = self.worked_ms().is_some_and(|ms| ms - behind_since_ms >= PAUSE_MS);
        Stall {
            usual_wait_ms: self.usual_wait_ms,
            tolerance_ms: TOLERANCE_MS_MIN.max(self.usual_wait_ms * 3 / 2),
            waited_ms: now_ms - since_ms,
            settled_ms: now_ms - settled_ms,
            behind_ms: now_ms - behind_since_ms,
            was_caught_up: self.was_caught_up(now_ms),
            last_step: self.advance.map(|(_, step)| step),
            repeats: self.wait.map_or(0, |wait| wait.repeats),
            fetch_stalled_ms: self.fetch.map_or(0, |(_, ms)| now_ms - ms),
            rebalances: group.rebalances.departures.saturating_sub(departures),
            departures: self.wait.map_or(0, |wait| wait.departures),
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
