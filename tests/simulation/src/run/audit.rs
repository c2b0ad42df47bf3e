//! Reads every replica of every partition at the end of a run, and compares it with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::messages::metadata::MetadataResponsePartition;
use protocol_codec::messages::{describe_producers, fetch};

use super::client::{Client, succeeded};
use super::health;
use super::ledger::{Entry, Ledger, Outcome, RecordId};
use super::plan::Feature;
use super::report::count;
use super::topics::{PartitionId, Topic};
use super::workloads::consumer::{self, EARLIEST, list_offset};
use super::workloads::records::consume;
use super::world::{World, eventually};
use crate::kernel::MachineId;

/// The result of reading one replica with `read_committed`.
pub(super) struct Replica {
    pub(super) start: i64,
    pub(super) last_stable_offset: i64,
    pub(super) high_watermark: i64,
    pub(super) records: BTreeMap<i64, RecordId>,
}

pub(super) async fn run(world: &World) {
    let mut client = Client::new(5_000);
    let mut audited = BTreeSet::new();
    eventually(async || {
        let partitions =
            health::partitions(health::describe(&mut client, world.any_broker()).await?);
        for (id, partition) in &partitions {
            if !audited.contains(id) {
                audit_partition(world, &mut client, *id, partition).await?;
                audited.insert(*id);
            }
        }
        let ledger = world.ledger.borrow();
        let is_lost = |id: &&PartitionId| {
            !audited.contains(id) && !ledger.deleted_topics.contains(&id.topic_id)
        };
        ledger
            .partitions
            .keys()
            .find(is_lost)
            .map_or(Ok(()), |id| Err(format!("{id} has disappeared")))
    })
    .await;
}

async fn audit_partition(
    world: &World,
    client: &mut Client,
    id: PartitionId,
    partition: &MetadataResponsePartition,
) -> Result<(), String> {
    let mut replicas = BTreeMap::new();
    for &broker in &partition.replica_nodes {
        replicas.insert(broker, read(world, client, id, broker).await?);
        if !id.topic.may_forget_producers(&world.plan) {
            check_producers(world, client, id, broker).await?;
        }
    }
    let leader = replicas.get(&partition.leader_id).ok_or(format!("{id} has no leader"))?;
    let ledger = world.ledger.borrow();
    for (&broker, replica) in &replicas {
        let start = replica.start.max(leader.start);
        let common = start..replica.last_stable_offset.min(leader.last_stable_offset).max(start);
        if replica.high_watermark != leader.high_watermark
            || !id.topic.is_compacted()
                && !replica.records.range(common.clone()).eq(leader.records.range(common))
        {
            return Err(format!(
                "{id} on broker {broker} differs from its leader {}",
                partition.leader_id
            ));
        }
        if world.plan.has(Feature::DataLoss) {
            continue;
        }
        ledger.check_start(id, replica.start, broker)?;
        if replica.start < leader.start {
            return Err(format!("{id} on broker {broker} has records that its leader has deleted"));
        }
        check_replica(&ledger, id, replica)
            .map_err(|reason| format!("{id} on broker {broker} {reason}"))?;
        count("audited replicas");
    }
    Ok(())
}

/// Reads a replica from its start to its last stable offset. The ledger checks each record.
pub(super) async fn read(
    world: &World,
    client: &mut Client,
    id: PartitionId,
    broker: MachineId,
) -> Result<Replica, String> {
    let start = list_offset(client, broker, id, EARLIEST).await?;
    let mut position = start;
    let mut records = BTreeMap::new();
    loop {
        let response =
            client.call(broker, consumer::VERSION, &consumer::request([(id, position)])).await?;
        succeeded("Fetch", response.error_code)?;
        let data = &response.responses[0].partitions[0];
        let before = position;
        succeeded(
            &format!("a fetch of {id} at offset {position} from broker {broker}"),
            data.error_code,
        )?;
        records.extend(consume(&mut world.ledger.borrow_mut(), (id, broker), &mut position, data));
        let fetch::PartitionData { last_stable_offset, high_watermark, .. } = *data;
        if position >= last_stable_offset {
            return Ok(Replica { start, last_stable_offset, high_watermark, records });
        }
        if position == before {
            return Err(format!(
                "{id} on broker {broker} returns nothing at offset {position} of {last_stable_offset}"
            ));
        }
    }
}

fn check_replica(ledger: &Ledger, id: PartitionId, replica: &Replica) -> Result<(), String> {
    let end = replica.high_watermark;
    let expected = ledger.end_offset(id);
    if end < expected {
        return Err(format!("ends at offset {end} instead of {expected}"));
    }
    if replica.last_stable_offset < end {
        return Err(format!("has an open transaction at offset {}", replica.last_stable_offset));
    }
    // A late duplicate is out of order too, and deliveries have their own order.
    if !ledger.deletions.contains_key(&id.topic) && id.topic != Topic::Target {
        let mut last_records = BTreeMap::new();
        for (offset, record) in &replica.records {
            if last_records.insert(ledger.records[*record].producer_id, record) > Some(record) {
                return Err(format!("has record {record} out of order at offset {offset}"));
            }
        }
    }
    if id.topic == Topic::Compacted { check_keys(ledger, id, replica) } else { Ok(()) }
}

/// Checks that reading the replica yields the last committed value of each key.
fn check_keys(ledger: &Ledger, id: PartitionId, replica: &Replica) -> Result<(), String> {
    let value = |record: RecordId| Some(record).filter(|it| !ledger.records[*it].is_tombstone);
    let mut allowed: BTreeMap<Option<u32>, Vec<Option<RecordId>>> = BTreeMap::new();
    for entry in ledger.partitions.get(&id).iter().flat_map(|it| it.entries.values()) {
        let Entry::Record(record) = *entry else { continue };
        let values = allowed.entry(ledger.records[record].key).or_insert(vec![None]);
        match ledger.outcome(record) {
            Outcome::Committed => *values = vec![value(record)],
            Outcome::Unknown => values.push(value(record)),
            Outcome::Open | Outcome::Aborted => {}
        }
    }
    for (key, values) in allowed {
        let found = replica
            .records
            .values()
            .rfind(|it| ledger.records[**it].key == key)
            .and_then(|it| value(*it));
        if !values.contains(&found) {
            return Err(format!(
                "has the record {found:?} for the key {key:?}, instead of one of {values:?}"
            ));
        }
    }
    Ok(())
}

/// Returns the producer state of a replica.
pub(super) async fn producers(
    client: &mut Client,
    id: PartitionId,
    broker: MachineId,
) -> Result<Vec<describe_producers::ProducerState>, String> {
    let topic = describe_producers::TopicRequest {
        name: id.topic.name().into(),
        partition_indexes: vec![id.index],
    };
    let mut response =
        client.call(broker, 0, &describe_producers::Request { topics: vec![topic] }).await?;
    let found = response.topics.remove(0).partitions.remove(0);
    succeeded("DescribeProducers", found.error_code).map(|()| found.active_producers)
}

/// Checks that a replica would recognize a retry of each producer's last batch.
async fn check_producers(
    world: &World,
    client: &mut Client,
    id: PartitionId,
    broker: MachineId,
) -> Result<(), String> {
    let found = producers(client, id, broker).await?;
    for (producer, sequence) in &world.ledger.borrow_mut().partition(id).sequences {
        if !found.iter().any(|it| (it.producer_id, it.last_sequence) == (*producer, *sequence)) {
            return Err(format!(
                "{id} on broker {broker} does not know sequence {sequence} of producer {producer}"
            ));
        }
    }
    Ok(())
}
