//! The options of the built-in tools whose effect a transcript does not show, and the deliberate differences.

use std::process::Command;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use tests::barnabas::Node;
use tests::cluster::{Cluster, wait_until};
use tests::environment::barnabas_binary;
use tests::process::Process;
use tests::tool::{ToolOutput, output_of};

use super::node;

fn command(node: &Node, line: &str) -> Command {
    let mut command = Command::new(barnabas_binary());
    command.args(line.split(' ')).args(["--bootstrap-server", &node.bootstrap()]);
    command
}

fn run(node: &Node, line: &str) -> ToolOutput {
    output_of(&mut command(node, line), "")
}

fn produce(node: &Node, options: &str, input: &str) -> ToolOutput {
    output_of(&mut command(node, &format!("kafka-console-producer {options}")), input)
}

#[test]
fn selects_topics_by_id_and_by_lists_of_patterns() {
    let node = node();
    let broker = node.start();
    for topic in ["a", "b", "c"] {
        let _ = produce(&node, &format!("--topic {topic}"), topic).ok();
    }
    let described = run(&node, "kafka-topics --describe --topic b").ok();
    let id = described.split('\t').find_map(|field| field.strip_prefix("TopicId: ")).unwrap();
    let by_id = run(&node, &format!("kafka-topics --describe --topic a --topic-id={id}"));
    assert_eq!(by_id.ok(), described);

    let line = "kafka-console-consumer --whitelist a,c,new --from-beginning";
    let consumer = Process::start("consumer", &mut command(&node, line));
    let _ = produce(&node, "--topic new", "later").ok();
    let lines = wait_until("three records", || {
        let mut lines: Vec<String> = consumer.output().lines().map(str::to_owned).collect();
        lines.sort();
        (lines.len() >= 3).then_some(lines)
    });
    assert_eq!(lines, ["a", "c", "later"]);
    broker.stop();
}

#[test]
fn refusals_name_the_alternative() {
    let node = Node::new();
    for (line, advice) in [
        ("kafka-console-consumer --topic t --formatter x.Y", "use barnabas consume"),
        ("kafka-console-consumer --topic t --value-deserializer x.Y", "use barnabas consume"),
        ("kafka-console-producer --topic t --line-reader x.Y", "use --reader-property"),
        ("kafka-topics --list --zookeeper localhost:2181", "use --bootstrap-server"),
        ("kafka-topics --alter --topic t --partitions 2 --config a=b", "use kafka-configs"),
        ("kafka-consumer-groups --delete-offsets --group g --topic t --dry-run", "no dry run"),
        ("kafka-consumer-groups --delete --group g --dry-run", "no dry run"),
    ] {
        let error = run(&node, line).failed();
        assert!(error.contains(advice), "{line}: {error}");
    }
}

#[test]
fn an_exported_plan_restores_offsets_as_any_editor_saves_it() {
    let node = node();
    let broker = node.start();
    let _ = produce(&node, "--topic t", "1\n2\n3\n").ok();
    let reset = |options: &str| {
        run(&node, &format!("kafka-consumer-groups --reset-offsets --group g {options}")).ok()
    };
    let current = || reset("--all-topics --to-current --export --dry-run");
    let exported = reset("--topic t --to-offset 2 --export --dry-run");
    let file = node.scratch().join("plan.csv");
    let from_file = format!("--from-file {} --execute", file.display());
    let utf16 = format!("\u{feff}{}", exported.replace('\n', "\r\n"));
    std::fs::write(&file, utf16.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    let _ = reset(&from_file);
    assert_eq!(current(), "t,0,2\n\n");

    std::fs::write(&file, "t,0,1\nt,5,1\n").unwrap();
    let output = reset(&from_file);
    assert!(output.contains("\"t-5\" do not exist"), "{output}");
    std::fs::write(&file, "t,0,1\nt;0;1\n").unwrap();
    let line = format!("kafka-consumer-groups --reset-offsets --group g {from_file}");
    let error = run(&node, &line).failed();
    assert!(error.contains("plan.csv, row 2: expected"), "{error}");
    assert_eq!(current(), exported, "an invalid file changes no offset");
    broker.stop();
}

#[test]
fn describes_the_epochs_of_an_active_group_and_keeps_its_offsets() {
    let node = node();
    let broker = node.start();
    let _ = run(&node, "kafka-topics --create --topic t --partitions 2").ok();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", node.bootstrap()).set("group.id", "g");
    let consumer: BaseConsumer = config.set("group.protocol", "consumer").create().unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let groups = |options: &str| run(&node, &format!("kafka-consumer-groups {options}")).ok();
    let row = wait_until("the assignment", || {
        let _ = consumer.poll(std::time::Duration::ZERO);
        let output = groups("--describe --group g --members --verbose");
        let row: Vec<String> =
            output.lines().last()?.split_whitespace().map(str::to_owned).collect();
        (row.get(6)? == "t:0,1").then_some(row)
    });
    let epoch = row[5].parse::<u32>().unwrap().to_string();
    assert_eq!(row[7..], [&epoch, "t:0,1"]);
    let state = groups("--describe --group g --state --verbose");
    let state: Vec<&str> = state.split_whitespace().collect();
    assert!(state.ends_with(&["Stable", &epoch, &epoch, "1"]), "{state:?}");
    assert!(groups("--list --type consumer").contains("Consumer"));
    let output = groups("--delete-offsets --group g --topic t");
    assert_eq!(output.matches("GroupSubscribedToTopicException").count(), 2, "{output}");
    drop(consumer);
    broker.stop();
}

#[test]
fn changes_the_level_of_a_logger() {
    let node = node();
    let broker = node.start();
    let _ = run(&node, "kafka-configs --alter --broker-logger 1 --add-config root=ERROR").ok();
    let levels = run(&node, "kafka-configs --describe --broker-logger 1").ok();
    assert!(levels.starts_with("Dynamic configs for broker-logger 1 are:\n"), "{levels}");
    assert!(levels.contains("\n  root=ERROR sensitive=false synonyms={}\n"), "{levels}");
    broker.stop();
}

#[test]
fn the_producer_obeys_its_limits() {
    let node = node().with("auto.create.topics.enable", "false");
    let error = produce(&node, "--topic t --max-block-ms 50", "1\n").failed();
    assert!(error.contains("no broker is reachable"), "{error}");
    let broker = node.start();
    let error = produce(&node, "--topic t --max-block-ms 500", "1\n").failed();
    assert!(error.contains("the topic was not available within 500 ms"), "{error}");

    // A batch has a header of 61 bytes, so the size of the log shows how the records were batched.
    let size = |topic: &str, options: &str| {
        let _ = run(&node, &format!("kafka-topics --create --topic {topic}")).ok();
        let _ = produce(&node, &format!("--topic {topic} {options}"), &"x\n".repeat(10)).ok();
        let segment = node.data().join(format!("{topic}-0/00000000000000000000.log"));
        std::fs::read(segment).unwrap().len()
    };
    assert_eq!(size("sync", "--sync"), 10 * (61 + 8));
    assert_eq!(size("batch", "--batch-size 1"), 10 * (61 + 8));
    assert_eq!(size("memory", "--max-memory-bytes 40"), 10 * (61 + 8));

    let line =
        "kafka-console-producer --topic sync --metadata-expiry-ms 0 --property parse.key=true";
    let mut producer = Process::start("producer", &mut command(&node, line));
    let ends = || run(&node, "kafka-get-offsets --topic sync").ok();
    producer.write_line("d\t1");
    wait_until("the first record", || (ends() == "sync:0:11\n").then_some(()));
    let _ = run(&node, "kafka-topics --alter --topic sync --partitions 2").ok();
    // Kafka's partitioner sends the key d to the second of two partitions.
    producer.write_line("d\t2");
    wait_until("the second record", || (ends() == "sync:0:11\nsync:1:1\n").then_some(()));
    broker.stop();
}

#[test]
fn connects_to_a_controller() {
    let cluster = Cluster::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let tool = |line: &str, option: &str, address: &str| {
        let mut command = Command::new(barnabas_binary());
        output_of(command.args(line.split(' ')).args([option, address]), "")
    };
    let controller = |line| tool(line, "--bootstrap-controller", cluster.controller_of(1)).ok();
    let broker = |line| tool(line, "--bootstrap-server", &cluster.bootstrap_of(1)).ok();
    assert_eq!(controller("kafka-cluster cluster-id"), broker("kafka-cluster cluster-id"));
    assert_eq!(controller("kafka-cluster list-endpoints").matches(" controller").count(), 3);
    controller("kafka-acls --add --allow-principal User:bob --topic t");
    controller("kafka-configs --alter --broker 2 --add-config num.replica.fetchers=2");
    wait_until("the changes", || {
        (broker("kafka-acls --list").contains("User:bob")
            && broker("kafka-configs --describe --broker 2").contains("num.replica.fetchers=2"))
        .then_some(())
    });
    let line = "kafka-cluster cluster-id";
    let error = tool(line, "-C", &cluster.bootstrap_of(1)).failed();
    assert!(error.contains("endpoint of type BROKER"), "{error}");
}

/// The expected output is that of Kafka 4.4.0.
#[test]
fn shows_the_features_of_a_release_and_their_dependencies() {
    let storage = |line: &str| {
        let mut command = Command::new(barnabas_binary());
        output_of(command.arg("kafka-storage").args(line.split(' ')), "").ok()
    };
    assert!(storage("version-mapping").starts_with("metadata.version=33 (4.4-IV2)\n"));
    assert_eq!(
        storage("version-mapping -r 3.9"),
        "metadata.version=21 (3.9)\nkraft.version=1\ntransaction.version=0\ngroup.version=0\n\
         eligible.leader.replicas.version=0\nshare.version=0\nstreams.version=0\n"
    );
    assert_eq!(
        storage(
            "feature-dependencies -f metadata.version=20 -f eligible.leader.replicas.version=1"
        ),
        "metadata.version=20 (3.8-IV0) has no dependencies.\n\
         eligible.leader.replicas.version=1 requires:\n    metadata.version=23 (4.0-IV1)\n"
    );
}

#[test]
fn metadata_quorum_describes_the_status() {
    let node = node();
    let _broker = node.start();
    let describe = |option: &str| {
        let mut command = command(&node, "kafka-metadata-quorum");
        output_of(command.args(["describe", option]), "")
    };
    let status = describe("--status").ok();
    let labels: Vec<&str> = status.lines().map(|line| line[..24].trim_end()).collect();
    assert_eq!(
        labels.join(" "),
        "ClusterId: LeaderId: LeaderEpoch: HighWatermark: MaxFollowerLag: MaxFollowerLagTimeMs: \
         CurrentVoters: CurrentObservers:"
    );
    assert!(status.contains("LeaderId:               1\n"), "{status}");
    assert!(status.contains("MaxFollowerLag:         0\n"), "{status}");
    assert!(status.contains("CurrentVoters:          [{\"id\": 1, "), "{status}");
    assert!(status.ends_with("\"]}]\nCurrentObservers:       []\n"), "{status}");
    let error = describe("--replication").failed();
    assert!(error.contains("does not support --replication"), "{error}");
}
