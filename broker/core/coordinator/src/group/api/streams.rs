//! Entry points for the request handlers of streams groups.

use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_describe::DescribedGroup;
use protocol_codec::messages::streams_group_heartbeat::Request;

use super::reply_error;
use crate::group::GroupCoordinator;
use crate::group::event::{ClientInfo, Event, GroupResponse, StreamsHeartbeat, StreamsResponse};
use crate::group::streams::assigning::error_response;
use crate::group::streams::heartbeat::check;
use crate::runtime::owned::owned_str;

impl GroupCoordinator {
    /// Handles StreamsGroupHeartbeat.
    pub async fn streams_group_heartbeat(
        &self,
        client: ClientInfo,
        connection: u64,
        request: Request,
    ) -> StreamsResponse {
        if let Err(rejected) = check(&request) {
            return error_response(&rejected);
        }
        let group_id = owned_str(&request.group_id);
        let member_id = owned_str(&request.member_id);
        let beat = Box::new(StreamsHeartbeat::new(request, client, connection));
        let event = |token| Event::StreamsHeartbeat(token, beat);
        match self.submit_heartbeat(group_id, member_id, event).await {
            Ok(GroupResponse::StreamsHeartbeat(response)) => *response,
            other => error_response(&reply_error(other).into()),
        }
    }

    /// Describes streams groups, in the order of the request.
    pub async fn describe_streams_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |response| match response {
            GroupResponse::DescribeStreams(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, Event::DescribeStreams, described).await
    }
}
