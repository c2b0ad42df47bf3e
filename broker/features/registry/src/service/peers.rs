//! The requests between brokers. A broker serves them even if it has no registry listeners.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_client::json_api::registry::{PeerRequest, RegistryRequest, RestResponse};
use broker_client::json_api::{JsonResponse as _, encode_request};
use broker_coordinator::runtime::partition_for;
use broker_replication::Partition;
use broker_replication::inter_broker::{TopicPartitionKey, client_on, leader_changed};
use broker_replication::node::Link;
use broker_security::context::{ConnectionInfo, ListenerInfo, RequestContext};
use bytes::Bytes;
use controller::BoxFuture;
use node_common::internal_topics::{OFFSETS_TOPIC, REGISTRY_GROUP, SCHEMAS_TOPIC};
use node_common::principal::{Groups, Principal};
use protocol_codec::{ApiKey, BrokerId};
use tokio::time::{Instant, sleep};

use super::log::{Chunk, Unavailable};
use super::{RETRY_BACKOFF, Registry, borrow, topic};
use crate::error::{FORWARDING_FAILED, NO_LEADER, RegistryError};
use crate::rest::Response;
use crate::store::Store;

/// The protocol type with which the servers of other registries join their group. A consumer has another one.
const REGISTRY_PROTOCOL: &str = "sr";

/// How long a write is retried while the topic has no usable leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The request has had no effect.
    #[error("{0}")]
    Rejected(String),
    #[error("broker {0} did not respond: {1}")]
    NoResponse(BrokerId, String),
}

impl Registry {
    /// Executes the request of a broker, which the caller has authorized. After an error, it has had no effect.
    pub fn serve_peer(self: &Arc<Self>, request: PeerRequest) -> BoxFuture<Result<Bytes, String>> {
        let own = self.clone();
        Box::pin(async move { own.serve(request).await.map_err(|error| error.to_string()) })
    }

    async fn serve(self: &Arc<Self>, request: PeerRequest) -> Result<Bytes, Unavailable> {
        let Response { status, body } = match request {
            PeerRequest::Read(from) => {
                let partition = self.partition()?;
                // If the disk hangs, the caller must be able to move on to the next leader.
                let read = move || Chunk::read(&partition, from)?.encode();
                return tokio::task::spawn_blocking(read).await?;
            }
            PeerRequest::HasExternalWriter => {
                let ids = vec![REGISTRY_GROUP.into()];
                let group = self.host.groups.describe_groups(5, ids).await.pop();
                let group = group.filter(|group| group.error_code == 0);
                let group = group.ok_or("the group coordinator is not available")?;
                let has_writer =
                    !group.members.is_empty() && &*group.protocol_type == REGISTRY_PROTOCOL;
                return Ok(serde_json::to_vec(&has_writer)?.into());
            }
            PeerRequest::Write { principal: (kind, name), groups, host, request } => {
                let principal = Principal { kind: kind.into(), name: name.into() };
                let context = context_of(principal, SocketAddr::new(host, 0));
                context.connection.set_groups(Groups::new(groups));
                self.write(&|store: &Store| self.decide(store, &context, borrow(&request))).await?
            }
            PeerRequest::WriteAccess { principal } => {
                let access = self.leader_access(principal).await?;
                return Ok(serde_json::to_vec(&access)?.into());
            }
            PeerRequest::Restore { records, reserved } => {
                self.append_restored(&records, reserved).await?
            }
            PeerRequest::Merge { records, reserved } => {
                self.append_missing(&records, reserved).await?
            }
        };
        Ok(serde_json::to_vec(&RestResponse { status, body })?.into())
    }

    pub(super) fn partition(&self) -> Result<Arc<Partition>, &'static str> {
        self.host.replicas.partition(SCHEMAS_TOPIC, 0).ok_or("its leader has changed")
    }

    /// Sends a request to the leader of a partition, which may be this broker.
    pub(super) async fn call_leader(
        self: &Arc<Self>,
        topic: &str,
        index: i32,
        request: PeerRequest,
    ) -> Result<Bytes, CallError> {
        let node = &self.host.node;
        let leader = node.image().topics.by_name(topic).and_then(|it| it.partition(index)?.leader);
        let leader =
            leader.ok_or_else(|| CallError::Rejected(format!("{topic}-{index} has no leader")))?;
        let partitions: [TopicPartitionKey; 1] = [(topic.into(), index)];
        tokio::select! {
            biased;
            result = self.call(leader, request) => result,
            () = leader_changed(node, leader, &partitions) => {
                Err(CallError::NoResponse(leader, "it is no longer the leader".to_owned()))
            }
        }
    }

    async fn call(
        self: &Arc<Self>,
        to: BrokerId,
        request: PeerRequest,
    ) -> Result<Bytes, CallError> {
        let node = &self.host.node;
        if to == node.node_id {
            return self.serve_peer(request).await.map_err(CallError::Rejected);
        }
        let link = match request {
            PeerRequest::Read(_) | PeerRequest::HasExternalWriter => Link::RegistryReads,
            PeerRequest::Write { .. }
            | PeerRequest::WriteAccess { .. }
            | PeerRequest::Restore { .. }
            | PeerRequest::Merge { .. } => Link::RegistryWrites,
        };
        let client = client_on(node, to, link)
            .ok_or_else(|| CallError::Rejected(format!("broker {to} is not registered")))?;
        let request = encode_request(&RegistryRequest::Peer(request))
            .map_err(|error| CallError::Rejected(error.to_string()))?;
        let response = tokio::select! {
            response = client.call(0, &request) => response.map_err(|error| error.to_string()),
            () = node.connectivity.until_unreachable(to) => Err("it is unreachable".to_owned()),
        };
        let response = response.map_err(|reason| CallError::NoResponse(to, reason))?;
        response.checked_body().map_err(|error| CallError::Rejected(error.to_string()))?;
        Ok(response.body)
    }

    /// Creates the topic if necessary, and has its leader execute a write.
    pub(super) async fn send_write(
        self: &Arc<Self>,
        write: PeerRequest,
        is_repeatable: bool,
    ) -> Result<Response, RegistryError> {
        let node = &self.host.node;
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            if node.image().topics.by_name(SCHEMAS_TOPIC).is_none() {
                (self.host.create_topic)();
            }
            let error = match self.call_leader(SCHEMAS_TOPIC, 0, write.clone()).await {
                Ok(bytes) => {
                    let RestResponse { status, body } =
                        serde_json::from_slice(&bytes).map_err(|error| {
                            RegistryError::new(FORWARDING_FAILED, error.to_string())
                        })?;
                    return Ok(Response { status, body });
                }
                Err(error) => error,
            };
            let (code, may_retry) = match error {
                CallError::Rejected(_) => (NO_LEADER, true),
                CallError::NoResponse(..) => (FORWARDING_FAILED, is_repeatable),
            };
            if !may_retry || Instant::now() >= deadline || node.is_draining() {
                let message = format!("The write to {SCHEMAS_TOPIC} failed: {error}; retry later");
                return Err(RegistryError::new(code, message));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Returns the condition that an operator must fix before the registry accepts writes.
    ///
    /// # Errors
    /// The coordinator of the group of Confluent's registry is unavailable.
    pub async fn problem(self: &Arc<Self>) -> Result<Option<String>, String> {
        let image = self.host.node.image();
        let problem = topic::problem(&image, &self.host.node.config());
        let (None, Some(offsets)) = (&problem, image.topics.by_name(OFFSETS_TOPIC)) else {
            return Ok(problem);
        };
        let index = partition_for(REGISTRY_GROUP, offsets.partition_count().max(1));
        let body = self.call_leader(OFFSETS_TOPIC, index, PeerRequest::HasExternalWriter).await;
        let body =
            body.map_err(|error| format!("the group {REGISTRY_GROUP} cannot be checked: {error}"))?;
        let has_members: bool = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        Ok(has_members.then(|| {
            format!(
                "The group {REGISTRY_GROUP} has members, so another schema registry writes to \
                 {SCHEMAS_TOPIC}. Send changes to that registry, or stop it"
            )
        }))
    }
}

/// Returns the context in which the leader authorizes a client's write.
fn context_of(principal: Principal, peer: SocketAddr) -> RequestContext {
    let internal = RequestContext::internal(ApiKey::Registry, 0);
    let kind = internal.connection.kind;
    let protocol = internal.connection.protocol;
    let listener = ListenerInfo { name: "REGISTRY".into(), kind, protocol };
    let connection = ConnectionInfo::new(0, &listener, peer);
    connection.authenticated_as(principal);
    RequestContext { connection: Arc::new(connection), ..internal }
}
