//! Freeing space in a bucket that rejects every upload.

use storage::remote::topic_prefix;

use super::*;

#[test]
fn deletions_free_a_full_bucket_and_its_old_backup_is_still_restored() {
    let bucket = TestBucket::directory();
    let cluster = tiered_cluster(&bucket, &[]);
    create_orders(&cluster);
    let unused =
        create_tiered_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "unused", 1, &[]);
    let client = &mut connect_to_leader(&cluster, ("unused", 0));
    produce(client, ("unused", 0), 0..10);
    wait_until_uploaded(client, ("unused", 0), 10);
    upload(&cluster, 0..30);
    wait_until("all uploads have a backup", || {
        (objects(&bucket, ".manifest").len() == 2).then_some(())
    });

    // Every upload starts in this directory. The bucket stays full, as if other writers took the freed space.
    let incomplete = bucket.path().join(".incomplete");
    wait_until("the bucket rejects uploads", || {
        fs::remove_dir(&incomplete).and_then(|()| fs::write(&incomplete, "")).ok()
    });
    let _ = run_cli(&cluster.bootstrap(), "topic delete unused --yes").ok();
    bucket.wait_until_empty(&topic_prefix(unused));
    let oldest = objects(&bucket, ".0").remove(0);
    let _ =
        run_cli(&cluster.bootstrap(), "config set --topic orders retention.bytes=2000 --yes").ok();
    bucket.wait_until_empty(&oldest);
    check_orders(&cluster.bootstrap(), 10..30);
    drop(cluster);

    fs::remove_file(incomplete).unwrap();
    let restored = tiered_cluster(&bucket, &[]);
    restored.wait_until_healthy();
    let report = restore(&restored.bootstrap(), &bucket, "--yes").ok();
    assert!(
        report.contains("unused-0 (no records") && report.contains("orders-0 (offsets 10 to 29"),
        "{report}"
    );
    produce(&mut connect_to_leader(&restored, ("unused", 0)), ("unused", 0), 0..10);
    upload(&restored, 30..40);
    check_orders(&restored.bootstrap(), 10..40);
}
