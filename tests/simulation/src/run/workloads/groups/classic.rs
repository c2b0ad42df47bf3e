//! The classic protocol with eager rebalancing: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_with_version,
    encode_with_version,
};
use protocol_codec::messages::{heartbeat, join_group, leave_group, sync_group};
use protocol_codec::{ErrorCode, StrBytes};

use super::coordinator::{Group, JOIN, LEAVE, REBALANCE_TIMEOUT_MS, topic_name};
use super::member::{Member, Protocol};
use crate::run::random::sample;
use crate::run::report::count;

const SESSION_TIMEOUT_MS: i32 = 8_000;
const EMBEDDED_VERSION: i16 = 3;

#[derive(Default)]
pub(super) struct Classic {
    /// The ID that the coordinator has chosen, or an empty string.
    id: StrBytes,
    assignment: ConsumerProtocolAssignment,
}

impl Protocol for Classic {
    async fn poll(&mut self, member: &mut Member) -> Result<Vec<i32>, ErrorCode> {
        let result = match member.epoch {
            JOIN => self.rebalance(member).await,
            _ => self.heartbeat(member).await,
        };
        if matches!(result, Err(ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId)) {
            self.id = StrBytes::default();
        }
        let topics = self.assignment.assigned_partitions.iter();
        result.map(|()| topics.flat_map(|topic| topic.partitions.clone()).collect())
    }

    async fn send_stale(&mut self, member: &mut Member) -> Option<i32> {
        let generation_id = member.epoch - 1;
        let sync = sync_group::Request {
            group_id: member.group.id.into(),
            generation_id,
            member_id: self.id.clone(),
            group_instance_id: member.instance_id.clone(),
            ..Default::default()
        };
        // As in Kafka, every heartbeat succeeds while the coordinator loads. A rejected SyncGroup shows that it does not.
        for _ in 0..3 {
            let heartbeat = self.send_heartbeat(member, generation_id).await;
            if !member.coordinator.is_connected() {
                return None;
            }
            match member.coordinator.call(4, &sync, |it| it.error_code).await {
                Ok(_) => break,
                Err(ErrorCode::IllegalGeneration) if heartbeat.is_ok() => {}
                Err(_) => return None,
            }
        }
        Some(generation_id)
    }

    async fn leave(&mut self, member: &mut Member) {
        // A static member that will return sends nothing.
        if member.epoch == LEAVE {
            let identity = leave_group::MemberIdentity {
                member_id: self.id.clone(),
                group_instance_id: member.instance_id.clone(),
                reason: None,
            };
            let request = leave_group::Request {
                group_id: member.group.id.into(),
                members: vec![identity],
                ..Default::default()
            };
            _ = member.coordinator.call(5, &request, |it| it.error_code).await;
        }
    }
}

impl Classic {
    async fn heartbeat(&self, member: &mut Member) -> Result<(), ErrorCode> {
        // The members, not the coordinator, start a rebalance for new partitions.
        let assigned = self.assignment.user_data.as_ref().and_then(|data| data.first());
        if assigned.is_some_and(|count| i32::from(*count) < member.group.partitions().end) {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.send_heartbeat(member, member.epoch).await
    }

    async fn send_heartbeat(
        &self,
        member: &mut Member,
        generation_id: i32,
    ) -> Result<(), ErrorCode> {
        let request = heartbeat::Request {
            group_id: member.group.id.into(),
            generation_id,
            member_id: self.id.clone(),
            group_instance_id: member.instance_id.clone(),
        };
        member.coordinator.call(4, &request, |it| it.error_code).await.map(drop)
    }

    async fn join(&mut self, member: &mut Member) -> Result<join_group::Response, ErrorCode> {
        let subscription =
            ConsumerProtocolSubscription { topics: vec![topic_name()], ..Default::default() };
        let protocol = |name: &str| join_group::JoinGroupRequestProtocol {
            name: name.into(),
            metadata: encode_with_version(&subscription, EMBEDDED_VERSION).expect("it is valid"),
        };
        let code = |response: &join_group::Response| match response.error_code {
            code if code == ErrorCode::MemberIdRequired.code() => 0,
            code => code,
        };
        loop {
            let request = join_group::Request {
                group_id: member.group.id.into(),
                session_timeout_ms: SESSION_TIMEOUT_MS,
                rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
                member_id: self.id.clone(),
                group_instance_id: member.instance_id.clone(),
                protocol_type: "consumer".into(),
                protocols: vec![protocol("roundrobin"), protocol("range")],
                reason: None,
            };
            let response = member.coordinator.call(9, &request, code).await?;
            self.id = response.member_id.clone();
            if response.error_code == 0 {
                return Ok(response);
            }
        }
    }

    async fn rebalance(&mut self, member: &mut Member) -> Result<(), ErrorCode> {
        let joined = self.join(member).await?;
        let assigns = joined.leader == self.id && !joined.skip_assignment;
        let request = sync_group::Request {
            group_id: member.group.id.into(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            group_instance_id: member.instance_id.clone(),
            assignments: if assigns { assign(member.group, &joined) } else { Vec::new() },
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
        };
        let response = member.coordinator.call(5, &request, |it| it.error_code).await?;
        if response.assignment.is_empty() {
            // The leader has used the member list of a former coordinator.
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.assignment = decode_with_version(response.assignment).expect("it is valid").0;
        member.id = self.id.clone();
        member.epoch = joined.generation_id;
        count("classic assignments");
        Ok(())
    }
}

/// Distributes the partitions at random, so that most rebalances move some. The user data is their number.
fn assign(
    group: &Group,
    joined: &join_group::Response,
) -> Vec<sync_group::SyncGroupRequestAssignment> {
    let mut assignments = Vec::new();
    for (position, member) in sample(&joined.members, usize::MAX).into_iter().enumerate() {
        let partitions = group.partitions().skip(position).step_by(joined.members.len()).collect();
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: vec![TopicPartition { topic: topic_name(), partitions }],
            user_data: Some(vec![group.partitions().end as u8].into()),
        };
        assignments.push(sync_group::SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_with_version(&assignment, EMBEDDED_VERSION).expect("it is valid"),
        });
    }
    assignments
}
