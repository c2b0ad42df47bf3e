//! A log that fails to open can have the only intact copy of a batch.

use std::fs;

use tests::cluster::{Cluster, NODES, wait_until};
use tests::runbook::read_all;

use super::{
    ACTIVE, RECORDS, SCRUB_OFTEN, batches, create, dir_of, flip, start_with_topic,
    wait_for_batches, write,
};

/// The positions in a batch of its magic byte, and of a byte that only the CRC checks.
const MAGIC: u64 = 16;
const RECORD: u64 = 100;

/// Flips a bit in the batch with `index`, in a segment of four batches.
pub(super) fn flip_batch(cluster: &Cluster, id: i32, file: &str, index: u64, position: u64) {
    let path = dir_of(cluster, id, "orders").join(file);
    flip(&path, fs::metadata(&path).unwrap().len() / 4 * index + position);
}

/// Returns a stopped cluster whose active segments have four batches, and all batches of the topic.
pub(super) fn stop_with_full_segment(properties: &[(&str, &str)]) -> (Cluster, Vec<u8>) {
    let (mut cluster, _) = start_with_topic(properties, &[]);
    write(&cluster, "orders", RECORDS..RECORDS + 2);
    let expected = batches(&cluster, 1, "orders").unwrap();
    cluster.stop_together(&NODES);
    (cluster, expected)
}

fn assert_heals(mut cluster: Cluster, expected: &[u8]) {
    cluster.start_all();
    wait_for_batches(&cluster, "orders", expected);
    cluster.wait_until_healthy();
    assert_eq!(read_all(&cluster.bootstrap(), "orders").len(), RECORDS + 2);
}

#[test]
fn a_batch_after_the_damage_repairs_the_other_replicas() {
    let (cluster, expected) = stop_with_full_segment(&[SCRUB_OFTEN]);
    flip_batch(&cluster, 1, ACTIVE, 0, MAGIC);
    [2, 3].into_iter().for_each(|id| flip_batch(&cluster, id, ACTIVE, 1, RECORD));
    assert_heals(cluster, &expected);
}

#[test]
fn a_flipped_bit_loses_no_later_record_of_the_last_in_sync_replica() {
    let mut cluster = Cluster::start(&[SCRUB_OFTEN]);
    cluster.wait_until_healthy();
    create(&cluster, &[("orders".to_owned(), &[1, 2])], &[("min.insync.replicas", "1")]);
    write(&cluster, "orders", 0..RECORDS);
    cluster.stop(2);
    write(&cluster, "orders", RECORDS..RECORDS + 2);
    let expected = batches(&cluster, 1, "orders").unwrap();
    cluster.stop_together(&[1, 3]);
    flip_batch(&cluster, 1, ACTIVE, 0, MAGIC);
    cluster.start_all();
    for id in [1, 2] {
        wait_until(&format!("node {id} has the original batches"), || {
            batches(&cluster, id, "orders").filter(|found| *found == expected)
        });
    }
    assert_eq!(read_all(&cluster.bootstrap(), "orders").len(), RECORDS + 2);
}
