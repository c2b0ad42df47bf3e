//! ShareGroupDescribe: describes share groups with their members and assignments.

use std::collections::HashSet;

use broker_security::context::RequestContext;
use protocol_codec::StrBytes;
use protocol_codec::messages::share_group_describe::{DescribedGroup, Request, Response};

use super::group_describe::{UNAUTHORIZED_TOPICS, describe, hide_topics};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let Request { group_ids, include_authorized_operations } = request;
    let query = async |ids| {
        let mut groups = broker.groups().describe_share_groups(ids).await;
        hide_topics(broker, context, &mut groups, topics, UNAUTHORIZED_TOPICS);
        groups
    };
    let groups = describe(broker, context, group_ids, include_authorized_operations, query).await;
    Response { groups, ..Default::default() }
}

fn topics(group: &DescribedGroup) -> HashSet<&StrBytes> {
    let assigned = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let assigned = assigned.map(|topic| &topic.topic_name);
    let named = group.members.iter().flat_map(|member| &member.subscribed_topic_names);
    assigned.chain(named).collect()
}
