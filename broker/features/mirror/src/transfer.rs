//! The brokers' part of a repair or a return: they report the offsets after the cutover, and change the states.
//!
//! The CLI copies the records with the operator's credentials, so the mirror's user needs no permission to write them.

use std::collections::BTreeMap;

use broker_client::json_api::mirror::groups::{
    CommitOutcome, GroupCommit, PartitionCommit, TruncatedTopic,
};
use broker_client::json_api::mirror::transfer::{
    Direction, SourceOffsets, TopicStep, TransferPartition, TransferStep, TransferTopic,
};
use broker_client::json_api::mirror::{Selection, TopicState, Truncation};
use broker_config::BrokerConfig;
use controller::command::{MirrorChange, MirrorTopicChange};
use controller::features::mirror::image::{Cutover, Mirror, MirrorState};
use controller::{ApiError, MetadataImage};
use protocol_codec::{ErrorCode, Offset};

use crate::context::{Context, source_error};
use crate::local::{LocalTopic, cutover_points, has_cutover};
use crate::offsets::share_state::corrected_starts;
use crate::resync::Ranges;
use crate::selection::{Matcher, select};
use crate::{offsets, rewind};

/// Returns the selected topics that a transfer in `direction` concerns. A return fails if they have running groups or
/// open transactions.
pub(crate) async fn describe(
    context: &Context,
    mirror: &Mirror,
    selection: &Selection,
    direction: Direction,
) -> Result<Vec<TransferTopic>, ApiError> {
    let image = context.latest_image().await?;
    let is_affected: fn(&MirrorState) -> bool = match direction {
        Direction::Repair => |_| false,
        Direction::Return => |_| true,
    };
    let mut topics = Vec::new();
    let mut points = BTreeMap::new();
    let mut unchanged = BTreeMap::new();
    for local in select(&image, &mirror.name, selection, is_affected)? {
        let Some(state) = state_for(&image, local, direction)? else { continue };
        let offsets = vec![i64::MAX; local.topic.partitions().len()];
        let state_epoch = Some(local.mirrored.state_epoch);
        unchanged.insert(local.name().to_owned(), TruncatedTopic { state_epoch, offsets });
        if state != TopicState::Mirroring {
            points.insert(local.name().to_owned(), cutover_points(&image, local.topic.id));
        }
        topics.push((local, state));
    }
    if direction == Direction::Return {
        rewind::ask_coordinators(context, unchanged, true).await?;
    }
    let ranges = Ranges::read(context, points).await;
    let config = context.node.config();
    topics
        .into_iter()
        .map(|(local, state)| describe_topic(&image, &config, local, state, &ranges))
        .collect()
}

fn describe_topic(
    image: &MetadataImage,
    config: &BrokerConfig,
    local: LocalTopic<'_>,
    state: TopicState,
    ranges: &Ranges,
) -> Result<TransferTopic, ApiError> {
    let ranges =
        if state == TopicState::Mirroring { Ok(Vec::new()) } else { ranges.of(local.topic) };
    let ranges = ranges.map_err(|reason| ApiError::new(ErrorCode::LeaderNotAvailable, reason))?;
    let mirrored = local.mirrored;
    let (producer_id, producer_epoch) = mirrored.repair_producer();
    Ok(TransferTopic {
        topic: local.name().to_owned(),
        state,
        state_epoch: mirrored.state_epoch,
        source_topic_id: mirrored.source_topic_id.to_string(),
        is_source_fenced: mirrored.source_fence.is_some(),
        is_compacted: config.topic_log_config(&image.configs, local.name()).cleanup_policy.compact,
        repair_producer: (producer_id.0, producer_epoch),
        return_producer_id: mirrored.return_producer_id().0,
        partitions: ranges.iter().map(|it| describe_partition(image, local, it)).collect(),
    })
}

/// Returns the state of a topic, or `None` if the transfer has nothing to do for it.
fn state_for(
    image: &MetadataImage,
    local: LocalTopic<'_>,
    direction: Direction,
) -> Result<Option<TopicState>, ApiError> {
    let name = local.name();
    let state = match (&local.mirrored.state, direction) {
        (MirrorState::Writable, _) if !has_cutover(image, local.topic.id) => return Ok(None),
        (MirrorState::Writable, _) => TopicState::Writable,
        (MirrorState::Returning, _) => TopicState::Returning,
        (MirrorState::Repairing, Direction::Repair) => TopicState::Repairing,
        (MirrorState::Returned, _) | (_, Direction::Repair) => return Ok(None),
        // Its groups may have moved to this cluster.
        (MirrorState::Mirroring, Direction::Return) => return Ok(Some(TopicState::Mirroring)),
        (state, Direction::Return) => {
            return Err(ApiError::invalid(format!(
                "topic {name} has the state {}, but a return needs the state writable or mirroring; complete or \
                 cancel that operation, or omit the topic with --exclude",
                state.name()
            )));
        }
    };
    if image.is_schedule(name) {
        let fix = match direction {
            Direction::Repair => "omit it with --exclude, and schedule its late records again",
            Direction::Return => {
                "omit it and its target with --exclude, and run barnabas mirror resync on the source for them"
            }
        };
        return Err(ApiError::invalid(format!(
            "the records of the schedule topic {name} refer to its offsets, so they cannot be copied; {fix}"
        )));
    }
    let is_incomplete = |it: &Cutover| it.aborted.len() >= Cutover::ABORTED_MAX;
    let mut entries = image.mirrors.partitions_of(local.topic.id);
    if direction == Direction::Repair
        && entries.any(|(_, it)| it.cutover.as_ref().is_some_and(is_incomplete))
    {
        return Err(ApiError::invalid(format!(
            "the failover has aborted at least {} transactions in a partition of topic {name}, so a repair could copy \
             parts of the others; omit the topic with --exclude, and read its late records with barnabas consume",
            Cutover::ABORTED_MAX
        )));
    }
    Ok(Some(state))
}

fn describe_partition(
    image: &MetadataImage,
    local: LocalTopic<'_>,
    range: &Truncation,
) -> TransferPartition {
    let entry = image.mirrors.partition((local.topic.id, range.partition));
    let cutover = range.offset.min(range.end_offset);
    let aborted = entry.and_then(|it| it.cutover.as_ref()).into_iter().flat_map(|it| &it.aborted);
    TransferPartition {
        partition: range.partition,
        cutover,
        end: range.end_offset,
        repaired_to: entry.and_then(|it| it.repaired_to).map_or(cutover, |offset| offset.0),
        may_lack_tombstones: range.removal_offset > cutover,
        first_local_epoch: entry.and_then(|it| it.first_local_epoch).map(|epoch| epoch.0),
        aborted: aborted.map(|it| (it.producer_id.0, it.first_offset.0)).collect(),
    }
}

/// Compares the offsets of a group for one topic with those of the source, and writes nothing.
pub(crate) async fn compare(
    context: &Context,
    mirror: &Mirror,
    source: SourceOffsets,
) -> Result<CommitOutcome, ApiError> {
    let SourceOffsets { group, is_share_group, topic, mut offsets, .. } = source;
    let since_ms = find(&context.node.image(), mirror, &topic)?.mirrored.since_ms;
    // The last copy is a corrected start offset, so the reported one would look like progress on the source.
    if is_share_group && Matcher::of(&mirror.groups)?.matches(&group) {
        let source = context.sources.connect(&mirror.name, Some(&*mirror.source_cluster_id)).await;
        // The tool retries this code, because the source may only be restarting.
        let retriable = |error| ApiError { code: ErrorCode::NetworkException, ..error };
        let source = source.map_err(retriable)?;
        let corrected = corrected_starts(&source, &group, &topic).await;
        let corrected = corrected.map_err(source_error).map_err(retriable)?;
        for entry in &mut offsets {
            entry.1 = corrected.get(&*entry).copied().unwrap_or(entry.1);
        }
    }
    let entry = |&(partition, offset): &(i32, i64)| PartitionCommit {
        partition,
        offset,
        leader_epoch: -1,
        metadata: String::new(),
    };
    let partitions = offsets.iter().map(entry).collect();
    let message = format!("the coordinator of group {group} cannot compare its offsets");
    let commit =
        GroupCommit { group, topic, since_ms, is_share_group, validate_only: true, partitions };
    let outcome = offsets::send(context, vec![commit]).await.pop().map(|(_, outcome)| outcome);
    let outcome = outcome.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
    outcome.map_err(|code| ApiError::new(code, message))
}

fn find<'a>(
    image: &'a MetadataImage,
    mirror: &Mirror,
    name: &str,
) -> Result<LocalTopic<'a>, ApiError> {
    let missing = || ApiError::invalid(format!("mirror {} has no topic {name}", mirror.name));
    let topic = image.topics.by_name(name).ok_or_else(missing)?;
    let mirrored = image.mirrors.topic(&topic.id).filter(|it| it.mirror == mirror.name);
    Ok(LocalTopic { topic, mirrored: mirrored.ok_or_else(missing)? })
}

/// Submits the steps, and returns the first error.
pub(crate) async fn advance(
    context: &Context,
    mirror: &Mirror,
    steps: Vec<TopicStep>,
) -> Result<(), ApiError> {
    let image = context.latest_image().await?;
    let mut changes = Vec::new();
    for TopicStep { topic, state_epoch, step } in steps {
        let topic_id = find(&image, mirror, &topic)?.topic.id;
        let change = match step {
            TransferStep::Begin(Direction::Repair) => MirrorTopicChange::BeginRepair,
            TransferStep::Begin(Direction::Return) => MirrorTopicChange::BeginReturn,
            TransferStep::Cancel => MirrorTopicChange::CancelTransfer,
            TransferStep::FinishRepair(ends) => {
                MirrorTopicChange::FinishRepair(ends.into_iter().map(Offset).collect())
            }
            TransferStep::FinishReturn => MirrorTopicChange::FinishReturn,
        };
        changes.push(MirrorChange::Topic { topic_id, state_epoch, change });
    }
    context.submit_all(changes).await
}
