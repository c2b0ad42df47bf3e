//! Tests of valid and invalid SASL configs.

use super::*;
use crate::{BrokerConfig, Sources};

const LISTENER: &str = "listeners=SASL_PLAINTEXT://localhost:9092";
const INTER_BROKER: &str = "security.inter.broker.protocol=SASL_PLAINTEXT";
const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
const BROKER_PLAIN: &str = "sasl.mechanism.inter.broker.protocol=PLAIN";
const USERS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=\"admin\" password=\"1\" user_admin=\"1\" user_alice=\"2\";";

fn load(overrides: &[&str]) -> Result<SaslConfig, String> {
    let overrides = overrides.iter().map(|given| (*given).to_owned()).collect();
    let sources = Sources { overrides, ..Sources::default() };
    BrokerConfig::load(&sources).map(|loaded| loaded.config.sasl).map_err(|error| error.to_string())
}

#[test]
fn reads_plain_users_and_node_credentials() {
    let sasl = load(&[LISTENER, INTER_BROKER, PLAIN, BROKER_PLAIN, USERS]).unwrap();
    let listener = sasl.listener("SASL_PLAINTEXT").unwrap();
    assert_eq!(listener.node_identity, sasl.to_brokers);
    let [plain] = &listener.mechanisms[..] else { panic!("{sasl:?}") };
    assert_eq!((plain.mechanism, plain.max_reauth), (SaslMechanism::Plain, None));
    assert_eq!(plain.jaas.plain_users().collect::<Vec<_>>(), ["admin", "alice"]);
    let identity = sasl.to_brokers.as_ref().unwrap();
    assert_eq!((&*identity.user, &*identity.password), ("admin", "1"));
    assert!(!format!("{sasl:?}").contains("password"));
    let fewer = USERS.replace("user_alice=\"2\"", "");
    let fewer = load(&[LISTENER, INTER_BROKER, PLAIN, BROKER_PLAIN, &fewer]).unwrap();
    assert_eq!(sasl.users_missing_in(&fewer), [("SASL_PLAINTEXT", "alice")]);
    assert_eq!(fewer.users_missing_in(&sasl), []);
}

#[test]
fn reauth_interval_is_per_listener_and_mechanism() {
    let ms = |more: &[&str]| {
        let all = [&[LISTENER, INTER_BROKER, PLAIN, BROKER_PLAIN, USERS], more].concat();
        let sasl = load(&all).unwrap();
        sasl.listener("SASL_PLAINTEXT").unwrap().mechanisms[0]
            .max_reauth
            .map(|time| time.as_millis())
    };
    let all = "connections.max.reauth.ms=1";
    let listener = "listener.name.sasl_plaintext.connections.max.reauth.ms=2";
    let mechanism = "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=3";
    assert_eq!(ms(&[]), None);
    assert_eq!(ms(&[all]), Some(1));
    assert_eq!(ms(&[all, listener]), Some(2));
    assert_eq!(ms(&[all, listener, mechanism]), Some(3));
}

#[test]
fn each_invalid_config_has_a_specific_error() {
    let all = [LISTENER, INTER_BROKER, PLAIN, BROKER_PLAIN, USERS];
    let with = |at: usize, replacement: &'static str| {
        let mut all = all.to_vec();
        all[at] = replacement;
        load(&all).unwrap_err()
    };
    const NONE: &str = "log.dirs=/tmp/none";
    const EMPTY: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required \
        username=\"admin\" password=\"\" user_admin=\"1\";";
    for (at, replacement, expected) in [
        (2, NONE, "GSSAPI (Kerberos, the default mechanism) needs a keytab"),
        (2, "sasl.enabled.mechanisms=PLAIN,GSSAPI", "GSSAPI"),
        (2, "sasl.enabled.mechanisms=SCRAM-SHA-256", "the list must contain PLAIN"),
        (
            2,
            "sasl.enabled.mechanisms=SCRAM",
            "SCRAM is not supported; use one of PLAIN, SCRAM-SHA-256",
        ),
        (4, NONE, "must set username="),
        (4, EMPTY, "must set username="),
        (
            4,
            "listener.name.sasl_plaintext.plain.sasl.jaas.config=x",
            "expected the flag `required`",
        ),
    ] {
        let message = with(at, replacement);
        assert!(message.contains(expected), "{replacement}: {message}");
    }
    let no_users = USERS.split(" user_").next().unwrap().to_owned() + ";";
    let no_users = [LISTENER, INTER_BROKER, PLAIN, BROKER_PLAIN, &no_users];
    let message = load(&no_users).unwrap_err();
    assert!(message.contains("PLAIN on listener SASL_PLAINTEXT has no users;"), "{message}");
    let message = load(&[&no_users[..], &["sasl.jaas.config=a.B required;"]].concat()).unwrap_err();
    assert!(message.contains("without the listener and mechanism prefix"), "{message}");
}

#[test]
fn plain_needs_no_users_if_clients_and_nodes_have_another_mechanism() {
    const BOTH: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512";
    assert!(load(&[LISTENER, INTER_BROKER, BOTH]).is_ok());
    let no_users = USERS.split(" user_").next().unwrap().to_owned() + ";";
    let message = load(&[LISTENER, INTER_BROKER, BOTH, BROKER_PLAIN, &no_users]).unwrap_err();
    assert!(message.contains("has no users"), "{message}");
    assert!(load(&[LISTENER, INTER_BROKER, PLAIN]).unwrap_err().contains("has no users"));
}

#[test]
fn reads_kerberos_login_and_rules() {
    let read = |options: &str, other: &str| {
        let jaas = format!(
            "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=\
             com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
             keyTab=\"file:/k\" principal=\"kafka/a@B\" {options};"
        );
        load(&[LISTENER, INTER_BROKER, "sasl.mechanism.inter.broker.protocol=GSSAPI", &jaas, other])
    };
    let service = |config: SaslConfig| config.to_brokers.unwrap().kerberos.unwrap().service.clone();
    let rules = "sasl.kerberos.principal.to.local.rules=RULE:[1:$1], DEFAULT";
    let config = read("serviceName=a", rules).unwrap();
    let (_, kerberos) = config.kerberos().next().unwrap();
    assert_eq!(kerberos.keytab, Keytab { path: "/k".into(), principal: "kafka/a@B".into() });
    assert_eq!(kerberos.rules, ["RULE:[1:$1]", "DEFAULT"]);
    assert_eq!(service(config), "a");
    let prefixed = "listener.name.sasl_plaintext.gssapi.sasl.kerberos.service.name=b";
    assert_eq!(service(read("", prefixed).unwrap()), "b");
    assert!(read("serviceName=a", prefixed).unwrap_err().contains("remove one of them"));
    assert!(read("", rules).unwrap_err().contains("needs the service name"));
}

#[test]
fn single_node_needs_no_inter_broker_credentials() {
    assert_eq!(load(&[LISTENER, PLAIN, USERS]).unwrap().to_brokers, None);
    let others = [
        "listeners=SASL_PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
        "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    ];
    let message = load(&[&others[..], &[PLAIN, USERS]].concat()).unwrap_err();
    assert!(message.contains("sasl.mechanism.inter.broker.protocol"), "{message}");
}

#[test]
fn controller_only_node_needs_no_broker_credentials() {
    let controller = [
        "process.roles=controller",
        "listeners=CONTROLLER://localhost:9093",
        "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=SASL_PLAINTEXT",
    ];
    assert_eq!(load(&controller).unwrap().to_brokers, None);
    let login = [INTER_BROKER, PLAIN, BROKER_PLAIN, USERS];
    assert!(load(&[&controller[..], &login].concat()).unwrap().to_brokers.is_some());
}

/// Docker images and systemd units pass the JAAS file through `KAFKA_OPTS`.
#[test]
fn reads_users_from_jaas_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("kafka_server_jaas.conf");
    let module = USERS.split_once('=').unwrap().1;
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required \
        username=\"node\" password=\"3\";";
    std::fs::write(&file, format!("KafkaServer {{\n{scram}\n{module}\n}};\n")).unwrap();
    let option = format!("-Xmx1g -Djava.security.auth.login.config={}", file.display());
    let load = |mechanism: &str| {
        let enabled = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256";
        let overrides = [LISTENER, INTER_BROKER, enabled].map(str::to_owned).to_vec();
        let mechanism = format!("sasl.mechanism.inter.broker.protocol={mechanism}");
        let sources = Sources {
            overrides: [overrides, vec![mechanism]].concat(),
            environment: vec![("KAFKA_OPTS".to_owned(), option.clone())],
            file: None,
        };
        BrokerConfig::load(&sources).unwrap().config.sasl
    };
    let sasl = load("PLAIN");
    assert_eq!(
        sasl.listener("SASL_PLAINTEXT").unwrap().mechanisms[0].jaas.plain_password("alice"),
        Some("2")
    );
    assert_eq!(sasl.to_brokers.unwrap().user, "admin");
    assert_eq!(load("SCRAM-SHA-256").to_brokers.unwrap().user, "node");
}

#[test]
fn a_custom_callback_handler_prevents_startup() {
    for (mechanism, built_in) in [
        ("plain", "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler"),
        (
            "scram-sha-512",
            "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
        ),
    ] {
        let with = |class: &str| {
            let handler = format!(
                "listener.name.sasl_plaintext.{mechanism}.sasl.server.callback.handler.class={class}"
            );
            let enabled = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512";
            load(&[LISTENER, INTER_BROKER, enabled, BROKER_PLAIN, USERS, &handler])
        };
        assert!(with(built_in).is_ok());
        let error = with("com.example.Ldap").unwrap_err();
        assert!(error.contains("com.example.Ldap: Barnabas cannot load Java classes"), "{error}");
    }
}

#[test]
fn only_the_alternate_listener_also_accepts_node_credentials() {
    let users = USERS.replace("sasl_plaintext", "next");
    let with_alternate = |name: &str| {
        load(&[
            "listeners=OLD://localhost:9092,NEXT://localhost:9094",
            "listener.security.protocol.map=OLD:PLAINTEXT,NEXT:SASL_PLAINTEXT",
            "inter.broker.listener.name=OLD",
            &format!("barnabas.inter.broker.alternate.listener.name={name}"),
            PLAIN,
            BROKER_PLAIN,
            &users,
        ])
    };
    assert_eq!(with_alternate("").unwrap().node_identities().count(), 0);
    assert!(with_alternate("next").unwrap().listener("NEXT").unwrap().node_identity.is_some());
    assert!(with_alternate("other").unwrap_err().contains("listeners: OLD, NEXT"));
}
