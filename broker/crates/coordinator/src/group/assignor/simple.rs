//! The `simple` assignor of share groups (KIP-932). Partitions are shared only as far as needed to give every member
//! one.

use super::even::{Topics, deal, partition_count};
use super::holder::{Holder, assignment, holders};
use super::{Assignment, Group};

pub(super) fn assign(group: &Group) -> Assignment {
    let mut holders = holders(group);
    if let Some(topics) = group.common_topics() {
        let all: Vec<_> = (0..holders.len()).collect();
        share(&mut holders, &all, &topics);
        return assignment(holders);
    }
    // With different subscriptions, distribute each topic separately, least loaded members first.
    for (topic_id, topic) in &group.topics {
        let mut subscribers: Vec<_> = holders
            .iter()
            .enumerate()
            .filter(|(_, holder)| holder.member.topics.contains(topic_id))
            .map(|(at, holder)| (holder.count(), at))
            .collect();
        subscribers.sort_unstable();
        let players: Vec<_> = subscribers.into_iter().map(|(_, at)| at).collect();
        share(&mut holders, &players, &Topics::from([(*topic_id, topic)]));
    }
    assignment(holders)
}

fn share(holders: &mut [Holder<'_>], players: &[usize], topics: &Topics<'_>) {
    let sharing = players.len().div_ceil(partition_count(topics).max(1));
    deal(holders, players, topics, sharing);
}
