//! Old client releases run the same scenario as the current releases in `clients.rs`.

use crate::clients::run_client_scenario;

#[test]
#[ignore = "run ./test ecosystem"]
fn confluent_kafka() {
    run_client_scenario("confluent-kafka-old");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn java() {
    run_client_scenario("java-old");
}
