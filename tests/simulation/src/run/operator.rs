//! Changes topics, replicas and voters at random times, as an operator would.
//!
//! A request may take effect without a response, so the ledger permits a deletion before it is requested.

use std::collections::BTreeSet;
use std::fmt::Debug;

use broker_client::json_api::balancer::{BalancerRequest, DrainOptions};
use broker_client::json_api::encode_request;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    Request, add_raft_voter, alter_partition_reassignments as reassignments,
    alter_replica_log_dirs as log_dirs, create_partitions, create_topics, delete_records,
    delete_topics, elect_leaders, incremental_alter_configs as configs,
    list_partition_reassignments, remove_raft_voter,
};
use tokio::time::sleep;

use super::client::{Client, succeeded};
use super::health;
use super::plan::{CONTROLLER_PORT, Feature, Feature::*};
use super::random::{millis, one_in, pick, sample};
use super::topics::{PartitionId, Topic};
use super::world::{Phase, World, eventually};
use crate::kernel::{self, MachineId};

const TIMEOUT_MS: i32 = 3_000;
const PARTITIONS_MAX: i32 = 3;

const ACTIONS: &[Feature] = &[
    RecreateTopic,
    AddPartitions,
    DeleteRecords,
    ChangeRetention,
    ToggleTiering,
    Reassign,
    Reassign,
    MoveBetweenDisks,
    ElectLeaders,
    Drain,
    ChangeVoters,
    ChangeDurability,
    BucketTransport,
    Maintenance,
];

pub(super) struct Operator {
    world: &'static World,
    client: Client,
    /// The only voter that is ever removed, so that a late request cannot leave fewer than three.
    removable_voter: MachineId,
    draining: Option<MachineId>,
    /// The brokers that may still be draining, because a cancellation can fail.
    ever_drained: BTreeSet<MachineId>,
}

pub(super) async fn create_topics(world: &'static World) {
    let mut operator = Operator::new(world);
    health::wait_for_recovery(world).await;
    for topic in Topic::of(&world.plan) {
        eventually(async || operator.create_topic(topic).await).await;
    }
}

pub(super) async fn run(world: &'static World) {
    let mut operator = Operator::new(world);
    let actions = world.plan.enabled(ACTIONS);
    while !actions.is_empty() && world.is_before(Phase::Recovery) {
        sleep(millis(0..=6_000)).await;
        if let Err(reason) = operator.act(pick(&actions)).await {
            tracing::info!("The operator's action has failed: {reason}");
        }
    }
    operator.cancel_excess_drains().await;
    // Some checks make each replica the leader in turn.
    for broker in world.plan.brokers.clone().filter(|_| world.plan.has(Maintenance)) {
        eventually(async || operator.set_maintenance(broker, false).await).await;
    }
}

impl Operator {
    pub(super) fn new(world: &'static World) -> Self {
        let removable_voter = fastrand::i32(world.plan.controllers.clone());
        Self {
            world,
            client: Client::new(4_000),
            removable_voter,
            draining: None,
            ever_drained: BTreeSet::new(),
        }
    }

    /// Sends the newest version of a request to a broker, or to a random one.
    pub(super) async fn send<R: Request<Response: Debug> + Debug>(
        &mut self,
        broker: Option<MachineId>,
        request: R,
    ) -> Result<R::Response, String> {
        let broker = broker.unwrap_or_else(|| self.world.any_broker());
        tracing::info!("Operator sends {:?} to broker {broker}: {request:?}", R::KEY);
        self.world.operator_acts.notify_waiters();
        let response = self.client.call(broker, R::MAX_VERSION, &request).await?;
        tracing::debug!("Operator receives {response:?}");
        Ok(response)
    }

    pub(super) async fn act(&mut self, action: Feature) -> Result<(), String> {
        let world = self.world;
        let plan = &self.world.plan;
        if let Some(missing) =
            Topic::of(plan).into_iter().find(|it| world.partitions(*it).is_empty())
        {
            return self.create_topic(missing).await;
        }
        let is_suitable = |id: &PartitionId| match action {
            RecreateTopic | DeleteRecords | ChangeRetention => id.topic.is_transient(plan),
            AddPartitions => matches!(id.topic, Topic::Plain | Topic::Transient | Topic::Tiered),
            ToggleTiering => id.topic == Topic::Tiered,
            _ => true,
        };
        let Some(id) = sample(world.metadata.borrow().keys().copied().filter(is_suitable), 1).pop()
        else {
            return Ok(());
        };
        match action {
            RecreateTopic => self.delete_topic(id).await.and(self.create_topic(id.topic).await),
            AddPartitions => self.add_partition(id.topic).await,
            DeleteRecords => {
                let end = world.ledger.borrow().end_offset(id);
                self.delete_records(id, pick(&[end, fastrand::i64(0..=end)])).await
            }
            ChangeRetention => self.change_retention(id.topic).await,
            ToggleTiering => self.set_tiering(id.topic, one_in(2)).await,
            Reassign => self.reassign(id).await,
            MoveBetweenDisks => self.move_between_disks(id).await,
            ElectLeaders => {
                let preferred = elect_leaders::Request {
                    election_type: 0,
                    topic_partitions: None,
                    timeout_ms: TIMEOUT_MS,
                };
                self.send(None, preferred).await.map(drop)
            }
            Drain => self.toggle_drain().await,
            ChangeVoters => self.change_voters().await,
            ChangeDurability => self.change_durability(id.topic).await,
            BucketTransport => {
                let transport = pick(&["bucket", "bucket", "direct"]);
                self.alter_topic(id.topic, &[("barnabas.replication.transport", transport)]).await
            }
            Maintenance => self.set_maintenance(world.any_broker(), one_in(2)).await,
            _ => unreachable!("{action:?} is not an action"),
        }
    }

    pub(super) async fn create_topic(&mut self, topic: Topic) -> Result<(), String> {
        let config = |(name, value): (&str, String)| create_topics::CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let plan = &self.world.plan;
        let explicit = (!plan.has_default_replicas()).then_some(plan.replication_factor as i16);
        let topic = create_topics::CreatableTopic {
            name: topic.name().into(),
            num_partitions: topic.initial_partitions(),
            replication_factor: explicit.unwrap_or(-1),
            assignments: Vec::new(),
            configs: topic.configs(plan).into_iter().map(config).collect(),
        };
        let request = create_topics::Request {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
            validate_only: false,
        };
        let result = self.send(None, request).await?.topics.remove(0);
        if result.error_code == ErrorCode::TopicAlreadyExists.code() {
            return Ok(());
        }
        succeeded("CreateTopics", result.error_code)
            .map_err(|error| format!("{error}: {:?}", result.error_message))
    }

    pub(super) async fn delete_topic(&mut self, id: PartitionId) -> Result<(), String> {
        self.world.ledger.borrow_mut().deleted_topics.insert(id.topic_id);
        let topic = delete_topics::DeleteTopicState { name: None, topic_id: id.topic_id };
        let request = delete_topics::Request {
            topics: vec![topic],
            topic_names: Vec::new(),
            timeout_ms: TIMEOUT_MS,
        };
        succeeded("DeleteTopics", self.send(None, request).await?.responses[0].error_code)
    }

    pub(super) async fn add_partition(&mut self, topic: Topic) -> Result<(), String> {
        let count = PARTITIONS_MAX.min(self.world.partitions(topic).len() as i32 + 1);
        if topic == Topic::Plain && count > topic.initial_partitions() {
            self.world
                .ledger
                .borrow_mut()
                .added_partitions
                .entry(count - 1)
                .or_insert(kernel::now());
        }
        let topic = create_partitions::CreatePartitionsTopic {
            name: topic.name().into(),
            count,
            assignments: None,
        };
        let request = create_partitions::Request {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
            validate_only: false,
        };
        succeeded("CreatePartitions", self.send(None, request).await?.results[0].error_code)
    }

    pub(super) async fn delete_records(
        &mut self,
        id: PartitionId,
        offset: i64,
    ) -> Result<(), String> {
        self.permit(id.topic, |deletions| {
            let before = deletions.before.entry(id.index).or_default();
            *before = offset.max(*before);
        });
        let partition =
            delete_records::DeleteRecordsPartition { partition_index: id.index, offset };
        let topic = delete_records::DeleteRecordsTopic {
            name: id.topic.name().into(),
            partitions: vec![partition],
        };
        let request = delete_records::Request { topics: vec![topic], timeout_ms: TIMEOUT_MS };
        let response = self.send(self.world.leader(id), request).await?;
        succeeded("DeleteRecords", response.topics[0].partitions[0].error_code)
    }

    fn permit(&self, topic: Topic, change: impl FnOnce(&mut super::ledger::Deletions)) {
        change(self.world.ledger.borrow_mut().deletions.entry(topic).or_default());
    }

    async fn change_retention(&mut self, topic: Topic) -> Result<(), String> {
        let ms = pick(&[8_000, 25_000, 3_600_000]);
        // A lower retention applies at once, even by a clock that has just jumped.
        let kept_ms = if self.world.plan.has(ClockJump) { 0 } else { ms };
        self.permit(topic, |it| {
            it.shortest_retention_ms =
                Some(it.shortest_retention_ms.unwrap_or(kept_ms).min(kept_ms))
        });
        self.alter_topic(topic, &[("retention.ms", &ms.to_string())]).await
    }

    /// Turns the fsync on every replica on or off. If the plan depends on it, only its config changes.
    async fn change_durability(&mut self, topic: Topic) -> Result<(), String> {
        let never = i64::MAX.to_string();
        let choices = [("fsync", &*never), ("fsync-if-alone", "1"), ("fsync-if-alone", &*never)];
        let allowed =
            if self.world.plan.fsyncs_every_replica() { &choices[..2] } else { &choices[..] };
        let (durability, messages) = pick(allowed);
        self.alter_topic(
            topic,
            &[("barnabas.durability", durability), ("flush.messages", messages)],
        )
        .await
    }

    async fn set_tiering(&mut self, topic: Topic, is_enabled: bool) -> Result<(), String> {
        self.permit(topic, |deletions| deletions.was_tiering_disabled |= !is_enabled);
        let enable = is_enabled.to_string();
        self.alter_topic(
            topic,
            &[("remote.storage.enable", &enable), ("remote.log.delete.on.disable", "true")],
        )
        .await
    }

    pub(super) async fn alter_topic(
        &mut self,
        topic: Topic,
        values: &[(&str, &str)],
    ) -> Result<(), String> {
        const TOPIC: i8 = 2;
        self.alter_configs(TOPIC, topic.name(), values).await
    }

    pub(super) async fn alter_configs(
        &mut self,
        resource_type: i8,
        name: &str,
        values: &[(&str, &str)],
    ) -> Result<(), String> {
        let set = |&(name, value): &(&str, &str)| configs::AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        let resource = configs::AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: values.iter().map(set).collect(),
        };
        let response = self
            .send(None, configs::Request { resources: vec![resource], validate_only: false })
            .await?;
        succeeded("IncrementalAlterConfigs", response.responses[0].error_code)
    }

    /// Starts, replaces or cancels a reassignment, which may change the replication factor.
    async fn reassign(&mut self, id: PartitionId) -> Result<(), String> {
        let plan = &self.world.plan;
        // With two replicas, the default minimum ISR is 1, and a lost disk may lose records.
        let fewest = if plan.has_default_replicas() { 3 } else { plan.min_insync_replicas };
        let count = pick(&[plan.replication_factor, fastrand::usize(fewest..=3)]);
        let mut replicas = Some(sample(plan.brokers.clone(), count));
        let mut name = id.topic.name().into();
        let mut partition_index = id.index;
        let list = list_partition_reassignments::Request { timeout_ms: TIMEOUT_MS, topics: None };
        if one_in(3)
            && let Some(ongoing) = self.send(None, list).await?.topics.pop()
        {
            name = ongoing.name;
            partition_index = ongoing.partitions[0].partition_index;
            replicas = None;
        } else if one_in(5) {
            name =
                pick(&["__consumer_offsets", "__transaction_state", "__share_group_state"]).into();
        } else if let Some(replicas) = &replicas {
            self.world.ledger.borrow_mut().observe_replicas(id, replicas);
        }
        let partition = reassignments::ReassignablePartition { partition_index, replicas };
        let topics = vec![reassignments::ReassignableTopic { name, partitions: vec![partition] }];
        let request = reassignments::Request {
            timeout_ms: TIMEOUT_MS,
            allow_replication_factor_change: true,
            topics,
        };
        self.send(None, request).await.map(drop)
    }

    async fn move_between_disks(&mut self, id: PartitionId) -> Result<(), String> {
        let broker = self.world.any_broker();
        let path = pick(&self.world.node(broker).machine.disks).path.display().to_string();
        let topic = log_dirs::AlterReplicaLogDirTopic {
            name: id.topic.name().into(),
            partitions: vec![id.index],
        };
        let dirs = vec![log_dirs::AlterReplicaLogDir { path: path.into(), topics: vec![topic] }];
        self.send(Some(broker), log_dirs::Request { dirs }).await.map(drop)
    }

    async fn toggle_drain(&mut self) -> Result<(), String> {
        let request = match self.draining.take() {
            Some(broker) => BalancerRequest::CancelDrain { broker },
            None => {
                let broker = *self.draining.insert(self.world.any_broker());
                self.ever_drained.insert(broker);
                self.world.ledger.borrow_mut().discount_replicas_of(broker);
                BalancerRequest::StartDrain { broker, options: DrainOptions::default() }
            }
        };
        self.send_to_balancer(request).await
    }

    /// Leaves enough brokers for new topics. Groups wait until their internal and dead-letter topics can be created.
    async fn cancel_excess_drains(&mut self) {
        let spare = self.world.plan.brokers.clone().count() - self.world.plan.replication_factor;
        for broker in self.ever_drained.clone().into_iter().skip(spare) {
            eventually(async || {
                self.send_to_balancer(BalancerRequest::CancelDrain { broker }).await
            })
            .await;
        }
    }

    async fn set_maintenance(&mut self, broker: MachineId, is_enabled: bool) -> Result<(), String> {
        self.send_to_balancer(BalancerRequest::SetMaintenance { broker, is_enabled }).await
    }

    async fn send_to_balancer(&mut self, request: BalancerRequest) -> Result<(), String> {
        let request = encode_request(&request).expect("the request is valid");
        succeeded("Balancer", self.send(None, request).await?.error_code)
    }

    async fn change_voters(&mut self) -> Result<(), String> {
        let quorum = health::describe_quorum(self.world, &mut self.client).await?;
        let controllers = &self.world.plan.controllers;
        if let Some(observer) =
            quorum.observers.iter().find(|it| controllers.contains(&it.replica_id))
        {
            let host = kernel::address(observer.replica_id).to_string().into();
            let request = add_raft_voter::Request {
                cluster_id: None,
                timeout_ms: TIMEOUT_MS,
                voter_id: observer.replica_id,
                voter_directory_id: observer.replica_directory_id,
                listeners: vec![add_raft_voter::Listener {
                    name: "CONTROLLER".into(),
                    host,
                    port: CONTROLLER_PORT,
                }],
                ack_when_committed: true,
            };
            return succeeded("AddRaftVoter", self.send(None, request).await?.error_code);
        }
        let voter = quorum.current_voters.iter().find(|it| it.replica_id == self.removable_voter);
        let Some(voter) = voter.filter(|_| quorum.current_voters.len() > 3) else { return Ok(()) };
        let request = remove_raft_voter::Request {
            cluster_id: None,
            voter_id: voter.replica_id,
            voter_directory_id: voter.replica_directory_id,
        };
        succeeded("RemoveRaftVoter", self.send(None, request).await?.error_code)
    }
}
