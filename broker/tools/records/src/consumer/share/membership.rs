//! The heartbeats that keep a consumer in its share group and deliver its assignment.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The member epochs with which a member joins and leaves (KIP-932).
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The heartbeat interval after an error or without an assignment. The coordinator assigns the partitions of a new
/// group only after it has initialized their state.
const SHORT_INTERVAL: Duration = Duration::from_millis(200);

/// Partitions by topic ID and index.
pub(super) type Partitions = BTreeSet<(Uuid, i32)>;

/// The current assignment, or the error that ended the heartbeats.
type AssignmentState = Result<Partitions, ClusterError>;

/// A share group member. It leaves the group on [`Self::leave`], or one session timeout after it is dropped.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) group: StrBytes,
    pub(super) id: StrBytes,
    assignment: watch::Receiver<AssignmentState>,
    heartbeats: JoinHandle<()>,
}

impl Membership {
    /// Joins the group. The assignment may arrive later.
    pub(super) async fn join(
        cluster: &Cluster,
        (group, id): (StrBytes, StrBytes),
        topics: Vec<StrBytes>,
    ) -> Result<Self, ClusterError> {
        let join = Request {
            group_id: group.clone(),
            member_id: id.clone(),
            member_epoch: JOIN_EPOCH,
            subscribed_topic_names: Some(topics),
            ..Request::default()
        };
        let joined = heartbeat(cluster, &join).await?;
        let (sender, assignment) = watch::channel(Ok(Partitions::new()));
        let heartbeats = tokio::spawn(send_heartbeats(cluster.clone(), join, joined, sender));
        Ok(Self { group, id, assignment, heartbeats })
    }

    /// Returns the assigned partitions, or the error with which the coordinator rejected the member.
    pub(super) fn assignment(&self) -> AssignmentState {
        self.assignment.borrow().clone()
    }

    pub(super) async fn leave(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        self.heartbeats.abort();
        let request = Request {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: LEAVE_EPOCH,
            ..Request::default()
        };
        heartbeat(cluster, &request).await.map(|_| ())
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

async fn heartbeat(cluster: &Cluster, request: &Request) -> Result<Response, ClusterError> {
    let attempt = || async {
        let to = SendTo::Coordinator(CoordinatorKeyType::Group, &request.group_id);
        let response = cluster.send(to, request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response)
    };
    cluster.retry(attempt).await
}

/// Sends heartbeats until the coordinator rejects the member permanently. A fenced member joins again.
async fn send_heartbeats(
    cluster: Cluster,
    join: Request,
    joined: Response,
    sender: watch::Sender<AssignmentState>,
) {
    let mut request = join.clone();
    let mut result: Result<Response, ClusterError> = Ok(joined);
    let mut is_assigned = false;
    loop {
        let mut interval = SHORT_INTERVAL;
        match result {
            Ok(response) => {
                request.member_epoch = response.member_epoch;
                request.subscribed_topic_names = None;
                if let Some(assignment) = response.assignment {
                    let mut partitions = Partitions::new();
                    for topic in assignment.topic_partitions {
                        let id = topic.topic_id;
                        partitions.extend(topic.partitions.into_iter().map(|index| (id, index)));
                    }
                    is_assigned = !partitions.is_empty();
                    let _previous = sender.send_replace(Ok(partitions));
                }
                if is_assigned {
                    let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
                    interval = interval.max(Duration::from_millis(interval_ms));
                }
            }
            Err(error) if is_fenced(&error) => request = join.clone(),
            Err(error) if error.is_transient() => {}
            Err(error) => {
                let _previous = sender.send_replace(Err(error));
                return;
            }
        }
        sleep(interval).await;
        result = heartbeat(&cluster, &request).await;
    }
}

fn is_fenced(error: &ClusterError) -> bool {
    matches!(error.code(), Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId))
}
