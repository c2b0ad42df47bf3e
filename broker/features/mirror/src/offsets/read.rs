//! Reads the committed offsets of the source's groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use futures_util::future::join_all;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{list_groups, offset_fetch};
use tokio::time::timeout;

use crate::selection::Matcher;

/// The last OffsetFetch version for a single group. Kafka 2.8 has no later one, so the requests are pipelined instead.
const FETCH_VERSION: i16 = 7;

const CONCURRENT_FETCHES_MAX: usize = 256;

/// Limits the partitions that concurrent requests name, because each of them takes memory in a response.
const NAMED_PARTITIONS_MAX: usize = 100_000;

/// Limits how long one unresponsive broker delays the groups of the others.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A group of the source.
#[derive(Debug, Default)]
pub(super) struct SourceGroup {
    /// The broker that has listed the group.
    coordinator: Option<i32>,
    pub(super) has_members: bool,
    pub(super) topics: Vec<offset_fetch::OffsetFetchResponseTopic>,
}

/// Returns the selected groups whose offsets can be read, and stores the first failure in `error`.
///
/// No broker lists a group whose coordinator is moving or offline. The `known` groups are therefore read until their
/// coordinator confirms that they have no offsets. `stable` has the partition counts of the topics that are being
/// promoted. If there are any, only they are read, and a pending transactional commit yields an error code.
pub(super) async fn groups(
    source: &Cluster,
    matcher: &Matcher,
    stable: &BTreeMap<String, i32>,
    known: &mut BTreeSet<String>,
    error: &mut Option<String>,
) -> BTreeMap<String, SourceGroup> {
    let mut listed = BTreeMap::new();
    known.retain(|name| matcher.matches(name));
    match list(source, &mut listed).await {
        Ok(()) => {
            for name in known.iter() {
                listed.entry(name.clone()).or_default();
            }
        }
        Err(cause) => *error = Some(format!("cannot list the source's groups: {cause}")),
    }
    listed.retain(|name, _| matcher.matches(name));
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
            fetches.push(fetch(source, name, group.coordinator, stable));
        }
        let results = join_all(fetches).await;
        for ((name, group), result) in chunk.into_iter().zip(results) {
            match result {
                Ok(topics) if topics.is_empty() && stable.is_empty() => _ = known.remove(&name),
                // The group may have offsets for other topics.
                Ok(topics) if topics.is_empty() => {}
                Ok(topics) => {
                    known.insert(name.clone());
                    groups.insert(name, SourceGroup { topics, ..group });
                }
                Err(cause) => {
                    error.get_or_insert_with(|| {
                        format!("cannot read the offsets of group {name} on the source: {cause}")
                    });
                }
            }
        }
    }
}

/// Adds the groups of all brokers that respond, except share groups, and returns the last error.
async fn list(
    source: &Cluster,
    groups: &mut BTreeMap<String, SourceGroup>,
) -> Result<(), ClusterError> {
    source.metadata(Some(&[])).await?;
    let requests: Vec<_> =
        source.brokers().into_iter().map(|id| (id, list_groups::Request::default())).collect();
    let mut result = Ok(());
    for (id, response) in source.send_to_each_within(requests, TIMEOUT).await {
        match response.and_then(|it| check(it.error_code, None).map(|()| it.groups)) {
            Ok(listed) => {
                for group in listed.iter().filter(|group| &*group.protocol_type != "share") {
                    let has_members = !["", "Empty", "Dead"].contains(&&*group.group_state);
                    let entry =
                        SourceGroup { coordinator: Some(id), has_members, topics: Vec::new() };
                    groups.insert(group.group_id.to_string(), entry);
                }
            }
            Err(error) => result = Err(error.with_context(&format!("broker {id}"))),
        }
    }
    result
}

/// Returns a group's offsets for the `stable` topics, or for all topics if that is empty.
async fn fetch(
    source: &Cluster,
    group: &str,
    coordinator: Option<i32>,
    stable: &BTreeMap<String, i32>,
) -> Result<Vec<offset_fetch::OffsetFetchResponseTopic>, String> {
    // A response omits a partition whose first commit is pending, unless the request names it.
    let named = stable.iter().map(|(name, count)| offset_fetch::OffsetFetchRequestTopic {
        name: name.as_str().into(),
        partition_indexes: (0..*count).collect(),
    });
    let require_stable = !stable.is_empty();
    let topics = require_stable.then(|| named.collect());
    let group_id = group.into();
    let request = offset_fetch::Request { group_id, topics, require_stable, ..Default::default() };
    let unlisted = SendTo::Coordinator(CoordinatorKeyType::Group, group);
    let to = coordinator.map_or(unlisted, SendTo::Broker);
    let attempt = || async {
        let response = source.send_up_to(FETCH_VERSION, to, &request).await?;
        check(response.error_code, None).map(|()| without_absent_offsets(response.topics))
    };
    let result = match coordinator {
        Some(_) => timeout(TIMEOUT, attempt()).await,
        // A retry discards the cached coordinator.
        None => timeout(TIMEOUT, source.retry(attempt)).await,
    };
    match result {
        Ok(Err(error)) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            Err(format!(
                "{error}; grant the mirror's user Describe on the group, or exclude it from the mirror"
            ))
        }
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("its coordinator was not available within {TIMEOUT:?}")),
    }
}

fn without_absent_offsets(
    mut topics: Vec<offset_fetch::OffsetFetchResponseTopic>,
) -> Vec<offset_fetch::OffsetFetchResponseTopic> {
    for topic in &mut topics {
        topic.partitions.retain(|it| it.error_code != 0 || it.committed_offset >= 0);
        topic.partitions.shrink_to_fit();
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    topics.shrink_to_fit();
    topics
}
