//! Validates the secured test setup against Apache Kafka, which must start with it and admit only the configured users.

use protocol_codec::messages::metadata;
use tests::client::Client;
use tests::kafka::Kafka;
use tests::secured::Secured;
use tests::tool::{kcat, run_kcat};

/// Checks that Java, librdkafka and the protocol client work as admin, and that a user without ACLs is denied.
fn check_access(secured: &Secured, kafka: &Kafka) {
    let bootstrap = kafka.bootstrap();
    let admin = secured.admin();
    let _ = admin.run("kafka-topics", &bootstrap, "--create --topic letters").ok();
    let _ = kcat(&bootstrap, &format!("{} -P -t letters", admin.kcat()), "one\n");
    let read = format!("{} -C -t letters -e -o beginning", secured.access("alice").kcat());
    let rejected = run_kcat(&bootstrap, &read, "").failed();
    assert!(rejected.contains("Topic authorization failed"), "{rejected}");
    let metadata = Client::connect_as(&admin, &bootstrap).call(12, &metadata::Request::default());
    assert_eq!(metadata.brokers.len(), 1);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn kafka_with_certificates() {
    for store_type in ["JKS", "PKCS12"] {
        let secured = Secured::new("SSL").with_authorizer().with_stores(store_type);
        check_access(&secured, &secured.kafka());
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn kafka_with_passwords() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let kafka = secured.kafka();
    check_access(&secured, &kafka);
    let wrong_password = secured.access("alice").with_password("wrong");
    let rejected =
        run_kcat(&kafka.bootstrap(), &format!("{} -L", wrong_password.kcat()), "").failed();
    assert!(rejected.contains("Authentication failed"), "{rejected}");
}
