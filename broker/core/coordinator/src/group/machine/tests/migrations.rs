//! Randomized tests of a group whose consumers start, stop, switch protocols and commit in transactions, while topics
//! change and the coordinator restarts.
//!
//! After each quiet period, every partition has exactly one owner, the group is stable, and all members can commit.
//! Every step checks the invariants and that replaying the records gives the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use node_common::test_seeds;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{ProducerId, StrBytes};
use storage::{EndTransaction, TransactionVersion};

use super::consumer::{Consumer, Protocol};
use super::replica::Replica;
use super::script::topics;
use crate::group::GroupConfig;
use crate::group::background_task::BackgroundTask;
use crate::group::event::{Event, Now, Outcome, Token};
use crate::group::machine::GroupMachine;
use crate::runtime::StateMachine;

/// Longer than the sum of all timeouts of a departed member.
const CONVERGE_MAX_S: usize = 900;

#[derive(Debug, Clone)]
enum Action {
    /// A running consumer with no request in flight sends its next request.
    Send(usize),
    Start(usize, Protocol),
    Leave(usize),
    Crash(usize),
    Commit(usize),
    RunTasks,
    Time(i64),
    Topics(usize),
    Restart,
    Converge,
}

struct World {
    machine: GroupMachine,
    replica: Replica,
    image: Arc<MetadataImage>,
    now_ms: i64,
    tokens: u64,
    consumers: Vec<Consumer>,
    tasks: Vec<BackgroundTask>,
}

impl World {
    fn new(is_cooperative: bool) -> Self {
        let consumer = |number| Consumer::new(number, is_cooperative);
        let mut world = Self {
            machine: GroupMachine::new(Arc::new(GroupConfig::default())),
            replica: Replica::new(),
            image: topics(&["t:3".to_owned()]),
            now_ms: 0,
            tokens: 0,
            consumers: (0..5).map(consumer).collect(),
            tasks: Vec::new(),
        };
        world.machine.on_metadata(world.now(), &world.image.clone());
        world
    }

    fn now(&self) -> Now {
        Now::exact(self.now_ms, 1_000_000 + self.now_ms)
    }

    fn token(&mut self) -> Token {
        self.tokens += 1;
        Token(self.tokens)
    }

    fn apply(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        for (token, reply) in outcome.replies {
            for consumer in &mut self.consumers {
                consumer.receive(token, &reply, &self.image);
            }
        }
        self.tasks.extend(outcome.tasks);
    }

    fn handle(&mut self, event: Event) {
        let outcome = self.machine.handle(self.now(), event);
        self.apply(outcome);
    }

    fn advance(&mut self, ms: i64) {
        let until_ms = self.now_ms + ms;
        while let Some(at_ms) = self.machine.next_deadline().filter(|at_ms| *at_ms <= until_ms) {
            self.now_ms = self.now_ms.max(at_ms);
            let outcome = self.machine.on_time(self.now());
            self.apply(outcome);
        }
        self.now_ms = until_ms;
    }

    fn send_next(&mut self, index: usize) {
        let token = self.token();
        if let Some(event) = self.consumers[index].next(token, &self.image) {
            self.handle(event);
        }
    }

    fn step(&mut self, step: &Action) {
        match step {
            Action::Send(index) => self.send_next(*index),
            Action::Start(index, protocol) => self.consumers[*index].start(*protocol),
            Action::Leave(index) => {
                let token = self.token();
                if let Some(event) = self.consumers[*index].leave(token) {
                    self.handle(event);
                }
            }
            Action::Crash(index) => self.consumers[*index].crash(),
            Action::Commit(index) => self.commit(*index),
            Action::RunTasks => self.run_tasks(),
            Action::Time(ms) => self.advance(*ms),
            Action::Topics(count) => {
                let t = format!("t:{}", 1 + count % 6);
                let u = format!("u:{}", 1 + count % 3);
                self.image = topics(&if count % 2 == 0 { vec![t] } else { vec![t, u] });
                self.machine.on_metadata(self.now(), &self.image);
                self.advance(0);
            }
            Action::Restart => {
                let config = Arc::new(GroupConfig::default());
                let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
                self.machine = machine;
                self.tasks.clear();
                self.consumers.iter_mut().for_each(Consumer::lose_coordinator);
                self.apply(outcome);
                self.advance(0);
            }
            Action::Converge => self.converge(),
        }
    }

    fn run_tasks(&mut self) {
        for BackgroundTask { group_id, epoch, spec, .. } in std::mem::take(&mut self.tasks) {
            let result = Some(spec.run(|_, _| true));
            self.handle(Event::TaskDone { group_id, epoch, result });
        }
    }

    /// Commits the consumer's partitions in a transaction that ends immediately.
    fn commit(&mut self, index: usize) {
        let token = self.token();
        let producer_id = i64::try_from(index).unwrap();
        let Some(commit) = self.consumers[index].commit(token, producer_id, &self.image) else {
            return;
        };
        self.handle(Event::TxnOffsetCommit(token, commit));
        let end = EndTransaction {
            producer_id: ProducerId(producer_id),
            producer_epoch: 0,
            marker: EndTransactionMarker {
                committed: index.is_multiple_of(2),
                coordinator_epoch: 0,
            },
            version: TransactionVersion(0),
            fence: None,
        };
        let token = self.token();
        self.handle(Event::EndTransaction(token, end));
    }

    fn converge(&mut self) {
        let mut last_error = String::new();
        for _ in 0..CONVERGE_MAX_S {
            for index in 0..self.consumers.len() {
                self.send_next(index);
                self.run_tasks();
            }
            self.advance(1_000);
            match self.converged() {
                Ok(()) => {
                    for index in 0..self.consumers.len() {
                        self.commit(index);
                        let rejected = self.consumers[index].rejected_commit.take();
                        assert_eq!(rejected, None, "{:?}", self.consumers[index]);
                    }
                    return;
                }
                Err(error) => last_error = error,
            }
        }
        panic!("{last_error}: {:#?} {:#?}", self.consumers, self.machine.groups);
    }

    fn converged(&self) -> Result<(), String> {
        let running: Vec<&Consumer> =
            self.consumers.iter().filter(|consumer| consumer.runs()).collect();
        let group = self.machine.groups.get("g");
        let members = group.map_or(0, |group| group.member_count());
        if members != running.len() {
            return Err(format!("there are {members} members"));
        }
        if running.is_empty() {
            return Ok(());
        }
        let state = group.map_or("", |group| group.state_name());
        if state != "Stable" || !running.iter().all(|consumer| consumer.is_stable()) {
            return Err(format!("the group is {state}"));
        }
        let mut readers: BTreeMap<(StrBytes, i32), usize> = BTreeMap::new();
        for partition in running.iter().flat_map(|consumer| &consumer.owned) {
            *readers.entry(partition.clone()).or_default() += 1;
        }
        let all = all_partitions(&self.image);
        if readers.keys().ne(&all) || readers.values().any(|count| *count != 1) {
            return Err(format!("expected one owner for each of {all:?}, found {readers:?}"));
        }
        Ok(())
    }
}

/// Returns all existing partitions.
pub(super) fn all_partitions(image: &MetadataImage) -> BTreeSet<(StrBytes, i32)> {
    let topics = ["t", "u"].into_iter().filter_map(|name| image.topics.by_name(name));
    let partitions = topics.flat_map(|topic| {
        (0..topic.partition_count()).map(|partition| (StrBytes::from(&*topic.name), partition))
    });
    partitions.collect()
}

#[test]
fn upgrade_right_after_a_downgrade_waits_for_the_revocation() {
    let classic = 1;
    let modern = 3;
    // After a Heartbeat and a JoinGroup, one partition of the classic member is pending revocation.
    for classic_requests in [0, 2] {
        let mut world = World::new(true);
        let join = |world: &mut World| {
            world.step(&Action::Start(modern, Protocol::Modern));
            for _ in 0..2 {
                world.send_next(modern);
                world.advance(1_000);
                world.run_tasks();
            }
        };
        world.step(&Action::Start(classic, Protocol::Classic));
        world.converge();
        join(&mut world);
        for _ in 0..classic_requests {
            world.send_next(classic);
        }
        world.step(&Action::Leave(modern));
        world.run_tasks();
        assert_eq!(world.machine.groups.get("g").unwrap().state_name(), "PreparingRebalance");
        join(&mut world);
        assert_eq!([classic, modern].map(|index| world.consumers[index].owned.len()), [3, 0]);
        world.converge();
    }
}

fn step() -> impl Strategy<Value = Action> {
    let index = 0..5usize;
    let protocol = select(vec![Protocol::Classic, Protocol::Modern]);
    prop_oneof![
        30 => index.clone().prop_map(Action::Send),
        8 => (index.clone(), protocol).prop_map(|(index, protocol)| Action::Start(index, protocol)),
        2 => index.clone().prop_map(Action::Leave),
        2 => index.clone().prop_map(Action::Crash),
        3 => index.prop_map(Action::Commit),
        8 => Just(Action::RunTasks),
        5 => select(vec![0, 500, 3_000, 12_000, 61_000]).prop_map(Action::Time),
        2 => (0..12usize).prop_map(Action::Topics),
        2 => Just(Action::Restart),
        1 => Just(Action::Converge),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: u32::try_from(test_seeds::short_or_long(200)).unwrap(),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn mixed_protocol_group_converges(
        is_cooperative in any::<bool>(),
        steps in vec(step(), 1..120),
    ) {
        let mut world = World::new(is_cooperative);
        for step in steps.iter().chain([&Action::Converge]) {
            world.step(step);
        }
    }
}
