//! Decides whether a promotion can rely on the groups that have used this cluster.
//!
//! A rehearsal leaves the same offsets as a move, but the real application would skip the records that it has consumed. Only
//! the members of the group are evidence, and the operator must decide if it has none.

use broker_client::json_api::mirror::groups::{GroupState, GroupStatus};
use node_common::shell;

/// The most groups in one message.
const NAMED_MAX: usize = 100;

/// Returns the reasons to refuse a promotion because `groups`, which are in use in this cluster, may not have moved.
pub(super) fn refusals(groups: &[&GroupStatus], confirmed: &[String]) -> Vec<String> {
    let (mut on_source, mut unconfirmed) = (Vec::new(), Vec::new());
    // A group in another state has a reason of its own.
    for status in groups.iter().filter(|status| status.state == GroupState::Moved) {
        if status.source.has_members {
            on_source.push(shell::quote(&status.group));
        } else if !status.destination.has_members && !confirmed.contains(&status.group) {
            unconfirmed.push(shell::option("--moved", &status.group));
        }
    }
    let mut reasons = Vec::new();
    if !on_source.is_empty() {
        reasons.push(format!(
            "these groups have used this cluster, but still have members on the source: {}; after a rehearsal, stop \
             them here and run `barnabas group delete`, and otherwise stop their members on the source",
            list(&on_source, ", ")
        ));
    }
    if !unconfirmed.is_empty() {
        reasons.push(format!(
            "{} group(s) have consumed records in this cluster but have no members, so their applications would skip \
             those records if that was a rehearsal; run `barnabas group delete` here for each rehearsed group, and \
             confirm those that have moved: {}",
            unconfirmed.len(),
            list(&unconfirmed, " ")
        ));
    }
    reasons
}

fn list(words: &[String], separator: &str) -> String {
    match words.split_at_checked(NAMED_MAX) {
        Some((named, rest)) if !rest.is_empty() => {
            format!("{} and {} more", named.join(separator), rest.len())
        }
        _ => words.join(separator),
    }
}
