//! Operating a three-node cluster with Kafka's own tools.

use std::process::Command;

use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic, Request,
};
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::barnabas_binary;
use tests::process::Process;
use tests::tool::{Answer, command, output_of, run, run_with_input};

const TOPIC: &str = "looked-after";

/// A cluster and a directory for the tools' input files.
struct Operator {
    cluster: Cluster,
    files: TempDir,
}

impl Operator {
    /// Runs a tool against node 1, which these tests never stop, asserts success and returns the output.
    fn run(&self, tool: &str, arguments: &str) -> String {
        let bootstrap = self.cluster.bootstrap_of(1);
        run(tool, &format!("--bootstrap-server {bootstrap} {arguments}")).ok()
    }

    /// Counts the partitions that `kafka-topics` lists with `filter`.
    fn count(&self, filter: &str) -> usize {
        let said = self.run("kafka-topics", &format!("--describe --topic {TOPIC} {filter}"));
        said.matches("Partition: ").count()
    }

    fn ask_barnabas(&self, words: &str) -> Answer {
        let mut command = Command::new(barnabas_binary());
        command.args(words.split(' ')).args(["-b", &self.cluster.bootstrap_of(1)]);
        output_of(&mut command, "")
    }

    /// Runs `barnabas cluster`, asserts success and returns the output.
    fn barnabas(&self, words: &str) -> String {
        let Answer { stdout, stderr, success } = self.ask_barnabas(&format!("cluster {words}"));
        assert!(success, "{words}: {stdout}{stderr}");
        stdout + &stderr
    }

    /// Counts the replication throttle configs on the topic and on all brokers.
    fn limits(&self) -> (usize, usize) {
        let count = |of: &str| {
            let said = self.ask_barnabas(&format!("config get {of}")).ok();
            said.matches(".replication.throttled.").count()
        };
        let of_brokers = NODES.map(|id| count(&format!("--broker {id}")));
        (count(&format!("--topic {TOPIC}")), of_brokers.iter().sum())
    }

    /// Waits for these counts, because each node applies config changes asynchronously.
    fn wait_for_limits(&self, limits: (usize, usize)) {
        wait_until(&format!("{limits:?} throttle configs"), || {
            (self.limits() == limits).then_some(())
        });
    }

    /// Returns the replicas of each partition.
    fn replicas(&self) -> Vec<Vec<i32>> {
        let said = self.cluster.metadata(1, Some(TOPIC)).expect("a Metadata response");
        let mut partitions = said.topics[0].partitions.clone();
        partitions.sort_by_key(|one| one.partition_index);
        partitions.into_iter().map(|one| one.replica_nodes).collect()
    }

    /// Runs `kafka-reassign-partitions` with `json` in a file.
    fn reassign(&self, step: &str, json: &str) -> String {
        let file = self.files.path().join("file.json");
        std::fs::write(&file, json).expect("the temporary directory is writable");
        self.run("kafka-reassign-partitions", &format!("{step} {}", file.display()))
    }

    /// Reassigns partition 0 through the API, because the tool rejects offline brokers as targets.
    fn move_first_partition(&self, replicas: &[i32]) {
        let partition =
            ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) };
        let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions: vec![partition] }];
        let request = Request { topics, timeout_ms: 30_000, allow_replication_factor_change: true };
        let answer = Client::connect(&self.cluster.bootstrap_of(1)).call(1, &request);
        assert_eq!(answer.responses[0].partitions[0].error_code, 0, "{answer:?}");
    }
}

#[test]
fn a_cluster_is_looked_after_with_kafkas_tools() {
    let cluster = Cluster::start(&[]);
    let files = tempfile::tempdir().expect("the temporary directory is writable");
    let mut operator = Operator { cluster, files };
    let _ = operator.run("kafka-topics", &format!("--create --topic {TOPIC} --partitions 3"));
    let topic = format!("--bootstrap-server {} --topic {TOPIC}", operator.cluster.bootstrap());
    let _ = run_with_input("kafka-console-producer", &topic, "one\ntwo\nthree\n").ok();

    a_node_is_lost_and_returns(&mut operator);
    the_replicas_are_compared(&operator);
    partitions_move(&mut operator);
    the_quorum_is_described(&operator);
    the_same_without_java(&operator);
    operator.cluster.stop_together(&NODES);
}

fn a_node_is_lost_and_returns(operator: &mut Operator) {
    operator.cluster.wait_until_whole();
    assert_eq!(operator.count("--under-replicated-partitions"), 0);
    operator.cluster.kill(3);
    operator.cluster.wait_until_missed(3);
    assert_eq!(operator.count("--under-replicated-partitions"), 3);
    assert_eq!(operator.count("--at-min-isr-partitions"), 3);
    assert_eq!(operator.count("--under-min-isr-partitions"), 0);
    assert_eq!(operator.count("--unavailable-partitions"), 0);

    operator.cluster.start_all();
    operator.cluster.wait_until_whole();
    let elected =
        operator.run("kafka-leader-election", "--election-type preferred --all-topic-partitions");
    assert!(elected.contains("Successfully completed leader election (PREFERRED)"), "{elected}");
    let mut leaders = [0, 1, 2].map(|partition| operator.cluster.leader(TOPIC, partition, -1));
    leaders.sort_unstable();
    assert_eq!(leaders, NODES, "each node leads its original partition again");
}

fn the_replicas_are_compared(operator: &Operator) {
    let ends = operator.run("kafka-get-offsets", &format!("--topic {TOPIC}"));
    let records = ends.lines().filter_map(|line| line.rsplit(':').next()?.parse::<u64>().ok());
    assert_eq!(records.sum::<u64>(), 3, "{ends}");

    let dirs = operator.run("kafka-log-dirs", &format!("--describe --topic-list {TOPIC}"));
    assert_eq!(dirs.matches(r#""offsetLag":0,"isFuture":false"#).count(), 9, "{dirs}");

    // The tool runs until it is stopped, and counts missing records as lag.
    let mut tool = command("kafka-replica-verification");
    let bootstrap = operator.cluster.bootstrap();
    tool.args(["--broker-list", &bootstrap, "--topics-include", TOPIC, "--time", "-2"]);
    let mut tool =
        Process::start("kafka-replica-verification", tool.args(["--report-interval-ms", "100"]));
    let _ = tool.wait_for_line("max lag is 0 for partition");
    let _ = tool.terminate();
}

/// Completes one reassignment, then starts one to an offline broker and cancels it.
fn partitions_move(operator: &mut Operator) {
    let topics = format!(r#"{{"version":1,"topics":[{{"topic":"{TOPIC}"}}]}}"#);
    let proposed =
        operator.reassign("--generate --broker-list 1,2,3 --topics-to-move-json-file", &topics);
    assert!(proposed.contains("Proposed partition reassignment configuration"), "{proposed}");

    let partition =
        |replicas| format!(r#"{{"topic":"{TOPIC}","partition":0,"replicas":{replicas}}}"#);
    let wanted = format!(r#"{{"version":1,"partitions":[{}]}}"#, partition("[1,2]"));
    let file = "--reassignment-json-file";
    let said = operator.reassign(&format!("--execute --throttle 50000000 {file}"), &wanted);
    assert!(said.contains(&format!("Successfully started partition reassignment for {TOPIC}-0")));
    assert_ne!(operator.limits(), (0, 0), "{said}");
    operator.cluster.wait_until_whole();
    let said = operator.reassign(&format!("--verify {file}"), &wanted);
    assert!(said.contains(&format!("Reassignment of partition {TOPIC}-0 is completed.")), "{said}");
    operator.wait_for_limits((0, 0));

    operator.cluster.kill(3);
    operator.cluster.wait_until_missed(3);
    operator.move_first_partition(&[1, 3]);
    let wanted = format!(r#"{{"version":1,"partitions":[{}]}}"#, partition("[1,3]"));
    let said = operator.reassign(&format!("--verify {file}"), &wanted);
    assert!(
        said.contains(&format!("Reassignment of partition {TOPIC}-0 is still in progress.")),
        "{said}"
    );
    let said = operator.run("kafka-reassign-partitions", "--list");
    assert!(said.contains("replicas: 1,3,2. adding: 3. removing: 2."), "{said}");
    let said = operator.barnabas("reassign --cancel --dry-run");
    assert!(said.contains("1,3       3       2\n"), "{said}");
    // `--wait` times out if a target broker is offline.
    let said = operator.ask_barnabas("cluster reassign --wait --timeout 3000").failed();
    assert!(said.contains("broker 3 is offline"), "{said}");
    let said = operator.ask_barnabas("cluster drain 2 --yes").failed();
    assert!(said.contains("broker 3 is also offline"), "{said}");
    // Without `--preserve-throttles`, the tool would wait for the offline broker to remove its throttles.
    let said = operator.reassign(&format!("--cancel --preserve-throttles {file}"), &wanted);
    assert!(said.contains("Successfully cancelled partition reassignment"), "{said}");
    let said = operator.run("kafka-reassign-partitions", "--list");
    assert!(said.contains("No partition reassignments found."), "{said}");
    operator.cluster.start_all();
    operator.cluster.wait_until_whole();
}

fn the_quorum_is_described(operator: &Operator) {
    let leader = operator.cluster.active_controller(-1);
    let status = operator.run("kafka-metadata-quorum", "describe --status");
    assert!(
        status.lines().any(|line| line.split_whitespace().eq(["LeaderId:", &leader.to_string()])),
        "{status}"
    );
    let replication = operator.run("kafka-metadata-quorum", "describe --replication");
    assert_eq!(replication.matches("Follower").count(), 2, "{replication}");
    let features = operator.run("kafka-features", "describe");
    assert!(features.contains("Feature: metadata.version"), "{features}");
}

fn the_same_without_java(operator: &Operator) {
    let quorum = wait_until("no voter is behind", || {
        Some(operator.barnabas("quorum")).filter(|said| said.matches("follower").count() == 2)
    });
    let leader = operator.cluster.active_controller(-1);
    assert!(quorum.contains(&format!("Leader: node {leader},")), "{quorum}");

    let _ = operator.barnabas(&format!("reassign {TOPIC} --replicas 2 --yes --wait"));
    wait_until("node 1 reports two replicas per partition", || {
        operator.replicas().iter().all(|one| one.len() == 2).then_some(())
    });
    let said = operator.barnabas("drain 3 --yes --throttle 50M");
    assert!(said.contains("Node 3 can be stopped."), "{said}");
    assert!(operator.replicas().iter().all(|one| !one.contains(&3)), "{:?}", operator.replicas());
    operator.wait_for_limits((0, 0));
    let said = operator.barnabas(&format!("reassign {TOPIC} --brokers all --yes --throttle 50M"));
    assert!(said.contains("--throttle none"), "{said}");
    // This reassignment involves all brokers.
    operator.wait_for_limits((2, 6));
    let _ = operator.barnabas(&format!("reassign {TOPIC} --wait --throttle none"));
    operator.wait_for_limits((0, 0));
    let replicas = operator.replicas();
    for id in NODES {
        let holds = replicas.iter().filter(|one| one.contains(&id)).count();
        let leads = replicas.iter().filter(|one| one[0] == id).count();
        assert_eq!((holds, leads), (2, 1), "{replicas:?}");
    }
    let _ = operator.barnabas(&format!("elect {TOPIC}"));
    let leaders = [0, 1, 2].map(|partition| operator.cluster.leader(TOPIC, partition, -1));
    assert_eq!(leaders.to_vec(), replicas.iter().map(|one| one[0]).collect::<Vec<_>>());
}
