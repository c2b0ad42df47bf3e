//! Feature and authorization checks shared by the heartbeats of KIP-848 style groups.

use broker_coordinator::group::event::ClientInfo;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::features::{GROUP_VERSION, STREAMS_VERSION};
use protocol_codec::{ErrorCode, StrBytes};

use crate::broker::Broker;

/// Returns whether both its feature level and `group.coordinator.rebalance.protocols` enable a protocol.
pub fn is_enabled(broker: &Broker, feature: &str) -> bool {
    let protocols = broker.config().group_protocols;
    let is_configured = match feature {
        GROUP_VERSION => protocols.consumer,
        STREAMS_VERSION => protocols.streams,
        _ => true,
    };
    is_configured && broker.image().features.level(feature) > 0
}

/// Checks that the group protocol is enabled and that the client has Read permission on the group.
pub fn authorize_group(
    broker: &Broker,
    context: &RequestContext,
    feature: &str,
    group_id: &StrBytes,
) -> Result<(), ErrorCode> {
    let group = Resource::Group(group_id);
    match () {
        () if !is_enabled(broker, feature) => Err(ErrorCode::UnsupportedVersion),
        () if !broker.allows(context, Operation::Read, group) => Err(group.denied()),
        () => Ok(()),
    }
}

/// Checks that the client has Describe permission on all `topics`.
pub fn authorize_topics<'a>(
    broker: &Broker,
    context: &RequestContext,
    mut topics: impl Iterator<Item = &'a str>,
) -> Result<(), ErrorCode> {
    let denied =
        topics.find(|topic| !broker.allows(context, Operation::Describe, Resource::Topic(topic)));
    denied.map_or(Ok(()), |topic| Err(Resource::Topic(topic).denied()))
}

/// Returns the client id and host of the member.
pub fn client(context: &RequestContext) -> ClientInfo {
    ClientInfo { id: context.client_id(), host: context.connection.client_host() }
}
