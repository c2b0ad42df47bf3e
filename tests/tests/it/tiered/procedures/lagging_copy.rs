//! A restore from a copy of the bucket that lacks objects.

use super::*;

#[test]
fn a_manifest_without_its_last_segment_is_restored_up_to_that_segment() {
    let bucket = TestBucket::directory();
    let mut lost = tiered_cluster(&bucket, &[]);
    create_orders(&lost);
    upload(&lost, 0..30);
    wait_until_collected(&bucket);
    lost.stop_together(&NODES);
    let missing = objects(&bucket, ".0").pop().unwrap();
    fs::remove_file(bucket.path().join(&missing)).unwrap();

    let cluster = tiered_cluster(&bucket, &[]);
    cluster.wait_until_healthy();
    let report = restore(&cluster.bootstrap(), &bucket, "--yes").ok();
    assert!(report.contains(&format!("orders-0 (offsets 0 to 19, without {missing})")), "{report}");
    check_orders(&cluster.bootstrap(), 0..20);
    upload(&cluster, 20..40);
    check_orders(&cluster.bootstrap(), 0..40);
    run_cli_until(&cluster.bootstrap(), "log verify --remote orders", "No corruption found.");
}
