//! A broker with one tiered topic for unit tests: real logs in memory, the controller's decisions and a faulty bucket.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_bucket::testing::FaultyBackend;
use broker_config::{BrokerConfig, LiveConfig, Sources};
use bytes::Bytes;
use controller::command::{
    AlterConfigs, AnyCommand, AnyOutcome, Bootstrap, BrokerHeartbeat, BrokerIntent, CommitPointers,
    ConfigChange, ConfigOperation, ConfigOperations, CreateTopics, NewTopic, RegisterBroker,
};
use controller::features::tier::image::ManifestPointer;
use controller::forward::ForwardResponse;
use controller::image::brokers::BrokerSettings;
use controller::image::configs::ConfigResource;
use controller::manual::ManualPublisher;
use controller::{
    BoxFuture, ControllerHandle, DecisionContext, ForwardError, LogPosition, LogReports,
    MetadataImage, MetadataRecord, Peers, apply,
};
use parking_lot::Mutex;
use protocol_codec::messages::quorum_messages::RaftMessage;
use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};
use storage::fs::MemFs;
use storage::remote::Manifest;
use storage::{
    CommitLimit, DataDirsConfig, LockedDirs, Log, LogManager, LogManagerConfig, MetadataLocation,
    Placement, RemoteRange, RequiredAcks, TopicPartition,
};
use tokio::time::{Instant, sleep};

use crate::{PartitionKey, Tier, TierParts};

const NODE: BrokerId = BrokerId(1);
const TOPIC: &str = "tiered";

/// The wall clock time at which a test starts.
const START_MS: i64 = 1_700_000_000_000;

/// A way in which a commit command fails.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CommitFault {
    LoseRequest,
    LoseResponse,
}

/// The active controller. It also applies each image to the logs, as the replica manager does.
pub(crate) struct TestController {
    config: Arc<LiveConfig>,
    logs: Arc<LogManager>,
    image: Mutex<Arc<MetadataImage>>,
    pub(crate) publisher: OnceLock<ManualPublisher>,
    /// The brokers that [`TestBroker::add_node`] has started.
    others: Mutex<Vec<(Arc<LogManager>, ManualPublisher)>>,
    /// The faults of the next commit commands.
    pub(crate) faults: Mutex<VecDeque<CommitFault>>,
    /// The number of partitions in each commit command.
    pub(crate) commit_sizes: Mutex<Vec<usize>>,
}

impl fmt::Debug for TestController {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TestController")
    }
}

impl TestController {
    fn start(config: &Arc<LiveConfig>, logs: &Arc<LogManager>) -> (ControllerHandle, Arc<Self>) {
        let controller = Arc::new(Self {
            config: config.clone(),
            logs: logs.clone(),
            image: Mutex::default(),
            publisher: OnceLock::new(),
            others: Mutex::default(),
            faults: Mutex::default(),
            commit_sizes: Mutex::default(),
        });
        let (handle, publisher) =
            ControllerHandle::manual(NODE, BrokerId(0), controller.clone()).unwrap();
        controller.publisher.set(publisher).unwrap();
        (handle, controller)
    }

    pub(crate) fn submit(&self, command: impl Into<AnyCommand>) -> AnyOutcome {
        let image = self.image.lock().clone();
        let index = image.last_applied.index + 1;
        let context = DecisionContext {
            rules: &*self.config,
            features: controller::features::ALL,
            now_ms: START_MS,
            seed: u128::from(index),
            node_id: NODE,
            budget: Default::default(),
            log_reports: &LogReports::default(),
        };
        let decision = command.into().decide(&image, &context).unwrap();
        if !decision.records.is_empty() {
            self.append(&decision.records);
        }
        decision.outcome
    }

    /// Commits one entry of the metadata log.
    pub(crate) fn append(&self, records: &[MetadataRecord]) {
        let mut image = self.image.lock();
        let position = LogPosition { index: image.last_applied.index + 1, term: 1 };
        *image = Arc::new(apply(&image, position, records).unwrap());
        self.update_logs(&self.logs, &image);
        self.publisher.get().unwrap().publish(image.clone());
        for (logs, publisher) in self.others.lock().iter() {
            self.update_logs(logs, &image);
            publisher.publish(image.clone());
        }
    }

    fn update_logs(&self, logs: &Arc<LogManager>, image: &MetadataImage) {
        let Some(topic) = image.topics.by_name(TOPIC) else { return };
        let config = Arc::new(self.config.load().topic_log_config(&image.configs, TOPIC));
        for (index, state) in topic.numbered_partitions() {
            let name = TopicPartition::new(TOPIC, index);
            let log = logs.get(&name).unwrap_or_else(|| {
                let log = logs.get_or_create(&name, topic.id, config.clone(), Placement::Any);
                let log = log.unwrap();
                log.become_leader(state.leader_epoch);
                log.set_committed(CommitLimit::SoleReplica);
                log
            });
            log.update_config(config.clone());
            log.set_remote(image.tier.pointers.get(&(topic.id, index)).map(remote_range));
        }
    }
}

fn remote_range(pointer: &ManifestPointer) -> RemoteRange {
    RemoteRange {
        start_offset: pointer.start_offset,
        end_offset: pointer.end_offset,
        last_epoch: pointer.last_epoch,
        min_local_offset: pointer.min_local_offset,
        commit_epoch: pointer.manifest.map(|id| id.leader_epoch),
        markers_end: pointer.markers_end,
    }
}

impl Peers for TestController {
    fn send(&self, _node_id: BrokerId, _messages: Vec<RaftMessage>) {}

    fn forward(
        &self,
        _node_id: BrokerId,
        command: Bytes,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        let command: AnyCommand = serde_json::from_slice(&command).unwrap();
        let mut fault = None;
        if let AnyCommand::CommitPointers(CommitPointers { commits, .. }) = &command {
            self.commit_sizes.lock().push(commits.len());
            fault = self.faults.lock().pop_front();
        }
        let is_received = !matches!(fault, Some(CommitFault::LoseRequest));
        let outcome = is_received.then(|| self.submit(command)).filter(|_| fault.is_none());
        let applied = self.image.lock().last_applied.index;
        let response = outcome.map(|outcome| ForwardResponse::new(applied, Ok(outcome)));
        let encoded = response.map(|response| Bytes::from(serde_json::to_vec(&response).unwrap()));
        Box::pin(std::future::ready(encoded.ok_or(ForwardError::NoResponse)))
    }
}

/// A started [`Tier`] that leads all partitions of one tiered topic. Use it on a paused runtime.
#[derive(Debug)]
pub(crate) struct TestBroker {
    pub(crate) tier: Arc<Tier>,
    pub(crate) store: Arc<FaultyBackend>,
    pub(crate) controller: Arc<TestController>,
}

fn load_config(configs: &[&str]) -> Arc<LiveConfig> {
    let defaults = [
        "node.id=1",
        "log.dirs=/logs",
        "barnabas.tier.url=file:///unused",
        "remote.log.manager.task.interval.ms=1000",
    ];
    let overrides = defaults.iter().chain(configs).map(|line| (*line).to_owned()).collect();
    let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
    Arc::new(LiveConfig::new(loaded.config))
}

fn open_logs() -> Arc<LogManager> {
    let fs = MemFs::new();
    let log_dirs = vec!["/logs".into()];
    let dirs = DataDirsConfig { log_dirs, metadata_dir: None, node_id: NODE, cluster_id: None };
    let locked = LockedDirs::lock(&dirs, MetadataLocation::Remote, &fs).unwrap();
    let dirs = locked.format(Some("cluster".to_owned()), &fs).unwrap();
    let config = LogManagerConfig {
        recovery_threads_per_data_dir: 1,
        sync_threads_per_data_dir: 0,
        journal_bytes_max: None,
        ..LogManagerConfig::default()
    };
    LogManager::open(config, dirs, Arc::new(fs), START_MS, &|_| {}).unwrap().0
}

fn register(controller: &TestController) {
    controller.submit(Bootstrap { cluster_id: "cluster".into(), credentials: Vec::new() });
    controller.submit(RegisterBroker {
        broker_id: NODE,
        incarnation_id: Uuid::ONE,
        settings: BrokerSettings { has_bucket: true, ..BrokerSettings::default() },
        log_dirs: controller.logs.online_directory_ids(),
        ..RegisterBroker::default()
    });
    let image = controller.image.lock().clone();
    controller.submit(BrokerHeartbeat {
        broker_id: NODE,
        broker_epoch: image.brokers.get(NODE).unwrap().epoch,
        applied: image.last_applied.index,
        intent: BrokerIntent::Serve,
        offline_dirs: Vec::new(),
        full_dirs: Vec::new(),
        hung_dirs: Vec::new(),
        dir_stalls_ms: Vec::new(),
        is_cordoned: false,
        links: Default::default(),
    });
}

impl TestBroker {
    /// Starts a broker with these `key=value` configs, and waits until it owns the bucket.
    pub(crate) async fn start(partitions: i32, configs: &[&str]) -> Self {
        let broker = Self::launch(FaultyBackend::new(), 1, partitions, configs);
        broker.wait_until("the bucket is claimed", || broker.tier.check_owner().is_ok()).await;
        broker
    }

    /// Starts a broker of a new cluster that uses `store`, without waiting.
    pub(crate) fn launch(
        store: Arc<FaultyBackend>,
        seed: u64,
        partitions: i32,
        configs: &[&str],
    ) -> Self {
        let config = load_config(configs);
        let logs = open_logs();
        let (handle, controller) = TestController::start(&config, &logs);
        register(&controller);
        let topics = vec![NewTopic {
            name: TOPIC.into(),
            num_partitions: partitions,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: vec![("remote.storage.enable".into(), Some("true".into()))],
        }];
        let created = controller.submit(CreateTopics { topics, ..CreateTopics::default() });
        assert!(handle.image().is_tiered(TOPIC), "{created:?}");
        let started = Instant::now();
        let tier_config = config.load().tier.clone().unwrap();
        let tier = Tier::new(TierParts {
            node_id: NODE,
            bucket: store.bucket(),
            controller: handle,
            logs,
            config,
            tier_config,
            wall_clock: Arc::new(move || (START_MS + started.elapsed().as_millis() as i64).into()),
            seed,
        });
        tier.start();
        Self { tier, store, controller }
    }

    /// Starts another broker with its own logs. The caller assigns its replicas and copies their records.
    pub(crate) fn add_node(&self, node_id: BrokerId) -> Arc<Tier> {
        let (handle, publisher) =
            ControllerHandle::manual(node_id, BrokerId(0), self.controller.clone()).unwrap();
        let logs = open_logs();
        let image = self.tier.image();
        self.controller.update_logs(&logs, &image);
        publisher.publish(image);
        self.controller.others.lock().push((logs.clone(), publisher));
        self.start_tier(node_id, handle, logs)
    }

    /// Starts a broker on a copy of this cluster's metadata, with the same bucket.
    pub(crate) fn copy(&self) -> Self {
        let logs = open_logs();
        let (handle, controller) = TestController::start(&self.tier.config, &logs);
        let image = self.tier.image();
        *controller.image.lock() = image.clone();
        controller.update_logs(&logs, &image);
        controller.publisher.get().unwrap().publish(image);
        let tier = self.start_tier(NODE, handle, logs);
        Self { tier, store: self.store.clone(), controller }
    }

    fn start_tier(
        &self,
        node_id: BrokerId,
        controller: ControllerHandle,
        logs: Arc<LogManager>,
    ) -> Arc<Tier> {
        let tier = Tier::new(TierParts {
            node_id,
            bucket: self.store.bucket(),
            controller,
            logs,
            config: self.tier.config.clone(),
            tier_config: self.tier.tier_config(),
            wall_clock: self.tier.wall_clock.clone(),
            seed: self.tier.random(),
        });
        tier.start();
        tier
    }

    /// Sets configs of the topic.
    pub(crate) fn configure(&self, configs: &[(&str, &str)]) {
        let set = |(key, value): &(&str, &str)| {
            ((*key).into(), ConfigOperation::Set(Some((*value).into())))
        };
        let operations = ConfigOperations::Incremental(configs.iter().map(set).collect());
        let changes = vec![ConfigChange { resource: ConfigResource::topic(TOPIC), operations }];
        let command = AlterConfigs { changes, validate_only: false };
        let outcome = format!("{:?}", self.controller.submit(command));
        assert!(!outcome.contains("Err("), "{outcome}");
    }

    pub(crate) fn key(&self, partition: i32) -> PartitionKey {
        (self.tier.image().topics.by_name(TOPIC).unwrap().id, partition)
    }

    pub(crate) fn log(&self, partition: i32) -> Arc<Log> {
        self.tier.logs().get(&TopicPartition::new(TOPIC, partition)).unwrap()
    }

    pub(crate) fn pointer(&self, partition: i32) -> ManifestPointer {
        self.tier.image().tier.pointer(self.key(partition))
    }

    /// Returns the committed manifest as the bucket stores it.
    pub(crate) fn manifest(&self, partition: i32) -> Manifest {
        let Some(id) = self.pointer(partition).manifest else { return Manifest::default() };
        let key = id.manifest_key(self.key(partition).0, partition);
        Manifest::decode(&self.store.object(&key).unwrap()).unwrap()
    }

    /// Appends a sealed, durable segment with one batch per record, and returns its bytes.
    pub(crate) fn append_segment(&self, partition: i32, records: usize, value: &[u8]) -> Bytes {
        let log = self.log(partition);
        let now_ms = self.tier.wall_ms();
        let mut builder = BatchBuilder::new();
        builder.append(now_ms, Some(b"key"), Some(value), &[]).unwrap();
        let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
        let base_offset = log.log_end_offset();
        for _ in 0..records {
            log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, now_ms).unwrap();
        }
        let end_offset = log.roll().unwrap();
        log.context().sync_queue.run_pending();
        log.read(base_offset, usize::MAX, end_offset, true).unwrap().to_bytes().unwrap()
    }

    /// Advances the time until `condition` holds.
    pub(crate) async fn wait_until(&self, description: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(1_000);
        while !condition() {
            assert!(Instant::now() < deadline, "{description}: {:?}", self.tier.status());
            sleep(Duration::from_millis(100)).await;
            self.log(0).context().sync_queue.run_pending();
        }
    }

    /// Waits until the whole log of a partition is committed.
    pub(crate) async fn wait_until_uploaded(&self, partition: i32) {
        let end_offset = self.log(partition).log_end_offset();
        let is_uploaded = || self.pointer(partition).end_offset == end_offset;
        self.wait_until("the log is uploaded", is_uploaded).await;
    }
}
