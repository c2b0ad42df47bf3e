//! Startup and shutdown: the log output on success, and the error message on failure.

use protocol_codec::messages::{delete_topics, fetch, metadata};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::barnabas_binary;
use tests::ports::free_port;
use tests::tool::output_of;
use tests::topics::create_topic;

/// The exit code for an invalid configuration.
const INVALID_CONFIG: i32 = 78;

fn assert_startup_fails(node: &Node, expected: &[&str]) {
    assert_exits(node, 1, expected);
}

fn assert_config_is_rejected(node: &Node, expected: &[&str]) {
    assert_exits(node, INVALID_CONFIG, expected);
}

/// Asserts that startup fails with `exit_code` and a short message that contains all `expected` texts.
fn assert_exits(node: &Node, exit_code: i32, expected: &[&str]) {
    let mut broker = node.launch();
    let status = broker.process().wait_for_end();
    let output = broker.process().output();
    assert_eq!(status.code(), Some(exit_code), "{output}");
    for part in expected {
        assert!(output.contains(part), "{part:?} is not in: {output}");
    }
    // Every startup on macOS logs this warning.
    let lines = output.trim().lines().filter(|line| !line.contains("for development only"));
    assert!(lines.count() <= 3, "expected a short message, found: {output}");
}

#[test]
fn logs_the_lines_that_scripts_wait_for() {
    let node = Node::new();
    let mut broker = node.start();
    for phrase in ["Kafka Server started", "Transitioning from RECOVERY to RUNNING"] {
        let _ = broker.process().wait_for_line(phrase);
    }
    let ready = broker.process().wait_for_line("Ready in");
    assert!(
        ready.contains(&node.bootstrap()),
        "the last line must contain the listener address: {ready}"
    );
    broker.stop();
}

/// Checks the order too, because each file and its name must be durable before the next step depends on them.
#[test]
#[ignore = "needs strace; run ./test full"]
fn first_startup_needs_ten_fsyncs() {
    let node = Node::new();
    let trace = node.scratch().join("trace").display().to_string();
    // With -D, the broker remains the direct child, so that the test stops it instead of strace.
    let traced = "trace=fsync,fdatasync,syncfs,write";
    let node = node.run_by(&["strace", "-D", "-f", "-y", "-s", "200", "-e", traced, "-o", &trace]);
    node.start().stop();
    let calls = std::fs::read_to_string(trace).expect("strace writes the file");
    let (startup, _) = calls.split_once("Kafka Server started").expect("the trace has this line");
    let scratch = node.scratch().canonicalize().expect("the directory exists");
    let synced_path = |line: &str| {
        let path = line.split_once('(')?.1.split_once('<')?.1.split_once('>')?.0;
        let path = Path::new(path).strip_prefix(&scratch).expect("a path of this node");
        Some(path.display().to_string())
    };
    // The startup does not wait for the thread that saves the time. Each line begins with a thread ID.
    let clock_call = startup.lines().find(|line| line.contains("/barnabas-clock>"));
    let clock_thread = clock_call.and_then(|line| line.split(' ').next());
    let fsyncs = startup
        .lines()
        .filter(|line| !line.contains("write(") && line.split(' ').next() != clock_thread);
    let mut paths: Vec<_> = fsyncs.filter_map(synced_path).collect();
    // The last two run concurrently.
    paths[8..].sort();
    let expected = [
        "data/meta.properties.tmp",
        "data",
        "",
        "data/barnabas-meta-copy",
        "data/__cluster_metadata-1/00000000000000000001-0000000001.checkpoint.tmp",
        "data/__cluster_metadata-1",
        "data/__cluster_metadata-1/raft",
        "data",
        "data/__cluster_metadata-1/copy",
        "data/__cluster_metadata-1/raft/db",
    ];
    assert_eq!(paths, expected);
}

#[test]
fn a_bad_value_names_file_line_key_and_value() {
    let node = Node::new().with("log.retention.ms", "soon");
    assert_config_is_rejected(&node, &["server.properties:", "log.retention.ms", "soon"]);
}

#[test]
fn out_of_range_value_names_the_valid_range() {
    assert_config_is_rejected(
        &Node::new().with("num.partitions", "0"),
        &["server.properties:", "num.partitions=0", "from 1 to"],
    );
}

#[test]
fn unsupported_policy_config_prevents_startup() {
    let policy = "create.topic.policy.class.name";
    assert_config_is_rejected(&Node::new().with(policy, "com.example.Policy"), &[policy]);
}

#[test]
fn a_missing_keystore_is_a_config_error() {
    let node = Node::new()
        .with("listener.security.protocol.map", "PLAINTEXT:SSL")
        .with("ssl.keystore.location", "missing.p12")
        .with("ssl.keystore.password", "secret");
    assert_config_is_rejected(&node, &["missing.p12"]);
}

#[test]
fn an_unknown_key_gets_a_suggestion() {
    let node = Node::new().with("log.retention.hour", "1");
    let mut broker = node.start();
    let warning = broker.process().wait_for_line("log.retention.hour");
    assert!(warning.contains("log.retention.hours"), "{warning}");
    broker.stop();
}

#[test]
fn a_port_in_use_is_named() {
    let node = Node::new();
    let _occupant = TcpListener::bind(node.bootstrap()).expect("the port is free");
    let port = node.bootstrap();
    assert_startup_fails(&node, &[port.trim_start_matches("127.0.0.1:"), "in use"]);
}

/// With the JSON log format, startup errors are JSON too, so that stderr stays parsable.
#[test]
fn startup_errors_use_the_json_log_format() {
    let json = || Node::new().with("barnabas.log.format", "json");
    let occupied = json();
    let _occupant = TcpListener::bind(occupied.bootstrap()).expect("the port is free");
    let silent = json().with("barnabas.log.level", "off").with("num.partitions", "0");
    for (node, code, part) in
        [(silent, INVALID_CONFIG, "num.partitions=0"), (occupied, 1, "in use")]
    {
        let mut broker = node.launch();
        assert_eq!(broker.process().wait_for_end().code(), Some(code));
        let output = broker.process().output();
        assert!(output.trim().lines().all(|line| line.starts_with("{\"timestamp\":")), "{output}");
        let last = output.trim().lines().last().expect("an error line");
        assert!(last.contains("\"level\":\"ERROR\"") && last.contains(part), "{last}");
    }
}

#[test]
fn a_data_directory_has_one_owner() {
    let node = Node::new();
    let broker = node.start();
    let data = node.data();
    let second = Node::new().with("log.dirs", &data.display().to_string());
    assert_startup_fails(&second, &[&data.display().to_string()]);
    broker.stop();
}

#[test]
fn rejects_another_nodes_directory() {
    let node = Node::new();
    node.start().stop();
    let data = node.data().display().to_string();
    assert_config_is_rejected(
        &Node::new().with("log.dirs", &data).with("node.id", "7"),
        &["node.id", "7", "1"],
    );
}

#[test]
fn a_directory_with_only_hidden_entries_is_formatted() {
    let node = Node::new();
    std::fs::create_dir_all(node.data().join(".snapshot")).unwrap();
    std::fs::write(node.data().join(".gitkeep"), "").unwrap();
    for _startup in 0..2 {
        node.start().stop();
    }
    assert!(node.data().join(".snapshot").exists() && node.data().join(".gitkeep").exists());
}

#[test]
fn a_foreign_directory_is_not_formatted() {
    let node = Node::new();
    std::fs::create_dir_all(node.data()).expect("the temporary directory is writable");
    std::fs::write(node.data().join("precious.txt"), "mine")
        .expect("the temporary directory is writable");
    assert_startup_fails(&node, &[&node.data().display().to_string()]);
    assert_eq!(
        std::fs::read_to_string(node.data().join("precious.txt")).expect("the file still exists"),
        "mine"
    );
}

#[test]
fn clean_shutdown_writes_the_marker_and_frees_the_port() {
    let node = Node::new();
    node.start().stop();
    assert!(node.data().join(".kafka_cleanshutdown").is_file());
    assert!(TcpStream::connect(node.bootstrap()).is_err(), "the port is still open after shutdown");
    let broker = node.start();
    assert!(
        !node.data().join(".kafka_cleanshutdown").exists(),
        "the marker must be removed before the first append"
    );
    broker.stop();
}

/// Signals have the same effect as on Kafka 4.4. A signal that was ignored at startup, as with `nohup`, stays ignored.
#[test]
#[ignore = "needs GNU env; run ./test full"]
fn handles_signals_like_kafka() {
    for signal in [Signal::INT, Signal::HUP] {
        // A test that runs in the background may have inherited ignored signals.
        let node = Node::new().run_by(&["env", "--default-signal"]);
        let mut broker = node.start();
        broker.process().signal(signal);
        assert!(broker.process().wait_for_end().success(), "{signal:?}");
        assert!(node.data().join(".kafka_cleanshutdown").is_file(), "{signal:?}");
    }
    let ignoring = ["env", "--default-signal", "--ignore-signal=HUP"];
    let mut broker = Node::new().run_by(&ignoring).start();
    for signal in [Signal::HUP, Signal::XFSZ, Signal::QUIT] {
        broker.process().signal(signal);
    }
    let _ = broker.process().wait_for_line("SIGQUIT received");
    broker.stop();
}

#[test]
fn health_command_reports_by_exit_code() {
    let node = Node::new();
    let health = || {
        let mut command = Command::new(barnabas_binary());
        output_of(command.args(["health", "--bootstrap", &node.bootstrap()]), "")
    };
    assert!(!health().success, "the broker has not started yet");
    let broker = node.start();
    let _ = health().ok();
    broker.stop();
}

/// The Prometheus endpoint uses the metric names that Kafka dashboards expect.
#[test]
fn serves_metrics_when_configured() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let get = |path: &str| {
        let mut stream = TcpStream::connect(&address).expect("the listener is open");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .expect("the broker reads");
        let mut output = String::new();
        stream.read_to_string(&mut output).expect("a response");
        output
    };
    assert!(get("/elsewhere").starts_with("HTTP/1.1 404"));
    // An API's request metrics appear on its first use.
    let _ = Client::connect(&broker.bootstrap()).call(9, &metadata::Request::default());
    let output = get("/metrics");
    assert!(output.starts_with("HTTP/1.1 200"), "{output}");
    for name in [
        "kafka_server_brokertopicmetrics_bytesin_total",
        "kafka_server_replicamanager_partitioncount",
        "kafka_server_replicafetchermanager_maxlag",
        "kafka_network_requestmetrics_requests_total",
        "process_resident_memory_bytes",
    ] {
        assert!(output.contains(name), "{name} is not in: {output}");
    }
    // A topic's metrics are removed with the topic.
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "fleeting", 1, &[]);
    let topics = vec![fetch::FetchTopic {
        topic: "fleeting".into(),
        partitions: vec![fetch::FetchPartition::default()],
        ..Default::default()
    }];
    let _ = client.call(11, &fetch::Request { topics, ..Default::default() });
    assert!(get("/metrics").contains("requests_total{topic=\"fleeting\"} 1"));
    let topic_names = vec!["fleeting".into()];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    let _ = client.call(5, &request);
    assert!(!get("/metrics").contains("fleeting"));
    broker.stop();
}

/// The node keeps its own quorum, so it would otherwise look like a healthy member of the larger cluster.
#[test]
fn voter_added_only_to_the_config_is_reported() {
    let own = format!("127.0.0.1:{}", free_port());
    let node = Node::new();
    let listeners = format!("PLAINTEXT://{},CONTROLLER://{own}", node.bootstrap());
    let mut node = node
        .with("process.roles", "broker,controller")
        .with("controller.listener.names", "CONTROLLER")
        .with("listeners", &listeners)
        .with("controller.quorum.voters", &format!("1@{own}"));
    node.start().stop();
    node.set("controller.quorum.voters", &format!("1@{own},2@127.0.0.1:{}", free_port()));
    let _ = node.start().process().wait_for_line("lists node 2, but it is not a voter");
}

#[test]
fn an_unreadable_metadata_folder_is_not_mistaken_for_the_data_of_kafka() {
    let node = Node::new();
    std::fs::create_dir_all(node.data()).unwrap();
    for name in ["__cluster_metadata-0", "__cluster_metadata-1"] {
        std::os::unix::fs::symlink(name, node.data().join(name)).unwrap();
    }
    assert_startup_fails(&node, &["Cannot use the directory", "symbolic links"]);
}
