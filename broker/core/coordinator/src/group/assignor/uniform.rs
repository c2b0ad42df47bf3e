//! The `uniform` assignor: balances partition counts as far as subscriptions allow, and moves as few partitions as
//! possible.

mod mixed;

use super::even::distribute;
use super::member_assignment::{current_assignments, into_assignment};
use super::{Assignment, GroupSpec};

pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let mut assignments = current_assignments(group);
    match group.common_topics() {
        Some(topics) => {
            let all: Vec<_> = (0..assignments.len()).collect();
            distribute(&mut assignments, &all, &topics, 1);
        }
        None => mixed::distribute(&mut assignments, &group.topics),
    }
    into_assignment(assignments)
}
