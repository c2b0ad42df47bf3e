//! The streams protocol (KIP-1071), with a topology that repartitions the plain topic into a state store.

use protocol_codec::ErrorCode;
use protocol_codec::messages::streams_group_heartbeat::{
    CopartitionGroup, Endpoint, KeyValue, Request, Subtopology, TaskIds, TopicInfo, Topology,
};

use super::coordinator::{JOIN, REBALANCE_TIMEOUT_MS, topic_name};
use super::member::{Member, Protocol};
use crate::run::report::count;

/// The subtopology whose tasks are the partitions of the plain topic.
const SOURCE: &str = "source";
const REPARTITION_TOPIC: &str = "streams-repartition";

#[derive(Default)]
pub(super) struct Streams {
    active: Vec<TaskIds>,
    standby: Vec<TaskIds>,
    endpoint_epoch: i32,
}

impl Protocol for Streams {
    async fn poll(&mut self, member: &mut Member) -> Result<Vec<i32>, ErrorCode> {
        let mut details = Request::default();
        if member.epoch == JOIN {
            *self = Self::default();
            details = Request {
                rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
                topology: Some(topology(member.group.world.plan.replication_factor as i16)),
                process_id: Some(member.instance_id.as_ref().unwrap_or(&member.id).clone()),
                user_endpoint: Some(Endpoint { host: member.id.clone(), port: 8080 }),
                client_tags: Some(vec![KeyValue { key: "zone".into(), value: "a".into() }]),
                ..details
            };
        }
        let request = Request {
            group_id: member.group.id.into(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            instance_id: member.instance_id.clone(),
            endpoint_information_epoch: self.endpoint_epoch,
            active_tasks: Some(self.active.clone()),
            standby_tasks: Some(self.standby.clone()),
            warmup_tasks: Some(Vec::new()),
            ..details
        };
        let response = member.coordinator.call(1, &request, |it| it.error_code).await?;
        member.epoch = response.member_epoch;
        self.endpoint_epoch = response.endpoint_information_epoch;
        if let Some(active) = response.active_tasks {
            count("streams assignments");
            self.active = active;
            self.standby = response.standby_tasks.unwrap_or_default();
        }
        let sources = self.active.iter().filter(|tasks| &*tasks.subtopology_id == SOURCE);
        Ok(sources.flat_map(|tasks| tasks.partitions.clone()).collect())
    }

    async fn send_stale(&mut self, member: &mut Member) -> Option<i32> {
        let member_epoch = member.stale_epoch()?;
        let request = Request {
            group_id: member.group.id.into(),
            member_id: member.id.clone(),
            member_epoch,
            instance_id: member.instance_id.clone(),
            ..Request::default()
        };
        let is_accepted = member.coordinator.call(1, &request, |it| it.error_code).await.is_ok();
        (is_accepted || member.can_fetch_in(member_epoch).await).then_some(member_epoch)
    }
}

/// The repartition topic has a fixed size, so the internal topics remain valid when the plain topic grows.
fn topology(replication_factor: i16) -> Topology {
    let topic = |name: &str, partitions, policy: &str| TopicInfo {
        name: name.into(),
        partitions,
        replication_factor,
        topic_configs: vec![KeyValue { key: "cleanup.policy".into(), value: policy.into() }],
    };
    let source = Subtopology {
        subtopology_id: SOURCE.into(),
        source_topics: vec![topic_name()],
        repartition_sink_topics: vec![REPARTITION_TOPIC.into()],
        ..Default::default()
    };
    let copartition = CopartitionGroup { repartition_source_topics: vec![0], ..Default::default() };
    let store = Subtopology {
        subtopology_id: "store".into(),
        repartition_source_topics: vec![topic(REPARTITION_TOPIC, 1, "delete")],
        state_changelog_topics: vec![topic("streams-changelog", 0, "compact")],
        copartition_groups: vec![copartition],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![source, store] }
}
