//! The environment variables and commands of Compose files that were written for other Kafka images, without Docker.

mod security;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use protocol_codec::messages::metadata;
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::ports::free_port;
use tests::process::Process;
use tests::tool::{ToolOutput, output_of};

const ZOOKEEPER: &str = "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181";

/// The exit code for an invalid configuration.
const INVALID_CONFIG: i32 = 78;

/// A broker service that is configured only by environment variables.
struct Service {
    directory: TempDir,
    address: String,
    http: String,
    /// `NAME=value` pairs. A later one overrides an earlier one.
    variables: Vec<String>,
}

impl Service {
    /// Creates a service that sets its address with the variables of Kafka 2.
    fn new(variables: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let port = free_port();
        let http = format!("127.0.0.1:{}", free_port());
        let mut all = vec![
            format!("KAFKA_LOG_DIRS={}/data", directory.path().display()),
            format!("BARNABAS_HTTP_LISTENERS=http://{http}"),
            "KAFKA_HOST_NAME=127.0.0.1".to_owned(),
            "KAFKA_ADVERTISED_HOST_NAME=127.0.0.1".to_owned(),
            format!("KAFKA_PORT={port}"),
        ];
        all.extend(variables.iter().map(ToString::to_string));
        Self { directory, address: format!("127.0.0.1:{port}"), http, variables: all }
    }

    fn launch(&self) -> Process {
        let mut command = Command::new("env");
        command.arg("-i").args(&self.variables).arg(barnabas_binary()).arg("server");
        Process::start("barnabas", &mut command)
    }

    fn start(&self) -> Process {
        let process = self.launch();
        let _ = process.wait_for_line("Ready in");
        process
    }

    /// Asserts that startup fails before it creates the data directory, and returns the output.
    fn rejection(&self) -> String {
        let mut process = self.launch();
        assert_eq!(process.wait_for_end().code(), Some(INVALID_CONFIG), "{}", process.output());
        assert!(!self.directory.path().join("data").exists());
        process.output()
    }

    fn metadata(&self) -> metadata::Response {
        let request = metadata::Request { topics: None, ..Default::default() };
        Client::connect(&self.address).call(9, &request)
    }

    /// Returns the sorted topics as `name:partitions:replicas`.
    fn topics(&self) -> Vec<String> {
        let describe = |topic: &metadata::MetadataResponseTopic| {
            let name = topic.name.as_deref().unwrap();
            let partitions = &topic.partitions;
            format!("{name}:{}:{}", partitions.len(), partitions[0].replica_nodes.len())
        };
        let mut topics: Vec<String> = self.metadata().topics.iter().map(describe).collect();
        topics.sort();
        topics
    }

    /// Returns the HTTP response for `path`.
    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Runs `barnabas` with `-b` and this broker's address.
    fn run(&self, arguments: &str) -> ToolOutput {
        barnabas(&format!("{arguments} -b {}", self.address))
    }
}

fn barnabas(arguments: &str) -> ToolOutput {
    output_of(Command::new(barnabas_binary()).args(arguments.split(' ')), "")
}

fn assert_contains(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "{part:?} is not in: {output}");
    }
}

#[test]
fn a_single_zookeeper_broker_starts_and_logs_the_legacy_line() {
    let service = Service::new(&[
        ZOOKEEPER,
        "KAFKA_BROKER_ID=-1",
        "KAFKA_ADVERTISED_PORT=9092",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=2",
        "KAFKA_CREATE_TOPICS=example:1:3",
    ]);
    let process = service.start();
    let _ = process.wait_for_line("[KafkaServer id=1] started");
    assert_eq!(service.topics(), ["example:1:1"]);
    let output = process.output();
    assert_contains(&output, &["example gets 1 replica instead of 3"]);
    assert!(!output.contains("is unknown"), "{output}");
}

#[test]
fn only_one_zookeeper_broker_of_a_file_starts() {
    let _first = Service::new(&[ZOOKEEPER, "KAFKA_BROKER_ID=1"]).start();
    for id in ["KAFKA_BROKER_ID=0", "KAFKA_BROKER_ID=2"] {
        let mut service =
            Service::new(&[ZOOKEEPER, id, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"]);
        let fixes = ["KAFKA_CONTROLLER_QUORUM_VOTERS=", "remove KAFKA_ZOOKEEPER_CONNECT"];
        assert_contains(&service.rejection(), &[id, fixes[0], fixes[1]]);
        service.variables.retain(|variable| variable != ZOOKEEPER);
        let _process = service.start();
    }
}

#[test]
fn only_one_zookeeper_broker_without_an_id_starts() {
    let service = |host: &str, port: u16| {
        let host = format!("KAFKA_ADVERTISED_HOST_NAME={host}");
        Service::new(&[ZOOKEEPER, &host, &format!("KAFKA_ADVERTISED_PORT={port}")])
    };
    let _first = service("kafka", 9092).start();
    for mut other in [service("kafka2", 9092), service("localhost", 9093)] {
        assert_contains(&other.rejection(), &["it has no ID", "set KAFKA_BROKER_ID=1"]);
        other.variables.push("KAFKA_BROKER_ID=1".to_owned());
        let _process = other.start();
    }
}

#[test]
fn the_rejection_uses_the_spelling_of_the_configuration() {
    for variable in [
        "KAFKA_DEFAULT_REPLICATION_FACTOR=2",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3",
        "KAFKA_MIN_INSYNC_REPLICAS=2",
    ] {
        assert_contains(&Service::new(&[ZOOKEEPER, variable]).rejection(), &[variable]);
    }
    let bitnami = ["KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181", "KAFKA_CFG_MIN_INSYNC_REPLICAS=2"];
    let output = Service::new(&bitnami).rejection();
    assert_contains(&output, &["\n  KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER\n"]);

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    std::fs::write(&file, "zookeeper.connect=z:2181\nmin.insync.replicas=2\n").unwrap();
    let output = barnabas(&format!("config check {}", file.display())).failed();
    assert_contains(&output, &["listeners=PLAINTEXT://:9092,CONTROLLER://:9190"]);
}

/// Follows the printed instructions, and starts each broker only when the previous one is healthy, as `depends_on` does.
#[test]
fn three_zookeeper_brokers_form_a_cluster_with_the_printed_variables() {
    let controllers = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let voters: Vec<_> = (1..).zip(&controllers).map(|(id, at)| format!("{id}@{at}")).collect();
    let service = |id: usize| {
        let mut service = Service::new(&[
            ZOOKEEPER,
            &format!("KAFKA_BROKER_ID={id}"),
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
            "KAFKA_CREATE_TOPICS=orders:6:3",
        ]);
        let output = service.rejection();
        for line in output.lines().filter_map(|line| line.strip_prefix("  ")) {
            let line = line.replace("ID@HOST:9190,ID@HOST:9190,...", &voters.join(","));
            // The brokers share one host here, so each needs its own controller port.
            service.variables.push(line.replace("//:9190", &format!("//{}", controllers[id - 1])));
        }
        service
    };
    let services = [1, 2, 3].map(service);
    let start_healthy = |index: usize| {
        let process = services[index].launch();
        let health = format!("health -b {}", controllers[index]);
        wait_until("the broker is healthy", || barnabas(&health).success.then_some(()));
        process
    };
    let _processes = [0, 1, 2].map(start_healthy);
    for service in &services {
        wait_until("the broker is ready", || service.run("health --ready").success.then_some(()));
        assert_eq!(service.topics(), ["orders:6:3"]);
    }
    let _ = services[0].run("cub kafka-ready 3 60").ok();
}

#[test]
fn a_broker_is_not_ready_while_a_topic_waits_for_other_brokers() {
    let controller = format!("127.0.0.1:{}", free_port());
    let voters = format!("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller}");
    let quorum = [&voters, "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER"];
    let mut first = Service::new(&quorum);
    first.variables.extend([
        format!("KAFKA_LISTENERS=PLAINTEXT://{},CONTROLLER://{controller}", first.address),
        "KAFKA_CREATE_TOPICS=replicated:2:2,local:1:1".to_owned(),
    ]);
    let process = first.start();
    let _ = process.wait_for_line("Created a topic");
    assert_eq!(first.topics(), ["local:1:1"]);
    let _ = first.run("health").ok();
    let _ = first.run("health --ready").failed();
    assert_contains(&first.get("/readyz"), &["HTTP/1.1 503", "barnabas.create.topics"]);

    let mut second = Service::new(&quorum);
    second.variables.extend(["KAFKA_PROCESS_ROLES=broker", "KAFKA_NODE_ID=2"].map(String::from));
    let _second = second.start();
    wait_until("the broker is ready", || first.get("/readyz").contains("200 OK").then_some(()));
    assert_eq!(first.topics(), ["local:1:1", "replicated:2:2"]);
    let _ = first.run("health --ready").ok();
}

#[test]
fn initial_topics_exist_for_the_first_client_and_survive_a_restart() {
    let mut service = Service::new(&[
        "KAFKA_NUM_PARTITIONS=4",
        "KAFKA_CREATE_TOPICS=orders:3:1, users:1:1:compact,delete;plain\n",
        "KAFKA_CREATE_TOPICS_SEPARATOR=;",
    ]);
    let mut process = service.launch();
    wait_until("the port is open", || TcpStream::connect(&service.address).ok());
    assert_eq!(service.topics(), ["orders:3:1", "plain:4:1", "users:1:1"]);
    assert_contains(&service.get("/readyz"), &["200 OK"]);
    assert_contains(&service.run("topic describe users").ok(), &["compact,delete"]);
    assert!(process.terminate().success());
    assert!(!process.output().contains("[KafkaServer id="), "{}", process.output());

    service.variables.push("KAFKA_CREATE_TOPICS=orders:9:1,added:2:1".to_owned());
    let _process = service.start();
    assert_eq!(service.topics(), ["added:2:1", "orders:3:1", "plain:4:1", "users:1:1"]);
}

#[test]
fn a_topic_that_the_controller_rejects_stops_a_single_node() {
    let limit = "BARNABAS_METADATA_MAX_PARTITIONS_PER_BROKER=2";
    let mut process = Service::new(&[limit, "KAFKA_CREATE_TOPICS=orders:3:1"]).launch();
    assert_eq!(process.wait_for_end().code(), Some(1));
    assert_contains(&process.output(), &["cannot create the topic orders"]);
}

#[test]
fn a_malformed_topic_list_or_port_prevents_startup() {
    for (value, reason) in [
        ("orders:x:1", "number of partitions is \"x\""),
        ("orders:1:0", "number of replicas is \"0\""),
        ("orders:1:1:shrink", "cleanup policy is \"shrink\""),
        ("__consumer_offsets:1:1", "creates this internal topic itself"),
        ("a b:1:1", "\"a b:1:1\""),
        ("a.b:1:1,a_b:1:1", "conflicts with the entry for a.b"),
    ] {
        let output = Service::new(&[&format!("KAFKA_CREATE_TOPICS={value}")]).rejection();
        assert_contains(&output, &["KAFKA_CREATE_TOPICS", reason, "name:partitions:replicas"]);
    }
    let output = Service::new(&["KAFKA_ADVERTISED_PORT=high"]).rejection();
    assert_contains(&output, &["KAFKA_ADVERTISED_PORT", "high", "0 to 65535"]);
}

#[test]
fn advertises_the_legacy_host_and_port_unless_listeners_are_set() {
    let advertised = |service: &Service| {
        let _process = service.start();
        let broker = service.metadata().brokers.remove(0);
        format!("{}:{}", broker.host, broker.port)
    };
    let mut service =
        Service::new(&["KAFKA_ADVERTISED_HOST_NAME=kafka.example", "KAFKA_ADVERTISED_PORT=29092"]);
    assert_eq!(advertised(&service), "kafka.example:29092");
    // The trailing commas are those of the Testcontainers module for .NET.
    service.variables.extend([
        format!("KAFKA_LISTENERS=OUTSIDE://{},", service.address),
        "KAFKA_ADVERTISED_LISTENERS=OUTSIDE://other.example:1234,".to_owned(),
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=OUTSIDE:PLAINTEXT, ".to_owned(),
    ]);
    assert_eq!(advertised(&service), "other.example:1234");
}

#[test]
fn cub_waits_for_the_brokers() {
    let service = Service::new(&[]);
    let cub = service.directory.path().join("cub");
    let address = &service.address;
    std::os::unix::fs::symlink(barnabas_binary(), &cub).unwrap();
    let output = service.run("cub kafka-ready 1 1").failed();
    assert_contains(&output, &["expected 1 broker(s) within 1 s"]);
    let arguments = ["kafka-ready", "-b", address, "1", "60"];
    let mut waiting = Process::start("cub", Command::new(cub).args(arguments));
    let _process = service.start();
    assert!(waiting.wait_for_end().success(), "{}", waiting.output());
    let _ = barnabas(&format!("cub kafka-ready 1 60 -b PLAINTEXT://{address}")).ok();
    assert_contains(&service.run("cub kafka-ready 2 1").failed(), &["expected 2 broker(s)"]);
    assert_contains(&barnabas("cub kafka-ready -z z:2181 1 1").failed(), &["use -b HOST:PORT"]);
}

#[test]
fn an_unwritable_volume_names_the_variable_the_user_and_the_fix() {
    let user = rustix::process::geteuid();
    // Root ignores the permission bits, unless this thread's children start without capabilities.
    #[cfg(target_os = "linux")]
    if user.is_root() {
        use rustix::thread::{CapabilitiesSecureBits, set_capabilities_secure_bits};
        set_capabilities_secure_bits(CapabilitiesSecureBits::NO_ROOT).unwrap();
    }
    for mode in [0o555, 0o000] {
        let service = Service::new(&[]);
        let volume = service.directory.path();
        std::fs::set_permissions(volume, std::fs::Permissions::from_mode(mode)).unwrap();
        let mut process = service.launch();
        let status = process.wait_for_end();
        std::fs::set_permissions(volume, std::fs::Permissions::from_mode(0o700)).unwrap();
        assert_eq!(status.code(), Some(1), "{}", process.output());
        let user = user.as_raw();
        let named = format!("user ID {user} ");
        let fix = format!("chown -R {user}:");
        assert_contains(&process.output(), &["KAFKA_LOG_DIRS", "log.dirs", &named, &fix]);
    }
}

#[test]
fn metrics_can_be_disabled() {
    let service = Service::new(&["BARNABAS_HTTP_METRICS_LISTENERS="]);
    let _process = service.start();
    assert_contains(&service.get("/metrics"), &["HTTP/1.1 404", "barnabas.http.metrics.listeners"]);
    assert_contains(&service.get("/healthz"), &["200 OK"]);
}
