//! The last cutover of a run, which a repair and a return follow. Both run the code of the CLI.
//!
//! A transfer gives records other offsets in the two clusters, so the checks compare the IDs of the records.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use broker_admin::groups;
use broker_admin::mirror::transfer::{Transfer, TransferError};
use broker_client::json_api::mirror::Selection;
use broker_client::json_api::mirror::transfer::Direction;
use tokio::time::timeout;

use super::clients::{Commit, Group, Writers, partitions, write};
use super::cutover::{self, Points};
use super::mirror::{Mirror, REQUEST_TIMEOUT, connect};
use super::replicas::wait_until_committed;
use super::share::{self, SHARE_GROUP, ShareConsumer};
use super::stragglers::wait_for_sync;
use super::{CUTOVERS, Scenario};
use crate::run::audit::{self, Replica};
use crate::run::client::Client;
use crate::run::ledger::{Entry, Outcome, RecordId};
use crate::run::node::MIRROR;
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::report::{count, fail};
use crate::run::topics::{PartitionId, Topic};
use crate::run::workloads::transactions::TransactionalProducer;
use crate::run::world::{LIVENESS_TIMEOUT, World, eventually};

/// The other topics lose records, or have none in the ledger.
const TOPICS: [Topic; 2] = [Topic::Plain, Topic::Compacted];

struct Transfers<'a> {
    scenario: &'a Scenario,
    points: Points,
    /// This record and all later ones were produced to the destination.
    first_local: RecordId,
}

pub(super) async fn run(scenario: &Scenario) {
    let source = scenario.source;
    let destination = scenario.destination;
    let id = partitions(source, Topic::Plain).await[0];
    let group = Group::default();
    let commit = eventually(async || group.commit(source, 0).await).await;
    wait_for_sync(destination, commit, "is new").await;
    share::create(source, destination).await;
    let mut consumers = [source, destination].map(|world| ShareConsumer::new(world, id));
    let (name, points) = consumers[0].consume_during(cutover::run(scenario, CUTOVERS + 1)).await;

    scenario.announce(&format!("the repair after {name}"));
    write_late_records(scenario, &points).await;
    let first_local = source.ledger.borrow().records.len();
    let transfers = Transfers { scenario, points, first_local };
    consumers[1].consume_during(transfers.repair()).await;
    transfers.check_share_group(&mut consumers, 1, id).await;

    scenario.announce(&format!("the return after {name}"));
    Writers::start(destination, &Rc::default()).await.finish().await;
    transfers.return_with(commit, id).await;
    transfers.check_share_group(&mut consumers, 0, id).await;
}

/// Ends the faults and the source's clients. Unless the source is fenced, stray producers write to it.
async fn write_late_records(scenario: &Scenario, points: &Points) {
    let source = scenario.source;
    let mut mirror = Mirror::new(scenario.destination);
    scenario.injector.repair().await;
    if source.plan.has(Feature::Transactions) {
        let mut producer = TransactionalProducer::new(source, "transactional".to_owned());
        eventually(async || producer.init().await).await;
    }
    let status = eventually(async || mirror.describe().await).await;
    if status.topics.iter().all(|topic| topic.fenced_configs.is_empty()) {
        for &id in points.keys().filter(|id| TOPICS.contains(&id.topic) && !one_in(4)) {
            let mut producer = None;
            for _ in 0..pick(&[1, 3]) {
                write(source, id, &mut producer).await;
            }
        }
    }
    // The last batch of a stopped client could otherwise be committed after the repair, and need a second one.
    for &id in points.keys().filter(|id| TOPICS.contains(&id.topic)) {
        wait_until_committed(source, id).await;
    }
    let mut ledger = source.ledger.borrow_mut();
    cutover::discard_unmirrored(&mut ledger, points);
    for (id, point) in points {
        ledger.partition(*id).offsets.retain(|_, offset| *offset < point.offset);
    }
    ledger
        .expect_repair(points.values().flat_map(|it| &it.aborted_producer_ids).copied().collect());
}

impl Transfers<'_> {
    /// Repairs under faults, while new clients write to the destination.
    async fn repair(&self) {
        let destination = self.scenario.destination;
        let injector = &self.scenario.injector;
        injector.arm();
        injector.move_partitions();
        let mut writers = Writers::start(destination, &Rc::default()).await;
        let mut interruptions = self.interruptions();
        eventually(async || self.attempt(Direction::Repair, &mut interruptions).await).await;
        writers.finish().await;
        injector.repair().await;
        audit::run(destination).await;
        for id in self.partitions() {
            let newer = self.local_keys(id);
            eventually(async || self.check_repair(id, &newer, &self.read_both(id).await?)).await;
        }
        count("repairs");
    }

    /// Moves the group of `commit` to a random offset of `id` in the destination, and returns under faults.
    async fn return_with(&self, commit: Commit, id: PartitionId) {
        let Scenario { source, destination, injector, .. } = self.scenario;
        let end = eventually(async || read(destination, id).await).await.high_watermark;
        let cutover = self.points[&id].offset;
        let commit = commit.at(fastrand::i64(pick(&[0, cutover, cutover])..=end));
        eventually(async || commit.send(destination).await).await;
        injector.arm();
        injector.move_partitions();
        let mut interruptions = self.interruptions();
        eventually(async || {
            let result = self.attempt(Direction::Return, &mut interruptions).await;
            if let Err(error) = &result {
                self.follow_advice(error, end).await?;
            }
            result
        })
        .await;
        injector.repair().await;
        for id in self.partitions() {
            eventually(async || self.check_return(id, &self.read_both(id).await?)).await;
        }
        eventually(async || {
            let [remote, local] = self.read_both(id).await?;
            let to = commit.fetch(source).await?;
            let from = commit.fetch(destination).await?;
            let found = records_from(&remote, to);
            let unread = records_from(&local, from);
            // Before the cutover point, the group also has the records that the repair has skipped ahead of it.
            // It returns to the start of any transaction that the failover has aborted.
            let may_rewind = !self.points[&id].aborted_producer_ids.is_empty();
            if found == unread || from <= cutover && (to == from || may_rewind && to < from) {
                return Ok(());
            }
            Err(format!(
                "{} has {unread:?} left at offset {from}, but {found:?} at offset {to} of the source",
                commit.group_id()
            ))
        })
        .await;
        count("returns");
    }

    /// Returns the times after which the first commands are killed.
    fn interruptions(&self) -> Vec<Duration> {
        let plan = &self.scenario.destination.plan;
        let time = |_| (plan.latency + plan.fsync_time) * fastrand::u32(..pick(&[10, 40, 200]));
        (0..pick(&[0, 1, 2, 4])).map(time).collect()
    }

    /// Runs one command.
    async fn attempt(
        &self,
        direction: Direction,
        interruptions: &mut Vec<Duration>,
    ) -> Result<(), String> {
        let Scenario { source, destination, .. } = self.scenario;
        let local = &connect(destination).await?;
        let source = &connect(source).await?;
        let transfer = Transfer::new(MIRROR, local, source, REQUEST_TIMEOUT);
        let include = vec![TOPICS.map(Topic::name).join("|")];
        let selection = Selection { include, exclude: Vec::new() };
        let failed = |error: TransferError| format!("the {direction:?} fails: {error}");
        let mut limit = || interruptions.pop().unwrap_or(LIVENESS_TIMEOUT);
        let result = if direction == Direction::Repair {
            let mut plan = transfer.plan_repair(&selection).await.map_err(failed)?;
            tracing::info!("Operator repairs {:?}", plan.partitions());
            timeout(limit(), transfer.run_repair(&mut plan)).await
        } else {
            let skips_deleted = self.may_lack_tombstones();
            let plan = transfer.plan_return(&selection, skips_deleted).await.map_err(failed)?;
            tracing::info!("Operator returns {:?} and {:?}", plan.partitions, plan.groups);
            let result = timeout(limit(), transfer.run_return(&plan, &|_| {})).await;
            result.map(|done| done.map(drop))
        };
        tracing::info!("Operator receives {result:?}");
        let Ok(result) = result else {
            count("interrupted transfers");
            return Err(format!("the {direction:?} is interrupted"));
        };
        result.map_err(failed)
    }

    /// Resolves the refusals of a return that the clients have caused. `plain-0` ends at `end` in the destination.
    async fn follow_advice(&self, error: &str, end: i64) -> Result<(), String> {
        let Scenario { source, destination, .. } = self.scenario;
        if let Some(commit) = Commit::named_in(error).filter(|_| error.contains("repaired records"))
        {
            commit.at(end).send(destination).await?;
        }
        // A transaction marker can reach the source after the repair.
        if error.contains("barnabas mirror repair") {
            self.attempt(Direction::Repair, &mut Vec::new()).await?;
        }
        // It may have read late records, or moved before its last progress was synced.
        if error.contains(SHARE_GROUP) && error.contains("used in both clusters") {
            let result = groups::delete(&connect(source).await?, SHARE_GROUP).await;
            result.map_err(|error| format!("cannot delete the share group: {error}"))?;
        }
        Ok(())
    }

    /// Remote compaction does not record whether it has removed a tombstone, so a transfer must assume that it has.
    fn may_lack_tombstones(&self) -> bool {
        self.scenario.destination.plan.has(Feature::Tiering)
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.points.keys().copied().filter(|id| TOPICS.contains(&id.topic))
    }

    /// Returns the logs of the source and the destination. The ledger then has the offsets of the latter.
    async fn read_both(&self, id: PartitionId) -> Result<[Replica; 2], String> {
        Ok([read(self.scenario.source, id).await?, read(self.scenario.destination, id).await?])
    }

    /// Returns the committed records after the cutover point, split into the source's own and the destination's own.
    fn by_origin(&self, id: PartitionId, log: &Replica) -> (Vec<RecordId>, Vec<RecordId>) {
        let records = records_from(log, self.points[&id].offset);
        records.into_iter().partition(|record| *record < self.first_local)
    }

    /// Returns the keys that clients have committed in the destination, even if compaction has removed their records.
    fn local_keys(&self, id: PartitionId) -> BTreeSet<u32> {
        let ledger = self.scenario.source.ledger.borrow();
        let key = |entry: &Entry| match *entry {
            Entry::Record(it)
                if it >= self.first_local && ledger.outcome(it) == Outcome::Committed =>
            {
                ledger.records[it].key
            }
            _ => None,
        };
        ledger.partitions[&id].entries.values().filter_map(key).collect()
    }

    /// Returns the last of `records` for each key.
    fn last_values(&self, records: &[RecordId]) -> BTreeMap<u32, RecordId> {
        let ledger = self.scenario.source.ledger.borrow();
        records.iter().filter_map(|it| Some((ledger.records[*it].key?, *it))).collect()
    }

    /// Returns the records before the cutover point that a failover has aborted, and the source has committed.
    fn cut_records(&self, id: PartitionId, remote: &Replica, local: &Replica) -> Vec<RecordId> {
        let ledger = self.scenario.source.ledger.borrow();
        let point = &self.points[&id];
        let common = || remote.records.range(..point.offset);
        let current = self.last_values(&common().map(|(_, record)| *record).collect::<Vec<_>>());
        let is_cut = |offset: &i64, record: &RecordId| {
            let key = ledger.records[*record].key.filter(|_| id.topic.is_compacted());
            point.aborted_producer_ids.contains(&ledger.records[*record].producer_id)
                && !local.records.contains_key(offset)
                && key.is_none_or(|key| current[&key] == *record)
        };
        common().filter(|(offset, record)| is_cut(offset, record)).map(|it| *it.1).collect()
    }

    fn check_repair(
        &self,
        id: PartitionId,
        newer: &BTreeSet<u32>,
        [remote, local]: &[Replica; 2],
    ) -> Result<(), String> {
        let ledger = self.scenario.source.ledger.borrow();
        let late = [self.cut_records(id, remote, local), self.by_origin(id, remote).0].concat();
        let copies = self.by_origin(id, local).0;
        if !id.topic.is_compacted() && copies != late {
            return Err(format!("{id} has the late records {late:?}, but the copies {copies:?}"));
        }
        let values = self.last_values(&records_from(local, self.points[&id].offset));
        for (key, record) in &values {
            if newer.contains(key) && *record < self.first_local {
                fail(format!(
                    "the late record {record} has replaced a newer value of key {key} in {id}"
                ));
            }
        }
        for (key, record) in self.last_values(&late) {
            // An aborted record also makes the repair skip its key.
            let is_used = ledger.records[self.first_local..].iter().any(|it| it.key == Some(key));
            if !is_used && !self.may_lack_tombstones() && values.get(&key) != Some(&record) {
                return Err(format!("{id} lacks the late record {record} with the key {key}"));
            }
        }
        for _ in &copies {
            count("repaired records");
        }
        Ok(())
    }

    fn check_return(&self, id: PartitionId, [remote, local]: &[Replica; 2]) -> Result<(), String> {
        let expected = [self.by_origin(id, remote).0, self.by_origin(id, local).1].concat();
        let found = records_from(remote, self.points[&id].offset);
        // Each cluster compacts on its own.
        if found == expected
            || id.topic.is_compacted() && self.last_values(&found) == self.last_values(&expected)
        {
            return Ok(());
        }
        Err(format!("{id} has the records {found:?} on the source instead of {expected:?}"))
    }

    /// Lets one of the consumers catch up, and checks that the group has processed every record of the destination.
    async fn check_share_group(
        &self,
        consumers: &mut [ShareConsumer; 2],
        active: usize,
        id: PartitionId,
    ) {
        let logs = eventually(async || self.read_both(id).await).await;
        consumers[active].catch_up(&logs[active]).await;
        let processed = &consumers[0].processed(&logs[0]) | &consumers[1].processed(&logs[1]);
        if let Some((offset, record)) = logs[1].records.iter().find(|it| !processed.contains(it.1))
        {
            fail(format!(
                "the share group has skipped record {record} at offset {offset} of the destination"
            ));
        }
        count("moves of a share group");
    }
}

fn records_from(log: &Replica, offset: i64) -> Vec<RecordId> {
    log.records.range(offset..).map(|(_, record)| *record).collect()
}

/// Reads the leader's log. It replaces the partition in the ledger, which fails the run if a record appears twice.
async fn read(world: &World, id: PartitionId) -> Result<Replica, String> {
    let leader = world.leader(id).ok_or_else(|| format!("{id} has no leader"))?;
    world.ledger.borrow_mut().partitions.remove(&id);
    // A failover can abort a transaction that the source has committed.
    world.ledger.borrow_mut().transactions.fill(Outcome::Unknown);
    audit::read(world, &mut Client::new(5_000), id, leader).await
}
