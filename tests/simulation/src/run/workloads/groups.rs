//! Groups of all four types on the plain topic, whose members join, leave, stall and crash.

mod admin;
mod classic;
mod consumer;
mod coordinator;
mod history;
mod member;
mod mixed;
mod share;
mod streams;
mod transactional;

use tokio::time::sleep;

use self::classic::Classic;
use self::consumer::Consumer;
use self::coordinator::Group;
pub(in crate::run) use self::history::FIRST_OFFSET;
use self::member::Member;
use self::streams::Streams;
use crate::kernel;
use crate::run::plan::Feature;
use crate::run::random::{millis, pick};
use crate::run::world::{Phase, Role, World, eventually};

/// The ID of the group with classic members, members of the consumer protocol or both.
pub(in crate::run) const CONSUMERS: &str = "consumers";

/// Configures the groups and starts their members. The cluster must be healthy.
pub(in crate::run) async fn start(world: &'static World) {
    if world.plan.has(Feature::ShareGroup) {
        share::start(Group::new(world, "workers").await).await;
    }
    if world.plan.has(Feature::Transactions) && !world.plan.has(Feature::DataLoss) {
        let group = Group::new(world, "mixed").await;
        world.spawn(Role::Writer, "the group with both kinds of commits", mixed::run(group));
    }
    // A group with members of both protocols migrates back and forth.
    let consumers = world.plan.enabled(&[Feature::ClassicGroup, Feature::ConsumerGroup]);
    let streams = world.plan.enabled(&[Feature::StreamsGroup]);
    for (id, protocols) in [(CONSUMERS, consumers), ("streams", streams)] {
        if protocols.is_empty() {
            continue;
        }
        let group = Group::new(world, id).await;
        for slot in 0..pick(&[2, 3]) {
            let name = format!("instance {slot} of the group {id}");
            world.spawn(Role::Reader, name, run_instance(group, slot, protocols.clone()));
        }
        world.spawn(Role::Reader, format!("the group {id}"), supervise(group));
    }
}

/// Runs one member after another, like an application that restarts.
async fn run_instance(group: &'static Group, slot: u8, protocols: Vec<Feature>) {
    while !group.is_closing.get() {
        let member = Member::new(group, slot);
        match pick(&protocols) {
            Feature::ClassicGroup => member.run(Classic::default()).await,
            Feature::ConsumerGroup => member.run(Consumer::new(group)).await,
            _ => member.run(Streams::default()).await,
        }
        if group.world.is_before(Phase::Recovery) {
            sleep(millis(0..=pick(&[500, 8_000]))).await;
        }
    }
}

async fn supervise(group: &'static Group) {
    admin::run(group, admin::change_offsets).await;
    let recovered = kernel::now();
    eventually(async || {
        let history = group.history.borrow();
        let idle = group.partitions().find(|index| !history.has_commit_since(*index, recovered));
        idle.map_or(Ok(()), |index| {
            Err(format!("no member of {} owns and commits partition {index}", group.id))
        })
    })
    .await;
    group.close();
    admin::delete(group).await;
}
