//! The groups of a mirror that need an operator.

use broker_client::json_api::mirror::groups::{GroupState, GroupStatus, OffsetsStatus};

use crate::names::abbreviate;

/// The most groups that get a message of their own.
const DIVERGED_MAX: usize = 5;

/// Returns one message for each problem.
pub(super) fn of(offsets: &OffsetsStatus) -> Vec<String> {
    let names = |is_affected: fn(&GroupStatus) -> bool| {
        let affected = offsets.listed.iter().filter(|group| is_affected(group));
        abbreviate(&affected.map(|group| group.group.clone()).collect::<Vec<_>>())
    };
    let mut problems = Vec::new();
    if offsets.active_in_both > 0 {
        problems.push(format!(
            "these groups have members in both clusters and process records twice: {}; stop their \
             members on the source",
            names(GroupStatus::is_active_in_both)
        ));
    }
    if offsets.left_behind > 0 {
        problems.push(format!(
            "these groups still use the source and miss the new records of promoted topics: {}; \
             move them, or delete them on the source",
            names(|group| group.is_left_behind)
        ));
    }
    let diverged = offsets.listed.iter().filter(|group| group.state == GroupState::Diverged);
    problems.extend(diverged.filter_map(|group| group.reason.clone()).take(DIVERGED_MAX));
    if let more @ 1.. = offsets.diverged.saturating_sub(DIVERGED_MAX) {
        problems.push(format!("{more} more group(s) have diverged; run barnabas mirror readiness"));
    }
    problems.extend(offsets.config_error.clone());
    problems
}
