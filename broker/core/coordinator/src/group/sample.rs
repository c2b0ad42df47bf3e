//! Takes the coordinator's part of the samples from which [`crate::lag`] finds the causes of lag.

use std::sync::Arc;

use controller::MetadataImage;
use node_common::client_load::truncate_id;
use protocol_codec::data::{ConsumerProtocolAssignment, decode_with_version};

use super::kind::Group;
use super::offsets::GroupOffsets;
use super::{GroupConfig, describe};
use crate::lag::{GroupSample, Owner, PartitionSample};
use crate::runtime::owned::owned_str;

/// Returns the sample of a group, without the start offsets of a share group. Each assigned partition without an
/// offset uses up one of `spare`, and is omitted if none is left.
pub(super) fn sample(
    (config, image): (&GroupConfig, &MetadataImage),
    group: &Group,
    offsets: Option<&GroupOffsets>,
    spare: &mut usize,
) -> GroupSample {
    let (rebalances, poll_interval_ms) = match group {
        Group::Classic(group) => (&group.rebalances, group.rebalance_timeout_ms()),
        Group::Consumer(group) => (&group.live.rebalances, group.rebalance_timeout_ms()),
        Group::Streams(group) => (&group.live.rebalances, group.rebalance_timeout_ms()),
        Group::Share(group) => (&group.live.rebalances, 0),
    };
    let mut classic_members = group.classic().into_iter().flat_map(|group| group.members.values());
    let awaited =
        classic_members.find(|it| it.awaiting_join.is_none() && it.awaiting_sync.is_none());
    let mut sample = GroupSample {
        id: group.id().clone(),
        members: group.member_count(),
        poll_interval_ms: poll_interval_ms.into(),
        rebalances: rebalances.clone(),
        is_rebalancing: group.is_rebalancing(),
        awaited_member: awaited.map(|member| member.id.clone()),
        empty_since_ms: group.empty_since_ms(),
        ..GroupSample::default()
    };
    for (topic, partitions) in offsets.into_iter().flatten() {
        for (index, commit) in partitions {
            let commit_ms = commit.commit_timestamp_ms;
            sample.has_copied_offsets |= commit.is_copied;
            sample.last_commit_ms = sample.last_commit_ms.max(commit.client_commit_ms());
            if commit.offset >= 0 && exists(image, topic, *index) {
                let committed = Some(commit.offset);
                let partition =
                    PartitionSample { committed, commit_ms, ..PartitionSample::default() };
                sample.partitions.insert((topic.clone(), *index), partition);
            }
        }
    }
    if let Group::Share(group) = group {
        sample.is_share = true;
        for topic in group.specific.states.initialized.values() {
            for index in topic.partitions.iter().filter(|index| exists(image, &topic.name, **index))
            {
                sample.partitions.insert((topic.name.clone(), *index), PartitionSample::default());
            }
        }
    }
    // The assignments of other protocols, such as that of Kafka Connect, are opaque.
    if sample.members > 0 && group.classic().is_none_or(|group| group.uses_consumer_protocol()) {
        add_owners((config, image), group, &mut sample, spare);
    }
    sample
}

fn add_owners(
    (config, image): (&GroupConfig, &MetadataImage),
    group: &Group,
    sample: &mut GroupSample,
    spare: &mut usize,
) {
    // Version 0 describes the groups of all types in the same format.
    for member in describe::describe(config, image, Some(group), group.id(), 0).members {
        sample.assignment_bytes += member.member_assignment.len();
        let assignment =
            decode_with_version::<ConsumerProtocolAssignment>(member.member_assignment);
        let Ok((assignment, _)) = assignment else { continue };
        let owner = Arc::new(Owner {
            member_id: member.member_id,
            client_id: truncate_id(&member.client_id).into(),
            host: member.client_host.trim_start_matches('/').into(),
        });
        for topic in assignment.assigned_partitions {
            for index in topic.partitions {
                let key = (topic.topic.clone(), index);
                if let Some(partition) = sample.partitions.get_mut(&key) {
                    partition.owner = Some(Arc::clone(&owner));
                } else if *spare > 0 && !sample.is_share && exists(image, &topic.topic, index) {
                    *spare -= 1;
                    // The history keeps the name, which must not keep the whole assignment in memory.
                    let partition =
                        sample.partitions.entry((owned_str(&key.0), index)).or_default();
                    partition.owner = Some(Arc::clone(&owner));
                }
            }
        }
    }
    // A classic group that was empty learns its subscriptions only at the end of the join phase.
    let is_starting = group.is_joining() && group.subscribed_topics().is_empty();
    for ((topic, _), partition) in &mut sample.partitions {
        let is_subscribed = || is_starting || group.is_subscribed_to(topic);
        partition.unassigned = partition.owner.is_none().then(is_subscribed);
    }
}

fn exists(image: &MetadataImage, topic: &str, index: i32) -> bool {
    image.topics.by_name(topic).is_some_and(|topic| topic.partition(index).is_some())
}
