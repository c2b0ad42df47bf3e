//! JoinGroup: adds a member to the next generation of a classic group.

use broker_coordinator::group::event::ClientInfo;
use broker_coordinator::runtime::owned::owned_str;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::StrBytes;
use protocol_codec::messages::join_group::{Request, Response};

use crate::broker::Broker;

/// The first version in which a missing protocol name is null instead of empty.
const NO_PROTOCOL_SINCE: i16 = 7;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if let Some(denied) = unauthorized_response(broker, context, &request.group_id) {
        return denied;
    }
    let group_id = owned_str(&request.group_id);
    let client = ClientInfo { id: context.client_id(), host: context.connection.client_host() };
    let suffix = random_suffix();
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let response = groups.join_group(context.api_version, client, suffix, request).await;
    // A rebalance can take minutes, and the leader's response contains the metadata of all members.
    unauthorized_response(broker, context, &group_id).unwrap_or(response)
}

/// Returns the error response if the client may not read the group.
fn unauthorized_response(
    broker: &Broker,
    context: &RequestContext,
    group_id: &str,
) -> Option<Response> {
    let group = Resource::Group(group_id);
    (!broker.allows(context, Operation::Read, group)).then(|| {
        let protocol_name = (context.api_version < NO_PROTOCOL_SINCE).then(StrBytes::default);
        Response { error_code: group.denied().into(), protocol_name, ..Default::default() }
    })
}

/// Returns a random UUID in hyphenated form, which makes a new member id unique.
pub(super) fn random_suffix() -> StrBytes {
    // The broker does not start without a source of randomness, so the zero fallback should not occur.
    let uuid = storage::random_id::random_uuid().unwrap_or_default();
    let hex: String = uuid.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let parts = [hex.get(..8), hex.get(8..12), hex.get(12..16), hex.get(16..20), hex.get(20..)];
    StrBytes::from(parts.map(Option::unwrap_or_default).join("-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suffixes_look_like_uuids_and_differ() {
        let first = random_suffix();
        let second = random_suffix();
        assert_ne!(first, second);
        let lengths: Vec<usize> = first.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
    }
}
