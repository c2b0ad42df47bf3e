//! The built-in `kafka-*.sh` tools must match Kafka's own for the calls in Compose files, health checks and scripts.

mod options;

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

/// More calls for a new node, with the less common options. `@A` is its address, and `@D` is a directory with [`PLANS`].
const RARE_CALLS: &[&str] = &[
    "? kafka-cluster cluster-id -b @A",
    "? kafka-cluster cluster-i --bootstrap-s @A",
    "kafka-cluster list-endpoints -b @A --include-fenced-brokers",
    "? kafka-cluster api-versions -b @A",
    "kafka-cluster unregister -b @A --id 99",
    "kafka-cluster unregister-controller -b @A -i 99",
    "kafka-topics -bootstrap-server PLAINTEXT://@A -create -topic=a -replica-assignment 1,1",
    "kafka-topics @B --create --topic b.has.a.name.of.many.characters --partitions 1",
    "kafka-topics @B --create --topic c --replica-assignment 1 --partitions 1",
    "kafka-topics @B --create --topic c --replica-assignment 7",
    "kafka-topics @B --alter --topic a --partitions 3 --replica-assignment 1,1,1",
    "? kafka-topics @B --alter --topic a --partitions 4 --replica-assignment 1",
    "kafka-topics @B --alter --topic a --partitions 4 --config retention.ms=1",
    "kafka-topics @B --describe --topic a --partition-size-limit-per-response 1",
    "kafka-topics @B --describe --topic-id 5L6g3nShT-eMCtK--X86sw",
    "kafka-topics @B --describe --topic-id 5L6g3nShT-eMCtK--X86sw --if-exists",
    "kafka-topics @B --list --topic a,b.* --delete-config retention.ms",
    "kafka-console-producer @B --topic a --sync --property parse.key=true --line-reader org.apache.kafka.tools.LineMessageReader <<< k\t1\nk\t2\nk\t3\n",
    "kafka-console-producer @B --topic b.has.a.name.of.many.characters --message-send-max-retries 5 --retry-backoff-ms 50 --request-timeout-ms 20000 --metadata-expiry-ms 1000 --max-block-ms 20000 --max-memory-bytes 100000 --max-partition-memory-bytes 1000 --socket-buffer-size 65536 --timeout 1 <<< 4\n",
    "kafka-console-producer @B --topic a --line-reader com.example.Reader",
    "kafka-get-offsets @B --topic a,b.*",
    "kafka-get-offsets @B --topic b.* --time max-timestamp",
    "kafka-get-offsets @B --topic b.* --time -4",
    "kafka-get-offsets @B --topic b.* --time latest-tiered",
    "kafka-get-offsets @B --topic b.* --time earliest-pending-upload",
    "kafka-get-offsets @B --topic a --time 1",
    "kafka-get-offsets @B --topic a --time 99999999999999",
    "~ kafka-console-consumer @B --include a{1,2}|b.* --group g --from-beginning --max-messages 4 --skip-message-on-error --formatter org.apache.kafka.tools.consumer.DefaultMessageFormatter",
    "kafka-console-consumer @B --include a --topic a",
    "kafka-console-consumer @B --topic a --formatter com.example.Formatter",
    "kafka-consumer-groups --validate-regex a.*",
    "? kafka-consumer-groups --validate-regex a(",
    "kafka-consumer-groups @B --list --type",
    "kafka-consumer-groups @B --list --type classic --state empty,stable",
    "kafka-consumer-groups @B --list --type consumer",
    "kafka-consumer-groups @B --list --type other",
    "kafka-consumer-groups @B --list --state other",
    "~ kafka-consumer-groups @B --reset-offsets --group g --all-topics --to-earliest --export --execute",
    "~ kafka-consumer-groups @B --reset-offsets --group g --group h,i --topic a:0 --to-latest --export --dry-run",
    "~ kafka-consumer-groups @B --reset-offsets --group g --from-file @D/one.csv --execute",
    "~ kafka-consumer-groups @B --reset-offsets --group g --group h,i --from-file @D/two.csv --execute",
    "kafka-consumer-groups @B --reset-offsets --group other --from-file @D/two.csv --export --dry-run",
    "~ kafka-consumer-groups @B --describe --group g --verbose --timeout 20000",
    "kafka-consumer-groups @B --describe --group g --verbose --members",
    "kafka-consumer-groups @B --describe --group g --verbose --state",
    "kafka-consumer-groups @B --delete --group g --topic a",
    "kafka-consumer-groups @B --delete-offsets --group g",
    "kafka-consumer-groups @B --delete-offsets --group g --topic a:0,9 --topic missing",
    "kafka-consumer-groups @B --delete-offsets --group nobody --topic a:0",
    "kafka-consumer-groups @B --delete-offsets --group g --topic a",
    "kafka-consumer-groups @B --describe --group g",
    "kafka-configs @B --alter --topic=a --add-config retention.ms=100000000",
    "kafka-configs @B --describe --topic a --broker 1",
    "kafka-configs @B --describe --topic a --add-config retention.ms=1",
    "kafka-configs @B --alter --user u --client c --add-config producer_byte_rate=1024",
    "kafka-configs @B --describe --client-metrics m",
    "kafka-configs @B --alter --client-metrics m --add-config interval.ms=60000,metrics=[a,b]",
    "kafka-configs @B --describe --entity-type client-metrics",
    "kafka-configs @B --describe --group new",
    "kafka-configs @B --alter --group new --add-config consumer.session.timeout.ms=50000",
    "kafka-configs @B --describe --group new",
    "~ kafka-configs @B --describe --entity-type groups",
    "kafka-configs @B --alter --broker-logger 1 --add-config root=WARN",
    "kafka-configs @B --alter --broker-logger 1 --add-config no.such.logger=WARN",
    "kafka-configs @B --describe --broker-logger 99",
    "kafka-configs @B --describe --entity-type broker-loggers",
    // These come last, because Kafka's consumer leaves a group with a random name behind.
    "kafka-console-consumer @B --include b.* --from-beginning --max-messages 1 --enable-systest-events --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter",
    "kafka-console-consumer @B --include none --timeout-ms 200",
];

/// The files for `--from-file`.
const PLANS: [(&str, &str); 2] = [
    ("one.csv", "a,0,99\n\"b.has.a.name.of.many.characters\",0,1\n\n"),
    ("two.csv", "g,a,1,0\n\"h,i\",a,2,1\n"),
];

/// Warnings that Kafka's console tools write between records.
const DEPRECATED: &str = " is deprecated and will be removed";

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

/// Expands the placeholders in `lines` for `node`.
fn calls(node: &Node, lines: &[&str]) -> Vec<Vec<String>> {
    let bootstrap = node.bootstrap();
    let file = storage_file(node);
    for (name, text) in PLANS {
        std::fs::write(node.scratch().join(name), text).unwrap();
    }
    let read = |call: &&str| {
        let call = call.trim_start_matches(['~', '?', ' ']);
        let (line, input) = call.split_once(" <<< ").unwrap_or((call, ""));
        let line = line.replace("@B", &format!("--bootstrap-server {bootstrap}"));
        let line = line.replace("@F", &file.display().to_string());
        let line = line.replace("@A", &bootstrap);
        let line = line.replace("@D", &node.scratch().display().to_string());
        line.split(' ').chain([input]).map(str::to_owned).collect()
    };
    lines.iter().map(read).collect()
}

/// Builds the normalized transcript that must be equal for both nodes.
fn transcript(node: &Node, calls: &[&str], outputs: &[ToolOutput]) -> String {
    assert_eq!(outputs.len(), calls.len(), "{outputs:?}");
    let padded_port = format!("{:11}", node.bootstrap().rsplit_once(':').unwrap().1);
    let mut text = String::new();
    for (call, ToolOutput { stdout, success, .. }) in calls.iter().zip(outputs) {
        let stdout = stdout.replace(&node.bootstrap(), "BOOTSTRAP");
        let stdout = stdout.replace(&padded_port, "PORT       ");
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
    compare(CALLS);
}

#[test]
fn rare_options_match_kafkas_tools() {
    compare(RARE_CALLS);
}

fn compare(lines: &[&str]) {
    let ours = node();
    let broker = ours.start();
    let links = tempfile::tempdir().unwrap();
    let outputs: Vec<ToolOutput> =
        calls(&ours, lines).iter().map(|args| call(links.path(), args)).collect();
    broker.stop();
    assert_matches_kafka(&transcript(&ours, lines, &outputs), || run_kafkas_tools(lines));
}

/// Runs the calls with Kafka's own tools against a new Barnabas node, and returns the transcript.
fn run_kafkas_tools(lines: &[&str]) -> String {
    let node = node();
    let broker = node.start();
    let calls = calls(&node, lines);
    let calls: Vec<Vec<&str>> =
        calls.iter().map(|args| args.iter().map(String::as_str).collect()).collect();
    let outputs = run_each(&calls);
    broker.stop();
    transcript(&node, lines, &outputs)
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
