//! The consumer protocol (KIP-848), with both assignors and with subscriptions by name and by pattern.

use protocol_codec::ErrorCode;
use protocol_codec::messages::consumer_group_heartbeat::{Request, TopicPartitions};

use super::coordinator::{Group, JOIN, REBALANCE_TIMEOUT_MS};
use super::member::{Member, Protocol};
use crate::run::random::{one_in, pick};
use crate::run::report::count;
use crate::run::topics::Topic;
use crate::run::world::Phase;

pub(super) struct Consumer {
    /// The fields that a heartbeat omits if the coordinator knows them.
    subscription: Request,
    owned: Vec<TopicPartitions>,
    /// Whether the coordinator knows the subscription and the owned partitions.
    is_reported: bool,
}

impl Consumer {
    pub(super) fn new(group: &Group) -> Self {
        Self { subscription: subscription(group), owned: Vec::new(), is_reported: false }
    }
}

/// Subscribes to the plain topic, and often to another one, so that the subscriptions of the members differ.
fn subscription(group: &Group) -> Request {
    let mut names = vec![Topic::Plain.name(), pick(&Topic::of(&group.world.plan)).name()];
    names.dedup();
    let pattern = if one_in(3) { std::mem::take(&mut names).join("|") } else { String::new() };
    Request {
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        rack_id: one_in(3).then(|| "rack".into()),
        subscribed_topic_names: Some(names.into_iter().map(Into::into).collect()),
        subscribed_topic_regex: Some(pattern.into()),
        server_assignor: pick(&[None, Some("uniform"), Some("range")]).map(Into::into),
        ..Default::default()
    }
}

impl Protocol for Consumer {
    async fn poll(&mut self, member: &mut Member) -> Result<Vec<i32>, ErrorCode> {
        let group = member.group;
        if member.epoch == JOIN {
            self.owned.clear();
        }
        if group.world.is_before(Phase::Recovery) && one_in(20) {
            (self.subscription, self.is_reported) = (subscription(group), false);
        }
        let details = if std::mem::take(&mut self.is_reported) {
            Request::default()
        } else {
            Request { topic_partitions: Some(self.owned.clone()), ..self.subscription.clone() }
        };
        let request = Request {
            group_id: group.id.into(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            instance_id: member.instance_id.clone(),
            ..details
        };
        let response = member.coordinator.call(1, &request, |it| it.error_code).await?;
        member.epoch = response.member_epoch;
        match response.assignment.filter(|it| it.topic_partitions != self.owned) {
            Some(assignment) => {
                count("consumer assignments");
                self.owned = assignment.topic_partitions;
            }
            None => self.is_reported = member.epoch != JOIN,
        }
        let topics = self.owned.iter().filter(|topic| topic.topic_id == group.topic_id);
        Ok(topics.flat_map(|topic| topic.partitions.clone()).collect())
    }
}
