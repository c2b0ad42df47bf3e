//! Reads the committed offsets of the source's groups, and the start offsets of its share groups.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use futures_util::future::join_all;
use protocol_codec::messages::describe_share_group_offsets::{
    self, DescribeShareGroupOffsetsRequestGroup,
};
use protocol_codec::messages::list_groups::ListedGroup;
use protocol_codec::messages::offset_fetch;
use protocol_codec::{ErrorCode, StrBytes};
use tokio::time::{Instant, sleep, timeout};

use super::SOURCE_TIMEOUT;
use super::list::{self, Gap, Listing};
use super::share_state::skip_completed;

/// The last OffsetFetch version for a single group. Kafka 2.8 has no later one, so the requests are pipelined instead.
const FETCH_VERSION: i16 = 7;

const CONCURRENT_FETCHES_MAX: usize = 256;

/// Limits the partitions that concurrent requests name, because each of them takes memory in a response.
const NAMED_PARTITIONS_MAX: usize = 100_000;

/// How long a group with a pending commit is read again. Of many running applications, one nearly always has such a commit.
const PENDING_TIMEOUT: Duration = Duration::from_millis(500);

const PENDING_INTERVAL: Duration = Duration::from_millis(50);

/// The offsets of a group by topic.
type Topics = BTreeMap<String, Vec<SourceOffset>>;

/// The groups that had offsets when they were last read, and whether each is a share group.
pub(super) type Known = BTreeMap<String, bool>;

/// A group of the source.
#[derive(Debug, Default)]
pub(super) struct SourceGroup {
    /// The broker that has listed the group. Without one, its members are unknown.
    pub(super) coordinator: Option<i32>,
    pub(super) has_members: bool,
    pub(super) is_share_group: bool,
    pub(super) is_standalone: bool,
    /// Whether group configs apply, which is not the case for the classic protocol.
    pub(super) has_configs: bool,
    pub(super) topics: Topics,
    /// The reason why the offsets could not be read.
    pub(super) error: Option<String>,
}

impl SourceGroup {
    fn listed(coordinator: i32, group: &ListedGroup) -> Self {
        Self {
            coordinator: Some(coordinator),
            has_members: !["", "Empty", "Dead"].contains(&&*group.group_state),
            is_share_group: &*group.protocol_type == "share",
            is_standalone: group.protocol_type.is_empty(),
            has_configs: !["", "classic"].contains(&&*group.group_type.to_lowercase()),
            ..Self::default()
        }
    }
}

/// The position of a group in one partition.
#[derive(Debug, Default)]
pub(super) struct SourceOffset {
    pub(super) partition: i32,
    /// -1 if a share group has not read the partition yet.
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) metadata: StrBytes,
    /// The number of records that a share group has not completed, if the source reports it.
    pub(super) lag: Option<i64>,
    pub(super) error_code: i16,
}

/// Returns the selected groups that have or may have offsets. It stores a failure to list them in `error`, and the reason
/// why others may exist in `gap`.
///
/// No broker lists a group whose coordinator is moving or offline. The `known` groups are therefore read until their
/// coordinator confirms that they have no offsets. `stable` has partition counts by topic. If there are any, only these
/// topics are read, and a pending transactional commit yields an error code.
pub(super) async fn groups(
    source: &Cluster,
    is_selected: &(dyn Fn(&str) -> bool + Sync),
    stable: &BTreeMap<String, i32>,
    known: &mut Known,
    error: &mut Option<String>,
    gap: &mut Option<Gap>,
) -> BTreeMap<String, SourceGroup> {
    let (mut listing, mut listed) = (Listing::default(), BTreeMap::new());
    let result = list::groups(source, &mut listing).await;
    *gap = listing.gap;
    for (name, (coordinator, group)) in listing.groups {
        listed.insert(name, SourceGroup::listed(coordinator, &group));
    }
    known.retain(|name, _| is_selected(name));
    match result {
        Ok(()) => {
            for (name, &is_share_group) in known.iter() {
                let unlisted = SourceGroup { is_share_group, ..SourceGroup::default() };
                listed.entry(name.clone()).or_insert(unlisted);
            }
        }
        Err(cause) => *error = Some(format!("cannot list the source's groups: {cause}")),
    }
    listed.retain(|name, _| is_selected(name));
    let named: usize = stable.values().map(|count| count.unsigned_abs() as usize).sum();
    let concurrency = (NAMED_PARTITIONS_MAX / named.max(1)).clamp(1, CONCURRENT_FETCHES_MAX);
    let (mut pending, mut groups) = (listed.into_iter(), BTreeMap::new());
    loop {
        let chunk: Vec<_> = pending.by_ref().take(concurrency).collect();
        if chunk.is_empty() {
            return groups;
        }
        let mut fetches = Vec::new();
        for (name, group) in &chunk {
            fetches.push(fetch(source, name, group, stable));
        }
        let results = join_all(fetches).await;
        for ((name, group), result) in chunk.into_iter().zip(results) {
            match result {
                Ok(topics) if topics.is_empty() && stable.is_empty() => _ = known.remove(&name),
                // The group may have offsets for other topics.
                Ok(topics) if topics.is_empty() => {}
                Ok(topics) => {
                    known.insert(name.clone(), group.is_share_group);
                    groups.insert(name, SourceGroup { topics, ..group });
                }
                Err(cause) => {
                    let error =
                        format!("cannot read the offsets of group {name} on the source: {cause}");
                    groups.insert(name, SourceGroup { error: Some(error), ..group });
                }
            }
        }
    }
}

async fn fetch(
    source: &Cluster,
    name: &str,
    group: &SourceGroup,
    stable: &BTreeMap<String, i32>,
) -> Result<Topics, String> {
    let unlisted = SendTo::Coordinator(CoordinatorKeyType::Group, name);
    let to = group.coordinator.map_or(unlisted, SendTo::Broker);
    let attempt = || async {
        if group.is_share_group {
            return start_offsets(source, to, name).await;
        }
        let deadline = Instant::now() + PENDING_TIMEOUT;
        loop {
            let topics = committed_offsets(source, to, name, stable).await?;
            if !has_pending_commit(&topics) || Instant::now() >= deadline {
                return Ok(topics);
            }
            sleep(PENDING_INTERVAL).await;
        }
    };
    let result = match group.coordinator {
        Some(_) => timeout(SOURCE_TIMEOUT, attempt()).await,
        // A retry discards the cached coordinator.
        None => timeout(SOURCE_TIMEOUT, source.retry(attempt)).await,
    };
    match result {
        Ok(Err(error)) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            Err(format!(
                "{error}; grant the mirror's user Describe on the group, or exclude it from the mirror"
            ))
        }
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("its coordinator was not available within {SOURCE_TIMEOUT:?}")),
    }
}

fn has_pending_commit(topics: &Topics) -> bool {
    topics.values().flatten().any(|it| it.error_code == ErrorCode::UnstableOffsetCommit.code())
}

/// Returns a group's offsets for the `stable` topics, or for all topics if that is empty.
async fn committed_offsets(
    source: &Cluster,
    to: SendTo<'_>,
    group: &str,
    stable: &BTreeMap<String, i32>,
) -> Result<Topics, ClusterError> {
    // A response omits a partition whose first commit is pending, unless the request names it.
    let mut named = Vec::new();
    for (name, count) in stable {
        let partition_indexes = (0..*count).collect();
        let name = name.as_str().into();
        named.push(offset_fetch::OffsetFetchRequestTopic { name, partition_indexes });
    }
    let require_stable = !stable.is_empty();
    let topics = require_stable.then_some(named);
    let group_id = group.into();
    let request = offset_fetch::Request { group_id, topics, require_stable, ..Default::default() };
    let response = source.send_up_to(FETCH_VERSION, to, &request).await?;
    check(response.error_code, None)?;
    let mut topics = Topics::new();
    for topic in &response.topics {
        let present =
            topic.partitions.iter().filter(|it| it.error_code != 0 || it.committed_offset >= 0);
        let offsets: Vec<_> = present
            .map(|entry| SourceOffset {
                partition: entry.partition_index,
                offset: entry.committed_offset,
                leader_epoch: entry.committed_leader_epoch,
                metadata: entry.metadata.clone().unwrap_or_default(),
                lag: None,
                error_code: entry.error_code,
            })
            .collect();
        if !offsets.is_empty() {
            topics.insert(topic.name.to_string(), offsets);
        }
    }
    Ok(topics)
}

/// Returns the start offsets of a share group for all its topics.
async fn start_offsets(
    source: &Cluster,
    to: SendTo<'_>,
    group: &str,
) -> Result<Topics, ClusterError> {
    let groups =
        vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }];
    let response = source.send(to, &describe_share_group_offsets::Request { groups }).await?;
    let mut topics = Topics::new();
    for group in response.groups {
        check(group.error_code, group.error_message.as_deref())?;
        for mut topic in group.topics {
            skip_completed(source, &group.group_id, &mut topic).await?;
            let offsets = topic.partitions.iter().map(|entry| SourceOffset {
                partition: entry.partition_index,
                offset: entry.start_offset.max(-1),
                leader_epoch: -1,
                metadata: StrBytes::new(),
                lag: (entry.lag >= 0 && entry.start_offset >= 0).then_some(entry.lag),
                error_code: entry.error_code,
            });
            topics.insert(topic.topic_name.to_string(), offsets.collect());
        }
    }
    Ok(topics)
}
