//! Share groups with the Java share consumer: a comparison with Apache Kafka, and a stress test with failing consumers
//! and brokers.

use crate::commands::run_cli;
use crate::differential::compare_with_kafka;
use protocol_codec::Uuid;
use protocol_codec::messages::create_topics::{self, CreatableReplicaAssignment, CreatableTopic};
use protocol_codec::messages::share_fetch::{self, FetchPartition, FetchTopic};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, GROUP, TOPIC};
use tests::environment::{kafka_libs, kafka_tools, old_kafka, rounds};
use tests::java::java;
use tests::process::Process;
use tests::schedule::{PartitionClient, Record};
use tests::share_member::{Acknowledge, ShareMember, acquired, start_from_earliest};
use tests::tool::{kcat, output_of, run_each};
use tests::topics::{create_topic, create_topic_on};

const ADAPTIVE_ACQUISITION: &str = "barnabas.share.adaptive.acquisition.enable";
const KEY_ORDER: (&str, &str) = ("barnabas.share.key.order.enable", "true");

/// Creates a topic with this many records in batches of 100, and a group of the same name with these configs.
fn create_backlog(bootstrap: &str, topic: &str, records: usize, configs: &[(&str, &str)]) {
    let client = &mut Client::connect(bootstrap);
    create_topic(client, topic, 1, &[]);
    for config in configs {
        configs::set(client, (GROUP, topic), &[*config]);
    }
    start_from_earliest(client, topic);
    let mut producer = PartitionClient::new(bootstrap, topic);
    for batch in (0..records).map(Record::new).collect::<Vec<_>>().chunks(100) {
        producer.write(batch);
    }
}

fn join(bootstrap: &str, topic: &str, number: u8) -> ShareMember {
    ShareMember::join(&mut Client::connect(bootstrap), Client::connect(bootstrap), topic, number)
}

/// Kills each node in turn, which takes down a partition leader and a share coordinator, usually of different
/// partitions. Meanwhile, some members hang or disconnect while they hold records.
#[test]
#[ignore = "needs Java; run ./test full"]
fn every_record_is_accepted_once_or_sent_to_the_dlq() {
    let mut cluster = Cluster::start(&[("group.share.min.record.lock.duration.ms", "1000")]);
    let mut queue = java(&kafka_tools(), "Queue.java");
    queue.args(["race", &cluster.bootstrap(), "10"]);
    // The program tracks every record, and the long form has millions.
    queue.env("_JAVA_OPTIONS", "-Xmx3g");
    let mut workload = Process::start("queue", &mut queue);
    wait_for_more(&workload);
    let hanging = acquire_without_ack(&cluster, 0);
    for id in (0..rounds(1, 20)).flat_map(|_| NODES) {
        drop(acquire_without_ack(&cluster, 1));
        cluster.kill(id);
        wait_for_more(&workload);
        cluster.start_all();
        cluster.wait_until_healthy();
    }
    workload.write_line("enough");
    let outcome = workload.wait_for_line("lost ");
    assert_eq!(outcome, "lost 0, twice 0", "{}", workload.output());
    println!("{}", workload.wait_for_line(", dead letters "));
    drop(hanging);
}

/// The hot key leaves enough ranges for the packed encoding of the state.
#[test]
fn other_keys_overtake_a_hot_key_that_stays_in_order_after_a_crash() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "jobs", 1, &[]);
    start_from_earliest(client, "jobs");
    let _ = run_cli(bootstrap, "config set --group jobs barnabas.share.key.order.enable=true").ok();
    // Otherwise the records of a fetch would depend on timing.
    configs::set(client, (GROUP, "jobs"), &[(ADAPTIVE_ACQUISITION, "false")]);
    let record = |index| Record::new(index).key(if index % 2 == 0 { 0 } else { index });
    PartitionClient::new(bootstrap, "jobs").write(&(0..10_200).map(record).collect::<Vec<_>>());
    let offsets = |response: share_fetch::Response| -> Vec<i64> {
        let ranges = &response.responses[0].partitions[0].acquired_records;
        ranges.iter().flat_map(|range| range.first_offset..=range.last_offset).collect()
    };
    let mut slow = ShareMember::join(client, Client::connect(bootstrap), "jobs", 0);
    assert_eq!(offsets(slow.get(Acknowledge::Accept)), [0, 1]);
    let mut fast = ShareMember::join(client, Client::connect(bootstrap), "jobs", 1);
    let mut others = Vec::new();
    while others.len() < 5_099 {
        others.extend(offsets(fast.get(Acknowledge::Accept)));
    }
    assert!(others.into_iter().eq((3..10_200).step_by(2)));
    fast.leave(client);
    let described = run_cli(bootstrap, "group describe jobs").ok();
    assert!(described.contains("The records of each key are delivered in order"), "{described}");

    broker.kill();
    let _broker = node.start();
    let client = &mut Client::connect(bootstrap);
    let mut member = ShareMember::join(client, Client::connect(bootstrap), "jobs", 2);
    assert_eq!(offsets(member.get(Acknowledge::Release)), [0]);
    assert_eq!(offsets(member.get(Acknowledge::Accept)), [0]);
    assert_eq!(offsets(member.get(Acknowledge::Accept)), [1]);
    assert_eq!(offsets(member.get(Acknowledge::Accept)), [2]);
}

#[test]
fn a_member_starts_with_one_record_only_in_key_order_or_on_request() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let join = |topic, configs: &[(&str, &str)]| {
        create_backlog(bootstrap, topic, 10_000, configs);
        join(bootstrap, topic, 0)
    };
    let response = join("ordinary", &[]).get(Acknowledge::Accept);
    assert_eq!((acquired(&response), response.acquisition_lock_timeout_ms), (500, 30_000));
    let mut unpaced = join("unpaced", &[KEY_ORDER, (ADAPTIVE_ACQUISITION, "false")]);
    assert_eq!(acquired(&unpaced.get(Acknowledge::Accept)), 500);
    for (topic, config) in [("ordered", KEY_ORDER), ("paced", (ADAPTIVE_ACQUISITION, "true"))] {
        let mut member = join(topic, &[config]);
        assert_eq!(acquired(&member.get(Acknowledge::Accept)), 1);
        // The backlog ends, and the test fails, unless this fast member gets full fetches again.
        while acquired(&member.get(Acknowledge::Accept)) < 500 {}
    }
}

#[test]
fn an_expired_lock_starts_adaptive_acquisition() {
    let node = Node::new().with("group.share.min.record.lock.duration.ms", "1000");
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    create_backlog(bootstrap, "jobs", 500, &[("share.record.lock.duration.ms", "2000")]);
    let mut slow = join(bootstrap, "jobs", 0);
    assert_eq!(acquired(&slow.get(Acknowledge::Accept)), 500);
    let mut waiting = join(bootstrap, "jobs", 1);
    assert_eq!(acquired(&waiting.get(Acknowledge::Accept)), 1);
    assert_eq!(acquired(&slow.last_fetch()), 1);
}

/// Returns the highest delivery count in a response, or 0 if it has no records.
fn deliveries(response: &share_fetch::Response) -> i16 {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let ranges = partitions.flat_map(|partition| &partition.acquired_records);
    ranges.map(|range| range.delivery_count).max().unwrap_or(0)
}

/// One member releases whatever it gets for three polls, and then others disconnect with their first records.
#[test]
fn failing_members_drop_no_record_while_another_member_is_busy() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    for (topic, configs) in [("ordinary", &[][..]), ("ordered", &[KEY_ORDER][..])] {
        create_backlog(bootstrap, topic, 1_500, configs);
        let mut working = join(bootstrap, topic, 0);
        let mut accepted = working.take(1, Acknowledge::Accept);
        accepted.extend(working.take(1, Acknowledge::Accept));

        let mut counts = Vec::new();
        let mut broken = join(bootstrap, topic, 1);
        counts.extend([(); 3].map(|()| deliveries(&broken.fetch(Acknowledge::Release))));
        broken.leave(&mut Client::connect(bootstrap));
        for number in 2..5 {
            counts.push(deliveries(&join(bootstrap, topic, number).fetch(Acknowledge::Release)));
        }
        assert!(counts.iter().all(|count| *count <= 2), "{topic}: {counts:?}");
        accepted.extend(working.take(1_500 - accepted.len(), Acknowledge::Accept));
        accepted.sort_unstable();
        assert!(accepted.into_iter().eq(0..1_500));
    }
}

#[test]
fn a_record_that_every_member_releases_reaches_its_limit() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    for (topic, configs) in [("ordinary", &[][..]), ("ordered", &[KEY_ORDER][..])] {
        create_backlog(bootstrap, topic, 1, configs);
        let mut members = [0, 1].map(|number| join(bootstrap, topic, number));
        let mut counts = Vec::new();
        wait_until("the record has its last delivery", || {
            for member in &mut members {
                counts.push(deliveries(&member.fetch(Acknowledge::Release)));
            }
            counts.contains(&5).then_some(())
        });
        counts.retain(|count| *count > 0);
        assert_eq!(counts, [1, 2, 3, 4, 5]);
    }
}

/// Joins the owners of partitions 0 and 1. Both are prepared to fetch partition 0 from `leader`.
fn join_two(coordinator: &mut Client, leader: &str, topic: &str) -> [ShareMember; 2] {
    let mut members =
        [0, 1].map(|number| ShareMember::join(coordinator, Client::connect(leader), topic, number));
    for (member, partition) in members.iter_mut().zip([0, 1]) {
        wait_until("each member has one partition", || {
            (member.assigned(coordinator) == [partition]).then_some(())
        });
        member.select(0);
    }
    members
}

/// The group coordinator and the leaders of the two partitions are three different brokers.
#[test]
fn a_broken_member_with_a_partition_of_its_own_drops_no_record() {
    let cluster = Cluster::start(&[]);
    // In key order, the member starts with one record, which could be a poison record.
    for (topic, config, failures) in [("ordinary", None, 2), ("ordered", Some(KEY_ORDER), 4)] {
        let client = &mut Client::connect(&cluster.bootstrap_of(1));
        config.into_iter().for_each(|config| configs::set(client, (GROUP, topic), &[config]));
        start_from_earliest(client, topic);
        let id = cluster.coordinator(topic, -1);
        let assignments = [0, 1].map(|partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: (0..3).map(|rank| (id + partition_index + rank) % 3 + 1).collect(),
        });
        let topics = vec![CreatableTopic {
            name: topic.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.into(),
            ..Default::default()
        }];
        let request = create_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
        assert_eq!(client.call(7, &request).topics[0].error_code, 0);
        let leader = cluster.leader(topic, 0, id);
        PartitionClient::new(&cluster.bootstrap(), topic).write_many(100, Record::new);

        let coordinator = &mut Client::connect(&cluster.bootstrap_of(id));
        let [mut broken, mut healthy] = join_two(coordinator, &cluster.bootstrap_of(leader), topic);
        let mut fail = |coordinator: &mut Client| {
            broken.heartbeat(coordinator);
            let count = deliveries(&broken.fetch(Acknowledge::Release));
            assert!(count <= failures, "{topic}: the broken member got delivery {count}");
        };
        wait_until("the healthy member is assigned both partitions", || {
            fail(coordinator);
            (healthy.assigned(coordinator) == [0, 1]).then_some(())
        });
        // The records also wait until that member fetches.
        (0..3).for_each(|_| fail(coordinator));
        let mut accepted = 0;
        wait_until("the healthy member has all records", || {
            accepted += acquired(&healthy.fetch(Acknowledge::Accept));
            fail(coordinator);
            (accepted == 100).then_some(())
        });
    }
}

#[test]
fn a_member_that_accepts_a_few_records_does_not_end_the_wait_for_the_others() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "jobs", 2, &[]);
    start_from_earliest(client, "jobs");
    let mut producer = PartitionClient::new(bootstrap, "jobs");
    producer.write_many(100, Record::new);
    let [mut flaky, _idle] = join_two(client, bootstrap, "jobs");
    for count in [1, 2] {
        assert_eq!(deliveries(&flaky.get(Acknowledge::Release)), count);
    }
    let counts = [(); 4].map(|()| {
        producer.write(&[Record::new("easy")]);
        assert_eq!(deliveries(&flaky.get(Acknowledge::Accept)), 1);
        deliveries(&flaky.fetch(Acknowledge::Release))
    });
    assert_eq!(counts.into_iter().max(), Some(4), "{counts:?}");
}

#[test]
fn a_poison_record_changes_the_assignment_only_for_its_last_delivery() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "jobs", 2, &[]);
    create_topic(client, "dlq.jobs", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    configs::set(client, (GROUP, "jobs"), &[("errors.deadletterqueue.topic.name", "dlq.jobs")]);
    start_from_earliest(client, "jobs");
    PartitionClient::new(bootstrap, "jobs").write(&[Record::new("poison")]);
    let [mut owner, mut other] = join_two(client, bootstrap, "jobs");
    for count in 1..5 {
        assert_eq!(deliveries(&owner.get(Acknowledge::Release)), count);
        assert_eq!(other.assigned(client), [1]);
    }
    assert_eq!(deliveries(&owner.fetch(Acknowledge::Release)), 0);
    wait_until("the other member is assigned both partitions", || {
        (other.assigned(client) == [0, 1]).then_some(())
    });
    assert_eq!(deliveries(&other.get(Acknowledge::Release)), 5);
    let _ = other.fetch(Acknowledge::Release);
    let records = PartitionClient::new(bootstrap, "dlq.jobs").read_until(|_| true);
    assert_eq!(records[0].header("__dlq.errors.offset"), "0");
}

/// An even share of this backlog takes a consumer 8 s, which exceeds the lock duration.
#[test]
#[ignore = "needs Java; run ./test full"]
fn slow_java_consumers_repeat_no_record() {
    let node = Node::new().with("group.share.min.record.lock.duration.ms", "1000");
    let _broker = node.start();
    for is_ordered in ["true", "false"] {
        let mut program = java(&kafka_tools(), "KeyOrder.java");
        program.args([&node.bootstrap(), is_ordered, "share.record.lock.duration.ms=6000"]);
        program.arg(format!("barnabas.share.key.order.enable={is_ordered}"));
        if is_ordered == "false" {
            program.arg(format!("{ADAPTIVE_ACQUISITION}=true"));
        }
        program.args(["consumers=4", "records=160", "backlog=1", "work=200"]);
        let output = output_of(&mut program, "").ok();
        assert!(output.contains("finished: 160\nrepeats: 0\n"), "{output}");
        assert!(is_ordered == "false" || output.contains("out of order: 0\n"), "{output}");
    }
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn java_consumers_retry_records_in_key_order() {
    let node = Node::new();
    let _broker = node.start();
    for compression in ["none", "zstd"] {
        let mut program = java(&kafka_tools(), "KeyOrder.java");
        program.args([&node.bootstrap(), compression, &format!("compression={compression}")]);
        program.args(["consumers=6", "records=3000", "keys=100", "work=1", "fail=10"]);
        let output = output_of(&mut program, "").ok();
        assert!(output.contains("finished: 3000\nrepeats: 0\nout of order: 0\n"), "{output}");
    }
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn dlq_write_waits_for_an_offline_topic() {
    let mut cluster = Cluster::start(&[]);
    let first = cluster.bootstrap_of(1);
    let mut client = Client::connect(&first);
    create_topic_on(&mut client, "jobs", &[1]);
    create_topic_on(&mut client, "dlq.jobs", &[3]);
    let min_isr = ("min.insync.replicas", "1");
    configs::set(&mut client, (TOPIC, "jobs"), &[min_isr]);
    configs::set(
        &mut client,
        (TOPIC, "dlq.jobs"),
        &[min_isr, ("errors.deadletterqueue.group.enable", "true")],
    );
    let dlq_configs = [
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    configs::set(&mut client, (GROUP, "jobs"), &dlq_configs);
    start_from_earliest(&mut client, "jobs");
    let _ = kcat(&first, "-P -t jobs", "poison\n");
    let mut coordinator = Client::connect(&cluster.bootstrap_of(cluster.coordinator("jobs", -1)));
    let mut member = ShareMember::join(&mut coordinator, client, "jobs", 0);
    cluster.wait_until_healthy();

    cluster.stop(3);
    let _ = member.get(Acknowledge::Reject);
    let _ = member.fetch(Acknowledge::Accept);
    let _ = cluster.broker(1).process().wait_for_line("Cannot write to the dead-letter topic");
    cluster.start_all();
    cluster.wait_until_healthy();
    assert_eq!(kcat(&first, "-C -t dlq.jobs -o beginning -c 1 -q", ""), "poison\n");
}

#[test]
fn limits_of_the_dlq_topic_drop_no_dlq_record() {
    let node = Node::new();
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    let client = &mut Client::connect(bootstrap);
    create_topic(client, "jobs", 1, &[]);
    let tiny = [("errors.deadletterqueue.group.enable", "true"), ("max.message.bytes", "100")];
    create_topic(client, "dlq.jobs", 1, &tiny);
    configs::set(client, (GROUP, "jobs"), &[("errors.deadletterqueue.topic.name", "dlq.jobs")]);
    start_from_earliest(client, "jobs");
    PartitionClient::new(bootstrap, "jobs").write(&[Record::new("poison")]);
    let mut member = ShareMember::join(client, Client::connect(bootstrap), "jobs", 0);
    let _ = member.get(Acknowledge::Reject);
    let _ = member.fetch(Acknowledge::Accept);
    let records = PartitionClient::new(bootstrap, "dlq.jobs").read_until(|_| true);
    assert_eq!(records[0].header("__dlq.errors.offset"), "0");
}

/// Waits for the workload's next progress report, which it prints every 500 records.
fn wait_for_more(workload: &Process) {
    let count = |line: &str| line.strip_prefix("settled so far: ")?.parse::<u64>().ok();
    let so_far = workload.output().lines().filter_map(count).max().unwrap_or(0);
    let _ = workload.wait_for_line(&format!("settled so far: {}", so_far + 500));
}

/// Acquires records of a partition as a group member that never acknowledges them.
fn acquire_without_ack(cluster: &Cluster, partition: i32) -> Client {
    wait_until("a member gets records", || {
        let leader = cluster.leader("race", usize::try_from(partition).ok()?, -1);
        let topic_id = cluster.metadata(leader, Some("race"))?.topics.first()?.topic_id;
        let mut client = Client::connect(&cluster.bootstrap_of(leader));
        let wanted = FetchPartition { partition_index: partition, ..Default::default() };
        let request = share_fetch::Request {
            group_id: Some("racers".into()),
            member_id: Some(Uuid::ONE.to_string().into()),
            max_wait_ms: 500,
            min_bytes: 1,
            max_records: 10,
            batch_size: 10,
            topics: vec![FetchTopic { topic_id, partitions: vec![wanted] }],
            ..Default::default()
        };
        let response = client.call(2, &request);
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|entry| !entry.acquired_records.is_empty()).then_some(client)
    })
}

mod ecosystem {
    use super::*;

    /// Java 4.3 forgets all brokers when it bootstraps again, and then never sends the request that closes its session.
    #[test]
    #[ignore = "run ./test ecosystem"]
    fn a_consumer_closes_without_a_broker_if_it_is_upgraded_or_does_not_bootstrap_again() {
        let clients = [(kafka_libs(), "rebootstrap"), (old_kafka("4.3.1"), "none")];
        for (class_path, strategy) in clients {
            let node = Node::new();
            let broker = node.start();
            let mut queue = java(&class_path, "Queue.java");
            let mut consumer =
                Process::start("queue", queue.args(["close", &node.bootstrap(), strategy]));
            let _ = consumer.wait_for_line("one gets 0");
            broker.stop();
            consumer.write_line("close");
            let _ = consumer.wait_for_line("consumer closed");
        }
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn delivery_and_admin_tools_match_kafka() {
        compare_with_kafka(|bootstrap| {
            let mut queue = java(&kafka_tools(), "Queue.java");
            let transcript = output_of(queue.args(["hands", bootstrap]), "").ok();
            // Once the group is empty, an operator resets its offsets and deletes it.
            let steps = [
                "--reset-offsets --topic queue-letters --to-earliest --execute",
                "--describe",
                "--delete-offsets --topic queue-letters",
                "--describe",
                "--delete",
            ];
            let start =
                ["kafka-share-groups", "--bootstrap-server", bootstrap, "--group", "queue-castle"];
            let call = |step: &&'static str| {
                start.into_iter().chain(step.split(' ')).chain([""]).collect()
            };
            let calls: Vec<Vec<&str>> = steps.iter().map(call).collect();
            let outputs = run_each(&calls);
            outputs.into_iter().fold(transcript, |text, output| text + &output.stdout)
        });
    }
}
