//! The runbook "Restoring a node from a backup", with a backup that is older than `delete.retention.ms`.

use std::fs;
use std::process::Command;

use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::coordinator::{TRANSACTION_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::replica::has_removed;
use tests::runbook::{assign, check_on_every_replica, on_every_replica, read_all};
use tests::schedule::{self, PartitionClient, Record, SCHEDULE, Topics};
use tests::tool::output_of;
use tests::topics::create_topic;
use tests::transactions::Producer;

pub(super) const EAGER_COMPACTION: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "0"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "1"),
];

/// Opens a transaction with one record at offset 0 of `topic`. Node 1 becomes its coordinator and the leader.
fn open_transaction(cluster: &Cluster, client: &mut Client, topic: &str) -> Producer {
    wait_for_coordinator(client, TRANSACTION_KEY_TYPE, "open");
    for name in ["__transaction_state", topic] {
        assign(&cluster.bootstrap(), name, &[NODES.to_vec()]);
    }
    let producer = Producer::start(client, "open");
    let batch = BatchBuilder::new().producer(producer.id, producer.epoch, 0).transactional(true);
    let mut request = schedule::produce_request(topic, batch, &[Record::new("x").key("aborted")]);
    request.transactional_id = Some("open".into());
    let append = || client.call(12, &request).responses[0].partition_responses[0].error_code;
    assert_eq!(retry_transient(append), 0);
    producer
}

fn keys(bootstrap: &str, topic: &str) -> Vec<String> {
    let keys = read_all(bootstrap, topic).into_iter().filter_map(|record| record.key);
    let mut keys: Vec<_> = keys.map(|key| String::from_utf8(key).unwrap()).collect();
    keys.dedup();
    keys
}

#[test]
fn a_restored_node_revives_no_key_transaction_or_cancelled_record() {
    let mut cluster = Cluster::start(&[
        ("log.cleaner.backoff.ms", "50"),
        ("transaction.state.log.num.partitions", "1"),
        // The new copy takes several fetches below the removal offset.
        ("replica.fetch.max.bytes", "1"),
    ]);
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let names = ["keys", "markers", SCHEDULE, "plain"];
    create_topic(&mut client, "keys", 1, EAGER_COMPACTION);
    create_topic(&mut client, "markers", 1, EAGER_COMPACTION);
    create_topic(&mut client, "plain", 1, &[]);
    schedule::create_topics(&mut client, EAGER_COMPACTION);
    let mut writers = names.map(|topic| PartitionClient::new(&bootstrap, topic));
    let pending = |key: &str| [Record::new(key).key(key).delay(3_600_000)];
    let mut transaction = open_transaction(&cluster, &mut client, "markers");
    for writer in &mut writers {
        writer.write(&pending("kept"));
        writer.write(&pending("deleted"));
    }
    let data = cluster.data_of(3);
    let backup = cluster.directory_of(3).join("backup");
    cluster.stop(3);
    let _ = output_of(Command::new("cp").arg("-a").arg(data.join(".")).arg(&backup), "").ok();
    cluster.start_all();

    assert_eq!(retry_transient(|| transaction.end(&mut client, 5, false)), 0);
    let [tombstone, cancellation] =
        [0, 2].map(|at| writers[at].write(&[Record::tombstone("deleted")]));
    for (at, offset) in [tombstone, 3, cancellation].into_iter().enumerate() {
        wait_until(&format!("offset {offset} of {} is removed", names[at]), || {
            writers[at].write(&pending("filler"));
            [1, 2].into_iter().all(|id| has_removed(&cluster, id, names[at], offset)).then_some(())
        });
    }
    writers[3].write(&pending("filler"));
    let plain = read_all(&bootstrap, "plain");
    cluster.stop(3);
    cluster.stop_together(&[1, 2]);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    cluster.start_all();

    on_every_replica(&bootstrap, "keys", |_| {
        assert_eq!(keys(&bootstrap, "keys"), ["kept", "filler"])
    });
    on_every_replica(&bootstrap, "markers", |_| {
        assert_eq!(keys(&bootstrap, "markers"), ["kept", "deleted", "filler"]);
    });
    let mut topics = Topics::new(&bootstrap);
    on_every_replica(&bootstrap, SCHEDULE, |_| {
        let keys = keys(&bootstrap, SCHEDULE);
        assert_eq!(["kept", "deleted"].map(|key| keys.iter().any(|it| it == key)), [true, false]);
        assert!(topics.due_values().is_empty());
    });
    check_on_every_replica(&bootstrap, "plain", &plain);
    assert!(!cluster.broker(3).process().output().contains("Truncated below the high watermark"));
}

#[test]
fn a_restored_node_revives_no_key_if_the_leader_has_an_old_high_watermark() {
    let mut cluster = Cluster::start(&[("log.cleaner.backoff.ms", "50")]);
    cluster.wait_until_healthy();
    // The high watermark cannot advance until the restored node has caught up.
    let configs = [EAGER_COMPACTION, &[("min.insync.replicas", "3")]].concat();
    create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "keys", 1, &configs);
    let mut writer = PartitionClient::new(&cluster.bootstrap(), "keys");
    writer.write(&[Record::new("x").key("deleted")]);
    let data = cluster.data_of(3);
    let backup = cluster.directory_of(3).join("backup");
    cluster.stop(3);
    let _ = output_of(Command::new("cp").arg("-a").arg(data.join(".")).arg(&backup), "").ok();
    cluster.start_all();
    let tombstone = writer.write(&[Record::tombstone("deleted")]);
    wait_until("the tombstone is removed", || {
        writer.write(&[Record::new("x").key("filler")]);
        [1, 2].into_iter().all(|id| has_removed(&cluster, id, "keys", tombstone)).then_some(())
    });
    cluster.stop(3);
    cluster.stop_together(&[1, 2]);
    for id in [1, 2] {
        fs::remove_file(cluster.data_of(id).join("replication-offset-checkpoint")).unwrap();
    }
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    cluster.start_all();
    cluster.wait_until_healthy();
    // A follower serves no records until its next fetch returns the new high watermark.
    wait_until("node 3 lacks the deleted key", || {
        has_removed(&cluster, 3, "keys", 0).then_some(())
    });
}

#[test]
fn a_follower_that_has_missed_no_tombstone_keeps_its_log_after_the_leader_restarts() {
    let mut cluster = Cluster::start(&[("log.cleaner.backoff.ms", "50")]);
    cluster.wait_until_healthy();
    create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "keys", 1, EAGER_COMPACTION);
    let mut writer = PartitionClient::new(&cluster.bootstrap(), "keys");
    writer.write(&[Record::new("x").key("kept")]);
    cluster.stop(3);
    let filler = [Record::new("x").key("filler")];
    // The second round ensures that the first compaction has been checkpointed.
    for _ in 0..2 {
        let offset = writer.write(&filler);
        wait_until(&format!("offset {offset} is removed"), || {
            writer.write(&filler);
            [1, 2].into_iter().all(|id| has_removed(&cluster, id, "keys", offset)).then_some(())
        });
    }
    cluster.stop_together(&[1, 2]);
    cluster.start_all();
    cluster.wait_until_healthy();
    assert!(!cluster.broker(3).process().output().contains("Truncating the log fully"));
}
