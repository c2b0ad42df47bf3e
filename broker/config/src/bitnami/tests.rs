//! Loads configurations that were written for Bitnami's image.

use super::*;
use crate::tls::{ClientAuth, StoreSource};
use crate::{BrokerConfig, LoadedConfig, Sources};

const SASL: &str = "CFG_LISTENERS=APP://:1,INTERNAL://:2,CONTROLLER://:3 \
    CFG_LISTENER_SECURITY_PROTOCOL_MAP=APP:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
    CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER CFG_INTER_BROKER_LISTENER_NAME=INTERNAL \
    CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256 CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN \
    INTER_BROKER_USER=broker INTER_BROKER_PASSWORD=b CONTROLLER_PASSWORD=c";

/// Loads `KAFKA_` variables and mounted files. `%` in a variable stands for the mounted directory.
fn load(variables: &str, files: &[(&str, &str)]) -> Result<LoadedConfig, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    std::fs::create_dir(directory.path().join("certs")).unwrap();
    for (name, text) in files {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let all = format!("MOUNTED_CONF_DIR=% CFG_LOG_DIRS=% {variables}").replace('%', path);
    let pairs = all.split_whitespace().filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned()));
    let environment = pairs.collect::<std::collections::BTreeMap<_, _>>().into_iter().collect();
    BrokerConfig::load(&Sources { environment, ..Sources::default() }).map_err(|it| it.to_string())
}

fn plain_users(config: &BrokerConfig, listener: &str) -> Vec<String> {
    let jaas = &config.sasl.listener(listener).unwrap().mechanisms[0].jaas;
    let entry = |user| format!("{user}:{}", jaas.plain_password(user).unwrap());
    jaas.plain_users().map(entry).collect()
}

#[test]
fn each_listener_accepts_the_users_of_its_role() {
    let clients = r#"CLIENT_USERS=a@x;z CLIENT_PASSWORDS=p"\,q"#;
    let LoadedConfig { config, .. } = load(&format!("{SASL} {clients}"), &[]).unwrap();
    assert_eq!(config.unknown_key_messages(), [""; 0]);
    assert_eq!(plain_users(&config, "APP"), [r#"a@x:p"\"#, "z:q"]);
    assert_eq!(plain_users(&config, "INTERNAL"), [r#"a@x:p"\"#, "broker:b", "z:q"]);
    assert_eq!(plain_users(&config, "CONTROLLER"), ["controller_user:c"]);
    assert_eq!(config.sasl.listener("CONTROLLER").unwrap().mechanisms.len(), 1);
    assert_eq!(config.sasl.to_brokers.unwrap().user, "broker");
    assert_eq!(
        format!("{:?}", config.controller.bootstrap_users).replace("SCRAM-SHA-", ""),
        "[256=[name=a@x], 256=[name=z], 512=[name=a@x], 512=[name=z], 256=[name=broker]]"
    );
}

#[test]
fn passwords_come_from_files_and_former_variables() {
    let variables = format!("{SASL} BROKER_USER=old CLIENT_PASSWORDS_FILE=%/secret");
    let config = load(&variables, &[("secret", "hush\n")]).unwrap().config;
    assert_eq!(plain_users(&config, "APP"), ["old:hush"]);
    assert_eq!(config.unknown_key_messages(), [""; 0]);
    assert!(load(&variables, &[]).unwrap_err().contains("/secret: No such file"));
}

#[test]
fn the_default_password_is_never_used() {
    for (variables, fix) in [
        ("", "set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"),
        ("CLIENT_USERS=a", "KAFKA_CLIENT_PASSWORDS must also be set"),
        ("CLIENT_USERS=a,b CLIENT_PASSWORDS=p", "one password for each of the 2 names"),
        ("CLIENT_PASSWORDS=p INTER_BROKER_PASSWORD=", "set KAFKA_INTER_BROKER_PASSWORD"),
        ("CLIENT_PASSWORDS=p CONTROLLER_PASSWORD=", "set KAFKA_CONTROLLER_PASSWORD"),
    ] {
        let message = load(&format!("{SASL} {variables}"), &[]).unwrap_err();
        assert!(message.contains(fix), "{variables}: {message}");
    }
    // A node with data may have SCRAM users.
    assert!(load(SASL, &[("meta.properties", "")]).is_ok());
}

#[test]
fn a_mounted_jaas_file_provides_the_missing_credentials() {
    let jaas = "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required \
                username=\"n\" password=\"p\" user_n=\"p\"; };";
    let node = "CFG_LISTENERS=SASL_PLAINTEXT://:1 CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN";
    let options = format!("OPTS=-Djava.security.auth.login.config={CONFIG_DIR}/kafka_jaas.conf");
    for variables in ["", &options, "CLIENT_PASSWORDS=x"] {
        let loaded = load(&format!("{node} {variables}"), &[("kafka_jaas.conf", jaas)]).unwrap();
        assert_eq!(plain_users(&loaded.config, "SASL_PLAINTEXT"), ["n:p"], "{variables}");
    }
    let generated = load(&format!("{SASL} {options} CLIENT_PASSWORDS=x"), &[]).unwrap();
    assert_eq!(plain_users(&generated.config, "APP"), ["user:x"]);
}

#[test]
fn the_users_of_a_configured_module_stay() {
    let module = r"org.apache.kafka.common.security.plain.PlainLoginModule\trequired\tuser_a=b;";
    let own = format!("CFG_LISTENER_NAME_APP_PLAIN_SASL_JAAS_CONFIG={module}");
    let loaded = load(&format!("{SASL} {own} CLIENT_PASSWORDS=x"), &[]).unwrap();
    assert_eq!(plain_users(&loaded.config, "APP"), ["a:b", "user:x"]);
}

#[test]
fn mounted_certificates_require_client_certificates_by_default() {
    let stores = [("certs/kafka.keystore.jks", "k"), ("certs/kafka.truststore.jks", "t")];
    let tls = |variables: &str, files| {
        let loaded = load(&format!("CFG_LISTENERS=SSL://:1 {variables}"), files)?;
        Ok::<_, String>(loaded.config.tls("SSL").unwrap())
    };
    let derived = tls("CERTIFICATE_PASSWORD=p", &stores[..]).unwrap();
    assert_eq!(derived.client_auth, ClientAuth::Required);
    let truststore = derived.truststore.unwrap();
    assert!(matches!(truststore.source, StoreSource::File(path) if path.ends_with(stores[1].0)));
    assert!(truststore.password.is_some() && derived.keystore.unwrap().password.is_some());
    for variable in ["TLS_CLIENT_AUTH", "TLS_SSL_CLIENT_AUTH", "CFG_SSL_CLIENT_AUTH"] {
        assert_eq!(
            tls(&format!("{variable}=none"), &stores).unwrap().client_auth,
            ClientAuth::None
        );
    }
    assert_eq!(tls("CFG_SSL_KEYSTORE_LOCATION=/k", &[]).unwrap().client_auth, ClientAuth::None);
    for (variables, files, fix) in [
        ("", &stores[..0], "mount kafka.keystore.jks in /bitnami/kafka/config/certs"),
        ("", &stores[..1], "mount kafka.truststore.jks"),
        ("TLS_TYPE=PEM", &stores, "mount kafka.keystore.pem and kafka.keystore.key"),
        ("TLS_TYPE=DER", &stores, "expected JKS or PEM"),
        ("TLS_CLIENT_AUTH=none CFG_SSL_CLIENT_AUTH=required", &stores, "remove one of them"),
    ] {
        let message = tls(variables, files).unwrap_err();
        assert!(message.contains(fix), "{variables}: {message}");
    }
}

#[test]
fn only_the_default_for_client_certificates_is_logged_with_its_variable() {
    let stores = [("certs/kafka.keystore.jks", "k"), ("certs/kafka.truststore.jks", "t")];
    let warns = |variables: &str| {
        let loaded = load(&format!("CFG_LISTENERS=SSL://:1 {variables}"), &stores).unwrap();
        loaded.warnings.iter().any(|warning| warning.contains("set KAFKA_TLS_CLIENT_AUTH"))
    };
    assert!(warns(""));
    for variable in ["TLS_CLIENT_AUTH", "TLS_SSL_CLIENT_AUTH", "CFG_SSL_CLIENT_AUTH"] {
        for value in ["required", "none"] {
            assert!(!warns(&format!("{variable}={value}")), "{variable}={value}");
        }
    }
}

#[test]
fn the_cluster_id_applies_only_to_a_new_node() {
    assert_eq!(load("CLUSTER_ID=a", &[]).unwrap().config.cluster_id.unwrap(), "a");
    assert_eq!(load("CLUSTER_ID=a", &[("meta.properties", "")]).unwrap().config.cluster_id, None);
}

#[test]
fn commands_and_scripts_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let check = |variables: &Settings| reject_scripts(variables, directory.path());
    std::fs::write(directory.path().join("README"), "").unwrap();
    assert!(check(&Settings::new()).is_ok());
    let command = Settings::from([("KAFKA_NODE_ID_COMMAND".to_owned(), built_in("echo 1"))]);
    assert!(check(&command).unwrap_err().to_string().contains("set KAFKA_CFG_NODE_ID"));
    std::fs::write(directory.path().join("acls.sh"), "").unwrap();
    assert!(check(&Settings::new()).unwrap_err().to_string().contains("acls.sh; mount it"));
}
