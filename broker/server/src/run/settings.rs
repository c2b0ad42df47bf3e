//! Converts the broker config into the settings of individual modules.

use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use broker_config::{BrokerConfig, Durability};
use broker_coordinator::runtime::budget::PRODUCER_BYTES;
use broker_data_plane::net::NetSettings;
use broker_data_plane::net::open_connections::ConnectionLimits;
use broker_transport::budget::MemoryBudget;
use node_common::memory::memory_limit;
use node_common::rlimit;
use storage::{DataDirsConfig, LogManagerConfig, ScrubConfig};

/// Stands in for "never" where a timer needs a finite duration.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// With the default budget, a single response may take this fraction of the memory, so that large listings succeed.
const RESPONSE_LIMIT_DIVISOR: u64 = 8;

pub(super) fn net(config: &BrokerConfig) -> NetSettings {
    let idle = config.connections.connections_max_idle_ms;
    NetSettings {
        frame_bytes_max: config.network.socket_request_max_bytes,
        idle_max: idle.map_or(FOREVER, Duration::from_millis).min(FOREVER),
        send_buffer_bytes: config.network.socket_send_buffer_bytes,
        receive_buffer_bytes: config.network.socket_receive_buffer_bytes,
        buffers_may_grow: config.network.socket_buffers_may_grow,
        response_limit_min_bytes: match config.network.queued_max_request_bytes {
            Some(_) => 0,
            None => usize::try_from(memory_limit() / RESPONSE_LIMIT_DIVISOR).unwrap_or(usize::MAX),
        },
    }
}

pub(super) fn budget(config: &BrokerConfig) -> MemoryBudget {
    config
        .network
        .queued_max_request_bytes
        .map_or_else(MemoryBudget::from_system_memory, MemoryBudget::new)
}

/// Returns the value of `barnabas.state.max.bytes`.
pub(super) fn state_max_bytes(config: &BrokerConfig) -> usize {
    let bytes = config.coordinators.state_max_bytes;
    bytes.map_or(config.default_state_bytes(), |bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

pub(super) fn connection_limits(config: &BrokerConfig) -> ConnectionLimits {
    let connections = &config.connections;
    let addresses = |(host, limit): &(String, usize)| {
        let ips: Vec<IpAddr> = match (host.as_str(), 0).to_socket_addrs() {
            Ok(addresses) => addresses.map(|address| address.ip().to_canonical()).collect(),
            Err(error) => {
                tracing::warn!(%host, "max.connections.per.ip.overrides: {error}");
                Vec::new()
            }
        };
        let limit = *limit;
        ips.into_iter().map(move |ip| (ip, limit))
    };
    ConnectionLimits {
        max_connections: connections.max_connections,
        max_by_listener: connections.max_connections_by_listener.clone(),
        exempt: connections.rates.exempt.clone(),
        max_per_ip: connections.max_connections_per_ip,
        per_ip_overrides: connections
            .max_connections_per_ip_overrides
            .iter()
            .flat_map(addresses)
            .collect(),
    }
}

/// Returns the node's log directories, metadata directory and identity as a storage config.
pub fn data_dirs(config: &BrokerConfig) -> DataDirsConfig {
    DataDirsConfig {
        log_dirs: config.storage.log_dirs.clone(),
        metadata_dir: Some(config.controller.metadata_log_dir.clone()),
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
    }
}

pub(super) fn scrub(config: &BrokerConfig) -> ScrubConfig {
    ScrubConfig {
        interval: config.storage.scrub_interval_ms.map(Duration::from_millis),
        bytes_per_second: config.storage.scrub_bytes_per_second,
    }
}

pub(super) fn log_manager(config: &BrokerConfig) -> LogManagerConfig {
    let replay_bytes = usize::try_from(memory_limit() / 4 * 3).unwrap_or(usize::MAX);
    let ms = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    let storage = &config.storage;
    let default = LogManagerConfig::default();
    LogManagerConfig {
        // Without a journal, a topic whose config requires an fsync gets one of its own segment files.
        journal_bytes_max: match config.log.durability {
            Durability::FsyncIfAlone | Durability::Fsync => default.journal_bytes_max,
            Durability::Kafka => None,
        },
        has_peers: !config.roles.is_controller() || !config.listeners.controller.is_empty(),
        default_log_config: config.log.clone(),
        recovery_threads_per_data_dir: storage.num_recovery_threads_per_data_dir,
        recovery_point_checkpoint_interval_ms: ms(storage.log_flush_offset_checkpoint_interval_ms),
        log_start_checkpoint_interval_ms: ms(storage.log_flush_start_offset_checkpoint_interval_ms),
        high_watermark_checkpoint_interval_ms: ms(config
            .replication
            .replica_high_watermark_checkpoint_interval_ms),
        retention_check_interval_ms: ms(storage.log_retention_check_interval_ms),
        open_files_max: rlimit::segment_files_max(),
        threads_max: rlimit::threads_max(),
        producer_id_expiration_ms: config.producers.producer_id_expiration_ms,
        producer_id_expiration_check_interval_ms: config
            .producers
            .producer_id_expiration_check_interval_ms,
        producer_id_min_idle_ms: config.producers.producer_id_min_idle_ms,
        // A dynamic limit is not known yet and may be higher, so this only keeps the replay from exhausting the memory.
        producers_max: state_max_bytes(config).max(replay_bytes) / PRODUCER_BYTES,
        ..default
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::{LeaderEpoch, Offset};
    use std::sync::Arc;

    use protocol_codec::Uuid;
    use protocol_codec::records::{BatchBuilder, ProduceRules, validate_produce};
    use storage::fs::RealFs;
    use storage::{CommitLimit, DataDirs, LogManager, Placement, RequiredAcks, TopicPartition};

    use super::*;
    use broker_config::Sources;
    use broker_data_plane::net::listener::prepare;

    fn config(overrides: &[&str]) -> BrokerConfig {
        let overrides = overrides.iter().map(|o| (*o).to_owned()).collect();
        BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
    }

    #[test]
    fn offsets_are_checkpointed_as_often_as_configured() {
        let data = tempfile::tempdir().unwrap();
        let config = config(&[
            &format!("log.dirs={}", data.path().display()),
            "log.flush.offset.checkpoint.interval.ms=7",
            "log.flush.start.offset.checkpoint.interval.ms=9",
            "replica.high.watermark.checkpoint.interval.ms=8",
        ]);
        let dirs = DataDirs::open(&data_dirs(&config), &RealFs).unwrap();
        let opened = LogManager::open(log_manager(&config), dirs, Arc::new(RealFs), 0, &|_| ());
        let manager = opened.unwrap().0;
        manager.tick(0);
        let partition = TopicPartition::new("t", 0);
        let id = Uuid::from_bytes([1; 16]);
        let log =
            manager.get_or_create(&partition, id, config.log.clone(), Placement::Any).unwrap();
        let mut batch = BatchBuilder::new();
        batch.append(0, None, Some(b"value"), &[]).unwrap();
        let batch = validate_produce(&batch.build().unwrap(), &ProduceRules::default(), 0).unwrap();
        log.become_leader(LeaderEpoch(0));
        log.set_committed(CommitLimit::SoleReplica);
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
        log.flush().unwrap();
        // High watermarks are checkpointed only for replicated logs.
        log.set_committed(CommitLimit::UpTo(Offset(1)));
        log.delete_records_before(Offset(1)).unwrap();
        let written = |now_ms| {
            manager.tick(now_ms);
            ["recovery-point", "replication", "log-start"]
                .map(|name| data.path().join(format!("{name}-offset-checkpoint")).exists())
        };
        assert_eq!(
            [6, 7, 8, 9].map(written),
            [[false; 3], [true, false, false], [true, true, false], [true; 3]]
        );
        assert!(manager.close(1));
    }

    #[test]
    fn requests_get_half_of_the_configured_memory_for_large_frames() {
        let budget = budget(&config(&["queued.max.request.bytes=200000000"]));
        assert!(budget.try_reserve(100_001_000).is_none());
        assert!(budget.try_reserve(99_999_000).is_some());
    }

    /// The tests of the largest workloads assume this default.
    #[test]
    fn state_leaves_room_only_for_the_console_by_default() {
        use node_common::memory::defaults::{Features, state_bytes};
        let features = Features { has_console: true, ..Features::default() };
        assert_eq!(state_max_bytes(&config(&[])), state_bytes(memory_limit(), features));
    }

    #[test]
    fn socket_buffers_grow_only_if_neither_size_is_configured() {
        assert!(net(&config(&[])).buffers_may_grow);
        assert!(!net(&config(&["socket.send.buffer.bytes=102400"])).buffers_may_grow);
        assert!(!net(&config(&["socket.receive.buffer.bytes=-1"])).buffers_may_grow);
    }

    #[tokio::test]
    async fn connections_get_buffers_of_the_configured_size() {
        let config =
            config(&["socket.send.buffer.bytes=20000", "socket.receive.buffer.bytes=30000"]);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        prepare(&stream, &net(&config)).unwrap();
        let socket = socket2::SockRef::from(&stream);
        // Linux doubles the sizes to allow for its own overhead.
        assert_eq!(socket.send_buffer_size().unwrap(), 40_000);
        assert_eq!(socket.recv_buffer_size().unwrap(), 60_000);
    }
}
