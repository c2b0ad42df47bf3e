//! Runs the registry on one broker. Reads use a local copy of `_schemas`, and writes go to the leader of that topic.

mod access;
mod backup;
mod gaps;
mod log;
mod peers;
mod tail;
mod topic;
mod unchecked;
mod writer;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_client::json_api::registry::{PeerRequest, RestRequest, RestResponse};
use broker_component::Component;
use broker_coordinator::group::GroupCoordinator;
use broker_replication::ReplicaManager;
use broker_replication::node::NodeContext;
use broker_security::context::RequestContext;
use broker_security::{Authorizer, Decision, Operation, Purpose, Resource};
use controller::BoxFuture;
use node_common::blocking;
use node_common::fair_semaphore::FairSemaphore;
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use tokio::sync::Mutex;
use tokio::time::error::Elapsed;

use self::tail::Tail;
use crate::error::{RegistryError, STORE_ERROR, TIMEOUT};
use crate::rest::{self, Caller, Limits, Outcome, Request, Response};
use crate::store::Store;

/// The time limit of a request, including its time in queues.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The backoff after a failed request to the leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The number of principals whose writes one broker passes to the leader at a time.
const WRITERS_MAX: usize = 4;

/// The parts of a broker that the registry uses.
pub struct Host {
    pub node: Arc<NodeContext>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub authorizer: Arc<dyn Authorizer>,
    pub limits: Limits,
    /// Starts creating `_schemas`.
    pub create_topic: Box<dyn Fn() + Send + Sync>,
    /// Returns the reason that applications must wait for a restore of the cluster.
    pub pending_restore: Box<dyn Fn() -> Option<String> + Send + Sync>,
}

/// One broker's part of the schema registry. Without listeners, it has no task until its first use.
pub struct Registry {
    host: Host,
    tail: Tail,
    /// The leader holds it from reading the log end until its records are committed.
    write_lock: Mutex<()>,
    readers: FairSemaphore<Principal>,
    writers: FairSemaphore<Principal>,
    /// The numbers of responses with the status 2xx, 4xx and 5xx.
    responses: [AtomicU64; 3],
}

impl Registry {
    /// Creates an empty registry.
    pub fn new(host: Host) -> Arc<Self> {
        Arc::new(Self {
            host,
            tail: Tail::default(),
            write_lock: Mutex::new(()),
            readers: FairSemaphore::new(blocking::parallelism(), 1),
            writers: FairSemaphore::new(WRITERS_MAX, 0),
            responses: Default::default(),
        })
    }

    /// Returns whether any broker of the cluster sets `barnabas.registry.listeners`.
    pub fn is_enabled(&self) -> bool {
        self.has_listeners() || self.host.node.image().has_registry()
    }

    fn has_listeners(&self) -> bool {
        !self.host.node.config().registry.listeners.is_empty()
    }

    /// Executes a request as the principal of `context`. The response reflects the writes that any broker has
    /// acknowledged before.
    pub async fn handle(
        self: &Arc<Self>,
        context: &RequestContext,
        request: RestRequest,
    ) -> RestResponse {
        let result = tokio::time::timeout(REQUEST_TIMEOUT, self.execute(context, request)).await;
        let result = result.map_err(timed_out).flatten();
        let Response { status, body } = result.unwrap_or_else(Response::from);
        let class = usize::from(status >= 400) + usize::from(status >= 500);
        self.responses[class].fetch_add(1, Ordering::Relaxed);
        RestResponse { status, body }
    }

    async fn execute(
        self: &Arc<Self>,
        context: &RequestContext,
        owned: RestRequest,
    ) -> Result<Response, RegistryError> {
        if let Some(reason) = (self.host.pending_restore)() {
            return Err(RegistryError::new(STORE_ERROR, reason));
        }
        let request = borrow(&owned);
        let cluster_id = self.host.node.image().cluster_id.clone().unwrap_or_default();
        if let Some(response) = rest::server_metadata(request, &cluster_id) {
            return Ok(response);
        }
        let error = if request.is_write() {
            self.as_caller(context, |caller| rest::authorize_write(caller, request))?;
            let principal = context.connection.principal();
            let host = context.connection.peer.ip();
            let turn = self.writers.acquire(principal.clone()).await;
            // A repeated deletion would report that its target does not exist.
            let is_repeatable = request.method != "DELETE";
            let principal = (principal.kind.to_string(), principal.name.to_string());
            let groups = context.connection.groups().names();
            let write = PeerRequest::Write { principal, groups, host, request: owned.clone() };
            // The leader executes a write even if its client leaves. If that ended the turn, one principal could fill the
            // connection to the leader with abandoned writes.
            let registry = self.clone();
            let sending = tokio::spawn(tokio::time::timeout(REQUEST_TIMEOUT, async move {
                let _turn = turn;
                registry.send_write(write, is_repeatable).await
            }));
            let sent = sending
                .await
                .map_err(|error| RegistryError::new(STORE_ERROR, error.to_string()))?;
            match sent.map_err(timed_out)? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            }
        } else {
            if request.is_immutable() && self.is_loaded() {
                let response = self.read(context, request).await.response;
                if !matches!(response.status, 403 | 404) {
                    return Ok(response);
                }
            }
            match self.catch_up().await {
                Ok(()) => return Ok(self.read(context, request).await.response),
                Err(error) => error,
            }
        };
        // A producer whose schema is registered can start without a leader.
        if request.names_one_version() {
            let Outcome { records, response } = self.read(context, request).await;
            if records.is_empty() && response.status == 200 {
                return Ok(response);
            }
        }
        Err(error)
    }

    async fn read(&self, context: &RequestContext, request: Request<'_>) -> Outcome {
        if request.is_cheap() {
            return self.decide(&self.store(), context, request);
        }
        let _turn = self.readers.acquire(context.connection.principal().clone()).await;
        blocking::allow(|| self.decide(&self.store(), context, request))
    }

    fn decide(&self, store: &Store, context: &RequestContext, request: Request<'_>) -> Outcome {
        self.as_caller(context, |caller| rest::handle(store, caller, request, self.limits()))
    }

    /// Only the leader decides on changes, and it has the log unless the topic does not exist yet.
    fn limits(&self) -> Limits {
        let partition = self.host.replicas.partition(SCHEMAS_TOPIC, 0);
        let bytes = match partition.as_ref().and_then(|partition| partition.log()) {
            Some(log) => log.config().max_message_bytes,
            None => self.host.node.config().log.max_message_bytes,
        };
        Limits { max_batch_bytes: usize::try_from(bytes).unwrap_or(0), ..self.host.limits }
    }

    fn as_caller<T>(&self, context: &RequestContext, act: impl FnOnce(&Caller<'_>) -> T) -> T {
        let allows = |operation: Operation, resource: Resource<'_>, purpose: Purpose| {
            self.host.authorizer.authorize(context, operation, resource, purpose)
                == Decision::Allowed
        };
        act(&Caller { principal: &context.connection.principal().to_string(), allows: &allows })
    }
}

fn timed_out(_: Elapsed) -> RegistryError {
    RegistryError::new(
        TIMEOUT,
        "The request timed out, and a change may still take effect; retry it",
    )
}

fn borrow(request: &RestRequest) -> Request<'_> {
    let RestRequest { method, path, query, client, body } = request;
    Request { method, path, query, client, body: body.as_bytes() }
}

impl Component for Registry {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            if self.has_listeners() {
                self.request_round();
            }
        })
    }

    fn collect(&self, out: &mut Exposition) {
        if !self.tail.is_started() || !self.is_enabled() {
            return;
        }
        self.tail.collect(out);
        for (status, count) in ["2xx", "4xx", "5xx"].into_iter().zip(&self.responses) {
            let help = "Requests to the schema registry.";
            let count = count.load(Ordering::Relaxed);
            out.counter("barnabas_registry_requests_total", help, &[("status", status)], count);
        }
    }

    fn on_drain(&self) {
        self.tail.stopped.cancel();
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("node_id", &self.node.node_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("host", &self.host).finish_non_exhaustive()
    }
}
