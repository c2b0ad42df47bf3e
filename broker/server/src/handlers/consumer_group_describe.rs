//! ConsumerGroupDescribe: describes consumer groups with their current and target assignments (KIP-848).

use std::collections::HashSet;

use broker_security::context::RequestContext;
use controller::image::features::GROUP_VERSION;
use protocol_codec::StrBytes;
use protocol_codec::messages::consumer_group_describe::{DescribedGroup, Request, Response};

use super::group_describe::{UNAUTHORIZED_TOPICS, describe, hide_topics, unsupported};
use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::group_heartbeat::is_enabled;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let Request { group_ids, include_authorized_operations } = request;
    if !is_enabled(broker, GROUP_VERSION) {
        return Response { groups: unsupported(group_ids), ..Default::default() };
    }
    let query = async |ids| {
        let mut groups = broker.groups().describe_consumer_groups(ids).await;
        hide_topics(broker, context, &mut groups, topics, UNAUTHORIZED_TOPICS);
        groups
    };
    let groups = describe(broker, context, group_ids, include_authorized_operations, query).await;
    Response { groups, ..Default::default() }
}

fn topics(group: &DescribedGroup) -> HashSet<&StrBytes> {
    let assignments =
        group.members.iter().flat_map(|entry| [&entry.assignment, &entry.target_assignment]);
    let assigned =
        assignments.flat_map(|entry| &entry.topic_partitions).map(|entry| &entry.topic_name);
    let named = group.members.iter().flat_map(|member| &member.subscribed_topic_names);
    assigned.chain(named).collect()
}
