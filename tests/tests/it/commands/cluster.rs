//! `barnabas txn`, and `barnabas cluster` on a single broker. `cluster/tools.rs` covers three brokers.

use tests::client::Client;
use tests::transactions::Producer;

use super::{ask, ask_until, note};
use crate::against::both;

#[test]
fn an_open_transaction_is_found_and_ended() {
    both(|bootstrap| {
        let _ = ask(bootstrap, "topic create commands-paid -p 2 -r 1").ok();
        let client = &mut Client::connect(bootstrap);
        // Skip producer ID 0, which could not be masked because it equals the partition number.
        let _ = Producer::begin(client, "commands-first");
        let mut producer = Producer::begin(client, "commands-payer");
        assert_eq!(producer.add_partition(client, 3, "commands-paid"), 0);
        let record = (1_700_000_000_000, b"1 crown".to_vec());
        assert_eq!(producer.append(client, 9, "commands-paid", &[record]), 0);
        let mut said = String::new();
        let open = ask_until(bootstrap, "txn open commands-paid", "commands-payer");
        // Kafka's producer IDs are larger, which also changes the column widths.
        let id = producer.id.to_string();
        let words = open.split_whitespace().map(|word| if word == id { "ID" } else { word });
        said += &words.collect::<Vec<_>>().join(" ");
        let described = ask(bootstrap, "txn describe commands-payer").ok();
        assert!(
            described.contains("Ongoing") && described.contains("commands-paid  0"),
            "{described}"
        );
        for words in [
            "txn abort --partition commands-paid:0 --yes",
            "txn abort commands-payer",
            "txn abort",
            "txn describe commands-nobody",
        ] {
            note(&mut said, bootstrap, words);
        }
        let _ = ask(bootstrap, "txn abort commands-payer --yes").ok();
        note(&mut said, bootstrap, "txn open commands-paid");
        note(&mut said, bootstrap, "txn abort --partition commands-paid:0 --yes");
        let listed = ask(bootstrap, "txn list").ok();
        assert!(listed.contains("commands-payer"), "{listed}");
        said
    });
}

#[test]
fn one_broker_has_nowhere_to_move_anything() {
    both(|bootstrap| {
        let _ = ask(bootstrap, "topic create commands-alone -p 2 -r 1").ok();
        let mut said = String::new();
        for words in [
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
            note(&mut said, bootstrap, words);
        }
        let quorum = ask(bootstrap, "cluster quorum").ok();
        assert!(quorum.contains("Leader: node 1") && quorum.contains("active"), "{quorum}");
        said
    });
}
