//! The commands for replica assignments, controllers, features, delegation tokens and client metrics, and the diagnosis
//! of a degraded cluster.

use std::process::Command;

use serde_json::{Value, json};
use tests::barnabas::Node;
use tests::cluster::{Cluster, wait_until};
use tests::environment::barnabas_binary;
use tests::secured::Secured;
use tests::tool::output_of;

use super::subscriptions::{consume, produce};
use super::{run_cli, run_cli_until};

fn json_of(bootstrap: &str, args: &str) -> Value {
    serde_json::from_str(&run_cli(bootstrap, &format!("{args} --json")).ok()).unwrap()
}

/// Returns one field of each element of a JSON array.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

#[track_caller]
fn assert_fails(bootstrap: &str, args: &str, message: &str) {
    let error = run_cli(bootstrap, args).failed();
    assert!(error.contains(message), "{args}: {error}");
}

/// Repeats a change of the voters until it succeeds. On a busy machine, a running controller can briefly count as offline.
fn change_voters(bootstrap: &str, args: &str) -> String {
    wait_until(args, || Some(run_cli(bootstrap, args)).filter(|output| output.success)).stdout
}

#[test]
fn operates_three_nodes_without_kafka_tools() {
    let mut cluster = Cluster::new(&[
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    cluster.configure(2, "default.replication.factor", "2");
    cluster.start_all();
    cluster.wait_until_healthy();
    let bootstrap = &cluster.bootstrap_of(1);
    assign_replicas(bootstrap);

    let report = run_cli(bootstrap, "doctor").failed();
    for finding in [
        "problem: default.replication.factor differs between brokers (2 on 2; 3 on 1, 3)",
        "advice: leadership is skewed: broker 1 leads 6 of 8 partitions",
    ] {
        assert!(report.contains(finding), "{report}");
    }
    take_single_records_from_three_leaders(bootstrap);

    assert_fails(bootstrap, "cluster remove-controller 9 --yes", "node 9 is not a voter");
    assert_fails(bootstrap, "cluster add-controller 9", "node 9 is not replicating");
    assert_fails(bootstrap, "cluster add-controller 3", "already a voter");
    let plan = change_voters(bootstrap, "cluster remove-controller 3 --dry-run");
    assert!(plan.starts_with("Voters: 1,2,3 -> 1,2\n"), "{plan}");
    let voters = || column(&json_of(bootstrap, "cluster quorum")["voters"], "id");
    assert_eq!(voters(), json!([1, 2, 3]));
    let _ = change_voters(bootstrap, "cluster remove-controller 3 --yes");
    assert_eq!(voters(), json!([1, 2]));
    let _ = change_voters(bootstrap, "cluster add-controller 3");
    assert_eq!(voters(), json!([1, 2, 3]));

    cluster.kill(3);
    cluster.wait_until_fenced(3);
    check_the_outage(bootstrap);
    wait_until("node 3 counts as offline", || {
        let output = run_cli(bootstrap, "cluster remove-controller 2 --dry-run");
        output.stderr.contains("the voters 1,3 would have no majority").then_some(())
    });
    assert_fails(bootstrap, "cluster unregister 3 --controller", "remove-controller 3 first");
    let _ = change_voters(bootstrap, "cluster remove-controller 3 --yes");
    let unregistered = run_cli(bootstrap, "cluster unregister 3 --controller");
    assert_eq!(unregistered.stderr, "Unregistered controller 3.\n");
    assert_fails(bootstrap, "cluster unregister 3 --controller", "not currently registered");
}

/// Creates topics whose names sort from the least to the most affected by the loss of broker 3.
fn assign_replicas(bootstrap: &str) {
    for args in [
        "create a-three --replica-assignment 1:2:3,2:3:1,1:3:2,1:2:3",
        "alter a-three -p 6 --replica-assignment 1:3:2,1:2:3",
        "create b-two --replica-assignment 1:3",
        "create c-one --replica-assignment 3",
    ] {
        let _ = run_cli(bootstrap, &format!("topic {args}")).ok();
    }
    let described = wait_until("the new partitions have leaders", || {
        let output = run_cli(bootstrap, "topic describe a-three --json");
        serde_json::from_str::<Value>(&output.stdout).ok()
    });
    let expected = json!([[1, 2, 3], [2, 3, 1], [1, 3, 2], [1, 2, 3], [1, 3, 2], [1, 2, 3]]);
    assert_eq!(column(&described[0]["partitions"], "replicas"), expected);
    assert_fails(bootstrap, "topic create bad --replica-assignment 1:x", "'x' is not a broker ID");
    assert_fails(bootstrap, "topic create bad --replica-assignment 1:9", "9");
    assert_fails(bootstrap, "topic alter b-two -p 4 --replica-assignment 1:2", "assignment");
}

/// Each run may acquire only the record that it prints. Otherwise the others would reach the delivery limit.
fn take_single_records_from_three_leaders(bootstrap: &str) {
    let _ = run_cli(bootstrap, "topic create d-jobs --replica-assignment 1:2,2:1,3:1").ok();
    for (partition, words) in ["a b", "c", "d"].iter().enumerate() {
        produce(bootstrap, &format!("d-jobs -p {partition}"), words);
    }
    produce(bootstrap, "c-one", "e");
    assert_eq!(consume(bootstrap, "d-jobs c-one a-three"), "a b c d e");
    let configs = "share.auto.offset.reset=earliest share.delivery.count.limit=2";
    let _ = run_cli(bootstrap, &format!("config set --group workers {configs}")).ok();
    let mut taken = [(); 4].map(|()| consume(bootstrap, "d-jobs --share-group workers -n 1"));
    taken.sort();
    assert_eq!(taken, ["a", "b", "c", "d"]);
    let listed = json_of(bootstrap, "topic list");
    assert_eq!(column(&listed, "records"), json!([0, 0, 1, 4]));
    assert_eq!(column(&listed, "health"), json!(["healthy", "healthy", "healthy", "healthy"]));
    assert!(listed[3]["size_bytes"].as_i64() > listed[2]["size_bytes"].as_i64(), "{listed}");
    let _ = run_cli(bootstrap, "topic delete d-jobs --yes").ok();
}

fn check_the_outage(bootstrap: &str) {
    let status = run_cli_until(bootstrap, "cluster status", "a-three-5");
    let position = |name: &str| status.find(name).unwrap_or_else(|| panic!("{name}: {status}"));
    assert!(["c-one-0", "b-two-0", "a-three-0"].map(position).is_sorted(), "{status}");
    let status = json_of(bootstrap, "cluster status");
    assert_eq!(status["unhealthy_partitions"][0]["topic"], "c-one");
    let listed = run_cli(bootstrap, "topic list").ok();
    let listed = listed.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = "TOPIC PARTITIONS REPLICAS RECORDS SIZE HEALTH a-three 6 3 0 0 B 6 under-replicated \
                    b-two 1 2 0 0 B 1 under min ISR c-one 1 1 - - 1 offline";
    assert_eq!(listed, expected);
}

#[test]
fn manages_features_and_client_metrics() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = &node.bootstrap();
    let share_level = || {
        let features = json_of(bootstrap, "feature list");
        let mut features = features.as_array().unwrap().iter();
        features.find(|feature| feature["name"] == "share.version").unwrap()["level"].clone()
    };
    assert_fails(bootstrap, "feature downgrade share.version=0", "confirmation required");
    let plan = run_cli(bootstrap, "feature downgrade share.version=0 --dry-run").ok();
    assert_eq!((&*plan, share_level()), ("share.version: level 2 -> 0\n", json!(2)));
    let _ = run_cli(bootstrap, "feature downgrade share.version=1 --yes").ok();
    assert_eq!(share_level(), 1);
    assert_fails(bootstrap, "feature upgrade share.version=0 -y", "barnabas feature downgrade");
    assert_fails(bootstrap, "feature upgrade share.version=9 -y", "only supports versions 0-2");
    assert_fails(bootstrap, "feature upgrade shared.version -y", "did you mean share.version?");
    let changes = json_of(bootstrap, "feature upgrade --all --yes");
    assert_eq!(changes, json!([{ "name": "share.version", "from": 1, "to": 2 }]));
    assert_eq!(share_level(), 2);

    assert_fails(bootstrap, "client-metrics set s --interval 1m", "--metrics");
    assert_fails(bootstrap, "client-metrics set s --metrics a --match colour=red", "colour");
    let _ = run_cli(bootstrap, "client-metrics set s --metrics a.,b. --match client_id=x.*").ok();
    let _ = run_cli(bootstrap, "client-metrics set s --interval 1m").ok();
    let expected = json!([
        { "name": "s", "metrics": ["a.", "b."], "interval_ms": 60_000, "match": ["client_id=x.*"] }
    ]);
    assert_eq!(json_of(bootstrap, "client-metrics list"), expected);
    let _ = run_cli(bootstrap, "client-metrics delete s --yes").ok();
    assert_eq!(json_of(bootstrap, "client-metrics list"), json!([]));
    assert_fails(bootstrap, "client-metrics delete s --yes", "subscription s does not exist");
    assert_fails(bootstrap, "token list", "authenticate with SASL");
    broker.stop();
}

#[test]
fn creates_renews_and_revokes_a_delegation_token() {
    let secured = Secured::new("SASL_PLAINTEXT").with("delegation.token.secret.key", "secret");
    let node = secured.node();
    let broker = node.start();
    let bootstrap = &node.bootstrap();
    let run_as = |user: &str, args: &str| {
        let mut command = Command::new(barnabas_binary());
        command.arg("token").args(args.split_whitespace()).args(["--json", "-b", bootstrap]);
        output_of(command.arg("--command-config").arg(secured.access(user).file()), "")
    };
    let json_as =
        |user, args: &str| serde_json::from_str::<Value>(&run_as(user, args).ok()).unwrap();
    let token = json_as("alice", "create --renewer bob --max-lifetime 2h");
    let id = token["id"].as_str().unwrap();
    let hmac = token["hmac"].as_str().unwrap();
    let time = |token: &Value, field: &str| token[field].as_i64().unwrap();
    assert_eq!(time(&token, "renewable_until_ms") - time(&token, "issued_ms"), 7_200_000);
    let with_token = || {
        let mut command = Command::new(barnabas_binary());
        command.args(["topic", "list", "-b", bootstrap, "--command-config"]);
        output_of(command.arg(secured.access("alice").with_token(id, hmac).file()), "")
    };
    let _ = with_token().ok();

    assert_eq!(json_as("alice", "list --show-hmac"), json!([token]));
    assert!(!run_as("alice", "list").ok().contains(hmac));
    assert_eq!(json_as("alice", "list --owner bob"), json!([]));
    let renewed = json_as("bob", &format!("renew {id} --period 10m"));
    assert!(time(&renewed, "expires_ms") < time(&token, "expires_ms"), "{renewed}");
    let error = run_as("carol", &format!("renew {id}")).failed();
    assert!(error.contains("belongs to another user"), "{error}");
    assert!(run_as("alice", &format!("expire {id}")).failed().contains("confirmation required"));
    let _ = run_as("alice", &format!("expire {id} --yes")).ok();
    assert_eq!(json_as("alice", "list"), json!([]));
    let _ = with_token().failed();
    broker.stop();
}
