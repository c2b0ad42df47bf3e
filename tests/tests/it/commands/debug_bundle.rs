//! `barnabas debug-bundle`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::cluster::Cluster;
use tests::dedicated::DedicatedCluster;
use tests::environment::barnabas_binary;
use tests::registry::{Registry, avro_record, framed, schema};
use tests::schedule::{PartitionClient, Record};
use tests::slow_s3::SlowS3;
use tests::tool::output_of;

use super::run_cli;

/// Every secret and every part of a record contains it.
const PLANTED: &str = "PlAnTeD";

/// Returns the names of the files in an archive, and their contents.
fn read(archive: &Path) -> [String; 2] {
    ["-tzf", "-xzOf"].map(|mode| output_of(Command::new("tar").arg(mode).arg(archive), "").ok())
}

/// Writes a record that the schema registry cannot parse, and waits until the registry has read it.
fn plant_invalid_schema(bootstrap: &str, registry: &Registry) {
    registry.register("before", &avro_record("a"));
    let key = r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#;
    let record = Record::new(format!(r#"{{"id":"{PLANTED}"}}"#)).key(key);
    PartitionClient::new(bootstrap, "_schemas").write(&[record]);
    registry.register("after", &avro_record("b"));
}

/// Writes a record whose rejection quotes one of its keys.
fn plant_invalid_record(bootstrap: &str, registry: &Registry) {
    let document = r#"{"type":"object","additionalProperties":{"type":"integer"}}"#;
    let id = registry.register("checked-value", &schema("JSON", document));
    let value = framed(id, format!(r#"{{"{PLANTED}":"text"}}"#).as_bytes());
    let record = Record::new(String::from_utf8(value).unwrap());
    let (_, message) = PartitionClient::new(bootstrap, "checked").try_write(&[record]).unwrap_err();
    assert!(message.contains(PLANTED), "{message}");
}

fn start_with_secrets(store: &SlowS3, registry_address: &str) -> DedicatedCluster {
    let jaas = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"{PLANTED}\";"
    );
    let url = format!("https://me:{PLANTED}/+@idp.invalid/token?key={PLANTED}");
    let registry = format!("http://{registry_address}");
    let on_both = [
        ("barnabas.log.level", "trace"),
        ("ssl.key.password", PLANTED),
        ("sasl.jaas.config", &jaas),
        ("sasl.oauthbearer.token.endpoint.url", &url),
        ("unknown.plugin.token", PLANTED),
    ];
    let on_broker = [
        ("barnabas.tier.s3.secret.access.key", PLANTED),
        ("barnabas.registry.listeners", &registry),
    ];
    DedicatedCluster::start(&on_both, &[&store.properties(), &on_both[..], &on_broker].concat())
}

#[test]
fn a_bundle_has_all_nodes_but_no_secret_and_no_record() {
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let registry_address = format!("127.0.0.1:{}", tests::ports::free_port());
    let cluster = start_with_secrets(&store, &registry_address);
    let bootstrap = cluster.bootstrap();
    let cli = |command: &str| run_cli(&bootstrap, command);
    let mut add_user = Command::new(barnabas_binary());
    let _ = output_of(add_user.args(["user", "create", "carol", "-b", &bootstrap]), PLANTED).ok();
    let _ = cli(&format!(
        "config set --broker 1 listener.name.plaintext.ssl.truststore.password={PLANTED}"
    ));
    let record = [Record::new(PLANTED)
        .key(PLANTED)
        .header(PLANTED, PLANTED)
        .header("barnabas-schedule-at", PLANTED)];
    for (topic, configs, is_accepted) in [
        ("orders", "--set cleanup.policy=compact", true),
        ("later", "--set barnabas.schedule.target=orders", false),
        (
            "checked",
            "--set confluent.value.schema.validation=true --set barnabas.schema.validation.mode=full",
            false,
        ),
    ] {
        let _ = cli(&format!("topic create {topic} {configs}")).ok();
        assert_eq!(PartitionClient::new(&bootstrap, topic).try_write(&record).is_ok(), is_accepted);
    }
    let versions = cli("cluster status").ok().matches(env!("CARGO_PKG_VERSION")).count();
    assert_eq!(versions, 2, "the status has the versions of the broker and of its controller");
    assert!(cli("consume orders -n 1").ok().contains(PLANTED));
    let registry = Registry::at(&registry_address);
    plant_invalid_schema(&bootstrap, &registry);
    plant_invalid_record(&bootstrap, &registry);

    let directory = tempfile::tempdir().unwrap();
    let archive = directory.path().join("bundle.tar.gz");
    let command = format!("debug-bundle {}", archive.display());
    let _ = cli(&command).ok();
    let [names, contents] = read(&archive);
    let count = |name: &str| names.matches(name).count();
    assert_eq!(
        ["version.txt", "configs.properties", "metrics.txt", "log.txt"].map(count),
        [2; 4],
        "{names}"
    );
    assert_eq!(
        ["cluster.json", "topics.json", "doctor.json", "errors.txt"].map(count),
        [1, 1, 1, 0],
        "{names}"
    );
    for expected in [
        "ssl.key.password=[hidden]",
        "@idp.invalid/token",
        "\"cleanup.policy\": \"compact\"",
        "carol",
        "record of _schemas",
        "does not match schema",
        "bytesin_total",
    ] {
        assert!(contents.contains(expected), "the bundle lacks {expected}");
    }
    let leaks: Vec<&str> = contents.lines().filter(|line| line.contains(PLANTED)).collect();
    assert_eq!(leaks, [""; 0]);
    assert!(cli(&command).failed().contains("pass another file name"));
}

#[test]
fn a_bundle_is_written_without_a_quorum() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_healthy();
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    let archive = cluster.directory_of(1).join("bundle.tar.gz");
    let output = run_cli(
        &cluster.bootstrap_of(1),
        &format!("debug-bundle {} --timeout 2s", archive.display()),
    );
    assert!(output.success && output.stderr.contains("the bundle lacks"), "{output:?}");
    let [names, _] = read(&archive);
    assert!(names.contains("node-1/log.txt") && names.contains("errors.txt"), "{names}");
}
