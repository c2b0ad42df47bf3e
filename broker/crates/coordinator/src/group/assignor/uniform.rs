//! `uniform`: every member has as many partitions as the others, as far as subscriptions allow, and
//! keeps what it has as far as that allows.

mod mixed;

use super::even::deal;
use super::holder::{assignment, holders};
use super::{Assignment, Group};

pub(super) fn assign(group: &Group) -> Assignment {
    let mut holders = holders(group);
    match group.common_topics() {
        Some(topics) => {
            let all: Vec<_> = (0..holders.len()).collect();
            deal(&mut holders, &all, &topics, 1);
        }
        None => mixed::deal(&mut holders, &group.topics),
    }
    assignment(holders)
}
