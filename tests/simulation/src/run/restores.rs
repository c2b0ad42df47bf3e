//! A run in which the whole cluster is lost and restored from its bucket several times, under faults.
//!
//! The ledger has the history of the current cluster. A restore removes the records that were not uploaded, so the ordinary
//! audit applies afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use broker_client::json_api::tier::{
    BrokerStatus, RestoreMode, RestoreReport, RestoreRequest, TierRequest,
};
use broker_client::json_api::{decode_response, encode_request};
use bytes::Bytes;
use controller::features::tier::image::LEADER_EPOCH_GAP;
use protocol_codec::messages::offset_for_leader_epoch::{
    self, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::client::{Client, succeeded};
use super::ledger::{Entry, Outcome, RecordId};
use super::mirroring::clients::{Group, Writers};
use super::mirroring::injector::Injector;
use super::operator::{self, Operator};
use super::plan::Plan;
use super::random::{millis, one_in};
use super::report::{self, begin_step, count, fail};
use super::topics::{PartitionId, Topic};
use super::workloads::consumer::list_offset;
use super::world::{Phase, World, eventually};
use super::{audit, faults, health, node};

const RESTORES: usize = 3;

/// Covers a backup, the grace period and a round of garbage collection.
const COLLECTION_TIME: Duration = Duration::from_secs(25);

/// Special timestamps of ListOffsets.
const LATEST: i64 = -1;
const LATEST_TIERED: i64 = -5;

struct Scenario {
    world: &'static World,
    injector: Rc<Injector>,
    /// The records that a restore has lost. They must never return.
    lost: BTreeSet<RecordId>,
    /// The records before this one were produced before the last restore.
    first_record: RecordId,
}

pub(super) async fn run(plan: Plan) {
    let world = World::new(plan.for_restores());
    faults::end_all(world);
    spawn_local(node::supervise(&world.nodes));
    spawn_local(health::refresh_metadata(world));
    world.enter(Phase::Faults);
    operator::create_topics(world).await;
    let injector = Injector::start([world, world]);
    let mut scenario = Scenario { world, injector, lost: BTreeSet::new(), first_record: 0 };
    sleep(COLLECTION_TIME).await;
    for number in 1..=RESTORES {
        begin_step(format!("the writes before restore {number}"));
        let required = scenario.write_and_lose_cluster().await;
        begin_step(format!("restore {number}"));
        scenario.restore().await;
        begin_step(format!("the audit after restore {number}"));
        scenario.discard_lost_records(&required).await;
        scenario.audit().await;
        if number == RESTORES || !one_in(3) {
            sleep(COLLECTION_TIME).await;
            scenario.audit().await;
        }
        count("restores");
    }
    begin_step("the last writes");
    Writers::start(world, &Rc::default()).await.finish().await;
    eventually(async || match offsets(world, LATEST_TIERED).await? {
        uploaded if uploaded == offsets(world, LATEST).await? => Ok(()),
        uploaded => Err(format!("the uploads end at {uploaded:?}")),
    })
    .await;
    scenario.audit().await;
    report::pass();
}

/// Returns the end of the log or of the uploads for each tiered partition.
async fn offsets(world: &World, timestamp: i64) -> Result<BTreeMap<PartitionId, i64>, String> {
    let mut client = Client::new(3_000);
    let mut ends = BTreeMap::new();
    for (id, state) in health::partitions(health::describe(&mut client, world.any_broker()).await?)
    {
        if id.topic.configs(&world.plan).iter().any(|(key, _)| *key == "remote.storage.enable") {
            let leader = Some(state.leader_id).filter(|it| *it >= 0);
            let leader = leader.ok_or(format!("{id} has no leader"))?;
            let offset = list_offset(&mut client, leader, id, timestamp).await?;
            ends.insert(id, offset + i64::from(timestamp == LATEST_TIERED));
        }
    }
    Ok(ends)
}

/// Returns the offset at which the leader epochs of the current cluster begin, for each tiered partition.
async fn restored_ends(world: &World) -> Result<BTreeMap<PartitionId, i64>, String> {
    let mut client = Client::new(3_000);
    let mut ends = offsets(world, LATEST).await?;
    for (id, end) in &mut ends {
        let state = world.metadata.borrow().get(id).cloned();
        let state = state.filter(|it| it.leader_id >= 0).ok_or(format!("{id} has no leader"))?;
        let partition = OffsetForLeaderPartition {
            partition: id.index,
            current_leader_epoch: -1,
            leader_epoch: state.leader_epoch - (LEADER_EPOCH_GAP / 2) as i32,
        };
        let topic =
            OffsetForLeaderTopic { topic: id.topic.name().into(), partitions: vec![partition] };
        let request = offset_for_leader_epoch::Request { replica_id: -1, topics: vec![topic] };
        let response = client.call(state.leader_id, 4, &request).await?;
        let found = &response.topics[0].partitions[0];
        succeeded("OffsetForLeaderEpoch", found.error_code)?;
        if found.end_offset >= 0 {
            *end = found.end_offset;
        }
    }
    Ok(ends)
}

fn metadata_backups(world: &World) -> Vec<(String, Bytes)> {
    let keys = world.bucket.keys().into_iter().filter(|key| key.starts_with("metadata/"));
    keys.filter_map(|key| world.bucket.object(&key).map(|bytes| (key, bytes))).collect()
}

impl Scenario {
    /// Returns the offsets that are known to be uploaded.
    async fn write_and_lose_cluster(&self) -> BTreeMap<PartitionId, i64> {
        let world = self.world;
        let earlier = metadata_backups(world);
        if !one_in(4) {
            _ = Operator::new(world).add_partition(Topic::Tiered).await;
            sleep(millis(1_000..=3_000)).await;
        }
        let group: Rc<Group> = Rc::default();
        let mut writers = Writers::start(world, &group).await;
        for _ in 0..fastrand::u8(1..=3) {
            self.injector.arm();
            sleep(millis(3_000..=10_000)).await;
        }
        writers.finish().await;
        sleep(millis(0..=6_000)).await;
        let uploaded = eventually(async || offsets(world, LATEST_TIERED).await).await;
        sleep(millis(0..=2_000)).await;

        tracing::info!("Losing all disks after the uploads {uploaded:?}");
        for node in &world.nodes {
            node.power_off();
            (0..world.plan.disks).for_each(|disk| node.machine.replace_disk(disk));
        }
        if one_in(2) {
            tracing::info!("Losing the metadata backups of this step");
            metadata_backups(world).iter().for_each(|(key, _)| world.bucket.remove(key));
            earlier.into_iter().for_each(|(key, bytes)| world.bucket.insert(&key, bytes));
        }
        uploaded
    }

    /// Repeats the command until it succeeds, as an operator would.
    async fn restore(&self) {
        let world = self.world;
        self.injector.repair().await;
        let mut client = Client::new(60_000);
        let status = encode_request(&TierRequest::Status).expect("the request is valid");
        let BrokerStatus { url, .. } = eventually(async || {
            let response = client.call(world.any_broker(), 0, &status).await?;
            decode_response(&response).map_err(|error| error.to_string())
        })
        .await;
        let mode = if one_in(2) { RestoreMode::TakeOver } else { RestoreMode::Force };
        let mut options =
            RestoreRequest { url, dry_run: false, mode, discard_segments: false, reclaim: false };
        self.injector.arm();
        eventually(async || {
            let request = encode_request(&TierRequest::Restore(options.clone()));
            let request = request.expect("the request is valid");
            let response = client.call(world.any_broker(), 0, &request).await?;
            let result: Result<RestoreReport, _> = decode_response(&response);
            let Err(error) = result.map_err(|error| error.to_string()) else { return Ok(()) };
            count("repeated restore commands");
            // The first upload of a partition can be in progress. No committed upload may be among these segments.
            options.discard_segments |= error.contains("--discard-segments");
            // The response to an earlier attempt was lost.
            if error.contains("nothing to restore") { Ok(()) } else { Err(error) }
        })
        .await;
        self.injector.repair().await;
    }

    /// Checks that no uploaded record is lost, and reduces the ledger to the restored prefix.
    async fn discard_lost_records(&mut self, required: &BTreeMap<PartitionId, i64>) {
        let world = self.world;
        // Every broker has the restored topics by then.
        sleep(Duration::from_secs(2)).await;
        let ends = eventually(async || restored_ends(world).await).await;
        for (id, required) in required {
            match ends.get(id) {
                Some(end) if end < required => {
                    fail(format!("{id} is restored up to {end}, but was uploaded up to {required}"))
                }
                None if id.index == 0 => fail(format!("{id} is not restored")),
                None => count("partitions that were added after the last backup"),
                Some(_) => {}
            }
        }
        let ledger = &mut *world.ledger.borrow_mut();
        for (id, partition) in &mut ledger.partitions {
            partition.sequences.clear();
            for entry in partition.entries.split_off(ends.get(id).unwrap_or(&0)).into_values() {
                if let Entry::Record(record) = entry {
                    self.lost.insert(record);
                }
            }
        }
        ledger.partitions.retain(|id, _| ends.contains_key(id));
        for record in &mut ledger.records[self.first_record..] {
            // A transaction counts as aborted in the partitions that have not uploaded its marker.
            let outcome = record.transaction.map(|id| ledger.transactions[id]);
            if matches!(outcome, Some(Outcome::Committed | Outcome::Unknown)) {
                record.transaction = Some(ledger.transactions.len());
                ledger.transactions.push(Outcome::Unknown);
            }
        }
        self.first_record = ledger.records.len();
    }

    async fn audit(&self) {
        audit::run(self.world).await;
        for (id, partition) in &self.world.ledger.borrow().partitions {
            for (offset, entry) in &partition.entries {
                if matches!(entry, Entry::Record(record) if self.lost.contains(record)) {
                    fail(format!("{id} has the lost {entry:?} again at offset {offset}"));
                }
            }
        }
    }
}
