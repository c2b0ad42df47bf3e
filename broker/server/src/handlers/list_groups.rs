//! ListGroups: lists the groups that this broker coordinates and that the client may describe.

use std::collections::HashSet;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::StrBytes;
use protocol_codec::messages::list_groups::{Request, Response};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let may_describe_all = broker.is_visible(context, Operation::Describe, Resource::Cluster);
    // Any client can send a million filters, so they are applied here and not in the coordinator.
    let states = NameFilter::new(&request.states_filter);
    let types = NameFilter::new(&request.types_filter);
    let led = broker.node().led_partitions(OFFSETS_TOPIC);
    let mut response = broker.groups().list_groups(&led).await;
    response.groups.retain(|group| {
        let resource = Resource::Group(&group.group_id);
        states.matches(&group.group_state)
            && types.matches(&group.group_type)
            && (may_describe_all || broker.is_visible(context, Operation::Describe, resource))
    });
    response
}

/// A case-insensitive set of names. An empty filter matches every name.
struct NameFilter(HashSet<String>);

impl NameFilter {
    fn new(names: &[StrBytes]) -> Self {
        Self(names.iter().map(|name| name.trim().to_ascii_lowercase()).collect())
    }

    fn matches(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.contains(&name.to_ascii_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_ignore_case_and_surrounding_spaces() {
        let filter = NameFilter::new(&["PREPARINGREBALANCE".into(), " stable ".into()]);
        assert!(filter.matches("PreparingRebalance") && filter.matches("Stable"));
        assert!(!filter.matches("Empty"));
        assert!(NameFilter::new(&[]).matches("Empty"));
    }
}
