//! Tests of loading complete configurations, and of the error messages.

use std::fs;

use super::table::{ConfigKey, Validator};
use super::*;
use crate::quorum::ConfiguredController;

fn load(text: &str) -> Result<LoadedConfig, String> {
    load_with(text, &[], &[])
}

fn load_with(text: &str, env: &[(&str, &str)], overrides: &[&str]) -> Result<LoadedConfig, String> {
    load_bytes(text.as_bytes(), env, overrides)
}

fn load_bytes(
    text: &[u8],
    env: &[(&str, &str)],
    overrides: &[&str],
) -> Result<LoadedConfig, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    fs::write(&path, text).unwrap();
    let sources = Sources {
        file: Some(path.clone()),
        overrides: overrides.iter().map(|o| (*o).to_owned()).collect(),
        environment: env.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect(),
    };
    let shorten = |text: String| text.replace(&*path.to_string_lossy(), "server.properties");
    match BrokerConfig::load(&sources) {
        Ok(mut loaded) => {
            loaded.warnings = loaded.warnings.into_iter().map(shorten).collect();
            Ok(loaded)
        }
        Err(error) => Err(shorten(error.to_string())),
    }
}

#[test]
fn zero_configuration_is_one_node_on_localhost() {
    let loaded = BrokerConfig::load(&Sources::default()).unwrap();
    let config = loaded.config;
    assert_eq!(config.node_id.0, 1);
    assert_eq!(config.listeners.bound, [Endpoint::parse("PLAINTEXT://localhost:9092").unwrap()]);
    assert_eq!(config.listeners.advertised, config.listeners.bound);
    assert_eq!(config.storage.log_dirs, [PathBuf::from("./barnabas-data")]);
    assert_eq!(config.controller.metadata_log_dir, PathBuf::from("./barnabas-data"));
    assert_eq!(config.offsets.offsets_topic_replication_factor, 1);
    assert_eq!(config.offsets.offsets_retention_ms, 7 * 24 * 3_600_000);
    assert_eq!(config.groups.group_initial_rebalance_delay_ms, 0);
    assert_eq!(config.log.durability, Durability::Fsync);
    assert_eq!((loaded.warnings, loaded.notes), (vec![], vec![]));
}

/// The example file of Kafka 4 must work unchanged.
#[test]
fn accepts_kafka_example_config() {
    let text = "process.roles=broker,controller\nnode.id=1\n\
        controller.quorum.bootstrap.servers=localhost:9093\n\
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ninter.broker.listener.name=PLAINTEXT\n\
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
        controller.listener.names=CONTROLLER\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
        num.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\n\
        socket.receive.buffer.bytes=102400\nsocket.request.max.bytes=104857600\n\
        log.dirs=/tmp/kraft-combined-logs\nnum.partitions=1\nnum.recovery.threads.per.data.dir=2\n\
        offsets.topic.replication.factor=1\nshare.coordinator.state.topic.replication.factor=1\n\
        share.coordinator.state.topic.min.isr=1\ntransaction.state.log.replication.factor=1\n\
        transaction.state.log.min.isr=1\nlog.retention.hours=168\nlog.segment.bytes=1073741824\n\
        log.retention.check.interval.ms=300000\n";
    let loaded = load(text).unwrap();
    assert_eq!(loaded.config.listeners.bound.len(), 1);
    assert_eq!(loaded.config.listeners.controller.len(), 1);
    assert_eq!(loaded.config.listeners.advertised[0].to_string(), "PLAINTEXT://localhost:9092");
    assert_eq!(loaded.warnings.len(), 1, "{:?}", loaded.warnings);
    assert!(
        loaded.warnings[0]
            .starts_with("Ignoring num.io.threads, num.network.threads (not applicable)")
    );
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table with a row for each error")]
fn errors_name_origin_key_value_and_allowed_values() {
    for (text, expected) in [
        (
            "\nnum.partitions=0",
            "server.properties:2: num.partitions=0 is not valid: expected an integer from 1 to 2147483647",
        ),
        (
            "log.message.timestamp.type=now",
            "server.properties:1: log.message.timestamp.type=now is not valid: expected \
             CreateTime | LogAppendTime",
        ),
        (
            "sasl.login.refresh.buffer.seconds=x",
            "server.properties:1: sasl.login.refresh.buffer.seconds=x is not valid: expected an \
             integer from -32768 to 32767",
        ),
        (
            "barnabas.state.max.bytes=0",
            "server.properties:1: barnabas.state.max.bytes=0: no producer or group would fit; use a \
             positive size, or -1 for the default",
        ),
        (
            "listeners=9092",
            "server.properties:1: listeners=9092: \"9092\" is not a valid listener; expected NAME://host:port",
        ),
        (
            "listeners=A://:1,A://:2",
            "server.properties:1: listeners=A://:1,A://:2: Each listener must have a different name",
        ),
        (
            "listeners=A://:1",
            "server.properties:1: listeners=A://:1: listener.security.protocol.map has no entry \
             for listener A; add A:PLAINTEXT, A:SSL, A:SASL_PLAINTEXT or A:SASL_SSL",
        ),
        (
            "listeners=SSL://:1,CONTROLLER://:2\nlistener.security.protocol.map=SSL:SSL,CONTROLER:SSL",
            "server.properties:1: listeners=SSL://:1,CONTROLLER://:2: \
             listener.security.protocol.map has no entry for listener CONTROLLER; add \
             CONTROLLER:PLAINTEXT, CONTROLLER:SSL, CONTROLLER:SASL_PLAINTEXT or \
             CONTROLLER:SASL_SSL",
        ),
        (
            "listeners=SSL://:1,CONTROLLER://:2",
            "server.properties:1: listeners=SSL://:1,CONTROLLER://:2: \
             listener.security.protocol.map has no entry for listener CONTROLLER; add \
             CONTROLLER:PLAINTEXT, CONTROLLER:SSL, CONTROLLER:SASL_PLAINTEXT or \
             CONTROLLER:SASL_SSL",
        ),
        (
            "process.roles=broker\ncontroller.listener.names=C\ncontroller.quorum.bootstrap.servers=h:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT\nlisteners=PLAINTEXT://:1",
            "server.properties:2: controller.listener.names=C: listener.security.protocol.map has \
             no entry for listener C; add C:PLAINTEXT, C:SSL, C:SASL_PLAINTEXT or C:SASL_SSL",
        ),
        (
            "advertised.listeners=X://h:1",
            "server.properties:1: advertised.listeners=X://h:1: listener X is not in listeners (PLAINTEXT)",
        ),
        (
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
            "server.properties:1: authorizer.class.name=kafka.security.authorizer.AclAuthorizer: \
             Kafka 4 removed this authorizer along with ZooKeeper; use \
             org.apache.kafka.metadata.authorizer.StandardAuthorizer, which reads the same ACLs",
        ),
        (
            "authorizer.class.name=com.example.Authorizer",
            "server.properties:1: authorizer.class.name=com.example.Authorizer: Java classes \
             cannot be loaded; the only supported authorizer is \
             org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        (
            "super.users=User:a;b\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "server.properties:1: super.users=User:a;b: \"b\" is not a valid principal; use the \
             form User:alice and separate principals with semicolons",
        ),
        (
            "early.start.listeners=X",
            "server.properties:1: early.start.listeners=X: listener X is not in listeners or controller.listener.names",
        ),
        (
            "log.retention.hours=0",
            "server.properties:1: log.retention.hours=0: must be unlimited (-1) or, greater than or equal to 1",
        ),
        (
            "group.min.session.timeout.ms=9\ngroup.max.session.timeout.ms=8",
            "server.properties:1: group.min.session.timeout.ms=9 must not be greater than group.max.session.timeout.ms=8",
        ),
        (
            "node.id=1\nbroker.id=2",
            "server.properties:1: node.id=1: You must set node.id to the same value as broker.id (2)",
        ),
        (
            "controller.quorum.voters=2@h:9093",
            "server.properties:1: controller.quorum.voters=2@h:9093: the node id 1 must be included in the set of voters",
        ),
        (
            "barnabas.log.level=warning",
            "server.properties:1: barnabas.log.level=warning is not valid: expected off | error | \
             warn | info | debug | trace, or per-module levels such as info,broker::group=debug",
        ),
        (
            "a=\\u12",
            "server.properties, line 1: malformed \\uXXXX escape, four hexadecimal digits must follow \\u",
        ),
    ] {
        assert_eq!(load(text).unwrap_err(), expected);
    }
}

#[test]
fn validates_listeners_and_voters_against_roles() {
    for (text, expected) in [
        (
            "process.roles=controller\nlisteners=PLAINTEXT://:9092",
            "server.properties:2: listeners=PLAINTEXT://:9092: must only contain listeners of controller.listener.names when process.roles=controller",
        ),
        (
            "process.roles=broker",
            "server.properties:1: process.roles=broker: a broker-only node needs the addresses of \
             the controllers: set controller.quorum.bootstrap.servers",
        ),
        (
            "process.roles=broker\ncontroller.quorum.voters=1@h:9093\nlisteners=PLAINTEXT://:1",
            "server.properties:2: controller.quorum.voters=1@h:9093: if process.roles contains just the 'broker' role, the node id 1 must not be included in the set of voters",
        ),
    ] {
        assert_eq!(load(text).unwrap_err(), expected);
    }
}

/// An unknown value must never silently fall back to another one.
#[test]
fn enumerated_keys_reject_unknown_values() {
    let has_set = |key: &&ConfigKey| {
        let named = matches!(key.validator, Validator::OneOf(_) | Validator::OneOfIgnoreCase(_));
        // Any string can be a hostname of the web console, the name of a topic or a path.
        let takes_any = [
            "barnabas.http.names",
            "barnabas.cluster.name",
            "barnabas.create.topics",
            "barnabas.balance.excluded.topics",
            "barnabas.mirror.config.dir",
            "barnabas.oauth.groups.claim",
            "barnabas.ssl.crl.location",
        ]
        .contains(&key.name);
        named || key.name.starts_with(table::OWN_PREFIX) && !takes_any
    };
    let keys: Vec<&ConfigKey> = table::keys(table::Scope::Broker).filter(has_set).collect();
    assert!(keys.len() > 12, "{}", keys.len());
    for key in keys {
        let error = load(&format!("{}=sideways", key.name)).unwrap_err();
        assert!(error.starts_with(&format!("server.properties:1: {}=", key.name)), "{error}");
    }
}

#[test]
fn log_levels() {
    let level = |value: &str| load(&format!("barnabas.log.level={value}"));
    let with_authorizer = "info,kafka.authorizer.logger=debug";
    for value in ["WARN", "off", "info,broker::group=debug", "storage=Trace", with_authorizer] {
        let read = level(value).unwrap().config.observability.log_level;
        assert_eq!(read, value.to_lowercase());
        let filter: tracing_subscriber::filter::Targets = read.parse().unwrap();
        assert_eq!(filter.to_string().len(), read.len(), "parsed as: {filter}");
    }
    for value in ["", "warning", "info,brokr=debug", "info,", "broker", "broker=loud", "info;warn"]
    {
        assert!(level(value).is_err(), "{value}");
    }
}

#[test]
fn parses_http_listeners() {
    let read = |value: &str| load(&format!("barnabas.http.listeners={value}"));
    for (value, host) in [
        ("http://:9644", ""),
        ("http://localhost:9644/", "localhost"),
        ("https://localhost:9644", "localhost"),
        ("[::1]:9644", "::1"),
        (":9644", ""),
    ] {
        let endpoints = read(value).unwrap().config.http.listeners;
        assert_eq!((endpoints[0].host.as_str(), endpoints[0].port), (host, 9644), "{value}");
    }
    for value in ["ftp://:9644", "http://localhost", "9644", "http://:9644/metrics"] {
        let error = read(value).err().unwrap_or_default();
        assert!(
            error.ends_with("is not of the form http://host:port or https://host:port"),
            "{value}: {error}"
        );
    }
}

/// Non-ASCII bytes are decoded as in Kafka 4.4, regardless of the editor or locale.
#[test]
fn reads_file_as_iso_8859_1() {
    let rack = |bytes: &[u8]| {
        let loaded = load_bytes(bytes, &[], &[]).unwrap();
        (loaded.config.rack.unwrap(), loaded.warnings)
    };
    let (value, warnings) = rack(b"# caf\xe9 \0 \xff\nlog.dirs=/x\nbroker.rack=Z\xfcrich");
    assert_eq!((value.as_str(), warnings.len()), ("Z\u{fc}rich", 0), "{warnings:?}");
    let (value, warnings) = rack("\u{feff}broker.rack=Z\u{fc}rich\nlog.dirs=/x".as_bytes());
    assert_eq!(value, "Z\u{c3}\u{bc}rich");
    assert!(warnings[0].starts_with("server.properties:1: the value of broker.rack looks like"));
    assert_eq!(warnings.len(), 1, "the BOM must not be part of the first key: {warnings:?}");
    let utf16 = "\u{feff}broker.rack=Z\u{fc}rich\r\nlog.dirs=/x".encode_utf16();
    assert_eq!(rack(&utf16.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).0, value);
}

#[test]
fn a_meta_address_is_not_advertised() {
    let error = load("listeners=PLAINTEXT://0.0.0.0:9092").unwrap_err();
    let prefix =
        "server.properties:1: listeners=PLAINTEXT://0.0.0.0:9092: advertised.listeners cannot ";
    assert!(error.starts_with(prefix), "{error}");
    assert!(error.contains("use the nonroutable meta-address 0.0.0.0"), "{error}");
    assert!(error.contains("for example advertised.listeners=PLAINTEXT://"), "{error}");
}

#[test]
fn accepts_unsupported_security_keys_at_defaults() {
    let text = "authorizer.class.name=\nsecurity.inter.broker.protocol=PLAINTEXT\n\
        principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    assert!(load(text).is_ok());
    assert!(load("create.topic.policy.class.name=com.example.P").is_err());
}

#[test]
fn warning_suggests_the_missing_own_prefix() {
    let warnings = load("listener.name.ssl.ssl.crl.location=a").unwrap().warnings.join("\n");
    assert!(warnings.contains("mean listener.name.ssl.barnabas.ssl.crl.location?"), "{warnings}");
}

#[test]
fn warnings_name_typos_dropped_keys_and_duplicates() {
    let text = "num.partitons=3\nzookeeper.connect=z:2181\nlog.dirs=/a\nlog.dirs=/b\n\
        com.example.key=1\nnum.io.threads=9\nsuper.users=User:a\nremote.log.reader.threads=1\nbroker.id=1\nauthorizer.class.name=";
    let warnings = load(text).unwrap().warnings;
    assert_eq!(
        warnings,
        [
            "server.properties:4: log.dirs is also set on line 3; the last value is used",
            "server.properties:5: com.example.key is unknown",
            "server.properties:1: num.partitons is unknown; did you mean num.partitions?",
            "server.properties:2: zookeeper.connect is ignored: Kafka 4 removed it along with ZooKeeper",
            "Ignoring num.io.threads (not applicable): Barnabas runs one worker thread per CPU core instead of separate thread pools.",
            "Ignoring remote.log.reader.threads (not applicable): Remote reads are asynchronous tasks, and barnabas.tier.cache.bytes limits them.",
            "server.properties:7: super.users has no effect without authorizer.class.name: all clients are allowed all operations",
        ]
    );
}

#[test]
fn refuses_security_configs_that_would_have_no_effect() {
    assert!(load("super.users=User:a").unwrap_err().contains("set authorizer.class.name="));
    let variables = |pairs: &[(&str, &str)]| {
        let environment = pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        BrokerConfig::load(&Sources { environment, ..Sources::default() })
            .map(drop)
            .map_err(|it| it.to_string())
    };
    let listeners = |plain| [("KAFKA_CFG_LISTENERS", "SSL://:1"), ("KAFKA_LISTENERS", plain)];
    assert!(variables(&listeners("PLAINTEXT://:1")).unwrap_err().contains("would enable TLS"));
    let ports = [("KAFKA_CFG_LISTENERS", "PLAINTEXT://:1"), ("KAFKA_LISTENERS", "PLAINTEXT://:2")];
    assert_eq!(variables(&ports), Ok(()));
    let client_auth = |name| {
        [
            ("KAFKA_LISTENERS", "MY_L://:1"),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "MY_L:SSL"),
            (name, "required"),
        ]
    };
    let error = variables(&client_auth("KAFKA_LISTENER_NAME_MY_L_SSL_CLIENT_AUTH")).unwrap_err();
    assert!(error.contains("set listener.name.my_l.ssl.client.auth"), "{error}");
    assert_eq!(variables(&client_auth("KAFKA_LISTENER_NAME_MY__L_SSL_CLIENT_AUTH")), Ok(()));
}

#[test]
fn warns_about_comma_separated_super_users() {
    let text = "log.dirs=/a\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
        super.users=";
    let warnings = |users: &str| load(&format!("{text}{users}")).unwrap().warnings.join("\n");
    let two = "super.users: User:admin, User:CN=node is treated as one user; separate multiple users with semicolons";
    assert_eq!(warnings("User:admin, User:CN=node"), two);
    assert_eq!(warnings("User:admin;User:CN=node,O=x"), "");
}

#[test]
fn command_line_overrides_environment_overrides_file() {
    let text = "num.partitions=1\nbroker.rack=a\nlog.dirs=/x";
    let env = [("KAFKA_NUM_PARTITIONS", "2"), ("KAFKA_BROKER_RACK", "b")];
    let loaded = load_with(text, &env, &["num.partitions=3"]).unwrap();
    assert_eq!(loaded.config.topics.num_partitions, 3);
    assert_eq!(loaded.config.rack.as_deref(), Some("b"));
    assert_eq!(loaded.config.storage.log_dirs, [PathBuf::from("/x")]);
    let error = load_with(text, &[], &["num.partitions"]).unwrap_err();
    assert_eq!(error, "--override num.partitions: expected key=value");
    let error = load_with(text, &[("KAFKA_NUM_PARTITIONS", "x")], &[]).unwrap_err();
    assert!(error.starts_with("environment variable KAFKA_NUM_PARTITIONS: num.partitions=x"));
}

#[test]
fn caps_replication_factor_on_single_node_and_warns() {
    let loaded = load("offsets.topic.replication.factor=3").unwrap();
    assert_eq!(loaded.config.offsets.offsets_topic_replication_factor, 1);
    assert!(loaded.warnings[1].contains("using 1, because this is a single node"));
    let loaded = load("transaction.state.log.replication.factor=3").unwrap();
    assert_eq!(loaded.config.transactions.state_log_replication_factor, 1);
    let loaded = load("share.coordinator.state.topic.replication.factor=3").unwrap();
    assert_eq!(loaded.config.share.state_topic_replication_factor, 1);
    assert_eq!(loaded.warnings[0], "log.dirs is not set: data is stored in ./barnabas-data");
    assert!(load("log.dirs=/x").unwrap().warnings.is_empty());
}

#[test]
fn ignores_custom_replica_selector_and_warns() {
    let loaded = load("log.dirs=/x\nreplica.selector.class=com.example.Near").unwrap();
    assert_eq!(loaded.config.replication.replica_selector, ReplicaSelector::Leader);
    assert!(loaded.warnings[0].contains("consumers read from leaders"), "{:?}", loaded.warnings);
}

#[test]
fn advertises_bound_ephemeral_port() {
    let loaded = load("listeners=PLAINTEXT://localhost:0").unwrap();
    let resolved = loaded.config.listeners.advertised_as_bound(|_| Some(4711));
    assert_eq!(resolved[0].to_string(), "PLAINTEXT://localhost:4711");
}

/// As in Kafka's image, environment variables and a mounted file replace the built-in values.
#[test]
fn variables_override_image_defaults() {
    let dir = tempfile::tempdir().unwrap();
    let mounted = dir.path().join("server.properties");
    let load = |variable: (&str, &str)| {
        let image = ("BARNABAS_MOUNTED_CONFIG", mounted.to_str().unwrap());
        let environment = [image, variable].map(|(name, value)| (name.into(), value.into()));
        let sources = Sources { environment: environment.into(), ..Sources::default() };
        BrokerConfig::load(&sources).map_err(|error| error.to_string())
    };
    let effective = |variable: (&str, &str)| {
        let config = load(variable).unwrap().config;
        let advertised = config.listeners.advertised[0].to_string().replace(&host_name(), "HOST");
        let log_dir = config.storage.log_dirs[0].display().to_string();
        (config.listeners.bound[0].to_string(), advertised, log_dir)
    };
    let expected = |a: &str, b: &str, c: &str| (a.to_owned(), b.to_owned(), c.to_owned());
    let all = "PLAINTEXT://:9092";
    let local = "PLAINTEXT://localhost:9092";
    let data = "/var/lib/barnabas/data";
    assert_eq!(effective(("KAFKA_NUM_PARTITIONS", "2")), expected(all, local, data));
    assert_eq!(effective(("KAFKA_LOG_DIR", "/mine")), expected(all, local, "/mine"));
    let port = "PLAINTEXT://:19092";
    assert_eq!(
        effective(("KAFKA_LISTENERS", port)),
        expected(port, "PLAINTEXT://HOST:19092", data)
    );
    let any = "PLAINTEXT://0.0.0.0:1";
    let remote = "PLAINTEXT://there:1";
    assert_eq!(effective(("KAFKA_ADVERTISED_LISTENERS", remote)), expected(any, remote, data));
    let error = load(("KAFKA_LISTENERS", "A://:1")).unwrap_err();
    assert!(error.starts_with("environment variable KAFKA_LISTENERS: "), "{error}");
    fs::write(&mounted, "log.dirs=/file\nlisteners=PLAINTEXT://:5").unwrap();
    assert_eq!(
        effective(("KAFKA_LISTENERS", port)),
        expected(port, "PLAINTEXT://HOST:19092", "/file")
    );
}

/// With JSON logging, config errors must be logged as JSON too.
#[test]
fn log_format_is_known_despite_config_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("f");
    let json = "barnabas.log.format=json";
    fs::write(&file, format!("{json}\nnum.partitions=x")).unwrap();
    let broken = ["x".to_owned(), json.to_owned()];
    for (file, overrides, format) in [
        (Some(file), vec!["nonsense".to_owned()], LogFormat::Json),
        (Some(dir.path().to_owned()), broken.to_vec(), LogFormat::Json),
        (None, vec!["nonsense".to_owned()], LogFormat::Text),
    ] {
        let sources = Sources { file, overrides, environment: Vec::new() };
        assert!(BrokerConfig::load(&sources).is_err());
        assert_eq!(sources.log_format(), format, "{sources:?}");
    }
}

/// Uses the variables that Testcontainers and the compose files in Kafka's documentation set.
#[test]
fn accepts_testcontainers_environment() {
    let environment = [
        ("CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw"),
        ("KAFKA_ADVERTISED_LISTENERS", "TC-0://localhost:32768,BROKER://b6f1:9093"),
        ("KAFKA_BROKER_ID", "1"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094"),
        ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
        ("KAFKA_LISTENERS", "TC-0://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094"),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
            "BROKER:PLAINTEXT,TC-0:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
        ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ];
    let config = load_with("log.dirs=/data", &environment, &[]).unwrap().config;
    assert_eq!(config.cluster_id.as_deref(), Some("5L6g3nShT-eMCtK--X86sw"));
    assert_eq!(config.node_id.0, 1);
    let shown: Vec<String> = config.listeners.advertised.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["TC-0://localhost:32768", "BROKER://b6f1:9093"]);
    assert_eq!(config.listeners.inter_broker, "BROKER");
    assert_eq!(config.groups.group_initial_rebalance_delay_ms, 0);
}

#[test]
fn single_bootstrap_address_is_kept_unless_it_is_a_listener_of_this_node() {
    let text = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        advertised.listeners=PLAINTEXT://shared:9092,CONTROLLER://kafka-1:9093\n";
    let listed = |server: &str| {
        let text = format!("{text}controller.quorum.bootstrap.servers={server}");
        load(&text).unwrap().config.controller.quorum.len()
    };
    for own in ["kafka-1:9093", "localhost:9093", "127.0.0.1:9093", "[::1]:9093"] {
        assert_eq!(listed(own), 0, "{own}");
    }
    for other in ["kafka-2:9093", "shared:9093", "kafka-1:9094", "localhost:9094"] {
        assert_eq!(listed(other), 1, "{other}");
    }
    let without_listener = load("controller.quorum.bootstrap.servers=kafka-1:9093").unwrap_err();
    assert!(without_listener.contains("or set process.roles=broker"), "{without_listener}");
}

#[test]
fn a_cluster_has_short_sessions_unless_either_heartbeat_key_is_set() {
    let timing = |keys: &[&str]| {
        let overrides = keys.iter().map(|key| (*key).to_owned()).collect();
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        let controller = loaded.config.controller;
        (controller.broker_heartbeat_interval_ms, controller.broker_session_timeout_ms)
    };
    let cluster = [
        "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
        "listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093",
        "controller.listener.names=CONTROLLER",
    ];
    assert_eq!(timing(&[]), (2000, 9000));
    assert_eq!(timing(&cluster), (1000, 6000));
    assert_eq!(
        timing(&[&cluster[..], &["broker.heartbeat.interval.ms=7000"]].concat()),
        (7000, 9000)
    );
}

#[test]
fn reads_quorum_from_voters_or_bootstrap_servers() {
    let listeners = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n";
    let listed = |text: &str| {
        let quorum = load(&format!("{listeners}{text}")).unwrap().config.controller.quorum;
        let show = |node: &ConfiguredController| format!("{:?} {}", node.node_id, node.address);
        quorum.iter().map(show).collect::<Vec<_>>()
    };
    let voters = "controller.quorum.voters=1@a:9093, 2@[::1]:9094";
    assert_eq!(listed(voters), ["Some(1) a:9093", "Some(2) [::1]:9094"]);
    let servers = "controller.quorum.bootstrap.servers=a:9093,b:9093";
    assert_eq!(listed(servers), ["None a:9093", "None b:9093"]);
    assert!(listed("controller.quorum.voters=1@a:9093").is_empty(), "a single voter has no peers");
    let without_listener = load(voters).unwrap_err();
    assert!(without_listener.contains("CONTROLLER://:9093"), "{without_listener}");
    let factors = load(&format!("{listeners}{voters}\ndefault.replication.factor=3")).unwrap();
    assert_eq!(factors.config.topics.default_replication_factor, 3);
    assert_eq!(factors.config.offsets.offsets_topic_replication_factor, 3);
}

#[test]
fn log_dirs_overrides_log_dir() {
    let dirs = |text| load(text).unwrap().config.storage.log_dirs;
    assert_eq!(dirs("log.dir=/a"), [PathBuf::from("/a")]);
    assert_eq!(dirs("log.dir=/a\nlog.dirs=/b,/c"), [PathBuf::from("/b"), PathBuf::from("/c")]);
}

#[test]
fn invalid_node_id_error_names_configured_key() {
    let error = load("node.id=x").unwrap_err();
    assert!(error.starts_with("server.properties:1: node.id=x is not valid"), "{error}");
    let error = load("broker.id=x").unwrap_err();
    assert!(error.starts_with("server.properties:1: broker.id=x is not valid"), "{error}");
    assert_eq!(load("broker.id=7").unwrap().config.node_id.0, 7);
}

#[test]
fn java_security_plugins_prevent_startup() {
    for (key, equivalent) in [
        (
            "listener.name.a.oauthbearer.sasl.oauthbearer.jwt.validator.class",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ),
        ("security.providers", ""),
        ("ssl.keymanager.algorithm", "PKIX"),
        ("ssl.provider", "SunJSSE"),
        ("listener.name.a.ssl.trustmanager.algorithm", "SunX509"),
    ] {
        assert!(load(&format!("{key}={equivalent}")).is_ok(), "{key}");
        let error = load(&format!("{key}=custom")).unwrap_err();
        assert!(error.contains(&format!("{key}=custom")), "{error}");
    }
}
