//! Describes, lists and deletes groups, and changes their offsets.
//!
//! A late request could hit a group while it is empty. During the faults, changes therefore go to a spare group.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    alter_share_group_offsets as alter_share, consumer_group_describe, delete_groups,
    delete_share_group_offsets as delete_share, describe_groups,
    describe_share_group_offsets as describe_share, list_groups, offset_commit, offset_delete,
    offset_fetch, share_group_describe, streams_group_describe,
};

use super::coordinator::{Coordinator, Group, first_error, topic_name};
use super::member::{commit_error, commit_request, fetch_offsets};
use crate::run::random::{one_in, pick};
use crate::run::report::count;
use crate::run::world::{Phase, eventually};

pub(super) fn connect(group: &Group) -> Coordinator {
    Coordinator::new(group.world, group.id, "the administrator")
}

/// Inspects `group`, and applies `change` to its spare group, until the cluster has recovered.
pub(super) async fn run(
    group: &Group,
    change: impl AsyncFn(&Group, &mut Coordinator) -> Result<(), ErrorCode>,
) {
    let world = group.world;
    let mut coordinator = connect(group);
    let mut spare = Coordinator::new(world, &format!("spare-{}", group.id), "the administrator");
    while world.is_before(Phase::LastWrites) {
        _ = match fastrand::u8(..12) {
            0 => delete_group(&mut spare).await,
            1..=3 => change(group, &mut spare).await,
            _ => inspect(group, &mut coordinator).await,
        };
        if world.is_before(Phase::LastWrites) {
            world.think(5_000).await;
        }
    }
}

/// Sends a read request. Like an admin client, it also tries those for other group types.
async fn inspect(group: &Group, coordinator: &mut Coordinator) -> Result<(), ErrorCode> {
    let group_ids = vec![coordinator.group_id.clone()];
    match fastrand::u8(..5) {
        0 => _ = coordinator.call(5, &list_groups::Request::default(), |it| it.error_code).await?,
        1 => {
            let request = describe_groups::Request { groups: group_ids, ..Default::default() };
            coordinator.call(pick(&[5, 6]), &request, |it| it.groups[0].error_code).await?;
        }
        2 => {
            let request = share_group_describe::Request { group_ids, ..Default::default() };
            coordinator.call(1, &request, |it| it.groups[0].error_code).await?;
        }
        3 => {
            let request = streams_group_describe::Request { group_ids, ..Default::default() };
            let response = coordinator.call(1, &request, |it| it.groups[0].error_code).await?;
            let members = response.groups[0].members.iter();
            let tasks = members.flat_map(|member| &member.assignment.active_tasks);
            group.verify(check_disjoint(tasks.map(|it| (&*it.subtopology_id, &it.partitions))));
        }
        _ => {
            let request = consumer_group_describe::Request { group_ids, ..Default::default() };
            let response = coordinator.call(1, &request, |it| it.groups[0].error_code).await?;
            let members = response.groups[0].members.iter();
            let topics = members.flat_map(|member| &member.assignment.topic_partitions);
            group.verify(check_disjoint(topics.map(|it| (it.topic_id, &it.partitions))));
        }
    }
    Ok(())
}

fn check_disjoint<'a, T: Copy + Ord + std::fmt::Display>(
    assignments: impl Iterator<Item = (T, &'a Vec<i32>)>,
) -> Result<(), String> {
    count("checked group descriptions");
    let mut seen = BTreeSet::new();
    for (name, partitions) in assignments {
        if let Some(index) = partitions.iter().find(|index| !seen.insert((name, **index))) {
            return Err(format!("the description has two owners of partition {index} of {name}"));
        }
    }
    Ok(())
}

/// Deletes an offset, or commits offsets that may expire soon.
pub(super) async fn change_offsets(
    group: &Group,
    spare: &mut Coordinator,
) -> Result<(), ErrorCode> {
    let group_id = spare.group_id.clone();
    if one_in(3) {
        let partitions = vec![offset_delete::OffsetDeleteRequestPartition { partition_index: 0 }];
        let topic = offset_delete::OffsetDeleteRequestTopic { name: topic_name(), partitions };
        let request = offset_delete::Request { group_id, topics: vec![topic] };
        return spare.call(0, &request, |it| it.error_code).await.map(drop);
    }
    let request = offset_commit::Request {
        group_id,
        retention_time_ms: pick(&[-1, 2_000]),
        ..commit_request(group, &[0, 1], 0)
    };
    // Later versions have no retention time.
    spare.call(4, &request, commit_error).await.map(drop)
}

/// Resets, describes or deletes the offsets of a share group.
pub(super) async fn change_share_offsets(
    group: &Group,
    spare: &mut Coordinator,
) -> Result<(), ErrorCode> {
    match fastrand::u8(..4) {
        0 => {
            let topic =
                delete_share::DeleteShareGroupOffsetsRequestTopic { topic_name: topic_name() };
            let request =
                delete_share::Request { group_id: spare.group_id.clone(), topics: vec![topic] };
            spare.call(0, &request, |it| it.error_code).await.map(drop)
        }
        1 => share_offsets(spare).await.map(drop),
        _ => reset_share_offsets(group, spare).await,
    }
}

/// Sets the start offsets of an empty share group to 0.
pub(super) async fn reset_share_offsets(
    group: &Group,
    coordinator: &mut Coordinator,
) -> Result<(), ErrorCode> {
    let partition = |partition_index| alter_share::AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset: 0,
    };
    let topic = alter_share::AlterShareGroupOffsetsRequestTopic {
        topic_name: topic_name(),
        partitions: group.partitions().map(partition).collect(),
    };
    let request =
        alter_share::Request { group_id: coordinator.group_id.clone(), topics: vec![topic] };
    let code = |response: &alter_share::Response| {
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        first_error(partitions.map(|it| it.error_code).chain([response.error_code]))
    };
    coordinator.call(0, &request, code).await.map(drop)
}

/// Returns the start offsets of a share group by partition.
pub(super) async fn share_offsets(
    coordinator: &mut Coordinator,
) -> Result<BTreeMap<i32, i64>, ErrorCode> {
    let group = describe_share::DescribeShareGroupOffsetsRequestGroup {
        group_id: coordinator.group_id.clone(),
        topics: None,
    };
    let request = describe_share::Request { groups: vec![group] };
    let response = coordinator.call(1, &request, |it| it.groups[0].error_code).await?;
    let partitions = response.groups[0].topics.iter().flat_map(|it| &it.partitions);
    let found = partitions.filter(|it| it.error_code == 0);
    Ok(found.map(|it| (it.partition_index, it.start_offset)).collect())
}

async fn delete_group(coordinator: &mut Coordinator) -> Result<(), ErrorCode> {
    let request = delete_groups::Request { groups_names: vec![coordinator.group_id.clone()] };
    match coordinator.call(2, &request, |it| it.results[0].error_code).await {
        Ok(_) | Err(ErrorCode::GroupIdNotFound) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Checks that a closing group becomes empty, and that its deletion removes it and its offsets.
pub(super) async fn delete(group: &Group) {
    let id = group.id;
    let mut coordinator = connect(group);
    let failed = |error: ErrorCode| format!("deleting the group {id} fails with {error}");
    eventually(async || {
        delete_group(&mut coordinator).await.map_err(failed)?;
        let request = offset_fetch::OffsetFetchRequestGroup {
            group_id: id.into(),
            topics: None,
            ..Default::default()
        };
        let offsets = fetch_offsets(&mut coordinator, request).await.map_err(failed)?;
        let request = list_groups::Request::default();
        let listed = coordinator.call(5, &request, |it| it.error_code).await.map_err(failed)?;
        if !offsets.is_empty() || listed.groups.iter().any(|it| &*it.group_id == id) {
            return Err(format!("the deleted group {id} remains, with the offsets {offsets:?}"));
        }
        Ok(())
    })
    .await;
    count("deleted groups");
}
