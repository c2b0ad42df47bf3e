//! Entry points for the request handlers of consumer groups.

use node_common::blocking;
use node_common::fair_semaphore::FairPermit;
use protocol_codec::StrBytes;
use protocol_codec::messages::consumer_group_describe::DescribedGroup;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response};

use super::reply_error;
use crate::group::GroupCoordinator;
use crate::group::background_task::Subscriber;
use crate::group::consumer::assigning::error_response;
use crate::group::consumer::heartbeat::check;
use crate::group::event::{ClientInfo, ConsumerHeartbeat, Event, GroupResponse};
use crate::runtime::owned::owned_str;

impl GroupCoordinator {
    /// Handles ConsumerGroupHeartbeat. A request with a regular expression needs a `turn` at the CPU to compile it.
    pub async fn consumer_group_heartbeat(
        &self,
        client: ClientInfo,
        viewer: Subscriber,
        request: Request,
        turn: Option<FairPermit>,
    ) -> Response {
        let assignors: Vec<_> =
            self.config().consumer.assignors.iter().map(|item| item.name()).collect();
        if let Err(rejected) = blocking::allow_if(turn.is_some(), || check(&request, &assignors)) {
            return error_response(&rejected);
        }
        drop(turn);
        let group_id = owned_str(&request.group_id);
        let member_id = owned_str(&request.member_id);
        let beat = Box::new(ConsumerHeartbeat::new(request, client, viewer));
        let event = |token| Event::ConsumerHeartbeat(token, beat);
        match self.submit_heartbeat(group_id, member_id, event).await {
            Ok(GroupResponse::ConsumerHeartbeat(response)) => response,
            other => error_response(&reply_error(other).into()),
        }
    }

    /// Handles ConsumerGroupDescribe. Returns the groups in request order.
    pub async fn describe_consumer_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |response| match response {
            GroupResponse::DescribeConsumers(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, Event::DescribeConsumers, described).await
    }
}
