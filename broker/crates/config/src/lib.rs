//! Configuration: Kafka's property names in, one typed, cross-checked, immutable [`BrokerConfig`]
//! out.
//!
//! `settings` and `load` hold what was given and where; `table` knows every key; `check` judges the
//! settings one by one; [`BrokerConfig`] is what the rest of the program reads. A dynamic change
//! builds a new [`BrokerConfig`] from the same settings with the dynamic ones laid over them
//! ([`LiveConfig`]); none is ever changed in place.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod advice;
pub mod alter;
mod authorizer;
mod check;
mod coordinators;
pub mod describe;
pub mod env;
pub mod error;
mod group_protocols;
pub mod hint;
mod jaas;
mod judge;
mod listener_keys;
pub mod listeners;
mod live;
mod load;
mod log_config;
pub mod oauth;
mod peers;
pub mod properties;
mod providers;
pub mod quorum;
mod reader;
pub mod rules;
mod sasl;
mod secrets;
pub mod settings;
pub mod share_group;
pub mod table;
pub mod tls;
pub mod value;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub use authorizer::{Exceptions, listed_principals};
pub use coordinators::{AddPartitionsRetry, CoordinatorLogConfig, CoordinatorsConfig};
pub use error::ConfigError;
pub use group_protocols::GroupProtocols;
pub use jaas::LoginModules;
pub use judge::{Judgement, judge};
pub use listeners::{Endpoint, Listeners, SecurityProtocol};
pub use live::{LiveConfig, Subscriber};
pub use load::Sources;
pub use log_config::is_dropped_topic_key;
pub use oauth::{ClaimRules, KeySource, OauthConfig, Pace, truststore};
pub use peers::{ConnectTimeout, PeerConfig};
pub use sasl::{EnabledMechanism, SaslConfig, SaslIdentity, SaslListener};

use self::first_users::FirstUser;
use self::quorum::ListedNode;
use self::quota::Windows;
use broker_common::logging::LogFormat;
use controller::config_rules::{LeaderBalance, MetadataLimits};
use reader::Reader;
use settings::Layers;
use storage::CleanerConfig;

/// Everything that can be configured, of the type it is used as. Times are milliseconds and sizes
/// bytes unless a name says otherwise. Fields keep Kafka's names.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub node_id: i32,
    pub roles: ProcessRoles,
    pub rack: Option<String>,
    /// The cluster id to format empty directories with, if one was given.
    pub cluster_id: Option<String>,
    pub listeners: Listeners,
    /// None: everybody may do everything.
    pub authorizer: Option<Exceptions>,
    pub network: NetworkConfig,
    pub connections: ConnectionLimits,
    pub quotas: QuotaConfig,
    pub fetch: FetchConfig,
    pub replication: ReplicationConfig,
    pub storage: StorageConfig,
    pub topics: TopicDefaults,
    pub metadata_limits: MetadataLimits,
    /// The settings of the logs of a topic that sets nothing; see [`BrokerConfig::log_config`].
    pub log: storage::LogConfig,
    pub groups: GroupConfig,
    pub group_protocols: GroupProtocols,
    pub offsets: OffsetsConfig,
    pub producers: ProducerConfig,
    pub transactions: TransactionsConfig,
    pub share: ShareConfig,
    pub coordinators: CoordinatorsConfig,
    pub controller: ControllerConfig,
    pub peers: PeerConfig,
    pub durability: Durability,
    pub validate_compressed: ValidateCompressed,
    pub observe: ObserveConfig,
    pub http: HttpConfig,
    pub sasl: SaslConfig,
    layers: Layers,
}

/// What a node is (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessRoles {
    Broker,
    Controller,
    Both,
}

impl ProcessRoles {
    /// Whether it keeps logs and serves clients.
    pub fn is_broker(self) -> bool {
        matches!(self, Self::Broker | Self::Both)
    }

    /// Whether it takes part in the metadata quorum.
    pub fn is_controller(self) -> bool {
        matches!(self, Self::Controller | Self::Both)
    }
}

/// Sockets and requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConfig {
    /// None leaves the system's default, as -1 does in Kafka.
    pub socket_send_buffer_bytes: Option<usize>,
    pub socket_receive_buffer_bytes: Option<usize>,
    /// The largest request that is read; a longer one closes its connection.
    pub socket_request_max_bytes: usize,
    pub socket_listen_backlog_size: i32,
    /// Most bytes of all requests that are being handled; None: a share of the memory there is.
    pub queued_max_request_bytes: Option<u64>,
    /// Most topic partitions one DescribeTopicPartitions answer lists.
    pub max_request_partition_size_limit: usize,
}

/// How many connections there may be and how long they may idle.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionLimits {
    /// None: idle connections are never closed.
    pub connections_max_idle_ms: Option<u64>,
    pub max_connections: usize,
    pub max_connections_per_ip: usize,
    /// Address or host name -> its own limit.
    pub max_connections_per_ip_overrides: Vec<(String, usize)>,
    pub rates: ConnectionRateConfig,
}

/// How many connections there may be a second (`max.connection.creation.rate`).
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionRateConfig {
    /// To all listeners together, but for the exempt one.
    pub of_broker: f64,
    pub by_listener: BTreeMap<String, f64>,
    /// The brokers' own listener, if there are others: clients must not keep brokers out.
    pub exempt: Option<String>,
}

/// Over how long the use of the broker is measured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaConfig {
    /// By clients: bytes, processor time, connections.
    pub clients: Windows,
    /// Of the controller: topics and partitions made and deleted.
    pub mutations: Windows,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchConfig {
    pub fetch_max_bytes: usize,
    /// Most incremental fetch sessions that are kept (KIP-227).
    pub max_incremental_fetch_session_cache_slots: usize,
    /// `barnabas.session.cache.max.bytes`: applies separately to fetch sessions, share sessions and share partitions.
    pub session_cache_max_bytes: usize,
}

/// How followers fetch, and when they count as lagging.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationConfig {
    pub replica_lag_time_max_ms: i64,
    /// Whether `replica.lag.time.max.ms` is set explicitly.
    pub is_lag_time_configured: bool,
    pub replica_fetch_wait_max_ms: i32,
    pub replica_fetch_min_bytes: i32,
    /// Of one partition.
    pub replica_fetch_max_bytes: i32,
    /// Of one answer.
    pub replica_fetch_response_max_bytes: i32,
    pub replica_fetch_backoff_ms: u64,
    pub replica_socket_timeout_ms: u64,
    /// Connections to each leader.
    pub num_replica_fetchers: u64,
    pub replica_high_watermark_checkpoint_interval_ms: u64,
    pub replica_selector: ReplicaSelector,
    /// In bytes a second, for replicas that are not in sync; None: no limit.
    pub leader_throttled_rate: Option<u64>,
    pub follower_throttled_rate: Option<u64>,
}

/// From which replica consumers are told to read (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaSelector {
    Leader,
    /// One in the consumer's own rack.
    RackAware,
}

/// Where the logs lie and how they are looked after.
#[derive(Debug, Clone, PartialEq)]
pub struct StorageConfig {
    pub log_dirs: Vec<PathBuf>,
    pub num_recovery_threads_per_data_dir: usize,
    pub log_retention_check_interval_ms: u64,
    pub log_flush_offset_checkpoint_interval_ms: u64,
    pub log_flush_start_offset_checkpoint_interval_ms: u64,
    /// None: never.
    pub scrub_interval_ms: Option<u64>,
    pub scrub_bytes_per_second: u64,
    pub cleaner: CleanerConfig,
}

/// How topics are created when the request does not say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDefaults {
    pub num_partitions: i32,
    /// Never more than the cluster has brokers.
    pub default_replication_factor: i16,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub leader_balance: LeaderBalance,
}

/// The classic group protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    pub group_initial_rebalance_delay_ms: i64,
    pub group_min_session_timeout_ms: i64,
    pub group_max_session_timeout_ms: i64,
    pub group_max_size: usize,
    /// Of the newer consumer protocol.
    pub consumer: groups::ConsumerConfig,
    /// Of Kafka Streams.
    pub streams: groups::StreamsConfig,
}

/// Committed offsets and the topic that holds them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetsConfig {
    pub offset_metadata_max_bytes: usize,
    pub offsets_commit_timeout_ms: u64,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_topic_num_partitions: i32,
    /// Never more than the cluster has brokers.
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
}

/// Idempotent producers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerConfig {
    pub producer_id_expiration_ms: i64,
    pub producer_id_expiration_check_interval_ms: i64,
}

/// Transactions and the topic that holds their state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionsConfig {
    pub transaction_max_timeout_ms: i32,
    pub transactional_id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub abort_grace_ms: i64,
    /// `transaction.partition.verification.enable`
    pub partition_verification: bool,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub remove_expired_cleanup_interval_ms: i64,
    pub state_log_num_partitions: i32,
    /// Never more than the cluster has brokers.
    pub state_log_replication_factor: i16,
    pub state_log_min_isr: i32,
    pub state_log_segment_bytes: i32,
}

/// Share groups and the topic that holds their state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    /// `group.share.max.share.sessions`
    pub max_sessions: usize,
    pub members: groups::ShareMembersConfig,
    /// `errors.deadletterqueue.topic.name.prefix`
    pub dead_letter_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`
    pub creates_dead_letter_topics: bool,
    pub state_topic_num_partitions: i32,
    /// Never more than the cluster has brokers.
    pub state_topic_replication_factor: i16,
    pub state_topic_min_isr: i32,
    pub state_topic_segment_bytes: i32,
}

/// The metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerConfig {
    /// All nodes of the quorum; empty where this one is alone.
    pub quorum: Vec<ListedNode>,
    /// The directory under which the metadata lies.
    pub metadata_log_dir: PathBuf,
    /// None: the controller's own default, which keeps a start short.
    pub metadata_log_max_record_bytes_between_snapshots: Option<u64>,
    pub broker_heartbeat_interval_ms: u64,
    pub broker_session_timeout_ms: i64,
    /// `controlled.shutdown.enable`
    pub controlled_shutdown: bool,
    /// `barnabas.shutdown.redirect.ms`
    pub shutdown_redirect_ms: u64,
    /// Whom the cluster gets if it has never heard of them.
    pub first_users: Vec<FirstUser>,
}

/// What an acks=all answer promises (`barnabas.durability`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Survives the loss of power of any one machine.
    PowerLoss,
    /// In the page cache of every in-sync replica, as Kafka has it.
    Kafka,
}

/// How far compressed batches are validated (`barnabas.validate.compressed`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidateCompressed {
    Full,
    Header,
}

/// Logging, and what clients tell of themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObserveConfig {
    /// Largest metrics message that a client may push.
    pub telemetry_max_bytes: usize,
    /// Directives of tracing's `EnvFilter`: `info`, or `info,broker::group=debug`.
    pub log_level: String,
    pub log_format: LogFormat,
}

/// `barnabas.http.*`: metrics and the page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpConfig {
    /// Empty for nowhere.
    pub listeners: Vec<Endpoint>,
    /// Somebody has named the listeners: the node does not start without them.
    pub is_asked_for: bool,
    /// Further names by which browsers reach this node.
    pub names: Vec<String>,
    /// Whoever sees the page may change things by it, also without a login.
    pub takes_changes: bool,
    /// The address of a schema registry; it may hold a password.
    pub registry: Option<secret::Secret>,
}

/// A configuration and what to say about it once logging is up.
#[derive(Debug)]
pub struct Loaded {
    pub config: BrokerConfig,
    /// For the log at level info.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

impl BrokerConfig {
    /// Reads, merges and checks everything that `sources` name.
    ///
    /// # Errors
    /// The first setting that cannot be honoured, in one sentence.
    pub fn load(sources: &Sources) -> Result<Loaded, ConfigError> {
        let load::Merged { mut settings, cluster_id, notes, mut warnings } = sources.merge()?;
        check::settings(&settings, &mut warnings)?;
        load::mirror_node_id(&mut settings);
        let mut layers = Layers { fixed: Arc::new(settings), ..Layers::default() };
        layers.jaas_file = Arc::new(sasl::read_jaas_file(&layers)?);
        if layers.given("log.dirs").or(layers.given("log.dir")).is_none() {
            let default = "/tmp/kafka-logs, which may be erased when the machine restarts";
            warnings
                .push(format!("log.dirs is not set: data is stored in Kafka's default, {default}"));
        }
        let mut config = Self::from_layers(layers, &mut warnings)?;
        config.cluster_id = cluster_id;
        warnings.extend(advice::advice(&config));
        Ok(Loaded { config, notes, warnings })
    }

    /// The settings this configuration was made from, and where they were given.
    pub fn layers(&self) -> &Layers {
        &self.layers
    }

    /// What `ssl.*` says for one listener, which need not be one of this node: it speaks to others by theirs.
    ///
    /// # Errors
    /// Keys that contradict each other.
    pub fn tls(&self, listener: &str) -> Result<tls::TlsConfig, ConfigError> {
        tls::TlsConfig::of(&self.layers, listener, self.listeners.protocol(listener))
    }

    /// The hosts to which clients or other nodes are sent for a listener of this node.
    pub fn hosts_of(&self, listener: &str) -> Vec<&str> {
        let Listeners { advertised, controller, advertised_controller, .. } = &self.listeners;
        if controller.first().is_none_or(|first| first.name != listener) {
            let own = advertised.iter().filter(|endpoint| endpoint.name == listener);
            return own.map(|endpoint| &*endpoint.host).collect();
        }
        // The list of voters is what the others go by.
        let is_me = |node: &&ListedNode| node.node_id == Some(self.node_id);
        let listed = self.controller.quorum.iter().find(is_me).map(|node| &*node.address.host);
        let advertised = advertised_controller.iter().map(|endpoint| &*endpoint.host);
        listed.into_iter().chain(advertised).take(1).collect()
    }

    fn from_layers(layers: Layers, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        check::cross(&layers)?;
        let node_id = check::node_id(&layers)?;
        let roles = quorum::roles(&layers)?;
        let quorum = quorum::listed(&layers, node_id, roles)?;
        let host_name = host_name();
        let listeners = listeners::build(&layers, &host_name, roles, !quorum.is_empty())?;
        let read = Reader::new(&layers, quorum::brokers(roles, &quorum, &listeners))?;
        let authorizer = authorizer::build(&layers, &listeners, warnings)?;
        let endpoints = listeners.advertised.iter().chain(&listeners.controller);
        let own_hosts: Vec<&str> =
            endpoints.map(|endpoint| &*endpoint.host).chain([&*host_name]).collect();
        if roles.is_controller() {
            warnings.extend(quorum::one_address(&layers, &own_hosts));
        }
        let own = listeners.bound.iter().chain(&listeners.controller);
        for name in own.map(|endpoint| &endpoint.name) {
            let protocol = listeners.protocol(name);
            if protocol.has_tls() {
                warnings.extend(tls::TlsConfig::of(&layers, name, protocol)?.warning());
            }
        }
        let storage = read.storage();
        let sasl = SaslConfig::read(&layers, &listeners, !quorum.is_empty())?;
        let connections = read.connections(&listeners);
        warnings.extend(sasl.warnings());
        Ok(Self {
            node_id,
            roles,
            rack: read.text("broker.rack"),
            cluster_id: None,
            listeners,
            authorizer,
            network: read.network(),
            connections,
            quotas: read.quotas(),
            fetch: read.fetch(),
            replication: read.replication(warnings),
            topics: read.topics(warnings),
            metadata_limits: read.metadata_limits(),
            log: log_config::defaults(&layers),
            groups: read.groups(warnings),
            group_protocols: GroupProtocols::read(&read)?,
            offsets: read.offsets(warnings),
            producers: read.producers(),
            transactions: read.transactions(warnings),
            share: read.share(warnings),
            coordinators: CoordinatorsConfig::read(&read)?,
            controller: read.controller(&storage, quorum)?,
            storage,
            peers: PeerConfig::read(&read),
            durability: read.durability(),
            validate_compressed: read.validate_compressed(),
            observe: read.observe(),
            http: read.http()?,
            sasl,
            layers,
        })
    }
}

/// This machine's name, which is advertised for listeners without a host.
fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

pub mod first_users;
pub mod groups;
pub mod quota;
pub mod secret;
#[cfg(test)]
mod tests;
