//! Randomized tests of a group whose consumers start, stop, switch protocols and commit in transactions, while topics
//! change and the coordinator restarts.
//!
//! After each quiet period, every partition has exactly one owner, the group is stable, and all members can commit.
//! Every step checks the invariants and that replaying the records gives the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_common::simulation;
use controller::MetadataImage;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol_codec::StrBytes;
use protocol_codec::records::control::EndTransactionMarker;
use storage::{EndTransaction, TransactionVersion};

use super::consumer::{Consumer, Protocol};
use super::replica::Replica;
use super::script::topics;
use crate::group::GroupConfig;
use crate::group::event::{Event, Now, Outcome, Token};
use crate::group::machine::Machine;
use crate::group::order::Order;
use crate::runtime::StateMachine;

/// Longer than the sum of all timeouts of a departed member.
const CALM_MAX_S: usize = 900;

#[derive(Debug, Clone)]
enum Step {
    /// A running consumer with no request in flight sends its next request.
    Act(usize),
    Start(usize, Protocol),
    Leave(usize),
    Crash(usize),
    Commit(usize),
    Solve,
    Time(i64),
    Topics(usize),
    Restart,
    Calm,
}

struct World {
    machine: Machine,
    replica: Replica,
    image: Arc<MetadataImage>,
    now_ms: i64,
    tokens: u64,
    consumers: Vec<Consumer>,
    orders: Vec<Order>,
}

impl World {
    fn new(is_cooperative: bool) -> Self {
        let consumer = |number| Consumer::new(number, is_cooperative);
        let mut world = Self {
            machine: Machine::new(Arc::new(GroupConfig::default())),
            replica: Replica::new(),
            image: topics(&["t:3".to_owned()]),
            now_ms: 0,
            tokens: 0,
            consumers: (0..5).map(consumer).collect(),
            orders: Vec::new(),
        };
        world.machine.learn(world.now(), &world.image.clone());
        world
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, wall_ms: 1_000_000 + self.now_ms }
    }

    fn token(&mut self) -> Token {
        self.tokens += 1;
        Token(self.tokens)
    }

    fn take(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        for (token, answer) in outcome.replies {
            for consumer in &mut self.consumers {
                consumer.hear(token, &answer, &self.image);
            }
        }
        self.orders.extend(outcome.orders);
    }

    fn handle(&mut self, event: Event) {
        let outcome = self.machine.handle(self.now(), event);
        self.take(outcome);
    }

    fn pass(&mut self, ms: i64) {
        let until_ms = self.now_ms + ms;
        while let Some(at_ms) = self.machine.next_deadline().filter(|at_ms| *at_ms <= until_ms) {
            self.now_ms = self.now_ms.max(at_ms);
            let outcome = self.machine.on_time(self.now());
            self.take(outcome);
        }
        self.now_ms = until_ms;
    }

    fn act(&mut self, who: usize) {
        let token = self.token();
        if let Some(event) = self.consumers[who].next(token, &self.image) {
            self.handle(event);
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Act(who) => self.act(*who),
            Step::Start(who, protocol) => self.consumers[*who].start(*protocol),
            Step::Leave(who) => {
                let token = self.token();
                if let Some(event) = self.consumers[*who].leave(token) {
                    self.handle(event);
                }
            }
            Step::Crash(who) => self.consumers[*who].crash(),
            Step::Commit(who) => self.commit(*who),
            Step::Solve => self.solve(),
            Step::Time(ms) => self.pass(*ms),
            Step::Topics(count) => {
                let (t, u) = (format!("t:{}", 1 + count % 6), format!("u:{}", 1 + count % 3));
                self.image = topics(&if count % 2 == 0 { vec![t] } else { vec![t, u] });
                self.machine.learn(self.now(), &self.image);
                self.pass(0);
            }
            Step::Restart => {
                let config = Arc::new(GroupConfig::default());
                let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
                self.machine = machine;
                self.orders.clear();
                self.consumers.iter_mut().for_each(Consumer::lose_coordinator);
                self.take(outcome);
                self.pass(0);
            }
            Step::Calm => self.calm(),
        }
    }

    fn solve(&mut self) {
        for Order { group_id, epoch, question } in std::mem::take(&mut self.orders) {
            let solution = Some(question.solve(|_, _| true));
            self.handle(Event::Solved { group_id, epoch, solution });
        }
    }

    /// Commits the consumer's partitions in a transaction that ends immediately.
    fn commit(&mut self, who: usize) {
        let (token, producer_id) = (self.token(), i64::try_from(who).unwrap());
        let Some(commit) = self.consumers[who].commit(token, producer_id, &self.image) else {
            return;
        };
        self.handle(Event::TxnOffsetCommit(token, commit));
        let end = EndTransaction {
            producer_id,
            producer_epoch: 0,
            marker: EndTransactionMarker { committed: who.is_multiple_of(2), coordinator_epoch: 0 },
            version: TransactionVersion(0),
            fence: None,
        };
        let token = self.token();
        self.handle(Event::EndTransaction(token, end));
    }

    fn calm(&mut self) {
        let mut wrong = String::new();
        for _ in 0..CALM_MAX_S {
            for who in 0..self.consumers.len() {
                self.act(who);
                self.solve();
            }
            self.pass(1_000);
            match self.converged() {
                Ok(()) => {
                    for who in 0..self.consumers.len() {
                        self.commit(who);
                        let refused = self.consumers[who].refused_commit.take();
                        assert_eq!(refused, None, "{:?}", self.consumers[who]);
                    }
                    return;
                }
                Err(why) => wrong = why,
            }
        }
        panic!("{wrong}: {:#?} {:#?}", self.consumers, self.machine.groups);
    }

    fn converged(&self) -> Result<(), String> {
        let running: Vec<&Consumer> = self.consumers.iter().filter(|one| one.runs()).collect();
        let group = self.machine.groups.get("g");
        let members = group.map_or(0, |group| group.member_count());
        if members != running.len() {
            return Err(format!("there are {members} members"));
        }
        if running.is_empty() {
            return Ok(());
        }
        let state = group.map_or("", |group| group.state_name());
        if state != "Stable" || !running.iter().all(|one| one.is_settled()) {
            return Err(format!("the group is {state}"));
        }
        let mut readers: BTreeMap<(StrBytes, i32), usize> = BTreeMap::new();
        for place in running.iter().flat_map(|one| &one.reads) {
            *readers.entry(place.clone()).or_default() += 1;
        }
        let all = places(&self.image);
        if readers.keys().ne(&all) || readers.values().any(|count| *count != 1) {
            return Err(format!("expected one owner for each of {all:?}, found {readers:?}"));
        }
        Ok(())
    }
}

/// Returns all existing partitions.
pub(super) fn places(image: &MetadataImage) -> BTreeSet<(StrBytes, i32)> {
    let topics = ["t", "u"].into_iter().filter_map(|name| image.topics.by_name(name));
    let places = topics.flat_map(|topic| {
        (0..topic.partition_count()).map(|partition| (StrBytes::from(&*topic.name), partition))
    });
    places.collect()
}

fn step() -> impl Strategy<Value = Step> {
    let who = 0..5usize;
    let protocol = select(vec![Protocol::Classic, Protocol::Modern]);
    prop_oneof![
        30 => who.clone().prop_map(Step::Act),
        8 => (who.clone(), protocol).prop_map(|(who, protocol)| Step::Start(who, protocol)),
        2 => who.clone().prop_map(Step::Leave),
        2 => who.clone().prop_map(Step::Crash),
        3 => who.prop_map(Step::Commit),
        8 => Just(Step::Solve),
        5 => select(vec![0, 500, 3_000, 12_000, 61_000]).prop_map(Step::Time),
        2 => (0..12usize).prop_map(Step::Topics),
        2 => Just(Step::Restart),
        1 => Just(Step::Calm),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: u32::try_from(simulation::short_or_long(200)).unwrap(),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn consumers_of_both_protocols_share_everything_after_each_calm(
        is_cooperative in any::<bool>(),
        steps in vec(step(), 1..120),
    ) {
        let mut world = World::new(is_cooperative);
        for step in steps.iter().chain([&Step::Calm]) {
            world.step(step);
        }
    }
}
