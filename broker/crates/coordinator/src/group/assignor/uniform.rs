//! The `uniform` assignor: balances partition counts as far as subscriptions allow, and moves as few partitions as
//! possible.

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
