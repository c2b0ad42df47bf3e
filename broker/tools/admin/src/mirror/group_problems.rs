//! The groups of a mirror that need an operator.

use std::collections::BTreeSet;

use broker_client::json_api::mirror::groups::{
    GroupActivity, GroupState, GroupStatus, LISTED_TOPICS_MAX, OffsetsStatus,
};
use broker_client::json_api::mirror::{MirrorStatus, TopicState};

use node_common::names::abbreviate;

/// The most groups that get a message of their own.
const DIVERGED_MAX: usize = 5;

/// Returns the listed groups that have used a topic in this cluster while it is still mirrored. They have either moved or
/// been rehearsed, and their offsets no longer follow the source. If the source is unavailable, it uses the last comparison.
pub fn groups_used_before_cutover(status: &MirrorStatus) -> Vec<&GroupStatus> {
    let topics = status.topics.iter();
    let topics = topics.filter(|it| !it.state.is_cut_over() && it.state != TopicState::CuttingOver);
    let read_only: BTreeSet<&String> = topics.map(|it| &it.topic).collect();
    let is_used = |group: &&GroupStatus| match group.state {
        GroupState::Synced => false,
        GroupState::Moved => true,
        _ => group.destination != GroupActivity::default(),
    };
    let is_affected = |group: &&GroupStatus| {
        (group.topics.len() >= LISTED_TOPICS_MAX && !read_only.is_empty())
            || group.topics.iter().any(|topic| read_only.contains(topic))
    };
    status
        .sync
        .iter()
        .flat_map(|it| &it.offsets.listed)
        .filter(is_used)
        .filter(is_affected)
        .collect()
}

/// Returns a note about the groups that look rehearsed. Those that have diverged are problems instead.
pub(super) fn rehearsal_note(status: &MirrorStatus) -> Option<String> {
    let mut groups = groups_used_before_cutover(status);
    groups.retain(|it| it.state == GroupState::Moved && !it.destination.has_members);
    let names: Vec<String> = groups.iter().map(|it| it.group.clone()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "these groups have consumed mirror topics in this cluster, so their offsets are not synced: {}; after a \
             rehearsal, run barnabas group delete here, or they skip records after a failover",
            abbreviate(&names)
        )
    })
}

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
