//! The built-in `kafka-*.sh` tools must match Kafka's own for the calls in Compose files, health checks and scripts.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::tool::{ToolOutput, output_of, run_each};

use crate::differential::assert_matches_kafka;

/// The calls, run in order on a new node. `@B` is its address, `@F` is its config file, and stdin follows `<<<`.
///
/// The prefix `~` ignores the order of lines, which Kafka's tools leave unspecified. The prefix `?` compares only the
/// exit status, because the output contains versions or IDs.
const CALLS: &[&str] = &[
    "~ kafka-topics @B --list",
    "? kafka-broker-api-versions @B",
    "? kafka-cluster cluster-id @B",
    "kafka-topics @B --create --topic orders --partitions 3 --replication-factor 1",
    "kafka-topics @B --create --topic orders --partitions 3 --replication-factor 1",
    "kafka-topics --create --if-not-exists --topic orders @B --partitions 3 --replication-factor 1",
    "kafka-topics @B --create --if-not-exists --topic my.events_x --config=retention.ms=1000000000",
    "kafka-topics @B --create --topic three --replication-factor 3",
    "kafka-topics @B --create --topic none --partitions 0",
    "kafka-topics @B --list",
    "kafka-topics @B --list --exclude-internal --topic ord.*",
    "kafka-topics @B --describe --topic orders",
    "kafka-topics @B --describe",
    "kafka-topics @B --describe --topic missing",
    "kafka-topics @B --describe --topic missing --if-exists",
    "kafka-topics @B --describe --under-replicated-partitions",
    "kafka-topics @B --describe --at-min-isr-partitions --topic orders",
    "kafka-topics @B --describe --topics-with-overrides",
    "kafka-topics @B --alter --topic orders --partitions 5",
    "kafka-topics @B --alter --topic orders --partitions 2",
    "kafka-topics @B --delete --topic my.events_x",
    "kafka-topics @B --delete --topic my.events_x",
    "kafka-topics @B --delete --if-exists --topic my.events_x",
    "kafka-topics @B",
    "kafka-topics --list",
    "kafka-topics @B --list --zookeeper zookeeper:2181",
    "kafka-topics @B --create --topic keyed --partitions 1",
    "kafka-console-producer @B --topic keyed --property parse.key=true --property key.separator=: <<< k:v\nk2:v2\n",
    "kafka-console-producer @B --topic keyed --property parse.key=true <<< no key\n",
    "kafka-console-producer @B --topic keyed --property parse.headers=true --request-required-acks 1 <<< h:1,g:2\tv\n",
    "kafka-console-consumer @B --topic keyed --group g1 --from-beginning --timeout-ms 20000 --max-messages 2",
    "kafka-console-consumer @B --topic keyed --from-beginning --timeout-ms 20000 --max-messages 3 --property print.key=true --property print.headers=true --property print.partition=true --property print.offset=true --property key.separator=-",
    "kafka-console-consumer @B --topic keyed --partition 0 --offset 1 --timeout-ms 500",
    "kafka-get-offsets @B --topic orders",
    "kafka-get-offsets @B --topic-partitions keyed:0 --time earliest",
    "kafka-get-offsets @B --topic missing --time -1",
    "kafka-consumer-groups @B --list",
    "kafka-consumer-groups @B --describe --group g1",
    "kafka-consumer-groups @B --describe --group g1 --state",
    "kafka-consumer-groups @B --describe --group g1 --members",
    "kafka-consumer-groups @B --describe --all-groups",
    "kafka-consumer-groups @B --describe --group nobody",
    "kafka-consumer-groups @B --reset-offsets --group g1 --topic keyed --to-earliest --dry-run",
    "kafka-consumer-groups @B --reset-offsets --group g1 --all-topics --to-latest --execute",
    "kafka-consumer-groups @B --reset-offsets --group g1 --topic keyed:0 --shift-by -1 --execute",
    "kafka-consumer-groups @B --reset-offsets --group g1 --topic keyed --to-offset 99",
    "kafka-consumer-groups @B --reset-offsets --group new --topic keyed --to-datetime 2020-01-01T00:00:00.000 --execute",
    "kafka-consumer-groups @B --delete --group g1",
    "kafka-consumer-groups @B --delete --group g1",
    "kafka-configs @B --describe --entity-type topics --entity-name orders",
    "kafka-configs @B --alter --entity-type topics --entity-name orders --add-config retention.ms=100000000,cleanup.policy=[compact,delete]",
    "kafka-configs @B --describe --topic orders",
    "kafka-configs @B --describe --entity-type topics --entity-name missing",
    "kafka-configs @B --describe --entity-type brokers --entity-name 99",
    "~ kafka-configs @B --describe --entity-type topics --entity-name orders --all",
    "kafka-configs @B --alter --entity-type topics --entity-name orders --delete-config retention.ms",
    "kafka-configs @B --alter --entity-type topics --entity-name orders --add-config no.such.key=1",
    "kafka-configs @B --alter --entity-type brokers --entity-default --add-config log.cleaner.threads=2",
    "kafka-configs @B --describe --entity-type brokers",
    "kafka-configs @B --alter --entity-type users --entity-name alice --add-config SCRAM-SHA-256=[iterations=8192,password=secret]",
    "kafka-configs @B --alter --entity-type users --entity-name alice --add-config producer_byte_rate=10485760,consumer_byte_rate=2048",
    "kafka-configs @B --alter --entity-type users --entity-default --add-config producer_byte_rate=1024",
    "kafka-configs @B --alter --client-defaults --add-config request_percentage=50",
    "~ kafka-configs @B --describe --entity-type users",
    "kafka-configs @B --describe --entity-type users --entity-name alice",
    "kafka-configs @B --describe --entity-type clients",
    "kafka-acls @B --list",
    "~ kafka-acls @B --add --allow-principal User:bob --operation Read --operation Describe --topic orders --group g",
    "~ kafka-acls @B --add --allow-principal User:bob --producer --topic orders",
    "~ kafka-acls @B --add --allow-principal User:* --operation All --topic * --cluster",
    "~ kafka-acls @B --add --allow-principal User:bob --allow-host 10.0.0.1 --operation Read --topic p- --resource-pattern-type prefixed",
    "~ kafka-acls @B --list",
    "kafka-acls @B --remove --allow-principal User:bob --operation Read --topic orders --force",
    "~ kafka-acls @B --list --topic orders",
    "kafka-acls @B --add --topic orders",
    "? kafka-storage random-uuid",
    "kafka-storage info -c @F",
    "? kafka-storage format -t 5L6g3nShT-eMCtK--X86sw -c @F",
    "kafka-storage format -t 5L6g3nShT-eMCtK--X86sw -c @F",
    "kafka-storage format --ignore-formatted -t 5L6g3nShT-eMCtK--X86sw -c @F",
    "kafka-storage info -c @F",
];

/// Warnings that Kafka's console tools write between records.
const DEPRECATED: &str = "--property is deprecated";

/// Kafka's console consumer generates a group with this prefix if none is given.
const UNNAMED_GROUP: &str = "console-consumer-";

/// Writes the config file of an unformatted node.
fn storage_file(node: &Node) -> PathBuf {
    let file = node.scratch().join("storage.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs={}\n",
        node.scratch().join("formatted").display()
    );
    std::fs::write(&file, text).unwrap();
    file
}

/// Expands the placeholders in [`CALLS`] for `node`.
fn calls(node: &Node) -> Vec<Vec<String>> {
    let bootstrap = node.bootstrap();
    let file = storage_file(node);
    let read = |call: &&str| {
        let call = call.trim_start_matches(['~', '?', ' ']);
        let (line, input) = call.split_once(" <<< ").unwrap_or((call, ""));
        let line = line.replace("@B", &format!("--bootstrap-server {bootstrap}"));
        let line = line.replace("@F", &file.display().to_string());
        line.split(' ').chain([input]).map(str::to_owned).collect()
    };
    CALLS.iter().map(read).collect()
}

/// Builds the normalized transcript that must be equal for both nodes.
fn transcript(node: &Node, outputs: &[ToolOutput]) -> String {
    assert_eq!(outputs.len(), CALLS.len(), "{outputs:?}");
    let mut text = String::new();
    for (call, ToolOutput { stdout, success, .. }) in CALLS.iter().zip(outputs) {
        let stdout = stdout.replace(&node.bootstrap(), "BOOTSTRAP");
        let stdout = stdout.replace(&node.scratch().display().to_string(), "SCRATCH");
        let is_compared = |line: &&str| !line.contains(DEPRECATED) && !line.contains(UNNAMED_GROUP);
        let mut lines: Vec<String> = stdout.lines().filter(is_compared).map(without_ids).collect();
        match call.get(..1) {
            Some("~") => {
                lines = lines.iter().map(|line| line.trim().to_owned()).collect();
                lines.sort();
            }
            Some("?") => lines.clear(),
            _ => {}
        }
        text += &format!("$ {call}\n{}\n{success}\n", lines.join("\n"));
    }
    text
}

/// Removes random IDs from a line.
fn without_ids(line: &str) -> String {
    let is_random = |word: &&str| {
        let word = word.trim_start();
        word.starts_with("TopicId: ") || word.starts_with("directory.id=")
    };
    line.split_inclusive(['\t', ',']).filter(|word| !is_random(word)).collect()
}

/// Runs a tool through a symlink with its usual name, such as `kafka-topics.sh`.
fn call(links: &Path, args: &[String]) -> ToolOutput {
    let (input, args) = args.split_last().unwrap();
    let link = links.join(format!("{}.sh", args[0]));
    if !link.exists() {
        symlink(barnabas_binary(), &link).unwrap();
    }
    output_of(Command::new(link).args(&args[1..]), input)
}

fn node() -> Node {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node = Node::new().with("authorizer.class.name", authorizer);
    node.with("super.users", "User:ANONYMOUS").with("offsets.topic.num.partitions", "1")
}

#[test]
fn builtin_tools_match_kafkas_tools() {
    let ours = node();
    let broker = ours.start();
    let links = tempfile::tempdir().unwrap();
    let outputs: Vec<ToolOutput> =
        calls(&ours).iter().map(|args| call(links.path(), args)).collect();
    broker.stop();
    assert_matches_kafka(&transcript(&ours, &outputs), run_kafkas_tools);
}

/// Runs the calls with Kafka's own tools against a new Barnabas node, and returns the transcript.
fn run_kafkas_tools() -> String {
    let node = node();
    let broker = node.start();
    let calls = calls(&node);
    let calls: Vec<Vec<&str>> =
        calls.iter().map(|args| args.iter().map(String::as_str).collect()).collect();
    let outputs = run_each(&calls);
    broker.stop();
    transcript(&node, &outputs)
}

#[test]
fn cluster_uses_the_formatted_cluster_id() {
    const ID: &str = "5L6g3nShT-eMCtK--X86sw";
    let node = Node::new();
    let file = node.scratch().join("format.properties");
    std::fs::write(&file, format!("node.id=1\nlog.dirs={}\n", node.data().display())).unwrap();
    let tool = |args: &[&str]| output_of(Command::new(barnabas_binary()).args(args), "").ok();
    let file = file.display().to_string();
    let formatted = tool(&["kafka-storage", "format", "-t", ID, "-c", &file]);
    assert_eq!(formatted, format!("Formatting {}.\n", node.data().display()));
    let broker = node.start();
    let output = tool(&["kafka-cluster", "cluster-id", "--bootstrap-server", &node.bootstrap()]);
    assert_eq!(output, format!("Cluster ID: {ID}\n"));
    broker.stop();
}
