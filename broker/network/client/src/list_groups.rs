//! Lists the groups of a cluster, and verifies that none is missing.
//!
//! Each broker lists the groups that it coordinates at that moment. A group whose coordinator is moving or offline can be
//! missing from all responses, and none of them has an error. A listing is therefore complete only if the latest leader of
//! each partition of `__consumer_offsets` has reported the same leader epoch before and after its groups.

use std::collections::BTreeMap;
use std::time::Duration;

use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::sort::OrderBy as _;
use node_common::task::TaskSet;
use protocol_codec::ErrorCode;
use protocol_codec::messages::list_groups::{self, ListedGroup};
use tokio::time::timeout;

use crate::cluster::{Cluster, ClusterError, SendTo, check, metadata_request};

/// The time within which each broker must respond.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One broker's view of a partition of `__consumer_offsets`. Within an epoch, the leader's view is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Leadership {
    leader_epoch: i32,
    is_leader: bool,
}

/// By partition index.
type Leaderships = BTreeMap<i32, Leadership>;

/// The groups of a cluster.
#[derive(Debug, Default)]
pub struct Listing {
    /// The groups by name, each with the broker that has listed it.
    pub groups: BTreeMap<String, (i32, ListedGroup)>,
    /// The reason why groups may be missing although all brokers have responded.
    pub gap: Option<Gap>,
}

/// The reason why a listing may lack groups. The messages are for the source of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    #[error(
        "the leader of {OFFSETS_TOPIC}-{0} is offline or has just changed, so the groups of that partition cannot be \
         listed; if this persists, start the offline brokers of the source"
    )]
    NoCoordinator(i32),
    #[error(
        "the mirror's user needs Describe on topic {OFFSETS_TOPIC} to verify that the list of groups is complete; grant \
         that permission on the source"
    )]
    Unauthorized,
}

/// Adds the cluster's groups to `listing`.
///
/// # Errors
/// A broker has failed. The groups of the others are still added.
pub async fn groups(cluster: &Cluster, listing: &mut Listing) -> Result<(), ClusterError> {
    cluster.metadata(Some(&[])).await?;
    let mut tasks = TaskSet::default();
    for id in cluster.brokers() {
        let cluster = cluster.clone();
        tasks.spawn(async move {
            let listed = timeout(TIMEOUT, list_broker(&cluster, id)).await;
            (id, listed.unwrap_or_else(|_| Err(ClusterError::timed_out(TIMEOUT))))
        });
    }
    let mut responses = tasks.join_all().await;
    responses.order_by_key(|(id, _)| *id);
    let mut brokers = Vec::new();
    let mut result = Ok(());
    for (id, listed) in responses {
        match listed {
            Ok((groups, leaderships)) => {
                let groups = groups.into_iter().map(|it| (it.group_id.to_string(), (id, it)));
                listing.groups.extend(groups);
                brokers.push(leaderships);
            }
            Err(error) => result = Err(error.with_context(&format!("broker {id}"))),
        }
    }
    result?;
    listing.gap = match brokers.into_iter().collect::<Option<Vec<_>>>() {
        Some(brokers) => first_without_stable_leader(&brokers).map(Gap::NoCoordinator),
        None => Some(Gap::Unauthorized),
    };
    Ok(())
}

/// Returns the groups of one broker, and its stable leaderships unless the user may not describe the topic.
async fn list_broker(
    cluster: &Cluster,
    broker: i32,
) -> Result<(Vec<ListedGroup>, Option<Leaderships>), ClusterError> {
    let before = leaderships(cluster, broker).await?;
    let response = cluster.send(SendTo::Broker(broker), &list_groups::Request::default()).await?;
    check(response.error_code, None)?;
    let Some(before) = before else { return Ok((response.groups, None)) };
    let after = leaderships(cluster, broker).await?;
    Ok((response.groups, after.map(|after| stable_leaderships(&before, after))))
}

/// Returns an empty map if the topic does not exist, and `None` if the user may not describe it. Each broker must report its
/// own view, because a new leader lists no group until it learns of its election.
async fn leaderships(cluster: &Cluster, broker: i32) -> Result<Option<Leaderships>, ClusterError> {
    let request = metadata_request(Some(&[OFFSETS_TOPIC]));
    let mut leaderships = Leaderships::new();
    for topic in cluster.send(SendTo::Broker(broker), &request).await?.topics {
        match ErrorCode::from_code(topic.error_code) {
            Some(ErrorCode::UnknownTopicOrPartition) => {}
            Some(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
            _ => check(topic.error_code, None)?,
        }
        for partition in topic.partitions {
            let leadership = Leadership {
                leader_epoch: partition.leader_epoch,
                is_leader: partition.leader_id == broker,
            };
            leaderships.insert(partition.partition_index, leadership);
        }
    }
    Ok(Some(leaderships))
}

/// Returns the epochs in `after`. The broker counts as the leader only of the partitions that it led in both observations.
fn stable_leaderships(before: &Leaderships, mut after: Leaderships) -> Leaderships {
    for (partition, leadership) in &mut after {
        leadership.is_leader &= before.get(partition) == Some(leadership);
    }
    after
}

/// Returns a partition that none of the `brokers` leads in its highest leader epoch.
fn first_without_stable_leader(brokers: &[Leaderships]) -> Option<i32> {
    let mut latest = Leaderships::new();
    for (&partition, &leadership) in brokers.iter().flatten() {
        let highest = latest.entry(partition).or_insert(leadership);
        *highest = leadership.max(*highest);
    }
    latest.into_iter().find_map(|(partition, it)| (!it.is_leader).then_some(partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_leader_must_keep_its_partition_during_the_listing() {
        // Each broker has its view of partition 1 before and after its listing.
        let unlisted = |brokers: &[[(i32, bool); 2]]| {
            let of = |(leader_epoch, is_leader)| Leadership { leader_epoch, is_leader };
            let view = |leadership| Leaderships::from([(0, of((4, true))), (1, of(leadership))]);
            let brokers = brokers
                .iter()
                .map(|[before, after]| stable_leaderships(&view(*before), view(*after)));
            first_without_stable_leader(&brokers.collect::<Vec<_>>())
        };
        let leader = [(2, true); 2];
        let follower = [(2, false); 2];
        assert_eq!(unlisted(&[follower, leader, follower]), None);
        assert_eq!(unlisted(&[leader, [(1, true), (2, false)], [(1, false); 2]]), None);
        assert_eq!(unlisted(&[follower, follower]), Some(1));
        assert_eq!(unlisted(&[leader, [(3, false); 2]]), Some(1), "the leader is stale");
        assert_eq!(unlisted(&[[(2, true), (3, false)], follower]), Some(1));
        assert_eq!(unlisted(&[[(2, true), (4, true)], follower]), Some(1));
        assert_eq!(unlisted(&[[(1, false), (2, true)], follower]), Some(1));
    }
}
