//! Directories that `kafka-storage format` has prepared and that have never been used.

use std::path::Path;

use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::kafka::{CLUSTER_ID, StoppedKafka};
use tests::topics::create_topic;

use crate::security::users::users;

use super::{contents, import, log_dirs, node_on};

const TWO_DIRS: (&str, &str) = ("log.dirs", "{directory}/data,{directory}/data2");

/// The voters come from the metadata log instead of the config.
const DYNAMIC_QUORUM: [(&str, &str); 3] = [
    TWO_DIRS,
    ("controller.quorum.voters", ""),
    ("controller.quorum.bootstrap.servers", "{quorum}"),
];

/// Asserts that the node serves clients and leaves Kafka's files unchanged. Returns its log output.
fn assert_serves(kafka: &StoppedKafka, node: &Node) -> String {
    let before = contents(kafka);
    let mut broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    create_topic(&mut client, "letters", 3, &[]);
    let request = protocol_codec::messages::describe_cluster::Request::default();
    assert_eq!(client.call(1, &request).cluster_id.to_string(), CLUSTER_ID);
    let output = broker.process().output();
    broker.stop();
    let after = contents(kafka);
    let is_ours = |path: &Path| path.to_string_lossy().contains("__cluster_metadata-1");
    for (path, bytes) in before.into_iter().filter(|(path, _)| !is_ours(path)) {
        assert_eq!(after.get(&path), Some(&bytes), "{}", path.display());
    }
    let again = node.start();
    again.stop();
    output
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn formatted_node_is_imported_at_first_startup() {
    let args = ["--feature", "group.version=0", "--add-scram"];
    let scram = "SCRAM-SHA-256=[name=alice,password=secret]";
    let kafka = StoppedKafka::formatted(
        &[&args[..], &[scram]].concat(),
        &[TWO_DIRS, ("metadata.log.dir", "{directory}/data3")],
    );
    let metadata = kafka.directory().join("data3").display().to_string();
    let node = node_on(&kafka).with("metadata.log.dir", &metadata);
    let output = assert_serves(&kafka, &node);
    for part in
        [CLUSTER_ID, "data2: 0 partitions", "1 SCRAM credentials", "Omitted unsupported feature"]
    {
        assert!(output.contains(part), "{part} is not in: {output}");
    }
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn imports_a_standalone_controller() {
    let kafka = StoppedKafka::formatted(&["--standalone"], &DYNAMIC_QUORUM);
    let [first, _] = log_dirs(kafka.directory());
    let before = contents(&kafka);
    assert!(import(&first, &["--dry-run"]).ok().contains("0 topics"));

    // A different node ID is rejected, and Kafka can still use the directory.
    let other = node_on(&kafka).with("node.id", "2");
    let mut broker = other.launch();
    assert!(!broker.process().wait_for_end().success());
    let output = broker.process().output();
    assert!(output.contains("belongs to node 1, expected node.id 2"), "{output}");
    assert!(contents(&kafka) == before, "nothing is changed");
    let copy = kafka.copy();
    let _ = copy.start().stop();

    let _ = import(&first, &[]).ok();
    let _ = assert_serves(&kafka, &node_on(&kafka));
}

/// Without these users, no administrator could authenticate to create others.
#[test]
#[ignore = "needs Java; run ./test full"]
fn formatted_cluster_keeps_its_scram_users() {
    let scram = "SCRAM-SHA-256=[name=alice,password=secret]";
    let formatted = NODES.map(|id| {
        let node = id.to_string();
        let voters = format!("{id}@{{quorum}}");
        let properties = [("node.id", &*node), ("controller.quorum.voters", &voters)];
        StoppedKafka::formatted(&["--add-scram", scram], &properties)
    });
    let mut cluster = Cluster::new(&[]);
    for (id, kafka) in NODES.iter().zip(&formatted) {
        // An import would make each node the only voter of its own cluster.
        let rejected = import(&kafka.directory().join("data"), &[]).failed();
        assert!(rejected.contains("needs no import"), "{rejected}");
        cluster.move_to(*id, kafka.directory());
    }
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(3));
    assert_eq!(users(&mut client), [("alice".to_owned(), vec![(1, 4096)])]);
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn rejects_one_of_several_dynamic_controllers() {
    let others = "1@127.0.0.1:9:eGooObXnTI6ljtykzAGztw,2@127.0.0.1:10:wCJL1SCyqp2VZRevwpPmEg";
    for args in [&["--initial-controllers", others][..], &["--no-initial-controllers"]] {
        let kafka = StoppedKafka::formatted(args, &DYNAMIC_QUORUM);
        let before = contents(&kafka);
        let node = node_on(&kafka);
        let mut broker = node.launch();
        assert!(!broker.process().wait_for_end().success());
        let output = broker.process().output();
        assert!(output.contains("format --standalone"), "{output}");
        assert!(contents(&kafka) == before, "nothing is changed");
    }
}
