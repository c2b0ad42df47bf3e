//! Tests of share groups in the state machine: joining, assignment, session expiration and reloads.

use std::sync::Arc;

use broker_config::groups::MembershipConfig;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataImage, MetadataRecord};
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, Uuid};

use crate::group::GroupConfig;
use crate::group::background_task::{ShareStateUpdate, TaskResult, TaskSpec};
use crate::group::event::{ClientInfo, Event, GroupResponse, Now, Outcome, ShareHeartbeat, Token};
use crate::group::machine::GroupMachine;
use crate::group::record::GroupRecord;
use crate::group::share_states::{Deletion, InitializedPartition};
use crate::runtime::StateMachine;
use crate::runtime::machine::MachineRecord;
use crate::share::coordinator::event::StateRequest;
use crate::share::standing::SHARED_MS;

/// A state machine and its log. Background tasks run synchronously.
struct Coordinator {
    machine: GroupMachine,
    now_ms: i64,
    image: Arc<MetadataImage>,
    log: Vec<GroupRecord>,
    responses: Vec<Response>,
    /// The requests that the share coordinators received.
    requests: Vec<StateRequest>,
    /// The share coordinators of this and all higher partitions are unreachable.
    unreachable_from: i32,
}

impl Coordinator {
    fn new(partitions: i32) -> Self {
        let config = GroupConfig {
            share: MembershipConfig { max_size: 2, ..MembershipConfig::default() },
            ..GroupConfig::default()
        };
        let machine = GroupMachine::new(Arc::new(config));
        let (log, responses, requests) = Default::default();
        let mut coordinator = Self {
            machine,
            now_ms: 0,
            image: Arc::default(),
            log,
            responses,
            requests,
            unreachable_from: i32::MAX,
        };
        let topic_id = Uuid::ONE;
        let mut records = vec![MetadataRecord::Topic { name: "t".into(), topic_id }];
        records.extend((0..partitions).map(partition));
        coordinator.change(&records);
        coordinator
    }

    fn now(&self) -> Now {
        Now::exact(self.now_ms, 1_000 + self.now_ms)
    }

    fn change(&mut self, records: &[MetadataRecord]) {
        let at = LogPosition { index: self.image.last_applied.index + 1, ..LogPosition::default() };
        self.image = Arc::new(controller::apply(&self.image, at, records).unwrap());
        self.machine.on_metadata(self.now(), &self.image);
        self.advance(0);
    }

    fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        let out = self.machine.on_time(self.now());
        self.apply(out);
    }

    fn apply(&mut self, mut out: Outcome) {
        self.log.append(&mut out.records);
        for (_, reply) in out.replies {
            let GroupResponse::ShareHeartbeat(response) = reply else { panic!("{reply:?}") };
            self.responses.push(response);
        }
        for task in out.tasks {
            let result = match task.spec {
                TaskSpec::ShareState(ShareStateUpdate { mut partitions, .. }) => {
                    partitions.retain(|(_, at, _)| *at < self.unreachable_from);
                    let initialized =
                        partitions.iter().map(|(topic, at, _)| (*topic, *at)).collect();
                    self.requests.extend(partitions.into_iter().map(|(_, _, request)| request));
                    TaskResult::Initialized(initialized)
                }
                spec => spec.run(|_, _| true),
            };
            let group_id = task.group_id;
            let epoch = task.epoch;
            let event = Event::TaskDone { group_id, epoch, result: Some(result) };
            let out = self.machine.handle(self.now(), event);
            self.apply(out);
        }
    }

    fn heartbeat(&mut self, member: &str, member_epoch: i32) -> Response {
        let topics = (member_epoch == 0).then(|| vec!["t".into()]);
        let request = Request {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names: topics,
            ..Default::default()
        };
        let beat = Box::new(ShareHeartbeat { request, client: ClientInfo::default() });
        let event = Event::ShareHeartbeat(Token(0), beat);
        let out = self.machine.handle(self.now(), event);
        self.apply(out);
        self.responses.pop().expect("every heartbeat has a response after its tasks finish")
    }

    /// Replaces the state machine with one that is loaded from the encoded log.
    fn reload(&mut self) {
        let config = GroupConfig {
            share: MembershipConfig { max_size: 2, ..MembershipConfig::default() },
            ..GroupConfig::default()
        };
        self.machine = GroupMachine::new(Arc::new(config));
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            self.machine.replay(&GroupRecord::decode(key, value).unwrap().unwrap());
        }
        self.machine.on_metadata(self.now(), &self.image);
        let out = self.machine.on_loaded(self.now());
        self.apply(out);
    }
}

fn partition(partition_id: i32) -> MetadataRecord {
    let registration = PartitionRegistration::default();
    MetadataRecord::Partition { topic_id: Uuid::ONE, partition_id, registration }
}

/// Returns the assigned partitions, if the response has an assignment.
fn partitions(reply: &Response) -> Option<Vec<i32>> {
    assert_eq!(reply.error_code, 0, "{:?}", reply.error_message);
    let topics = &reply.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

#[test]
fn first_response_has_assignment() {
    let mut coordinator = Coordinator::new(2);
    let first = coordinator.heartbeat("a", 0);
    assert_eq!(partitions(&first), Some(vec![0, 1]));
    let initialize = StateRequest::Initialize { state_epoch: 2, start_offset: -1 };
    assert_eq!(coordinator.requests, [initialize.clone(), initialize]);
    assert_eq!(partitions(&coordinator.heartbeat("a", first.member_epoch)), None, "nothing is new");

    let second = coordinator.heartbeat("b", 0);
    assert!(second.member_epoch > first.member_epoch);
    let after = coordinator.heartbeat("a", first.member_epoch);
    let of_a = partitions(&after).unwrap();
    let of_b = partitions(&second).unwrap();
    assert_eq!((of_a.len(), of_b.len()), (1, 1), "two members and two partitions");
    // A lost response is resent.
    assert_eq!(partitions(&coordinator.heartbeat("a", first.member_epoch)), Some(of_a));
    assert_eq!(coordinator.heartbeat("a", 99).error_code, ErrorCode::FencedMemberEpoch.code());
    assert_eq!(coordinator.heartbeat("c", 0).error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(coordinator.heartbeat("c", 1).error_code, ErrorCode::UnknownMemberId.code());

    coordinator.reload();
    assert_eq!(partitions(&coordinator.heartbeat("a", after.member_epoch)), None);
    assert_eq!(coordinator.heartbeat("b", -1).member_epoch, -1);
    let alone = coordinator.heartbeat("a", after.member_epoch);
    assert_eq!(partitions(&alone), Some(vec![0, 1]));
}

#[test]
fn partitions_of_unreachable_share_coordinator_are_withheld() {
    let mut coordinator = Coordinator::new(2);
    coordinator.unreachable_from = 0;
    let first = coordinator.heartbeat("a", 0);
    assert_eq!(partitions(&first), Some(Vec::new()));
    // The next coordinator knows which partitions are still uninitialized.
    coordinator.reload();
    let second = coordinator.heartbeat("a", first.member_epoch);
    assert_eq!(partitions(&second), None, "nothing is new");
    coordinator.unreachable_from = i32::MAX;
    assert_eq!(partitions(&coordinator.heartbeat("a", second.member_epoch)), Some(vec![0, 1]));
}

/// Otherwise the second partition would count as added later and start at offset 0.
#[test]
fn topic_is_initialized_as_a_whole() {
    let mut coordinator = Coordinator::new(2);
    coordinator.unreachable_from = 1;
    let first = coordinator.heartbeat("a", 0);
    coordinator.unreachable_from = i32::MAX;
    assert_eq!(partitions(&coordinator.heartbeat("a", first.member_epoch)), Some(vec![0, 1]));
    let from = |request: &StateRequest| match request {
        StateRequest::Initialize { start_offset, .. } => Some(*start_offset),
        _ => None,
    };
    assert_eq!(coordinator.requests.iter().map(from).collect::<Vec<_>>(), [Some(-1); 3]);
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
    let event = Event::BumpShareEpoch(Token(0), "g".into(), [(other, 0)].into());
    let _ = coordinator.machine.handle(coordinator.now(), event);
    let epoch = coordinator.heartbeat("a", 0).member_epoch;
    assert_eq!(coordinator.heartbeat("a", epoch).member_epoch, epoch, "the group is stable");

    let event = Event::ShareStates { token: Token(0), group_id: "g".into(), is_change: false };
    let (_, reply) = coordinator.machine.handle(coordinator.now(), event).replies.remove(0);
    let GroupResponse::ShareStates(Ok((_, states))) = reply else { panic!("{reply:?}") };
    assert!(states.contains(other, 0));
}

#[test]
fn reset_partitions_are_not_initialized_again() {
    let mut coordinator = Coordinator::new(2);
    let mut handle = |event| {
        let mut out = coordinator.machine.handle(coordinator.now(), event);
        coordinator.log.append(&mut out.records);
        match out.replies.remove(0) {
            (_, GroupResponse::ShareStates(Ok((epoch, _)))) => epoch,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(handle(Event::BumpShareEpoch(Token(0), "g".into(), [].into())), 2);
    let initialized =
        vec![InitializedPartition { topic_id: Uuid::ONE, name: "t".into(), partition: 0 }];
    let _ = handle(Event::InitializeShares(Token(0), "g".into(), initialized));
    coordinator.reload();
    assert_eq!(partitions(&coordinator.heartbeat("a", 0)), Some(vec![0, 1]));
    let [StateRequest::Initialize { state_epoch, .. }] = coordinator.requests[..] else {
        panic!("only the other partition is initialized: {:?}", coordinator.requests)
    };
    assert!(state_epoch > 2);
}

#[test]
fn added_partition_starts_at_offset_zero() {
    let mut coordinator = Coordinator::new(1);
    let first = coordinator.heartbeat("a", 0);
    coordinator.requests.clear();
    coordinator.change(&[partition(1)]);
    assert!(matches!(coordinator.requests[..], [StateRequest::Initialize { start_offset: 0, .. }]));
    assert_eq!(partitions(&coordinator.heartbeat("a", first.member_epoch)), Some(vec![0, 1]));
}

#[test]
fn heartbeat_and_session_configs_apply() {
    let mut coordinator = Coordinator::new(1);
    let first = coordinator.heartbeat("a", 0);
    assert_eq!(first.heartbeat_interval_ms, 5_000);
    coordinator.advance(44_999);
    assert_eq!(coordinator.heartbeat("a", first.member_epoch).error_code, 0);
    coordinator.advance(45_000);
    let unknown = ErrorCode::UnknownMemberId.code();
    assert_eq!(coordinator.heartbeat("a", first.member_epoch).error_code, unknown);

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
    let again = coordinator.heartbeat("a", 0);
    assert_eq!(again.heartbeat_interval_ms, 15_000);
    coordinator.advance(49_999);
    assert_eq!(coordinator.heartbeat("a", again.member_epoch).error_code, 0);
}

#[test]
fn interrupted_deletion_is_followed_by_initialization() {
    let mut coordinator = Coordinator::new(1);
    let _ = (coordinator.heartbeat("a", 0), coordinator.heartbeat("a", -1));
    let delete = Event::DeleteShares(Token(0), "g".into(), vec![Uuid::ONE], Deletion::Pending);
    let mut out = coordinator.machine.handle(coordinator.now(), delete);
    let (_, GroupResponse::ShareStates(Ok((_, states)))) = &out.replies[0] else {
        panic!("the deletion was rejected")
    };
    assert_eq!(states.topics(), [Uuid::ONE].into(), "a retry still finds the topic");
    coordinator.log.append(&mut out.records);
    coordinator.reload();
    coordinator.requests.clear();
    assert_eq!(partitions(&coordinator.heartbeat("a", 0)), Some(vec![0]));
    assert!(matches!(
        coordinator.requests[..],
        [StateRequest::Initialize { start_offset: -1, .. }]
    ));
}

#[test]
fn a_failing_partition_is_shared_until_its_report_expires_or_is_lost() {
    for reloads in [false, true] {
        let mut coordinator = Coordinator::new(2);
        let mut epochs = ["a", "b"].map(|id| (id, coordinator.heartbeat(id, 0).member_epoch));
        let mut changes = |coordinator: &mut Coordinator| {
            epochs.each_mut().map(|(id, epoch)| {
                let response = coordinator.heartbeat(id, *epoch);
                *epoch = response.member_epoch;
                partitions(&response)
            })
        };
        assert_eq!(changes(&mut coordinator), [Some(vec![0]), None]);

        let event =
            Event::SharesFailing(Token(0), "g".into(), vec![(Uuid::ONE, 0), (Uuid::ONE, 9)]);
        let out = coordinator.machine.handle(coordinator.now(), event);
        coordinator.apply(out);
        assert_eq!(coordinator.responses.pop().unwrap().barnabas_members, [2, 0]);
        assert_eq!(changes(&mut coordinator), [None, Some(vec![0, 1])]);

        if reloads {
            coordinator.reload();
        } else {
            for _ in 0..9 {
                coordinator.advance(SHARED_MS / 10);
                assert_eq!(changes(&mut coordinator), [None, None]);
            }
            coordinator.advance(SHARED_MS / 10);
        }
        assert_eq!(changes(&mut coordinator), [None, Some(vec![1])]);
    }
}
