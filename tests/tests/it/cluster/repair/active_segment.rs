//! The active segment has no checksum, and the CRC of a batch does not cover its leader epoch.

use tests::cluster::wait_until;
use tests::runbook::partitions;

use super::unopened::{flip_batch, stop_with_full_segment};
use super::{ACTIVE, RECORDS, batches, wait_for_batches, write};

/// The position in a batch of the most significant byte of its leader epoch.
const EPOCH: u64 = 12;

#[test]
fn a_flipped_leader_epoch_in_the_last_batch_is_repaired() {
    let (mut cluster, expected) = stop_with_full_segment(&[]);
    flip_batch(&cluster, 1, ACTIVE, 3, EPOCH);
    cluster.start_all();
    wait_for_batches(&cluster, "orders", &expected);
    cluster.wait_until_healthy();
    let epoch = partitions(&cluster.bootstrap(), "orders").unwrap()[0].leader_epoch;
    assert!(epoch < 1_000, "no epochs are skipped: {epoch}");
}

#[test]
fn a_damaged_segment_gets_no_checksum_when_it_is_sealed() {
    let (mut cluster, expected) = stop_with_full_segment(&[]);
    flip_batch(&cluster, 1, ACTIVE, 1, EPOCH);
    cluster.start_all();
    cluster.wait_until_healthy();
    write(&cluster, "orders", RECORDS + 2..RECORDS + 3);
    wait_until("node 1 has the original batches", || {
        batches(&cluster, 1, "orders").filter(|found| found.starts_with(&expected))
    });
}
