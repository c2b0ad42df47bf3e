//! Learns whether a group is a service, whose end is an incident, or a job that is expected to end.
//!
//! A job drains a backlog and leaves, whereas a service follows the producers. Times are on the wall clock.

use super::{GroupSample, Habit};

/// A group follows the producers once it has advanced for this long without draining a backlog.
const FOLLOWING_MS: i64 = 30_000;

/// A service is abandoned after this time, which outlasts a weekend.
const ABANDONED_MS: i64 = 3 * 24 * 3_600_000;

/// A shorter wait for a commit affects no rule.
const WAIT_MS_MIN: i64 = 25_000;

/// The current run of a group's application.
#[derive(Debug, Default)]
pub(super) struct Run {
    following_since_ms: Option<i64>,
    pub(super) has_followed: bool,
    backlog: i64,
}

impl Run {
    /// Records that an offset has advanced, and has left `backlog` records in the partitions that are behind.
    pub(super) fn advance(&mut self, backlog: i64, wall_ms: i64) {
        let is_draining = (1..std::mem::replace(&mut self.backlog, backlog)).contains(&backlog);
        let since_ms = self.following_since_ms.unwrap_or(wall_ms);
        self.following_since_ms = (!is_draining).then_some(since_ms);
        self.has_followed |= !is_draining && wall_ms - since_ms >= FOLLOWING_MS;
    }
}

/// Returns the first habit of a group that has followed the producers until `wall_ms`. It is a service once it has run
/// for `timeout_ms` in total.
pub(super) fn first(timeout_ms: i64, wall_ms: i64) -> Habit {
    Habit { steady_from_ms: wall_ms + timeout_ms - FOLLOWING_MS, wait_ms: 0 }
}

/// Applies a pause. A group that pauses for longer than it runs is a job, but an outage leaves an old service its status.
pub(super) fn pause(habit: &mut Habit, timeout_ms: i64, from_ms: i64, to_ms: i64) {
    let credit_ms = from_ms.saturating_sub(habit.steady_from_ms).clamp(0, ABANDONED_MS);
    // A short pause must not shorten the time that a new group still has to run.
    let remaining_ms = habit.steady_from_ms.saturating_sub(from_ms).min(timeout_ms);
    let delay_ms = (to_ms - from_ms - credit_ms).max(remaining_ms);
    habit.steady_from_ms = to_ms + delay_ms.min(ABANDONED_MS);
}

/// Applies the usual time until the group commits a record. Small changes are not worth a write.
pub(super) fn set_wait(habit: &mut Habit, wait_ms: i64) {
    let wait_ms = wait_ms.max(WAIT_MS_MIN);
    if !(habit.wait_ms / 2..=habit.wait_ms).contains(&wait_ms) {
        habit.wait_ms = wait_ms;
    }
}

/// Returns whether a group with this habit is a service that should be running.
pub(super) fn is_service(group: &GroupSample, habit: Option<&Habit>, wall_ms: i64) -> bool {
    let is_steady =
        |(habit, ms): (&Habit, i64)| ms >= habit.steady_from_ms && wall_ms - ms < ABANDONED_MS;
    let is_mirrored = group.has_copied_offsets && group.last_commit_ms.is_none();
    !is_mirrored && habit.zip(group.active_ms(wall_ms)).is_some_and(is_steady)
}
