//! Compares the batches of all replicas in both clusters.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::messages::fetch;
use protocol_codec::messages::metadata::MetadataResponsePartition;
use protocol_codec::records::{BatchHeader, split_batches};

use super::mirror::Mirror;
use crate::kernel::MachineId;
use crate::run::client::{Client, succeeded};
use crate::run::health;
use crate::run::plan::Feature;
use crate::run::report::{LOG_RESTARTS, count, fail};
use crate::run::topics::{PartitionId, Topic};
use crate::run::workloads::consumer::{self, EARLIEST, list_offset};
use crate::run::world::{World, eventually};

const LATEST: i64 = -1;

/// The committed batches of a replica, including markers and aborted batches.
pub(super) struct Log {
    pub(super) end: i64,
    id: PartitionId,
    broker: MachineId,
    start: i64,
    /// By last offset. A header has the checksum of the records.
    batches: BTreeMap<i64, BatchHeader>,
}

impl Log {
    pub(super) async fn read(
        client: &mut Client,
        id: PartitionId,
        broker: MachineId,
    ) -> Result<Self, String> {
        let start = list_offset(client, broker, id, EARLIEST).await?;
        let mut end = start;
        let mut batches = BTreeMap::new();
        loop {
            let request = fetch::Request { isolation_level: 0, ..consumer::request([(id, end)]) };
            let response = client.call(broker, consumer::VERSION, &request).await?;
            succeeded("Fetch", response.error_code)?;
            let data = &response.responses[0].partitions[0];
            let before = end;
            let name = format!("a fetch of {id} at offset {end} from broker {broker}");
            succeeded(&name, data.error_code)?;
            let bytes = data.records.as_ref().and_then(|records| records.in_memory()).cloned();
            for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
                batch.view().verify_checksum().expect("a broker returns valid batches");
                let header = *batch.header();
                end = header.next_offset();
                // A mirror appends an empty batch to skip the offsets that its source has deleted.
                if header.records_count > 0 {
                    batches.insert(header.last_offset(), header);
                }
            }
            if end >= data.high_watermark {
                return Ok(Self { end, id, broker, start, batches });
            }
            if end == before {
                return Err(format!("{name} returns nothing"));
            }
        }
    }

    pub(super) fn check_copy_of(&self, original: &Self) -> Result<(), String> {
        let Self { id, broker, start, end, .. } = *self;
        let offsets = self.batches.keys().chain(original.batches.keys());
        let common = start.max(original.start)..end.min(original.end);
        for offset in offsets.filter(|offset| common.contains(*offset)) {
            let found = self.batches.get(offset);
            let expected = original.batches.get(offset);
            // Each replica compacts on its own.
            let is_same = if id.topic.is_compacted() {
                found.zip(expected).is_none_or(|(one, other)| identity(one) == identity(other))
            } else {
                found == expected
            };
            if !is_same {
                return Err(format!(
                    "offset {offset} of {id} is in {found:?} on broker {broker}, but in {expected:?} on broker {}",
                    original.broker
                ));
            }
        }
        // A former source can start later, because a failback does not restore the records that it has deleted.
        if end != original.end || start < original.start && !id.topic.is_compacted() {
            return Err(format!(
                "{id} has the offsets {start}..{end} on broker {broker}, but {}..{} on broker {}",
                original.start, original.end, original.broker
            ));
        }
        Ok(())
    }
}

/// Returns the fields that compaction preserves.
fn identity(it: &BatchHeader) -> (i64, i32, i64, i16, i32) {
    (it.base_offset, it.partition_leader_epoch, it.producer_id, it.producer_epoch, it.base_sequence)
}

pub(super) async fn describe(
    client: &mut Client,
    world: &World,
) -> Result<BTreeMap<PartitionId, MetadataResponsePartition>, String> {
    health::describe(client, world.any_broker()).await.map(health::partitions)
}

/// Waits until the leader has committed its whole log.
pub(super) async fn wait_until_committed(world: &World, id: PartitionId) {
    let mut client = Client::new(5_000);
    eventually(async || {
        let leader = world.leader(id).ok_or_else(|| format!("{id} has no leader"))?;
        let end = list_offset(&mut client, leader, id, LATEST).await?;
        let committed = Log::read(&mut client, id, leader).await?.end;
        let error = || format!("{id} ends at {end}, but its high watermark is {committed}");
        (committed >= end).then_some(()).ok_or_else(error)
    })
    .await;
}

/// Waits until every replica has the batches and the offsets of the source's leader.
pub(super) async fn wait_until_identical(source: &World, destination: &'static World) {
    let mut mirror = Mirror::new(destination);
    let mut done = BTreeSet::new();
    eventually(async || match compare(source, destination, &mut done).await {
        Ok(()) => mirror.describe().await.map(drop),
        Err(difference) => Err(mirror.explain(difference).await),
    })
    .await;
}

async fn compare(
    source: &World,
    destination: &World,
    done: &mut BTreeSet<PartitionId>,
) -> Result<(), String> {
    let client = &mut Client::new(5_000);
    let copies = describe(client, destination).await?;
    for (id, partition) in describe(client, source).await? {
        if done.contains(&id) {
            continue;
        }
        let copy = copies.get(&id).ok_or_else(|| format!("the destination lacks {id:?}"))?;
        if partition.leader_id < 0 {
            return Err(format!("{id} has no leader in the source"));
        }
        let original = Log::read(client, id, partition.leader_id).await?;
        for &broker in copy.replica_nodes.iter().chain(&partition.replica_nodes) {
            if broker != partition.leader_id {
                let mut log = Log::read(client, id, broker).await?;
                if partition.replica_nodes.contains(&broker) {
                    // A DeleteRecords that failed in a leader change may have reached only some of the source's replicas.
                    log.start = log.start.max(original.start);
                }
                log.check_copy_of(&original)?;
            }
        }
        let epoch = copy.leader_epoch;
        if original.batches.values().any(|it| it.partition_leader_epoch >= epoch) {
            return Err(format!(
                "the mirror of {id} has a batch of its epoch {epoch} or a later one"
            ));
        }
        count("identical partitions");
        done.insert(id);
    }
    Ok(())
}

/// Checks that no replica of the plain topic has discarded its log.
pub(super) fn check_no_restart(world: &World) {
    // A follower may skip uploaded records, and a backup may have records that a failback has removed.
    if world.plan.has(Feature::Tiering) || world.plan.has(Feature::RestoreNode) {
        return;
    }
    let restarts = LOG_RESTARTS.lock().clone();
    for (node, message) in restarts {
        let had_records = message.contains(Topic::Plain.name()) && !message.ends_with("end=0");
        if had_records && world.plan.brokers.contains(&node) {
            fail(format!("node {node} has discarded a log at {message}"));
        }
    }
}
