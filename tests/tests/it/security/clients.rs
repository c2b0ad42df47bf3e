//! Third-party clients over TLS and SASL with minimal permissions, and clients during certificate rotation and user
//! deletion.

use std::fs;
use std::process::Command;
use std::thread;

use tests::cluster::wait_until;
use tests::environment::workspace;
use tests::process::Process;
use tests::secured::{Access, Secured, password};
use tests::tool::{kcat, kcat_command, output_of, run_kcat};

use super::certificates::served_certificate;
use crate::differential::assert_matches_kafka;

const CLIENTS: [&str; 5] = ["confluent-kafka", "franz-go", "java", "kafka-python", "sarama"];

/// Runs one of Kafka's tools as the admin user.
fn admin(secured: &Secured, bootstrap: &str, name: &str, args: &str) {
    let _ = secured.admin().run(name, bootstrap, args).ok();
}

/// Creates the user alice with full access to resources whose names start with `letters-`.
pub(super) fn create_alice(secured: &Secured, bootstrap: &str) {
    let scram = format!("SCRAM-SHA-512=[password={}]", password("alice"));
    let create = format!("--alter --entity-type users --entity-name alice --add-config {scram}");
    admin(secured, bootstrap, "kafka-configs", &create);
    let allow = "--add --allow-principal User:alice --operation All --resource-pattern-type prefixed \
                 --topic letters- --group letters- --transactional-id letters-";
    admin(secured, bootstrap, "kafka-acls", allow);
}

/// Runs the scenario with every client and returns their transcripts in order.
fn run_clients(secured: &Secured, bootstrap: &str) -> String {
    create_alice(secured, bootstrap);
    let Access { authority, login, .. } = secured.access("alice");
    let authority = authority.expect("TLS");
    let login = login.expect("SASL");
    let run_client = |client: &str| {
        let mut command = Command::new(workspace().join("tests/clients/run"));
        command.env("KAFKA_CA", &authority).env("KAFKA_USER", &login.user);
        command.env("KAFKA_PASSWORD", &login.password);
        let output = output_of(command.args([client, bootstrap, &format!("letters-{client}")]), "");
        format!("{client}:\n{}", output.ok())
    };
    thread::scope(|scope| {
        let threads = CLIENTS.map(|client| scope.spawn(move || run_client(client)));
        threads.map(|handle| handle.join().expect("the client succeeds")).concat()
    })
}

/// Returns the last line of the first certificate in a PEM file.
fn signature(pem: &str) -> &str {
    let (certificate, _) = pem.split_once("-----END CERTIFICATE").expect("a certificate");
    certificate.trim_end().rsplit('\n').next().expect("a line")
}

#[test]
#[ignore = "needs kcat and OpenSSL; run ./test full"]
fn certificate_rotation_does_not_affect_a_producer() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let broker = secured.node().start();
    let bootstrap = broker.bootstrap();
    let access = secured.admin().kcat();
    let write = format!("{access} -P -t letters -X enable.idempotence=true");
    let mut writer = Process::start("kcat", &mut kcat_command(&bootstrap, &write));
    let mut written = 0;
    let mut write_one = || {
        writer.write_line("letter");
        written += 1;
    };
    write_one();
    let _ = secured.authority().issue("node");
    let new = fs::read_to_string(secured.authority().certificate("node").pem()).unwrap();
    wait_until("the new certificate is served", || {
        write_one();
        // New connections must work too.
        let _ = kcat(&bootstrap, &format!("{access} -L"), "");
        served_certificate(&bootstrap).contains(signature(&new)).then_some(())
    });
    write_one();
    assert!(writer.wait_for_end().success(), "{}", writer.output());
    assert_eq!(writer.output(), "");
    let read = kcat(&bootstrap, &format!("{access} -C -t letters -o beginning -e -q"), "");
    assert_eq!(read.lines().count(), written);
}

#[test]
#[ignore = "needs Java and kcat; run ./test full"]
fn deleted_user_is_disconnected_immediately() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let mut cluster = secured.cluster();
    cluster.start_all();
    let bootstrap = cluster.bootstrap();
    create_alice(&secured, &bootstrap);
    let access = secured.access("alice").with_mechanism("SCRAM-SHA-512").kcat();
    let _ = kcat(&bootstrap, &format!("{access} -P -t letters-1"), "one\n");
    let read = format!("-m 50 {access} -C -u -t letters-1 -o beginning");
    let reader = Process::start("kcat", &mut kcat_command(&bootstrap, &read));
    let _ = reader.wait_for_line("one");
    let delete = "--alter --entity-type users --entity-name alice --delete-config SCRAM-SHA-512";
    admin(&secured, &bootstrap, "kafka-configs", delete);
    let _ = reader.wait_for_line("Disconnected");
    let rejected = run_kcat(&bootstrap, &format!("{access} -L"), "").failed();
    assert!(rejected.contains("Authentication failed"), "{rejected}");
}

mod ecosystem {
    use super::*;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn third_party_clients_authenticate() {
        let secured = Secured::new("SASL_SSL").with_authorizer();
        let broker = secured.node().start();
        let ours = run_clients(&secured, &broker.bootstrap());
        broker.stop();
        assert_matches_kafka(&ours, || run_clients(&secured, &secured.kafka().bootstrap()));
    }
}
