//! The consumer protocol (KIP-848), with both assignors and with subscriptions by name and by pattern.

use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::consumer_group_heartbeat::{Request, TopicPartitions};

use super::coordinator::{Group, JOIN, REBALANCE_TIMEOUT_MS};
use super::member::{Member, Protocol};
use crate::kernel;
use crate::run::random::{one_in, pick};
use crate::run::report::count;
use crate::run::topics::Topic;
use crate::run::world::Phase;

/// Less than the session timeout and the rebalance timeout.
const MEMBERSHIP_TIME: Duration = Duration::from_secs(4);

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

    /// Tries to take the instance ID of `member`, which had nothing to revoke in the heartbeat that it sent at `sent`.
    async fn join_as_duplicate(&self, member: &mut Member, sent: Duration) {
        let details = Request { topic_partitions: Some(Vec::new()), ..self.subscription.clone() };
        let member_id = member.group.new_member_id();
        let request = Request { member_id, member_epoch: JOIN, ..heartbeat(member, details) };
        count("duplicate instance IDs");
        let result = member.coordinator.call(1, &request, |it| it.error_code).await;
        if result.is_ok() && kernel::now() < sent + MEMBERSHIP_TIME {
            member.group.verify(Err(format!("{request:?} replaces the active {}", member.id)));
        }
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
        let misbehaves = |rarity| group.world.is_before(Phase::Recovery) && one_in(rarity);
        if misbehaves(20) {
            self.subscription = subscription(group);
            self.is_reported = false;
        }
        let details = if std::mem::take(&mut self.is_reported) {
            Request::default()
        } else {
            Request { topic_partitions: Some(self.owned.clone()), ..self.subscription.clone() }
        };
        let request = heartbeat(member, details);
        let sent = kernel::now();
        let response = member.coordinator.call(1, &request, |it| it.error_code).await?;
        member.epoch = response.member_epoch;
        match response.assignment.filter(|it| it.topic_partitions != self.owned) {
            Some(assignment) => {
                count("consumer assignments");
                let old = std::mem::replace(&mut self.owned, assignment.topic_partitions);
                let kept = plain_partitions(group, &self.owned);
                if plain_partitions(group, &old).iter().any(|it| !kept.contains(it))
                    && misbehaves(2)
                {
                    delay_revocation(member, old).await;
                }
            }
            None => {
                self.is_reported = member.epoch != JOIN;
                if member.instance_id.is_some() && member.epoch > JOIN && misbehaves(10) {
                    self.join_as_duplicate(member, sent).await;
                }
            }
        }
        Ok(plain_partitions(group, &self.owned))
    }

    async fn send_stale(&mut self, member: &mut Member) -> Option<i32> {
        let member_epoch = member.stale_epoch()?;
        let request = Request { member_epoch, ..heartbeat(member, Request::default()) };
        let is_accepted = member.coordinator.call(1, &request, |it| it.error_code).await.is_ok();
        (is_accepted || member.can_fetch_in(member_epoch).await).then_some(member_epoch)
    }
}

fn heartbeat(member: &Member, details: Request) -> Request {
    Request {
        group_id: member.group.id.into(),
        member_id: member.id.clone(),
        member_epoch: member.epoch,
        instance_id: member.instance_id.clone(),
        ..details
    }
}

fn plain_partitions(group: &Group, owned: &[TopicPartitions]) -> Vec<i32> {
    let topics = owned.iter().filter(|topic| topic.topic_id == group.topic_id);
    topics.flat_map(|topic| topic.partitions.clone()).collect()
}

/// Reports the partitions from before a revocation once more. The member must stay in its epoch, which keeps them.
async fn delay_revocation(member: &mut Member, owned: Vec<TopicPartitions>) {
    let request =
        heartbeat(member, Request { topic_partitions: Some(owned), ..Request::default() });
    count("delayed revocations");
    if let Ok(response) = member.coordinator.call(1, &request, |it| it.error_code).await
        && response.member_epoch != member.epoch
    {
        member.group.verify(Err(format!("{request:?} completes a revocation: {response:?}")));
    }
}
