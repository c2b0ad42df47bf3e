//! A share group (KIP-932) whose members accept, release, reject, renew and abandon records. Half of the groups deliver
//! in key order.

mod deliveries;
mod former_leader;
mod key_order;
mod session;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::share_group_heartbeat::Request;
use tokio::time::sleep;

use self::deliveries::Deliveries;
use self::session::Session;
use super::admin;
use super::coordinator::{Coordinator, Group, JOIN, LEAVE, topic_name};
use crate::kernel::MachineId;
use crate::run::client::{Client, backoff};
use crate::run::operator::Operator;
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::topics::PartitionId;
use crate::run::workloads::consumer::{self, list_offset};
use crate::run::world::{Phase, Role, eventually};

const GROUP_RESOURCE: i8 = 32;
const LATEST: i64 = -1;

/// The time within which all brokers of a healthy cluster apply a config.
const PROPAGATION_TIME: Duration = Duration::from_secs(2);

pub(super) async fn start(group: &'static Group) {
    let world = group.world;
    let is_read_committed = one_in(2);
    let isolation = if is_read_committed { "read_committed" } else { "read_uncommitted" };
    let is_key_ordered = one_in(2);
    let mut configs = vec![
        ("barnabas.share.key.order.enable", if is_key_ordered { "true" } else { "false" }),
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", isolation),
        ("barnabas.share.retry.backoff.ms", pick(&["0", "500"])),
    ];
    if one_in(3) {
        configs.push(("errors.deadletterqueue.topic.name", "dlq.plain"));
        configs.push(("errors.deadletterqueue.copy.record.enable", "true"));
    }
    let mut operator = Operator::new(world);
    eventually(async || operator.alter_configs(GROUP_RESOURCE, group.id, &configs).await).await;
    sleep(PROPAGATION_TIME).await;

    let deliveries = Deliveries::new(is_read_committed, is_key_ordered);
    let deliveries = &*Box::leak(Box::new(RefCell::new(deliveries)));
    // With more members than partitions, some of them compete for the same records.
    for slot in 0..3 {
        world.spawn(Role::Reader, format!("instance {slot} of the share group"), async move {
            while !group.is_closing.get() {
                run_member(group, deliveries).await;
            }
        });
    }
    world.spawn(Role::Fault, "the former share leader", former_leader::run(group));
    world.spawn(Role::Reader, "the share group", supervise(group, deliveries));
}

/// Takes part in the group until the member leaves or crashes.
async fn run_member(group: &'static Group, deliveries: &'static RefCell<Deliveries>) {
    let world = group.world;
    let id = group.new_member_id();
    let misbehaves = |rarity| world.is_before(Phase::Recovery) && one_in(rarity);
    let heartbeat = |member_epoch: i32| Request {
        group_id: group.id.into(),
        member_id: id.clone(),
        member_epoch,
        subscribed_topic_names: (member_epoch == JOIN).then(|| vec![topic_name()]),
        ..Default::default()
    };
    let mut coordinator = Coordinator::new(world, group.id, &id);
    let mut epoch = JOIN;
    let mut assigned = Vec::<i32>::new();
    let mut sessions = BTreeMap::<_, Session>::new();
    while !group.is_closing.get() && !misbehaves(15) {
        match coordinator.call(1, &heartbeat(epoch), |it| it.error_code).await {
            Ok(response) => {
                epoch = response.member_epoch;
                if let Some(new) = response.assignment {
                    assigned =
                        new.topic_partitions.into_iter().flat_map(|it| it.partitions).collect();
                }
            }
            Err(
                ErrorCode::UnknownMemberId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::GroupIdNotFound,
            ) => {
                epoch = JOIN;
                assigned = Vec::new();
            }
            Err(error) if error.is_retriable() => backoff().await,
            Err(error) => group.verify(Err(format!("{id} receives the fatal error {error}"))),
        }
        for broker in world.plan.brokers.clone() {
            let is_led = |index: &i32| world.leader(group.partition(*index)) == Some(broker);
            let partitions: Vec<i32> = assigned.iter().copied().filter(is_led).collect();
            let new = || Session::new(group, deliveries, id.clone(), broker);
            if partitions.is_empty()
                || sessions.entry(broker).or_insert_with(new).poll(partitions).await.is_err()
            {
                sessions.remove(&broker);
            }
        }
        // In key order, each fetch gets only a few records.
        let speedup = if deliveries.borrow().is_key_ordered { 10 } else { 1 };
        world.think(if world.is_before(Phase::LastWrites) { 3_000 } else { 500 } / speedup).await;
    }
    if !misbehaves(3) {
        for session in sessions.into_values() {
            session.close().await;
        }
        _ = coordinator.call(1, &heartbeat(LEAVE), |it| it.error_code).await;
    }
}

/// Returns whether an open transaction begins at or before `start`. It hangs if its coordinator has lost it, or if the
/// log has lost its marker.
async fn is_blocked(
    client: &mut Client,
    leader: MachineId,
    id: PartitionId,
    start: Option<i64>,
) -> Result<bool, String> {
    let Some(start) = start else { return Ok(false) };
    let response =
        client.call(leader, consumer::VERSION, &consumer::request([(id, start)])).await?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.any(|it| it.error_code == 0 && it.last_stable_offset <= start))
}

async fn supervise(group: &'static Group, deliveries: &RefCell<Deliveries>) {
    let world = group.world;
    let mut coordinator = admin::connect(group);
    admin::run(group, admin::change_share_offsets).await;
    world.wait_for(Phase::Audit).await;
    let mut client = Client::new(4_000);
    let failed = |error: ErrorCode| format!("a request for the share offsets fails with {error}");
    eventually(async || {
        let starts = admin::share_offsets(&mut coordinator).await.map_err(failed)?;
        for id in group.partitions().map(|index| group.partition(index)) {
            let start = starts.get(&id.index).copied();
            if world.plan.has(Feature::DataLoss) {
                // The ledger may include lost records. A group that is ahead of the log would skip new ones.
                let leader = world.leader(id).ok_or_else(|| format!("{id} has no leader"))?;
                let end = list_offset(&mut client, leader, id, LATEST).await?;
                if start != Some(end) && !is_blocked(&mut client, leader, id, start).await? {
                    return Err(format!("the share group is at {start:?} of {end} in {id}"));
                }
                continue;
            }
            let ledger = world.ledger.borrow();
            let end = ledger.end_offset(id);
            if start < Some(end) {
                return Err(format!("the share group stays at {start:?} of {end} in {id}"));
            }
            group.verify(deliveries.borrow().check_complete(&ledger, id));
            group.verify(deliveries.borrow().check_none_overtakes(id.index));
        }
        Ok(())
    })
    .await;
    group.close();
    eventually(async || {
        admin::reset_share_offsets(group, &mut coordinator).await.map_err(failed)?;
        let starts = admin::share_offsets(&mut coordinator).await.map_err(failed)?;
        let is_reset = group.partitions().all(|index| starts.get(&index) == Some(&0));
        if is_reset { Ok(()) } else { Err(format!("a reset leaves the share offsets {starts:?}")) }
    })
    .await;
    admin::delete(group).await;
}
