//! Applies one fault to the recovered cluster, and checks its guarantee in docs/operate/recovery.md while it lasts.
//!
//! Overlapping faults permit almost any outage. Even now, a late request of the operator or the balancer can move replicas.

use std::time::Duration;

use controller::MetadataImage;
use controller::image::topics::PartitionRegistration;
use protocol_codec::BrokerId;
use protocol_codec::messages::offset_commit;
use storage::remote::topic_prefix;
use tokio::time::sleep;

use super::client::{Client, GROUP, succeeded};
use super::metadata_log::{Change, MetadataLog, partitions, registration};
use super::operator::Operator;
use super::plan::{Feature, Feature::*};
use super::random::{millis, one_in, pick, sample};
use super::report::{count, fail};
use super::topics::{PartitionId, Topic};
use super::workloads::consumer::{EARLIEST, list_offset};
use super::world::{World, eventually, within};
use super::{audit, faults, health};
use crate::kernel::{self, MachineId};
use crate::machine::DiskFaults;

/// Longer than a broker's session, which an earlier fault can still end.
const SETTLING_TIME: Duration = Duration::from_secs(8);
const SLOW_TIME: Duration = Duration::from_secs(15);

/// A broker checks its free space every 10 s.
const FULL_DETECTION_TIME: Duration = Duration::from_secs(14);

/// Allows for the election of a controller, which then starts all sessions again.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// Allows for client timeouts, for garbage collection, and for the five hang timeouts of a disk that has stalled before.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Later than the end of any run. [`faults::end_all`] ends the fault.
const FOREVER: Duration = Duration::from_secs(86_400);

struct Trial {
    world: &'static World,
    client: Client,
    log: MetadataLog,
}

/// The records of a partition before `offset`, which all `replicas` had when the fault began.
struct Deletion {
    id: PartitionId,
    offset: i64,
    replicas: Vec<BrokerId>,
}

pub(super) async fn run(world: &'static World) {
    let plan = &world.plan;
    let mut candidates = plan.enabled(&[SlowDisk, FullDisk]);
    if plan.brokers.clone().count() > 1 {
        candidates.extend(plan.enabled(&[HungDisk, Kill, NetworkPartition]));
    }
    if plan.has(Tiering) && Topic::Tiered.is_transient(plan) {
        candidates.extend(plan.enabled(&[BucketFaults]));
    }
    let Some(fault) = sample(candidates, 1).pop().filter(|_| one_in(2)) else { return };
    let mut trial = Trial { world, client: Client::new(5_000), log: MetadataLog::new(world) };
    if fault == FullDisk {
        // This creates the offsets topic.
        eventually(async || trial.commit_offset().await).await;
    }
    let pauses = plan.nodes().map(|id| kernel::hardware(id, |hardware| hardware.paused_until));
    let faults_end = pauses.fold(kernel::delayed_until(), Duration::max);
    tracing::debug!(?faults_end, "Waiting for the end of the earlier faults");
    sleep(faults_end.saturating_sub(kernel::now()) + SETTLING_TIME).await;
    health::wait_for_recovery(world).await;
    eventually(async || trial.log.poll(world.any_broker()).await).await;
    world.start_burst();
    match fault {
        SlowDisk => trial.slow_disks().await,
        FullDisk => trial.full_disks().await,
        BucketFaults => trial.full_bucket().await,
        _ => trial.failover(fault).await,
    }
    tracing::info!("The single fault ends");
    faults::end_all(world);
    health::wait_for_recovery(world).await;
}

impl Trial {
    fn change_disks(&self, nodes: &[MachineId], change: impl Fn(&mut DiskFaults)) {
        for disk in nodes.iter().flat_map(|id| &self.world.node(*id).machine.disks) {
            change(&mut disk.faults.lock());
        }
    }

    /// Returns the topic, the index and both states of each partition that is in both images.
    fn compare<'a>(
        &self,
        old: &'a MetadataImage,
        new: &'a MetadataImage,
    ) -> Vec<(&'a str, i32, [&'a PartitionRegistration; 2])> {
        let mut found = Vec::new();
        for topic in old.topics.iter() {
            let name = &*topic.name;
            if let Some(later) = new.topics.by_id(&topic.id) {
                let states = topic.numbered_partitions().zip(later.partitions());
                found.extend(states.map(|((index, old), new)| (name, index, [&**old, &**new])));
            }
        }
        found
    }

    async fn slow_disks(&mut self) {
        let nodes = sample(self.world.plan.nodes(), pick(&[1, 2, usize::MAX]));
        let until = kernel::now() + SLOW_TIME;
        let longest = millis(1_500..=4_500);
        tracing::info!("Single fault on the nodes {nodes:?}: fsyncs of up to {longest:?}");
        self.change_disks(&nodes, |disk| {
            disk.slow_until = until;
            disk.slow_fsync_time = longest;
        });
        while kernel::now() < until {
            sleep(millis(1_000..=2_000)).await;
            let changes = eventually(async || self.log.poll(self.world.any_broker()).await).await;
            changes
                .iter()
                .filter(|it| it.is_single_entry())
                .for_each(|it| self.check_no_failover(it));
        }
        count("slow disks without a failover");
    }

    fn check_no_failover(&self, Change { old, new }: &Change) {
        let plan = &self.world.plan;
        if old.last_applied.term != new.last_applied.term && !plan.has(ChangeVoters) {
            fail("a slow disk has caused the election of a controller");
        }
        for (topic, index, [old, new]) in self.compare(old, new) {
            let Some(leader) = old.leader else { continue };
            let is_reassigned = old.replicas != new.replicas || old.is_reassigning();
            let is_handover = new.isr.contains(&leader)
                && (new.leader == new.replicas.first().copied() || plan.has(Drain));
            if new.leader != old.leader && !is_reassigned && !is_handover {
                fail(format!(
                    "a slow disk has caused a failover of {topic}-{index}: {new:?} follows {old:?}"
                ));
            }
        }
    }

    /// Applies a fault to one or two nodes without which the quorum works, and returns them.
    fn disable_nodes(&self, fault: Feature) -> Vec<MachineId> {
        let plan = &self.world.plan;
        let controller = sample(plan.controllers.clone(), plan.voters.clone().count() / 2);
        let brokers = plan.brokers.clone().filter(|id| !plan.controllers.contains(id));
        let nodes = sample(brokers.chain(controller), pick(&[1, 1, 2]));
        tracing::info!("Single fault on the nodes {nodes:?}: {fault:?}");
        for &id in &nodes {
            match fault {
                HungDisk => self.change_disks(&[id], |disk| disk.hung_until = FOREVER),
                Kill => {
                    self.world.node(id).down_until.set(FOREVER);
                    self.world.node(id).kill();
                }
                _ => {
                    let others = plan.nodes().filter(|other| *other != id);
                    for (from, to) in others.flat_map(|other| [(id, other), (other, id)]) {
                        kernel::hardware(from, |it| it.blocked_until.insert((to, None), FOREVER));
                    }
                }
            }
        }
        nodes
    }

    async fn failover(&mut self, fault: Feature) {
        let world = self.world;
        let before = self.log.image.clone();
        let nodes = self.disable_nodes(fault);
        let is_healthy = |id: &BrokerId| !nodes.contains(&id.0);
        let witness = sample(world.plan.brokers.clone().filter(|id| !nodes.contains(id)), 1)[0];
        within(if fault == HungDisk { TIMEOUT } else { FAILOVER_TIMEOUT }, async || {
            self.log.poll(witness).await?;
            for (topic, index, [old, new]) in self.compare(&before, &self.log.image) {
                // Only a disk that is written to can be found to hang.
                if (fault != HungDisk || topic == Topic::Plain.name())
                    && old.isr.iter().any(|id| is_healthy(id) && new.has_replica(*id))
                    && !new.leader.as_ref().is_some_and(is_healthy)
                {
                    return Err(format!(
                        "{topic}-{index} does not fail over from {fault:?} on {nodes:?}: {new:?}"
                    ));
                }
            }
            Ok(())
        })
        .await;
        let acknowledged =
            |id: PartitionId| world.ledger.borrow_mut().partition(id).sequences.clone();
        let earlier: Vec<_> = partitions(&before, Topic::Plain)
            .into_iter()
            .map(|id| (id, acknowledged(id)))
            .collect();
        within(TIMEOUT, async || {
            self.log.poll(witness).await?;
            for (id, earlier) in &earlier {
                let state = registration(&self.log.image, *id).expect("the topic is never deleted");
                let healthy = state.isr.iter().copied().filter(is_healthy).count();
                if healthy >= world.plan.min_insync_replicas && acknowledged(*id) == *earlier {
                    return Err(format!(
                        "{id} accepts no records during {fault:?} on {nodes:?}: {state:?}"
                    ));
                }
            }
            Ok(())
        })
        .await;
        count("failovers during a fault");
    }

    async fn full_disks(&mut self) {
        let deletion = eventually(async || self.choose_deletion().await).await;
        let nodes = sample(self.world.plan.nodes(), pick(&[1, usize::MAX]));
        let free_bytes: u64 = pick(&[2 << 20, 3 << 20, 20 << 20]);
        tracing::info!("Single fault on the nodes {nodes:?}: disks with {free_bytes} free bytes");
        self.change_disks(&nodes, |disk| {
            disk.full_until = FOREVER;
            disk.free_bytes = free_bytes;
        });
        sleep(FULL_DETECTION_TIME).await;
        let explain = |reason: String| format!("with full disks on {nodes:?}, {reason}");
        within(TIMEOUT, async || self.commit_offset().await.map_err(explain)).await;
        count("offset commits with full disks");
        if let Some(deletion) = deletion {
            within(TIMEOUT, async || self.delete_records(&deletion).await.map_err(explain)).await;
        }
    }

    async fn commit_offset(&mut self) -> Result<(), String> {
        let group = format!("availability-{}", self.world.plan.seed % 10);
        let topic = offset_commit::OffsetCommitRequestTopic {
            name: Topic::Plain.name().into(),
            partitions: vec![Default::default()],
            ..Default::default()
        };
        let coordinator = self.client.find_coordinator(self.world, GROUP, &group).await?;
        let request = offset_commit::Request {
            group_id: group.into(),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.client.call(coordinator, 8, &request).await?;
        succeeded("OffsetCommit", response.topics[0].partitions[0].error_code)
    }

    async fn choose_deletion(&mut self) -> Result<Option<Deletion>, String> {
        self.log.poll(self.world.any_broker()).await?;
        let Some(id) = sample(partitions(&self.log.image, Topic::Transient), 1).pop() else {
            return Ok(None);
        };
        let state = registration(&self.log.image, id).expect("the partition exists");
        let leader = state.leader.ok_or(format!("{id} has no leader"))?;
        let offset = audit::read(self.world, &mut self.client, id, leader.0).await?.high_watermark;
        Ok(Some(Deletion { id, offset, replicas: state.isr.clone() }))
    }

    async fn delete_records(&mut self, deletion: &Deletion) -> Result<(), String> {
        let Deletion { id, offset, ref replicas } = *deletion;
        self.log.poll(self.world.any_broker()).await?;
        let Some(state) = registration(&self.log.image, id) else { return Ok(()) };
        Operator::new(self.world).delete_records(id, offset).await?;
        for broker in replicas.iter().filter(|broker| state.has_replica(**broker)) {
            let start = list_offset(&mut self.client, broker.0, id, EARLIEST).await?;
            if start < offset {
                return Err(format!(
                    "{id} starts at {start} instead of {offset} on broker {broker}"
                ));
            }
        }
        count("deletions with full disks");
        Ok(())
    }

    async fn full_bucket(&mut self) {
        let world = self.world;
        let Some(id) = partitions(&self.log.image, Topic::Tiered).pop() else { return };
        tracing::info!("Single fault: a full bucket");
        world.nodes.iter().for_each(|node| node.machine.bucket_faults.lock().full_until = FOREVER);
        let prefix = topic_prefix(id.topic_id);
        within(TIMEOUT, async || {
            self.log.poll(world.any_broker()).await?;
            if registration(&self.log.image, id).is_some() {
                Operator::new(world).delete_topic(id).await?;
            }
            let left = world.bucket.keys().into_iter().find(|key| key.starts_with(&prefix));
            left.map_or(Ok(()), |key| Err(format!("a full bucket keeps {key} of a deleted topic")))
        })
        .await;
        count("deletions from a full bucket");
    }
}
