//! Converts validated configs to the typed parts of [`BrokerConfig`](super::BrokerConfig).
//!
//! All values are parsed when the reader is created, so reading cannot fail. A name or type that does not match the
//! table is a bug, and fails a debug assertion in any test that loads a configuration.

pub(super) mod connections;
mod proxies;

use std::collections::HashMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use controller::config_rules::LeaderBalance;
use node_common::logging::LogFormat;
use node_common::memory::defaults;
use storage_types::CleanerConfig;

use super::error::ConfigError;
use super::listeners::{HTTP, HTTPS, METRICS};
use super::secret::Secret;
use super::settings::{Layers, Origin};
use super::table::{self, Scope};
use super::value::Value;
use super::{
    BuiltInRegistryConfig, ControllerConfig, Endpoint, FetchConfig, GroupConfig, HttpConfig,
    NetworkConfig, ObservabilityConfig, OffsetsConfig, ProducerConfig, QuotaConfig,
    ReplicaSelector, ReplicationConfig, ShareConfig, StorageConfig, TopicDefaults,
    TransactionsConfig, ValidateCompressed,
};
use crate::bootstrap_users;
use crate::bootstrap_users::BootstrapUser;
use crate::groups::Assignor;
use crate::groups::MembershipConfig;
use crate::groups::{AssignmentInterval, ConsumerGroupConfig, MigrationPolicy, StreamsConfig};
use crate::memory_defaults::dedupe_buffer_bytes;
use crate::quorum::{ConfiguredController, QuorumKind};
use crate::quota::Windows;
use crate::replica_fetchers;

/// The key that lists the bootstrap SCRAM users.
pub(super) const ADD_SCRAM: &str = "barnabas.add.scram";

pub(super) struct Reader<'a> {
    layers: &'a Layers,
    values: HashMap<&'static str, Value>,
    /// Whether no other node can join this one, which caps the replication factors at 1.
    is_standalone: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(layers: &'a Layers, is_standalone: bool) -> Result<Self, ConfigError> {
        let mut values = HashMap::new();
        for key in table::keys(Scope::Broker) {
            let value = layers
                .value(key.name)
                .map_err(|invalid| ConfigError::value(key.name, layers.get(key.name), invalid))?;
            if let Some(value) = value {
                values.insert(key.name, value);
            }
        }
        Ok(Self { layers, values, is_standalone })
    }

    pub(super) fn number(&self, name: &str) -> i64 {
        match self.values.get(name) {
            Some(Value::Number(number)) => *number,
            other => type_mismatch(name, other),
        }
    }

    /// Returns a number. A negative value counts as 0.
    fn unsigned(&self, name: &str) -> u64 {
        u64::try_from(self.number(name)).unwrap_or(0)
    }

    /// Returns a duration in milliseconds. A negative value counts as 0.
    pub(super) fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(self.unsigned(name))
    }

    /// Returns a number only if it is set explicitly, for keys whose default differs from Kafka's.
    pub(super) fn explicit(&self, name: &str) -> Option<i64> {
        self.layers.get(name).map(|_| self.number(name))
    }

    /// Returns a duration in milliseconds only if it is set explicitly.
    pub(super) fn explicit_millis(&self, name: &str) -> Option<Duration> {
        self.layers.get(name).map(|_| self.millis(name))
    }

    fn size(&self, name: &str) -> usize {
        usize::try_from(self.number(name)).unwrap_or(0)
    }

    /// Returns the size of a memory budget if it is set explicitly, and otherwise `default`, which depends on the memory.
    pub(super) fn budget(&self, name: &str, default: usize) -> usize {
        self.layers.get(name).map_or(default, |_| self.size(name))
    }

    fn int(&self, name: &str) -> i32 {
        i32::try_from(self.number(name)).unwrap_or(i32::MAX)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        match self.values.get(name) {
            Some(Value::Boolean(flag)) => *flag,
            other => type_mismatch(name, other),
        }
    }

    /// Returns a flag only if it is set explicitly.
    pub(super) fn explicit_flag(&self, name: &str) -> Option<bool> {
        self.layers.get(name).map(|_| self.flag(name))
    }

    fn double(&self, name: &str) -> f64 {
        match self.values.get(name) {
            Some(Value::Double(number)) => *number,
            other => type_mismatch(name, other),
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        match self.values.get(name) {
            Some(Value::Text(text)) => Some(text.clone()),
            None => None,
            other => type_mismatch(name, other),
        }
    }

    /// Returns the text of a config of any type, unless it is unset or empty.
    pub(super) fn given(&self, name: &str) -> Option<&'a str> {
        self.layers.get(name).map(|setting| setting.value.trim()).filter(|text| !text.is_empty())
    }

    pub(super) fn list(&self, name: &str) -> Option<Vec<String>> {
        match self.values.get(name) {
            Some(Value::List(list)) => Some(list.clone()),
            None => None,
            other => type_mismatch(name, other),
        }
    }

    /// Returns the error that rejects the configured value of `name`.
    pub(super) fn rejected(&self, name: &str, reason: impl Display) -> ConfigError {
        ConfigError::rejected(name, self.layers.get(name), reason)
    }

    pub(super) fn network(&self) -> NetworkConfig {
        let buffer = |name| usize::try_from(self.number(name)).ok();
        NetworkConfig {
            socket_send_buffer_bytes: buffer("socket.send.buffer.bytes"),
            socket_receive_buffer_bytes: buffer("socket.receive.buffer.bytes"),
            socket_buffers_may_grow: self.explicit("socket.send.buffer.bytes").is_none()
                && self.explicit("socket.receive.buffer.bytes").is_none(),
            socket_request_max_bytes: self.size("socket.request.max.bytes"),
            socket_listen_backlog_size: self.int("socket.listen.backlog.size"),
            queued_max_request_bytes: u64::try_from(self.number("queued.max.request.bytes"))
                .ok()
                .filter(|bytes| *bytes > 0),
            max_request_partition_size_limit: self.size("max.request.partition.size.limit"),
        }
    }

    pub(super) fn quotas(&self) -> QuotaConfig {
        let windows = |samples, seconds| Windows {
            samples: self.size(samples),
            sample_ms: self.number(seconds).saturating_mul(1000),
        };
        QuotaConfig {
            clients: windows("quota.window.num", "quota.window.size.seconds"),
            mutations: windows(
                "controller.quota.window.num",
                "controller.quota.window.size.seconds",
            ),
        }
    }

    pub(super) fn fetch(&self) -> FetchConfig {
        FetchConfig {
            fetch_max_bytes: self.size("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: self
                .size("max.incremental.fetch.session.cache.slots"),
            session_cache_max_bytes: self
                .budget("barnabas.session.cache.max.bytes", defaults::SESSION_CACHE.bytes()),
            share_partitions_max_bytes: self
                .budget("barnabas.session.cache.max.bytes", defaults::SHARE_PARTITIONS.bytes()),
        }
    }

    pub(super) fn replication(&self, warnings: &mut Vec<String>) -> ReplicationConfig {
        ReplicationConfig {
            replica_lag_time_max_ms: self.number("replica.lag.time.max.ms"),
            is_lag_time_configured: self.layers.get("replica.lag.time.max.ms").is_some(),
            replica_fetch_wait_max_ms: self.int("replica.fetch.wait.max.ms"),
            replica_fetch_min_bytes: self.int("replica.fetch.min.bytes"),
            replica_fetch_max_bytes: self.int("replica.fetch.max.bytes"),
            replica_fetch_response_max_bytes: self.int("replica.fetch.response.max.bytes"),
            transport_interval: self.millis("barnabas.replication.transport.interval.ms"),
            transport_min_bytes: self.unsigned("barnabas.replication.transport.min.bytes"),
            replica_fetch_backoff_ms: self.unsigned("replica.fetch.backoff.ms"),
            replica_socket_timeout_ms: self.unsigned("replica.socket.timeout.ms"),
            num_replica_fetchers: self
                .explicit(replica_fetchers::KEY)
                .map_or_else(replica_fetchers::default_count, i64::unsigned_abs),
            replica_high_watermark_checkpoint_interval_ms: self
                .unsigned("replica.high.watermark.checkpoint.interval.ms"),
            replica_selector: self.replica_selector(warnings),
            leader_throttled_rate: self.rate("leader.replication.throttled.rate"),
            follower_throttled_rate: self.rate("follower.replication.throttled.rate"),
            reassignment_rate: self.unsigned("barnabas.reassignment.max.bytes.per.second"),
        }
    }

    /// Returns a throttle rate, or `None` if it is not set.
    fn rate(&self, name: &str) -> Option<u64> {
        self.layers.get(name).map(|_| self.unsigned(name))
    }

    /// Maps the class name to one of Kafka's two selectors, which are built in.
    fn replica_selector(&self, warnings: &mut Vec<String>) -> ReplicaSelector {
        const KEY: &str = "replica.selector.class";
        match self.text(KEY).as_deref() {
            Some("org.apache.kafka.common.replica.RackAwareReplicaSelector") => {
                ReplicaSelector::RackAware
            }
            None | Some("org.apache.kafka.common.replica.LeaderSelector") => {
                ReplicaSelector::Leader
            }
            Some(other) => {
                warnings.push(format!(
                    "{KEY}={other}: Java classes cannot be loaded, so consumers read from \
                     leaders; org.apache.kafka.common.replica.RackAwareReplicaSelector is built in"
                ));
                ReplicaSelector::Leader
            }
        }
    }

    pub(super) fn storage(&self) -> StorageConfig {
        /// Kafka has no limit by default. This is the default of `barnabas.reassignment.max.bytes.per.second`.
        const DEFAULT_MOVE_BYTES_PER_SECOND: u64 = 100 << 20;
        let given = self.list("log.dirs").or_else(|| self.list("log.dir"));
        let given = given.unwrap_or_default();
        let cordoned = self.list("cordoned.log.dirs").unwrap_or_default();
        let cordoned = if cordoned == ["*"] { &given } else { &cordoned };
        let move_rate = self.rate("replica.alter.log.dirs.io.max.bytes.per.second");
        StorageConfig {
            log_dirs: given.iter().map(PathBuf::from).collect(),
            cordoned_log_dirs: cordoned.iter().map(PathBuf::from).collect(),
            move_bytes_per_second: move_rate.unwrap_or(DEFAULT_MOVE_BYTES_PER_SECOND),
            num_recovery_threads_per_data_dir: self.size("num.recovery.threads.per.data.dir"),
            log_retention_check_interval_ms: self.unsigned("log.retention.check.interval.ms"),
            log_flush_offset_checkpoint_interval_ms: self
                .unsigned("log.flush.offset.checkpoint.interval.ms"),
            log_flush_start_offset_checkpoint_interval_ms: self
                .unsigned("log.flush.start.offset.checkpoint.interval.ms"),
            scrub_interval_ms: u64::try_from(self.number("barnabas.scrub.interval.ms")).ok(),
            scrub_bytes_per_second: self.unsigned("barnabas.scrub.bytes.per.second"),
            disk_hang_timeout_ms: self.unsigned("barnabas.disk.hang.timeout.ms"),
            cleaner: self.cleaner(),
        }
    }

    fn cleaner(&self) -> CleanerConfig {
        let threads = self.size("log.cleaner.threads");
        let dedupe_bytes = dedupe_buffer_bytes(threads);
        CleanerConfig {
            enable: self.flag("log.cleaner.enable"),
            threads,
            dedupe_buffer_size: self.budget("log.cleaner.dedupe.buffer.size", dedupe_bytes) as u64,
            io_buffer_load_factor: self.double("log.cleaner.io.buffer.load.factor"),
            io_buffer_size: self.size("log.cleaner.io.buffer.size"),
            io_max_bytes_per_second: self.double("log.cleaner.io.max.bytes.per.second"),
            backoff_ms: self.unsigned("log.cleaner.backoff.ms"),
        }
    }

    pub(super) fn topics(&self, warnings: &mut Vec<String>) -> TopicDefaults {
        TopicDefaults {
            num_partitions: self.int("num.partitions"),
            default_replication_factor: self.replicas("default.replication.factor", warnings),
            auto_create_topics_enable: self.flag("auto.create.topics.enable"),
            delete_topic_enable: self.flag("delete.topic.enable"),
            leader_balance: LeaderBalance {
                check_interval_ms: self
                    .number("leader.imbalance.check.interval.seconds")
                    .saturating_mul(1000),
                auto_rebalance: self.flag("auto.leader.rebalance.enable"),
            },
        }
    }

    /// Reads a replication factor. It is capped only on a single node that no other node can join, because any other
    /// cluster can grow.
    fn replicas(&self, name: &str, warnings: &mut Vec<String>) -> i16 {
        let configured = self.number(name);
        let explicit = self.layers.get(name).filter(|setting| setting.origin != Origin::BuiltIn);
        let factor = if self.is_standalone { configured.min(1) } else { configured };
        if let Some(setting) = explicit.filter(|_| factor < configured) {
            let origin = &setting.origin;
            warnings.push(format!(
                "{origin}: {name}={configured}: using 1, because this is a single node without a \
                 controller listener. Set the key to 1, or configure a cluster."
            ));
        }
        i16::try_from(factor).unwrap_or(1)
    }

    pub(super) fn groups(&self, warnings: &mut Vec<String>) -> GroupConfig {
        GroupConfig {
            group_initial_rebalance_delay_ms: self.number("group.initial.rebalance.delay.ms"),
            group_min_session_timeout_ms: self.number("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: self.number("group.max.session.timeout.ms"),
            group_max_size: self.size("group.max.size"),
            consumer: self.consumer_groups(warnings),
            streams: self.streams_groups(),
        }
    }

    /// Reads the assignment interval of a group protocol. An unset interval is the minimum rather than Kafka's 1 s,
    /// which protects a coordinator that runs the assignor on its own thread.
    fn assignment(&self, protocol: &str) -> AssignmentInterval {
        let key = |bound: &str| format!("group.{protocol}.{bound}assignment.interval.ms");
        let ms_min = self.int(&key("min."));
        let ms_max = self.int(&key("max."));
        let ms = self.layers.get(&key("")).map_or(ms_min, |_| self.int(&key("")));
        AssignmentInterval { ms, ms_min, ms_max }
    }

    /// Reads the membership configs of the group type `kind`.
    fn membership(&self, kind: &str) -> MembershipConfig {
        let key = |name: &str| format!("group.{kind}.{name}");
        MembershipConfig {
            session_timeout_ms: self.int(&key("session.timeout.ms")),
            session_timeout_ms_min: self.int(&key("min.session.timeout.ms")),
            session_timeout_ms_max: self.int(&key("max.session.timeout.ms")),
            heartbeat_ms: self.int(&key("heartbeat.interval.ms")),
            heartbeat_ms_min: self.int(&key("min.heartbeat.interval.ms")),
            heartbeat_ms_max: self.int(&key("max.heartbeat.interval.ms")),
            assignment: self.assignment(kind),
            max_size: self.size(&key("max.size")),
        }
    }

    fn streams_groups(&self) -> StreamsConfig {
        StreamsConfig {
            members: self.membership("streams"),
            standby_replicas: self.int("group.streams.num.standby.replicas"),
            standby_replicas_max: self.int("group.streams.max.standby.replicas"),
            acceptable_recovery_lag: self.number("group.streams.acceptable.recovery.lag"),
            task_offset_interval_ms: self.int("group.streams.task.offset.interval.ms"),
            task_offset_interval_ms_min: self.int("group.streams.min.task.offset.interval.ms"),
            initial_rebalance_delay_ms: self.int("group.streams.initial.rebalance.delay.ms"),
            rack_aware_tags: self
                .list("group.streams.rack.aware.assignment.tags")
                .unwrap_or_default(),
        }
    }

    fn consumer_groups(&self, warnings: &mut Vec<String>) -> ConsumerGroupConfig {
        const KEY: &str = "group.consumer.assignors";
        /// Kafka also accepts the class names of its assignors.
        const CLASSES: &str = "org.apache.kafka.coordinator.group.assignor.";
        let assignors = self.list(KEY).unwrap_or_default();
        let policy = self.text("group.consumer.migration.policy");
        let mut parse_assignor = |name: &String| match name.strip_prefix(CLASSES).unwrap_or(name) {
            "uniform" | "UniformAssignor" => Some(Assignor::Uniform),
            "range" | "RangeAssignor" => Some(Assignor::Range),
            _ => {
                warnings.push(format!("{KEY}: ignoring the unknown assignor {name}; only uniform and range are built in"));
                None
            }
        };
        ConsumerGroupConfig {
            members: self.membership("consumer"),
            assignors: assignors.iter().filter_map(&mut parse_assignor).collect(),
            migration: MigrationPolicy::from_name(&policy.unwrap_or_default()),
        }
    }

    pub(super) fn offsets(&self, warnings: &mut Vec<String>) -> OffsetsConfig {
        OffsetsConfig {
            commits_new_partitions: self.flag("barnabas.offsets.commit.new.partitions"),
            stall_timeout_ms: self.number("barnabas.lag.stall.timeout.ms"),
            offset_metadata_max_bytes: self.size("offset.metadata.max.bytes"),
            offsets_commit_timeout_ms: self.unsigned("offsets.commit.timeout.ms"),
            offsets_retention_ms: in_ms("minutes", self.number("offsets.retention.minutes")),
            offsets_retention_check_interval_ms: self.number("offsets.retention.check.interval.ms"),
            offsets_topic_num_partitions: self.int("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: self
                .replicas("offsets.topic.replication.factor", warnings),
            offsets_topic_segment_bytes: self.int("offsets.topic.segment.bytes"),
        }
    }

    pub(super) fn producers(&self) -> ProducerConfig {
        ProducerConfig {
            producer_id_expiration_ms: self.number("producer.id.expiration.ms"),
            producer_id_expiration_check_interval_ms: self
                .number("producer.id.expiration.check.interval.ms"),
            producer_id_min_idle_ms: self.number("barnabas.producer.id.min.idle.ms"),
        }
    }

    pub(super) fn transactions(&self, warnings: &mut Vec<String>) -> TransactionsConfig {
        TransactionsConfig {
            transaction_max_timeout_ms: self.int("transaction.max.timeout.ms"),
            transactional_id_expiration_ms: self.number("transactional.id.expiration.ms"),
            abort_grace_ms: self
                .number("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            partition_verification: self.flag("transaction.partition.verification.enable"),
            remove_expired_cleanup_interval_ms: self
                .number("transaction.remove.expired.transaction.cleanup.interval.ms"),
            state_log_num_partitions: self.int("transaction.state.log.num.partitions"),
            state_log_replication_factor: self
                .replicas("transaction.state.log.replication.factor", warnings),
            state_log_min_isr: self.int("transaction.state.log.min.isr"),
            state_log_segment_bytes: self.int("transaction.state.log.segment.bytes"),
        }
    }

    pub(super) fn share(&self, warnings: &mut Vec<String>) -> ShareConfig {
        ShareConfig {
            max_sessions: self.size("group.share.max.share.sessions"),
            members: self.membership("share"),
            dead_letter_prefix: self
                .text("errors.deadletterqueue.topic.name.prefix")
                .unwrap_or_default(),
            creates_dead_letter_topics: self
                .flag("errors.deadletterqueue.auto.create.topics.enable"),
            state_topic_num_partitions: self.int("share.coordinator.state.topic.num.partitions"),
            state_topic_replication_factor: self
                .replicas("share.coordinator.state.topic.replication.factor", warnings),
            state_topic_min_isr: self.int("share.coordinator.state.topic.min.isr"),
            state_topic_segment_bytes: self.int("share.coordinator.state.topic.segment.bytes"),
        }
    }

    pub(super) fn controller(
        &self,
        storage: &StorageConfig,
        quorum: Vec<ConfiguredController>,
        quorum_kind: QuorumKind,
    ) -> Result<ControllerConfig, ConfigError> {
        const SNAPSHOT_BYTES: &str = "metadata.log.max.record.bytes.between.snapshots";
        let given = self.text("metadata.log.dir").map(PathBuf::from);
        let first = || storage.log_dirs.first().cloned().unwrap_or_default();
        Ok(ControllerConfig {
            quorum,
            quorum_kind,
            metadata_log_dir: given.unwrap_or_else(first),
            metadata_log_max_record_bytes_between_snapshots: self
                .layers
                .get(SNAPSHOT_BYTES)
                .map(|_| self.unsigned(SNAPSHOT_BYTES)),
            metadata_log_max_snapshot_interval_ms: self
                .unsigned("metadata.log.max.snapshot.interval.ms"),
            broker_heartbeat_interval_ms: self.unsigned("broker.heartbeat.interval.ms"),
            broker_session_timeout_ms: self.number("broker.session.timeout.ms"),
            controlled_shutdown: self.flag("controlled.shutdown.enable"),
            shutdown_redirect_ms: self.unsigned("barnabas.shutdown.redirect.ms"),
            bootstrap_users: self.bootstrap_users()?,
        })
    }

    fn bootstrap_users(&self) -> Result<Vec<BootstrapUser>, ConfigError> {
        let given = self.layers.get(ADD_SCRAM);
        let users = given.map_or(Ok(Vec::new()), |setting| bootstrap_users::parse(&setting.value));
        users.map_err(|reason| ConfigError::rejected(ADD_SCRAM, given, reason))
    }

    pub(super) fn validate_compressed(&self) -> ValidateCompressed {
        match self.text("barnabas.validate.compressed").as_deref() {
            Some("header") => ValidateCompressed::Header,
            _ => ValidateCompressed::Full,
        }
    }

    pub(super) fn observe(&self) -> ObservabilityConfig {
        let json = self.text("barnabas.log.format").as_deref() == Some("json");
        ObservabilityConfig {
            telemetry_max_bytes: self.size("telemetry.max.bytes"),
            log_level: self.text("barnabas.log.level").unwrap_or_default().to_lowercase(),
            log_format: if json { LogFormat::Json } else { LogFormat::Text },
        }
    }

    /// Parses the URLs in `key`. Those with `https://` get the listener name `tls_name`.
    fn http_listeners(&self, key: &str, tls_name: &str) -> Result<Vec<Endpoint>, ConfigError> {
        let address = |url: &String| {
            let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
            let address = address.trim_end_matches('/');
            let endpoint = match scheme {
                "http" => Endpoint::parse(&format!("{HTTP}://{address}")).ok(),
                "https" => Endpoint::parse(&format!("{tls_name}://{address}")).ok(),
                _ => None,
            };
            endpoint.ok_or_else(|| {
                let reason =
                    format!("{url:?} is not of the form http://host:port or https://host:port");
                ConfigError::rejected(key, self.layers.get(key), reason)
            })
        };
        self.list(key).unwrap_or_default().iter().map(address).collect()
    }

    pub(super) fn built_in_registry(
        &self,
        is_broker: bool,
    ) -> Result<BuiltInRegistryConfig, ConfigError> {
        let listeners = self.http_listeners("barnabas.registry.listeners", HTTPS)?;
        Ok(BuiltInRegistryConfig { listeners: if is_broker { listeners } else { Vec::new() } })
    }

    pub(super) fn http(&self) -> Result<HttpConfig, ConfigError> {
        const CONSOLE_KEY: &str = "barnabas.http.listeners";
        const METRICS_KEY: &str = "barnabas.http.metrics.listeners";
        let metrics = self.list(METRICS_KEY).map(|_| self.http_listeners(METRICS_KEY, METRICS));
        Ok(HttpConfig {
            listeners: self.http_listeners(CONSOLE_KEY, HTTPS)?,
            metrics_listeners: metrics.transpose()?,
            is_explicit: self
                .layers
                .get(CONSOLE_KEY)
                .is_some_and(|set| set.origin != Origin::BuiltIn),
            in_image: self.layers.in_image,
            has_public_metrics: self.flag("barnabas.http.metrics.public"),
            metrics_max_bytes: self
                .budget("barnabas.http.metrics.max.bytes", defaults::METRICS.bytes()),
            names: self.list("barnabas.http.names").unwrap_or_default(),
            cluster_name: self.text("barnabas.cluster.name").filter(|name| !name.is_empty()),
            trusted_proxies: self.trusted_proxies()?,
            allows_changes: self.flag("barnabas.http.write"),
            registry: self.registry()?,
            oidc: crate::oauth::OidcConfig::read(self.layers)?,
        })
    }

    fn registry(&self) -> Result<Option<Secret>, ConfigError> {
        const REGISTRY: &str = "barnabas.http.registry.url";
        let given = self.layers.get(REGISTRY).filter(|setting| !setting.value.is_empty());
        let Some(setting) = given else { return Ok(None) };
        if !setting.value.starts_with("http://") && !setting.value.starts_with("https://") {
            return Err(ConfigError::rejected(
                REGISTRY,
                given,
                "the URL must start with http:// or https://",
            ));
        }
        Ok(Some(Secret::new(&*setting.value)))
    }
}

fn type_mismatch<T: Default>(name: &str, found: Option<&Value>) -> T {
    debug_assert!(false, "{name} is read with the wrong type: {found:?}");
    T::default()
}

/// Converts a duration to milliseconds, using the unit suffix of the key. Negative values mean unlimited and are kept.
pub(super) fn in_ms(key: &str, value: i64) -> i64 {
    let unit = match key.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        Some("seconds") => 1_000,
        _ => 1,
    };
    if value < 0 { value } else { value.saturating_mul(unit) }
}

/// Parses `host:limit,host:limit`.
pub(super) fn per_ip_overrides(text: &str) -> Option<Vec<(String, usize)>> {
    let entry = |pair: String| {
        let (host, limit) = pair.rsplit_once(':')?;
        (!host.is_empty()).then_some(())?;
        Some((host.trim().to_owned(), limit.trim().parse().ok()?))
    };
    super::value::split_list(text).into_iter().map(entry).collect()
}
