//! Randomized tests of KIP-848 consumers with lost, duplicated and delayed messages and coordinator restarts.
//!
//! After every step, no two live clients own the same partition. After the network heals, all partitions are owned and
//! every member has reconciled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use proptest::collection::vec;
use proptest::prelude::*;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response, TopicPartitions};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::replica::Replica;
use super::script::{topics, viewer};
use crate::group::GroupConfig;
use crate::group::assignor::Partitions;
use crate::group::consumer::heartbeat::Beat;
use crate::group::event::{Answer, Client, Event, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::machine::Machine;
use crate::group::modern::epochs::LEAVES;
use crate::group::order::Order;
use crate::runtime::StateMachine;

const SESSION_MS: i64 = 45_000;

/// Longer than any test history. As in Kafka, a member that exceeds it is evicted without noticing.
const REBALANCE_MS: i32 = 86_400_000;

/// A model of the Java consumer.
#[derive(Debug, Default)]
struct Consumer {
    is_running: bool,
    epoch: i32,
    reads: Partitions,
    /// The owned partitions last reported to the coordinator.
    said: Option<Partitions>,
    connection: u64,
    /// The send time of the last successful heartbeat. The session lasts at least `SESSION_MS` from then.
    heard_ms: i64,
    /// The in-flight heartbeat and its send time.
    asked: Option<(Token, i64)>,
}

struct World {
    machine: Machine,
    replica: Replica,
    image: Arc<MetadataImage>,
    now_ms: i64,
    next_token: u64,
    connections: u64,
    consumers: Vec<Consumer>,
    requests: Vec<(Token, Beat)>,
    answers: Vec<(Token, Response)>,
    orders: Vec<Order>,
}

#[derive(Debug, Clone)]
enum Step {
    Beat(usize),
    /// Delivers a request. Requests, responses and task results arrive in any order.
    Request(usize),
    Answer(usize),
    Solve(usize),
    /// Drops a request.
    LoseRequest(usize),
    LoseAnswer(usize),
    /// A client times out and resends on a new connection. The old request may still arrive.
    Timeout(usize),
    Leave(usize),
    Crash(usize),
    Time(i64),
    Partitions(usize),
    Restart,
}

impl World {
    fn new(consumers: usize) -> Self {
        Self {
            machine: Machine::new(Arc::new(GroupConfig::default())),
            replica: Replica::new(),
            image: topics(&["t:5".to_owned()]),
            now_ms: 0,
            next_token: 0,
            connections: 0,
            consumers: (0..consumers).map(|_| Consumer::default()).collect(),
            requests: Vec::new(),
            answers: Vec::new(),
            orders: Vec::new(),
        }
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, wall_ms: 1_000_000 + self.now_ms }
    }

    fn take(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        for (token, answer) in outcome.replies {
            if let Answer::ConsumerHeartbeat(response) = answer {
                self.answers.push((token, response));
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

    fn step(&mut self, step: &Step) {
        match step {
            Step::Beat(who) => self.beat(*who, None),
            Step::Request(which) if !self.requests.is_empty() => {
                let (token, beat) = self.requests.remove(which % self.requests.len());
                self.handle(Event::ConsumerHeartbeat(token, Box::new(beat)));
            }
            Step::LoseRequest(which) if !self.requests.is_empty() => {
                self.requests.remove(which % self.requests.len());
            }
            Step::Answer(which) if !self.answers.is_empty() => {
                let (token, response) = self.answers.remove(which % self.answers.len());
                self.hear(token, &response);
            }
            Step::LoseAnswer(which) if !self.answers.is_empty() => {
                self.answers.remove(which % self.answers.len());
            }
            Step::Solve(which) if !self.orders.is_empty() => {
                let order = self.orders.remove(which % self.orders.len());
                let Order { group_id, epoch, question } = order;
                let solution = Some(question.solve(|_, _| true));
                self.handle(Event::Solved { group_id, epoch, solution });
            }
            Step::Timeout(who) => {
                let count = self.consumers.len();
                self.consumers[who % count].connection = 0;
                self.consumers[who % count].asked = None;
            }
            Step::Leave(who) => self.beat(*who, Some(LEAVES)),
            Step::Crash(who) => {
                let count = self.consumers.len();
                self.consumers[who % count] = Consumer::default();
            }
            Step::Time(ms) => self.pass(*ms),
            Step::Partitions(count) => {
                self.image = topics(&[format!("t:{}", 1 + count % 8)]);
                self.machine.learn(self.now(), &self.image);
                self.pass(0);
            }
            Step::Restart => self.restart(),
            _ => {}
        }
        self.check();
    }

    /// Fails over to a new coordinator, dropping in-flight requests and background tasks.
    fn restart(&mut self) {
        let config = Arc::new(GroupConfig::default());
        let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
        self.machine = machine;
        self.orders.clear();
        // Requests to the old coordinator are lost with their connections.
        let lost: Vec<Token> = self.requests.drain(..).map(|(token, _)| token).collect();
        for consumer in &mut self.consumers {
            if consumer.asked.is_some_and(|(token, _)| lost.contains(&token)) {
                (consumer.connection, consumer.asked) = (0, None);
            }
        }
        self.take(outcome);
        self.pass(0);
    }

    /// Sends a heartbeat. A crashed consumer keeps its member ID but loses all other state.
    fn beat(&mut self, who: usize, epoch: Option<i32>) {
        let count = self.consumers.len();
        let consumer = &mut self.consumers[who % count];
        if consumer.asked.is_some() || (epoch.is_some() && consumer.epoch == 0) {
            return;
        }
        if consumer.connection == 0 {
            self.connections += 1;
            consumer.connection = self.connections;
            consumer.said = None;
        }
        consumer.is_running = epoch.is_none();
        let member_epoch = epoch.unwrap_or(consumer.epoch);
        let joins = member_epoch == 0;
        let is_full = joins || consumer.said.is_none();
        let owned = (is_full || consumer.said.as_ref() != Some(&consumer.reads)).then(|| {
            let topics = consumer.reads.iter();
            let topics = topics.map(|(topic_id, partitions)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.iter().copied().collect(),
            });
            topics.collect()
        });
        let request = Request {
            group_id: "g".into(),
            member_id: format!("m{}", who % count).into(),
            member_epoch,
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![StrBytes::from("t")]),
            topic_partitions: owned,
            ..Request::default()
        };
        let token = Token(self.next_token);
        self.next_token += 1;
        consumer.asked = Some((token, self.now_ms));
        consumer.said = Some(consumer.reads.clone());
        let beat = Beat::new(request, Client::default(), viewer(consumer.connection));
        if epoch.is_some() {
            // The consumer stops even if its leave request is lost.
            *consumer = Consumer::default();
        }
        self.requests.push((token, beat));
    }

    fn hear(&mut self, token: Token, response: &Response) {
        let asked = |consumer: &&mut Consumer| consumer.asked.is_some_and(|(one, _)| one == token);
        let Some(consumer) = self.consumers.iter_mut().find(asked) else { return };
        let sent_ms = consumer.asked.take().unwrap().1;
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                consumer.heard_ms = sent_ms;
                consumer.epoch = response.member_epoch;
                if let Some(assignment) = &response.assignment {
                    let topics = assignment.topic_partitions.iter();
                    let topics =
                        topics.map(|one| (one.topic_id, one.partitions.iter().copied().collect()));
                    consumer.reads = topics.collect();
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                (consumer.epoch, consumer.reads, consumer.said) = (0, Partitions::new(), None);
            }
            _ => consumer.said = None,
        }
    }

    fn check(&self) {
        let mut readers: BTreeMap<(Uuid, i32), usize> = BTreeMap::new();
        for (number, consumer) in self.consumers.iter().enumerate() {
            // This consumer's session may have expired.
            if !consumer.is_running || self.now_ms - consumer.heard_ms >= SESSION_MS {
                continue;
            }
            for (topic, partitions) in &consumer.reads {
                for partition in partitions {
                    let other = readers.insert((*topic, *partition), number);
                    assert_eq!(other, None, "{partition} is read by m{number} too");
                }
            }
        }
    }

    /// Runs all consumers without faults until the group can converge.
    fn heal(&mut self) {
        self.requests.clear();
        self.answers.clear();
        for consumer in &mut self.consumers {
            (consumer.connection, consumer.asked) = (0, None);
        }
        for _ in 0..80 {
            for who in 0..self.consumers.len() {
                self.beat(who, None);
                self.step(&Step::Request(0));
                while !self.orders.is_empty() {
                    self.step(&Step::Solve(0));
                }
                while !self.answers.is_empty() {
                    self.step(&Step::Answer(0));
                }
            }
            self.pass(1_000);
        }
    }

    /// Sends concurrent heartbeats for `members` and delivers the responses.
    fn beat_together(&mut self, members: std::ops::Range<usize>) {
        members.for_each(|who| self.beat(who, None));
        for (token, beat) in std::mem::take(&mut self.requests) {
            self.handle(Event::ConsumerHeartbeat(token, Box::new(beat)));
        }
        while !self.orders.is_empty() {
            self.step(&Step::Solve(0));
        }
        // Deliver the newest first: a new owner must not rely on the old owner getting its response earlier.
        while !self.answers.is_empty() {
            self.step(&Step::Answer(self.answers.len() - 1));
        }
    }

    fn assert_converged(&self) {
        let topic = self.image.topics.by_name("t").unwrap();
        let wanted: BTreeSet<i32> = (0..topic.partition_count()).collect();
        let read: Vec<i32> =
            self.consumers.iter().flat_map(|one| one.reads.values().flatten().copied()).collect();
        assert_eq!(read.iter().copied().collect::<BTreeSet<_>>(), wanted);
        assert_eq!(read.len(), wanted.len(), "each is read once");
        let Some(Group::Consumer(group)) = self.machine.groups.get("g") else {
            panic!("the group is missing")
        };
        assert_eq!(group.state().name(), "Stable");
        assert!(self.consumers.iter().all(|consumer| consumer.epoch == group.epochs.assignment));
    }
}

#[test]
fn a_thousand_members_come_to_their_parts_though_each_round_has_another_coordinator() {
    let mut world = World::new(1_000);
    world.image = topics(&["t:1000".to_owned()]);
    // The first ten members get all partitions and must revoke almost all of them.
    for members in [0..10, 0..10, 0..10, 0..10, 10..1_000, 0..10, 0..10, 0..1_000] {
        world.restart();
        world.beat_together(members);
    }
    world.assert_converged();
    assert!(world.consumers.iter().all(|one| one.reads.values().flatten().count() == 1));
}

fn step() -> impl Strategy<Value = Step> {
    let which = 0..16usize;
    prop_oneof![
        8 => which.clone().prop_map(Step::Beat),
        12 => which.clone().prop_map(Step::Request),
        12 => which.clone().prop_map(Step::Answer),
        8 => which.clone().prop_map(Step::Solve),
        1 => which.clone().prop_map(Step::LoseRequest),
        1 => which.clone().prop_map(Step::LoseAnswer),
        2 => which.clone().prop_map(Step::Timeout),
        1 => which.clone().prop_map(Step::Leave),
        1 => which.clone().prop_map(Step::Crash),
        2 => (0..20_000i64).prop_map(Step::Time),
        1 => which.prop_map(Step::Partitions),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_partition_has_two_readers_and_everybody_comes_to_its_part(
        consumers in 1..5usize,
        steps in vec(step(), 1..200),
    ) {
        let mut world = World::new(consumers);
        let image = world.image.clone();
        world.machine.learn(world.now(), &image);
        for step in &steps {
            world.step(step);
        }
        world.heal();
        world.assert_converged();
    }
}
