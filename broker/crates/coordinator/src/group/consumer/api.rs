//! Entry points for the request handlers of consumer groups.

use broker_common::blocking;
use protocol_codec::StrBytes;
use protocol_codec::messages::consumer_group_describe::DescribedGroup;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response};

use super::heartbeat::{Beat, check, refusal};
use crate::group::GroupCoordinator;
use crate::group::api::unexpected;
use crate::group::event::{Answer, Client, Event};
use crate::group::order::Viewer;
use crate::runtime::owned::owned_str;

impl GroupCoordinator {
    /// Handles ConsumerGroupHeartbeat.
    pub async fn consumer_group_heartbeat(
        &self,
        client: Client,
        viewer: Viewer,
        request: Request,
    ) -> Response {
        let assignors: Vec<_> =
            self.config().consumer.assignors.iter().map(|one| one.name()).collect();
        let compiles = request.subscribed_topic_regex.as_ref().is_some_and(|one| !one.is_empty());
        if let Err(refused) = blocking::allow_if(compiles, || check(&request, &assignors)) {
            return refusal(&refused);
        }
        let (group_id, member_id) = (owned_str(&request.group_id), owned_str(&request.member_id));
        let beat = Box::new(Beat::new(request, client, viewer));
        let event = |token| Event::ConsumerHeartbeat(token, beat);
        match self.beat(group_id, member_id, event).await {
            Ok(Answer::ConsumerHeartbeat(response)) => response,
            other => refusal(&unexpected(other).into()),
        }
    }

    /// Handles ConsumerGroupDescribe. Returns the groups in request order.
    pub async fn describe_consumer_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |answer| match answer {
            Answer::DescribeConsumers(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, Event::DescribeConsumers, described).await
    }
}
