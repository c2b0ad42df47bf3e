//! Creates and deletes the topics of a load.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::load::wire::{Connection, FrameWriter};
use crate::process::TEST_TIMEOUT;

/// Creates a topic and waits until all partitions are online. Kafka responds before they are.
pub fn create(bootstrap: &str, topic: &str, partitions: i32) {
    create_with(bootstrap, topic, partitions, &[]);
}

/// Like [`create`], with topic configs.
pub fn create_with(bootstrap: &str, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
    send_create_topics(bootstrap, topic, (partitions, 1), &[], configs);
    wait_until_served(bootstrap, topic, &(0..partitions).collect::<Vec<_>>());
}

/// Creates a topic with a replica on each of these nodes, given as ID and address. Leaders are assigned round-robin,
/// starting with the first node.
pub fn create_replicated(nodes: &[(i32, String)], topic: &str, partitions: usize) {
    create_replicated_with(nodes, topic, partitions, &[]);
}

/// Like [`create_replicated`], with topic configs.
pub fn create_replicated_with(
    nodes: &[(i32, String)],
    topic: &str,
    partitions: usize,
    configs: &[(&str, &str)],
) {
    let ids: Vec<i32> = nodes.iter().map(|(id, _)| *id).collect();
    let replicas = |partition: usize| {
        let mut replicas = ids.clone();
        replicas.rotate_left(partition % ids.len());
        replicas
    };
    let assignments: Vec<Vec<i32>> = (0..partitions).map(replicas).collect();
    send_create_topics(&nodes[0].1, topic, (-1, -1), &assignments, configs);
    for (at, (_, address)) in nodes.iter().enumerate().take(partitions) {
        let led = (at..partitions).step_by(nodes.len());
        let led: Vec<i32> =
            led.map(|partition| i32::try_from(partition).expect("not that many")).collect();
        wait_until_served(address, topic, &led);
    }
}

/// Sends CreateTopics, with either partition and replica counts or an explicit assignment.
fn send_create_topics(
    bootstrap: &str,
    topic: &str,
    (partitions, replicas): (i32, i16),
    assignments: &[Vec<i32>],
    configs: &[(&str, &str)],
) {
    let mut out = FrameWriter::request(19, 2);
    out.i32(1);
    out.string(topic);
    out.i32(partitions);
    out.i16(replicas);
    out.count(assignments.len());
    for (partition, replicas) in assignments.iter().enumerate() {
        out.count(partition);
        out.count(replicas.len());
        replicas.iter().for_each(|id| out.i32(*id));
    }
    out.count(configs.len());
    for (key, value) in configs {
        out.string(key);
        out.string(value);
    }
    out.i32(30_000);
    out.i8(0);
    let mut connection = Connection::open(bootstrap);
    let mut response = connection.call(&out.frame());
    let _throttle = response.i32();
    let count = response.i32();
    assert_eq!(count, 1, "expected one topic in the response");
    let _ = response.string();
    assert_eq!(response.i16(), 0, "CreateTopics {topic}");
}

/// Waits until the node leads these partitions.
fn wait_until_served(address: &str, topic: &str, partitions: &[i32]) {
    let mut connection = Connection::open(address);
    let started = Instant::now();
    while !all_serve(&mut connection, topic, partitions) {
        assert!(started.elapsed() < TEST_TIMEOUT, "{topic} did not come online");
        // Clients are not notified when a partition is online, so poll with a pause to keep the load low.
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns whether the node leads all of these partitions, according to ListOffsets.
#[must_use]
pub fn all_serve(connection: &mut Connection, topic: &str, partitions: &[i32]) -> bool {
    end_offsets(connection, topic, partitions).is_some()
}

/// Returns the end offset of each of these partitions, or `None` if the node does not lead all of them.
#[must_use]
pub fn end_offsets(
    connection: &mut Connection,
    topic: &str,
    partitions: &[i32],
) -> Option<Vec<i64>> {
    let mut out = FrameWriter::request(2, 1);
    out.i32(-1);
    out.i32(1);
    out.string(topic);
    out.count(partitions.len());
    for partition in partitions {
        out.i32(*partition);
        out.i64(-1);
    }
    let mut response = connection.call(&out.frame());
    let _count = response.i32();
    let _name = response.string();
    let count = response.i32();
    assert_eq!(usize::try_from(count), Ok(partitions.len()), "ListOffsets {topic}");
    let mut offsets = BTreeMap::new();
    for _ in partitions {
        let partition = response.i32();
        let error = response.i16();
        let _timestamp = response.i64();
        let offset = response.i64();
        if error != 0 {
            return None;
        }
        offsets.insert(partition, offset);
    }
    Some(partitions.iter().map(|partition| offsets[partition]).collect())
}

/// Deletes a topic, so that one round's data does not affect the next.
pub fn delete(bootstrap: &str, topic: &str) {
    let mut out = FrameWriter::request(20, 1);
    out.i32(1);
    out.string(topic);
    out.i32(30_000);
    let mut connection = Connection::open(bootstrap);
    let _ = connection.call(&out.frame());
}
