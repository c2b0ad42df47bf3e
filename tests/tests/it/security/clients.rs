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

use super::certificates::served;
use crate::against::assert_same;

const CLIENTS: [&str; 5] = ["confluent-kafka", "franz-go", "java", "kafka-python", "sarama"];

/// Runs one of Kafka's tools as the admin user.
fn admin(secured: &Secured, bootstrap: &str, name: &str, words: &str) {
    let _ = secured.admin().run(name, bootstrap, words).ok();
}

/// Creates the user alice with full access to resources whose names start with `letters-`.
pub(super) fn let_in_alice(secured: &Secured, bootstrap: &str) {
    let scram = format!("SCRAM-SHA-512=[password={}]", password("alice"));
    let make = format!("--alter --entity-type users --entity-name alice --add-config {scram}");
    admin(secured, bootstrap, "kafka-configs", &make);
    let allow = "--add --allow-principal User:alice --operation All --resource-pattern-type prefixed \
                 --topic letters- --group letters- --transactional-id letters-";
    admin(secured, bootstrap, "kafka-acls", allow);
}

/// Runs the scenario with every client and returns their transcripts in order.
fn converse(secured: &Secured, bootstrap: &str) -> String {
    let_in_alice(secured, bootstrap);
    let Access { authority, login, .. } = secured.access("alice");
    let (authority, login) = (authority.expect("TLS"), login.expect("SASL"));
    let hold = |client: &str| {
        let mut command = Command::new(workspace().join("tests/clients/run"));
        command.env("KAFKA_CA", &authority).env("KAFKA_USER", &login.user);
        command.env("KAFKA_PASSWORD", &login.password);
        let said = output_of(command.args([client, bootstrap, &format!("letters-{client}")]), "");
        format!("{client}:\n{}", said.ok())
    };
    thread::scope(|scope| {
        let talks = CLIENTS.map(|client| scope.spawn(move || hold(client)));
        talks.map(|talk| talk.join().expect("the client succeeds")).concat()
    })
}

#[test]
fn the_worlds_clients_get_in() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let broker = secured.node().start();
    let ours = converse(&secured, &broker.bootstrap());
    broker.stop();
    assert_same(&ours, &converse(&secured, &secured.kafka().bootstrap()));
}

/// Returns the last line of the first certificate in a PEM file.
fn signature(pem: &str) -> &str {
    let (certificate, _) = pem.split_once("-----END CERTIFICATE").expect("a certificate");
    certificate.trim_end().rsplit('\n').next().expect("a line")
}

#[test]
fn who_writes_notices_no_new_certificate() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let broker = secured.node().start();
    let bootstrap = broker.bootstrap();
    let access = secured.admin().kcat();
    let write = format!("{access} -P -t letters -X enable.idempotence=true");
    let mut writer = Process::start("kcat", &mut kcat_command(&bootstrap, &write));
    let mut written = 0;
    let mut write_one = || {
        writer.tell("letter");
        written += 1;
    };
    write_one();
    let _ = secured.authority().issue("node");
    let new = fs::read_to_string(secured.authority().certificate("node").pem()).unwrap();
    wait_until("the new certificate is served", || {
        write_one();
        // New connections must work too.
        let _ = kcat(&bootstrap, &format!("{access} -L"), "");
        served(&bootstrap).contains(signature(&new)).then_some(())
    });
    write_one();
    assert!(writer.wait_for_end().success(), "{}", writer.output());
    assert_eq!(writer.output(), "");
    let read = kcat(&bootstrap, &format!("{access} -C -t letters -o beginning -e -q"), "");
    assert_eq!(read.lines().count(), written);
}

#[test]
fn a_user_who_is_deleted_is_out_at_once() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let mut cluster = secured.cluster();
    cluster.start_all();
    let bootstrap = cluster.bootstrap();
    let_in_alice(&secured, &bootstrap);
    let access = secured.access("alice").by("SCRAM-SHA-512").kcat();
    let _ = kcat(&bootstrap, &format!("{access} -P -t letters-1"), "one\n");
    let read = format!("-m 50 {access} -C -u -t letters-1 -o beginning");
    let reader = Process::start("kcat", &mut kcat_command(&bootstrap, &read));
    let _ = reader.wait_for_line("one");
    let delete = "--alter --entity-type users --entity-name alice --delete-config SCRAM-SHA-512";
    admin(&secured, &bootstrap, "kafka-configs", delete);
    let _ = reader.wait_for_line("Disconnected");
    let refused = run_kcat(&bootstrap, &format!("{access} -L"), "").failed();
    assert!(refused.contains("Authentication failed"), "{refused}");
}
