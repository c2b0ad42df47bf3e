//! A model of the Java consumer for both group protocols: its next request and its handling of responses.

use std::collections::{BTreeMap, BTreeSet};

use controller::MetadataImage;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition as Assigned;
use protocol_codec::data::consumer_protocol_subscription::TopicPartition as Owned;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_with_version,
    encode_with_version,
};
use protocol_codec::messages::{
    consumer_group_heartbeat, heartbeat, join_group, leave_group, offset_commit, sync_group,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::Verification;

use super::migrations::all_partitions;
use super::script::viewer;
use crate::group::event::{
    ClientInfo, ConsumerHeartbeat, Event, GroupResponse, JoinRequest, Token, TxnCommit,
};
use crate::group::modern::epochs::{LEAVE_EPOCH, STATIC_LEAVE_EPOCH};

const GROUP: &str = "g";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Classic,
    Modern,
}

/// The next request of a classic consumer.
#[derive(Debug, Clone, PartialEq)]
enum Phase {
    Join,
    /// Carries the assignment if the consumer is the leader.
    Sync(Vec<sync_group::SyncGroupRequestAssignment>),
    Heartbeat,
}

type TopicPartitions = BTreeSet<(StrBytes, i32)>;

#[derive(Debug)]
pub(super) struct Consumer {
    number: usize,
    /// Whether the consumer keeps its partitions during a classic rebalance.
    is_cooperative: bool,
    /// `None` while the consumer is stopped.
    protocol: Option<Protocol>,
    starts: u64,
    member_id: StrBytes,
    /// The member epoch or generation, or 0 before joining.
    epoch: i32,
    phase: Phase,
    /// The partitions that this consumer assigned as the leader.
    leads: Option<TopicPartitions>,
    pub(super) owned: TopicPartitions,
    waits_for: Option<Token>,
    committing: Option<Token>,
    pub(super) rejected_commit: Option<ErrorCode>,
}

impl Consumer {
    pub(super) fn new(number: usize, is_cooperative: bool) -> Self {
        Self {
            number,
            is_cooperative,
            protocol: None,
            starts: 0,
            member_id: StrBytes::default(),
            epoch: 0,
            phase: Phase::Join,
            leads: None,
            owned: TopicPartitions::new(),
            waits_for: None,
            committing: None,
            rejected_commit: None,
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.protocol.is_some()
    }

    /// Returns whether the consumer believes that it has its assignment.
    pub(super) fn is_stable(&self) -> bool {
        self.protocol == Some(Protocol::Modern) || self.phase == Phase::Heartbeat
    }

    /// Even-numbered consumers are static members.
    fn instance_id(&self) -> Option<StrBytes> {
        self.number.is_multiple_of(2).then(|| format!("i{}", self.number).into())
    }

    fn connection(&self) -> u64 {
        self.starts * 10 + self.number as u64
    }

    pub(super) fn start(&mut self, protocol: Protocol) {
        if self.runs() {
            return;
        }
        let starts = self.starts + 1;
        *self = Self { starts, ..Self::new(self.number, self.is_cooperative) };
        self.protocol = Some(protocol);
        if protocol == Protocol::Modern {
            self.member_id = format!("m{}-{starts}", self.number).into();
        }
    }

    pub(super) fn crash(&mut self) {
        self.protocol = None;
        self.owned.clear();
        self.waits_for = None;
    }

    /// Stops the consumer and returns its leave request. Static classic members send none.
    pub(super) fn leave(&mut self, token: Token) -> Option<Event> {
        let protocol = self.protocol?;
        let instance_id = self.instance_id();
        self.crash();
        if self.epoch == 0 {
            return None;
        }
        match protocol {
            Protocol::Classic if instance_id.is_some() => None,
            Protocol::Classic => {
                let member_id = self.member_id.clone();
                let identity = leave_group::MemberIdentity { member_id, ..Default::default() };
                let members = vec![identity];
                let group_id = GROUP.into();
                let request = leave_group::Request { group_id, members, ..Default::default() };
                Some(Event::Leave(token, request))
            }
            Protocol::Modern => {
                let epoch = if instance_id.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
                Some(self.heartbeat(token, epoch, None))
            }
        }
    }

    pub(super) fn lose_coordinator(&mut self) {
        if self.waits_for.take().is_some() && self.phase != Phase::Heartbeat {
            self.phase = Phase::Join;
        }
    }

    /// Returns the next request, unless one is in flight.
    pub(super) fn next(&mut self, token: Token, image: &MetadataImage) -> Option<Event> {
        let protocol = self.protocol?;
        if self.waits_for.is_some() {
            return None;
        }
        self.waits_for = Some(token);
        if protocol == Protocol::Modern {
            return Some(self.heartbeat(token, self.epoch, Some(image)));
        }
        if self.phase == Phase::Heartbeat
            && self.leads.as_ref().is_some_and(|all| *all != all_partitions(image))
        {
            self.rejoin();
        }
        let group_id = GROUP.into();
        let group_instance_id = self.instance_id();
        let member_id = self.member_id.clone();
        let generation_id = self.epoch;
        Some(match &self.phase {
            Phase::Join => Event::Join(token, Box::new(self.join(token))),
            Phase::Sync(assignments) => {
                let assignments = assignments.clone();
                let request = sync_group::Request {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    assignments,
                    ..Default::default()
                };
                Event::Sync(token, request)
            }
            Phase::Heartbeat => {
                let request =
                    heartbeat::Request { group_id, generation_id, member_id, group_instance_id };
                Event::Heartbeat(token, request)
            }
        })
    }

    fn join(&self, token: Token) -> JoinRequest {
        let owned_partitions =
            by_topic(&self.owned).map(|(topic, partitions)| Owned { topic, partitions });
        let subscription = ConsumerProtocolSubscription {
            topics: vec!["t".into(), "u".into()],
            owned_partitions: owned_partitions.collect(),
            ..Default::default()
        };
        let metadata = encode_with_version(&subscription, 1).unwrap();
        let name = if self.is_cooperative { "cooperative-sticky" } else { "range" }.into();
        let request = join_group::Request {
            group_id: GROUP.into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 60_000,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: "consumer".into(),
            protocols: vec![join_group::JoinGroupRequestProtocol { name, metadata }],
            reason: None,
        };
        let member_id_suffix = token.0.to_string().into();
        JoinRequest { request, version: 9, client: ClientInfo::default(), member_id_suffix }
    }

    /// Builds a full heartbeat. `image` is `None` when leaving.
    fn heartbeat(&self, token: Token, member_epoch: i32, image: Option<&MetadataImage>) -> Event {
        let topic_partitions = image.map(|image| {
            let topics = by_topic(&self.owned).filter_map(|(topic, partitions)| {
                let topic_id = image.topics.by_name(&topic)?.id;
                Some(consumer_group_heartbeat::TopicPartitions { topic_id, partitions })
            });
            topics.collect()
        });
        let request = consumer_group_heartbeat::Request {
            group_id: GROUP.into(),
            member_id: self.member_id.clone(),
            member_epoch,
            instance_id: self.instance_id(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".into(), "u".into()]),
            topic_partitions,
            ..Default::default()
        };
        let viewer = viewer(self.connection());
        let beat = ConsumerHeartbeat::new(request, ClientInfo::default(), viewer);
        Event::ConsumerHeartbeat(token, Box::new(beat))
    }

    pub(super) fn commit(
        &mut self,
        token: Token,
        producer_id: i64,
        image: &MetadataImage,
    ) -> Option<TxnCommit> {
        self.committing = Some(token);
        self.rejected_commit = None;
        if !self.runs() || self.owned.is_empty() {
            return None;
        }
        let topics = by_topic(&self.owned).map(|(name, partitions)| {
            let partitions = partitions.into_iter().map(|partition_index| {
                offset_commit::OffsetCommitRequestPartition {
                    partition_index,
                    ..Default::default()
                }
            });
            let topic_id = image.topics.by_name(&name).map(|topic| topic.id).unwrap_or_default();
            let partitions = partitions.collect();
            offset_commit::OffsetCommitRequestTopic { name, topic_id, partitions }
        });
        let request = offset_commit::Request {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            topics: topics.collect(),
            ..Default::default()
        };
        let verification = Verification::Off;
        let version = 5;
        Some(TxnCommit { producer_id, producer_epoch: 0, version, verification, request })
    }

    pub(super) fn receive(&mut self, token: Token, reply: &GroupResponse, image: &MetadataImage) {
        if self.committing == Some(token)
            && let GroupResponse::OffsetCommit(response) = reply
        {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let mut errors = partitions.map(|p| error(p.error_code));
            self.rejected_commit = errors.find(|error| *error != ErrorCode::None);
        }
        if self.waits_for != Some(token) {
            return;
        }
        self.waits_for = None;
        match reply {
            GroupResponse::Join(response) => self.joined(response, image),
            GroupResponse::Sync(response) => match error(response.error_code) {
                ErrorCode::None => self.assigned(response.assignment.clone()),
                error => self.on_error(error),
            },
            GroupResponse::Heartbeat(response) => self.on_error(error(response.error_code)),
            GroupResponse::ConsumerHeartbeat(response) => self.on_heartbeat(response, image),
            other => panic!("unexpected response {other:?}"),
        }
    }

    fn joined(&mut self, response: &join_group::Response, image: &MetadataImage) {
        match error(response.error_code) {
            ErrorCode::None => {
                self.member_id = response.member_id.clone();
                self.epoch = response.generation_id;
                let leads = response.leader == response.member_id;
                // A static leader that rejoins a stable group does not know the assignment.
                self.leads = leads.then(|| {
                    if response.skip_assignment {
                        TopicPartitions::new()
                    } else {
                        all_partitions(image)
                    }
                });
                let assigns = leads && !response.skip_assignment;
                let members = if assigns { &response.members[..] } else { &[] };
                self.phase = Phase::Sync(assign(members, &all_partitions(image)));
            }
            ErrorCode::MemberIdRequired => self.member_id = response.member_id.clone(),
            error => self.on_error(error),
        }
    }

    fn assigned(&mut self, assignment: bytes::Bytes) {
        self.phase = Phase::Heartbeat;
        let mut assigned = TopicPartitions::new();
        if !assignment.is_empty() {
            let assignment: ConsumerProtocolAssignment = decode_with_version(assignment).unwrap().0;
            for topic in assignment.assigned_partitions {
                assigned.extend(topic.partitions.iter().map(|p| (topic.topic.clone(), *p)));
            }
        }
        let revokes = self.owned.difference(&assigned).next().is_some();
        self.owned = assigned;
        if revokes {
            self.rejoin();
        }
    }

    fn on_error(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                self.member_id = StrBytes::default();
                self.epoch = 0;
                self.owned.clear();
                self.rejoin();
            }
            ErrorCode::RebalanceInProgress => self.rejoin(),
            ErrorCode::IllegalGeneration => {
                self.owned.clear();
                self.rejoin();
            }
            other => panic!("{other:?} is fatal for a consumer"),
        }
    }

    fn rejoin(&mut self) {
        self.phase = Phase::Join;
        self.leads = None;
        if !self.is_cooperative {
            self.owned.clear();
        }
    }

    fn on_heartbeat(
        &mut self,
        response: &consumer_group_heartbeat::Response,
        image: &MetadataImage,
    ) {
        match error(response.error_code) {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                let Some(assignment) = &response.assignment else { return };
                let topics = assignment.topic_partitions.iter().filter_map(|topic| {
                    let name = StrBytes::from(&*image.topics.by_id(&topic.topic_id)?.name);
                    Some(topic.partitions.iter().map(move |p| (name.clone(), *p)))
                });
                self.owned = topics.flatten().collect();
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                self.epoch = 0;
                self.owned.clear();
            }
            // The old instance has not expired yet, or an older heartbeat was delayed. The consumer retries.
            ErrorCode::UnreleasedInstanceId | ErrorCode::CoordinatorLoadInProgress => {}
            other => panic!("{other:?} is fatal for a consumer"),
        }
    }
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

fn by_topic(all_partitions: &TopicPartitions) -> impl Iterator<Item = (StrBytes, Vec<i32>)> {
    let mut topics: BTreeMap<StrBytes, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in all_partitions {
        topics.entry(topic.clone()).or_default().push(*partition);
    }
    topics.into_iter()
}

/// Assigns partitions round-robin. A partition that another member still owns waits for the next generation.
fn assign(
    members: &[join_group::JoinGroupResponseMember],
    all_partitions: &TopicPartitions,
) -> Vec<sync_group::SyncGroupRequestAssignment> {
    let mut readers: BTreeMap<(StrBytes, i32), &StrBytes> = BTreeMap::new();
    for member in members {
        let metadata = member.metadata.clone();
        let (subscription, _): (ConsumerProtocolSubscription, _) =
            decode_with_version(metadata).unwrap();
        for topic in &subscription.owned_partitions {
            let partitions = topic.partitions.iter();
            readers.extend(partitions.map(|p| ((topic.topic.clone(), *p), &member.member_id)));
        }
    }
    let assignments = members.iter().enumerate().map(|(number, member)| {
        let own = all_partitions.iter().enumerate().filter(|(index, partition)| {
            index % members.len() == number
                && readers.get(*partition).is_none_or(|reader| **reader == member.member_id)
        });
        let own: TopicPartitions = own.map(|(_, partition)| partition.clone()).collect();
        let assigned_partitions =
            by_topic(&own).map(|(topic, partitions)| Assigned { topic, partitions });
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: assigned_partitions.collect(),
            ..Default::default()
        };
        sync_group::SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_with_version(&assignment, 1).unwrap(),
        }
    });
    assignments.collect()
}
