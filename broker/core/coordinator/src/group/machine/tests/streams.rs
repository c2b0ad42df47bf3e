//! Randomized tests of a streams group whose members join, leave and miss responses while the coordinator restarts.
//!
//! After every step, no task is active on two live members. At the end, all tasks are active, and each stateful task
//! has a standby in another process.

mod members;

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
use super::revocations::{REBALANCE_MS, Revocations};
use super::script::topics;
use super::settings::configured;
use crate::group::GroupConfig;
use crate::group::background_task::BackgroundTask;
use crate::group::event::{
    ClientInfo, Event, GroupResponse, Now, Outcome, StreamsHeartbeat, Token,
};
use crate::group::kind::Group;
use crate::group::machine::GroupMachine;
use crate::group::modern::epochs::LEAVE_EPOCH;
use crate::group::task_assignor::{TaskRole, Tasks};
use crate::runtime::StateMachine;

const SESSION_MS: i64 = 45_000;

#[derive(Debug, Default)]
struct Member {
    epoch: i32,
    tasks: Tasks,
    /// A client reconnects after a lost response.
    connection: u64,
    /// The port of the member's user endpoint.
    port: Option<u16>,
    /// When the member last received a response.
    last_response_ms: i64,
    /// Whether the member has exceeded the rebalance timeout since its last response.
    is_evicted: bool,
}

struct World {
    config: Arc<GroupConfig>,
    machine: GroupMachine,
    replica: Replica,
    revocations: Revocations,
    image: Arc<MetadataImage>,
    now_ms: i64,
    next_token: u64,
    members: Vec<Member>,
    responses: BTreeMap<Token, Response>,
    tasks: Vec<BackgroundTask>,
}

#[derive(Debug, Clone)]
enum Action {
    Heartbeat(usize),
    /// A heartbeat whose response is lost.
    LostResponse(usize),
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
            machine: GroupMachine::new(Arc::clone(&config)),
            config,
            replica: Replica::new(),
            revocations: Revocations::default(),
            image: topics(&["t:4", "log:4", "u:3"].map(str::to_owned)),
            now_ms: 0,
            next_token: 0,
            members: (0..members).map(|_| Member::default()).collect(),
            responses: BTreeMap::new(),
            tasks: Vec::new(),
        };
        world.machine.on_metadata(world.now(), &world.image);
        world
    }

    fn now(&self) -> Now {
        Now::exact(self.now_ms, 1_000_000 + self.now_ms)
    }

    fn apply(&mut self, outcome: Outcome) {
        self.replica.follow(&self.machine, &outcome);
        if let Some(Group::Streams(group)) = self.machine.groups.get("g") {
            for index in self.revocations.follow(group, self.now_ms) {
                self.members[index].is_evicted = true;
            }
        }
        for (token, reply) in outcome.replies {
            if let GroupResponse::StreamsHeartbeat(reply) = reply {
                self.responses.insert(token, reply.response);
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
        let count = self.members.len();
        match step {
            Action::Heartbeat(index) => drop(self.heartbeat(index % count, None, true)),
            Action::LostResponse(index) => drop(self.heartbeat(index % count, None, false)),
            Action::Leave(index) if self.members[index % count].epoch > 0 => {
                self.heartbeat(index % count, Some(LEAVE_EPOCH), false);
                self.crash(index % count);
            }
            Action::Leave(_) => {}
            Action::Crash(index) => self.crash(index % count),
            Action::Time(ms) => self.advance(*ms),
            Action::Restart => {
                let config = Arc::clone(&self.config);
                let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
                self.machine = machine;
                self.revocations = Revocations::default();
                self.tasks.clear();
                self.apply(outcome);
                self.advance(0);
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
        self.machine.on_metadata(self.now(), &self.image);
        self.advance(0);
    }

    /// Sends a heartbeat and returns the status messages of the response.
    fn status(&mut self, index: usize) -> String {
        let status = self.heartbeat(index, None, true).status.into_iter().flatten();
        status.map(|status| status.status_detail.to_string()).collect()
    }

    fn crash(&mut self, index: usize) {
        let connection = self.members[index].connection + 1;
        self.members[index] = Member { connection, ..Member::default() };
    }

    /// Sends a heartbeat. Each process has two members. A crashed member keeps its ID but loses all other state.
    fn heartbeat(&mut self, index: usize, epoch: Option<i32>, is_delivered: bool) -> Response {
        let member = &self.members[index];
        let member_epoch = epoch.unwrap_or(member.epoch);
        let joins = member_epoch == 0;
        let tasks = |role| -> Vec<TaskIds> {
            let tasks = member.tasks.iter().filter(|((item, _), _)| *item == role);
            let tasks = tasks.map(|((_, part), numbers)| TaskIds {
                subtopology_id: part.clone(),
                partitions: numbers.iter().copied().collect(),
            });
            tasks.collect()
        };
        let request = Request {
            group_id: "g".into(),
            member_id: format!("m{index}").into(),
            member_epoch,
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            process_id: Some(format!("process-{}", index / 2).into()),
            topology: joins.then(topology),
            user_endpoint: member.port.map(|port| Endpoint { host: "here".into(), port }),
            endpoint_information_epoch: -1,
            active_tasks: Some(tasks(TaskRole::Active)),
            standby_tasks: Some(tasks(TaskRole::Standby)),
            warmup_tasks: Some(Vec::new()),
            ..Request::default()
        };
        let response = self.send(request, member.connection);
        if is_delivered {
            self.receive(index, &response);
        } else {
            self.members[index].connection += 1;
        }
        response
    }

    /// Sends a request, runs the background tasks and returns the response.
    fn send(&mut self, request: Request, connection: u64) -> Response {
        let token = Token(self.next_token);
        self.next_token += 1;
        let client = ClientInfo { id: "client".into(), host: "host".into() };
        let beat = StreamsHeartbeat::new(request, client, connection);
        self.handle(Event::StreamsHeartbeat(token, Box::new(beat)));
        while let Some(BackgroundTask { group_id, epoch, spec, .. }) = self.tasks.pop() {
            let result = Some(spec.run(|_, _| true));
            self.handle(Event::TaskDone { group_id, epoch, result });
        }
        self.responses.remove(&token).expect("the heartbeat has a response")
    }

    fn receive(&mut self, index: usize, response: &Response) {
        let member = &mut self.members[index];
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                member.epoch = response.member_epoch;
                member.last_response_ms = self.now_ms;
                member.is_evicted = false;
                let roles = [
                    (TaskRole::Active, &response.active_tasks),
                    (TaskRole::Standby, &response.standby_tasks),
                ];
                if response.active_tasks.is_some() {
                    member.tasks.clear();
                }
                for (role, tasks) in roles {
                    for item in tasks.iter().flatten() {
                        let key = (role, item.subtopology_id.clone());
                        member.tasks.insert(key, item.partitions.iter().copied().collect());
                    }
                }
            }
            _ => *member = Member { connection: member.connection, ..Member::default() },
        }
    }

    fn check(&self) {
        let mut running = BTreeSet::new();
        let alive = |member: &&Member| {
            !member.is_evicted && self.now_ms - member.last_response_ms < SESSION_MS
        };
        for member in self.members.iter().filter(alive) {
            for ((_, part), tasks) in
                member.tasks.iter().filter(|((role, _), _)| *role == TaskRole::Active)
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
                .filter_map(|member| member.tasks.get(&key))
                .map(BTreeSet::len)
                .sum::<usize>()
        };
        assert_eq!((count(TaskRole::Active, "0"), count(TaskRole::Active, "1")), (4, 3));
        let processes = self.members.len().div_ceil(2);
        assert_eq!(count(TaskRole::Standby, "0"), if processes > 1 { 4 } else { 0 });
        assert_eq!(count(TaskRole::Standby, "1"), 0);
    }
}

#[test]
fn streams_groups_honor_configs() {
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
    let converge = |world: &mut World| {
        for _ in 0..8 {
            for index in [0, 2, 4] {
                world.heartbeat(index, None, true);
            }
        }
        world
            .members
            .iter()
            .flat_map(|item| item.tasks.get(&(TaskRole::Standby, "0".into())))
            .map(BTreeSet::len)
            .sum::<usize>()
    };
    assert_eq!(converge(&mut world), 4, "one standby for each task");
    assert_eq!(world.heartbeat(0, None, true).heartbeat_interval_ms, 7_000);
    let full = world.heartbeat(1, None, true).error_code;
    assert_eq!(full, i16::from(ErrorCode::GroupMaxSizeReached));
    let members = |world: &World| world.machine.groups["g"].member_count();
    world.advance(39_999);
    assert_eq!(members(&world), 3);
    world.advance(1);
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
    world.machine.on_metadata(world.now(), &world.image);
    world.advance(0);
    assert_eq!(converge(&mut world), 4);
    assert_eq!(world.heartbeat(0, None, true).heartbeat_interval_ms, 9_000);
    world.advance(49_999);
    assert_eq!(members(&world), 3);
    world.advance(1);
    assert_eq!(members(&world), 0);
}

#[test]
fn members_receive_the_recovery_lag_and_the_task_offset_interval() {
    let config = configured(
        "group.streams.acceptable.recovery.lag=7\n\
         group.streams.initial.rebalance.delay.ms=0\n\
         group.streams.min.task.offset.interval.ms=2000\n\
         group.streams.task.offset.interval.ms=3000\n",
    );
    let mut world = World::new(Arc::new(config), 1);
    let received = |world: &mut World| {
        let response = world.heartbeat(0, None, true);
        (response.acceptable_recovery_lag, response.task_offset_interval_ms)
    };
    assert_eq!(received(&mut world), (7, 3_000));

    let configs = [
        ("streams.acceptable.recovery.lag", "5000000000"),
        ("streams.task.offset.interval.ms", "1"),
    ];
    let records = configs.map(|(name, value)| MetadataRecord::Config {
        resource: ConfigResource::new(ConfigResourceType::Group, "g"),
        name: name.into(),
        value: Some(value.into()),
    });
    let image = controller::apply(&world.image, LogPosition::default(), &records).unwrap();
    world.image = Arc::new(image);
    world.machine.on_metadata(world.now(), &world.image);
    world.advance(0);
    assert_eq!(received(&mut world), (5_000_000_000, 2_000));
}

#[test]
fn missing_topics_keep_normal_heartbeat_interval() {
    let mut world = World::new(with_standby(), 1);
    world.image = topics(&["t:4", "log:4"].map(str::to_owned));
    world.machine.on_metadata(world.now(), &world.image);
    assert_eq!(world.heartbeat(0, None, true).heartbeat_interval_ms, 5_000);
}

#[test]
fn partitions_are_merged_by_endpoint() {
    let mut world = World::new(with_standby(), 3);
    for (member, port) in world.members.iter_mut().zip([7_000, 7_000, 7_001]) {
        member.port = Some(port);
    }
    // Returns each port and the number of partitions of `t` that it serves.
    let reached = |world: &mut World| -> Vec<(u16, usize)> {
        for _ in 0..8 {
            (0..3).for_each(|index| drop(world.heartbeat(index, None, true)));
            world.advance(3_000);
        }
        let endpoints = world.heartbeat(0, None, true).partitions_by_user_endpoint.unwrap();
        let read = endpoints.iter().map(|item| {
            let of_t = item.active_partitions.iter().filter(|read| &*read.topic == "t");
            (item.user_endpoint.port, of_t.map(|read| read.partitions.len()).sum())
        });
        read.collect()
    };
    let both = reached(&mut world);
    assert_eq!(both.iter().map(|item| item.0).collect::<Vec<_>>(), [7_000, 7_001]);
    assert_eq!(both.iter().map(|item| item.1).sum::<usize>(), 4);

    // The member rejoins with the same ID but without an endpoint.
    world.crash(2);
    assert_eq!(reached(&mut world).iter().map(|item| item.0).collect::<Vec<_>>(), [7_000]);
}

#[test]
fn members_that_join_during_the_initial_delay_share_the_first_assignment() {
    const DELAYED: &str = "Assignment delayed due to the configured initial rebalance delay.";
    let config = configured("group.streams.initial.rebalance.delay.ms=7000");
    let mut world = World::new(Arc::new(config), 2);
    for delay_ms in [7_000, 9_000] {
        assert_eq!(world.status(0), DELAYED);
        world.advance(delay_ms - 1);
        assert_eq!(world.status(1), DELAYED);
        assert!(world.members.iter().all(|member| member.tasks.is_empty()));
        world.advance(1);
        assert_eq!([world.status(0), world.status(1)], ["", ""]);
        world.assert_converged();

        // The delay applies again once the group is empty.
        world.step(&Action::Leave(0));
        world.step(&Action::Leave(1));
        world.set_group_config("streams.initial.rebalance.delay.ms", "9000");
    }
}

#[test]
fn status_reports_assignment_interval_delay() {
    let config = configured(
        "group.streams.initial.rebalance.delay.ms=0\ngroup.streams.assignment.interval.ms=5000",
    );
    let mut world = World::new(Arc::new(config), 2);
    assert_eq!(world.status(0), "");
    assert_eq!(world.status(1), "Assignment delayed due to the configured assignment interval.");
    world.advance(5_000);
    assert_eq!(world.status(1), "");
}

#[test]
fn assignment_from_the_future_delays_no_new_one() {
    let config = configured(
        "group.streams.initial.rebalance.delay.ms=0\ngroup.streams.assignment.interval.ms=5000",
    );
    let mut world = World::new(Arc::new(config), 2);
    world.now_ms = 86_400_000;
    assert_eq!(world.status(0), "");
    world.now_ms = 0;
    assert_eq!(world.status(1), "");
}

#[test]
fn status_reports_missing_client_tags() {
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

#[test]
fn member_with_live_session_is_evicted_at_rebalance_timeout() {
    let config = configured("group.streams.initial.rebalance.delay.ms=0");
    let mut world = World::new(Arc::new(config), 2);
    // Member 0 misses the first request to revoke and never acknowledges the second.
    for step in [
        Action::Heartbeat(0),
        Action::Time(5_000),
        Action::Heartbeat(1),
        Action::LostResponse(0),
        Action::Time(30_000),
        Action::Heartbeat(0),
        Action::Heartbeat(1),
        Action::Time(29_999),
    ] {
        world.step(&step);
    }
    assert_eq!(world.machine.groups["g"].member_count(), 2);
    world.step(&Action::Time(1));
    world.step(&Action::Heartbeat(1));
    assert_eq!(world.members[1].tasks.values().flatten().count(), 7);
    assert!(world.members[0].is_evicted && !world.members[0].tasks.is_empty());
    world.step(&Action::Heartbeat(0));
    assert!(world.members[0].tasks.is_empty());
}

fn step() -> impl Strategy<Value = Action> {
    let index = 0..8usize;
    prop_oneof![
        12 => index.clone().prop_map(Action::Heartbeat),
        2 => index.clone().prop_map(Action::LostResponse),
        1 => index.clone().prop_map(Action::Leave),
        1 => index.prop_map(Action::Crash),
        2 => (0..20_000i64).prop_map(Action::Time),
        1 => Just(Action::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn tasks_are_exclusive_and_converge(members in 1..7usize, steps in vec(step(), 1..100)) {
        let mut world = World::new(with_standby(), members);
        for step in &steps {
            world.step(step);
        }
        for _ in 0..80 {
            (0..members).for_each(|index| world.step(&Action::Heartbeat(index)));
            world.advance(1_000);
        }
        world.assert_converged();
    }
}

#[test]
fn an_assignment_belongs_to_the_principal_that_caused_it() {
    let mut world = World::new(Arc::new(GroupConfig::default()), 1);
    let request = Request {
        group_id: "g".into(),
        member_id: "m0".into(),
        rebalance_timeout_ms: REBALANCE_MS,
        process_id: Some("process".into()),
        topology: Some(topology()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Request::default()
    };
    let beat = StreamsHeartbeat::new(request, ClientInfo::default(), world.members[0].connection);
    let alice = Some(node_common::principal::Principal::user("alice"));
    let event = Event::StreamsHeartbeat(Token(0), Box::new(beat));
    let outcome = world.machine.handle_for(world.now(), alice.clone(), event);
    world.apply(outcome);
    // The initial rebalance delay passes.
    world.advance(5_000);
    assert_eq!(world.tasks[0].owner, alice);
}
