//! Entry points for the request handlers of streams groups.

use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_describe::DescribedGroup;
use protocol_codec::messages::streams_group_heartbeat::Request;

use super::heartbeat::{Beat, check, refusal};
use crate::group::GroupCoordinator;
use crate::group::api::unexpected;
use crate::group::event::{Answer, Client, Event, StreamsAnswer};
use crate::runtime::owned::owned_str;

impl GroupCoordinator {
    /// Handles StreamsGroupHeartbeat.
    pub async fn streams_group_heartbeat(
        &self,
        client: Client,
        connection: u64,
        request: Request,
    ) -> StreamsAnswer {
        if let Err(refused) = check(&request) {
            return refusal(&refused);
        }
        let (group_id, member_id) = (owned_str(&request.group_id), owned_str(&request.member_id));
        let beat = Box::new(Beat::new(request, client, connection));
        let event = |token| Event::StreamsHeartbeat(token, beat);
        match self.beat(group_id, member_id, event).await {
            Ok(Answer::StreamsHeartbeat(answer)) => *answer,
            other => refusal(&unexpected(other).into()),
        }
    }

    /// Describes streams groups, in the order of the request.
    pub async fn describe_streams_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |answer| match answer {
            Answer::DescribeStreams(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, Event::DescribeStreams, described).await
    }
}
