//! Migration: Barnabas imports and serves the data of a real Apache Kafka, which can later take it back.
//!
//! One Kafka is populated (`tests/java/Moving.java`) and stopped. Each test works on its own copy.

mod ecosystem;
mod formatted;
mod rejections;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs;
use tests::environment::barnabas_binary;
use tests::kafka::{Kafka, StoppedKafka};
use tests::moving::moving;
use tests::secured::AUTHORIZER;
use tests::tool::{ToolOutput, output_of, run, run_with_input};

/// A populated and stopped Kafka.
struct PopulatedKafka {
    kafka: StoppedKafka,
    /// The state that clients saw before the shutdown.
    snapshot: String,
    /// The output of an import that was attempted while Kafka was running.
    while_running: String,
}

fn populated() -> &'static PopulatedKafka {
    static POPULATED: OnceLock<PopulatedKafka> = OnceLock::new();
    POPULATED.get_or_init(|| {
        let kafka = Kafka::start_with_all_features(&[
            ("log.dirs", "{directory}/data,{directory}/data2"),
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:ANONYMOUS"),
            ("log.cleaner.backoff.ms", "200"),
        ]);
        let _ = moving("fill", &kafka.bootstrap());
        let snapshot = moving("tell", &kafka.bootstrap());
        let directory = kafka.directory().to_owned();
        let while_running = import(&server_properties(&directory), &["--dry-run"]).failed();
        PopulatedKafka { kafka: kafka.stop(), snapshot, while_running }
    })
}

/// Runs `barnabas storage import`.
pub(crate) fn import(path: &Path, args: &[&str]) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(["storage", "import"]).arg(path).args(args), "")
}

/// Returns the path of Kafka's config file.
pub(crate) fn server_properties(directory: &Path) -> PathBuf {
    directory.join("server.properties")
}

fn log_dirs(directory: &Path) -> [PathBuf; 2] {
    ["data", "data2"].map(|name| directory.join(name))
}

/// Returns a Barnabas node that uses the log directories of `kafka`.
fn node_on(kafka: &StoppedKafka) -> Node {
    let [one, two] = log_dirs(kafka.directory());
    Node::new().with("log.dirs", &format!("{},{}", one.display(), two.display()))
}

/// Returns every file with its content, and every folder, below Kafka's log directories.
fn contents(kafka: &StoppedKafka) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    let mut folders: Vec<PathBuf> = log_dirs(kafka.directory()).into();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path.clone());
                all.insert(path, Vec::new());
            } else {
                let bytes = std::fs::read(&path).expect("a file");
                all.insert(path, bytes);
            }
        }
    }
    all
}

/// Compares line by line, so that a failure shows the differing line.
fn assert_same_lines(ours: &str, kafkas: &str) {
    for (ours, kafkas) in ours.lines().zip(kafkas.lines()) {
        assert_eq!(ours, kafkas);
    }
    assert_eq!(ours.lines().count(), kafkas.lines().count());
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn imports_and_serves_everything() {
    let populated = populated();
    let kafka = populated.kafka.copy();
    let properties = server_properties(kafka.directory());
    let before = contents(&kafka);

    let dry_run = import(&properties, &["--dry-run"]).ok();
    for fact in [
        "cluster 5L6g3nShT-eMCtK--X86sw, node 1, metadata.version 33",
        "8 topics with 163 partitions",
        "configs: 20 of topics, 3 of brokers, 2 of others",
        "4 groups; 1 transactional ids",
        "3 quotas; ",
        "3 access control entries, 2 SCRAM credentials, 0 delegation tokens",
        "eligible.leader.replicas.version 1",
        "Dry run: nothing was changed.",
    ] {
        assert!(dry_run.contains(fact), "{fact:?} is not in: {dry_run}");
    }
    assert!(contents(&kafka) == before, "a dry run changes nothing");

    let node = node_on(&kafka);
    let mut rejected = node.launch();
    assert_eq!(rejected.process().wait_for_end().code(), Some(1));
    let rejected = rejected.process().output();
    assert!(rejected.contains("barnabas storage import --dry-run"), "{rejected}");
    let mut after = contents(&kafka);
    after.retain(|path, _| !path.ends_with(".lock"));
    assert!(after == before, "the server may create only the lock file");

    let imported = import(&properties, &[]).ok();
    assert!(imported.contains("Imported."), "{imported}");
    let ours = kafka.directory().join("data/__cluster_metadata-1");
    let mut after = contents(&kafka);
    assert!(after.remove(&ours.with_file_name("barnabas-format.v1")).is_some());
    after.retain(|path, _| !path.starts_with(&ours) && !path.ends_with(".lock"));
    assert!(after == before, "the import may add only Barnabas's metadata");
    assert!(ours.is_dir());

    let broker = node.start();
    assert_same_lines(&moving("tell", &broker.bootstrap()), &populated.snapshot);
    assert_topic_and_group_work(&broker.bootstrap());
    // Kafka prunes this topic itself, whereas Barnabas relies on compaction.
    wait_until("the share group state topic is compacted", || {
        let resource = DescribeConfigsResource {
            resource_type: configs::TOPIC,
            resource_name: "__share_group_state".into(),
            configuration_keys: Some(vec!["cleanup.policy".into()]),
        };
        let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
        let response = Client::connect(&broker.bootstrap()).call(4, &request);
        (response.results[0].configs[0].value.as_deref() == Some("compact")).then_some(())
    });
    broker.stop();

    let broker = node.start();
    let snapshot = moving("tell", &broker.bootstrap());
    let appended = snapshot.lines().filter(|line| line.contains("written by Barnabas")).count();
    assert_eq!(appended, 2, "once per isolation level");
    broker.stop();
}

/// Checks that an imported topic accepts records and that an imported group resumes from its offset.
fn assert_topic_and_group_work(bootstrap: &str) {
    let _ = run_with_input(
        "kafka-console-producer",
        &format!("--bootstrap-server {bootstrap} --topic plain"),
        "written by Barnabas\n",
    )
    .ok();
    let arguments = "--topic plain --group readers --max-messages 1 --timeout-ms 30000";
    let read =
        run("kafka-console-consumer", &format!("--bootstrap-server {bootstrap} {arguments}")).ok();
    assert_eq!(read.trim(), "written by Barnabas");
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn import_fails_while_kafka_is_running() {
    let output = &populated().while_running;
    assert!(
        output.contains("Failed to acquire lock") && output.contains("Stop Kafka first"),
        "{output}"
    );
}
