//! Secured services. Each must accept the users that its original image accepts, and no others.

use std::fs;

use tests::environment::workspace;
use tests::secured::TestCa;

use super::*;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

impl Service {
    /// Creates a service with one listener, `APP`, and with its own directory in place of `/bitnami/kafka/config`.
    fn bitnami(protocol: &str, variables: &[&str]) -> Self {
        let mut service = Self::new(variables);
        service.variables.extend([
            format!("KAFKA_MOUNTED_CONF_DIR={}", service.directory.path().display()),
            format!("KAFKA_CFG_LISTENERS=APP://{}", service.address),
            format!("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APP:{protocol}"),
        ]);
        service.variables.retain(|variable| !variable.starts_with("KAFKA_ADVERTISED_HOST_NAME"));
        service
    }

    /// Writes a `server.properties` with one listener and the SCRAM user `app`, and returns its path.
    fn mount(&self, protocol: &str) -> String {
        let directory = self.directory.path().display();
        let path = format!("{directory}/server.properties");
        let text = format!(
            "listeners={protocol}://{}\nlog.dirs={directory}/data\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n\
             listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={SCRAM}\n\
             barnabas.add.scram=SCRAM-SHA-512=[name=app,password=secret]\n",
            self.address
        );
        fs::write(&path, text).unwrap();
        path
    }

    fn log_in(&self, mechanism: &str, user: &str, password: &str) -> ToolOutput {
        self.run(&format!(
            "topic list -X security.protocol=SASL_PLAINTEXT --sasl-mechanism {mechanism} --user {user} \
             --password {password}"
        ))
    }

    /// Asserts that only the user of [`Service::mount`] can log in.
    fn assert_file_applies(&self) {
        let _ = self.log_in("SCRAM-SHA-512", "app", "secret").ok();
        assert_contains(&self.log_in("PLAIN", "app", "secret").failed(), &["authentication"]);
    }
}

#[test]
fn a_file_for_bitnamis_image_replaces_the_variables() {
    let service = Service::bitnami("PLAINTEXT", &[]);
    service.mount("SASL_PLAINTEXT");
    let process = service.start();
    service.assert_file_applies();
    assert_contains(&process.output(), &["replaces the variables", "has no users"]);
}

#[test]
fn a_file_must_not_replace_variables_with_more_security() {
    let service = Service::bitnami("SASL_PLAINTEXT", &[]);
    service.mount("PLAINTEXT");
    assert_contains(&service.rejection(), &["would enable SASL", "add those configs to the file"]);

    let authorizer = format!("KAFKA_CFG_AUTHORIZER_CLASS_NAME={AUTHORIZER}");
    let mut service = Service::bitnami("SASL_PLAINTEXT", &[&authorizer]);
    service.mount("SASL_PLAINTEXT");
    assert_contains(&service.rejection(), &["would enable an authorizer", "remove the variables"]);
    service.variables.retain(|variable| *variable != authorizer);
    let _process = service.start();
}

#[test]
fn bitnamis_client_users_log_in_but_not_its_default_user() {
    let mut service = Service::bitnami("SASL_PLAINTEXT", &[]);
    assert_contains(&service.rejection(), &["set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"]);
    let users = ["KAFKA_CLIENT_USERS=other,app", "KAFKA_CLIENT_PASSWORDS=x,se\"c]ret"];
    service.variables.extend(users.map(String::from));
    let _process = service.start();
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let _ = service.log_in(mechanism, "app", "se\"c]ret").ok();
        let _ = service.log_in(mechanism, "user", "bitnami").failed();
    }
}

#[test]
fn bitnamis_certificates_and_an_escaped_mapping_rule_identify_a_client() {
    let service = Service::bitnami(
        "SSL",
        &[
            "KAFKA_TLS_TYPE=PEM",
            r"KAFKA_SSL_PRINCIPAL_MAPPING_RULES=RULE:^CN=(\\w+)$/$1/,DEFAULT",
            &format!("KAFKA_CFG_AUTHORIZER_CLASS_NAME={AUTHORIZER}"),
            "KAFKA_CFG_SUPER_USERS=User:admin",
        ],
    );
    assert_contains(&service.rejection(), &["mount kafka.keystore.pem and kafka.keystore.key"]);
    let certs = service.directory.path().join("certs");
    fs::create_dir(&certs).unwrap();
    let authority = TestCa::new(&certs);
    let node = fs::read_to_string(authority.certificate("node").pem()).unwrap();
    let (key, chain) = node.split_at(node.find("-----BEGIN CERTIFICATE").unwrap());
    fs::write(certs.join("kafka.keystore.key"), key).unwrap();
    fs::write(certs.join("kafka.keystore.pem"), chain).unwrap();
    fs::copy(authority.pem(), certs.join("kafka.truststore.pem")).unwrap();
    let _process = service.start();

    let create = format!("topic create t --tls-ca {}", authority.pem().display());
    let as_user = |user| {
        let certificate = authority.certificate(user).pem();
        service.run(&format!("{create} --tls-cert {}", certificate.display()))
    };
    assert_contains(&service.run(&create).failed(), &["certificate"]);
    let _ = as_user("alice").failed();
    let _ = as_user("admin").ok();
}

#[test]
fn the_variables_that_replace_zookeeper_secure_the_controller_listener() {
    let mut service = Service::bitnami(
        "SASL_PLAINTEXT",
        &[
            "KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181",
            "KAFKA_CFG_BROKER_ID=0",
            "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN",
            "KAFKA_INTER_BROKER_PASSWORD=secret",
        ],
    );
    let output = service.rejection();
    assert_contains(&output, &["CONTROLLER:SASL_PLAINTEXT"]);
    let controller = format!("127.0.0.1:{}", free_port());
    for line in output.lines().filter_map(|line| line.strip_prefix("  ")) {
        let line = line.replace("ID@HOST:9190,ID@HOST:9190,...", &format!("0@{controller}"));
        service.variables.push(line.replace("//:9190", &format!("//{controller}")));
    }
    assert_contains(&service.rejection(), &["set KAFKA_CONTROLLER_PASSWORD"]);
    service.variables.push("KAFKA_CONTROLLER_PASSWORD=other".to_owned());
    let _process = service.start();
    let _ = service.log_in("PLAIN", "user", "secret").ok();
}

#[test]
fn kafka_server_start_reads_only_its_file() {
    let mut service = Service::new(&[]);
    service.variables.push(format!("KAFKA_LISTENERS=PLAINTEXT://{}", service.address));
    let file = service.mount("SASL_PLAINTEXT");
    std::os::unix::fs::symlink(barnabas_binary(), service.directory.path().join("barnabas"))
        .unwrap();
    let mut command = Command::new("env");
    command.arg("-i").args(&service.variables);
    command.arg(format!("PATH={}", service.directory.path().display()));
    command.arg(workspace().join("packaging/container/root/opt/kafka/bin/kafka-server-start.sh"));
    let process = Process::start("barnabas", command.args([&file, "--override", "node.id=7"]));
    let _ = process.wait_for_line("Ready in");
    service.assert_file_applies();
    let meta = fs::read_to_string(service.directory.path().join("data/meta.properties")).unwrap();
    assert_contains(&meta, &["node.id=7"]);
}

#[test]
fn keytool_fails_and_names_other_ways_to_provide_keystores() {
    let keytool = workspace().join("packaging/container/root/opt/kafka/bin/keytool");
    let output = output_of(Command::new(keytool).arg("-importkeystore"), "");
    assert!(!output.success);
    assert_contains(&output.stderr, &["create the keystores on the host", "use PEM files"]);
}
