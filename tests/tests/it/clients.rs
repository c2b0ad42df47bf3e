//! Third-party clients against Barnabas and Kafka: kcat, and one program per client library that runs the scenario in
//! `tests/clients/README.md`.

mod kcat;
#[path = "../../clients/rdkafka/conversation.rs"]
mod rdkafka;
mod retries;

use crate::differential::compare_with_kafka;
use std::process::Command;
use tests::environment::workspace;
use tests::tool::output_of;

/// Runs a client's scenario against both brokers, on a topic named after the client.
pub(crate) fn run_client_scenario(client: &str) {
    compare_with_kafka(|bootstrap| converse(client, bootstrap));
}

/// Returns the output of a client's scenario.
fn converse(client: &str, bootstrap: &str) -> String {
    let mut command = Command::new(workspace().join("tests/clients/run"));
    output_of(command.args([client, bootstrap, client]), "").ok()
}

macro_rules! clients {
    (#[$ignore:meta] $($test:ident: $client:literal;)*) => {$(
        #[test]
        #[$ignore]
        fn $test() {
            run_client_scenario($client);
        }
    )*};
}

clients! {
    #[ignore = "needs Python; run ./test full"]
    aiokafka: "aiokafka";
    confluent_kafka: "confluent-kafka";
    kafka_python: "kafka-python";
}

clients! {
    #[ignore = "needs Go; run ./test full"]
    franz_go: "franz-go";
    kafka_go: "kafka-go";
    sarama: "sarama";
}

clients! {
    #[ignore = "needs Node.js; run ./test full"]
    kafkajs: "kafkajs";
    platformatic_kafka: "platformatic-kafka";
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn java() {
    run_client_scenario("java");
}

#[test]
fn rdkafka_crate() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    compare_with_kafka(|bootstrap| runtime.block_on(rdkafka::converse(bootstrap, "rdkafka")));
}
