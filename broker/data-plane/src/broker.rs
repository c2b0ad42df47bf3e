//! The shared state of a broker, which every request handler receives.

use std::sync::Arc;

use arc_swap::Guard;
use broker_client::PeerSecurity;
use broker_config::{BrokerConfig, LiveConfig};
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_coordinator::transaction::producer_ids::ProducerIdManager;
use broker_metrics::Metrics;
use broker_quorum::QuorumIdentity;
use broker_quota::{Quota, Quotas};
use broker_replication::ReplicaManager;
use broker_replication::connectivity::Connectivity;
use broker_replication::fetch_session::FetchSessionCache;
use broker_replication::node::InterBrokerClients;
use broker_replication::node::NodeContext;
use broker_replication::transport::ReplicationTransport;
use broker_restore::{RestoreGate, RestorePending};
use broker_schedule::Scheduler;
use broker_security::authenticator::Authenticator;
use broker_security::context::RequestContext;
use broker_security::tls::NodeTls;
use broker_security::{
    AllowAll, Authorizer, Decision, Operation, Purpose, Resource, ResourceType, StandardAuthorizer,
};
use broker_tier::Tier;
use controller::config_rules::AclExceptions;
use controller::{ControllerHandle, MetadataImage};
use node_common::address::Address;
use node_common::broker_epoch::BrokerEpoch;
use node_common::clock::Clock;
use node_common::extensions::Extensions;
use node_common::logging::LogLevels;
use protocol_codec::wire::Reader;
use protocol_codec::{ApiKey, BrokerId, StrBytes};
use storage::LogManager;

use crate::api::check::declares;
use crate::append_turns::AppendTurns;
use crate::auto_topics::AutoTopicCreator;
use crate::controller_authorizer::{self, ControllerAuthorizer};
use crate::lag::LagMeter;
use crate::net::NetContext;
use crate::readiness::{NotReady, Readiness};
use crate::response::RequestFuture;
use crate::share::ShareManager;
use crate::share::context::ShareContext;
use crate::transaction::blocked_readers::BlockedReaders;
use crate::transaction::context::TransactionContext;

/// The client ID of the web console's Kafka connections.
pub const CONSOLE_CLIENT_ID: &str = "barnabas-console";

/// Decodes, authorizes and handles one request. The last argument is the request's size in bytes.
pub type Handler = for<'a> fn(&'a Broker, RequestContext, Reader, usize) -> RequestFuture<'a>;

/// A running broker. Handlers borrow it, and it lives until the node shuts down.
#[derive(Debug)]
pub struct Broker {
    parts: BrokerParts,
    append_turns: AppendTurns,
    controller_authorizer: ControllerAuthorizer,
    fetch_sessions: FetchSessionCache,
    node: Arc<NodeContext>,
    share_context: Arc<ShareContext>,
    transaction_context: Arc<TransactionContext>,
    lag: LagMeter,
    readiness: Arc<Readiness>,
    restore_gate: Option<Arc<RestoreGate>>,
    extensions: Extensions,
}

/// The components of a [`Broker`], which `broker-server` creates at startup.
#[derive(Debug)]
pub struct BrokerParts {
    pub node_id: BrokerId,
    pub epoch: BrokerEpoch,
    pub identity: Arc<QuorumIdentity>,
    pub net: Arc<NetContext>,
    pub clock: Clock,
    pub config: Arc<LiveConfig>,
    pub controller: ControllerHandle,
    pub connectivity: Arc<Connectivity>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub transactions: TransactionCoordinator,
    pub shares: Arc<ShareManager>,
    pub scheduler: Arc<Scheduler>,
    pub tier: Option<Arc<Tier>>,
    pub transport: Option<Arc<dyn ReplicationTransport>>,
    pub auto_topics: Arc<AutoTopicCreator>,
    pub producer_ids: ProducerIdManager,
    pub log_levels: LogLevels,
    pub authenticator: Arc<Authenticator>,
    pub metrics: Arc<Metrics>,
    /// The keys and certificates of the listeners.
    pub tls: Arc<NodeTls>,
    pub to_peers: PeerSecurity,
    pub quotas: Arc<Quotas>,
    pub guards: RequestGuards,
    /// Returns the handler of an admin API, or `None` for any other API.
    pub admin_handler: fn(ApiKey) -> Option<Handler>,
}

/// The authorizer and quota hooks that apply to every request.
#[derive(Clone, Debug)]
pub struct RequestGuards {
    pub authorizer: Arc<dyn Authorizer>,
    /// Replaces the configured client quotas, so that tests can observe the recorded usage.
    pub quota: Option<Arc<dyn Quota>>,
}

impl RequestGuards {
    /// Creates the guards that the configuration specifies.
    pub fn from_config(config: &BrokerConfig) -> Self {
        let mut guards = Self::default();
        if let Some(authorizer) = &config.authorizer {
            guards.authorizer = Arc::new(StandardAuthorizer::new(authorizer.clone()));
        }
        guards
    }
}

impl Default for RequestGuards {
    fn default() -> Self {
        Self { authorizer: Arc::new(AllowAll), quota: None }
    }
}

/// The address at which clients reach a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

impl Broker {
    /// Assembles a broker from its components.
    pub fn new(parts: BrokerParts) -> Self {
        let fetch_sessions = FetchSessionCache::new(&parts.config.load().fetch);
        let node = Arc::new(NodeContext {
            node_id: parts.node_id,
            epoch: parts.epoch.clone(),
            clock: parts.clock,
            config: parts.config.clone(),
            controller: parts.controller.clone(),
            connectivity: parts.connectivity.clone(),
            draining: parts.net.draining.clone(),
            to_brokers: parts.to_peers.brokers.clone(),
            next_sequence: 0.into(),
            links: InterBrokerClients::default(),
            remote_log: parts.tier.clone().map(|tier| tier as _),
            transport: parts.transport.clone(),
        });
        let share_context = Arc::new(ShareContext {
            node: node.clone(),
            replicas: parts.replicas.clone(),
            shares: parts.shares.clone(),
            groups: parts.groups.clone(),
            auto_topics: parts.auto_topics.clone(),
            tier: parts.tier.clone(),
        });
        let transaction_context = Arc::new(TransactionContext {
            node: node.clone(),
            replicas: parts.replicas.clone(),
            transactions: parts.transactions.clone(),
            groups: parts.groups.clone(),
            metrics: parts.metrics.clone(),
            held_back: BlockedReaders::default(),
            connections: Default::default(),
        });
        let controller_authorizer = ControllerAuthorizer::new(&parts.config.load());
        Self {
            restore_gate: parts.tier.clone().map(RestoreGate::new),
            lag: LagMeter::new(transaction_context.clone(), parts.tier.clone()),
            append_turns: AppendTurns::new(parts.replicas.logs()),
            parts,
            controller_authorizer,
            fetch_sessions,
            node,
            share_context,
            transaction_context,
            readiness: Arc::default(),
            extensions: Extensions::default(),
        }
    }

    /// Checks whether this node is ready, so that a rolling restart can stop the next one.
    ///
    /// # Errors
    /// The first condition that the node does not meet.
    pub fn check_ready(&self) -> Result<(), NotReady> {
        if !self.authenticator().validators().have_loaded_keys() {
            return Err(NotReady::NoOauthKeys);
        }
        self.readiness.check(&self.node)
    }

    /// Returns whether this node fails to refresh an OAuth token that it needs for other nodes.
    pub fn is_token_refresh_failing(&self) -> bool {
        let peers = &self.parts.to_peers;
        [&peers.brokers, &peers.controllers].into_iter().any(|security| {
            security.sasl.load_full().is_some_and(|identity| identity.oauth.is_some())
                && security.tokens.is_failing()
        })
    }

    /// Returns the scheduled delivery of the schedule partitions that this broker leads.
    pub fn scheduler(&self) -> &Arc<Scheduler> {
        &self.parts.scheduler
    }

    /// Returns the state that higher layers keep with this broker, such as the features that only admin APIs use.
    pub fn extensions(&self) -> &Extensions {
        &self.extensions
    }

    /// Returns the progress of this broker in rejoining its ISRs.
    pub fn readiness(&self) -> &Arc<Readiness> {
        &self.readiness
    }

    /// Returns the components that read the metadata and reach other brokers.
    pub fn node(&self) -> &Arc<NodeContext> {
        &self.node
    }

    /// Returns the components that share partitions use.
    pub fn share_context(&self) -> &Arc<ShareContext> {
        &self.share_context
    }

    /// Returns the components that write markers and verify transactions.
    pub fn transaction_context(&self) -> &Arc<TransactionContext> {
        &self.transaction_context
    }

    /// Returns `node.id`.
    pub fn node_id(&self) -> BrokerId {
        self.parts.node_id
    }

    /// Returns the identity that this node presents to the metadata quorum.
    pub fn identity(&self) -> &Arc<QuorumIdentity> {
        &self.parts.identity
    }

    /// Returns the epoch of this broker's registration, or -1 before the first one.
    pub fn epoch(&self) -> i64 {
        self.parts.epoch.get()
    }

    /// Returns the shared state of the network layer.
    pub fn net(&self) -> &NetContext {
        &self.parts.net
    }

    /// Returns the broker's clock.
    pub fn clock(&self) -> Clock {
        self.parts.clock
    }

    /// Returns the current configuration. Hold it for at most one request.
    pub fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.parts.config.load()
    }

    /// Returns the dynamic configuration, which supports subscriptions to changes.
    pub fn live_config(&self) -> &Arc<LiveConfig> {
        &self.parts.config
    }

    /// Returns the handle of the local controller or metadata observer.
    pub fn controller(&self) -> &ControllerHandle {
        &self.parts.controller
    }

    /// Returns the current metadata image. Use one image for the whole of a request.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.parts.controller.image()
    }

    /// Returns the image for requests that discover leaders. If a leader is suspected to have just failed, waits until
    /// that is resolved.
    pub async fn image_for_discovery(&self) -> Arc<MetadataImage> {
        self.replicas().fetchers().suspected_leaders().await_resolved(self.controller()).await
    }

    /// Returns the groups that an open transaction is blocking.
    pub fn held_back(&self) -> &BlockedReaders {
        &self.transaction_context.held_back
    }

    /// Returns the state of this broker's connections to the rest of the cluster.
    pub fn connectivity(&self) -> &Arc<Connectivity> {
        &self.parts.connectivity
    }

    /// Returns the replica manager.
    pub fn replicas(&self) -> &Arc<ReplicaManager> {
        &self.parts.replicas
    }

    /// Returns the manager of the partition logs.
    pub fn log_manager(&self) -> &LogManager {
        self.parts.replicas.logs()
    }

    /// Returns the turns that producers take in a slow log directory.
    pub(crate) fn append_turns(&self) -> &AppendTurns {
        &self.append_turns
    }

    /// Returns the tiered storage, or `None` if this broker has no bucket.
    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.parts.tier.as_ref()
    }

    /// Returns the gate that keeps applications out until a restore, or `None` if this node has no bucket.
    pub fn restore_gate(&self) -> Option<&Arc<RestoreGate>> {
        self.restore_gate.as_ref()
    }

    /// Returns the reason that applications must wait for a restore, or `None` if this broker serves them.
    pub fn pending_restore(&self) -> Option<RestorePending> {
        self.restore_gate.as_ref()?.pending()
    }

    /// Returns the group coordinator.
    pub fn groups(&self) -> &GroupCoordinator {
        &self.parts.groups
    }

    /// Returns the transaction coordinator.
    pub fn transactions(&self) -> &TransactionCoordinator {
        &self.parts.transactions
    }

    /// Returns the share partitions and the share coordinator.
    pub fn shares(&self) -> &Arc<ShareManager> {
        &self.parts.shares
    }

    /// Returns the security settings for connections to the other nodes.
    pub fn peer_security(&self) -> &PeerSecurity {
        &self.parts.to_peers
    }

    /// Returns this node's connection to another broker, or `None` if `id` is this broker or is not registered.
    pub fn inter_broker_client(&self, id: BrokerId) -> Option<broker_client::Client> {
        broker_replication::inter_broker::client_for(&self.node, id)
    }

    /// Returns the meter for the consumer lag of the partitions that this broker leads.
    pub fn lag(&self) -> &LagMeter {
        &self.lag
    }

    /// Returns the automatic topic creator.
    pub fn auto_topics(&self) -> &AutoTopicCreator {
        &self.parts.auto_topics
    }

    /// Returns the producer ID allocator.
    pub fn producer_ids(&self) -> &ProducerIdManager {
        &self.parts.producer_ids
    }

    /// Returns the dynamic log levels.
    pub fn log_levels(&self) -> &LogLevels {
        &self.parts.log_levels
    }

    /// Returns the TLS keys and certificates of the listeners.
    pub fn tls(&self) -> &Arc<NodeTls> {
        &self.parts.tls
    }

    /// Returns the SASL authenticator.
    pub fn authenticator(&self) -> &Arc<Authenticator> {
        &self.parts.authenticator
    }

    /// Returns the metrics registry.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    /// Returns the client quotas, which record every request and throttle clients.
    pub fn client_quotas(&self) -> &dyn Quota {
        self.parts.guards.quota.as_deref().unwrap_or(&self.parts.quotas.clients)
    }

    /// Returns all quota managers, for reconfiguration and metrics.
    pub fn quotas(&self) -> &Quotas {
        &self.parts.quotas
    }

    pub(crate) fn admin_handler(&self, api: ApiKey) -> Option<Handler> {
        (self.parts.admin_handler)(api)
    }

    /// Returns the authorizer.
    pub fn authorizer(&self) -> &Arc<dyn Authorizer> {
        &self.parts.guards.authorizer
    }

    /// Returns whether the request's principal may perform `operation` on `resource`.
    pub fn allows(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.authorize(context, operation, resource, Purpose::Act)
    }

    /// Returns whether the response may include `resource`. A denied resource is omitted without an error, and audited
    /// only at trace level.
    pub fn is_visible(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.authorize(context, operation, resource, Purpose::Filter)
    }

    /// Returns whether the request's principal may perform `operation` on at least one resource of this type.
    pub fn allows_any(
        &self,
        context: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        debug_assert!(declares(context.api_key, (operation, kind)), "{operation:?} any {kind:?}");
        let authorizer = &self.parts.guards.authorizer;
        authorizer.authorize_any(context, operation, kind) == Decision::Allowed
    }

    /// Returns whether the request's principal could perform `operation`, for responses that list authorized
    /// operations.
    pub fn would_allow(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let authorizer = &self.parts.guards.authorizer;
        authorizer.authorize(context, operation, resource, Purpose::Filter) == Decision::Allowed
    }

    /// Returns whether this or another broker sent the request for a delivery or a dead-letter queue.
    pub(crate) fn is_own_request(&self, context: &RequestContext) -> bool {
        let is_writer =
            |id: &str| broker_replication::inter_broker::is_writer_client_id(&self.node, id);
        context.connection.is_internal()
            || context.client_id.as_deref().is_some_and(is_writer)
                && self.would_allow(context, Operation::ClusterAction, Resource::Cluster)
    }

    fn authorize(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        purpose: Purpose,
    ) -> bool {
        let permission = (operation, resource.kind());
        debug_assert!(
            declares(context.api_key, permission),
            "{} checks the undeclared permission {permission:?}",
            context.api_key
        );
        let authorizer = &self.parts.guards.authorizer;
        authorizer.authorize(context, operation, resource, purpose) == Decision::Allowed
            && (!controller_authorizer::applies_to(context.api_key, operation)
                || self.controller_allows(context, operation, resource, purpose))
    }

    #[cold]
    fn controller_allows(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        purpose: Purpose,
    ) -> bool {
        self.controller_authorizer.get(self.controller()).is_none_or(|authorizer| {
            authorizer.authorize(context, operation, resource, purpose) == Decision::Allowed
        })
    }

    /// Returns the configs of this node's authorizer, or `None` if it has none.
    pub(crate) fn acl_exceptions(&self) -> Option<Arc<AclExceptions>> {
        self.controller_authorizer.local.clone()
    }

    /// Returns the cache of incremental fetch sessions.
    pub fn fetch_sessions(&self) -> &FetchSessionCache {
        &self.fetch_sessions
    }

    /// Returns the controller ID to report to clients. It is always an unfenced broker, because clients connect only to
    /// brokers and any broker forwards to the active controller. Returns `None` if no controller or no broker is
    /// known.
    pub fn controller_id(&self, image: &MetadataImage) -> Option<BrokerId> {
        let leader = self.controller().leader()?;
        let serves = |id: &BrokerId| image.brokers.get(*id).is_some_and(|broker| !broker.fenced);
        let active = Some(leader).filter(serves);
        let own = || Some(self.node_id()).filter(serves);
        let any = || image.brokers.unfenced().next().map(|broker| broker.id);
        active.or_else(own).or_else(any)
    }

    /// Returns the address of a controller listener. A standalone controller is not registered, so its configuration is
    /// used.
    pub fn controller_address(&self, image: &MetadataImage, node_id: BrokerId) -> Option<Address> {
        let registered =
            image.controllers.get(node_id).and_then(|controller| controller.endpoint.as_ref());
        if let Some(at) = registered {
            return Some(Address { host: at.host.clone(), port: at.port });
        }
        let config = self.config();
        let own = config.listeners.advertised_controller.as_ref();
        let own = own.filter(|_| node_id == self.node_id())?;
        Some(Address::new(&*own.host, own.port))
    }

    /// Returns the address of a broker on the given listener. See [`endpoint`].
    pub fn endpoint(&self, broker_id: BrokerId, listener: &str) -> Option<NodeAddress> {
        endpoint(&self.image(), broker_id, listener)
    }
}

/// Returns the address of a broker on a listener, if the broker is registered and unfenced and has that listener.
pub fn endpoint(image: &MetadataImage, broker_id: BrokerId, listener: &str) -> Option<NodeAddress> {
    let broker = image.brokers.get(broker_id).filter(|broker| !broker.fenced)?;
    let endpoint = broker.endpoint(listener)?;
    Some(NodeAddress {
        host: StrBytes::from(&*endpoint.host),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(StrBytes::from),
    })
}

/// Returns whether the client ID is that of the CLI or the web console. Any client can claim such an ID.
pub(crate) fn is_own_tool(context: &RequestContext) -> bool {
    matches!(context.client_id.as_deref(), Some("barnabas" | "barnabas-cli" | CONSOLE_CLIENT_ID))
}
