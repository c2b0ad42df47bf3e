//! Identifiers that the lost cluster has used after its last backup, and that the restored one needs again.

use super::contents::wait_for_backups;
use super::*;

const ADDED: Partition<'static> = ("orders", 1);

/// Runs `change` on a node, kills it, and removes the metadata backups that were written meanwhile.
fn lose_after(node: &Node, bucket: &TestBucket, change: impl FnOnce(&mut Client)) {
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    wait_for_backups(client, bucket);
    let read = |key: String| Some((fs::read(bucket.path().join(&key)).ok()?, key));
    let early: Vec<_> = bucket.keys("metadata/").into_iter().filter_map(read).collect();
    change(client);
    broker.kill();
    for key in bucket.keys("metadata/") {
        fs::remove_file(bucket.path().join(key)).unwrap();
    }
    for (bytes, key) in early {
        fs::write(bucket.path().join(key), bytes).unwrap();
    }
}

fn add_partition(node: &Node, client: &mut Client) {
    let _ = Cli::anonymous(node.bootstrap()).run("topic alter orders --partitions 2 --yes").ok();
    wait_until("the partition is served", || list_offset(client, ADDED, LATEST).ok());
}

#[test]
fn a_partition_that_is_added_again_keeps_only_its_new_records() {
    let bucket = TestBucket::directory();
    let node = || tiered_node(&bucket).with("barnabas.tier.gc.grace.ms", "3600000");
    let first = node();
    let broker = first.start();
    create_tiered_topic(&mut Client::connect(&first.bootstrap()), "orders", 1, &[]);
    broker.stop();
    lose_after(&first, &bucket, |client| {
        add_partition(&first, client);
        for offset in 0..3 {
            produce(client, ADDED, offset..offset + 1);
            wait_until_uploaded(client, ADDED, offset + 1);
        }
    });

    let second = node();
    let broker = second.start();
    let client = &mut Client::connect(&second.bootstrap());
    let _ = Cli::anonymous(second.bootstrap()).restore(&bucket, "--yes --force").ok();
    add_partition(&second, client);
    let records = [(tests::schedule::now_ms(), b"new".to_vec())];
    let _ = client.call(9, &produce_request(BatchBuilder::new(), ("orders", &[1]), &records));
    wait_until_uploaded(client, ADDED, 1);
    wait_for_backups(client, &bucket);
    broker.kill();

    let third = tiered_node(&bucket);
    let _broker = third.start();
    let cli = Cli::anonymous(third.bootstrap());
    let _ = cli.restore(&bucket, "--yes --force").ok();
    assert_eq!(cli.run("consume orders").ok(), "new\n");
    wait_until("the old objects are deleted", || (bucket.keys("topics/").len() == 2).then_some(()));
    assert_contains(&cli.run("log verify --remote orders").ok(), &["No corruption found."]);
}
