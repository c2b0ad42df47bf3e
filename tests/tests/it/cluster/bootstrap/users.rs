//! `kafka-storage format --add-scram` creates the first users of a new cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::barnabas_binary;
use tests::kafka::{CLUSTER_ID, StoppedKafka};
use tests::secured::Secured;
use tests::tool::{ToolOutput, output_of};
use tests::topics::create_topic_on;

use crate::commands::run_cli;
use crate::effects::produce;
use crate::security::users::users;

const MECHANISM: &str = "SCRAM-SHA-512";

const ADD_USERS: [&str; 4] = [
    "--add-scram",
    "SCRAM-SHA-512=[name=node,password=node-secret]",
    "-S",
    "SCRAM-SHA-512=[name=\"admin\",password=\"admin-secret\",iterations=8192]",
];

/// Returns a configuration in which brokers and controllers authenticate to each other with SCRAM.
fn secured() -> Secured {
    let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                username=\"node\" password=\"node-secret\";";
    Secured::new("SASL_PLAINTEXT")
        .with("sasl.mechanism.inter.broker.protocol", MECHANISM)
        .with("listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config", jaas)
        .with("sasl.mechanism.controller.protocol", MECHANISM)
        .with("listener.name.controller.sasl.enabled.mechanisms", MECHANISM)
        .with("listener.name.controller.scram-sha-512.sasl.jaas.config", jaas)
}

/// Formats `data` as a script does: the directory comes from a config provider, and the JAAS file is not available.
fn format(data: &Path, id: i32, options: &[&str]) -> ToolOutput {
    let file = data.with_extension("properties");
    let properties = format!(
        "node.id={id}\nprocess.roles=broker,controller\nlog.dirs=${{env:DATA}}\nconfig.providers=env\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
         listeners=SASL_PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
         listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters={id}@localhost:9093\n\
         inter.broker.listener.name=SASL_PLAINTEXT\nsasl.enabled.mechanisms={MECHANISM}\n\
         sasl.mechanism.inter.broker.protocol={MECHANISM}\n"
    );
    fs::write(&file, properties).unwrap();
    let mut command = Command::new(barnabas_binary());
    command.args(["kafka-storage", "format", "-g", &format!("-t={CLUSTER_ID}"), "-c"]).arg(file);
    output_of(command.args(options).env("DATA", data), "")
}

/// Asserts that the broker has both users and accepts the administrator's SCRAM password. Returns a PLAIN connection.
fn connect(secured: &Secured, bootstrap: &str) -> Client {
    let file = secured.admin().with_mechanism(MECHANISM).file();
    let _ = run_cli(bootstrap, &format!("topic list --command-config {}", file.display())).ok();
    let mut admin = Client::connect_as(&secured.admin(), bootstrap);
    let expected = [("admin".to_owned(), vec![(2, 8192)]), ("node".to_owned(), vec![(2, 4096)])];
    assert_eq!(users(&mut admin), expected);
    admin
}

#[test]
fn a_single_node_has_the_formatted_users() {
    let secured = secured();
    let node = secured.node();
    let rejected = format(&node.data(), 1, &["-S", "SCRAM-SHA-512=[name=admin]"]).failed();
    assert!(rejected.contains("--add-scram: admin has no password="), "{rejected}");
    let _ = format(&node.data(), 1, &ADD_USERS).ok();
    let stored = fs::read_to_string(node.data().join("meta.properties")).unwrap();
    assert!(!stored.contains("secret"), "{stored}");
    for _ in 0..2 {
        let broker = node.start();
        let _admin = connect(&secured, &broker.bootstrap());
        broker.stop();
        for name in ["meta.properties", "barnabas-meta-copy"] {
            let mode = fs::metadata(node.data().join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
        // The next start restores the file from its copy.
        fs::remove_file(node.data().join("meta.properties")).unwrap();
    }
}

/// Starts a cluster on the directories that `prepare` formats, and waits until a follower has authenticated.
fn assert_replicates(mut prepare: impl FnMut(&mut Cluster, i32)) {
    let secured = secured();
    let mut cluster = secured.cluster();
    for id in NODES {
        prepare(&mut cluster, id);
    }
    cluster.start_all();
    let [mut admin, ..] = NODES.map(|id| connect(&secured, &cluster.bootstrap_of(id)));
    create_topic_on(&mut admin, "t", &NODES);
    wait_until("a record is on all replicas", || {
        let response = produce(&mut admin, "t", BatchBuilder::new(), b"value");
        (response.error_code == 0).then_some(())
    });
}

#[test]
fn brokers_authenticate_as_a_formatted_user() {
    assert_replicates(|cluster, id| {
        let _ = format(&cluster.data_of(id), id, &ADD_USERS).ok();
    });
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn brokers_authenticate_as_a_user_from_kafkas_tool() {
    let mut formatted = Vec::new();
    assert_replicates(|cluster, id| {
        let node = id.to_string();
        let voters = format!("{id}@{{quorum}}");
        let properties = [("node.id", &*node), ("controller.quorum.voters", &voters)];
        let kafka = StoppedKafka::formatted(&ADD_USERS, &properties);
        cluster.move_to(id, kafka.directory());
        formatted.push(kafka);
    });
}
