//! Compares the options of `kafka-storage format`, and the clusters that result from them, with Apache Kafka.

use std::any::Any;
use std::fs;
use std::process::Command;

use protocol_codec::messages::api_versions;
use tests::client::Client;
use tests::environment::{barnabas_binary, kafka_libs};
use tests::java::java;
use tests::kafka::CLUSTER_ID;
use tests::tool::output_of;

use super::{DIRECTORY_IDS, SERVERS, Server, VOTERS, servers};
use crate::differential::{assert_matches_kafka, assert_same};

/// Values of the two quorum keys for node 1, which listens on `a:1`.
const QUORUMS: [(&str, &str); 9] = [
    ("1@a:1", ""),
    ("", "a:1"),
    ("2@b:1", ""),
    ("", "b:1"),
    ("1@a:1,2@b:1", ""),
    ("", "a:1,b:1"),
    ("1@a:1", "b:1"),
    ("2@b:1", "b:1"),
    ("", ""),
];

const QUORUM_OPTIONS: [&str; 5] = ["", "-s", "-N", "-I 1@a:1:DIR1,2@b:1:DIR2", "-I 2@b:1:DIR2"];

const OTHER_OPTIONS: [&str; 15] = [
    "-s -N",
    "-I 1@a:1",
    "-I 1@a:1:DIR1,",
    "-I 1@a:1:DIR1,1@b:1:DIR2",
    "-N -r 3.2",
    "-N -r 3.3",
    "-N -r 4.0.1",
    "-N -r 4.4-IV0",
    "-N -r 4.5",
    "-N -f kraft.version=0",
    "-N -f kraft.version=1",
    "-N -f group.version=9",
    "-N -f unknown=1",
    "-N -f metadata.version=25",
    "-N -r 4.0 -f metadata.version=25",
];

/// Formats a directory for each combination. `run` receives the argument lines and returns which of them succeeded.
fn format_all(run: impl Fn(&[String]) -> Vec<bool>) -> String {
    let mut cases = Vec::new();
    for roles in ["broker,controller", "controller", "broker"] {
        for quorum in QUORUMS {
            cases.extend(QUORUM_OPTIONS.map(|options| (roles, quorum, options)));
        }
    }
    // Only Barnabas runs a single node without a quorum config.
    cases.retain(|case| !matches!(case, ("broker,controller" | "controller", ("", ""), "" | "-s")));
    for quorum in &QUORUMS[..2] {
        cases.extend(OTHER_OPTIONS.map(|options| ("controller", *quorum, options)));
    }
    let scratch = tempfile::tempdir().unwrap();
    let data = |index: usize| format!("{}/{index}", scratch.path().display());
    let mut calls = Vec::new();
    for (index, (roles, (voters, servers), options)) in cases.iter().enumerate() {
        let listeners =
            roles.replace("broker", "PLAINTEXT://a:2").replace("controller", "CONTROLLER://a:1");
        let data = data(index);
        let properties = format!(
            "node.id=1\nprocess.roles={roles}\nlisteners={listeners}\nlog.dirs={data}\n\
             controller.listener.names=CONTROLLER\n{VOTERS}={voters}\n{SERVERS}={servers}\n"
        );
        fs::write(format!("{data}.properties"), properties).unwrap();
        let options = options.replace("DIR1", DIRECTORY_IDS[0]).replace("DIR2", DIRECTORY_IDS[1]);
        calls.push(format!("format -t {CLUSTER_ID} -c {data}.properties {options}"));
    }
    let results = run(&calls);
    let mut transcript = String::new();
    for (index, (roles, (voters, servers), options)) in cases.iter().enumerate() {
        let meta =
            fs::read_to_string(format!("{}/meta.properties", data(index))).unwrap_or_default();
        assert_eq!(results[index], !meta.is_empty(), "{}", calls[index]);
        let result = match results[index] {
            true if meta.contains(&format!("directory.id={}", DIRECTORY_IDS[0])) => {
                "formatted as DIR1"
            }
            true => "formatted",
            false => "rejected",
        };
        transcript += &format!("{roles} voters={voters} servers={servers} [{options}]: {result}\n");
    }
    transcript
}

#[test]
fn format_accepts_the_same_combinations() {
    let succeeds = |call: &String| {
        let mut command = Command::new(barnabas_binary());
        output_of(command.arg("kafka-storage").args(call.split_whitespace()), "").success
    };
    assert_matches_kafka(&format_all(|calls| calls.iter().map(succeeds).collect()), || {
        format_all(|calls| {
            let output =
                output_of(&mut java(&kafka_libs(), "FormatStorage.java"), &calls.join("\n"));
            output.ok().lines().map(|line| line == "true").collect()
        })
    });
}

/// Formats a node with these options and starts it. The node runs until the result is dropped.
type Start = fn(&mut Server, &str) -> Box<dyn Any + Send>;

fn describe(label: &str, server: &Server) -> String {
    let request = api_versions::Request {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let response = Client::connect(&server.node.bootstrap()).call(3, &request);
    assert_eq!(response.error_code, 0);
    let always_enabled = ["barnabas.version", "kraft.version", "eligible.leader.replicas.version"];
    let features = response
        .finalized_features
        .iter()
        .filter(|feature| !always_enabled.contains(&&*feature.name));
    let mut levels: Vec<_> =
        features.map(|feature| format!("{}={}", feature.name, feature.max_version_level)).collect();
    levels.sort();
    format!("{label}: voters {:?}, {}\n", server.voters(), levels.join(" "))
}

fn form_clusters(start: Start) -> String {
    // Node 1 lists a controller that has not started, and node 2 lists only node 1.
    let [mut one, mut two] = servers([1, 2], 2);
    two.set(SERVERS, &one.controller);
    let first = start(&mut one, "--standalone -r 4.0");
    let mut transcript = describe("--standalone", &one);
    let second = start(&mut two, "--no-initial-controllers");
    transcript += &describe("--no-initial-controllers", &two);
    drop((first, second));

    let [mut one, mut two] = servers([1, 2], 1);
    let [first_id, second_id] = DIRECTORY_IDS;
    let options = format!(
        "-r 4.0 -f group.version=0 --initial-controllers 1@{}:{first_id},2@{}:{second_id}",
        one.controller, two.controller
    );
    let _running = std::thread::scope(|scope| {
        let first = scope.spawn(|| start(&mut one, &options));
        (start(&mut two, &options), first.join().unwrap())
    });
    let mut voters = two.quorum().current_voters;
    voters.sort_by_key(|voter| voter.replica_id);
    let ids: Vec<_> = voters.iter().map(|voter| voter.replica_directory_id.to_string()).collect();
    format!("{transcript}{}directory IDs: {ids:?}\n", describe("--initial-controllers", &two))
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn format_options_form_the_same_clusters() {
    let ours = form_clusters(|server, options| {
        server.format(options);
        Box::new(server.node.start())
    });
    let with_kafkas_tool = form_clusters(|server, options| {
        let kafka = server.format_with_kafka(options);
        fs::rename(kafka.directory().join("data"), server.node.data()).unwrap();
        Box::new(server.node.start())
    });
    assert_same(("The built-in tool", &ours), ("Kafka's tool", &with_kafkas_tool), "");
    assert_matches_kafka(&ours, || {
        form_clusters(|server, options| Box::new(server.format_with_kafka(options).start()))
    });
}
