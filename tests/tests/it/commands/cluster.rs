//! `barnabas txn`, and `barnabas cluster` on a single broker. `ecosystem/tools/cluster.rs` covers three brokers.

use tests::client::Client;
use tests::transactions::Producer;

use super::{record_cli, run_cli, run_cli_until};
use crate::against::compare_with_kafka;

#[test]
fn finds_and_aborts_an_open_transaction() {
    compare_with_kafka(|bootstrap| {
        let _ = run_cli(bootstrap, "topic create commands-paid -p 2 -r 1").ok();
        let client = &mut Client::connect(bootstrap);
        // Skip producer ID 0, which could not be masked because it equals the partition number.
        let _ = Producer::start(client, "commands-first");
        let mut producer = Producer::start(client, "commands-payer");
        assert_eq!(producer.add_partition(client, 3, "commands-paid"), 0);
        let record = (1_700_000_000_000, b"1 crown".to_vec());
        assert_eq!(producer.append(client, 9, "commands-paid", &[record]), 0);
        let mut transcript = String::new();
        let open = run_cli_until(bootstrap, "txn open commands-paid", "commands-payer");
        // Kafka's producer IDs are larger, which also changes the column widths.
        let id = producer.id.to_string();
        let words = open.split_whitespace().map(|word| if word == id { "ID" } else { word });
        transcript += &words.collect::<Vec<_>>().join(" ");
        let described = run_cli(bootstrap, "txn describe commands-payer").ok();
        assert!(
            described.contains("Ongoing") && described.contains("commands-paid  0"),
            "{described}"
        );
        for args in [
            "txn abort --partition commands-paid:0 --yes",
            "txn abort commands-payer",
            "txn abort",
            "txn describe commands-nobody",
        ] {
            record_cli(&mut transcript, bootstrap, args);
        }
        let _ = run_cli(bootstrap, "txn abort commands-payer --yes").ok();
        record_cli(&mut transcript, bootstrap, "txn open commands-paid");
        record_cli(&mut transcript, bootstrap, "txn abort --partition commands-paid:0 --yes");
        let listed = run_cli(bootstrap, "txn list").ok();
        assert!(listed.contains("commands-payer"), "{listed}");
        transcript
    });
}

#[test]
fn single_broker_has_nothing_to_reassign() {
    compare_with_kafka(|bootstrap| {
        let _ = run_cli(bootstrap, "topic create commands-alone -p 2 -r 1").ok();
        let mut transcript = String::new();
        for args in [
            "cluster reassign commands-alone",
            "cluster reassign commands-alone --brokers all",
            "cluster reassign commands-alone --brokers 1,9",
            "cluster reassign commands-alone --replicas 2",
            "cluster reassign commands-alone --drain 1 --yes",
            "cluster reassign commands-alone --replicas 0",
            "cluster elect commands-alone",
            "cluster elect commands-alone --unclean -o json",
            "cluster drain 1 --yes",
        ] {
            record_cli(&mut transcript, bootstrap, args);
        }
        let quorum = run_cli(bootstrap, "cluster quorum").ok();
        assert!(quorum.contains("Leader: node 1") && quorum.contains("active"), "{quorum}");
        transcript
    });
}
