//! The active controller, and the way in which brokers reach it and follow its log.
//!
//! Decisions, sessions and log reports are the product code. Raft is a model: one log in which a decision is
//! committed at once and never lost. `controller/src/raft/tests` simulates raft itself.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_common::internal_topics::TRANSACTION_STATE_TOPIC;
use broker_config::LiveConfig;
use bytes::Bytes;
use controller::command::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigOperations, CreateTopics, LogEnd, LogState,
    NewTopic, ReportLogs,
};
use controller::forward::ForwardResponse;
use controller::image::configs::ConfigResource;
use controller::sessions::BrokerSessions;
use controller::state::schedule::{DELIVER_DELAY_MS, DELIVER_TO};
use controller::{
    BoxFuture, Command, CommandOutcome, DecisionContext, ForwardError, LogPosition, LogReports,
    MetadataImage, Peers, apply, decide,
};
use protocol_codec::messages::quorum_messages::RaftMessage;
use protocol_codec::{BrokerId, LeaderEpoch};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::Defect;
use super::machine::config;
use super::network::{CONTROLLER, Route};
use super::process::Process;
use super::schedule::FIXED_DELAY_MS;
use super::world::{
    DATA_TOPIC, NODES_MAX, PARTITIONS, SCHEDULE_TOPIC, Scenario, World, name, registration,
};

const SESSION_TIMEOUT_MS: i64 = 2_500;
const COMMAND_TIMEOUT_MS: u64 = 2_000;

/// More than the number of tasks in a broker that submit commands.
const COMMANDS_QUEUED_MAX: usize = 16;

pub(super) struct Controller {
    rules: Arc<LiveConfig>,
    /// The image after each entry, by its index.
    log: RefCell<Vec<Arc<MetadataImage>>>,
    appended: Notify,
    sessions: RefCell<BrokerSessions>,
    log_reports: RefCell<LogReports>,
}

/// Passes the commands of a broker's `ControllerHandle` to [`World::forward_commands`].
#[derive(Debug)]
pub(super) struct Forwarder(mpsc::Sender<Forwarded>);

pub(super) type Forwarded = (Bytes, oneshot::Sender<Bytes>);

impl Forwarder {
    pub(super) fn new() -> (Self, mpsc::Receiver<Forwarded>) {
        let (sender, receiver) = mpsc::channel(COMMANDS_QUEUED_MAX);
        (Self(sender), receiver)
    }
}

impl Peers for Forwarder {
    fn send(&self, _node_id: BrokerId, _messages: Vec<RaftMessage>) {}

    fn forward(
        &self,
        _node_id: BrokerId,
        command: Bytes,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        let (sender, response) = oneshot::channel();
        let _process_gone = self.0.try_send((command, sender));
        Box::pin(async { response.await.map_err(|_| ForwardError::NoResponse) })
    }
}

impl Controller {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            rules: config(CONTROLLER, scenario.min_isr[NODES_MAX], scenario.is_tiered),
            log: RefCell::new(vec![Arc::default()]),
            appended: Notify::new(),
            sessions: RefCell::new(BrokerSessions::new(SESSION_TIMEOUT_MS)),
            log_reports: RefCell::default(),
        }
    }

    pub(super) fn last_index(&self) -> usize {
        self.log.borrow().len() - 1
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.image_at(self.last_index())
    }

    pub(super) fn image_at(&self, index: usize) -> Arc<MetadataImage> {
        self.log.borrow()[index].clone()
    }

    /// Another controller takes over. It has the log, and nothing that was in memory.
    pub(super) fn fail_over(&self) {
        self.sessions.replace(BrokerSessions::new(SESSION_TIMEOUT_MS));
        self.log_reports.take();
    }
}

impl World {
    /// Decides a command and commits its records.
    pub(super) fn submit(&self, command: &Command) -> CommandOutcome {
        let (controller, image) = (&self.controller, self.controller.image());
        if let Command::ReportLogs(request) = command {
            controller.log_reports.borrow_mut().record(&image, &self.falsified(request));
        }
        let context = DecisionContext {
            rules: &*controller.rules,
            now_ms: self.wall_ms(),
            seed: u128::from(self.next_id()),
            node_id: BrokerId(CONTROLLER as i32),
            budget: Default::default(),
            log_reports: &controller.log_reports.borrow(),
        };
        let mut decision = decide(&image, command, &context);
        if let Some(records) =
            self.unfenced_commits(command).filter(|_| decision.records.is_empty())
        {
            decision.records = records;
        }
        if !decision.records.is_empty() {
            let position = LogPosition { index: image.last_applied.index + 1, term: 1 };
            let next = Arc::new(apply(&image, position, &decision.records).unwrap());
            controller.log.borrow_mut().push(next.clone());
            controller.appended.notify_waiters();
            tracing::info!("controller: entry {} is {command:?}", position.index);
            self.note_pointer_changes(&image, &next);
            self.note_partition_changes(&image, &next);
        }
        decision.outcome
    }

    fn note_partition_changes(&self, before: &MetadataImage, after: &MetadataImage) {
        for partition in 0..PARTITIONS.len() {
            let state = registration(after, partition);
            let Some(state) = state.filter(|_| state != registration(before, partition)) else {
                continue;
            };
            tracing::info!(
                "controller: {} has leader {}, epoch {}, ISR {:?}, ELR {:?}, last known ELR {:?}",
                name(partition),
                BrokerId::to_wire(state.leader),
                state.leader_epoch,
                state.isr,
                state.eligible_leader_replicas,
                state.last_known_elr
            );
            self.review_losses(partition);
        }
    }

    /// Returns the reports as a controller with a defect in unclean recovery would understand them.
    fn falsified(&self, request: &ReportLogs) -> ReportLogs {
        let mut request = request.clone();
        if self.has(Defect::WaitsForWipedReplica) {
            request.logs.retain(|log| log.state != LogState::Absent);
        }
        for log in request.logs.iter_mut().filter(|_| self.has(Defect::ElectsLastLeader)) {
            let leader_in = |image: &Arc<MetadataImage>| {
                image.topics.by_id(&log.topic_id)?.partition(log.partition_id)?.leader
            };
            let last_leader = self.controller.log.borrow().iter().rev().find_map(leader_in);
            if let LogState::Present(end) = log.state
                && last_leader == Some(request.broker_id)
            {
                log.state =
                    LogState::Present(LogEnd { last_epoch: Some(LeaderEpoch(i32::MAX)), ..end });
            }
        }
        request
    }

    /// Handles a command of a broker. Returns `None` for a heartbeat that predates the broker's fencing.
    fn receive(&self, command: &Command) -> Option<CommandOutcome> {
        if let Command::BrokerHeartbeat { broker_id, broker_epoch, applied, .. } = *command {
            let mut sessions = self.controller.sessions.borrow_mut();
            if !sessions.proves_liveness(broker_id, applied) {
                return None;
            }
            sessions.touch(broker_id, broker_epoch, applied, self.now_ms());
        }
        Some(self.submit(command))
    }

    pub(super) fn fence(&self, node: usize) {
        let broker_id = BrokerId(node as i32);
        let image = self.controller.image();
        let Some(broker) = image.brokers.get(broker_id).filter(|broker| !broker.fenced) else {
            return;
        };
        self.submit(&Command::FenceBroker { broker_id, broker_epoch: broker.epoch });
        let index = self.controller.last_index() as u64;
        self.controller.sessions.borrow_mut().fence(broker_id, index);
    }

    pub(super) async fn expire_sessions(self: Rc<Self>) {
        self.submit(&Command::Bootstrap { cluster_id: "cluster".into(), credentials: Vec::new() });
        loop {
            sleep(Duration::from_millis(400)).await;
            let (image, now_ms) = (self.controller.image(), self.now_ms());
            let expired = self.controller.sessions.borrow_mut().expired(&image.brokers, now_ms);
            expired.iter().for_each(|broker| self.fence(broker.broker_id.0 as usize));
        }
    }

    /// Creates all partitions, with three replicas each on random nodes.
    pub(super) fn create_topics(&self) {
        let (nodes, delay_ms) = (self.scenario.nodes, FIXED_DELAY_MS.to_string());
        let topic = |name: &str| {
            let partitions = PARTITIONS.iter().filter(|(topic, _)| *topic == name);
            let assignments = partitions.map(|(_, number)| {
                let first = self.below(nodes);
                (*number, (first..first + 3).map(|node| BrokerId((node % nodes) as i32)).collect())
            });
            let unclean = ("unclean.leader.election.enable", "true");
            let is_unclean = self.has(Defect::ElectsUncleanly)
                || self.scenario.elects_uncleanly && name == DATA_TOPIC;
            let mut configs = Vec::from_iter(is_unclean.then_some(unclean));
            if self.scenario.is_tiered && name == DATA_TOPIC {
                configs.extend(self.tiered_topic_configs());
            }
            if name == SCHEDULE_TOPIC {
                configs.extend([(DELIVER_TO, DATA_TOPIC), (DELIVER_DELAY_MS, delay_ms.as_str())]);
            }
            NewTopic {
                name: name.into(),
                num_partitions: -1,
                replication_factor: -1,
                assignments: assignments.collect(),
                configs: configs.into_iter().map(|it| (it.0.into(), Some(it.1.into()))).collect(),
            }
        };
        self.create(vec![topic(DATA_TOPIC), topic(TRANSACTION_STATE_TOPIC)]);
        if self.schedule.is_some() {
            self.create(vec![topic(SCHEDULE_TOPIC)]);
        }
    }

    fn create(&self, topics: Vec<NewTopic>) {
        let create = Command::CreateTopics(CreateTopics { topics, ..CreateTopics::default() });
        let outcome = self.submit(&create);
        let CommandOutcome::CreateTopics(results) = &outcome else { panic!("{outcome:?}") };
        assert!(results.iter().all(|topic| topic.result.is_ok()), "{outcome:?}");
    }

    /// Sets `min.insync.replicas` of the data topic.
    pub(super) fn set_min_isr(&self, min_isr: usize) {
        let set = ConfigOperation::Set(Some(min_isr.to_string().into()));
        let operations = ConfigOperations::Incremental(vec![("min.insync.replicas".into(), set)]);
        let changes =
            vec![ConfigChange { resource: ConfigResource::topic(DATA_TOPIC), operations }];
        self.submit(&Command::AlterConfigs(AlterConfigs { changes, validate_only: false }));
    }

    /// Sends a broker's commands over the network.
    pub(super) async fn forward_commands(
        self: Rc<Self>,
        process: Rc<Process>,
        mut commands: mpsc::Receiver<Forwarded>,
    ) {
        while let Some((command, submitter)) = commands.recv().await {
            let command = serde_json::from_slice(&command).unwrap();
            process.spawn(self.clone().forward(process.clone(), command, submitter));
        }
    }

    async fn forward(
        self: Rc<Self>,
        process: Rc<Process>,
        command: Command,
        submitter: oneshot::Sender<Bytes>,
    ) {
        let route = Route::new(process.node, CONTROLLER, COMMAND_TIMEOUT_MS);
        let deliver = move |world: Rc<World>, caller| {
            let Some(outcome) = world.receive(&command) else { return };
            let applied = world.controller.last_index() as u64;
            let response = ForwardResponse::new(applied, Ok(outcome));
            spawn_local(async move { world.respond(route, caller, response).await });
        };
        let Some(response) = self.send::<ForwardResponse>(route, deliver).await else { return };
        // The handle would wait for this too, but on a watch channel, which wakes its tasks in a random order.
        while process.image().last_applied.index < response.applied {
            process.metadata_changed.notified().await;
        }
        let _submitter_gone = submitter.send(serde_json::to_vec(&response).unwrap().into());
    }

    /// Applies the committed log on one broker, with that broker's own delay.
    pub(super) async fn follow_metadata(self: Rc<Self>, process: Rc<Process>) {
        loop {
            let applied = process.image().last_applied.index as usize;
            while self.controller.last_index() == applied {
                self.controller.appended.notified().await;
            }
            let index = if self.one_in(3) { applied + 1 } else { self.controller.last_index() };
            self.travel(CONTROLLER, process.node, false).await;
            self.apply_metadata(&process, index);
        }
    }
}
