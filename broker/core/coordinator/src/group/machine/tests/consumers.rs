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
use super::revocations::{REBALANCE_MS, Revocations};
use super::script::{topics, viewer};
use crate::group::GroupConfig;
use crate::group::assignor::Partitions;
use crate::group::background_task::BackgroundTask;
use crate::group::event::{
    ClientInfo, ConsumerHeartbeat, Event, GroupResponse, Now, Outcome, Token,
};
use crate::group::kind::Group;
use crate::group::machine::GroupMachine;
use crate::group::modern::epochs::LEAVE_EPOCH;
use crate::runtime::StateMachine;

const SESSION_MS: i64 = 45_000;

/// A model of the Java consumer.
#[derive(Debug, Default)]
struct Consumer {
    is_running: bool,
    epoch: i32,
    owned: Partitions,
    /// The owned partitions last reported to the coordinator.
    reported: Option<Partitions>,
    connection: u64,
    /// The send time of the last successful heartbeat. The session lasts at least `SESSION_MS` from then.
    renewed_ms: i64,
    /// The in-flight heartbeat and its send time.
    in_flight: Option<(Token, i64)>,
    /// The next token at the time of an eviction for exceeding the rebalance timeout. A response to an earlier request
    /// may predate the eviction.
    evicted_before: Option<u64>,
}

struct World {
    machine: GroupMachine,
    replica: Replica,
    revocations: Revocations,
    image: Arc<MetadataImage>,
    now_ms: i64,
    next_token: u64,
    connections: u64,
    consumers: Vec<Consumer>,
    requests: Vec<(Token, ConsumerHeartbeat)>,
    responses: Vec<(Token, Response)>,
    tasks: Vec<BackgroundTask>,
}

#[derive(Debug, Clone)]
enum Action {
    Heartbeat(usize),
    /// Delivers a request. Requests, responses and task results arrive in any order.
    Request(usize),
    Response(usize),
    RunTask(usize),
    /// Drops a request.
    LoseRequest(usize),
    LoseResponse(usize),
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
            machine: GroupMachine::new(Arc::new(GroupConfig::default())),
            replica: Replica::new(),
            revocations: Revocations::default(),
            image: topics(&["t:5".to_owned()]),
            now_ms: 0,
            next_token: 0,
            connections: 0,
            consumers: (0..consumers).map(|_| Consumer::default()).collect(),
            requests: Vec::new(),
            responses: Vec::new(),
            tasks: Vec::new(),
        }
    }

    fn now(&self) -> Now {
        Now::exact(self.now_ms, 1_000_000 + self.now_ms)
    }

    fn apply(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        if let Some(Group::Consumer(group)) = self.machine.groups.get("g") {
            for index in self.revocations.follow(group, self.now_ms) {
                self.consumers[index].evicted_before = Some(self.next_token);
            }
        }
        for (token, reply) in outcome.replies {
            if let GroupResponse::ConsumerHeartbeat(response) = reply {
                self.responses.push((token, response));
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

    fn step(&mut self, step: &Action) {
        match step {
            Action::Heartbeat(index) => self.heartbeat(*index, None),
            Action::Request(pick) if !self.requests.is_empty() => {
                let (token, beat) = self.requests.remove(pick % self.requests.len());
                self.handle(Event::ConsumerHeartbeat(token, Box::new(beat)));
            }
            Action::LoseRequest(pick) if !self.requests.is_empty() => {
                self.requests.remove(pick % self.requests.len());
            }
            Action::Response(pick) if !self.responses.is_empty() => {
                let (token, response) = self.responses.remove(pick % self.responses.len());
                self.receive(token, &response);
            }
            Action::LoseResponse(pick) if !self.responses.is_empty() => {
                self.responses.remove(pick % self.responses.len());
            }
            Action::RunTask(pick) if !self.tasks.is_empty() => {
                let task = self.tasks.remove(pick % self.tasks.len());
                let BackgroundTask { group_id, epoch, spec, .. } = task;
                let result = Some(spec.run(|_, _| true));
                self.handle(Event::TaskDone { group_id, epoch, result });
            }
            Action::Timeout(index) => {
                let count = self.consumers.len();
                self.consumers[index % count].connection = 0;
                self.consumers[index % count].in_flight = None;
            }
            Action::Leave(index) => self.heartbeat(*index, Some(LEAVE_EPOCH)),
            Action::Crash(index) => {
                let count = self.consumers.len();
                self.consumers[index % count] = Consumer::default();
            }
            Action::Time(ms) => self.advance(*ms),
            Action::Partitions(count) => {
                self.image = topics(&[format!("t:{}", 1 + count % 8)]);
                self.machine.on_metadata(self.now(), &self.image);
                self.advance(0);
            }
            Action::Restart => self.restart(),
            _ => {}
        }
        self.check();
    }

    /// Fails over to a new coordinator, dropping in-flight requests and background tasks.
    fn restart(&mut self) {
        let config = Arc::new(GroupConfig::default());
        let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
        self.machine = machine;
        self.revocations = Revocations::default();
        self.tasks.clear();
        // Requests to the old coordinator are lost with their connections.
        let lost: Vec<Token> = self.requests.drain(..).map(|(token, _)| token).collect();
        for consumer in &mut self.consumers {
            if consumer.in_flight.is_some_and(|(token, _)| lost.contains(&token)) {
                consumer.connection = 0;
                consumer.in_flight = None;
            }
        }
        self.apply(outcome);
        self.advance(0);
    }

    /// Sends a heartbeat. A crashed consumer keeps its member ID but loses all other state.
    fn heartbeat(&mut self, index: usize, epoch: Option<i32>) {
        let count = self.consumers.len();
        let consumer = &mut self.consumers[index % count];
        if consumer.in_flight.is_some() || (epoch.is_some() && consumer.epoch == 0) {
            return;
        }
        if consumer.connection == 0 {
            self.connections += 1;
            consumer.connection = self.connections;
            consumer.reported = None;
        }
        consumer.is_running = epoch.is_none();
        let member_epoch = epoch.unwrap_or(consumer.epoch);
        let joins = member_epoch == 0;
        let is_full = joins || consumer.reported.is_none();
        let owned = (is_full || consumer.reported.as_ref() != Some(&consumer.owned)).then(|| {
            let topics = consumer.owned.iter();
            let topics = topics.map(|(topic_id, partitions)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.iter().copied().collect(),
            });
            topics.collect()
        });
        let request = Request {
            group_id: "g".into(),
            member_id: format!("m{}", index % count).into(),
            member_epoch,
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![StrBytes::from("t")]),
            topic_partitions: owned,
            ..Request::default()
        };
        let token = Token(self.next_token);
        self.next_token += 1;
        consumer.in_flight = Some((token, self.now_ms));
        consumer.reported = Some(consumer.owned.clone());
        let beat =
            ConsumerHeartbeat::new(request, ClientInfo::default(), viewer(consumer.connection));
        if epoch.is_some() {
            // The consumer stops even if its leave request is lost.
            *consumer = Consumer::default();
        }
        self.requests.push((token, beat));
    }

    fn receive(&mut self, token: Token, response: &Response) {
        let is_sender =
            |consumer: &&mut Consumer| consumer.in_flight.is_some_and(|(item, _)| item == token);
        let Some(consumer) = self.consumers.iter_mut().find(is_sender) else { return };
        let sent_ms = consumer.in_flight.take().unwrap().1;
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                consumer.renewed_ms = sent_ms;
                consumer.evicted_before.take_if(|next_token| token.0 >= *next_token);
                consumer.epoch = response.member_epoch;
                if let Some(assignment) = &response.assignment {
                    let topics = assignment.topic_partitions.iter();
                    let topics = topics
                        .map(|item| (item.topic_id, item.partitions.iter().copied().collect()));
                    consumer.owned = topics.collect();
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                consumer.epoch = 0;
                consumer.owned = Partitions::new();
                consumer.reported = None;
            }
            _ => consumer.reported = None,
        }
    }

    fn check(&self) {
        let mut readers: BTreeMap<(Uuid, i32), usize> = BTreeMap::new();
        for (number, consumer) in self.consumers.iter().enumerate() {
            let may_have_expired = self.now_ms - consumer.renewed_ms >= SESSION_MS;
            if !consumer.is_running || may_have_expired || consumer.evicted_before.is_some() {
                continue;
            }
            for (topic, partitions) in &consumer.owned {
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
        self.responses.clear();
        for consumer in &mut self.consumers {
            consumer.connection = 0;
            consumer.in_flight = None;
        }
        for _ in 0..80 {
            for index in 0..self.consumers.len() {
                self.heartbeat(index, None);
                self.step(&Action::Request(0));
                while !self.tasks.is_empty() {
                    self.step(&Action::RunTask(0));
                }
                while !self.responses.is_empty() {
                    self.step(&Action::Response(0));
                }
            }
            self.advance(1_000);
        }
    }

    /// Sends concurrent heartbeats for `members` and delivers the responses.
    fn heartbeat_all(&mut self, members: std::ops::Range<usize>) {
        members.for_each(|index| self.heartbeat(index, None));
        for (token, beat) in std::mem::take(&mut self.requests) {
            self.handle(Event::ConsumerHeartbeat(token, Box::new(beat)));
        }
        while !self.tasks.is_empty() {
            self.step(&Action::RunTask(0));
        }
        // Deliver the newest first: a new owner must not rely on the old owner getting its response earlier.
        while !self.responses.is_empty() {
            self.step(&Action::Response(self.responses.len() - 1));
        }
    }

    fn assert_converged(&self) {
        let topic = self.image.topics.by_name("t").unwrap();
        let wanted: BTreeSet<i32> = (0..topic.partition_count()).collect();
        let read: Vec<i32> =
            self.consumers.iter().flat_map(|item| item.owned.values().flatten().copied()).collect();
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
fn thousand_members_converge_across_failovers() {
    let mut world = World::new(1_000);
    world.image = topics(&["t:1000".to_owned()]);
    // The first ten members get all partitions and must revoke almost all of them.
    for members in [0..10, 0..10, 0..10, 0..10, 10..1_000, 0..10, 0..10, 0..1_000] {
        world.restart();
        world.heartbeat_all(members);
    }
    world.assert_converged();
    assert!(world.consumers.iter().all(|item| item.owned.values().flatten().count() == 1));
}

#[test]
fn member_with_live_session_is_evicted_at_rebalance_timeout() {
    let mut world = World::new(2);
    world.step(&Action::Partitions(4));
    world.heartbeat_all(0..1);
    world.advance(5_000);
    world.heartbeat_all(1..2);
    // Consumer 0 misses the first request to revoke and never acknowledges the second.
    for step in [
        Action::Heartbeat(0),
        Action::Request(0),
        Action::LoseResponse(0),
        Action::Timeout(0),
        Action::Time(30_000),
    ] {
        world.step(&step);
    }
    world.heartbeat_all(0..2);
    world.step(&Action::Time(29_999));
    assert_eq!(world.machine.groups["g"].member_count(), 2);
    world.step(&Action::Time(1));
    world.heartbeat_all(1..2);
    assert_eq!(world.consumers[1].owned.values().flatten().count(), 5);
    assert!(world.consumers[0].evicted_before.is_some() && !world.consumers[0].owned.is_empty());
    world.heal();
    world.assert_converged();
    assert_eq!(world.consumers[0].evicted_before, None);
}

fn step() -> impl Strategy<Value = Action> {
    let pick = 0..16usize;
    prop_oneof![
        8 => pick.clone().prop_map(Action::Heartbeat),
        12 => pick.clone().prop_map(Action::Request),
        12 => pick.clone().prop_map(Action::Response),
        8 => pick.clone().prop_map(Action::RunTask),
        1 => pick.clone().prop_map(Action::LoseRequest),
        1 => pick.clone().prop_map(Action::LoseResponse),
        2 => pick.clone().prop_map(Action::Timeout),
        1 => pick.clone().prop_map(Action::Leave),
        1 => pick.clone().prop_map(Action::Crash),
        2 => (0..20_000i64).prop_map(Action::Time),
        1 => pick.prop_map(Action::Partitions),
        1 => Just(Action::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn partitions_are_exclusive_and_converge(
        consumers in 1..5usize,
        steps in vec(step(), 1..200),
    ) {
        let mut world = World::new(consumers);
        let image = world.image.clone();
        world.machine.on_metadata(world.now(), &image);
        for step in &steps {
            world.step(step);
        }
        world.heal();
        world.assert_converged();
    }
}
