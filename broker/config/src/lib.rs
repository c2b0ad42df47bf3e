//! Broker configuration: turns Kafka's properties into one typed, validated, immutable [`BrokerConfig`].
//!
//! `settings` and `load` hold the given values and their origins, `table` defines every key, and `check` validates the
//! values. The rest of the broker reads only [`BrokerConfig`]. It is never modified in place: a dynamic change builds a
//! new one from the static configs with the dynamic ones on top ([`LiveConfig`]).
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod advice;
mod aiven;
pub mod alter;
mod authorizer;
mod balancer;
mod bitnami;
pub mod bucket;
mod check;
mod coordinators;
mod default_listener;
pub mod describe;
pub mod env;
mod error;
mod group_protocols;
pub mod hint;
mod image_console;
mod initial_topics;
mod jaas;
pub mod jvm;
pub mod kerberos;
mod listener_keys;
pub mod listeners;
mod live;
mod load;
mod log_config;
mod memory_defaults;
mod metadata_limits;
pub mod oauth;
mod peers;
pub mod policy;
pub mod properties;
mod protections;
mod providers;
pub mod quorum;
mod reader;
pub mod registry;
pub mod replica_defaults;
mod replica_fetchers;
mod report;
mod rules;
mod sasl;
pub mod schedule;
mod secrets;
pub mod settings;
pub mod share_group;
mod static_retention;
pub mod table;
mod tier;
pub mod tls;
pub mod value;
mod zookeeper;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use node_common::logging::LogFormat;
use protocol_codec::BrokerId;
use storage_types::CleanerConfig;

use self::bootstrap_users::BootstrapUser;
use self::quorum::{ConfiguredController, QuorumKind};
use self::quota::Windows;
pub use authorizer::{AuthorizerConfig, WEAKER_SECURITY, listed_principals};
pub use balancer::BalancerConfig;
pub use bucket::BucketConfig;
use controller::command::NewTopic;
use controller::config_rules::{LeaderBalance, MetadataLimits};
pub use coordinators::{AddPartitionsRetry, CoordinatorLogConfig, CoordinatorsConfig};
pub use default_listener::DEFAULT_LISTENER;
pub use error::ConfigError;
pub use group_protocols::GroupProtocols;
pub use jaas::LoginModules;
pub use listeners::{Endpoint, Listeners, SecurityProtocol};
pub use live::{LiveConfig, Subscriber};
pub use load::{KAFKA_LOG_DIR, Sources};
pub use oauth::{ClaimRules, JwksRefresh, KeySource, OauthConfig};
pub use peers::{ConnectTimeout, PeerConfig};
pub use providers::resolve_client_references;
use reader::Reader;
pub use reader::connections::{ConnectionLimits, ConnectionRateConfig};
pub use registry::BuiltInRegistryConfig;
pub use report::{ValidationReport, validate_sources};
pub use sasl::{EnabledMechanism, SaslConfig, SaslIdentity, SaslListener};
pub use schedule::{IMMUTABLE_TOPIC_KEYS, ScheduleConfig, ScheduleLimits};
use settings::Layers;
pub use storage_types::Durability;
pub use tier::TierConfig;

/// The complete typed configuration of a node. Fields keep Kafka's names. Times are in milliseconds and sizes in bytes,
/// unless the name has another unit.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub node_id: BrokerId,
    pub roles: ProcessRoles,
    pub rack: Option<String>,
    /// The cluster ID to format empty directories with, if one was given.
    pub cluster_id: Option<String>,
    /// The options of `kafka-storage format` in `STORAGE_FORMAT_ARGS`, without those that set configs.
    pub format_args: Vec<String>,
    pub listeners: Listeners,
    /// `None` if no authorizer is configured, which allows all operations.
    pub authorizer: Option<AuthorizerConfig>,
    pub network: NetworkConfig,
    pub connections: ConnectionLimits,
    pub quotas: QuotaConfig,
    pub fetch: FetchConfig,
    pub replication: ReplicationConfig,
    pub storage: StorageConfig,
    pub topics: TopicDefaults,
    /// The topics to create at startup (`barnabas.create.topics`).
    pub initial_topics: Vec<NewTopic>,
    pub metadata_limits: MetadataLimits,
    /// The log config of a topic without overrides. See [`BrokerConfig::log_config`].
    pub log: storage_types::LogConfig,
    pub groups: GroupConfig,
    pub group_protocols: GroupProtocols,
    pub offsets: OffsetsConfig,
    pub producers: ProducerConfig,
    pub transactions: TransactionsConfig,
    pub share: ShareConfig,
    pub coordinators: CoordinatorsConfig,
    pub controller: ControllerConfig,
    pub peers: PeerConfig,
    pub balancer: BalancerConfig,
    pub schedule: ScheduleLimits,
    /// `barnabas.mirror.config.dir`.
    pub mirror_config_dir: PathBuf,
    /// `None` if tiered storage is disabled on this node.
    pub tier: Option<TierConfig>,
    pub validate_compressed: ValidateCompressed,
    /// `barnabas.validate.max.decompressed.bytes`.
    pub max_decompressed_batch_bytes: i64,
    /// `barnabas.clock.confirm.ms`.
    pub clock_confirm_ms: i64,
    pub observability: ObservabilityConfig,
    pub http: HttpConfig,
    pub registry: BuiltInRegistryConfig,
    pub sasl: SaslConfig,
    layers: Layers,
}

/// The roles of a node (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessRoles {
    Broker,
    Controller,
    Both,
}

impl ProcessRoles {
    /// Returns whether the node hosts partitions and serves clients.
    pub fn is_broker(self) -> bool {
        matches!(self, Self::Broker | Self::Both)
    }

    /// Returns whether the node is part of the metadata quorum.
    pub fn is_controller(self) -> bool {
        matches!(self, Self::Controller | Self::Both)
    }
}

/// Socket and request limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConfig {
    /// `None` uses the OS default, like -1 in Kafka.
    pub socket_send_buffer_bytes: Option<usize>,
    pub socket_receive_buffer_bytes: Option<usize>,
    /// Whether busy connections may get larger buffers, which is the case if neither size is set explicitly.
    pub socket_buffers_may_grow: bool,
    /// The maximum request size. A larger request closes its connection.
    pub socket_request_max_bytes: usize,
    pub socket_listen_backlog_size: i32,
    /// The maximum total size of the requests in progress. `None` uses a fraction of the available memory.
    pub queued_max_request_bytes: Option<u64>,
    /// The maximum number of partitions in one DescribeTopicPartitions response.
    pub max_request_partition_size_limit: usize,
}

/// The sample windows of quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaConfig {
    /// The windows of the bandwidth, request time and connection rate quotas.
    pub clients: Windows,
    /// The windows of the controller mutation quota.
    pub mutations: Windows,
}

/// Limits on fetch responses and fetch sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchConfig {
    pub fetch_max_bytes: usize,
    /// The maximum number of cached incremental fetch sessions (KIP-227).
    pub max_incremental_fetch_session_cache_slots: usize,
    /// `barnabas.session.cache.max.bytes`: applies separately to fetch sessions and share sessions.
    pub session_cache_max_bytes: usize,
    /// The same key for loaded share partitions. Its default is higher, because they cannot be evicted.
    pub share_partitions_max_bytes: usize,
}

/// The configuration of replica fetchers and of ISR lag detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationConfig {
    pub replica_lag_time_max_ms: i64,
    /// Whether `replica.lag.time.max.ms` is set explicitly.
    pub is_lag_time_configured: bool,
    pub replica_fetch_wait_max_ms: i32,
    pub replica_fetch_min_bytes: i32,
    /// The limit per partition.
    pub replica_fetch_max_bytes: i32,
    /// The limit per response.
    pub replica_fetch_response_max_bytes: i32,
    pub replica_fetch_backoff_ms: u64,
    pub replica_socket_timeout_ms: u64,
    /// The number of connections to each leader.
    pub num_replica_fetchers: u64,
    pub replica_high_watermark_checkpoint_interval_ms: u64,
    pub replica_selector: ReplicaSelector,
    /// In bytes per second, for replicas that are not in sync. `None` means unlimited.
    pub leader_throttled_rate: Option<u64>,
    pub follower_throttled_rate: Option<u64>,
    /// `barnabas.reassignment.max.bytes.per.second`.
    pub reassignment_rate: u64,
    /// `barnabas.replication.transport.interval.ms`.
    pub transport_interval: Duration,
    /// `barnabas.replication.transport.min.bytes`.
    pub transport_min_bytes: u64,
}

/// Selects the replica that consumers fetch from (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaSelector {
    Leader,
    /// A replica in the consumer's rack.
    RackAware,
}

/// The log directories and their background tasks.
#[derive(Debug, Clone, PartialEq)]
pub struct StorageConfig {
    pub log_dirs: Vec<PathBuf>,
    /// `cordoned.log.dirs`, with `*` expanded to all of `log_dirs`.
    pub cordoned_log_dirs: Vec<PathBuf>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, or the built-in limit if it is not set.
    pub move_bytes_per_second: u64,
    pub num_recovery_threads_per_data_dir: usize,
    pub log_retention_check_interval_ms: u64,
    pub log_flush_offset_checkpoint_interval_ms: u64,
    pub log_flush_start_offset_checkpoint_interval_ms: u64,
    /// `None` disables the scrub.
    pub scrub_interval_ms: Option<u64>,
    pub scrub_bytes_per_second: u64,
    /// `barnabas.disk.hang.timeout.ms`
    pub disk_hang_timeout_ms: u64,
    pub cleaner: CleanerConfig,
}

/// Defaults and policies for topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDefaults {
    pub num_partitions: i32,
    /// It is 1 on a node that no other one can join.
    pub default_replication_factor: i16,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub leader_balance: LeaderBalance,
}

/// The configuration of the group coordinator. The `group_*` fields apply to the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    pub group_initial_rebalance_delay_ms: i64,
    pub group_min_session_timeout_ms: i64,
    pub group_max_session_timeout_ms: i64,
    pub group_max_size: usize,
    /// The configuration of consumer groups (KIP-848).
    pub consumer: groups::ConsumerGroupConfig,
    /// The configuration of streams groups (KIP-1071).
    pub streams: groups::StreamsConfig,
}

/// The configuration of committed offsets and `__consumer_offsets`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetsConfig {
    /// `barnabas.offsets.commit.new.partitions`
    pub commits_new_partitions: bool,
    /// `barnabas.lag.stall.timeout.ms`
    pub stall_timeout_ms: i64,
    pub offset_metadata_max_bytes: usize,
    pub offsets_commit_timeout_ms: u64,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_topic_num_partitions: i32,
    /// It is 1 on a node that no other one can join.
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
}

/// The expiration of idempotent producer state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerConfig {
    pub producer_id_expiration_ms: i64,
    pub producer_id_expiration_check_interval_ms: i64,
    /// `barnabas.producer.id.min.idle.ms`
    pub producer_id_min_idle_ms: i64,
}

/// The configuration of transactions and `__transaction_state`.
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
    /// It is 1 on a node that no other one can join.
    pub state_log_replication_factor: i16,
    pub state_log_min_isr: i32,
    pub state_log_segment_bytes: i32,
}

/// The configuration of share groups and `__share_group_state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    /// `group.share.max.share.sessions`
    pub max_sessions: usize,
    pub members: groups::MembershipConfig,
    /// `errors.deadletterqueue.topic.name.prefix`
    pub dead_letter_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`
    pub creates_dead_letter_topics: bool,
    pub state_topic_num_partitions: i32,
    /// It is 1 on a node that no other one can join.
    pub state_topic_replication_factor: i16,
    pub state_topic_min_isr: i32,
    pub state_topic_segment_bytes: i32,
}

/// The configuration of the metadata quorum and of broker sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerConfig {
    /// The configured controllers. Empty if the configuration names no node other than this one.
    pub quorum: Vec<ConfiguredController>,
    pub quorum_kind: QuorumKind,
    /// The directory that contains the metadata log.
    pub metadata_log_dir: PathBuf,
    /// `None` uses the controller's own default, which keeps startup fast.
    pub metadata_log_max_record_bytes_between_snapshots: Option<u64>,
    /// 0 disables periodic snapshots.
    pub metadata_log_max_snapshot_interval_ms: u64,
    pub broker_heartbeat_interval_ms: u64,
    pub broker_session_timeout_ms: i64,
    /// `controlled.shutdown.enable`
    pub controlled_shutdown: bool,
    /// `barnabas.shutdown.redirect.ms`
    pub shutdown_redirect_ms: u64,
    /// The users to create if the cluster has never had them.
    pub bootstrap_users: Vec<BootstrapUser>,
}

/// How thoroughly compressed batches are validated (`barnabas.validate.compressed`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidateCompressed {
    Full,
    Header,
}

/// The configuration of logging and client telemetry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservabilityConfig {
    /// The maximum size of a metrics payload that a client may push.
    pub telemetry_max_bytes: usize,
    /// Directives of tracing's `Targets` filter: `info`, or `info,broker::group=debug`.
    pub log_level: String,
    pub log_format: LogFormat,
}

/// `barnabas.http.*`: the metrics endpoint and the web console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpConfig {
    /// The listeners of the web console, named `HTTP` or `HTTPS`. Empty if it is disabled.
    pub listeners: Vec<Endpoint>,
    /// The listeners of `/metrics`, named `HTTP` or `METRICS`. `None` if those of the web console serve it.
    pub metrics_listeners: Option<Vec<Endpoint>>,
    /// Whether the listeners were configured explicitly. If so, startup fails when they cannot be bound.
    pub is_explicit: bool,
    /// Whether the node runs in the container image, where browsers reach it only through a published port.
    pub in_image: bool,
    /// Whether `/metrics` needs neither credentials nor an ACL, even on a secured node.
    pub has_public_metrics: bool,
    /// The size of the metrics above which they omit detail.
    pub metrics_max_bytes: usize,
    /// Additional host names by which browsers reach this node.
    pub names: Vec<String>,
    /// The name that the web console shows for the cluster.
    pub cluster_name: Option<String>,
    /// The proxies whose `X-Forwarded-For` header names the client.
    pub trusted_proxies: Vec<controller::acl::HostPattern>,
    /// Whether console users may make changes, even without authentication.
    pub allows_changes: bool,
    /// The URL of a schema registry. It may contain a password.
    pub registry: Option<secret::Secret>,
    /// `None` if the console has no single sign-on.
    pub oidc: Option<oauth::OidcConfig>,
}

impl HttpConfig {
    /// Returns the listeners of the web console and of the metrics.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.listeners.iter().chain(self.metrics_listeners.iter().flatten())
    }
}

/// A loaded configuration and the messages to log once logging is initialized.
#[derive(Debug)]
pub struct LoadedConfig {
    pub config: BrokerConfig,
    /// Messages to log at info level.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

impl BrokerConfig {
    /// Reads, merges and validates the configuration from `sources`.
    ///
    /// # Errors
    /// [`ConfigError`] for the first config that is invalid or unsupported.
    pub fn load(sources: &Sources) -> Result<LoadedConfig, ConfigError> {
        Self::load_onto(sources, Layers::default())
    }

    /// Like [`BrokerConfig::load`], but leaves `sasl` empty. Scripts format directories without the `KAFKA_OPTS` that
    /// name the broker's JAAS file.
    ///
    /// # Errors
    /// [`ConfigError`] for the first other config that is invalid or unsupported.
    pub fn load_without_sasl(sources: &Sources) -> Result<LoadedConfig, ConfigError> {
        Self::load_onto(sources, Layers { skips_sasl: true, ..Layers::default() })
    }

    fn load_onto(sources: &Sources, empty: Layers) -> Result<LoadedConfig, ConfigError> {
        let load::Merged { mut settings, cluster_id, format_args, notes, mut warnings, in_image } =
            sources.merge()?;
        check::validate_values(&settings, &mut warnings)?;
        load::mirror_node_id(&mut settings);
        let mut layers = Layers { static_configs: Arc::new(settings), in_image, ..empty };
        layers.jvm = Arc::new(jvm::SystemProperties::load(&sources.environment, &mut warnings)?);
        layers.strimzi = Arc::new(oauth::global_options(&layers.jvm, &sources.environment));
        layers.jaas_file = Arc::new(sasl::read_jaas_file(&layers)?);
        if let Some(dir) = layers.implicit_log_dir() {
            warnings.push(format!("log.dirs is not set: data is stored in {dir}"));
        }
        let mut config = Self::from_layers(layers, &mut warnings)?;
        if let Some(setting) = image_console::built_in(&config) {
            let mut layers = config.layers.clone();
            Arc::make_mut(&mut layers.static_configs)
                .insert(image_console::KEY.to_owned(), setting);
            config = Self::from_layers(layers, &mut Vec::new())?;
        }
        config.cluster_id = cluster_id;
        config.format_args = format_args;
        jvm::check_restrictions(&config)?;
        warnings.extend(jvm::scope_warnings(&config));
        zookeeper::check(&config)?;
        warnings.extend(initial_topics::warnings(&config));
        warnings.extend(advice::advice(&config));
        warnings.extend(advice::console_without_login(&config));
        warnings.extend(advice::unmatched_prefixes(&config));
        Ok(LoadedConfig { config, notes, warnings })
    }

    /// Returns the raw configs that this configuration was built from, with their origins.
    pub fn layers(&self) -> &Layers {
        &self.layers
    }

    /// Returns the JVM system properties from `KAFKA_OPTS` and similar variables.
    pub fn jvm(&self) -> &jvm::SystemProperties {
        &self.layers.jvm
    }

    /// Returns the `ssl.*` configs of a listener. It may be a listener of other nodes that this node connects to.
    ///
    /// # Errors
    /// [`ConfigError`] if the configs contradict each other.
    pub fn tls(&self, listener: &str) -> Result<tls::TlsConfig, ConfigError> {
        tls::TlsConfig::for_listener(&self.layers, listener, self.listeners.protocol(listener))
    }

    /// Returns the host names that clients or other nodes use to reach a listener of this node.
    pub fn advertised_hosts(&self, listener: &str) -> Vec<&str> {
        let Listeners { advertised, controller, advertised_controller, .. } = &self.listeners;
        if controller.first().is_none_or(|first| first.name != listener) {
            let own = advertised.iter().filter(|endpoint| endpoint.name == listener);
            return own.map(|endpoint| &*endpoint.host).collect();
        }
        // Other nodes use the address in the voter list.
        let is_local = |node: &&ConfiguredController| node.node_id == Some(self.node_id);
        let listed = self.controller.quorum.iter().find(is_local).map(|node| &*node.address.host);
        let advertised = advertised_controller.iter().map(|endpoint| &*endpoint.host);
        listed.into_iter().chain(advertised).take(1).collect()
    }

    fn from_layers(layers: Layers, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        check::validate_constraints(&layers)?;
        let node_id = check::node_id(&layers)?;
        let roles = quorum::roles(&layers)?;
        let mut quorum = quorum::listed(&layers, node_id, roles)?;
        let needs_listener = quorum.iter().any(|node| node.node_id != Some(node_id));
        let listeners = listeners::build(&layers, &host_name(), roles, needs_listener)?;
        let quorum_kind = quorum::classify(&mut quorum, node_id, &listeners);
        let read = Reader::new(&layers, quorum::is_standalone(roles, &listeners))?;
        let authorizer = authorizer::build(&layers, &listeners, warnings)?;
        let own = listeners.bound.iter().chain(&listeners.controller);
        for name in own.map(|endpoint| &endpoint.name) {
            let protocol = listeners.protocol(name);
            if protocol.has_tls() {
                warnings.extend(tls::TlsConfig::for_listener(&layers, name, protocol)?.warning());
            }
        }
        let storage = read.storage();
        let sasl = match layers.skips_sasl {
            true => SaslConfig::default(),
            false => SaslConfig::read(&layers, &listeners, !quorum.is_empty())?,
        };
        let connections = read.connections(&listeners);
        warnings.extend(sasl.warnings());
        Ok(Self {
            node_id,
            roles,
            rack: read.text("broker.rack"),
            cluster_id: None,
            format_args: Vec::new(),
            listeners,
            authorizer,
            network: read.network(),
            connections,
            quotas: read.quotas(),
            fetch: read.fetch(),
            replication: read.replication(warnings),
            topics: read.topics(warnings),
            initial_topics: initial_topics::read(&layers)?,
            metadata_limits: read.metadata_limits(roles.is_broker()),
            log: log_config::defaults(&layers),
            groups: read.groups(warnings),
            group_protocols: GroupProtocols::read(&read)?,
            offsets: read.offsets(warnings),
            producers: read.producers(),
            transactions: read.transactions(warnings),
            share: read.share(warnings),
            coordinators: CoordinatorsConfig::read(&read)?,
            controller: read.controller(&storage, quorum, quorum_kind)?,
            storage,
            peers: PeerConfig::read(&read),
            balancer: BalancerConfig::read(&read),
            schedule: ScheduleLimits::read(&read),
            mirror_config_dir: read.text("barnabas.mirror.config.dir").unwrap_or_default().into(),
            tier: TierConfig::read(&read, roles)?,
            validate_compressed: read.validate_compressed(),
            max_decompressed_batch_bytes: read.number("barnabas.validate.max.decompressed.bytes"),
            clock_confirm_ms: read.number("barnabas.clock.confirm.ms"),
            observability: read.observe(),
            http: read.http()?,
            registry: read.built_in_registry(roles.is_broker())?,
            sasl,
            layers,
        })
    }
}

/// Returns the machine's host name, which is advertised for listeners without a host.
fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

pub mod bootstrap_users;
pub mod groups;
pub mod quota;
pub mod secret;
#[cfg(test)]
mod tests;
