//! The parts of a broker that mirroring uses, and its requests to the controller and to other brokers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::ClusterError;
use broker_client::json_api::mirror::groups::PartitionCommit;
use broker_client::json_api::mirror::snapshot::Snapshot;
use broker_client::json_api::mirror::{
    MirrorRequest, PartitionProgress, PeerRequest, Query, TopicProgress,
};
use broker_client::json_api::{JsonResponse as _, encode_request};
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::share::coordinator::event::StateSummary;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_replication::ReplicaManager;
use broker_replication::error_mapping::ToErrorCode as _;
use broker_replication::inter_broker::client_on;
use broker_replication::node::{Link, NodeContext};
use bytes::Bytes;
use controller::command::{Barrier, MirrorChange, ValidateMirrors};
use controller::features::mirror::image::Mirror;
use controller::{ApiError, BoxFuture, ControllerError, MetadataImage};
use futures_util::future::join_all;
use node_common::sort::OrderBy as _;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, ErrorCode, Uuid};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use crate::rules::Facts;
use crate::source::Sources;
use crate::submit::submit_in_batches;

const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// A query can wait for the end of one round and for the next, and each takes over 10 seconds while a coordinator of the
/// source is offline. It ends before the CLI's default timeout.
const QUERY_TIMEOUT: Duration = Duration::from_secs(24);

/// How long a query waits for a broker to start the sync task, and how often it asks.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);
const TAKEOVER_INTERVAL: Duration = Duration::from_millis(50);

/// Starts creating the internal topic with the given name.
pub type CreateTopic = Arc<dyn Fn(&str) + Send + Sync>;

/// The client of the share coordinators.
pub trait ShareStore: Send + Sync {
    /// Returns the summary of a share partition.
    fn summarize(&self, key: ShareKey) -> BoxFuture<Result<StateSummary, ApiError>>;

    /// Resets a share partition to a start offset from the source. `epoch` is the epoch of its group.
    fn copy(&self, key: ShareKey, epoch: i32, offset: i64) -> BoxFuture<Result<(), ApiError>>;
}

/// Handles a request that a broker addresses to itself, because it has no connection to its own listener.
pub(crate) type LocalPeer =
    Box<dyn Fn(PeerRequest) -> BoxFuture<Result<Bytes, ApiError>> + Send + Sync>;

/// The offsets of one group and topic, by partition.
pub(crate) type PartitionCommits = BTreeMap<i32, PartitionCommit>;

/// The state that all mirrors of a broker share.
pub(crate) struct Context {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) groups: GroupCoordinator,
    pub(crate) transactions: TransactionCoordinator,
    pub(crate) shares: Box<dyn ShareStore>,
    pub(crate) sources: Sources,
    pub(crate) create_topic: CreateTopic,
    pub(crate) local: LocalPeer,
    /// The latest offsets of the source that this coordinator has not written, because their group is in use here.
    pub(crate) withheld: Mutex<BTreeMap<(Uuid, String), PartitionCommits>>,
}

impl Context {
    /// Sends a request to a broker of this cluster, which may be this one.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        broker: BrokerId,
        request: PeerRequest,
    ) -> Result<T, ApiError> {
        let body = self.exchange(broker, request).await?;
        serde_json::from_slice(&body)
            .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
    }

    async fn exchange(&self, broker: BrokerId, request: PeerRequest) -> Result<Bytes, ApiError> {
        let is_query = matches!(request, PeerRequest::Snapshot { query: Some(_), .. });
        let link = if is_query { Link::MirrorQueries } else { Link::Mirrors };
        let limit = if is_query { QUERY_TIMEOUT } else { PEER_TIMEOUT };
        let unreachable = || {
            ApiError::new(ErrorCode::NetworkException, format!("broker {broker} does not respond"))
        };
        if broker == self.node.node_id {
            let limit = if is_query { limit } else { Duration::MAX };
            return timeout(limit, (self.local)(request)).await.map_err(|_| unreachable())?;
        }
        let client = client_on(&self.node, broker, link).ok_or_else(unreachable)?;
        let request = encode_request(&MirrorRequest::Peer(request)).map_err(api_error)?;
        let response = tokio::select! {
            response = client.call(0, &request) => response.map_err(|error| api_error(error.into()))?,
            () = self.node.connectivity.until_unreachable(broker) => return Err(unreachable()),
            () = sleep(limit) => return Err(unreachable()),
        };
        response.checked_body().map_err(api_error)?;
        Ok(response.body)
    }

    /// Sends a request to every unfenced broker, and concatenates the lists of those that respond.
    pub(crate) async fn gather<T: DeserializeOwned>(&self, request: PeerRequest) -> Vec<T> {
        let image = self.node.image();
        let mut calls = Vec::new();
        for broker in image.brokers.unfenced() {
            calls.push(self.call::<Vec<T>>(broker.id, request.clone()));
        }
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    /// Returns the progress of a mirror's partitions by topic, in index order. It omits each partition whose current
    /// leader did not report it.
    pub(crate) async fn progress(&self, mirror: &str) -> BTreeMap<String, Vec<PartitionProgress>> {
        let request = PeerRequest::Progress { mirror: mirror.to_owned() };
        let reports = self.gather::<TopicProgress>(request).await;
        let image = self.node.image();
        let mut topics: BTreeMap<String, Vec<PartitionProgress>> = BTreeMap::new();
        for TopicProgress { topic, mut partitions } in reports {
            let Some(local) = image.topics.by_name(&topic) else { continue };
            partitions.retain(|report| {
                let partition = local.partition(report.partition);
                partition.is_some_and(|it| it.leader_epoch.0 == report.leader_epoch)
            });
            topics.entry(topic).or_default().append(&mut partitions);
        }
        for partitions in topics.values_mut() {
            partitions.order_by_key(|report| report.partition);
        }
        topics
    }

    /// Returns the mirror `name`, or `RESOURCE_NOT_FOUND`.
    pub(crate) fn mirror(&self, name: &str) -> Result<Arc<Mirror>, ApiError> {
        self.node.image().mirrors.get(name).cloned().ok_or_else(|| unknown_mirror(name))
    }

    /// Returns an image with all changes that the active controller has committed.
    pub(crate) async fn latest_image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        self.node.controller.submit(Barrier).await.map_err(controller_error)?;
        Ok(self.node.image())
    }

    /// Returns the latest snapshot of a mirror's source, or a new one for a `query`. Returns `None` if no reachable broker
    /// runs the sync task.
    pub(crate) async fn snapshot(&self, mirror: &str, query: Option<Query>) -> Option<Snapshot> {
        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        loop {
            let request = PeerRequest::Snapshot { mirror: mirror.to_owned(), query: query.clone() };
            let snapshot =
                self.call(syncing_broker(&self.node.image())?, request).await.ok().flatten();
            if snapshot.is_some() || query.is_none() || Instant::now() >= deadline {
                return snapshot;
            }
            sleep(TAKEOVER_INTERVAL).await;
        }
    }

    /// Returns all facts about a mirror. With a `query`, each is read after the call, and the progress after the source.
    pub(crate) async fn facts(
        &self,
        mirror: &str,
        query: Option<Query>,
    ) -> Result<Facts, ApiError> {
        self.mirror(mirror)?;
        let (snapshot, progress) = if query.is_some() {
            let snapshot = self.snapshot(mirror, query).await;
            // The sync task may have created topics.
            self.latest_image().await?;
            (snapshot, self.progress(mirror).await)
        } else {
            tokio::join!(self.snapshot(mirror, None), self.progress(mirror))
        };
        Facts::of(&self.node.image(), mirror, snapshot, progress)
            .ok_or_else(|| unknown_mirror(mirror))
    }

    /// Like [`Self::facts`], but without the progress, so that it needs no other broker.
    pub(crate) fn local_facts(
        &self,
        mirror: &str,
        snapshot: Option<Snapshot>,
    ) -> Result<Facts, ApiError> {
        Facts::of(&self.node.image(), mirror, snapshot, BTreeMap::new())
            .ok_or_else(|| unknown_mirror(mirror))
    }

    /// Returns the first error that the controller would find in the changes.
    pub(crate) async fn validate(&self, changes: Vec<MirrorChange>) -> Result<(), ApiError> {
        let results = self.node.controller.submit(ValidateMirrors(changes)).await;
        results.map_err(controller_error)?.into_iter().collect()
    }

    /// Submits changes to the controller, and returns the result of each.
    pub(crate) async fn submit(
        &self,
        changes: Vec<MirrorChange>,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        submit_in_batches(&self.node.controller, changes).await.map_err(controller_error)
    }

    /// Like [`Self::submit`], but returns only the first error. The other changes take effect regardless.
    pub(crate) async fn submit_all(&self, changes: Vec<MirrorChange>) -> Result<(), ApiError> {
        self.submit(changes).await?.into_iter().collect()
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("node_id", &self.node.node_id).finish_non_exhaustive()
    }
}

fn controller_error(error: ControllerError) -> ApiError {
    ApiError::new(error.error_code(), error.to_string())
}

fn api_error(error: ClusterError) -> ApiError {
    ApiError::new(error.code().unwrap_or(ErrorCode::NetworkException), error.to_string())
}

/// Converts an error of the source. Its error code is dropped, because a client would attribute it to this cluster.
pub(crate) fn source_error(error: ClusterError) -> ApiError {
    ApiError::invalid(format!("a request to the source cluster failed: {error}"))
}

/// Returns the text of an error for a status.
pub(crate) fn message(error: ApiError) -> String {
    error.message.unwrap_or_else(|| error.code.name().to_owned())
}

/// Returns the broker that syncs the mirrors, which is the active one with the lowest ID.
pub(crate) fn syncing_broker(image: &MetadataImage) -> Option<BrokerId> {
    image.brokers.iter().filter(|broker| broker.is_active()).map(|broker| broker.id).min()
}

fn unknown_mirror(name: &str) -> ApiError {
    let message = format!("there is no mirror {name}; `barnabas mirror list` shows all mirrors");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}
