//! A consumer group survives the failure of its coordinator.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::{incremental_alter_configs, offset_commit};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::process::TEST_TIMEOUT;
use tests::topics::create_topic;

const TOPIC: &str = "shared";
const GROUP: &str = "outliving";

/// Counts the assignments that a member has received.
struct Assignments(Arc<AtomicUsize>);

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if matches!(rebalance, Rebalance::Assign(_)) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

struct Member {
    consumer: BaseConsumer<Assignments>,
    assignments: Arc<AtomicUsize>,
}

impl Member {
    fn join(bootstrap: &str, (key, value): (&str, &str)) -> Self {
        let assignments = Arc::new(AtomicUsize::new(0));
        let consumer: BaseConsumer<Assignments> = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("group.id", GROUP)
            .set("enable.auto.commit", "false")
            .set(key, value)
            .set("reconnect.backoff.max.ms", "200")
            .create_with_context(Assignments(assignments.clone()))
            .expect("the consumer's configuration is valid");
        consumer.subscribe(&[TOPIC]).expect("a topic's name");
        Self { consumer, assignments }
    }

    /// Polls the consumer and returns the number of assigned partitions.
    fn poll(&self) -> usize {
        let _ = self.consumer.poll(Duration::from_millis(20));
        self.consumer.assignment().map_or(0, |assignment| assignment.count())
    }

    fn commit(&self, offset: i64) -> bool {
        let mut position = TopicPartitionList::new();
        let assigned = self.consumer.assignment().expect("a member knows its partitions");
        for entry in assigned.elements() {
            let added =
                position.add_partition_offset(TOPIC, entry.partition(), Offset::Offset(offset));
            added.expect("a valid offset");
        }
        self.consumer.commit(&position, CommitMode::Sync).is_ok()
    }

    fn committed(&self) -> Option<Vec<Offset>> {
        let committed = self.consumer.committed(TEST_TIMEOUT).ok()?;
        Some(committed.elements().iter().map(|entry| entry.offset()).collect())
    }
}

#[test]
fn members_keep_assignment_and_offsets_when_their_coordinator_is_killed() {
    run_coordinator_failover(("heartbeat.interval.ms", "200"));
}

#[test]
fn consumer_protocol_members_survive_coordinator_failure() {
    run_coordinator_failover(("group.protocol", "consumer"));
}

/// Kills the coordinator of two members that have this client config.
fn run_coordinator_failover(config: (&str, &str)) {
    let mut cluster = Cluster::start(&[
        ("group.consumer.min.heartbeat.interval.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
    ]);
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, 4, &[]);
    let members = [config; 2].map(|config| Member::join(&cluster.bootstrap(), config));
    wait_until("two partitions for each member", || {
        (members.each_ref().map(Member::poll) == [2, 2]).then_some(())
    });
    cluster.wait_until_healthy();
    for member in &members {
        wait_until("a commit", || member.commit(7).then_some(()));
    }
    let before = members.each_ref().map(|member| member.assignments.load(Ordering::Relaxed));

    let coordinator = cluster.coordinator(GROUP, -1);
    cluster.kill(coordinator);
    let _ = cluster.coordinator(GROUP, coordinator);
    for member in &members {
        let committed = wait_until("the committed offsets", || {
            let _ = member.poll();
            member.committed()
        });
        assert_eq!(committed, [Offset::Offset(7); 2]);
        wait_until("a commit at the new coordinator", || {
            let _ = member.poll();
            member.commit(8).then_some(())
        });
    }
    check_under_min_isr(&cluster, &members);
    let now = members.each_ref().map(|member| member.assignments.load(Ordering::Relaxed));
    assert_eq!(now, before, "the members must not have rejoined");
    cluster.start_all();
    drop(members);
    cluster.stop_together(&NODES);
}

/// Checks that only commits fail while the offsets topic is below its minimum ISR.
fn check_under_min_isr(cluster: &Cluster, members: &[Member; 2]) {
    let coordinator = cluster.coordinator(GROUP, -1);
    let mut client = Client::connect(&cluster.bootstrap_of(coordinator));
    set_min_insync_replicas(&mut client, "3");
    let rejected = ErrorCode::CoordinatorNotAvailable.code();
    wait_until("a rejected commit", || {
        (commit_as_non_member(&mut client) == rejected).then_some(())
    });
    for member in members {
        let _ = member.poll();
        assert_eq!(member.committed(), Some(vec![Offset::Offset(8); 2]));
    }
    set_min_insync_replicas(&mut client, "2");
    for member in members {
        wait_until("a commit with enough in-sync replicas", || {
            let _ = member.poll();
            member.commit(9).then_some(())
        });
    }
}

fn set_min_insync_replicas(client: &mut Client, value: &str) {
    const TOPIC_RESOURCE: i8 = 2;
    let config = incremental_alter_configs::AlterableConfig {
        name: "min.insync.replicas".into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let resource = incremental_alter_configs::AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: "__consumer_offsets".into(),
        configs: vec![config],
    };
    let resources = vec![resource];
    let request = incremental_alter_configs::Request { resources, ..Default::default() };
    let response = client.call(1, &request);
    assert_eq!(response.responses[0].error_code, ErrorCode::None.code(), "{response:?}");
}

/// Sends a commit without a member ID, which always fails, and returns the error code.
fn commit_as_non_member(client: &mut Client) -> i16 {
    let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
    let topic = offset_commit::OffsetCommitRequestTopic {
        name: TOPIC.into(),
        partitions,
        ..Default::default()
    };
    let topics = vec![topic];
    let request = offset_commit::Request { group_id: GROUP.into(), topics, ..Default::default() };
    client.call(7, &request).topics[0].partitions[0].error_code
}
