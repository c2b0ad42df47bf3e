//! A run with two clusters, whose clients move back and forth by promotions and failovers.
//!
//! Both clusters share one ledger, which has the history of the writable one. A cutover removes the records that it may
//! lose, so the ordinary audit applies to both clusters afterwards.

pub(super) mod clients;
mod cutover;
mod divergence;
pub(super) mod injector;
mod mirror;
mod replicas;
mod share;
mod stragglers;
mod transfers;

use std::rc::Rc;

use tokio::task::spawn_local;

use self::clients::{Group, Writers};
use self::injector::Injector;
use self::mirror::Mirror;
use super::ledger::RecordId;
use super::operator::{self, Operator};
use super::plan::{Feature, Plan};
use super::random::one_in;
use super::workloads::schemas::{self, Schemas};
use super::world::{Phase, World, eventually};
use super::{audit, faults, health, node, report};

/// The cutovers that a failback follows. It is even, so that the last step starts in the cluster without a bucket.
const CUTOVERS: usize = 4;

struct Scenario {
    source: &'static World,
    destination: &'static World,
    injector: Rc<Injector>,
    group: Rc<Group>,
    schemas: Schemas,
    /// The records before this one were produced before the last audit.
    first_unaudited: RecordId,
}

pub(super) async fn run(plan: Plan) {
    let [first, second] = plan.split();
    tracing::info!("The first cluster has {first:?}");
    tracing::info!("The second cluster has {second:?}");
    let source = World::new(first);
    let destination = World::with_ledger(second, source.ledger.clone());
    for world in [source, destination] {
        faults::end_all(world);
        spawn_local(node::supervise(&world.nodes));
        spawn_local(health::refresh_metadata(world));
        world.enter(Phase::Faults);
    }
    operator::create_topics(source).await;
    let injector = Injector::start([source, destination]);
    injector.repair().await;
    let mut scenario = Scenario {
        source,
        destination,
        injector,
        group: Rc::default(),
        schemas: Schemas::default(),
        first_unaudited: 0,
    };

    scenario.announce("the first copy");
    if source.plan.has(Feature::Schemas) {
        eventually(async || scenario.schemas.register(source).await).await;
    }
    Writers::start(source, &scenario.group).await.finish().await;
    scenario.start_mirroring().await;
    scenario.audit("the first copy").await;
    for number in 1..=CUTOVERS {
        let (name, _) = cutover::run(&scenario, number).await;
        std::mem::swap(&mut scenario.source, &mut scenario.destination);
        scenario.announce(&format!("the failback after {name}"));
        scenario.start_mirroring().await;
        scenario.audit(&name).await;
    }
    if plan.has(Feature::DataLoss) {
        scenario.announce("the unclean election");
        divergence::run(scenario.source, scenario.destination).await;
    } else {
        Box::pin(transfers::run(&scenario)).await;
    }
    report::pass();
}

impl Scenario {
    fn announce(&self, step: &str) {
        let from = &self.source.plan.brokers;
        let to = &self.destination.plan.brokers;
        report::begin_step(format!("{step}, from the brokers {from:?} to {to:?}"));
    }

    /// Creates the mirror or fails back, while new clients write to the source.
    async fn start_mirroring(&self) {
        self.injector.arm();
        if self.source.plan.has(Feature::ClockJump) {
            // The system clocks decide whether a group has committed before or after a failback.
            self.group.replace();
        }
        let mut writers = Writers::start(self.source, &self.group).await;
        if self.source.plan.has(Feature::AddPartitions) && one_in(3) {
            _ = Operator::new(self.source).act(Feature::AddPartitions).await;
        }
        Mirror::new(self.destination).start(self.source, self.first_unaudited > 0).await;
        writers.finish().await;
    }

    /// Ends the faults, and checks that both clusters have the history of the ledger.
    async fn audit(&mut self, after: &str) {
        self.announce(&format!("the audit after {after}"));
        let source = self.source;
        let destination = self.destination;
        self.injector.repair().await;
        audit::run(source).await;
        replicas::wait_until_identical(source, destination).await;
        audit::run(destination).await;
        if source.plan.has(Feature::Schemas) {
            let schema = eventually(async || self.schemas.register(source).await).await;
            schemas::check(destination, &schema).await;
        }
        replicas::check_no_restart(source);
        replicas::check_no_restart(destination);
        eventually(async || clients::check_read_only(destination).await).await;
        let (mut mirror, Some(commit)) = (Mirror::new(destination), self.group.last_commit())
        else {
            unreachable!("the writers end with a commit")
        };
        eventually(async || match commit.fetch(destination).await? {
            offset if offset == commit.offset => Ok(()),
            offset => Err(mirror.explain(format!("{commit:?} is synced as {offset}")).await),
        })
        .await;
        self.first_unaudited = source.ledger.borrow().records.len();
        self.injector.take_backups();
    }
}
