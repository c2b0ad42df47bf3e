//! `barnabas doctor`.

pub(super) mod findings;
mod production;
mod remedies;

use tests::barnabas::Node;
use tests::client::Client;
use tests::dedicated::DedicatedCluster;
use tests::secured::AUTHORIZER;
use tests::share_member::{ShareMember, start_from_earliest};
use tests::topics::create_topic;

use super::{Doctor, run_cli};

#[test]
fn healthy_node_has_no_findings() {
    let node = Node::new();
    let broker = node.start();
    let output = run_cli(&node.bootstrap(), "doctor");
    assert_eq!((&*output.stdout, output.success), ("No problems found.\n", true), "{output:?}");
    broker.stop();
}

#[test]
fn repeats_the_security_warnings_of_a_config_file() {
    let node =
        Node::new().with("authorizer.class.name", AUTHORIZER).with("super.users", "User:ANONYMOUS");
    let broker = node.start();
    let args = format!("doctor {}", node.properties_file().display());
    let report = run_cli(&node.bootstrap(), &args).ok();
    assert!(report.contains("advice: super.users contains User:ANONYMOUS"), "{report}");
    broker.stop();
}

/// Only the controller sets the limit, and `doctor` connects only to the broker.
#[test]
fn reports_a_limit_only_when_it_is_near() {
    const KEY: &str = "barnabas.metadata.max.partitions.per.broker";
    let cluster = DedicatedCluster::start(&[(KEY, "10")], &[]);
    let bootstrap = cluster.bootstrap();
    let mut client = Client::connect(&bootstrap);
    let _ = create_topic(&mut client, "seven", 7, &[]);
    assert_eq!(run_cli(&bootstrap, "doctor").ok(), "No problems found.\n");
    let _ = create_topic(&mut client, "one", 1, &[]);
    let report = run_cli(&bootstrap, "doctor").failed();
    assert!(report.contains("problem: the limit partitions is at 8 of 10 on broker 1"), "{report}");
    assert!(report.contains(KEY), "{report}");
}

#[test]
fn reports_unresolvable_advertised_name() {
    // No name below `invalid` ever exists (RFC 6761).
    let node = Node::new().with("advertised.listeners", "PLAINTEXT://broker.invalid:9092");
    let broker = node.start();
    let output = run_cli(&node.bootstrap(), "doctor --json");
    // The last two checks are skipped, because they need a connection to the broker.
    for part in [
        r#""check": "addresses""#,
        "broker.invalid:9092",
        "advertised.listeners",
        r#""check": "config""#,
        r#""check": "balancer""#,
    ] {
        assert!(output.stdout.contains(part), "{part}: {output:?}");
    }
    assert!(!output.success);
    broker.stop();
}

#[test]
fn reports_missing_dlq_topic() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let _ = run_cli(&bootstrap, "topic create jobs").ok();
    let _ =
        run_cli(&bootstrap, "config set --group jobs errors.deadletterqueue.topic.name=dlq.none")
            .ok();
    let mut client = Client::connect(&bootstrap);
    start_from_earliest(&mut client, "jobs");
    let _member = ShareMember::join(&mut client, Client::connect(&bootstrap), "jobs", 0);
    let report = run_cli(&bootstrap, "doctor").failed();
    assert!(
        report.contains("topic dlq.none cannot receive the DLQ records of group jobs"),
        "{report}"
    );
    let doctor = Doctor::at(&bootstrap);
    doctor.fix("it does not exist", "topic create", "");
    let configure =
        |args: &str| drop(run_cli(&bootstrap, &format!("config set {args} --yes")).ok());
    configure("--topic dlq.none --unset errors.deadletterqueue.group.enable");
    doctor.fix("it is not enabled as a DLQ", "config set", "--yes");
    configure("--group jobs errors.deadletterqueue.topic.name=failed");
    let misnamed = doctor.find("its name must begin with dlq.");
    configure("--group jobs errors.deadletterqueue.topic.name=dlq.none");
    misnamed.wait_until_gone();
    broker.stop();
}
