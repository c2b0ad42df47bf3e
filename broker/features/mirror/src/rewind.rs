//! Prepares the coordinators for a resync, after which the offsets beyond the cutover point belong to other records.
//!
//! It runs before the truncation. If the resync then fails, groups repeat records, but skip none.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::json_api::mirror::PeerRequest;
use broker_client::json_api::mirror::groups::TruncatedTopic;
use broker_coordinator::group::comparison::CopyMode;
use broker_coordinator::group::event::OffsetFetch;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::transaction::view::TransactionFilter;
use controller::ApiError;
use controller::command::TruncateTopic;
use futures_util::future::join_all;
use node_common::internal_topics::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, Request,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::context::Context;
use crate::offsets::{OFFSETS_PER_COMMIT, share};

type Topics = BTreeMap<String, TruncatedTopic>;

/// Checks the truncations in `changes` with all coordinators, and then rewinds the committed offsets unless
/// `check_only` is set.
pub(crate) async fn prepare(
    context: &Context,
    changes: &[TruncateTopic],
    check_only: bool,
) -> Result<(), ApiError> {
    let image = context.node.image();
    let mut topics = Topics::new();
    for change in changes {
        if let Some(topic) = image.topics.by_id(&change.topic_id) {
            let offsets = change.partitions.iter().map(|it| it.point.end_offset.0).collect();
            let entry = TruncatedTopic { state_epoch: change.state_epoch, offsets };
            topics.insert(topic.name.to_string(), entry);
        }
    }
    ask_coordinators(context, topics, check_only).await
}

/// Sends [`PeerRequest::PrepareTruncation`] to all coordinators. A return uses only its checks.
pub(crate) async fn ask_coordinators(
    context: &Context,
    topics: Topics,
    check_only: bool,
) -> Result<(), ApiError> {
    let image = context.node.image();
    let mut coordinators = BTreeSet::new();
    for name in [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC] {
        let Some(topic) = image.topics.by_name(name) else { continue };
        for (_, partition) in topic.numbered_partitions() {
            let offline = || unavailable(ErrorCode::CoordinatorNotAvailable);
            coordinators.insert(partition.leader.ok_or_else(offline)?);
        }
    }
    for validate_only in [true, false] {
        for broker in &coordinators {
            let request = PeerRequest::PrepareTruncation { topics: topics.clone(), validate_only };
            context.call::<()>(*broker, request).await?;
        }
        if check_only {
            break;
        }
    }
    // No broker may have listed the groups or the transactions of a coordinator that has moved. The coordinators may have
    // seen that before this broker.
    let latest = context.latest_image().await?;
    let has_changed = |name: &str| latest.topics.by_name(name) != image.topics.by_name(name);
    if has_changed(OFFSETS_TOPIC) || has_changed(TRANSACTION_STATE_TOPIC) {
        return Err(unavailable(ErrorCode::NotCoordinator));
    }
    Ok(())
}

/// Handles [`PeerRequest::PrepareTruncation`].
pub(crate) async fn handle(
    context: &Context,
    topics: &Topics,
    validate_only: bool,
) -> Result<(), ApiError> {
    // A coordinator that has seen the fence adds the topics to no further transaction.
    context.latest_image().await?;
    let led = context.node.led_partitions(TRANSACTION_STATE_TOPIC);
    check_transactions(context, &led, topics).await?;
    // Otherwise the next coordinator could resend markers, which a read-only topic rejects.
    for partition in led {
        context.transactions.write_completed(partition).await.map_err(unavailable)?;
    }
    let led = context.node.led_partitions(OFFSETS_TOPIC);
    let listed = context.groups.list_groups(&led).await;
    check(listed.error_code)?;
    let mut commits = Vec::new();
    let mut shares = Vec::new();
    for group in listed.groups {
        let id = &group.group_id;
        let before = commits.len() + shares.len();
        if &*group.protocol_type == "share" {
            shares.extend(plan_share_group(context, id, topics).await?);
        } else {
            commits.extend(plan(context, id, topics).await?);
        }
        let uses_topics = commits.len() + shares.len() > before;
        if uses_topics && &*group.group_state != "Empty" {
            return Err(ApiError::invalid(format!(
                "group {id} has members in this cluster, which could skip or repeat records; stop them and retry"
            )));
        }
    }
    if validate_only {
        return Ok(());
    }
    for (group, topic_id, offsets) in &shares {
        let result = share::copy(context, CopyMode::Force, group, *topic_id, offsets).await;
        result.map_err(unavailable)?;
    }
    let mut writes = Vec::new();
    for commit in commits {
        writes.push(context.groups.copy_offsets(CopyMode::Force, commit));
    }
    join_all(writes).await.into_iter().try_for_each(|it| it.map(|_| ()).map_err(unavailable))
}

/// Returns a group's offsets, capped at the truncation offsets. The lower ones are included, because the sync replaces
/// only offsets that are marked as copies.
async fn plan(
    context: &Context,
    group: &StrBytes,
    topics: &Topics,
) -> Result<Vec<Request>, ApiError> {
    let fetch = OffsetFetch { group_id: group.clone(), member_epoch: -1, ..Default::default() };
    let (fetched, _) = context.groups.offset_fetch(vec![fetch]).await.pop().unwrap_or_default();
    check(fetched.error_code)?;
    let image = context.node.image();
    let mut commits = Vec::new();
    for topic in fetched.topics {
        let name = topic.name;
        let Some(target) = topics.get(&*name) else { continue };
        let topic_id = image.topics.by_name(&name).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
        if image.mirrors.topic(&topic_id).map(|it| it.state_epoch) != target.state_epoch {
            return Err(ApiError::invalid(format!("the state of topic {name} has changed; retry")));
        }
        for chunk in topic.partitions.chunks(OFFSETS_PER_COMMIT) {
            let partitions = chunk.iter().map(|old| {
                let end = end_of(target, old.partition_index);
                let epoch =
                    if old.committed_offset < end { old.committed_leader_epoch } else { -1 };
                OffsetCommitRequestPartition {
                    partition_index: old.partition_index,
                    committed_offset: old.committed_offset.min(end),
                    committed_leader_epoch: epoch,
                    committed_metadata: old.metadata.clone(),
                }
            });
            let partitions = partitions.collect();
            let topics =
                vec![OffsetCommitRequestTopic { name: name.clone(), topic_id, partitions }];
            commits.push(Request { group_id: group.clone(), topics, ..Request::default() });
        }
    }
    Ok(commits)
}

/// Returns a share group's start offsets for each of the topics, or an error if it may have completed a discarded record.
async fn plan_share_group(
    context: &Context,
    group: &StrBytes,
    topics: &Topics,
) -> Result<Vec<(StrBytes, Uuid, BTreeMap<i32, i64>)>, ApiError> {
    let states = context.groups.share_states(group, false).await;
    let (_, states) = states.map_err(|_| unavailable(ErrorCode::CoordinatorNotAvailable))?;
    let mut planned = Vec::new();
    for (topic_id, topic) in states.initialized {
        let Some(target) = topics.get(&*topic.name) else { continue };
        let mut offsets = BTreeMap::new();
        for index in topic.partitions {
            let state = context.shares.summarize(ShareKey::new(group, topic_id, index)).await?;
            let offset = state.start_offset.min(end_of(target, index));
            if offset < state.start_offset || state.complete_count > 0 {
                return Err(ApiError::invalid(format!(
                    "share group {group} has completed records after offset {offset}, which cannot be carried over; \
                     rewind it with `barnabas group seek GROUP --topic {}:{index} --to {offset}`, or delete it",
                    topic.name
                )));
            }
            offsets.insert(index, offset);
        }
        planned.push((group.clone(), topic_id, offsets));
    }
    Ok(planned)
}

/// A read-only topic accepts no marker, so a transaction that includes it could not complete before the next cutover.
async fn check_transactions(
    context: &Context,
    led: &[i32],
    topics: &Topics,
) -> Result<(), ApiError> {
    let filter = TransactionFilter { states: None, producer_ids: Vec::new(), longer_than_ms: -1 };
    let mut listed = context.transactions.list(led, filter).await.map_err(unavailable)?;
    listed.retain(|it| !it.transaction_state.starts_with("Complete"));
    let ids = listed.into_iter().map(|it| it.transactional_id).collect();
    for state in context.transactions.describe(ids).await {
        check(state.error_code)?;
        if let Some(topic) = state.topics.iter().find(|it| topics.contains_key(&*it.topic)) {
            return Err(ApiError::invalid(format!(
                "transactional ID {} has an open transaction in topic {}; stop its producer, and run `barnabas txn abort`",
                state.transactional_id, topic.topic
            )));
        }
    }
    Ok(())
}

/// Returns the truncation offset of a partition. One that was added since has nothing in common with the source.
fn end_of(topic: &TruncatedTopic, index: i32) -> i64 {
    usize::try_from(index).ok().and_then(|index| topic.offsets.get(index)).copied().unwrap_or(0)
}

fn check(code: i16) -> Result<(), ApiError> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(unavailable(code)),
    }
}

fn unavailable(code: ErrorCode) -> ApiError {
    let message = format!(
        "a coordinator of this cluster is not ready ({code}); retry, or run `barnabas doctor`"
    );
    ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
}
