//! The tests of replication that need a running node. In most of them, the test acts as the follower of a real leader.

mod schedule;

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use broker_client::{Client, ClientConfig};
use broker_replication::inter_broker::leader_changed;
use broker_replication::purgatory::{ChangedPartitions, OffsetKind};
use broker_replication::replica_manager::fetcher::suspected_leaders::SuspectedLeaders;
use broker_replication::throttle::Transfer;
use controller::command::{
    AlterConfigs, AlterPartition, AlterPartitionReassignments, AssignReplicasToDirs,
    BrokerHeartbeat, BrokerIntent, ConfigChange, ConfigOperation, ConfigOperations, CreateTopics,
    InSyncReplica, IsrChange, LinkReport, NewTopic, PartitionRef, Reassignment, RegisterBroker,
    ReplicaDirectory,
};
use controller::image::configs::ConfigResource;
use node_common::address::Address;
use protocol_codec::messages::{
    create_topics, delete_records, delete_topics, fetch, list_offsets, produce,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::{BrokerId, ErrorCode, Uuid};

use crate::run::testing::TestNode;

const FOLLOWER: BrokerId = BrokerId(7);

struct Fixture {
    node: TestNode,
    topic_id: Uuid,
    follower_epoch: i64,
}

impl Fixture {
    /// Creates topic `t` with one partition and two replicas. The test is the second replica.
    async fn new(overrides: &[&str]) -> Self {
        let node = TestNode::start(overrides).await;
        let leader = node.broker().node_id();
        let controller = node.broker().controller().clone();
        let registration = RegisterBroker {
            broker_id: FOLLOWER,
            incarnation_id: Uuid::from_bytes([7; 16]),
            log_dirs: vec![Uuid::from_bytes([8; 16])],
            ..RegisterBroker::default()
        };
        let follower_epoch = controller.submit(registration).await.unwrap().unwrap();
        let applied = controller.image().last_applied.index;
        let heartbeat = BrokerHeartbeat {
            broker_id: FOLLOWER,
            broker_epoch: follower_epoch,
            applied,
            intent: BrokerIntent::Serve,
            offline_dirs: vec![],
            full_dirs: vec![],
            hung_dirs: vec![],
            dir_stalls_ms: vec![],
            is_cordoned: false,
            links: LinkReport::default(),
        };
        controller.submit(heartbeat).await.unwrap().unwrap();
        let topic = NewTopic {
            name: "t".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![(0, vec![leader, FOLLOWER])],
            configs: vec![],
        };
        let create = CreateTopics { topics: vec![topic], ..CreateTopics::default() };
        let created = controller.submit(create).await.unwrap();
        let topic_id = created[0].result.as_ref().unwrap().topic_id;
        Self { node, topic_id, follower_epoch }
    }

    async fn configure(&self, resource: ConfigResource, name: &str, value: &str) {
        let operation = ConfigOperation::Set(Some(value.into()));
        let operations = ConfigOperations::Incremental(vec![(name.into(), operation)]);
        let changes = vec![ConfigChange { resource, operations }];
        let alter = AlterConfigs { changes, validate_only: false };
        let results = self.node.broker().controller().submit(alter).await.unwrap();
        results[0].result.as_ref().unwrap();
    }

    async fn reassign(&self, replicas: Vec<BrokerId>) {
        let partition = PartitionRef { topic: "t".into(), partition_id: 0 };
        let reassignment = Reassignment { partition, replicas: Some(replicas) };
        let command = AlterPartitionReassignments {
            reassignments: vec![reassignment],
            allow_replication_factor_change: true,
        };
        self.node.broker().controller().submit(command).await.unwrap();
    }

    /// Opens a new connection, because a delayed request blocks the later ones on its connection.
    fn client(&self) -> Client {
        let address = self.node.address();
        let address = Address { host: address.ip().to_string().into(), port: address.port() };
        Client::connect(address, ClientConfig::default())
    }

    /// Produces one record with `acks=all`.
    async fn produce(client: Client, topic_id: Uuid, timeout_ms: i32) -> (ErrorCode, i64) {
        let mut batch = BatchBuilder::new();
        batch.append(0, None, Some(b"value"), &[]).unwrap();
        let data = produce::PartitionProduceData {
            index: 0,
            records: Some(batch.build().unwrap().into()),
        };
        let topic = produce::TopicProduceData {
            topic_id,
            partition_data: vec![data],
            ..Default::default()
        };
        let request = produce::Request {
            acks: -1,
            timeout_ms,
            topic_data: vec![topic],
            ..Default::default()
        };
        let response = client.call(13, &request).await.unwrap();
        let partition = &response.responses[0].partition_responses[0];
        (ErrorCode::from_code(partition.error_code).unwrap(), partition.base_offset)
    }

    async fn fetch(&self, replica: (i32, i64), offset: i64) -> fetch::PartitionData {
        self.fetch_of_log(replica, 0, offset).await
    }

    /// Fetches as a replica whose log starts at `log_start_offset`.
    async fn fetch_of_log(
        &self,
        replica: (i32, i64),
        log_start_offset: i64,
        offset: i64,
    ) -> fetch::PartitionData {
        let partition = fetch::FetchPartition {
            partition: 0,
            fetch_offset: offset,
            log_start_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = fetch::FetchTopic {
            topic_id: self.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let mut request =
            fetch::Request { session_epoch: -1, topics: vec![topic], ..Default::default() };
        (request.replica_state.replica_id, request.replica_state.replica_epoch) = replica;
        let response = self.client().call(17, &request).await.unwrap();
        response.responses[0].partitions[0].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acks_all_waits_for_the_follower() {
    let fixture = Fixture::new(&[]).await;
    let follower = (FOLLOWER.0, fixture.follower_epoch);
    let produced = tokio::spawn(Fixture::produce(fixture.client(), fixture.topic_id, 60_000));
    let mut fetched = fixture.fetch(follower, 0).await;
    while fetched.records.as_ref().is_none_or(|records| records.is_empty()) {
        fetched = fixture.fetch(follower, 0).await;
    }
    assert_eq!(fetched.high_watermark, 0, "the follower has not confirmed the record");
    let seen = fixture.fetch((-1, -1), 0).await;
    assert_eq!(seen.records.map(|records| records.len()), Some(0));
    // A fetch with a wrong broker epoch cannot confirm it.
    for epoch in [fixture.follower_epoch - 1, i64::MAX] {
        let forged = fixture.fetch((FOLLOWER.0, epoch), 1).await;
        assert_eq!(forged.error_code, ErrorCode::NotLeaderOrFollower.code());
    }
    assert_eq!(fixture.fetch(follower, 1).await.high_watermark, 1);
    assert_eq!(produced.await.unwrap(), (ErrorCode::None, 0));
    assert!(fixture.fetch((-1, -1), 0).await.records.is_some_and(|records| !records.is_empty()));
    fixture.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reassigned_replica_is_removed() {
    let fixture = Fixture::new(&[]).await;
    let replicas = fixture.node.broker().replicas();
    let partition = replicas.partition("t", 0).unwrap();
    fixture.reassign(vec![FOLLOWER]).await;
    assert_eq!(partition.leadership().leader, Some(FOLLOWER));
    assert!(replicas.partition("t", 0).is_some(), "the new leader has not fsynced its log yet");
    let image = fixture.node.broker().image();
    let state = image.topics.by_name("t").unwrap().partition(0).unwrap();
    let broker_id = FOLLOWER;
    let broker_epoch = fixture.follower_epoch;
    let partitions = vec![IsrChange {
        topic_id: fixture.topic_id,
        partition_id: 0,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        isr: vec![InSyncReplica { broker_id, broker_epoch }],
        flushed: true,
        resign: false,
        is_repeated: false,
        incomplete: Vec::new(),
        slow_replica: None,
    }];
    let command = AlterPartition { broker_id, broker_epoch, partitions };
    fixture.node.broker().controller().submit(command).await.unwrap().unwrap();
    assert!(replicas.partition("t", 0).is_none());
    assert!(replicas.logs().get(partition.topic_partition()).is_none());
    fixture.node.stop().await;
}

/// The high watermark waits for the joining replica for one second, and only the periodic check ends that wait.
#[tokio::test(flavor = "multi_thread")]
async fn dead_adding_replica_does_not_block_producers() {
    let fixture = Fixture::new(&[]).await;
    let leader = fixture.node.broker().node_id();
    let follower = (FOLLOWER.0, fixture.follower_epoch);
    let produce = || Fixture::produce(fixture.client(), fixture.topic_id, 60_000);
    fixture.reassign(vec![leader]).await;
    assert_eq!(produce().await, (ErrorCode::None, 0));
    fixture.reassign(vec![leader, FOLLOWER]).await;
    let _ = fixture.fetch(follower, 0).await;
    assert_eq!(produce().await, (ErrorCode::None, 1));
    let _caught_up = fixture.fetch(follower, 1).await;
    assert_eq!(produce().await, (ErrorCode::None, 2));
    fixture.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn produce_times_out_waiting_for_followers() {
    let fixture = Fixture::new(&[]).await;
    let (code, _) = Fixture::produce(fixture.client(), fixture.topic_id, 10).await;
    assert_eq!(code, ErrorCode::RequestTimedOut);
    fixture.node.stop().await;
}

/// The follower is not fenced, so only its lag removes it from the ISR.
#[tokio::test(flavor = "multi_thread")]
async fn lagging_follower_is_not_awaited() {
    let keys = ["replica.lag.time.max.ms=600", "replica.fetch.wait.max.ms=500"];
    let fixture = Fixture::new(&keys).await;
    let (code, offset) = Fixture::produce(fixture.client(), fixture.topic_id, 60_000).await;
    assert_eq!((code, offset), (ErrorCode::None, 0));
    let image = fixture.node.broker().image();
    let partition = image.topics.by_name("t").unwrap().partition(0).unwrap();
    assert_eq!(partition.isr, [fixture.node.broker().node_id()]);
    fixture.node.stop().await;
}

/// Until the follower has deleted the records too, it could bring them back as the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn deleting_records_waits_for_the_follower() {
    let fixture = Fixture::new(&[]).await;
    let follower = (FOLLOWER.0, fixture.follower_epoch);
    let produced = tokio::spawn(Fixture::produce(fixture.client(), fixture.topic_id, 60_000));
    while fixture.fetch(follower, 0).await.records.is_none_or(|records| records.is_empty()) {}
    let _ = fixture.fetch(follower, 1).await;
    assert_eq!(produced.await.unwrap(), (ErrorCode::None, 0));

    let delete = |timeout_ms| {
        let partition = delete_records::DeleteRecordsPartition { partition_index: 0, offset: 1 };
        let partitions = vec![partition];
        let topic = delete_records::DeleteRecordsTopic { name: "t".into(), partitions };
        let request = delete_records::Request { topics: vec![topic], timeout_ms };
        let client = fixture.client();
        async move {
            let mut response = client.call(2, &request).await.unwrap();
            let partition = response.topics.remove(0).partitions.remove(0);
            (partition.error_code, partition.low_watermark)
        }
    };
    assert_eq!(delete(1).await, (ErrorCode::RequestTimedOut.code(), 0));
    let deleted = tokio::spawn(delete(60_000));
    assert_eq!(fixture.fetch_of_log(follower, 1, 1).await.log_start_offset, 1);
    assert_eq!(deleted.await.unwrap(), (0, 1));
    fixture.node.stop().await;
}

/// Catching up must not take bandwidth from the partitions that producers wait for.
#[tokio::test(flavor = "multi_thread")]
async fn out_of_sync_replicas_are_throttled() {
    let keys = ["replica.lag.time.max.ms=600", "replica.fetch.wait.max.ms=500"];
    let fixture = Fixture::new(&keys).await;
    let produced = Fixture::produce(fixture.client(), fixture.topic_id, 60_000).await;
    assert_eq!(produced, (ErrorCode::None, 0));
    let broker = fixture.node.broker();
    let partition = broker.replicas().partition("t", 0).unwrap();
    let served = async || {
        let fetched = fixture.fetch((FOLLOWER.0, fixture.follower_epoch), 0).await;
        fetched.records.is_some_and(|records| !records.is_empty())
    };
    let fetching = &broker.replicas().throttles().follower;
    let may_fetch = || {
        let node = broker.node();
        let end = protocol_codec::Offset(1);
        let transfer = Transfer::received(1000, 1, end);
        fetching.record(node, &partition, node.node_id, transfer);
        fetching.delay(node, &partition, node.node_id, end).is_zero()
    };
    let throttle = async |replicas: &str| {
        for side in ["leader", "follower"] {
            let rate = format!("{side}.replication.throttled.rate");
            fixture.configure(ConfigResource::default_broker(), &rate, "1").await;
            let named = format!("{side}.replication.throttled.replicas");
            fixture.configure(ConfigResource::topic("t"), &named, replicas).await;
        }
    };
    assert!(served().await && served().await && may_fetch());
    throttle("*").await;
    assert!(served().await, "the quota is not exceeded yet");
    assert!(!served().await && !may_fetch());
    throttle("0:99").await;
    assert!(served().await && may_fetch());
    fixture.node.stop().await;
}

/// KIP-207: the previous leader may have exposed a higher offset than this one knows to be committed.
#[tokio::test(flavor = "multi_thread")]
async fn new_leader_withholds_the_latest_offset_until_it_is_committed() {
    let fixture = Fixture::new(&[]).await;
    let (code, _) = Fixture::produce(fixture.client(), fixture.topic_id, 10).await;
    assert_eq!(code, ErrorCode::RequestTimedOut);
    let broker = fixture.node.broker();
    let image = broker.image();
    let mut elected = (**image.topics.by_name("t").unwrap().partition(0).unwrap()).clone();
    elected.leader_epoch = elected.leader_epoch.next();
    let _isr_change =
        broker.replicas().partition("t", 0).unwrap().update(&elected, Default::default());
    let latest = async |version, isolation_level| {
        let partition = list_offsets::ListOffsetsPartition { timestamp: -1, ..Default::default() };
        let topic =
            list_offsets::ListOffsetsTopic { name: "t".into(), partitions: vec![partition] };
        let topics = vec![topic];
        let request =
            list_offsets::Request { replica_id: -1, isolation_level, topics, ..Default::default() };
        let response = fixture.client().call(version, &request).await.unwrap();
        let partition = &response.topics[0].partitions[0];
        (ErrorCode::from_code(partition.error_code).unwrap(), partition.offset)
    };
    for isolation_level in [0, 1] {
        assert_eq!(latest(4, isolation_level).await, (ErrorCode::LeaderNotAvailable, -1));
        assert_eq!(latest(5, isolation_level).await, (ErrorCode::OffsetNotAvailable, -1));
    }
    let _ = fixture.fetch((FOLLOWER.0, fixture.follower_epoch), 1).await;
    for isolation_level in [0, 1] {
        assert_eq!(latest(5, isolation_level).await, (ErrorCode::None, 1));
    }
    fixture.node.stop().await;
}

/// Reports the log end offset at each wakeup.
struct EndOffsetProbe(Arc<storage::Log>, mpsc::Sender<i64>);

impl Wake for EndOffsetProbe {
    fn wake(self: Arc<Self>) {
        self.1.send(self.0.log_end_offset().0).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_produce_request_wakes_a_fetch_only_after_its_last_batch() {
    let fixture = Fixture::new(&[]).await;
    let partition = fixture.node.broker().replicas().partition("t", 0).unwrap();
    let changes = Arc::<ChangedPartitions>::default();
    let (sender, wakeups) = mpsc::channel();
    partition.purgatory().watch(&changes, 0, OffsetKind::LogEnd);
    let waker = Waker::from(Arc::new(EndOffsetProbe(partition.log().unwrap().clone(), sender)));
    let mut fetch = pin!(changes.wait());
    assert!(fetch.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    let mut batch = BatchBuilder::new();
    batch.append(0, None, Some(b"value"), &[]).unwrap();
    let records = Some(batch.build().unwrap().into());
    let topic = produce::TopicProduceData {
        topic_id: fixture.topic_id,
        partition_data: vec![produce::PartitionProduceData { index: 0, records }; 3],
        ..Default::default()
    };
    let request = produce::Request { acks: 1, topic_data: vec![topic], ..Default::default() };
    fixture.client().call(13, &request).await.unwrap();
    assert_eq!(wakeups.try_iter().collect::<Vec<_>>(), [3]);
    fixture.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_assignment_is_corrected() {
    let data = tempfile::tempdir().unwrap();
    let node = TestNode::start(&[&format!("log.dirs={0}/a,{0}/b", data.path().display())]).await;
    let broker = node.broker();
    let controller = node.broker().controller();
    let assignments = vec![(0, vec![broker.node_id()])];
    let num_partitions = -1;
    let replication_factor = -1;
    let topic = NewTopic {
        name: "t".into(),
        num_partitions,
        replication_factor,
        assignments,
        configs: vec![],
    };
    let create = CreateTopics { topics: vec![topic], ..CreateTopics::default() };
    controller.submit(create).await.unwrap();
    let partition = broker.replicas().partition("t", 0).unwrap();
    let actual = broker.log_manager().directory_id(partition.topic_partition()).unwrap();
    let metadata_is_correct = async || loop {
        let image = broker.image();
        let registration = image.topics.by_name("t").unwrap().partition(0).unwrap();
        if registration.directory(broker.node_id()) == Some(actual) {
            return;
        }
        controller.wait_for_applied(image.last_applied.index + 1).await.unwrap();
    };
    metadata_is_correct().await;

    let mut directories = broker.log_manager().online_directory_ids().into_iter();
    let directory = directories.find(|id| *id != actual).unwrap();
    let replica = ReplicaDirectory { topic_id: partition.topic_id(), partition_id: 0, directory };
    let delayed = AssignReplicasToDirs {
        broker_id: broker.node_id(),
        broker_epoch: broker.epoch(),
        replicas: vec![replica],
    };
    assert_eq!(controller.submit(delayed).await.unwrap(), Ok(()));
    tokio::time::timeout(Duration::from_secs(60), metadata_is_correct()).await.unwrap();
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_waits_while_a_leader_is_suspected() {
    let node = TestNode::start(&[]).await;
    let broker = node.broker();
    let suspects = SuspectedLeaders::default();
    let _at_once = suspects.await_resolved(broker.controller()).await;
    suspects.suspect(broker.node_id(), &broker.image());
    let mut waiting = Box::pin(suspects.await_resolved(broker.controller()));
    assert!(tokio::time::timeout(Duration::ZERO, &mut waiting).await.is_err());
    suspects.clear(broker.node_id());
    let _decided = waiting.await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_does_not_wait_after_the_controller_has_stopped() {
    let node = TestNode::start(&["controlled.shutdown.enable=false"]).await;
    let broker = node.broker();
    let suspects = SuspectedLeaders::default();
    broker.controller().shutdown().await;
    suspects.suspect(broker.node_id(), &broker.image());
    // A busy loop would use up Tokio's cooperative budget and return `Pending`.
    let first_poll = pin!(suspects.await_resolved(broker.controller()))
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(first_poll.is_ready());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_ends_when_the_leader_changes() {
    let node = TestNode::start(&[]).await;
    let broker = node.broker();
    let partitions = [("t".into(), 0)];
    let client =
        Client::connect(Address::new("127.0.0.1", node.address().port()), ClientConfig::default());
    let topic = create_topics::CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = create_topics::Request { topics: vec![topic], ..Default::default() };
    assert_eq!(client.call(5, &create).await.unwrap().topics[0].error_code, 0);

    leader_changed(broker.node(), BrokerId(broker.node_id().0 + 1), &partitions).await;
    let mut waiting = Box::pin(leader_changed(broker.node(), broker.node_id(), &partitions));
    assert!(tokio::time::timeout(Duration::ZERO, &mut waiting).await.is_err());
    let delete = delete_topics::Request { topic_names: vec!["t".into()], ..Default::default() };
    assert_eq!(client.call(5, &delete).await.unwrap().responses[0].error_code, 0);
    waiting.await;
    node.stop().await;
}
