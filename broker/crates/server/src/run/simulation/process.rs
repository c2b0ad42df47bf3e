//! One broker process: the product's components, started in the same order as in `run/startup.rs`.
//!
//! The process has no threads. Its tasks perform the fsyncs, checkpoints and coordinator loads after random delays.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_common::broker_epoch::BrokerEpoch;
use broker_common::clock::Clock;
use broker_common::internal_topics::TRANSACTION_STATE_TOPIC;
use broker_config::LiveConfig;
use broker_coordinator::runtime::Now;
use broker_coordinator::runtime::log::CoordinatorLog;
use broker_coordinator::transaction::{TransactionConfig, TransactionCoordinator};
use broker_schedule::Scheduler;
use broker_tier::Tier;
use controller::command::RegisterBroker;
use controller::manual::ManualPublisher;
use controller::state::features::{deliver_feature, tier_feature};
use controller::{ControllerHandle, MetadataDelta, MetadataImage};
use protocol_codec::{BrokerId, LeaderEpoch, Offset, Uuid};
use storage::log::sync_queue::CommitPath;
use storage::{
    LockedDirs, Log, LogConfig, LogManager, LogManagerConfig, MetadataLocation, RecoveryReport,
    TopicPartition,
};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use super::Defect;
use super::ledger::Cursor;
use super::machine::{Stop, config};
use super::metadata::Forwarder;
use super::network::CONTROLLER;
use super::schedule::Schedule;
use super::unreplicated::UnreplicatedLog;
use super::world::{
    DATA_PARTITIONS, DATA_TOPIC, PARTITIONS, SCHEDULE_PARTITIONS, SCHEDULE_TOPIC, World,
    registration,
};
use crate::connectivity::Connectivity;
use crate::replication::coordinator_log::ReplicaLog;
use crate::replication::{Partition, ReplicaManager};
use crate::run::lifecycle::{BrokerLifecycle, Heartbeater};
use crate::run::settings;
use crate::run::startup::background;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// A few batches, so that logs roll and truncations cross segments.
pub(super) const SMALL_SEGMENT_BYTES: i32 = 700;

pub(super) struct Process {
    pub(super) node: usize,
    /// Larger for each later process. It is also the incarnation ID of the registration.
    pub(super) incarnation: u64,
    pub(super) config: Arc<LiveConfig>,
    pub(super) epoch: BrokerEpoch,
    pub(super) logs: Arc<LogManager>,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) transactions: TransactionCoordinator,
    pub(super) tier: Option<Arc<Tier>>,
    pub(super) scheduler: Option<Arc<Scheduler>>,
    pub(super) is_serving: Cell<bool>,
    pub(super) metadata_changed: Notify,
    /// How much of each log has been compared with the ledger.
    pub(super) cursors: [Cell<Cursor>; PARTITIONS.len()],
    /// The partitions of `replicas`, which the checks would otherwise look up after every step.
    partitions: RefCell<[Option<Arc<Partition>>; PARTITIONS.len()]>,
    previous_epoch: Option<i64>,
    controller: ControllerHandle,
    publisher: ManualPublisher,
    sync_wanted: Notify,
    stop_wanted: Notify,
    downtime: Cell<Duration>,
    /// `None` once the process has ended.
    tasks: RefCell<Option<Vec<AbortHandle>>>,
}

/// Opens the logs of a node. Also returns the broker epoch of the last stop, if that lost nothing.
fn open_logs(
    world: &World,
    node: usize,
    config: &LiveConfig,
) -> (LogManager, RecoveryReport, Option<i64>) {
    let mut machine = world.machines[node].borrow_mut();
    let (fs, config) = (machine.disk.clone(), config.load());
    let locked = LockedDirs::lock(&settings::data_dirs(&config), MetadataLocation::Remote, &fs);
    let dirs = locked.unwrap().format(Some("cluster".to_owned()), &fs).unwrap();
    let previous_epoch = dirs.clean_shutdown_broker_epoch().or(machine.trusted_epoch.take());
    let settings = LogManagerConfig {
        recovery_threads_per_data_dir: 1,
        sync_threads_per_data_dir: 0,
        journal_bytes_max: Some(32 << 10),
        recovery_point_checkpoint_interval_ms: 4_000 + world.below(30_000) as i64,
        high_watermark_checkpoint_interval_ms: 3_000,
        retention_check_interval_ms: if world.scenario.is_tiered { 1_000 } else { 300_000 },
        ..LogManagerConfig::default()
    };
    let (logs, report) =
        LogManager::open(settings, dirs, Arc::new(fs), world.wall_ms(), &|_| {}).unwrap();
    assert!(report.failed.is_empty() && report.offline.is_empty(), "{report:?}");
    (logs, report, previous_epoch)
}

impl Process {
    /// Recovers the logs of `node`, and joins the cluster after `delay`.
    pub(super) fn start(world: &Rc<World>, node: usize, delay: Duration) -> Rc<Self> {
        let config = config(node, world.scenario.min_isr[node], world.scenario.is_tiered);
        let (logs, report, previous_epoch) = open_logs(world, node, &config);
        let (logs, epoch, clock) = (Arc::new(logs), BrokerEpoch::default(), Clock::new());
        let replicas = background::replica_manager(&config, &epoch, clock, &logs, &report);
        let (forwarder, commands) = Forwarder::new();
        let (controller, publisher) = ControllerHandle::manual(
            BrokerId(node as i32),
            BrokerId(CONTROLLER as i32),
            Arc::new(forwarder),
        )
        .unwrap();
        let process = Rc::new(Self {
            node,
            incarnation: world.next_id(),
            transactions: transaction_coordinator(world, &config, &replicas, clock),
            tier: world.scenario.is_tiered.then(|| world.new_tier(&controller, &logs, &config)),
            scheduler: world.schedule.as_ref().map(Schedule::new_scheduler),
            config,
            epoch,
            logs,
            replicas,
            is_serving: Cell::new(false),
            metadata_changed: Notify::new(),
            cursors: Default::default(),
            partitions: RefCell::default(),
            previous_epoch,
            controller,
            publisher,
            sync_wanted: Notify::new(),
            stop_wanted: Notify::new(),
            downtime: Cell::default(),
            tasks: RefCell::new(Some(Vec::new())),
        });
        process.spawn(world.clone().forward_commands(process.clone(), commands));
        process.spawn(world.clone().run_process(process.clone(), delay));
        process
    }

    /// Runs `task` until it finishes or the process ends.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        if let Some(tasks) = &mut *self.tasks.borrow_mut() {
            let span = tracing::info_span!(parent: None, "node", id = self.node);
            tasks.push(spawn_local(task.instrument(span)).abort_handle());
        }
    }

    pub(super) fn id(&self) -> BrokerId {
        BrokerId(self.node as i32)
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.controller.image()
    }

    pub(super) fn partition(&self, partition: usize) -> Option<Arc<Partition>> {
        self.partitions.borrow()[partition].clone()
    }

    pub(super) fn log(&self, partition: usize) -> Option<Arc<Log>> {
        self.partition(partition)?.log().cloned()
    }

    /// Returns the broker epoch in which the logs were last written, if nothing has been lost since.
    pub(super) fn last_broker_epoch(&self) -> Option<i64> {
        Some(self.epoch.get()).filter(|epoch| *epoch >= 0).or(self.previous_epoch)
    }

    pub(super) fn request_stop(&self, downtime: Duration) {
        self.downtime.set(downtime);
        self.stop_wanted.notify_one();
    }

    /// Ends all tasks.
    pub(super) fn kill(&self) {
        self.is_serving.set(false);
        self.tasks.take().iter().flatten().for_each(AbortHandle::abort);
        self.transactions.stop();
        self.tier.iter().for_each(|tier| tier.stop());
    }

    /// Breaks the reference cycles that the end of a real process would free.
    pub(super) fn release(&self) {
        for log in self.logs.logs() {
            log.become_follower(LeaderEpoch(i32::MAX));
            log.sync_queue().abandon();
        }
        self.replicas.isr_changes().abandon();
    }

    /// Gives each leader its state in `image` without the ELRs. The leader then ignores the real state, which has the
    /// same partition epoch.
    fn apply_without_elr(&self, image: &MetadataImage) {
        for partition in 0..PARTITIONS.len() {
            let replica = self.partition(partition).filter(|replica| replica.is_leader());
            if let Some((replica, state)) = replica.zip(registration(image, partition))
                && state.leader_epoch == replica.leadership().epoch
            {
                let mut state = state.clone();
                state.eligible_leader_replicas.clear();
                state.last_known_elr.clear();
                let _isr_changed = replica.update(&state);
            }
        }
    }

    /// Returns the base offset of the first segment. Only a reset raises it while metadata is applied.
    fn first_segment_offset(&self, partition: usize) -> Offset {
        let (topic, number) = PARTITIONS[partition];
        let log = self.logs.get(&TopicPartition::new(topic, number));
        log.map_or(Offset::ZERO, |log| log.segment_offsets()[0])
    }

    fn heartbeater(&self) -> Heartbeater {
        let registration = RegisterBroker {
            broker_id: self.id(),
            incarnation_id: incarnation_id(self.incarnation),
            log_dirs: self.logs.online_directory_ids(),
            previous_broker_epoch: self.previous_epoch,
            features: self.tier.iter().map(|_| tier_feature()).chain([deliver_feature()]).collect(),
            ..RegisterBroker::default()
        };
        Heartbeater {
            controller: self.controller.clone(),
            registration,
            epoch: self.epoch.clone(),
            logs: self.logs.clone(),
            heartbeat_interval: HEARTBEAT_INTERVAL,
            beat_now: Arc::default(),
            connectivity: Arc::new(Connectivity::new(&self.config.load())),
        }
    }
}

/// Returns an ID that sorts like `incarnation`.
pub(super) fn incarnation_id(incarnation: u64) -> Uuid {
    Uuid::from_bytes(u128::from(incarnation).to_be_bytes())
}

fn transaction_coordinator(
    world: &World,
    config: &Arc<LiveConfig>,
    replicas: &Arc<ReplicaManager>,
    clock: Clock,
) -> TransactionCoordinator {
    let mut settings = TransactionConfig::new(&config.load());
    if world.scenario.has_few_epochs {
        settings.epoch_last = 2;
    }
    let log = ReplicaLog::new(TRANSACTION_STATE_TOPIC, replicas.clone(), config.clone(), clock);
    let log: Arc<dyn CoordinatorLog> = if world.has(Defect::RespondsBeforeCommit) {
        Arc::new(UnreplicatedLog(log))
    } else {
        Arc::new(log)
    };
    // The wall clock of a new coordinator may be an hour off in either direction.
    let skew_ms = [0, 0, -3_600_000, 3_600_000][world.below(4)];
    let (started, wall_start_ms) = (Instant::now(), world.wall_ms() + skew_ms);
    let now = move || {
        let ms = started.elapsed().as_millis() as i64;
        Now::exact(ms, wall_start_ms + ms)
    };
    TransactionCoordinator::new(settings, log, Arc::new(now))
}

impl World {
    async fn run_process(self: Rc<Self>, process: Rc<Process>, delay: Duration) {
        sleep(delay).await;
        // The first image is the controller's at some moment after the start.
        self.travel(process.node, CONTROLLER, true).await;
        let index = self.controller.last_index();
        self.travel(CONTROLLER, process.node, false).await;
        self.apply_metadata(&process, index);
        process.spawn(self.clone().follow_metadata(process.clone()));
        process.spawn(self.clone().sync_logs(process.clone()));
        process.spawn(self.clone().tick(process.clone()));

        let heartbeater = process.heartbeater();
        heartbeater.register_first(None).await.unwrap();
        let own = process.clone();
        process.spawn(async move {
            let (reporter, node) = (own.replicas.log_reporter(), own.id());
            reporter.run(&own.replicas, &own.controller, node, own.epoch.clone()).await;
        });
        let own = process.clone();
        process.spawn(async move {
            own.replicas.context().start_checks.run(&own.replicas, &own.controller).await;
        });
        let mut lifecycle = BrokerLifecycle::start(heartbeater).await.unwrap();
        self.serve(&process);

        process.stop_wanted.notified().await;
        let redirect_time = if self.one_in(3) { self.up_to(1_500) } else { Duration::ZERO };
        lifecycle
            .controlled_shutdown(&process.replicas, redirect_time, std::future::pending())
            .await;
        self.stop_now(process.node, Stop::Clean, process.downtime.get());
    }

    fn serve(self: &Rc<Self>, process: &Rc<Process>) {
        tracing::info!("serving in broker epoch {}", process.epoch.get());
        process.is_serving.set(true);
        let (world, own) = (self.clone(), process.clone());
        process.spawn(process.transactions.clone().run_with(move |load| {
            let delay = world.up_to(30);
            own.spawn(async move {
                sleep(delay).await;
                load();
            });
        }));
        process.tier.iter().for_each(|tier| tier.start());
        process.spawn(self.clone().send_markers(process.clone()));
        let (own, node) = (process.clone(), process.id());
        process.spawn(async move {
            own.replicas.assignments().run(own.controller.clone(), node, own.epoch.clone()).await;
        });
        let own = process.clone();
        process.spawn(async move {
            own.replicas.isr_changes().run(own.controller.clone(), node, own.epoch.clone()).await;
        });
        for partition in self.partitions() {
            process.spawn(self.clone().follow_leader(process.clone(), partition));
            if SCHEDULE_PARTITIONS.contains(&partition) {
                process.spawn(self.clone().deliver_as_leader(process.clone(), partition));
                process.spawn(self.clone().clean_log(process.clone(), partition));
            }
        }
        self.after_step(process);
    }

    /// Makes the image at `index` the broker's metadata, in the same steps as `run/metadata_listener.rs`.
    pub(super) fn apply_metadata(&self, process: &Process, index: usize) {
        let image = self.controller.image_at(index);
        let delta = MetadataDelta::between(&process.image(), &image);
        let log_config = |image: &MetadataImage, topic: &str| {
            let config = process.config.load().topic_log_config(&image.configs, topic);
            let is_small = self.scenario.has_small_segments && topic == DATA_TOPIC;
            if is_small {
                LogConfig { segment_bytes: SMALL_SEGMENT_BYTES, ..config }
            } else if topic == SCHEDULE_TOPIC {
                self.schedule_log_config(config)
            } else {
                config
            }
        };
        for topic in delta.configs_changed.keys() {
            process.replicas.update_config(&topic.name, &log_config(&image, &topic.name));
        }
        if self.has(Defect::IgnoresElr) {
            process.apply_without_elr(&image);
        }
        let starts_before =
            DATA_PARTITIONS.map(|partition| process.first_segment_offset(partition));
        if self.has(Defect::LeaderIgnoresBucket) {
            self.apply_pointers_late(process, &delta, &image, &log_config);
        } else {
            process.replicas.apply(&delta, &image, &log_config, self.wall_ms());
        }
        process
            .partitions
            .replace(PARTITIONS.map(|(topic, number)| process.replicas.partition(topic, number)));
        for partition in DATA_PARTITIONS {
            let leader = process.partition(partition).filter(|replica| replica.is_leader());
            let remote = leader.and_then(|leader| leader.log()?.remote());
            let start = process.first_segment_offset(partition);
            if remote
                .is_some_and(|remote| start > remote.start_offset.max(starts_before[partition]))
            {
                self.note_leader_reset(process.node, partition);
            }
        }
        if self.has(Defect::DeletesBeforeCommit) {
            process.treat_committed_as_uploaded();
        }
        process.transactions.on_metadata_update(&delta, &image, process.id());
        process.publisher.publish(image);
        process.metadata_changed.notify_waiters();
        self.after_step(process);
    }

    /// Checks the broker's logs and schedules the fsyncs that they have requested. Call it after any change.
    pub(super) fn after_step(&self, process: &Process) {
        for (partition, replica) in process.partitions.borrow().iter().enumerate() {
            let Some(replica) = replica else { continue };
            let Some(log) = replica.log() else { continue };
            if log.sync_queue().has_pending() {
                process.sync_wanted.notify_one();
            }
            if process.is_serving.get() && !replica.awaits_reset() {
                self.check_replica(process, partition, replica, log);
            }
        }
    }

    async fn sync_logs(self: Rc<Self>, process: Rc<Process>) {
        loop {
            process.sync_wanted.notified().await;
            let is_slow = self.network.is_faulty.get() && self.one_in(10);
            sleep(self.up_to(if is_slow { 1_500 } else { 20 })).await;
            if let Some(log) = process.logs.logs().first() {
                let path = if self.one_in(3) { CommitPath::Segments } else { CommitPath::Journal };
                log.sync_queue().run_pending_by(path);
            }
            self.after_step(&process);
        }
    }

    /// Does the periodic work. `IsrChecks::run` would visit the partitions in a random order.
    async fn tick(self: Rc<Self>, process: Rc<Process>) {
        loop {
            sleep(TICK_INTERVAL).await;
            process.logs.tick(self.wall_ms());
            if self.one_in(30) {
                process.logs.checkpoint_logs();
            }
            let scheduled = process.replicas.isr_checks().take();
            let mut scheduled: Vec<_> =
                scheduled.iter().filter_map(|weak| weak.upgrade()).collect();
            scheduled.sort_by_key(|partition| partition.topic_partition().clone());
            scheduled.iter().for_each(|partition| partition.check_isr());
            self.after_step(&process);
        }
    }
}
