//! Code shared by the five APIs that brokers send to a share coordinator.

use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::key::ShareKey;
use broker_replication::error_mapping::default_message;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::broker::Broker;
use crate::response::InterBrokerResponse;

/// Evaluates `$body`, which may await, for each partition of `$topics` in order. Returns one `$result` per topic.
macro_rules! map_partitions {
    ($topics:expr, $result:ident, |$topic_id:ident, $entry:ident| $body:expr) => {{
        let mut results = Vec::new();
        for topic in $topics {
            let $topic_id = topic.topic_id;
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for $entry in topic.partitions {
                partitions.push($body);
            }
            results.push($result { topic_id: topic.topic_id, partitions });
        }
        results
    }};
}
pub(super) use map_partitions;

/// The context of one share state request.
#[derive(Debug)]
pub(super) struct ShareStateHandler<'a> {
    broker: &'a Broker,
    group_id: &'a StrBytes,
    /// Whether the sender has ClusterAction permission.
    is_allowed: bool,
}

impl<'a> ShareStateHandler<'a> {
    pub(super) fn new(
        broker: &'a Broker,
        context: &RequestContext,
        group_id: &'a StrBytes,
    ) -> Self {
        let is_allowed = broker.allows(context, Operation::ClusterAction, Resource::Cluster);
        Self { broker, group_id, is_allowed }
    }

    pub(super) fn coordinator(&self) -> &ShareCoordinator {
        self.broker.shares().coordinator()
    }

    /// Returns the topics to process. Like Kafka, the broker sends an empty response if the group ID is empty or
    /// `is_invalid` returns true for a topic.
    pub(super) fn topics<T>(&self, topics: Vec<T>, is_invalid: impl Fn(&T) -> bool) -> Vec<T> {
        let is_ignored = self.group_id.is_empty() || topics.iter().any(is_invalid);
        if is_ignored && self.is_allowed { Vec::new() } else { topics }
    }

    /// Authorizes and validates `operation`, and returns the key of its share partition.
    pub(super) fn validate(
        &self,
        topic: Uuid,
        partition: i32,
        operation: &StateRequest,
    ) -> Result<ShareKey, ApiError> {
        let (leader_epoch, state_epoch) = match *operation {
            StateRequest::Initialize { state_epoch, .. }
            | StateRequest::Copy { state_epoch, .. } => (0, state_epoch),
            StateRequest::Read { leader_epoch } => (leader_epoch, 0),
            StateRequest::Write { leader_epoch, state_epoch, .. } => (leader_epoch, state_epoch),
            StateRequest::Summarize | StateRequest::Delete => (0, 0),
        };
        let invalid = |message: &str| Err(ApiError::invalid(message));
        match () {
            () if !self.is_allowed => Err(Resource::Cluster.denied().into()),
            () if partition < 0 => invalid("The partition id cannot be a negative number."),
            () if leader_epoch < 0 => invalid("The leader epoch cannot be a negative number."),
            () if state_epoch < 0 => invalid("The state epoch cannot be a negative number."),
            () => Ok(ShareKey::new(self.group_id, topic, partition)),
        }
    }

    /// Applies a state change. Returns the error code and message for the response.
    pub(super) async fn change(
        &self,
        topic: Uuid,
        partition: i32,
        operation: StateRequest,
        stamp: Option<Stamp>,
    ) -> (i16, Option<StrBytes>) {
        let done = match self.validate(topic, partition, &operation) {
            Ok(key) => self.coordinator().change(&key, operation, stamp).await,
            Err(error) => Err(error),
        };
        done.map_or_else(error_fields, |()| (ErrorCode::None.into(), None))
    }

    pub(super) fn respond<R>(&self, response: R) -> InterBrokerResponse<R> {
        InterBrokerResponse { response, is_allowed: self.is_allowed }
    }
}

/// Returns the error code and message for the response.
pub(super) fn error_fields(error: ApiError) -> (i16, Option<StrBytes>) {
    let message = error.message.map(StrBytes::from);
    (error.code.into(), message.or_else(|| default_message(error.code)))
}
