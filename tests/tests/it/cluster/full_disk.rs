//! One node's disk fills up: other nodes take over its partitions, and it recovers by itself.

use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::disk::LoopDisk;
use tests::numbered::NumberedProducer;
use tests::topics::create_topic;

const TOPIC: &str = "beside-a-full-disk";
const PARTITIONS: i32 = 3;
const MORE: usize = 3_000;

#[test]
#[ignore = "needs root; run ./test full"]
fn writes_continue_while_one_disk_is_full() {
    let disk = LoopDisk::new(512);
    let mut cluster = Cluster::new(&[]);
    cluster.move_to(1, &disk.path());
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(2));
    let _ = create_topic(&mut client, TOPIC, PARTITIONS, &[]);
    cluster.wait_until_healthy();
    let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, PARTITIONS);
    load.produce_until_acked(MORE);

    let filler = disk.fill();
    load.produce_until(|_| others_lead(&cluster));
    load.produce_until_acked(MORE);
    std::fs::remove_file(filler).expect("the filler file exists");
    cluster.wait_until_healthy();
    load.produce_until_acked(MORE);
    load.finish();
    load.check(&cluster.bootstrap());
    cluster.stop_together(&NODES);
}

/// Returns whether, according to node 2, node 1 leads no partition of the topic.
fn others_lead(cluster: &Cluster) -> bool {
    let topics =
        cluster.metadata(2, Some(TOPIC)).map(|metadata| metadata.topics).unwrap_or_default();
    let leaders: Vec<i32> = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|partition| partition.leader_id)
        .collect();
    !leaders.is_empty() && leaders.iter().all(|leader| [2, 3].contains(leader))
}
