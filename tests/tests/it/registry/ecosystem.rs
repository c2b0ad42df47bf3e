//! Confluent's Python and JavaScript serializers and franz-go exchange records through a cluster.

use std::process::Command;

use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::Cluster;
use tests::environment::{barnabas_binary, workspace};
use tests::process::Process;
use tests::registry::{Registry, TOPIC};
use tests::tool::output_of;
use tests::topics::create_topic;

use super::full_validation::FULL;
use super::identity::{OUTER_DESCRIPTOR, nested_message};

const CLIENTS: [&str; 3] = ["registry-python", "registry-javascript", "registry-go"];

/// The customers of the orders in each topic. Python identifies the schema of `header` with a GUID in a header.
const CUSTOMERS: [&str; 4] = ["go", "header", "javascript", "python"];

#[test]
#[ignore = "run ./test ecosystem"]
fn serializers_exchange_all_formats_while_the_leader_is_killed() {
    let run = || Command::new(workspace().join("tests/clients/run"));
    for client in CLIENTS {
        assert!(run().arg(client).status().unwrap().success(), "failed to install {client}");
    }
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    let registries = Registry::on_cluster(&mut cluster);
    cluster.start_all();
    let mut urls = registries.each_ref().map(Registry::url);
    let mut clients = CLIENTS.map(|client| {
        // Each client prefers another node.
        urls.rotate_left(1);
        Process::start(client, run().arg(client).arg(cluster.bootstrap()).arg(urls.join(",")))
    });
    for (namespace, kills_leader) in [("healthy", false), ("failover", true)] {
        let topics = ["avro", "json", "protobuf"].map(|format| format!("{namespace}-{format}"));
        cluster.wait_until_healthy();
        for topic in &topics {
            create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), topic, 1, &FULL);
            let _ = cluster.leader(topic, 0, -1);
        }
        let mut victim = kills_leader.then(|| cluster.leader(TOPIC, 0, -1));
        for command in ["produce", "consume"] {
            for client in &mut clients {
                client.write_line(&format!("{command} {namespace}"));
            }
            if let Some(leader) = victim.take() {
                cluster.kill(leader);
            }
            for client in &clients {
                let _ = client.wait_for_line(&format!("finished {command} {namespace}"));
            }
        }
        cluster.start_all();
        for (topic, registry) in topics.iter().zip(&registries) {
            for client in &clients {
                let line = client.wait_for_line(&format!("read {topic}:"));
                assert_eq!(line, format!("read {topic}: {}", CUSTOMERS.join(" ")));
            }
            // Each client spells the schema differently.
            assert_eq!(registry.get(&format!("/subjects/{topic}-value/versions")).ok(), json!([1]));
            assert_cli_decodes(&cluster.bootstrap(), topic);
        }
    }
    for client in &mut clients {
        assert!(client.wait_for_end().success(), "{}", client.output());
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn protoc_compiles_the_returned_text_to_the_original_descriptor() {
    let (_node, broker, registry) = super::start();
    let fixtures = workspace().join("broker/features/schema/src/proto_file/fixtures");
    let input = format!("compare {0}/order.proto\ncompare {0}/legacy.proto\n", fixtures.display());
    let mut command = Command::new(workspace().join("tests/clients/run"));
    command.arg("registry-python").arg(broker.bootstrap()).arg(registry.url());
    assert_eq!(output_of(&mut command, &input).ok().matches("finished compare").count(), 2);
}

/// The registration of `Outer` has a `warning`, which the serializers must ignore.
#[test]
#[ignore = "run ./test ecosystem"]
fn nested_messages_and_avro_bytes_are_valid_and_decoded_as_they_were_written() {
    let (node, broker, registry) = super::start();
    let client = &mut Client::connect(&node.bootstrap());
    for language in ["python", "javascript"] {
        let topics = &["bytes", "nested", "normalized"].map(|name| format!("{language}-{name}"));
        for topic in topics {
            create_topic(client, topic, 1, &FULL);
        }
        let mut command = Command::new(workspace().join("tests/clients/run"));
        command.arg(format!("registry-{language}")).arg(broker.bootstrap()).arg(registry.url());
        let _ = output_of(&mut command, &format!("special {OUTER_DESCRIPTOR}\n")).ok();
        for topic in topics {
            let consume = |option: &str| {
                super::tools::run(&broker, &format!("consume {topic}{option}"), "").ok()
            };
            if topic.ends_with("bytes") {
                assert_eq!(consume(""), "\"hello\"\n");
                continue;
            }
            assert_eq!(consume(""), "{\"inner\":7}\n", "{topic}");
            // The magic byte, the ID, the number of indexes and the index of `Outer` precede the zigzag-encoded index.
            let index = consume(" --raw").as_bytes()[7] / 2;
            let text = registry.get(&format!("/subjects/{topic}-value/versions/1/schema")).body;
            assert_eq!(nested_message(&text, index.into()), "Inner", "{topic}");
        }
    }
}

fn assert_cli_decodes(bootstrap: &str, topic: &str) {
    let mut command = Command::new(barnabas_binary());
    let text = output_of(command.args(["consume", topic, "-b", bootstrap]), "").ok();
    let orders: Vec<Value> = text.lines().flat_map(serde_json::from_str::<Value>).collect();
    for name in CUSTOMERS {
        assert!(orders.contains(&json!({"customer": {"name": name}})), "{name}: {text}");
    }
}
