//! Enabling and stopping tiering while the replicas of a partition have different local logs.

use tests::cluster::NODES;
use tests::configs::{self, TOPIC};
use tests::replica::{has_removed, wait_for_start};
use tests::runbook::{assign, check_on_every_replica, on_every_replica, read_all};
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic_on;

use super::replicas::SKIP_UPLOADS;
use super::*;
use crate::commands::run_cli;

pub(super) const ENABLE: &str = "remote.storage.enable=true retention.ms=-1";
pub(super) const DISABLE: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";

pub(super) fn set(cluster: &Cluster, topic: &str, configs: &str) {
    let _ =
        run_cli(&cluster.bootstrap(), &format!("config set --topic {topic} {configs} --yes")).ok();
}

/// The runbook "Stop tiering". Node 3 is replaced first, so it has none of the uploaded records on its disk.
#[test]
fn stopping_keeps_the_local_records_of_the_leader() {
    let bucket = TestBucket::directory();
    let mut cluster = tiered_cluster(&bucket, &[("barnabas.tier.max.lag.ms", "100"), SKIP_UPLOADS]);
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let topics = ["follows", "leads"];
    for topic in topics {
        create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), topic, &NODES);
        set(&cluster, topic, ENABLE);
        let mut leader = connect_to_leader(&cluster, (topic, 0));
        produce(&mut leader, (topic, 0), 0..100);
        wait_until_uploaded(&mut leader, (topic, 0), 100);
    }
    let expected = read_all(&bootstrap, "follows");
    assert_eq!(expected.len(), 100);
    cluster.stop(3);
    cluster.wipe(3);
    cluster.start_all();
    set(
        &cluster,
        "follows",
        "remote.log.copy.disable=true local.retention.ms=-2 local.retention.bytes=-2",
    );
    check_on_every_replica(&bootstrap, "follows", &expected);

    for (topic, replicas) in [("follows", [1, 2, 3]), ("leads", [3, 1, 2])] {
        assign(&bootstrap, topic, &[replicas.to_vec()]);
        set(&cluster, topic, DISABLE);
    }
    NODES.into_iter().for_each(|id| wait_for_start(&cluster, id, "leads", 100));
    bucket.wait_until_empty("topics/");
    assert!(read_all(&bootstrap, "follows") == expected);

    // The new replica has the records after it has copied them from a leader again.
    assign(&bootstrap, "follows", &[vec![1, 2]]);
    assign(&bootstrap, "follows", &[NODES.to_vec()]);
    cluster.stop_together(&NODES);
    NODES.into_iter().for_each(|id| cluster.configure(id, "barnabas.tier.url", ""));
    cluster.start_all();
    wait_for_start(&cluster, 3, "follows", 0);
    check_on_every_replica(&bootstrap, "follows", &expected);
}

/// The follower receives the leader's new start offset while its own metadata still says that the bucket has the records.
#[test]
fn a_follower_with_late_metadata_adopts_the_start_offset_after_tiering_has_stopped() {
    const NAME: &str = "late";
    let bucket = TestBucket::directory();
    let mut cluster = tiered_cluster(&bucket, &[("barnabas.tier.max.lag.ms", "100"), SKIP_UPLOADS]);
    cluster.wait_until_healthy();
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), NAME, &NODES);
    set(&cluster, NAME, ENABLE);
    let mut leader = connect_to_leader(&cluster, (NAME, 0));
    produce(&mut leader, (NAME, 0), 0..100);
    wait_until_uploaded(&mut leader, (NAME, 0), 100);
    cluster.stop(3);
    cluster.wipe(3);
    cluster.start_all();
    cluster.wait_until_healthy();
    assign(&cluster.bootstrap(), NAME, &[vec![3, 1, 2]]);

    let late = if cluster.active_controller(3) == 2 { 1 } else { 2 };
    cluster.freeze(late);
    let disable = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    configs::set(&mut Client::connect(&cluster.bootstrap_of(3)), (TOPIC, NAME), &disable);
    wait_for_start(&cluster, 3 - late, NAME, 100);
    cluster.thaw(late);
    wait_for_start(&cluster, late, NAME, 100);
}

#[test]
fn a_key_that_only_followers_have_compacted_stays_deleted() {
    const NAME: &str = "formerly-compacted";
    let bucket = TestBucket::directory();
    let extra = [("log.cleaner.backoff.ms", "50"), ("log.segment.bytes", "1048576")];
    let mut cluster = Cluster::new(&properties(&bucket, &extra));
    cluster.configure(1, "log.cleaner.enable", "false");
    cluster.start_all();
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, NAME, &NODES);
    let mut writer = PartitionClient::new(&bootstrap, NAME);
    // The large records keep the value and its tombstone in separate segments.
    let large = |key: &str| Record::new("x".repeat(700_000)).key(key);
    writer.write(&[large("first"), Record::new("value").key("deleted")]);
    writer.write(&[large("second")]);
    let tombstone = writer.write(&[Record::tombstone("deleted")]);
    set(
        &cluster,
        NAME,
        "cleanup.policy=compact delete.retention.ms=0 min.cleanable.dirty.ratio=0 segment.ms=1",
    );
    wait_until("the followers have removed the tombstone", || {
        writer.write(&[Record::new("").key("filler")]);
        [2, 3].into_iter().all(|id| has_removed(&cluster, id, NAME, tombstone)).then_some(())
    });

    // These limits make only the segment with the value due for an upload.
    configs::set(
        &mut client,
        (TOPIC, NAME),
        &[("cleanup.policy", "delete"), ("retention.ms", "-1")],
    );
    let tiering = [
        ("remote.storage.enable", "true"),
        ("local.retention.bytes", "500000"),
        ("remote.copy.lag.ms", "-1"),
    ];
    configs::set(&mut client, (TOPIC, NAME), &tiering);
    wait_until_uploaded(&mut client, (NAME, 0), 2);
    on_every_replica(&bootstrap, NAME, |leader| {
        wait_until_only_remote(&mut Client::connect(&cluster.bootstrap_of(leader)), (NAME, 0), 2);
        let records = read_all(&bootstrap, NAME);
        let has_value = |key: &str| {
            let last = records.iter().rfind(|record| record.key.as_deref() == Some(key.as_bytes()));
            last.is_some_and(|record| record.value.is_some())
        };
        assert_eq!(
            ["first", "second", "deleted"].map(has_value),
            [true, true, false],
            "leader {leader}"
        );
    });
}
