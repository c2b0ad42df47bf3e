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
/// promoted, for which a pending transactional commit yields an error code.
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
    let (mut pending, mut groups) = (listed.into_iter(), BTreeMap::new());
    loop {
        let chunk: Vec<_> = pending.by_ref().take(CONCURRENT_FETCHES_MAX).collect();
        if chunk.is_empty() {
            return groups;
        }
        let mut fetches = Vec::new();
        for (name, group) in &chunk {
            fetches.push(fetch_all(source, name, group.coordinator, stable));
        }
        let results = join_all(fetches).await;
        for ((name, group), result) in chunk.into_iter().zip(results) {
            match result {
                Ok(topics) if topics.is_empty() => _ = known.remove(&name),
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

async fn fetch_all(
    source: &Cluster,
    group: &str,
    coordinator: Option<i32>,
    stable: &BTreeMap<String, i32>,
) -> Result<Vec<offset_fetch::OffsetFetchResponseTopic>, String> {
    let mut topics = fetch(source, group, coordinator, None, !stable.is_empty()).await?;
    // The response omits a partition whose first commit is pending.
    let omitted = omitted(&topics, stable);
    if !omitted.is_empty() {
        for mut topic in fetch(source, group, coordinator, Some(omitted), true).await? {
            topic.partitions.retain(|it| it.error_code != 0 || it.committed_offset >= 0);
            topics.extend((!topic.partitions.is_empty()).then_some(topic));
        }
    }
    Ok(topics)
}

/// Returns the partitions without an offset in the topics that a group uses, or in all topics if it has no offsets.
fn omitted(
    found: &[offset_fetch::OffsetFetchResponseTopic],
    counts: &BTreeMap<String, i32>,
) -> Vec<offset_fetch::OffsetFetchRequestTopic> {
    let topics = counts.iter().filter_map(|(name, count)| {
        let present: BTreeSet<i32> = match found.iter().find(|topic| *topic.name == **name) {
            Some(topic) => topic.partitions.iter().map(|it| it.partition_index).collect(),
            None if found.is_empty() => BTreeSet::new(),
            None => return None,
        };
        let partition_indexes = (0..*count).filter(|index| !present.contains(index)).collect();
        Some(offset_fetch::OffsetFetchRequestTopic {
            name: name.as_str().into(),
            partition_indexes,
        })
    });
    topics.filter(|topic| !topic.partition_indexes.is_empty()).collect()
}

async fn fetch(
    source: &Cluster,
    group: &str,
    coordinator: Option<i32>,
    topics: Option<Vec<offset_fetch::OffsetFetchRequestTopic>>,
    require_stable: bool,
) -> Result<Vec<offset_fetch::OffsetFetchResponseTopic>, String> {
    let group_id = group.into();
    let request = offset_fetch::Request { group_id, topics, require_stable, ..Default::default() };
    let unlisted = SendTo::Coordinator(CoordinatorKeyType::Group, group);
    let to = coordinator.map_or(unlisted, SendTo::Broker);
    let attempt = || async {
        let response = source.send_up_to(FETCH_VERSION, to, &request).await?;
        check(response.error_code, None).map(|()| response.topics)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_partitions_whose_first_commit_may_be_pending() {
        let counts = BTreeMap::from([("a".to_owned(), 2), ("b".to_owned(), 1)]);
        let indexes = |found: &[offset_fetch::OffsetFetchResponseTopic]| -> Vec<Vec<i32>> {
            omitted(found, &counts).into_iter().map(|topic| topic.partition_indexes).collect()
        };
        assert_eq!(indexes(&[]), [vec![0, 1], vec![0]]);
        let (name, partitions) = ("a".into(), vec![Default::default()]);
        assert_eq!(indexes(&[offset_fetch::OffsetFetchResponseTopic { name, partitions }]), [[1]]);
    }
}
