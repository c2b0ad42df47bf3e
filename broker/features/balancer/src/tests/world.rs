//! A simulated cluster: the controller's decisions, brokers with disks, and followers that catch up in one second.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use broker_client::json_api::balancer::{
    Assignment, BalancerRequest, Blocked, DrainOptions, Plan, PlanGoal, PlanRequest, Status,
};
use broker_config::BalancerConfig;
use controller::command::{
    AlterPartition, AlterPartitionReassignments, Balance, CreateTopics, FenceBroker, InSyncReplica,
    IsrChange, NewTopic, PartitionRef, Reassignment, RegisterBroker, UnfenceBroker,
};
use controller::config_rules::{ConfigMap, ElectionConfig, LeaderBalance, MetadataLimits};
use controller::features::balancer::image::PartitionId;
use controller::image::configs::{ConfigResource, ConfigResourceType, ConfigsImage};
use controller::image::topics::PartitionRegistration;
use controller::state::Decide;
use controller::{
    ApiError, ConfigRules, DecisionContext, LogPosition, LogReports, MetadataImage, apply, decide,
};
use protocol_codec::{BrokerId, Uuid};

use crate::machine::{Balancer, Handled, Now};
use crate::usage::{DirUsage, Space, UsageReport};

pub(super) const GIB: u64 = 1 << 30;
pub(super) const MINUTE_MS: i64 = 60_000;

struct Rules;

impl ConfigRules for Rules {
    fn validate(&self, _: &ConfigResource, _: &ConfigMap, _: &ConfigMap) -> Result<(), ApiError> {
        Ok(())
    }
    fn is_list(&self, _: ConfigResourceType, _: &str) -> bool {
        false
    }
    fn relieves_disks(&self, _: ConfigResourceType, _: &str) -> bool {
        false
    }

    fn default_value(&self, _: ConfigResourceType, _: &str) -> Option<String> {
        None
    }
    fn election(&self, _: &ConfigsImage, _: &str) -> ElectionConfig {
        ElectionConfig { min_insync_replicas: Some(1), unclean: false }
    }
    fn internal_replication_factor(&self, _: &str) -> Option<usize> {
        None
    }
    fn leader_balance(&self) -> LeaderBalance {
        LeaderBalance { check_interval_ms: 0, auto_rebalance: false }
    }
    fn metadata_limits(&self) -> MetadataLimits {
        MetadataLimits {
            partitions_per_broker: 1 << 20,
            config_bytes: 0,
            delegation_token_bytes: 0,
        }
    }
    fn mutation_burst_seconds(&self) -> f64 {
        0.0
    }
}

pub(super) struct World {
    pub image: Arc<MetadataImage>,
    pub config: BalancerConfig,
    pub balancer: Balancer,
    now_ms: i64,
    /// The disk of each broker, with the bytes that other files use.
    pub disks: BTreeMap<i32, Space>,
    pub sizes: HashMap<PartitionId, u64>,
    /// The brokers that never report, whose directory is cordoned, and whose new replicas do not catch up.
    pub mute: BTreeSet<i32>,
    pub cordoned: BTreeSet<i32>,
    pub stuck: BTreeSet<i32>,
    /// The percentage of each partition that a new replica on a stuck broker has.
    pub copied_percent: u64,
    /// The bytes of all replicas that were added.
    pub copied_bytes: u64,
    reported_round: u64,
    /// The number of reports with sizes.
    pub sized_reports: usize,
}

impl World {
    /// Starts brokers 1 to N in these racks. An empty name is no rack.
    pub(super) fn new(racks: &[&str]) -> Self {
        let config = BalancerConfig {
            heals: true,
            lost_broker_ms: 30 * MINUTE_MS,
            fill_delay_ms: 5 * MINUTE_MS,
            disk_percent: 80,
            moves_per_broker: 4,
            excluded_topics: Vec::new(),
        };
        let mut world = Self {
            image: Arc::default(),
            balancer: Balancer::new(config.clone(), Now { ms: 0, wall_ms: 0 }),
            config,
            now_ms: 0,
            disks: BTreeMap::new(),
            sizes: HashMap::new(),
            mute: BTreeSet::new(),
            cordoned: BTreeSet::new(),
            stuck: BTreeSet::new(),
            copied_percent: 0,
            copied_bytes: 0,
            reported_round: 0,
            sized_reports: 0,
        };
        (1..).zip(racks).for_each(|(id, rack)| world.join(id, rack));
        world
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, wall_ms: 1_700_000_000_000 + self.now_ms }
    }

    pub(super) fn command<C: Decide>(&mut self, command: &C) -> C::Outcome {
        let index = self.image.last_applied.index + 1;
        let context = DecisionContext {
            rules: &Rules,
            features: controller::features::ALL,
            now_ms: self.now().wall_ms,
            seed: u128::from(index),
            node_id: BrokerId(0),
            budget: Default::default(),
            log_reports: &LogReports::default(),
        };
        let decision = decide(&self.image, command, &context);
        if !decision.records.is_empty() {
            let position = LogPosition { index, term: 1 };
            self.image = Arc::new(apply(&self.image, position, &decision.records).unwrap());
        }
        decision.outcome
    }

    fn epoch(&self, id: BrokerId) -> i64 {
        self.image.brokers.get(id).unwrap().epoch
    }

    pub(super) fn join(&mut self, id: i32, rack: &str) {
        self.disks.entry(id).or_insert(Space { total: 100_000 * GIB, used: 0 });
        let rack = (!rack.is_empty()).then(|| rack.into());
        let request = RegisterBroker { broker_id: BrokerId(id), rack, ..Default::default() };
        self.command(&request).unwrap();
        self.start(id);
    }

    pub(super) fn start(&mut self, id: i32) {
        let broker_id = BrokerId(id);
        let broker_epoch = self.epoch(BrokerId(id));
        self.command(&UnfenceBroker { broker_id, broker_epoch }).unwrap();
    }

    pub(super) fn stop(&mut self, id: i32) {
        let broker_id = BrokerId(id);
        let broker_epoch = self.epoch(BrokerId(id));
        self.command(&FenceBroker { broker_id, broker_epoch }).unwrap();
    }

    /// Replaces the balancer, as a failover of the active controller does.
    pub(super) fn fail_over(&mut self) {
        self.balancer = Balancer::new(self.config.clone(), self.now());
    }

    /// Creates a topic with one partition per size, on brokers that the controller chooses.
    pub(super) fn create(&mut self, name: &str, replication_factor: i16, sizes: &[u64]) {
        let num_partitions = i32::try_from(sizes.len()).unwrap();
        let topic = NewTopic {
            name: name.into(),
            num_partitions,
            replication_factor,
            ..Default::default()
        };
        self.create_topic(topic, sizes);
    }

    /// Creates a topic whose partitions all have these replicas.
    pub(super) fn create_on(&mut self, name: &str, replicas: &[i32], sizes: &[u64]) {
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let assignments = (0..).zip(sizes).map(|(index, _)| (index, replicas.clone())).collect();
        let name = name.into();
        let configs = Vec::new();
        self.create_topic(
            NewTopic { name, num_partitions: -1, replication_factor: -1, assignments, configs },
            sizes,
        );
    }

    fn create_topic(&mut self, topic: NewTopic, sizes: &[u64]) {
        let request = CreateTopics { topics: vec![topic], ..Default::default() };
        let results = self.command(&request);
        let topic_id = results[0].result.as_ref().unwrap().topic_id;
        self.sizes.extend((0..).zip(sizes).map(|(index, size)| ((topic_id, index), *size)));
    }

    /// Reassigns partition 0 as another tool does.
    pub(super) fn reassign(&mut self, topic: &str, replicas: &[i32]) {
        let partition = PartitionRef { topic: topic.into(), partition_id: 0 };
        let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
        self.command(&AlterPartitionReassignments {
            reassignments: vec![Reassignment { partition, replicas }],
            allow_replication_factor_change: true,
        });
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionRegistration)> {
        self.image.topics.iter().flat_map(|topic| {
            topic.numbered_partitions().map(|(index, state)| ((topic.id, index), &**state))
        })
    }

    /// Returns the replicas of each partition of a topic.
    pub(super) fn replicas(&self, topic: &str) -> Vec<Vec<i32>> {
        let partitions = self.image.topics.by_name(topic).unwrap().partitions();
        partitions.map(|state| state.replicas.iter().map(|id| id.0).collect()).collect()
    }

    pub(super) fn count(&self, broker: i32) -> usize {
        self.partitions().filter(|(_, state)| state.has_replica(BrokerId(broker))).count()
    }

    pub(super) fn rack_count(&self, state: &PartitionRegistration) -> usize {
        let racks =
            state.replicas.iter().filter_map(|id| self.image.brokers.get(*id)?.rack.clone());
        racks.collect::<BTreeSet<_>>().len()
    }

    pub(super) fn usage(&self, broker: i32) -> DirUsage {
        let mut topics: BTreeMap<Uuid, Vec<(i32, u64)>> = BTreeMap::new();
        let mut space = self.disks[&broker];
        for (id, state) in
            self.partitions().filter(|(_, state)| state.has_replica(BrokerId(broker)))
        {
            let is_adding = state.adding_replicas.contains(&BrokerId(broker));
            let size = if is_adding {
                self.sizes[&id] * self.copied_percent / 100
            } else {
                self.sizes[&id]
            };
            topics.entry(id.0).or_default().push((id.1, size));
            space.used += size;
        }
        DirUsage {
            space,
            is_cordoned: self.cordoned.contains(&broker),
            topics: topics.into_iter().collect(),
        }
    }

    pub(super) fn percent(&self, broker: i32) -> f64 {
        let space = self.usage(broker).space;
        space.used as f64 * 100.0 / space.total as f64
    }

    fn report(&mut self) {
        let request = self.balancer.usage_request();
        if std::mem::replace(&mut self.reported_round, request.round) == request.round {
            return;
        }
        for broker in
            self.image.clone().brokers.unfenced().filter(|broker| !self.mute.contains(&broker.id.0))
        {
            self.sized_reports += usize::from(request.with_sizes);
            self.balancer.receive(UsageReport {
                broker_id: broker.id,
                broker_epoch: broker.epoch,
                round: request.round,
                with_sizes: request.with_sizes,
                dirs: vec![self.usage(broker.id.0)],
            });
        }
    }

    /// Sets the ISR of a partition at the request of its leader.
    pub(super) fn set_isr(&mut self, id: PartitionId, isr: &[BrokerId]) {
        let state = self.image.topics.by_id(&id.0).unwrap().partition(id.1).unwrap().clone();
        let member =
            |id: &BrokerId| InSyncReplica { broker_id: *id, broker_epoch: self.epoch(*id) };
        let change = IsrChange {
            topic_id: id.0,
            partition_id: id.1,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr: isr.iter().map(member).collect(),
            flushed: true,
            resign: false,
            is_repeated: false,
            incomplete: Vec::new(),
            slow_replica: None,
        };
        let broker_id = state.leader.unwrap();
        let broker_epoch = self.epoch(broker_id);
        self.command(&AlterPartition { broker_id, broker_epoch, partitions: vec![change] })
            .unwrap();
    }

    fn catch_up(&mut self) {
        let mut changes = Vec::new();
        for (id, state) in self.partitions().filter(|(_, state)| state.leader.is_some()) {
            let joins = |id: &&BrokerId| {
                !state.isr.contains(id)
                    && self.image.brokers.is_active(**id)
                    && !self.stuck.contains(&id.0)
            };
            let joining: Vec<BrokerId> = state.replicas.iter().filter(joins).copied().collect();
            let added = joining.iter().filter(|id| state.adding_replicas.contains(id)).count();
            if !joining.is_empty() || state.last_remaining_replica().is_some() {
                changes.push((id, [&state.isr[..], &joining[..]].concat(), added as u64));
            }
        }
        for (id, isr, added) in changes {
            self.copied_bytes += added * self.sizes[&id];
            self.set_isr(id, &isr);
        }
    }

    /// Advances the time, lets followers catch up, and runs one step of the balancer.
    pub(super) fn tick(&mut self, ms: i64) {
        self.now_ms += ms;
        self.catch_up();
        self.balancer.observe(&self.image, &self.config, self.now());
        self.report();
        let changes = self.balancer.step();
        let results = self.command(&Balance(changes));
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        for (id, state) in
            self.partitions().filter(|(id, _)| self.image.balancer.moves.contains_key(id))
        {
            assert!(state.adding_replicas.len() <= 1, "{id:?} adds several replicas at once");
        }
    }

    /// Lets this many minutes pass, in short steps while moves are queued.
    pub(super) fn pass_minutes(&mut self, minutes: i64) {
        let end_ms = self.now_ms + minutes * MINUTE_MS;
        while self.now_ms < end_ms {
            self.tick(if self.image.balancer.moves.is_empty() { 4_000 } else { 1_000 });
        }
    }

    /// Runs until no move is queued or running, except blocked ones.
    pub(super) fn finish_moves(&mut self) -> Status {
        for _ in 0..2_000 {
            self.tick(1_000);
            let status = self.status();
            if status.running + status.queued == 0 {
                return status;
            }
        }
        panic!("the balancer does not finish: {:?}", self.status());
    }

    pub(super) fn request(&mut self, request: &BalancerRequest) -> Result<String, ApiError> {
        let mut ticket = None;
        loop {
            self.balancer.observe(&self.image, &self.config, self.now());
            match self.balancer.handle(request, ticket)? {
                Handled::Pending(pending) => ticket = Some(pending),
                Handled::Done(response, changes) => {
                    self.command(&Balance(changes));
                    return Ok(response);
                }
            }
            self.tick(1_000);
        }
    }

    /// Returns the status. The time passes while the balancer waits for reports.
    pub(super) fn status(&mut self) -> Status {
        serde_json::from_str(&self.request(&BalancerRequest::Status).unwrap()).unwrap()
    }

    /// Returns the reasons of the blocked moves.
    pub(super) fn blocked(&mut self) -> Vec<Blocked> {
        self.status().moves.iter().filter_map(|entry| entry.blocked).collect()
    }

    pub(super) fn drain(&mut self, broker: i32) {
        self.request(&BalancerRequest::StartDrain { broker, options: DrainOptions::default() })
            .unwrap();
    }

    pub(super) fn preview(
        &mut self,
        goal: PlanGoal,
        replication_factor: Option<usize>,
    ) -> Result<Plan, ApiError> {
        let request = PlanRequest {
            goal,
            partitions: None,
            replication_factor,
            options: DrainOptions::default(),
        };
        Ok(serde_json::from_str(&self.request(&BalancerRequest::Preview(request))?).unwrap())
    }

    pub(super) fn submit(&mut self, plan: &Plan) {
        let moves = plan.moves.iter().map(|planned| Assignment {
            topic: planned.topic.clone(),
            partition: planned.partition,
            replicas: planned.new_replicas.clone(),
        });
        self.request(&BalancerRequest::Submit { moves: moves.collect(), is_manual: None }).unwrap();
    }

    /// Submits explicit replicas for partition 0.
    pub(super) fn assign(&mut self, topic: &str, replicas: &[i32]) {
        let moves =
            vec![Assignment { topic: topic.to_owned(), partition: 0, replicas: replicas.to_vec() }];
        self.request(&BalancerRequest::Submit { moves, is_manual: Some(true) }).unwrap();
    }
}
