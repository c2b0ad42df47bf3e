//! Events after which the backups must continue.

use protocol_codec::messages::tier;
use serde_json::json;
use tests::runbook::assign;
use tests::schedule::{self, Record, SCHEDULE, Topics};

use super::contents::{has_object, wait_for_backups, wait_for_schedule_backup};
use super::*;

#[test]
fn backups_continue_after_deleted_objects_and_after_epochs_that_were_rolled_back() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket).with("offsets.topic.num.partitions", "1");
    let _broker = node.start();
    let cli = Cli::anonymous(node.bootstrap());
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    produce(client, ORDERS, 0..10);
    wait_until_only_remote(client, ORDERS, 10);
    let _ = cli.run("group seek billing --topic orders --to 3 --yes").ok();
    let old = wait_until("the offsets have a backup", || bucket.keys("offsets/1/groups-0/").pop());
    let abandoned = "offsets/1/groups-0/9-1-1";
    fs::copy(bucket.path().join(old), bucket.path().join(abandoned)).unwrap();
    let _ = cli.run("group seek billing --topic orders --to 7 --yes").ok();
    bucket.wait_until_empty(abandoned);
    assert!(has_object(&bucket, "offsets/1/groups-0/", "[0,7,"));

    wait_for_backups(client, &bucket);
    for key in bucket.keys("metadata/") {
        let _ = fs::remove_file(bucket.path().join(key));
    }
    wait_until("the metadata has a backup again", || bucket.keys("metadata/").pop());
}

#[test]
fn a_relayed_backup_that_arrives_late_does_not_become_the_newest() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let mut broker = node.start();
    let _ = broker.process().wait_for_line("this cluster owns the bucket");
    let mut client = Client::connect(&node.bootstrap());
    let mut relay = |sequence: u64| {
        let key = format!("offsets/1/groups-0/0-{sequence}-0");
        let body = json!({"store_backup": {"key": key, "contents": "", "is_empty": false}});
        let response = client.call(0, &tier::Request { body: body.to_string().into() });
        assert_eq!(response.error_code, 0, "{response:?}");
        serde_json::from_slice::<Option<u64>>(&response.body).unwrap()
    };
    assert_eq!(relay(2), None);
    let keys = bucket.keys("offsets/1/groups-0/");
    assert_eq!([relay(1), relay(2)], [Some(2); 2]);
    assert_eq!(bucket.keys("offsets/1/groups-0/"), keys);
    assert_eq!(relay(3), None);
    assert_eq!(bucket.keys("offsets/1/groups-0/").len(), 2);
}

#[test]
fn late_requests_neither_outrank_nor_delete_the_current_copy_of_a_schedule() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let mut broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    schedule::create_topics(&mut client, &[]);
    let mut topics = Topics::new(&node.bootstrap());
    wait_for_schedule_backup(&mut topics, &bucket);
    let first = bucket.keys("topics/").remove(0);
    let (prefix, _) = first.split_once("/0-0-").unwrap();

    // The listing lacks the first copy, as if its upload were still in flight.
    let directory = bucket.path().join(prefix);
    fs::remove_dir_all(&directory).unwrap();
    fs::write(&directory, "").unwrap();
    topics.schedule.write(&[Record::tombstone("rejected")]);
    let _ = broker.process().wait_for_line(&format!("the backup of {SCHEDULE}-0 failed"));
    fs::remove_file(&directory).unwrap();
    wait_for_schedule_backup(&mut topics, &bucket);
    let keys = bucket.keys("topics/");
    assert!(!keys.iter().any(|key| key.contains("/0-0-")), "{keys:?}");

    let parts = ["0-1000000-1-0-0", "0-1000001-1-0-0"].map(|name| directory.join(name));
    parts.iter().for_each(|part| fs::write(part, "").unwrap());
    let topic_id = prefix.split('/').nth(1).unwrap();
    let body =
        json!({"begin_schedule_backup": {"topic_id": topic_id, "partition": 0, "leader_epoch": 0}});
    assert_eq!(client.call(0, &tier::Request { body: body.to_string().into() }).error_code, 0);
    assert_eq!(parts.map(|part| part.exists()), [false, true]);
}

#[test]
fn a_leader_without_access_to_the_store_backs_up_its_scheduled_records() {
    let bucket = TestBucket::directory();
    let mut cluster = Cluster::new(&properties(&bucket, &[]));
    let mount = bucket.path().with_file_name("mount");
    std::os::unix::fs::symlink(bucket.path(), &mount).unwrap();
    cluster.configure(1, "barnabas.tier.url", &format!("file://{}", mount.display()));
    cluster.start_all();
    cluster.wait_until_healthy();
    schedule::create_topics(&mut Client::connect(&cluster.bootstrap_of(1)), &[]);
    assign(&cluster.bootstrap(), SCHEDULE, &[vec![1, 2, 3]]);
    let _ = cluster.broker(1).process().wait_for_line("this cluster owns the bucket");
    fs::remove_file(mount).unwrap();
    let mut topics = Topics::new(&cluster.bootstrap());
    // The first record begins a copy, and the second one adds a part to it.
    for _ in 0..2 {
        wait_for_schedule_backup(&mut topics, &bucket);
    }
    assert_eq!(cluster.leader(SCHEDULE, 0, -1), 1);
}

/// No periodic backup follows the first one, and every broker leads a partition of the new topic.
#[test]
fn uploaded_records_of_new_topics_and_partitions_are_restored() {
    let bucket = TestBucket::directory();
    let cluster = tiered_cluster(&bucket, &[("barnabas.tier.backup.interval.ms", "3600000")]);
    let upload = |partition| {
        let leader = &mut connect_to_leader(&cluster, partition);
        produce(leader, partition, 0..10);
        wait_until_uploaded(leader, partition, 10);
    };
    let client = &mut Client::connect(&cluster.bootstrap_of(1));
    create_tiered_topic(client, "orders", 3, &[]);
    (0..3).for_each(|index| upload(("orders", index)));
    let cli = Cli::anonymous(cluster.bootstrap());
    let _ = cli.run("topic alter orders -p 4").ok();
    upload(("orders", 3));
    create_topic(client, "local", 1, &[("retention.ms", "-1"), ("local.retention.ms", "100")]);
    let _ = cli.run("config set --topic local remote.storage.enable=true --yes").ok();
    upload(("local", 0));
    drop(cluster);

    let node = tiered_node(&bucket);
    let _broker = node.start();
    let cli = Cli::anonymous(node.bootstrap());
    let _ = cli.restore(&bucket, "--yes").ok();
    for index in 0..4 {
        assert_eq!(cli.run(&format!("consume orders -p {index}")).ok(), lines(0..10));
    }
    assert_eq!(cli.run("consume local").ok(), lines(0..10));
}
