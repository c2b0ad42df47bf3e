//! Tests of share groups in the state machine: joining, assignment, session expiration and reloads.

use std::sync::Arc;

use broker_config::groups::ShareMembersConfig;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataImage, MetadataRecord};
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, Uuid};

use super::heartbeat::Beat;
use super::states::{Begun, Deletion, Errand};
use crate::group::GroupConfig;
use crate::group::event::{Answer, Client, Event, Now, Outcome, Token};
use crate::group::machine::Machine;
use crate::group::order::{Question, Solution};
use crate::group::record::Record;
use crate::runtime::StateMachine;
use crate::runtime::machine::MachineRecord;
use crate::share::coordinator::event::Question as Asked;

/// A state machine and its log. Background tasks run synchronously.
struct Coordinator {
    machine: Machine,
    now_ms: i64,
    image: Arc<MetadataImage>,
    log: Vec<Record>,
    answers: Vec<Response>,
    /// The requests that the share coordinators received.
    told: Vec<Asked>,
    /// The share coordinators of this and all higher partitions are unreachable.
    away_from: i32,
}

impl Coordinator {
    fn new(partitions: i32) -> Self {
        let config = GroupConfig {
            share: ShareMembersConfig { max_size: 2, ..ShareMembersConfig::default() },
            ..GroupConfig::default()
        };
        let machine = Machine::new(Arc::new(config));
        let (log, answers, told) = Default::default();
        let mut coordinator = Self {
            machine,
            now_ms: 0,
            image: Arc::default(),
            log,
            answers,
            told,
            away_from: i32::MAX,
        };
        let topic_id = Uuid::ONE;
        let mut records = vec![MetadataRecord::Topic { name: "t".into(), topic_id }];
        records.extend((0..partitions).map(partition));
        coordinator.change(&records);
        coordinator
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, wall_ms: 1_000 + self.now_ms }
    }

    fn change(&mut self, records: &[MetadataRecord]) {
        let at = LogPosition { index: self.image.last_applied.index + 1, ..LogPosition::default() };
        self.image = Arc::new(controller::apply(&self.image, at, records).unwrap());
        self.machine.learn(self.now(), &self.image);
        self.pass(0);
    }

    fn pass(&mut self, ms: i64) {
        self.now_ms += ms;
        let out = self.machine.on_time(self.now());
        self.take(out);
    }

    fn take(&mut self, mut out: Outcome) {
        self.log.append(&mut out.records);
        for (_, answer) in out.replies {
            let Answer::ShareHeartbeat(response) = answer else { panic!("{answer:?}") };
            self.answers.push(response);
        }
        for order in out.orders {
            let solution = match order.question {
                Question::Errand(Errand { mut partitions }) => {
                    partitions.retain(|(_, at, _)| *at < self.away_from);
                    let begun = partitions.iter().map(|(topic, at, _)| (*topic, *at)).collect();
                    self.told.extend(partitions.into_iter().map(|(_, _, asked)| asked));
                    Solution::Begun(begun)
                }
                question => question.solve(|_, _| true),
            };
            let (group_id, epoch) = (order.group_id, order.epoch);
            let solved = Event::Solved { group_id, epoch, solution: Some(solution) };
            let out = self.machine.handle(self.now(), solved);
            self.take(out);
        }
    }

    fn beat(&mut self, member: &str, member_epoch: i32) -> Response {
        let topics = (member_epoch == 0).then(|| vec!["t".into()]);
        let request = Request {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names: topics,
            ..Default::default()
        };
        let beat = Box::new(Beat { request, client: Client::default() });
        let event = Event::ShareHeartbeat(Token(0), beat);
        let out = self.machine.handle(self.now(), event);
        self.take(out);
        self.answers.pop().expect("every heartbeat has a response after its tasks finish")
    }

    /// Replaces the state machine with one that is loaded from the encoded log.
    fn reload(&mut self) {
        let config = GroupConfig {
            share: ShareMembersConfig { max_size: 2, ..ShareMembersConfig::default() },
            ..GroupConfig::default()
        };
        self.machine = Machine::new(Arc::new(config));
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            self.machine.replay(&Record::decode(key, value).unwrap().unwrap());
        }
        self.machine.learn(self.now(), &self.image);
        let out = self.machine.on_loaded(self.now());
        self.take(out);
    }
}

fn partition(partition_id: i32) -> MetadataRecord {
    let registration = PartitionRegistration::default();
    MetadataRecord::Partition { topic_id: Uuid::ONE, partition_id, registration }
}

/// Returns the assigned partitions, if the response has an assignment.
fn partitions(answer: &Response) -> Option<Vec<i32>> {
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    let topics = &answer.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

#[test]
fn a_member_has_its_partitions_with_its_first_answer() {
    let mut coordinator = Coordinator::new(2);
    let first = coordinator.beat("a", 0);
    assert_eq!(partitions(&first), Some(vec![0, 1]));
    let where_settings_say = Asked::Initialize { state_epoch: 2, start_offset: -1 };
    assert_eq!(coordinator.told, [where_settings_say.clone(), where_settings_say]);
    assert_eq!(partitions(&coordinator.beat("a", first.member_epoch)), None, "nothing is new");

    let second = coordinator.beat("b", 0);
    assert!(second.member_epoch > first.member_epoch);
    let after = coordinator.beat("a", first.member_epoch);
    let (of_a, of_b) = (partitions(&after).unwrap(), partitions(&second).unwrap());
    assert_eq!((of_a.len(), of_b.len()), (1, 1), "two members and two partitions");
    // A lost response is resent.
    assert_eq!(partitions(&coordinator.beat("a", first.member_epoch)), Some(of_a));
    assert_eq!(coordinator.beat("a", 99).error_code, ErrorCode::FencedMemberEpoch.code());
    assert_eq!(coordinator.beat("c", 0).error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(coordinator.beat("c", 1).error_code, ErrorCode::UnknownMemberId.code());

    coordinator.reload();
    assert_eq!(partitions(&coordinator.beat("a", after.member_epoch)), None);
    assert_eq!(coordinator.beat("b", -1).member_epoch, -1);
    let alone = coordinator.beat("a", after.member_epoch);
    assert_eq!(partitions(&alone), Some(vec![0, 1]));
}

#[test]
fn members_go_on_without_the_partitions_of_a_share_coordinator_that_is_away() {
    let mut coordinator = Coordinator::new(2);
    coordinator.away_from = 0;
    let first = coordinator.beat("a", 0);
    assert_eq!(partitions(&first), Some(Vec::new()));
    // The next coordinator knows which partitions are still uninitialized.
    coordinator.reload();
    let second = coordinator.beat("a", first.member_epoch);
    assert_eq!(partitions(&second), None, "nothing is new");
    coordinator.away_from = i32::MAX;
    assert_eq!(partitions(&coordinator.beat("a", second.member_epoch)), Some(vec![0, 1]));
}

/// Otherwise the second partition would count as added later and start at offset 0.
#[test]
fn a_topic_begins_as_a_whole() {
    let mut coordinator = Coordinator::new(2);
    coordinator.away_from = 1;
    let first = coordinator.beat("a", 0);
    coordinator.away_from = i32::MAX;
    assert_eq!(partitions(&coordinator.beat("a", first.member_epoch)), Some(vec![0, 1]));
    let from = |asked: &Asked| match asked {
        Asked::Initialize { start_offset, .. } => Some(*start_offset),
        _ => None,
    };
    assert_eq!(coordinator.told.iter().map(from).collect::<Vec<_>>(), [Some(-1); 3]);
}

/// The share coordinator may have initialized the partitions before the client disconnected.
#[test]
fn partitions_of_a_cancelled_offset_change_stay_with_the_group() {
    let mut coordinator = Coordinator::new(2);
    let other = Uuid::from_bytes([7; 16]);
    let registration = PartitionRegistration::default();
    coordinator.change(&[
        MetadataRecord::Topic { name: "other".into(), topic_id: other },
        MetadataRecord::Partition { topic_id: other, partition_id: 0, registration },
    ]);
    let event = Event::RaiseShareEpoch(Token(0), "g".into(), [(other, 0)].into());
    let _ = coordinator.machine.handle(coordinator.now(), event);
    let epoch = coordinator.beat("a", 0).member_epoch;
    assert_eq!(coordinator.beat("a", epoch).member_epoch, epoch, "the group is stable");

    let event = Event::ShareStates { token: Token(0), group_id: "g".into(), is_change: false };
    let (_, answer) = coordinator.machine.handle(coordinator.now(), event).replies.remove(0);
    let Answer::ShareStates(Ok((_, states))) = answer else { panic!("{answer:?}") };
    assert!(states.contains(other, 0));
}

#[test]
fn a_group_goes_on_where_an_operator_lets_it_begin() {
    let mut coordinator = Coordinator::new(2);
    let mut handle = |event| {
        let mut out = coordinator.machine.handle(coordinator.now(), event);
        coordinator.log.append(&mut out.records);
        match out.replies.remove(0) {
            (_, Answer::ShareStates(Ok((epoch, _)))) => epoch,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(handle(Event::RaiseShareEpoch(Token(0), "g".into(), [].into())), 2);
    let begun = vec![Begun { topic_id: Uuid::ONE, name: "t".into(), partition: 0 }];
    let _ = handle(Event::BeginShares(Token(0), "g".into(), begun));
    coordinator.reload();
    assert_eq!(partitions(&coordinator.beat("a", 0)), Some(vec![0, 1]));
    let [Asked::Initialize { state_epoch, .. }] = coordinator.told[..] else {
        panic!("only the other partition is initialized: {:?}", coordinator.told)
    };
    assert!(state_epoch > 2);
}

#[test]
fn what_is_added_to_a_topic_is_read_from_its_beginning() {
    let mut coordinator = Coordinator::new(1);
    let first = coordinator.beat("a", 0);
    coordinator.told.clear();
    coordinator.change(&[partition(1)]);
    assert!(matches!(coordinator.told[..], [Asked::Initialize { start_offset: 0, .. }]));
    assert_eq!(partitions(&coordinator.beat("a", first.member_epoch)), Some(vec![0, 1]));
}

#[test]
fn members_are_heard_of_as_configured() {
    let mut coordinator = Coordinator::new(1);
    let first = coordinator.beat("a", 0);
    assert_eq!(first.heartbeat_interval_ms, 5_000);
    coordinator.pass(44_999);
    assert_eq!(coordinator.beat("a", first.member_epoch).error_code, 0);
    coordinator.pass(45_000);
    let unknown = ErrorCode::UnknownMemberId.code();
    assert_eq!(coordinator.beat("a", first.member_epoch).error_code, unknown);

    let resource = ConfigResource::new(ConfigResourceType::Group, "g");
    let set = |name: &str, value: &str| MetadataRecord::Config {
        resource: resource.clone(),
        name: name.into(),
        value: Some(value.into()),
    };
    // The broker's bounds apply: an interval of at most 15 seconds and a session of at least 45.
    coordinator.change(&[
        set("share.heartbeat.interval.ms", "20000"),
        set("share.session.timeout.ms", "50000"),
    ]);
    let again = coordinator.beat("a", 0);
    assert_eq!(again.heartbeat_interval_ms, 15_000);
    coordinator.pass(49_999);
    assert_eq!(coordinator.beat("a", again.member_epoch).error_code, 0);
}

#[test]
fn members_begin_anew_after_a_deletion_that_was_cut_off() {
    let mut coordinator = Coordinator::new(1);
    let _ = (coordinator.beat("a", 0), coordinator.beat("a", -1));
    let forget = Event::ForgetShares(Token(0), "g".into(), vec![Uuid::ONE], Deletion::Pending);
    let mut out = coordinator.machine.handle(coordinator.now(), forget);
    let (_, Answer::ShareStates(Ok((_, states)))) = &out.replies[0] else {
        panic!("the deletion was rejected")
    };
    assert_eq!(states.topics(), [Uuid::ONE].into(), "a retry still finds the topic");
    coordinator.log.append(&mut out.records);
    coordinator.reload();
    coordinator.told.clear();
    assert_eq!(partitions(&coordinator.beat("a", 0)), Some(vec![0]));
    assert!(matches!(coordinator.told[..], [Asked::Initialize { start_offset: -1, .. }]));
}
