//! Lists and describes consumer, classic, share and streams groups.

mod available;
mod causes;
mod changes;
mod lag;
mod leader_lag;
mod share;
mod skip;
mod streams;

use std::collections::BTreeMap;

use broker_client::cluster::{
    Cluster, ClusterError, ClusterFuture, CoordinatorKeyType, SendTo, check,
};
use node_common::sort::CollectBTree as _;
use protocol_codec::data::{ConsumerProtocolAssignment, decode_with_version};
use protocol_codec::messages::{consumer_group_describe, describe_groups, list_groups};
use protocol_codec::{ErrorCode, StrBytes, TopicPartition};
use serde::Serialize;

pub use self::available::{lag_available, list_available};
pub use self::causes::{GroupCauses, LagCause, NextStep, add_causes, causes};
pub(crate) use self::changes::commit_with_metadata;
pub use self::changes::{commit, delete, delete_offsets, delete_partition_offsets, infer_kind};
pub use self::lag::{GroupLag, PartitionLag, TopicLag, committed, lag};
use self::leader_lag::LeaderLags;
pub use self::skip::Skip;

/// A ListGroups entry. Brokers before Kafka 3.8 do not report the type, and those before 2.6 do not report the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupListing {
    pub group: String,
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub state: Option<String>,
    /// The protocol type, such as `consumer` or `connect`. Empty if the group only stores offsets.
    pub protocol: String,
}

impl GroupListing {
    /// Returns whether the group can have lag. Other groups, such as Connect workers, do not track offsets.
    pub fn reads_partitions(&self) -> bool {
        matches!(&*self.protocol, "consumer" | "share" | "streams" | "")
    }
}

/// The group type. Each type has its own describe API, which does not see groups of other types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupKind {
    Consumer,
    Classic,
    Share,
    Streams,
}

/// A group's state, members and assignments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupDescription {
    pub group: String,
    /// `None` if the group does not exist.
    #[serde(rename = "type")]
    pub kind: Option<GroupKind>,
    /// `Dead` if the group does not exist or was just deleted.
    pub state: String,
    /// The name of the partition assignor.
    pub assignor: String,
    pub members: Vec<MemberDescription>,
}

/// A group member and its assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberDescription {
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The assigned partitions, by topic.
    pub assigned: BTreeMap<String, Vec<i32>>,
}

/// The state reported for a group that does not exist.
const DEAD: &str = "Dead";

impl GroupDescription {
    /// Returns the members assigned to a partition. A share group can have several.
    pub fn assignees(
        &self,
        partition: &TopicPartition,
    ) -> impl Iterator<Item = &MemberDescription> {
        self.members.iter().filter(|member| {
            let assigned = member.assigned.get(&*partition.topic);
            assigned.is_some_and(|numbers| numbers.contains(&partition.partition))
        })
    }

    /// Returns all partitions assigned to any member.
    pub fn assigned(&self) -> impl Iterator<Item = TopicPartition> {
        let topics = self.members.iter().flat_map(|member| &member.assigned);
        topics.flat_map(|(topic, numbers)| {
            numbers.iter().map(|number| TopicPartition::new(topic.as_str(), *number))
        })
    }

    /// Returns whether the group exists. Offsets can be committed for a group that does not exist yet.
    pub fn exists(&self) -> bool {
        self.state != DEAD
    }
}

/// Lists all groups that the user may describe, sorted by name.
///
/// # Errors
/// Fails if any broker does not respond, because its groups would be missing.
pub async fn list(cluster: &Cluster) -> Result<Vec<GroupListing>, ClusterError> {
    let attempt = || async {
        let request = list_groups::Request::default();
        let requests = cluster.brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut groups = BTreeMap::new();
        for (_, response) in cluster.send_to_each(requests).await {
            let response = response?;
            check(response.error_code, None)?;
            // Two brokers may list a group whose coordinator has just moved.
            groups.extend(
                response.groups.iter().map(|group| (group.group_id.to_string(), listing(group))),
            );
        }
        Ok(groups.into_values().collect())
    };
    cluster.retry(attempt).await
}

pub(crate) fn listing(entry: &list_groups::ListedGroup) -> GroupListing {
    let non_empty = |text: &StrBytes| Some(text.to_string()).filter(|text| !text.is_empty());
    GroupListing {
        group: entry.group_id.to_string(),
        kind: non_empty(&entry.group_type).map(|kind| kind.to_lowercase()),
        state: non_empty(&entry.group_state),
        protocol: entry.protocol_type.to_string(),
    }
}

/// Describes a group of any type. An unknown group is returned as `Dead` with no members.
///
/// # Errors
/// The coordinator is unreachable or rejects the request.
pub fn describe<'a>(cluster: &'a Cluster, group: &'a str) -> ClusterFuture<'a, GroupDescription> {
    Box::pin(async move {
        let mut described = cluster.retry(|| describe_consumer(cluster, group)).await;
        if is_wrong_type(&described) {
            described = cluster.retry(|| describe_classic(cluster, group)).await;
        }
        if is_wrong_type(&described) {
            described = cluster.retry(|| share::describe(cluster, group)).await;
        }
        if is_wrong_type(&described) {
            described = cluster.retry(|| streams::describe(cluster, group)).await;
        }
        if is_wrong_type(&described) {
            return Ok(GroupDescription {
                group: group.to_owned(),
                kind: None,
                state: DEAD.to_owned(),
                assignor: String::new(),
                members: Vec::new(),
            });
        }
        described
    })
}

/// Returns whether the describe call failed because the group has another type or the cluster lacks the API.
fn is_wrong_type(described: &Result<GroupDescription, ClusterError>) -> bool {
    let Err(error) = described else { return false };
    let code = error.code();
    let is_unknown =
        matches!(code, Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion));
    is_unknown || matches!(error, ClusterError::Unsupported { .. })
}

/// Like [`describe`], but for tools that only manage consumer and classic groups.
///
/// # Errors
/// `GroupIdNotFound` if the group is a share or streams group.
pub async fn describe_consumers(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let described = describe(cluster, group).await?;
    let kind = match described.kind {
        Some(GroupKind::Share) => "share",
        Some(GroupKind::Streams) => "streams",
        Some(GroupKind::Consumer | GroupKind::Classic) | None => return Ok(described),
    };
    let message = format!(
        "group {group} is a {kind} group; use barnabas group or Kafka's kafka-{kind}-groups.sh"
    );
    Err(ClusterError::Rejected { code: ErrorCode::GroupIdNotFound, message: Some(message) })
}

/// Returns the coordinator's description of a group that uses the consumer protocol (KIP-848), which includes the epochs
/// and the target assignment. Makes a single attempt.
///
/// # Errors
/// The request fails, or the group has another type.
pub async fn consumer_group(
    cluster: &Cluster,
    group: &str,
) -> Result<consumer_group_describe::DescribedGroup, ClusterError> {
    let group_ids = vec![group.into()];
    let request = consumer_group_describe::Request { group_ids, ..Default::default() };
    let response =
        cluster.send(SendTo::Coordinator(CoordinatorKeyType::Group, group), &request).await?;
    let described = response.groups.into_iter().next().unwrap_or_default();
    check(described.error_code, described.error_message.as_deref())
        .map_err(|error| with_group_context(error, group))?;
    Ok(described)
}

/// Returns the partitions of an assignment by topic.
pub fn assigned_partitions(
    assignment: &consumer_group_describe::Assignment,
) -> BTreeMap<String, Vec<i32>> {
    let topics = assignment.topic_partitions.iter();
    topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect_btree()
}

/// Describes a group that uses the consumer protocol (KIP-848).
async fn describe_consumer(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let described = consumer_group(cluster, group).await?;
    let member = |entry: consumer_group_describe::Member| MemberDescription {
        member: entry.member_id.to_string(),
        instance: entry.instance_id.map(|id| id.to_string()),
        client_id: entry.client_id.to_string(),
        host: host(&entry.client_host),
        assigned: assigned_partitions(&entry.assignment),
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: Some(GroupKind::Consumer),
        state: described.group_state.to_string(),
        assignor: described.assignor_name.to_string(),
        members: described.members.into_iter().map(member).collect(),
    })
}

/// Describes a group that uses the classic protocol.
async fn describe_classic(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let request = describe_groups::Request { groups: vec![group.into()], ..Default::default() };
    let response =
        cluster.send(SendTo::Coordinator(CoordinatorKeyType::Group, group), &request).await?;
    let described = response.groups.into_iter().next().unwrap_or_default();
    check(described.error_code, described.error_message.as_deref())
        .map_err(|error| with_group_context(error, group))?;
    let member = |entry: describe_groups::DescribedGroupMember| {
        // Members of other protocols, such as Connect's workers, read no partitions.
        let assigned = decode_with_version::<ConsumerProtocolAssignment>(entry.member_assignment);
        let assigned = assigned.map(|(assigned, _)| assigned.assigned_partitions);
        MemberDescription {
            member: entry.member_id.to_string(),
            instance: entry.group_instance_id.map(|id| id.to_string()),
            client_id: entry.client_id.to_string(),
            host: host(&entry.client_host),
            assigned: (assigned.unwrap_or_default().into_iter())
                .map(|topic| (topic.topic.to_string(), topic.partitions))
                .collect_btree(),
        }
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: (&*described.group_state != DEAD).then_some(GroupKind::Classic),
        state: described.group_state.to_string(),
        assignor: described.protocol_data.to_string(),
        members: described.members.into_iter().map(member).collect(),
    })
}

/// Strips the leading slash that Java puts before an address.
fn host(address: &str) -> String {
    address.trim_start_matches('/').to_owned()
}

fn with_group_context(error: ClusterError, group: &str) -> ClusterError {
    error.with_context(&format!("group {group}"))
}
