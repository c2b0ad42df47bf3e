//! Undoes rehearsals before a failover, so that each group continues from its offsets on the source.
//!
//! A group that has consumed mirror topics here has either moved or been rehearsed. Only its members or the operator can
//! tell. A group that has moved merely repeats records if it is rewound, so every other one is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::json_api::mirror::PeerRequest;
use broker_client::json_api::mirror::groups::{GroupCommit, PartitionCommit};
use broker_coordinator::group::comparison::CopyMode;
use broker_coordinator::share::key::ShareKey;
use controller::ApiError;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::names::abbreviate;
use protocol_codec::ErrorCode;
use tokio::time::{sleep, timeout};

use crate::context::{Context, PartitionCommits};
use crate::local::LocalTopic;
use crate::offsets::{self, OFFSETS_PER_COMMIT};
use crate::selection::Matcher;

/// Leaves time to replace a dead coordinator, and ends before the CLI's default timeout.
const TIMEOUT: Duration = Duration::from_secs(15);

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The groups that have consumed in this cluster, each with whether it has members.
type Used = BTreeMap<String, bool>;

/// The last copy of each partition's offset, or -1, by group and topic. The flag is set for a share group.
type LastCopies<'a> = BTreeMap<(String, bool), Vec<(LocalTopic<'a>, Vec<(i32, i64)>)>>;

/// Rewinds the groups of all coordinators, and returns the warnings for the operator.
pub(crate) async fn rewind(
    context: &Context,
    mirror: &str,
    topics: Vec<String>,
    moved: Vec<String>,
    validate_only: bool,
) -> Vec<String> {
    if topics.is_empty() {
        return Vec::new();
    }
    let request =
        PeerRequest::RewindGroups { mirror: mirror.to_owned(), topics, moved, validate_only };
    let mut used = Used::new();
    let attempts = async {
        while !ask_coordinators(context, &request, &mut used).await {
            sleep(RETRY_INTERVAL).await;
        }
    };
    let is_complete = timeout(TIMEOUT, attempts).await.is_ok();
    let about = |has_members: bool, text: &str| {
        let groups = used.iter().filter(|(_, it)| **it == has_members);
        let names: Vec<String> = groups.map(|(name, _)| name.clone()).collect();
        (!names.is_empty()).then(|| text.replace("{}", &abbreviate(&names)))
    };
    let rewound = "These groups have consumed in this cluster, and continue from their offsets on the source: {}. \
                   With --moved GROUP, a group keeps its offsets instead.";
    let running = "These groups have members in this cluster, and keep their offsets: {}. If one of them is a \
                   rehearsal, stop it and rewind it with `barnabas group seek` before its application starts.";
    let unchecked = "A group coordinator is unavailable or runs an earlier release. If one of its groups was rehearsed \
                     in this cluster, run `barnabas group seek GROUP --topic TOPIC --to start` before its application \
                     starts. To repeat fewer records, use the position at which the rehearsal began.";
    let warnings =
        [about(false, rewound), about(true, running), (!is_complete).then(|| unchecked.to_owned())];
    warnings.into_iter().flatten().collect()
}

/// Returns whether the coordinators of all groups have handled the request.
async fn ask_coordinators(context: &Context, request: &PeerRequest, used: &mut Used) -> bool {
    let image = context.node.image();
    let topic = image.topics.by_name(OFFSETS_TOPIC);
    let leaders: BTreeSet<_> =
        topic.iter().flat_map(|it| it.partitions()).map(|it| it.leader).collect();
    let mut is_complete = !leaders.contains(&None);
    for broker in leaders.into_iter().flatten() {
        match context.call::<Used>(broker, request.clone()).await {
            Ok(groups) => used.extend(groups),
            Err(_) => is_complete = false,
        }
    }
    // No broker may have listed the groups of a coordinator that has moved.
    is_complete && context.node.image().topics.by_name(OFFSETS_TOPIC) == topic
}

/// Handles [`PeerRequest::RewindGroups`].
pub(crate) async fn handle(
    context: &Context,
    mirror: &str,
    topics: &[String],
    moved: &[String],
    validate_only: bool,
) -> Result<Used, ApiError> {
    let image = context.node.image();
    let matcher = Matcher::of(&context.mirror(mirror)?.groups)?;
    let topics = topics.iter().filter_map(|name| LocalTopic::find(&image, mirror, name));
    // A delayed request must not rewind a group after the failover.
    let topics: Vec<_> = topics.filter(|it| it.mirrored.state.is_copying()).collect();
    let progress = context.progress(mirror).await;
    let mut used = Used::new();
    for ((group, is_share_group), copies) in last_copies(context, &topics).await? {
        let is_from_source = copies.iter().any(|(topic, copies)| {
            // The initial offset of a new partition counts as a copy of 0, also in a group that only this cluster has.
            copies.iter().any(|it| it.1 > 0)
                || copies.iter().all(|it| it.1 == 0)
                || !withheld(context, *topic, &group).is_empty()
        });
        if !is_from_source || !matcher.matches(&group) || moved.contains(&group) {
            continue;
        }
        for (topic, copies) in copies {
            let copy = |(partition, offset)| {
                (
                    partition,
                    PartitionCommit {
                        partition,
                        offset,
                        leader_epoch: -1,
                        metadata: String::new(),
                    },
                )
            };
            let mut source: PartitionCommits = copies.into_iter().map(copy).collect();
            source.extend(withheld(context, topic, &group));
            // Below the log start offset, a consumer would apply `auto.offset.reset`, and skip to the end.
            for log in progress.get(topic.name()).into_iter().flatten() {
                if let Some(commit) = source.get_mut(&log.partition)
                    && (0..log.log_start_offset).contains(&commit.offset)
                {
                    commit.offset = log.log_start_offset;
                    commit.leader_epoch = -1;
                }
            }
            let commit = GroupCommit {
                group: group.clone(),
                topic: topic.name().to_owned(),
                since_ms: topic.mirrored.since_ms,
                is_share_group,
                validate_only,
                partitions: source.into_values().collect(),
            };
            if let Some(has_members) = rewind_topic(context, topic, commit).await? {
                used.insert(group.clone(), has_members);
            }
        }
    }
    Ok(used)
}

fn withheld(context: &Context, topic: LocalTopic<'_>, group: &str) -> PartitionCommits {
    context.withheld.lock().get(&(topic.topic.id, group.to_owned())).cloned().unwrap_or_default()
}

/// Returns whether the group has members, or `None` if it has made no progress in this cluster.
async fn rewind_topic(
    context: &Context,
    topic: LocalTopic<'_>,
    mut commit: GroupCommit,
) -> Result<Option<bool>, ErrorCode> {
    let comparison = offsets::copy(context, CopyMode::Compare, topic.topic.id, &commit).await?;
    if comparison.has_local_progress && !comparison.has_members && !commit.validate_only {
        for chunk in std::mem::take(&mut commit.partitions).chunks(OFFSETS_PER_COMMIT) {
            commit.partitions = chunk.to_vec();
            offsets::copy(context, CopyMode::Force, topic.topic.id, &commit).await?;
        }
    }
    Ok(comparison.has_local_progress.then_some(comparison.has_members))
}

/// Reads the groups that this broker coordinates. It omits the topics for which a group has no offset.
async fn last_copies<'a>(
    context: &Context,
    topics: &[LocalTopic<'a>],
) -> Result<LastCopies<'a>, ApiError> {
    let listed = context.groups.list_groups(&context.node.led_partitions(OFFSETS_TOPIC)).await;
    if listed.error_code != 0 {
        return Err(ErrorCode::CoordinatorLoadInProgress.into());
    }
    let mut found = LastCopies::new();
    let mut add = |group: &str, is_share, topic, copies: Vec<_>| {
        if !copies.is_empty() {
            found.entry((group.to_owned(), is_share)).or_default().push((topic, copies));
        }
    };
    context.groups.visit(|group| {
        for topic in topics {
            add(group.id(), false, *topic, group.last_copies(topic.name()).collect());
        }
    });
    for group in listed.groups.iter().filter(|it| &*it.protocol_type == "share") {
        let id = &group.group_id;
        let (_, mut states) =
            context.groups.share_states(id, false).await.map_err(ErrorCode::from)?;
        for topic in topics {
            let mut copies = Vec::new();
            for index in states.initialized.remove(&topic.topic.id).unwrap_or_default().partitions {
                let key = ShareKey::new(id, topic.topic.id, index);
                copies.push((index, context.shares.summarize(key).await?.last_copy));
            }
            add(id, true, *topic, copies);
        }
    }
    Ok(found)
}
