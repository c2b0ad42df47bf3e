//! A minimal KIP-848 consumer group member, driven one heartbeat at a time.

use protocol_codec::StrBytes;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response, TopicPartitions};

use crate::client::Client;

/// The member's client-side state.
#[derive(Debug)]
pub struct Member {
    pub group: String,
    pub id: String,
    pub epoch: i32,
    subscription: Subscription,
    assignment: Vec<TopicPartitions>,
}

#[derive(Debug)]
enum Subscription {
    Topic(StrBytes),
    Pattern(StrBytes),
}

impl Member {
    #[must_use]
    pub fn new(group: &str, id: &str, topic: &str) -> Self {
        let subscription = Subscription::Topic(topic.into());
        Self {
            group: group.to_owned(),
            id: id.to_owned(),
            epoch: 0,
            subscription,
            assignment: Vec::new(),
        }
    }

    /// Creates a member that subscribes to a regular expression.
    #[must_use]
    pub fn matching(group: &str, id: &str, pattern: &str) -> Self {
        Self { subscription: Subscription::Pattern(pattern.into()), ..Self::new(group, id, "") }
    }

    /// Returns its next heartbeat request.
    #[must_use]
    pub fn request(&self) -> Request {
        let joins = self.epoch == 0;
        let (subscribed_topic_names, subscribed_topic_regex) = match &self.subscription {
            _ if !joins => (None, None),
            Subscription::Topic(topic) => (Some(vec![topic.clone()]), None),
            Subscription::Pattern(pattern) => (None, Some(pattern.clone())),
        };
        Request {
            group_id: self.group.as_str().into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names,
            subscribed_topic_regex,
            topic_partitions: Some(self.assignment.clone()),
            ..Request::default()
        }
    }

    /// Sends one heartbeat, which acknowledges the previous assignment, and applies the response.
    ///
    /// # Panics
    /// If the response has an error.
    pub fn heartbeat(&mut self, client: &mut Client) -> Response {
        let response = client.call(1, &self.request());
        assert_eq!(response.error_code, 0, "{response:?}");
        self.epoch = response.member_epoch;
        if let Some(assignment) = &response.assignment {
            self.assignment = assignment.topic_partitions.clone();
        }
        response
    }

    /// Returns the number of assigned partitions.
    #[must_use]
    pub fn count(&self) -> usize {
        self.partitions().count()
    }

    #[must_use]
    pub fn has(&self, partition: i32) -> bool {
        self.partitions().any(|assigned| assigned == partition)
    }

    /// Returns the assigned partitions.
    pub fn partitions(&self) -> impl Iterator<Item = i32> {
        self.assignment.iter().flat_map(|topic| topic.partitions.iter().copied())
    }
}
