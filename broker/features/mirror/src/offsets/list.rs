//! Lists the groups of the source.
//!
//! Each broker lists the groups that it coordinates at that moment. A group whose coordinator is moving or offline can be
//! missing from all responses, and none of them has an error.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, check};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::ErrorCode;
use protocol_codec::messages::list_groups::{self, ListedGroup};
use protocol_codec::messages::metadata::{self, MetadataRequestTopic};

use super::SOURCE_TIMEOUT;

/// The groups by name, each with the broker that has listed it.
pub(super) type Listing = BTreeMap<String, (i32, ListedGroup)>;

/// The highest leader epoch of each partition of `__consumer_offsets`, and the broker that reports itself as its leader.
type Coordinators = BTreeMap<i32, (i32, Option<i32>)>;

/// Whether a listing may lack the groups whose coordinator is moving or offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coverage {
    /// The listing may omit such groups, because a later round finds them or the caller knows their names.
    Available,
    /// The listing must include every group.
    Complete,
}

/// Adds the source's groups to `listing`.
///
/// # Errors
/// A broker has failed, or the listing may not have the required coverage. The groups that were found are still added.
pub(super) async fn groups(
    source: &Cluster,
    coverage: Coverage,
    listing: &mut Listing,
) -> Result<(), ClusterError> {
    source.metadata(Some(&[])).await?;
    let brokers = source.brokers();
    if coverage == Coverage::Available {
        return list(source, &brokers, listing).await;
    }
    let before = coordinators(source, &brokers).await?;
    list(source, &brokers, listing).await?;
    let after = coordinators(source, &brokers).await?;
    let Some(partition) = first_unstable(&before, &after) else { return Ok(()) };
    let message = Some(format!(
        "the leader of {OFFSETS_TOPIC}-{partition} is offline or has just changed, so its groups are unknown; retry \
         when that partition has a leader"
    ));
    Err(ClusterError::Rejected { code: ErrorCode::CoordinatorNotAvailable, message })
}

/// Adds the groups of all brokers that respond, and returns the last error.
async fn list(
    source: &Cluster,
    brokers: &[i32],
    listing: &mut Listing,
) -> Result<(), ClusterError> {
    let requests = brokers.iter().map(|id| (*id, list_groups::Request::default())).collect();
    let mut result = Ok(());
    for (id, response) in source.send_to_each_within(requests, SOURCE_TIMEOUT).await {
        match response.and_then(|it| check(it.error_code, None).map(|()| it.groups)) {
            Ok(groups) => {
                listing.extend(groups.into_iter().map(|it| (it.group_id.to_string(), (id, it))));
            }
            Err(error) => result = Err(error.with_context(&format!("broker {id}"))),
        }
    }
    result
}

/// Returns the coordinators, or an empty map if the topic does not exist. It queries every broker, because a new leader
/// lists no group until it learns of its election.
async fn coordinators(source: &Cluster, brokers: &[i32]) -> Result<Coordinators, ClusterError> {
    let topic = MetadataRequestTopic { name: Some(OFFSETS_TOPIC.into()), ..Default::default() };
    let request = metadata::Request {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let requests = brokers.iter().map(|id| (*id, request.clone())).collect();
    let mut coordinators = Coordinators::new();
    for (id, response) in source.send_to_each_within(requests, SOURCE_TIMEOUT).await {
        let response = response.map_err(|error| error.with_context(&format!("broker {id}")))?;
        response.topics.iter().try_for_each(|topic| check_offsets_topic(topic.error_code))?;
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let reported = (partition.leader_epoch, (partition.leader_id == id).then_some(id));
            let newest = coordinators.entry(partition.partition_index).or_insert(reported);
            *newest = reported.max(*newest);
        }
    }
    Ok(coordinators)
}

fn check_offsets_topic(code: i16) -> Result<(), ClusterError> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
        Some(ErrorCode::TopicAuthorizationFailed) => {
            let message = format!(
                "the mirror's user needs Describe on topic {OFFSETS_TOPIC}, to confirm that every group has a coordinator"
            );
            check(code, Some(&message))
        }
        _ => check(code, None),
    }
}

/// Returns a partition that did not have one leader during the whole time between two observations.
fn first_unstable(before: &Coordinators, after: &Coordinators) -> Option<i32> {
    before.iter().find_map(|(partition, state @ (_, leader))| {
        (leader.is_none() || after.get(partition) != Some(state)).then_some(*partition)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coordinator_must_keep_its_partition_during_the_listing() {
        let unstable = |before, after| {
            let with = |state| Coordinators::from([(0, (4, Some(1))), (1, state)]);
            first_unstable(&with(before), &with(after))
        };
        assert_eq!(unstable((2, Some(3)), (2, Some(3))), None);
        assert_eq!(unstable((2, Some(3)), (3, Some(1))), Some(1));
        assert_eq!(unstable((2, Some(3)), (4, Some(3))), Some(1));
        assert_eq!(unstable((2, None), (2, Some(3))), Some(1));
        assert_eq!(unstable((2, None), (2, None)), Some(1));
    }
}
