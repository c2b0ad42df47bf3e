//! Node startup. See [`super`] for the order of the steps.
//!
//! [`start`] does everything that needs no other node. [`Node::join`] needs the rest of the cluster and may wait for it
//! indefinitely.

pub(super) mod background;
mod discovery;
mod initial_topics;
mod joining;
mod listeners;
pub(super) mod logs;
mod quorum;
pub(super) mod restrictions;
pub(super) mod second_cluster;
mod tier;
mod unwritable;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_client::PeerSecurity;
use broker_component::Components;
use broker_config::{BrokerConfig, KAFKA_LOG_DIR, LiveConfig};
use broker_coordinator::transaction::producer_ids::ProducerIdManager;
use broker_import::format::{FormatError, FormatOptions};
use broker_metrics::Metrics;
use broker_quorum::discovery::WAIT_LOG_INTERVAL;
use broker_quorum::peers::QuorumPeers;
use broker_quota::Quotas;
use broker_replication::connectivity::Connectivity;
use broker_replication::connectivity_monitor;
use broker_replication::repair::RepairKind;
use broker_security::advice;
use broker_security::authenticator::Authenticator;
use broker_security::kerberos::{self, KerberosError};
use broker_security::tls::{NodeTls, TlsError};
use controller::command::RegisterBroker;
use controller::image::brokers::{BrokerFeature, BrokerSettings};
use controller::state::features;
use controller::{ApiError, ControllerError, QuorumStatus};
use node_common::address::Address;
use node_common::broker_epoch::BrokerEpoch;
use node_common::internal_topics::{
    OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC, replication_warnings,
};
use node_common::logging;
use node_common::logging::LogLevels;
use node_common::principal::Principal;
use node_common::task::spawn;
use storage::log_manager::OpenError;
use storage::random_id::random_uuid;
use storage::{DataDirsError, LogManager, RecoveryReport, Scrubber};
use tokio::sync::watch;
use tokio::time::timeout;

use self::discovery::ClusterSearch;
use self::joining::RegistrationDeadline;
use self::listeners::StartupListeners;
use self::quorum::StartupQuorum;
use self::restrictions::Formation;
use super::gauges::BrokerGauges;
use super::lifecycle::{BrokerLifecycle, Heartbeater};
use super::metadata_listener::BrokerMetadataListener;
use super::{Host, HttpServer};
use super::{clock_monitor, components, disk_monitor, settings, space_wait};
use crate::features::Features;
use crate::quorum_bootstrap::respond_during;
use broker_data_plane::auto_topics::AutoTopicCreator;
use broker_data_plane::broker::{Broker, BrokerParts, RequestGuards};
use broker_data_plane::connection::acceptor::spawn_acceptors;
use broker_data_plane::isolation;
use broker_data_plane::net::listener::BindError;

/// The reason that a node failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot start the runtime: {0}")]
    Runtime(io::Error),
    #[error(transparent)]
    DataDirs(#[from] DataDirsError),
    #[error(
        "{0}. systemd allows this service to write only to its state directory. To use another directory in \
         log.dirs or metadata.log.dir, run `systemctl edit barnabas` and add it to ReadWritePaths= under [Service]"
    )]
    Sandboxed(DataDirsError),
    /// This user cannot write to a data directory. The message includes the fix.
    #[error("{0}")]
    Unwritable(String),
    #[error(
        "log.dirs is not set, so this node would use {0}, but {KAFKA_LOG_DIR} holds the data of a node. That was the \
         default in release 0.1.0. Move that directory to a persistent disk, and set log.dirs to its new path. To \
         start without its data, set log.dirs={0}"
    )]
    DataInFormerDefault(String),
    /// The cluster has a restriction that this broker lacks. The message includes the fix.
    #[error("{0}")]
    LessProtected(String),
    #[error("the log directories were formatted by Apache Kafka's tool, and {0}")]
    Formatted(broker_import::ImportError),
    #[error(transparent)]
    FormatOptions(#[from] FormatError),
    #[error(
        "this node lost its directory and then created a second cluster with the ID of a running one. \
         Move its directories aside, and start it with the other controllers in its quorum config. If \
         it was the only controller, restore its metadata. To keep the new cluster instead, stop the \
         nodes of the earlier one and delete {}",
        .0.display()
    )]
    SecondCluster(PathBuf),
    #[error(
        "this node is formatted for a quorum with other controllers, but has no controller listener. \
         Add one, and set controller.quorum.bootstrap.servers"
    )]
    NoControllerListener,
    #[error(
        "controller.quorum.voters lists this node as the only voter, but another node runs at its \
         address {0}. Correct the address, or give this node its own node.id and process.roles=broker"
    )]
    OtherNodeIsVoter(Address),
    #[error(
        "controller.quorum.bootstrap.servers={0} resolves to several hosts, and each could create its \
         own cluster. List each controller, or format one with --standalone and the others with \
         --no-initial-controllers"
    )]
    AmbiguousBootstrapServer(Address),
    #[error(transparent)]
    KafkaHasRun(#[from] broker_import::FingerprintError),
    #[error(transparent)]
    Logs(#[from] OpenError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
    #[error(transparent)]
    Bucket(#[from] broker_bucket::BucketError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(transparent)]
    Controller(#[from] controller::StartError),
    #[error(
        "{0}. The metadata disk has no free space or no free inodes, which `df` and `df -i` show. \
         Delete files of other programs or enlarge the volume, and start the node again"
    )]
    MetadataDiskFull(controller::raft::store::StoreError),
    #[error("the controller rejected this broker's registration: {0}")]
    Rejected(ApiError),
    #[error(
        "this broker could not register with the controller within initial.broker.registration.timeout.ms={}; \
         check that a majority of the controllers is reachable and that no other node has this node.id",
        .0.as_millis()
    )]
    RegistrationTimeout(Duration),
    #[error(transparent)]
    Command(#[from] ControllerError),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("cannot generate a random id: {0}")]
    Random(io::Error),
    #[error("{key}: cannot listen on {address}: {error}")]
    Http { key: &'static str, address: String, error: io::Error },
    #[error(transparent)]
    Registry(#[from] broker_registry::listener::ListenError),
    #[error("cannot listen for signals: {0}")]
    Signals(io::Error),
    /// A fatal error after a successful startup.
    #[error("{0}")]
    Failed(String),
}

impl StartError {
    /// Returns whether the error is in the configuration, so that a restart would fail in the same way.
    pub fn is_invalid_config(&self) -> bool {
        matches!(
            self,
            Self::Tls(_)
                | Self::Kerberos(_)
                | Self::Bucket(_)
                | Self::Sandboxed(_)
                | Self::LessProtected(_)
                | Self::DataInFormerDefault(_)
                | Self::DataDirs(DataDirsError::ForeignNode { .. })
        )
    }
}

/// A node whose local components have all started.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) broker: Arc<Broker>,
    /// Components may hold the broker, so all other references to them are weak.
    pub(super) components: Arc<Components>,
    pub(super) host: Arc<dyn Host>,
    pub(super) logs: Arc<LogManager>,
    pub(super) epoch: BrokerEpoch,
    /// `None` for a single node without a controller listener.
    peers: Option<Arc<QuorumPeers>>,
    recovery: RecoveryReport,
    /// The broker epoch of the previous process, if it stopped cleanly or provably lost no data.
    stopped_epoch: Option<i64>,
    has_caught_up: bool,
    pub(super) formation: Option<Formation>,
    sockets: StartupListeners,
    /// The URLs of the web console.
    pub(super) console_urls: Vec<String>,
    pub(super) registry_urls: Vec<String>,
    pub(super) accepting: Vec<tokio::task::JoinHandle<()>>,
    /// Set once the broker has registered.
    pub(super) lifecycle: Option<BrokerLifecycle>,
    pub(super) scrubber: Option<Scrubber>,
    /// True once all log directories are offline.
    pub(super) all_offline: watch::Sender<bool>,
}

/// Starts all components that do not depend on other nodes.
#[expect(clippy::too_many_lines, reason = "it wires the components together, one per line")]
pub(super) async fn start(
    config: BrokerConfig,
    log_levels: LogLevels,
    guards: RequestGuards,
    http: HttpServer,
    host: Arc<dyn Host>,
) -> Result<Node, StartError> {
    let tls = Arc::new(NodeTls::open(&config)?);
    kerberos::check(&config.sasl)?;
    let metrics = Arc::new(Metrics::new());
    let authenticator = Arc::new(Authenticator::new(&config.sasl, metrics.logins.clone()));
    let to_peers = PeerSecurity::new(&config.listeners, &tls, &config.sasl);
    let fs = host.fs();
    let locked =
        logs::lock_dirs(&config, &*fs).map_err(|error| unwritable::explain(error, &config))?;
    if !config.listeners.controller.is_empty() && locked.has_metadata() {
        // The search for the cluster opens the metadata store.
        space_wait::wait_for_metadata_disk(&*host, &config.controller.metadata_log_dir).await;
    }
    let clock = clock_monitor::open(&config, &*fs);
    let mut sockets = StartupListeners::bind(&config, &tls, &authenticator, &metrics.logins)?;
    let responders = sockets.startup_responders();
    let authorizer = &guards.authorizer;
    let format = FormatOptions::read(&*fs, &config)?;
    let search = ClusterSearch {
        config: &config,
        format: &format,
        listeners: responders,
        to_peers: &to_peers,
        authorizer,
    };
    let discovered =
        RegistrationDeadline::start(&config).limit(search.run(&locked, &*host)).await?;
    let has_repaired_dirs = locked.is_repaired();
    let data_dirs = logs::format_dirs(locked, &config, discovered.as_ref(), &*fs)?;
    logs::close_to_others(&config, &*host);
    let mut quorum = discovered.unwrap_or_else(|| StartupQuorum::standalone(&data_dirs));
    let metadata_dir = data_dirs.metadata_dir.clone();
    let log_dirs = settings::data_dirs(&config).log_dirs;
    let killed_epoch = host.take_running_markers(&log_dirs);
    let stopped_epoch = data_dirs.clean_shutdown_broker_epoch();
    let is_restored = host.is_restored(&metadata_dir, &log_dirs);
    let opening = move || (logs::open_logs(&config, data_dirs, is_restored, fs, clock), config);
    let (opened, config) = quorum.respond_during(responders, authorizer, opening).await?;
    let (logs, recovery) = opened?;
    if config.roles.is_controller() {
        let waiting = space_wait::wait_for_metadata_disk(&*host, &metadata_dir);
        respond_during(responders, &quorum.identity, authorizer, waiting).await;
    }
    let is_intact =
        recovery.failed.is_empty() && !recovery.may_miss_logs && !recovery.has_lost_writes;
    let stopped_epoch = stopped_epoch.or(killed_epoch.filter(|_| is_intact));

    let node_id = config.node_id;
    let config = Arc::new(LiveConfig::new(config));
    let outgoing = to_peers.clone();
    config.subscribe(Box::new(move |_, new| outgoing.update_credentials(&new.sasl)));
    let epoch = BrokerEpoch::default();
    background::watch_cordoned_dirs(&config, &logs);
    let replicas = background::replica_manager(&config, &epoch, clock, &logs, &recovery);
    let (groups, transactions, shares) = background::coordinators(&config, &replicas, clock);
    let quotas = Arc::new(Quotas::new(clock, &config.load()));
    let connectivity = Arc::new(Connectivity::new(&config.load()));
    let scheduler = Arc::new(broker_schedule::Scheduler::new(config.clone()));
    let components = Arc::new(Components::default());
    let validation = broker_registry::validation::Validation::default();
    let listener = BrokerMetadataListener {
        connectivity: connectivity.clone(),
        node_id,
        config: config.clone(),
        replicas: replicas.clone(),
        components: Arc::downgrade(&components),
        extensions: components::topic_extensions(&validation),
        identity: quorum.identity.clone(),
        authorizer: guards.authorizer.clone(),
        authenticator: authenticator.clone(),
        quotas: quotas.clone(),
        clock,
    };
    let follow = Box::new(move |delta: &_, image: &_| listener.apply(delta, image));
    let controller = quorum.start_controller(&*host, &metadata_dir, &config, format, follow)?;
    if has_repaired_dirs || quorum.has_repaired_metadata {
        replicas.context().repairs.record(RepairKind::Metadata);
    }
    let tier = tier::create(&*host, &config, &controller, &logs, clock)?;
    let transit = tier.as_ref().map(broker_transit::Transit::new);
    let parts = BrokerParts {
        node_id,
        epoch: epoch.clone(),
        identity: quorum.identity.clone(),
        net: Arc::new(listeners::net_context(&config)),
        clock,
        auto_topics: Arc::new(AutoTopicCreator::new(controller.clone(), config.clone())),
        producer_ids: ProducerIdManager::new(random_uuid().map_err(StartError::Random)?),
        transport: transit.clone().map(|transit| transit as _),
        tier,
        config,
        controller,
        connectivity,
        replicas,
        groups,
        transactions,
        shares,
        scheduler,
        log_levels,
        authenticator,
        metrics,
        tls,
        to_peers,
        quotas,
        guards,
        admin_handler: crate::handlers::handler,
    };
    let broker = Arc::new(Broker::new(parts));
    let features = Features::install(&broker, host.fs());
    background::watch_certificates(&broker);
    components.register(components::list(&broker, validation, transit));
    let gauges = BrokerGauges::new(&broker, &components, quorum.peers().as_deref());
    broker.metrics().register(Arc::new(gauges));
    let console_urls = http(broker.clone()).await?;
    if broker.metrics().load.read().is_sampling {
        super::saved_load::restore(&broker, &*host.fs());
    }
    let registry_urls = broker_registry::listener::start(
        features.registry.clone(),
        broker.node().clone(),
        broker.authenticator().clone(),
        broker.tls().clone(),
    )
    .await?;
    quorum.watch(&broker);
    Ok(Node {
        accepting: sockets.serve_quorum(&broker),
        broker,
        components,
        host,
        logs,
        epoch,
        peers: quorum.peers(),
        recovery,
        stopped_epoch,
        has_caught_up: false,
        formation: None,
        sockets,
        console_urls,
        registry_urls,
        lifecycle: None,
        scrubber: None,
        all_offline: watch::Sender::new(false),
    })
}

impl Node {
    /// Waits until this node has caught up with the metadata, then registers its broker and starts serving clients. If
    /// this future is dropped, the node is shut down like any other.
    pub(super) async fn join(&mut self, started: Instant) -> Result<(), StartError> {
        // The timeout starts again here, so that log recovery does not count against it.
        let deadline = RegistrationDeadline::start(&self.broker.config());
        self.respond_while(deadline.limit(self.wait_for_quorum())).await?;
        self.has_caught_up = true;
        self.broker.authenticator().set_caught_up();
        if self.broker.config().peers.auto_join && self.broker.config().roles.is_controller() {
            spawn(joining::join_voters(self.broker.controller().clone()));
        }
        self.log_config_warnings();
        self.formation = restrictions::check(&self.broker.config(), &self.broker.image())?;
        if self.broker.config().roles.is_broker() {
            self.start_broker(deadline).await?;
        } else {
            self.skip_used_epochs().await?;
            background::watch_dynamic_configs(&self.broker, &self.logs);
        }
        if self.broker.config().has_zookeeper_connect() {
            // Kafka prints this line in ZooKeeper mode, and Testcontainers modules wait for it.
            let node_id = self.broker.node_id();
            logging::announce(&format!(
                "[KafkaServer id={node_id}] started (kafka.server.KafkaServer)"
            ));
        }
        logging::announce_ready(self.broker.node_id());
        listeners::log_ready(&self.broker, &self.recovery, &self.console_urls, started);
        Ok(())
    }

    /// Logs the warnings that depend on the metadata: about security configs, voters and internal topics.
    fn log_config_warnings(&self) {
        let config = self.broker.config();
        let image = self.broker.image();
        for line in advice::advice(&config, self.broker.tls(), &image.scram) {
            tracing::warn!("{line}");
        }
        for id in config.controller.quorum.iter().filter_map(|listed| listed.node_id) {
            if !image.voters.voters.iter().any(|voter| voter.node_id == id) {
                tracing::warn!(
                    "controller.quorum.voters lists node {id}, but it is not a voter of this cluster. \
                     That config forms only a new cluster; see \
                     \"Adding nodes\" in docs/operate/cluster.md"
                );
            }
        }
        let replicas = |topic: &str| {
            image.topics.by_name(topic)?.partitions().map(|item| item.replicas.len()).min()
        };
        for line in replication_warnings(image.brokers.iter().count(), replicas) {
            tracing::warn!("{line}");
        }
    }

    /// Registers the broker and starts accepting clients.
    async fn start_broker(&mut self, deadline: RegistrationDeadline) -> Result<(), StartError> {
        let broker = &self.broker;
        let logs = &self.logs;
        spawn(clock_monitor::run(broker.node().clone(), self.host.fs()));
        logs::report_strays(logs, broker);
        // Compaction and retention need the topic configs, which are only available now.
        background::watch_dynamic_configs(broker, logs);
        background::start_cleaner(broker, logs)?;
        background::start_log_moves(broker, logs);
        background::start_ticking(
            logs,
            self.host.clone(),
            broker.clock(),
            self.all_offline.clone(),
        )?;
        let scrub = settings::scrub(&broker.config());
        self.scrubber = Some(Scrubber::start(logs, scrub).map_err(StartError::Thread)?);

        let heartbeater = self.heartbeater()?;
        background::report_cordoned_dirs(broker.live_config(), heartbeater.beat_now.clone());
        disk_monitor::start(broker, heartbeater.beat_now.clone()).map_err(StartError::Thread)?;
        // This may wait for an active controller, or for a duplicate registration to expire.
        let limit = broker.config().peers.registration_timeout;
        self.respond_while(deadline.limit(heartbeater.register_first(limit))).await?;
        restrictions::check_controller(&self.broker)?;
        self.skip_used_epochs().await?;
        logs::mark_running(&*self.host, &self.broker.config(), self.epoch.get());
        background::report_logs(&self.broker, self.epoch.clone());
        // Other brokers direct clients here as soon as this one is unfenced, so listen first. Those clients wait
        // briefly.
        let opened = self.sockets.open()?;
        self.lifecycle = Some(BrokerLifecycle::start(heartbeater).await?);
        // Start these only now, because earlier metadata may still show this broker's previous leaderships.
        self.components.start().await;
        initial_topics::start(&self.broker).await?;
        self.broker.readiness().track(self.broker.node(), self.broker.replicas());
        spawn(connectivity_monitor::run(self.broker.node().clone()));
        spawn(isolation::run(self.broker.clone()));
        spawn(background::rotate_rates(self.broker.clone()));
        spawn(background::expire_delegation_tokens(self.broker.clone()));
        self.accepting
            .extend(opened.into_iter().flat_map(|item| spawn_acceptors(item, &self.broker)));
        logging::announce_unfenced(self.broker.node_id());
        Ok(())
    }

    async fn skip_used_epochs(&self) -> Result<(), StartError> {
        let controller = self.broker.controller();
        let node_id = self.broker.node_id();
        let skipping = super::lifecycle::skip_used_epochs(controller, &self.logs, node_id);
        Ok(self.respond_while(skipping).await?)
    }

    /// Awaits `waiting` while responding to connections that this node is alive but not serving yet.
    async fn respond_while<T>(&self, waiting: impl Future<Output = T>) -> T {
        let identity = self.broker.identity();
        let authorizer = self.broker.authorizer();
        respond_during(self.sockets.startup_responders(), identity, authorizer, waiting).await
    }

    /// Waits until this node has caught up with the quorum, and periodically logs the reason for the wait.
    async fn wait_for_quorum(&self) -> Result<(), StartError> {
        let controller = self.broker.controller();
        loop {
            if let Ok(ready) = timeout(WAIT_LOG_INTERVAL, controller.ready()).await {
                ready?;
                return Ok(());
            }
            let missing = self.peers.as_ref().and_then(|peers| peers.missing());
            let reason = missing.unwrap_or_else(|| {
                let unknown =
                    advice::unauthorized_quorum_principal(&self.broker.config(), self.broker.tls());
                catch_up_delay_reason(&controller.quorum_status(), unknown.as_ref())
            });
            tracing::info!("The metadata is not up to date yet: {reason}");
            node_common::systemd::status(&format!("The metadata is not up to date yet: {reason}"));
        }
    }

    /// Returns the broker epoch since which this node has lost no data. A replica that is empty must prove that it is new.
    /// Otherwise it may have lost its folder, and the controller compares the logs before it elects this broker.
    pub(super) fn lossless_epoch(&self) -> Option<i64> {
        // Before the metadata has arrived, any replica may be empty.
        let may_be_empty =
            || !self.has_caught_up || self.broker.replicas().has_empty_electable_replica();
        self.stopped_epoch.filter(|_| !(self.recovery.may_hide_lost_logs && may_be_empty()))
    }

    fn heartbeater(&self) -> Result<Heartbeater, StartError> {
        let controller = self.broker.controller();
        let config = self.broker.config();
        let broker_id = self.broker.node_id();
        let registration = RegisterBroker {
            broker_id,
            cluster_id: self.broker.identity().cluster_id().cloned(),
            incarnation_id: random_uuid().map_err(StartError::Random)?,
            endpoints: self.sockets.endpoints.clone(),
            features: supported_features().chain(restrictions::features(&config)).collect(),
            settings: registered_settings(&config),
            rack: config.rack.as_deref().map(Into::into),
            log_dirs: self.logs.online_directory_ids(),
            // The partition logs of a restored node are as old as its metadata.
            previous_broker_epoch: self.lossless_epoch().filter(|_| !controller.was_restored()),
            replaces_epoch: None,
        };
        let heartbeat_ms = config.controller.broker_heartbeat_interval_ms;
        Ok(Heartbeater {
            controller: controller.clone(),
            registration,
            epoch: self.epoch.clone(),
            logs: self.logs.clone(),
            beat_now: Arc::default(),
            connectivity: self.broker.connectivity().clone(),
            heartbeat_interval: Duration::from_millis(heartbeat_ms),
        })
    }
}

/// Explains why a node that reaches all known peers has not caught up. `unknown` is the principal that nodes
/// authenticate as, if this node does not authorize it.
fn catch_up_delay_reason(quorum: &QuorumStatus, unknown: Option<&Principal>) -> String {
    let voters: Vec<_> = quorum.voters.iter().map(|voter| voter.node_id).collect();
    match (quorum.leader, unknown) {
        (Some(leader), _) => format!("still fetching from the quorum leader, node {leader}"),
        (None, _) if voters.is_empty() => {
            "this node has not been added to the quorum yet".to_owned()
        }
        (None, Some(unknown)) => format!(
            "this node rejects the other nodes: the principal that nodes authenticate as must be \
             in super.users on every node, and {unknown} is missing here"
        ),
        (None, None) => format!(
            "the voters {voters:?} have not elected a leader; check that a majority of them is \
             listed, running and has its data"
        ),
    }
}

fn supported_features() -> impl Iterator<Item = BrokerFeature> {
    let feature = |feature: &features::SupportedFeature| BrokerFeature {
        name: feature.name.into(),
        min_supported: feature.min,
        max_supported: feature.max,
    };
    features::SUPPORTED.iter().map(feature)
}

fn registered_settings(config: &BrokerConfig) -> BrokerSettings {
    let has_registry = !config.registry.listeners.is_empty();
    let factor = |topic: &str| Some((topic.into(), config.internal_replication_factor(topic)?));
    let topics = [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC];
    let schemas = config.internal_replication_factor(OFFSETS_TOPIC).filter(|_| has_registry);
    let schemas = schemas.map(|factor| (SCHEMAS_TOPIC.into(), factor));
    BrokerSettings {
        has_bucket: config.tier.is_some(),
        has_registry,
        inherits_min_isr: !config.roles.is_controller()
            && !config.is_explicit("min.insync.replicas"),
        replication_factors: topics.into_iter().filter_map(factor).chain(schemas).collect(),
        retention: config.static_retention().map(|(key, limit)| (key.into(), limit)).collect(),
    }
}
