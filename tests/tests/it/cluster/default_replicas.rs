//! The replication factor and the minimum ISR of topics in a cluster that configures neither.

use std::process::Command;

use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::barnabas_binary;
use tests::numbered::NumberedProducer;
use tests::runbook::partitions;
use tests::tool::{ToolOutput, output_of};
use tests::topics::{create_topic, create_topic_on, try_create_topic};

fn start(properties: &[(&str, &str)]) -> Cluster {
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
    cluster.start_all();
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
