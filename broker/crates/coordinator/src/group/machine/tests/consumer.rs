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

use super::migrations::places;
use super::script::viewer;
use crate::group::consumer::heartbeat::Beat;
use crate::group::event::{Answer, Client, Event, Join, Token, TxnCommit};
use crate::group::modern::epochs::{LEAVES, LEAVES_FOR_NOW};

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
    Beat,
}

type Places = BTreeSet<(StrBytes, i32)>;

#[derive(Debug)]
pub(super) struct Consumer {
    number: usize,
    /// Whether the consumer keeps its partitions during a classic rebalance.
    is_cooperative: bool,
    /// `None` while the consumer is stopped.
    speaks: Option<Protocol>,
    starts: u64,
    member_id: StrBytes,
    /// The member epoch or generation, or 0 before joining.
    epoch: i32,
    phase: Phase,
    /// The partitions that this consumer assigned as the leader.
    leads: Option<Places>,
    pub(super) reads: Places,
    waits_for: Option<Token>,
    committing: Option<Token>,
    pub(super) refused_commit: Option<ErrorCode>,
}

impl Consumer {
    pub(super) fn new(number: usize, is_cooperative: bool) -> Self {
        Self {
            number,
            is_cooperative,
            speaks: None,
            starts: 0,
            member_id: StrBytes::default(),
            epoch: 0,
            phase: Phase::Join,
            leads: None,
            reads: Places::new(),
            waits_for: None,
            committing: None,
            refused_commit: None,
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.speaks.is_some()
    }

    /// Returns whether the consumer believes that it has its assignment.
    pub(super) fn is_settled(&self) -> bool {
        self.speaks == Some(Protocol::Modern) || self.phase == Phase::Beat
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
        self.speaks = Some(protocol);
        if protocol == Protocol::Modern {
            self.member_id = format!("m{}-{starts}", self.number).into();
        }
    }

    pub(super) fn crash(&mut self) {
        self.speaks = None;
        self.reads.clear();
        self.waits_for = None;
    }

    /// Stops the consumer and returns its leave request. Static classic members send none.
    pub(super) fn leave(&mut self, token: Token) -> Option<Event> {
        let speaks = self.speaks?;
        let instance_id = self.instance_id();
        self.crash();
        if self.epoch == 0 {
            return None;
        }
        match speaks {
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
                let epoch = if instance_id.is_some() { LEAVES_FOR_NOW } else { LEAVES };
                Some(self.beat(token, epoch, None))
            }
        }
    }

    pub(super) fn lose_coordinator(&mut self) {
        if self.waits_for.take().is_some() && self.phase != Phase::Beat {
            self.phase = Phase::Join;
        }
    }

    /// Returns the next request, unless one is in flight.
    pub(super) fn next(&mut self, token: Token, image: &MetadataImage) -> Option<Event> {
        let speaks = self.speaks?;
        if self.waits_for.is_some() {
            return None;
        }
        self.waits_for = Some(token);
        if speaks == Protocol::Modern {
            return Some(self.beat(token, self.epoch, Some(image)));
        }
        if self.phase == Phase::Beat && self.leads.as_ref().is_some_and(|all| *all != places(image))
        {
            self.rejoin();
        }
        let (group_id, group_instance_id) = (GROUP.into(), self.instance_id());
        let (member_id, generation_id) = (self.member_id.clone(), self.epoch);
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
            Phase::Beat => {
                let request =
                    heartbeat::Request { group_id, generation_id, member_id, group_instance_id };
                Event::Heartbeat(token, request)
            }
        })
    }

    fn join(&self, token: Token) -> Join {
        let owned_partitions =
            by_topic(&self.reads).map(|(topic, partitions)| Owned { topic, partitions });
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
        Join { request, version: 9, client: Client::default(), member_id_suffix }
    }

    /// Builds a full heartbeat. `image` is `None` when leaving.
    fn beat(&self, token: Token, member_epoch: i32, image: Option<&MetadataImage>) -> Event {
        let topic_partitions = image.map(|image| {
            let topics = by_topic(&self.reads).filter_map(|(topic, partitions)| {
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
        let beat = Beat::new(request, Client::default(), viewer);
        Event::ConsumerHeartbeat(token, Box::new(beat))
    }

    pub(super) fn commit(
        &mut self,
        token: Token,
        producer_id: i64,
        image: &MetadataImage,
    ) -> Option<TxnCommit> {
        (self.committing, self.refused_commit) = (Some(token), None);
        if !self.runs() || self.reads.is_empty() {
            return None;
        }
        let topics = by_topic(&self.reads).map(|(name, partitions)| {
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
        let (verification, version) = (Verification::Off, 5);
        Some(TxnCommit { producer_id, producer_epoch: 0, version, verification, request })
    }

    pub(super) fn hear(&mut self, token: Token, answer: &Answer, image: &MetadataImage) {
        if self.committing == Some(token)
            && let Answer::OffsetCommit(response) = answer
        {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let mut errors = partitions.map(|one| error(one.error_code));
            self.refused_commit = errors.find(|error| *error != ErrorCode::None);
        }
        if self.waits_for != Some(token) {
            return;
        }
        self.waits_for = None;
        match answer {
            Answer::Join(response) => self.joined(response, image),
            Answer::Sync(response) => match error(response.error_code) {
                ErrorCode::None => self.assigned(response.assignment.clone()),
                error => self.refused(error),
            },
            Answer::Heartbeat(response) => self.refused(error(response.error_code)),
            Answer::ConsumerHeartbeat(response) => self.beaten(response, image),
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
                self.leads = leads
                    .then(|| if response.skip_assignment { Places::new() } else { places(image) });
                let assigns = leads && !response.skip_assignment;
                let members = if assigns { &response.members[..] } else { &[] };
                self.phase = Phase::Sync(assign(members, &places(image)));
            }
            ErrorCode::MemberIdRequired => self.member_id = response.member_id.clone(),
            error => self.refused(error),
        }
    }

    fn assigned(&mut self, assignment: bytes::Bytes) {
        self.phase = Phase::Beat;
        let mut gets = Places::new();
        if !assignment.is_empty() {
            let assignment: ConsumerProtocolAssignment = decode_with_version(assignment).unwrap().0;
            for topic in assignment.assigned_partitions {
                gets.extend(topic.partitions.iter().map(|one| (topic.topic.clone(), *one)));
            }
        }
        let gives_up = self.reads.difference(&gets).next().is_some();
        self.reads = gets;
        if gives_up {
            self.rejoin();
        }
    }

    fn refused(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                (self.member_id, self.epoch) = (StrBytes::default(), 0);
                self.reads.clear();
                self.rejoin();
            }
            ErrorCode::RebalanceInProgress => self.rejoin(),
            ErrorCode::IllegalGeneration => {
                self.reads.clear();
                self.rejoin();
            }
            other => panic!("{other:?} is fatal for a consumer"),
        }
    }

    fn rejoin(&mut self) {
        (self.phase, self.leads) = (Phase::Join, None);
        if !self.is_cooperative {
            self.reads.clear();
        }
    }

    fn beaten(&mut self, response: &consumer_group_heartbeat::Response, image: &MetadataImage) {
        match error(response.error_code) {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                let Some(assignment) = &response.assignment else { return };
                let topics = assignment.topic_partitions.iter().filter_map(|topic| {
                    let name = StrBytes::from(&*image.topics.by_id(&topic.topic_id)?.name);
                    Some(topic.partitions.iter().map(move |one| (name.clone(), *one)))
                });
                self.reads = topics.flatten().collect();
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                self.epoch = 0;
                self.reads.clear();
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

fn by_topic(places: &Places) -> impl Iterator<Item = (StrBytes, Vec<i32>)> {
    let mut topics: BTreeMap<StrBytes, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in places {
        topics.entry(topic.clone()).or_default().push(*partition);
    }
    topics.into_iter()
}

/// Assigns partitions round-robin. A partition that another member still owns waits for the next generation.
fn assign(
    members: &[join_group::JoinGroupResponseMember],
    places: &Places,
) -> Vec<sync_group::SyncGroupRequestAssignment> {
    let mut readers: BTreeMap<(StrBytes, i32), &StrBytes> = BTreeMap::new();
    for member in members {
        let metadata = member.metadata.clone();
        let (subscription, _): (ConsumerProtocolSubscription, _) =
            decode_with_version(metadata).unwrap();
        for topic in &subscription.owned_partitions {
            let partitions = topic.partitions.iter();
            readers.extend(partitions.map(|one| ((topic.topic.clone(), *one), &member.member_id)));
        }
    }
    let assignments = members.iter().enumerate().map(|(number, member)| {
        let own = places.iter().enumerate().filter(|(at, place)| {
            at % members.len() == number
                && readers.get(*place).is_none_or(|reader| **reader == member.member_id)
        });
        let own: Places = own.map(|(_, place)| place.clone()).collect();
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
