//! Restores committed offsets. The restoring broker sends each group's offsets to its coordinator, which treats them
//! like a commit from an admin client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::json_api::tier::{GroupOffsets, TierRequest, TopicOffsets};
use broker_client::json_api::{decode_response, encode_request};
use broker_coordinator::runtime::partition_for;
use broker_tier::Tier;
use broker_tier::backup::{OffsetsKey, Series};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use node_common::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, Request,
};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::error::{RestoreError, abbreviated};
use crate::node::{CONCURRENT_REQUESTS_MAX, Node, time_ms};
use crate::{format, shares};

/// The offsets per commit. With the default maximum of 4 KiB of metadata each, they fit in one batch of 1 MiB.
const OFFSETS_PER_COMMIT: usize = 200;

/// The commits per request to another broker.
const COMMITS_PER_REQUEST: usize = 50;

/// The restore fails if no commit succeeds for this long. It exceeds the default session timeout of consumers.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// The errors of a group with members, which only a cluster that was in use before the restore can have. Their sessions
/// expire, because the brokers reject heartbeats during a restore.
const HAS_MEMBERS: [ErrorCode; 4] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::NonEmptyGroup,
];

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The OffsetCommit version that selects the coordinator's error codes.
const COMMIT_VERSION: i16 = 9;

/// Commits the offsets and uploads them as the first backup of `generation`. Returns a warning if the coordinators
/// reject some groups.
pub(crate) async fn restore(
    node: &Node<'_>,
    groups: &[GroupOffsets],
    generation: u64,
) -> Result<Option<String>, RestoreError> {
    let mut pending: Vec<GroupOffsets> = groups.iter().flat_map(split).collect();
    let mut rejected = BTreeSet::new();
    let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
    while !pending.is_empty() {
        let count = pending.len();
        let mut last_failure = None;
        for (commit, result) in attempt(node, std::mem::take(&mut pending)).await {
            let reason = match result {
                Ok(ErrorCode::None) => continue,
                Ok(code) if !code.is_retriable() && !HAS_MEMBERS.contains(&code) => {
                    rejected.insert(format!("{} ({code})", commit.group));
                    continue;
                }
                Ok(code) => format!("the coordinator returned {code}"),
                Err(reason) => reason,
            };
            last_failure = Some(RestoreError::Offsets { group: commit.group.clone(), reason });
            pending.push(commit);
        }
        match last_failure {
            _ if pending.len() < count => deadline = Instant::now() + PROGRESS_TIMEOUT,
            Some(error) if Instant::now() >= deadline => return Err(error),
            _ => sleep(RETRY_BACKOFF).await,
        }
    }
    if !node.tier.bucket().is_read_only() {
        back_up(node.tier, groups, generation).await?;
    }
    Ok((!rejected.is_empty()).then(|| {
        format!(
            "The offsets of these groups were not restored: {}. Stop their consumers and run barnabas group seek.",
            abbreviated(rejected.into_iter().collect()).join(", ")
        )
    }))
}

fn split(group: &GroupOffsets) -> Vec<GroupOffsets> {
    let mut commits = Vec::new();
    for TopicOffsets { topic, topic_id, partitions, .. } in &group.topics {
        for chunk in partitions.chunks(OFFSETS_PER_COMMIT) {
            let topic = topic.clone();
            let topic_id = *topic_id;
            let partitions = chunk.to_vec();
            let topics =
                vec![TopicOffsets { topic, topic_id, partitions, first_new_partition: None }];
            commits.push(GroupOffsets {
                group: group.group.clone(),
                is_share: group.is_share,
                topics,
            });
        }
    }
    commits
}

/// Sends each commit once. The result is the coordinator's error code, or the reason that there is no response.
async fn attempt(
    node: &Node<'_>,
    commits: Vec<GroupOffsets>,
) -> Vec<(GroupOffsets, Result<ErrorCode, String>)> {
    let image = node.tier.image();
    let topic = image.topics.by_name(OFFSETS_TOPIC);
    if topic.is_none() {
        (node.create_topic)(OFFSETS_TOPIC);
    }
    let mut by_coordinator: BTreeMap<Option<BrokerId>, Vec<GroupOffsets>> = BTreeMap::new();
    for commit in commits {
        let coordinator = topic.and_then(|topic| {
            topic.partition(partition_for(&commit.group, topic.partition_count()))?.leader
        });
        by_coordinator.entry(coordinator).or_default().push(commit);
    }
    let mut results = Vec::new();
    for (coordinator, commits) in by_coordinator {
        // After one failure, each further request to an unreachable broker would wait for the same timeout.
        let mut failure = None;
        for chunk in commits.chunks(COMMITS_PER_REQUEST) {
            let response = match failure.take() {
                Some(reason) => Err(reason),
                None => send(node, coordinator, chunk).await,
            };
            for (index, commit) in chunk.iter().enumerate() {
                let result = match &response {
                    Ok(codes) => (codes.get(index).and_then(|code| ErrorCode::from_code(*code)))
                        .ok_or_else(|| "the coordinator's response is invalid".to_owned()),
                    Err(reason) => Err(reason.clone()),
                };
                results.push((commit.clone(), result));
            }
            failure = response.err();
        }
    }
    results
}

async fn send(
    node: &Node<'_>,
    coordinator: Option<BrokerId>,
    commits: &[GroupOffsets],
) -> Result<Vec<i16>, String> {
    let id =
        coordinator.ok_or_else(|| format!("its partition of {OFFSETS_TOPIC} has no leader"))?;
    if id == node.tier.node_id() {
        return Ok(commit_offsets(node, commits).await);
    }
    let client = (node.client_for)(id).ok_or_else(|| format!("broker {id} is not registered"))?;
    let request = encode_request(&TierRequest::RestoreOffsets(commits.to_vec()));
    let request = request.map_err(|error| error.to_string())?;
    let response = client.call(0, &request).await.map_err(|error| error.to_string())?;
    decode_response(&response).map_err(|error| error.to_string())
}

/// Commits offsets on this broker's coordinator and returns one error code per element. It accepts them only during a
/// restore, because it does not check the ACLs of groups.
pub(crate) async fn commit_offsets(node: &Node<'_>, commits: &[GroupOffsets]) -> Vec<i16> {
    let image = node.tier.image();
    let mut results = Vec::new();
    for commit in commits {
        // The errors are retriable, because this broker's metadata can lag behind that of the sender.
        let is_ready = image.tier.restoring.is_some()
            && commit.topics.iter().all(|topic| image.topics.by_id(&topic.topic_id).is_some());
        results.push(commit_one(node, commit, is_ready));
    }
    join_all(results).await
}

async fn commit_one(node: &Node<'_>, commit: &GroupOffsets, is_ready: bool) -> i16 {
    if !is_ready {
        return ErrorCode::CoordinatorNotAvailable.into();
    }
    if commit.is_share {
        return shares::commit(node, commit).await.err().unwrap_or(ErrorCode::None).into();
    }
    let response = node.groups.offset_commit(COMMIT_VERSION, to_request(commit)).await;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
}

/// The commits have no leader epoch, because that of a lost record does not exist in the restored log.
fn to_request(commit: &GroupOffsets) -> Request {
    let partition = |(index, offset, metadata): &(i32, i64, String)| OffsetCommitRequestPartition {
        partition_index: *index,
        committed_offset: *offset,
        committed_leader_epoch: -1,
        committed_metadata: Some(metadata.as_str().into()),
    };
    let topic = |topic: &TopicOffsets| OffsetCommitRequestTopic {
        name: topic.topic.as_str().into(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    Request {
        group_id: commit.group.as_str().into(),
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: commit.topics.iter().map(topic).collect(),
        ..Request::default()
    }
}

/// Without this backup, the offsets would be missing if the new cluster were lost after its first metadata backup, but
/// before each coordinator has uploaded its own.
async fn back_up(
    tier: &Tier,
    groups: &[GroupOffsets],
    generation: u64,
) -> Result<(), RestoreError> {
    let image = tier.image();
    let mut shards: BTreeMap<Series, Vec<&GroupOffsets>> = BTreeMap::new();
    for group in groups {
        let count = |topic: &str| image.topics.by_name(topic).map(|it| it.partition_count());
        let series = if group.is_share {
            // Another broker may have just created the topic.
            let count =
                count(SHARE_STATE_TOPIC).unwrap_or(tier.config().share.state_topic_num_partitions);
            shares::coordinator_id(group).map(|id| Series::Shares(partition_for(&id, count)))
        } else {
            count(OFFSETS_TOPIC).map(|count| Series::Groups(partition_for(&group.group, count)))
        };
        if let Some(series) = series {
            shards.entry(series).or_default().push(group);
        }
    }
    let mut uploads = Vec::new();
    for (series, groups) in shards {
        let time_ms = time_ms(tier);
        let key = OffsetsKey { generation, series, epoch: 0, sequence: 0, time_ms }.to_string();
        let bytes = format::encode(&groups)?;
        uploads.push(async move { tier.bucket().put(&key, bytes).await });
    }
    Ok(stream::iter(uploads).buffer_unordered(CONCURRENT_REQUESTS_MAX).try_collect::<()>().await?)
}
