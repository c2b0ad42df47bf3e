//! Describes the metadata quorum, with the lag of each voter and observer, and changes its voters (KIP-853).

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use protocol_codec::messages::describe_quorum::{self, ReplicaState};
use protocol_codec::messages::{add_raft_voter, remove_raft_voter, unregister_controller};
use protocol_codec::{ErrorCode, Uuid};
use serde::Serialize;

use super::TIMEOUT_MS;

/// The state of the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    /// The end of the committed metadata log.
    pub high_watermark: i64,
    /// The active controller's clock at the time of the response, in ms since the Unix epoch.
    pub clock_ms: Option<i64>,
    pub voters: Vec<QuorumMember>,
    pub observers: Vec<QuorumMember>,
}

/// A voter or observer of the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct QuorumMember {
    pub id: i32,
    /// Distinguishes a node from an earlier one with the same ID. Zero before Kafka 3.9.
    #[serde(skip)]
    pub directory_id: Uuid,
    /// The number of committed metadata entries that this member lacks.
    pub lag: i64,
    /// The time since its last contact with the active controller, or `None` if there was none.
    pub last_contact_ms: Option<i64>,
}

/// A member without contact for longer counts as offline. Healthy members respond several times in this period.
const CONTACT_TIMEOUT_MS: i64 = 1_000;

/// A voter that lags by more entries is not ready for an election.
const LAG_MAX: i64 = 100;

impl QuorumMember {
    /// Returns whether the member was recently in contact with the active controller.
    pub fn is_online(&self) -> bool {
        self.last_contact_ms.is_some_and(|ms| ms <= CONTACT_TIMEOUT_MS)
    }

    /// Returns whether the member has caught up, except for entries in flight.
    pub fn is_caught_up(&self) -> bool {
        self.lag <= LAG_MAX
    }
}

/// Builds the DescribeQuorum request for the metadata log.
pub fn request() -> describe_quorum::Request {
    let partitions = vec![describe_quorum::RequestPartitionData { partition_index: 0 }];
    let topic_name = "__cluster_metadata".into();
    let topics = vec![describe_quorum::RequestTopicData { topic_name, partitions }];
    describe_quorum::Request { topics }
}

/// Converts a DescribeQuorum response.
///
/// # Errors
/// The response has an error code or no partition.
pub fn read(mut response: describe_quorum::Response) -> Result<Quorum, ClusterError> {
    check(response.error_code, response.error_message.as_deref())?;
    let partition = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let empty_response =
        ClusterError::Rejected { code: ErrorCode::UnknownServerError, message: None };
    let partition = partition.ok_or(empty_response)?;
    check(partition.error_code, partition.error_message.as_deref())?;
    // The active controller reports the current time as its own last fetch time.
    let active =
        partition.current_voters.iter().find(|voter| voter.replica_id == partition.leader_id);
    let clock_ms = active.map(|active| active.last_fetch_timestamp).filter(|ms| *ms >= 0);
    let member = |replica: &ReplicaState| QuorumMember {
        id: replica.replica_id,
        directory_id: replica.replica_directory_id,
        lag: (partition.high_watermark - replica.log_end_offset).max(0),
        last_contact_ms: (replica.last_fetch_timestamp >= 0)
            .then(|| (clock_ms.unwrap_or(-1) - replica.last_fetch_timestamp).max(0)),
    };
    Ok(Quorum {
        leader: (partition.leader_id >= 0).then_some(partition.leader_id),
        leader_epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        clock_ms,
        voters: partition.current_voters.iter().map(member).collect(),
        observers: partition.observers.iter().map(member).collect(),
    })
}

/// Describes the quorum through any broker, which forwards the request to the active controller.
///
/// # Errors
/// The DescribeQuorum request fails.
pub async fn describe(cluster: &Cluster) -> Result<Quorum, ClusterError> {
    cluster.retry(|| async { read(cluster.send(SendTo::Any, &request()).await?) }).await
}

/// Makes an observer a voter, and returns once the change is committed.
///
/// The request must have an endpoint, but DescribeQuorum does not report those of observers. Barnabas ignores it and uses
/// the endpoint that the controller has registered. Apache Kafka validates it, and therefore rejects this request.
///
/// # Errors
/// The AddRaftVoter request fails. It times out if the observer does not have the controller role.
pub async fn add_voter(cluster: &Cluster, observer: &QuorumMember) -> Result<(), ClusterError> {
    let unused = add_raft_voter::Listener {
        name: "CONTROLLER".into(),
        host: "unused.invalid".into(),
        port: 0,
    };
    let request = add_raft_voter::Request {
        cluster_id: cluster.id().map(Into::into),
        timeout_ms: TIMEOUT_MS,
        voter_id: observer.id,
        voter_directory_id: observer.directory_id,
        listeners: vec![unused],
        ..Default::default()
    };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())
}

/// Makes a voter an observer, and returns once the change is committed.
///
/// # Errors
/// The RemoveRaftVoter request fails.
pub async fn remove_voter(cluster: &Cluster, voter: &QuorumMember) -> Result<(), ClusterError> {
    let request = remove_raft_voter::Request {
        cluster_id: cluster.id().map(Into::into),
        voter_id: voter.id,
        voter_directory_id: voter.directory_id,
    };
    let attempt = || async {
        let response = cluster.send(SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())
    };
    cluster.retry(attempt).await
}

/// Removes the registration of a controller that is no longer a voter.
///
/// # Errors
/// The UnregisterController request fails.
pub async fn unregister(cluster: &Cluster, controller_id: i32) -> Result<(), ClusterError> {
    let request = unregister_controller::Request { controller_id };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        check(response.error_code, response.error_message.as_deref())
    };
    cluster.retry(attempt).await
}
