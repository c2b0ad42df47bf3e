//! The remedies for offline nodes, skewed leadership and the cluster's production checklist.

use tests::cluster::{Cluster, NODES, rack, wait_until};

use super::run;
use crate::commands::{Doctor, run_cli};

#[test]
fn the_remedies_for_offline_nodes_and_skewed_leaders_work() {
    const REPLICAS: &str = "default.replication.factor";
    let mut cluster = Cluster::new(&[
        ("broker.heartbeat.interval.ms", "100"),
        ("auto.leader.rebalance.enable", "false"),
    ]);
    cluster.configure(3, REPLICAS, "2");
    cluster.start_all();
    cluster.wait_until_healthy();
    let at = &cluster.bootstrap_of(1);
    let doctor = Doctor::at(at);
    let mut findings = vec![doctor.find("default.replication.factor differs between brokers")];

    run(at, &format!("topic create three --replica-assignment {}", ["1:2:3"; 9].join(",")));
    let skew = doctor.find("leadership is skewed");
    skew.run("cluster reassign", "--yes");
    let _ = doctor.find("to return leadership to the preferred replicas");
    skew.run("cluster elect", "");
    skew.wait_until_gone();

    run(at, "topic create two --replica-assignment 1:3");
    run(at, "topic create one --replica-assignment 3");
    cluster.wait_until_healthy();
    cluster.stop(3);
    let texts =
        ["broker 3 is offline", "controller 3 is offline", "one-0: no leader", "two-0: fewer"];
    findings.extend(texts.map(|text| doctor.find(text)));
    let under_replicated = doctor.find("under-replicated");
    let status = under_replicated.try_run_at(at, "cluster status", "");
    assert!(status.stdout.contains("three-0"), "{status:?}");
    findings.push(under_replicated);
    cluster.configure(3, REPLICAS, "3");
    cluster.start_all();
    for finding in findings {
        finding.wait_until_gone();
    }
    doctor.fix("to return leadership to the preferred replicas", "cluster elect", "");

    cluster.stop(3);
    let lost = doctor.find("If their disks are lost");
    cluster.wipe(3);
    cluster.start_all();
    wait_until("broker 3 is online", || {
        cluster.metadata(1, None).filter(|it| it.brokers.len() == 3)
    });
    lost.run("cluster elect", "--yes");
    cluster.wait_until_healthy();
    lost.wait_until_gone();

    cluster.stop(3);
    cluster.stop(2);
    // Some checks wait for a controller until their timeout.
    let impatient = doctor.with_options("--timeout 2s");
    let texts = ["there is no active controller", "none can be elected until"];
    let findings = texts.map(|text| impatient.find(text));
    cluster.start_all();
    cluster.wait_until_healthy();
    for finding in findings {
        finding.wait_until_gone();
    }
}

/// The broker defaults that the checklist rejects, each with the value that its finding suggests.
const UNSAFE_DEFAULTS: [(&str, &str, &str); 6] = [
    ("default.replication.factor", "1", "3"),
    ("min.insync.replicas", "1", "2"),
    ("offsets.topic.replication.factor", "1", "3"),
    ("transaction.state.log.min.isr", "1", "2"),
    ("unclean.leader.election.enable", "true", "false"),
    ("barnabas.durability", "kafka", "fsync"),
];

#[test]
fn the_remedies_of_the_checklist_make_a_cluster_ready_for_production() {
    let mut properties = UNSAFE_DEFAULTS.map(|(key, bad, _)| (key, bad)).to_vec();
    properties.extend([
        ("broker.rack", "a"),
        ("offsets.topic.num.partitions", "1"),
        ("broker.heartbeat.interval.ms", "100"),
    ]);
    let mut cluster = Cluster::start(&properties);
    cluster.wait_until_healthy();
    let at = &cluster.bootstrap_of(1);
    let doctor = Doctor::at(at).with_options("--production");
    run(at, "topic create orders");
    let _ = cluster.coordinator("creates-the-offsets-topic", -1);
    let mut findings = vec![
        doctor.find("all brokers have the same broker.rack"),
        doctor.find("__consumer_offsets has replication factor 1"),
    ];
    for (key, _, good) in UNSAFE_DEFAULTS {
        findings.push(doctor.find(&format!("set {key}={good} on all nodes")));
        NODES.into_iter().for_each(|id| cluster.configure(id, key, good));
    }
    NODES.into_iter().for_each(|id| cluster.configure(id, "broker.rack", &rack(id)));
    cluster.stop_together(&NODES);
    cluster.start_all();
    for finding in findings {
        finding.wait_until_gone();
    }

    fix_topics(&doctor, at);

    // On a busy machine, a running controller can briefly count as offline.
    let change_voters = |args: &str| wait_until(args, || run_cli(at, args).success.then_some(()));
    change_voters("cluster remove-controller 3 --yes");
    let too_few = doctor.find("the number of controllers is 2");
    change_voters("cluster add-controller 3");
    too_few.wait_until_gone();
}

/// Follows the remedies for `orders`, which has one replica, and for the offsets topic.
fn fix_topics(doctor: &Doctor, at: &str) {
    let one_rack = doctor.find("replicas are all in one rack");
    let unreplicated = doctor.find("orders has fewer than 3 replicas").fill("TOPIC", "orders");
    unreplicated.run("cluster reassign", "--yes");
    unreplicated.wait_until_gone();
    one_rack.wait_until_gone();

    let retention = doctor.find("orders deletes records after the default");
    let retention = retention.fill("TOPIC", "orders").fill("DURATION", "30d");
    retention.run("config set", "--yes");
    retention.wait_until_gone();
    doctor.fix("not protected from deletion by default", "config set", "--yes");

    run(at, "config set --all-brokers barnabas.durability=fsync-if-alone --yes");
    let power_loss = doctor.find("set it to fsync");
    for (topic, config, text) in [
        ("orders", "min.insync.replicas=1", "acknowledges records"),
        ("__consumer_offsets", "min.insync.replicas=1", "acknowledges records"),
        ("orders", "unclean.leader.election.enable=true", "has unclean"),
        ("orders", "barnabas.durability=kafka", "has barnabas.durability=kafka"),
        ("orders", "barnabas.deletion.protection=false", "is not protected"),
    ] {
        run(at, &format!("config set --topic {topic} {config} --yes"));
        let finding = doctor.find(&format!("topic {topic} {text}")).fill("TOPIC", topic);
        finding.run("config set", "--yes");
        finding.wait_until_gone();
    }
    run(at, "config set --all-brokers barnabas.durability=fsync --yes");
    run(at, "config set --topic orders barnabas.durability=fsync min.insync.replicas=3 --yes");
    power_loss.wait_until_gone();
    let strict = doctor.find("lower its min.insync.replicas");
    run(at, "config set --topic orders min.insync.replicas=2 --yes");
    strict.wait_until_gone();
}
