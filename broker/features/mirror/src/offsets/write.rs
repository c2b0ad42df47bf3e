//! Routes copied offsets to the group coordinators of this cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::PeerRequest;
use broker_client::json_api::mirror::groups::{
    CommitOutcome, GroupActivity, GroupCommit, PartitionCommit,
};
use broker_coordinator::group::comparison::{Comparison, CopyMode};
use broker_coordinator::runtime::partition_for;
use futures_util::future::join_all;
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, Request,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes, Uuid};
use tokio::time::{Instant, sleep};

use super::{is_synced, share};
use crate::context::Context;
use crate::submit::split;

/// The group and the topic of a commit, and its result.
type Outcome = ((String, String), Result<CommitOutcome, ErrorCode>);

/// The approximate size of a request to another broker.
const REQUEST_BYTES: usize = 256 * 1024;

/// The approximate size of a commit or an offset in JSON, without its strings.
const ENTRY_BYTES: usize = 80;

/// How long the first commits of a cluster wait for the offsets topic to be created and loaded.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);

const CREATION_INTERVAL: Duration = Duration::from_millis(100);

/// Sends each commit, and returns its outcome. It retries only if it has to create the offsets topic.
pub(crate) async fn send(context: &Context, commits: Vec<GroupCommit>) -> Vec<Outcome> {
    if commits.is_empty() || context.node.image().topics.by_name(OFFSETS_TOPIC).is_some() {
        return send_once(context, commits).await;
    }
    (context.create_topic)(OFFSETS_TOPIC);
    let deadline = Instant::now() + CREATION_TIMEOUT;
    loop {
        sleep(CREATION_INTERVAL).await;
        let outcomes = send_once(context, commits.clone()).await;
        if outcomes.iter().all(|(_, outcome)| outcome.is_ok()) || Instant::now() >= deadline {
            return outcomes;
        }
    }
}

async fn send_once(context: &Context, commits: Vec<GroupCommit>) -> Vec<Outcome> {
    let image = context.node.image();
    let topic = image.topics.by_name(OFFSETS_TOPIC);
    let mut by_coordinator: BTreeMap<Option<BrokerId>, Vec<GroupCommit>> = BTreeMap::new();
    for commit in commits {
        let coordinator = topic.and_then(|topic| {
            topic.partition(partition_for(&commit.group, topic.partition_count()))?.leader
        });
        by_coordinator.entry(coordinator).or_default().push(commit);
    }
    let sends = by_coordinator.into_iter().map(|(id, commits)| send_to(context, id, commits));
    join_all(sends).await.concat()
}

async fn send_to(
    context: &Context,
    coordinator: Option<BrokerId>,
    commits: Vec<GroupCommit>,
) -> Vec<Outcome> {
    let missing = ErrorCode::CoordinatorNotAvailable;
    let unanswered = |it: &GroupCommit| ((it.group.clone(), it.topic.clone()), Err(missing));
    let mut outcomes: Vec<Outcome> = commits.iter().map(unanswered).collect();
    let Some(id) = coordinator else { return outcomes };
    let mut results: Vec<Result<CommitOutcome, i16>> = Vec::new();
    for batch in split(commits, REQUEST_BYTES, json_bytes) {
        match context.call(id, PeerRequest::CommitOffsets(batch)).await {
            Ok(mut response) => results.append(&mut response),
            Err(error) => {
                tracing::debug!(broker = id.0, %error, "Failed to send mirrored offsets");
                // Each further request would wait for the same timeout.
                break;
            }
        }
    }
    for ((_, outcome), result) in outcomes.iter_mut().zip(results) {
        *outcome = result.map_err(|code| ErrorCode::from_code(code).unwrap_or(missing));
    }
    outcomes
}

fn json_bytes(commit: &GroupCommit) -> usize {
    let partitions = commit.partitions.iter().map(|it| ENTRY_BYTES + it.metadata.len());
    ENTRY_BYTES + commit.group.len() + commit.topic.len() + partitions.sum::<usize>()
}

/// Writes offsets with this broker's coordinator, and returns an outcome or an error code for each commit.
pub(crate) async fn commit(
    context: &Context,
    commits: &[GroupCommit],
) -> Vec<Result<CommitOutcome, i16>> {
    let results = join_all(commits.iter().map(|commit| commit_one(context, commit))).await;
    results.into_iter().map(|it| it.map_err(i16::from)).collect()
}

async fn commit_one(context: &Context, commit: &GroupCommit) -> Result<CommitOutcome, ErrorCode> {
    let image = context.node.image();
    let topic_id = image.topics.by_name(&commit.topic).map(|topic| topic.id).filter(|id| {
        let topic = image.mirrors.topic(id);
        topic.is_some_and(|topic| {
            (commit.validate_only || is_synced(topic)) && topic.since_ms == commit.since_ms
        })
    });
    // Either the request was delayed, or this broker's metadata lags.
    let topic_id = topic_id.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let mode = if commit.validate_only { CopyMode::Compare } else { CopyMode::Sync };
    let comparison = copy(context, mode, topic_id, commit).await?;
    let key = (topic_id, commit.group.clone());
    let is_copied = image.mirrors.topic(&topic_id).is_some_and(|it| it.state.is_copying());
    if comparison.is_in_use() && is_copied {
        let offsets = commit.partitions.iter().map(|it| (it.partition, it.clone()));
        context.withheld.lock().entry(key).or_default().extend(offsets);
    } else {
        context.withheld.lock().remove(&key);
    }
    let now_ms = context.node.clock.wall_ms();
    let age = |at_ms: i64| now_ms.saturating_sub(at_ms).max(0).unsigned_abs();
    Ok(CommitOutcome {
        is_in_use: comparison.is_in_use(),
        has_source_progress: comparison.has_source_progress,
        activity: GroupActivity {
            has_members: comparison.has_members,
            commit_age_ms: comparison.committed_ms.map(age),
        },
    })
}

/// Compares the offsets with those of a group that this broker coordinates, and writes them if `mode` permits it.
pub(crate) async fn copy(
    context: &Context,
    mode: CopyMode,
    topic_id: Uuid,
    commit: &GroupCommit,
) -> Result<Comparison, ErrorCode> {
    let group_id = StrBytes::from(commit.group.as_str());
    if commit.is_share_group {
        let offsets: BTreeMap<_, _> =
            commit.partitions.iter().map(|it| (it.partition, it.offset)).collect();
        return share::copy(context, mode, &group_id, topic_id, &offsets).await;
    }
    let partitions = commit.partitions.iter().map(request_partition).collect();
    let name = commit.topic.as_str().into();
    let topics = vec![OffsetCommitRequestTopic { name, topic_id, partitions }];
    context.groups.copy_offsets(mode, Request { group_id, topics, ..Request::default() }).await
}

fn request_partition(commit: &PartitionCommit) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition {
        partition_index: commit.partition,
        committed_offset: commit.offset,
        committed_leader_epoch: commit.leader_epoch,
        committed_metadata: Some(commit.metadata.as_str().into()),
    }
}
