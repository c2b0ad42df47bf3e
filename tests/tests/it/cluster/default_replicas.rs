//! The replication factor and the minimum ISR of topics in a cluster that configures neither.

use std::process::Command;

use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, TOPIC};
use tests::dedicated::DedicatedCluster;
use tests::environment::barnabas_binary;
use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources};
use tests::numbered::NumberedProducer;
use tests::runbook::partitions;
use tests::tool::{ToolOutput, output_of};
use tests::topics::{create_topic, create_topic_on, try_create_topic};

use crate::commands::run_cli;

fn start(properties: &[(&str, &str)]) -> Cluster {
    let mut cluster = stopped(properties);
    cluster.start_all();
    cluster
}

fn stopped(properties: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    for id in NODES {
        for key in [
            "default.replication.factor",
            "min.insync.replicas",
            "offsets.topic.replication.factor",
        ] {
            cluster.unset(id, key);
        }
        properties.iter().for_each(|(key, value)| cluster.configure(id, key, value));
    }
    cluster
}

fn cli(cluster: &Cluster, arguments: &str, input: &str) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    output_of(
        command.args(arguments.split(' ')).args(["--bootstrap-server", &cluster.bootstrap_of(1)]),
        input,
    )
}

/// Returns the replication factor and the minimum ISR that CreateTopics reports for a new topic.
fn create(cluster: &Cluster, topic: &str, configs: &[(&str, &str)]) -> (i16, String) {
    let created =
        try_create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), topic, 1, configs);
    let min_isr = created.configs.iter().flatten().find(|it| &*it.name == "min.insync.replicas");
    (created.replication_factor, min_isr.and_then(|it| it.value.as_deref()).unwrap().to_owned())
}

#[test]
fn a_lost_disk_loses_no_record() {
    let mut cluster = start(&[]);
    let bootstrap = cluster.bootstrap();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "orders", 3, &[]);
    let mut loads = [("orders", 3), ("automatic", 1)]
        .map(|(topic, partitions)| NumberedProducer::new(&bootstrap, topic, partitions));
    for load in &mut loads {
        load.produce_until_acked(1_000);
        load.finish();
    }
    let leader = cluster.leader("automatic", 0, -1);
    cluster.kill(leader);
    cluster.wipe(leader);
    loads.iter().for_each(|load| load.check(&bootstrap));
}

#[test]
fn a_broker_that_is_down_still_gets_a_replica() {
    let mut cluster = start(&[]);
    cluster.stop(3);
    assert_eq!(create(&cluster, "orders", &[]), (3, "2".to_owned()));
    let _ = cli(&cluster, "produce orders", "accepted\n").ok();
    let _ = cluster.coordinator("creates-the-offsets-topic", 3);
    for topic in ["orders", "__consumer_offsets"] {
        let described =
            cli(&cluster, &format!("kafka-configs --describe --all --topic {topic}"), "").ok();
        assert!(described.contains(" min.insync.replicas=2 "), "{described}");
        assert_eq!(partitions(&cluster.bootstrap_of(1), topic).unwrap()[0].replica_nodes.len(), 3);
    }
}

/// Waits until each partition of `topic` has this number of replicas, all in sync.
fn wait_for_replicas(bootstrap: &str, topic: &str, count: usize) {
    wait_until(&format!("{topic} has {count} replicas"), || {
        let all = partitions(bootstrap, topic)?;
        let has_count =
            all.iter().all(|it| [it.replica_nodes.len(), it.isr_nodes.len()] == [count; 2]);
        has_count.then_some(())
    });
}

#[test]
fn a_node_that_first_starts_late_gets_its_replicas_even_after_a_restart() {
    let mut cluster = stopped(&[]);
    // A cluster forms only with all its voters, so the late node is none of them.
    let voters = [1, 2].map(|id| format!("{id}@{}", cluster.controller_of(id))).join(",");
    NODES.into_iter().for_each(|id| cluster.configure(id, "controller.quorum.voters", &voters));
    cluster.configure(3, "process.roles", "broker");
    cluster.configure(3, "listeners", &format!("PLAINTEXT://{}", cluster.bootstrap_of(3)));
    let start_two = |cluster: &mut Cluster| {
        [1, 2].into_iter().for_each(|id| cluster.launch(id));
        [1, 2].into_iter().for_each(|id| cluster.wait_until_serving(id));
    };
    start_two(&mut cluster);
    let bootstrap = cluster.bootstrap_of(1);
    assert_eq!(create(&cluster, "orders", &[]).0, 2);
    let _ = cli(&cluster, "topic create explicit --replicas 2", "").ok();
    let _ = cli(&cluster, "produce orders", "accepted\n").ok();
    let _ = cli(&cluster, "consume orders --group billing --from start -n 1", "").ok();
    configs::set(&mut Client::connect(&bootstrap), (TOPIC, "orders"), &[("retention.ms", "-1")]);
    let described = cli(&cluster, "kafka-configs --describe --all --topic orders", "").ok();
    assert!(!described.contains("barnabas.automatic"), "{described}");
    cluster.stop_together(&[1, 2]);
    start_two(&mut cluster);

    cluster.start_all();
    for (topic, count) in [("__consumer_offsets", 3), ("orders", 3), ("explicit", 2)] {
        wait_for_replicas(&bootstrap, topic, count);
    }
}

#[test]
fn topics_grow_as_the_brokers_of_a_dedicated_controller_start() {
    let mut cluster = DedicatedCluster::start(&[], &[]);
    let first = cluster.bootstrap();
    let _ = run_cli(&first, "topic create orders -p 3").ok();
    wait_for_replicas(&first, "orders", 1);
    cluster.add_broker(&[("default.replication.factor", "1")]);
    let _ = run_cli(&cluster.bootstrap(), "topic create configured").ok();
    wait_for_replicas(&first, "orders", 2);
    cluster.add_broker(&[]);
    wait_for_replicas(&first, "orders", 3);
    wait_for_replicas(&first, "configured", 1);
}

#[test]
fn a_mirror_topic_gets_the_default_replicas_unless_the_mirror_sets_them() {
    let source = Node::new();
    let _running = source.start();
    let sources = Sources::default();
    let cluster = start(&[(CONFIG_DIR_KEY, sources.dir())]);
    for (name, options, count) in [("default", "", 3), ("explicit", " --replicas 1", 1)] {
        let _ = run_cli(&source.bootstrap(), &format!("topic create {name}")).ok();
        sources.set(name, &source.bootstrap(), &[]);
        Mirror::new(name, &cluster.bootstrap()).run(&format!("create --topics {name}{options}"));
        wait_for_replicas(&cluster.bootstrap(), name, count);
    }
}

#[test]
fn three_replicas_need_two_in_sync_and_two_replicas_need_one() {
    let mut cluster = Cluster::with_nodes(5, None, &[]);
    cluster.nodes().into_iter().for_each(|id| cluster.unset(id, "min.insync.replicas"));
    cluster.start_all();
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut admin, "three", &[1, 4, 5]);
    create_topic_on(&mut admin, "two", &[1, 4]);
    cluster.stop(4);
    cluster.stop(5);
    let _ = cli(&cluster, "produce two", "accepted\n").ok();
    let rejected = cli(&cluster, "produce three --timeout 1s", "rejected\n");
    assert!(
        !rejected.success && rejected.stderr.contains("too few replicas"),
        "{}",
        rejected.stderr
    );

    let _ = cli(&cluster, "config set --all-brokers min.insync.replicas=1 --yes", "").ok();
    wait_until("the explicit value applies", || {
        cli(&cluster, "produce three --timeout 1s", "accepted\n").success.then_some(())
    });
}

#[test]
fn explicit_values_win() {
    let cluster = start(&[("default.replication.factor", "1")]);
    assert_eq!(create(&cluster, "single", &[]), (1, "1".to_owned()));
    let cluster = start(&[("min.insync.replicas", "1")]);
    assert_eq!(create(&cluster, "inherits", &[]), (3, "1".to_owned()));
    assert_eq!(create(&cluster, "own", &[("min.insync.replicas", "3")]), (3, "3".to_owned()));
}
