//! Randomized tests of a streams group whose members join, leave and miss responses while the coordinator restarts.
//!
//! After every step, no task is active on two live members. At the end, all tasks are active, and each stateful task
//! has a standby in another process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::StreamsConfig;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::{LogPosition, MetadataImage, MetadataRecord};
use proptest::collection::vec;
use proptest::prelude::*;
use protocol_codec::messages::streams_group_heartbeat::{
    Endpoint, Request, Response, Subtopology, TaskIds, TopicInfo, Topology,
};
use protocol_codec::{ErrorCode, StrBytes};

use super::replica::Replica;
use super::script::topics;
use super::settings::configured;
use crate::group::GroupConfig;
use crate::group::event::{Answer, Client, Event, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::machine::Machine;
use crate::group::modern::epochs::LEAVES;
use crate::group::order::Order;
use crate::group::streams::assignor::{Role, Tasks};
use crate::group::streams::heartbeat::Beat;
use crate::runtime::StateMachine;

const SESSION_MS: i64 = 45_000;

/// Longer than any test history. As in Kafka, a member that exceeds it is evicted without noticing.
const REBALANCE_MS: i32 = 86_400_000;

#[derive(Debug, Default)]
struct Member {
    epoch: i32,
    has: Tasks,
    /// A client reconnects after a lost response.
    connection: u64,
    /// The port of the member's user endpoint.
    port: Option<u16>,
    /// When the member last received a response.
    heard_ms: i64,
}

struct World {
    config: Arc<GroupConfig>,
    machine: Machine,
    replica: Replica,
    image: Arc<MetadataImage>,
    now_ms: i64,
    next_token: u64,
    members: Vec<Member>,
    answers: BTreeMap<Token, Response>,
    orders: Vec<Order>,
}

#[derive(Debug, Clone)]
enum Step {
    Beat(usize),
    /// A heartbeat whose response is lost.
    BeatInVain(usize),
    Leave(usize),
    Crash(usize),
    Time(i64),
    Restart,
}

fn with_standby() -> Arc<GroupConfig> {
    let streams = StreamsConfig { standby_replicas: 1, ..StreamsConfig::default() };
    Arc::new(GroupConfig { streams, ..GroupConfig::default() })
}

fn topology() -> Topology {
    let changelog = TopicInfo { name: "log".into(), ..TopicInfo::default() };
    let stateful = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    let stateless = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["u".into()],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![stateful, stateless] }
}

impl World {
    fn new(config: Arc<GroupConfig>, members: usize) -> Self {
        let mut world = Self {
            machine: Machine::new(Arc::clone(&config)),
            config,
            replica: Replica::new(),
            image: topics(&["t:4", "log:4", "u:3"].map(str::to_owned)),
            now_ms: 0,
            next_token: 0,
            members: (0..members).map(|_| Member::default()).collect(),
            answers: BTreeMap::new(),
            orders: Vec::new(),
        };
        world.machine.learn(world.now(), &world.image);
        world
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, wall_ms: 1_000_000 + self.now_ms }
    }

    fn take(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        for (token, answer) in outcome.replies {
            if let Answer::StreamsHeartbeat(answer) = answer {
                self.answers.insert(token, answer.response);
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
        let count = self.members.len();
        match step {
            Step::Beat(who) => drop(self.beat(who % count, None, true)),
            Step::BeatInVain(who) => drop(self.beat(who % count, None, false)),
            Step::Leave(who) if self.members[who % count].epoch > 0 => {
                self.beat(who % count, Some(LEAVES), false);
                self.crash(who % count);
            }
            Step::Leave(_) => {}
            Step::Crash(who) => self.crash(who % count),
            Step::Time(ms) => self.pass(*ms),
            Step::Restart => {
                let config = Arc::clone(&self.config);
                let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
                self.machine = machine;
                self.orders.clear();
                self.take(outcome);
                self.pass(0);
            }
        }
        self.check();
    }

    fn set_group_config(&mut self, name: &str, value: &str) {
        let resource = ConfigResource::new(ConfigResourceType::Group, "g");
        let record =
            MetadataRecord::Config { resource, name: name.into(), value: Some(value.into()) };
        let image = controller::apply(&self.image, LogPosition::default(), &[record]).unwrap();
        self.image = Arc::new(image);
        self.machine.learn(self.now(), &self.image);
        self.pass(0);
    }

    /// Sends a heartbeat and returns the status messages of the response.
    fn status(&mut self, who: usize) -> String {
        let status = self.beat(who, None, true).status.into_iter().flatten();
        status.map(|status| status.status_detail.to_string()).collect()
    }

    fn crash(&mut self, who: usize) {
        let connection = self.members[who].connection + 1;
        self.members[who] = Member { connection, ..Member::default() };
    }

    /// Sends a heartbeat. Each process has two members. A crashed member keeps its ID but loses all other state.
    fn beat(&mut self, who: usize, epoch: Option<i32>, is_heard: bool) -> Response {
        let member = &self.members[who];
        let member_epoch = epoch.unwrap_or(member.epoch);
        let joins = member_epoch == 0;
        let tasks = |role| -> Vec<TaskIds> {
            let tasks = member.has.iter().filter(|((one, _), _)| *one == role);
            let tasks = tasks.map(|((_, part), numbers)| TaskIds {
                subtopology_id: part.clone(),
                partitions: numbers.iter().copied().collect(),
            });
            tasks.collect()
        };
        let request = Request {
            group_id: "g".into(),
            member_id: format!("m{who}").into(),
            member_epoch,
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            process_id: Some(format!("process-{}", who / 2).into()),
            topology: joins.then(topology),
            user_endpoint: member.port.map(|port| Endpoint { host: "here".into(), port }),
            endpoint_information_epoch: -1,
            active_tasks: Some(tasks(Role::Active)),
            standby_tasks: Some(tasks(Role::Standby)),
            warmup_tasks: Some(Vec::new()),
            ..Request::default()
        };
        let token = Token(self.next_token);
        self.next_token += 1;
        let beat = Beat::new(request, Client::default(), member.connection);
        self.handle(Event::StreamsHeartbeat(token, Box::new(beat)));
        while let Some(Order { group_id, epoch, question }) = self.orders.pop() {
            let solution = Some(question.solve(|_, _| true));
            self.handle(Event::Solved { group_id, epoch, solution });
        }
        let response = self.answers.remove(&token).expect("the heartbeat has a response");
        if is_heard {
            self.hear(who, &response);
        } else {
            self.members[who].connection += 1;
        }
        response
    }

    fn hear(&mut self, who: usize, response: &Response) {
        let member = &mut self.members[who];
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                (member.epoch, member.heard_ms) = (response.member_epoch, self.now_ms);
                let roles = [
                    (Role::Active, &response.active_tasks),
                    (Role::Standby, &response.standby_tasks),
                ];
                if response.active_tasks.is_some() {
                    member.has.clear();
                }
                for (role, tasks) in roles {
                    for one in tasks.iter().flatten() {
                        let key = (role, one.subtopology_id.clone());
                        member.has.insert(key, one.partitions.iter().copied().collect());
                    }
                }
            }
            _ => *member = Member { connection: member.connection, ..Member::default() },
        }
    }

    fn check(&self) {
        let mut running = BTreeSet::new();
        let alive = |member: &&Member| self.now_ms - member.heard_ms < SESSION_MS;
        for member in self.members.iter().filter(alive) {
            for ((_, part), tasks) in
                member.has.iter().filter(|((role, _), _)| *role == Role::Active)
            {
                for task in tasks {
                    assert!(running.insert((part.clone(), *task)), "{part}-{task} runs twice");
                }
            }
        }
    }

    fn assert_converged(&self) {
        let Some(Group::Streams(group)) = self.machine.groups.get("g") else {
            panic!("the group is missing")
        };
        assert_eq!(group.state().name(), "Stable");
        let count = |role, part: &str| {
            let key = (role, StrBytes::from(part));
            self.members
                .iter()
                .filter_map(|member| member.has.get(&key))
                .map(BTreeSet::len)
                .sum::<usize>()
        };
        assert_eq!((count(Role::Active, "0"), count(Role::Active, "1")), (4, 3));
        let processes = self.members.len().div_ceil(2);
        assert_eq!(count(Role::Standby, "0"), if processes > 1 { 4 } else { 0 });
        assert_eq!(count(Role::Standby, "1"), 0);
    }
}

#[test]
fn streams_groups_keep_to_their_settings() {
    let config = configured(
        "group.streams.heartbeat.interval.ms=7000\n\
         group.streams.initial.rebalance.delay.ms=0\n\
         group.streams.max.heartbeat.interval.ms=9000\n\
         group.streams.max.session.timeout.ms=50000\n\
         group.streams.max.size=3\n\
         group.streams.max.standby.replicas=1\n\
         group.streams.min.heartbeat.interval.ms=6000\n\
         group.streams.min.session.timeout.ms=30000\n\
         group.streams.num.standby.replicas=1\n\
         group.streams.session.timeout.ms=40000\n",
    );
    let mut world = World::new(Arc::new(config), 6);
    let settle = |world: &mut World| {
        for _ in 0..8 {
            for who in [0, 2, 4] {
                world.beat(who, None, true);
            }
        }
        world
            .members
            .iter()
            .flat_map(|one| one.has.get(&(Role::Standby, "0".into())))
            .map(BTreeSet::len)
            .sum::<usize>()
    };
    assert_eq!(settle(&mut world), 4, "one standby for each task");
    assert_eq!(world.beat(0, None, true).heartbeat_interval_ms, 7_000);
    let full = world.beat(1, None, true).error_code;
    assert_eq!(full, i16::from(ErrorCode::GroupMaxSizeReached));
    let members = |world: &World| world.machine.groups["g"].member_count();
    world.pass(39_999);
    assert_eq!(members(&world), 3);
    world.pass(1);
    assert_eq!(members(&world), 0);

    // Group configs override the broker's, within the broker's bounds.
    let resource = ConfigResource::new(ConfigResourceType::Group, "g");
    let records = [
        ("streams.heartbeat.interval.ms", "99000"),
        ("streams.num.standby.replicas", "2"),
        ("streams.session.timeout.ms", "99000"),
    ];
    let records = records.map(|(name, value)| MetadataRecord::Config {
        resource: resource.clone(),
        name: name.into(),
        value: Some(value.into()),
    });
    let image = controller::apply(&world.image, LogPosition::default(), &records).unwrap();
    world.image = Arc::new(image);
    world.machine.learn(world.now(), &world.image);
    world.pass(0);
    assert_eq!(settle(&mut world), 4);
    assert_eq!(world.beat(0, None, true).heartbeat_interval_ms, 9_000);
    world.pass(49_999);
    assert_eq!(members(&world), 3);
    world.pass(1);
    assert_eq!(members(&world), 0);
}

#[test]
fn an_application_has_time_until_its_topics_are_made() {
    let mut world = World::new(with_standby(), 1);
    world.image = topics(&["t:4", "log:4"].map(str::to_owned));
    world.machine.learn(world.now(), &world.image);
    assert_eq!(world.beat(0, None, true).heartbeat_interval_ms, 5_000);
}

#[test]
fn the_threads_of_an_application_are_reached_together() {
    let mut world = World::new(with_standby(), 3);
    for (member, port) in world.members.iter_mut().zip([7_000, 7_000, 7_001]) {
        member.port = Some(port);
    }
    // Returns each port and the number of partitions of `t` that it serves.
    let reached = |world: &mut World| -> Vec<(u16, usize)> {
        for _ in 0..8 {
            (0..3).for_each(|who| drop(world.beat(who, None, true)));
            world.pass(3_000);
        }
        let endpoints = world.beat(0, None, true).partitions_by_user_endpoint.unwrap();
        let read = endpoints.iter().map(|one| {
            let of_t = one.active_partitions.iter().filter(|read| &*read.topic == "t");
            (one.user_endpoint.port, of_t.map(|read| read.partitions.len()).sum())
        });
        read.collect()
    };
    let both = reached(&mut world);
    assert_eq!(both.iter().map(|one| one.0).collect::<Vec<_>>(), [7_000, 7_001]);
    assert_eq!(both.iter().map(|one| one.1).sum::<usize>(), 4);

    // The member rejoins with the same ID but without an endpoint.
    world.crash(2);
    assert_eq!(reached(&mut world).iter().map(|one| one.0).collect::<Vec<_>>(), [7_000]);
}

#[test]
fn members_that_join_during_the_initial_delay_share_the_first_assignment() {
    const DELAYED: &str = "Assignment delayed due to the configured initial rebalance delay.";
    let config = configured("group.streams.initial.rebalance.delay.ms=7000");
    let mut world = World::new(Arc::new(config), 2);
    for delay_ms in [7_000, 9_000] {
        assert_eq!(world.status(0), DELAYED);
        world.pass(delay_ms - 1);
        assert_eq!(world.status(1), DELAYED);
        assert!(world.members.iter().all(|member| member.has.is_empty()));
        world.pass(1);
        assert_eq!([world.status(0), world.status(1)], ["", ""]);
        world.assert_converged();

        // The delay applies again once the group is empty.
        world.step(&Step::Leave(0));
        world.step(&Step::Leave(1));
        world.set_group_config("streams.initial.rebalance.delay.ms", "9000");
    }
}

#[test]
fn members_are_told_that_the_assignment_interval_delays_them() {
    let config = configured(
        "group.streams.initial.rebalance.delay.ms=0\ngroup.streams.assignment.interval.ms=5000",
    );
    let mut world = World::new(Arc::new(config), 2);
    assert_eq!(world.status(0), "");
    assert_eq!(world.status(1), "Assignment delayed due to the configured assignment interval.");
    world.pass(5_000);
    assert_eq!(world.status(1), "");
}

#[test]
fn members_are_told_which_configured_tags_they_lack() {
    let config = configured(
        "group.streams.initial.rebalance.delay.ms=0\ngroup.streams.rack.aware.assignment.tags=zone,rack",
    );
    let mut world = World::new(Arc::new(config), 1);
    assert!(world.status(0).contains("assignment: [zone, rack]."));
    world.set_group_config("streams.rack.aware.assignment.tags", "region");
    assert!(world.status(0).contains("assignment: [region]."));
    world.set_group_config("streams.rack.aware.assignment.tags", "");
    assert_eq!(world.status(0), "");
    world.assert_converged();
}

fn step() -> impl Strategy<Value = Step> {
    let who = 0..8usize;
    prop_oneof![
        12 => who.clone().prop_map(Step::Beat),
        2 => who.clone().prop_map(Step::BeatInVain),
        1 => who.clone().prop_map(Step::Leave),
        1 => who.prop_map(Step::Crash),
        2 => (0..20_000i64).prop_map(Step::Time),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_task_runs_twice_and_all_run_in_the_end(members in 1..7usize, steps in vec(step(), 1..100)) {
        let mut world = World::new(with_standby(), members);
        for step in &steps {
            world.step(step);
        }
        for _ in 0..80 {
            (0..members).for_each(|who| world.step(&Step::Beat(who)));
            world.pass(1_000);
        }
        world.assert_converged();
    }
}
