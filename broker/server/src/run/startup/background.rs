//! Creates the replica manager and the coordinators, starts the background tasks, and subscribes them to dynamic config
//! changes.

use std::sync::Arc;
use std::time::Instant;

use broker_config::{BrokerConfig, LiveConfig};
use broker_coordinator::group::{GroupConfig, GroupCoordinator};
use broker_coordinator::runtime::budget::StateBudget;
use broker_coordinator::runtime::{CoordinatorClock, Now};
use broker_coordinator::share::coordinator::{ShareCoordinator, ShareCoordinatorConfig};
use broker_coordinator::transaction::{TransactionConfig, TransactionCoordinator};
use broker_metrics::RATE_INTERVAL;
use broker_replication::ReplicaManager;
use broker_replication::alter_partition;
use broker_replication::partition::isr_changes::IsrChangeQueue;
use broker_replication::partition::isr_checks::IsrChecks;
use broker_replication::partition::{IsrCounters, ReplicaContext};
use broker_replication::repair::{RepairKind, Repairs};
use broker_security::tls::NodeTls;
use controller::command::{RemoveExpiredTokens, ReplicaDirectory};
use node_common::blocking;
use node_common::broker_epoch::BrokerEpoch;
use node_common::clock::Clock;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use node_common::task::spawn;
use protocol_codec::Uuid;
use storage::spawn_detached;
use storage::{CleanerClock, ClockReading, LogManager, RecoveryReport, TickReport, TopicPartition};
use tokio::sync::{Notify, watch};

use super::super::settings;
use super::{Host, StartError};
use broker_data_plane::broker::Broker;
use broker_data_plane::coordinator_log::ReplicaLog;
use broker_data_plane::share::ShareManager;

pub(super) fn replica_manager(
    config: &LiveConfig,
    epoch: &BrokerEpoch,
    clock: Clock,
    logs: &Arc<LogManager>,
    recovery: &RecoveryReport,
) -> Arc<ReplicaManager> {
    let config = config.load();
    let shared = ReplicaContext {
        node_id: config.node_id,
        epoch: epoch.clone(),
        clock,
        lag_time_max_ms: config.replication.replica_lag_time_max_ms,
        isr_changes: IsrChangeQueue::default(),
        isr_checks: IsrChecks::default(),
        start_checkpoint: Notify::new(),
        repairs: Repairs::default(),
        isr_counters: IsrCounters::default(),
        may_mark_slow: false.into(),
    };
    (0..recovery.damaged_journals).for_each(|_| shared.repairs.record(RepairKind::Journal));
    Arc::new(ReplicaManager::new(shared, logs.clone(), recovery.may_miss_logs))
}

/// Creates the group, transaction and share coordinators.
pub(super) fn coordinators(
    config: &Arc<LiveConfig>,
    replicas: &Arc<ReplicaManager>,
    clock: Clock,
) -> (GroupCoordinator, TransactionCoordinator, Arc<ShareManager>) {
    let log = |topic| Arc::new(ReplicaLog::new(topic, replicas.clone(), config.clone(), clock));
    let now: CoordinatorClock = Arc::new(move || Now::from(clock.read()));
    let budget = state_budget(config, replicas.logs());
    let groups = GroupConfig { budget: Arc::clone(&budget), ..GroupConfig::new(&config.load()) };
    let transactions =
        TransactionConfig { budget: Arc::clone(&budget), ..TransactionConfig::new(&config.load()) };
    let shares = ShareCoordinatorConfig { budget, ..ShareCoordinatorConfig::new(&config.load()) };
    let shares = ShareCoordinator::new(shares, log(SHARE_STATE_TOPIC), now.clone());
    (
        GroupCoordinator::new(groups, log(OFFSETS_TOPIC), now.clone()),
        TransactionCoordinator::new(transactions, log(TRANSACTION_STATE_TOPIC), now),
        Arc::new(ShareManager::new(shares, config.clone(), clock)),
    )
}

/// Creates the budget for coordinator and producer state, which follows changes of `barnabas.state.max.bytes`.
fn state_budget(config: &LiveConfig, logs: &LogManager) -> Arc<StateBudget> {
    let limit = settings::state_max_bytes(&config.load());
    let budget = Arc::new(StateBudget::new(limit, Arc::clone(logs.producer_count())));
    let resized = Arc::clone(&budget);
    config.subscribe(Box::new(move |_, new| resized.set_limit(settings::state_max_bytes(new))));
    budget
}

/// Starts the task that reports the log directory of each replica to the controller.
pub(in crate::run) fn report_directories(broker: &Arc<Broker>) {
    let epoch = broker.node().epoch.clone();
    let (broker, controller) = (broker.clone(), broker.controller().clone());
    spawn(async move {
        broker.replicas().assignments().run(controller, broker.node_id(), epoch).await;
    });
}

/// Starts the task that reports the logs of leaderless partitions to the controller.
pub(super) fn report_logs(broker: &Arc<Broker>, epoch: BrokerEpoch) {
    let broker = broker.clone();
    spawn(async move {
        let replicas = broker.replicas();
        let controller = broker.controller();
        replicas.log_reporter().run(replicas, controller, broker.node_id(), epoch).await;
    });
}

/// Starts the replication tasks: ISR changes, repairs, follower lag checks and replica fetchers.
pub(in crate::run) fn start_replication(broker: &Arc<Broker>) {
    let isr_broker = broker.clone();
    let controller = broker.controller().clone();
    let own = broker.node().epoch.clone();
    spawn(async move {
        let queue = isr_broker.replicas().isr_changes();
        alter_partition::run(queue, controller, isr_broker.node_id(), own).await;
    });
    let node = broker.node().clone();
    let replicas = broker.replicas().clone();
    spawn(async move { replicas.context().repairs.run(&node, &replicas).await });
    let replicas = broker.replicas().clone();
    spawn(async move { replicas.checkpoint_starts().await });
    let lag_broker = broker.clone();
    spawn(async move { lag_broker.replicas().isr_checks().run().await });
    let node = broker.node().clone();
    let replicas = broker.replicas().clone();
    let reset_node = node.clone();
    let reset_replicas = replicas.clone();
    let start_retries = async move {
        reset_replicas.wait_for_postponed_reset().await;
        // A retry can block, so it needs its own task.
        spawn(async move { reset_replicas.retry_resets(&reset_node).await });
    };
    spawn(async move {
        tokio::join!(replicas.fetchers().run(node, replicas.clone()), start_retries);
    });
}

/// Reloads the listeners' keys and certificates: immediately on a config change, and periodically from their files.
pub(super) fn watch_certificates(broker: &Arc<Broker>) {
    let tls = broker.tls();
    let config = broker.live_config();
    let weak_tls = Arc::downgrade(tls);
    config.subscribe(Box::new(move |_, new| {
        if let Some(tls) = weak_tls.upgrade() {
            tls.renew(new);
        }
    }));
    spawn(NodeTls::watch(Arc::downgrade(tls), Arc::downgrade(config), broker.clock()));
}

/// Periodically starts a new interval for the rates of clients and partitions.
pub(super) async fn rotate_rates(broker: Arc<Broker>) {
    loop {
        tokio::time::sleep(RATE_INTERVAL).await;
        blocking::allow(|| {
            broker.metrics().clients.rotate(Instant::now(), broker.clock().wall_ms());
            let now_ms = broker.clock().monotonic_ms();
            broker.replicas().topics().partitions().for_each(|it| it.traffic().rotate(now_ms));
        });
    }
}

/// Periodically removes expired delegation tokens.
pub(super) async fn expire_delegation_tokens(broker: Arc<Broker>) {
    loop {
        let interval = broker.config().sasl.delegation_tokens.check_interval;
        tokio::time::sleep(interval).await;
        let now_ms = broker.clock().read().earliest_ms;
        if broker.image().delegation_tokens.iter().any(|token| token.is_expired(now_ms))
            && let Err(error) = broker.controller().submit(RemoveExpiredTokens { now_ms }).await
        {
            tracing::warn!("Failed to remove expired delegation tokens: {error}");
        }
    }
}

/// Applies dynamic config changes to the network layer, the logs and the replica fetchers.
pub(super) fn watch_dynamic_configs(broker: &Arc<Broker>, logs: &Arc<LogManager>) {
    let producers = |config: &BrokerConfig| config.producers.producer_id_expiration_ms;
    // The logs were opened before the dynamic configs in the metadata were available.
    logs.set_producer_id_expiration_ms(producers(&broker.config()));
    logs.set_move_rate(broker.config().storage.move_bytes_per_second);
    let fetchers = |config: &BrokerConfig| config.replication.num_replica_fetchers;
    broker.replicas().set_fetchers(fetchers(&broker.config()));
    apply_connection_configs(broker, &broker.config());
    let weak = Arc::downgrade(broker);
    let logs = Arc::downgrade(logs);
    broker.live_config().subscribe(Box::new(move |old, new| {
        if let Some(logs) = logs.upgrade() {
            logs.set_producer_id_expiration_ms(producers(new));
            logs.set_move_rate(new.storage.move_bytes_per_second);
        }
        let Some(broker) = weak.upgrade() else { return };
        if fetchers(old) != fetchers(new) {
            broker.replicas().set_fetchers(fetchers(new));
        }
        if old.connections != new.connections || old.network != new.network {
            apply_connection_configs(&broker, new);
        }
    }));
}

/// Applies `cordoned.log.dirs` now and after every change. It must be called before the metadata creates any log.
pub(super) fn watch_cordoned_dirs(config: &LiveConfig, logs: &Arc<LogManager>) {
    logs.set_cordoned_dirs(&config.load().storage.cordoned_log_dirs);
    let logs = Arc::downgrade(logs);
    config.subscribe(Box::new(move |_, new| {
        if let Some(logs) = logs.upgrade() {
            logs.set_cordoned_dirs(&new.storage.cordoned_log_dirs);
        }
    }));
}

/// Sends a heartbeat as soon as `cordoned.log.dirs` changes, because the controller learns about it from heartbeats.
pub(super) fn report_cordoned_dirs(config: &LiveConfig, beat_now: Arc<Notify>) {
    config.subscribe(Box::new(move |old, new| {
        if old.storage.cordoned_log_dirs != new.storage.cordoned_log_dirs {
            beat_now.notify_one();
        }
    }));
}

fn apply_connection_configs(broker: &Broker, config: &BrokerConfig) {
    broker.net().set_settings(settings::net(config));
    broker.net().open_connections.set_limits(settings::connection_limits(config));
    broker.quotas().connections.configure(config.connections.rates.clone());
}

/// Adapts the broker's clock for the log cleaner and for moves between log directories.
struct CleanerTime(Clock);

impl CleanerClock for CleanerTime {
    fn wall_ms(&self) -> i64 {
        self.0.wall_ms()
    }

    fn monotonic_ms(&self) -> i64 {
        self.0.monotonic_ms()
    }

    fn read(&self) -> ClockReading {
        self.0.read()
    }
}

/// Starts the log cleaner and restarts it when its dynamic configs change.
pub(super) fn start_cleaner(
    broker: &Arc<Broker>,
    logs: &Arc<LogManager>,
) -> Result<(), StartError> {
    let clock: Arc<dyn CleanerClock> = Arc::new(CleanerTime(broker.clock()));
    let config = Arc::clone(broker.live_config());
    let settings = move || config.load().storage.cleaner.clone();
    logs.start_cleaner(&settings, Arc::clone(&clock)).map_err(StartError::Thread)?;
    let logs = Arc::downgrade(logs);
    let settings = Arc::new(settings);
    broker.live_config().subscribe(Box::new(move |old, new| {
        if old.storage.cleaner == new.storage.cleaner {
            return;
        }
        let logs = logs.clone();
        let clock = Arc::clone(&clock);
        let settings = Arc::clone(&settings);
        // Reconfiguring waits for the cleaner threads, which must not block the metadata publisher.
        let spawned = spawn_detached("log-cleaner-settings", move || {
            let Some(logs) = logs.upgrade() else { return };
            if let Err(error) = logs.start_cleaner(&*settings, clock) {
                tracing::error!(%error, "Failed to restart the log cleaner with its new configs");
            }
        });
        if let Err(error) = spawned {
            tracing::error!(%error, "Failed to spawn the thread that reconfigures the log cleaner");
        }
    }));
    Ok(())
}

/// Enables moves between log directories, and reports each completed one to the controller.
pub(super) fn start_log_moves(broker: &Arc<Broker>, logs: &Arc<LogManager>) {
    let replicas = Arc::downgrade(broker.replicas());
    let report = move |partition: &TopicPartition, topic_id: Uuid, directory: Uuid| {
        if let Some(replicas) = replicas.upgrade() {
            let partition_id = partition.partition;
            replicas.assignments().push(ReplicaDirectory { topic_id, partition_id, directory });
        }
    };
    logs.start_moves(Arc::new(CleanerTime(broker.clock())), Box::new(report));
}

/// Starts retention and checkpoints. `all_offline` becomes true once no log directory is left.
pub(super) fn start_ticking(
    logs: &Arc<LogManager>,
    host: Arc<dyn Host>,
    clock: Clock,
    all_offline: watch::Sender<bool>,
) -> Result<(), StartError> {
    let runtime = tokio::runtime::Handle::current();
    let on_report = move |report: TickReport| {
        for (dir, reason) in &report.newly_offline {
            tracing::error!(dir = %dir.display(), "Log directory is offline: {reason}");
        }
        if report.all_offline {
            all_offline.send_replace(true);
        }
        for (dir, _) in report.newly_offline {
            let host = host.clone();
            // The directory may have lost writes. Its disk may also hang, so this thread must not wait for it.
            runtime.spawn_blocking(move || {
                if let Err(error) = host.remove_running_marker(&dir) {
                    tracing::warn!(dir = %dir.display(), %error, "Failed to remove the running marker");
                }
            });
        }
    };
    logs.start_ticking(move || clock.read(), on_report).map_err(StartError::Thread)
}
