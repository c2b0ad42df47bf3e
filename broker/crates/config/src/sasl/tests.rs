//! Tests of valid and invalid SASL configs.

use super::*;
use crate::{BrokerConfig, Sources};

const LISTENER: &str = "listeners=SASL_PLAINTEXT://localhost:9092";
const BETWEEN: &str = "security.inter.broker.protocol=SASL_PLAINTEXT";
const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
const BETWEEN_PLAIN: &str = "sasl.mechanism.inter.broker.protocol=PLAIN";
const USERS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=\"admin\" password=\"1\" user_admin=\"1\" user_alice=\"2\";";

fn load(overrides: &[&str]) -> Result<SaslConfig, String> {
    let overrides = overrides.iter().map(|given| (*given).to_owned()).collect();
    let sources = Sources { overrides, ..Sources::default() };
    BrokerConfig::load(&sources).map(|loaded| loaded.config.sasl).map_err(|why| why.to_string())
}

#[test]
fn plain_has_its_users_and_its_own_name() {
    let sasl = load(&[LISTENER, BETWEEN, PLAIN, BETWEEN_PLAIN, USERS]).unwrap();
    let listener = sasl.listener("SASL_PLAINTEXT").unwrap();
    assert_eq!(listener.nodes, sasl.to_brokers);
    let [plain] = &listener.mechanisms[..] else { panic!("{sasl:?}") };
    assert_eq!((plain.mechanism, plain.max_reauth), (SaslMechanism::Plain, None));
    assert_eq!(plain.jaas.plain_users().collect::<Vec<_>>(), ["admin", "alice"]);
    let identity = sasl.to_brokers.as_ref().unwrap();
    assert_eq!((&*identity.user, &*identity.password), ("admin", "1"));
    assert!(!format!("{sasl:?}").contains("password"));
    let fewer = USERS.replace("user_alice=\"2\"", "");
    let fewer = load(&[LISTENER, BETWEEN, PLAIN, BETWEEN_PLAIN, &fewer]).unwrap();
    assert_eq!(sasl.users_missing_in(&fewer), [("SASL_PLAINTEXT", "alice")]);
    assert_eq!(fewer.users_missing_in(&sasl), []);
}

#[test]
fn a_session_may_end_by_listener_and_mechanism() {
    let ms = |more: &[&str]| {
        let all = [&[LISTENER, BETWEEN, PLAIN, BETWEEN_PLAIN, USERS], more].concat();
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
fn each_mistake_has_its_sentence() {
    let all = [LISTENER, BETWEEN, PLAIN, BETWEEN_PLAIN, USERS];
    let with = |at: usize, instead: &'static str| {
        let mut all = all.to_vec();
        all[at] = instead;
        load(&all).unwrap_err()
    };
    const NONE: &str = "log.dirs=/tmp/none";
    const EMPTY: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required \
        username=\"admin\" password=\"\" user_admin=\"1\";";
    for (at, instead, said) in [
        (2, NONE, "GSSAPI (Kerberos, the default) is not implemented yet"),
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
        let sentence = with(at, instead);
        assert!(sentence.contains(said), "{instead}: {sentence}");
    }
    let nobody = USERS.split(" user_").next().unwrap().to_owned() + ";";
    let nobody = [LISTENER, BETWEEN, PLAIN, BETWEEN_PLAIN, &nobody];
    let sentence = load(&nobody).unwrap_err();
    assert!(sentence.contains("PLAIN on listener SASL_PLAINTEXT has no users;"), "{sentence}");
    let sentence = load(&[&nobody[..], &["sasl.jaas.config=a.B required;"]].concat()).unwrap_err();
    assert!(sentence.contains("without the listener and mechanism prefix"), "{sentence}");
}

#[test]
fn who_is_alone_logs_in_nowhere() {
    assert_eq!(load(&[LISTENER, PLAIN, USERS]).unwrap().to_brokers, None);
    let others = [
        "listeners=SASL_PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
        "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    ];
    let sentence = load(&[&others[..], &[PLAIN, USERS]].concat()).unwrap_err();
    assert!(sentence.contains("sasl.mechanism.inter.broker.protocol"), "{sentence}");
}

#[test]
fn a_controller_may_have_no_login_for_brokers() {
    let controller = [
        "process.roles=controller",
        "listeners=CONTROLLER://localhost:9093",
        "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093",
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=SASL_PLAINTEXT",
    ];
    assert_eq!(load(&controller).unwrap().to_brokers, None);
    let login = [BETWEEN, PLAIN, BETWEEN_PLAIN, USERS];
    assert!(load(&[&controller[..], &login].concat()).unwrap().to_brokers.is_some());
}

/// Docker images and systemd units pass the JAAS file through `KAFKA_OPTS`.
#[test]
fn users_may_stand_in_a_jaas_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("kafka_server_jaas.conf");
    let module = USERS.split_once('=').unwrap().1;
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required \
        username=\"node\" password=\"3\";";
    std::fs::write(&file, format!("KafkaServer {{\n{scram}\n{module}\n}};\n")).unwrap();
    let option = format!("-Xmx1g -Djava.security.auth.login.config={}", file.display());
    let load = |mechanism: &str| {
        let enabled = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256";
        let overrides = [LISTENER, BETWEEN, enabled].map(str::to_owned).to_vec();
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
            load(&[LISTENER, BETWEEN, enabled, BETWEEN_PLAIN, USERS, &handler])
        };
        assert!(with(built_in).is_ok());
        let error = with("com.example.Ldap").unwrap_err();
        assert!(error.contains("com.example.Ldap: Barnabas cannot load Java classes"), "{error}");
    }
}
